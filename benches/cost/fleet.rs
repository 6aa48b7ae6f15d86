//! Creates the objects of a large cluster: NodePools, NodeClaims, Nodes and Pods. No Karpenter, kubelet or controller
//! changes them.

use std::{collections::BTreeMap, fmt, path::Path, time::Duration};

use control_plane::{ControlPlane, Options, Pool};
use futures::{StreamExt, stream};
use k8s_openapi::api::core::v1::{Namespace, Node, Pod};
use kube::{
    Api, Client, ResourceExt,
    api::{DeleteParams, ListParams, Patch, PatchParams, PostParams},
    core::Request,
};
use noderotation::clock::wall;
use noderotation_core::api::{
    keys::{DO_NOT_DISRUPT, HASH, LAST_ROTATION_AT, MOVED, PLACEHOLDER_PREFIX, PREFIX, STARTED_AT, WINDOW_SETTLED_AT},
    time::to_annotation,
};
use serde_json::{Value, json};

use crate::objects;

/// The number of NodePools at each size.
pub const POOLS: usize = 10;
/// Each of so many workloads has a Ready Pod on each node of the first pool. The other Pods have no owner.
const WORKLOADS: usize = 30;
pub const SLOTS: usize = 25;
/// The Deployments and Pods of a crowded namespace.
const CROWD: (usize, usize) = (2600, 21_000);
/// The number of objects that are created at the same time.
const AT_ONCE: usize = 16;

/// A cluster that is filled more and more.
pub struct Fleet {
    pub plane: ControlPlane,
    claims: usize,
    pods: usize,
}

/// The measured cases.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mood {
    /// The next window is days away, and no node is due.
    Outside,
    /// A window is open and all nodes are due, but the policy is suspended.
    Gated,
    /// A window is open, all nodes are due, and each pool starts a rotation.
    Rotating,
    /// The same, but one pool has [`SLOTS`] rotations in flight.
    Surging,
    /// One pool starts a rotation, and its workloads share their namespace with many others.
    Crowded,
}

impl Fleet {
    /// Starts a control plane with empty pools.
    pub async fn start() -> Self {
        let plane = ControlPlane::start(Options::default()).await.unwrap();
        plane.apply_kustomization(&Path::new(env!("CARGO_MANIFEST_DIR")).join("kustomize/without-cronjob")).await.unwrap();
        let pools = (0..POOLS).map(|number| Pool::new(&pool(number)).expire_after("720h").termination_grace_period("1h"));
        for pool in pools {
            plane.install(&pool.clone().label("name", pool.name())).await.unwrap();
        }
        plane.stop_controllers();
        Self { plane, claims: 0, pods: 0 }
    }

    /// Creates NodeClaims and Nodes until there are this many.
    pub async fn grow(&mut self, claims: usize) {
        let client = self.plane.client();
        let new = (self.claims..claims).map(|number| (pool(number % POOLS), node_name(number)));
        stream::iter(new).for_each_concurrent(AT_ONCE, |(pool, name)| make_claim(client.clone(), pool, name)).await;
        let of_first_pool = (self.claims..claims).filter(|number| number % POOLS == 0).map(node_name);
        let replicas = of_first_pool.flat_map(|node| (0..WORKLOADS).map(move |workload| (node.clone(), workload)));
        stream::iter(replicas).for_each_concurrent(AT_ONCE, |(node, workload)| make_replica(client.clone(), node, workload)).await;
        self.claims = self.claims.max(claims);
    }

    /// Creates Pods until there are this many, equally many on each Node.
    pub async fn fill(&mut self, pods: usize) {
        let api: Api<Pod> = Api::default_namespaced(self.plane.client());
        let create = async |number| {
            let pod = objects::pod(&node_name(number % self.claims), &pod_name(number));
            api.create(&PostParams::default(), &serde_json::from_value(pod).unwrap()).await.unwrap();
        };
        stream::iter(self.pods..pods).for_each_concurrent(AT_ONCE, &create).await;
        self.pods = self.pods.max(pods);
    }

    /// Adds Deployments, each with a ReplicaSet, and Pods to the namespace of the workloads.
    pub async fn crowd(&mut self) {
        let (deployments, pods) = CROWD;
        let replicas = self.claims / POOLS;
        let create = async |number| self.plane.apply_objects(&objects::deployment(&format!("app-{number}"), replicas)).await.unwrap();
        stream::iter(0..deployments).for_each_concurrent(AT_ONCE, &create).await;
        self.fill(pods.saturating_sub(replicas * WORKLOADS)).await;
    }

