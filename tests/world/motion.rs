//! The cluster moves while a pass reads it: between two requests, Karpenter, the scheduler and a tenant act.

use chrono::TimeDelta;
use noderotation::world::{
    fleet::{Placed, WorkloadSpec},
    models::{World, pods::Workload},
    size::Size,
};
use noderotation_core::api::time::{Time, later};
use rand::{RngExt, SeedableRng, seq::SliceRandom};
use rand_pcg::Pcg64Mcg;

use crate::scenario::Scenario;

/// The Job that its tenant scales up and down while placeholders exist. It is no service, so its outages don't count.
const BURST: &str = "burst";
/// The most Pods that it has before it is scaled up.
const MOST_PODS: u32 = 8;
/// Seconds that no world outlasts.
const NEVER: i64 = 100_000_000;
/// The longest time that a pass takes.
const PASS: TimeDelta = TimeDelta::seconds(30);

/// Lets the cluster of this scenario move during passes. Its Nodes take Pods before their NodeClaims name them.
pub fn add(scenario: &mut Scenario) {
    scenario.is_moving = true;
    scenario.model.naming = Some(1..=4);
    let spec = &mut scenario.pools[0];
    let workload = WorkloadSpec { name: BURST.into(), request: Size::pod(900, 64), job: Some(NEVER), ..WorkloadSpec::default() };
    spec.placed.push(Placed { workload, nodes: vec![spec.nodes[0].node.clone()] });
}

pub struct Motion(Pcg64Mcg);

impl Motion {
    pub fn new(seed: u64) -> Self {
        Self(Pcg64Mcg::seed_from_u64(seed ^ 0x307E))
    }

    /// Orders requests that a pass sends together.
    pub fn shuffle<T>(&mut self, requests: &mut [T]) {
        requests.shuffle(&mut self.0);
    }

    /// Lets the tenant act. Returns when the next request arrives, if anything happens until then.
    pub fn next_request(&mut self, world: &mut World, pass_begun: Time) -> Option<Time> {
        let has_scaled = !world.view.placeholders.is_empty() && self.0.random_ratio(1, 20);
        if has_scaled {
            self.scale(world);
        }
        let arrival = later(world.now, TimeDelta::seconds(self.0.random_range(0..12))).min(later(pass_begun, PASS)).max(world.now);
        (has_scaled || world.next_due().is_some_and(|due| due <= arrival)).then_some(arrival)
    }

    fn scale(&mut self, world: &mut World) {
        let is_burst = |workload: &Workload| workload.template.object.metadata.label("app") == Some(BURST);
        let Some(index) = world.workloads.iter().position(is_burst) else { return };
        let Workload { wanted, pods, template, .. } = world.workloads[index].clone();
        if wanted > self.0.random_range(1..=MOST_PODS) {
            pods.into_iter().for_each(|pod| world.remove_replica(pod));
        } else {
            for _ in 0..self.0.random_range(2..10) {
                world.add_replica(index, &template);
            }
            world.ask_karpenter();
        }
        world.note_change();
    }
}
