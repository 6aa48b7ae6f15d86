//! A shortage of capacity: the way out, and the way back.

use k8s_openapi::api::core::v1::NodeSelectorTerm;

use super::*;
use crate::{
    api::pod::Pod,
    effect::{Effect, PlaceholderWrite},
};

const CAPACITY: &str = keys::CAPACITY_TYPE_LABEL;

pub fn created_placeholder(fleet: &Fleet) -> Pod {
    let step = only_step(fleet);
    let created = step.effects().find_map(|planned| match &planned.effect {
        Effect::Placeholder(PlaceholderWrite::Create { pod, .. }) => Some(Pod::clone(pod)),
        _ => None,
    });
    created.unwrap()
}

/// The labels that the new placeholder requires, then its preferences from the first to the last.
pub fn asked(fleet: &Fleet) -> String {
    let affinity = created_placeholder(fleet).spec.unwrap().affinity.unwrap().node_affinity.clone().unwrap();
    let words = |term: &NodeSelectorTerm| {
        let wishes =
            term.match_expressions.iter().flatten().filter(|wish| ![keys::NODEPOOL_LABEL, keys::SURGE_FOR].contains(&wish.key.as_str()));
        let wishes = wishes.map(|wish| format!("{} {}", wish.key.rsplit('/').next().unwrap(), wish.values.clone().unwrap().join(" ")));
        wishes.collect::<Vec<_>>().join(", ")
    };
    let mut preferred = affinity.preferred_during_scheduling_ignored_during_execution.unwrap_or_default();
    preferred.sort_by_key(|term| -term.weight);
    let required = words(&affinity.required_during_scheduling_ignored_during_execution.unwrap().node_selector_terms[0]);
    preferred.iter().fold(required, |text, term| format!("{text}; then {}", words(&term.preference)))
}

fn allowing(fleet: Fleet, types: &[&str]) -> Fleet {
    fleet.template(json!({"requirements": [{"key": CAPACITY, "operator": "In", "values": types}]}))
}

fn paid(fleet: Fleet, claim: &str, capacity: &str) -> Fleet {
    let label = |object: Object| object.label(CAPACITY, capacity);
    fleet.change(Kind::NodeClaim, claim, label).change(Kind::Node, &format!("node-{claim}"), label)
}

fn after_shortage() -> Fleet {
    allowing(due(), &["spot", "on-demand"]).old_claim(|claim| claim.failed(hours(1)).note(keys::SHORTAGE, "true"))
}

#[test]
fn a_rollback_notes_a_shortage_and_no_other_cause() {
    let timed_out = || fleet().awaiting(mins(16)).placeholder("a", |pod| pod);
    let is_noted =
        |fleet: Fleet, reason, message| check(&fleet.event("karpenter", reason, message)).contains("record the capacity shortage");
    assert!(is_noted(timed_out(), "InsufficientCapacityError", ""));
    assert!(is_noted(timed_out(), "FailedScheduling", "Failed to schedule pod, no instance type has the required offering"));
    assert!(is_noted(timed_out(), "Nominated", "Pod should schedule on: nodeclaim/b"), "its launch has failed");
    assert!(!is_noted(timed_out().host("b", |claim| claim), "Nominated", "Pod should schedule on: nodeclaim/b"));
    assert!(!is_noted(timed_out(), "FailedScheduling", "Failed to schedule pod, all instance types exceed limits (NodePool=web)"));
    assert!(!is_noted(placed(|pod| pod).note(keys::ABORT, "a"), "InsufficientCapacityError", ""));
}

#[test]
fn after_a_shortage_zone_and_capacity_type_are_preferences_unless_the_policy_names_them() {
    assert_snapshot!(asked(&after_shortage()), @"arch arm64; then capacity-type spot, zone a; then capacity-type spot; then zone a");
    assert_step_contains(
        &after_shortage(),
        &["RequirementRelaxed", "may have a different topology.kubernetes.io/zone or karpenter.sh/capacity-type."],
    );
    let insisting = after_shortage().surge("matchNodeRequirements", json!({"required": [keys::ZONE_LABEL, CAPACITY]}));
    assert_snapshot!(asked(&insisting), @"zone a, capacity-type spot");
    assert!(!check(&insisting).contains("RequirementRelaxed"));
}

#[test]
fn pods_that_depend_on_their_zone_keep_it() {
    let beside = json!({"requiredDuringSchedulingIgnoredDuringExecution": [{"topologyKey": keys::ZONE_LABEL}]});
    for (field, value) in [
        ("volumes", json!([{"persistentVolumeClaim": {"claimName": "data"}}])),
        ("affinity", requiring(&[term(keys::ZONE_LABEL, "In", &["a", "b"])])),
        ("affinity", json!({"podAffinity": beside})),
        ("affinity", json!({"podAntiAffinity": beside})),
        ("topologySpreadConstraints", json!([{"maxSkew": 1, "topologyKey": keys::ZONE_LABEL, "whenUnsatisfiable": "DoNotSchedule"}])),
    ] {
        let fleet = after_shortage().change(Kind::Pod, "app-a", |pod| pod.spec(field, value.clone()));
        assert_eq!(asked(&fleet), "arch arm64, zone a; then capacity-type spot", "{value}");
        assert_step_contains(&fleet, &["Its Pods still require the same topology.kubernetes.io/zone."]);
        assert_eq!(asked(&fleet.surge("matchNodeRequirements", json!({"required": [], "preferred": [keys::ZONE_LABEL]}))), "zone a");
    }
}

#[test]
fn the_next_rotation_tries_the_original_capacity_type_first() {
    let note = "NodeClaim b: record that its replacement should be spot";
    assert!(!check(&surged(mins(5))).contains(note));
    assert_step_contains(&paid(surged(mins(5)), "b", "on-demand"), &[note]);
    assert_step_contains(&paid(surged(mins(5)), "b", "reserved"), &[note]);
    let fallen_back = |fleet| paid(fleet, "a", "on-demand").old_claim(|claim| claim.note(keys::ORIGINAL_CAPACITY_TYPE, "spot"));
    assert_step_contains(&paid(fallen_back(surged(mins(5))), "b", "on-demand"), &[note]);
    let next = |types| asked(&allowing(fallen_back(due()), types));
    assert_snapshot!(next(&["spot", "on-demand"]), @"zone a, arch arm64, capacity-type on-demand spot; then capacity-type spot");
    assert_snapshot!(next(&["on-demand"]), @"zone a, arch arm64, capacity-type on-demand");
}

#[test]
fn a_finding_reports_where_the_default_keeps_nodes_on_demand() {
    let is_shown = |fleet: Fleet| check(&fleet).contains("DearerCapacityKept");
    let kept = || allowing(paid(due(), "a", "on-demand"), &["spot", "on-demand"]);
    assert!(is_shown(kept()));
    assert!(!is_shown(paid(kept(), "a", "spot")));
    assert!(!is_shown(allowing(kept(), &["on-demand"])));
    assert!(!is_shown(kept().old_claim(|claim| claim.note(keys::ORIGINAL_CAPACITY_TYPE, "spot"))));
    let advised = kept().surge("matchNodeRequirements", json!({"required": ["kubernetes.io/arch"], "preferred": [keys::ZONE_LABEL]}));
    assert_snapshot!(asked(&advised), @"arch arm64; then zone a");
    assert!(!is_shown(advised));
}
