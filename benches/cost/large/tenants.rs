//! Generates the lists of tenants' objects when they are requested, because all of them would take gigabytes. A node has 30
//! Pods of 7 KB. A namespace has 20 Deployments with 6 replicas on average, each with ten old ReplicaSets of 5 KB.

use std::collections::BTreeMap;

use rand::{SeedableRng, seq::SliceRandom};
use rand_pcg::Pcg64Mcg;
use serde_json::{Value, json};

use crate::objects;

const PODS_ON_A_NODE: usize = 30;
const REPLICAS: [usize; 20] = [2, 2, 2, 2, 2, 3, 3, 3, 3, 3, 3, 4, 4, 6, 6, 8, 10, 12, 18, 24];
const REPLICA_SETS: usize = 11;
/// The namespace of the workload that runs on every node.
const SHARED: &str = "shared";

pub struct Host {
    pub name: String,
    /// When its Pods became Ready.
    pub since: String,
    /// Whether its Pods have `do-not-disrupt`.
    pub is_held: bool,
}

struct Pod {
    namespace: String,
    app: usize,
    host: usize,
}

pub struct Tenants {
    pub hosts: Vec<Host>,
    pods: Vec<Pod>,
    on_host: Vec<Vec<usize>>,
    in_namespace: BTreeMap<String, Vec<usize>>,
    /// The number of local PersistentVolumes.
    volumes: usize,
    /// The JSON of a Pod, a Deployment and a ReplicaSet, with `@` for each value that varies.
    templates: [String; 3],
}

/// Pads an object to so many bytes, as `managedFields` do.
pub fn padded(mut object: Value, bytes: usize) -> Value {
    let fields = (0..bytes.saturating_sub(object.to_string().len()) / 20).map(|field| (format!("f:field{field:07}"), json!({})));
    object["metadata"]["managedFields"] = json!([{"manager": "filler", "fieldsV1": Value::from_iter(fields)}]);
    object
}

fn templates() -> [String; 3] {
    let mut pod = objects::pod("@node@", "@app@-@number@");
    let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "@app@-5d4f8c7b9", "uid": "1", "controller": true});
    let metadata = json!({
        "namespace": "@namespace@", "creationTimestamp": "@since@", "ownerReferences": [owner],
        "labels": {"app": "@app@", "app.kubernetes.io/name": null}, "annotations": {"@note@": "true"},
    });
    let status = json!({"phase": "Running", "conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": "@since@"}]});
    json_patch::merge(&mut pod, &json!({"metadata": metadata, "status": status}));
    let [deployment, set] = objects::deployment("@app@", 0).map(|mut object| {
        object["metadata"]["namespace"] = json!("@namespace@");
        padded(object, 5000).to_string().replace(r#""replicas":0"#, r#""replicas":@replicas@"#)
    });
    [padded(pod, 7000).to_string(), deployment, set]
}

