//! The move of a NodePool's Pods to its successor.

use super::{rollouts::assert_silent_about, *};
use crate::{
    effect::{Effect, PlaceholderWrite},
    pods::required_terms,
    rotation::tests::recovery::LAST_MOMENT,
    view::Volume,
};

const DRAINS: &str = "delete claim a";
const STARTS: &str = "create the placeholder of a";
const PLACEHOLDER: &str = "noderotation-surge-a";

/// Retires `web` by a taint and a limit of 0, and names `new` as its successor.
fn moving(fleet: Fleet) -> Fleet {
    retired(fleet).pool("new", |pool| pool).note(keys::SUCCESSOR, "new")
}

fn retired(fleet: Fleet) -> Fleet {
    fleet.template(json!({"taints": [{"key": "retired", "effect": "NoSchedule"}]})).limits(json!({"cpu": "0"}), json!({"cpu": "4"}))
}

pub fn in_pool(fleet: Fleet, claim: &str, pool: &str) -> Fleet {
    let label = |object: Object| object.label(keys::NODEPOOL_LABEL, pool);
    fleet.change(Kind::NodeClaim, claim, label).change(Kind::Node, &format!("node-{claim}"), label)
}

pub fn asking(fleet: Fleet, pools: &[&str]) -> Fleet {
    fleet.patch(Kind::Pod, PLACEHOLDER, json!({"spec": {"affinity": requiring(&[term(keys::NODEPOOL_LABEL, "In", pools)])}}))
}

/// The placeholder runs on a new node of the successor.
fn arrived() -> Fleet {
    asking(in_pool(moving(surged(mins(5))), "b", "new"), &["new"])
}

