//! One NodePool on AWS with its workload, and the result of its rotation.

use std::{
    fmt,
    sync::atomic::{AtomicU32, Ordering},
    time::Duration,
};

use control_plane::{Pool, Workload, has_condition, is_ready};
use noderotation_core::api::keys::{CAPACITY_TYPE_LABEL, INSTANCE_TYPE_LABEL, ZONE_LABEL};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::Cloud;
use crate::{
    policy::{With, by_placeholder, now},
    pools::{is_deleting, name, pool},
};

/// A rotation that takes longer counts as not done.
const PATIENCE: Duration = Duration::from_secs(900);

pub struct Fleet<'a> {
    pub cloud: &'a Cloud,
    pub name: String,
    pool: Value,
}

/// The result of one rotation of all nodes.
#[derive(Debug)]
pub struct Rotation {
    pub pool: String,
    /// Type, zone and capacity type of each node.
    pub before: Vec<String>,
    pub after: Vec<String>,
    /// Dollars an hour, before and after.
    pub price: [f64; 2],
    pub is_done: bool,
    pub launches: usize,
    /// The longest wait of a Pod for a launch, in seconds.
    pub wait: i64,
    /// How many Pods have waited.
    pub waiting_pods: usize,
}

impl Rotation {
    /// No Pod has waited, and there is no node too many.
    pub fn is_smooth(&self) -> bool {
        self.is_done && self.wait == 0 && self.after.len() <= self.before.len() && self.launches <= self.before.len()
    }

    pub fn is_no_dearer(&self) -> bool {
        self.price[1] <= self.price[0] + 1e-9
    }
}

impl fmt::Display for Rotation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { pool, before, after, price: [old, new], is_done, launches, wait, waiting_pods } = self;
        let end = if *is_done { "replaced" } else { "NOT replaced" };
        write!(
            formatter,
            "{pool}: {end}, {launches} launches, {waiting_pods} Pods waited up to {wait} s, ${old:.3} -> ${new:.3}, {before:?} -> {after:?}"
        )
    }
}

/// For attempts that must fail: it gives them up soon, and tries again.
pub fn impatient(name: &str) -> Value {
    by_placeholder(name).with("surge.readyTimeout", "90s").with("surge.retryBackoff", "5s")
}

pub fn is_in(key: &str, values: &[&str]) -> Value {
    json!({"key": key, "operator": "In", "values": values})
}

impl Cloud {
    /// A pool in which Karpenter replaces no drifted node.
    pub async fn fleet(&self, name: &str, types: &[&str], capacity: &[&str]) -> Fleet<'_> {
        let requirements = json!([is_in(INSTANCE_TYPE_LABEL, types), is_in(CAPACITY_TYPE_LABEL, capacity)]);
        self.fleet_of(pool(name).node_spec("requirements", requirements).budget("0")).await
    }

    /// Gives a pool an image of its own.
    pub async fn fleet_of(&self, pool: Pool) -> Fleet<'_> {
        let name = pool.name().to_owned();
        let class = json!({"group": "karpenter.k8s.aws", "kind": "EC2NodeClass", "name": name});
        let fleet = Fleet { cloud: self, name, pool: pool.node_spec("nodeClassRef", class).objects().remove(1) };
        fleet.new_image().await;
        fleet
    }
}

