//! Builds the cluster of each pair, and chooses the period without passes from what its passes write.

use std::collections::BTreeMap;

use chrono::TimeDelta;
use noderotation::world::{
    fleet::{Placed, WorkloadSpec},
    models::pod_fault::{FaultyNodes, PodFault, Symptom},
    size::Size,
};
use noderotation_core::{
    api::time::{Time, later},
    rotation::context::Recording,
};
use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64Mcg;
use serde_json::json;

use crate::{
    faults::Fault,
    mixed,
    mixed::{expire_on_day, make_all_due, minute},
    scenario::{Meddling, Scenario, one_of},
    soak::Told,
};

/// The minute at which the Pods on a bad AMI become Ready after all, so that the cluster comes to rest.
pub const END_OF_FAULT: i64 = 20 * 60;
/// The minute at which an AMI comes that nothing has drifted for at the start of the window.
const LATER_AMI: i64 = 12;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Setup {
    /// One slot, with rollouts.
    OneSlot,
    /// Three slots, without rollouts.
    Slots,
    /// A tool reverts one rollout on each node.
    RevertedRollouts,
    /// The only due node is cordoned at its last chance, and its hold then ends.
    HeldNode,
    /// Three slots, with rollouts.
    SlotsAndRollouts,
    /// One slot or three, and all nodes have drifted before the window.
    Drift,
    /// The same, but they drift during the window.
    LaterDrift,
    /// The same, and they are due by age before.
    DueAndLaterDrift,
}

