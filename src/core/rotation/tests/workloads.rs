//! The look at a service before each start and drain.

use super::{recovery::LAST_MOMENT, *};
use crate::{effect::Effect, view::Need};

/// One Pod of `db` is on the node `a`, so many are Ready elsewhere, and so many have been down for an hour.
fn with_pods(fleet: Fleet, ready: usize, down: usize) -> Fleet {
    let fleet = (0..ready).fold(fleet.serving("node-a"), |fleet, _| fleet.serving("node-x"));
    (0..down).fold(fleet, |fleet, _| fleet.unready("node-y", hours(1)))
}

#[test]
fn a_node_waits_if_a_pod_is_missing_and_half_or_fewer_would_be_left() {
    let goes = |(ready, down)| starts(&with_pods(due(), ready, down)) == "placeholder a";
    assert_eq!([(0, 0), (1, 0), (3, 1), (98, 1)].map(goes), [true; 4]);
    assert_eq!([(0, 1), (1, 1), (2, 1), (50, 49)].map(goes), [false; 4]);
}

#[test]
fn the_hold_names_the_workload_and_its_missing_pod() {
    assert_step_contains(
        &with_pods(due(), 1, 1),
        &["NodeHeld", "StatefulSet shop/db would be left with 1 of 3 Pods Ready. Pod db-", "is on Node node-y"],
    );
}

#[test]
fn the_hold_for_an_unready_replica_mentions_the_standby_annotation() {
    assert_step_contains(&with_pods(due(), 0, 1), &["NodeHeld", "unready by design", "noderotation.io/standby"]);
}

#[test]
fn the_same_holds_for_the_drain() {
    assert!(!check(&with_pods(surged(mins(5)), 0, 1)).contains("delete claim a"));
}

#[test]
fn a_missing_pod_on_the_node_itself_holds_nothing() {
    assert_eq!(action(&due().serving("node-a").unready("node-a", hours(1))), STARTS);
}

#[test]
fn settle_timeout_of_0_switches_it_off() {
    assert_eq!(action(&with_pods(due(), 0, 1).surge("settleTimeout", json!("0s"))), STARTS);
}

#[test]
fn a_young_pod_is_waited_for_without_an_event() {
    let told = check(&due().serving("node-a").unready("node-x", mins(1)));
    assert!(told.contains("web: idle:") && !told.contains("NodeHeld"), "{told}");
}

#[test]
fn a_running_standby_counts_as_ready_unless_it_crashes() {
    let standby = |state: Value| {
        let fleet = due().serving("node-a");
        let name = format!("db-{}", fleet.objects.len());
        let patch = json!({"metadata": {"annotations": {keys::STANDBY: "true"}}, "status": {"containerStatuses": [{"state": state}]}});
        starts(&fleet.unready("node-x", hours(1)).patch(Kind::Pod, &name, patch))
    };
    assert_eq!([json!({"running": {}}), json!({"waiting": {"reason": "CrashLoopBackOff"}})].map(standby), ["placeholder a", ""]);
}

#[test]
fn a_pod_on_a_node_that_is_gone_is_missing() {
    assert_eq!(starts(&due().serving("node-a").serving("gone")), "");
    assert_step_contains(
        &due().serving("gone").drained("web", 1, just_gone()),
        &["no rotation can start (settling)", "is on Node gone, which no longer exists"],
    );
}

#[test]
fn a_pod_that_was_not_created_is_missing() {
    assert_step_contains(&with_pods(due(), 1, 0).wanting(3), &["NodeHeld", "A Pod has not been created"]);
    assert_step_contains(
        &due().serving("node-x").wanting(2).drained("web", 2, just_gone()),
        &["no rotation can start (settling)", "A Pod has not been created"],
    );
}

#[test]
fn a_workload_that_is_scaled_down_during_the_drain_has_recovered_despite_the_crashing_pod_of_a_failed_deploy() {
    let drained = with_pods(due(), 3, 0).unready("node-y", mins(20)).drained("web", 5, json!({"ended": ago(mins(15))}));
    let outcome = |wanted| {
        let fleet = drained.clone().wanting(wanted);
        (only_step(&fleet).assessment.not_back, starts(&fleet))
    };
    assert_eq!([5, 4].map(outcome), [(1, String::new()), (0, "placeholder a".into())]);
}

