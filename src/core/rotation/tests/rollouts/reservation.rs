//! The taint that keeps the replacement's room from consolidation between the placeholder and the drain.

use super::*;
use crate::{
    api::karpenter::Node,
    effect::{ClaimWrite, NodeWrite, PlaceholderWrite},
};

fn reserved(fleet: Fleet) -> Fleet {
    let taints = json!([{"key": "theirs", "effect": "PreferNoSchedule"}, {"key": keys::DUE, "effect": "PreferNoSchedule"}]);
    fleet.change(Kind::Node, "node-b", |node| node.spec("taints", taints))
}

/// The rollout has moved its Pod, so the drain can begin.
fn rolled_out() -> Fleet {
    reserved(rolling(mins(1))).change(Kind::Pod, "app-a", |pod| pod.deleting(secs(-20)))
}

/// Returns the replacement as it is when the pass reaches the first such write, or its end.
fn replacement_before(fleet: &Fleet, is_reached: fn(&Effect) -> bool) -> Node {
    let decision = decided(fleet, &config());
    let writes = decision.sweep.iter().chain(decision.steps["web"].writes()).map(|planned| &planned.effect);
    let mut node = fleet.get(Kind::Node, "node-b");
    for write in writes.take_while(|write| !is_reached(write)).filter(|write| write.target().name == "node-b") {
        if let Verdict::Patch(patch) = apply(write, Some(&Fresh::Node(typed(&node))), "pass") {
            merge(&mut node, &patch.to_value());
        }
    }
    typed(&node)
}

fn taints(node: &Node) -> Vec<&str> {
    node.spec.taints.iter().map(|taint| taint.key.as_str()).collect()
}

fn taints_after_pass(fleet: &Fleet) -> String {
    taints(&replacement_before(fleet, |_| false)).join(", ")
}

#[test]
fn the_replacement_is_tainted_but_not_labeled_before_the_placeholder_is_deleted() {
    let ready = || surged(mins(5)).opting_in("a");
    for fleet in [ready(), ready().claim("c", |claim| claim), ready().surge("maxSurge", json!(3)), ready().surge("by", json!("Karpenter"))]
    {
        let node = replacement_before(&fleet, |write| matches!(write, Effect::Placeholder(PlaceholderWrite::Delete { .. })));
        assert_eq!((taints(&node), node.metadata.label(keys::DUE)), (vec![keys::DUE], None));
    }
    assert_eq!(taints_after_pass(&surged(mins(5))), "", "without rollouts");
}

#[test]
fn the_taint_stays_or_returns_for_as_long_as_the_drain_waits() {
    assert_eq!(taints_after_pass(&rolling(mins(1))), keys::DUE);
    let held = rolled_out().pod("job", "node-a", |pod| pod.note(keys::DO_NOT_DISRUPT, "true"));
    for fleet in [reserved(rolling(mins(1))), rolled_out().note(keys::FREEZE, ago(hours(-1))), held] {
        assert_eq!(taints_after_pass(&fleet), "theirs, noderotation.io/due");
    }
}

#[test]
fn a_forged_record_taints_no_node() {
    assert_eq!(taints_after_pass(&rolling(mins(1)).host("b", |claim| claim)), "");
}

#[test]
fn the_taint_is_removed_before_the_drain_is_recorded() {
    assert_eq!(only_step(&rolled_out()).action, Action::Drain);
    let node = replacement_before(&rolled_out(), |write| matches!(write, Effect::Claim(_, ClaimWrite::SetDraining { .. })));
    assert_eq!(taints(&node), ["theirs"]);
}

#[test]
fn every_ending_and_the_sweep_remove_the_taint() {
    let fleet = || reserved(rolling(mins(1)));
    for (ending, fleet) in [
        ("timeout", reserved(rolling(mins(16)))),
        ("abort", fleet().note(keys::ABORT, "a")),
        ("no policy", fleet().ungoverned()),
        ("expired", fleet().old_claim(|claim| claim.deleting(secs(1)))),
        ("gone", fleet().without(Kind::NodeClaim, "a")),
        ("canceled", fleet().old_claim(|claim| claim.condition("DisruptionReason", "True"))),
        ("sweep", fleet().change(Kind::NodePool, "web", |pool| pool.unnote(keys::ACTIVE_ROTATION))),
    ] {
        assert_eq!(taints_after_pass(&fleet), "theirs", "{ending}");
    }
}

#[test]
fn a_due_node_that_is_protected_for_its_own_sake_gets_the_label() {
    let node = Fresh::Node(typed(&Object(due().get(Kind::Node, "node-a")).frozen("a").0));
    let Verdict::Patch(patch) = apply(&Effect::Node("node-a".into(), NodeWrite::Taint { is_due: true }), Some(&node), "pass") else {
        panic!("no patch")
    };
    assert_eq!(patch.to_value()["metadata"]["labels"][keys::DUE], "true");
}

#[test]
fn a_pod_that_has_made_the_replacement_unusable_is_named() {
    let with_port = |pod: Object| pod.spec("containers", json!([{"name": "app", "ports": [{"containerPort": 80, "hostPort": 80}]}]));
    let fleet = rolled_out().pod("proxy", "node-a", with_port).pod("intruder", "node-b", with_port);
    assert_tells(&fleet, &["can no longer run the Pods of the old node: Pod shop/proxy needs the host port 80, which Pod shop/intruder"]);
}

/// Adds a rotation of `c`, whose rollout could begin.
fn beside_rollout(fleet: Fleet) -> Fleet {
    let fleet = fleet.surge("maxSurge", json!(2)).proven().note(keys::FURTHER_ROTATIONS, r#"[{"claim": "c"}]"#);
    let fleet = fleet.claim("c", |claim| claim.state("pending").note(keys::STARTED_AT, ago(mins(4)))).opting_in("c");
    fleet.placeholder("c", |pod| pod.on("node-d").phase("Running")).host("d", |claim| claim)
}

fn draining() -> Fleet {
    due().mirrored("a", mins(1)).old_claim(|claim| claim.state("draining").deleting(mins(1)))
}

#[test]
fn rollouts_wait_while_a_drain_needs_its_room() {
    for fleet in [draining(), surged(mins(5)), rolled_out().pod("db", "node-a", |pod| pod)] {
        let fleet = beside_rollout(fleet);
        let why = &only_step(&fleet).assessment.in_flight[1].waiting_for;
        assert!(why.contains("its rollouts wait for the drain of NodeClaim a, so that Pod shop/"), "{why}");
        assert_silent_about(&fleet, &["start a rollout"]);
    }
}

#[test]
fn rollouts_wait_for_nothing_else_and_not_until_their_timeout() {
    let is_late = |claim: Object| claim.note(keys::STARTED_AT, ago(mins(12)));
    for fleet in [
        beside_rollout(draining().change(Kind::Pod, "app-a", |pod| pod.deleting(secs(-20)))),
        beside_rollout(rolling(mins(1))),
        beside_rollout(surged(mins(5)).opting_in("a")),
        beside_rollout(surged(mins(5)).budgeted()),
        beside_rollout(placed(|pod| pod)),
        beside_rollout(draining()).change(Kind::NodeClaim, "c", is_late),
    ] {
        assert_tells(&fleet, &["Deployment shop/c: start a rollout"]);
    }
}
