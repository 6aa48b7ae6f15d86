//! A pass is a Pod on the nodes that it replaces. One or two bad nodes must not stop passes, which `Kubelets` checks all the time.

use control_plane::{Workload, has_condition};
use noderotation_core::api::keys;
use serde_json::json;

use super::{
    as_in_readme,
    kubelet::{Health, Kubelets},
    single, start, unmanaged_node,
};
use crate::{
    chronicle::Chronicle,
    delivery::kustomizations::{over, with_lines},
    passes::Passes,
    policy::{With, by_placeholder},
    pools::{is_deleting, large, name, pool},
    recovery::spoil_new_pods_if,
    surge::benchmark::slow_nodes,
};

/// An overlay that replaces the CronJob's tolerations and affinity. Its passes prefer the new node.
const OWN_PLACEMENT: &str = "
patches:
  - target: {kind: CronJob}
    patch: |-
      - {op: add, path: /spec/jobTemplate/spec/template/spec/tolerations, value: [{key: example.com/ops, operator: Exists}]}
      - op: replace
        path: /spec/jobTemplate/spec/template/spec/affinity
        value:
          nodeAffinity:
            preferredDuringSchedulingIgnoredDuringExecution:
              - {weight: 100, preference: {matchExpressions: [{key: example.com/old, operator: DoesNotExist}]}}";

/// A cluster whose only nodes are those of the NodePool `web`.
async fn with_nodes(count: u32) -> Passes {
    let passes = start().await;
    passes.launch(&pool("web"), &large("web", count)).await;
    passes
}

/// Makes all nodes due. The NodePool rests after its first attempt.
async fn restart(passes: &Passes, ready_timeout: &str) {
    let surge = json!({"readyTimeout": ready_timeout, "cooldownAfter": "1h", "failurePause": "1h"});
    passes.restart(by_placeholder("web").with("surge", surge)).await;
}

async fn until_outcome(passes: &Passes, kubelets: &mut Kubelets<'_>, outcome: &str) {
    kubelets.until(12, outcome, async || passes.outcomes("web").await == json!({outcome: 1})).await;
}

async fn assert_rolled_back(passes: &Passes, kubelets: &mut Kubelets<'_>) {
    until_outcome(passes, kubelets, "failure").await;
    // The first may be the one that has rolled back.
    kubelets.run_passes(2).await;
    let nodes = passes.items("/api/v1/nodes").await;
    assert_eq!(Vec::from_iter(nodes.iter().map(name)), Vec::from_iter(kubelets.old_nodes.keys().cloned()));
    assert!(nodes.iter().all(|node| node["spec"]["taints"].is_null()), "{nodes:#?}");
}

