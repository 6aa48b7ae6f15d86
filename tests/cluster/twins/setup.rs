//! Creates the NodePool, the Namespace and the workload of each twin.

use control_plane::{DELAY_ANNOTATION, Pool, Workload, has_condition};
use futures::future::join_all;
use noderotation_core::api::{keys, time::parse_annotation};
use serde_json::{Value, json};

use super::rows::Row;
use crate::{
    admission::mutate,
    delivery::{blocks, root},
    passes::Passes,
    placement::volume,
    policy::{With, now, policy},
    pools::{is_deleting, name, pool},
};

pub const APP: &str = "app";
const ZONES: [&str; 3] = ["test-zone-a", "test-zone-b", "test-zone-c"];
/// The label that the late DaemonSet selects, and the seconds after which a node gets it.
const AGENT_LABEL: &str = "example.com/agent";
const AGENT_DELAY: i64 = 30;
/// The label by which the database of a removed zone allows both of its NodePools.
const TEAM_LABEL: &str = "example.com/team";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Side {
    Ours,
    Alone,
}

pub struct Twin {
    pub row: Row,
    pub side: Side,
}

/// Creates the twins, and waits until all their Pods are Ready.
pub async fn create(passes: &Passes, twins: &[Twin]) {
    for batch in twins.chunks(20) {
        join_all(batch.iter().map(|twin| twin.create(passes))).await;
    }
    passes.apply(&[readme_policy()]).await;
    // The Nodes of KWOK get their Pod slots when they are created.
    let has_fewer_slots = format!("object.metadata.?labels[?'{TEAM_LABEL}'].orValue('').endsWith('{}')", Row::FewerPodSlots.name());
    let fewer = format!("[JSONPatch{{op: 'add', path: '/status/allocatable/pods', value: '{}'}}]", Row::FewerPodSlots.replicas() - 1);
    passes.apply(&mutate("max-pods", "nodes", &has_fewer_slots, &fewer)).await;
}

/// Returns the README's policy with its own selector, an open window and short waits.
fn readme_policy() -> Value {
    let yaml = blocks(&root().join("README.md"), "yaml").into_iter().find(|block| block.contains("kind: RotationPolicy"));
    let open = policy("ours")["spec"].take();
    serde_yaml_ng::from_str::<Value>(&yaml.unwrap())
        .unwrap()
        .with("nodePoolSelector", open["nodePoolSelector"].clone())
        .with("maintenanceWindows", open["maintenanceWindows"].clone())
        .with("surge.readyTimeout", "3m")
        .with("surge.settleTimeout", "1m")
        .with("surge.cooldownAfter", "0s")
}

/// Plays the agent that labels nodes some time after they have joined.
pub async fn label_nodes(passes: &Passes) {
    for node in passes.items(&format!("/api/v1/nodes?labelSelector={TEAM_LABEL},!{AGENT_LABEL}")).await {
        let joined = parse_annotation(node["metadata"]["creationTimestamp"].as_str().unwrap()).unwrap();
        if (now() - joined).num_seconds() >= AGENT_DELAY {
            let _may_be_gone = passes.plane.run_kubectl(&["label", "node", &name(&node), &format!("{AGENT_LABEL}=ready")], "").await;
        }
    }
}

/// Returns a DaemonSet that runs on the nodes of this NodePool that have this label.
fn daemon_set(pool: &str, cpu: &str, (key, value): (&str, &str)) -> Value {
    let agent = Workload::new("agent", pool).cpu(cpu).without_budget();
    let mut agent = agent.pod_spec("nodeSelector", json!({keys::NODEPOOL_LABEL: pool, key: value})).objects().remove(0);
    agent["kind"] = json!("DaemonSet");
    agent["spec"].as_object_mut().unwrap().remove("replicas");
    agent
}

/// Returns a StatefulSet for one of the replicas of this one.
fn member(all: &Value, index: u32) -> Value {
    let (mut member, label) = (all.clone(), json!({"member": index.to_string()}));
    let spec = json!({"replicas": 1, "selector": {"matchLabels": label}, "template": {"metadata": {"labels": label}}});
    json_patch::merge(&mut member, &json!({"metadata": {"name": format!("{APP}-{index}")}, "spec": spec}));
    member
}

fn is_in(key: &str, values: &[&str]) -> Value {
    json!({"key": key, "operator": "In", "values": values})
}

impl Twin {
    /// Returns the name of its NodePool and of its Namespace.
    pub fn name(&self) -> String {
        format!("{}-{}", if self.side == Side::Ours { "ours" } else { "alone" }, self.row.name())
    }

