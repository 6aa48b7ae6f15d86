//! Replacement by real Karpenter. `make verify` runs all of it on the oldest version, too.

mod limits;
mod stalls;
mod trouble;

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use control_plane::{Options, Pool, Workload};
use futures::future::join_all;
use noderotation_core::api::time::Time;
use serde_json::{Value, json};

use crate::{
    chronicle::{Chronicle, History},
    passes::{LIMIT, Passes, annotation},
    policy::{With, by_karpenter, by_placeholder, ending, minute_after, now},
    pools::{fill, pool},
};

/// A pool whose budget doesn't limit `atOnce`.
pub fn wide(pool: Pool, consolidate_after: &str) -> Pool {
    pool.spec(
        "disruption",
        json!({"consolidationPolicy": "WhenEmpty", "consolidateAfter": consolidate_after, "budgets": [{"nodes": "100%"}]}),
    )
}

impl Passes {
    /// Applies a policy, and restarts the pool of its name.
    pub async fn restart(&self, policy: Value) -> String {
        let command = format!("rotate --yes --pool {}", crate::pools::name(&policy));
        self.apply(&[policy]).await;
        // Times have whole seconds, and the youngest node must be older than the request.
        tokio::time::sleep(Duration::from_secs(2)).await;
        self.says(&command).await
    }

    /// Lets a pool have all its marks at once, as after its canary has passed.
    pub async fn skip_the_first_node(&self, pool: &str) {
        let pass = json!({"at": now(), "scope": "workloads", "nodes": {"since": now(), "daemonSets": []}});
        let record = json!({"drains": {}, "canary": {"verdict": {"passed": pass}}});
        self.kubectl(&format!("annotate --overwrite nodepool {pool} noderotation.io/moved-workloads={record}")).await;
        // With `settleTimeout: 0s`, passes ignore that record, and take a recent success for a canary.
        self.kubectl(&format!("annotate --overwrite nodepool {pool} noderotation.io/last-rotation-at={}", now().to_rfc3339())).await;
    }

    pub async fn is_restarted(&self, pool: &str) -> bool {
        self.pool_annotation(pool, "restart-requested").await.is_none()
    }

    pub async fn until_restarted(&self, pool: &str) {
        self.within(LIMIT * 2, "the pool is restarted", async || self.is_restarted(pool).await).await;
        self.idle(1).await;
    }
}

impl History {
    /// The number of Pods that a pool ever had.
    fn pods(&self, pool: &str) -> usize {
        let pods = self.of("Pod").filter(|pod| pod.object["spec"]["nodeSelector"]["karpenter.sh/nodepool"] == pool);
        pods.map(|pod| pod.name()).collect::<BTreeSet<_>>().len()
    }

    fn most_marks(&self, pool: &str) -> usize {
        self.most_claims(pool, |claim| annotation(claim, "hash-was").is_some())
    }

