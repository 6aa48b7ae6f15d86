//! The choice of the way, and the limits on marks, taints and the budget for drift.

use super::*;
use crate::{
    effect::{ClaimWrite, Effect, NodeWrite, PoolWrite},
    rotation::{blocker_table::BlockerKind, context::Config, records, slots::cluster, step::Step},
};

impl Object {
    /// Karpenter began an attempt that long ago.
    pub fn disrupted(self, reason: &str, since: TimeDelta) -> Self {
        let mut claim = self.condition("DisruptionReason", "True");
        let condition = claim.0["status"]["conditions"].as_array_mut().unwrap().last_mut().unwrap();
        merge(condition, &json!({"reason": reason, "lastTransitionTime": ago(since)}));
        claim
    }
}

impl Fleet {
    fn marked(self, name: &str, since: TimeDelta) -> Self {
        let mark = |claim: Object| claim.note(keys::HASH, "noderotation").note(keys::HASH_WAS, "v3/1").drifted();
        self.hashed(name, mark).recorded(name, json!({"at": ago(since)}))
    }

    fn with(self, names: &str) -> Self {
        names.split(' ').fold(self, |fleet, name| fleet.hashed(name, |claim| claim))
    }
}

pub fn by_karpenter() -> Fleet {
    let fleet = fleet().surge("by", json!("Karpenter")).surge("atOnce", json!(3));
    fleet.note(keys::HASH, "1").note(keys::HASH_VERSION, "v3").budget("100%")
}

/// `a` was marked that long ago.
pub fn waiting(since: TimeDelta) -> Fleet {
    by_karpenter().marked("a", since)
}

pub fn launching(since: TimeDelta) -> Fleet {
    let entry = json!({"at": ago(since + secs(10)), "begun": ago(since), "reason": "Drifted"});
    waiting(since).recorded("a", entry).old_claim(|claim| claim.disrupted("Drifted", since))
}

pub fn draining(since: TimeDelta) -> Fleet {
    let begun = since + mins(1);
    let entry = json!({"at": ago(begun), "begun": ago(begun), "deleted": ago(since), "reason": "Drifted"});
    launching(begun).recorded("a", entry).old_claim(|claim| claim.deleting(since))
}

/// The NodeClaims that a step marks, or `placeholder` and the one that it anchors.
fn started(step: &Step) -> String {
    let names = step.effects().filter_map(|planned| match &planned.effect {
        Effect::Claim(name, ClaimWrite::Mark { .. }) => Some(name.clone()),
        Effect::Pool(_, PoolWrite::Anchor { claim, .. }) => Some(format!("placeholder {claim}")),
        _ => None,
    });
    names.collect::<Vec<_>>().join(" ")
}

pub fn starts(fleet: &Fleet) -> String {
    started(&only_step(fleet))
}

/// The Nodes that get the taint, and those that lose it.
fn taints(fleet: &Fleet) -> [usize; 2] {
    let step = only_step(fleet);
    let count = |is_due| {
        step.writes().filter(|planned| matches!(&planned.effect, Effect::Node(_, write) if *write == NodeWrite::Taint { is_due })).count()
    };
    [count(true), count(false)]
}

#[test]
fn one_node_is_replaced_first_then_as_many_as_the_strictest_limit_allows() {
    let fleet = by_karpenter().with("a b c d");
    assert_snapshot!(check(&fleet));
    assert_eq!(starts(&fleet.clone().with_passed_canary()), "a b c");
    assert_eq!(starts(&fleet.clone().with_passed_canary().budget("2")), "a b");
    assert_eq!(starts(&draining(mins(1)).with("b c d").with_passed_canary()), "b c");
    let limited = decided(&fleet.with_passed_canary(), &Config { max_in_flight: Some(1), ..config() });
    assert_eq!(started(&limited.steps["web"]), "a");
}

