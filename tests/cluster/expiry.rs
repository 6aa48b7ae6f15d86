//! Somebody else deletes NodeClaims during their rotation.

use control_plane::{Options, Workload};
use noderotation::api::time::to_annotation;
use serde_json::{Value, json};

use crate::{
    faulty_proxy::{Death, FaultyProxy},
    passes::Passes,
    policy::{policy, with},
    pools::{LIMIT, allow, fill_and_stall, is_deleting, name, pool},
};

/// A policy whose pool rests after one success.
fn once(name: &str) -> Value {
    with(with(policy(name), "surge.readyTimeout", json!("10m")), "surge.cooldownAfter", json!("1h"))
}

/// In each of the three pools, the NodeClaim is deleted, and no replacement comes:
/// - `pending`: while it waits for its replacement. It drains slowly.
/// - `gone`: between two passes. It is gone before the next one.
/// - `failed`: after its second attempt began and the pass was killed.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_node_claim_that_somebody_else_deletes_counts_as_expired_and_the_next_is_replaced() {
    let passes = Passes::start(Options::default()).await;
    let proxy = FaultyProxy::start_calm(&passes.plane).await;
    let passes = passes.by(|kubeconfig| proxy.kubeconfig(kubeconfig));
    let plane = &passes.plane;
    let (pending, gone, failed) = (pool("pending"), pool("gone"), pool("failed"));
    let (slow, _, stuck) =
        tokio::join!(fill_and_stall(plane, &pending, 2, 1), fill_and_stall(plane, &gone, 1, 5), fill_and_stall(plane, &failed, 1, 1));
    let hasty = with(with(once("failed"), "surge.readyTimeout", json!("5s")), "surge.retryBackoff", json!("1h"));
    // Only these two: Karpenter launches an empty node later, which would go first.
    let request = format!("noderotation.io/rotate-requested={}", to_annotation(passes.server_time().await));
    plane.run_kubectl(&["annotate", "nodeclaims", "--selector=karpenter.sh/nodepool=pending", &request], "").await.unwrap();
    plane.apply_objects(&[with(once("pending"), "ageThreshold", json!("100h")), once("gone"), hasty]).await.unwrap();

    passes
        .until("all three wait for their surge, and one has failed", LIMIT, async |_| {
            let waits = passes.anchor("pending").await.is_some() && passes.anchor("gone").await.is_some();
            waits && passes.outcomes("failed").await == json!({"failure": 1}) && passes.anchor("failed").await.is_none()
        })
        .await;
    allow(plane, &slow, 0).await;
    let deleted = while_pending(&passes).await;
    let vanished = between_passes(&passes).await;
    let retried = while_failed(&passes, &proxy, &stuck).await;

    for (pool, claim) in [("pending", &deleted), ("gone", &vanished), ("failed", &retried)] {
        let told = passes.told("RotationExpired", claim).await;
        assert_eq!(told.len(), 1, "{pool}: {told:?}");
        assert_eq!(passes.told("RotationCompleted", claim).await, [""; 0], "{pool}");
    }
    for pool in [pending, gone, failed] {
        plane.install(&pool).await.unwrap();
    }
    allow(plane, &slow, 5).await;
    allow(plane, &stuck, 5).await;
    let expected = [
        ("pending", json!({"expired": 1, "success": 1})),
        ("gone", json!({"expired": 1, "success": 1})),
        ("failed", json!({"expired": 1, "failure": 1, "success": 1})),
    ];
    passes.until_totals(&expected).await;
    for claim in [&deleted, &vanished, &retried] {
        plane.wait_for("the deleted claim is gone", LIMIT, async || Ok(passes.claim(claim).await.is_none())).await.unwrap();
        assert_eq!(passes.told("RotationExpired", claim).await.len(), 1);
    }
    passes.assert_settled(&expected).await;
}

