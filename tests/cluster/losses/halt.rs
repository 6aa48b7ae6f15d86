//! Two dead workloads halt their NodePool, but let no other node expire.

use chrono::TimeDelta;
use control_plane::Workload;
use serde_json::json;

use super::{SETTLE, expiring};
use crate::{
    passes::Passes,
    policy::{With, ending, minute_after, now, policy},
    pools::name,
    recovery::spoil_new_pods_if,
};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn in_a_later_window_only_the_nodes_that_would_expire_pass_the_halt() {
    let passes = Passes::quick().await;
    let single = |app: &str| Workload::new(app, "web").cpu("5").without_budget();
    passes.install(&expiring("web")).await;
    for app in ["dead-0", "dead-1", "old-0", "old-1"] {
        passes.deploy(&single(app)).await;
        // The oldest node is replaced first, and times have whole seconds.
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    }
    let expiring_claims = Vec::from_iter(passes.claims("web").await.iter().map(name));
    passes.install(&expiring("web").expire_after("720h")).await;
    passes.deploy(&single("young")).await;
    let young = passes.claims("web").await.iter().map(name).find(|claim| !expiring_claims.contains(claim)).unwrap();
    spoil_new_pods_if(&passes, "has(object.metadata.labels.app) && object.metadata.labels.app in ['dead-0', 'dead-1', 'probe']").await;
    let watching = policy("web").with("ageThreshold", "auto").with("surge.settleTimeout", format!("{SETTLE}s"));
    let left = async || passes.claims("web").await.iter().filter(|claim| expiring_claims.contains(&name(claim))).count();

    passes.restart(ending(watching.clone(), minute_after(40 * 60))).await;
    passes.until("the NodePool halts", async || passes.count("NewNodesBad").await > 0).await;
    passes.keep_running(2 * SETTLE).await;
    assert_eq!(left().await, 2);

    let opens = minute_after(2);
    passes.apply(&[ending(watching, opens + TimeDelta::hours(1))]).await;
    passes.until("the nodes that would expire are replaced", async || now() > opens && left().await == 0).await;
    passes.keep_running(4 * SETTLE).await;
    passes.kubectl("rollout status deployments old-0 old-1 --timeout=1m").await;
    assert!(passes.claim(&young).await.is_some(), "a node that has time was replaced");
    assert_eq!(passes.told_as_json("status").await["notBack"][0]["reason"], json!("NewNodesBad"));
    passes.assert_rights_sufficed();
}
