//! The watch over moved workloads, from their first Ready moment until they have recovered.

use super::{
    canary::{after_pass, record},
    *,
};
use crate::stored::{
    moved,
    watch::{Health, Watch},
};

impl Object {
    /// A Pod whose condition `Ready` has had this status for so long.
    fn readiness(self, status: &str, since: TimeDelta) -> Self {
        self.status("conditions", json!([{"type": "Ready", "status": status, "lastTransitionTime": ago(since)}]))
    }

    pub fn ready_for(self, since: TimeDelta) -> Self {
        self.readiness("True", since)
    }

    /// A Pod of this age that has not been Ready yet.
    pub fn starting(self, age: TimeDelta) -> Self {
        self.age(age).readiness("False", age)
    }

    /// A Pod that has restarted so many times, last so long ago, and is Ready again.
    pub fn restarted(self, times: u32, since: TimeDelta) -> Self {
        let container = json!({"restartCount": times, "lastState": {"terminated": {"finishedAt": ago(since)}}});
        self.ready_for(since).status("containerStatuses", json!([container]))
    }
}

impl Fleet {
    /// Changes the Pod of this workload that was added last.
    fn last_pod(self, workload: &str, change: impl FnOnce(Object) -> Object) -> Self {
        let numbers = self.objects.keys().filter_map(|(_, name)| name.strip_prefix(workload)?.strip_prefix('-')?.parse::<usize>().ok());
        let name = format!("{workload}-{}", numbers.max().unwrap());
        self.change(Kind::Pod, &name, change)
    }

    /// That Pod lost its readiness so long ago.
    pub fn lapsed(self, workload: &str, since: TimeDelta) -> Self {
        let delay = self.delay;
        self.last_pod(workload, |pod| pod.readiness("False", since - delay))
    }

    /// That Pod loses its readiness now, and ten minutes pass.
    pub fn crashed(self, workload: &str) -> Self {
        after_pass(self.lapsed(workload, secs(0)), mins(10))
    }
}

/// `db` has four Pods on nodes that stay, and one on `a`. The sixth was moved, and has been Ready for five minutes.
fn watched() -> Fleet {
    let others = due().serving("node-a").serving("node-z").mostly_elsewhere().watching("web", "db", 6, mins(5));
    others.running("db", "node-x", |pod| pod.age(mins(6)).ready_for(mins(5)))
}

fn broken(fleet: &Fleet) -> usize {
    only_step(fleet).assessment.not_back
}

fn is_watched(fleet: &Fleet) -> bool {
    !record(fleet).watches.is_empty()
}

/// The node of the watched workload has been gone for so long.
fn gone_for(fleet: Fleet, since: TimeDelta) -> Fleet {
    let mut watches = json!(record(&fleet).watches);
    watches[0]["ended"] = json!(ago(since));
    watches[0]["since"] = json!(ago(since + mins(5)));
    watches[0]["health"]["readyAt"] = json!(ago(since));
    fleet.moved("web", "watches", watches)
}

/// The only Pod of `db` was moved, and has been Ready for five minutes.
fn single() -> Fleet {
    due().watching("web", "db", 1, mins(5)).running("db", "node-x", |pod| pod.age(mins(6)).ready_for(mins(5)))
}

#[test]
fn a_watched_workload_holds_nothing_and_has_recovered_after_settle_timeout() {
    assert_eq!(starts(&watched()), "placeholder a");
    assert_eq!([secs(299), mins(5)].map(|span| is_watched(&watched().when(now() + span))), [true, false]);
}

#[test]
fn a_moved_pod_that_stays_unready_breaks_its_workload_in_every_pool() {
    let crashed = watched().crashed("db");
    assert_step_contains(&crashed, &["web: idle:", "Warning WorkloadNotBack", "from the drain of NodeClaim old: 5 of 6 Pods are Ready"]);
    let elsewhere = crashed.moved("web", "watches", json!([])).other_pool("other", mins(20)).watching("other", "db", 6, mins(5));
    assert_step_contains(&elsewhere, &["web: idle:", "NodeHeld"]);
}

#[test]
fn a_pod_breaks_its_workload_once_it_is_older_than_settle_timeout_and_unready_for_a_fifth_of_it() {
    let unready = |age, since| broken(&watched().last_pod("db", |pod| pod.age(age)).lapsed("db", since));
    assert_eq!([unready(secs(599), mins(4)), unready(mins(10), secs(119)), unready(mins(10), mins(2))], [0, 0, 1]);
}

