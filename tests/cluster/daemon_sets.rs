//! DaemonSets whose Pods are replaced on new nodes, on real Karpenter. `make verify` runs it on the oldest version, too.

use std::time::Duration;

use control_plane::{NEVER_READY_LABEL, Options, SLOW_START_ANNOTATION};
use serde_json::json;

use crate::{
    passes::Passes,
    policy::{With, by_placeholder},
    pools::{large, pool, slow_to_stop},
    recovery::spoil_new_pods_if,
    workloads::agent,
};

/// The `settleTimeout` of these tests, in seconds.
const SETTLE: i64 = 20;

/// Starts the NodePool `web` with four nodes, and a DaemonSet of its name.
async fn start() -> Passes {
    let passes = Passes::start(Options { pod_ready_delay: Duration::from_secs(1), ..Options::default() }).await;
    passes.apply(&[agent("web")]).await;
    passes.launch(&pool("web"), &slow_to_stop(large("web", 4).without_budget())).await;
    passes.kubectl("wait --for=jsonpath={.status.numberReady}=4 daemonset/web --timeout=5m").await;
    passes
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_healthy_update_in_the_window_halts_nothing() {
    let passes = start().await;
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
async fn pods_that_are_recreated_again_and_again_halt_the_nodepool_at_the_first_node() {
    let passes = start().await;
    spoil_new_pods_if(&passes, "object.metadata.?labels.?app.orValue('') in ['agent', 'probe']").await;
    passes.restart(by_placeholder("web").with("surge.readyTimeout", "200s").with("surge.settleTimeout", format!("{SETTLE}s"))).await;

    let recreate_pods = async || {
        passes.kubectl(&format!("delete pods --selector={NEVER_READY_LABEL} --wait=false")).await;
        !passes.told("NewNodesBad", "DaemonSet default/web").await.is_empty()
    };
    passes.until("the NodePool halts", recreate_pods).await;
    assert_eq!(passes.read("/apis/apps/v1/namespaces/default/daemonsets/web").await["status"]["numberReady"], 4);
}
