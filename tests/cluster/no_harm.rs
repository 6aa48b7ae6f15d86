//! Shared GPUs, a pass from a laptop and spread replicas are no worse off than with Karpenter alone. `make verify` runs it
//! on old versions, too.

use std::time::Duration;

use control_plane::{Options, Pool, Workload};
use noderotation_core::api::keys;
use serde_json::json;

use crate::{
    chronicle::Chronicle,
    mixed::of_two_sizes,
    passes::Passes,
    placement::{GPU, options},
    policy::{With, by_placeholder},
    pools::{large, name, pool},
    rollouts,
    surge::benchmark::{Benchmark, slow_nodes},
};

/// Changes the template of a NodePool that has no policy, and waits until Karpenter has replaced its nodes.
async fn let_karpenter_replace(passes: &Passes, pool: &str, mut meanwhile: impl AsyncFnMut()) {
    let new_ami = json!({"spec": {"template": {"metadata": {"labels": {"ami": "new"}}}}});
    passes.kubectl(&format!("patch nodepool {pool} --type=merge --patch={new_ami}")).await;
    let is_replaced = async || {
        meanwhile().await;
        passes.claims(pool).await.iter().all(|claim| claim["metadata"]["labels"]["ami"] == "new")
    };
    passes.until("Karpenter has replaced the nodes", is_replaced).await;
}

/// Offers each GPU as two, as a device plugin with time slicing does. NodeClaims keep the physical number.
async fn slice_gpus(passes: &Passes) {
    let sliced = json!({"status": {"capacity": {GPU: "4"}, "allocatable": {GPU: "4"}}});
    for node in passes.items("/api/v1/nodes").await.iter().filter(|node| node["status"]["allocatable"][GPU] == "2") {
        if node["metadata"]["labels"]["karpenter.sh/initialized"] == "true" {
            passes.kubectl(&format!("patch node {} --subresource=status --type=merge --patch={sliced}", name(node))).await;
        }
    }
}

