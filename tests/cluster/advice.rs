//! What `status` advises if the cause of a failure is not what it seems, on real Karpenter.

use std::time::Duration;

use control_plane::{NEVER_READY_LABEL, Options, Workload, has_condition};
use noderotation_core::api::keys;
use serde_json::{Value, json};

use crate::{
    incident::{assert_status_begins_with, pods_that_are_ready},
    installed::deploy_stateful,
    mixed::publish_new_ami,
    passes::Passes,
    policy::{With, by_placeholder},
    pools::{name, pool},
    recovery::spoil_new_pods_if,
    rollouts,
};

fn single(name: &str) -> Workload {
    Workload::new(name, "web").without_budget()
}

/// Gives the container of each unready Pod this waiting state, as a kubelet does.
async fn report_waiting(passes: &Passes, waiting: Value) {
    let container = json!({"name": "main", "image": "", "imageID": "", "ready": false, "restartCount": 0, "state": {"waiting": waiting}});
    let patch = format!("--patch={}", json!({"status": {"containerStatuses": [container]}}));
    for pod in pods_that_are_ready(passes, false).await {
        passes.plane.run_kubectl(&["patch", "pod", &name(&pod), "--subresource=status", &patch], "").await.unwrap();
    }
}

/// Replaces a node whose workloads `db` and `api` then fail, until the NodePool halts. Returns the Node that is left of
/// the old ones, and the new Node.
async fn halt(passes: &Passes) -> [String; 2] {
    passes.install(&pool("web").budget("0")).await;
    deploy_stateful(passes, &single("db").cpu("5")).await;
    passes.deploy(&single("api")).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    deploy_stateful(passes, &single("healthy").cpu("5")).await;
    spoil_new_pods_if(passes, "request.namespace == 'default'").await;
    passes.restart(by_placeholder("web").with("surge.settleTimeout", "20s")).await;
    passes.until("the NodePool halts", async || passes.count("NewNodesBad").await > 0).await;
    let node_of = async |pod: &str| passes.kubectl(&format!("get pod {pod} --output=jsonpath={{.spec.nodeName}}")).await;
    [node_of("healthy-0").await, node_of("db-0").await]
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_pod_that_also_fails_on_an_old_drifted_node_does_not_get_that_node_rotated() {
    let passes = Passes::quick().await;
    let [old, new] = halt(&passes).await;
    passes.kubectl("annotate nodepool web noderotation.io/restart-requested-").await;
    // Drift counts as a new AMI, so passes would replace the failing nodes themselves.
    passes.operator("freeze web --for 1h --yes").await.succeeded();
    let old_claim = passes.claims("web").await.iter().find(|claim| claim["status"]["nodeName"] == old).map(name).unwrap();
    passes.kubectl(&format!("annotate --overwrite nodeclaim {old_claim} {}=1", keys::HASH)).await;
    passes.wait_for("the old node has drifted", async || has_condition(&passes.claim(&old_claim).await.unwrap(), "Drifted")).await;
    passes.kubectl(&format!("cordon {new}")).await;
    passes.kubectl("delete pods --selector=app=api").await;
    passes.keep_running(25).await;
    report_waiting(&passes, json!({"reason": "CrashLoopBackOff"})).await;

    assert_status_begins_with(&passes, &["web is halted: Pods fail on", &old]);
    assert!(passes.says("status").await.contains(&format!("If the AMI is bad, pin a good one, then run `noderotation rotate {new}`")));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_missing_image_is_named_and_no_node_once_it_is_back() {
    let passes = Passes::quick().await;
    halt(&passes).await;
    report_waiting(&passes, json!({"reason": "ImagePullBackOff", "message": "Back-off pulling image \"example.com/shop:1\""})).await;
    assert_status_begins_with(&passes, &["Check that the container image example.com/shop:1 can be pulled"]);

    passes.kubectl(&format!("label pods --all {}-", NEVER_READY_LABEL)).await;
    passes.kubectl("wait --for=condition=Ready pods --all").await;
    assert!(!assert_status_begins_with(&passes, &["are recovering until"]).contains("rotate"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_rollout_that_fails_on_a_new_node_warns_about_the_ami_and_offers_no_eviction() {
    let passes = rollouts::start(Options { pod_ready_delay: Duration::ZERO, ..Options::default() }).await.with(&["--scheduled"]);
    passes.kubectl(&format!("label namespace default {}={}", keys::MOVE, keys::BY_ROLLOUT)).await;
    passes.launch(&pool("web").budget("0"), &single("api")).await;
    spoil_new_pods_if(&passes, "request.namespace == 'default'").await;
    publish_new_ami(&passes).await;
    passes
        .apply(&[by_placeholder("web").with("replaceDrifted", true).with("surge.readyTimeout", "60s").with("surge.retryBackoff", "1s")])
        .await;
    let has_new_pod = async || pods_that_are_ready(&passes, false).await.iter().any(|pod| pod["spec"]["nodeName"].is_string());
    passes.until("the new Pod has a node", has_new_pod).await;
    let new = pods_that_are_ready(&passes, false).await[0]["spec"]["nodeName"].as_str().unwrap().to_owned();
    report_waiting(&passes, json!({"reason": "CrashLoopBackOff"})).await;
    assert!(!assert_status_begins_with(&passes, &["Warning: web:", "CrashLoopBackOff"]).contains("expected to finish"));

    passes.until("the node is held", async || passes.count("NodeHeld").await > 0).await;
    let screen = assert_status_begins_with(&passes, &["Action needed: web:", "keeps its old Pod, because"]);
    assert!(screen.split_whitespace().count() <= 120 && screen.contains(&new) && screen.contains("AMI") && !screen.contains("kubectl"));
    assert!(passes.says("status -o wide").await.contains("kubectl label namespace default"));
}

/// Returns `status` after an attempt whose instances never register. The second is less than a minute old at the end.
async fn status_after_two_instances(provisioning_estimate: &str) -> String {
    let passes = Passes::quick().await;
    passes.launch(&pool("web"), &single("api")).await;
    let old = passes.only_claim("web").await;
    passes.install(&pool("web").registration_delay("24h")).await;
    passes
        .restart(by_placeholder("web").with("surge.readyTimeout", "100s").with("surge.provisioningEstimate", provisioning_estimate))
        .await;
    passes.keep_running(60).await;
    // Karpenter does this after 15 minutes.
    passes.delete_claim(&name(&passes.newcomer("web", &old).await.unwrap())).await;

    passes.until_totals(&[("web", json!({"failure": 1}))]).await;
    passes.says("status").await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn an_attempt_whose_second_instance_is_still_young_gives_its_age() {
    let screen = status_after_two_instances("100s").await;
    assert!(screen.contains("was launched only") && !screen.contains("never joined"), "{screen}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn an_attempt_whose_second_instance_is_overdue_says_that_it_never_joined() {
    let screen = status_after_two_instances("10s").await;
    assert!(screen.contains("never joined the cluster") && screen.contains("has not registered after"), "{screen}");
}
