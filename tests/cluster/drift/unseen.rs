//! Drains for drift that no pass could count or record in time.

use std::{
    net::TcpListener,
    time::{Duration, Instant},
};

use chrono::TimeDelta;
use control_plane::Workload;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    drifted, in_windows,
    missed_passes::{launch_singles, sleep_until_next_minute, workloads_down},
    until_open,
};
use crate::{
    admission::rule,
    passes::{CADENCE, Passes},
    policy::{With, ending, now},
    pools::{name, pool},
    recovery::spoil_new_pods,
};

fn policy() -> Value {
    in_windows("web").with("surge.atOnce", 1).with("surge.settleTimeout", "30s")
}

/// Gives five single replicas a bad AMI, and runs passes until the budget is open.
async fn open_for_bad_ami(passes: &Passes) {
    passes.apply(&[policy().with("suspend", true)]).await;
    passes.idle(2).await;
    spoil_new_pods(passes).await;
    passes.install(&pool("web").expire_after("600h")).await;
    sleep_until_next_minute().await;
    passes.apply(&[policy()]).await;
    until_open(passes, "web").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn workloads_that_go_down_while_writes_to_the_nodepool_fail_are_reported() {
    let passes = Passes::quick().await;
    launch_singles(&passes, "web").await;
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    open_for_bad_ami(&passes).await;
    let webhook = json!({
        "name": "silent.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None", "timeoutSeconds": 1,
        "clientConfig": {"url": format!("https://{}", silent.local_addr().unwrap())},
        "rules": [rule("UPDATE", "karpenter.sh", "nodepools")],
        "matchConditions": [{"name": "passes", "expression": format!("request.userInfo.username == '{}'", control_plane::ACCOUNT)}],
    });
    let kind = "ValidatingWebhookConfiguration";
    passes
        .apply(&[
            json!({"apiVersion": "admissionregistration.k8s.io/v1", "kind": kind, "metadata": {"name": "silent"}, "webhooks": [webhook]}),
        ])
        .await;
    let begun = Instant::now();
    while begun.elapsed() < Duration::from_secs(150) {
        sleep(CADENCE).await;
        passes.pass().await;
    }
    passes.kubectl(&format!("delete {kind} silent")).await;
    sleep(CADENCE).await;

    let down = workloads_down(&passes, "web").await;
    passes.wait_for_karpenter().await;
    assert!(down > 0);
    assert_eq!((passes.count("WorkloadNotBack").await, workloads_down(&passes, "web").await), (down, down));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn an_interruption_and_two_bad_deploys_halt_nothing_if_passes_have_stopped_by_day() {
    let passes = Passes::quick().await;
    launch_singles(&passes, "web").await;
    passes.apply(&[ending(policy(), now() + TimeDelta::hours(5))]).await;
    passes.idle(2).await;
    passes.install(&pool("web").expire_after("600h")).await;
    passes.until("all nodes are recorded as drifted", async || drifted(&passes, "web").await == 5).await;
    passes.idle(2).await;

    passes.delete_claim(&name(&passes.claims("web").await[0])).await;
    sleep(Duration::from_secs(60)).await;
    passes.kubectl("rollout status deployments").await;
    spoil_new_pods(&passes).await;
    passes.apply(&["cart", "search"].map(|app| Workload::new(app, "web").without_budget().objects().remove(0))).await;
    sleep(Duration::from_secs(250)).await;
    passes.wait_for_karpenter().await;
    assert_eq!([passes.count("WorkloadNotBack").await, passes.count("NewNodesBad").await], [0, 0]);
}
