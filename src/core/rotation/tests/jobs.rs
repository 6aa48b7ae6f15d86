//! A due node that keeps getting new protected Jobs is cordoned from its second window on.

use super::*;
use crate::{candidates::Bucket, effect::Effect, rotation::context::Config};

const CORDONS_A: &str = "NodeClaim a: write noderotation.io/awaiting-jobs";
const UNCORDONS_A: &str = "restore node-a from a";

impl Fleet {
    /// Adds a claim that has been due since before the last window, and has a new Job.
    fn busy(self, claim: &str) -> Self {
        self.claim(claim, |claim| claim.age(days(10) + hours(12))).with_job(claim, mins(5))
    }

    /// Cordoned `a` for its Jobs that long ago.
    pub fn cordoned(self, since: TimeDelta) -> Self {
        let waiting = |claim: Object| claim.state("pending").note(keys::STARTED_AT, ago(since)).note(keys::AWAITING_JOBS, ago(since));
        self.anchored("a").moved("web", "awaitingJobs", json!(["a"])).old_claim(waiting).change(Kind::Node, "node-a", |node| node.held("a"))
    }
}

/// Nodes that never expire, and have been due by a restart for that long.
fn restarted(since: TimeDelta) -> Fleet {
    workloads::without_deadline(due().with_derived_age(), since)
}

fn always_open(fleet: Fleet) -> Fleet {
    fleet.setting("maintenanceWindows", json!([{"timezone": "UTC", "days": ["Mon-Sun"], "start": "00:00", "end": "24:00"}]))
}

/// Nodes live for 30 days, so that a second window isn't the last one.
fn long_lived(fleet: Fleet) -> Fleet {
    let claims = Vec::from_iter(fleet.objects.keys().filter(|(kind, _)| *kind == Kind::NodeClaim).cloned());
    claims.iter().fold(fleet, |fleet, (kind, name)| fleet.change(*kind, name, |claim| claim.spec("expireAfter", json!("720h"))))
}

fn busy() -> Fleet {
    long_lived(fleet().busy("a"))
}

fn cordons(fleet: &Fleet) -> bool {
    check(fleet).contains(CORDONS_A)
}

