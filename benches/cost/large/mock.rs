//! A large cluster behind a socket on loopback, with just enough of Karpenter to finish a rotation.

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    sync::{Arc, Mutex, RwLock},
    thread,
    time::Duration,
};

use chrono::TimeDelta;
use control_plane::memory::{ApiServer, Store};
use futures::FutureExt;
use noderotation::clock::wall;
use noderotation_core::api::{
    keys,
    time::{Time, to_annotation},
};
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use super::tenants::{Host, Tenants, padded};
use crate::objects;

const CLAIMS: &str = "/apis/karpenter.sh/v1/nodeclaims";
const PLACEHOLDERS: &str = "/api/v1/namespaces/node-rotation-system/pods";

#[derive(Clone, Copy, Default)]
pub struct Shape {
    pub pools: usize,
    /// The nodes of each NodePool, and how many of the oldest are due, and held.
    pub nodes: usize,
    pub due: usize,
    pub held: usize,
    /// The number of local PersistentVolumes.
    pub volumes: usize,
    /// Whether a workload with a PDB runs on every node.
    pub is_shared: bool,
    /// Whether there are three slots, and a quota for only one placeholder.
    pub has_quota: bool,
    /// Whether the window is closed, and each request takes 100 ms.
    pub is_from_laptop: bool,
}

pub struct Mock {
    shape: Shape,
    server: ApiServer,
    tenants: RwLock<Tenants>,
    pub kubeconfig: NamedTempFile,
    /// The number of requests, and the bytes of their responses.
    pub traffic: Mutex<(usize, usize)>,
}

impl Mock {
    pub fn start(shape: Shape) -> Arc<Self> {
        let (server, mut hosts) = (ApiServer::empty(), Vec::new());
        server.store(|store| {
            store.put("/apis/noderotation.io/v1alpha1/rotationpolicies/all", policy(shape));
            for pool in (0..shape.pools).map(|number| format!("pool-{number}")) {
                store.put(&format!("/apis/karpenter.sh/v1/nodepools/{pool}"), node_pool(&pool, shape));
                for index in 0..shape.nodes {
                    let created = wall() - TimeDelta::days(if index < shape.due { 12 } else { 2 }) + TimeDelta::minutes(index as i64);
                    let name = format!("{pool}-{index:04}");
                    add_node(store, &pool, &name, created);
                    hosts.push(Host { name, since: to_annotation(created), is_held: index < shape.held });
                }
            }
        });
        let (listener, kubeconfig) = (TcpListener::bind("127.0.0.1:0").unwrap(), NamedTempFile::new().unwrap());
        let cluster = json!({"name": "c", "cluster": {"server": format!("http://{}", listener.local_addr().unwrap())}});
        let contexts = json!([{"name": "c", "context": {"cluster": "c", "user": "u"}}]);
        let config = json!({"current-context": "c", "contexts": contexts, "clusters": [cluster], "users": [{"name": "u", "user": {}}]});
        std::fs::write(&kubeconfig, config.to_string()).unwrap();
        let tenants = Tenants::new(hosts, shape.is_shared, shape.volumes).into();
        let mock = Arc::new(Self { shape, server, tenants, kubeconfig, traffic: Mutex::default() });
        let served = Arc::downgrade(&mock);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let Some(mock) = served.upgrade() else { return };
                stream.set_nodelay(true).unwrap();
                thread::spawn(move || while mock.serve(&stream).is_some() {});
            }
        });
        mock
    }

    /// Answers one request. Returns `None` if the connection is closed.
    fn serve(&self, mut stream: &TcpStream) -> Option<()> {
        let (mut reader, mut head) = (BufReader::new(stream), String::new());
        while reader.read_line(&mut head).ok()? > "\r\n".len() {}
        let mut body = vec![0; head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok()).unwrap_or(0)];
        reader.read_exact(&mut body).ok()?;
        let mut words = head.split(' ');
        let (status, body) = self.answer(words.next()?, words.next()?, body);
        self.traffic.lock().map(|mut traffic| *traffic = (traffic.0 + 1, traffic.1 + body.len())).unwrap();
        if self.shape.is_from_laptop {
            thread::sleep(Duration::from_millis(100));
        }
        let date = wall().format("%a, %d %b %Y %H:%M:%S GMT");
        stream.write_all(format!("HTTP/1.1 {status}\r\ndate: {date}\r\ncontent-length: {}\r\n\r\n{body}", body.len()).as_bytes()).ok()
    }

    fn answer(&self, method: &str, uri: &str, body: Vec<u8>) -> (u16, String) {
        if let Some(list) = self.tenants.read().unwrap().list(uri) {
            return (200, list);
        }
        if self.shape.has_quota && method == "POST" && uri.starts_with(PLACEHOLDERS) && !self.names(PLACEHOLDERS, |_| true).is_empty() {
            return (403, "exceeded quota: placeholders".into());
        }
        self.server.store(|store| store.now = Some(wall()));
        let request = http::Request::builder().method(method).uri(uri).body(body.into()).unwrap();
        let (head, body) = self.server.clone().answer(request).now_or_never().unwrap().unwrap().into_parts();
        (head.status.as_u16(), String::from_utf8(body.collect_bytes().now_or_never().unwrap().unwrap().into()).unwrap())
    }

    fn names(&self, collection: &str, is_wanted: fn(&Value) -> bool) -> Vec<String> {
        self.server.store(|store| {
            let wanted = store.objects.iter().filter(|(path, object)| path.starts_with(collection) && is_wanted(object));
            wanted.map(|(path, _)| path[collection.len() + 1..].to_owned()).collect()
        })
    }

    /// Runs each pending placeholder on a new node, and returns their number.
    pub fn launch(&self) -> usize {
        let pending = self.names(PLACEHOLDERS, |pod| pod["spec"]["nodeName"].is_null());
        for placeholder in &pending {
            let old = placeholder.trim_start_matches(keys::PLACEHOLDER_PREFIX);
            let running = json!({"spec": {"nodeName": format!("{old}-new")}, "status": {"phase": "Running"}});
            self.server.store(|store| {
                add_node(store, old.rsplit_once('-').unwrap().0, &format!("{old}-new"), wall());
                json_patch::merge(store.objects.get_mut(&format!("{PLACEHOLDERS}/{placeholder}")).unwrap(), &running);
            });
        }
        pending.len()
    }

    /// Moves the Pods of each deleted NodeClaim to its replacement, removes it, and returns their number.
    pub fn drain(&self) -> usize {
        let deleted = self.names(CLAIMS, |claim| claim["metadata"]["deletionTimestamp"].is_string());
        for host in self.tenants.write().unwrap().hosts.iter_mut().filter(|host| deleted.contains(&host.name)) {
            for collection in [CLAIMS, "/api/v1/nodes"] {
                self.server.store(|store| store.objects.remove(&format!("{collection}/{}", host.name)));
            }
            host.name += "-new";
            host.since = to_annotation(wall());
        }
        deleted.len()
    }
}

