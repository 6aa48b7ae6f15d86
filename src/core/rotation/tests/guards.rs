//! Starts that can't end well, and the checks before each deletion.

use super::*;
use crate::{
    effect::{ClaimWrite, Effect},
    view::{NOMINATED, Need, Volume},
};

/// Two due nodes; `a` is the older one.
pub fn two() -> Fleet {
    fleet().claim("a", |claim| claim.age(days(8))).claim("b", |claim| claim)
}

fn app(fleet: Fleet, patch: Value) -> Fleet {
    fleet.patch(Kind::Pod, "app-a", patch)
}

fn protected(fleet: Fleet) -> Fleet {
    fleet.change(Kind::Pod, "app-a", |pod| pod.note(keys::DO_NOT_DISRUPT, "true"))
}

fn affinity(terms: &[Value]) -> Value {
    json!({"spec": {"affinity": requiring(terms)}})
}

const A: &str = "starting the rotation of NodeClaim a";
const B: &str = "starting the rotation of NodeClaim b";

#[test]
fn a_node_whose_pod_fits_no_new_node_steps_aside() {
    let tainted = two().template(json!({"taints": [{"key": "team", "effect": "NoSchedule"}]}));
    let tainted = tainted.patch(Kind::Pod, "app-b", json!({"spec": {"tolerations": [{"key": "team", "operator": "Exists"}]}}));
    assert_step_contains(
        &tainted,
        &[
            B,
            "PodFitsNoNewNode",
            "Pod shop/app-a can't be scheduled on any new node of the NodePool: it doesn't tolerate the taint team:NoSchedule",
        ],
    );

    let moved = two().template(json!({"requirements": [{"key": keys::ZONE_LABEL, "operator": "In", "values": ["b"]}]}));
    let zone = |operator, value| term(keys::ZONE_LABEL, operator, &[value]);
    assert_step_contains(
        &app(moved.clone(), affinity(&[zone("In", "a")])),
        &[B, "requires a different value of topology.kubernetes.io/zone"],
    );
    assert_step_contains(&app(moved.clone(), affinity(&[zone("NotIn", "b")])), &[B]);
    assert_step_contains(&app(moved, affinity(&[zone("In", "a"), zone("In", "b")])), &[A]);

    let drifted = two().old_claim(|claim| claim.label("team", "x").condition("Drifted", "True"));
    let drifted = drifted.change(Kind::Node, "node-a", |node| node.label("team", "x"));
    assert_step_contains(
        &app(drifted.clone(), json!({"spec": {"nodeSelector": {"team": "x"}}})),
        &[B, "requires a different value of team"],
    );
    assert_step_contains(&app(drifted, affinity(&[zone("In", "a")])), &[A]);
}

#[test]
fn no_room_is_ordered_for_needs_that_nobody_has() {
    let device = json!({"spec": {"containers": [{"name": "c", "resources": {"requests": {"cpu": "1", "example.com/nothing": "1"}}}]}});
    assert_step_contains(&app(two(), device), &["placeholder of a (cpu 1)"]);
    let empty = "placeholder of a ()";
    assert_step_contains(&app(two(), json!({"spec": {"nodeSelector": {"disk": "none"}}})), &[empty]);
    assert_step_contains(
        &app(two(), json!({"metadata": {"ownerReferences": null}})),
        &[empty, "PodNotRecreated", "won't be recreated: shop/app-a."],
    );
    assert_step_contains(
        &app(two(), json!({"metadata": {"deletionTimestamp": ago(secs(-20)), "deletionGracePeriodSeconds": 30}})),
        &[empty],
    );
}

#[test]
fn a_pod_that_stops_slowly_is_reported_and_holds_its_node_while_it_stops() {
    let slow = app(two(), json!({"spec": {"terminationGracePeriodSeconds": 43200}}));
    assert_step_contains(&slow, &[A, "PodGraceTooLong", "terminationGracePeriod 1h", "shop/app-a (12h)"]);
    let stopping = json!({"metadata": {"deletionTimestamp": ago(hours(-10)), "deletionGracePeriodSeconds": 43200}});
    assert_step_contains(&app(slow, stopping), &[B, "Pod shop/app-a: terminating since"]);
}

