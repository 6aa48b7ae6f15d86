//! A rollout by Namespace label is best effort: if it can't happen, the Pod is evicted as it would be without the label.

use super::*;
use crate::rotation::step::{Planned, Step};

const ABANDONED: &str = "Normal RolloutAbandoned on Deployment a";
const RESTORES: &str = "revert the rollout";
const FULL_QUOTA: &str = r#"pods "a-7f-x" is forbidden: exceeded quota: team, requested: pods=1, used: pods=4, limited: pods=4"#;

fn due_by_label() -> Fleet {
    due().opting_in_by_label("a")
}

fn rolling_by_label(since: TimeDelta) -> Fleet {
    Fleet { scales: [(("Deployment".into(), "a".into()), 1)].into(), ..rolling_after(Fleet::opting_in_by_label, since) }
}

fn without_pdb(fleet: Fleet) -> Fleet {
    Fleet { budgets: Vec::new(), ..fleet }
}

/// Returns the step of a pass in which the API server rejects the write on the Deployment.
fn step_with_rejected_write(fleet: Fleet) -> Step {
    let answers = [(("patch", "a".into()), Answer::Refused { status: 422, words: "spec must not be changed".into() })].into();
    decided(&Fleet { answers, ..fleet }, &Config { rehearse: true, ..config() }).steps.remove("web").unwrap()
}

/// Returns the cluster after the writes of this pass on the NodeClaim `a`.
fn after_pass(fleet: Fleet) -> Fleet {
    let step = only_step(&fleet);
    after_writes(fleet, step.effects())
}

/// Returns the cluster after those of the writes that change the NodeClaim `a`.
fn after_writes<'a>(fleet: Fleet, writes: impl Iterator<Item = &'a Planned>) -> Fleet {
    writes.filter(|planned| matches!(&planned.effect, Effect::Claim(name, _) if name == "a")).fold(fleet, |fleet, planned| {
        let claim = Fresh::NodeClaim(typed(&fleet.get(Kind::NodeClaim, "a")));
        match apply(&planned.effect, Some(&claim), "pass") {
            Verdict::Patch(patch) => fleet.patch(Kind::NodeClaim, "a", patch.to_value()),
            _ => fleet,
        }
    })
}

/// Two passes have written the annotation, and the template doesn't have it.
fn reverted(opting_in: fn(Fleet, &str) -> Fleet) -> Fleet {
    let record = json!({"since": ago(mins(2)), "node": "node-b", "deployments": ["shop/a"], "tries": 2});
    recorded_after(opting_in, mins(2)).old_claim(|claim| claim.note(keys::ROLLOUTS, record.to_string()))
}

/// The ReplicaSet has been unable to create the new Pod since the rollout began.
fn pod_rejected(fleet: Fleet, since: TimeDelta, message: &str) -> Fleet {
    let condition =
        json!({"type": "ReplicaFailure", "status": "True", "reason": "FailedCreate", "message": message, "lastTransitionTime": ago(since)});
    let status = json!({"replicas": 1, "updatedReplicas": 0, "conditions": [condition]});
    without_pdb(fleet).without(Kind::Pod, "new").deployment(json!({"status": status}))
}

fn past_progress_deadline(fleet: Fleet, since: TimeDelta) -> Fleet {
    let condition =
        json!({"type": "Progressing", "status": "False", "reason": "ProgressDeadlineExceeded", "lastTransitionTime": ago(since)});
    fleet.deployment(json!({"status": {"replicas": 2, "conditions": [condition]}}))
}

fn deploying(fleet: Fleet) -> Fleet {
    fleet.deployment(json!({"spec": {"template": {"spec": {"containers": [{"image": "new"}]}}}, "status": {"replicas": 2}}))
}

/// Returns the three ways in which the owner or the administrator can opt out.
fn opting_out(fleet: &Fleet) -> [Fleet; 3] {
    [
        fleet.clone().deployment(json!({"spec": {"template": {"metadata": {"annotations": {keys::MOVE: keys::BY_EVICTION}}}}})),
        fleet.clone().deployment(json!({"spec": {"strategy": {"type": "Recreate"}}})),
        Fleet { rollout_namespaces: Vec::new(), ..fleet.clone() },
    ]
}

#[test]
fn a_rejected_write_does_not_hold_the_node() {
    let step = step_with_rejected_write(due_by_label());
    assert!(step.start.is_some(), "{}", step.detail);
    let event = step.events().find(|event| event.reason == "RolloutAbandoned").unwrap();
    assert!(event.message.contains("(422): spec must not be changed"), "{}", event.message);
    assert_eq!(step_with_rejected_write(labelled()).action, Action::Drain);
}

