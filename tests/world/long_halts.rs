//! A halt that nobody ends lets no node expire while the moved Pods come back, and spreads a bad AMI no faster for that.

use std::collections::BTreeMap;

use chrono::TimeDelta;
use noderotation::world::{
    history::Event,
    models::pod_fault::{FaultyNodes, PodFault, Symptom},
};
use noderotation_core::api::time::Time;
use serde_json::json;

use crate::{
    early_losses::{at, cluster, days_of, fill_nodes, is_set_on, play},
    outcomes::drains::{self, Drain},
    scenario::{Meddling, Scenario},
    soak::{self, Told},
};

const DAYS: i64 = 45;
const NODES: usize = 12;

/// The days of the windows, and the time from one to the next.
const WINDOWS: [(&str, i64); 2] = [("Sat", 7), ("Mon-Sun", 1)];

/// Returns twelve nodes with a single replica each, which expire so many days apart. A new AMI makes all due at once.
fn drifted(days: &str, apart: i64) -> Scenario {
    let deadlines = Vec::from_iter((0..).take(NODES).map(|node| 17 + node * apart));
    let length = TimeDelta::days(DAYS);
    let mut scenario = Scenario { length, trouble: length * 2, ..cluster(days, &deadlines) };
    fill_nodes(&mut scenario);
    scenario.meddling = vec![(at(0, 0) + TimeDelta::minutes(10), Meddling::ChangeTemplate)];
    scenario
}

/// Returns each case for `make verify`, and otherwise the first.
fn cases() -> impl Iterator<Item = ((&'static str, i64), i64, u32)> {
    let all = WINDOWS.into_iter().flat_map(|windows| [(windows, 1, 1), (windows, 0, 1), (windows, 0, 3)]);
    all.step_by(control_plane::one_in(6))
}

/// Returns since when each workload has been without a Ready Pod at the end, or `None` if it has one.
fn down_since(told: &Told) -> Vec<Option<Time>> {
    let since = |index: usize| {
        let clusters = told.history.moments.iter().rev().map(|moment| &moment.cluster);
        clusters.take_while(|cluster| cluster.services[index].serving().next().is_none()).last().map(|cluster| cluster.now)
    };
    (0..NODES).map(since).collect()
}

#[test]
fn two_dead_workloads_let_no_node_expire() {
    for ((days, _), apart, slots) in cases() {
        let mut scenario = drifted(days, apart);
        scenario.policy["surge"]["maxSurge"] = json!(slots);
        scenario.pools[0].placed[..2].iter_mut().for_each(|placed| placed.workload.ready_after = 9_000_000..=9_000_000);
        let told = play(&scenario);
        let mut by_day: BTreeMap<i64, usize> = BTreeMap::new();
        days_of(&told, Event::Draining).into_iter().for_each(|day| *by_day.entry(day).or_default() += 1);
        println!("{days}, {apart} days apart, {slots} slots: drains by day {by_day:?}");
        assert_eq!((days_of(&told, Event::Expired), down_since(&told).into_iter().flatten().count()), (vec![], 2));
        assert!(is_set_on(&told, 39, |gauges| gauges.is_halted), "a node at its last chance has ended the halt");
    }
}

#[test]
fn no_workload_meets_a_bad_ami_more_than_one_window_before_its_node_would_expire() {
    for (((days, period), apart, slots), every) in cases().flat_map(|case| [(case, 3), (case, 1)]) {
        let mut scenario = drifted(days, apart);
        scenario.policy["surge"]["maxSurge"] = json!(slots);
        let is_fragile = |index: &usize| *index < 2 || index.is_multiple_of(every);
        (0..NODES).filter(is_fragile).for_each(|index| scenario.pools[0].placed[index].workload.name += "-fragile");
        let period_of_fault = at(0, 0)..at(2 * DAYS, 0);
        scenario.pod_fault =
            Some(PodFault { period: period_of_fault, symptom: Symptom::NeverReady, nodes: FaultyNodes::New, workloads: "-fragile" });
        let told = play(&scenario);

        // The first window halts the NodePool. From then on, nodes only expire.
        scenario.meddling.push((at(5, 12), Meddling::StopPasses(scenario.length.num_minutes())));
        let expiring = soak::play(&scenario, None, None);
        let both = down_since(&told).into_iter().zip(down_since(&expiring));
        let earlier = Vec::from_iter(both.map(|(ours, theirs)| ours.map(|ours| (theirs.unwrap() - ours).num_hours())));
        let expired = [&told, &expiring].map(|told| days_of(told, Event::Expired).len());
        println!("{days}, {apart} days apart, {slots} slots, every {every}: hours earlier {earlier:?}, expirations {expired:?}");
        assert!(earlier.iter().flatten().all(|hours| *hours <= 24 * period), "{earlier:?}");
        assert_eq!(early_retries(&told).into_iter().max(), Some(1));
    }
}

/// Counts for each workload how often its failing Pod was evicted before the last chance of its node.
fn early_retries(told: &Told) -> Vec<usize> {
    let drains = drains::of(&told.history);
    let early = Vec::from_iter(drains.iter().filter(|drain| !drain.is_last_chance(&told.history)));
    let count = |index: usize| {
        let fails_there =
            |drain: &&&Drain<'_>| drain.cluster.services[index].pods.iter().any(|pod| pod.is_starting && pod.node() == Some(drain.node()));
        early.iter().filter(fails_there).count()
    };
    (0..NODES).map(count).collect()
}
