//! Several rotations by placeholder at a time, on real Karpenter. `make verify` runs it on the oldest version, too.

pub mod benchmark;

use control_plane::Workload;
use futures::future::join_all;
use noderotation_core::api::keys::ZONE_LABEL;
use serde_json::{Value, json};

use self::benchmark::{Benchmark, Figures, NODES, ZONES, fill_evenly, fill_unevenly, slots, start, zoned};
use crate::{passes::annotation, policy::With, pools::is_deleting};

fn is_rotating(claim: &Value) -> bool {
    annotation(claim, "state").is_some()
}

#[track_caller]
fn assert_smooth(name: &str, figures: &Figures) {
    println!("{name}: {figures}");
    assert!(figures.drains == NODES as usize && figures.launches <= 21, "{name}: {figures}");
    assert_eq!((figures.moves, figures.waited_for_a_boot()), (figures.pods, 0), "{name}: {figures}");
}

/// A pool with one slot, and one that Karpenter replaces for drift, go beside it for as long.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn eighteen_nodes_are_replaced_six_at_a_time_and_no_pod_moves_twice_or_waits_for_a_node() {
    let passes = start().await;
    let [several, one, drift] = [zoned("several"), zoned("one"), zoned("drift").budget("6")];
    tokio::join!(fill_evenly(&passes, &several, NODES), fill_evenly(&passes, &one, 9), fill_evenly(&passes, &drift, NODES));
    let benchmark = Benchmark::begin(passes).await;
    let passes = &benchmark.passes;
    let drift = drift.expire_after("700h");
    tokio::join!(passes.restart(slots("several", 6)), passes.restart(slots("one", 1)), passes.install(&drift));
    benchmark.until_restarted(&["several"]).await;

    println!("maxSurge 1: {}\nKarpenter's drift: {}", benchmark.figures("one").await, benchmark.figures("drift").await);
    assert_smooth("maxSurge 6", &benchmark.figures("several").await);
    assert_eq!(passes.outcomes("several").await, json!({"success": NODES}));
    assert!((4..=6).contains(&benchmark.history().await.most_claims("several", is_rotating)));
    passes.assert_rights_sufficed();
}

/// It asserts while the control plane is still there, so that a failure keeps its logs.
async fn assert_uneven_is_smooth(name: &str, pools: &[&str], max_surge: u32) {
    let passes = start().await;
    fill_unevenly(&passes, &Vec::from_iter(pools.iter().map(|name| zoned(name)))).await;
    let benchmark = Benchmark::begin(passes).await;
    join_all(pools.iter().map(|name| benchmark.passes.restart(slots(name, max_surge)))).await;
    benchmark.until_restarted(pools).await;
    assert_smooth(name, &benchmark.figures("").await);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn small_pods_leave_a_large_one_its_room_in_one_pool() {
    assert_uneven_is_smooth("uneven, one pool", &["web"], 6).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn small_pods_leave_a_large_one_its_room_in_six_pools() {
    assert_uneven_is_smooth("uneven, six pools", &["a", "b", "c", "d", "e", "f"], 1).await;
}

/// No rule serves these two, so their price is only printed.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn pools_with_pods_of_middle_sizes_or_with_eager_consolidation_are_replaced() {
    let passes = start().await;
    let eager = zoned("eager").spec("disruption", json!({"consolidationPolicy": "WhenEmptyOrUnderutilized", "consolidateAfter": "0s"}));
    fill_evenly(&passes, &eager, NODES).await;
    let workloads = [("middle", "3500m", 18), ("small", "850m", 81)];
    let workloads = workloads.map(|(name, cpu, pods)| Workload::new(name, "middle").cpu(cpu).replicas(pods).without_budget());
    passes.apply(&Vec::from_iter(workloads.iter().flat_map(Workload::objects))).await;
    passes.install(&zoned("middle")).await;
    passes.kubectl("rollout status deployments").await;
    let benchmark = Benchmark::begin(passes).await;
    let pools = ["middle", "eager"];
    join_all(pools.map(|name| benchmark.passes.restart(slots(name, 6)))).await;
    benchmark.until_restarted(&pools).await;
    for name in pools {
        println!("{name}: {}", benchmark.figures(name).await);
        assert_eq!(benchmark.passes.totals(name).await["failure"], 0, "{name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn the_limit_on_nodes_holds_and_a_shortage_in_one_zone_lets_the_other_go_on() {
    let passes = start().await;
    let limited = zoned("limited");
    fill_evenly(&passes, &limited, 8).await;
    passes.install(&limited.limits(json!({"nodes": 10}))).await;
    passes.install(&zoned("short")).await;
    for zone in ZONES {
        let selector = json!({"karpenter.sh/nodepool": "short", ZONE_LABEL: zone});
        let workload = Workload::new(zone, "short").cpu("1350m").replicas(25).max_unavailable(25).pod_spec("nodeSelector", selector);
        passes.deploy(&workload).await;
        passes.plane.wait_for_pods(&workload).await.unwrap();
    }
    passes.apply(&benchmark::shortage("short", ZONES[1])).await;
    let benchmark = Benchmark::begin(passes).await;
    let passes = &benchmark.passes;
    tokio::join!(passes.restart(slots("limited", 6)), passes.restart(slots("short", 6).with("surge.readyTimeout", "100s")));
    benchmark.until_restarted(&["limited"]).await;
    benchmark.until("the first zone is through", async || passes.totals("short").await["success"] == 5).await;

    println!(
        "limited: {}\nshort: {}, {}",
        benchmark.figures("limited").await,
        benchmark.figures("short").await,
        passes.outcomes("short").await
    );
    let history = benchmark.history().await;
    assert_eq!(history.most_claims("limited", is_rotating), 2);
    // A drained Pod can take the node of the other placeholder. Karpenter then launches one more, because it doesn't
    // count the draining node.
    assert_eq!(history.most_claims("limited", |claim| !is_deleting(claim)), 10);
    assert!(history.claims_max("limited") <= 11, "{} NodeClaims at once", history.claims_max("limited"));
    assert_eq!(passes.outcomes("limited").await, json!({"success": 8}));
    assert_eq!(benchmark.figures("short").await.waited_for_a_boot(), 0);
}