#[test]
fn a_terminating_pod_holds_its_node_only_if_it_outlasts_a_usual_drain() {
    let is_held = |fleet: Fleet, minutes_left: i64| {
        let stopping = json!({"metadata": {"deletionTimestamp": ago(mins(-minutes_left)), "deletionGracePeriodSeconds": 43200}});
        check(&app(fleet, stopping)).contains("Pod shop/app-a: terminating since")
    };
    let with_grace = |grace: Value| two().old_claim(|claim| claim.spec("terminationGracePeriod", grace));
    for (fleet, limit) in [
        (two(), 10),
        (two().surge("drainEstimate", json!("1m")), 10),
        (two().surge("drainEstimate", json!("30m")), 30),
        (with_grace(json!("5m")), 5),
        (with_grace(Value::Null), 10),
        (two().surge("drainTimeout", json!("7m")), 7),
    ] {
        assert_eq!([limit, limit + 1].map(|left| is_held(fleet.clone(), left)), [false, true], "{limit}");
    }
}

#[test]
fn a_pod_that_begins_to_terminate_during_an_attempt_holds_the_drain_only_if_it_outlasts_the_grace_period() {
    let drains = |minutes_left: i64| {
        let stopping = json!({"metadata": {"deletionTimestamp": ago(mins(-minutes_left)), "deletionGracePeriodSeconds": 43200}});
        only_step(&app(surged(mins(5)), stopping)).action == Action::Drain
    };
    assert_eq!([30, 60, 61].map(drains), [true, true, false]);
}

#[test]
fn a_budget_holds_a_node_by_any_kind_of_selector() {
    for selector in [json!({"matchLabels": {"tier": "db"}}), json!({"matchExpressions": [{"key": "tier", "operator": "Exists"}]})] {
        let mut fleet = app(two(), json!({"metadata": {"labels": {"tier": "db"}}}));
        fleet.budgets.push(json!({"metadata": {"namespace": "shop", "name": "db"}, "spec": {"selector": selector}}));
        assert_step_contains(&fleet, &[B, "PodDisruptionBudget db allows no disruption"]);
    }
}

#[test]
fn a_volume_on_the_node_holds_it() {
    let mount = json!({"spec": {"volumes": [{"persistentVolumeClaim": {"claimName": "data"}}]}});
    let with = |term: Value| Fleet {
        volume: Some(Volume::Bound { driver: None, name: "disk".into(), terms: vec![typed(&term)] }),
        ..app(two(), mount.clone())
    };
    assert_step_contains(
        &with(term(keys::HOSTNAME_LABEL, "In", &["host"])),
        &[B, "Pod shop/app-a: PersistentVolume disk is local to the node"],
    );
    assert_step_contains(&with(term("driver.example.com/node", "In", &["node-a"])), &[B]);
    assert_step_contains(&with(term(keys::ZONE_LABEL, "In", &["a"])), &[A]);

    let waiting = |age, volume| {
        let fleet = two().note(keys::LAST_ROTATION_AT, ago(mins(11))).pod("db", "", |pod| pod.age(age));
        Fleet { volume: Some(volume), ..fleet.patch(Kind::Pod, "db", mount.clone()) }
    };
    assert_step_contains(
        &waiting(mins(12), Volume::Forbidden),
        &["no rotation can start (pod-stranded)", "PodStranded on NodePool web (shop/db)"],
    );
    assert_step_contains(&waiting(days(1), Volume::Forbidden), &[A]);
    assert_step_contains(&waiting(mins(12), Volume::Unbound), &[A]);
}

#[test]
fn a_node_behind_a_limit_lets_the_others_go_first() {
    let terms = |count| app(two(), affinity(&vec![term(keys::ZONE_LABEL, "In", &["a"]); count]));
    assert_step_contains(&terms(100), &[A]);
    assert_step_contains(&terms(101), &[B, "NodeUnjudged", "Pod shop/app-a has 101 scheduling terms"]);
    assert_step_contains(&app(two(), json!({"spec": {"tolerations": vec![json!({}); 10_000]}})), &[B, "10001 scheduling entries"]);
    let expressions = json!([{"key": "k", "operator": "In", "values": vec!["v"; 5000]}]);
    for labels in [json!({}), json!({"of": "another"})] {
        let mut crowded = (0..100).fold(two(), |fleet, index| fleet.pod(&format!("p{index}"), "node-a", |pod| pod));
        let selector = json!({"matchLabels": labels, "matchExpressions": expressions});
        crowded.budgets.push(json!({"metadata": {"namespace": "shop"}, "spec": {"selector": selector}}));
        assert_step_contains(&crowded, &[B, "more than 500000 comparisons"]);
    }

    let unread = |fleet| Fleet { failing: [(Need::PodsOn("node-a".into()), "too large".into())].into(), ..fleet };
    assert_step_contains(&unread(two()), &[B, "can't check whether it is safe to drain: the Pods on Node node-a: too large"]);
    assert_step_contains(&unread(surged(mins(16))), &["rollback: ", "restore node-a"]);
}