#[test]
fn after_a_rejected_write_the_pdb_holds_the_node_and_no_rollout_is_advised() {
    let step = step_with_rejected_write(due_by_label().budgeted());
    assert!(step.start.is_none() && step.detail.contains("PodDisruptionBudget app allows no disruption"), "{}", step.detail);
    let advice = "a rollout can move it instead";
    assert!(step.detail.contains("spec must not be changed") && !step.detail.contains(advice), "{}", step.detail);
    let without_label = only_step(&Fleet { rollout_namespaces: [].into(), ..due_by_label().budgeted() });
    assert!(without_label.detail.contains(advice), "{}", without_label.detail);
}

#[test]
fn a_deployment_with_any_owner_is_evicted_unless_it_has_the_annotation() {
    let owner = json!({"metadata": {"ownerReferences": [{"apiVersion": "a/v1", "kind": "Operator", "name": "a", "uid": "a"}]}});
    assert_step_contains(&due_by_label().deployment(owner.clone()), &["web: start:", ABANDONED]);
    assert_evicted_quietly(&labelled().deployment(owner.clone()));
    assert_step_contains(&surged(mins(5)).opting_in("a").deployment(owner), &ROLLS_OUT);
}

#[test]
fn a_gateway_is_no_such_owner() {
    let gateway = json!({"apiVersion": "gateway.networking.k8s.io/v1", "kind": "Gateway", "name": "a", "uid": "a"});
    assert_step_contains(&labelled().deployment(json!({"metadata": {"ownerReferences": [gateway]}})), &ROLLS_OUT);
}

#[test]
fn a_reverted_write_is_followed_by_the_drain_in_the_same_attempt() {
    let fleet = without_pdb(reverted(Fleet::opting_in_by_label));
    assert_step_contains(&fleet, &[ABANDONED, "a tool reverts the annotation"]);
    assert_evicted_quietly(&after_pass(fleet));
    assert_silent_about(&after_pass(without_pdb(reverted(Fleet::opting_in))), &["delete claim", "RolloutAbandoned"]);
}

#[test]
fn a_reverted_write_is_no_failure_if_the_next_pass_comes_after_the_timeout() {
    let late = without_pdb(recorded_after(Fleet::opting_in_by_label, mins(16)));
    assert_evicted_quietly(&after_pass(late));
}

#[test]
fn a_pdb_ends_the_attempt_after_an_abandoned_rollout_without_a_failure_and_holds_the_node_for_this_window() {
    let abandoned = after_pass(reverted(Fleet::opting_in_by_label));
    assert_step_contains(&abandoned, &["web: release:", "PodDisruptionBudget app allows no disruption"]);
    assert_silent_about(&abandoned, &["delete claim a", "mark a failed"]);

    let released = after_pass(abandoned).change(Kind::NodePool, "web", |pool| pool.unnote(keys::ACTIVE_ROTATION));
    let released = released.claim("other", |claim| claim.age(days(1))).change(Kind::Node, "node-a", |node| node.unnote(keys::SURGE_FOR));
    assert_step_contains(&released.when(now() + hours(1)), &["web: idle:", "NodeHeld", "PodDisruptionBudget app allows no disruption"]);
    assert_step_contains(&released.when(now() + days(3)), &["web: start:"]);
}

#[test]
fn a_quota_that_stays_full_is_followed_by_the_drain_in_the_same_attempt() {
    let blocked = |since| pod_rejected(rolling_by_label(since), since, FULL_QUOTA);
    assert_silent_about(&blocked(mins(2)), &[RESTORES, ABANDONED]);
    // The second is a pass that comes late.
    for since in [mins(3), mins(16)] {
        assert_step_contains(&blocked(since), &["web: await-surge:", RESTORES, ABANDONED, "exceeded quota: team"]);
        assert_evicted_quietly(&after_pass(blocked(since)).when(now() + mins(1)));
    }
    assert_step_contains(&pod_rejected(rolling(mins(16)), mins(16), FULL_QUOTA), &["web: rollback:", "RolloutFailed"]);
}

