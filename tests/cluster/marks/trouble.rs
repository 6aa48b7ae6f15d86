//! Marks with held Pods, a falling load, no launches, and no answer.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use control_plane::{Pool, Workload, has_condition};
use futures::future::join_all;
use serde_json::{Value, json};

use super::wide;
use crate::{
    admission::{forbid_to, rule},
    chronicle::Chronicle,
    passes::Passes,
    policy::{With, by_karpenter},
    pools::{is_deleting, name, pool},
};

/// One Pod fills a node.
fn large(pool: &str, replicas: u32) -> Workload {
    Workload::new(pool, pool).cpu("5").replicas(replicas).without_budget()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_held_pod_never_goes_before_its_replacement_is_ready() {
    let passes = Passes::quick().await;
    let protected = |name| large(name, 1).pod_annotation("karpenter.sh/do-not-disrupt", "true");
    passes.launch(&pool("grace").termination_grace_period("20s"), &protected("grace")).await;
    passes.launch(&Pool::new("none").label("rotate", "none"), &protected("none")).await;
    // The new taint drifts the old node, and the Pod that tolerates it gets a node of its own.
    passes.launch(&pool("tainted"), &large("tainted", 1)).await;
    let [grace, none, tainted]: [String; 3] =
        join_all(["grace", "none", "tainted"].map(|pool| passes.only_claim(pool))).await.try_into().unwrap();
    passes.install(&pool("tainted").node_spec("taints", json!([{"key": "team", "effect": "NoSchedule"}]))).await;
    passes.deploy(&Workload::new("tolerant", "tainted").cpu("5").tolerates("team")).await;
    let chronicle = Chronicle::begin(&passes.plane);
    join_all(["grace", "none", "tainted"].map(|pool| passes.restart(by_karpenter(pool, 1)))).await;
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
async fn the_load_falls_while_replacements_are_on_their_way() {
    let passes = Passes::quick().await;
    passes.launch(&wide(pool("web"), "15s"), &large("web", 8)).await;
    passes.restart(by_karpenter("web", 4)).await;
    passes
        .until("the first node drains", async || {
            passes.claims("web").await.iter().any(is_deleting) || !passes.totals("web").await.is_null()
        })
        .await;
    passes.plane.hold_new_nodes().unwrap();
    passes.until("more are launched", async || !passes.totals("web").await.is_null() && passes.claims("web").await.len() > 8).await;
    passes.kubectl("scale deployment web --replicas=1").await;
    let fallen = Instant::now();
    passes.until("a start of 60 s is over", async || fallen.elapsed() > Duration::from_secs(60)).await;
    passes.plane.release_new_nodes().unwrap();
    passes.until_restarted("web").await;
    passes.until("one node is left", async || passes.claims("web").await.len() == 1).await;
    println!("one node {:.0?} after the load fell: {}", fallen.elapsed(), passes.outcomes("web").await);
    let events = passes.kubectl("get events --field-selector reason=DisruptionTerminating,involvedObject.kind=NodeClaim").await;
    passes.assert_settled(&[("web", json!({"success": events.matches("Drifted").count()}))]).await;
}

/// Launches fail first because of limits, then because instances vanish.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn without_launches_no_node_is_cordoned_and_karpenter_does_not_try_all_night() {
    let passes = Passes::quick().await;
    passes.launch(&pool("web"), &large("web", 1)).await;
    let old = passes.only_claim("web").await;
    passes.install(&pool("web").limits(json!({"cpu": "1"}))).await;
    passes.restart(by_karpenter("web", 1).with("surge.failurePause", "5s").with("surge.retryBackoff", "5s")).await;
    passes.until("Karpenter's reason is told", async || passes.count("DisruptionBlocked").await > 0).await;
    assert!(passes.says("status").await.contains("Karpenter has not started"));
    assert_eq!((passes.marks(&old).await["unschedulable"].clone(), passes.outcomes("web").await), (Value::Null, json!({})));
    assert!(passes.says("abort web --yes").await.contains("Removed the marks"));
    assert_eq!(passes.outcomes("web").await, json!({"failure": 1}));

    passes.plane.hold_new_nodes().unwrap();
    passes.install(&pool("web")).await;
    passes.until("a node is launched", async || passes.newcomer("web", &old).await.is_some()).await;
    // The default failurePause would count from the abort, and take the mark back.
    passes.kubectl("annotate nodepool web noderotation.io/last-failure-at-").await;
    passes.apply(&[by_karpenter("web", 1).with("surge.readyTimeout", "10m")]).await;
    passes.idle(1).await;
    let first_loss = Instant::now();
    let mut lost = BTreeSet::new();
    passes
        .until("the failure is counted", async || {
            for claim in passes.claims("web").await.iter().map(name).filter(|claim| *claim != old) {
                if lost.insert(claim.clone()) {
                    passes.delete_claim(&claim).await;
                }
            }
            passes.outcomes("web").await == json!({"failure": 2})
        })
        .await;
    println!("a failure after {} lost launches and {:.0?}", lost.len(), first_loss.elapsed());
    assert!(lost.len() > 1 && first_loss.elapsed() > Duration::from_secs(120));
    passes.wait_for_karpenter().await;
    let claim = passes.claim(&old).await.unwrap();
    assert!(!has_condition(&claim, "Drifted") && !is_deleting(&claim), "{claim}");
}

/// Karpenter's writes of the condition `Drifted` are refused.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_pool_whose_mark_is_ignored_goes_on_by_placeholder() {
    let passes = Passes::quick().await;
    let undrifted = "object.?status.?conditions.orValue([]).all(one, one.type != 'Drifted')";
    passes.apply(&forbid_to("karpenter", "deaf", rule("UPDATE", "karpenter.sh", "nodeclaims/status"), undrifted)).await;
    passes.launch(&pool("web"), &large("web", 2)).await;
    passes.restart(by_karpenter("web", 1)).await;
    passes.until_restarted("web").await;
    assert_eq!((passes.told("RotationCompleted", "surge").await.len(), passes.count("MarkIgnored").await), (2, 1));
    assert!(passes.says("status").await.contains("had not set the Drifted condition"));
    assert!(passes.says("run --metrics-file -").await.contains(r#"noderotation_mark_ignored{nodepool="web"} 1"#));
}
