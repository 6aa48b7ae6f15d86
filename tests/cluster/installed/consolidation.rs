//! Karpenter's consolidation in the minutes between rollouts and the drain. `make verify` runs it on the oldest version,
//! too.

use control_plane::{Pool, SLOW_START_ANNOTATION, Workload};
use futures::future::join_all;
use noderotation_core::api::keys;
use serde_json::{Value, json};

use super::{as_in_readme, deploy_stateful, kubelet::Kubelets, single, start, unmanaged_node};
use crate::{
    passes::Passes,
    policy::{With, by_placeholder},
    pools::{pool, slow_to_stop},
    surge::benchmark::Benchmark,
};

fn consolidating(name: &str, after: &str) -> Pool {
    pool(name).spec("disruption", json!({"consolidationPolicy": "WhenEmptyOrUnderutilized", "consolidateAfter": after}))
}

fn rolled(name: &str, pool: &str, cpu: &str) -> Workload {
    single(name, pool, cpu).pod_annotation(keys::MOVE, keys::BY_ROLLOUT)
}

/// Creates a due node with a StatefulSet and a slowly starting Deployment, and another node with the bystander. In a
/// NodePool named `…shy`, the StatefulSet has an anti-affinity to the bystander.
async fn fill(passes: &Passes, pool: &Pool, [stateful_cpu, rolled_cpu]: [&str; 2], bystander: Workload) {
    let name = pool.name();
    passes.install(pool).await;
    let affinity = if name.ends_with("shy") { apart_from(name) } else { json!({}) };
    deploy_stateful(passes, &single(&format!("{name}-db"), name, stateful_cpu).pod_spec("affinity", affinity)).await;
    passes.request(&passes.only_claim(name).await).await;
    passes.deploy(&rolled(&format!("{name}-api"), name, rolled_cpu).pod_annotation(SLOW_START_ANNOTATION, "65")).await;
    passes.deploy(&bystander).await;
    assert_eq!(passes.claims(name).await.len(), 2);
}

fn apart_from(app: &str) -> Value {
    let term = json!({"topologyKey": keys::HOSTNAME_LABEL, "labelSelector": {"matchLabels": {"app": app}}});
    json!({"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}})
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn no_bystander_is_consolidated_into_the_replacement_during_rollouts() {
    let passes = start().await;
    let cases = [
        (consolidating("at-once", "0s"), ["5", "1"], single("at-once", "at-once", "4")),
        (consolidating("minute", "1m"), ["5", "1"], single("minute", "minute", "4")),
        (consolidating("apart", "0s"), ["1", "5"], single("apart", "apart", "2500m").pod_spec("affinity", apart_from("apart-db"))),
        (consolidating("shy", "0s"), ["1", "1"], single("shy", "shy", "2500m")),
        (consolidating("slots", "0s"), ["5", "1"], single("slots", "slots", "4")),
        (consolidating("three-shy", "0s"), ["1", "1"], single("three-shy", "three-shy", "2500m")),
    ];
    join_all(cases.iter().map(|(pool, cpus, bystander)| fill(&passes, pool, *cpus, bystander.clone()))).await;
    let pools = cases.each_ref().map(|(pool, ..)| pool.name());
    let policy = |pool| match pool {
        "slots" => by_placeholder(pool).with("surge.maxSurge", 3),
        // The first placeholder repels nothing, so only its size keeps the bystander away until the rollouts.
        "shy" => by_placeholder(pool).with("surge.wholeNodeReservation", true),
        "three-shy" => by_placeholder(pool).with("surge.wholeNodeReservation", true).with("surge.maxSurge", 3),
        _ => by_placeholder(pool),
    };
    passes.apply(&pools.map(|pool| policy(pool).with("surge.readyTimeout", "4m"))).await;
    // A pass on a bystander's node would restart its `consolidateAfter`.
    passes.apply(&[unmanaged_node("tools")]).await;
    let benchmark = Benchmark::begin(passes).await;
    let passes = &benchmark.passes;
    let mut kubelets = Kubelets::install(passes, as_in_readme().path()).await;

    let mut results = Vec::new();
    for pool in pools {
        kubelets.until(12, "the rotation ends", async || passes.outcomes(pool).await != json!({})).await;
        let (figures, history) = (benchmark.figures(pool).await, benchmark.history().await);
        let ready = [history.ready_min(pool), history.ready_min(&format!("{pool}-api"))];
        let outcomes = passes.outcomes(pool).await;
        results.push(format!("{pool}: {outcomes}, ready {ready:?}, {} launched, {} waited", figures.launches, figures.waited_for_a_boot()));
    }
    assert_eq!(results, pools.map(|pool| format!(r#"{pool}: {{"success":1}}, ready [1, 1], 1 launched, 0 waited"#)));
    assert!(!json!(passes.items("/api/v1/nodes").await).to_string().contains(keys::DUE));
}

/// Replaces nodes that each run a StatefulSet and two Deployments. No Pod may wait for a node, or move twice.
async fn replace_all(passes: Passes, nodes: usize, slots: u32) -> Benchmark {
    passes.install(&consolidating("web", "0s")).await;
    for index in 0..nodes {
        deploy_stateful(&passes, &slow_to_stop(single(&format!("db-{index}"), "web", "3200m"))).await;
        for app in ["api", "cart"] {
            passes.deploy(&rolled(&format!("{app}-{index}"), "web", "2200m")).await;
        }
    }
    passes.restart(by_placeholder("web").with("surge.readyTimeout", "15m").with("surge.maxSurge", slots)).await;
    passes.skip_the_first_node("web").await;
    let benchmark = Benchmark::begin(passes).await;
    let passes = &benchmark.passes;
    let mut kubelets = Kubelets::install(passes, as_in_readme().path()).await;
    kubelets.until(20, "all nodes are replaced", async || passes.is_restarted("web").await).await;

    let (figures, history) = (benchmark.figures("web").await, benchmark.history().await);
    println!("rollouts with maxSurge {slots}: {figures}");
    assert_eq!((figures.launches, figures.moves, figures.waited_for_a_boot()), (nodes, figures.pods, 0), "{figures}");
    assert!(history.of("Deployment").all(|deployment| history.ready_min(deployment.name()) == 1));
    benchmark
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn parallel_rollouts_leave_each_drain_its_room() {
    let benchmark = replace_all(start().await, 3, 3).await;
    assert!(benchmark.history().await.in_flight_max("web") > 1);
}