#[test]
fn each_row_of_the_table_chooses_its_way() {
    let one = || by_karpenter().with("a");
    let last_chance = |fleet: Fleet| fleet.old_claim(|claim| claim.age(days(13)));
    let failed = |fleet: Fleet| fleet.old_claim(|claim| claim.failed(hours(2)));
    let reserved = |types: Value| {
        let requirement = json!({"key": keys::CAPACITY_TYPE_LABEL, "operator": "In", "values": types});
        one().template(json!({"requirements": [requirement]})).old_claim(|claim| claim.label(keys::CAPACITY_TYPE_LABEL, "reserved"))
    };
    let too_late = one().surge("forcefulFallback", json!({"enabled": true})).old_claim(|claim| claim.age(days(14) - mins(30)));
    let disrupted = json!({"spec": {"taints": [{"key": keys::DISRUPTED_TAINT, "effect": "NoSchedule"}]}});
    for (case, fleet, expected) in [
        ("no budget", one().budget("0"), "placeholder a"),
        ("another version", one().note(keys::HASH_VERSION, "v4"), "placeholder a"),
        ("last chance", last_chance(one()), "a"),
        ("last chance after a failure", failed(last_chance(one())), "placeholder a"),
        ("last chance behind drift", last_chance(one()).host("b", Object::drifted), "placeholder a"),
        ("too late", too_late, "placeholder a"),
        ("only reserved", reserved(json!(["reserved"])), "placeholder a"),
        ("reserved or on-demand", reserved(json!(["reserved", "on-demand"])), "a"),
        ("no new node", one().template(json!({"taints": [{"key": "team", "effect": "NoSchedule"}]})), ""),
        ("drifted", one().old_claim(Object::drifted), ""),
        ("disrupted", one().patch(Kind::Node, "node-a", disrupted), ""),
        ("empty", one().without(Kind::Pod, "app-a"), "a"),
        ("empty after a failure", failed(one().without(Kind::Pod, "app-a")), "placeholder a"),
        ("held", one().budgeted(), ""),
        ("held at its last chance", last_chance(one().budgeted()), "placeholder a"),
    ] {
        assert_eq!(starts(&fleet), expected, "{case}");
    }
}

#[test]
fn a_node_that_karpenter_cannot_replace_backs_off_and_goes_behind_the_others() {
    assert_snapshot!(check(&waiting(mins(16))));
    let failed = |retries| move |claim: Object| claim.failed(hours(2)).note(keys::RETRY_COUNT, retries);
    assert_eq!(starts(&by_karpenter().with("a b").old_claim(failed("1"))), "b");
    let by_placeholder = |retries| starts(&due().claim("b", |claim| claim).old_claim(failed(retries)));
    assert_eq!(["1", "2"].map(by_placeholder), ["placeholder a", "placeholder b"]);
    let last_chance = due().claim("b", |claim| claim).old_claim(|claim| failed("2")(claim).age(days(13)));
    assert_eq!(starts(&last_chance), "placeholder a");
}

#[test]
fn if_the_first_node_hangs_in_its_drain_another_is_the_first() {
    assert_eq!([24, 25].map(|minutes| starts(&draining(mins(minutes)).with("b c"))), ["", "b"]);
}

#[test]
fn if_other_nodes_use_up_the_budgets_for_long_the_pool_uses_placeholders() {
    let fleet = by_karpenter().with("a").budget("10%").host("b", |claim| claim);
    let unready = fleet.clone().change(Kind::Node, "node-b", |node| node.condition("Ready", "Unknown"));
    assert_eq!([&fleet, &unready, &unready.clone().budget("2")].map(starts), ["a", "placeholder a", "a"]);
    assert_step_contains(&unready, &["DisruptionBlocked", "Node node-b is not Ready"]);
    let drains = |minutes| fleet.clone().change(Kind::NodeClaim, "b", |claim| claim.deleting(mins(minutes)));
    assert_eq!([&drains(5), &drains(30)].map(starts), ["", "placeholder a"]);
}

#[test]
fn each_mark_needs_room_for_a_whole_node_beside_all_that_are_in_flight() {
    for (resource, limit) in [("nodes", ["6", "5"]), ("cpu", ["24", "23"])] {
        let limited =
            |fleet: Fleet, limit| starts(&fleet.with_passed_canary().limits(json!({resource: limit}), json!({"cpu": "12", "nodes": "3"})));
        assert_eq!(limit.map(|limit| limited(by_karpenter().with("a b c d"), limit)), ["a b", "a"], "{resource}");
        assert_eq!(limit.map(|limit| limited(waiting(mins(1)).with("b c d"), limit)), ["b", ""], "{resource}");
        assert_eq!(limit.map(|limit| limited(draining(mins(1)).with("b c d e"), limit)), ["b", ""], "{resource}");
    }
}

#[test]
fn a_prelaunch_needs_room_of_its_own() {
    let queue = ["a", "b", "c", "d"].into_iter().fold(by_karpenter(), |fleet, name| fleet.marked(name, mins(1)));
    let queue = queue.host("new", |claim| claim.condition("Initialized", "Unknown"));
    let prelaunches = |limit: &str| only_step(&queue.clone().limits(json!({"nodes": limit}), json!({}))).after.len();
    assert_eq!(["13", "11", "9"].map(prelaunches), [4, 2, 0]);
}

