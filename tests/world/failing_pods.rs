//! The themes of some seeds: new Pods that fail, busy workloads that must halt nothing, and streams of Jobs.

use chrono::TimeDelta;
use noderotation::world::{
    fleet::{Model, Placed, PoolSpec, WorkloadSpec},
    models::pod_fault::{FaultyNodes, PodFault, Symptom},
    size::Size,
};
use noderotation_core::api::{keys, time::later};
use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64Mcg;
use serde_json::json;

use crate::{
    jobs::add_runner,
    noise::Noise,
    scenario::{Meddling, Scenario, begin, one_of, pool},
};

/// The end of the names of the workloads that a fault affects if it doesn't affect all.
const FRAGILE: &str = "-fragile";

/// The kinds of worlds whose expirations the soak reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Theme {
    /// Nothing goes wrong, and nobody changes anything.
    Calm,
    /// Autoscaling, deploys, spot interruptions, and slow and noisy Pods. The judge of quiet reads them.
    Busy,
    /// A few workloads can't restart anywhere.
    Stuck,
    FailingPods,
    /// Most nodes keep getting new protected Jobs.
    Jobs,
    /// One night of a larger cluster with nodes of three sizes. `mixed` builds it.
    Mixed,
    /// Local volumes, long Jobs, and other things that a drain can destroy. `at_risk` adds them.
    Losses,
}

impl Theme {
    pub fn is_mixed(seed: u64) -> bool {
        seed % 32 == 30
    }

    pub fn of(scenario: &Scenario) -> Option<Self> {
        match scenario.seed % 16 {
            _ if scenario.calm => Some(Self::Calm),
            _ if Self::is_mixed(scenario.seed) => Some(Self::Mixed),
            2 => Some(Self::Busy),
            5 | 11 => Some(Self::Losses),
            6 => Some(Self::Jobs),
            10 => Some(Self::Stuck),
            1 | 9 | 13 => Some(Self::FailingPods),
            _ => None,
        }
    }
}

/// Rebuilds the scenarios of some seeds for their theme.
pub fn add_to_some(scenario: &mut Scenario) {
    let rng = &mut Pcg64Mcg::seed_from_u64(scenario.seed ^ 0xFA11);
    if Theme::of(scenario) == Some(Theme::Jobs) {
        return add_streams_of_jobs(scenario, rng);
    }
    let Some(theme @ (Theme::Busy | Theme::Stuck | Theme::FailingPods)) = Theme::of(scenario) else { return };
    if theme != Theme::FailingPods || rng.random_bool(0.7) {
        remove_troubles(scenario);
    }
    // Busy worlds need these times, because their Pods take up to 9 minutes to start.
    if theme == Theme::Busy {
        scenario.policy["surge"]["settleTimeout"] = json!("10m");
        scenario.policy["surge"]["readyTimeout"] = json!("20m");
    }
    let moves_by = one_of(rng, [None, None, Some(keys::BY_ROLLOUT)]);
    scenario.config.rollouts = moves_by.is_some();
    scenario.pools = vec![single_replicas(&scenario.pools[0], moves_by, rng)];
    scenario.meddling.retain(|(_, deed)| !deed.names_a_workload());
    let from = later(begin(), TimeDelta::hours(rng.random_range(0..100)));
    if scenario.policy["replaceDrifted"] == true {
        scenario.meddling.push((from, Meddling::ChangeTemplate));
    }
    match theme {
        Theme::Busy => {
            add_churn(scenario, rng);
            add_noise(scenario, rng);
            scenario.is_healthy = true;
        }
        Theme::Stuck => {
            let period = begin()..later(begin(), scenario.length * 2);
            scenario.pod_fault = Some(PodFault { period, symptom: Symptom::NeverReady, nodes: FaultyNodes::Any, workloads: FRAGILE });
        }
        Theme::Calm | Theme::Jobs | Theme::Mixed | Theme::Losses | Theme::FailingPods => {
            let up = rng.random_range(60..=540);
            let crashes = [Symptom::Crash { up }, Symptom::CrashLoop { up, down: 300 }, Symptom::CrashLoop { up, down: 20 }];
            scenario.pod_fault = Some(PodFault {
                period: from..later(from, TimeDelta::hours(rng.random_range(30..90))),
                symptom: one_of(rng, [Symptom::NeverReady, Symptom::Evicted { up }, crashes[0], crashes[1], crashes[2]]),
                nodes: one_of(rng, [FaultyNodes::New, FaultyNodes::Any]),
                workloads: one_of(rng, ["", FRAGILE]),
            });
            if rng.random_bool(0.3) {
                scenario.meddling.push((from, Meddling::InFlight(rng.random_range(1200..3600), Box::new(Meddling::MoveBack))));
            }
        }
    }
    scenario.meddling.sort_by_key(|(at, _)| *at);
}