    /// The names of the NodeClaims that have a placeholder.
    pub async fn rotating(&self) -> Vec<String> {
        let placeholders: Api<Pod> = Api::namespaced(self.plane.client(), "node-rotation-system");
        let placeholders = placeholders.list_metadata(&ListParams::default()).await.unwrap();
        placeholders.iter().map(|pod| pod.name_any().trim_start_matches(PLACEHOLDER_PREFIX).to_owned()).collect()
    }

    /// Sets the start of each rotation to now. No Karpenter runs here, and after two minutes without a launch a pass
    /// assumes a capacity shortage and starts no more rotations.
    pub async fn restart_waits(&self) {
        let now = json!({"metadata": {"annotations": {STARTED_AT: to_annotation(wall())}}});
        for name in self.rotating().await {
            merge(&self.plane.client(), "/apis/karpenter.sh/v1/nodeclaims", &name, &now).await;
        }
    }

    /// Changes one NodeClaim, Node and Pod, as happens all the time in a real cluster. If no object of a kind changes between
    /// two compactions of etcd, the API server's cache has no snapshot left, and later pages of a list are read from etcd
    /// (`pkg/storage/cacher` in k8s.io/apiserver).
    pub async fn stir(&self) {
        let (node, patch) = (node_name(0), json!({"metadata": {"annotations": {"example.com/stirred": wall()}}}));
        let objects = [
            ("/apis/karpenter.sh/v1/nodeclaims", &node),
            ("/api/v1/nodes", &node),
            ("/api/v1/namespaces/default/pods", &format!("app-0-{node}")),
        ];
        for (path, name) in objects {
            merge(&self.plane.client(), path, name, &patch).await;
        }
    }

    /// Deletes the Pods without an owner.
    pub async fn empty(&mut self) {
        let api: Api<Pod> = Api::default_namespaced(self.plane.client());
        let delete = async |number| drop(api.delete(&pod_name(number), &DeleteParams::default().grace_period(0)).await.unwrap());
        stream::iter(0..self.pods).for_each_concurrent(AT_ONCE, &delete).await;
        self.pods = 0;
    }

    /// Writes the policy of this case.
    pub async fn turn(&self, mood: Mood) {
        let namespaces: Api<Namespace> = Api::all(self.plane.client());
        let started = namespaces.get("default").await.unwrap().metadata.creation_timestamp.unwrap().0;
        let all = ["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"];
        let later = (started + Duration::from_hours(72)).strftime("%a").to_string();
        let mut spec = json!({"nodePoolSelector": {}, "surge": {"readyTimeout": "20m"}});
        let window = |days: &[&str], end: &str| json!([{"timezone": "Europe/Berlin", "days": days, "start": "00:00", "end": end}]);
        match mood {
            Mood::Outside => spec["maintenanceWindows"] = window(&[&later], "04:00"),
            Mood::Gated | Mood::Rotating | Mood::Surging | Mood::Crowded => {
                spec["maintenanceWindows"] = window(&all, "24:00");
                spec["ageThreshold"] = json!("1s");
                spec["suspend"] = json!(mood == Mood::Gated);
            }
        }
        match mood {
            Mood::Surging => spec["surge"] = json!({"readyTimeout": "1h", "maxSurge": SLOTS, "cooldownAfter": "0s"}),
            Mood::Crowded => spec["surge"]["cooldownAfter"] = json!("0s"),
            Mood::Outside | Mood::Gated | Mood::Rotating => {}
        }
        if matches!(mood, Mood::Surging | Mood::Crowded) {
            spec["nodePoolSelector"] = json!({"matchLabels": {"name": pool(0)}});
            let pass = json!({"at": started, "scope": "workloads", "nodes": {"since": started, "daemonSets": []}});
            let moved = json!({"drains": {}, "canary": {"verdict": {"passed": pass}}});
            let notes = [format!("{HASH}={}", objects::HASH), format!("{LAST_ROTATION_AT}={started}"), format!("{MOVED}={moved}")];
            self.plane.run_kubectl(&["annotate", "--overwrite", "nodepool", &pool(0), &notes[0], &notes[1], &notes[2]], "").await.unwrap();
        }
        let policy = json!({"apiVersion": "noderotation.io/v1alpha1", "kind": "RotationPolicy", "metadata": {"name": "all"}, "spec": spec});
        self.plane.run_kubectl(&["delete", "rotationpolicy", "--all"], "").await.unwrap();
        self.plane.apply_objects(&[policy]).await.unwrap();
    }

    /// Undoes all changes of passes.
    pub async fn reset(&self) {
        let client = self.plane.client();
        let placeholders: Api<Pod> = Api::namespaced(client.clone(), "node-rotation-system");
        let at_once = DeleteParams { grace_period_seconds: Some(0), ..DeleteParams::default() };
        placeholders.delete_collection(&at_once, &ListParams::default()).await.unwrap();
        for plural in ["nodepools", "nodeclaims"] {
            let path = format!("/apis/karpenter.sh/v1/{plural}");
            restore(&client, &path).await;
        }
        restore(&client, "/api/v1/nodes").await;
    }

