//! The part that one pass adds to the history. `tests/world/history.rs` plays whole nights.

use super::*;
use crate::{
    effect::{Fresh, Verdict, apply},
    rotation::{
        context::{Config, Recording},
        step::Step,
    },
    stored::{
        history::{History, MOST_BYTES, RolloutKind, Window},
        totals::Totals,
    },
};

fn step(fleet: &Fleet) -> Step {
    let last_look = Some(now() + fleet.delay - mins(1));
    decided(fleet, &Config { history: Some(Recording { last_look }), ..config() }).steps.remove("web").unwrap()
}

/// The fleet after the pass's writes on the NodePool.
pub fn after(fleet: Fleet) -> Fleet {
    let step = step(&fleet);
    written(fleet, &step)
}

pub fn written(fleet: Fleet, step: &Step) -> Fleet {
    let writes = step.history.iter().flat_map(|entry| &entry.write).chain(step.writes());
    writes.fold(fleet, |fleet, planned| match apply(&planned.effect, Some(&Fresh::NodePool(fleet.load().pools["web"].clone())), "pass") {
        Verdict::Patch(patch) => fleet.patch(Kind::NodePool, "web", patch.to_value()),
        _ => fleet,
    })
}

pub fn history(fleet: &Fleet) -> History {
    History::of(&fleet.load().pools["web"].metadata).unwrap()
}

fn later(fleet: &Fleet, span: TimeDelta) -> Fleet {
    after(fleet.when(now() + span))
}

#[test]
fn an_idle_pass_adds_nothing_until_a_window_closes() {
    let fleet = after(fleet().host("a", |claim| claim));
    let writes = |span| step(&fleet.when(now() + span)).history.unwrap().write.is_some();
    assert_eq!([mins(1), mins(179), mins(180)].map(writes), [false, false, true]);
}

#[test]
fn a_window_waits_for_its_rotation_and_names_it() {
    let draining = after(fleet().claim("a", |claim| claim.state("draining").deleting(mins(1))).with_draining_anchor("a", mins(1)));
    assert_eq!(history(&later(&draining, mins(181))).windows, []);
    assert_eq!(history(&later(&draining, hours(5))).windows.len(), 1, "but not for ever");
    let done = later(&later(&draining.without(Kind::NodeClaim, "a"), mins(182)), mins(183));
    assert_eq!(history(&done).windows[0].tally.replaced.claims, ["a"]);
}

#[test]
fn our_own_deletion_just_before_a_deadline_is_no_expiry() {
    let near = after(fleet().claim("a", |claim| claim.age(days(14) - secs(30))).setting("suspend", json!(true)));
    assert_eq!(history(&near).deadlines.len(), 1);
    let drained = near.with_draining_anchor("a", secs(1)).without(Kind::NodeClaim, "a");
    let tally = history(&later(&later(&drained, mins(1)), mins(2))).current;
    assert_eq!((tally.replaced.count, tally.expired.count, tally.unseen.count), (1, 0, 0));
}

#[test]
fn a_node_that_expires_between_two_passes_of_its_rotation_is_counted_once() {
    let near = after(fleet().claim("a", |claim| claim.age(days(14) - secs(30))).setting("suspend", json!(true)));
    let gone = near.anchored("a").without(Kind::NodeClaim, "a");
    let next = later(&later(&gone, mins(1)), mins(2));
    assert_eq!(history(&next).current.expired.claims, ["a"]);
    assert_eq!(history(&later(&next, mins(3))).current.expired.count, 1);
}

#[test]
fn a_held_node_counts_after_its_window_until_it_goes() {
    let closed = later(&after(due().budgeted()), hours(4));
    assert_eq!((history(&closed).windows[0].held, step(&closed).assessment.held), (1, 1));
    assert_eq!(step(&closed.without(Kind::NodeClaim, "a")).assessment.held, 0);
}

