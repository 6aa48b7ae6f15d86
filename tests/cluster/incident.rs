//! The first lines of `status` during an incident, on real Karpenter.

use control_plane::{Workload, has_condition};
use noderotation_core::api::time::Time;
use serde_json::{Value, json};

use crate::{
    chronicle::Chronicle,
    passes::{OUR_PODS, Passes},
    policy::{With, by_placeholder},
    pools::{is_deleting, name, pool},
    recovery::{are_new_pods_spoilt, spoil_new_pods_if},
    shell::{PROGRAM, bash},
    surge::benchmark::slow_nodes,
};

/// Asserts that the first five lines of `status` have these words, in a terminal of 80 columns.
#[track_caller]
pub fn assert_status_begins_with(passes: &Passes, all: &[&str]) -> String {
    let script = format!("NO_COLOR=1 script -qec 'stty cols 80 rows 50; {PROGRAM} status' /dev/null");
    let screen = bash(&passes.plane, tempfile::tempdir().unwrap().path(), &script).succeeded().stdout;
    println!("{screen}");
    let first_lines = Vec::from_iter(screen.lines().take(5).map(str::trim)).join(" ");
    assert!(all.iter().all(|words| first_lines.contains(words)), "{all:?}");
    screen
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_blocked_drain_is_understood_at_once_and_its_remedy_ends_it() {
    let passes = Passes::quick().await;
    let workload = Workload::new("api", "web").cpu("5").without_budget();
    passes.launch(&pool("web").termination_grace_period("1h"), &workload).await;
    passes.kubectl("create pdb api --selector=app=api --min-available=1").await;
    passes.apply(&[by_placeholder("web")]).await;
    let claim = name(&passes.claims("web").await[0]);
    passes.operator(&format!("rotate --yes {claim}")).await.succeeded();
    passes.until("the drain begins", async || passes.claim(&claim).await.is_some_and(|claim| is_deleting(&claim))).await;

    assert_status_begins_with(&passes, &["is blocked", "PodDisruptionBudget api", "Karpenter will force the drain at", "Add a replica"]);
    passes.kubectl("scale deployment api --replicas=2").await;
    passes.until("the node is gone", async || passes.claim(&claim).await.is_none()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn an_emergency_stop_is_understood_and_its_abort_command_works() {
    let passes = Passes::quick().await;
    passes.install(&pool("web")).await;
    passes.launch_singles("web", 1).await;
    slow_nodes(&passes, 60).await;
    let old = name(&passes.claims("web").await[0]);
    // Only the abort can end this rotation.
    passes.restart(by_placeholder("web").with("surge.readyTimeout", "1h")).await;
    passes.until("a rotation starts", async || passes.anchor("web").await.is_some()).await;

    let stopped = passes.operator("freeze --all --yes --reason incident-4711").await.succeeded().stdout;
    println!("{stopped}");
    passes.good_pass().await;
    let screen =
        assert_status_begins_with(&passes, &["All NodePools are frozen indefinitely (reason: incident-4711)", "1 node will expire"]);
    assert!(screen.contains("1 rotation is in flight"));
    assert_eq!(passes.told_as_json("nodes").await["nodes"][0]["obstacle"], "gate");

    let (_, abort) = stopped.lines().find_map(|line| line.split_once("run: noderotation ")).unwrap();
    passes.operator(&format!("{abort} --yes")).await.succeeded();
    passes.good_pass().await;
    assert_eq!(passes.anchor("web").await, None, "the next pass rolls the rotation back");
    assert_eq!(passes.placeholders().await, [""; 0]);
    assert!(passes.claim(&old).await.is_some_and(|claim| !is_deleting(&claim)));
    assert!(assert_status_begins_with(&passes, &["All NodePools are frozen"]).contains("No rotation is in flight"));
}

/// Runs the command of the runbook's section on a bad AMI that has this verb, as it is printed.
pub fn follow_runbook(passes: &Passes, verb: &str, node: &str) {
    let runbook = std::fs::read_to_string("docs/runbook.md").unwrap();
    let (_, section) = runbook.split_once("### NoderotationWorkloadNotBack").unwrap();
    let command = section.lines().find(|line| line.starts_with(&format!("noderotation {verb} "))).unwrap();
    let command = command.replacen("noderotation", PROGRAM, 1).replace("POOL", "web").replace("NODE", node);
    println!("{}", bash(&passes.plane, tempfile::tempdir().unwrap().path(), &command).succeeded().said());
}

pub async fn pin_good_ami(passes: &Passes) {
    passes.kubectl("delete mutatingadmissionpolicy bad-image").await;
    passes.wait_for("new Pods are good", async || !are_new_pods_spoilt(passes).await).await;
    let pinned = json!({"spec": {"template": {"metadata": {"labels": {"ami": "good"}}}}});
    passes.kubectl(&format!("patch nodepool web --type=merge --patch={pinned}")).await;
    passes
        .wait_for("the nodes have drifted", async || passes.claims("web").await.iter().all(|claim| has_condition(claim, "Drifted")))
        .await;
}

pub async fn pods_that_are_ready(passes: &Passes, is_ready: bool) -> Vec<Value> {
    passes.items("/api/v1/namespaces/default/pods").await.into_iter().filter(|pod| has_condition(pod, "Ready") == is_ready).collect()
}

pub async fn request_bad_nodes_and_resume(passes: &Passes) {
    for pod in pods_that_are_ready(passes, false).await {
        follow_runbook(passes, "rotate", pod["spec"]["nodeName"].as_str().unwrap());
    }
    follow_runbook(passes, "unfreeze", "");
}

/// Three nodes with a single replica each, which fails on every new node.
async fn with_bad_ami() -> Passes {
    let passes = Passes::quick().await;
    passes.install(&pool("web").budget("0")).await;
    passes.launch_singles("web", 3).await;
    spoil_new_pods_if(&passes, "request.namespace == 'default'").await;
    passes
}

/// The operator reacts only when the second rotation has its bad node. No further Pod may get there.
async fn react_during_the_second_rotation(verbs: &[&str]) -> Passes {
    let passes = with_bad_ami().await;
    passes.restart(by_placeholder("web").with("surge.settleTimeout", "20s").with("surge.failurePause", "1h")).await;
    passes.until("the second rotation starts", async || passes.count("RotationStarted").await == 2).await;
    let events = passes.events().await;
    let times = |reason| events.iter().filter(move |event| event["reason"] == reason).map(|event| event["eventTime"].as_str().unwrap());
    let [alert, start] =
        [times("WorkloadNotBack").min(), times("RotationStarted").max()].map(|time| time.unwrap().parse::<Time>().unwrap());
    assert!((start - alert).num_seconds() >= 30, "no time to act between {alert} and {start}");

    let host = async || passes.items(OUR_PODS).await[0]["spec"]["nodeName"].clone();
    passes.wait_for("the placeholder has a node", async || host().await.is_string()).await;
    let (bad_node, chronicle) = (host().await, Chronicle::begin(&passes.plane));
    verbs.iter().for_each(|verb| follow_runbook(&passes, verb, ""));
    pin_good_ami(&passes).await;
    request_bad_nodes_and_resume(&passes).await;
    passes.until("the workload is back", async || pods_that_are_ready(&passes, true).await.len() == 3).await;

    let history = chronicle.history().await;
    let mut of_workloads = history.of("Pod").filter(|pod| pod.object["metadata"]["namespace"] == "default");
    assert!(of_workloads.all(|pod| pod.object["spec"]["nodeName"] != bad_node), "a Pod moved to {bad_node}");
    passes
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn the_runbook_aborts_a_rotation_in_flight_and_that_does_not_delay_the_repair() {
    assert_eq!(react_during_the_second_rotation(&["freeze", "abort"]).await.count("RotationFailed").await, 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn without_the_abort_a_rotation_does_not_resume_onto_a_withdrawn_ami() {
    assert_eq!(react_during_the_second_rotation(&["freeze"]).await.count("RotationFailed").await, 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn the_runbook_repairs_a_workload_that_is_only_late() {
    let passes = with_bad_ami().await;
    passes.restart(by_placeholder("web").with("surge.cooldownAfter", "10m")).await;
    passes.until_totals(&[("web", json!({"success": 1}))]).await;
    follow_runbook(&passes, "freeze", "");
    pin_good_ami(&passes).await;
    request_bad_nodes_and_resume(&passes).await;
    passes.good_pass().await;
    assert_eq!((passes.count("RotationStarted").await, passes.count("WorkloadNotBack").await), (2, 0));
    passes.until("the workload is back", async || pods_that_are_ready(&passes, true).await.len() == 3).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn the_runbook_brings_both_workloads_back_from_a_bad_ami_without_a_cooldown() {
    let passes = with_bad_ami().await;
    passes.restart(by_placeholder("web").with("surge.settleTimeout", "20s")).await;
    passes.until("the first workload is broken", async || passes.count("WorkloadNotBack").await > 0).await;
    assert_status_begins_with(&passes, &["Rotations resume at", "noderotation freeze web"]);
    passes.until("the NodePool halts", async || passes.count("NewNodesBad").await > 0).await;
    follow_runbook(&passes, "freeze", "");
    follow_runbook(&passes, "abort", "");
    passes.apply(&[by_placeholder("web").with("surge.settleTimeout", "20s").with("surge.cooldownAfter", "10m")]).await;

    pin_good_ami(&passes).await;
    passes.good_pass().await;
    // The command is never wrapped, and KWOK's random node names can push it to the sixth line.
    assert!(assert_status_begins_with(&passes, &["web is halted", "pin a good one"]).contains("`noderotation rotate"));

    request_bad_nodes_and_resume(&passes).await;
    passes.until("the first bad node is replaced", async || passes.totals("web").await["success"] == 3).await;
    passes.good_pass().await;
    passes.good_pass().await;
    assert_eq!(passes.count("RotationStarted").await, 4);
    passes.until("both workloads are back", async || pods_that_are_ready(&passes, true).await.len() == 3).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn one_bad_node_has_one_short_entry_from_its_first_pod_until_it_is_repaired() {
    let passes = Passes::quick().await;
    passes.launch(&pool("web").budget("0"), &Workload::new("postgres", "web").cpu("5")).await;
    passes.deploy(&Workload::new("redis", "web").without_budget()).await;
    tokio::time::sleep(std::time::Duration::from_secs(2)).await;
    passes.deploy(&Workload::new("postgres", "web").cpu("5").replicas(3)).await;
    // Otherwise redis may move to an old node that is spared our taint, and its Pod would be spoilt there too.
    passes.kubectl("taint nodes --all example.com/old:PreferNoSchedule").await;
    spoil_new_pods_if(&passes, "request.namespace == 'default'").await;
    let assert_short = |words: &[&str]| {
        let screen = assert_status_begins_with(&passes, words);
        assert!(screen.split_whitespace().count() <= 120 && screen.matches("Action needed").count() <= 1);
        Vec::from_iter(screen.split_whitespace()).join(" ")
    };
    passes.restart(by_placeholder("web").with("surge.settleTimeout", "90s")).await;
    passes.until_totals(&[("web", json!({"success": 1}))]).await;
    assert_short(&["default/redis 0/1, default/postgres 2/3", "noderotation freeze web"]);
    passes.until("the NodePool halts", async || passes.count("NewNodesBad").await > 0).await;
    assert!(assert_short(&["web is halted", "pin a good one"]).contains("2 other nodes wait for this"));

    follow_runbook(&passes, "freeze", "");
    pin_good_ami(&passes).await;
    passes.good_pass().await;
    let bad = pods_that_are_ready(&passes, false).await[0]["spec"]["nodeName"].as_str().unwrap().to_owned();
    assert_short(&["pin a good one", &bad]);
    follow_runbook(&passes, "rotate", &bad);
    assert_short(&["The repair starts after `noderotation unfreeze web`"]);
    follow_runbook(&passes, "unfreeze", "");
    passes.good_pass().await;
    assert_short(&["Wait for the repair"]);

    passes.until("both workloads are back", async || pods_that_are_ready(&passes, true).await.len() == 4).await;
    let metrics = passes.says("run --metrics-file -").await;
    assert!(!metrics.contains("noderotation_problem{"), "{metrics}");
    assert_short(&["No action needed. web is recovering: if its Pods stay Ready, its halt ends by"]);
    passes.operator("status --exit-code").await.succeeded();
    assert!(passes.says("plan").await.contains("No node will expire"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn status_puts_no_workload_on_the_node_of_another_and_says_how_to_stop_the_next_canary() {
    let passes = with_bad_ami().await;
    passes.restart(by_placeholder("web").with("surge.settleTimeout", "30s")).await;
    passes.until_totals(&[("web", json!({"success": 2}))]).await;
    let second_is_late = passes.operator("status").await.said();
    passes.until("the NodePool halts", async || passes.count("NewNodesBad").await > 0).await;
    let halted = passes.operator("status").await.said();
    println!("{second_is_late}\n{halted}");
    assert!(second_is_late.contains(" 0/1): ") && !second_is_late.contains(" 0/1, "), "two workloads are put on one node");
    assert!(halted.contains("Only the failing nodes are retried, from") && halted.contains("`noderotation freeze"));
}
