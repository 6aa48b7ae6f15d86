//! The canary and the halt, as the starts and drains of a NodePool show them.

use super::{recovery::LAST_MOMENT, *};
use crate::{
    effect::{Effect, PoolWrite},
    stored::{
        canary::{Canary, Scope, Verdict},
        moved::Moved,
        watch::Watch,
    },
};

impl Fleet {
    /// Adds a due node with a workload of the same name.
    fn with_workload(self, name: &str) -> Self {
        self.claim(name, |claim| claim).running(name, &format!("node-{name}"), |pod| pod)
    }

    /// Sets three slots, one of which has the drain of this node. The canary has passed.
    pub fn beside_drain(self, name: &str) -> Self {
        let slots = self.surge("maxSurge", json!(3)).with_passed_canary();
        slots.with_draining_anchor(name, mins(1)).claim(name, |claim| claim.state("draining").deleting(mins(1)))
    }
}

/// The record that the pass stores.
pub fn record(fleet: &Fleet) -> Moved {
    let written = only_step(fleet).writes().fold(None, |last, planned| match &planned.effect {
        Effect::Pool(_, PoolWrite::Note { key: keys::MOVED, to, .. }) => Some(to.clone().unwrap_or("{}".into())),
        _ => last,
    });
    let before = || fleet.get(Kind::NodePool, "web")["metadata"]["annotations"][keys::MOVED].as_str().unwrap_or("{}").to_owned();
    serde_json::from_str(&written.unwrap_or_else(before)).unwrap()
}

/// The canary that the pass stores.
pub fn stored(fleet: &Fleet) -> Canary {
    record(fleet).canary
}

/// The same cluster so much later, with the record that the pass has stored.
pub fn after_pass(fleet: Fleet, span: TimeDelta) -> Fleet {
    let stored = serde_json::to_string(&record(&fleet)).unwrap();
    Fleet { delay: fleet.delay + span, ..fleet.note(keys::MOVED, stored) }
}

fn slots() -> Fleet {
    fleet().surge("maxSurge", json!(3))
}

/// The canary `old` has been draining for five minutes, with the new node `new`. `c` is due.
fn canary_draining() -> Fleet {
    let draining = slots().with_draining_anchor("old", mins(5)).claim("old", |claim| claim.state("draining").deleting(mins(5)));
    let recorded = draining.canary(json!({"run": run("old", "workloads")})).moved("web", "drains", json!({"old": drain_of("db", mins(5))}));
    recorded.host("new", |claim| claim.age(mins(7))).with_workload("c")
}

#[test]
fn a_drain_begins_the_canary() {
    let scope = |fleet: Fleet| stored(&fleet).run.filter(|run| run.claim == "a").map(|run| run.scope);
    assert_eq!([surged(mins(5)), surged(mins(5)).serving("node-a")].map(scope), [Some(Scope::DaemonSets), Some(Scope::Workloads)]);
}

#[test]
fn the_canary_is_replaced_alone() {
    let beside = slots().awaiting(mins(1)).placeholder("a", |pod| pod.on("node-b")).with_workload("c");
    assert_eq!([beside.clone(), beside.with_passed_canary()].map(|fleet| starts(&fleet)), ["", "placeholder c"]);
}

#[test]
fn a_node_that_only_lacks_a_slot_says_what_it_waits_for() {
    let checking = slots().canary(json!({"run": run("old", "daemonSets")})).host("new", |claim| claim.age(secs(30)));
    assert_eq!(action(&checking), IDLE);
    assert_eq!(
        action(&checking.claim("a", |claim| claim)),
        "idle: no node can start yet: another node is the canary, and has not passed yet"
    );
}

