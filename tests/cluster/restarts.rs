//! `rotate --pool` on real Karpenter. `make verify` runs it on the oldest version, too.

use std::{collections::BTreeSet, time::Duration};

use chrono::TimeDelta;
use control_plane::{Pool, Workload};
use futures::future::join_all;
use serde_json::{Value, json};

use crate::{
    chronicle::{Chronicle, History},
    passes::{LIMIT, Passes},
    policy::{With, by_placeholder, ending, now, replacing_drifted},
    pools::{fill, is_deleting, large, name, pool, slow_to_stop, with_drift_budget},
};

impl Passes {
    /// Applies a policy, and restarts the pool of its name.
    pub async fn restart(&self, policy: Value) -> String {
        let command = format!("rotate --yes --pool {}", name(&policy));
        self.apply(&[policy]).await;
        // Times have whole seconds, and the youngest node must be older than the request.
        tokio::time::sleep(Duration::from_secs(2)).await;
        self.says(&command).await
    }

    /// Lets a pool use all its slots, as after its canary has passed.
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
}

#[tokio::test(flavor = "multi_thread")]
async fn each_node_is_replaced_behind_the_drift_budget_and_each_pod_moves_once() {
    let passes = Passes::quick().await;
    fill(&passes.plane, &with_drift_budget(pool("web")), 2, 5).await;
    let chronicle = Chronicle::begin(&passes.plane);
    let shown = passes.restart(replacing_drifted("web")).await;
    assert!(shown.contains("2 of 2 nodes can be replaced") && shown.contains("up to 1 at a time"), "{shown}");
    passes.until("a rotation has begun", async || passes.anchor("web").await.is_some()).await;
    assert_eq!(passes.told_as_json("status").await["inFlight"][0]["reason"], "restart");
    let metrics = passes.says("run --metrics-file -").await;
    assert!(metrics.contains(r#"noderotation_in_progress{nodepool="web"} 1"#), "{metrics}");
    passes.until_restarted("web").await;
    passes.kubectl("delete rotationpolicy web").await;
    passes.idle(1).await;
    passes.assert_settled(&[("web", json!({"success": 2}))]).await;
    assert_eq!(chronicle.history().await.pods("web"), 20, "10 Pods, each moved once");
    passes.assert_rights_sufficed();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn pods_of_nearly_empty_nodes_move_once() {
    let passes = Passes::quick().await;
    let disruption = json!({"consolidationPolicy": "WhenEmpty", "consolidateAfter": "15s", "budgets": [{"nodes": "100%"}]});
    passes.install(&pool("web").spec("disruption", disruption)).await;
    let filler = Workload::new("filler", "web").cpu("5").without_budget();
    passes.deploy(&filler.clone().replicas(8)).await;
    let workloads: Vec<_> = (0..12).map(|index| Workload::new(&format!("app-{index}"), "web").replicas(2).cpu("800m")).collect();
    join_all(workloads.iter().map(async |workload| passes.deploy(workload).await)).await;
    passes.deploy(&filler.replicas(0)).await;
    let chronicle = Chronicle::begin(&passes.plane);
    passes.restart(by_placeholder("web").with("surge.maxSurge", 3)).await;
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
    passes.launch(&pool("web"), &large("web", 3)).await;
    passes.restart(by_placeholder("web").with("surge.cooldownAfter", "1h")).await;
    passes.until_totals(&[("web", json!({"success": 1}))]).await;
    let assert_rests = async || {
        passes.keep_running(10).await;
        assert!(!passes.kubectl("get nodes -o json").await.contains("noderotation.io"));
        let status = passes.says("status").await;
        assert!(status.contains("1 of 3 nodes replaced") && passes.anchor("web").await.is_none(), "{status}");
    };
    passes.apply(&[ending(by_placeholder("web"), now() + TimeDelta::hours(5))]).await;
    assert_rests().await;

    passes.says("freeze web --for 1h --yes").await;
    passes.apply(&[by_placeholder("web")]).await;
    assert_rests().await;

    assert!(passes.restart(by_placeholder("web")).await.contains("will be replaced again"));
    passes.says("unfreeze web --yes").await;
    passes.until_restarted("web").await;
    passes.assert_settled(&[("web", json!({"success": 4}))]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_held_pod_never_goes_before_its_replacement_is_ready() {
    let passes = Passes::quick().await;
    let protected = |name| large(name, 1).without_budget().pod_annotation("karpenter.sh/do-not-disrupt", "true");
    passes.launch(&pool("grace").termination_grace_period("20s"), &protected("grace")).await;
    passes.launch(&Pool::new("none").label("rotate", "none"), &protected("none")).await;
    // The new taint drifts the old node, and the Pod that tolerates it gets a node of its own.
    passes.launch(&pool("tainted"), &large("tainted", 1).without_budget()).await;
    let [grace, none, tainted]: [String; 3] =
        join_all(["grace", "none", "tainted"].map(|pool| passes.only_claim(pool))).await.try_into().unwrap();
    passes.install(&pool("tainted").node_spec("taints", json!([{"key": "team", "effect": "NoSchedule"}]))).await;
    passes.deploy(&Workload::new("tolerant", "tainted").cpu("5").tolerates("team")).await;
    let chronicle = Chronicle::begin(&passes.plane);
    join_all(["grace", "none", "tainted"].map(|pool| passes.restart(by_placeholder(pool)))).await;
    passes.until_totals(&[("tainted", json!({"success": 1}))]).await;
    for (claim, reason) in [(&grace, "NodeHeld"), (&none, "NodeHeld"), (&tainted, "PodFitsNoNewNode")] {
        assert_eq!((passes.told(reason, claim).await.len(), passes.writes_on("nodeclaims", claim).len()), (1, 0), "{claim}");
    }
    for claim in [&grace, &none] {
        passes.says(&format!("rotate {claim} --yes")).await;
    }
    passes.until_totals(&[("grace", json!({"success": 1}))]).await;
    assert!(!is_deleting(&passes.claim(&none).await.unwrap()));
    passes.kubectl("annotate pods -l app=none karpenter.sh/do-not-disrupt-").await;
    passes.until_totals(&[("none", json!({"success": 1}))]).await;
    let history = chronicle.history().await;
    assert_ne!(history.surge_node("grace", &grace), history.surge_node("none", &none));
    passes.says("rotate --pool tainted --cancel --yes").await;
    passes.idle(2).await;
    passes.assert_settled(&[]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn nothing_is_left_after_the_nodepool_was_replaced_during_a_drain() {
    let passes = Passes::quick().await;
    passes.launch(&pool("web"), &slow_to_stop(large("web", 4))).await;
    let taints = async || passes.kubectl("get nodes -o jsonpath={..taints}").await.matches("noderotation.io").count();
    passes.restart(by_placeholder("web")).await;
    passes.until("a drain begins", async || passes.pool_annotation("web", "draining-at").await.is_some()).await;
    assert!(taints().await > 1);

    let manifest = pool("web").objects().remove(1).to_string();
    passes.plane.run_kubectl(&["replace", "--validate=false", "-f", "-"], &manifest).await.unwrap();
    passes.kubectl("delete rotationpolicy web").await;
    passes.idle(3).await;
    // The node that drains keeps its taint.
    passes.wait_for("the drain has ended", async || !passes.claims("web").await.iter().any(is_deleting)).await;
    passes.idle(1).await;
    assert_eq!(taints().await, 0);
    passes.assert_settled(&[("web", json!({}))]).await;
}