#[test]
fn a_pool_at_its_limits_gets_one_mark_at_a_time_and_no_taint() {
    let fleet = by_karpenter()
        .with("a b c")
        .with_passed_canary()
        .with_free_nodes()
        .change(Kind::Node, "node-b", |node| node.label(keys::DUE, "true"));
    let limited = |cpu: &str| fleet.clone().limits(json!({"cpu": cpu}), json!({"cpu": "12"}));
    let seen = ["8", "12", "16"].map(|cpu| (starts(&limited(cpu)), taints(&limited(cpu))));
    assert_eq!(seen, [("a".into(), [0, 1]), ("a".into(), [0, 1]), ("a".into(), [2, 0])]);
}

#[test]
fn a_node_that_has_lost_its_claim_loses_the_taint() {
    let fleet = by_karpenter()
        .with("a")
        .with_free_nodes()
        .change(Kind::Node, "node-a", |node| node.label(keys::DUE, "true").label(keys::MARKED, "due"));
    let without_claim = fleet.clone().without(Kind::NodeClaim, "a");
    assert_eq!([&fleet, &without_claim, &without_claim.clone().ungoverned()].map(taints), [[0, 0], [0, 1], [0, 1]]);
    assert_eq!(taints(&without_claim.change(Kind::Node, "node-a", |node| node.deleting(mins(1)))), [0, 0]);
}

#[test]
fn no_placeholder_starts_in_the_pass_that_takes_a_lost_mark_back() {
    let unhashed = by_karpenter().claim("b", |claim| claim);
    assert_eq!(only_step(&unhashed).action, Action::Start);
    let lost = unhashed.hashed("a", |claim| claim.note(keys::HASH_WAS, "v3/1").age(days(1)));
    assert_eq!(only_step(&lost).action, Action::AwaitKarpenter);
}

#[test]
fn the_room_of_a_node_that_still_drains_brings_no_taint() {
    let limited = |cpu: &str| draining(mins(1)).with("b c").with_free_nodes().limits(json!({"cpu": cpu}), json!({"cpu": "8"}));
    assert_eq!(["12", "16"].map(|cpu| taints(&limited(cpu))), [[0, 0], [2, 0]]);
}

#[test]
fn a_taint_goes_although_the_nodepool_has_lost_its_annotations_and_its_policy() {
    let tainted = due().ungoverned().change(Kind::Node, "node-a", |node| node.label(keys::DUE, "true").label(keys::MARKED, "due"));
    assert_eq!(taints(&tainted), [0, 1]);
    assert_eq!(decided(&tainted, &config()).sweep, []);
}

#[test]
fn a_budget_that_our_drain_in_another_pool_uses_up_is_no_news() {
    let shared = |used_up: TimeDelta| {
        let mut fleet = due().budgeted().other_pool("api", days(1));
        let condition =
            json!({"type": "DisruptionAllowed", "status": "False", "lastTransitionTime": ago(used_up), "reason": "", "message": ""});
        merge(&mut fleet.budgets[0]["status"], &json!({"expectedPods": 2, "conditions": [condition]}));
        fleet
    };
    let anchored = |pool: Object| pool.note(keys::ACTIVE_ROTATION, "api-0").note(keys::ACTIVE_ROTATION_STATE, "draining");
    let drains = |fleet: Fleet| fleet.change(Kind::NodePool, "api", anchored);
    let warns = |fleet: Fleet| check(&fleet).contains("NodeHeld");
    assert_eq!([drains(shared(mins(6))), shared(mins(6)), drains(shared(hours(1)))].map(warns), [false, true, true]);
}

#[test]
fn a_budget_that_lacks_a_pod_between_an_eviction_and_its_successor_is_no_news() {
    let warns = |(created, used_up): (TimeDelta, TimeDelta)| {
        let mut fleet = due().budgeted();
        let condition =
            json!({"type": "DisruptionAllowed", "status": "False", "lastTransitionTime": ago(used_up), "reason": "", "message": ""});
        let status = json!({"expectedPods": 1, "desiredHealthy": 1, "conditions": [condition]});
        let budget = json!({"metadata": {"creationTimestamp": ago(created)}, "spec": {"minAvailable": 1}, "status": status});
        merge(&mut fleet.budgets[0], &budget);
        check(&fleet).contains("NodeHeld")
    };
    assert_eq!([(days(9), secs(5)), (days(9), hours(1)), (secs(5), secs(5))].map(warns), [false, true, true]);
}

