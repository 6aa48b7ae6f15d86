//! No drain brings the loss of data, of a Job's work or of a workload forward, on real Karpenter. `make verify` runs it on
//! the oldest version, too.

mod halt;
mod held;

use chrono::TimeDelta;
use control_plane::{BUSY_LABEL, NEVER_READY_LABEL, Pool, Workload};
use futures::future::join_all;
use noderotation_core::api::{keys, time::to_annotation};
use serde_json::{Value, json};

use crate::{
    halts::set_ready,
    installed::deploy_stateful,
    jobs::{PODS, finish_job, job},
    passes::Passes,
    placement::volume,
    policy::{With, by_placeholder, ending, minute_after, now, policy},
    pools::{is_deleting, large, name, pool},
    stranded::{hostname, launch_node, term},
};

/// The `terminationGracePeriod` of the nodes at their last chance, in seconds.
const GRACE: i64 = 10;
/// The `settleTimeout` for the Pods of operators, in seconds. A watch lasts twice as long.
const SETTLE: i64 = 5;
const ALERTS: [&str; 2] = ["WorkloadNotBack", "NewNodesBad"];

/// Returns a NodePool whose nodes expire before tomorrow's window.
pub fn expiring(name: &str) -> Pool {
    pool(name).budget("0").expire_after("12h").termination_grace_period(&format!("{GRACE}s"))
}

/// Opens a daily window that is the last chance of the only node of an [`expiring`] NodePool. Returns its NodeClaim.
async fn open_last_window(passes: &Passes, pool: &str) -> String {
    passes.plane.wait_for_claims(pool, 1, "Initialized").await.unwrap();
    // New nodes live longer, so they are not due.
    passes.install(&expiring(pool).expire_after("720h")).await;
    passes.apply(&[ending(policy(pool), minute_after(40 * 60)).with("ageThreshold", "auto")]).await;
    passes.only_claim(pool).await
}

/// Asserts that no rotation has started in these NodePools, and that `status` lists their nodes as held.
async fn assert_are_held(passes: &Passes, pools: &[&str]) {
    let mut rotated = Vec::new();
    for pool in pools {
        if passes.anchor(pool).await.is_some() || passes.outcomes(pool).await != json!({}) {
            rotated.push(*pool);
        }
    }
    assert_eq!(rotated, [""; 0], "the nodes of these NodePools were not held");
    let status = passes.told_as_json("status").await;
    for pool in pools {
        assert!(status["held"].as_array().unwrap().iter().any(|held| held["pool"] == *pool), "{pool}: {status:#}");
    }
}

