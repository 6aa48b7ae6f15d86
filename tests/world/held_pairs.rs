//! Two held nodes in one window. The pairs come from the table of blockers.

mod night;

use std::collections::BTreeMap;

use noderotation::world::fleet::NodeSpec;
use noderotation_core::{
    api::{events::Reason, keys},
    rotation::{blocker_table::BlockerKind, testing::kinds_of_holds},
};

use crate::{
    scenario::{Meddling, Scenario, begin},
    soak::{Told, play},
};
use night::{Trouble, at, drained_at};

const ILL: Trouble = Trouble::Hold(BlockerKind::WorkloadDown);
const PRIMARIES: [Trouble; 2] = [Trouble::Primary { is_stuck: false }, Trouble::Primary { is_stuck: true }];

fn troubles() -> Vec<Trouble> {
    kinds_of_holds().into_iter().map(Trouble::Hold).chain([Trouble::LongJob]).chain(PRIMARIES).collect()
}

#[test]
fn each_trouble_causes_its_hold() {
    let lacks_hold = |trouble: &Trouble| {
        let Trouble::Hold(kind) = trouble else { return false };
        let told = play(&Scenario { observed: vec!["web-0".into()], ..night::with([Some(*trouble), None]) }, None, None);
        !told.holds["web-0"].contains(kind)
    };
    assert_eq!(Vec::from_iter(troubles().into_iter().step_by(control_plane::one_in(6)).filter(lacks_hold)), []);
}

/// Whether the two nodes may keep each other from being replaced.
fn is_excused(pair: [Trouble; 2]) -> bool {
    use {BlockerKind::*, Trouble::*};
    // A NodePool with one slot has one place for a wait for Jobs.
    let have_jobs = pair.iter().all(|trouble| matches!(trouble, Hold(Work) | LongJob));
    // Two broken workloads halt the NodePool, and no deadline overrides that in the same window.
    let are_broken = pair.iter().all(|trouble| matches!(trouble, Hold(WorkloadNotBack | LastPods)));
    // A stuck rollout can be the second broken workload.
    let is_stuck_beside_broken = pair.contains(&Hold(NoRollout)) && pair.contains(&Hold(WorkloadNotBack));
    have_jobs || are_broken || is_stuck_beside_broken
}

#[test]
fn a_node_that_is_replaced_alone_is_also_replaced_beside_another_held_node() {
    let pairs = troubles().into_iter().flat_map(|first| troubles().into_iter().map(move |second| [first, second]));
    let mut alone = BTreeMap::new();
    let mut is_replaced_alone =
        |trouble| *alone.entry(trouble).or_insert_with(|| drained_at(&play(&night::with([Some(trouble), None]), None, None), 0).is_some());
    let mut wrong = Vec::new();
    for pair in pairs.step_by(control_plane::one_in(57)) {
        let told = play(&night::with(pair.map(Some)), None, None);
        let lost = (0..2).filter(|node| drained_at(&told, *node).is_none() && !is_excused(pair) && is_replaced_alone(pair[*node]));
        wrong.extend(lost.map(|node| format!("{pair:?}: node {node} expires")));
        wrong.extend(told.wrong.iter().map(|objection| format!("{pair:?}: {objection}")));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_primary_is_only_replaced_if_it_switches_over() {
    assert_eq!(PRIMARIES.map(|primary| drained_at(&play_cleanly(&night::with([Some(primary), None])), 0).is_some()), [true, false]);
}

#[test]
fn a_free_node_passes_a_halt_beside_each_held_one_and_so_does_that_if_its_last_chance_frees_it() {
    for trouble in troubles().into_iter().step_by(control_plane::one_in(8)) {
        let night = night::in_halt([Some(trouble), None]);
        let mut unhalted = night.clone();
        unhalted.pools[0].pool.metadata.annotations.remove(keys::MOVED);
        let [ours, usual] = [night, unhalted].map(|night| play(&night, None, None));
        assert_eq!(ours.wrong, [""; 0], "{trouble:?}");
        let is_expected = drained_at(&usual, 0).is_some() && !PRIMARIES.contains(&trouble);
        assert_eq!(drained_at(&ours, 0).is_some(), is_expected, "{trouble:?}");
        // A workload that breaks after the first node stops the second.
        let has_broken = ours.notices.iter().any(|notice| notice.is(Reason::WorkloadNotBack) && notice.subject.contains("app-0"));
        assert!(drained_at(&ours, 1).is_some() || has_broken, "{trouble:?}");
    }
}

/// Plays a night to which no judge objects.
#[track_caller]
fn play_cleanly(night: &Scenario) -> Told {
    let told = play(night, None, None);
    assert_eq!(told.wrong, [""; 0], "{}", told.log.join("\n"));
    told
}

#[test]
fn an_ill_node_starts_at_its_last_moment_beside_a_wait_for_jobs() {
    let drained = drained_at(&play_cleanly(&night::with([Some(ILL), Some(Trouble::LongJob)])), 0);
    assert!(drained > Some(at(3, 0)), "{drained:?}");
}

#[test]
fn a_requested_ill_node_starts_at_once_beside_a_wait_for_jobs() {
    let mut night = night::with([Some(ILL), Some(Trouble::LongJob)]);
    night.pools[0].nodes[0].created = begin();
    night.meddling.push((at(1, 30), Meddling::Ask(0)));
    let drained = drained_at(&play_cleanly(&night), 0);
    assert!(drained.is_some_and(|drained| drained < at(1, 40)), "{drained:?}");
}

#[test]
fn an_ill_node_starts_at_its_last_moment_although_nodes_with_a_later_window_could_fill_this_one() {
    let drained_beside_nodes_with = |hours_left: i64| {
        let mut night = night::with([Some(ILL), None]);
        night.policy["surge"]["cooldownAfter"] = "10m".into();
        night.policy["ageThreshold"] = "100h".into();
        for node in 4..18 {
            let names = (format!("web-{node}"), format!("node-web-{node}"));
            let due = NodeSpec { claim: names.0, node: names.1, created: at(hours_left - 336, 0), ..night.pools[0].nodes[0].clone() };
            night.pools[0].nodes.push(due);
            night::fill(&mut night, node);
        }
        night.meddling.retain(|(_, deed)| !matches!(deed, Meddling::Ask(_)));
        drained_at(&play_cleanly(&night), 0)
    };
    // If the others are short of time as well, its last moment is the opening of the window.
    let drained = [200, 38].map(drained_beside_nodes_with);
    assert_eq!(drained.map(|drained| drained.map(|drained| drained > at(3, 0))), [Some(true), Some(false)], "{drained:?}");
}
