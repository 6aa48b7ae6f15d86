//! Nodes that keep getting new protected Jobs, on real Karpenter and next to Karpenter alone. `make verify` runs it on
//! the oldest version, too.

use chrono::TimeDelta;
use control_plane::{BUSY_LABEL, Pool, Workload};
use futures::future::join_all;
use noderotation::api::{
    keys,
    time::{Time, parse_annotation},
};
use serde_json::{Value, json};

use crate::{
    chronicle::Chronicle,
    passes::Passes,
    policy::{With, by_placeholder, minute_after, now},
    pools::{is_deleting, name},
};

const PODS: &str = "/api/v1/namespaces/default/pods";
/// The shortest run time of a Job's Pod.
const WORK: TimeDelta = TimeDelta::seconds(10);
const OURS: [&str; 2] = ["ours", "ours-grace"];
const ALONE: [&str; 2] = ["alone", "alone-grace"];

fn nodepool(name: &str) -> Pool {
    let pool = Pool::new(name).label("rotate", name).budget(if ALONE.contains(&name) { "1" } else { "0" });
    if name.ends_with("grace") { pool.termination_grace_period("24h") } else { pool }
}

/// A Job that always runs so many protected Pods. Two fill a node, and each runs until the test removes its label.
fn job(pool: &str, pods: u32) -> Value {
    let workload =
        Workload::new(pool, pool).cpu("3").pod_annotation(keys::DO_NOT_DISRUPT, "true").pod_spec("restartPolicy", json!("Never"));
    let mut template = workload.without_budget().objects().remove(0)["spec"]["template"].take();
    template["metadata"]["labels"][BUSY_LABEL] = json!("true");
    let spec = json!({"parallelism": pods, "completions": 10_000, "template": template});
    json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": pool, "namespace": "default"}, "spec": spec})
}

fn created(object: &Value) -> Time {
    parse_annotation(object["metadata"]["creationTimestamp"].as_str().unwrap()).unwrap()
}

/// Completes the oldest Pod of each node once it has done its work. A node that takes new Pods always keeps one.
async fn finish_jobs(passes: &Passes) {
    let pods = passes.items(&format!("{PODS}?labelSelector={BUSY_LABEL},app!=long&fieldSelector=status.phase=Running")).await;
    let mut finished = Vec::new();
    for node in passes.items("/api/v1/nodes").await {
        let own = Vec::from_iter(pods.iter().filter(|pod| pod["spec"]["nodeName"] == name(&node)));
        let takes_pods = node["spec"]["unschedulable"] != true && !is_deleting(&node);
        let oldest = own.iter().min_by_key(|pod| created(pod)).filter(|pod| now() - created(pod) > WORK);
        finished.extend(oldest.filter(|_| own.len() > 1 || !takes_pods).map(|pod| name(pod)));
    }
    if !finished.is_empty() {
        passes.kubectl(&format!("label pods {} {BUSY_LABEL}-", finished.join(" "))).await;
    }
}

