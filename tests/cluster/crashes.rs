//! `kill -9` after each single write. A killed pass holds the Lease for up to 55 s, so the test deletes the Lease.
//! `lease.rs` shows that it also ends by itself.

use std::time::{Duration, Instant};

use control_plane::{Options, Pool, Workload, one_in};
use k8s_openapi::api::coordination::v1::Lease;
use kube::{
    Api,
    api::{DeleteParams, Patch, PatchParams},
};
use serde_json::{Value, json};

use crate::{
    faulty_proxy::{Death, FaultyProxy},
    passes::{NAMESPACE, Passes},
    policy::{policy, with},
};

mod window;

/// The time limit of one rotation with its crashes, on a busy machine.
const LIMIT: Duration = Duration::from_secs(180);

/// With `After(1)`, every pass dies right after its first write, and reports nothing. With `Before(2)`, it reports the
/// first write, and then dies. The others die after several writes. `make test` tries every third one, and these two
/// are among them.
const DEATHS: [Death; 7] =
    [Death::After(1), Death::After(2), Death::After(3), Death::Before(2), Death::After(4), Death::After(5), Death::After(6)];

/// The states that crashes leave at the start of a rotation.
const STARTING: [&str; 4] = [
    "pool anchored signed",
    "pool anchored signed; old pending",
    "pool anchored signed; old pending frozen cordoned",
    "pool anchored signed; old pending frozen cordoned; placeholder",
];

#[tokio::test(flavor = "multi_thread")]
async fn a_rotation_is_finished_and_counted_once_after_a_crash_at_any_write() {
    let (passes, proxy) = quick().await;
    // Each Node has room for two Pods. Otherwise the scheduler may preempt the placeholder before a pass deletes it.
    fleet(&passes, &Pool::new("web").label("rotate", "web"), 1, "3").await;
    passes.plane.apply_objects(&[policy("web")]).await.unwrap();

    for (death, count) in DEATHS.into_iter().step_by(one_in(3)).zip(1..) {
        let crash = Crashes { passes: &passes, proxy: &proxy, pool: "web", death, total: "success" };
        let told = Told::by(&passes, ["RotationStarted", "RotationCompleted"]).await;
        let left = crash.until_counted(count).await;
        if death == Death::After(1) {
            assert_eq!(left, [&STARTING[..], &DRAINING].concat());
        }
        told.check(death).await;
        let totals = passes.totals("web").await;
        assert_eq!((&totals["success"], &totals["failure"], &totals["expired"]), (&json!(count), &json!(0), &json!(0)), "{death:?}");
        assert_eq!(passes.leftovers().await, Vec::<String>::new(), "{death:?}");
    }
    assert_eq!(passes.plane.node_claims_of("web").await.unwrap().len(), 1);
}

/// The states that crashes leave after the replacement is Ready.
const DRAINING: [&str; 8] = [
    "pool anchored signed; old pending frozen cordoned; host frozen; placeholder",
    "pool anchored mirrored signed; old pending frozen cordoned; host frozen; placeholder",
    "pool anchored mirrored signed; old draining frozen cordoned; host frozen; placeholder",
    "pool anchored mirrored signed; old draining frozen cordoned; host frozen",
    "pool anchored mirrored signed; old deleted; host frozen",
    "pool anchored mirrored signed; old deleted",
    "pool signed; old deleted",
    "old deleted",
];

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_is_finished_and_counted_once_after_a_crash_at_any_write() {
    let (passes, proxy) = quick().await;
    let pool = Pool::new("web").label("rotate", "web");
    // Each Node is tried once.
    fleet(&passes, &pool, u32::try_from(DEATHS.len().div_ceil(one_in(3))).unwrap(), "5").await;
    passes.plane.install(&pool.clone().registration_delay("24h")).await.unwrap();
    let once = with(policy("web"), "surge.retryBackoff", json!("10h"));

    for (death, count) in DEATHS.into_iter().step_by(one_in(3)).zip(1..) {
        // Enough time for a start that needs one pass for each write.
        let timeout = if matches!(death, Death::After(1) | Death::Before(2)) { "12s" } else { "4s" };
        passes.plane.apply_objects(&[with(once.clone(), "surge.readyTimeout", json!(timeout))]).await.unwrap();
        let crash = Crashes { passes: &passes, proxy: &proxy, pool: "web", death, total: "failure" };
        let told = Told::by(&passes, ["RotationStarted", "RotationFailed"]).await;
        let left = crash.until_counted(count).await;
        if death == Death::After(1) {
            assert_eq!(left, [&STARTING[..], &FAILING].concat());
        }
        told.check(death).await;
        let totals = passes.totals("web").await;
        assert_eq!((&totals["success"], &totals["failure"], &totals["expired"]), (&json!(0), &json!(count), &json!(0)), "{death:?}");
        assert_eq!(beside_failures(&passes).await, Vec::<String>::new(), "{death:?}");
    }
}

