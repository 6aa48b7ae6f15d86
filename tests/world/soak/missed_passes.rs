//! Paired worlds: each plays one mixed cluster with all its passes, and again with a period in which none runs.

mod worlds;

use std::collections::BTreeSet;

use chrono::TimeDelta;
use noderotation_core::api::{events::Reason, time::Time};
use worlds::{Ami, Case, END_OF_FAULT, Setup, Stop};

use super::{
    Told,
    pairs::{expired, seeds},
    play,
};
use crate::{
    mixed::minute,
    outcomes::{drains, drains::Drain},
    scenario::Meddling,
};

/// The window time in which a node is replaced even if its Pods are slow.
const TURN: TimeDelta = TimeDelta::minutes(20);

/// Plays both worlds of a case, and returns the objections of all judges and comparisons.
fn objections(case: &Case, is_verbose: bool) -> Vec<String> {
    let scenario = case.scenario();
    let without = play(&scenario, None, None);
    let gap = case.gap(&without);
    let with = play(&gap.added_to(scenario), None, gap.fault);
    if is_verbose {
        println!("{case:?}\n{gap:?}");
        for (which, told) in [("without", &without), ("with", &with)] {
            told.log.iter().chain(told.notices.iter().map(|notice| &notice.message)).for_each(|line| println!("{which}: {line}"));
        }
    }
    let compared = match case.ami {
        Ami::Healthy => [further_failures(&without, &with), avoidable_expirations(&without, &with, gap.free_from)].concat(),
        Ami::Bad => further_harm(&without, &with, gap.end),
    };
    [compared, without.wrong, with.wrong].concat()
}

fn further_failures(without: &Told, with: &Told) -> Vec<String> {
    let [without, with] = [without, with].map(|told| told.notices.iter().filter(|notice| notice.is(Reason::RotationFailed)));
    let failing_anyway = BTreeSet::from_iter(without.map(|notice| &notice.regarding.name));
    with.filter(|notice| !failing_anyway.contains(&notice.regarding.name)).map(|notice| format!("(failure) {}", notice.message)).collect()
}

/// Returns the further expirations of nodes for which the windows after `from` had time.
fn avoidable_expirations(without: &Told, with: &Told, from: Time) -> Vec<String> {
    let history = &with.history;
    let pool = &history.moments.iter().rfind(|moment| moment.cluster.now <= from).unwrap().cluster.pools[0];
    let schedule = history.schedule(pool.settings().unwrap(), from);
    let had_time = |name: &&&String| {
        let Some(deadline) = pool.claim(name).and_then(|claim| claim.deadline()) else { return false };
        let windows = schedule.open_from(from).take_while(|window| window.start < deadline);
        let open: TimeDelta = windows.map(|window| window.end.min(deadline) - window.start).sum();
        let nodes = pool.claims().filter(|claim| claim.deadline() <= Some(deadline)).count();
        open >= TURN * i32::try_from(nodes).unwrap()
    };
    expired(with).difference(&expired(without)).filter(had_time).map(|claim| format!("(expiration) {claim} expires")).collect()
}

/// Objects if the bad AMI harms more nodes after `first_pass` than it does in all without a gap. The canary is always
/// exposed: whether its rollouts meet the AMI before its drain does depends on where the scheduler puts them. So does the
/// harm of a node that is drained in both worlds, because its Pods may move to old nodes in one of them.
fn further_harm(without: &Told, with: &Told, first_pass: Time) -> Vec<String> {
    let drains = drains::of(&without.history);
    let is_drained_anyway = |node: &String| drains.iter().any(|drain| drain.name() == node && drain.now() < minute(END_OF_FAULT));
    let [without, with] = [harmed_nodes(without, minute(0)), harmed_nodes(with, first_pass)];
    let is_worse = with.len() > without.len().max(1) && !with.iter().all(is_drained_anyway);
    Vec::from_iter(is_worse.then(|| format!("(harm) the AMI harms {with:?} after the gap, and {without:?} without one")))
}

/// Returns the nodes whose drain was decided from this time on, and moved a Ready Pod onto the bad AMI.
fn harmed_nodes(told: &Told, from: Time) -> Vec<String> {
    let moments = &told.history.moments;
    let has_harmed = |drain: &&Drain<'_>| {
        let mut moved = drain.cluster.services.iter().enumerate().filter(|(_, service)| drain.takes_ready_pod_of(service));
        moved.any(|(index, before)| {
            let later = moments[drain.begun..].iter().flat_map(|moment| &moment.cluster.services[index].pods);
            let successors_node = later.filter(|pod| before.pods.iter().all(|old| old.id != pod.id)).find_map(|pod| pod.node());
            successors_node.is_some_and(|node| !moments[0].cluster.pools[0].nodes.contains_key(node))
        })
    };
    let drains = drains::of(&told.history);
    let in_time = drains.iter().filter(|drain| (from..minute(END_OF_FAULT)).contains(&drain.now()));
    in_time.filter(has_harmed).map(|drain| drain.name().into()).collect()
}