    /// The times at which NodeClaims of a pool were deleted.
    pub fn deletions(&self, pool: &str) -> Vec<Time> {
        let last = self.claims(pool).into_iter().filter_map(|claim| self.named("NodeClaim", claim).next_back());
        last.filter_map(|claim| claim.object["metadata"]["deletionTimestamp"].as_str()?.parse().ok()).collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn karpenter_replaces_marked_nodes_behind_our_budget() {
    let passes = Passes::quick().await;
    fill(&passes.plane, &pool("web"), 2, 5).await;
    let chronicle = Chronicle::begin(&passes.plane);
    let shown = passes.restart(by_karpenter("web", 1).with("driftInWindows", true)).await;
    assert!(shown.contains("2 of 2 nodes can be replaced") && shown.contains("up to 1 at a time"), "{shown}");
    // Otherwise the first node may be gone before anybody has looked.
    passes.plane.stop_karpenter();
    passes.idle(1).await;
    let metrics = passes.says("run --metrics-file -").await;
    assert!(
        ["marked", "in_progress"].iter().all(|name| metrics.contains(&format!("noderotation_{name}{{nodepool=\"web\"}} 1"))),
        "{metrics}"
    );
    let status: Value = serde_json::from_str(&passes.says("status -o json").await).unwrap();
    assert_eq!([&status["inFlight"][0]["by"], &status["inFlight"][0]["reason"]], ["Karpenter", "restart"]);
    let budgets = passes.budgets("web").await;
    let entry = |nodes: &str, cron: &Value| json!({"nodes": nodes, "reasons": ["Drifted"], "schedule": cron, "duration": "7997h37m0s"});
    // The last entry closes the budget in a few minutes, unless a pass renews it.
    assert_eq!(budgets, json!([{"nodes": "10%"}, entry("1", &json!("* * * * *")), entry("0", &budgets[2]["schedule"])]));
    passes.plane.start_karpenter().unwrap();
    passes.until_restarted("web").await;
    passes.kubectl("delete rotationpolicy web").await;
    passes.idle(1).await;
    passes.assert_settled(&[("web", json!({"success": 2}))]).await;
    let history = chronicle.history().await;
    assert_eq!(history.pods("web"), 20, "10 Pods, each moved once");
    assert_eq!(history.rotations("web"), [""; 0], "no node gets a placeholder");
    passes.assert_rights_sufficed();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn twelve_nodes_are_replaced_four_at_a_time_and_each_pod_moves_once() {
    let passes = Passes::start(Options::default()).await;
    let pools = ["marks", "placeholder"];
    for name in pools {
        fill(&passes.plane, &wide(pool(name), "Never"), 12, 20).await;
    }
    let chronicle = Chronicle::begin(&passes.plane);
    tokio::join!(passes.restart(by_karpenter("marks", 4)), passes.restart(by_placeholder("placeholder")));
    let (begun, mut times) = (Instant::now(), [None; 2]);
    while times.contains(&None) && begun.elapsed() < LIMIT * 3 {
        passes.idle(1).await;
        for (name, time) in pools.iter().zip(&mut times) {
            *time = time.or(passes.is_restarted(name).await.then(|| begun.elapsed()));
        }
        // Passes are rarer than Karpenter's looks, as under the CronJob.
        tokio::time::sleep(Duration::from_secs(15)).await;
    }
    println!("12 nodes by Karpenter, and by placeholder without a cooldown: {times:.0?}");
    passes.assert_settled(&pools.map(|name| (name, json!({"success": 12})))).await;
    let history = chronicle.history().await;
    assert_eq!((history.pods("marks"), history.most_marks("marks")), (120, 4));
    assert!(history.ready_min("marks") >= 40);
}

/// Karpenter alone begins few replacements while a node is starting. It also removes empty nodes at once here.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn placeholders_launch_the_nodes_of_a_queue_side_by_side() {
    let passes = Passes::quick().await;
    passes.install(&wide(pool("web"), "0s")).await;
    for (name, cpu) in [("large", "4"), ("small", "1")] {
        passes.deploy(&Workload::new(name, "web").cpu(cpu).replicas(10).without_budget()).await;
    }
    passes.plane.hold_new_nodes().unwrap();
    passes.skip_the_first_node("web").await;
    let chronicle = Chronicle::begin(&passes.plane);
    // Otherwise less than half of each workload would go at once.
    passes.restart(by_karpenter("web", 10).with("surge.settleTimeout", "0s")).await;
    passes.idle(1).await;
    tokio::time::sleep(Duration::from_secs(45)).await;
    let alone = passes.claims("web").await.len() - 10;
    passes.until("all nodes are launched", async || passes.claims("web").await.len() >= 20).await;
    assert!(chronicle.history().await.deletions("web").is_empty());
    passes.plane.release_new_nodes().unwrap();
    passes.until_restarted("web").await;
    // The sweep restores a placeholder's node in the pass after the one that counts its mark.
    passes.idle(1).await;
    passes.assert_settled(&[("web", json!({"success": 10}))]).await;
    let history = chronicle.history().await;
    println!("Karpenter alone launched {alone} of 10; {} new nodes in all", history.claims("web").len() - 10);
    // While a placeholder has the room of a first replacement, a Pod may fall back to a tainted node.
    assert!(alone < 7 && history.pods("web") <= 44, "{}", history.pods("web"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn pods_of_nearly_empty_nodes_move_once() {
    let passes = Passes::quick().await;
    passes.install(&wide(pool("web"), "15s")).await;
    let filler = Workload::new("filler", "web").cpu("5").without_budget();
    passes.deploy(&filler.clone().replicas(8)).await;
    let workloads: Vec<_> = (0..12).map(|index| Workload::new(&format!("app-{index}"), "web").replicas(2).cpu("800m")).collect();
    join_all(workloads.iter().map(async |workload| passes.deploy(workload).await)).await;
    passes.deploy(&filler.replicas(0)).await;
    let chronicle = Chronicle::begin(&passes.plane);
    passes.restart(by_karpenter("web", 3)).await;
    passes.until_restarted("web").await;
    passes.assert_settled(&[("web", json!({"success": 8}))]).await;
    let moves = chronicle.history().await.pods("web") - 24;
    println!("{moves} moves of 24 Pods");
    assert!((24..=27).contains(&moves));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_restart_stops_at_the_end_of_a_window_and_in_a_freeze() {
    let passes = Passes::quick().await;
    passes.install(&wide(pool("web"), "Never")).await;
    passes.deploy(&Workload::new("web", "web").cpu("5").replicas(20).max_unavailable(8)).await;
    let (chronicle, end) = (Chronicle::begin(&passes.plane), minute_after(70));
    let rest = async || {
        passes.until("no mark is left", async || passes.pool_annotation("web", "marks").await.is_none()).await;
        let deletions = chronicle.history().await.deletions("web");
        passes.wait_for_karpenter().await;
        assert_eq!(chronicle.history().await.deletions("web"), deletions);
        assert!(!passes.kubectl("get nodes -o json").await.contains("noderotation.io") && !passes.is_restarted("web").await);
        deletions
    };
    passes.restart(ending(by_karpenter("web", 1), end)).await;
    let in_window = rest().await;
    assert!(!in_window.is_empty() && in_window.iter().all(|deleted| *deleted < end), "{in_window:?}, {end}");

    passes.apply(&[by_karpenter("web", 4)]).await;
    passes.until("it goes on", async || passes.totals("web").await["success"] != in_window.len()).await;
    passes.says("plan web").await;
    passes.says("freeze web --for 1h --yes").await;
    let before = rest().await.len();
    assert!(passes.says("status").await.contains(&format!("{before} of 20 nodes replaced")));
    assert!(passes.restart(by_karpenter("web", 8)).await.contains("will be replaced again"));
    passes.says("unfreeze web --yes").await;
    passes.until_restarted("web").await;
    passes.assert_settled(&[("web", json!({"success": 20 + before}))]).await;
}

impl Passes {
    /// Runs passes for as long as Karpenter protects a node that got Pods, and then takes to look at it.
    pub async fn wait_for_karpenter(&self) {
        let begun = Instant::now();
        self.until("Karpenter has looked", async || begun.elapsed() > Duration::from_secs(35)).await;
    }
}