/// The states that crashes leave after `readyTimeout`.
const FAILING: [&str; 5] = [
    "pool anchored signed; old pending frozen cordoned",
    "pool anchored signed; old pending",
    "pool anchored signed; old failed",
    "pool signed; old failed",
    "old failed",
];

/// All marks that are left, without those that a failure must leave: the pause of the NodeClaim and of the pool.
async fn beside_failures(passes: &Passes) -> Vec<String> {
    let kept = ["state", "failed-at", "retry-count", "written-by", "last-failure-at"].map(|key| format!(": noderotation.io/{key}"));
    let mut left = passes.leftovers().await;
    left.retain(|leftover| !kept.iter().any(|kept| leftover.ends_with(kept)));
    left
}

/// The number of Events with these two reasons before a rotation.
struct Told<'a> {
    passes: &'a Passes,
    reasons: [&'static str; 2],
    before: [usize; 2],
}

impl<'a> Told<'a> {
    async fn by(passes: &'a Passes, reasons: [&'static str; 2]) -> Self {
        let before = [passes.count(reasons[0]).await, passes.count(reasons[1]).await];
        Self { passes, reasons, before }
    }

    /// No Event may come twice. A pass that dies right after its write reports nothing, and one that lives on reports
    /// the write.
    async fn check(&self, death: Death) {
        for (reason, before) in self.reasons.iter().zip(self.before) {
            let told = self.passes.count(reason).await - before;
            match death {
                Death::After(1) => assert_eq!(told, 0, "{death:?}: {reason}"),
                Death::Before(2) => assert_eq!(told, 1, "{death:?}: {reason}"),
                _ => assert!(told <= 1, "{death:?}: {reason} told {told} times"),
            }
        }
    }
}

/// Pods are Ready immediately, because these tests don't look at the drain.
async fn quick() -> (Passes, FaultyProxy) {
    let passes = Passes::start(Options { pod_ready_delay: Duration::ZERO, ..Options::default() }).await;
    let proxy = FaultyProxy::start_calm(&passes.plane).await;
    (passes.by(|kubeconfig| proxy.kubeconfig(kubeconfig)), proxy)
}

/// Creates Pods with this many of a Node's 8 cpus.
async fn fleet(passes: &Passes, pool: &Pool, pods: u32, cpu: &str) {
    passes.plane.install(pool).await.unwrap();
    passes.plane.deploy(&Workload::new("web", pool.name()).cpu(cpu).replicas(pods)).await.unwrap();
}

/// Runs passes that die.
struct Crashes<'a> {
    passes: &'a Passes,
    proxy: &'a FaultyProxy,
    pool: &'a str,
    death: Death,
    total: &'a str,
}

impl Crashes<'_> {
    /// Runs passes that die, until the rotation is counted and everything is cleaned up. Returns the state after each
    /// crash, without repetition. The annotation `surge-claim` is left out, because its time varies.
    /// After the count the pool is frozen, so that no new rotation starts.
    async fn until_counted(&self, count: usize) -> Vec<String> {
        let (start, mut left, mut logs) = (Instant::now(), Vec::new(), String::new());
        let (mut old, mut counted) = (String::new(), false);
        loop {
            let (_, pass) = self.proxy.killed(self.passes, self.death).await;
            logs.push_str(&pass.log);
            if let Some(anchor) = self.passes.pool_annotation(self.pool, "active-rotation").await {
                old = anchor;
            }
            match pass.code {
                None => left.push(window::left(&self.passes.plane, self.pool, &old).await),
                code => assert_eq!(code, Some(0), "{:?}: {logs}", self.death),
            }
            if counted && pass.code.is_some() {
                self.freeze(Value::Null).await;
                left.dedup();
                return left;
            }
            self.free_lease().await;
            if !counted && self.passes.totals(self.pool).await[self.total] == count {
                counted = true;
                self.freeze(json!("2100-01-01T00:00:00Z")).await;
            }
            assert!(start.elapsed() < LIMIT, "{:?}: {left:#?}\n{logs}\n{}", self.death, self.passes.plane.describe_state().await);
            // A pass that lives had nothing to write: it waits for the cluster.
            tokio::time::sleep(Duration::from_millis(if pass.code.is_some() { 1000 } else { 200 })).await;
        }
    }

    async fn free_lease(&self) {
        let leases: Api<Lease> = Api::namespaced(self.passes.plane.client(), NAMESPACE);
        match leases.delete("noderotation", &DeleteParams::default()).await {
            Ok(_) => {}
            Err(kube::Error::Api(status)) if status.code == 404 => {}
            Err(error) => panic!("delete the Lease: {error}"),
        }
    }

    async fn freeze(&self, until: Value) {
        let patch = Patch::Merge(json!({"metadata": {"annotations": {"noderotation.io/freeze": until}}}));
        self.passes.plane.node_pools().patch(self.pool, &PatchParams::default(), &patch).await.unwrap();
    }
}
