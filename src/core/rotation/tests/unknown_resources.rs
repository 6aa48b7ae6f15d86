//! Resources that a Node offers and Karpenter doesn't know, such as the devices of a DaemonSet.

use super::*;
use crate::{
    api::quantity::Resources,
    effect::{Effect, PlaceholderWrite},
    pods::requests::effective_requests,
};

const DRAINS: &str = "delete claim a";
/// Each with what the Pod requests, and half of it.
const UNKNOWN: [(&str, &str, &str); 2] = [("example.com/fuse", "2", "1"), ("hugepages-2Mi", "64Mi", "32Mi")];

fn offering(fleet: Fleet, node: &str, resource: &str, amount: &str) -> Fleet {
    fleet.patch(Kind::Node, node, json!({"status": {"allocatable": {resource: amount}}}))
}

fn using(fleet: Fleet, resource: &str, amount: &str) -> Fleet {
    offering(fleet, "node-a", resource, amount).change(Kind::Pod, "app-a", |pod| pod.requesting(json!({"cpu": "1", resource: amount})))
}

/// Returns what the placeholder that the pass creates requests.
pub fn requested(fleet: &Fleet) -> Resources {
    let request = only_step(fleet).writes().find_map(|planned| match &planned.effect {
        Effect::Placeholder(PlaceholderWrite::Create { pod, .. }) => effective_requests(pod).ok(),
        _ => None,
    });
    request.unwrap()
}

/// The placeholder of a whole node runs on the new node `b`.
pub fn on_whole_node(since: TimeDelta) -> Fleet {
    surged(since).change(Kind::Pod, "noderotation-surge-a", |pod| pod.note(keys::RESERVATION, keys::WHOLE_NODE))
}

#[test]
fn the_placeholder_takes_a_whole_node_without_it() {
    for (resource, amount, _) in UNKNOWN {
        assert_eq!(requested(&using(due(), resource, amount)), resources(&[("cpu", "4")]));
    }
}

#[test]
fn one_that_karpenter_knows_is_requested_and_one_that_no_pod_requests_changes_nothing() {
    for (resource, amount, _) in UNKNOWN {
        let known = using(due(), resource, amount).patch(Kind::NodeClaim, "a", json!({"status": {"allocatable": {resource: amount}}}));
        assert_eq!(requested(&known), resources(&[("cpu", "1"), (resource, amount)]));
        assert_eq!(requested(&offering(due(), "node-a", resource, amount)), resources(&[("cpu", "1")]));
        assert_tells(&offering(surged(mins(5)), "node-a", resource, amount), &[DRAINS]);
    }
}

#[test]
fn the_drain_waits_until_the_replacement_has_enough_of_it_free() {
    for (resource, amount, half) in UNKNOWN {
        let waiting = using(on_whole_node(mins(5)), resource, amount);
        let enough = offering(waiting.clone(), "node-b", resource, amount);
        let taken = enough.clone().pod("other", "node-b", |pod| pod.requesting(json!({resource: half})));
        let fleets = [waiting.clone(), offering(waiting, "node-b", resource, half), taken, enough];
        assert_eq!(fleets.map(|fleet| check(&fleet).contains(DRAINS)), [false, false, false, true], "{resource}");
    }
}

#[test]
fn the_failure_names_it() {
    let never = using(on_whole_node(mins(16)), "example.com/fuse", "2");
    assert_tells(&never, &["RotationFailed", "they request 2 of example.com/fuse, and it has 0 free"]);
}