#[test]
fn it_is_cordoned_and_nothing_is_launched_or_drained() {
    assert_snapshot!(check(&busy()), @"
    asks nodes of web
    asks node-a, pods on node-a, local volumes
    asks budgets in shop
    web: start: starting the rotation of NodeClaim a on Node node-a, age 252h, deadline 2026-12-21T15:00:00Z; it is held, so it is only cordoned
      NodePool web: write noderotation.io/moved-workloads
      anchor web on a | says RotationStarted
      begin a from [None, Failed] now | refused: SurgeRefused | instead: give up
      [cordon node-a] | instead: step aside
      NodeClaim a: write noderotation.io/awaiting-jobs | refused: SurgeRefused | instead: step aside
    ");
}

#[test]
fn the_cordon_waits_for_the_second_window_or_for_a_day() {
    let with_job = |since| restarted(since).with_job("a", mins(5));
    assert_eq!([days(3), days(4)].map(|since| cordons(&with_job(since))), [false, true]);
    assert_eq!([hours(23), hours(25)].map(|since| cordons(&always_open(with_job(since)))), [false, true]);
    let first_window = check(&with_job(days(3)));
    assert!(first_window.contains("Normal AwaitingJobs") && !first_window.contains("NodeHeld"), "{first_window}");
    assert!(first_window.contains("cordoned from 2026-12-05T02:00:00Z on"), "{first_window}");
}

#[test]
fn it_applies_to_drift_and_max_age() {
    let never = || fleet().claim("a", |claim| claim.age(days(5)).spec("expireAfter", json!("Never"))).with_job("a", mins(5));
    assert!(!cordons(&never()));
    assert!(cordons(&never().setting("replaceDrifted", json!(true)).old_claim(|claim| claim.drifted_since(days(4)))));
    assert!(cordons(&never().with_derived_age().setting("maxAge", json!("20d")).old_claim(|claim| claim.age(days(18)))));
}

#[test]
fn a_single_long_job_or_another_hold_keeps_the_node_uncordoned() {
    let unready_replica = busy().serving("node-a").unready("node-x", hours(1));
    for fleet in [restarted(days(4)).with_job("a", days(5)), busy().budgeted(), unready_replica] {
        let told = check(&fleet);
        assert!(told.contains("web: idle") && told.contains("Warning NodeHeld"), "{told}");
    }
}

#[test]
fn a_long_job_among_new_ones_is_reported_as_a_hold() {
    assert_step_contains(&restarted(days(3)).with_job("a", mins(5)).with_job("a", hours(7)), &["Warning NodeHeld"]);
}

#[test]
fn no_cordon_is_announced_for_a_time_after_the_deadline() {
    let late = always_open(fleet()).setting("ageThreshold", json!("320h")).claim("a", |claim| claim.age(hours(321)));
    let told = check(&late.with_job("a", mins(5)));
    assert!(told.contains("Warning NodeHeld") && !told.contains("AwaitingJobs"), "{told}");
}

#[test]
fn the_wait_outlasts_ready_timeout_without_a_warning() {
    let waiting = busy().cordoned(mins(50));
    assert_snapshot!(check(&waiting), @"
    asks nodes of web
    asks pods on node-a, local volumes
    asks budgets in shop
    web: await-surge: The node of NodeClaim a is cordoned until its Jobs have finished, or until 2026-12-02T06:00:00Z: Pod shop/job-4: karpenter.sh/do-not-disrupt=true.
      begin a from [Pending] now | refused: SurgeRefused | instead: give up
      [cordon node-a] | instead: step aside
      ! Normal AwaitingJobs on NodePool web (a): [the words of the action]
      wakes 2026-12-02T03:01:00Z
    ");
    assert_eq!(only_step(&waiting).assessment.in_flight[0].begun, None);
}

#[test]
fn when_the_jobs_have_finished_the_attempt_gets_a_full_ready_timeout() {
    let finished = long_lived(fleet().claim("a", |claim| claim.age(days(11)))).cordoned(mins(50));
    assert_step_contains(&finished, &["web: start", "NodeClaim a: write noderotation.io/started-at"]);
    assert_step_contains(&finished.old_claim(|claim| claim.note(keys::STARTED_AT, ago(mins(1)))), &["create the placeholder of a"]);
}

#[test]
fn a_request_ends_the_wait() {
    let requested = busy().cordoned(mins(50)).old_claim(|claim| claim.note(keys::ROTATE_REQUESTED, ago(mins(1))));
    assert_step_contains(&requested, &["NodeClaim a: write noderotation.io/started-at"]);
}

#[test]
fn only_a_cordon_from_the_first_half_of_its_window_has_run_out_when_that_closes() {
    let backs_off = |since| check(&busy().cordoned(since).when(at("2026-12-02T06:00:00Z"))).contains("back off a");
    assert_eq!([-hours(1), -hours(1) - secs(1)].map(backs_off), [true, false]);
}

#[test]
fn the_node_is_uncordoned_without_a_failure_when_its_time_is_over() {
    let waiting = || busy().cordoned(mins(50));
    for (fleet, why) in [
        (waiting().when(at("2026-12-02T06:00:00Z")), "the window has closed"),
        (always_open(busy()).cordoned(hours(6)), "6 hours have passed"),
        (waiting().note(keys::FREEZE, ago(-hours(1))), "the NodePool is paused"),
        (waiting().note(keys::ABORT, "a"), "a user aborted that"),
        (waiting().with_job("a", hours(7)), "6 hours have passed"),
    ] {
        assert_step_contains(&fleet, &[why, UNCORDONS_A, "WithoutOutcome"]);
    }
    assert!(!check(&always_open(busy()).cordoned(hours(6) - secs(1))).contains(UNCORDONS_A));
}

#[test]
fn the_cordon_delays_other_nodes_by_one_pass_and_busy_nodes_take_turns() {
    assert!(cordons(&long_lived(busy().claim("b", |claim| claim))));
    let both = long_lived(fleet().busy("a").busy("b"));
    assert_step_contains(&both, &["starting the rotation of NodeClaim a"]);
    let tried = both.old_claim(|claim| claim.state("failed").note(keys::FAILED_AT, ago(days(3))));
    assert_step_contains(&tried, &["starting the rotation of NodeClaim b"]);
}

fn requested(claim: Object) -> Object {
    claim.note(keys::ROTATE_REQUESTED, ago(mins(1)))
}

#[test]
fn other_nodes_start_beside_a_wait() {
    let waiting = || busy().cordoned(mins(50));
    for fleet in [waiting().claim("b", |claim| claim), waiting().claim("b", requested)] {
        let is_started = only_step(&fleet).detail.starts_with("starting the rotation of NodeClaim b");
        assert!(is_started && !check(&fleet).contains(UNCORDONS_A), "{}", check(&fleet));
    }
}

fn just_cordoned(claim: Object) -> Object {
    claim.state("pending").note(keys::STARTED_AT, ago(mins(1))).note(keys::AWAITING_JOBS, ago(mins(1)))
}

#[test]
fn there_are_as_many_waits_as_slots_and_only_a_last_chance_displaces_one() {
    let starts_b = |fleet: &Fleet| check(fleet).contains("anchor web on b");
    let has_time = long_lived(busy().cordoned(mins(50)).busy("b"));
    let last_chance = busy().cordoned(mins(50)).claim("b", |claim| claim.age(days(13))).with_job("b", mins(5));
    let both_last = last_chance.clone().old_claim(|claim| claim.age(days(29)));
    assert_eq!([&has_time, &last_chance, &both_last].map(starts_b), [false, true, false]);

    let displaced = last_chance.change(Kind::NodeClaim, "b", just_cordoned).note(keys::FURTHER_ROTATIONS, r#"[{"claim": "b"}]"#);
    assert_step_contains(&displaced, &[UNCORDONS_A, "more urgent nodes wait for theirs"]);
    assert!(
        !check(&displaced).contains("back off a") && check(&displaced).contains("NodeClaim b is cordoned until"),
        "{}",
        check(&displaced)
    );
    assert_step_contains(&displaced.surge("maxSurge", json!(2)), &["NodeClaim a is cordoned until", "NodeClaim b is cordoned until"]);
}

#[test]
fn waits_leave_anchors_for_rotations() {
    let is_another_cordoned = |waits: usize| {
        let names = Vec::from_iter((1..waits).map(|index| format!("w{index}")));
        let fleet =
            names.iter().fold(busy().cordoned(mins(50)), |fleet, name| fleet.busy(name).change(Kind::NodeClaim, name, just_cordoned));
        let further = Value::from_iter(names.iter().map(|name| json!({"claim": name}))).to_string();
        only_step(&long_lived(fleet.busy("b")).note(keys::FURTHER_ROTATIONS, further).surge("maxSurge", json!(100))).start.is_some()
    };
    assert_eq!([49, 50].map(is_another_cordoned), [true, false]);
}

/// Gives each node 4 CPUs, and the NodePool room for so many more.
fn with_room_for(fleet: Fleet, more: usize) -> Fleet {
    let claims = Vec::from_iter(fleet.objects.keys().filter(|(kind, _)| *kind == Kind::NodeClaim).cloned());
    let sized =
        claims.iter().fold(fleet, |fleet, (kind, name)| fleet.change(*kind, name, |claim| claim.status("capacity", json!({"cpu": "4"}))));
    sized.limits(json!({"cpu": 4 * (claims.len() + more)}), json!({"cpu": 4 * claims.len()}))
}

#[test]
fn displaced_jobs_do_not_get_the_last_room_in_the_limits_before_a_node_that_is_as_urgent() {
    let beside = |age| busy().claim("b", |claim| claim.age(age));
    let last_chance = |fleet: Fleet| fleet.old_claim(|claim| claim.age(days(29) + hours(12)));
    let has_time = beside(days(6)).change(Kind::NodeClaim, "b", |claim| claim.spec("expireAfter", json!("720h")));
    let fleets = [busy(), has_time, last_chance(beside(days(6))), last_chance(beside(days(13)))];
    assert_eq!(fleets.clone().map(|fleet| cordons(&with_room_for(fleet, 1))), [true, false, true, false]);
    assert_eq!(fleets.map(|fleet| cordons(&with_room_for(fleet, 2))), [true; 4]);
}

#[test]
fn a_finished_wait_starts_although_its_displaced_jobs_have_filled_the_limits() {
    let with_node_of = |age| with_room_for(finished().host("new", |claim| claim.age(age)), 0);
    assert_eq!([mins(40), mins(60)].map(|age| ends_wait(&with_node_of(age), "a")), [true, false]);
}

#[test]
fn a_finished_wait_needs_a_free_slot_and_then_comes_first() {
    let behind_b = beside_b(|claim| claim).placeholder("b", |pod| pod).surge("maxSurge", json!(1));
    assert!(!ends_wait(&behind_b, "a"));
    assert_eq!(Vec::from_iter(only_step(&behind_b).assessment.flights().map(|flight| flight.claim.as_str())), ["b", "a"]);
    assert!(ends_wait(&finished().claim("b", requested), "a"));
}

#[test]
fn a_finished_wait_that_misses_its_window_does_not_blame_its_jobs() {
    let told = check(&finished().when(at("2026-12-02T06:00:00Z")));
    assert!(told.contains(UNCORDONS_A) && !told.contains("back off a"), "{told}");
}

#[test]
fn the_wait_is_not_the_canary() {
    assert_step_contains(
        &long_lived(busy().cordoned(mins(50)).busy("b")).surge("maxSurge", json!(3)),
        &["starting the rotation of NodeClaim b"],
    );
}

/// `a` has been cordoned for 50 minutes, and its Jobs have finished.
fn finished() -> Fleet {
    long_lived(due()).cordoned(mins(50))
}

#[test]
fn workloads_are_recorded_and_warnings_given_when_the_jobs_have_finished() {
    let with_pods = |fleet: Fleet| {
        fleet.serving("node-a").pod("bare", "node-a", |pod| pod).patch(Kind::Pod, "bare", json!({"metadata": {"ownerReferences": []}}))
    };
    let outcome = |fleet: Fleet| (canary::record(&fleet).drains.len(), check(&fleet).contains("PodNotRecreated"));
    assert_eq!([busy(), busy().cordoned(mins(5)), finished()].map(with_pods).map(outcome), [(0, false), (0, false), (1, true)]);
}

#[test]
fn the_workloads_that_an_earlier_version_recorded_for_a_wait_are_dropped() {
    let recorded = busy().serving("node-a").cordoned(mins(50)).moved("web", "drains", json!({"a": drain_of("db", mins(50))}));
    assert!(canary::record(&recorded).drains.is_empty());
}

#[test]
fn the_wait_has_no_outcome_however_the_node_ends() {
    let waiting = || busy().cordoned(mins(50));
    for fleet in [
        waiting().old_claim(|claim| claim.deleting(mins(1))),
        waiting().old_claim(|claim| claim.condition("DisruptionReason", "True")),
        waiting().without(Kind::NodeClaim, "a"),
        finished().note(keys::ABORT, "a"),
    ] {
        let told = check(&fleet);
        assert!(told.contains("WithoutOutcome") && !told.contains("RotationExpired") && !told.contains("RotationFailed"), "{told}");
    }
}

#[test]
fn after_its_jobs_it_passes_the_checks_of_a_start() {
    assert!(ends_wait(&finished(), "a"));
    let sized = finished().old_claim(|claim| claim.status("capacity", json!({"cpu": "4"}))).pod("large", "node-a", |pod| pod);
    let canary = beside_b(|claim| claim).placeholder("b", |pod| pod).canary(json!({}));
    for (cause, fleet) in [
        ("cooldownAfter", finished().note(keys::LAST_ROTATION_AT, ago(mins(1)))),
        ("failurePause", finished().note(keys::LAST_FAILURE_AT, ago(mins(1)))),
        ("has not recovered", finished().unready("node-x", mins(3)).drained("web", 1, just_gone())),
        ("spec.limits", sized.limits(json!({"nodes": "1"}), json!({"nodes": "1"}))),
        ("another node is the canary", canary),
    ] {
        let why = only_step(&fleet).assessment.in_flight.pop().unwrap().waiting_for;
        assert!(!ends_wait(&fleet, "a") && why.contains("has finished its Jobs") && why.contains(cause), "{why}");
    }
}

fn held(fleet: &Fleet) -> (usize, bool) {
    (only_step(fleet).assessment.census.get(&Bucket::Held).copied().unwrap_or_default(), check(fleet).contains("NodeHeld"))
}

#[test]
fn a_node_with_young_jobs_is_only_held_once_a_cordon_has_run_out() {
    let first_window = restarted(mins(30));
    for fleet in [first_window.clone().with_job("a", mins(5)), first_window.with_job("a", hours(1)), busy(), busy().cordoned(mins(5))] {
        assert_eq!(held(&fleet), (0, false), "{}", check(&fleet));
    }
    let run_out = |fleet: Fleet| fleet.old_claim(|claim| claim.note(keys::BACKED_OFF_AT, ago(hours(20))));
    assert_eq!(held(&run_out(busy().cordoned(mins(5)))), (1, true));
    assert_eq!(held(&run_out(long_lived(busy().cordoned(mins(5)).claim("b", |claim| claim.age(days(9)))))), (1, true));
}

#[test]
fn a_node_with_a_job_of_over_six_hours_is_held_and_the_next_one_is_cordoned() {
    let fleet = long_lived(fleet().busy("a").busy("b")).with_job("a", hours(7));
    assert_step_contains(&fleet, &["starting the rotation of NodeClaim b"]);
    assert_eq!(held(&fleet), (1, true));
}

/// The two ways in which `a` and `b` can't be drained together: they run a pair, or share a PDB that allows one Pod.
fn entangled(fleet: &Fleet) -> [Fleet; 2] {
    let pair = fleet.clone().running("db", "node-a", |pod| pod).running("db", "node-b", |pod| pod);
    let covered = |pod: Object| pod.label("tier", "front");
    let mut shared = fleet.clone().running("cart", "node-a", covered).running("shop", "node-b", covered);
    let status = json!({"currentHealthy": 2, "desiredHealthy": 1, "disruptionsAllowed": 1, "expectedPods": 2});
    let spec = json!({"selector": {"matchLabels": {"tier": "front"}}});
    shared.budgets.push(json!({"metadata": {"name": "front", "namespace": "shop"}, "spec": spec, "status": status}));
    [pair, shared]
}

#[test]
fn the_wait_does_not_hold_a_node_that_shares_a_workload_or_a_pdb() {
    for fleet in entangled(&busy().cordoned(mins(50)).claim("b", |claim| claim)) {
        assert_step_contains(&fleet.surge("maxSurge", json!(2)).with_passed_canary(), &["starting the rotation of NodeClaim b"]);
    }
}

/// `a` waits, but its Jobs have finished. `b` has the second slot, and is `pending` too.
fn beside_b(change: impl FnOnce(Object) -> Object) -> Fleet {
    let started = |claim: Object| change(claim.state("pending").note(keys::STARTED_AT, ago(mins(1))));
    let both = long_lived(due().cordoned(mins(50)).claim("b", started));
    both.surge("maxSurge", json!(2)).with_passed_canary().note(keys::FURTHER_ROTATIONS, r#"[{"claim": "b"}]"#)
}

fn ends_wait(fleet: &Fleet, claim: &str) -> bool {
    check(fleet).contains(&format!("NodeClaim {claim}: write noderotation.io/started-at"))
}

#[test]
fn after_its_jobs_it_waits_for_such_a_node_that_started_meanwhile() {
    let both = beside_b(|claim| claim).placeholder("b", |pod| pod);
    assert!(ends_wait(&both, "a"), "{}", check(&both));
    for fleet in entangled(&both) {
        assert!(!ends_wait(&fleet, "a"), "{}", check(&fleet));
    }
}

#[test]
fn only_one_wait_ends_in_a_pass() {
    let both = beside_b(|claim| claim.note(keys::AWAITING_JOBS, ago(mins(1))));
    assert_eq!([ends_wait(&both, "a"), ends_wait(&both, "b")], [true, false]);
    let still_busy = both.with_job("a", mins(5));
    assert_eq!([ends_wait(&still_busy, "a"), ends_wait(&still_busy, "b")], [false, true]);
}

#[test]
fn a_finished_wait_gets_its_placeholder_and_is_announced_once() {
    let finished = long_lived(due()).cordoned(mins(50));
    let steps = decided(&finished, &Config { max_in_flight: Some(1), rehearse: true, ..config() }).steps;
    assert!(steps["web"].effects().any(|planned| matches!(planned.effect, Effect::Placeholder(_))));
    assert!(!check(&finished).contains("RotationStarted"));
}

#[test]
fn an_older_wait_that_a_shortage_blocks_keeps_no_younger_one_cordoned() {
    let both = beside_b(|claim| claim.note(keys::AWAITING_JOBS, ago(mins(1))).label(keys::ZONE_LABEL, "b"));
    let short = both.claim("c", |claim| starved(claim, mins(1)));
    assert_eq!([ends_wait(&short, "a"), ends_wait(&short, "b")], [false, true], "{}", check(&short));
}

#[test]
fn a_finished_wait_launches_nothing_while_another_nodepool_tries_for_all() {
    let failing = |fleet: Fleet, name| fleet.pool(name, |pool| pool.note(keys::NO_NODE_AT, ago(mins(20))));
    let trying = long_lived(due()).cordoned(mins(50)).other_pool("api", days(6)).placeholder("api", |pod| pod);
    let trying = trying.change(Kind::NodePool, "api", |pool| pool.note(keys::ACTIVE_ROTATION, "api"));
    assert!(ends_wait(&trying, "a"));
    let told = check(&["x", "y", "z"].into_iter().fold(trying, failing));
    assert!(told.contains("NoLaunches") && !told.contains("io/started-at") && !told.contains(UNCORDONS_A), "{told}");
}

#[test]
fn a_node_that_is_no_longer_due_is_uncordoned() {
    assert_step_contains(&busy().cordoned(mins(50)).setting("ageThreshold", json!("400h")), &[UNCORDONS_A, "no longer due"]);
}

#[test]
fn under_max_in_flight_it_only_takes_a_slot_when_it_begins_and_ends() {
    let steps = |fleet: Fleet, change: fn(Object) -> Object| {
        let fleet = fleet.other_pool("other", days(6)).change(Kind::NodeClaim, "other", |claim| claim.spec("expireAfter", json!("720h")));
        let fleet = fleet.change(Kind::NodeClaim, "other", change);
        decided(&fleet, &Config { max_in_flight: Some(1), ..config() }).steps
    };
    let actions = |fleet, change| {
        let steps = steps(fleet, change);
        [steps["web"].action, steps["other"].action]
    };
    assert_eq!(actions(busy(), |claim| claim), [Action::Start, Action::Gated]);
    assert_eq!(actions(busy(), requested), [Action::Gated, Action::Start]);
    assert_eq!(actions(busy().cordoned(mins(50)), |claim| claim), [Action::AwaitSurge, Action::Start]);
    assert_eq!(actions(finished(), requested), [Action::Start, Action::Gated]);
}

#[test]
fn drift_that_waits_for_jobs_is_only_stalled_after_its_second_window() {
    let drifted = |since| {
        let fleet = fleet().claim("a", |claim| claim.age(days(30)).spec("expireAfter", json!("Never")).drifted_since(since));
        let progress = json!({"drifted": 1, "movedAt": ago(since)}).to_string();
        let fleet = fleet.with_derived_age().setting("replaceDrifted", json!(true)).note(keys::DRIFT_PROGRESS, progress);
        check(&fleet.with_job("a", mins(5))).contains("DriftStalled")
    };
    assert_eq!([days(5), days(8)].map(drifted), [false, true]);
}

#[test]
fn a_job_that_a_pdb_protects_is_waited_for_even_in_its_init_containers() {
    let with_job = |age| {
        let pending =
            restarted(mins(30)).pod("job", "node-a", |pod| pod.label("app", "db").age(age).phase("Pending").condition("Ready", "False"));
        let mut fleet = pending.patch(Kind::Pod, "job", owned("batch/v1", "Job")).allowing(0);
        fleet.budgets[0]["status"] = json!({"currentHealthy": 0, "desiredHealthy": 0, "disruptionsAllowed": 0, "expectedPods": 0});
        fleet
    };
    assert_step_contains(&with_job(mins(1)), &["web: idle", "Normal AwaitingJobs"]);
    assert_step_contains(&with_job(hours(7)), &["web: idle", "Warning NodeHeld", "Wait until the Pod completes"]);
}

#[test]
fn a_job_is_young_for_six_hours() {
    assert_eq!([hours(6), hours(6) + secs(1)].map(|age| held(&restarted(mins(30)).with_job("a", age))), [(0, false), (1, true)]);
}

#[test]
fn only_a_job_that_began_after_the_node_became_due_leads_to_a_cordon() {
    let window = |start, end| json!({"timezone": "UTC", "days": ["Mon-Sun"], "start": start, "end": end});
    let second_window = restarted(hours(5)).setting("maintenanceWindows", json!([window("22:00", "23:00"), window("02:00", "06:00")]));
    assert_eq!([hours(5), hours(5) - secs(1)].map(|age| cordons(&second_window.clone().with_job("a", age))), [false, true]);
}

#[test]
fn a_rotation_that_was_canceled_in_the_first_window_is_no_cordon_that_has_run_out() {
    let first_window_end = days(4) - hours(3);
    let canceled =
        |since| restarted(days(4)).with_job("a", mins(5)).cordoned(mins(5)).old_claim(|claim| claim.note(keys::BACKED_OFF_AT, ago(since)));
    assert_eq!([first_window_end, first_window_end - secs(1)].map(|since| held(&canceled(since))), [(0, false), (1, true)]);
}

#[test]
fn a_cordon_for_jobs_taints_no_other_node() {
    assert_eq!(taints::taints(&long_lived(fleet().busy("a").busy("b"))), "");
}

#[test]
fn the_next_node_at_its_last_chance_is_only_reported_as_held_if_its_grace_period_may_cut_young_jobs_short() {
    let is_reported = |grace: &str| {
        let late = |claim: Object| claim.age(days(14) - hours(5)).spec("terminationGracePeriod", json!(grace));
        check(&fleet().claim("a", late).with_job("a", mins(5)).claim("b", late).with_job("b", mins(5))).contains("NodeHeld")
    };
    assert_eq!(["5h59m", "6h"].map(is_reported), [true, false]);
}