/// Launches a node with two single replicas, and then one with four. Each needs a slice of a GPU.
async fn launch_shared_gpus(passes: &Passes, pool: &Pool) {
    passes.install(pool).await;
    let single = |index| Workload::new(&format!("{}-{index}", pool.name()), pool.name()).cpu("100m").device(GPU, 1).without_budget();
    for batch in [0..1, 1..4, 4..5, 5..8] {
        passes.apply(&Vec::from_iter(batch.flat_map(|index| single(index).objects()))).await;
        passes.kubectl("rollout status deployments").await;
        passes.plane.wait_for_claims(pool.name(), passes.claims(pool.name()).await.len(), "Initialized").await.unwrap();
        slice_gpus(passes).await;
        // The scheduler must know the slices before the next Pods, and the nodes must differ in age.
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
    passes.kubectl(&format!("delete deployments {0}-0 {0}-1 --cascade=foreground", pool.name())).await;
    assert_eq!(passes.claims(pool.name()).await.len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn no_pod_with_a_shared_gpu_waits_for_a_node() {
    let folder = tempfile::tempdir().unwrap();
    let passes = Passes::start(Options { pod_ready_delay: Duration::ZERO, ..options(folder.path()) }).await;
    for name in ["ours", "alone"] {
        launch_shared_gpus(&passes, &pool(name).budget("1")).await;
    }
    slow_nodes(&passes, 35).await;
    let benchmark = Benchmark::watch(passes).await;
    let passes = &benchmark.passes;
    passes.restart(by_placeholder("ours")).await;
    let_karpenter_replace(passes, "alone", async || slice_gpus(passes).await).await;
    let is_restarted = async || {
        slice_gpus(passes).await;
        passes.is_restarted("ours").await
    };
    passes.until("all nodes are replaced", is_restarted).await;
    passes.kubectl("rollout status deployments").await;
    let (ours, alone) = (benchmark.figures("ours").await, benchmark.figures("alone").await);
    println!("noderotation: {ours}\nKarpenter alone: {alone}");
    for side in [&ours, &alone] {
        assert_eq!((side.drains, side.pods), (2, 6), "{side}");
        assert!(side.moves >= side.pods, "{side}");
    }
    assert_eq!((ours.waited_for_a_boot(), alone.waited_for_a_boot()), (0, 0));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_pass_without_flags_rolls_out_as_the_cronjob_does_or_holds_the_node() {
    let passes = rollouts::start(Options::default()).await;
    passes.kubectl(&format!("label namespace default {}={}", keys::MOVE, keys::BY_ROLLOUT)).await;
    passes.install(&pool("web")).await;
    passes.launch_singles("web", 1).await;
    passes.says("run --scheduled --rollouts").await;
    let chronicle = Chronicle::begin(&passes.plane);
    passes.restart(by_placeholder("web")).await;

    let binding = passes.kubectl("get clusterrolebinding noderotation-rollouts --output=json").await;
    passes.kubectl("delete clusterrolebinding noderotation-rollouts").await;
    let held = passes.says("run").await;
    assert!(held.contains("run this pass with their permissions") && passes.anchor("web").await.is_none(), "{held}");
    let mut binding: serde_json::Value = serde_json::from_str(&binding).unwrap();
    binding["metadata"] = json!({"name": "noderotation-rollouts"});
    passes.apply(&[binding]).await;

    let is_restarted = async || {
        passes.says("run").await;
        passes.is_restarted("web").await
    };
    passes.wait_for("the node is replaced", is_restarted).await;
    assert_eq!((passes.count("RolloutStarted").await, chronicle.history().await.ready_min("web-0")), (1, 1));
}

/// Puts one Pod of a Deployment without a PDB on each of two nodes that have room. The scheduler would rather put them
/// together.
async fn launch_pair(passes: &Passes, pool: &Pool) {
    let name = pool.name();
    passes.launch(pool, &Workload::new(&format!("{name}-filler"), name).cpu("5").replicas(2).without_budget()).await;
    let term = json!({"topologyKey": keys::HOSTNAME_LABEL, "labelSelector": {"matchLabels": {"app": name}}});
    let together = json!({"podAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 100, "podAffinityTerm": term}]}});
    let pair = Workload::new(name, name).cpu("2").replicas(2).without_budget().pod_spec("affinity", together);
    passes.deploy(&pair).await;
    passes.plane.wait_for_pods(&pair).await.unwrap();
    passes.kubectl(&format!("delete deployment {name}-filler --cascade=foreground")).await;
    assert_eq!(passes.plane.pods_by_node(&pair).await.unwrap().len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn with_one_slot_a_moved_pod_does_not_join_its_replica_on_the_next_due_node() {
    let passes = Passes::start(Options { pod_ready_delay: Duration::from_secs(3), ..Options::default() }).await;
    for name in ["ours", "alone"] {
        launch_pair(&passes, &pool(name).budget("1")).await;
    }
    let chronicle = Chronicle::begin(&passes.plane);
    passes.restart(by_placeholder("ours")).await;
    let_karpenter_replace(&passes, "alone", async || ()).await;
    passes.until_restarted("ours").await;
    let history = chronicle.history().await;
    assert_eq!(history.ready_min("ours"), 1);
    assert_eq!(history.ready_min("alone"), 0, "without the taint, the Pods must meet on one node, or this test shows nothing");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_deploy_during_the_cooldown_is_spread_as_without_noderotation() {
    let passes = Passes::quick().await;
    passes.launch(&pool("web"), &large("web", 3).without_budget()).await;
    passes.restart(by_placeholder("web").with("surge.cooldownAfter", "10m")).await;
    passes.until("the first node is replaced", async || passes.totals("web").await["success"] == 1).await;
    passes.good_pass().await;

    let own = |app: &str| json!({"topologyKey": keys::HOSTNAME_LABEL, "labelSelector": {"matchLabels": {"app": app}}});
    let mut spread = own("spread");
    (spread["maxSkew"], spread["whenUnsatisfiable"]) = (json!(1), json!("ScheduleAnyway"));
    let apart =
        json!({"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 100, "podAffinityTerm": own("apart")}]}});
    for (app, field, value) in [("spread", "topologySpreadConstraints", json!([spread])), ("apart", "affinity", apart)] {
        let workload = Workload::new(app, "web").cpu("100m").replicas(3).without_budget().pod_spec(field, value);
        passes.deploy(&workload).await;
        assert_eq!(passes.plane.pods_by_node(&workload).await.unwrap().len(), 3, "{app}");
    }
}

/// The PDB keeps the second Pod on the old node for some seconds, so Karpenter looks for room for it. A due node is only
/// accepted as the replacement if it is larger.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn no_node_is_launched_if_the_replacement_is_an_empty_due_node() {
    let passes = Passes::start(Options { pod_ready_delay: Duration::from_secs(5), ..Options::default() }).await;
    passes.install(&of_two_sizes()).await;
    let web = Workload::new("web", "web").cpu("1500m").replicas(2).max_unavailable(1);
    for workload in [web, Workload::new("filler", "web").cpu("5").without_budget()] {
        passes.deploy(&workload).await;
        passes.plane.wait_for_pods(&workload).await.unwrap();
    }
    passes.kubectl("delete deployment filler --cascade=foreground").await;
    assert_eq!(passes.claims("web").await.len(), 2);

    let chronicle = Chronicle::begin(&passes.plane);
    passes.restart(by_placeholder("web")).await;
    passes.until("the first node is replaced", async || passes.totals("web").await["success"] == 1).await;
    assert_eq!(chronicle.history().await.claims_max("web"), 2);
}

/// Puts one small single replica on each of two nodes, and then turns consolidation on.
async fn launch_underutilized(passes: &Passes, pool: &Pool, has_pdbs: bool) {
    let name = pool.name();
    passes.launch(pool, &Workload::new(&format!("{name}-filler"), name).cpu("5").replicas(2).without_budget()).await;
    for app in [0, 1].map(|index| format!("{name}-{index}")) {
        let single = Workload::new(&app, name).cpu("2").without_budget();
        passes.deploy(&single).await;
        passes.plane.wait_for_pods(&single).await.unwrap();
        if has_pdbs {
            passes.kubectl(&format!("create pdb {app} --selector=app={app} --min-available=1")).await;
        }
    }
    passes.kubectl(&format!("delete deployment {name}-filler --cascade=foreground")).await;
    let disruption = json!({"spec": {"disruption": {"consolidationPolicy": "WhenEmptyOrUnderutilized", "consolidateAfter": "0s"}}});
    passes.kubectl(&format!("patch nodepool {name} --type=merge --patch={disruption}")).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_pdb_keeps_consolidation_from_a_single_replica_and_a_rollout_still_moves_it() {
    let passes = rollouts::start(Options::default()).await;
    passes.kubectl(&format!("label namespace default {}={}", keys::MOVE, keys::BY_ROLLOUT)).await;
    launch_underutilized(&passes, &pool("guarded").budget("1"), true).await;
    let chronicle = Chronicle::begin(&passes.plane);
    launch_underutilized(&passes, &pool("plain").budget("1"), false).await;
    passes.wait_for("the nodes without PDBs are consolidated", async || passes.claims("plain").await.len() == 1).await;
    assert_eq!(passes.claims("guarded").await.len(), 2);

    passes.restart(by_placeholder("guarded")).await;
    passes.until_restarted("guarded").await;
    let history = chronicle.history().await;
    assert_eq!(["guarded-0", "guarded-1"].map(|app| history.ready_min(app)), [1, 1]);
}