impl Fleet<'_> {
    /// Creates the EC2NodeClass, or gives it another image for each architecture.
    pub async fn new_image(&self) {
        static IMAGES: AtomicU32 = AtomicU32::new(1);
        let image = IMAGES.fetch_add(1, Ordering::Relaxed);
        let spec = json!({
            "amiFamily": "Bottlerocket", "amiSelectorTerms": [{"id": format!("ami-{image}a")}, {"id": format!("ami-{image}b")}],
            "instanceProfile": "nodes", "subnetSelectorTerms": [{"tags": {"for": "nodes"}}], "securityGroupSelectorTerms": [{"id": "sg-1"}],
        });
        let class = json!({"apiVersion": "karpenter.k8s.aws/v1", "kind": "EC2NodeClass", "metadata": {"name": self.name}, "spec": spec});
        self.cloud.passes.apply(&[class]).await;
    }

    pub fn pods(&self, count: u32, cpu: &str, mib: i64) -> Workload {
        let memory = json!({"limits": {"memory": format!("{mib}Mi")}});
        Workload::new(&self.name, &self.name).replicas(count).max_unavailable(count.div_ceil(2)).cpu(cpu).container("resources", memory)
    }

    /// Applies a workload and the pool, and waits until all Pods and nodes are Ready.
    pub async fn deploy(&self, workload: &Workload) {
        let passes = &self.cloud.passes;
        passes.apply(&workload.objects()).await;
        // Karpenter must see all Pods at once, or the nodes would differ from run to run.
        self.until(async || passes.plane.pods_of(workload).await.unwrap().len() >= workload.replica_count() as usize).await;
        passes.apply(std::slice::from_ref(&self.pool)).await;
        assert!(self.until(async || self.is_calm(workload).await).await, "the Pods of {} don't run", self.name);
    }

    pub async fn claims(&self) -> Vec<Value> {
        self.cloud.passes.claims(&self.name).await
    }

    /// Restarts the pool under this policy. It ends after so many failed attempts, too.
    pub async fn rotate(&self, policy: Value, workload: &Workload, failures: u64) -> Rotation {
        let passes = &self.cloud.passes;
        let failed = async || passes.totals(&self.name).await["failure"].as_u64().unwrap_or_default();
        let most = failed().await + failures;
        let restart = async {
            passes.apply(&[policy]).await;
            passes.operator(&format!("rotate --pool {} --yes", self.name)).await.succeeded();
        };
        let rotation = self.watch(restart, workload, async || failed().await >= most).await;
        if rotation.is_done {
            self.until(async || passes.pool_annotation(&self.name, "restart-requested").await.is_none()).await;
        } else {
            passes.operator(&format!("freeze {} --yes", self.name)).await.succeeded();
        }
        rotation
    }

    /// Does something that makes all nodes go, and waits for that.
    pub async fn watch(&self, cause: impl Future, workload: &Workload, is_given_up: impl AsyncFn() -> bool) -> Rotation {
        let old = self.claims().await;
        // A restart is for nodes of earlier seconds.
        sleep(Duration::from_secs(2)).await;
        let begun = now();
        cause.await;
        let is_replaced = async || self.claims().await.iter().all(|claim| old.iter().all(|old| name(old) != name(claim)));
        self.until(async || is_given_up().await || (is_replaced().await && self.is_calm(workload).await)).await;
        sleep(Duration::from_secs(10)).await;
        let new = self.claims().await;
        let is_done = is_replaced().await;
        let launches =
            self.cloud.ec2().instances.values().filter(|instance| instance.pool == self.name && instance.launched > begun).count();
        let waits = self.cloud.waits.borrow();
        let wait = waits.values().filter(|(pool, created, _)| *pool == self.name && *created >= begun - chrono::TimeDelta::seconds(1));
        let waits = Vec::from_iter(wait.map(|(.., wait)| *wait).filter(|wait| *wait > 0));
        let (wait, waiting_pods) = (waits.iter().copied().max().unwrap_or_default(), waits.len());
        let price = [self.price(&old), self.price(&new)];
        let rotation =
            Rotation { pool: self.name.clone(), before: kinds(&old), after: kinds(&new), price, is_done, launches, wait, waiting_pods };
        println!("{rotation}");
        rotation
    }

    /// Whether the condition came to hold in time.
    pub async fn until(&self, holds: impl AsyncFn() -> bool) -> bool {
        let begun = Instant::now();
        while begun.elapsed() < PATIENCE {
            sleep(Duration::from_secs(3)).await;
            if holds().await {
                return true;
            }
        }
        false
    }

    async fn is_calm(&self, workload: &Workload) -> bool {
        let pods = self.cloud.passes.plane.pods_of(workload).await.unwrap();
        let runs = pods.len() == workload.replica_count() as usize && pods.iter().all(is_ready);
        runs && self.claims().await.iter().all(|claim| has_condition(claim, "Ready") && !is_deleting(claim))
    }

    fn price(&self, claims: &[Value]) -> f64 {
        let launched = claims.iter().filter(|claim| has_condition(claim, "Launched"));
        launched.map(|claim| self.cloud.ec2().price(label(claim, INSTANCE_TYPE_LABEL), label(claim, CAPACITY_TYPE_LABEL))).sum()
    }
}

pub fn label<'a>(claim: &'a Value, key: &str) -> &'a str {
    claim["metadata"]["labels"][key].as_str().unwrap_or("?")
}

fn kinds(claims: &[Value]) -> Vec<String> {
    claims.iter().map(|claim| [INSTANCE_TYPE_LABEL, ZONE_LABEL, CAPACITY_TYPE_LABEL].map(|key| label(claim, key)).join(" ")).collect()
}
