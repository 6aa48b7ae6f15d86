//! An ordinary cluster: 80 workloads of well-known projects, after the steps that `init` prints.

mod comparison;
pub mod workloads;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use chrono::TimeDelta;
use control_plane::{Options, Pool, has_condition};
use noderotation_core::api::keys::ZONE_LABEL;
use serde_json::{Value, json};

use self::workloads::{Row, SERVICE_LABEL, ZONES, rows};
use crate::{
    chronicle::{Chronicle, History, Version},
    passes::{LIMIT, Passes, annotation},
    policy::now,
    pools::{is_deleting, name},
    rollouts,
    shell::{PROGRAM, bash},
    surge::benchmark::{Benchmark, slow_nodes},
};

pub const POOL: &str = "default";
const BOOT_SECONDS: i64 = 10;
/// Karpenter looks for a consolidation every 10 s, validates it for 15 s, and spares a node for 20 s after it planned a Pod there.
const TIME_TO_CONSOLIDATE: Duration = Duration::from_secs(60);

/// The one of Karpenter's getting-started guide, with small nodes and the default `consolidateAfter`.
fn nodepool() -> Pool {
    let is_in = |key: &str, values: &[&str]| json!({"key": key, "operator": "In", "values": values});
    let requirements = json!([
        is_in("kubernetes.io/arch", &["amd64"]),
        is_in("kubernetes.io/os", &["linux"]),
        is_in("karpenter.sh/capacity-type", &["on-demand"]),
        is_in("karpenter.kwok.sh/instance-cpu", &["2", "4"]),
        is_in(ZONE_LABEL, &ZONES),
    ]);
    let disruption = json!({"consolidationPolicy": "WhenEmptyOrUnderutilized", "consolidateAfter": "0s"});
    Pool::new(POOL).expire_after("720h").node_spec("requirements", requirements).spec("disruption", disruption)
}

async fn pods_of_workloads(passes: &Passes) -> Vec<Value> {
    passes.items(&format!("/api/v1/pods?labelSelector={SERVICE_LABEL},!job-name")).await
}

async fn until_all_serve(passes: &Passes) {
    let all_serve = async || pods_of_workloads(passes).await.iter().all(|pod| has_condition(pod, "Ready") && !is_deleting(pod));
    passes.wait_for("all Pods are Ready", all_serve).await;
}

/// Returns when Karpenter has nothing left to consolidate.
pub async fn until_consolidated(passes: &Passes) {
    let mut last = (Vec::new(), Instant::now());
    while last.1.elapsed() < TIME_TO_CONSOLIDATE * 3 / 2 {
        let claims = Vec::from_iter(passes.claims(POOL).await.iter().map(|claim| (name(claim), is_deleting(claim))));
        if claims != last.0 {
            last = (claims, Instant::now());
        }
        make_karpenter_look_again(passes).await;
        tokio::time::sleep(Duration::from_secs(10)).await;
    }
    until_all_serve(passes).await;
}

/// Changes a limit that is never reached. Karpenter remembers for 5 minutes that it found nothing to consolidate, unless
/// a NodePool's spec changes (its `pkg/controllers/state/informer/nodepool.go`).
async fn make_karpenter_look_again(passes: &Passes) {
    let patch = json!({"spec": {"limits": {"cpu": now().timestamp().to_string()}}});
    passes.kubectl(&format!("patch nodepool {POOL} --type=merge --patch={patch}")).await;
}

/// Starts the workloads, and returns when Karpenter has consolidated their nodes.
pub async fn fill(passes: &Passes, rows: &[Row]) {
    passes.apply(&Vec::from_iter(rows.iter().flat_map(Row::objects))).await;
    let expected: usize = rows.iter().map(Row::pods_without_nodes).sum();
    passes.wait_for("the Pods are created", async || pods_of_workloads(passes).await.len() >= expected).await;
    passes.install(&nodepool()).await;
    until_all_serve(passes).await;
    // The scheduler fills the first Ready nodes in any order. That can leave so much room that a deploy needs no node.
    until_consolidated(passes).await;
}

/// Runs each `kubectl` command that `init` prints, for a window of four hours.
pub async fn follow_init(passes: &Passes, opens_in: TimeDelta) {
    let [start, end] = [0, 4].map(|hours| (now() + opens_in + TimeDelta::hours(hours)).format("%R"));
    let folder = tempfile::tempdir().unwrap();
    let script = format!(
        "{PROGRAM} init --window 'daily {start}-{end}' >policies.yaml 2>told || {{ cat told; exit 1; }}
         grep '^ *kubectl ' told | bash -e || {{ cat told; exit 1; }}"
    );
    bash(&passes.plane, folder.path(), &script).succeeded();
    // `init` leaves system namespaces to the administrator.
    passes.kubectl("label namespace kube-system noderotation.io/move=rollout").await;
}

