//! The behavior of healthy workloads that don't depend on the AMI: early crashes, failed probes, and restarts on a schedule.

use std::collections::{BTreeMap, BTreeSet};

use chrono::TimeDelta;
use noderotation::world::models::{World, pods::Phase};
use noderotation_core::{
    api::time::{Time, from_api, later},
    schedule::window::Schedule,
};

use crate::scenario::begin;

/// Noise only matters near a window. All day, it would cost a pass every minute.
const MARGIN: TimeDelta = TimeDelta::minutes(40);
const STEP: TimeDelta = TimeDelta::seconds(10);

/// Why the Pods of a workload are unready now and then. Times are in seconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Noise {
    /// A Pod exits so many times after it is first Ready, every 2 minutes, and is back after 70 seconds.
    EarlyCrashes(i64),
    /// A Pod fails its readiness probe.
    Lapses { every: i64, down: i64 },
    /// A Pod exits a minute after its start, because a dependency is away for so long.
    Dependency(i64),
    /// A Pod exits every 7 minutes, and is back after so long.
    Restarts(i64),
}

impl Noise {
    /// Whether a Pod is unready so many seconds after its start, and after it was first Ready.
    fn is_down(self, age: i64, up: i64) -> bool {
        match self {
            Self::EarlyCrashes(times) => up < 120 * times && (20..90).contains(&(up % 120)),
            Self::Lapses { every, down } => up % every >= every - down,
            Self::Dependency(away) => (60..60 + away).contains(&age),
            Self::Restarts(down) => up % 420 >= 420 - down,
        }
    }
}

/// Stands in for the kubelets of noisy workloads.
pub struct Kubelets<'a> {
    noise: &'a [(String, Noise)],
    first_ready: BTreeMap<u32, Time>,
    down: BTreeSet<u32>,
    /// When they act again. `None` without noise.
    pub next: Option<Time>,
}

impl<'a> Kubelets<'a> {
    /// `noise` has the names of workloads.
    pub fn new(noise: &'a [(String, Noise)]) -> Self {
        Self { noise, first_ready: BTreeMap::new(), down: BTreeSet::new(), next: (!noise.is_empty()).then(begin) }
    }

    /// Sets the readiness of each noisy Pod that has been Ready once.
    pub fn act(&mut self, world: &mut World, schedule: &Schedule) {
        let now = world.now;
        let is_near_window = [-MARGIN, MARGIN].into_iter().any(|margin| schedule.open_at(later(now, margin)).is_some());
        self.next = Some(later(now, if is_near_window { STEP } else { MARGIN / 4 }));
        for (name, noise) in self.noise {
            let workload = world.workloads.iter().find(|workload| workload.name.as_ref().is_some_and(|own| own.name() == name));
            for id in workload.unwrap().pods.clone() {
                let is_down = self.is_down(world, id, *noise) && is_near_window;
                if !is_down && self.down.remove(&id) {
                    world.set_ready(id, true);
                } else if is_down && self.down.insert(id) {
                    match noise {
                        Noise::Lapses { .. } => world.set_ready(id, false),
                        Noise::EarlyCrashes(_) | Noise::Dependency(_) | Noise::Restarts(_) => world.exit_container(id),
                    }
                }
            }
        }
    }

    fn is_down(&mut self, world: &World, id: u32, noise: Noise) -> bool {
        let (pod, now) = (&world.pods[&id], world.now);
        if pod.phase == Phase::Ready {
            self.first_ready.entry(id).or_insert(now);
        }
        let started = pod.object.status.as_ref().and_then(|status| status.start_time.as_ref()).map(from_api).unwrap_or_default();
        self.first_ready.get(&id).is_some_and(|ready| noise.is_down((now - started).num_seconds(), (now - *ready).num_seconds()))
    }
}