    /// Returns the objects of a NodePool that launches nodes with so many CPUs in these zones.
    fn pool(&self, pool: Pool, cpus: &[&str], zones: &[&str], ami: &str) -> Vec<Value> {
        let types = Vec::from_iter(cpus.iter().map(|cpus| format!("c-{cpus}x-amd64-linux")));
        let types = json!({"key": keys::INSTANCE_TYPE_LABEL, "operator": "In", "values": types});
        let capacity_types: &[&str] = if matches!(self.row, Row::SpotDaemonSet { .. }) { &["on-demand", "spot"] } else { &["on-demand"] };
        let requirements = json!([types, is_in(keys::CAPACITY_TYPE_LABEL, capacity_types), is_in(keys::ZONE_LABEL, zones)]);
        let mut objects = pool.node_spec("requirements", requirements).objects();
        let template = &mut objects[1]["spec"]["template"]["metadata"];
        template["annotations"] = json!({"example.com/ami": ami});
        if !matches!(self.row, Row::Placement(_)) {
            template["labels"] = json!({TEAM_LABEL: self.name()});
        }
        if self.side == Side::Ours {
            objects[1]["metadata"]["labels"] = json!({"rotate": "ours"});
            objects[1]["spec"]["disruption"]["budgets"] = json!([{"nodes": "0", "reasons": ["Drifted"]}, {"nodes": "10%"}]);
        }
        objects
    }

    pub async fn get_ami(&self, passes: &Passes, ami: &str) {
        let own = pool(&self.name());
        let objects = match self.row {
            Row::Placement(_) | Row::Members | Row::DeployInDrain | Row::FewerPodSlots => self.pool(own, &["8"], &ZONES, ami),
            Row::LateDaemonSet | Row::SpotDaemonSet { has_larger_size: true } => self.pool(own, &["4", "8"], &ZONES, ami),
            Row::SpotDaemonSet { has_larger_size: false } => self.pool(own, &["4"], &ZONES, ami),
            Row::RemovedZone => self.pool(own, &["8"], &ZONES[1..], ami),
        };
        passes.apply(&objects).await;
    }

    /// Deploys the workload of [`Row::DeployInDrain`] once a node is being drained.
    pub async fn deploy_if_draining(&self, passes: &Passes) {
        if self.row == Row::DeployInDrain && passes.claims(&self.name()).await.iter().any(is_deleting) {
            self.apply(passes, self.app("").objects()).await;
        }
    }

    /// Returns the workload with its wish. A node affinity names the place `first`.
    fn app(&self, first: &str) -> Workload {
        let app = Workload::new(APP, &self.name()).replicas(self.row.replicas()).without_budget();
        let Some(wish) = self.row.wish() else { return app };
        let (field, value) = wish.constraint(APP, first);
        let app = app.pod_spec(field, value);
        if wish.has_pdb { app.max_unavailable(1) } else { app }
    }