#[test]
fn a_rollout_is_not_started_again_if_the_pass_that_abandons_it_is_interrupted() {
    let blocked = pod_rejected(rolling_by_label(mins(5)), mins(5), FULL_QUOTA);
    let step = only_step(&blocked);
    let before_revert = || step.effects().take_while(|planned| matches!(planned.effect, Effect::Claim(..)));
    assert_step_contains(&after_writes(blocked, before_revert()), &[RESTORES, ABANDONED]);

    let reverted = after_writes(without_pdb(recorded_after(Fleet::opting_in_by_label, mins(5))), before_revert());
    assert_silent_about(&reverted, &["start a rollout"]);
    assert_step_contains(&reverted, &[ABANDONED, "a full ResourceQuota"]);
    assert_evicted_quietly(&after_pass(reverted));

    // The quota has made room before the revert, and the new Pod doesn't start.
    let unready = after_writes(without_pdb(rolling_by_label(mins(5))), before_revert());
    assert_silent_about(&after_pass(unready), &[ABANDONED, "delete claim"]);
}

#[test]
fn a_full_quota_of_replica_sets_is_followed_by_the_drain() {
    let message = FULL_QUOTA.replace("pods=", "count/replicasets.apps=");
    let condition = json!({"type": "Progressing", "status": "False", "reason": "ReplicaSetCreateError", "message": message});
    let status = json!({"observedGeneration": 1, "conditions": [condition]});
    let blocked = pod_rejected(rolling_by_label(mins(5)), mins(5), "").deployment(json!({"status": status}));
    assert_step_contains(&blocked, &[RESTORES, ABANDONED, "count/replicasets.apps"]);
}

#[test]
fn a_new_pod_that_is_larger_than_the_old_one_must_fit_the_quota_after_the_eviction() {
    for resource in ["cpu", "requests.cpu", "limits.cpu"] {
        let requesting = |cpu: &str| {
            let error = format!("exceeded quota: team, requested: {resource}={cpu}, used: {resource}=1750m, limited: {resource}=2");
            let containers = json!([{"name": "app", "resources": {"requests": {"cpu": "500m"}, "limits": {"cpu": "500m"}}}]);
            pod_rejected(rolling_by_label(mins(5)), mins(5), &error).change(Kind::Pod, "app-a", |pod| pod.spec("containers", containers))
        };
        assert_step_contains(&requesting("750m"), &[RESTORES, ABANDONED]);
        assert_silent_about(&requesting("751m"), &[RESTORES, ABANDONED]);
    }
}

#[test]
fn a_pod_that_would_not_be_created_after_the_eviction_either_holds_the_node() {
    let over_quota = FULL_QUOTA.replace("used: pods=4", "used: pods=5");
    for message in [&over_quota, "failed quota: team: must specify limits.cpu", r#"violates PodSecurity "restricted:latest""#] {
        let rejected = |since| pod_rejected(rolling_by_label(since), since, message);
        assert_silent_about(&rejected(mins(10)), &[RESTORES, ABANDONED]);
        assert_step_contains(&rejected(mins(16)), &["web: rollback:", "record that the rollouts of shop/a failed", message]);
    }
}

#[test]
fn each_deployment_is_judged_separately() {
    let with_other = |since| {
        let record = json!({"since": ago(since), "node": "node-b", "deployments": ["shop/a", "shop/other"], "tries": 2});
        let fleet = rolling_by_label(since).pod("app-other", "node-a", |pod| pod).opting_in_by_label("other");
        fleet.old_claim(|claim| claim.note(keys::ROLLOUTS, record.to_string()))
    };
    assert_step_contains(&with_other(mins(5)), &["RolloutAbandoned on Deployment other"]);
    let waiting = after_pass(with_other(mins(5)));
    assert_step_contains(&waiting, &["waits for the rollouts of Deployment shop/a"]);
    assert_silent_about(&waiting, &["delete claim", RESTORES]);
    assert_step_contains(&with_other(mins(16)), &["web: rollback:", "record that the rollouts of shop/a failed"]);
}

#[test]
fn a_new_pod_that_is_not_ready_holds_the_node_until_somebody_opts_out() {
    let ways_out = ["noderotation.io/move: evict", "Recreate", "kubectl label namespace shop noderotation.io/move-"];
    assert_silent_about(&rolling_by_label(mins(16)), &ways_out);
    let failed = due_by_label().old_claim(|claim| claim.failed(mins(45)).note(keys::ROLLOUTS_FAILED, "shop/a"));
    assert_step_contains(&failed, &["web: idle:", "produced no Ready Pod"]);
    assert_silent_about(&failed, &ways_out);
    assert_step_contains(&failed.clone().deployment(json!({"spec": {"paused": true}})), &["web: idle:"]);
    for opted_out in opting_out(&failed) {
        assert_step_contains(&opted_out, &["web: start:"]);
    }
}

