//! The stop after two failed rollouts keeps StatefulSets off a bad AMI, and makes no other node expire on a healthy one.

use chrono::TimeDelta;
use noderotation::world::{
    fleet::{Health, Placed, PodBehavior, WorkloadSpec},
    history::Event,
    models::World,
    run::{Passes, run},
    size::Size,
};
use noderotation_core::api::{events::Reason, keys, time::later};
use serde_json::json;

use crate::{
    mixed,
    mixed::minute,
    scenario::{Scenario, begin, pool},
    soak::play,
};

/// The beginning of the names of Deployments in which only the leader becomes Ready, so that they can never roll.
const LEADER: &str = "leader-";

/// Returns a NodePool whose nodes each run one large Pod. Those at `rolling` move by a rollout, and the others are StatefulSets.
fn with_single_pods(nodes: usize, rolling: impl Fn(usize) -> bool, hours_apart: i64) -> Scenario {
    let mut scenario = mixed::cluster(0, 1);
    let mut spec = pool("web", nodes, "720h", Some("1h"), hours_apart);
    spec.pool.spec.disruption = scenario.pools[0].pool.spec.disruption.clone();
    spec.workloads.clear();
    spec.nodes.reverse();
    for (index, node) in spec.nodes.iter().enumerate() {
        let large = WorkloadSpec { request: Size::pod(5000, 1024), ..WorkloadSpec::default() };
        let workload = match rolling(index) {
            true => WorkloadSpec { name: format!("{LEADER}{index}"), moves_by: Some(keys::BY_ROLLOUT), ..large },
            false => WorkloadSpec { name: format!("db-{index}"), sticky: true, ..large },
        };
        spec.placed.push(Placed { workload, nodes: vec![node.node.clone()] });
    }
    scenario.pools = vec![spec];
    scenario
}

/// Simulates so many days in which the new Pod of a rollout never becomes Ready. That of an eviction does.
fn simulate_with_leaders(scenario: &Scenario, days: i64) -> World {
    let cell = scenario.world();
    let mut world = cell.borrow_mut();
    for index in 0..world.workloads.len() {
        let mut follower = world.workloads[index].template.object.clone();
        if follower.metadata.name.starts_with(LEADER) {
            follower.status = None;
            world.workloads[index].template = world.template(follower, PodBehavior { health: Health::Unready, ..PodBehavior::default() });
        }
    }
    drop(world);
    run(&cell, Some(&Passes { config: scenario.config.clone(), outages: Vec::new() }), later(begin(), TimeDelta::days(days)));
    cell.into_inner()
}

fn count(world: &World, event: Event) -> usize {
    world.history.iter().filter(|entry| entry.event == event).count()
}

#[test]
fn no_statefulset_is_drained_onto_an_ami_on_which_two_rollouts_have_failed() {
    let mut scenario = with_single_pods(5, |index| index < 2, 1);
    mixed::make_all_due(&mut scenario);
    scenario.model.bad_image = Some(minute(0)..later(begin(), TimeDelta::days(9)));
    let told = play(&scenario, None, None);
    assert_eq!(told.wrong, [""; 0]);
    let failures = told.notices.iter().filter(|notice| notice.is(Reason::RotationFailed)).count();
    assert_eq!((failures, count(&told.world, Event::Draining)), (2, 0));
}

#[test]
fn one_deployment_that_can_never_roll_delays_no_other_node() {
    let mut scenario = with_single_pods(5, |index| index == 0, 1);
    mixed::make_all_due(&mut scenario);
    assert_eq!(count(&simulate_with_leaders(&scenario, 1), Event::Completed), 4);
}

/// A fleet with six Deployments that can never roll, and one window a week.
#[derive(Debug, Clone, Copy)]
struct Weekly {
    nodes: usize,
    /// Of the oldest nodes, one in so many has such a Deployment.
    one_in: usize,
    hours_apart: i64,
    window_end: &'static str,
}

impl Weekly {
    /// Returns how many nodes without such a Deployment expire in a month. `settleTimeout: 0s` turns the stop off.
    fn expirations(self, settle_timeout: &str) -> usize {
        let mut scenario = with_single_pods(self.nodes, |index| index % self.one_in == 0 && index < 6 * self.one_in, self.hours_apart);
        let weekly = json!([{"timezone": "UTC", "days": ["Sat"], "start": "02:00", "end": self.window_end}]);
        let settings = json!({"maintenanceWindows": weekly, "ageThreshold": null, "surge": {"settleTimeout": settle_timeout}});
        json_patch::merge(&mut scenario.policy, &settings);
        let spec = &scenario.pools[0];
        let others =
            Vec::from_iter(spec.nodes.iter().zip(&spec.placed).filter(|(_, placed)| placed.workload.sticky).map(|(node, _)| &node.claim));
        let history = simulate_with_leaders(&scenario, 30).history;
        history.iter().filter(|entry| entry.event == Event::Expired && others.contains(&&entry.claim)).count()
    }
}

#[test]
fn with_weekly_windows_six_deployments_that_can_never_roll_let_no_other_node_expire() {
    assert_eq!(Weekly { nodes: 12, one_in: 1, hours_apart: 1, window_end: "06:00" }.expirations("10m"), 0);
}

#[test]
#[ignore = "make verify"]
fn in_30_such_fleets_no_other_node_expires_by_default() {
    let (mut without, mut with) = (0, 0);
    for nodes in [8, 12, 18] {
        for (one_in, hours_apart) in [(1, 1), (1, 12), (1, 24), (2, 1), (2, 12)] {
            for window_end in ["06:00", "10:00"] {
                let fleet = Weekly { nodes, one_in, hours_apart, window_end };
                let expired = ["0s", "10m"].map(|timeout| fleet.expirations(timeout));
                println!("{fleet:?}: {} expire without the stop, and {} with it", expired[0], expired[1]);
                without += expired[0];
                with += expired[1];
            }
        }
    }
    assert_eq!(with, 0, "expirations with the stop");
    // Without it, rollouts fail all night. One node's last retry finds the only slot taken, a limit that rules.md states.
    assert!(without <= 1, "{without} expirations without the stop");
}