#[test]
fn without_its_controller_the_count_before_our_drains_stands_in_for_a_day() {
    let after = |since| starts(&due().serving("node-a").in_doubt("web", since));
    assert_eq!([hours(23), hours(25)].map(after), ["", "placeholder a"]);
    assert_eq!(starts(&due().serving("node-a").in_doubt("web", hours(1)).wanting(1)), "placeholder a");
}

#[test]
fn nodes_with_the_two_pods_of_a_workload_do_not_start_in_one_pass() {
    let pools = due().other_pool("other", days(7)).serving("node-a").serving("node-other");
    assert_step_contains(&pools, &["other: start:", "shares StatefulSet shop/db with a more urgent node"]);
}

#[test]
fn of_two_nodes_in_flight_the_one_that_began_first_goes() {
    let beside = |since: TimeDelta| {
        let fleet = surged(mins(5)).other_pool("other", days(7)).serving("node-a").serving("node-other");
        let fleet = fleet.change(Kind::NodePool, "other", |pool| pool.note(keys::ACTIVE_ROTATION, "other"));
        check(&fleet.change(Kind::NodeClaim, "other", |claim| claim.state("pending").note(keys::STARTED_AT, ago(since))))
    };
    assert_eq!([mins(4), mins(6)].map(|since| beside(since).contains("delete claim a")), [true, false]);
}

#[test]
fn the_wait_for_a_workload_until_ready_timeout_is_no_failure() {
    let told = check(&surged(mins(16)).serving("node-a").unready("node-x", mins(1)));
    assert!(told.contains("its replacement node is Ready, but") && !told.contains("RotationFailed"), "{told}");
}

#[test]
fn after_that_wait_only_a_failing_node_of_a_halt_backs_off() {
    let waiting = surged(mins(16)).serving("node-a").unready("node-x", mins(1));
    let failing = waiting.clone().canary(json!({"failing": {"a": ago(days(1))}}));
    assert_eq!([waiting, failing].map(|fleet| check(&fleet).contains("back off a")), [false, true]);
}

#[test]
fn the_hold_of_a_workload_is_overridden_at_the_last_moment_only_if_it_was_unhealthy_before_the_drains() {
    let ill = |age| with_pods(due().old_claim(|claim| claim.age(age)), 0, 1);
    assert_eq!([days(13), LAST_MOMENT].map(|age| starts(&ill(age))), ["", "placeholder a"]);
    let harmed = ill(LAST_MOMENT).in_doubt("web", hours(30)).alerted_earlier();
    assert_step_contains(
        &harmed,
        &["web: idle:", "this one is left to expire", "Warning WorkloadNotBack", "has not recovered from a drain"],
    );
    assert_eq!(starts(&harmed.old_claim(|claim| claim.note(keys::ROTATE_REQUESTED, ago(mins(1))))), "placeholder a");
}

#[test]
fn a_node_with_time_gets_no_override_for_another_one_without() {
    let fleet = with_pods(due(), 0, 1).host("late", |claim| claim.age(LAST_MOMENT).condition("Ready", "False"));
    assert_eq!(starts(&fleet), "");
}

#[test]
fn a_node_whose_workloads_cannot_be_read_does_not_start() {
    let mut fleet = due().serving("node-a");
    fleet.failing.insert(Need::PodsOf(typed(&json!(["shop", "StatefulSet", "db", [1, ""]]))), "no time is left".into());
    assert_eq!(starts(&fleet), "");
    assert_step_contains(&fleet, &["NodeUnjudged", "no time is left"]);
}

#[test]
fn two_replicas_are_not_put_on_one_node_unless_no_other_is_to_be_had() {
    let beside = || surged(mins(5)).serving("node-a").serving("node-b");
    assert_step_contains(
        &beside(),
        &["Node node-b would have all Ready Pods of StatefulSet shop/db, so the placeholder is recreated with the size of a whole node"],
    );
    assert_eq!(action(&beside().serving("node-x")), action(&surged(mins(5))));
    let in_shortage = beside().old_claim(|claim| claim.note(keys::SHORTAGE, "true"));
    let at_limit = beside().limits(json!({"nodes": "2"}), json!({"nodes": "2"}));
    for fleet in [in_shortage, at_limit] {
        assert_step_contains(&fleet, &["delete claim a", "SafeguardYielded", "no other node is available"]);
    }
}