async fn print_figures(case: &str, kubelets: &Kubelets<'_>) {
    let stuck = kubelets.pods().await.into_iter().filter(is_deleting).count();
    println!("{case}: at most {} s between passes, stuck Jobs: {stuck}", kubelets.longest_gap().as_secs());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_new_node_on_which_no_pod_starts_is_rolled_back() {
    let passes = with_nodes(3).await;
    spoil_new_pods_if(&passes, "true").await;
    restart(&passes, "4m").await;
    let mut kubelets = Kubelets::install(&passes, as_in_readme().path()).await;
    kubelets.new_nodes = Health::StartsNoPod;

    assert_rolled_back(&passes, &mut kubelets).await;
    print_figures("no Pod starts on the new node", &kubelets).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn passes_continue_if_the_new_node_cannot_reach_the_api_server() {
    let passes = with_nodes(3).await;
    restart(&passes, "4m").await;
    let mut kubelets = Kubelets::install(&passes, as_in_readme().path()).await;
    kubelets.new_nodes = Health::NoApiServer;

    until_outcome(&passes, &mut kubelets, "success").await;
    // The cooldown removes the taints and their labels.
    kubelets.run_passes(3).await;
    print_figures("the new node can't reach the API server", &kubelets).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn passes_continue_during_rollouts_to_a_bad_node_that_is_the_emptiest() {
    let passes = start().await;
    passes.launch(&pool("web"), &single("web", "web", "1").pod_annotation(keys::MOVE, keys::BY_ROLLOUT)).await;
    passes.launch(&pool("full"), &single("full", "full", "7")).await;
    restart(&passes, "4m").await;
    let mut kubelets = Kubelets::install(&passes, as_in_readme().path()).await;
    kubelets.new_nodes = Health::NoApiServer;

    until_outcome(&passes, &mut kubelets, "success").await;
    assert_eq!(passes.count("RolloutStarted").await, 1);
    assert!(kubelets.placements.values().any(|node| !kubelets.old_nodes.contains_key(node)), "no pass met the bad node");
    print_figures("rollouts to a node that can't reach the API server", &kubelets).await;
}

/// Installs the CronJob in the hardest place: the bad nodes are preferred and empty, and the only other one is nearly full.
async fn beside_preferred_nodes<'a>(passes: &'a Passes, bad: &[&str], health: Health) -> Kubelets<'a> {
    let mut full = single("web", "web", "7800m").objects();
    full[0]["spec"]["template"]["spec"]["containers"][0]["resources"]["requests"]["memory"] = json!("15Gi");
    passes.install(&pool("web")).await;
    passes.apply(&[full.remove(0)]).await;
    passes.apply(&Vec::from_iter(bad.iter().map(|node| unmanaged_node(node)))).await;
    passes.kubectl("rollout status deployment/web").await;
    let mut kubelets = Kubelets::install(passes, as_in_readme().path()).await;
    kubelets.old_nodes.extend(bad.iter().map(|node| ((*node).to_owned(), health)));

    kubelets.run_passes(4).await;
    assert!(bad.iter().all(|bad| kubelets.placements.values().any(|node| node == bad)), "{:#?}", kubelets.placements);
    print_figures(&format!("the preferred nodes {bad:?}, {health:?}"), &kubelets).await;
    kubelets
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn passes_continue_if_no_pod_starts_on_their_preferred_node() {
    beside_preferred_nodes(&start().await, &["bad"], Health::StartsNoPod).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn passes_continue_if_their_preferred_node_cannot_reach_the_api_server() {
    beside_preferred_nodes(&start().await, &["bad"], Health::NoApiServer).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn passes_continue_if_two_preferred_nodes_cannot_reach_the_api_server() {
    beside_preferred_nodes(&start().await, &["bad", "worse"], Health::NoApiServer).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_node_that_hangs_keeps_one_job_and_stops_no_other() {
    let passes = start().await;
    let kubelets = beside_preferred_nodes(&passes, &["bad"], Health::Hangs).await;
    assert!(!has_condition(&passes.read("/api/v1/nodes/bad").await, "Ready"));
    assert_eq!(kubelets.pods().await.iter().filter(|pod| pod["spec"]["nodeName"] == "bad").count(), 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_pass_deletes_the_node_that_it_runs_on_if_a_daemonset_fails_there() {
    let passes = with_nodes(3).await;
    let mut agent = Workload::new("agent", "web").cpu("10m").without_budget().objects().remove(0);
    json_patch::merge(&mut agent, &json!({"kind": "DaemonSet", "spec": {"replicas": null}}));
    passes.apply(&[agent]).await;
    passes.kubectl("rollout status daemonset/agent").await;
    passes.kubectl("label nodes --all example.com/old=true").await;
    spoil_new_pods_if(&passes, "request.namespace == 'default'").await;
    restart(&passes, "4m").await;
    let mut kubelets = Kubelets::install(&passes, with_lines(over("base"), OWN_PLACEMENT).path()).await;

    assert_rolled_back(&passes, &mut kubelets).await;
    let on_new_node = kubelets.placements.values().filter(|node| !kubelets.old_nodes.contains_key(*node));
    assert!(on_new_node.count() >= 4, "{:#?}", kubelets.placements);
    print_figures("a DaemonSet fails on the new node", &kubelets).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn passes_that_wait_for_the_replacement_of_the_only_node_cause_no_launch() {
    let passes = with_nodes(1).await;
    slow_nodes(&passes, 170).await;
    restart(&passes, "10m").await;
    let chronicle = Chronicle::begin(&passes.plane);
    let mut kubelets = Kubelets::install(&passes, as_in_readme().path()).await;

    until_outcome(&passes, &mut kubelets, "success").await;
    assert_eq!(chronicle.history().await.claims("web").len(), 2);
    print_figures("one node, and a boot of 170 s", &kubelets).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn on_auto_mode_passes_prefer_the_system_nodepool_to_due_nodes() {
    let passes = with_nodes(3).await;
    let system = pool("system").node_spec("taints", json!([{"key": "CriticalAddonsOnly", "effect": "NoSchedule"}]));
    passes.launch(&system, &single("dns", "system", "6").tolerates("CriticalAddonsOnly")).await;
    restart(&passes, "4m").await;
    let mut kubelets = Kubelets::install(&passes, over("overlays/eks-auto-mode").path()).await;

    until_outcome(&passes, &mut kubelets, "success").await;
    let node = passes.node(&passes.only_claim("system").await).await;
    assert!(kubelets.placements.values().all(|own| *own == node), "{:#?}", kubelets.placements);
}