/// Deploys a StatefulSet whose PersistentVolume has these fields, and no node affinity.
async fn launch_database(passes: &Passes, name: &str, access_mode: &str, (source, settings): (&str, Value)) {
    let [mut volume, mut claim] = volume(name, &Value::Null);
    json_patch::merge(&mut volume["spec"], &json!({"nodeAffinity": null, "hostPath": null, "accessModes": [access_mode]}));
    volume["spec"][source] = settings;
    claim["spec"]["accessModes"] = json!([access_mode]);
    passes.install(&expiring(name)).await;
    passes.apply(&[volume, claim]).await;
    let volumes = json!([{"name": "data", "persistentVolumeClaim": {"claimName": name}}]);
    deploy_stateful(passes, &Workload::new(name, name).without_budget().pod_spec("volumes", volumes)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_local_volume_holds_its_node_at_the_last_chance_until_that_is_requested() {
    let passes = Passes::quick().await;
    let host_path = || ("hostPath", json!({"path": "/data"}));
    let csi = |driver: &str| ("csi", json!({"driver": driver, "volumeHandle": "data"}));
    join_all([
        launch_database(&passes, "host-path", "ReadWriteOnce", host_path()),
        launch_database(&passes, "azure-nvme", "ReadWriteOnce", csi("localdisk.csi.acstor.io")),
        launch_database(&passes, "affinity", "ReadWriteOnce", csi("lvm.example.com")),
        launch_database(&passes, "shared", "ReadWriteMany", host_path()),
    ])
    .await;
    let host = hostname(&passes, &passes.node(&passes.only_claim("affinity").await).await).await;
    let affinity = json!({"spec": {"nodeAffinity": {"required": {"nodeSelectorTerms": [term(keys::HOSTNAME_LABEL, "In", &[&host])]}}}});
    passes.kubectl(&format!("patch persistentvolume affinity --patch={affinity}")).await;
    let held = ["host-path", "azure-nvme", "affinity"];
    let claims = join_all(held.map(|pool| open_last_window(&passes, pool))).await;
    open_last_window(&passes, "shared").await;

    passes.until_totals(&[("shared", json!({"success": 1}))]).await;
    assert_are_held(&passes, &held).await;

    passes.operator(&format!("rotate --yes {}", passes.node(&claims[0]).await)).await.succeeded();
    passes.until_totals(&[(held[0], json!({"success": 1}))]).await;
    assert_are_held(&passes, &held[1..]).await;
    passes.assert_rights_sufficed();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_job_that_outlasts_the_grace_period_finishes_at_the_last_chance_but_an_idle_runner_with_move_evict_is_drained() {
    let passes = Passes::quick().await;
    join_all(["batch", "ci"].map(async |pool| passes.install(&expiring(pool)).await)).await;
    let mut long_job = job("batch", 1);
    long_job["spec"]["completions"] = json!(1);
    long_job["spec"]["template"]["spec"]["terminationGracePeriodSeconds"] = json!(1);
    passes.apply(&[long_job]).await;
    let mut runner = operated_pod("runner", "ci", custom_resource("EphemeralRunner", "runner"));
    runner["metadata"]["annotations"] = json!({keys::DO_NOT_DISRUPT: "true", keys::MOVE: keys::BY_EVICTION});
    runner["spec"]["terminationGracePeriodSeconds"] = json!(1);
    start_long_ago(&passes, &[runner]).await;
    passes.kubectl("wait job batch --for=jsonpath={.status.ready}=1 --timeout=5m").await;
    let claim = open_last_window(&passes, "batch").await;
    open_last_window(&passes, "ci").await;
    let worker = name(&passes.items(&format!("{PODS}?labelSelector=job-name=batch")).await[0]);

    // The drain of the runner takes the whole grace period, as that of the Job would.
    passes.until("the runner's node is replaced", async || passes.outcomes("ci").await["success"] == 1).await;
    passes.keep_running(GRACE / 2).await;
    assert!(passes.items(PODS).await.iter().any(|pod| name(pod) == worker && !is_deleting(pod)), "the Job's Pod was killed");
    assert_eq!(passes.marks(&claim).await["unschedulable"], true, "the Job's node is not cordoned");

    finish_job(&passes, "batch").await;
    passes.until_totals(&[("batch", json!({"success": 1}))]).await;
    let status = passes.read("/apis/batch/v1/namespaces/default/jobs/batch").await["status"].take();
    assert_eq!((&status["succeeded"], &status["failed"]), (&json!(1), &Value::Null), "{status:#}");
    passes.assert_rights_sufficed();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_pod_that_selects_its_node_by_hostname_holds_it_against_drift_while_it_is_not_ready() {
    let passes = Passes::quick().await;
    let pools = ["pinned", "free"];
    let launch = async |pool: &str| {
        let host = hostname(&passes, &launch_node(&passes, pool).await).await;
        let selector = if pool == "pinned" { json!({keys::HOSTNAME_LABEL: host}) } else { json!({keys::NODEPOOL_LABEL: pool}) };
        deploy_stateful(&passes, &Workload::new(pool, pool).without_budget().pod_spec("nodeSelector", selector)).await;
        set_ready(&passes, &passes.read(&format!("{PODS}/{pool}-0")).await, "False").await;
    };
    join_all(pools.map(launch)).await;
    let new_ami = json!({"spec": {"template": {"metadata": {"labels": {"ami": "new"}}}}});
    passes.kubectl(&format!("patch nodepools pinned free --type=merge --patch={new_ami}")).await;
    passes.kubectl("wait nodeclaims --all --for=condition=Drifted --timeout=5m").await;
    passes.apply(&pools.map(|pool| by_placeholder(pool).with("replaceDrifted", true))).await;

    passes.until_totals(&[("free", json!({"success": 1}))]).await;
    assert_are_held(&passes, &["pinned"]).await;
}

/// Returns an object that no API serves. The garbage collector leaves its Pods alone.
fn custom_resource(kind: &str, name: &str) -> Value {
    json!({"apiVersion": "example.com/v1", "kind": kind, "metadata": {"name": name, "uid": name}})
}

/// Returns a Pod with `restartPolicy: Never` that this object controls. It needs a node of its own.
fn operated_pod(pod: &str, pool: &str, controller: Value) -> Value {
    let (version, kind, uid) = (&controller["apiVersion"], &controller["kind"], &controller["metadata"]["uid"]);
    let owner = json!({"apiVersion": version, "kind": kind, "name": name(&controller), "uid": uid, "controller": true});
    let metadata = json!({"name": pod, "namespace": "default", "labels": {"app": name(&controller)}, "ownerReferences": [owner]});
    let workload = large(pool, 1).without_budget().pod_spec("restartPolicy", json!("Never"));
    json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": workload.objects()[0]["spec"]["template"]["spec"]})
}

/// Starts these Pods, and reports as their kubelet that they have run for 7 hours.
async fn start_long_ago(passes: &Passes, pods: &[Value]) {
    passes.apply(pods).await;
    let names = Vec::from_iter(pods.iter().map(name)).join(" ");
    passes.kubectl(&format!("wait pods {names} --for=condition=Ready --timeout=5m")).await;
    let started = json!({"status": {"startTime": to_annotation(now() - TimeDelta::hours(7))}});
    passes.kubectl(&format!("patch pods {names} --subresource=status --patch={started}")).await;
}

/// Starts these Pods, and replaces all nodes of their NodePools. The test is their operator: when one of the Pods is
/// evicted, it creates the Pod that `successor` returns. Passes run until each NodePool is replaced or has an
/// alert, and then for longer than a watch.
async fn rotate_under_operator(passes: &Passes, pools: &[&str], pods: &[Value], successor: impl Fn(Value) -> Option<Value>) {
    join_all(pools.iter().map(async |name| passes.install(&pool(name)).await)).await;
    let mut busy = pods.to_vec();
    // An evicted Pod stays until the operator has reacted, so that no pass is quicker than that.
    busy.iter_mut().for_each(|pod| pod["metadata"]["labels"][BUSY_LABEL] = json!("true"));
    start_long_ago(passes, &busy).await;
    join_all(pools.iter().map(|pool| passes.restart(by_placeholder(pool).with("surge.settleTimeout", format!("{SETTLE}s"))))).await;

    let operate = async || {
        for evicted in passes.items(&format!("{PODS}?labelSelector={BUSY_LABEL}")).await.iter().filter(|pod| is_deleting(pod)) {
            let mut next = pods.iter().find(|pod| name(pod) == name(evicted)).unwrap().clone();
            next["metadata"]["name"] = json!(format!("{}-next", name(evicted)));
            if let Some(next) = successor(next) {
                passes.apply(&[next]).await;
            }
            passes.kubectl(&format!("label pod {} {BUSY_LABEL}-", name(evicted))).await;
        }
    };
    let has_ended = async |pool: &&str| passes.is_restarted(pool).await || !alerts(passes, pool).await.is_empty();
    let mut ended_at = None;
    let is_over = async || {
        operate().await;
        if ended_at.is_none() && !join_all(pools.iter().map(has_ended)).await.contains(&false) {
            ended_at = Some(now());
        }
        ended_at.is_some_and(|at| (now() - at).num_seconds() > 2 * SETTLE + 2)
    };
    passes.until("each NodePool is replaced or has an alert", is_over).await;
}

/// Returns those of [`ALERTS`] for which the NodePool has an Event.
async fn alerts(passes: &Passes, pool: &str) -> Vec<&'static str> {
    let reasons = passes.told_about(pool).await;
    ALERTS.into_iter().filter(|alert| reasons.iter().any(|reason| reason == alert)).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_good_ami_raises_no_alert_for_long_running_pods_whose_successors_are_ready_missing_or_waiting() {
    let passes = Passes::quick().await;
    passes.install(&pool("drivers")).await;
    start_long_ago(&passes, &[operated_pod("driver", "drivers", custom_resource("SparkApplication", "etl"))]).await;
    let driver = passes.read(&format!("{PODS}/driver")).await;
    let without_capacity = |mut pod: Value| {
        pod["spec"]["containers"][0]["resources"]["requests"]["cpu"] = json!("64");
        pod
    };
    passes.apply(&[without_capacity(operated_pod("executor-pending", "spark", driver.clone()))]).await;
    let pods_of_node = |index| {
        [
            operated_pod(&format!("session-{index}"), "sessions", custom_resource("Session", &format!("session-{index}"))),
            operated_pod(&format!("stream-{index}"), "streams", custom_resource("Stream", &format!("stream-{index}"))),
            operated_pod(&format!("executor-{index}"), "spark", driver.clone()),
            operated_pod(&format!("step-{index}"), "workflows", custom_resource("Workflow", &format!("workflow-{index}"))),
        ]
    };
    let successor = |mut pod: Value| match name(&pod).as_str() {
        // Spark scales down, and asks again for only one of its executors.
        "executor-1-next" => Some(without_capacity(pod)),
        stream if stream.starts_with("stream-") => Some(pod),
        step if step.starts_with("step-") => {
            pod["spec"]["schedulingGates"] = json!([{"name": "example.com/queue"}]);
            Some(pod)
        }
        _ => None,
    };
    let pools = ["sessions", "streams", "spark", "workflows"];
    rotate_under_operator(&passes, &pools, &Vec::from_iter((0..3).flat_map(pods_of_node)), successor).await;

    for pool in pools {
        assert_eq!((alerts(&passes, pool).await, passes.outcomes(pool).await), (vec![], json!({"success": 3})), "{pool}");
    }
    assert_eq!(passes.items(&format!("{PODS}?fieldSelector=status.phase=Pending")).await.len(), 5);
    assert_eq!(passes.told_as_json("status").await["notBack"], json!([]));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_bad_ami_halts_after_two_long_running_pods_that_an_operator_recreates() {
    let passes = Passes::quick().await;
    let stream = |index| operated_pod(&format!("stream-{index}"), "streams", custom_resource("Stream", &format!("stream-{index}")));
    let never_ready = |mut pod: Value| {
        pod["metadata"]["labels"][NEVER_READY_LABEL] = json!("true");
        Some(pod)
    };
    rotate_under_operator(&passes, &["streams"], &Vec::from_iter((0..4).map(stream)), never_ready).await;
    assert_eq!(
        (alerts(&passes, "streams").await.first(), passes.outcomes("streams").await["success"].as_u64() <= Some(2)),
        (Some(&ALERTS[0]), true)
    );
}
