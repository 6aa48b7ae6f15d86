//! New Pods that fail in different ways, on real Karpenter. `make verify` runs it on the oldest version, too.

use std::time::Duration;

use chrono::TimeDelta;
use control_plane::{Options, Workload};
use noderotation_core::api::{
    keys,
    time::{Time, parse_annotation, to_annotation},
};
use serde_json::{Value, json};

use crate::{
    chronicle::Chronicle,
    incident::{assert_status_begins_with, pods_that_are_ready},
    passes::Passes,
    policy::{With, by_placeholder, ending, minute_after, now},
    pools::{is_deleting, name, pool},
    recovery::{are_new_pods_spoilt, spoil_new_pods_if},
    rollouts,
    shell::program,
    stranded::assert_says,
};

/// How long a crashing Pod is Ready, in seconds. It is shorter than the cooldown, as with the default times.
const UPTIME: i64 = 12;
/// Long enough for two more rotations.
const OBSERVED: i64 = 70;

pub fn policy() -> Value {
    by_placeholder("web").with("surge.settleTimeout", "30s").with("surge.cooldownAfter", "20s")
}

/// Returns the Pods of workloads that were created after this time, each with its age in seconds.
pub async fn new_pods(passes: &Passes, since: Time) -> Vec<(Value, i64)> {
    let pods = passes.items("/api/v1/namespaces/default/pods").await.into_iter();
    let dated = pods.map(|pod| (parse_annotation(pod["metadata"]["creationTimestamp"].as_str().unwrap()).unwrap(), pod));
    dated.filter(|(created, _)| *created > since).map(|(created, pod)| (pod, (now() - created).num_seconds())).collect()
}

/// Changes the condition `Ready`, as a kubelet does.
pub async fn set_ready(passes: &Passes, pod: &Value, status: &str) {
    let conditions = pod["status"]["conditions"].as_array().into_iter().flatten();
    if conditions.into_iter().any(|condition| condition["type"] == "Ready" && condition["status"] != status) {
        let patch = json!({"status": {"conditions": [{"type": "Ready", "status": status, "lastTransitionTime": to_annotation(now())}]}});
        passes.kubectl(&format!("patch pod {} --subresource=status --patch={patch}", name(pod))).await;
    }
}

/// Runs passes, and crashes each new Pod after `UPTIME`, until `done`.
async fn crash_new_pods(passes: &Passes, since: Time, what: &str, done: impl AsyncFn() -> bool) {
    let crash = async || {
        for (pod, _) in new_pods(passes, since).await.iter().filter(|(_, age)| *age >= UPTIME) {
            set_ready(passes, pod, "False").await;
        }
        done().await
    };
    passes.until(what, crash).await;
}

/// Replaces four nodes whose new Pods crash, until the NodePool halts. Returns when that began.
async fn crash_until_halted(passes: &Passes) -> Time {
    passes.install(&pool("web")).await;
    passes.launch_singles("web", 4).await;
    let since = now();
    passes.restart(policy()).await;
    let has_ended = async || passes.count("NewNodesBad").await > 0 || passes.is_restarted("web").await;
    crash_new_pods(passes, since, "the NodePool halts", has_ended).await;
    since
}