#[test]
fn a_replica_within_the_margin_of_a_whole_node_has_its_node_cordoned_unless_that_is_larger() {
    let whole = surged(mins(5)).change(Kind::Pod, "noderotation-surge-a", |pod| pod.note(keys::RESERVATION, keys::WHOLE_NODE));
    let older = whole.change(Kind::NodeClaim, "b", |claim| claim.age(days(1)));
    let beside = older.clone().serving("node-a").serving("node-b");
    assert_step_contains(&beside, &["cordon node-b", "would have all Ready Pods of StatefulSet shop/db"]);
    let larger = beside.patch(Kind::NodeClaim, "b", json!({"status": {"allocatable": {"cpu": "64"}}}));
    assert!([&older, &larger].iter().all(|fleet| check(fleet).contains("delete claim a")));
}

/// Returns a term that selects the Pods with this label.
fn selecting(topology: &str, (key, value): (&str, &str)) -> Value {
    json!({"topologyKey": topology, "labelSelector": {"matchLabels": {key: value}}})
}

/// Returns the spec of a Pod with this term as its preferred anti-affinity.
fn preferring_none(term: Value) -> Value {
    json!({"affinity": {"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 1, "podAffinityTerm": term}]}}})
}

/// Returns the spec of a Pod with this term as its soft topology spread.
fn spreading(term: Value, max_skew: u32) -> Value {
    json!({"topologySpreadConstraints": [merged(term, &json!({"whenUnsatisfiable": "ScheduleAnyway", "maxSkew": max_skew}))]})
}

#[test]
fn replicas_that_ask_to_be_apart_keep_a_majority_on_other_nodes() {
    let own = |topology| selecting(topology, ("app", "db"));
    let on = |nodes: &str, spec: &Value| {
        let add = |fleet: Fleet, node| fleet.running("db", &format!("node-{node}"), |pod| Object(merged(pod.0, &json!({"spec": spec}))));
        nodes.chars().fold(surged(mins(5)), add)
    };
    for spec in [preferring_none(own(keys::HOSTNAME_LABEL)), spreading(own(keys::HOSTNAME_LABEL), 1)] {
        assert_step_contains(&on("abx", &spec), &["Node node-b would have 2 of the 3 Ready Pods of StatefulSet shop/db", "a whole node"]);
        let drains = |nodes| only_step(&on(nodes, &spec)).action == Action::Drain;
        assert_eq!(["abx", "abxy", "aabxy", "abxyz", "aax"].map(drains), [false, false, false, true, true]);
        let in_shortage = on("abx", &spec).old_claim(|claim| claim.note(keys::SHORTAGE, "true"));
        assert_step_contains(&in_shortage, &["delete claim a", "SafeguardYielded"]);
    }
    let from_another_app = preferring_none(selecting(keys::HOSTNAME_LABEL, ("app", "cache")));
    for spec in [json!({}), preferring_none(own(keys::ZONE_LABEL)), spreading(own(keys::HOSTNAME_LABEL), 2), from_another_app] {
        assert_eq!(only_step(&on("abx", &spec)).action, Action::Drain, "{spec}");
    }
}

/// Each member has its own StatefulSet, and this spec. One is on the old node, and one on the replacement.
fn members(spec: &Value, change_other: impl FnOnce(Object) -> Object) -> Fleet {
    let member = |pod: Object| Object(merged(pod.0, &json!({"spec": spec}))).label("cluster", "orders");
    surged(mins(5)).running("first", "node-a", member).running("second", "node-b", |pod| change_other(member(pod)))
}

#[test]
fn a_pod_is_kept_from_the_ready_pod_of_another_workload_that_it_avoids() {
    let term = selecting(keys::HOSTNAME_LABEL, ("cluster", "orders"));
    let drains = |fleet: Fleet| only_step(&fleet).action == Action::Drain;
    let in_other_namespace = |pod: Object| Object(merged(pod.0, &json!({"metadata": {"namespace": "other"}})));
    for spec in [preferring_none(term.clone()), spreading(term.clone(), 1)] {
        let together = members(&spec, |pod| pod);
        assert_step_contains(&together, &["asks not to share a node with Pod shop/second-", "which is on Node node-b", "a whole node"]);
        assert_step_contains(
            &together.clone().old_claim(|claim| claim.note(keys::SHORTAGE, "true")),
            &["delete claim a", "SafeguardYielded"],
        );
        assert!(drains(together.surge("settleTimeout", json!("0s"))));
        assert!(drains(members(&spec, |pod| pod.label("cluster", "users"))));
        assert!(drains(members(&spec, |pod| pod.condition("Ready", "False"))));
        assert!(drains(members(&spec, in_other_namespace)));
    }
    let in_some_namespaces = merged(term, &json!({"namespaceSelector": {"matchLabels": {"team": "a"}}}));
    assert!(!drains(members(&preferring_none(in_some_namespaces), in_other_namespace)));
}

#[test]
fn preferred_terms_count_toward_the_limit_of_a_pod() {
    let terms = vec![json!({"weight": 1, "podAffinityTerm": selecting(keys::HOSTNAME_LABEL, ("app", "db"))}); 101];
    let affinity = json!({"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": terms}});
    assert_step_contains(&due().change(Kind::Pod, "app-a", |pod| pod.spec("affinity", affinity)), &["has 101 scheduling terms"]);
}

#[test]
fn a_pod_that_prefers_another_zone_than_its_kind_keeps_its_zone_while_there_is_time_and_capacity() {
    let term = json!({"weight": 1, "podAffinityTerm": {"topologyKey": keys::ZONE_LABEL}});
    let apart = json!({"affinity": {"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [term]}}});
    let spread = json!({"topologySpreadConstraints": [{"topologyKey": keys::ZONE_LABEL, "whenUnsatisfiable": "ScheduleAnyway"}]});
    let keeps_zone = |fleet: Fleet, spec: &Value| {
        let fleet = fleet.surge("matchNodeRequirements", json!({"required": ["kubernetes.io/arch"]}));
        let step = only_step(&fleet.patch(Kind::Pod, "app-a", json!({"spec": spec})));
        let placeholder = step.effects().find(|planned| matches!(planned.effect, Effect::Placeholder(_))).unwrap();
        format!("{:?}", placeholder.effect).contains(keys::ZONE_LABEL)
    };
    assert!(!keeps_zone(due(), &json!({})));
    for spec in [apart, spread] {
        let in_shortage = due().old_claim(|claim| claim.note(keys::SHORTAGE, "true"));
        let out_of_time = due().old_claim(|claim| claim.age(LAST_MOMENT));
        assert_eq!([due(), in_shortage, out_of_time].map(|fleet| keeps_zone(fleet, &spec)), [true, false, false]);
    }
}

/// Adds a Ready Pod of the ReplicaSet with this hash, below the Argo Rollout `cart`.
fn of_rollout(fleet: Fleet, hash: &str, node: &str) -> Fleet {
    let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": format!("cart-{hash}"), "uid": hash, "controller": true});
    let name = format!("cart-{}", fleet.objects.len());
    let fleet = fleet.pod(&name, node, |pod| pod.label("rollouts-pod-template-hash", hash));
    fleet.patch(Kind::Pod, &name, json!({"metadata": {"ownerReferences": [owner]}}))
}

#[test]
fn preview_pods_do_not_stand_in_for_the_active_ones_of_an_argo_rollout() {
    let pods = [("blue", "node-a"), ("blue", "node-other"), ("green", "node-x"), ("green", "node-x"), ("green", "node-x")];
    let fleet = pods.into_iter().fold(due().other_pool("other", days(7)), |fleet, (hash, node)| of_rollout(fleet, hash, node));
    assert_step_contains(&fleet, &["other: start:", "shares ReplicaSet shop/cart-blue with a more urgent node"]);
}

#[test]
fn a_stored_drain_that_names_a_whole_argo_rollout_is_followed() {
    let entry = merged(just_gone(), &json!({"workloads": [[["shop", "Rollout", "cart", null], 1]]}));
    let fleet = Fleet { scales: [(("Rollout".into(), "cart".into()), 1)].into(), ..due().drained("web", 1, entry) };
    assert_step_contains(&fleet, &["no rotation can start (settling)"]);
    assert_eq!(starts(&of_rollout(fleet, "blue", "node-x")), "placeholder a");
}

/// The node `a` never expires, and has been due for so long.
pub fn without_deadline(fleet: Fleet, due: TimeDelta) -> Fleet {
    fleet.note(keys::RESTART_REQUESTED, ago(due)).old_claim(|claim| claim.age(days(30)).spec("expireAfter", json!("Never")))
}

#[test]
fn a_workload_over_a_limit_holds_its_node_unless_many_pods_are_ready_elsewhere() {
    assert_step_contains(&over_limit(with_pods(due(), 9, 0)), &["web: idle:", "NodeHeld", "only 9 Pods of StatefulSet shop/db are known"]);
    assert_eq!(starts(&over_limit(with_pods(due(), 10, 0))), "placeholder a");
}

#[test]
fn without_a_deadline_it_holds_the_node_for_two_windows() {
    let after = |due_for| over_limit(with_pods(without_deadline(due().with_derived_age(), due_for), 0, 0));
    assert_step_contains(&after(days(5)), &["web: idle:", "is replaced once it has been due for two windows"]);
    assert_eq!(starts(&after(days(8))), "placeholder a");
}

#[test]
fn a_node_that_is_replaced_although_a_budget_allows_nothing_is_warned_of() {
    let asked_for = due().budgeted().old_claim(|claim| claim.note(keys::ROTATE_REQUESTED, ago(mins(1))));
    assert_step_contains(&asked_for, &["web: start:", "ForceExpected", "PodDisruptionBudget shop/app allows no disruption", "shop/app-a"]);
}

#[test]
fn the_last_pod_of_a_healthy_workload_is_not_drained_beside_a_hanging_drain_even_at_the_last_moment() {
    let hanging = due().old_claim(|claim| claim.age(LAST_MOMENT)).host("x", |claim| claim.deleting(mins(30)));
    assert_step_contains(&hanging.serving("node-a").serving("node-x"), &["web: idle:", "this one is left to expire"]);
}

/// The node `a` is requested, and has one Pod of `db`. A drain in another NodePool has moved the other one.
fn requested_after_drain(entry: Value) -> Fleet {
    let requested = due().old_claim(|claim| claim.note(keys::ROTATE_REQUESTED, ago(mins(1))));
    requested.other_pool("other", mins(20)).serving("node-a").wanting(2).drained("other", 2, entry)
}

fn is_started(fleet: &Fleet) -> bool {
    decided(fleet, &config()).steps["web"].action == Action::Start
}

#[test]
fn a_request_waits_for_a_healthy_pod_that_our_drain_has_just_moved() {
    let fleet = requested_after_drain(just_gone());
    assert!(!is_started(&fleet.clone().unready("node-other", mins(1))));
    assert!(is_started(&fleet.serving("node-other")));
}

#[test]
fn that_wait_ends_within_settle_timeout_if_the_pod_is_never_created_or_keeps_being_recreated() {
    let gone_for = |minutes| requested_after_drain(json!({"ended": ago(mins(minutes))}));
    assert_eq!([9, 10].map(|minutes| is_started(&gone_for(minutes))), [false, true]);
    assert_eq!([9, 10].map(|minutes| is_started(&gone_for(minutes).unready("node-other", mins(1)))), [false, true]);
}

#[test]
fn that_wait_ends_within_settle_timeout_beside_a_drain_that_hangs() {
    let draining_for = |minutes| {
        let in_other = |object: Object| object.label(keys::NODEPOOL_LABEL, "other");
        let fleet = requested_after_drain(json!({})).host("old", |claim| in_other(claim).state("draining").deleting(mins(minutes)));
        is_started(&fleet.change(Kind::NodePool, "other", |pool| pool.note(keys::ACTIVE_ROTATION, "old")).serving("node-old"))
    };
    assert_eq!([9, 10].map(draining_for), [false, true]);
}

#[test]
fn a_request_does_not_wait_for_a_workload_that_was_unhealthy_before_the_drain_or_is_broken() {
    let unhealthy = merged(just_gone(), &json!({"ill": [["shop", "StatefulSet", "db", [1, ""]]]}));
    for entry in [unhealthy, merged(overdue(), &just_gone())] {
        assert!(is_started(&requested_after_drain(entry).unready("node-other", mins(1))));
    }
}

#[test]
fn a_request_does_not_wait_for_a_pod_that_no_rotation_has_moved() {
    let requested = due().old_claim(|claim| claim.note(keys::ROTATE_REQUESTED, ago(mins(1))));
    assert!(is_started(&requested.serving("node-a").unready("node-x", mins(1))));
}
