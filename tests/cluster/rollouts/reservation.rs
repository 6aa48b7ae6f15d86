//! Where rolled Pods go, and the room that the replacement keeps for the drain meanwhile.

use super::*;
use crate::{
    admission::{forbid, rule},
    installed::deploy_stateful,
    recovery::spoil_new_pods_if,
    surge::benchmark::Benchmark,
    unusual_nodes::patch_status,
};

async fn quick() -> Passes {
    start(Options { pod_ready_delay: Duration::from_secs(1), ..Options::default() }).await
}

/// Launches one node in `web`, with the StatefulSet `db` and the Deployment `api`, which can run in any NodePool.
async fn launch_both(passes: &Passes) {
    passes.install(&pool("web")).await;
    deploy_stateful(passes, &Workload::new("db", "web").cpu("5").without_budget()).await;
    passes.deploy(&single("api", "web").pod_spec("nodeSelector", json!({}))).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_rollout_finds_a_bad_ami_although_another_node_has_room() {
    let passes = quick().await;
    launch_both(&passes).await;
    passes.launch(&pool("other"), &Workload::new("other", "other").cpu("100m")).await;
    let good_node = passes.node(&passes.only_claim("other").await).await;
    let db = async || passes.read("/api/v1/namespaces/default/pods/db-0").await["metadata"]["uid"].clone();
    let old_db = db().await;
    spoil_new_pods_if(&passes, "request.namespace == 'default'").await;
    passes.restart(by_placeholder("web").with("surge.readyTimeout", "40s")).await;

    let has_ended = async || {
        passes.kubectl(&format!("label pods --field-selector=spec.nodeName={good_node} {NEVER_READY_LABEL}-")).await;
        passes.outcomes("web").await != json!({})
    };
    passes.until("the attempt ends", has_ended).await;
    assert_eq!((passes.outcomes("web").await, db().await), (json!({"failure": 1}), old_db));
    assert_eq!(passes.placeholders().await, [""; 0]);
}

/// Replaces nodes that each run four single replicas of these sizes, all of which roll.
async fn replace_singles(cpus: &[&str], slots: u32) -> Benchmark {
    let passes = quick().await;
    passes.install(&pool("web")).await;
    for (node, cpu) in cpus.iter().enumerate() {
        for index in 0..4 {
            passes.deploy(&single(&format!("app-{node}-{index}"), "web").cpu(cpu)).await;
        }
        passes.kubectl("cordon --selector=karpenter.sh/nodepool").await;
    }
    passes.kubectl("uncordon --selector=karpenter.sh/nodepool").await;
    let benchmark = Benchmark::watch(passes).await;
    benchmark.passes.restart(by_placeholder("web").with("surge.maxSurge", slots)).await;
    benchmark.passes.until_restarted("web").await;
    let figures = benchmark.figures("web").await;
    assert_eq!((figures.drains, figures.moves), (cpus.len(), cpus.len() * 4), "{figures}");
    benchmark
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn each_rolled_pod_moves_once_although_due_nodes_have_room() {
    replace_singles(&["1500m", "100m", "100m"], 1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn with_only_single_replicas_that_roll_the_canary_passes_and_the_other_slots_open() {
    assert_eq!(replace_singles(&["1200m"; 4], 3).await.history().await.in_flight_max("web"), 3);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn rollouts_and_the_drain_go_on_if_the_smaller_placeholder_is_rejected() {
    let passes = quick().await;
    passes.apply(&forbid("affinities", rule("CREATE", "", "pods"), "!object.spec.?affinity.?podAffinity.hasValue()")).await;
    launch_both(&passes).await;
    let chronicle = Chronicle::begin(&passes.plane);
    passes.restart(by_placeholder("web")).await;
    passes.until_totals(&[("web", json!({"success": 1}))]).await;
    passes.told_once("SurgeUnreserved", "kept by its owner").await;
    assert_eq!(chronicle.history().await.ready_min("api"), 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_replacement_that_no_longer_fits_after_the_rollouts_is_followed_by_one_more() {
    let passes = quick().await;
    launch_both(&passes).await;
    let benchmark = Benchmark::watch(passes).await;
    let passes = &benchmark.passes;
    passes.restart(by_placeholder("web")).await;
    passes.until("the rollout has begun", async || moved_at(passes, "api").await.is_some()).await;
    let apart = json!({"topologyKey": keys::HOSTNAME_LABEL, "labelSelector": {"matchLabels": {"app": "db"}}});
    let apart = json!({"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [apart]}});
    passes.deploy(&Workload::new("intruder", "web").without_budget().pod_spec("affinity", apart)).await;

    passes.until_totals(&[("web", json!({"success": 1}))]).await;
    passes.kubectl("rollout status statefulset db").await;
    let (history, figures) = (benchmark.history().await, benchmark.figures("web").await);
    assert_eq!((figures.launches, history.claims_max("web"), history.ready_min("api")), (2, 3, 1), "{figures}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_replica_that_arrives_on_the_replacement_during_the_rollouts_is_not_joined_by_the_other() {
    let passes = quick().await;
    passes.launch(&pool("web"), &single("api", "web").cpu("5")).await;
    passes.deploy(&Workload::new("pair", "web").cpu("500m").without_budget()).await;
    passes.restart(by_placeholder("web")).await;
    passes.until("the rollout has begun", async || moved_at(&passes, "api").await.is_some()).await;
    passes.kubectl("scale deployment pair --replicas=2").await;
    passes.kubectl("rollout status deployment pair").await;

    passes.until_totals(&[("web", json!({"success": 1}))]).await;
    passes.kubectl("rollout status deployment pair").await;
    let pods = passes.items("/api/v1/namespaces/default/pods?labelSelector=app=pair").await;
    let nodes = BTreeSet::from_iter(pods.iter().map(|pod| pod["spec"]["nodeName"].as_str().unwrap()));
    assert_eq!((pods.len(), nodes.len()), (2, 2), "{nodes:?}");
}

/// Runs passes until `api` has moved by its rollout, and no further one. Returns the replacement Node.
async fn until_rolled_out(passes: &Passes) -> String {
    let old = passes.only_claim("web").await;
    passes.until("the rollout has begun", async || moved_at(passes, "api").await.is_some()).await;
    passes.kubectl("rollout status deployment api").await;
    passes.node(&name(&passes.newcomer("web", &old).await.unwrap())).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_replacement_that_is_not_ready_after_the_rollouts_fails_the_attempt_without_a_drain() {
    let passes = quick().await;
    launch_both(&passes).await;
    passes.restart(by_placeholder("web").with("surge.readyTimeout", "60s")).await;
    let node = until_rolled_out(&passes).await;
    passes.kubectl(&format!("label node {node} {NEVER_READY_LABEL}=true")).await;
    patch_status(&passes, &node, json!({"conditions": [{"type": "Ready", "status": "False"}]})).await;

    passes.until("the attempt ends", async || passes.outcomes("web").await != json!({})).await;
    assert_eq!(passes.outcomes("web").await, json!({"failure": 1}));
    passes.told_once("RotationFailed", &format!("{node} is not Ready")).await;
}

/// The second pass after the gap comes a minute later. Without its protection, the replacement would be gone by then.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn after_missed_passes_consolidation_does_not_evict_a_pod_that_has_rolled() {
    let passes = quick().await;
    launch_both(&passes).await;
    // Karpenter first consolidates the node with the fewest Pods, which is then the replacement.
    passes.deploy(&Workload::new("small", "web").cpu("100m").replicas(3).without_budget()).await;
    let old = passes.only_claim("web").await;
    passes
        .install(&pool("web").spec("disruption", json!({"consolidationPolicy": "WhenEmptyOrUnderutilized", "consolidateAfter": "0s"})))
        .await;
    passes.restart(by_placeholder("web").with("surge.readyTimeout", "80s")).await;
    until_rolled_out(&passes).await;
    let gaps = Gaps::watch(&passes, &[single("api", "web")]).await;
    tokio::time::sleep(Duration::from_secs(82)).await;
    passes.good_pass().await;
    tokio::time::sleep(Duration::from_secs(60)).await;
    passes.until("it has an outcome", async || passes.claim(&old).await.is_none() || passes.outcomes("web").await != json!({})).await;
    assert_eq!((gaps.end(), passes.told("RotationFailed", "").await), (Vec::new(), Vec::new()));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn after_a_scale_up_has_preempted_the_smaller_placeholder_another_node_comes_before_the_drain() {
    let passes = quick().await;
    launch_both(&passes).await;
    let old = passes.only_claim("web").await;
    passes.restart(by_placeholder("web")).await;
    until_rolled_out(&passes).await;
    passes.deploy(&Workload::new("scaled", "web").cpu("4").without_budget()).await;
    assert_eq!(passes.placeholders().await, [""; 0]);

    let chronicle = Chronicle::begin(&passes.plane);
    passes.until_totals(&[("web", json!({"success": 1}))]).await;
    passes.kubectl("rollout status statefulset db").await;
    let db = passes.read("/api/v1/namespaces/default/pods/db-0").await;
    assert_eq!(db["spec"]["nodeName"], chronicle.history().await.surge_node("web", &old));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_quota_accepts_the_smaller_placeholder_of_a_node_whose_pods_all_roll() {
    let passes = quick().await;
    passes.kubectl(&format!("create quota cpu --namespace={NAMESPACE} --hard=requests.cpu=100")).await;
    passes.launch(&pool("web"), &single("api", "web")).await;
    passes.restart(by_placeholder("web")).await;
    until_rolled_out(&passes).await;
    assert_eq!((passes.placeholders().await.len(), passes.count("SurgeUnreserved").await), (1, 0));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn the_drain_follows_a_rollout_although_the_nodepool_has_a_taint_with_the_prefix_of_kubernetes() {
    const TAINT: &str = "node.kubernetes.io/lifecycle";
    let passes = quick().await;
    passes.install(&pool("web").node_spec("taints", json!([{"key": TAINT, "effect": "NoSchedule"}]))).await;
    deploy_stateful(&passes, &Workload::new("db", "web").cpu("5").without_budget().tolerates(TAINT)).await;
    passes.deploy(&single("api", "web").tolerates(TAINT)).await;
    passes.restart(by_placeholder("web").with("surge.readyTimeout", "60s")).await;
    passes.until("the attempt ends", async || passes.outcomes("web").await != json!({})).await;
    assert_eq!(passes.outcomes("web").await, json!({"success": 1}));
}
