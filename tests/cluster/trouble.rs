//! Admission as in real clusters: a webhook that is down, a policy that removes labels, one that
//! allows only another tool to change NodePools, and one that refuses Events.

use control_plane::{ACCOUNT, Options};
use futures::future::join_all;
use serde_json::{Value, json};

use crate::{
    admission::{forbid, mutate, rule, surges},
    chronicle::Chronicle,
    passes::Passes,
    placeholder_obstacles::{foretold, untouched},
    policy::once,
    pools::{large, pool},
};

/// Pools with one Node and one Pod of 5 cpus.
const POOLS: [&str; 4] = ["hook", "bare", "owned", "mute"];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn broken_or_strict_admission_changes_no_node() {
    let passes = Passes::start(Options::default()).await.with(&["--log-format", "json"]);
    let plane = &passes.plane;
    join_all(POOLS.map(async |name| passes.launch(&pool(name), &large(name, 1)).await)).await;
    let chronicle = Chronicle::begin(plane);
    let mut claims = Vec::new();
    for pool in ["hook", "bare", "owned"] {
        claims.push(passes.only_claim(pool).await);
    }
    passes.apply(&[down("hook")]).await;
    let strip = "[JSONPatch{op: 'remove', path: '/metadata/labels/noderotation.io~1surge-for'}]";
    passes.apply(&mutate("bare", "pods", &surges("bare"), strip)).await;
    passes.apply(&forbid("owned", rule("UPDATE", "karpenter.sh", "nodepools"), "object.metadata.name != 'owned'")).await;
    passes
        .apply(&forbid("mute", rule("CREATE", "events.k8s.io", "events"), "!has(object.regarding) || object.regarding.name != 'mute'"))
        .await;
    let probe = async || {
        plane.run_kubectl(&["annotate", "nodepool/owned", "noderotation.io/probe=1", "--as", ACCOUNT, "--dry-run=server"], "").await
    };
    passes.wait_for("the pool is kept", async || probe().await.is_err_and(|error| error.0.contains("kept by its owner"))).await;

    passes.apply(&[once("hook"), once("bare")]).await;
    foretold(&passes, "failed calling webhook").await;
    foretold(&passes, "removes or changes the label noderotation.io/surge-for").await;
    passes.apply(&[once("owned"), once("mute")]).await;
    let written = passes.writes().len();
    let pass = passes.pass().await;
    assert_eq!(pass.code, Some(1), "the pool whose anchor is refused has failed: {}", pass.log);
    pass.assert_step("hook", "gated", "failed calling webhook");
    pass.assert_step("bare", "gated", "which noderotation needs to find the Pod again");
    pass.assert_step("owned", "start", "starting the rotation");
    pass.assert_step("mute", "start", "starting the rotation");
    untouched(&passes, written, &claims.iter().map(String::as_str).collect::<Vec<_>>()).await;
    for claim in &claims[..2] {
        passes.told_once("SurgeRefused", claim).await;
    }
    let told = passes.told_once("NodePoolRefused", "owned").await;
    assert!(told.contains("kept by its owner"), "{told}");
    assert_eq!(passes.anchor("owned").await, None);

    // Nobody may write Events about `mute`. Its rotation goes on anyway.
    passes.kubectl("delete validatingwebhookconfiguration/hook mutatingadmissionpolicy/bare validatingadmissionpolicy/owned").await;
    passes.wait_for("the pool is free", async || probe().await.is_ok()).await;
    let success = json!({"success": 1});
    passes.until_totals(&POOLS.map(|pool| (pool, success.clone()))).await;
    assert_eq!(passes.told_about("mute").await, [""; 0]);
    let history = chronicle.history().await;
    for pool in POOLS {
        assert_eq!(history.rotations(pool).len(), 1, "{pool}");
        assert!(history.claims_max(pool) <= 2, "{pool}");
    }
    passes.assert_settled(&POOLS.map(|pool| (pool, success.clone()))).await;
    passes.assert_rights_sufficed();
}

/// A webhook for the placeholders of a pool. It is required, but nothing listens at its address.
fn down(pool: &str) -> Value {
    json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration", "metadata": {"name": pool},
        "webhooks": [{
            "name": "guard.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None", "failurePolicy": "Fail", "timeoutSeconds": 2,
            "clientConfig": {"url": "https://127.0.0.1:9/guard"},
            "rules": [rule("CREATE", "", "pods")],
            "matchConditions": [{"name": "surge", "expression": surges(pool)}],
        }],
    })
}