#[test]
fn a_workload_that_has_lost_its_pod_keeps_the_slot_until_it_is_broken() {
    assert_eq!(
        [single(), single().lapsed("db", secs(0)), single().crashed("db").alerted_earlier()].map(|fleet| starts(&fleet)),
        ["placeholder a", "", "placeholder a"]
    );
}

#[test]
fn one_unready_pod_of_many_holds_nothing_for_two_minutes() {
    assert_eq!([secs(119), mins(2)].map(|since| starts(&watched().lapsed("db", since))), ["placeholder a", ""]);
}

#[test]
fn a_late_workload_keeps_only_the_slot_of_its_latest_drain() {
    let entry = |since| json!({"since": ago(since), "ended": ago(mins(1)), "workloads": [[["shop", "StatefulSet", "db", [1, ""]], 2]]});
    let late = due().surge("maxSurge", json!(2)).with_passed_canary().serving("node-z").unready("node-x", mins(3));
    let both = late.clone().moved("web", "drains", json!({"x": entry(mins(5)), "y": entry(mins(4))}));
    assert_eq!(starts(&both), "placeholder a");
    assert_step_contains(&both.surge("maxSurge", json!(1)), &["(settling)", "from the drain of NodeClaim y"]);
}

#[test]
fn the_successor_of_a_pod_that_the_kubelet_evicted_breaks_the_workload() {
    let evicted = |age| single().last_pod("db", |pod| pod.phase("Failed")).running("db", "node-x", |pod| pod.starting(age));
    assert_eq!([mins(9), mins(10)].map(|age| broken(&evicted(age))), [0, 1]);
    assert_step_contains(&evicted(mins(10)), &["raise surge.settleTimeout"]);
    assert!(!check(&single().crashed("db")).contains("raise surge.settleTimeout"), "that Pod had started");
}

#[test]
fn a_pod_that_keeps_restarting_breaks_its_workload_when_the_watch_ends() {
    let outcome = |gone, age, times, last| {
        let fleet = gone_for(watched().last_pod("db", |pod| pod.age(age).restarted(times, last)), gone);
        (broken(&fleet), is_watched(&fleet))
    };
    let looping = |gone| {
        let fleet = gone_for(watched(), gone).last_pod("db", |pod| pod.age(mins(20)).restarted(2, mins(3)));
        (broken(&fleet), is_watched(&fleet))
    };
    assert_eq!([mins(19), mins(20)].map(looping), [(0, true), (1, true)]);
    assert_eq!(outcome(mins(20), mins(14), 1, mins(3)), (0, false), "it has restarted once");
    assert_eq!(outcome(mins(20), mins(12), 2, mins(3)), (0, true), "it may only have restarted at its start");
}

#[test]
fn the_watch_lasts_while_no_new_pod_is_ready_and_ends_with_a_break_after_twice_settle_timeout() {
    let recreated = |fleet: Fleet| {
        let delay = fleet.delay;
        fleet.last_pod("db", |pod| pod.starting(-delay))
    };
    let lost = recreated(gone_for(single(), mins(19)));
    let after = |span| recreated(after_pass(lost.clone(), span));
    assert_eq!([mins(19), mins(20)].map(|span| (broken(&after(span)), is_watched(&after(span)))), [(0, true), (1, true)]);
}

#[test]
fn only_a_broken_workload_that_lacks_half_of_its_pods_is_down() {
    let fleets = [single().lapsed("db", mins(1)), watched().crashed("db"), single().crashed("db")];
    assert_eq!(fleets.map(|fleet| only_step(&fleet).assessment.down), [0, 0, 1]);
}

#[test]
fn a_pod_that_loses_its_readiness_with_a_deleted_node_breaks_nothing() {
    assert_eq!(broken(&watched().host("x", |claim| claim.deleting(mins(2))).crashed("db")), 0);
}

#[test]
fn a_broken_workload_holds_its_nodes_until_it_has_been_ready_for_settle_timeout() {
    let restarted = after_pass(watched().crashed("db"), mins(1)).last_pod("db", |pod| pod.ready_for(-mins(11)));
    assert_step_contains(
        &restarted,
        &["web: idle:", "is recovering until 2026-12-02T03:21:00Z: 6 of 6 Pods are Ready", "The hold ends by itself"],
    );
    assert_eq!([mins(9), mins(10)].map(|span| starts(&after_pass(restarted.clone(), span))), ["", "placeholder a"]);
}

