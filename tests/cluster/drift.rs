//! `driftInWindows` and `replaceDrifted` on real Karpenter. `make verify` runs it on the oldest version, too.

mod entries;
mod missed_passes;
mod schedules;
mod table;
mod tofu;
pub mod tools;
mod unseen;

use std::collections::BTreeSet;

use chrono::TimeDelta;
use control_plane::{INSTANCE_TYPE, Pool, has_condition};
use noderotation_core::api::time::to_annotation;
use serde_json::{Value, json};

use crate::{
    chronicle::{Chronicle, Version},
    marks::wide,
    passes::Passes,
    policy::{With, by_placeholder, ending, minute_after, now},
    pools::{large, name, pool, slow_to_stop},
};

fn in_windows(name: &str) -> Value {
    by_placeholder(name).with("driftInWindows", true)
}

fn replacing(name: &str) -> Value {
    by_placeholder(name).with("replaceDrifted", true)
}

/// The entry that people write.
fn stop() -> Value {
    json!({"nodes": "0", "reasons": ["Drifted"]})
}

async fn drifted(passes: &Passes, pool: &str) -> usize {
    passes.claims(pool).await.iter().filter(|claim| has_condition(claim, "Drifted")).count()
}

/// Gives the NodePool a drifted node that Karpenter leaves alone, because our budget only opens while one is waiting.
async fn keep_one_drifted(passes: &Passes, pool: &str) {
    passes.deploy(&large(pool, 1)).await;
    let of_pool = format!("--selector karpenter.sh/nodepool={pool}");
    passes.kubectl(&format!("annotate nodes {of_pool} karpenter.sh/do-not-disrupt=true")).await;
    passes.kubectl(&format!("annotate nodeclaims {of_pool} --overwrite karpenter.sh/nodepool-hash=1")).await;
    passes.wait_for("the node has drifted", async || drifted(passes, pool).await == 1).await;
}

/// Runs passes until our budget allows one node. One pass may not be enough: after each change to its spec, a NodePool
/// is not Ready for a moment.
async fn until_open(passes: &Passes, pool: &str) {
    passes.until("the budget is open", async || is_open(passes, pool).await).await;
}

