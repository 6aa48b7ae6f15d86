//! Paired worlds: each plays one mixed cluster twice, with one difference that must not break a promise of the README.

mod worlds;

use std::collections::BTreeSet;

use noderotation::world::history::Event;
use noderotation_core::{
    api::{keys, quantity::Resources, time::Time},
    pods::requests::effective_requests,
};

use super::{Told, play, scorecard::Score, seeds::number};
use crate::{
    judges::snapshot::Replica,
    mixed::minute,
    outcomes::{drains, drains::Drain},
    scenario::Scenario,
};

/// Returns the seeds of the pairs to play: a twentieth of `NODEROTATION_SEEDS`, or only `NODEROTATION_PAIR`, or else those of
/// `sample`. The second value says whether to print their writes and Events.
pub fn seeds(sample: &[u64]) -> (Vec<u64>, bool) {
    let first = number("NODEROTATION_FIRST_SEED").unwrap_or(0);
    let only = number("NODEROTATION_PAIR");
    let seeds = match (only, number("NODEROTATION_SEEDS")) {
        (Some(seed), _) => vec![seed],
        (None, Some(count)) if number("NODEROTATION_SEED").is_none() => Vec::from_iter(first..first + count.div_ceil(20)),
        (None, _) => sample.into(),
    };
    (seeds, only.is_some())
}

/// Plays pairs, and returns the objections of `compare` and of all judges.
fn objections(worlds: fn(u64) -> [Scenario; 2], sample: &[u64], compare: fn(&Told, &Told) -> Vec<String>) -> Vec<String> {
    let (seeds, is_verbose) = seeds(sample);
    let mut found = Vec::new();
    for seed in seeds {
        let [without, with] = worlds(seed).map(|scenario| play(&scenario, None, None));
        if is_verbose {
            for (which, told) in [("without", &without), ("with", &with)] {
                told.log.iter().chain(told.notices.iter().map(|notice| &notice.message)).for_each(|line| println!("{which}: {line}"));
            }
        }
        let wrong = [compare(&without, &with), without.wrong, with.wrong].concat();
        found.extend(wrong.iter().map(|words| format!("NODEROTATION_PAIR={seed}: {words}")));
    }
    found
}

pub fn expired(told: &Told) -> BTreeSet<&String> {
    told.world.history.iter().filter(|entry| entry.event == Event::Expired).map(|entry| &entry.claim).collect()
}

/// Returns the Nodes on which the workloads last ran that are still down long after the window.
fn nodes_of_lost_workloads(told: &Told) -> BTreeSet<&str> {
    let clusters = told.history.moments.iter().map(|moment| &moment.cluster);
    let clusters = Vec::from_iter(clusters.take_while(|cluster| cluster.now < minute(worlds::END_OF_FAULT)));
    let lost = clusters.last().unwrap().services.iter().enumerate().filter(|(_, service)| service.serving().next().is_none());
    lost.map(|(index, _)| clusters.iter().rev().find_map(|cluster| cluster.services[index].serving().next()?.node()).unwrap()).collect()
}

fn drain_starts(told: &Told) -> Vec<Time> {
    drains::of(&told.history).iter().map(Drain::now).collect()
}

/// Whether the pass that began this drain found too little CPU on the replacement.
fn lacks_room(drain: &Drain<'_>) -> bool {
    let host = drain.pool.claim(drain.claim.metadata.annotation(keys::SURGE_CLAIM).unwrap_or_default());
    let Some(host) = drain.host().or_else(|| host?.node()) else { return true };
    let needs_room = |pod: &&Replica| pod.node() == Some(host) || (pod.node() == Some(drain.node()) && !pod.is_ending);
    let mut needed = Resources::default();
    for pod in drain.cluster.services.iter().flat_map(|service| &service.pods).filter(needs_room) {
        needed.add(&effective_requests(&pod.object).unwrap());
    }
    needed.get("cpu") > Resources::from_raw(&drain.pool.nodes[host].status.allocatable).unwrap().get("cpu")
}

fn objection_if_more(what: &str, without: usize, with: usize) -> Option<String> {
    (with > without).then(|| format!("{with} {what} instead of {without}"))
}

/// Returns when attempts failed after this time, each with its NodeClaim. A canceled one has not failed.
fn failures_after(told: &Told, time: Time) -> BTreeSet<(Time, &String)> {
    let claims = told.history.moments.iter().flat_map(|moment| &moment.cluster.pools).flat_map(|pool| pool.claims());
    let failed =
        claims.map(|claim| &claim.metadata).filter(|meta| meta.annotation(keys::BACKED_OFF_AT) != meta.annotation(keys::FAILED_AT));
    failed.filter_map(|meta| Some((meta.stamp(keys::FAILED_AT).time()?, &meta.name))).filter(|(at, _)| *at > time).collect()
}

fn further_expirations(without: &Told, with: &Told) -> Vec<String> {
    expired(with).difference(&expired(without)).map(|claim| format!("{claim} expires")).collect()
}

#[test]
fn a_healthy_new_ami_or_a_restart_lets_no_node_expire() {
    let found = objections(worlds::with_more_due_nodes, &[6, 8], further_expirations);
    assert!(found.is_empty(), "{found:#?}");
}

#[test]
fn after_a_window_without_capacity_no_attempt_fails_and_no_node_expires() {
    let found = objections(worlds::with_one_window_without_capacity, &[3, 4], |without, with| {
        let failures =
            failures_after(with, minute(worlds::END_OF_FAULT)).into_iter().map(|(at, claim)| format!("{at}: an attempt for {claim} fails"));
        failures.chain(further_expirations(without, with)).collect()
    });
    assert!(found.is_empty(), "{found:#?}");
}

#[test]
fn with_one_slot_or_ten_a_partly_bad_ami_takes_down_the_workloads_of_at_most_three_nodes() {
    let found = objections(worlds::with_partly_bad_ami, &[0, 1], |one, ten| {
        let too_many = [one, ten].map(nodes_of_lost_workloads).into_iter().filter(|nodes| nodes.len() > 3);
        too_many.map(|nodes| format!("the workloads of {nodes:?} stay down")).collect()
    });
    assert!(found.is_empty(), "{found:#?}");
}

#[test]
fn with_slow_pods_ten_slots_are_no_worse_than_one() {
    let found = objections(worlds::with_slow_pods, &[0, 1], |one, ten| {
        let [of_one, of_ten] = [one, ten].map(Score::of);
        let mut found = Vec::from_iter(objection_if_more("expirations", of_one.expirations, of_ten.expirations));
        found.extend(objection_if_more("failed attempts", of_one.failed_attempts, of_ten.failed_attempts));
        let [of_one, of_ten] = [one, ten].map(drain_starts);
        let last = of_one.len() - 1;
        if of_ten.get(last).is_none_or(|start| *start > of_one[last]) {
            found.push(format!("drain {} begins at {:?} instead of {}", of_one.len(), of_ten.get(last), of_one[last]));
        }
        found
    });
    assert!(found.is_empty(), "{found:#?}");
}

#[test]
fn beside_scale_ups_each_drain_has_room_and_the_nodes_are_replaced() {
    let found = objections(worlds::with_scale_ups, &[0, 1], |without, with| {
        let crowded = drains::of(&with.history).into_iter().filter(lacks_room);
        let crowded = crowded.map(|drain| format!("{}: {} drains toward room that is taken", drain.now(), drain.name()));
        crowded.chain(objection_if_more("nodes are left", Score::of(without).nodes_left, Score::of(with).nodes_left)).collect()
    });
    assert!(found.is_empty(), "{found:#?}");
}