#[test]
fn a_broken_workload_that_only_has_short_lapses_is_released_after_twice_settle_timeout() {
    let just_ready = |fleet: Fleet| {
        let delay = fleet.delay;
        fleet.last_pod("db", |pod| pod.ready_for(-delay))
    };
    let calm = just_ready(after_pass(watched().crashed("db"), mins(1)));
    assert_eq!([mins(19), mins(20)].map(|span| broken(&just_ready(after_pass(calm.clone(), span)))), [1, 0]);
}

#[test]
fn a_broken_workload_has_not_recovered_while_it_needs_a_pod_on_the_draining_node() {
    let draining = watched().host("old", |claim| claim.deleting(mins(14))).last_pod("db", |pod| pod.on("node-old"));
    let workloads = json!([[["shop", "StatefulSet", "db", [1, ""]], 6]]);
    let watch = json!({"claim": "old", "since": ago(mins(15)), "workloads": workloads, "health": {"brokenAt": ago(mins(2))}});
    let broken_earlier = draining.moved("web", "watches", json!([watch]));
    assert_step_contains(&after_pass(broken_earlier, mins(10)), &["WorkloadNotBack"]);
}

#[test]
fn a_restart_between_two_passes_restarts_the_clock() {
    let restarted = watched().last_pod("db", |pod| pod.ready_for(mins(1)));
    assert_eq!([mins(8), mins(9)].map(|span| is_watched(&restarted.when(now() + span))), [true, false]);
}

#[test]
fn a_deploy_that_keeps_replacing_pods_breaks_nothing_and_the_watch_ends() {
    let deploying = |gone| {
        let fleet = gone_for(watched(), gone).last_pod("db", |pod| pod.starting(mins(1)));
        let fleet = fleet.running("db", "node-y", |pod| pod.age(mins(2)).ready_for(mins(1)));
        (broken(&fleet), is_watched(&fleet))
    };
    assert_eq!([mins(19), mins(20)].map(deploying), [(0, true), (0, false)]);
}

#[test]
fn the_crashing_pod_of_a_failed_deploy_breaks_nothing_while_the_moved_pod_is_starting() {
    let crashing = due().drained("web", 1, just_gone()).running("db", "node-x", |pod| pod.age(mins(12))).lapsed("db", mins(3));
    let starting = crashing.clone().running("db", "node-y", |pod| pod.starting(mins(2)));
    assert_eq!([crashing, starting].map(|fleet| broken(&fleet)), [1, 0]);
}

#[test]
fn a_pod_gets_settle_timeout_from_its_start_on_a_node() {
    let drained = due().drained("web", 1, json!({"ended": ago(mins(11))}));
    let started =
        |since| drained.clone().running("db", "node-x", |pod| pod.starting(since).age(mins(12)).status("startTime", json!(ago(since))));
    assert_eq!([mins(9), mins(10)].map(|since| broken(&started(since))), [0, 1]);
}

#[test]
fn pods_that_are_recreated_again_and_again_break_a_workload_only_if_none_becomes_ready() {
    let drained = due().drained("web", 2, json!({"ended": ago(mins(20))})).running("db", "node-x", |pod| pod.starting(mins(1)));
    let with_other = |age| drained.clone().running("db", "node-y", |pod| pod.age(age).ready_for(mins(2)));
    assert_eq!([days(1), mins(5)].map(|age| broken(&with_other(age))), [1, 0]);
}

#[test]
fn a_workload_has_not_recovered_while_another_drain_evicts_its_unready_pod() {
    let unready = due().drained("web", 1, just_gone()).running("db", "node-x", |pod| pod.starting(mins(2)));
    let evicted = |fleet: Fleet| fleet.last_pod("db", |pod| pod.deleting(-mins(10)));
    assert_step_contains(&evicted(unready.clone()), &["no rotation can start (settling)", "terminating"]);
    assert_eq!(broken(&after_pass(evicted(after_pass(unready.when(now() + mins(8)), mins(1))), mins(10))), 1);
}

#[test]
fn a_workload_that_leaves_the_cordoned_node_is_watched_even_if_the_rotation_is_rolled_back() {
    let started = record(&due().serving("node-a"));
    let left = |fleet: Fleet| {
        let recorded = fleet.note(keys::MOVED, json!(started).to_string()).when(now() + mins(2));
        recorded.running("db", "node-x", |pod| pod.age(-mins(1)).ready_for(-mins(2)))
    };
    for fleet in [fleet().awaiting(secs(0)), fleet().claim("a", |claim| claim.failed(secs(0)))] {
        assert_eq!(broken(&after_pass(left(fleet), mins(5)).crashed("db")), 1);
    }
}

