//! Nodes that keep getting new protected Jobs, on real Karpenter and next to Karpenter alone. `make verify` runs it on
//! the oldest version, too.

use chrono::TimeDelta;
use control_plane::{BUSY_LABEL, Pool, Workload};
use futures::future::join_all;
use noderotation_core::api::{
    keys,
    time::{Time, parse_annotation},
};
use serde_json::{Value, json};

use crate::{
    chronicle::Chronicle,
    losses::expiring,
    passes::Passes,
    policy::{With, by_placeholder, ending, minute_after, now, policy},
    pools::{is_deleting, large, name},
};

pub const PODS: &str = "/api/v1/namespaces/default/pods";
/// The shortest run time of a Job's Pod.
const WORK: TimeDelta = TimeDelta::seconds(10);
const OURS: [&str; 2] = ["ours", "ours-grace"];
const ALONE: [&str; 2] = ["alone", "alone-grace"];

fn nodepool(name: &str) -> Pool {
    let pool = Pool::new(name).label("rotate", name).budget(if ALONE.contains(&name) { "1" } else { "0" });
    if name.ends_with("grace") { pool.termination_grace_period("24h") } else { pool }
}

/// A Job that always runs so many protected Pods. Two fill a node, and each runs until the test removes its label.
pub fn job(pool: &str, pods: u32) -> Value {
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

/// Returns a window that is about to close and one that opens a minute later, and when that opens.
fn two_windows() -> (Value, Time) {
    let first_end = minute_after(30);
    let second_start = first_end + TimeDelta::minutes(1);
    let window = |start: Time, end: Time| json!({"timezone": "UTC", "days": ["Mon-Sun"], "start": start.format("%R").to_string(), "end": end.format("%R").to_string()});
    let windows = json!([window(first_end - TimeDelta::hours(1), first_end), window(second_start, second_start + TimeDelta::hours(1))]);
    (windows, second_start)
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

    let (windows, second_start) = two_windows();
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

/// Starts a Job with one protected Pod on this Node.
async fn start_job(passes: &Passes, name: &str, node: &str) {
    let mut one = job("ci", 1);
    one["metadata"]["name"] = json!(name);
    one["spec"]["completions"] = json!(1);
    one["spec"]["template"]["spec"]["nodeName"] = json!(node);
    passes.apply(&[one]).await;
    passes.kubectl(&format!("wait job {name} --for=jsonpath={{.status.ready}}=1")).await;
}

pub async fn finish_job(passes: &Passes, name: &str) {
    passes.kubectl(&format!("label pods --selector=job-name={name} {BUSY_LABEL}-")).await;
    passes.kubectl(&format!("wait job {name} --for=condition=Complete")).await;
}

/// Returns the NodePool `ci`. At its limits, a placeholder needs another node in the zone of the old one.
fn in_one_zone() -> Pool {
    expiring("ci").requirement(json!({"key": keys::ZONE_LABEL, "operator": "In", "values": ["test-zone-a"]}))
}

/// Launches the first node of the NodePool `ci` for a small Pod. Today's window is its last chance.
async fn launch_expiring_node(passes: &Passes) -> String {
    passes.launch(&in_one_zone(), &Workload::new("small", "ci").cpu("500m").without_budget()).await;
    passes.only_claim("ci").await
}

/// Launches two more nodes with this lifetime, and makes all three due, with one slot.
async fn add_two_nodes_and_open_window(passes: &Passes, expire_after: &str, limits: Value) {
    passes.install(&in_one_zone().expire_after(expire_after)).await;
    passes.deploy(&Workload::new("large", "ci").cpu("5").replicas(2).without_budget()).await;
    passes.plane.wait_for_claims("ci", 3, "Initialized").await.unwrap();
    passes.install(&in_one_zone().expire_after("720h").limits(limits)).await;
    passes.restart(ending(policy("ci"), minute_after(40 * 60)).with("ageThreshold", "auto")).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn with_one_slot_two_nodes_are_replaced_while_a_third_waits_for_its_job() {
    let with_limits = async |limits| {
        let passes = Passes::quick().await;
        let waiting = launch_expiring_node(&passes).await;
        start_job(&passes, "long", &passes.node(&waiting).await).await;
        add_two_nodes_and_open_window(&passes, "720h", limits).await;

        passes.until("the other nodes are replaced", async || passes.outcomes("ci").await["success"] == 2).await;
        assert_eq!((passes.anchor("ci").await, &passes.marks(&waiting).await["unschedulable"]), (Some(waiting.clone()), &json!(true)));
        assert_eq!(passes.told("RotationStarted", &waiting).await.len(), 1);

        finish_job(&passes, "long").await;
        passes.until_restarted("ci").await;
        passes.assert_settled(&[("ci", json!({"success": 3}))]).await;
    };
    join_all([json!({}), json!({"nodes": 4})].map(with_limits)).await;
}

/// Finishes Jobs of the queue, and waits until the next ones run and Karpenter has counted their node. No Job finishes beside
/// a placeholder, because Karpenter could give the last room to either.
async fn advance_queue(passes: &Passes) {
    if passes.placeholders().await.is_empty() {
        finish_jobs(passes).await;
        let running = format!("{PODS}?labelSelector={BUSY_LABEL}&fieldSelector=status.phase=Running");
        passes.wait_for("the next Jobs run", async || passes.items(&running).await.len() == 2).await;
        let is_counted = async || {
            let counted = passes.pool("ci").await["status"]["resources"]["nodes"].as_str().map(|nodes| nodes.parse::<usize>().unwrap());
            let staying = passes.claims("ci").await.iter().filter(|claim| !is_deleting(claim)).count();
            counted.is_none_or(|counted| counted >= staying)
        };
        passes.wait_for("the NodePool's status counts their node", is_counted).await;
    }
}

/// The Jobs that the cordon displaces take the last room in the limits. Nodes that are as urgent are therefore replaced first.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn with_limits_for_one_more_node_a_queue_of_jobs_keeps_no_node_from_being_replaced() {
    let place_of_busy_node = async |others_expire_after| {
        let passes = Passes::quick().await;
        let busy = launch_expiring_node(&passes).await;
        passes.apply(&[job("ci", 2)]).await;
        passes.kubectl("wait job ci --for=jsonpath={.status.ready}=2").await;
        add_two_nodes_and_open_window(&passes, others_expire_after, json!({"nodes": 4})).await;
        let are_replaced = async || {
            advance_queue(&passes).await;
            passes.outcomes("ci").await["success"] == 3
        };
        passes.until("all nodes are replaced", are_replaced).await;
        assert_eq!(passes.outcomes("ci").await, json!({"success": 3}));
        assert_eq!(passes.read("/apis/batch/v1/namespaces/default/jobs/ci").await["status"]["failed"], Value::Null);
        passes.told("RotationStarted", "").await.iter().position(|start| start.contains(&busy)).unwrap()
    };
    assert_eq!(join_all(["12h", "720h"].map(place_of_busy_node)).await, [2, 0]);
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

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_protected_job_that_lands_as_the_node_is_cordoned_and_outlasts_the_attempt_is_no_failure() {
    let passes = Passes::quick().await;
    // The node of the first attempt fills the limits, so the second one must use it.
    passes.launch(&crate::pools::pool("web").limits(json!({"nodes": 2})), &large("web", 1).without_budget()).await;
    let node = passes.node(&passes.only_claim("web").await).await;
    passes.restart(by_placeholder("web").with("surge.readyTimeout", "45s")).await;
    passes.until("the rotation starts", async || passes.anchor("web").await.is_some()).await;
    let metadata = json!({"labels": {BUSY_LABEL: "true"}, "annotations": {"karpenter.sh/do-not-disrupt": "true"}});
    let spec = json!({"nodeName": node, "restartPolicy": "Never", "containers": [{"name": "main", "image": "none"}]});
    let spec = json!({"template": {"metadata": metadata, "spec": spec}});
    passes
        .apply(&[json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "late", "namespace": "default"}, "spec": spec})])
        .await;
    passes.kubectl("wait --for=jsonpath={.status.ready}=1 job/late").await;

    passes.until("the attempt ends", async || passes.anchor("web").await.is_none()).await;
    assert_eq!(passes.told("RotationFailed", "").await, [""; 0]);
    passes.kubectl("label pods --selector=job-name=late control-plane.test/busy-").await;
    passes.until_totals(&[("web", json!({"success": 1}))]).await;
}