fn policy(shape: Shape) -> Value {
    let opens = wall() + TimeDelta::hours(if shape.is_from_laptop { 6 } else { -1 });
    let [start, end] = [opens, opens + TimeDelta::hours(5)].map(|time| time.format("%R").to_string());
    let spec = json!({
        "nodePoolSelector": {}, "ageThreshold": "240h", "surge": {"maxSurge": if shape.has_quota { 3 } else { 1 }},
        "maintenanceWindows": [{"timezone": "UTC", "days": ["Mon-Sun"], "start": start, "end": end}],
    });
    json!({"apiVersion": "noderotation.io/v1alpha1", "kind": "RotationPolicy", "metadata": {"name": "all"}, "spec": spec})
}

fn node_pool(name: &str, shape: Shape) -> Value {
    let template = json!({"spec": {"expireAfter": "720h", "terminationGracePeriod": "1h"}});
    let mut pool = json!({"apiVersion": "karpenter.sh/v1", "kind": "NodePool", "metadata": {"name": name}, "spec": {"template": template}});
    if shape.has_quota {
        let at = wall() - TimeDelta::minutes(30);
        let passed = json!({"at": at, "scope": "workloads", "nodes": {"since": at, "daemonSets": []}});
        pool["metadata"]["annotations"] = json!({keys::MOVED: json!({"canary": {"verdict": {"passed": passed}}}).to_string()});
    }
    pool
}

/// The mock sends whole Nodes even if only their metadata is requested, so they list no container images.
fn add_node(store: &mut Store, pool: &str, name: &str, created: Time) {
    let metadata = json!({"uid": name, "creationTimestamp": to_annotation(created), "labels": {"karpenter.sh/initialized": "true"}});
    let (mut claim, mut node) = (objects::claim(pool, name), objects::node(pool, name));
    json_patch::merge(&mut claim, &json!({"metadata": metadata, "status": objects::claim_status(name)}));
    json_patch::merge(&mut node, &json!({"metadata": metadata, "status": {"images": null}}));
    store.put(&format!("{CLAIMS}/{name}"), padded(claim, 7400));
    store.put(&format!("/api/v1/nodes/{name}"), node);
}
