//! Twenty pools from seeds, each replaced twice: by passes, and by Karpenter alone after a new image.

use control_plane::Workload;
use futures::future::join_all;
use noderotation_core::api::keys::{CAPACITY_TYPE_LABEL, INSTANCE_TYPE_LABEL, ZONE_LABEL};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use serde_json::json;

use super::{
    Cloud,
    ec2::{SIZES, ZONES},
    fleet::{Fleet, Rotation, is_in},
};
use crate::{policy::by_placeholder, pools::pool};

const FAMILIES: [&[&str]; 7] = [
    &["t3", "t3a"],
    &["t4g", "c6g", "m6g"],
    &["c5", "c5a", "c6i"],
    &["m5", "m5a", "m6a", "m6i"],
    &["r5", "r6i", "m7i"],
    &["c7g", "r6g"],
    &["t3", "c5", "m5", "r5"],
];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn by_placeholder_no_pod_waits_no_node_is_left_over_and_no_pool_costs_more() {
    let all = twice(async |fleet, pods| fleet.rotate(by_placeholder(&fleet.name), pods, 1).await).await;
    let wrong: Vec<_> = all.iter().filter(|rotation| !rotation.is_smooth() || !rotation.is_no_dearer()).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// The figures to compare those of passes with.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn karpenter_alone_replaces_the_same_pools() {
    let all = twice(async |fleet, pods| fleet.watch(fleet.new_image(), pods, async || false).await).await;
    assert!(all.iter().all(|rotation| rotation.is_done), "{all:#?}");
}

async fn twice(replace: impl AsyncFn(&Fleet<'_>, &Workload) -> Rotation) -> Vec<Rotation> {
    let cloud = Cloud::start().await;
    let story = async {
        let pools = join_all((1..=20).map(|seed| invent(&cloud, seed))).await;
        let rotations = join_all(pools.iter().map(async |(fleet, pods)| [replace(fleet, pods).await, replace(fleet, pods).await]));
        rotations.await
    };
    let pairs = cloud.play(story).await;
    let nodes: [usize; 2] = [pairs.iter().map(|[first, _]| first.before.len()).sum(), pairs.iter().map(|[_, last]| last.after.len()).sum()];
    let price: [f64; 2] = [pairs.iter().map(|[first, _]| first.price[0]).sum(), pairs.iter().map(|[_, last]| last.price[1]).sum()];
    let all: Vec<Rotation> = pairs.into_iter().flatten().collect();
    let launches: usize = all.iter().map(|rotation| rotation.launches).sum();
    let waits = all.iter().filter(|rotation| rotation.wait > 0).count();
    let dearer = all.iter().filter(|rotation| !rotation.is_no_dearer()).count();
    println!(
        "nodes {nodes:?}, dollars an hour {price:.3?}, {launches} launches; Pods waited in {waits} rounds, and {dearer} raised the price"
    );
    all
}

async fn invent(cloud: &Cloud, seed: u64) -> (Fleet<'_>, Workload) {
    let rng = &mut StdRng::seed_from_u64(seed);
    let families = FAMILIES.choose(rng).unwrap();
    let sizes = &SIZES[rng.random_range(0..=3)..=rng.random_range(3..=5)];
    let types: Vec<String> = families.iter().flat_map(|family| sizes.iter().map(move |size| format!("{family}.{size}"))).collect();
    let capacity = *[&["on-demand"][..], &["spot"], &["spot", "on-demand"]].choose(rng).unwrap();
    let zones = &ZONES[..rng.random_range(1..=3)];
    let types: Vec<&str> = types.iter().map(String::as_str).collect();
    let requirements = json!([is_in(INSTANCE_TYPE_LABEL, &types), is_in(CAPACITY_TYPE_LABEL, capacity), is_in(ZONE_LABEL, zones)]);
    let fleet = cloud.fleet_of(pool(&format!("seed-{seed}")).node_spec("requirements", requirements).budget("1")).await;

    // Nodes fill up by Pod slots, by cpu, or by memory.
    let (count, cpu, mib) = *[(26, "20m", 32), (12, "50m", 64), (6, "590m", 256), (4, "100m", 1400), (9, "250m", 700)].choose(rng).unwrap();
    fleet.deploy(&fleet.pods(count, cpu, mib)).await;
    let is_nearly_empty = rng.random_bool(0.3);
    let pods = fleet.pods(if is_nearly_empty { 2 } else { count }, cpu, mib);
    fleet.deploy(&pods).await;
    (fleet, pods)
}
