//! Drains of two NodePools whose Pods differ in size. Each node has 4 cpu.

use super::{weights::selecting, *};
use crate::rotation::surge::pod::placeholder_name;

const LARGE: &str = "3";
const SMALL: &str = "1";

/// The NodeClaims `a` of `web` and `api` of `api` each have a Pod with this request, and a replacement that is Ready.
fn both_ready(of_web: &str, of_api: &str) -> Fleet {
    let in_api = |object: Object| object.label(keys::NODEPOOL_LABEL, "api");
    let fleet = surged(mins(5))
        .other_pool("api", days(6))
        .change(Kind::NodePool, "api", |pool| pool.note(keys::ACTIVE_ROTATION, "api"))
        .change(Kind::NodeClaim, "api", |claim| claim.state("pending").note(keys::STARTED_AT, ago(mins(5))))
        .change(Kind::Node, "node-api", |node| node.held("api"))
        .placeholder("api", |pod| in_api(pod).on("node-new").phase("Running"))
        .host("new", in_api)
        .change(Kind::Node, "node-new", in_api)
        .change(Kind::Pod, "app-a", |pod| pod.requesting(json!({"cpu": of_web})))
        .change(Kind::Pod, "app-api", |pod| pod.requesting(json!({"cpu": of_api})));
    running_for(running_for(fleet, "a", secs(30)), "api", secs(30))
}

fn running_for(fleet: Fleet, claim: &str, since: TimeDelta) -> Fleet {
    fleet.change(Kind::Pod, &placeholder_name(claim), |pod| pod.status("startTime", json!(ago(since))))
}

/// Adds a small Pod beside the large one on each node.
fn mixed() -> Fleet {
    let small = |pod: Object| pod.requesting(json!({"cpu": SMALL}));
    both_ready(LARGE, LARGE).pod("beside-a", "node-a", small).pod("beside-api", "node-api", small)
}

/// The NodePools that begin a drain in this pass.
fn draining(fleet: &Fleet) -> String {
    let steps = decided(fleet, &config()).steps.into_iter();
    Vec::from_iter(steps.filter(|(_, step)| step.action == Action::Drain).map(|(pool, _)| pool)).join(", ")
}

#[test]
fn of_two_drains_that_could_begin_in_one_pass_that_of_the_large_pod_goes_first() {
    assert_eq!(draining(&both_ready(LARGE, SMALL)), "web");
    assert_eq!(draining(&both_ready(SMALL, LARGE)), "api");
    assert_step_contains(&both_ready(SMALL, LARGE), &["waits for the drain of NodeClaim api, so that Pod shop/app-api still fits"]);
}

#[test]
fn a_pod_with_most_gpus_of_its_node_is_large() {
    let with_gpus = both_ready(SMALL, SMALL).old_claim(|claim| claim.status("allocatable", json!({"cpu": "4", "nvidia.com/gpu": "4"})));
    let using = |gpus| with_gpus.clone().change(Kind::Pod, "app-a", |pod| pod.requesting(json!({"cpu": SMALL, "nvidia.com/gpu": gpus})));
    assert_eq!(["2", "4"].map(|gpus| draining(&using(gpus))), ["api, web", "web"]);
}

#[test]
fn two_nodes_with_pods_of_both_sizes_do_not_wait_for_each_other() {
    assert_eq!(draining(&mixed()), "web");
}

#[test]
fn nodes_with_pods_of_one_size_drain_together() {
    assert_eq!(draining(&both_ready(SMALL, SMALL)), "api, web");
    assert_eq!(draining(&both_ready(LARGE, LARGE)), "api, web");
}

#[test]
fn small_pods_wait_for_a_large_one_whose_replacement_may_be_in_their_nodepool() {
    let apart = selecting(both_ready(SMALL, LARGE), "app-a", "web");
    let sharing = apart.clone().change(Kind::NodePool, "web", |pool| pool.spec("weight", json!(10)));
    let large_stays = selecting(sharing.clone(), "app-api", "api");
    assert_eq!([apart, sharing, large_stays].map(|fleet| draining(&fleet)), ["api, web", "api", "api, web"]);
}

#[test]
fn a_large_pod_waits_for_small_ones_whose_drain_has_begun() {
    let fleet = both_ready(LARGE, SMALL).change(Kind::NodeClaim, "api", |claim| claim.state("draining").deleting(secs(5)));
    assert_step_contains(&fleet, &["waits for the drain of NodeClaim api, so that Pod shop/app-a still fits"]);
}

#[test]
fn small_pods_do_not_wait_for_a_large_one_without_a_replacement() {
    let fleet = both_ready(SMALL, LARGE).placeholder("api", |pod| pod.label(keys::NODEPOOL_LABEL, "api"));
    assert_eq!(draining(&fleet), "web");
}

#[test]
fn small_pods_wait_at_most_twice_the_drain_estimate_for_a_drain_that_does_not_begin() {
    let frozen = |pool: Object| pool.note(keys::FREEZE, "2026-12-02T04:00:00Z");
    let fleet = both_ready(SMALL, LARGE).surge("drainEstimate", json!("1m")).change(Kind::NodePool, "api", frozen);
    for claim in ["a", "api"] {
        assert_eq!([119, 120].map(|since| draining(&running_for(fleet.clone(), claim, secs(since)))), ["", "web"], "{claim}");
    }
}
