//! Resources that a Node offers and Karpenter doesn't know, such as the devices of a DaemonSet.

use super::*;
use crate::{
    api::{pod::Pod, quantity::Resources},
    effect::{Effect, PlaceholderWrite},
    pods::{requests::effective_requests, required_terms},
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

fn created(fleet: &Fleet) -> Pod {
    let pod = only_step(fleet).writes().find_map(|planned| match &planned.effect {
        Effect::Placeholder(PlaceholderWrite::Create { pod, .. }) => Some(Pod::clone(pod)),
        _ => None,
    });
    pod.unwrap()
}

/// Returns what the placeholder that the pass creates requests.
pub fn requested(fleet: &Fleet) -> Resources {
    effective_requests(&created(fleet)).unwrap()
}

/// The placeholder of a whole node runs on the new node `b`.
pub fn on_whole_node(since: TimeDelta) -> Fleet {
    surged(since).change(Kind::Pod, "noderotation-surge-a", |pod| pod.note(keys::RESERVATION, keys::WHOLE_NODE))
}

#[test]
fn the_placeholder_takes_a_whole_node_without_it() {
    for (resource, amount, _) in UNKNOWN {
        assert_eq!(requested(&using(due(), resource, amount)), resources(&[("cpu", "3800m")]));
    }
}

#[test]
fn one_that_karpenter_knows_is_requested_and_one_that_no_pod_requests_changes_nothing() {
    for (resource, amount, _) in UNKNOWN {
        let known = using(due(), resource, amount).patch(Kind::NodeClaim, "a", json!({"status": {"allocatable": {resource: amount}}}));
        assert_eq!(requested(&known), resources(&[("cpu", "1"), (resource, amount)]));
        assert_eq!(requested(&offering(due(), "node-a", resource, amount)), resources(&[("cpu", "1")]));
        assert_step_contains(&offering(surged(mins(5)), "node-a", resource, amount), &[DRAINS]);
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
fn a_pod_with_a_resource_claim_gets_a_whole_node_on_which_no_other_has_one() {
    let with_gpu = |fleet: Fleet, pod: &str| fleet.change(Kind::Pod, pod, |pod| pod.spec("resourceClaims", json!([{"name": "gpu"}])));
    assert_eq!(requested(&with_gpu(due(), "app-a")), resources(&[("cpu", "3800m")]));
    assert_eq!(requested(&with_gpu(due().agent("node-a", "True"), "agent-node-a")), resources(&[("cpu", "1")]));
    let beside_other = with_gpu(on_whole_node(mins(5)), "app-a").pod("other", "node-b", |pod| pod);
    assert_step_contains(&beside_other, &[DRAINS]);
    assert_step_contains(&with_gpu(beside_other, "other"), &["Pod shop/other may hold the devices", "cordon node-b"]);
}

#[test]
fn the_failure_names_it() {
    let never = using(on_whole_node(mins(16)), "example.com/fuse", "2");
    assert_step_contains(&never, &["RotationFailed", "they request 2 of example.com/fuse, and it has 0 free"]);
}

#[test]
fn only_a_first_attempt_with_time_requires_the_old_type_and_only_while_the_nodepool_allows_it() {
    let typed = due().change(Kind::Node, "node-a", |node| node.label(keys::INSTANCE_TYPE_LABEL, "small").label("size", "4"));
    let typed = typed.old_claim(|claim| claim.label(keys::INSTANCE_TYPE_LABEL, "small"));
    let allowing = |size: &str| {
        using(typed.clone(), "example.com/fuse", "1")
            .template(json!({"requirements": [{"key": "size", "operator": "In", "values": [size]}]}))
    };
    let requires_type = |fleet: &Fleet| json!(required_terms(&created(fleet))).to_string().contains(keys::INSTANCE_TYPE_LABEL);
    let with_choice =
        |values: u32| allowing("4").template(json!({"requirements": [{"key": "size", "operator": "Exists", "minValues": values}]}));
    assert!(requires_type(&allowing("4")) && requires_type(&with_choice(1)));
    for (case, fleet) in [
        ("no device", typed.clone().surge("wholeNodeReservation", json!(true))),
        ("other sizes", allowing("8")),
        ("minValues", with_choice(2)),
        ("retry", allowing("4").old_claim(|claim| claim.failed(hours(5)))),
        ("last attempt", allowing("4").old_claim(|claim| claim.age(days(13))).surge("failurePause", json!("5h"))),
        ("last moment", allowing("4").old_claim(|claim| claim.age(days(14) - mins(20)))),
    ] {
        assert!(!requires_type(&fleet), "{case}");
    }
}
