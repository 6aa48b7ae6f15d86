//! Pods that move by a rollout of their Deployment.

use super::*;
use crate::{
    api::deployment::Deployment,
    effect::{DeploymentWrite, Effect, Fresh, Verdict, apply},
    rotation::context::{Config, LookAhead, Recording},
    view::{Answer, Need},
};

mod best_effort;
mod reservation;
mod stop;

impl Fleet {
    fn deployment(self, patch: Value) -> Self {
        self.patch(Kind::Deployment, "a", patch)
    }
}

/// The replacement of `a` was Ready that long ago. The rollout is recorded, and has not begun.
pub fn recorded(since: TimeDelta) -> Fleet {
    recorded_after(Fleet::opting_in, since)
}

fn recorded_after(opting_in: fn(Fleet, &str) -> Fleet, since: TimeDelta) -> Fleet {
    let record = json!({"since": ago(since), "node": "node-b", "deployments": ["shop/a"]});
    let fleet = opting_in(fleet().awaiting(since + mins(5)), "a").budgeted().host("b", |claim| claim);
    fleet.change(Kind::Node, "node-b", |node| node.frozen("a")).old_claim(|claim| claim.note(keys::ROLLOUTS, record.to_string()))
}

/// The same with a new Pod that isn't Ready.
pub fn rolling(since: TimeDelta) -> Fleet {
    rolling_after(Fleet::opting_in, since)
}

/// The rollout has moved its Pod, so the drain can begin.
pub fn rolled_out_within(since: TimeDelta) -> Fleet {
    rolling(since).change(Kind::Pod, "app-a", |pod| pod.deleting(secs(-20)))
}

fn rolling_after(opting_in: fn(Fleet, &str) -> Fleet, since: TimeDelta) -> Fleet {
    let mut fleet = recorded_after(opting_in, since);
    let stamp = typed::<Deployment>(&fleet.get(Kind::Deployment, "a")).spec.template.stamp(now() - since);
    let waiting = json!([{"state": {"waiting": {"reason": "ImagePullBackOff"}}}]);
    let new = Object(fleet.get(Kind::Pod, "app-a")).on("node-b").age(since).condition("Ready", "False");
    fleet.objects.insert((Kind::Pod, "new".into()), new.status("containerStatuses", waiting));
    fleet.deployment(json!({"spec": {"template": {"metadata": {"annotations": {keys::MOVED_AT: stamp}}}}, "status": {"replicas": 2}}))
}

#[track_caller]
pub(super) fn assert_silent_about(fleet: &Fleet, words: &[&str]) {
    let told = check(fleet);
    assert!(!words.iter().any(|words| told.contains(words)), "{words:?}\n{told}");
}

#[test]
fn without_the_flag_no_deployment_is_read_and_the_budget_holds() {
    let fleet = due().opting_in("a").budgeted();
    assert_eq!(action(&fleet), STARTS);
    let told = check(&Fleet { rollouts: false, ..fleet });
    assert!(!told.contains("Deployment shop/a") && told.contains("PodDisruptionBudget app allows no disruption"), "{told}");
}

#[test]
fn with_a_ready_replacement_the_placeholder_shrinks_and_the_rollout_begins() {
    assert_snapshot!(check(&surged(mins(5)).opting_in("a").budgeted()));
}

#[test]
fn the_node_waits_for_its_pod() {
    assert_step_contains(&recorded(mins(1)), &["start a rollout"]);
    for fleet in [rolling(mins(14)), Fleet { rollouts: false, ..rolling(mins(1)) }] {
        assert_step_contains(&fleet, &["waits for the rollouts of Deployment shop/a"]);
        assert_silent_about(&fleet, &["start a rollout", "delete claim"]);
    }
}

#[test]
fn the_node_drains_when_its_pod_has_left_and_the_replacement_is_still_there() {
    let left = rolling(mins(1)).change(Kind::Pod, "app-a", |pod| pod.deleting(secs(-20)));
    assert_step_contains(&left, &["delete claim a", "surge provisioned 5m"]);
    assert_silent_about(&left.clone().without(Kind::Node, "node-b"), &["delete claim"]);
    assert_silent_about(&left.note(keys::FREEZE, ago(hours(-1))), &["delete claim"]);
}

