//! A new node of the old size that has too few Pod slots.

use super::{
    unknown_resources::{on_whole_node, requested},
    *,
};
use crate::view::NO_NODE;

/// A DaemonSet has one of the two slots of the new node, and two Pods must move.
fn full(since: TimeDelta) -> Fleet {
    let fleet = on_whole_node(since).pod("second", "node-a", |pod| pod).agent("node-b", "True");
    with_slots(fleet, "node-b", "2")
        .change(Kind::NodeClaim, "b", |claim| claim.spec("requirements", json!([{"key": keys::SURGE_FOR, "operator": "DoesNotExist"}])))
}

fn with_slots(fleet: Fleet, node: &str, slots: &str) -> Fleet {
    fleet.patch(Kind::Node, node, json!({"status": {"allocatable": {"pods": slots}}}))
}

fn with_pending_agent(fleet: Fleet) -> Fleet {
    let pinned = json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["node-a"]}]});
    let unbound = |pod: Object| pod.phase("Pending").on(NO_NODE).spec("affinity", requiring(&[pinned]));
    fleet.agent("node-a", "False").change(Kind::Pod, "agent-node-a", unbound)
}

#[test]
fn the_drain_waits_for_a_free_slot_and_asks_for_no_other_node() {
    let told = check(&with_slots(full(mins(5)), "node-a", "2"));
    assert!(told.contains("only 1 of its 2 Pod slots are free") && !told.contains("create the placeholder"), "{told}");
    assert_eq!(only_step(&with_slots(full(mins(5)), "node-b", "3")).action, Action::Drain);
    assert_step_contains(&full(mins(16)), &["RotationFailed", "only 1 of its 2 Pod slots are free"]);
}

#[test]
fn one_slot_is_excused_for_each_daemonset_pod_that_is_pending_for_a_full_old_node() {
    let with_old_slots = |slots| with_slots(with_pending_agent(full(mins(5))), "node-a", slots);
    let two_too_few = with_old_slots("2").pod("visitor", "node-b", |pod| pod);
    let actions = [with_old_slots("2"), with_old_slots("3"), two_too_few].map(|fleet| only_step(&fleet).action);
    assert_eq!(actions, [Action::Drain, Action::AwaitSurge, Action::AwaitSurge]);
}

#[test]
fn an_empty_node_of_the_old_type_is_not_refused_for_its_slots() {
    let of_types = |old: &str, new: &str| {
        let fleet = full(mins(5)).old_claim(|claim| claim.label(keys::INSTANCE_TYPE_LABEL, old));
        fleet.change(Kind::NodeClaim, "b", |claim| claim.label(keys::INSTANCE_TYPE_LABEL, new))
    };
    let in_use = of_types("large", "large").pod("visitor", "node-b", |pod| pod);
    let actions = [of_types("large", "large"), of_types("large", "small"), in_use].map(|fleet| only_step(&fleet).action);
    assert_eq!(actions, [Action::Drain, Action::AwaitSurge, Action::AwaitSurge]);
}

#[test]
fn pods_that_have_moved_by_a_rollout_leave_that_node_empty_enough() {
    let typed = |claim: Object| claim.label(keys::INSTANCE_TYPE_LABEL, "large");
    let fleet = full(mins(5)).old_claim(typed).change(Kind::NodeClaim, "b", typed).opting_in("a");
    let record = json!({"since": ago(mins(2)), "node": "node-b", "deployments": ["shop/a"], "tries": 1});
    let rolled = fleet.old_claim(|claim| claim.note(keys::ROLLOUTS, record.to_string())).change(Kind::Pod, "app-a", |pod| pod.on("node-b"));
    assert_eq!(only_step(&rolled.change(Kind::Node, "node-b", |node| node.frozen("a"))).action, Action::Drain);
}

#[test]
fn an_older_node_that_lacks_slots_is_left_for_one_of_the_old_size() {
    assert_eq!(requested(&full(mins(5)).change(Kind::NodeClaim, "b", |claim| claim.age(days(1)))), resources(&[("cpu", "3800m")]));
}
