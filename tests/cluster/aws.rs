//! Karpenter's AWS provider, unmodified, with stand-ins for EC2 and for kubelets. `make aws` prepares it.
//!
//! All pools of a test rotate side by side. The provider remembers a shortage for all of them, so each pool with one has
//! an instance family of its own.

mod cases;
mod ec2;
mod fleet;
mod seeded;
mod trial;

use std::{
    cell::RefCell,
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use control_plane::{Options, Provider, api};
use noderotation_core::api::{quantity::Quantity, time::Time};
use serde_json::{Value, json};
use tokio::time::sleep;

use self::ec2::Ec2;
use crate::{passes::Passes, policy::now};

/// The time from a launch to its Node.
const BOOT: chrono::TimeDelta = chrono::TimeDelta::seconds(10);
/// Thousandths of a machine's memory that its kubelet doesn't see. The provider expects 75.
const LOST: i64 = 45;

pub struct Cloud {
    passes: Passes,
    ec2: Arc<Mutex<Ec2>>,
    /// Pools whose machines differ from [`LOST`].
    lost: RefCell<BTreeMap<String, i64>>,
    /// When each Node came.
    joined: RefCell<BTreeMap<String, Time>>,
    /// By Pod: its pool, its creation, and for how many seconds its Node didn't exist yet.
    waits: RefCell<BTreeMap<String, (String, Time, i64)>>,
}

impl Cloud {
    async fn start() -> Self {
        let folder =
            PathBuf::from(std::env::var_os("AWS_PROVIDER").expect("this test needs a network namespace of its own: use `make aws`"));
        let (ec2, url) = Ec2::start(&folder).await;
        let environment = [
            ("AWS_ENDPOINT_URL", url.as_str()),
            ("AWS_REGION", "us-west-2"),
            ("AWS_ACCESS_KEY_ID", "none"),
            ("AWS_SECRET_ACCESS_KEY", "none"),
            ("AWS_EC2_METADATA_DISABLED", "true"),
            ("CLUSTER_NAME", "test"),
            ("CLUSTER_ENDPOINT", "https://127.0.0.1"),
            ("ISOLATED_VPC", "true"),
            ("DISABLE_DRY_RUN", "true"),
        ];
        let environment = environment.map(|(name, value)| (name, value.into())).into();
        let provider = Some(Provider { program: folder.join("controller"), crds: folder.join("crds"), environment });
        let passes = Passes::start(Options { provider, pod_ready_delay: Duration::from_secs(2), ..Options::default() }).await;
        passes
            .apply(&[daemonset("aws-node", json!({"cpu": "50m"})), daemonset("kube-proxy", json!({"cpu": "100m", "memory": "64Mi"}))])
            .await;
        Self { passes, ec2, lost: RefCell::default(), joined: RefCell::default(), waits: RefCell::default() }
    }

    fn ec2(&self) -> MutexGuard<'_, Ec2> {
        self.ec2.lock().unwrap()
    }

    /// Plays a story, while passes run and machines boot.
    async fn play<T>(&self, story: impl Future<Output = T>) -> T {
        let passes = async {
            loop {
                let pass = self.passes.pass().await;
                assert!(pass.code == Some(0) || pass.was_late(), "{}", pass.log);
                sleep(Duration::from_secs(4)).await;
            }
        };
        let machines = async {
            loop {
                self.boot().await;
                self.note_waits().await;
                sleep(Duration::from_secs(2)).await;
            }
        };
        tokio::select! {
            end = story => end,
            never = passes => never,
            never = machines => never,
        }
    }

    /// Registers a Node for each instance that has booted, as its kubelet would.
    async fn boot(&self) {
        for claim in self.passes.items("/apis/karpenter.sh/v1/nodeclaims").await {
            let Some(node) = self.node_for(&claim) else { continue };
            let nodes = api(self.passes.plane.client(), "v1", "Node", None);
            nodes.create(&Default::default(), &serde_json::from_value(node).unwrap()).await.unwrap();
        }
    }

    fn node_for(&self, claim: &Value) -> Option<Value> {
        let status = &claim["status"];
        let name = status["providerID"].as_str()?.rsplit('/').next()?;
        let ec2 = self.ec2();
        let instance = &ec2.instances[name];
        if instance.is_ended || now() < instance.launched + BOOT || self.joined.borrow().contains_key(name) {
            return None;
        }
        self.joined.borrow_mut().insert(name.into(), now());
        let lost = self.lost.borrow().get(&instance.pool).copied().unwrap_or(LOST);
        let real = ec2.types[&instance.kind]["MemoryInfo"]["SizeInMiB"].as_i64()? * (1000 - lost) / 1000;
        let error = real - mib(&status["capacity"]);
        let corrected = |list: &Value| {
            let mut list = list.clone();
            list["memory"] = format!("{}Mi", mib(&list) + error).into();
            list
        };
        Some(json!({
            "apiVersion": "v1", "kind": "Node",
            "metadata": {"name": name, "labels": claim["metadata"]["labels"], "annotations": {"kwok.x-k8s.io/node": "fake"}},
            "spec": {"providerID": status["providerID"], "taints": [{"key": "karpenter.sh/unregistered", "effect": "NoExecute"}]},
            "status": {"capacity": corrected(&status["capacity"]), "allocatable": corrected(&status["allocatable"])},
        }))
    }

    /// Only the wait for a Node to come counts, so that a busy machine changes no result.
    async fn note_waits(&self) {
        for pod in self.passes.items("/api/v1/namespaces/default/pods?fieldSelector=spec.nodeName!=").await {
            let text = |value: &Value| value.as_str().unwrap().to_owned();
            let created: Time = text(&pod["metadata"]["creationTimestamp"]).parse().unwrap();
            let wait = (self.joined.borrow()[&text(&pod["spec"]["nodeName"])] - created).num_seconds().max(0);
            // A workload that selects no pool has the name of its first one.
            let pool = text(pod.pointer("/spec/nodeSelector/karpenter.sh~1nodepool").unwrap_or(&pod["metadata"]["labels"]["app"]));
            self.waits.borrow_mut().insert(text(&pod["metadata"]["uid"]), (pool, created, wait));
        }
    }
}

fn mib(resources: &Value) -> i64 {
    Quantity::parse_value(&resources["memory"]).unwrap().value() >> 20
}

fn daemonset(name: &str, requests: Value) -> Value {
    let labels = json!({"app": name});
    let containers = json!([{"name": "main", "image": "registry.invalid/pause", "resources": {"requests": requests}}]);
    let pod = json!({"priorityClassName": "system-node-critical", "tolerations": [{"operator": "Exists"}], "containers": containers});
    json!({
        "apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": {"name": name, "namespace": "kube-system"},
        "spec": {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}},
    })
}
