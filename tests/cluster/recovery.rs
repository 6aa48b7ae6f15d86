//! Services during rotations on real Karpenter. `make verify` runs it on the oldest version, too.

use std::time::{Duration, Instant};

use control_plane::{NEVER_READY_LABEL, Options, Pool, Workload};
use futures::future::join_all;
use serde_json::{Value, json};

use crate::{
    admission::mutate,
    chronicle::Chronicle,
    passes::{LIMIT, Passes},
    policy::{With, by_placeholder, replacing_drifted},
    pools::{large, pool, with_drift_budget},
};

/// What makes the nodes due.
#[derive(Clone, Copy)]
enum By {
    Restart,
    Drift,
}

/// A pool with its policy and its workload, all of the same name.
struct Service {
    by: By,
    pool: Pool,
    policy: Value,
    workload: Workload,
}

/// One that is restarted with one slot, and one that drifts with four. Each has one Pod on each node.
fn services(case: &str, nodes: u32) -> [Service; 2] {
    [(By::Restart, "restart"), (By::Drift, "drift")].map(|(by, cause)| {
        let name = format!("{case}-{cause}");
        let policy = match by {
            By::Restart => by_placeholder(&name),
            By::Drift => replacing_drifted(&name).with("surge.maxSurge", 4),
        };
        Service { by, pool: with_drift_budget(pool(&name)), policy, workload: large(&name, nodes).without_budget() }
    })
}

impl Service {
    fn name(&self) -> &str {
        self.pool.name()
    }

    fn settling(self, timeout: &str) -> Self {
        Self { policy: self.policy.with("surge.settleTimeout", timeout), ..self }
    }

    /// A PodDisruptionBudget, which Karpenter respects for the grace period of the pool.
    fn guarded(self, max_unavailable: u32, grace: &str) -> Self {
        let workload = self.workload.max_unavailable(max_unavailable).pod_spec("terminationGracePeriodSeconds", json!(1));
        Self { pool: self.pool.termination_grace_period(grace), workload, ..self }
    }

    async fn launch(&self, passes: &Passes) {
        passes.launch(&self.pool, &self.workload).await;
        passes.apply(std::slice::from_ref(&self.policy)).await;
    }

    /// Makes every node due. Each call needs another lifetime.
    async fn renew(&self, passes: &Passes, lifetime: &str) {
        match self.by {
            By::Restart => drop(passes.restart(self.policy.clone()).await),
            By::Drift => passes.install(&self.pool.clone().expire_after(lifetime)).await,
        }
    }

    async fn is_renewed(&self, passes: &Passes, lifetime: &str) -> bool {
        let is_new = |claim: &Value| claim["spec"]["expireAfter"].as_str().unwrap().starts_with(lifetime);
        match self.by {
            By::Restart => passes.is_restarted(self.name()).await,
            By::Drift => passes.claims(self.name()).await.iter().all(is_new),
        }
    }
}

async fn start(pod_ready_delay: Duration, services: &[Service]) -> Passes {
    let passes = Passes::start(Options { pod_ready_delay, ..Options::default() }).await;
    join_all(services.iter().map(|service| service.launch(&passes))).await;
    passes.idle(1).await;
    passes
}

async fn renew_all(passes: &Passes, services: &[Service], lifetime: &str) {
    join_all(services.iter().map(|service| service.renew(passes, lifetime))).await;
}

/// Runs passes until all nodes are replaced, and prints the time of each pool.
async fn until_renewed(passes: &Passes, services: &[Service], lifetime: &str) {
    let begun = Instant::now();
    let mut left: Vec<&Service> = services.iter().collect();
    let all_are_renewed = async || {
        for service in std::mem::take(&mut left) {
            if service.is_renewed(passes, lifetime).await {
                println!("{}: {:.0?}", service.name(), begun.elapsed());
            } else {
                left.push(service);
            }
        }
        left.is_empty()
    };
    passes.within(LIMIT, "all nodes are replaced", all_are_renewed).await;
}

/// From now on, no new Pod of a workload becomes Ready. Placeholders still do.
pub async fn spoil_new_pods(passes: &Passes) {
    spoil_new_pods_if(passes, "request.namespace == 'default'").await;
}

/// The condition must hold for Pods with the label `app: probe`.
pub async fn spoil_new_pods_if(passes: &Passes, condition: &str) {
    let label = NEVER_READY_LABEL.replace('/', "~1");
    let patch = format!("[JSONPatch{{op: 'add', path: '/metadata/labels/{label}', value: 'true'}}]");
    passes.apply(&mutate("bad-image", "pods", condition, &patch)).await;
    passes.wait_for("new Pods are spoilt", async || are_new_pods_spoilt(passes).await).await;
}

pub async fn are_new_pods_spoilt(passes: &Passes) -> bool {
    let pod =
        json!({"metadata": {"name": "probe", "labels": {"app": "probe"}}, "spec": {"containers": [{"name": "main", "image": "none"}]}});
    let stored = passes.plane.admits("/api/v1/namespaces/default/pods", &pod).await.unwrap();
    stored["metadata"]["labels"][NEVER_READY_LABEL].is_string()
}

/// Runs passes until each workload is told of, and then for longer than a further drain would take to begin.
async fn until_stopped(passes: &Passes, services: &[Service]) {
    for service in services {
        let is_told = async || !passes.told("WorkloadNotBack", &format!("default/{}", service.name())).await.is_empty();
        passes.until("the workload is told of", is_told).await;
    }
    passes.wait_for_karpenter().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_bad_ami_takes_one_pod_and_the_pool_recovers_with_a_good_one() {
    let services = services("bad", 4).map(|service| service.settling("20s"));
    let passes = start(Duration::ZERO, &services).await;
    spoil_new_pods(&passes).await;
    let chronicle = Chronicle::begin(&passes.plane);
    renew_all(&passes, &services, "600h").await;
    until_stopped(&passes, &services).await;
    let fewest_ready = async || {
        let history = chronicle.history().await;
        services.each_ref().map(|service| history.ready_min(service.name()))
    };
    assert_eq!(fewest_ready().await, [3; 2]);
    let metrics = passes.says("run --metrics-file -").await;
    for service in &services {
        let gauge = format!("noderotation_workloads_not_back{{nodepool=\"{}\"}} 1", service.name());
        assert!(metrics.contains(&gauge), "{gauge}: {metrics}");
    }

    passes.kubectl("delete mutatingadmissionpolicy bad-image").await;
    passes.wait_for("new Pods are good", async || !are_new_pods_spoilt(&passes).await).await;
    renew_all(&passes, &services, "500h").await;
    until_renewed(&passes, &services, "500h").await;
    for service in &services {
        passes.plane.wait_for_pods(&service.workload).await.unwrap();
    }
    assert_eq!(fewest_ready().await, [3; 2]);
    passes.assert_rights_sufficed();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn drains_that_share_a_budget_do_not_queue_until_they_are_forced() {
    let services = services("slow", 5).map(|service| service.guarded(1, "24s"));
    let passes = start(Duration::from_secs(12), &services).await;
    let chronicle = Chronicle::begin(&passes.plane);
    renew_all(&passes, &services, "600h").await;
    until_renewed(&passes, &services, "600h").await;
    let history = chronicle.history().await;
    assert_eq!(services.each_ref().map(|service| history.ready_min(service.name())), [4; 2]);
}