#[test]
fn a_workload_that_was_already_crashing_is_watched_but_does_not_count_toward_a_halt() {
    let counted = |before: Fleet| {
        let started = json!(record(&before)).to_string();
        let moved = fleet().note(keys::MOVED, started).when(now() + mins(5)).running("db", "node-x", |pod| pod.age(-mins(1))).crashed("db");
        (broken(&moved), record(&moved).watches.iter().flat_map(Watch::counted).count())
    };
    let restarted = |times, since| due().running("db", "node-a", |pod| pod.ready_for(since).restarted(times, since));
    let half_ready = due().serving("node-a").unready("node-a", hours(1));
    assert_eq!(
        [restarted(9, mins(10)), restarted(1, mins(1)), restarted(9, mins(1)), half_ready].map(counted),
        [(1, 1), (1, 1), (1, 0), (1, 0)]
    );
}

#[test]
fn a_workload_with_a_pod_that_has_long_been_restarting_recovers_as_soon_as_it_has_enough() {
    let is_watched_after_move = |times| {
        let other = |fleet: Fleet| fleet.running("db", "node-z", |pod| pod.age(days(20)).restarted(times, mins(1)));
        let started = json!(record(&other(due().serving("node-a")))).to_string();
        is_watched(
            &other(fleet())
                .note(keys::MOVED, started)
                .when(now() + mins(5))
                .running("db", "node-x", |pod| pod.age(-mins(4)).ready_for(-mins(5))),
        )
    };
    assert_eq!([1, 4000].map(is_watched_after_move), [true, false]);
}

#[test]
fn broken_workloads_of_an_earlier_version_still_halt_the_pool_and_watched_ones_can_break() {
    let entry = |name: &str, is_losing| {
        let overdue = json!({"at": ago(mins(5)), "moved": 3, "inARow": false, "isLosing": is_losing});
        json!({"since": ago(mins(30)), "ended": ago(mins(15)), "overdue": overdue, "workloads": [[["shop", "StatefulSet", name, [1, ""]], 1]]})
    };
    let stored = |is_losing| {
        let crashing = ["one", "two"].into_iter().fold(due(), |fleet, name| fleet.running(name, "node-x", |pod| pod.starting(mins(20))));
        crashing.moved("web", "drains", json!({"x": entry("one", is_losing), "y": entry("two", is_losing)}))
    };
    let outcome = |fleet: Fleet| (broken(&fleet), only_step(&fleet).assessment.are_nodes_bad);
    assert_eq!([true, false].map(stored).map(outcome), [(2, true), (2, false)]);
    let rechecked = due().serving("node-z").running("db", "node-x", |pod| pod.age(mins(3)).ready_for(mins(2))).in_doubt("web", mins(2));
    assert_eq!(broken(&after_pass(rechecked, mins(1)).crashed("db")), 1);
}

#[test]
fn a_full_record_keeps_the_oldest_workloads_and_those_of_other_namespaces() {
    let watch = |index: usize| {
        let namespace = if index < 398 { "tenant" } else { "shop" };
        let workloads = Vec::from_iter((0..20).map(|one| json!([[namespace, "Deployment", format!("app-{index}-{one}"), [1, ""]], 10])));
        let health = json!({"readyAt": ago(mins(1)), "brokenAt": (index % 2 == 1).then(|| ago(mins(2))), "cleared": index % 2 == 1});
        json!({"claim": format!("general-{index}"), "since": ago(mins(9)), "workloads": workloads, "health": health})
    };
    let mut record: moved::Moved = typed(&json!({"watches": Vec::from_iter((0..400).map(watch))}));
    assert!(record.make_room().iter().all(|dropped| dropped.namespace() == "tenant"));
    let is_kept = |index| record.has_workloads_of(&format!("general-{index}"));
    assert_eq!([0, 1, 396, 397, 398, 399].map(is_kept), [true, true, false, false, true, true]);
    assert!((moved::BYTES / 2..=moved::BYTES).contains(&serde_json::to_string(&record).unwrap().len()));
}

