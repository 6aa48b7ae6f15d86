//! Pods whose owners let a rotation evict them, and the advice for those that hold their nodes.

use super::*;
use crate::{
    effect::{Effect, Fresh, Verdict, apply},
    rotation::context::Config,
    view::Answer,
};

const UNPROTECT: &str = "Pod shop/app-a: remove karpenter.sh/do-not-disrupt";

fn under_a_budget() -> Fleet {
    due().budgeted().change(Kind::Pod, "app-a", |pod| pod.note(keys::MOVE, keys::BY_DRAIN))
}

#[test]
fn a_protected_pod_that_has_opted_in_holds_no_node_and_loses_its_protection_after_the_deletion() {
    assert_eq!(action(&due().opting_in_to_drains("a")), STARTS);
    assert!(!check(&placed(|pod| pod).opting_in_to_drains("a")).contains(UNPROTECT));
    assert_in_order(&surged(mins(5)).opting_in_to_drains("a"), "delete claim a", UNPROTECT);
}

#[test]
fn a_later_pass_removes_it_only_in_a_window_and_without_a_freeze() {
    let fleet =
        fleet().with_draining_anchor("a", mins(9)).claim("a", |claim| claim.state("draining").deleting(mins(9))).opting_in_to_drains("a");
    let fleet = fleet.old_claim(|claim| claim.spec("terminationGracePeriod", json!("24h")));
    let fleets = [fleet.clone(), fleet.when(now() + hours(9)), fleet.note(keys::FREEZE, ago(hours(-1)))];
    assert_eq!(fleets.map(|fleet| check(&fleet).contains(UNPROTECT)), [true, false, false]);
}

#[test]
fn a_successor_of_the_same_name_keeps_its_protection() {
    let pod = Object(due().opting_in_to_drains("a").get(Kind::Pod, "app-a"));
    let judge = |found: Value| apply(&Effect::unprotect(&typed(&pod.0)), Some(&Fresh::Pod(typed(&found))), "pass");
    assert!(matches!(judge(pod.0.clone()), Verdict::Patch(_)));
    assert_eq!(judge(merged(pod.0.clone(), &json!({"metadata": {"uid": "next"}}))), Verdict::Gone);
    assert!(matches!(judge(pod.clone().unnote(keys::MOVE).0), Verdict::NotMine(_)));
}

#[test]
fn without_the_permission_the_node_stays_held_and_says_why() {
    let fleet = due().opting_in_to_drains("a");
    assert_step_contains(&Fleet { drains: false, ..fleet.clone() }, &["web: idle:", "add the `drains` component"]);
    let answers = [(("patch", "app-a".into()), Answer::Refused { status: 403, words: "no role".into() })].into();
    let step = decided(&Fleet { answers, ..fleet }, &Config { rehearse: true, ..config() }).steps.remove("web").unwrap();
    assert!(step.start.is_none() && step.detail.contains("(403): no role"), "{}", step.detail);
}

#[test]
fn a_budget_that_allows_nothing_is_waived_while_its_pods_are_healthy_and_no_such_drain_hangs() {
    assert_eq!(action(&under_a_budget()), STARTS);
    let mut ill = under_a_budget();
    ill.budgets[0]["status"] = json!({"currentHealthy": 2, "desiredHealthy": 3, "disruptionsAllowed": 0, "expectedPods": 3});
    assert_step_contains(&ill, &["web: idle:", "Fix the unready Pods that the PDB selects"]);
    let other =
        under_a_budget().other_pool("other", days(1)).change(Kind::NodeClaim, "other", |claim| claim.state("draining").deleting(mins(11)));
    assert_step_contains(&other, &["web: start:"]);
    let hanging = other.change(Kind::Pod, "app-other", |pod| pod.note(keys::MOVE, keys::BY_DRAIN));
    assert_step_contains(&hanging, &["web: idle:", "the drain of NodeClaim other is stuck"]);
}

#[test]
fn each_held_node_has_the_remedy_for_its_pod() {
    let protected = |value: &str| due().change(Kind::Pod, "app-a", |pod| pod.note(keys::DO_NOT_DISRUPT, value));
    let mut twice = due().budgeted();
    twice.budgets.push(merged(twice.budgets[0].clone(), &json!({"metadata": {"name": "other"}})));
    for (fleet, remedy) in [
        (
            protected("true"),
            "To allow the Pod's eviction during a window, annotate it with noderotation.io/move: drain, and add the `drains` component.",
        ),
        (protected("9h"), "Wait until the protection ends."),
        (protected("true").patch(Kind::Pod, "app-a", owned("batch/v1", "Job")), "Wait until the Pod completes."),
        (due().budgeted(), "cordoned or its eviction is attempted, annotate it with noderotation.io/move: drain."),
        (
            due().opting_in("a").budgeted().change(Kind::Pod, "app-a", |pod| pod.unnote(keys::MOVE)),
            "annotate its Pod template with noderotation.io/move: rollout.",
        ),
        (twice, "so that only one PDB selects the Pod."),
    ] {
        assert_step_contains(&fleet, &["NodeHeld", remedy]);
    }
}