/// Adds runners to most nodes, and lets nodes live long enough for a window between their first and their last.
fn add_streams_of_jobs(scenario: &mut Scenario, rng: &mut Pcg64Mcg) {
    if rng.random_bool(0.5) {
        remove_troubles(scenario);
    }
    scenario.policy["maintenanceWindows"][0]["days"] = json!(["Mon-Sun"]);
    scenario.policy["minRotationChances"] = json!(3);
    for spec in &mut scenario.pools {
        for node in 0..spec.nodes.len() {
            for _ in 0..rng.random_range(0..3) {
                add_runner(spec, node, one_of(rng, [1500, 2500, 2500, 7000, 40_000]), 300);
            }
        }
    }
}

pub fn remove_troubles(scenario: &mut Scenario) {
    scenario.model = Model { register: scenario.model.register.clone(), ..Model::default() };
    scenario.meddling.clear();
    scenario.one_in_faults = 0;
    scenario.vandal = false;
}

/// Builds a NodePool like this one, with single replicas on nodes that are full or have room, and one workload on three
/// nodes.
fn single_replicas(like: &PoolSpec, moves_by: Option<&'static str>, rng: &mut Pcg64Mcg) -> PoolSpec {
    let mut spec = pool("web", rng.random_range(4..9), "168h", like.nodes[0].grace.as_deref(), one_of(rng, [0, 0, 2]));
    spec.pool.spec.disruption = like.pool.spec.disruption.clone();
    spec.workloads.clear();
    let cpu_of_node = one_of(rng, [7000, 1500]);
    for node in &spec.nodes {
        let singles = rng.random_range(1..4);
        for index in 0..singles {
            let name = format!("on-{}-{index}{}", node.claim, one_of(rng, ["", "", "", FRAGILE]));
            let workload = WorkloadSpec { name, request: Size::pod(cpu_of_node / singles, 64), moves_by, ..WorkloadSpec::default() };
            spec.placed.push(Placed { workload, nodes: vec![node.node.clone()] });
        }
    }
    let name = format!("wide{}", one_of(rng, ["", FRAGILE]));
    let wide = WorkloadSpec { name, replicas: 3, request: Size::pod(100, 64), is_deployment: true, ..WorkloadSpec::default() };
    spec.placed.push(Placed { workload: wide, nodes: spec.nodes.iter().take(3).map(|node| node.node.clone()).collect() });
    spec
}

/// Slows the start of some Pods, and adds scaling, deploys and spot interruptions in the minutes after rotations begin.
fn add_churn(scenario: &mut Scenario, rng: &mut Pcg64Mcg) {
    for placed in &mut scenario.pools[0].placed {
        let start = one_of(rng, [40, 40, 200, 540]);
        placed.workload.ready_after = start - 30..=start;
    }
    let workloads = scenario.pools[0].placed.len();
    for _ in 0..100 {
        let at = later(begin(), TimeDelta::minutes(rng.random_range(0..scenario.trouble.num_minutes())));
        let index = rng.random_range(0..workloads);
        let deed = match rng.random_range(0..20) {
            0 => Meddling::Delete(index),
            1..10 => Meddling::Scale(index, rng.random_range(1..4)),
            _ => Meddling::Deploy(index),
        };
        scenario.meddling.push((at, Meddling::InFlight(rng.random_range(0..3600), Box::new(deed))));
    }
}

/// Gives each workload some kind of noise.
fn add_noise(scenario: &mut Scenario, rng: &mut Pcg64Mcg) {
    for placed in &scenario.pools[0].placed {
        let down = one_of(rng, [20, 60, 100]);
        let noise = match rng.random_range(0..7) {
            0..2 => Noise::EarlyCrashes(rng.random_range(1..4)),
            2..4 => Noise::Lapses { every: rng.random_range(300..1800), down },
            4..6 => Noise::Dependency(rng.random_range(120..360)),
            _ => Noise::Restarts(down),
        };
        scenario.noise.push((placed.workload.name.clone(), noise));
    }
}