#[test]
fn no_number_of_held_nodes_hides_a_free_one() {
    let held = (0..130).map(|index| format!("held-{index}")).fold(fleet().claim("b", |claim| claim), |fleet, name| {
        let pod = json!({"metadata": {"namespace": name, "annotations": {keys::DO_NOT_DISRUPT: "true"}}});
        fleet.claim(&name, |claim| claim.age(days(8))).patch(Kind::Pod, &format!("app-{name}"), pod)
    });
    assert!((0..3).any(|pass| action(&held.when(now() + mins(pass))).contains(B)));
}

fn deletes(fleet: &Fleet) -> bool {
    let step = only_step(fleet);
    step.effects().any(|planned| matches!(planned.effect, Effect::Claim(_, ClaimWrite::Delete { .. } | ClaimWrite::Reap { .. })))
}

/// `a` is in its last window, and has no grace period.
fn last_chance(fleet: Fleet) -> Fleet {
    fleet.old_claim(|claim| claim.age(days(14) - mins(30)).spec("terminationGracePeriod", Value::Null))
}

#[test]
fn without_a_grace_period_a_held_node_is_cordoned_first_and_given_up_without_a_failure() {
    let held = |fleet| last_chance(protected(fleet));
    let alone = held(due());
    assert_step_contains(&held(two()), &[B]);
    for fleet in [&alone, &held(fleet().awaiting(mins(5)))] {
        let told = check(fleet);
        assert!(told.contains("cordon node-a") && !told.contains("create the placeholder"), "{told}");
    }
    assert_step_contains(&last_chance(fleet().awaiting(mins(5))), &["create the placeholder"]);
    assert_step_contains(
        &held(fleet().awaiting(mins(16))),
        &["release: canceling the rotation of NodeClaim a: its node is still held", "back off a", "WithoutOutcome"],
    );
    let again = alone.clone().old_claim(|claim| claim.state("failed").note(keys::FAILED_AT, ago(mins(40))));
    assert_step_contains(&again, &["anchor web on a |"]);
    assert_step_contains(&again.anchored("a"), &["NoRetry"]);

    let job = |fleet| app(fleet, json!({"spec": {"restartPolicy": "Never"}}));
    assert_step_contains(&job(alone), &["create the placeholder"]);
    assert!(deletes(&job(held(surged(mins(5))))) && !deletes(&held(surged(mins(5)))));
}

#[test]
fn each_check_stops_the_deletion_of_the_old_claim() {
    let resumed = surged(mins(5)).old_claim(|claim| claim.state("draining")).change(Kind::Node, "node-b", |node| node.frozen("a"));
    let taint = |key| json!({"spec": {"taints": [{"key": key, "effect": "NoSchedule"}]}});
    let faults = [
        (Kind::Pod, "app-a", json!({"metadata": {"annotations": {keys::DO_NOT_DISRUPT: "true"}}})),
        (Kind::Node, "node-b", json!({"status": {"conditions": []}})),
        (Kind::Node, "node-b", json!({"spec": {"unschedulable": true}})),
        (Kind::Node, "node-b", json!({"metadata": {"labels": {keys::NODEPOOL_LABEL: "db"}}})),
        (Kind::Node, "node-b", json!({"metadata": {"deletionTimestamp": ago(secs(1))}})),
        (Kind::Node, "node-b", taint("team")),
        (Kind::Node, "node-b", json!({"status": {"allocatable": {"pods": "1"}}})),
        (Kind::NodeClaim, "b", json!({"metadata": {"deletionTimestamp": ago(secs(1))}})),
    ];
    for good in [surged(mins(5)), resumed.clone()].map(|fleet| fleet.pod("there", "node-b", |pod| pod)) {
        assert!(deletes(&good));
        for (kind, name, fault) in &faults {
            assert!(!deletes(&good.clone().patch(*kind, name, fault.clone())), "{fault}");
        }
    }
    assert!(!deletes(&resumed.clone().change(Kind::Node, "node-b", |node| node.frozen("other"))));
    let starting = resumed.change(Kind::NodeClaim, "b", |claim| claim.condition("Initialized", "False"));
    assert_eq!([0, 11].map(|later| only_step(&starting.when(now() + mins(later))).action), [Action::AwaitSurge, Action::Release]);
    assert_step_contains(&protected(surged(mins(16))), &["RotationFailed", "the old node is held: Pod shop/app-a"]);

    let fallback = last_chance(due().surge("forcefulFallback", json!({"enabled": true})));
    for good in [fallback.clone(), fallback.with_draining_anchor("a", mins(1)).note(keys::ROTATION_MODE, keys::MODE_FORCEFUL_FALLBACK)] {
        assert!(deletes(&good) && !deletes(&protected(good)));
    }
}