/// The PodDisruptionBudget allows nothing, so the drain takes as long as the test wants.
async fn while_pending(passes: &Passes) -> String {
    let claim = passes.anchor("pending").await.unwrap();
    let other = name(&passes.newcomer("pending", &claim).await.unwrap());
    let untouched = passes.marks(&other).await;
    passes.delete_claim(&claim).await;
    passes.until_totals(&[("pending", json!({"expired": 1}))]).await;
    let object = passes.claim(&claim).await.unwrap();
    assert!(is_deleting(&object), "it still drains");
    assert_eq!(passes.state(&claim).await.as_deref(), Some("expired"));
    let status = passes.told_as_json(&["status", "pending", "-o", "json"]).await;
    let [expired] = &status["failed"].as_array().unwrap()[..] else { panic!("{status:#}") };
    assert_eq!((&expired["claim"], &expired["state"]), (&json!(claim), &json!("expired")), "{status:#}");
    assert_eq!((&expired["failedAt"], &expired["backoffUntil"]), (&Value::Null, &Value::Null), "{status:#}");
    assert_eq!(status["outcomes"][0]["expired"], 1, "{status:#}");
    let marks = passes.marks(&claim).await.to_string();
    assert!(!marks.contains("noderotation.io/") && !marks.contains("do-not-disrupt"), "{marks}");
    passes.until("the next candidate is rotated", LIMIT, async |_| passes.anchor("pending").await.as_ref() == Some(&other)).await;
    assert_eq!(passes.state(&claim).await.as_deref(), Some("expired"));
    assert_ne!(passes.marks(&other).await, untouched, "the next candidate is held");
    claim
}

/// The NodeClaim is gone before a pass sees its deletion.
async fn between_passes(passes: &Passes) -> String {
    let claim = passes.anchor("gone").await.unwrap();
    passes.delete_claim(&claim).await;
    passes.plane.wait_for("the claim is gone", LIMIT, async || Ok(passes.claim(&claim).await.is_none())).await.unwrap();
    assert_eq!(passes.anchor("gone").await.as_ref(), Some(&claim));
    passes.until_totals(&[("gone", json!({"expired": 1}))]).await;
    claim
}

/// Only a crash at the start of a second attempt leaves a `failed` NodeClaim in flight.
async fn while_failed(passes: &Passes, proxy: &FaultyProxy, stuck: &Workload) -> String {
    let claim = passes.only_claim("failed").await;
    // The other pools must need no writes, so that the start of this attempt is the first write of the pass.
    let freeze = "noderotation.io/freeze=2100-01-01T00:00:00Z";
    passes.plane.run_kubectl(&["annotate", "nodepool", "pending", "gone", freeze], "").await.unwrap();
    passes.idle(1).await;
    passes.plane.apply_objects(&[with(once("failed"), "surge.retryBackoff", json!("1s"))]).await.unwrap();
    passes
        .plane
        .wait_for("a pass is killed after the anchor of the retry", LIMIT, async || {
            let (_, killed) = proxy.killed(passes, Death::After(1)).await;
            assert!(matches!(killed.code, None | Some(0)), "{}", killed.log);
            Ok(killed.code.is_none())
        })
        .await
        .unwrap();
    assert_eq!(passes.anchor("failed").await.as_ref(), Some(&claim));
    assert_eq!(passes.state(&claim).await.as_deref(), Some("failed"));
    let status = passes.told_as_json(&["status", "failed", "-o", "json"]).await;
    let flight = &status["inFlight"][0];
    assert_eq!((&flight["claim"], &flight["state"], &flight["attempt"]), (&json!(claim), &json!("failed"), &json!(2)), "{status:#}");
    allow(&passes.plane, stuck, 0).await;
    passes.delete_claim(&claim).await;
    passes.until_totals(&[("failed", json!({"expired": 1, "failure": 1}))]).await;
    assert!(is_deleting(&passes.claim(&claim).await.unwrap()), "it still drains");
    assert_eq!(passes.state(&claim).await.as_deref(), Some("expired"));
    passes.plane.run_kubectl(&["annotate", "nodepool", "pending", "gone", "noderotation.io/freeze-"], "").await.unwrap();
    claim
}
