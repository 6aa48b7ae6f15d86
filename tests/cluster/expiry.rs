//! Somebody else deletes a NodeClaim while it waits for its replacement.

use control_plane::Options;
use serde_json::json;

use crate::{
    passes::{Passes, assert_has},
    policy::{With, once},
    pools::{allow, fill_and_stall, is_deleting, name, pool},
};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_node_claim_that_somebody_else_deletes_counts_as_expired_and_the_next_is_replaced() {
    let passes = Passes::start(Options::default()).await;
    let workload = fill_and_stall(&passes.plane, &pool("web"), 2, 1).await;
    // Only these two: Karpenter launches an empty node later, which would go first.
    passes.request("--all").await;
    passes.apply(&[once("web").with("ageThreshold", "100h").with("surge.readyTimeout", "10m")]).await;
    passes.until("a rotation starts", async || passes.anchor("web").await.is_some()).await;
    // The drain takes as long as the test wants.
    allow(&passes.plane, &workload, 0).await;

    let claim = passes.anchor("web").await.unwrap();
    let other = name(&passes.newcomer("web", &claim).await.unwrap());
    let untouched = passes.marks(&other).await;
    passes.delete_claim(&claim).await;
    passes.until_totals(&[("web", json!({"expired": 1}))]).await;
    let object = passes.claim(&claim).await.unwrap();
    assert!(is_deleting(&object), "it still drains");
    assert_eq!(passes.state(&claim).await.as_deref(), Some("expired"));
    let status = passes.told_as_json("status web").await;
    let [expired] = &status["failed"].as_array().unwrap()[..] else { panic!("{status:#}") };
    assert_has(expired, json!({"claim": claim, "state": "expired"}));
    assert_has(expired, json!({"failedAt": null, "backoffUntil": null}));
    assert_eq!(status["outcomes"][0]["expired"], 1, "{status:#}");
    let marks = passes.marks(&claim).await.to_string();
    assert!(!marks.contains("noderotation.io/") && !marks.contains("do-not-disrupt"), "{marks}");
    passes.until("the next candidate is rotated", async || passes.anchor("web").await.as_ref() == Some(&other)).await;
    assert_eq!(passes.state(&claim).await.as_deref(), Some("expired"));
    assert_ne!(passes.marks(&other).await, untouched, "the next candidate is held");

    passes.install(&pool("web")).await;
    allow(&passes.plane, &workload, 5).await;
    let expected = [("web", json!({"expired": 1, "success": 1}))];
    passes.until_totals(&expected).await;
    passes.wait_for("the deleted claim is gone", async || passes.claim(&claim).await.is_none()).await;
    passes.told_once("RotationExpired", &claim).await;
    assert_eq!(passes.told("RotationCompleted", &claim).await, [""; 0]);
    passes.assert_settled(&expected).await;
}