#[test]
fn rollouts_have_a_beginning_a_size_and_an_end() {
    let drifted = |claim: Object| claim.condition("Drifted", "True");
    let begun = after(fleet().host("a", drifted).host("b", |claim| claim).note(keys::RESTART_REQUESTED, ago(secs(1))));
    let told = |fleet: &Fleet| history(fleet).rollouts.iter().map(|one| (one.kind, one.nodes, one.ended_at, one.left)).collect::<Vec<_>>();
    assert_eq!(told(&begun), [(RolloutKind::Restart, 2, None, 0), (RolloutKind::Drift, 1, None, 0)]);
    let withdrawn = begun.without(Kind::NodeClaim, "a").change(Kind::NodePool, "web", |pool| pool.unnote(keys::RESTART_REQUESTED));
    let end = Some(now() + mins(9));
    assert_eq!(told(&later(&withdrawn, mins(9))), [(RolloutKind::Restart, 2, end, 1), (RolloutKind::Drift, 1, end, 0)]);
}

#[test]
fn a_withdrawn_ami_ends_its_rollout_and_the_way_back_is_another() {
    let old = |claim: Object| claim.age(days(1));
    let drifted = ["a", "b", "c"].into_iter().fold(fleet(), |fleet, name| fleet.host(name, |claim| old(claim).drifted_since(hours(1))));
    let one_replaced = after(after(drifted.host("arm", old)).without(Kind::NodeClaim, "a").host("new", |claim| claim));
    let pinned = one_replaced.host("b", old).host("c", old).host("new", |claim| claim.drifted_since(secs(1)));
    let rollouts = history(&after(after(pinned))).rollouts;
    assert_eq!(Vec::from_iter(rollouts.iter().map(|one| (one.nodes, one.ended_at, one.left))), [(3, Some(now()), 2), (1, None, 0)]);
}

#[test]
fn a_window_names_its_halt_and_its_broken_workloads() {
    let morning = history(&later(&later(&after(canary::halted(fleet())), hours(4)), hours(5)));
    let tally = &morning.windows[0].tally;
    assert!(tally.halted);
    assert_eq!(tally.broken, ["StatefulSet shop/one", "StatefulSet shop/two"]);
    assert_eq!(morning.current, Default::default());
}

#[test]
fn each_day_is_a_window_if_they_never_close() {
    let always = json!([{"timezone": "Asia/Tokyo", "days": ["Mon-Sun"], "start": "00:00", "end": "24:00"}]);
    let windows = history(&later(&after(fleet().setting("maintenanceWindows", always)), days(30))).windows;
    assert_eq!((windows.len(), windows[6].closes_at), (7, at("2026-12-31T15:00:00Z")));
}

#[test]
fn a_broken_history_begins_again_with_a_warning() {
    for broken in ["{", r#"{"policy":"","since":"2026-12-02T03:00:00Z","held":["a\nb"]}"#] {
        let entry = step(&fleet().note(keys::HISTORY, broken)).history.unwrap();
        assert_eq!((entry.write.is_some(), entry.events[0].reason), (true, "StateUnreadable"));
    }
}

#[test]
fn it_is_bounded_however_many_nodes_end_and_however_long_their_names_are() {
    for length in [20, 253] {
        let name = |number: usize| format!("{number:0length$}");
        let add = |fleet: Fleet, number| {
            fleet.host(&name(number), |claim| claim).change(Kind::NodeClaim, &name(number), |claim| claim.age(days(13)))
        };
        // More than the record holds.
        let fleet = after((0..400).fold(fleet(), add).setting("suspend", json!(true)));
        let mut full = history(&fleet);
        let tally = &mut full.current;
        for nodes in [&mut tally.replaced, &mut tally.failed, &mut tally.aborted, &mut tally.expired, &mut tally.unseen] {
            (0..5000).for_each(|number| nodes.add(&name(number), now()));
        }
        (0..5000).for_each(|number| tally.add_broken(&format!("{number}\"{}", name(0))));
        let window = Window { opens_at: now(), closes_at: now(), once: true, tally: tally.clone(), held: 5000 };
        full.windows = vec![window; 7];
        let text = full.into_annotation(&Default::default());
        assert!(text.len() <= MOST_BYTES && history(&fleet.note(keys::HISTORY, text)).deadlines.len() > 40);
    }
}

#[test]
fn a_deadline_from_a_backup_is_no_expiry() {
    let near = after(fleet().claim("a", |claim| claim.age(days(14) - secs(30))).setting("suspend", json!(true)));
    let gone = near.without(Kind::NodeClaim, "a");
    assert_eq!(history(&later(&gone, mins(1))).current.expired.count, 1);
    let restored = history(&later(&gone, mins(90)));
    assert_eq!((restored.current.expired.count, restored.current.unseen.count, restored.deadlines.len()), (0, 0, 0));
}