/// Opens the window, in which consolidation is on.
async fn open_window(passes: &Passes) {
    passes.kubectl(&format!(r#"patch nodepool {POOL} --type=json --patch=[{{"op":"remove","path":"/spec/disruption/budgets/2"}}]"#)).await;
    let window = json!([{"timezone": "UTC", "days": ["Mon-Sun"], "start": "00:00", "end": "24:00"}]);
    let quick = json!({"spec": {"maintenanceWindows": window, "surge": {"cooldownAfter": "0s"}}});
    passes.kubectl(&format!("patch rotationpolicy by-placeholder --type=merge --patch={quick}")).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn no_single_deployment_that_can_roll_out_has_downtime_and_no_deploy_by_day_drains_a_node() {
    let (passes, rows) = (rollouts::start(Options::default()).await, rows());
    fill(&passes, &rows).await;
    follow_init(&passes, TimeDelta::hours(6)).await;
    // The new budget doesn't stop a consolidation that has begun.
    until_consolidated(&passes).await;
    deploy_by_day(&passes).await;

    open_window(&passes).await;
    until_consolidated(&passes).await;
    slow_nodes(&passes, BOOT_SECONDS).await;
    passes.good_pass().await;
    passes.operator(&format!("rotate --yes --pool {POOL}")).await.succeeded();
    let forecast = passes.told_as_json("simulate --from-cluster --rollouts --days 1").await;
    let foretold = forecast["gaps"].as_array().unwrap().iter().filter(|gaps| gaps["with"]["gapsInside"] != 0);
    let foretold = BTreeSet::from_iter(foretold.map(|gaps| format!("{}/{}", text(&gaps["namespace"]), text(&gaps["name"]))));

    let benchmark = Benchmark::watch(passes).await;
    let passes = &benchmark.passes;
    let is_restarted = async || {
        let status = passes.operator("status -o json").await.stdout;
        assert_eq!(serde_json::from_str::<Value>(&status).unwrap()["needsYou"], json!([]));
        passes.is_restarted(POOL).await
    };
    passes.within(LIMIT * 5, "all nodes are replaced", is_restarted).await;
    until_all_serve(passes).await;

    let (ours, others) = gaps(&benchmark.history().await);
    println!("{}\ngaps by our drains: {ours:?}\ngaps by consolidation: {others:?}\nforetold: {foretold:?}", benchmark.figures(POOL).await);
    for row in rows.iter().filter(|row| row.is_single()) {
        let name = row.full_name();
        let can_roll_out = row.can_roll_out();
        assert!(!can_roll_out || !ours.contains(&name.to_owned()), "{name} had a gap");
        assert_eq!(foretold.contains(name), !can_roll_out, "{name} in the forecast");
        assert!(can_roll_out || ours.iter().chain(&others).any(|other| other == name), "{name} had no gap");
    }
    passes.assert_rights_sufficed();
}

/// New Pods need more nodes, and leave others half empty.
async fn deploy_by_day(passes: &Passes) {
    let (chronicle, nodes) = (Chronicle::begin(&passes.plane), passes.claims(POOL).await.len());
    passes.kubectl("rollout restart deployments --namespace=mimir").await;
    passes.kubectl("rollout status deployments --namespace=mimir").await;
    let done = Instant::now();
    passes.until("consolidation would have begun", async || done.elapsed() > TIME_TO_CONSOLIDATE * 2).await;
    let history = chronicle.history().await;
    let reasons = history.claims_of(POOL).flat_map(|claim| claim.object["status"]["conditions"].as_array().into_iter().flatten());
    let reasons = BTreeSet::from_iter(reasons.filter(|one| one["type"] == "DisruptionReason").map(|one| text(&one["reason"])));
    println!("a deploy by day: {nodes} nodes before, {} at most, disrupted as {reasons:?}", history.claims_max(POOL));
    assert!(history.claims_max(POOL) > nodes && reasons.iter().all(|reason| *reason == "Empty"));
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// The service of each gap: those on a node that we were replacing, and the others.
pub fn gaps(history: &History) -> (Vec<String>, Vec<String>) {
    let mut serving: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
    let (mut ours, mut others) = (Vec::new(), Vec::new());
    let is_ours = |pod: &Version| {
        let mut claims = history.claims_of(POOL).filter(|claim| claim.revision < pod.revision);
        claims.any(|claim| {
            claim.object["status"]["nodeName"] == pod.object["spec"]["nodeName"] && annotation(&claim.object, "state").is_some()
        })
    };
    let is_of_service = |pod: &&Version| !["DaemonSet", "Job"].contains(&text(&pod.object["metadata"]["ownerReferences"][0]["kind"]));
    for pod in history.of("Pod").filter(is_of_service) {
        let meta = &pod.object["metadata"];
        let Some(service) = meta["labels"][SERVICE_LABEL].as_str() else { continue };
        let service = format!("{}/{service}", text(&meta["namespace"]));
        let pods = serving.entry(service.clone()).or_default();
        if !pod.gone && !is_deleting(&pod.object) && has_condition(&pod.object, "Ready") {
            pods.insert(pod.name());
        } else if pods.remove(pod.name()) && pods.is_empty() {
            if is_ours(pod) { &mut ours } else { &mut others }.push(service);
        }
    }
    (ours, others)
}