async fn assert_halted_after_two(passes: &Passes, since: Time) {
    let begun = now();
    crash_new_pods(passes, since, "some time has passed", async || (now() - begun).num_seconds() >= OBSERVED).await;
    assert_eq!(new_pods(passes, since).await.len(), 2);
    let status = passes.told_as_json("status").await;
    let reasons = Vec::from_iter(status["notBack"].as_array().unwrap().iter().map(|problem| problem["reason"].as_str().unwrap()));
    assert_eq!(reasons, ["NewNodesBad", "WorkloadNotBack", "WorkloadNotBack"], "{status:#}");
    assert_status_begins_with(passes, &["web is halted: Pods fail on", "If the AMI is bad, pin a good one"]);
    assert_says(program(&passes.plane.kubeconfig(), "nodes"), &["the NodePool is halted, so it waits for its last window"]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_registry_outage_takes_only_the_workloads_of_the_first_node() {
    let passes = Passes::quick().await;
    passes.install(&pool("web")).await;
    // The first Pod of each node has the same host port.
    let single = |index| Workload::new(&format!("web-{index}"), "web").cpu("1").without_budget();
    let first = |index| single(index).container("ports", json!([{"containerPort": 80, "hostPort": 80}]));
    let singles = Vec::from_iter([first(0)].into_iter().chain((1..7).map(single)).chain((7..11).map(first)));
    for batch in [&singles[..1], &singles[1..7], &singles[7..]] {
        passes.apply(&Vec::from_iter(batch.iter().flat_map(Workload::objects))).await;
        passes.kubectl("rollout status deployments").await;
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
    assert_eq!(passes.claims("web").await.len(), 5);
    spoil_new_pods_if(&passes, "request.namespace == 'default'").await;
    let chronicle = Chronicle::begin(&passes.plane);
    passes.restart(policy()).await;
    passes.until("the NodePool halts", async || passes.count("NewNodesBad").await > 0).await;
    passes.keep_running(OBSERVED).await;

    let history = chronicle.history().await;
    assert_eq!(singles.iter().filter(|workload| history.ready_min(workload.name()) == 0).count(), 7);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn pods_that_crash_after_their_rollouts_halt_the_pool() {
    let passes = rollouts::start(Options { pod_ready_delay: Duration::ZERO, ..Options::default() }).await;
    passes.kubectl(&format!("label namespace default {}={}", keys::MOVE, keys::BY_ROLLOUT)).await;
    let since = crash_until_halted(&passes).await;
    assert_halted_after_two(&passes, since).await;
    assert_eq!(passes.count("RolloutStarted").await, 2);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn the_ready_moments_of_a_crash_loop_do_not_end_a_halt() {
    let passes = Passes::quick().await;
    let since = crash_until_halted(&passes).await;
    for (pod, _) in new_pods(&passes, since).await {
        set_ready(&passes, &pod, "True").await;
    }
    passes.idle(2).await;
    assert_halted_after_two(&passes, since).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn pods_that_the_kubelet_evicts_halt_the_pool_after_two_nodes() {
    let passes = Passes::quick().await;
    passes.install(&pool("web")).await;
    passes.launch_singles("web", 4).await;
    let since = now();
    passes.restart(policy()).await;
    let mut evicted = vec![json!("probe")];
    let mut evict_new_pods = async || {
        for (pod, age) in new_pods(&passes, since).await {
            let app = &pod["metadata"]["labels"]["app"];
            if age >= UPTIME && !evicted.contains(app) {
                evicted.push(app.clone());
                spoil_new_pods_if(&passes, &format!("has(object.metadata.labels.app) && object.metadata.labels.app in {}", json!(evicted)))
                    .await;
                // The API server takes a moment to load a changed policy.
                tokio::time::sleep(Duration::from_secs(2)).await;
                let patch = json!({"status": {"phase": "Failed", "reason": "Evicted"}});
                passes.kubectl(&format!("patch pod {} --subresource=status --patch={patch}", name(&pod))).await;
            }
        }
        passes.count("NewNodesBad").await > 0 || passes.is_restarted("web").await
    };
    passes.until("the NodePool halts", &mut evict_new_pods).await;
    passes.keep_running(OBSERVED).await;
    assert_eq!(passes.count("RotationStarted").await, 2);
    assert!(passes.says("run --metrics-file -").await.contains("noderotation_workloads_down{nodepool=\"web\"} 2"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn moving_the_failing_pods_back_to_old_nodes_does_not_end_the_halt() {
    let passes = Passes::quick().await;
    passes.install(&pool("web")).await;
    passes.launch_singles("web", 1).await;
    passes.deploy(&Workload::new("java-0", "web").without_budget()).await;
    passes.deploy(&Workload::new("java-1", "web").without_budget()).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    passes.launch_singles("web", 3).await;
    spoil_new_pods_if(&passes, "has(object.metadata.labels.app) && object.metadata.labels.app in ['probe', 'java-0', 'java-1']").await;
    passes.restart(policy()).await;
    passes.until("the NodePool halts", async || passes.count("NewNodesBad").await > 0).await;

    passes.kubectl("delete mutatingadmissionpolicy bad-image").await;
    passes.wait_for("new Pods are good", async || !are_new_pods_spoilt(&passes).await).await;
    // The scheduler may have put the failing Pods on old nodes, so they don't show which one is new.
    let claims = passes.claims("web").await;
    let newest = claims.iter().max_by_key(|claim| claim["metadata"]["creationTimestamp"].as_str()).unwrap();
    passes.kubectl(&format!("cordon {}", newest["status"]["nodeName"].as_str().unwrap())).await;
    passes.kubectl("delete pods --selector=app!=web-0,app!=web-1,app!=web-2").await;
    let have_recovered = async || passes.says("run --metrics-file -").await.contains("noderotation_workloads_not_back{nodepool=\"web\"} 0");
    passes.until("both workloads have recovered", have_recovered).await;
    passes.keep_running(OBSERVED / 2).await;
    assert_eq!(passes.count("RotationStarted").await, 1);
    assert_status_begins_with(&passes, &["New nodes appear to be unhealthy", "Their Pods now run on old nodes"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn with_six_slots_an_ami_that_passes_the_canary_takes_two_workloads_down_before_the_alert() {
    let passes = Passes::quick().await;
    passes.launch(&pool("web"), &Workload::new("robust", "web").cpu("5").without_budget()).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    passes.launch_singles("web", 6).await;
    spoil_new_pods_if(&passes, "request.namespace == 'default' && object.metadata.?labels.?app.orValue('') != 'robust'").await;
    passes.restart(by_placeholder("web").with("surge.maxSurge", 6).with("surge.settleTimeout", "2m")).await;
    // A real pass comes a minute after the last, when Karpenter has long evicted the Pod.
    let count_down = async || {
        passes.wait_for("the drains end", async || !passes.claims("web").await.iter().any(is_deleting)).await;
        pods_that_are_ready(&passes, false).await.len()
    };

    passes.until("two workloads are down", async || count_down().await >= 2).await;
    for command in ["status", "plan", "nodes"] {
        let screen = passes.says(command).await;
        println!("{screen}");
        assert!(!screen.contains("canary") && (command != "status" || screen.contains("default/web-")), "{screen}");
    }
    let mut down = 0;
    let has_alerted = async || {
        let has_alerted = passes.count("WorkloadNotBack").await > 0;
        if !has_alerted {
            down = count_down().await;
        }
        has_alerted
    };
    passes.until("the alert fires", has_alerted).await;
    assert_eq!(down, 2);
}

/// Halts a NodePool of four single replicas whose new Pods never become Ready.
async fn halt_by_bad_nodes(passes: &Passes) {
    passes.install(&pool("web")).await;
    passes.launch_singles("web", 4).await;
    spoil_new_pods_if(passes, "request.namespace == 'default'").await;
    passes.restart(hasty()).await;
    passes.until("the NodePool halts", async || passes.count("NewNodesBad").await > 0).await;
}

fn hasty() -> Value {
    by_placeholder("web").with("surge.settleTimeout", "10s")
}

/// Lets a window open at the next whole minute, and runs passes until then.
async fn open_next_window(passes: &Passes) {
    let start = minute_after(0);
    passes.apply(&[ending(hasty(), start + TimeDelta::hours(1))]).await;
    passes.until("the window opens", async || now() > start).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_lasting_fault_breaks_no_third_node_in_later_windows() {
    let passes = Passes::quick().await;
    halt_by_bad_nodes(&passes).await;
    for _ in 0..2 {
        open_next_window(&passes).await;
        passes.keep_running(OBSERVED).await;
        assert_eq!(pods_that_are_ready(&passes, false).await.len(), 2);
        assert_eq!(passes.outcomes("web").await, json!({"success": 4}), "each failing node is retried once");
    }
    assert_eq!(passes.count("SafeguardYielded").await, 0);
    assert_status_begins_with(&passes, &["web is halted"]);
    let ways_out = ["If the AMI is good, fix or delete these workloads, or risk a healthy node"];
    assert_says(program(&passes.plane.kubeconfig(), "status"), &ways_out).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_fault_that_has_passed_by_the_next_window_is_repaired_without_a_person() {
    let passes = Passes::quick().await;
    halt_by_bad_nodes(&passes).await;
    passes.kubectl("delete mutatingadmissionpolicy bad-image").await;
    open_next_window(&passes).await;
    passes.until_totals(&[("web", json!({"success": 6}))]).await;
    passes.kubectl("rollout status deployments --timeout=1m").await;
}
