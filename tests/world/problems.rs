//! The reasons in `noderotation_problem` over days, beside those that `status` lists.

use std::collections::BTreeSet;

use chrono::{TimeDelta, Timelike};
use futures::FutureExt;
use noderotation::{
    cluster::Cluster,
    pass::decide_with_facts,
    world::{
        fleet::{Placed, WorkloadSpec},
        models::pod_fault::{FaultyNodes, Symptom},
    },
};
use noderotation_core::{
    api::time::later,
    rotation::{
        context::{Config, LookAhead, Recording},
        report::problems,
    },
};
use serde_json::json;

use crate::{
    halts::{failing, night_of},
    night::Night,
    operator::Operator,
    scenario::begin,
};

/// Two of four due nodes run a database whose PDB allows nothing.
fn with_held_nodes() -> Night {
    Night::new(4, &json!({}), |scenario| {
        let pool = &mut scenario.pools[0];
        let workload = WorkloadSpec { name: "db".into(), replicas: 2, max_unavailable: Some(0), ..WorkloadSpec::default() };
        pool.placed.push(Placed { workload, nodes: pool.nodes[..2].iter().map(|node| node.node.clone()).collect() });
    })
}

fn listed_by_status(night: &Night) -> BTreeSet<problems::Kind> {
    let config = Config { look_ahead: LookAhead::Everywhere, history: None, ..night.config.clone() };
    let view = night.pool().view.clone();
    let look = decide_with_facts(night, view, &config, &night.schedules).now_or_never().unwrap();
    problems::reasons(&look.view.pools["web"], &look.decision.steps["web"], look.now)
}

/// Runs passes until so many hours after the first midnight, and returns the reasons of the last. None may drop a reason
/// that an earlier one has found and `status` still lists.
fn play(night: &mut Night, hours: i64) -> Vec<&'static str> {
    night.config.history = Some(Recording { last_look: None });
    let mut exported = BTreeSet::new();
    while night.now() < later(begin(), TimeDelta::hours(hours)) {
        let minutes = if (1..5).contains(&night.now().hour()) { 1 } else { 30 };
        let next = later(night.now(), TimeDelta::minutes(minutes));
        night.pool().advance(next);
        let unsolved = &exported & &listed_by_status(night);
        exported = night.pass().problems;
        assert!(unsolved.is_subset(&exported), "at {next}, a pass exports {exported:?} of {unsolved:?}");
    }
    exported.into_iter().map(problems::Kind::name).collect()
}

#[test]
fn a_hold_has_its_series_in_rotations_in_cooldowns_and_by_day_and_a_fix_clears_it_in_the_next_window() {
    let mut night = with_held_nodes();
    assert_eq!(play(&mut night, 36), ["NodeHeld"]);
    night.pool().allow("db", 1);
    assert_eq!(listed_by_status(&night), [].into());
    assert_eq!(play(&mut night, 49), ["NodeHeld"]);
    assert_eq!(play(&mut night, 51), [""; 0]);
}

#[test]
fn a_halt_keeps_its_series_and_a_healthy_nodepool_has_none() {
    let mut halted = night_of(failing(&[2; 4], 2300, Symptom::NeverReady, FaultyNodes::New));
    assert_eq!(play(&mut halted, 36), ["NewNodesBad", "WorkloadNotBack"]);
    assert_eq!(play(&mut Night::new(4, &json!({}), |_| ()), 36), [""; 0]);
}