/// Returns a bound PersistentVolume of 2 KB that is local to a node outside of the NodePools.
fn local_volume(index: usize) -> String {
    let term = json!({"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [format!("storage-{index}")]}]});
    let claim = json!({"namespace": "storage", "name": format!("data-{index}")});
    let spec = json!({"claimRef": claim, "local": {"path": "/data"}, "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}});
    padded(json!({"metadata": {"name": format!("local-{index}")}, "spec": spec, "status": {"phase": "Bound"}}), 2000).to_string()
}

fn fill(template: &str, values: &[(&str, &str)]) -> String {
    template.split('@').map(|part| values.iter().find(|(name, _)| *name == part).map_or(part, |(_, value)| value)).collect()
}

impl Tenants {
    /// Spreads the Pods at random. With `is_shared`, each node also runs a Pod of one workload with `maxUnavailable: 1`.
    pub fn new(hosts: Vec<Host>, is_shared: bool, volumes: usize) -> Self {
        let mut places = Vec::from_iter((0..hosts.len() * PODS_ON_A_NODE).map(|place| place / PODS_ON_A_NODE));
        places.shuffle(&mut Pcg64Mcg::seed_from_u64(1));
        let apps = Vec::from_iter(REPLICAS.iter().enumerate().flat_map(|(app, replicas)| vec![app; *replicas]));
        let place = |(index, host)| Pod { namespace: format!("team-{}", index / apps.len()), app: apps[index % apps.len()], host };
        let mut pods = Vec::from_iter(places.into_iter().enumerate().map(place));
        if is_shared {
            pods.extend((0..hosts.len()).map(|host| Pod { namespace: SHARED.into(), app: 0, host }));
        }
        let (mut on_host, mut in_namespace) = (vec![Vec::new(); hosts.len()], BTreeMap::<_, Vec<_>>::new());
        for (index, pod) in pods.iter().enumerate() {
            on_host[pod.host].push(index);
            in_namespace.entry(pod.namespace.clone()).or_default().push(index);
        }
        Self { hosts, pods, on_host, in_namespace, volumes, templates: templates() }
    }

    /// Returns one page of a list, or `None` if the request isn't for tenants' objects.
    pub fn list(&self, uri: &str) -> Option<String> {
        let (path, query) = uri.split_once('?')?;
        let query = BTreeMap::from_iter(form_urlencoded::parse(query.as_bytes()));
        let parameter = |name: &str| query.get(name).map_or("", AsRef::as_ref);
        let page = |items: &[usize], render: &dyn Fn(usize) -> String| {
            let from = parameter("continue").parse().unwrap_or(0);
            let to = items.len().min(from + parameter("limit").parse().unwrap_or(500));
            let next = if to < items.len() { to.to_string() } else { String::new() };
            let items = Vec::from_iter(items[from..to].iter().copied().map(render)).join(",");
            Some(format!(r#"{{"metadata":{{"continue":"{next}"}},"items":[{items}]}}"#))
        };
        if path == "/api/v1/persistentvolumes" {
            return page(&Vec::from_iter(0..self.volumes), &local_volume);
        }
        if path == "/api/v1/pods" {
            let node = parameter("fieldSelector").strip_prefix("spec.nodeName=")?.split(',').next()?;
            let host = self.hosts.iter().position(|host| host.name == node);
            return page(host.map_or(&[], |host| &self.on_host[host]), &|index| self.pod(index));
        }
        let (namespace, plural) = path.split_once("/namespaces/")?.1.split_once('/')?;
        let pods = self.in_namespace.get(namespace)?;
        let selector = [parameter("labelSelector"), parameter("fieldSelector")].join(",");
        let named = Vec::from_iter(selector.split(['(', ')', ',', '=']).filter_map(|word| word.strip_prefix("app-")?.parse().ok()));
        let apps = if named.is_empty() { (0..REPLICAS.len()).collect() } else { named };
        let controller = |template: &str, app: usize, is_current: bool| {
            let replicas = pods.iter().filter(|pod| is_current && self.pods[**pod].app == app).count();
            fill(template, &[("namespace", namespace), ("app", &format!("app-{app}")), ("replicas", &replicas.to_string())])
        };
        match plural {
            "pods" => {
                page(&Vec::from_iter(pods.iter().copied().filter(|pod| apps.contains(&self.pods[*pod].app))), &|index| self.pod(index))
            }
            "deployments" => page(&apps, &|app| controller(&self.templates[1], app, true)),
            "replicasets" if !selector.contains("!pod-template-hash") => {
                let sets = Vec::from_iter(0..REPLICAS.len() * REPLICA_SETS);
                page(&sets, &|set| controller(&self.templates[2], set / REPLICA_SETS, set % REPLICA_SETS == 0))
            }
            "poddisruptionbudgets" if namespace == SHARED => page(&[pods.len()], &shared_pdb),
            _ => page(&[], &|_| String::new()),
        }
    }

    fn pod(&self, index: usize) -> String {
        let Pod { namespace, app, host } = &self.pods[index];
        let Host { name, since, is_held } = &self.hosts[*host];
        let note = if *is_held { "karpenter.sh/do-not-disrupt" } else { "example.com/note" };
        let (app, number) = (format!("app-{app}"), index.to_string());
        fill(
            &self.templates[0],
            &[("namespace", namespace), ("app", &app), ("number", &number), ("node", name), ("since", since), ("note", note)],
        )
    }
}

fn shared_pdb(pods: usize) -> String {
    let status = json!({"currentHealthy": pods, "desiredHealthy": pods - 1, "disruptionsAllowed": 1, "expectedPods": pods});
    json!({"metadata": {"name": SHARED, "namespace": SHARED}, "spec": {"maxUnavailable": 1, "selector": {}}, "status": status}).to_string()
}