#[test]
fn missed_passes_do_no_harm() {
    let (seeds, is_verbose) = seeds(&[0, 1, 11, 13]);
    let of_seed = |seed: u64| {
        let found = objections(&Case::of(seed), is_verbose);
        Vec::from_iter(found.iter().map(|words| format!("NODEROTATION_PAIR={seed}: {words}")))
    };
    let found = Vec::from_iter(seeds.into_iter().flat_map(of_seed));
    assert!(found.is_empty(), "{found:#?}");
}

#[track_caller]
fn assert_harmless(case: Case) {
    assert_eq!(objections(&case, false), [""; 0], "{case:?}");
}

const STARTS_ROLLOUT: &str = "Deployment ";
const STARTS_DRAIN: &str = "delete, so that Karpenter drains";

#[test]
fn a_bad_ami_stops_soon_after_the_passes_and_pages_with_the_first() {
    assert_harmless(Case { ami: Ami::Bad, minutes: 120, ..Case::new(Setup::Drift, Stop::After(STARTS_DRAIN)) });
}

#[test]
fn an_ami_that_comes_while_no_pass_runs_replaces_nothing() {
    let case = Case { ami: Ami::Bad, minutes: 120, ..Case::new(Setup::LaterDrift, Stop::BeforeTheAmi) };
    assert_harmless(case);
}

#[test]
fn a_rollout_that_was_reverted_during_the_gap_leads_to_no_eviction_after_the_window() {
    assert_harmless(Case { minutes: 600, ..Case::new(Setup::RevertedRollouts, Stop::After(STARTS_ROLLOUT)) });
}

#[test]
fn an_interrupted_deletion_is_not_repeated_after_the_window_or_during_a_freeze() {
    let interrupted = Case::new(Setup::OneSlot, Stop::Before(STARTS_DRAIN));
    assert_harmless(Case { minutes: 600, ..interrupted });
    assert_harmless(Case { minutes: 4, is_frozen: true, ..interrupted });
}

#[test]
fn an_attempt_that_only_lacked_passes_does_not_fail() {
    for (setup, stop) in [
        (Setup::OneSlot, Stop::After("create the placeholder")),
        (Setup::OneSlot, Stop::Before("create the placeholder")),
        (Setup::OneSlot, Stop::After(STARTS_ROLLOUT)),
        (Setup::OneSlot, Stop::Before(STARTS_ROLLOUT)),
        (Setup::HeldNode, Stop::After("cordon")),
    ] {
        assert_harmless(Case::new(setup, stop));
    }
}

#[test]
fn a_node_with_20_minutes_of_its_last_window_left_does_not_expire() {
    let case = Case { window: 46, last_day: Some(0), ..Case::new(Setup::OneSlot, Stop::After("create the placeholder")) };
    assert_harmless(case);
}

#[test]
fn with_a_pass_every_25_minutes_every_second_attempt_fails_and_names_the_cause() {
    let mut scenario = Case::new(Setup::Slots, Stop::Anywhere).scenario();
    let stops = (0..8).map(|index| (minute(index * 25) + TimeDelta::seconds(1), Meddling::StopPasses(24)));
    scenario.meddling.extend(stops);
    let told = play(&scenario, None, None);
    let ends = told.notices.iter().filter(|notice| notice.is(Reason::RotationReleased) || notice.is(Reason::RotationFailed));
    let [first, second, ..] = Vec::from_iter(ends)[..] else { panic!("{:#?}", told.log) };
    assert!(first.message.contains("was canceled: no pass ran for 25m"), "{}", first.message);
    assert!(second.message.contains("rolled back: passes run too rarely for readyTimeout 20m: none ran for 25m"), "{}", second.message);
    assert_eq!(told.wrong, [""; 0]);
}

#[test]
fn workloads_that_broke_during_the_gap_page_although_a_pin_has_made_their_nodes_drift() {
    let case = Case { ami: Ami::Bad, minutes: 120, ..Case::new(Setup::Drift, Stop::After(STARTS_DRAIN)) };
    let gap = case.gap(&play(&case.scenario(), None, None));
    let mut scenario = gap.added_to(case.scenario());
    scenario.meddling.push((minute(60), Meddling::NewAmiIn(0)));
    let told = play(&scenario, None, None);
    let first = told.history.passes.iter().find(|pass| told.history.read_by(pass).now >= gap.end).unwrap();
    assert!(first.gauges_of("web").has_workloads_down, "{:#?}", told.log);
}
