//! Nodes with the primaries of databases get a new AMI, at no higher price than with Karpenter alone.

use chrono::TimeDelta;
use noderotation::world::history::Event;
use noderotation_core::{api::events::Reason, rotation::notice::CORDONED_FOR_PRIMARIES};
use serde_json::json;

use crate::{
    databases::{self, Reaction},
    early_losses::{at, cluster, days_of, fill_nodes, is_set_on, play},
    scenario::{Meddling, Scenario},
    soak::{self, Told},
};

const QUICK: Reaction = Reaction::SwitchOver(10);

/// Returns nodes that have 25 days left, and that a new AMI makes due before the first of three nights.
fn drifted(nodes: usize) -> Scenario {
    let length = TimeDelta::days(3);
    let mut scenario = Scenario { length, trouble: length * 2, ..cluster("Mon-Sun", &vec![25; nodes]) };
    fill_nodes(&mut scenario);
    scenario.meddling = vec![(at(0, 0) + TimeDelta::minutes(10), Meddling::ChangeTemplate)];
    scenario
}

fn old_nodes(told: &Told) -> usize {
    told.world.view.claims.values().filter(|claim| claim.metadata.creation_timestamp < Some(at(0, 0))).count()
}

fn cordons(told: &Told) -> usize {
    told.notices.iter().filter(|notice| notice.is(Reason::RotationStarted) && notice.message.contains(CORDONED_FOR_PRIMARIES)).count()
}

/// Twelve databases of two, three and five instances on eight nodes. `stride` varies which nodes they share.
fn twelve_databases(stride: usize) -> Scenario {
    let mut scenario = drifted(8);
    for index in 0..12 {
        let nodes = Vec::from_iter((0..[3, 2, 3, 5][index % 4]).map(|instance| (index * 5 + instance * stride) % 8));
        databases::add(&mut scenario, &format!("pg{index}"), &nodes, QUICK);
    }
    scenario
}

#[test]
fn twelve_databases_switch_over_at_most_a_fifth_more_often_than_with_karpenter_alone() {
    for stride in [1, 3, 5, 7].into_iter().step_by(control_plane::one_in(4)) {
        let mut by_drift = twelve_databases(stride);
        by_drift.pools[0].pool.spec.disruption = json!({"budgets": [{"nodes": "10%"}]});
        by_drift.meddling.insert(0, (at(0, 0), Meddling::StopPasses(by_drift.length.num_minutes() + 1)));
        let alone = soak::play(&by_drift, None, None);
        assert_eq!(old_nodes(&alone), 0);
        for slots in [1, 3] {
            let mut scenario = twelve_databases(stride);
            scenario.policy["surge"]["maxSurge"] = json!(slots);
            let told = play(&scenario);
            let (ours, theirs) = (told.interruptions.len(), alone.interruptions.len());
            println!("stride {stride}, {slots} slots: {ours} switchovers, and {theirs} with Karpenter alone");
            assert!(theirs >= 12 && ours * 5 <= theirs * 6, "{ours} against {theirs}");
            assert_eq!((old_nodes(&told), days_of(&told, Event::Forced)), (0, vec![]), "{}", told.log.join("\n"));
            let warnings = [Reason::NodeHeld, Reason::ForceExpected, Reason::RotationReleased, Reason::RotationFailed];
            assert_eq!(told.notices.iter().find(|notice| warnings.iter().any(|reason| notice.is(*reason))), None);
        }
    }
}

#[test]
fn without_a_grace_period_or_a_deadline_all_nodes_go_too() {
    let mut scenario = drifted(3);
    let spec = &mut scenario.pools[0];
    (spec.pool.spec.template.spec.expire_after, spec.pool.spec.template.spec.termination_grace_period) = (Some("Never".into()), None);
    spec.nodes.iter_mut().for_each(|node| (node.expire_after, node.grace) = (Some("Never".into()), None));
    (0..3).for_each(|first| databases::add(&mut scenario, &format!("pg{first}"), &[first, (first + 1) % 3, (first + 2) % 3], QUICK));
    assert_eq!(days_of(&play(&scenario), Event::Draining), [0; 3]);
}

#[test]
fn a_switchover_that_takes_most_of_ready_timeout_fails_no_attempt() {
    let mut scenario = drifted(2);
    scenario.model.register = 400..=400;
    databases::add(&mut scenario, "pg", &[0, 1], Reaction::SwitchOver(17 * 60));
    let told = play(&scenario);
    assert_eq!((old_nodes(&told), days_of(&told, Event::Failed)), (0, vec![]));
}

#[test]
fn a_single_instance_is_never_restarted() {
    let mut scenario = drifted(3);
    databases::add(&mut scenario, "single", &[0], Reaction::Restart);
    databases::add(&mut scenario, "beside-single", &[0, 1], QUICK);
    let told = play(&scenario);
    assert_eq!((old_nodes(&told), cordons(&told), &told.interruptions[..]), (1, 0, &[][..]));
    // The operator does react to the cordon of a request.
    scenario.meddling.push((at(1, 12), Meddling::Ask(0)));
    assert!(play(&scenario).interruptions.contains(&"single".into()));
}

#[test]
fn a_stuck_primary_costs_one_cordon_and_one_switchover_of_its_neighbor() {
    let mut scenario = drifted(3);
    databases::add(&mut scenario, "stuck", &[0, 1], Reaction::Nothing);
    databases::add(&mut scenario, "healthy", &[0, 2], QUICK);
    let told = play(&scenario);
    assert_eq!((old_nodes(&told), cordons(&told), &told.interruptions[..]), (1, 1, &["healthy".into()][..]));
    assert!(is_set_on(&told, 1, |gauges| gauges.has_held_nodes));
}

#[test]
fn launches_that_fail_do_not_move_a_primary_back_and_forth() {
    let mut scenario = drifted(2);
    scenario.model.no_capacity.push((at(0, 0), at(9, 0)));
    databases::add(&mut scenario, "one", &[0, 1], QUICK);
    databases::add(&mut scenario, "two", &[1, 0], QUICK);
    assert_eq!(cordons(&play(&scenario)), 2);
}
