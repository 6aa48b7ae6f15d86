//! Drains for drift that no pass could count or record in time.

use std::{
    net::TcpListener,
    time::{Duration, Instant},
};

use chrono::TimeDelta;
use control_plane::{Workload, has_condition};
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
    surge::benchmark::slow_nodes,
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

/// The test deletes the Pod in Karpenter's place, so that the pass finds it gone beside a NodeClaim that is not deleted yet.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_pod_that_is_evicted_between_two_reads_of_a_pass_is_watched() {
    let passes = Passes::quick().await.with(&["--cadence=30s"]);
    launch_singles(&passes, "web").await;
    slow_nodes(&passes, 30).await;
    open_for_bad_ami(&passes).await;
    let disrupted = async || passes.claims("web").await.into_iter().find(|claim| has_condition(claim, "DisruptionReason"));
    passes.wait_for("Karpenter launches a replacement", async || disrupted().await.is_some()).await;
    let node = passes.node(&name(&disrupted().await.unwrap())).await;
    let pod = passes.items(&format!("/api/v1/namespaces/default/pods?fieldSelector=spec.nodeName={node}")).await.remove(0);
    passes.kubectl(&format!("delete pod {} --force", name(&pod))).await;

    passes.until("a workload is reported", async || passes.count("WorkloadNotBack").await > 0).await;
    let first = &passes.told("WorkloadNotBack", "").await[0];
    assert!(first.contains(&format!("default/{} ", pod["metadata"]["labels"]["app"].as_str().unwrap())), "{first}");
    assert_eq!(workloads_down(&passes, "web").await, 1);
}