#[test]
fn with_settle_timeout_zero_a_success_after_the_last_failure_counts_as_the_canary() {
    let beside = slots().awaiting(mins(1)).placeholder("a", |pod| pod.on("node-b")).claim("c", |claim| claim);
    let unchecked = beside.surge("settleTimeout", json!("0s")).surge("failurePause", json!("0s"));
    let after_failure = |since| unchecked.clone().note(keys::LAST_ROTATION_AT, ago(mins(20))).note(keys::LAST_FAILURE_AT, ago(since));
    let finishing = super::slow_drains::finished(unchecked.clone().surge("cooldownAfter", json!("0s")), hours(2));
    let fleets = [unchecked.clone(), finishing, after_failure(mins(21)), after_failure(mins(20))];
    assert_eq!(fleets.map(|fleet| starts(&fleet)), ["", "placeholder c", "placeholder c", ""]);
}

#[test]
fn it_passes_when_its_workloads_have_recovered_on_a_new_node_although_the_old_node_is_still_there() {
    let terminating = canary_draining().running("db", "node-old", |pod| pod.deleting(-hours(1)));
    assert_eq!(starts(&terminating.clone().running("db", "node-new", |pod| pod.age(mins(4)))), "placeholder c");
    for (case, fleet) in [
        ("not evicted", canary_draining().running("db", "node-old", |pod| pod).running("other", "node-new", |pod| pod)),
        ("no successor", terminating.clone().running("other", "node-new", |pod| pod)),
        ("not Ready", terminating.clone().unready("node-new", mins(4)).running("other", "node-new", |pod| pod)),
        ("on an old node", terminating.clone().running("db", "node-c", |pod| pod.age(mins(4)))),
        ("DaemonSet starts", terminating.running("db", "node-new", |pod| pod.age(mins(4))).agent("node-new", "False")),
    ] {
        assert!(!stored(&fleet).verdict.covers(Scope::Workloads), "{case}");
    }
}

#[test]
fn a_canary_that_hangs_or_is_not_drained_after_all_frees_the_turn() {
    let unmoved = canary_draining().running("db", "node-old", |pod| pod);
    let hanging = unmoved.clone().change(Kind::NodeClaim, "old", |claim| claim.deleting(mins(30)));
    let abandoned = slots().host("old", |claim| claim.age(days(1))).canary(json!({"run": run("old", "workloads")})).with_workload("c");
    assert_eq!([unmoved, hanging, abandoned].map(|fleet| starts(&fleet)), ["", "placeholder c", "placeholder c"]);
}

#[test]
fn a_canary_without_a_workload_opens_the_slots_only_for_nodes_without_one() {
    let gone = |fleet: Fleet| fleet.canary(json!({"run": run("old", "daemonSets")})).host("new", |claim| claim.age(mins(7)));
    let surging = gone(slots().awaiting(mins(1)).placeholder("a", |pod| pod.on("node-b"))).serving("node-a").with_workload("c");
    assert_eq!(starts(&surging), "");
    assert_eq!(starts(&surging.claim("d", |claim| claim)), "placeholder d");
}

#[test]
fn a_rotation_in_flight_waits_for_the_canary_and_does_not_fail_for_that() {
    let beside = |since| {
        let ready = surged(since).surge("maxSurge", json!(3)).serving("node-a");
        ready
            .moved("web", "drains", json!({"old": merged(drain_of("cart", mins(5)), &json!({"ended": ago(mins(1))}))}))
            .running("cart", "node-x", |pod| pod.age(mins(3)).condition("Ready", "False"))
            .canary(json!({"run": run("old", "workloads")}))
    };
    assert_step_contains(&beside(mins(5)), &["the drain of a is waiting", "another node is the canary"]);
    assert_step_contains(
        &beside(mins(16)),
        &["web: release: canceling the rotation of NodeClaim a: its replacement node is Ready, but another node is the canary"],
    );
}

fn has_passed_for_workloads(fleet: &Fleet) -> bool {
    stored(fleet).verdict.covers(Scope::Workloads)
}