#[test]
fn each_obstacle_is_reported_to_the_owner_and_the_budget_holds_again() {
    let strategy = |update: Value| json!({"spec": {"strategy": {"rollingUpdate": update}}});
    let pod = |spec: Value| json!({"spec": {"template": {"spec": spec}}});
    let apart = json!({"requiredDuringSchedulingIgnoredDuringExecution": [{"topologyKey": keys::ZONE_LABEL}]});
    let obstacles = [
        (json!({"spec": {"replicas": 2}}), "spec.replicas is 2"),
        (json!({"spec": {"strategy": {"type": "Recreate"}}}), "must be RollingUpdate"),
        (strategy(json!({"maxSurge": "0%"})), "maxSurge"),
        (strategy(json!({"maxUnavailable": 1})), "maxUnavailable"),
        (strategy(json!({"maxUnavailable": "100%"})), "maxUnavailable"),
        (json!({"spec": {"paused": true}}), "paused"),
        (json!({"spec": {"minReadySeconds": 900}}), "minReadySeconds"),
        (
            json!({"metadata": {"ownerReferences": [{"apiVersion": "a/v1", "kind": "A", "name": "a", "uid": "a", "controller": true}]}}),
            "owns",
        ),
        (pod(json!({"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]})), "PersistentVolumeClaim"),
        (pod(json!({"resourceClaims": [{"resourceClaimName": "gpu"}]})), "ResourceClaim"),
        (pod(json!({"affinity": {"podAntiAffinity": apart}})), "anti-affinity"),
        (pod(json!({"topologySpreadConstraints": [{"topologyKey": keys::ZONE_LABEL, "whenUnsatisfiable": "DoNotSchedule"}]})), "spread"),
    ];
    let opted = || due().opting_in("a");
    let of_pod = |key, value: &str| opted().change(Kind::Pod, "app-a", |pod| pod.note(key, value));
    let with_spec = |field, value| opted().change(Kind::Pod, "app-a", |pod| pod.spec(field, value));
    let together = json!({"requiredDuringSchedulingIgnoredDuringExecution": [{"topologyKey": keys::HOSTNAME_LABEL}]});
    let others = [
        (of_pod(keys::MOVE, "yes"), r#"is "yes", but must be "rollout", "drain" or "evict""#),
        (of_pod(keys::DO_NOT_DISRUPT, "1s"), "do-not-disrupt"),
        (with_spec("tolerations", json!([{"key": "node.kubernetes.io/unschedulable", "operator": "Exists"}])), "tolerates cordons"),
        (with_spec("affinity", json!({"podAffinity": together})), "has a required affinity to another Pod"),
    ];
    for (fleet, why) in obstacles.map(|(patch, why)| (opted().deployment(patch), why)).into_iter().chain(others) {
        let fleet = fleet.change(Kind::Pod, "app-a", |pod| pod.status("startTime", json!(ago(hours(1)))));
        assert_step_contains(&fleet, &["web: start:", "RolloutSkipped on Deployment a", why]);
        assert_step_contains(&fleet.budgeted(), &["web: idle:", "NodeHeld"]);
    }
    let harmless = json!({"volumes": [{"name": "a", "emptyDir": {}}], "topologySpreadConstraints": [{"topologyKey": keys::ZONE_LABEL}]});
    assert_silent_about(&opted().deployment(pod(harmless)).deployment(strategy(json!({"maxUnavailable": "99%"}))), &["RolloutSkipped"]);
}

#[test]
fn a_pod_that_is_not_ready_in_time_is_rolled_back_and_holds_its_node_until_the_next_window() {
    assert_snapshot!(check(&rolling(mins(16))));
    let failed = due().opting_in("a").old_claim(|claim| claim.failed(mins(45)).note(keys::ROLLOUTS_FAILED, "shop/a"));
    assert_step_contains(&failed, &["web: idle:", "the rollout of Deployment shop/a produced no Ready Pod"]);
    let requested = |since| failed.clone().old_claim(|claim| claim.note(keys::ROTATE_REQUESTED, ago(since)));
    assert_step_contains(&requested(mins(46)), &["web: idle:"]);
    let next_window = failed.clone().old_claim(|claim| claim.failed(days(3)));
    for tried_again in [requested(mins(1)), next_window, failed.clone().old_claim(|claim| claim.age(days(13)))] {
        assert_step_contains(&tried_again, &["web: start:"]);
        assert_silent_about(&tried_again, &["RolloutSkipped"]);
    }
}

#[test]
fn a_requested_retry_rolls_the_pod_out_again_and_never_evicts_it() {
    let retried = |fleet: Fleet| {
        let earlier = |claim: Object| claim.note(keys::FAILED_AT, ago(mins(45))).note(keys::RETRY_COUNT, "1");
        fleet.old_claim(|claim| earlier(claim).note(keys::ROLLOUTS_FAILED, "shop/a").note(keys::ROTATE_REQUESTED, ago(mins(30))))
    };
    assert_step_contains(&retried(labelled()), &ROLLS_OUT);
    let fails_again = retried(rolling_after(Fleet::opting_in_by_label, mins(16)));
    assert_step_contains(&fails_again, &["web: rollback:", "revert the rollout", "was not Ready on Node node-b"]);
}

#[test]
fn the_pod_is_not_evicted_even_if_no_time_is_left_for_another_rollout() {
    let last_attempt = rolling(mins(16)).old_claim(|claim| claim.age(days(13))).surge("failurePause", json!("5h"));
    assert_step_contains(&last_attempt, &["web: rollback:", "revert the rollout", "record that the rollouts of shop/a failed"]);
}

#[test]
fn a_deployment_that_can_never_roll_out_ends_its_hold_by_opting_out() {
    let failed = due().opting_in("a").old_claim(|claim| claim.failed(mins(45)).note(keys::ROLLOUTS_FAILED, "shop/a"));
    assert_step_contains(&failed, &["web: idle:", "produced no Ready Pod"]);
    let by_template = json!({"spec": {"template": {"metadata": {"annotations": {keys::MOVE: keys::BY_EVICTION}}}}});
    for change in [by_template, json!({"spec": {"strategy": {"type": "Recreate", "rollingUpdate": null}}})] {
        assert_step_contains(&failed.clone().deployment(change), &["web: start:"]);
    }
}

#[test]
fn the_node_waits_for_the_deploy_of_the_owner_and_for_an_api_server_that_refuses() {
    for under_way in [json!({"metadata": {"generation": 3}}), json!({"status": {"replicas": 2}})] {
        assert_step_contains(&due().opting_in("a").deployment(under_way), &["web: idle:", "NodeHeld", "another rollout is in progress"]);
    }
    let answers = [(("patch", "a".into()), Answer::Refused { status: 422, words: "only by Git".into() })].into();
    let step = decided(&Fleet { answers, ..due().opting_in("a") }, &Config { rehearse: true, ..config() }).steps.remove("web").unwrap();
    assert!(step.start.is_none() && step.detail.contains("(422): only by Git"), "{}", step.detail);
}

#[test]
fn a_template_that_is_reverted_is_reported_and_a_pod_that_stops_slowly_is_no_failure() {
    let tried_twice = |since| {
        let record = json!({"since": ago(since), "node": "node-b", "deployments": ["shop/a"], "tries": 2});
        recorded(since).old_claim(|claim| claim.note(keys::ROLLOUTS, record.to_string()))
    };
    assert_silent_about(&tried_twice(mins(3)), &["start a rollout"]);
    assert_step_contains(&tried_twice(mins(16)), &["a tool reverts the annotation"]);
    let stopping = json!({"metadata": {"deletionTimestamp": ago(mins(-30)), "deletionGracePeriodSeconds": 1860}});
    assert_step_contains(&rolling(mins(2)).patch(Kind::Pod, "app-a", stopping), &["delete claim a"]);
}

#[test]
fn an_abort_a_freeze_or_a_lost_policy_takes_the_rollout_back_and_blames_nobody() {
    let frozen = rolling(mins(16)).note(keys::FREEZE, ago(hours(-1)));
    for fleet in [rolling(mins(1)).note(keys::ABORT, "a"), frozen, rolling(mins(1)).ungoverned()] {
        assert_step_contains(&fleet, &["revert the rollout"]);
        assert_silent_about(&fleet, &["RolloutFailed", "record that the rollouts"]);
        assert_step_contains(&Fleet { rollouts: false, ..fleet }, &["record that the rollouts of shop/a failed"]);
    }
}

#[test]
fn a_rollout_is_taken_back_before_the_sweep_ends_an_attempt_without_an_anchor() {
    let replaced = rolling(mins(1)).change(Kind::NodePool, "web", |pool| pool.unnote(keys::ACTIVE_ROTATION));
    assert_in_order(&replaced, "revert the rollout", "RotationSwept");
}

#[test]
fn a_rollout_is_taken_back_if_a_rejected_write_ends_its_attempt() {
    assert_step_contains(&rolling(mins(1)), &["instead: Deployment shop/a: undo the rollout, restore node-a from a"]);
    assert_silent_about(&recorded(mins(1)), &["undo the rollout"]);
}

#[test]
fn a_rollback_leaves_a_template_alone_that_its_owner_has_changed() {
    let restore = |fleet: Fleet| {
        let write = DeploymentWrite::Restore { at: now() - mins(16), to: None };
        let effect = Effect::Deployment { namespace: "shop".into(), name: "a".into(), write };
        apply(&effect, Some(&Fresh::Deployment(typed(&fleet.get(Kind::Deployment, "a")))), "pass")
    };
    let Verdict::Patch(patch) = restore(rolling(mins(16)).deployment(json!({"spec": {"replicas": 2}}))) else { panic!("no patch") };
    assert_eq!(patch.to_value()["spec"], json!({"template": {"metadata": {"annotations": {keys::MOVED_AT: null}}}}));
    let deployed = json!({"spec": {"template": {"spec": {"containers": [{"image": "new"}]}}}});
    assert_eq!(restore(rolling(mins(16)).deployment(deployed)), Verdict::Already);
}

#[test]
fn people_who_ask_learn_which_workloads_will_have_downtime() {
    let gaps = |fleet: &Fleet, look_ahead| {
        let config = Config { look_ahead, ..config() };
        let step = decided(fleet, &config).steps.remove("web").unwrap();
        step.events().filter(|event| event.reason == "GapExpected" && event.message.contains("Deployment shop/a. Add a replica")).count()
    };
    let (moving, asked) = (due().opting_in("a"), || LookAhead::In("web".into()));
    let evicted = Fleet { rollouts: false, ..moving.clone() };
    assert_eq!([gaps(&evicted, asked()), gaps(&moving, asked()), gaps(&evicted, LookAhead::Nowhere)], [1, 0, 0]);
}

#[test]
fn rollouts_are_only_advised_where_they_may_work() {
    let advises = |fleet: Fleet| {
        let step = decided(&fleet, &Config { look_ahead: LookAhead::In("web".into()), ..config() }).steps.remove("web").unwrap();
        step.events().find(|event| event.reason == "GapExpected").unwrap().message.contains("rollout")
    };
    let deployment = Fleet { rollouts: false, ..due().opting_in("a") };
    let recreated = due().opting_in("a").patch(Kind::Deployment, "a", json!({"spec": {"strategy": {"type": "Recreate"}}}));
    assert_eq!([deployment, recreated, due().serving("node-a")].map(advises), [true, false, false]);
}

#[test]
fn no_downtime_is_expected_while_another_replica_is_moving() {
    let is_expected = |fleet: &Fleet| {
        let step = decided(fleet, &Config { look_ahead: LookAhead::In("web".into()), ..config() }).steps.remove("web").unwrap();
        step.events().any(|event| event.reason == "GapExpected")
    };
    let alone = due().serving("node-a");
    assert_eq!([is_expected(&alone), is_expected(&alone.unready("node-x", secs(10)))], [true, false]);
}

#[test]
fn no_downtime_is_expected_of_a_workload_whose_budget_keeps_a_pod() {
    let is_named = |replicas, labels: Value, expected: u32, desired: u32| {
        let mut fleet = Fleet { rollouts: false, ..due().opting_in("a").replicated("a", replicas) };
        let status = json!({"currentHealthy": expected, "desiredHealthy": desired, "disruptionsAllowed": 1, "expectedPods": expected});
        let spec = json!({"selector": {"matchLabels": labels}});
        fleet.budgets.push(json!({"metadata": {"name": "app", "namespace": "shop"}, "spec": spec, "status": status}));
        let step = decided(&fleet, &Config { look_ahead: LookAhead::In("web".into()), ..config() }).steps.remove("web").unwrap();
        step.events().any(|event| event.reason == "GapExpected")
    };
    assert!(!is_named(1, json!({"app": "a"}), 3, 2), "its app has Pods of other workloads");
    assert!(!is_named(2, json!({}), 2, 1), "its two Pods leave one after the other");
    assert!(is_named(1, json!({}), 3, 2), "the budget covers the whole namespace");
    assert!(is_named(1, json!({"app": "a"}), 1, 0), "the budget lets the only Pod go");
}

const ROLLS_OUT: [&str; 2] = ["web: await-surge:", "Deployment shop/a: start a rollout"];

fn labelled() -> Fleet {
    surged(mins(5)).opting_in_by_label("a")
}

#[track_caller]
fn assert_evicted_quietly(fleet: &Fleet) {
    assert_step_contains(fleet, &["delete claim a"]);
    assert_silent_about(fleet, &["start a rollout", "Warning"]);
}

#[test]
fn the_label_of_a_namespace_opts_its_deployments_in() {
    assert_step_contains(&labelled().budgeted(), &ROLLS_OUT);
    assert_evicted_quietly(&Fleet { rollout_namespaces: vec!["other".into()], ..labelled() });
    assert_silent_about(&Fleet { rollouts: false, ..labelled() }, &["Namespaces", "start a rollout"]);
}

#[test]
fn the_annotation_of_a_pod_wins_over_the_label() {
    for way in [keys::BY_EVICTION, keys::BY_DRAIN] {
        assert_evicted_quietly(&labelled().change(Kind::Pod, "app-a", |pod| pod.note(keys::MOVE, way)));
        let template = json!({"spec": {"template": {"metadata": {"annotations": {keys::MOVE: way}}}}});
        assert_evicted_quietly(&labelled().deployment(template));
    }
    assert_silent_about(&surged(mins(5)).opting_in("a"), &["Namespaces"]);
}

#[test]
fn the_label_alone_causes_no_warning_for_a_deployment_that_has_no_rollout() {
    let recreated = json!({"spec": {"strategy": {"type": "Recreate"}}});
    let starting = due().opting_in_by_label("a").deployment(recreated.clone());
    assert_step_contains(&starting, &["web: start:"]);
    assert_silent_about(&starting, &["RolloutSkipped"]);
    assert_evicted_quietly(&labelled().deployment(recreated.clone()));
    let recorded = || recorded_after(Fleet::opting_in_by_label, mins(1));
    assert_step_contains(&recorded(), &["start a rollout"]);
    for changed in [recorded().deployment(recreated), Fleet { rollout_namespaces: Vec::new(), ..recorded() }] {
        assert_silent_about(&changed, &["start a rollout", "RolloutSkipped"]);
    }
}

#[test]
fn a_labelled_deployment_with_pods_on_other_nodes_is_not_even_read() {
    let spread = labelled().replicated("a", 2).change(Kind::Pod, "app-a-1", |pod| pod.on("node-x"));
    assert_evicted_quietly(&spread);
    assert_silent_about(&spread, &["Deployment shop/a,", "Deployment shop/a\n"]);
}

#[test]
fn no_pod_is_evicted_while_the_labels_can_not_be_read() {
    let failing = [(Need::RolloutNamespaces, "HTTP 500".into())].into();
    let unknown = Fleet { failing, ..labelled() };
    assert_step_contains(&unknown, &["HTTP 500"]);
    assert_silent_about(&unknown, &["delete claim", "start a rollout"]);
}

#[test]
fn a_rollout_by_the_label_is_awaited_and_taken_back_like_any_other() {
    let rolling = |since| rolling_after(Fleet::opting_in_by_label, since);
    assert_step_contains(&rolling(mins(1)), &["waits for the rollouts of Deployment shop/a"]);
    let stopping = json!({"metadata": {"deletionTimestamp": ago(mins(-30)), "deletionGracePeriodSeconds": 1860}});
    assert_step_contains(&rolling(mins(2)).patch(Kind::Pod, "app-a", stopping), &["delete claim a"]);
    assert_step_contains(&rolling(mins(16)), &["revert the rollout", "RolloutFailed"]);

    let write = DeploymentWrite::Restore { at: now() - mins(16), to: None };
    let effect = Effect::Deployment { namespace: "shop".into(), name: "a".into(), write };
    let only_annotated_by_us = Fresh::Deployment(typed(&rolling(mins(16)).get(Kind::Deployment, "a")));
    assert!(matches!(apply(&effect, Some(&only_annotated_by_us), "pass"), Verdict::Patch(_)));
}

#[test]
fn replicas_that_all_stand_on_the_node_have_one_rollout_and_the_drain_waits_for_the_last() {
    for opting_in in [Fleet::opting_in, Fleet::opting_in_by_label] {
        let ready = opting_in(surged(mins(5)), "a").budgeted().replicated("a", 3);
        assert_step_contains(&ready, &ROLLS_OUT);
        assert_eq!(check(&ready).lines().filter(|line| line.contains("start a rollout")).count(), 1);
        let one_left = rolling_after(opting_in, mins(1)).replicated("a", 2).change(Kind::Pod, "app-a", |pod| pod.deleting(secs(-20)));
        assert_step_contains(&one_left, &["waits for the rollouts"]);
        assert_step_contains(&one_left.change(Kind::Pod, "app-a-1", |pod| pod.deleting(secs(-20))), &["delete claim a"]);
    }
}

#[test]
fn the_strategy_must_keep_a_ready_pod_and_as_many_as_the_budget_demands() {
    let skipped = |replicas: u32, spec: Value, budget: Option<(u32, u32)>| {
        let mut fleet = due().opting_in("a").replicated("a", replicas).deployment(json!({"spec": spec}));
        if let Some((healthy, expected)) = budget {
            fleet = fleet.budgeted();
            let status = json!({"currentHealthy": expected, "desiredHealthy": healthy, "disruptionsAllowed": 1, "expectedPods": expected});
            fleet.budgets[0]["status"] = status;
        }
        let step = only_step(&fleet);
        assert!(step.start.is_some(), "{}", step.detail);
        let warning = step.events().find(|event| event.reason == "RolloutSkipped");
        warning.map_or(String::new(), |event| event.message.rsplit(": ").next().unwrap().into())
    };
    let update =
        |surge: Value, unavailable: Value| json!({"strategy": {"rollingUpdate": {"maxSurge": surge, "maxUnavailable": unavailable}}});
    let broken = "its strategy allows 2 of 4 Pods to be unavailable, which may violate PodDisruptionBudget app.";
    let cases = [
        (3, json!({}), Some((2, 3)), ""),
        (4, json!({}), Some((3, 4)), ""),
        (2, update(json!(0), json!("25%")), None, ""),
        (4, update(json!(1), json!("50%")), Some((2, 4)), ""),
        (4, update(json!(1), json!("50%")), Some((3, 4)), broken),
        (4, update(json!(1), json!(2)), Some((2, 6)), broken),
        (2, update(json!(1), json!(2)), None, "spec.strategy.rollingUpdate.maxUnavailable must be less than spec.replicas, which is 2."),
        (3, json!({"minReadySeconds": 300}), None, "spec.minReadySeconds, 3 times in a row, must be less than readyTimeout."),
    ];
    for (replicas, spec, budget, why) in cases {
        assert_eq!(skipped(replicas, spec.clone(), budget), why, "{replicas}, {spec}, {budget:?}");
    }
}

#[test]
fn the_history_names_the_replacement_and_not_a_rejected_host() {
    let left = rolling(mins(1)).change(Kind::Pod, "app-a", |pod| pod.deleting(secs(-20)));
    let fleet = left.host("a0", |claim| claim.age(days(1))).change(Kind::Node, "node-a0", |node| node.held("a"));
    let interrupted = fleet.clone().without(Kind::Pod, "app-a").old_claim(|claim| claim.state("draining"));
    for fleet in [fleet, interrupted] {
        let steps = decided(&fleet, &Config { history: Some(Recording { last_look: None }), ..config() }).steps;
        assert_eq!(steps["web"].history.as_ref().unwrap().history.nodes[0].replacement.as_deref(), Some("node-b"));
    }
}

/// The other pass has begun the rollouts with its own time, by which they are reverted.
#[test]
fn the_first_record_does_not_overwrite_that_of_an_overlapping_pass() {
    use crate::effect::{ClaimWrite, Effect, Fresh, Verdict, apply};
    let fleet = surged(mins(5)).opting_in("a");
    let step = only_step(&fleet);
    let first = step.writes().find(|planned| matches!(planned.effect, Effect::Claim(_, ClaimWrite::NoteRollouts { .. }))).unwrap();
    let is_sent = |fleet: Fleet| {
        matches!(apply(&first.effect, Some(&Fresh::NodeClaim(typed(&fleet.get(Kind::NodeClaim, "a")))), "pass"), Verdict::Patch(_))
    };
    let other = json!({"since": ago(secs(-5)), "node": "node-b", "deployments": ["shop/a"], "tries": 1});
    assert_eq!([fleet.clone(), fleet.old_claim(|claim| claim.note(keys::ROLLOUTS, other.to_string()))].map(is_sent), [true, false]);
}