#[test]
fn a_rollback_deletes_only_the_node_that_came_for_its_placeholder() {
    let nominated = |claim: &str| {
        let fleet = fleet().awaiting(mins(16)).placeholder("a", |pod| pod).host("b", |claim| claim.condition("Initialized", "Unknown"));
        fleet.event("karpenter", NOMINATED, &format!("Pod should schedule on: nodeclaim/{claim}"))
    };
    let late = |fleet: Fleet| fleet.change(Kind::NodeClaim, "b", |claim| claim.age(mins(14)));
    assert!(deletes(&late(nominated("b"))) && !deletes(&late(nominated("bb"))));
    assert!(!check(&nominated("bb")).contains("SurgeNodeNotReady"));
    let serving = late(nominated("b").pod("there", "node-b", |pod| pod));
    assert!(!deletes(&serving));
    assert_step_contains(&serving, &["SurgeNodeNotReady on NodePool web (b)"]);
}

#[test]
fn an_anchor_opens_no_gate_and_an_empty_one_is_none() {
    assert!(
        action(&two().anchored("a").when(now() + hours(5)))
            .starts_with("release: canceling the rotation of NodeClaim a: the next maintenance window")
    );
    assert_step_contains(&two().anchored(""), &["sweep: drop orphans of web", A]);
}

/// So many pools, each with a due node.
fn pools(count: usize) -> Fleet {
    (0..count).fold(fleet(), |fleet, index| fleet.other_pool(&format!("p{index:02}"), days(6)))
}

#[test]
fn many_pools_begin_a_window_in_groups() {
    let starts = |minute| action(&pools(25).when(at("2026-12-02T02:00:00Z") + mins(minute))).matches("starting the rotation").count();
    assert_eq!([0, 1, 2, 3, 4].map(starts), [5, 10, 15, 20, 25]);
}

#[test]
fn while_no_node_comes_one_pool_tries_for_all() {
    let failed = |count| {
        (0..count).fold(pools(5), |fleet, index| {
            fleet.change(Kind::NodePool, &format!("p0{index}"), |pool| {
                pool.note(keys::NO_NODE_AT, ago(mins(20))).note(keys::LAST_FAILURE_AT, ago(mins(20)))
            })
        })
    };
    let starts = |fleet: Fleet| action(&fleet).matches("starting the rotation").count();
    assert_eq!(
        [failed(2), failed(3), failed(3).awaiting(mins(1)).placeholder("a", |pod| pod), failed(3).host("new", |claim| claim)].map(starts),
        [5, 1, 0, 5]
    );
    assert_eq!(starts(protected(failed(3).awaiting(mins(1)))), 1, "a node that is only cordoned tries for nobody");
    assert_step_contains(&failed(3), &["NoLaunches on NodePool p00", "only NodePool p03 keeps retrying"]);
}

#[test]
fn karpenter_is_not_called_silent_if_it_lacks_capacity_or_launches_a_node() {
    let waiting = placed(|pod| pod.age(mins(5)));
    assert_step_contains(&waiting, &["SurgeIgnored"]);
    let starting = json!({"spec": {"taints": [{"key": "readiness.k8s.io/network", "effect": "NoSchedule"}]}});
    assert_eq!(
        only_step(&waiting.clone().host("b", |claim| claim).patch(Kind::Node, "node-b", starting)).events().cloned().collect::<Vec<_>>(),
        []
    );
    assert_step_contains(
        &waiting.event("karpenter", "InsufficientCapacityError", "sold out"),
        &["SurgeUnschedulable", "karpenter: sold out"],
    );
}

#[test]
fn volumes_block_a_drain_only_while_karpenter_waits_for_them() {
    let blames = |reason: &str| {
        let fleet = fleet().with_draining_anchor("a", mins(20)).host("a", |claim| claim.state("draining").deleting(mins(20)));
        let status = json!({"status": {"conditions": [{"type": "VolumesDetached", "status": "False", "reason": reason}]}});
        action(&fleet.patch(Kind::NodeClaim, "a", status)).contains("VolumesDetached is False")
    };
    assert!(blames("AwaitingVolumeDetachment") && !blames("TerminationGracePeriodElapsed"));
}

#[test]
fn an_annotation_begins_no_line_of_its_own() {
    let told = action(&two().anchored("a\n::stop-commands::"));
    assert!(told.contains("stop-commands") && !told.contains('\n'), "{told}");
}
