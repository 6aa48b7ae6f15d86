//! Situations that only a real provider has. Each case returns its mistakes, so that one run shows all of them.

use std::time::Duration;

use control_plane::has_condition;
use futures::{FutureExt, future::join_all};
use noderotation_core::api::keys::{CAPACITY_TYPE_LABEL, INSTANCE_TYPE_LABEL, ZONE_LABEL};
use serde_json::json;
use tokio::time::sleep;

use super::{
    Cloud, daemonset,
    ec2::ZONES,
    fleet::{Fleet, Rotation, impatient, is_in, label},
    mib,
};
use crate::{
    delivery::{blocks, root},
    policy::{With, by_placeholder},
    pools::{name, pool},
};

const ON_DEMAND: &[&str] = &["on-demand"];
const BOTH: &[&str] = &["spot", "on-demand"];
/// The provider remembers a shortage for 3 minutes.
const FORGETS: Duration = Duration::from_secs(200);
/// It plans with the memory of a node within 5 minutes.
const LEARNS: Duration = Duration::from_secs(320);

type Mistakes = Vec<String>;

#[derive(Clone, Copy, PartialEq)]
enum Image {
    Same,
    New,
}

#[derive(Clone, Copy, PartialEq)]
enum Load {
    WholeNode,
    Full,
    Crowded,
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn each_node_gets_one_replacement_of_the_right_kind() {
    let cloud = &Cloud::start().await;
    let cases = [
        small_pods(cloud, "control", &["m7i.large", "m7i.xlarge"], 2).boxed_local(),
        small_pods(cloud, "small-pods-9", &["t3.micro", "t3.small", "t3.medium"], 9).boxed_local(),
        small_pods(cloud, "small-pods-12", &["c6g.medium", "c6g.large", "c6g.xlarge"], 12).boxed_local(),
        small_pods(cloud, "small-pods-24", &["c6g.medium", "c6g.large", "c6g.xlarge"], 24).boxed_local(),
        memory(cloud, "less-memory-new-image", 100, Load::WholeNode, Image::New).boxed_local(),
        memory(cloud, "less-memory-same-image", 100, Load::WholeNode, Image::Same).boxed_local(),
        memory(cloud, "more-memory-whole", 45, Load::WholeNode, Image::New).boxed_local(),
        memory(cloud, "more-memory-full", 45, Load::Full, Image::New).boxed_local(),
        memory(cloud, "more-memory-crowded", 45, Load::Crowded, Image::New).boxed_local(),
        too_small(cloud).boxed_local(),
        short_zone(cloud).boxed_local(),
        short_zone_with_spread(cloud).boxed_local(),
        short_spot(cloud).boxed_local(),
        spot_is_back(cloud).boxed_local(),
        reservation(cloud).boxed_local(),
        at_its_limit(cloud).boxed_local(),
    ];
    let mut mistakes = cloud.play(join_all(cases)).await.concat();
    // No Event is about a node that starts, or about other pools.
    for told in cloud.passes.told("SurgeUnschedulable", "").await {
        let is_short = ["surge-short-zone", "surge-short-spot", "surge-at-limit"].iter().any(|pool| told.contains(pool));
        mistakes.extend((!is_short || told.contains("incompatible")).then_some(told));
    }
    assert!(mistakes.is_empty(), "{mistakes:#?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn six_nodes_are_replaced_three_at_a_time_and_no_pod_waits() {
    let cloud = &Cloud::start().await;
    let story = async {
        let fleet = cloud.fleet("several", &["m6a.large"], ON_DEMAND).await;
        let workload = fleet.pods(18, "500m", 512);
        fleet.deploy(&workload).await;
        fleet.rotate(by_placeholder("several").with("surge.maxSurge", 3), &workload, 1).await
    };
    let rotation = cloud.play(story).await;
    assert!(rotation.is_smooth() && rotation.before.len() == 6, "{rotation}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_full_node_with_a_pending_daemonset_pod_is_replaced() {
    let cloud = &Cloud::start().await;
    let story = async {
        // With the two DaemonSets, these take all 8 Pod slots of the smallest type.
        let fleet = cloud.fleet("full", &["c6g.medium", "c6g.large", "c6g.xlarge"], ON_DEMAND).await;
        let workload = fleet.pods(6, "20m", 16);
        fleet.deploy(&workload).await;
        let mut agent = daemonset("agent", json!({"cpu": "10m"}));
        // With a priority, its Pod would preempt another.
        agent["spec"]["template"]["spec"]["priorityClassName"].take();
        cloud.passes.apply(&[agent]).await;
        let unscheduled = "/api/v1/namespaces/kube-system/pods?fieldSelector=spec.nodeName=";
        assert!(fleet.until(async || cloud.passes.items(unscheduled).await.len() == 1).await);
        fleet.rotate(by_placeholder("full"), &workload, 1).await
    };
    let rotation = cloud.play(story).await;
    // One Pod may wait for a boot, because the DaemonSet takes its slot.
    assert!(rotation.is_done && rotation.waiting_pods <= 1, "{rotation}");
    assert!(matches!(&rotation.before[..], [old] if old.starts_with("c6g.medium")), "{rotation}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn a_pod_that_selects_the_gpu_label_of_the_provider_moves_after_a_new_ami() {
    let cloud = &Cloud::start().await;
    let story = async {
        let fleet = cloud.fleet("gpu", &["g4dn.xlarge"], ON_DEMAND).await;
        let workload =
            fleet.pods(1, "1", 512).pod_spec("nodeSelector", json!({"karpenter.sh/nodepool": "gpu", "nvidia.com/gpu.present": "true"}));
        fleet.deploy(&workload).await;
        fleet.new_image().await;
        assert!(fleet.until(async || fleet.claims().await.iter().all(|claim| has_condition(claim, "Drifted"))).await);
        let policy = [by_placeholder("gpu").with("replaceDrifted", true)];
        fleet.watch(cloud.passes.apply(&policy), &workload, async || cloud.passes.count("PodFitsNoNewNode").await > 0).await
    };
    let rotation = cloud.play(story).await;
    assert!(rotation.is_smooth(), "{rotation}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make verify"]
async fn the_node_of_a_fallback_is_replaced_although_the_spot_launch_fails() {
    let cloud = &Cloud::start().await;
    let story = async {
        let fleet = cloud.fleet("fallback", &["c5.large"], ON_DEMAND).await;
        let workload = fleet.pods(2, "500m", 256).pod_spec("nodeSelector", json!({}));
        fleet.deploy(&workload).await;
        shortage(&fleet, "c5", &ZONES, "spot");
        let class = json!({"group": "karpenter.k8s.aws", "kind": "EC2NodeClass", "name": "fallback"});
        let requirements = json!([is_in(INSTANCE_TYPE_LABEL, &["c5.large"]), is_in(CAPACITY_TYPE_LABEL, &["spot"])]);
        let spot = pool("spot").label("rotate", "fallback").spec("weight", json!(50)).node_spec("nodeClassRef", class);
        cloud.passes.apply(&[spot.node_spec("requirements", requirements).objects().remove(1)]).await;
        cloud.passes.kubectl("wait nodepool spot --for=condition=Ready --timeout=2m").await;
        let policy = by_placeholder("fallback").with("surge.matchNodeRequirements.required", json!(["kubernetes.io/arch"]));
        fleet.rotate(policy, &workload, 1).await
    };
    let rotation = cloud.play(story).await;
    assert!(rotation.is_smooth() && rotation.after[0].contains("on-demand"), "{rotation}");
    let failures = cloud.passes.items("/api/v1/events?fieldSelector=reason=InsufficientCapacityError").await;
    assert!(failures.iter().any(|event| event["involvedObject"]["name"].as_str().unwrap().starts_with("spot-")), "{failures:?}");
}

fn unless(is_right: bool, rotation: &Rotation) -> Mistakes {
    Vec::from_iter((!is_right).then(|| rotation.to_string()))
}

/// Whether the pool went smoothly to one node, whose type, zone or capacity type is this.
fn to_one(rotation: &Rotation, word: &str) -> Mistakes {
    unless(rotation.is_smooth() && rotation.after[0].contains(word), rotation)
}

fn shortage(fleet: &Fleet<'_>, family: &str, zones: &[&str], capacity: &str) {
    fleet.cloud.ec2().short.extend(zones.iter().map(|zone| [family, zone, capacity].map(String::from)));
}

async fn end_shortage(fleet: &Fleet<'_>, family: &str) {
    fleet.cloud.ec2().short.retain(|[short, ..]| short != family);
    sleep(FORGETS).await;
}

async fn small_pods(cloud: &Cloud, pool: &str, types: &[&str], count: u32) -> Mistakes {
    let fleet = cloud.fleet(pool, types, ON_DEMAND).await;
    let pods = fleet.pods(count, "20m", 16);
    fleet.deploy(&pods).await;
    let rotation = fleet.rotate(by_placeholder(pool), &pods, 1).await;
    unless(rotation.is_smooth() && rotation.is_no_dearer(), &rotation)
}

/// Machines have less or more memory than the provider expects.
async fn memory(cloud: &Cloud, pool: &str, lost: i64, load: Load, image: Image) -> Mistakes {
    cloud.lost.borrow_mut().insert(pool.into(), lost);
    let fleet = cloud.fleet(pool, &["m5.large", "m5.xlarge"], ON_DEMAND).await;
    let mut pods = if load == Load::Crowded { fleet.pods(24, "20m", 16) } else { fleet.pods(2, "500m", 256) };
    fleet.deploy(&pods).await;
    sleep(LEARNS).await;
    if lost < 75 {
        // The next NodeClaim has the memory that the provider has learnt.
        let first = name(&fleet.claims().await[0]);
        cloud.passes.delete_claim(&first).await;
        fleet.deploy(&pods).await;
    }
    if load == Load::Full {
        let room = mib(&fleet.claims().await[0]["status"]["allocatable"]) - 64;
        cloud.passes.kubectl(&format!("delete deployment {pool} --cascade=foreground")).await;
        pods = fleet.pods(2, "500m", room / 2);
        fleet.deploy(&pods).await;
    }
    if image == Image::New {
        fleet.new_image().await;
        fleet.until(async || has_condition(&fleet.claims().await[0], "Drifted")).await;
    }
    let policy = by_placeholder(pool).with("surge.wholeNodeReservation", load == Load::WholeNode);
    to_one(&fleet.rotate(policy, &pods, 1).await, "m5.large")
}

/// The Pods fit a smaller type by the provider's estimate, but not its machines. Alone, it would launch one after the other.
async fn too_small(cloud: &Cloud) -> Mistakes {
    cloud.lost.borrow_mut().insert("too-small".into(), 100);
    let fleet = cloud.fleet("too-small", &["m6i.large", "m6i.xlarge"], ON_DEMAND).await;
    fleet.deploy(&fleet.pods(3, "100m", 3390)).await;
    let pods = fleet.pods(2, "100m", 3390);
    fleet.deploy(&pods).await;
    let rotation = fleet.rotate(by_placeholder("too-small"), &pods, 1).await;
    // Karpenter may launch a second small node before the placeholder has grown, and a surplus node stays.
    let small = rotation.after.iter().filter(|node| node.starts_with("m6i.large")).count();
    unless(rotation.is_done && rotation.wait == 0 && small <= 1 && rotation.after.len() == small + 1, &rotation)
}

async fn short_zone(cloud: &Cloud) -> Mistakes {
    let fleet = cloud.fleet("short-zone", &["r5.large", "r5.xlarge"], ON_DEMAND).await;
    let pods = fleet.pods(2, "500m", 256);
    fleet.deploy(&pods).await;
    shortage(&fleet, "r5", &[label(&fleet.claims().await[0], ZONE_LABEL)], "on-demand");
    let rotation = fleet.rotate(impatient("short-zone"), &pods, 3).await;
    let is_told = cloud.passes.told("RequirementRelaxed", "NodeClaim short-zone-").await.iter().any(|told| told.contains(ZONE_LABEL));
    unless(rotation.is_smooth() && rotation.is_no_dearer() && is_told, &rotation)
}

async fn short_zone_with_spread(cloud: &Cloud) -> Mistakes {
    let fleet = cloud.fleet("short-zone-spread", &["r6i.large"], ON_DEMAND).await;
    let selector = json!({"matchLabels": {"app": fleet.name}});
    let spread = json!([{"maxSkew": 1, "topologyKey": ZONE_LABEL, "whenUnsatisfiable": "DoNotSchedule", "labelSelector": selector}]);
    let pods = fleet.pods(1, "500m", 256).pod_spec("topologySpreadConstraints", spread);
    fleet.deploy(&pods).await;
    shortage(&fleet, "r6i", &[label(&fleet.claims().await[0], ZONE_LABEL)], "on-demand");
    let rotation = fleet.rotate(impatient("short-zone-spread"), &pods, 2).await;
    unless(!rotation.is_done && rotation.launches == 0, &rotation)
}

/// A shortage of Spot capacity, and the return to Spot afterwards.
async fn short_spot(cloud: &Cloud) -> Mistakes {
    let fleet = cloud.fleet("short-spot", &["c5.large", "c5.xlarge"], BOTH).await;
    let pods = fleet.pods(2, "500m", 256);
    fleet.deploy(&pods).await;
    shortage(&fleet, "c5", &ZONES, "spot");
    let out = fleet.rotate(impatient("short-spot"), &pods, 3).await;
    if !out.is_done {
        return unless(false, &out);
    }
    end_shortage(&fleet, "c5").await;
    [to_one(&out, "on-demand"), to_one(&fleet.rotate(by_placeholder("short-spot"), &pods, 1).await, "spot")].concat()
}

/// Spot capacity is available again. Tests the return with the default, and then with the labels of README's policy.
async fn spot_is_back(cloud: &Cloud) -> Mistakes {
    let fleet = cloud.fleet("spot-again", &["c6i.large", "c6i.xlarge"], BOTH).await;
    shortage(&fleet, "c6i", &ZONES, "spot");
    let pods = fleet.pods(2, "500m", 256);
    fleet.deploy(&pods).await;
    end_shortage(&fleet, "c6i").await;
    let kept = fleet.rotate(by_placeholder("spot-again"), &pods, 1).await;
    let is_told = cloud.passes.told_about("spot-again").await.contains(&"DearerCapacityKept".into());
    let readme: serde_json::Value = serde_yaml_ng::from_str(&blocks(&root().join("README.md"), "yaml")[0]).unwrap();
    let policy = by_placeholder("spot-again").with("surge.matchNodeRequirements", readme["spec"]["surge"]["matchNodeRequirements"].clone());
    [to_one(&kept, "on-demand"), unless(is_told, &kept), to_one(&fleet.rotate(policy, &pods, 1).await, "spot")].concat()
}

/// Karpenter lists the reasons of all pools.
async fn at_its_limit(cloud: &Cloud) -> Mistakes {
    let fleet = cloud.fleet("at-limit", &["m7i.large"], ON_DEMAND).await;
    let pods = fleet.pods(1, "500m", 256);
    fleet.deploy(&pods).await;
    cloud.passes.kubectl(r#"patch nodepool at-limit --type=merge -p {"spec":{"limits":{"cpu":3}}}"#).await;
    fleet.rotate(impatient("at-limit"), &pods, 1).await;
    let told = cloud.passes.told("SurgeUnschedulable", "surge-at-limit").await.concat();
    println!("{told}");
    Vec::from_iter((!told.contains("exceed limits")).then_some(told))
}

/// A spot node goes into a free reservation. The next rotation finds that full, and returns to spot.
async fn reservation(cloud: &Cloud) -> Mistakes {
    let fleet = cloud.fleet("reservation", &["m6a.large"], &["reserved", "spot", "on-demand"]).await;
    let pods = fleet.pods(2, "500m", 256);
    fleet.deploy(&pods).await;
    let place = ["m6a.large", label(&fleet.claims().await[0], ZONE_LABEL)].map(String::from);
    cloud.ec2().reservations.insert("cr-1".into(), place);
    cloud
        .passes
        .kubectl(r#"patch ec2nodeclass reservation --type=merge -p {"spec":{"capacityReservationSelectorTerms":[{"id":"cr-1"}]}}"#)
        .await;
    let path = "/apis/karpenter.k8s.aws/v1/ec2nodeclasses/reservation";
    fleet.until(async || cloud.passes.read(path).await["status"]["capacityReservations"].is_array()).await;
    let free = fleet.rotate(by_placeholder("reservation"), &pods, 1).await;
    let full = fleet.rotate(by_placeholder("reservation"), &pods, 1).await;
    [to_one(&free, "reserved"), to_one(&full, "spot")].concat()
}