async fn is_open(passes: &Passes, pool: &str) -> bool {
    passes.pool(pool).await["spec"]["disruption"]["budgets"][1]["nodes"] == "1"
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_new_template_is_applied_in_the_window() {
    let passes = Passes::quick().await;
    let plane = &passes.plane;
    // With `kubectl apply`, the API server credits its default budget to kubectl.
    let apply = async |life: &str| {
        let list = json!({"apiVersion": "v1", "kind": "List", "items": pool("web").expire_after(life).objects()});
        plane.run_kubectl(&["apply", "--validate=false", "-f", "-"], &list.to_string()).await.unwrap();
    };
    apply("720h").await;
    for pool in [wide(pool("control"), "Never"), wide(pool("owned"), "Never")] {
        passes.install(&pool).await;
    }
    let [web, control] = ["web", "control"].map(|name| large(name, 6));
    tokio::join!(passes.deploy(&web), passes.deploy(&control));
    let later = now() + TimeDelta::hours(5);
    passes.apply(&[in_windows("web"), by_placeholder("control"), in_windows("owned")].map(|policy| ending(policy, later))).await;
    passes.idle(1).await;
    let chronicle = Chronicle::begin(plane);
    apply("600h").await;
    passes.install(&wide(pool("control").expire_after("600h"), "Never")).await;
    let is_new =
        async |pool| passes.claims(pool).await.iter().all(|claim| claim["spec"]["expireAfter"].as_str().unwrap().starts_with("600h"));
    passes.until("the control is replaced", async || is_new("control").await).await;
    assert_eq!((chronicle.history().await.claims("web").len(), drifted(&passes, "web").await), (6, 6));
    let status = passes.says("status").await;
    assert!(status.contains("0 of 6 nodes are up to date") && status.contains("control-plane owns"), "{status}");
    let metrics = passes.says("run --metrics-file -").await;
    assert!(metrics.contains(r#"_drift_not_held{nodepool="owned"} 1"#) && metrics.contains(r#"_due_by_drift{nodepool="web"} 6"#));
    assert_eq!(passes.budgets("owned").await, json!([{"nodes": "100%"}]));

    passes.apply(&[ending(in_windows("web"), minute_after(1800))]).await;
    passes.until_totals(&[("web", json!({"success": 6}))]).await;
    assert_eq!(
        (is_new("web").await, drifted(&passes, "web").await, passes.told("RotationStarted", "reason: drift").await.len()),
        (true, 0, 6)
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn nodes_that_are_drifted_from_birth_stop_after_the_second() {
    let passes = Passes::quick().await;
    passes.install(&pool("web")).await;
    passes.deploy(&slow_to_stop(large("web", 4))).await;
    let chronicle = Chronicle::begin(&passes.plane);
    let spoil = async || {
        // A NodeClaim may go meanwhile.
        let _ = passes.plane.run_kubectl(&["annotate", "nodeclaims", "--all", "--overwrite", "karpenter.sh/nodepool-hash=1"], "").await;
    };
    passes.apply(&[in_windows("web").with("suspend", true)]).await;
    passes.idle(1).await;
    spoil().await;
    passes.wait_for_karpenter().await;
    passes.apply(&[in_windows("web")]).await;
    passes
        .until("it stops", async || {
            spoil().await;
            passes.count("EndlessDrift").await > 0
        })
        .await;
    // The Event can precede the second drain, and Karpenter would only take a third node after that drain.
    let is_disrupted = |node: &Value| node["spec"]["taints"].to_string().contains("karpenter.sh/disrupted");
    passes.until("the drains are over", async || !passes.items("/api/v1/nodes").await.iter().any(is_disrupted)).await;
    passes.wait_for_karpenter().await;
    let history = chronicle.history().await;
    let taken: BTreeSet<_> = history.of("Node").filter(|node| is_disrupted(&node.object)).map(Version::name).collect();
    let new_nodes = history.claims("web").len() - 4;
    // Karpenter sometimes launches another node for the Pod that it is evicting, so one replacement can bring both new nodes.
    assert!(new_nodes >= 2 && taken.len() <= 2, "{new_nodes} new nodes for {taken:?}");
    assert_eq!(passes.outcomes("web").await, json!({"success": taken.len()}));
    assert!(passes.says("status").await.contains("two new nodes in a row also drifted"));
    assert!(passes.says("run --metrics-file -").await.contains(r#"noderotation_drift_endless{nodepool="web"} 1"#));

    let oldest = passes.claims("web").await.into_iter().min_by_key(|claim| claim["metadata"]["creationTimestamp"].to_string()).unwrap();
    passes.apply(&[in_windows("web").with("ageThreshold", "1s").with("surge.cooldownAfter", "20s")]).await;
    passes.until("an ageing node goes", async || !passes.told("RotationCompleted", &name(&oldest)).await.is_empty()).await;
}

/// The old node is on-demand, and the pool allows only spot now. A protected Pod holds the other pool's node.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_placeholder_follows_new_requirements_and_a_held_node_is_reported() {
    let passes = Passes::quick().await;
    let in_git = |name| {
        let disruption = json!({"consolidateAfter": "Never", "budgets": [stop(), {"nodes": "10%"}]});
        Pool::new(name).label("rotate", name).spec("disruption", disruption)
    };
    passes.launch(&in_git("web"), &large("web", 2)).await;
    passes.launch(&in_git("held"), &large("held", 1).pod_annotation("karpenter.sh/do-not-disrupt", "true")).await;
    let spot = json!([
        {"key": "node.kubernetes.io/instance-type", "operator": "In", "values": [INSTANCE_TYPE]},
        {"key": "karpenter.sh/capacity-type", "operator": "In", "values": ["spot"]},
    ]);
    for name in ["web", "held"] {
        passes.install(&in_git(name).node_spec("requirements", spot.clone())).await;
    }
    passes.apply(&["web", "held"].map(replacing)).await;
    passes.until_totals(&[("web", json!({"success": 2}))]).await;
    assert_eq!((drifted(&passes, "web").await, drifted(&passes, "held").await), (0, 1));

    assert_eq!(passes.told_as_json("plan web").await["pools"][0]["drift"], "by-placeholder");

    let claim = passes.claims("held").await.remove(0);
    let place = claim["status"]["conditions"].as_array().unwrap().iter().position(|condition| condition["type"] == "Drifted").unwrap();
    let earlier = to_annotation(now() - TimeDelta::days(3));
    let patch = json!([{"op": "replace", "path": format!("/status/conditions/{place}/lastTransitionTime"), "value": earlier}]);
    passes.kubectl(&format!("patch nodeclaim {} --subresource=status --type=json -p {patch}", name(&claim))).await;
    let seen = json!({"drifted": 1, "movedAt": earlier});
    passes.kubectl(&format!("annotate nodepool held --overwrite noderotation.io/drift-progress={seen}")).await;
    assert!(passes.says("run --metrics-file -").await.contains(r#"noderotation_drift_stalled{nodepool="held"} 1"#));
    let told = passes.told_once("DriftStalled", &name(&claim)).await;
    assert!(told.contains("Pod default/held-") && told.contains("do-not-disrupt"), "{told}");
    assert!(passes.says("status").await.contains("has not been replaced"));
}

/// A foreign hash on every NodeClaim stands for a new image.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_second_ami_during_a_rollout_is_no_endless_drift() {
    let passes = Passes::quick().await;
    passes.launch(&pool("web"), &large("web", 4)).await;
    for (hash, successes) in [("1", 2), ("2", 6)] {
        passes.apply(&[in_windows("web").with("suspend", true)]).await;
        passes.idle(1).await;
        passes.wait_for_karpenter().await;
        passes.kubectl(&format!("annotate nodeclaims --all --overwrite karpenter.sh/nodepool-hash={hash}")).await;
        passes.apply(&[in_windows("web")]).await;
        passes.until("nodes are replaced", async || passes.totals("web").await["success"].as_u64() >= Some(successes)).await;
    }
    passes.until("no node is drifted", async || drifted(&passes, "web").await == 0).await;
    assert_eq!(passes.count("EndlessDrift").await, 0);
}