async fn count_drifted(passes: &Passes, pool: &str) -> usize {
    passes.claims(pool).await.iter().filter(|claim| claim["metadata"]["labels"]["ami"].is_null()).count()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn every_busy_node_gets_the_new_ami_in_its_second_window_and_no_job_is_ended() {
    let passes = Passes::quick().await;
    let streams = [OURS, ALONE].concat();
    for (pool, pods) in streams.iter().map(|pool| (*pool, 4)).chain([("long", 1)]) {
        passes.install(&nodepool(pool)).await;
        passes.apply(&[job(pool, pods)]).await;
    }
    let running = async || passes.items(&format!("{PODS}?fieldSelector=status.phase=Running")).await.len();
    passes.wait_for("all Jobs run", async || running().await == 17).await;
    let chronicle = Chronicle::begin(&passes.plane);
    let new_ami = json!({"spec": {"template": {"metadata": {"labels": {"ami": "new"}}}}});
    passes.kubectl(&format!("patch nodepools long {} --type=merge --patch={new_ami}", streams.join(" "))).await;

    let first_end = minute_after(30);
    let second_start = first_end + TimeDelta::minutes(1);
    let window = |start: Time, end: Time| json!({"timezone": "UTC", "days": ["Mon-Sun"], "start": start.format("%R").to_string(), "end": end.format("%R").to_string()});
    let windows = json!([window(first_end - TimeDelta::hours(1), first_end), window(second_start, second_start + TimeDelta::hours(1))]);
    let policy = |pool| by_placeholder(pool).with("maintenanceWindows", windows.clone()).with("replaceDrifted", true);
    passes.apply(&[OURS[0], OURS[1], "long"].map(policy)).await;

    let run_until = async |what: &str, done: &dyn Fn() -> bool| {
        let step = async || {
            finish_jobs(&passes).await;
            done()
        };
        passes.until(what, step).await;
    };
    run_until("the second window is about to open", &|| now() > second_start - TimeDelta::seconds(20)).await;
    assert_eq!(passes.count("RotationStarted").await, 0);

    passes.until("a node is cordoned", async || passes.anchor("ours").await.is_some()).await;
    assert_is_shown_as_waiting(&passes).await;
    only_steps_that_bypass_the_scheduler_start(&passes).await;

    let are_replaced = async || {
        finish_jobs(&passes).await;
        join_all([OURS[0], OURS[1], ALONE[1]].map(|pool| count_drifted(&passes, pool))).await == [0; 3]
    };
    passes.until("all busy nodes are replaced", are_replaced).await;
    // Without a grace period, Karpenter alone never gets to a busy node.
    assert_eq!([count_drifted(&passes, "alone").await, count_drifted(&passes, "long").await], [2, 1]);
    let history = chronicle.history().await;
    let ended = history.of("Pod").filter(|pod| pod.object["metadata"]["labels"][BUSY_LABEL].is_string() && is_deleting(&pod.object));
    assert_eq!(Vec::from_iter(ended.map(|pod| pod.name())), [""; 0]);
    assert_eq!((history.rotations("long").len(), passes.count("RotationFailed").await), (0, 0));
    passes.assert_rights_sufficed();
}

async fn assert_is_shown_as_waiting(passes: &Passes) {
    let claim = passes.anchor("ours").await.unwrap();
    let status = passes.told_as_json("status ours").await;
    assert_eq!(status["needsYou"], json!([]), "{status:#}");
    assert!(status["inFlight"][0]["waitingFor"].as_str().unwrap().contains("cordoned until its Jobs have finished"), "{status:#}");
    let node = passes.told_as_json(&format!("nodes {claim}")).await["nodes"][0].take();
    assert!(node["why"].as_str().unwrap().contains("will be replaced when its Jobs have finished"), "{node:#}");
}

/// Some runners start a Pod for each step of a job on their own node.
async fn only_steps_that_bypass_the_scheduler_start(passes: &Passes) {
    let node = passes.node(&passes.anchor("ours").await.unwrap()).await;
    let step = |name: &str, mut spec: Value| {
        spec["containers"] = json!([{"name": "step", "image": "none"}]);
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "namespace": "default"}, "spec": spec})
    };
    let term = json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]});
    let affinity = json!({"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}});
    let tolerations = json!([{"key": "node.kubernetes.io/unschedulable", "operator": "Exists"}]);
    let steps = [
        step("selecting", json!({"affinity": affinity})),
        step("tolerating", json!({"affinity": affinity, "tolerations": tolerations})),
        step("named", json!({"nodeName": node})),
    ];
    passes.apply(&steps).await;
    passes.kubectl("wait pods tolerating named --for=condition=Ready").await;
    passes.kubectl("wait pods selecting --for=condition=PodScheduled=false").await;
    passes.kubectl("delete pods selecting tolerating named").await;
}