    /// The average size of each kind's JSON in bytes, in answers of the API server.
    pub async fn sizes(&self) -> BTreeMap<&'static str, usize> {
        let mut sizes = BTreeMap::new();
        let paths =
            [("NodeClaim", "/apis/karpenter.sh/v1/nodeclaims"), ("Node", "/api/v1/nodes"), ("Pod", "/api/v1/namespaces/default/pods")];
        for (kind, path) in paths {
            let request = Request::new(path).list(&ListParams::default().limit(10)).unwrap();
            let text = self.plane.client().request_text(request).await.unwrap();
            let items = serde_json::from_str::<Value>(&text).unwrap()["items"].as_array().map_or(0, Vec::len);
            sizes.insert(kind, text.len() / items.max(1));
        }
        sizes
    }
}

impl fmt::Display for Fleet {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{POOLS} NodePools, {} NodeClaims and Nodes, {} Pods", self.claims, self.pods)
    }
}

fn pool(number: usize) -> String {
    format!("pool-{number}")
}

fn pod_name(number: usize) -> String {
    format!("filler-5d4f8c7b9-{number:06}")
}

fn node_name(number: usize) -> String {
    format!("{}-{number:05}", pool(number % POOLS))
}

async fn make_claim(client: Client, pool: String, name: String) {
    let collection = Request::new("/apis/karpenter.sh/v1/nodeclaims");
    let create = collection.create(&PostParams::default(), objects::claim(&pool, &name).to_string().into_bytes()).unwrap();
    client.request::<Value>(create).await.unwrap();
    let status = Patch::Merge(json!({"status": objects::claim_status(&name)}));
    let patch = collection.patch_subresource("status", &name, &PatchParams::apply("karpenter"), &status).unwrap();
    client.request::<Value>(patch).await.unwrap();
    let nodes: Api<Node> = Api::all(client);
    nodes.create(&PostParams::default(), &serde_json::from_value(objects::node(&pool, &name)).unwrap()).await.unwrap();
}

async fn make_replica(client: Client, node: String, workload: usize) {
    let (app, api) = (format!("app-{workload}"), Api::<Pod>::default_namespaced(client));
    let name = format!("{app}-{node}");
    let mut pod = objects::pod(&node, &name);
    let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": format!("{app}-5d4f8c7b9"), "uid": app, "controller": true});
    pod["metadata"]["ownerReferences"] = json!([owner]);
    pod["metadata"]["labels"] = json!({"app": app, "pod-template-hash": "5d4f8c7b9"});
    api.create(&PostParams::default(), &serde_json::from_value(pod).unwrap()).await.unwrap();
    // Workloads that have just become Ready take twice the room in the NodePool's record, and fewer rotations would start.
    let ready = json!({"type": "Ready", "status": "True", "lastTransitionTime": "2026-01-01T00:00:00Z"});
    let status = json!({"status": {"phase": "Running", "conditions": [ready]}});
    api.patch_status(&name, &PatchParams::default(), &Patch::Merge(status)).await.unwrap();
}

/// The annotation about judged windows is not part of a rotation.
fn is_of_rotation(key: &str) -> bool {
    key == DO_NOT_DISRUPT || (key.starts_with(PREFIX) && key != WINDOW_SETTLED_AT)
}

/// Removes the program's annotations and labels, and its changes of Nodes.
async fn restore(client: &Client, path: &str) {
    let list = Request::new(path).list_metadata(&ListParams::default()).unwrap();
    let list: Value = client.request(list).await.unwrap();
    for item in list["items"].as_array().unwrap() {
        let metadata = &item["metadata"];
        let ours = |field: &str| -> Value {
            let keys = metadata[field].as_object().into_iter().flatten().map(|(key, _)| key);
            keys.filter(|key| is_of_rotation(key)).map(|key| (key.clone(), Value::Null)).collect()
        };
        let (annotations, labels) = (ours("annotations"), ours("labels"));
        if annotations == json!({}) && labels == json!({}) {
            continue;
        }
        let mut patch = json!({"metadata": {"annotations": annotations, "labels": labels}});
        if path.ends_with("nodes") {
            patch["spec"] = json!({"unschedulable": null, "taints": null});
        }
        merge(client, path, metadata["name"].as_str().unwrap(), &patch).await;
    }
}

/// Sends a merge patch to one object of the collection at `path`.
async fn merge(client: &Client, path: &str, name: &str, patch: &Value) {
    let request = Request::new(path).patch(name, &PatchParams::default(), &Patch::Merge(patch)).unwrap();
    client.request::<Value>(request).await.unwrap();
}
