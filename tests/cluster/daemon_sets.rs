//! DaemonSets whose Pods are replaced on new nodes, on real Karpenter. `make verify` runs it on the oldest version, too.

use std::time::Duration;

use control_plane::{NEVER_READY_LABEL, Options, SLOW_START_ANNOTATION};
use futures::future::join_all;
use serde_json::json;

use crate::{
    passes::Passes,
    policy::{With, by_karpenter, by_placeholder},
    pools::{large, pool, slow_to_stop},
    recovery::spoil_new_pods_if,
    workloads::agent,
};

/// The `settleTimeout` of these tests, in seconds.
const SETTLE: i64 = 20;

/// Starts NodePools of four nodes, each with a DaemonSet of its name.
async fn start(pools: &[&str]) -> Passes {
    let passes = Passes::start(Options { pod_ready_delay: Duration::from_secs(1), ..Options::default() }).await;
    let launch = async |name: &&str| {
        passes.apply(&[agent(name)]).await;
        passes.launch(&pool(name), &slow_to_stop(large(name, 4).without_budget())).await;
        passes.kubectl(&format!("wait --for=jsonpath={{.status.numberReady}}=4 daemonset/{name} --timeout=5m")).await;
    };
    join_all(pools.iter().map(launch)).await;
    passes
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_healthy_update_in_the_window_halts_nothing() {
    let passes = start(&["web"]).await;
    // Each slot replaces one node, and the other nodes stay due.
    let surge = json!({"maxSurge": 2, "cooldownAfter": "1h", "settleTimeout": format!("{SETTLE}s")});
    passes.restart(by_placeholder("web").with("surge", surge)).await;
    passes.until_totals(&[("web", json!({"success": 2}))]).await;
    passes.keep_running(SETTLE).await;

    let template = json!({"metadata": {"annotations": {SLOW_START_ANNOTATION: (SETTLE / 2).to_string()}}});
    let update = json!({"spec": {"template": template, "updateStrategy": {"rollingUpdate": {"maxUnavailable": "100%"}}}});
    passes.kubectl(&format!("patch daemonset web --patch={update}")).await;
    passes.keep_running(SETTLE).await;
    passes.kubectl("rollout status daemonset web").await;
    assert_eq!(passes.told("NewNodesBad", "").await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn pods_that_are_recreated_again_and_again_halt_each_method_at_the_first_node() {
    let pools = ["placed", "marked", "drifted"];
    let passes = start(&pools).await;
    let settle_timeout = format!("{SETTLE}s");
    passes.apply(&[by_placeholder("drifted").with("driftInWindows", true).with("surge.settleTimeout", &*settle_timeout)]).await;
    passes.idle(2).await;
    spoil_new_pods_if(&passes, "object.metadata.?labels.?app.orValue('') in ['agent', 'probe']").await;
    passes.install(&pool("drifted").expire_after("600h")).await;
    let policies = [by_placeholder("placed").with("surge.readyTimeout", "200s"), by_karpenter("marked", 3)];
    join_all(policies.map(|policy| passes.restart(policy.with("surge.settleTimeout", &*settle_timeout)))).await;

    let has_halted = async |pool: &str| !passes.told("NewNodesBad", &format!("DaemonSet default/{pool}")).await.is_empty();
    let recreate_pods = async || {
        passes.kubectl(&format!("delete pods --selector={NEVER_READY_LABEL} --wait=false")).await;
        !join_all(pools.map(has_halted)).await.contains(&false)
    };
    passes.until("each NodePool halts", recreate_pods).await;
    let ready =
        async |pool| passes.read(&format!("/apis/apps/v1/namespaces/default/daemonsets/{pool}")).await["status"]["numberReady"].take();
    assert_eq!(join_all(pools.map(ready)).await, [4, 3, 3]);
}
