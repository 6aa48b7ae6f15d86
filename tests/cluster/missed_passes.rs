//! Rotations by placeholder whose passes stop for longer than `readyTimeout`.

use std::{net::TcpListener, time::Duration};

use serde_json::{Value, json};
use tokio::time::sleep;

use crate::{
    admission::rule,
    chronicle::Chronicle,
    passes::Passes,
    policy::{With, by_placeholder},
    pools::{large, pool},
};

pub const READY_TIMEOUT: &str = "45s";

/// Lets the `readyTimeout` of everything in flight pass.
pub async fn miss_passes() {
    sleep(Duration::from_secs(47)).await;
}

fn policy(name: &str) -> Value {
    by_placeholder(name).with("surge.readyTimeout", READY_TIMEOUT)
}

/// Requests the only node of `web`, and runs passes until its rotation has started. Returns its NodeClaim.
async fn start_rotation(passes: &Passes) -> String {
    passes.launch(&pool("web"), &large("web", 1).without_budget()).await;
    passes.apply(&[policy("web")]).await;
    passes.request("--all").await;
    passes.until("the rotation starts", async || passes.anchor("web").await.is_some()).await;
    passes.anchor("web").await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_attempt_that_only_lacked_passes_starts_again_with_the_same_new_node() {
    let passes = Passes::quick().await;
    let chronicle = Chronicle::begin(&passes.plane);
    start_rotation(&passes).await;
    miss_passes().await;
    passes.until("it has an outcome", async || passes.outcomes("web").await != json!({})).await;
    assert_eq!(passes.outcomes("web").await, json!({"success": 1}), "{:?}", passes.told("RotationFailed", "").await);
    passes.told_once("RotationReleased", "no pass ran for").await;
    assert_eq!(chronicle.history().await.claims("web").len(), 2);
    passes.assert_rights_sufficed();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn passes_that_are_always_too_late_cause_a_failure_that_names_them() {
    let passes = Passes::quick().await;
    start_rotation(&passes).await;
    for _ in 0..3 {
        miss_passes().await;
        passes.good_pass().await;
    }
    assert_eq!(passes.outcomes("web").await, json!({"failure": 1}));
    let status = passes.says("status").await;
    assert!(status.contains("passes run too rarely for readyTimeout 45s"), "{status}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_failed_deletion_is_not_repeated_during_a_freeze_or_after_ready_timeout() {
    let passes = Passes::quick().await;
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let webhook = json!({
        "name": "silent.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None", "timeoutSeconds": 1,
        "clientConfig": {"url": format!("https://{}", silent.local_addr().unwrap())},
        "rules": [rule("DELETE", "karpenter.sh", "nodeclaims")],
        "matchConditions": [{"name": "real", "expression": "!request.dryRun"}],
    });
    let kind = "ValidatingWebhookConfiguration";
    passes
        .apply(&[
            json!({"apiVersion": "admissionregistration.k8s.io/v1", "kind": kind, "metadata": {"name": "silent"}, "webhooks": [webhook]}),
        ])
        .await;
    let old = start_rotation(&passes).await;
    let has_failed = async || passes.pass().await.code != Some(0) && passes.state(&old).await.as_deref() == Some("draining");
    passes.wait_for("the deletion fails", has_failed).await;
    passes.kubectl(&format!("delete {kind} silent")).await;

    passes.says("freeze web --yes").await;
    let log = passes.good_pass().await.log;
    assert!(log.contains(&format!("not deleting NodeClaim {old} yet: the NodePool is paused (freeze)")), "{log}");
    passes.says("unfreeze web --yes").await;
    miss_passes().await;
    passes.good_pass().await;
    passes.told_once("RotationReleased", "its deletion was interrupted").await;
    passes.until_totals(&[("web", json!({"success": 1}))]).await;
}