#[test]
fn a_frozen_successor_stops_the_move_even_for_a_request() {
    let frozen = |fleet: Fleet, left: TimeDelta| moving(fleet).change(Kind::NodePool, "new", |pool| pool.note(keys::FREEZE, ago(-left)));
    let requested = due().old_claim(|claim| claim.note(keys::ROTATE_REQUESTED, ago(mins(1))));
    assert_step_contains(&frozen(requested, hours(1)), &["web: gate", r#"its successor "new" is paused (freeze), until "#]);
    assert_step_contains(&frozen(surged(mins(5)), hours(1)), &["the drain of a is blocked (successor)"]);
    assert_step_contains(&frozen(due(), -hours(1)), &[STARTS]);
}

#[test]
fn a_halted_successor_stops_the_move_until_it_may_retry() {
    let halt = json!({"at": ago(mins(5)), "why": "its Pods fail", "cause": "workloads"});
    let with = |state: &str| moving(due()).moved("new", "canary", json!({"verdict": {state: halt}}));
    assert_step_contains(&with("halted"), &["no rotation can start (successor-halted)"]);
    assert_step_contains(&with("retrying"), &[STARTS]);
}

#[test]
fn a_pod_that_the_successor_refuses_is_offered_another_nodepool() {
    let other =
        json!({"spec": {"template": {"spec": {"requirements": [{"key": "kubernetes.io/arch", "operator": "In", "values": ["amd64"]}]}}}});
    let arm = moving(due()).patch(Kind::Pod, "app-a", json!({"spec": {"nodeSelector": {"kubernetes.io/arch": "arm64"}}}));
    assert_step_contains(&arm.patch(Kind::NodePool, "new", other), &["PodFitsNoNewNode", "or move it to another NodePool"]);
}

#[test]
fn the_placeholder_asks_the_successor_and_tolerates_its_taints() {
    let fleet = moving(due()).patch(Kind::Pod, "app-a", json!({"spec": {"tolerations": [{"key": "team", "operator": "Exists"}]}}));
    let taints = json!({"spec": {"template": {"spec": {"taints": [{"key": "team", "effect": "NoSchedule"}]}}}});
    let decision = decided(&fleet.patch(Kind::NodePool, "new", taints), &config());
    let created = decision.steps["web"].effects().find_map(|planned| match &planned.effect {
        Effect::Placeholder(PlaceholderWrite::Create { pod, .. }) => Some(pod.clone()),
        _ => None,
    });
    let pod = created.unwrap();
    let first = &required_terms(&pod)[0].match_expressions.as_ref().unwrap()[0];
    assert_eq!((first.values.clone(), pod.metadata.label(keys::NODEPOOL_LABEL)), (Some(vec!["new".into()]), Some("web")));
    let tolerated = pod.spec.iter().flat_map(|spec| spec.tolerations.iter().flatten()).filter_map(|one| one.key.as_deref());
    assert_eq!(Vec::from_iter(tolerated), ["team"]);
    assert_step_contains(&arrived(), &[DRAINS]);
}

#[test]
fn a_taint_or_a_limit_of_zero_offers_the_annotation() {
    assert_step_contains(&retired(due()), &["PodFitsNoNewNode", keys::SUCCESSOR]);
    assert_step_contains(&due().limits(json!({"cpu": "0"}), json!({"cpu": "4"})), &["InsufficientHeadroom", keys::SUCCESSOR]);
    assert_silent_about(&due().limits(json!({"cpu": "4"}), json!({"cpu": "4"})), &[keys::SUCCESSOR]);
}

#[test]
fn a_successor_that_can_take_no_pods_is_a_gate_that_names_the_cause() {
    let changed = |patch: Value| moving(due()).patch(Kind::NodePool, "new", patch);
    let not_ready = json!({"status": {"conditions": [{"type": "Ready", "status": "False", "reason": "NoClass"}]}});
    for (fleet, cause) in [
        (moving(due()).note(keys::SUCCESSOR, "nwe"), "its successor \"nwe\" doesn't exist"),
        (moving(due()).note(keys::SUCCESSOR, "web"), "is the NodePool itself"),
        (changed(json!({"spec": {"replicas": 1}})), "is static"),
        (changed(json!({"metadata": {"deletionTimestamp": ago(mins(1))}})), "is being deleted"),
        (changed(json!({"metadata": {"labels": {"workload": null}}})), "has no RotationPolicy"),
        (changed(json!({"metadata": {"annotations": {keys::SUCCESSOR: "web"}}})), "has a successor of its own"),
        (changed(not_ready), "the successor new is not Ready"),
        (changed(json!({"spec": {"limits": {"nodes": 0}}})), "Raise the limits of NodePool new"),
    ] {
        assert_step_contains(&fleet, &[cause]);
        assert_silent_about(&fleet, &[STARTS]);
    }
    assert_silent_about(&arrived().patch(Kind::NodePool, "new", json!({"metadata": {"labels": {"workload": null}}})), &[DRAINS]);
}

#[test]
fn a_node_that_would_fall_back_gets_a_placeholder_and_so_does_a_drifted_one() {
    let falling_back = due().surge("forcefulFallback", json!({"enabled": true})).old_claim(|claim| claim.age(LAST_MOMENT));
    let drifted = fleet().claim("a", |claim| claim.age(days(1)).drifted());
    for fleet in [falling_back, drifted] {
        assert_silent_about(&fleet, &[STARTS]);
        assert_step_contains(&moving(fleet.setting("replaceDrifted", json!(true))), &[STARTS]);
    }
}

#[test]
fn a_node_of_the_successor_that_is_due_is_no_host() {
    let of_age = |age| check(&arrived().change(Kind::NodeClaim, "b", |claim| claim.age(age)));
    assert!(of_age(days(1)).contains(DRAINS) && of_age(days(7)).contains("is also due for replacement"));
}

#[test]
fn the_successor_does_not_rotate_the_node_that_a_move_uses() {
    let in_use = arrived().change(Kind::NodeClaim, "b", |claim| claim.note(keys::ROTATE_REQUESTED, ago(mins(1))));
    let starts = |fleet: &Fleet| decided(fleet, &config()).steps["new"].start.is_some();
    assert_eq!([starts(&in_use), starts(&in_use.clone().without(Kind::Pod, PLACEHOLDER))], [false, true]);
}

#[test]
fn the_drain_waits_until_the_new_node_has_the_labels_and_the_driver_of_each_volume() {
    let with_volume = |key: &str, drivers: [Option<&[&str]>; 2]| {
        let terms = typed(&json!([term(key, "In", &["a"])]));
        let volume = Volume::Bound { name: "disk".into(), terms, driver: Some("ebs".into()) };
        let lists = drivers.map(|drivers| drivers.map(|drivers| Vec::from_iter(drivers.iter().map(ToString::to_string))));
        let csi_drivers = ["node-a".to_owned(), "node-b".to_owned()].into_iter().zip(lists).collect();
        let mount = json!({"spec": {"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]}});
        Fleet { volume: Some(volume), csi_drivers, ..arrived().patch(Kind::Pod, "app-a", mount) }
    };
    let (ebs, other): (Option<&[&str]>, Option<&[&str]>) = (Some(&["ebs"]), Some(&["other"]));
    assert_step_contains(&with_volume(keys::ZONE_LABEL, [ebs, ebs]), &[DRAINS]);
    assert_step_contains(&with_volume(keys::ZONE_LABEL, [other, other]), &[DRAINS]);
    assert_step_contains(&with_volume(keys::ZONE_LABEL, [ebs, other]), &["web: await-surge", "lacks the CSI driver ebs"]);
    assert_step_contains(&with_volume("topology.ebs/zone", [ebs, ebs]), &["web: await-surge", "lacks the labels"]);

    let forbidden = with_volume(keys::ZONE_LABEL, [None, None]);
    assert_step_contains(&forbidden, &["web: await-surge", "permission to get CSINodes"]);
}

#[test]
fn an_attempt_is_canceled_without_a_failure_if_the_annotation_changes() {
    let named = asking(moving(surged(mins(5))), &["web"]);
    let removed = arrived().change(Kind::NodePool, "web", |pool| pool.unnote(keys::SUCCESSOR));
    for fleet in [named, removed] {
        assert_step_contains(&fleet, &["web: release", "successor of its NodePool has changed", "reap claim b"]);
        assert_silent_about(&fleet, &[DRAINS, "RotationFailed"]);
    }
    assert_step_contains(&asking(surged(mins(5)), &["web"]), &[DRAINS]);
}

#[test]
fn a_rollback_keeps_the_node_that_the_placeholder_of_another_nodepool_has_or_awaits() {
    let for_placeholder = json!([{"key": keys::SURGE_FOR, "operator": "DoesNotExist"}]);
    let failing =
        moving(fleet().awaiting(mins(16)).placeholder("a", |pod| pod)).host("b", |claim| claim.spec("requirements", for_placeholder));
    let failing = in_pool(failing, "b", "new");
    let beside = |change: fn(Object) -> Object| {
        let other =
            failing.clone().other_pool("other", days(7)).placeholder("other", |pod| change(pod.label(keys::NODEPOOL_LABEL, "other")));
        let other = other.change(Kind::NodeClaim, "other", |claim| claim.state("pending").note(keys::STARTED_AT, ago(mins(3))));
        other.change(Kind::NodePool, "other", |pool| pool.note(keys::ACTIVE_ROTATION, "other").note(keys::SUCCESSOR, "new"))
    };
    let fleets = [failing.clone(), beside(|pod| pod), beside(|pod| pod.on("node-b"))];
    assert_eq!(fleets.map(|fleet| check(&fleet).contains("reap claim b")), [true, false, false]);
}