#[test]
fn findings_name_slow_nodes_but_no_budget_that_allows_all() {
    let findings = |fleet: Fleet| Vec::from_iter(only_step(&fleet).assessment.findings.iter().map(|finding| finding.code.name()));
    let fleet = || by_karpenter().surge("atOnce", json!(4)).with("a");
    let took = |minutes| {
        let initialized = json!([{"type": "Initialized", "status": "True", "lastTransitionTime": ago(days(6) - mins(minutes))}]);
        fleet().old_claim(|claim| claim.status("conditions", initialized))
    };
    let patient = || fleet().surge("readyTimeout", json!("30m"));
    for slow in [took(11), fleet().surge("provisioningEstimate", json!("11m")), patient()] {
        assert_eq!(findings(slow), ["LaunchesTooSlow"]);
    }
    for quick in [took(9), patient().surge("provisioningEstimate", json!("2m"))] {
        assert_eq!(findings(quick), Vec::<&str>::new());
    }
}

/// The nodes that each write of a step lets drift.
pub fn budgets(step: &Step) -> Vec<String> {
    let nodes = step.writes().filter_map(|planned| match &planned.effect {
        Effect::Pool(_, PoolWrite::Budgets { entries }) => entries[0]["nodes"].as_str(),
        _ => None,
    });
    nodes.map(str::to_owned).collect()
}

#[test]
fn drift_gets_the_slots_that_the_placeholder_and_other_pools_leave() {
    let drifting = fleet().setting("driftInWindows", json!(true)).surge("atOnce", json!(3)).with_passed_canary();
    let drifting = ["x", "y", "z"].into_iter().fold(drifting, |fleet, name| fleet.host(name, Object::drifted));
    assert_eq!(budgets(&only_step(&drifting)), ["3"]);
    assert_eq!(budgets(&only_step(&drifting.clone().claim("a", |claim| claim))), ["2"]);
    let under = |max, fleet: &Fleet| budgets(&decided(fleet, &Config { max_in_flight: Some(max), ..config() }).steps["web"]);
    assert_eq!(under(2, &drifting), ["0", "2"]);
    assert_eq!(under(2, &drifting.other_pool("api", days(6))), ["0"]);
}

#[test]
fn a_start_without_a_place_leaves_the_rotation_in_flight_alone() {
    let running =
        by_karpenter().with("b c").with_draining_anchor("a", mins(1)).hashed("a", |claim| claim.state("draining").deleting(mins(1)));
    let fleet = running.other_pool("api", days(8));
    let step = &decided(&fleet, &Config { max_in_flight: Some(2), ..config() }).steps["web"];
    assert_eq!((step.action, &step.start, step.running.len()), (Action::AwaitDrain, &None, 1));
    assert_eq!(step.assessment.gates.last().map(|gate| gate.kind), Some(BlockerKind::MaxInFlight));
}

fn without_record(fleet: Fleet) -> Fleet {
    fleet.change(Kind::NodePool, "web", |pool| pool.unnote(keys::MARKS))
}

#[test]
fn a_mark_and_a_record_each_go_alone_after_a_change_to_the_placeholder() {
    let changed = |fleet: Fleet| fleet.surge("by", json!("Placeholder")).surge("atOnce", Value::Null);
    assert_step_contains(&changed(without_record(waiting(mins(1)))), &["NodeClaim a: remove the mark"]);
    assert_step_contains(&changed(by_karpenter().recorded("gone", json!({"at": ago(hours(2))}))), &["record 0 NodeClaims"]);
}

#[test]
fn drifted_nodes_are_recorded_in_a_pool_that_uses_placeholders() {
    assert_step_contains(&fleet().setting("driftInWindows", json!(true)).host("x", Object::drifted), &["record 1 NodeClaims"]);
}

#[test]
fn a_record_that_only_notes_an_ignored_mark_is_not_written_again() {
    let ignored = by_karpenter().note(keys::MARKS, json!({"ignoredAt": ago(mins(1))}).to_string());
    assert!(!check(&ignored).contains("record 0 NodeClaims"));
}

#[test]
fn a_mark_without_a_record_is_taken_back_before_another_is_set() {
    let fleet = without_record(waiting(mins(1))).with("b").with_passed_canary();
    assert_step_contains(&fleet, &["NodeClaim a: remove the mark", "MarkRemoved"]);
    assert_eq!(starts(&fleet), "");
}