    async fn create(&self, passes: &Passes) {
        let own = self.name();
        passes.apply(&[json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": own}})]).await;
        let app = match self.row {
            Row::Placement(wish) => {
                let first = self.launch_empty_nodes(passes, "8", &ZONES).await;
                self.app(first["metadata"]["labels"][wish.key()].as_str().unwrap())
            }
            Row::LateDaemonSet => {
                self.launch_empty_nodes(passes, "8", &ZONES[..2]).await;
                passes.kubectl(&format!("label nodes --selector={}={own} {AGENT_LABEL}=ready", keys::NODEPOOL_LABEL)).await;
                self.apply(passes, vec![daemon_set(&own, "1", (AGENT_LABEL, "ready"))]).await;
                self.app("").cpu("3500m")
            }
            Row::RemovedZone => {
                self.launch_empty_nodes(passes, "8", &ZONES[..1]).await;
                // Without its NodeClass, it is not Ready.
                passes.apply(&self.pool(pool(&format!("{own}-second")), &["8"], &ZONES, "old")[1..]).await;
                self.apply(passes, volume(&own, &json!({"matchExpressions": [is_in(keys::ZONE_LABEL, &ZONES[..1])]})).into()).await;
                let volumes = json!([{"name": "data", "persistentVolumeClaim": {"claimName": own}}]);
                self.app("").pod_spec("volumes", volumes).pod_spec("nodeSelector", json!({TEAM_LABEL: own}))
            }
            Row::Members => {
                self.launch_empty_nodes(passes, "8", &[ZONES[0]; 3]).await;
                self.app("")
            }
            Row::DeployInDrain => {
                self.launch_empty_nodes(passes, "8", &ZONES).await;
                // Its Pods keep the three nodes in use, and make each drain last.
                let base = Workload::new("base", &own).cpu("5").replicas(3).without_budget().pod_annotation(DELAY_ANNOTATION, "15s");
                self.apply(passes, base.objects()).await;
                return self.wait_for_ready_pods(passes, "base", 3).await;
            }
            Row::SpotDaemonSet { .. } => {
                self.launch_empty_nodes(passes, "4", &[ZONES[0]; 3]).await;
                self.apply(passes, vec![daemon_set(&own, "50m", (keys::CAPACITY_TYPE_LABEL, "spot"))]).await;
                self.app("").pod_spec("nodeSelector", json!({keys::NODEPOOL_LABEL: own, keys::CAPACITY_TYPE_LABEL: "on-demand"}))
            }
            Row::FewerPodSlots => {
                self.launch_empty_nodes(passes, "8", &ZONES[..1]).await;
                self.app("").max_unavailable(1)
            }
        };
        let mut objects = app.objects();
        objects.last_mut().unwrap()["kind"] = json!("StatefulSet");
        if self.row == Row::Members {
            objects = (0..app.replica_count()).map(|index| member(&objects[0], index)).collect();
        }
        self.apply(passes, objects).await;
        self.wait_for_ready_pods(passes, APP, app.replica_count() as usize).await;
    }

    /// Creates the NodePool with an on-demand node of so many CPUs for each of these zones, and returns the first Node.
    async fn launch_empty_nodes(&self, passes: &Passes, cpus: &str, zones: &[&str]) -> Value {
        let own = self.name();
        let objects = self.pool(pool(&own), &[cpus], &ZONES, "old");
        // Karpenter overlooks a NodePool that it sees before its NodeClass, which `install` handles.
        passes.install(&pool(&own)).await;
        passes.apply(&objects).await;
        let filler = |(index, zone): (usize, &&str)| {
            let selector = json!({keys::NODEPOOL_LABEL: own, keys::ZONE_LABEL: zone, keys::CAPACITY_TYPE_LABEL: "on-demand"});
            let filler = Workload::new("filler", &own).without_budget().pod_spec("nodeSelector", selector);
            // No two Pods with one host port share a node.
            let filler = filler.container("ports", json!([{"containerPort": 80, "hostPort": 80}]));
            let metadata = json!({"name": format!("filler-{index}"), "namespace": own, "labels": {"app": "filler"}});
            json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": filler.objects()[0]["spec"]["template"]["spec"]})
        };
        let account = format!("/api/v1/namespaces/{own}/serviceaccounts");
        passes.wait_for("the Namespace has its ServiceAccount", async || !passes.items(&account).await.is_empty()).await;
        let fillers = Vec::from_iter(zones.iter().enumerate().map(filler));
        let are_ready = async || {
            let pods = passes.items(&format!("/api/v1/namespaces/{own}/pods")).await;
            // A busy controller manager can evict a Pod for the `unregistered` taint that its Node has just lost.
            if pods.len() < fillers.len() {
                passes.apply(&fillers).await;
            }
            pods.iter().filter(|pod| has_condition(pod, "Ready")).count() == fillers.len()
        };
        passes.wait_for(&format!("the fillers of {own} are Ready"), are_ready).await;
        let pods = control_plane::api(passes.plane.client(), "v1", "Pod", Some(&own));
        pods.delete_collection(&kube::api::DeleteParams::default().grace_period(0), &Default::default()).await.unwrap();
        passes.items(&format!("/api/v1/nodes?labelSelector={}={own}", keys::NODEPOOL_LABEL)).await.remove(0)
    }

    /// Applies these objects, those of a Namespace in its own.
    async fn apply(&self, passes: &Passes, mut objects: Vec<Value>) {
        for namespace in objects.iter_mut().filter_map(|object| object["metadata"].get_mut("namespace")) {
            *namespace = json!(self.name());
        }
        passes.apply(&objects).await;
    }

    async fn wait_for_ready_pods(&self, passes: &Passes, app: &str, count: usize) {
        let path = format!("/api/v1/namespaces/{}/pods?labelSelector=app={app}", self.name());
        let are_ready = async || passes.items(&path).await.iter().filter(|pod| has_condition(pod, "Ready")).count() == count;
        passes.wait_for(&format!("the Pods of {app} in {} are Ready", self.name()), are_ready).await;
    }
}
