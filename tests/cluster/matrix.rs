//! Rotations on other versions of Karpenter and Kubernetes. `make matrix` runs this test on each pair of versions.

use std::time::Duration;

use control_plane::{Options, Workload};
use noderotation::api::time::to_annotation;
use serde_json::{Value, json};

use crate::{
    passes::Passes,
    policy::{policy, with},
    pools::{LIMIT, allow, fill, fill_and_stall, is_deleting, pool},
};

const POD_READY_DELAY: Duration = Duration::from_secs(2);

/// One NodePool for each case.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn nodes_are_replaced_rolled_back_expired_and_blocked_on_this_pair_of_versions() {
    let passes = Passes::start(Options { pod_ready_delay: POD_READY_DELAY, ..Options::default() }).await;
    let plane = &passes.plane;
    let [replaced, blocked, failed, expired] = ["replaced", "blocked", "failed", "expired"].map(pool);
    let expired = expired.expire_after("2m").termination_grace_period("30s");
    let (replaced, blocked, ..) = tokio::join!(
        fill(plane, &replaced, 3, 1),
        fill(plane, &blocked, 1, 0),
        fill_and_stall(plane, &failed, 1, 5),
        fill_and_stall(plane, &expired, 1, 5),
    );
    let old = passes.only_claim("failed").await;
    let before = passes.marks(&old).await;
    let hasty = with(with(on_request("failed"), "surge.readyTimeout", json!("20s")), "surge.retryBackoff", json!("1h"));
    let impatient = with(on_request("blocked"), "surge.drainEstimate", json!("5s"));
    plane.apply_objects(&[hasty, impatient]).await.unwrap();
    expire(&passes).await;

    replace(&passes, &replaced, 3).await;
    passes.until_totals(&[("failed", json!({"failure": 1})), ("expired", json!({"expired": 1}))]).await;
    assert_eq!(passes.marks(&old).await, before, "the Node is as it was");
    assert!(!is_deleting(&passes.claim(&old).await.unwrap()));
    passes
        .until("the blocked drain is told", LIMIT, async |_| !passes.told("DrainBlocked", "PodDisruptionBudget blocked").await.is_empty())
        .await;

    plane.apply_objects(&[on_request("failed")]).await.unwrap();
    plane.install(&failed).await.unwrap();
    allow(plane, &blocked, 5).await;
    let expected = [
        ("replaced", json!({"success": 3})),
        ("failed", json!({"failure": 1, "success": 1})),
        ("expired", json!({"expired": 1})),
        ("blocked", json!({"success": 1})),
    ];
    passes.until_totals(&expected).await;
    passes.assert_settled(&expected).await;
    passes.assert_rights_sufficed();
}

/// A policy that replaces a NodeClaim only on request, so that replacements are not replaced, too.
fn on_request(pool: &str) -> Value {
    with(with(policy(pool), "ageThreshold", json!("100h")), "surge.retryBackoff", json!("1s"))
}

/// Requests the rotation of every NodeClaim, and waits until those of the workload's pool are replaced.
async fn replace(passes: &Passes, workload: &Workload, nodes: usize) {
    let plane = &passes.plane;
    let observer = plane.observe(workload).await.unwrap();
    plane.apply_objects(&[on_request(workload.pool())]).await.unwrap();
    let request = format!("noderotation.io/rotate-requested={}", to_annotation(passes.server_time().await));
    plane.run_kubectl(&["annotate", "nodeclaims", "--all", &request], "").await.unwrap();
    passes.until_totals(&[(workload.pool(), json!({"success": nodes}))]).await;
    let observed = observer.observed();
    assert!(observed.claims_max <= nodes + 1, "{observed:?}");
    assert!(observed.ready_min + 1 >= workload.replica_count().cast_signed(), "the budget lets one Pod be away: {observed:?}");
}

/// Starts a rotation that still waits for its replacement when Karpenter expires the node.
async fn expire(passes: &Passes) {
    let patient = |timeout: &str| with(policy("expired"), "surge.readyTimeout", json!(timeout));
    passes.plane.apply_objects(&[patient("30s")]).await.unwrap();
    passes.until("the rotation has started", LIMIT, async |_| passes.anchor("expired").await.is_some()).await;
    // Longer than the node's lifetime. This stops new rotations, but not the current one.
    passes.plane.apply_objects(&[patient("10m")]).await.unwrap();
}