const SETUPS: [Setup; 8] = [
    Setup::OneSlot,
    Setup::Slots,
    Setup::RevertedRollouts,
    Setup::HeldNode,
    Setup::SlotsAndRollouts,
    Setup::Drift,
    Setup::LaterDrift,
    Setup::DueAndLaterDrift,
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ami {
    Healthy,
    /// No Pod of a workload becomes Ready on a new node.
    Bad,
}

/// The last pass before the gap.
#[derive(Debug, Clone, Copy)]
pub enum Stop {
    /// It makes the first write with these words.
    After(&'static str),
    /// It is cut off before that write.
    Before(&'static str),
    /// It runs a minute before the nodes drift.
    BeforeTheAmi,
    /// It makes any write, or is cut off before it. Each kind of write is equally likely.
    Anywhere,
}

#[derive(Debug, Clone, Copy)]
pub struct Case {
    pub seed: u64,
    pub setup: Setup,
    pub ami: Ami,
    /// The length of the daily window, in minutes.
    pub window: i64,
    /// The day after whose window the oldest node expires, or the oldest two.
    pub last_day: Option<i64>,
    pub stop: Stop,
    /// The length of the gap.
    pub minutes: i64,
    /// Whether an operator freezes the NodePool during the gap, until a few passes have run again.
    pub is_frozen: bool,
}

/// A period without passes.
#[derive(Debug)]
pub struct Gap {
    last_pass: Time,
    /// What cuts the last pass off.
    pub fault: Option<(u64, Fault)>,
    /// The time of the first pass afterwards.
    pub end: Time,
    /// When the gap and its freeze are over.
    pub free_from: Time,
}

impl Case {
    pub fn new(setup: Setup, stop: Stop) -> Self {
        Self { seed: 0, setup, ami: Ami::Healthy, window: 300, last_day: None, stop, minutes: 25, is_frozen: false }
    }

    pub fn of(seed: u64) -> Self {
        let rng = &mut Pcg64Mcg::seed_from_u64(seed);
        let setup = SETUPS[usize::try_from(seed % 8).unwrap()];
        let drifts_later = matches!(setup, Setup::LaterDrift | Setup::DueAndLaterDrift);
        Self {
            seed,
            setup,
            ami: if (seed / 8).is_multiple_of(2) { Ami::Healthy } else { Ami::Bad },
            window: one_of(rng, [70, 300]),
            last_day: one_of(rng, [None, Some(0), Some(1)]),
            stop: if drifts_later && rng.random_bool(0.5) { Stop::BeforeTheAmi } else { Stop::Anywhere },
            minutes: one_of(rng, [4, 25, 120, 600]),
            is_frozen: rng.random_bool(0.25),
        }
    }

    /// Returns the world without a gap. It has two windows.
    pub fn scenario(&self) -> Scenario {
        let rng = &mut Pcg64Mcg::seed_from_u64(self.seed ^ 0x6A9);
        let slots = match self.setup {
            Setup::OneSlot | Setup::RevertedRollouts | Setup::HeldNode => 1,
            Setup::Slots | Setup::SlotsAndRollouts => 3,
            Setup::Drift | Setup::LaterDrift | Setup::DueAndLaterDrift => one_of(rng, [1, 3]),
        };
        let mut scenario = mixed::cluster_of_at_most(8, self.seed, slots);
        scenario.pools.truncate(1);
        scenario.config.history = Some(Recording { last_look: None });
        scenario.config.rollouts = matches!(self.setup, Setup::OneSlot | Setup::SlotsAndRollouts | Setup::RevertedRollouts);
        scenario.policy["maintenanceWindows"][0]["end"] = json!(minute(self.window).format("%R").to_string());
        scenario.length += TimeDelta::days(1);
        match self.setup {
            Setup::OneSlot | Setup::Slots | Setup::SlotsAndRollouts => self.make_due(&mut scenario),
            Setup::RevertedRollouts => {
                self.make_due(&mut scenario);
                add_reverted_deployments(&mut scenario);
            }
            Setup::HeldNode => hold_one_node(&mut scenario),
            Setup::Drift => drift_at(-60, &mut scenario),
            Setup::LaterDrift => drift_at(LATER_AMI, &mut scenario),
            Setup::DueAndLaterDrift => {
                self.make_due(&mut scenario);
                drift_at(LATER_AMI, &mut scenario);
            }
        }
        if self.ami == Ami::Bad {
            let period = minute(0)..minute(END_OF_FAULT);
            scenario.pod_fault = Some(PodFault { period, symptom: Symptom::NeverReady, nodes: FaultyNodes::New, workloads: "" });
        }
        scenario
    }

    fn make_due(&self, scenario: &mut Scenario) {
        make_all_due(scenario);
        let Some(day) = self.last_day else { return };
        let nodes = if (self.seed / 16).is_multiple_of(2) { 1 } else { 2 };
        scenario.pools[0].nodes[..nodes].iter_mut().for_each(|node| expire_on_day(day, node));
    }

    /// Places the gap in the first window of the world that was played without one.
    pub fn gap(&self, told: &Told) -> Gap {
        let rng = &mut Pcg64Mcg::seed_from_u64(self.seed ^ 0x6A7);
        let writes = (1..).zip(&told.attempted).filter(|(_, (at, _))| (minute(0)..minute(self.window + 40)).contains(at));
        let first_with = |words| writes.clone().find(|(_, (_, write))| write.contains(words)).map(|(number, (at, _))| (number, *at));
        let (last_pass, cut_before) = match self.stop {
            Stop::After(words) => (first_with(words).unwrap().1, None),
            Stop::Before(words) => first_with(words).map(|(number, at)| (at, Some(number))).unwrap(),
            Stop::BeforeTheAmi => (minute(LATER_AMI - 1), None),
            Stop::Anywhere => {
                let mut kinds: BTreeMap<Vec<&str>, Vec<(u64, Time)>> = BTreeMap::new();
                for (number, (at, write)) in writes {
                    let kind = write.split(' ').filter(|word| !word.contains(char::is_numeric)).collect();
                    kinds.entry(kind).or_default().push((number, *at));
                }
                let alike = kinds.values().nth(rng.random_range(0..kinds.len())).unwrap();
                let (number, at) = alike[rng.random_range(0..alike.len())];
                (at, rng.random_bool(0.5).then_some(number))
            }
        };
        let end = later(last_pass, TimeDelta::minutes(self.minutes + 1));
        let free_from = later(end, TimeDelta::minutes(if self.is_frozen { 5 } else { 0 }));
        Gap { last_pass, fault: cut_before.map(|number| (number, Fault::DieBefore)), end, free_from }
    }
}

impl Gap {
    pub fn added_to(&self, mut scenario: Scenario) -> Scenario {
        let start = later(self.last_pass, TimeDelta::seconds(1));
        scenario.meddling.push((start, Meddling::StopPasses((self.end - start).num_minutes())));
        if self.free_from > self.end {
            scenario.meddling.push((start, Meddling::Freeze((self.free_from - start).num_minutes())));
        }
        scenario
    }
}

fn add_reverted_deployments(scenario: &mut Scenario) {
    let spec = &mut scenario.pools[0];
    for node in &spec.nodes {
        let name = format!("reverted-{}", node.claim);
        let workload = WorkloadSpec { name, request: Size::pod(20, 16), is_deployment: true, ..WorkloadSpec::default() };
        spec.placed.push(Placed { workload, nodes: vec![node.node.clone()] });
    }
}

/// Only a grace period would end the drain of a node with a protected Pod, so one without it is only cordoned.
fn hold_one_node(scenario: &mut Scenario) {
    let first_by_name = scenario.pools[0].nodes.last_mut().unwrap();
    first_by_name.grace = None;
    expire_on_day(0, first_by_name);
    scenario.trouble = scenario.length;
    scenario.meddling = vec![(minute(-60), Meddling::ProtectPod(0, Some("true"))), (minute(8), Meddling::ProtectPod(0, None))];
}

/// Lets all nodes drift at this minute.
fn drift_at(count: i64, scenario: &mut Scenario) {
    scenario.meddling.push((minute(count), Meddling::NewAmiIn(0)));
}