#[test]
fn a_begun_mark_without_a_record_enters_it_again_even_in_a_freeze() {
    for fleet in [launching(mins(1)), draining(mins(1))] {
        let fleet = without_record(fleet).note(keys::FREEZE, ago(hours(-1)));
        let step = only_step(&fleet);
        let record = step.before.iter().find_map(|planned| match &planned.effect {
            Effect::Pool(_, write @ PoolWrite::Record(record)) => Some((write, record)),
            _ => None,
        });
        let (write, record) = record.unwrap();
        assert!(record.to.claims["a"].phase.attempt().is_some() && write.changes(&fleet.load().pools["web"]));
    }
}

#[test]
fn rotations_that_the_record_does_not_show_yet_take_their_places_in_the_cluster() {
    let drifts = by_karpenter().hashed("a", |claim| claim.age(days(1)).drifted().disrupted("Drifted", secs(50)));
    let held = drifts.clone().setting("driftInWindows", json!(true));
    let in_flight = |fleet: Fleet| {
        let view = fleet.load();
        cluster::in_flight(&view, &records::read(&view), &Config { max_in_flight: Some(1), ..config() })
    };
    assert_eq!(in_flight(held.clone().recorded("a", json!({"due": "drift"}))), 1);
    assert_eq!([held, drifts].map(in_flight), [1, 0]);
    assert_eq!([without_record(waiting(mins(1))), waiting(mins(1))].map(in_flight), [1, 1]);
}

#[test]
fn a_node_that_is_not_ready_uses_up_our_own_budget_for_drift_too() {
    let fleet = by_karpenter().setting("driftInWindows", json!(true)).with("a").host("b", |claim| claim);
    let fleet = fleet.change(Kind::Node, "node-b", |node| node.condition("Ready", "Unknown"));
    assert_eq!([&fleet, &fleet.clone().surge("atOnce", json!(1))].map(starts), ["a", "placeholder a"]);
    let limited = decided(&fleet, &Config { max_in_flight: Some(5), ..config() });
    assert_eq!(started(&limited.steps["web"]), "placeholder a");
}

#[test]
fn a_mark_whose_place_older_drift_has_taken_waits_for_another() {
    let fleet = waiting(mins(1)).setting("driftInWindows", json!(true)).with_passed_canary();
    let fleet =
        fleet.hashed("x", |claim| claim.age(days(1)).drifted().disrupted("Drifted", secs(50))).recorded("x", json!({"due": "drift"}));
    let under = |max| budgets(&decided(&fleet, &Config { max_in_flight: Some(max), ..config() }).steps["web"]);
    assert_eq!([1, 2].map(under), [["1"], ["2"]]);
}

#[test]
fn a_mark_that_the_record_has_lost_is_taken_back_and_its_name_stays_for_one_pass() {
    let lost = waiting(mins(1)).change(Kind::NodePool, "web", |pool| pool.unnote(keys::MARKS));
    assert_step_contains(&lost, &["MarkRemoved", "record 1 NodeClaims"]);
}

#[test]
fn a_drift_that_no_pass_recorded_takes_a_place_until_its_drain_is_stuck() {
    let beside_drain = |since| {
        let draining = |claim: Object| claim.disrupted("Drifted", since).deleting(since);
        let fleet = by_karpenter().surge("atOnce", json!(1)).hashed("a", |claim| claim).hashed("b", draining);
        starts(&fleet.hashed("c", |claim| claim))
    };
    assert_eq!(beside_drain(mins(5)), "");
    assert_eq!(beside_drain(days(1)), "a");
}

#[test]
fn with_settle_timeout_zero_a_success_after_the_last_failure_counts_as_the_canary() {
    let unchecked = |fleet: Fleet| starts(&fleet.with("b c d").surge("settleTimeout", json!("0s")).surge("failurePause", json!("0s")));
    let after_failure = |since| by_karpenter().note(keys::LAST_ROTATION_AT, ago(mins(20))).note(keys::LAST_FAILURE_AT, ago(since));
    assert_eq!(
        [draining(mins(1)).without(Kind::NodeClaim, "a"), after_failure(mins(21)), after_failure(mins(20))].map(unchecked),
        ["b c d", "b c d", "b"]
    );
}

#[test]
fn the_end_of_a_drift_replacement_begins_no_canary() {
    let entry = json!({"due": "drift", "begun": ago(mins(2)), "deleted": ago(mins(1)), "reason": "Drifted"});
    let ended = by_karpenter().setting("driftInWindows", json!(true)).recorded("a", entry).host("new", |claim| claim);
    assert!(canary::stored(&ended.host("next", |claim| claim.age(days(1)).drifted())).is_untested());
}