#[test]
fn a_pass_ends_with_its_window_a_failure_or_a_lost_workload() {
    let passed = slots().with_passed_canary();
    assert!(has_passed_for_workloads(&passed.clone().note(keys::LAST_FAILURE_AT, ago(mins(21)))));
    assert!(!has_passed_for_workloads(&passed.clone().note(keys::LAST_FAILURE_AT, ago(mins(19)))));
    assert!(!has_passed_for_workloads(&passed.when(now() + days(3))));
    assert!(!has_passed_for_workloads(&losing(passed, &["one"])));
}

#[test]
fn a_pass_lasts_for_the_rotations_in_flight_when_its_window_closes() {
    let closed = |fleet: Fleet| {
        fleet
            .with_passed_canary()
            .setting("maintenanceWindows", json!([{"timezone": "UTC", "days": ["Wed", "Sat"], "start": "00:00", "end": "02:59"}]))
    };
    assert_eq!([slots(), slots().awaiting(mins(5))].map(|fleet| has_passed_for_workloads(&closed(fleet))), [false, true]);
}

/// Two broken workloads halted the NodePool a quarter of an hour ago.
pub fn halted(fleet: Fleet) -> Fleet {
    let fleet = losing(fleet, &["one", "two"]);
    let canary = serde_json::to_value(stored(&fleet)).unwrap();
    fleet.canary(canary)
}

/// Adds a drain that began that long ago, has just ended, and whose workload has just become Ready on the node `new`.
fn with_good_drain(fleet: Fleet, since: TimeDelta) -> Fleet {
    let fleet = fleet.moved("web", "drains", json!({"old": drain_of("db", since)})).host("new", |claim| claim.age(since));
    fleet.running("db", "node-new", |pod| pod.age(mins(1)).ready_for(secs(5)))
}

fn is_halted(fleet: &Fleet) -> bool {
    matches!(stored(fleet).verdict, Verdict::Halted(_))
}

#[test]
fn two_broken_workloads_halt_the_pool_and_one_does_not() {
    let late = || due().old_claim(|claim| claim.age(LAST_MOMENT));
    let fleets = [losing(due(), &["one", "two"]), losing(due(), &["one", "one"]), losing(late(), &["one"])];
    assert_eq!(fleets.map(|fleet| is_halted(&fleet)), [true, false, false]);
}

#[test]
fn a_halt_holds_rotations_in_flight_whatever_max_surge_says_and_also_after_the_window() {
    let closed = json!([{"timezone": "UTC", "days": ["Wed", "Sat"], "start": "00:00", "end": "02:59"}]);
    let in_flight = halted(surged(mins(20)).surge("readyTimeout", json!("30m")));
    for fleet in [in_flight.clone().surge("maxSurge", json!(3)), in_flight.clone(), in_flight.setting("maintenanceWindows", closed)] {
        assert_step_contains(&fleet, &["the drain of a is blocked (new-nodes-bad)"]);
    }
}

#[test]
fn a_failing_pod_on_an_old_node_does_not_exempt_that_node_from_the_halt_but_makes_it_the_canary_of_a_new_ami() {
    let halted = halted(due().claim("older", |claim| claim.age(days(7))));
    let fleet = after_pass(halted.running("one", "node-a", |pod| pod.age(mins(29)).condition("Ready", "False")), mins(1));
    let new_ami = fleet.clone().host("x", |claim| claim.age(days(1)).drifted_since(mins(1))).alerted_earlier();
    // The next window is the last of `older`.
    assert_eq!(
        [fleet.clone(), fleet.when(now() + days(3)), new_ami].map(|fleet| starts(&fleet)),
        ["", "placeholder older", "placeholder a"]
    );
}

#[test]
fn a_good_drain_that_is_no_canary_neither_prevents_nor_lifts_a_halt() {
    for since in [mins(50), mins(7)] {
        assert!(is_halted(&after_pass(with_good_drain(losing(due(), &["one", "two"]), since), mins(10))));
    }
}

