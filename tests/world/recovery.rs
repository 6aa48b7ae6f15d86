//! Nights on which moved Pods don't come back, and budgets that nodes in flight share.

use chrono::TimeDelta;
use control_plane::one_in;
use noderotation::world::{
    fleet::{Placed, WorkloadSpec},
    history::Event,
    size::Size,
};
use noderotation_core::{
    api::{
        keys,
        time::{Time, later},
    },
    effect::Kind,
};
use serde_json::json;

use crate::{
    night::{Night, fill, slots},
    operator::Operator,
    scenario::{Scenario, begin},
};

/// Seconds that no test outlasts.
const NEVER: i64 = 100_000_000;

fn hour(hours: i64) -> Time {
    later(begin(), TimeDelta::hours(hours))
}

fn night(nodes: usize, change: impl FnOnce(&mut Scenario)) -> Night {
    Night::new(nodes, &slots(1), |scenario| {
        scenario.model.register = 70..=90;
        change(scenario);
    })
}

/// One Pod of one workload a node, and an image that is corrected at noon.
fn bad_image(scenario: &mut Scenario) {
    fill(scenario);
    scenario.model.bad_image = Some(hour(1)..hour(12));
}

fn ready(night: &Night) -> u32 {
    night.pool().workloads[0].ready
}

/// A workload with one Pod on each of these nodes. No new Pod of it becomes Ready.
fn tenant(scenario: &mut Scenario, name: &str, nodes: &[usize]) {
    let on = |node| format!("node-web-{node}");
    let workload = WorkloadSpec {
        name: name.into(),
        replicas: u32::try_from(nodes.len()).unwrap(),
        request: Size::pod(10, 16),
        ready_after: NEVER..=NEVER,
        ..WorkloadSpec::default()
    };
    scenario.pools[0].placed.push(Placed { workload, nodes: nodes.iter().map(on).collect() });
}

#[test]
fn a_bad_ami_takes_one_pod_of_four_and_is_reported() {
    let night = night(4, bad_image);
    night.until("04:05");
    assert_eq!(ready(&night), 3);
    assert!(night.told("WorkloadNotBack", "3 of 4 Pods are Ready") > 0);
    assert_eq!(night.pass().not_back, 1);
}

#[test]
fn without_the_wait_a_bad_ami_takes_all_pods() {
    let night = night(4, |scenario| {
        bad_image(scenario);
        scenario.policy["surge"]["settleTimeout"] = json!("0s");
    });
    night.until("04:05");
    assert_eq!(ready(&night), 0);
}

#[test]
fn a_bad_ami_takes_no_pod_past_its_budget() {
    let night = night(5, |scenario| {
        bad_image(scenario);
        scenario.pools[0].workloads[0].max_unavailable = Some(2);
    });
    night.until("06:00");
    assert_eq!(ready(&night), 4);
}

#[test]
fn a_pool_recovers_without_help_once_the_ami_is_corrected() {
    let night = night(4, bad_image);
    night.until("01:00");
    night.until("04:05");
    assert_eq!((ready(&night), night.old_claims().len(), night.pass().not_back), (4, 0, 0));
    assert_eq!(night.pool().view.pools["web"].metadata.annotation(keys::MOVED), None);
}

#[test]
fn the_wait_makes_a_healthy_pool_no_slower() {
    let drains = ["10m", "0s"].map(|timeout| {
        let night = night(6, |scenario| {
            fill(scenario);
            scenario.policy["surge"]["settleTimeout"] = json!(timeout);
            scenario.pools[0].workloads[0].ready_after = 5..=5;
        });
        night.until("04:05");
        night.times(Event::Gone)
    });
    assert_eq!((drains[0].len(), drains[0].last()), (6, drains[1].last()));
}

#[test]
fn a_workload_of_200_pods_does_not_slow_six_slots() {
    let [with, without] = ["10m", "0s"].map(|timeout| {
        let night = night(25, |scenario| {
            scenario.policy["surge"] = json!({"maxSurge": 6, "cooldownAfter": "0s", "settleTimeout": timeout});
            let wide = WorkloadSpec {
                replicas: 200,
                request: Size::pod(900, 64),
                max_unavailable: None,
                ..scenario.pools[0].workloads[0].clone()
            };
            scenario.pools[0].workloads = vec![wide];
        });
        night.until("03:30");
        assert_eq!(night.count(Event::Gone), 25);
        night.pool().history.iter().rfind(|entry| entry.event == Event::Gone).unwrap().at
    });
    assert!(with <= without, "{with}, {without}");
}

#[test]
fn a_workload_that_never_recovers_holds_only_its_own_nodes() {
    let night = night(20, |scenario| {
        fill(scenario);
        tenant(scenario, "tenant", &[0, 7]);
    });
    night.until("04:05");
    assert_eq!(night.old_claims().len(), 1);
    assert!(night.told("WorkloadNotBack", "default/tenant") > 0);
}

#[test]
fn a_workload_that_is_scaled_down_during_the_drain_stops_nothing() {
    let night = night(4, fill);
    night.each_minute("04:05", || {
        if night.count(Event::Draining) == 1 {
            night.pool().scale(0, 0, 3);
        }
    });
    assert_eq!((night.old_claims().len(), night.told("WorkloadNotBack", "")), (0, 0));
}

/// Each node has a workload of its own, so none is held.
fn unrelated_workloads(scenario: &mut Scenario) {
    bad_image(scenario);
    let pool = &mut scenario.pools[0];
    let own = |index| WorkloadSpec { name: format!("own-{index}"), replicas: 1, ..pool.workloads[0].clone() };
    pool.workloads = (0..pool.nodes.len()).map(own).collect();
}

#[test]
fn a_pool_stops_after_two_bad_drains_and_the_next_window_tries_one_node() {
    let night = night(6, |scenario| {
        unrelated_workloads(scenario);
        scenario.model.bad_image = Some(hour(1)..hour(100));
    });
    night.until("04:05");
    assert_eq!((night.old_claims().len(), night.pass().are_nodes_bad), (4, true));
    assert!(night.told("NewNodesBad", "may expire") > 0);
    night.until("01:00");
    night.until("04:05");
    assert!(night.old_claims().len() >= 3);
}

#[test]
fn a_node_that_is_requested_goes_in_a_stopped_pool() {
    let night = night(6, unrelated_workloads);
    night.until("03:00");
    let asked = night.old_claims().pop().unwrap();
    night.pool().annotate(Kind::NodeClaim, &asked, keys::ROTATE_REQUESTED, Some("2026-12-01T03:00:00Z"));
    night.until("04:05");
    assert!(night.old_claims().len() == 3 && !night.old_claims().contains(&asked));
}

#[test]
fn drains_under_one_tight_budget_are_never_forced() {
    let night = night(5, |scenario| {
        scenario.policy["surge"]["maxSurge"] = json!(4);
        let pool = &mut scenario.pools[0];
        pool.nodes.iter_mut().for_each(|node| node.grace = Some("20m".into()));
        pool.workloads.truncate(1);
        pool.workloads[0].request.cpu = 1800;
        pool.workloads[0].ready_after = 150..=150;
    });
    night.until("05:00");
    assert_eq!((night.old_claims().len(), night.count(Event::Forced)), (0, 0));
}

#[test]
fn a_pass_that_dies_after_any_write_loses_no_wait() {
    for write in (1..).step_by(one_in(7)) {
        let mut night = night(4, bad_image);
        night.dies_after = write;
        night.until("02:40");
        assert_eq!((ready(&night), night.pass().not_back), (3, 1), "after write {write}");
        if night.writes.get() < write {
            break;
        }
    }
}