#[test]
fn one_warning_reports_the_workloads_that_a_full_record_drops() {
    let watching = |count: usize| {
        let names = Vec::from_iter((0..count).map(|index| format!("{index:0>60}")));
        let workloads = Vec::from_iter(names.iter().map(|name| json!([["shop", "StatefulSet", name, [1, ""]], 1])));
        let watch = json!({"claim": "old", "since": ago(mins(5)), "workloads": workloads, "health": {"readyAt": ago(mins(1))}});
        let scales = names.into_iter().map(|name| (("StatefulSet".into(), name), 1)).collect();
        only_step(&Fleet { scales, ..fleet().moved("web", "watches", json!([watch])) })
            .events()
            .filter(|event| event.reason == "WorkloadUnwatched")
            .count()
    };
    assert_eq!([500, 700].map(watching), [0, 1]);
}

#[test]
fn restarts_only_break_a_workload_whose_pods_were_steady_before_its_move() {
    let broken_after = |ready_for| {
        let started = json!(record(&due().running("db", "node-a", |pod| pod.age(ready_for).ready_for(ready_for)))).to_string();
        let moved = |minute| {
            let restarted = |pod: Object| pod.age(-mins(1)).ready_for(mins(1) - mins(minute)).restarted(3, mins(2) - mins(minute));
            fleet().running("db", "node-x", restarted)
        };
        let watched = record(&moved(3).note(keys::MOVED, started).when(now() + mins(3)));
        broken(&moved(25).note(keys::MOVED, json!(watched).to_string()).when(now() + mins(25)))
    };
    assert_eq!([hours(1), mins(5)].map(broken_after), [1, 0]);
}

/// Gives the only watch this health.
fn with_health(fleet: Fleet, health: Value) -> Fleet {
    let mut watches = json!(record(&fleet).watches);
    watches[0]["health"] = health;
    fleet.moved("web", "watches", watches)
}

fn health(fleet: &Fleet) -> Health {
    record(fleet).watches[0].health
}

#[test]
fn a_workload_is_watched_from_its_first_ready_moment_although_the_old_node_still_drains() {
    let draining = fleet().host("old", |claim| claim.deleting(mins(3))).drained("web", 1, json!({}));
    assert_eq!(health(&draining.running("db", "node-x", |pod| pod.age(mins(2)).ready_for(mins(1)))).ready_at, Some(now()));
}

#[test]
fn a_watched_workload_whose_pod_is_deleted_and_not_recreated_keeps_the_slot() {
    assert_step_contains(&due().watching("web", "db", 1, mins(5)).wanting(1), &["(settling)", "A Pod has not been created"]);
}

#[test]
fn a_watched_workload_that_has_all_its_pods_again_is_no_longer_down() {
    assert_eq!(health(&with_health(single(), json!({"readyAt": ago(mins(5)), "downAt": ago(mins(1))}))).down_at, None);
}

#[test]
fn a_time_beyond_the_next_pass_does_not_prolong_the_watch() {
    let ready_at = |ahead: TimeDelta| health(&with_health(single(), json!({"readyAt": ago(-ahead)}))).ready_at.unwrap() - now();
    assert_eq!([mins(1), secs(61)].map(ready_at), [mins(1), secs(0)]);
}

#[test]
fn a_released_workload_counts_toward_a_halt_again_although_a_retry_had_cleared_it() {
    let cleared = with_health(single(), json!({"readyAt": ago(mins(20)), "brokenAt": ago(mins(25)), "cleared": true}));
    assert_eq!(health(&cleared), Health { ready_at: Some(now() - mins(20)), ..Health::default() });
}

#[test]
fn without_a_known_scale_the_watch_lasts_while_a_pod_may_be_missing() {
    let one_of_two = fleet().serving("node-x").drained("web", 2, json!({"ended": ago(mins(20))}));
    assert_eq!((is_watched(&one_of_two), broken(&one_of_two)), (true, 0));
}

#[test]
fn no_more_nodes_start_than_the_record_has_room_for_if_their_pods_have_just_become_ready() {
    let with_workloads = |fleet: Fleet, node: &str, count| {
        let run =
            |fleet: Fleet, index| fleet.running(&format!("{node}{index:0>200}"), &format!("node-{node}"), |pod| pod.ready_for(mins(1)));
        (0..count).fold(fleet.claim(node, |claim| claim), run)
    };
    let beside = |count| {
        let first = with_workloads(fleet(), "x", count);
        let drains = json!(record(&first).drains);
        with_workloads(first, "a", 30).beside_drain("x").moved("web", "drains", drains)
    };
    assert_eq!([90, 120].map(|count| starts(&beside(count))), ["placeholder a", ""]);
    assert_eq!(record(&beside(90)).drains["a"].workloads.len(), 30);
}