#[test]
fn a_workload_that_is_deleted_or_scaled_to_zero_stops_counting() {
    let pod = halted(due()).objects.into_keys().find(|(kind, name)| *kind == Kind::Pod && name.starts_with("one")).unwrap().1;
    let without_pod = halted(due()).alerted_earlier().without(Kind::Pod, &pod);
    let wanting = |pods| Fleet { scales: [(("StatefulSet".into(), "one".into()), pods)].into(), ..without_pod.clone() };
    assert_eq!([wanting(1), wanting(0), without_pod.clone()].map(|fleet| starts(&fleet)), ["", "placeholder a", "placeholder a"]);
}

/// The canary `old` began after these workloads broke, and its own workload has just become Ready.
fn with_canary(fleet: Fleet, verdict: Value, scope: &str) -> Fleet {
    with_good_drain(fleet, mins(7)).canary(json!({"verdict": verdict, "run": run("old", scope)}))
}

fn retrying() -> Value {
    json!({"retrying": {"at": ago(mins(15)), "why": "lost", "cause": "workloads"}})
}

#[test]
fn a_halt_ends_when_the_workloads_of_a_later_canary_have_recovered_and_not_when_they_are_ready() {
    let after = |scope, span| after_pass(with_canary(losing(due(), &["one", "two"]), retrying(), scope), span);
    assert_eq!([mins(9), mins(10)].map(|span| starts(&after("workloads", span))), ["", "placeholder a"]);
    assert!(stored(&after("workloads", mins(10))).verdict.covers(Scope::Workloads));
    assert!(stored(&after("daemonSets", mins(10))).verdict.halt().is_some());
}

#[test]
fn the_node_after_a_retry_has_a_time_once_the_moved_pods_only_have_to_stay_ready() {
    let retry = after_pass(with_canary(losing(due(), &["one", "two"]), retrying(), "workloads"), mins(5));
    let retry_from = |fleet: Fleet| only_step(&fleet).assessment.retry_from;
    assert_eq!(retry_from(retry), Some(now() + mins(10)));
    let starting = losing(due(), &["one", "two"]).moved("web", "drains", json!({"old": drain_of("db", mins(2))}));
    assert_eq!(retry_from(starting.unready("node-a", mins(1)).canary(json!({"verdict": retrying()}))), None);
}

#[test]
fn the_next_window_only_replaces_the_failing_node_from_before_the_halt_and_keeps_its_other_safeguards() {
    let failing_on = |age| after_pass(halted(due().host("bad", |claim| claim.age(age))), mins(1));
    let later = |fleet: Fleet| starts(&fleet.when(now() + days(3)));
    let protected = failing_on(mins(31)).pod("agent", "node-bad", |pod| pod.note(keys::DO_NOT_DISRUPT, "true"));
    assert_eq!([failing_on(mins(31)), failing_on(mins(10)), protected].map(later), ["placeholder bad", "", ""]);
    assert_eq!(starts(&failing_on(mins(31))), "");
}

#[test]
fn a_retry_halts_again_if_its_pod_crashes() {
    let retried = after_pass(with_canary(losing(due(), &["one", "two"]), retrying(), "workloads"), mins(5));
    assert!(is_halted(&retried.crashed("db")));
}

#[test]
fn a_halted_pool_retries_no_further_node_until_the_workloads_of_any_drain_have_recovered() {
    let drained = with_good_drain(losing(due(), &["one", "two"]), mins(7)).canary(json!({"verdict": retrying()}));
    assert_eq!([mins(9), mins(10)].map(|span| starts(&after_pass(drained.clone(), span))), ["", "placeholder a"]);
}

#[test]
fn an_early_pass_opens_the_slots_and_clears_no_broken_workload() {
    let early = with_canary(losing(slots(), &["one"]), json!("untested"), "workloads");
    assert!(stored(&early).verdict.covers(Scope::Workloads));
    let recovered = after_pass(after_pass(early, mins(10)), mins(1));
    assert_eq!(record(&recovered).watches.iter().flat_map(Watch::counted).count(), 1);
    assert!(is_halted(&another_breaks(recovered)));
}