/// The drain of `a` began that long ago. No PDB selects its Pod, and a DaemonSet waits for its turn.
fn draining_for(span: TimeDelta) -> Fleet {
    fleet().with_draining_anchor("a", span).claim("a", |claim| claim.state("draining").deleting(span)).agent("node-a", "True")
}

/// Returns the Pods that `DrainForced` lists.
fn forced_pods(fleet: &Fleet) -> Option<String> {
    let event = step(fleet).history?.events.into_iter().find(|event| event.reason == "DrainForced")?;
    Some(event.message.rsplit_once(": ")?.1.into())
}

#[test]
fn a_forced_drain_is_reported_whatever_has_refused_the_eviction() {
    let refused = draining_for(mins(59));
    assert_eq!(forced_pods(&refused).as_deref(), Some("shop/app-a"));
    assert_eq!(Totals::of(&after(after(refused)).load().pools["web"].metadata).unwrap().drains_forced, 1);
}

#[test]
fn a_pod_that_has_time_is_terminating_or_has_not_had_its_turn_is_no_forced_drain() {
    let terminating = draining_for(mins(59)).change(Kind::Pod, "app-a", |pod| pod.deleting(-secs(20)));
    let just_begun = draining_for(secs(2)).old_claim(|claim| claim.spec("terminationGracePeriod", json!("1m")));
    for fleet in [draining_for(mins(58)), terminating, just_begun] {
        assert_eq!(forced_pods(&fleet), None);
    }
}

#[test]
fn each_problem_that_a_search_finds_stays_by_day_without_a_request_and_ends_in_the_window_after_its_fix() {
    use crate::rotation::{
        blocker_table::BlockerKind::*,
        report::problems::{self, reasons},
    };
    let exported = |fleet: &Fleet| reasons(&fleet.load().pools["web"], &step(fleet), now() + fleet.delay);
    let requests = |fleet: &Fleet| read(fleet, &Config { history: Some(Recording { last_look: None }), ..config() }).1;
    for (code, reason) in [
        (Protection, problems::Kind::NodeHeld),
        (WorkloadDown, problems::Kind::NodeHeld),
        (WorkloadNotBack, problems::Kind::NodeHeld),
        (OverLimit, problems::Kind::NodeUnjudged),
        (Unreadable, problems::Kind::NodeUnjudged),
        (FitsNoNewNode, problems::Kind::PodFitsNoNewNode),
        (Headroom, problems::Kind::Gate),
        (Unsatisfiable, problems::Kind::Gate),
    ] {
        let troubled = troubles::add(due(), code);
        assert!(exported(&troubled).contains(&reason), "{code:?}");
        let found = after(troubled);
        assert_eq!(step(&found).history.unwrap().write, None, "{code:?}");
        let by_day = later(&found, hours(8));
        assert_eq!(exported(&by_day), [reason].into(), "{code:?}");
        assert_eq!(requests(&by_day), requests(&by_day.clone().change(Kind::NodePool, "web", |pool| pool.unnote(keys::HISTORY))));
        let fixed = due().note(keys::HISTORY, by_day.load().pools["web"].metadata.annotation(keys::HISTORY).unwrap());
        assert_eq!(exported(&fixed.when(now() + days(3))), [].into(), "{code:?}");
    }
}

#[test]
fn an_override_is_recorded_under_the_name_of_its_own_rule() {
    use crate::rotation::blocker_table::BlockerKind::*;
    let requested = surged(mins(5)).old_claim(|claim| claim.note(keys::ROTATE_REQUESTED, ago(mins(6))));
    let recorded =
        |fleet: Fleet| Vec::from_iter(step(&fleet).history.unwrap().history.current.yielded.into_iter().map(|one| one.safeguard));
    for kind in [TwoFailedRollouts, TwoOutages, NewNodesUnchecked, NewNodeUnhealthy, PodPinned, DaemonSetNotReady, WorkloadDown] {
        assert_eq!(recorded(troubles::add(requested.clone(), kind)), [kind.to_string()]);
    }
    let of_one_code = [TwoOutages, TwoFailedRollouts];
    assert_eq!(recorded(of_one_code.into_iter().fold(requested, troubles::add)), of_one_code.map(|kind| kind.to_string()));
}
