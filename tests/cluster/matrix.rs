//! Rotations on other versions of Karpenter and Kubernetes. `make matrix` runs this test on each pair of versions.

use std::time::Duration;

use control_plane::{Options, Workload};
use serde_json::{Value, json};

use crate::{
    chronicle::Chronicle,
    delivery::{blocks, root},
    passes::Passes,
    policy::{With, by_placeholder, policy},
    pools::{allow, fill, fill_and_stall, is_deleting, pool},
};

const POD_READY_DELAY: Duration = Duration::from_secs(2);

/// One NodePool for each case.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn nodes_are_replaced_rolled_back_expired_and_blocked_on_this_pair_of_versions() {
    let passes = Passes::start(Options { pod_ready_delay: POD_READY_DELAY, ..Options::default() }).await;
    let plane = &passes.plane;
    create_nodepools_as_advised(&passes).await;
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
    let hasty = on_request("failed").with("surge.readyTimeout", "20s").with("surge.retryBackoff", "1h");
    let impatient = on_request("blocked").with("surge.drainEstimate", "5s");
    passes.apply(&[hasty, impatient]).await;
    expire(&passes).await;

    replace(&passes, &replaced, 3).await;
    passes.until_totals(&[("failed", json!({"failure": 1})), ("expired", json!({"expired": 1}))]).await;
    // If no pass saw the node drain, it is counted one pass after its rotation.
    passes.until("the expired node is counted", async || passes.totals("expired").await["nodesExpired"].as_u64() >= Some(1)).await;
    assert_eq!(passes.marks(&old).await, before, "the Node is as it was");
    assert!(!is_deleting(&passes.claim(&old).await.unwrap()));
    passes.until("the blocked drain is told", async || !passes.told("DrainBlocked", "PodDisruptionBudget blocked").await.is_empty()).await;

    passes.apply(&[on_request("failed")]).await;
    passes.install(&failed).await;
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

/// Adds the lines of README and of each step of `init` to a manifest without `disruption`, and creates that NodePool.
async fn create_nodepools_as_advised(passes: &Passes) {
    let mut plain = pool("advised").objects().remove(1);
    plain["spec"].as_object_mut().unwrap().remove("disruption");
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, plain.to_string()).unwrap();
    let mut init = passes.with_its_rights("init --nodes 2 -o json");
    let answer = init.args(["--window", "daily 01:00-05:00", "-f"]).arg(file.path()).output().await.unwrap();
    let answer: Value = serde_json::from_slice(&answer.stdout).unwrap();
    let [change, offer] = ["changes", "offers"].map(|list| answer[list][0]["manifest"].as_str().unwrap().to_owned());
    let of_readme = blocks(&root().join("README.md"), "yaml").into_iter().find(|block| block.contains("budgets:")).unwrap();
    for lines in [of_readme, change, offer] {
        let mut manifest = plain.clone();
        json_patch::merge(&mut manifest, &serde_yaml_ng::from_str(&lines).unwrap());
        passes.plane.run_kubectl(&["create", "--filename=-"], &manifest.to_string()).await.unwrap();
        passes.kubectl("delete nodepool advised").await;
    }
}

/// A policy that replaces a NodeClaim only on request, so that replacements are not replaced, too.
fn on_request(pool: &str) -> Value {
    by_placeholder(pool).with("surge.retryBackoff", "1s")
}

/// Requests the rotation of every NodeClaim, and waits until those of the workload's pool are replaced.
async fn replace(passes: &Passes, workload: &Workload, nodes: usize) {
    let chronicle = Chronicle::begin(&passes.plane);
    passes.apply(&[on_request(workload.name())]).await;
    passes.request("--all").await;
    passes.until_totals(&[(workload.name(), json!({"success": nodes}))]).await;
    let history = chronicle.history().await;
    let (claims, ready) = (history.claims_max(workload.name()), history.ready_min(workload.name()));
    assert!(claims <= nodes + 1, "{claims} NodeClaims");
    assert!(ready + 1 >= workload.replica_count().into(), "{ready} Pods were Ready, but the budget lets only one be away");
}

/// Starts a rotation that still waits for its replacement when Karpenter expires the node.
async fn expire(passes: &Passes) {
    let patient = |timeout: &str| policy("expired").with("surge.readyTimeout", timeout);
    passes.apply(&[patient("30s")]).await;
    passes.until("the rotation has started", async || passes.anchor("expired").await.is_some()).await;
    // Longer than the node's lifetime. This stops new rotations, but not the current one.
    passes.apply(&[patient("10m")]).await;
}