/// Adds a later drain whose Pod has not started for ten minutes.
fn another_breaks(fleet: Fleet) -> Fleet {
    let since = mins(10) - fleet.delay;
    let failing = fleet.running("three", "node-bad", |pod| pod.age(since).condition("Ready", "False"));
    failing.moved("web", "drains", json!({"three": drain_of("three", since)}))
}

#[test]
fn after_a_good_retry_only_a_later_break_halts_the_pool_again() {
    let retried = after_pass(with_canary(losing(due(), &["one", "two"]), retrying(), "workloads"), mins(10));
    let resumed = after_pass(retried, mins(11));
    assert_eq!([resumed.clone(), another_breaks(resumed)].map(|fleet| is_halted(&fleet)), [false, true]);
}

/// The Pods of both workloads of a halt have been Ready for ten minutes on this node.
pub fn running_again(node: &str, age: TimeDelta) -> Fleet {
    let halted = halted(due().host("new", |claim| claim.age(mins(29))));
    let pods = Vec::from_iter(halted.objects.keys().filter(|(kind, _)| *kind == Kind::Pod).map(|(_, name)| name.clone()));
    pods.iter().fold(halted, |fleet, pod| fleet.change(Kind::Pod, pod, |pod| pod.on(node).age(age).ready_for(mins(10))))
}

#[test]
fn a_halt_lasts_for_its_window_if_the_pods_were_only_moved_back_to_old_nodes() {
    let moved_back = after_pass(running_again("node-a", mins(11)), mins(1));
    assert_step_contains(&moved_back, &["(new-nodes-bad)", "Their Pods now run on old nodes"]);
    assert_eq!(stored(&moved_back.when(at("2026-12-02T06:00:00Z"))).verdict, Verdict::Untested);
    assert!(!is_halted(&running_again("node-new", mins(11))), "they were recreated on a new node");
    assert!(!is_halted(&running_again("node-a", mins(15))), "they have started where they were");
    let not_yet = running_again("node-a", mins(11)).when(now() - mins(1));
    assert_step_contains(&not_yet, &["are recovering until"]);
}

