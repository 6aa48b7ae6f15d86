//! The canary on a night with a bad AMI or slow drains. Each node runs the only Pod of a workload of its own.

use chrono::TimeDelta;
use noderotation::world::{
    fleet::{Placed, WorkloadSpec},
    history::Event,
    size::Size,
};
use noderotation_core::api::time::later;
use serde_json::{Value, json};

use crate::{
    night::{Night, Outcomes, slots},
    scenario::{Scenario, begin},
};

const NODES: usize = 8;

/// Gives each node of the first pool a workload that fills it, and removes all others.
pub fn with_single_workloads(scenario: &mut Scenario) {
    scenario.model.consolidate_after = None;
    let spec = &mut scenario.pools[0];
    spec.workloads.clear();
    let single = |node: &String| Placed {
        workload: WorkloadSpec { name: format!("on-{node}"), request: Size::pod(7000, 1024), ..WorkloadSpec::default() },
        nodes: vec![node.clone()],
    };
    spec.placed = spec.nodes.iter().map(|node| single(&node.node)).collect();
}

/// Makes the first node the oldest, and returns its workload.
pub fn oldest(scenario: &mut Scenario) -> &mut WorkloadSpec {
    let spec = &mut scenario.pools[0];
    spec.nodes[0].created = spec.nodes.iter().map(|node| node.created).min().unwrap() - TimeDelta::minutes(1);
    &mut spec.placed[0].workload
}

pub fn terminate_in(workload: &mut WorkloadSpec, seconds: i64) {
    workload.grace = seconds;
    workload.grace_period = seconds + 10;
}

fn night(policy: &Value, change: impl FnOnce(&mut Scenario)) -> Night {
    Night::new(NODES, policy, |scenario| {
        with_single_workloads(scenario);
        change(scenario);
    })
}

fn workloads_down(night: &Night) -> usize {
    night.pool().workloads.iter().filter(|workload| workload.name.is_some() && workload.ready == 0).count()
}

#[test]
fn a_first_node_without_a_workload_lets_a_bad_ami_take_no_more_than_two() {
    let night = night(&slots(5), |scenario| {
        scenario.model.bad_image = Some(begin()..later(begin(), TimeDelta::days(1)));
        oldest(scenario).job = Some(100_000);
    });
    night.until("04:00");
    assert_eq!(workloads_down(&night), 2);
}

#[test]
fn the_other_slots_open_while_the_old_pod_of_the_canary_terminates() {
    let night = night(&slots(3), |scenario| terminate_in(oldest(scenario), 3400));
    night.until("02:22");
    assert!(night.outcomes().successes >= 2 && night.old_claims().contains(&"web-0".into()), "{:?}", night.outcomes());
}

#[test]
fn another_node_is_the_canary_if_the_first_hangs_in_its_drain() {
    let night = night(&slots(3), |scenario| scenario.pools[0].nodes.iter_mut().for_each(|node| node.grace = None));
    night.pool().hang_drain("web-0", true);
    night.until("04:05");
    assert_eq!(night.old_claims(), ["web-0"]);
}

#[test]
fn a_slow_drain_that_ends_well_does_not_lift_a_halt() {
    let night = night(&slots(2), |scenario| {
        scenario.model.bad_image = Some(later(begin(), TimeDelta::minutes(127))..later(begin(), TimeDelta::days(1)));
        terminate_in(&mut scenario.pools[0].placed[1].workload, 3400);
    });
    night.until("02:55");
    let down = workloads_down(&night);
    assert!(night.pass().are_nodes_bad && night.old_claims().contains(&"web-1".into()), "{down}");
    night.until("04:00");
    assert!(night.pass().are_nodes_bad && !night.old_claims().contains(&"web-1".into()));
    assert_eq!(workloads_down(&night), down);
}

#[test]
fn stuck_drains_do_not_pile_up_with_one_slot() {
    let night = night(&json!({"surge": {"drainTimeout": "10m"}}), |scenario| {
        scenario.pools[0].nodes.iter_mut().for_each(|node| node.grace = None);
        scenario.pools[0].placed.iter_mut().for_each(|placed| terminate_in(&mut placed.workload, 10_000));
    });
    night.until("04:00");
    assert_eq!((night.count(Event::Draining), night.most_claims()), (1, NODES + 1));
    assert!(night.told("DrainStuck", "It keeps its rotation slot") > 0);
}

#[test]
fn the_second_replica_moves_when_the_first_is_available() {
    let minutes_between_drains = |min_ready: u32| {
        let night = Night::new(2, &slots(2), |scenario| {
            with_single_workloads(scenario);
            scenario.model.register = 20..=20;
            let ingress = WorkloadSpec { replicas: 2, min_ready, ..scenario.pools[0].placed[0].workload.clone() };
            scenario.pools[0].placed = vec![Placed { workload: ingress, nodes: vec!["node-web-0".into(), "node-web-1".into()] }];
        });
        night.until("02:40");
        assert_eq!(night.outcomes(), Outcomes::of_successes(2));
        let pool = night.pool();
        let drains = Vec::from_iter(pool.history.iter().filter(|entry| entry.event == Event::Draining));
        (drains[1].at - drains[0].at).num_minutes()
    };
    let [without, with] = [0, 480].map(minutes_between_drains);
    assert!(without < 8 && (8..16).contains(&with), "{without} and {with}");
}