#[test]
fn opting_out_during_the_rollout_lets_the_drain_begin() {
    for opted_out in opting_out(&without_pdb(rolling_by_label(mins(5)))) {
        // The admission policy would reject the write.
        assert_silent_about(&opted_out, &[RESTORES]);
        assert_step_contains(&after_pass(opted_out), &["delete claim a"]);
    }
}

#[test]
fn a_healthy_deploy_of_the_owner_delays_the_node_silently() {
    let cases = [
        (due_by_label(), "web: idle:"),
        (labelled(), "web: await-surge:"),
        (surged(mins(16)).opting_in_by_label("a"), "web: release:"),
        (rolling_by_label(mins(16)), "web: release:"),
    ];
    for (fleet, action) in cases {
        let fleet = deploying(fleet);
        assert_step_contains(&fleet, &[action]);
        assert_silent_about(&fleet, &["NodeHeld", "Fix the", "mark a failed", "RolloutFailed", "delete claim"]);
    }
}

#[test]
fn a_deploy_that_hangs_without_a_progress_deadline_is_reported() {
    let hanging = deploying(due_by_label());
    let new_pod = Object(hanging.get(Kind::Pod, "app-a")).on("node-x").age(hours(2)).condition("Ready", "False");
    assert_step_contains(&hanging.pod("new", "node-x", |_| new_pod), &["web: idle:", "NodeHeld"]);
}

#[test]
fn a_deploy_that_exceeded_its_progress_deadline_before_the_attempt_does_not_hold_the_node() {
    assert_step_contains(&past_progress_deadline(due_by_label(), days(30)), &["web: start:", ABANDONED, "progress deadline"]);
    assert_evicted_quietly(&past_progress_deadline(labelled(), days(30)));
    assert_step_contains(&past_progress_deadline(due().opting_in("a"), days(30)), &["web: idle:", "NodeHeld"]);

    let during_the_attempt = past_progress_deadline(labelled(), mins(1));
    assert_step_contains(&during_the_attempt, &["NodeHeld"]);
    assert_silent_about(&during_the_attempt, &["delete claim"]);
    let deployed_again = past_progress_deadline(due_by_label(), days(30)).deployment(json!({"metadata": {"generation": 3}}));
    assert_step_contains(&deployed_again, &["web: idle:"]);
}

#[test]
fn our_own_rollout_never_counts_as_a_deploy_of_the_owner() {
    assert_silent_about(&after_pass(past_progress_deadline(without_pdb(rolling_by_label(mins(12))), mins(2))), &["delete claim"]);
    assert_step_contains(&past_progress_deadline(rolling_by_label(mins(16)), mins(6)), &["web: rollback:", "RolloutFailed"]);

    // An earlier attempt could not restore the template.
    let stamp = typed::<Deployment>(&due_by_label().get(Kind::Deployment, "a")).spec.template.stamp(now() - days(3));
    let template = json!({"metadata": {"annotations": {keys::MOVED_AT: stamp}}});
    let left_behind = due_by_label().deployment(json!({"spec": {"template": template}, "status": {"replicas": 2}}));
    for fleet in [left_behind.clone(), past_progress_deadline(left_behind, days(2))] {
        assert_step_contains(&fleet, &["web: idle:", "NodeHeld", "another rollout is in progress"]);
    }
}

#[test]
fn a_pod_whose_successor_was_not_ready_in_an_earlier_window_is_not_evicted_for_another_obstacle() {
    let failed_before =
        |fleet: Fleet| fleet.old_claim(|claim| claim.note(keys::FAILED_AT, ago(days(3))).note(keys::ROLLOUTS_FAILED, "shop/a"));
    assert!(step_with_rejected_write(failed_before(due_by_label())).start.is_none());
    assert_step_contains(
        &failed_before(past_progress_deadline(due_by_label(), days(1))),
        &["web: idle:", "NodeHeld", "another rollout is in progress"],
    );
    let quota_full = pod_rejected(rolling_by_label(mins(5)), mins(5), FULL_QUOTA);
    for fleet in [quota_full, reverted(Fleet::opting_in_by_label)] {
        assert_silent_about(&failed_before(fleet), &[ABANDONED, RESTORES]);
    }
}