#[test]
fn of_two_rotations_that_are_ready_only_the_older_one_drains_in_a_pass() {
    let second = surged(mins(5)).surge("maxSurge", json!(2)).with_passed_canary().note(keys::FURTHER_ROTATIONS, r#"[{"claim": "c"}]"#);
    let second = second.claim("c", |claim| claim.state("pending").note(keys::STARTED_AT, ago(mins(4))));
    let both = second.placeholder("c", |pod| pod.on("node-d").phase("Running")).host("d", |claim| claim);
    let next = Vec::from_iter(only_step(&both).assessment.in_flight.iter().map(|flight| flight.next));
    assert_eq!(next, [Action::Drain, Action::AwaitSurge]);
}

#[test]
fn the_events_say_what_follows_a_broken_workload_and_a_halt() {
    let frozen = |fleet: Fleet| fleet.note(keys::FREEZE, ago(-hours(1)));
    let new_ami = halted(due()).host("x", |claim| claim.age(days(1)).drifted_since(mins(1)));
    for (fleet, words) in [
        (losing(due(), &["one"]).alerted_earlier(), "Rotations continue, unless nodes are held. To stop that: `noderotation freeze web`."),
        (frozen(losing(due().host("bad", |claim| claim), &["one"])), "pin a good one, then run `noderotation rotate node-bad`"),
        (halted(due().host("bad", |claim| claim)), "pin a good one, then run `noderotation rotate node-bad`"),
        (halted(due()), "Until you fix or delete a workload, change the AMI, or request a healthy node, only the failing"),
        (losing(due(), &["one", "two"]).canary(json!({"verdict": retrying()})), "Canary nodes are tried one at a time"),
        (new_ami.clone(), "so one node tests it as a canary. "),
        (frozen(new_ami), "so one node tests it as a canary after the freeze. "),
    ] {
        assert_step_contains(&fleet, &[words]);
    }
}

#[test]
fn a_halted_pool_can_retry_when_its_window_has_closed() {
    assert_eq!(only_step(&halted(due())).assessment.retry_from, Some(at("2026-12-02T06:00:00Z")));
}

#[test]
fn a_pass_counts_from_the_start_of_the_window_until_the_next_run() {
    let has_passed = |(at, since)| {
        let pass = json!({"at": ago(at), "scope": "workloads", "nodes": {"since": ago(since), "daemonSets": []}});
        stored(&slots().canary(json!({"verdict": {"passed": pass}}))).verdict.covers(Scope::Workloads)
    };
    assert_eq!([(mins(5), hours(1)), (mins(5), hours(1) + secs(1))].map(has_passed), [true, false]);
    assert_eq!([(-mins(1), mins(5)), (-secs(61), mins(5))].map(has_passed), [true, false]);
}

/// Adds a watch of the only Pod of this workload, which has left the NodeClaim of the same name unless `entry` says otherwise.
fn also_watching(fleet: Fleet, workload: &str, entry: Value) -> Fleet {
    let mut watches = record(&fleet).watches;
    watches.push(typed(&merged(merged(drain_of(workload, mins(7)), &json!({"claim": workload})), &entry)));
    fleet.moved("web", "watches", json!(watches))
}

/// Makes `old` the canary. It is gone, and a workload runs on its replacement.
fn with_finished_canary(fleet: Fleet, verdict: Value) -> Fleet {
    let replaced = fleet.host("new", |claim| claim.age(mins(7))).running("cart", "node-new", |pod| pod);
    replaced.canary(json!({"verdict": verdict, "run": run("old", "workloads")}))
}

#[test]
fn the_canary_waits_for_its_own_workload_that_has_lost_its_pod_and_for_no_other() {
    let lapsed = |claim| {
        let watched = also_watching(slots(), "db", json!({"claim": claim, "health": {"readyAt": ago(mins(2))}}));
        with_finished_canary(watched.running("db", "node-x", |pod| pod.age(mins(3))).lapsed("db", mins(1)), json!("untested"))
    };
    assert_eq!(["old", "other"].map(|claim| has_passed_for_workloads(&lapsed(claim))), [false, true]);
}

#[test]
fn a_retry_passes_although_the_workload_of_another_drain_is_still_watched() {
    let watched = also_watching(losing(due(), &["one", "two"]), "db", json!({"health": {"readyAt": ago(mins(2))}}));
    let ready = watched.running("db", "node-x", |pod| pod.age(mins(3)).ready_for(mins(2)));
    assert!(has_passed_for_workloads(&with_finished_canary(ready, retrying())));
}

#[test]
fn a_watch_that_outlasts_its_deadline_delays_a_retry_no_longer() {
    let gone_for = |since| {
        let entry = json!({"since": ago(mins(25)), "ended": ago(since), "health": {"readyAt": ago(since)}});
        let watched = also_watching(losing(due(), &["one", "two"]), "db", entry).canary(json!({"verdict": retrying()}));
        starts(&watched.running("db", "node-x", |pod| pod.age(mins(12)).restarted(2, mins(3))))
    };
    assert_eq!([mins(20) - secs(1), mins(20)].map(gone_for), ["", "placeholder a"]);
}

#[test]
fn only_a_rotation_since_the_halt_that_breaks_a_workload_after_it_ends_the_retry() {
    let halts = |(since, broken)| {
        let entry = json!({"since": ago(since), "health": {"brokenAt": ago(broken)}});
        let third = also_watching(losing(due(), &["one", "two"]), "db", entry).unready("node-bad", mins(14));
        is_halted(&third.canary(json!({"verdict": retrying()})))
    };
    assert_eq!([(mins(15), mins(1)), (mins(16), mins(1)), (mins(15), mins(15))].map(halts), [true, false, false]);
}
