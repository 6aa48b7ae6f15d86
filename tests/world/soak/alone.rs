//! Healthy clusters with deploys in the window, soft spreading and streams of Jobs, each played with passes and with
//! Karpenter alone.

use std::collections::BTreeSet;

use chrono::TimeDelta;
use noderotation::world::{
    fleet::{Placed, WorkloadSpec},
    history::Event,
    size::Size,
};
use noderotation_core::api::time::later;
use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64Mcg;
use serde_json::json;

use super::{Told, play, seeds::number};
use crate::{
    jobs::add_runner,
    judges::{history::History, snapshot::Service},
    scenario::{Meddling, Scenario, begin, one_of, pool},
};

/// What the replacement of nodes has done to a cluster's workloads.
#[derive(Debug, Default, Clone, Copy)]
struct Harm {
    replaced: usize,
    outages: usize,
    /// The nodes on which Karpenter has ended protected Pods.
    forced: usize,
    gathered: usize,
}

/// Returns how often a workload has lost its last Ready Pod.
pub fn outages(history: &History) -> usize {
    let is_up = |service: &Service| service.serving().next().is_some();
    let changes = history.moments.windows(2).flat_map(|pair| pair[0].cluster.services.iter().zip(&pair[1].cluster.services));
    changes.filter(|(before, after)| is_up(before) && !is_up(after)).count()
}

impl Harm {
    fn of(Told { history, world, .. }: &Told) -> Self {
        let count = |event| world.history.iter().filter(|entry| entry.event == event).count();
        Self {
            replaced: count(Event::Draining) + count(Event::Expired),
            outages: outages(history),
            forced: count(Event::Forced),
            gathered: gathered(history),
        }
    }

    fn plus(self, other: Self) -> Self {
        Self {
            replaced: self.replaced + other.replaced,
            outages: self.outages + other.outages,
            forced: self.forced + other.forced,
            gathered: self.gathered + other.gathered,
        }
    }
}

/// Returns how often a deploy or a drain has ended with all replicas of a workload on one node.
pub fn gathered(history: &History) -> usize {
    (0..history.moments[0].cluster.services.len()).map(|index| times_gathered(history, index)).sum()
}

fn times_gathered(history: &History, index: usize) -> usize {
    let states = history.moments.iter().map(|moment| &moment.cluster.services[index]);
    let settled = states.filter(|service| service.pods.len() == service.wanted && service.serving().count() == service.wanted);
    let nodes = Vec::from_iter(settled.map(|service| BTreeSet::from_iter(service.serving().map(|pod| pod.node())).len()));
    nodes.windows(2).filter(|pair| pair[0] > 1 && pair[1] == 1).count()
}

/// Roomy nodes of about one age, with Deployments that have no PDB and are deployed during the nightly windows.
fn scenario(seed: u64) -> Scenario {
    let rng = &mut Pcg64Mcg::seed_from_u64(seed);
    let nodes = rng.random_range(3..7);
    let mut spec = pool("web", nodes, "168h", Some("1h"), one_of(rng, [0, 1, 8]));
    spec.workloads.clear();
    let mut meddling = Vec::new();
    for index in 0..rng.random_range(3..7) {
        let replicas = rng.random_range(2..4);
        let (name, request) = (format!("app-{index}"), Size::pod(250, 64));
        let workload = WorkloadSpec { name, replicas, request, is_deployment: true, spreads: true, ..WorkloadSpec::default() };
        let nodes = spec.nodes.iter().cycle().skip(index).take(replicas as usize).map(|node| node.node.clone()).collect();
        spec.placed.push(Placed { workload, nodes });
        for day in 0..8 {
            let at = later(begin(), TimeDelta::days(day) + TimeDelta::minutes(rng.random_range(120..240)));
            meddling.extend(rng.random_bool(0.4).then_some((at, Meddling::Deploy(index))));
        }
    }
    for node in 0..one_of(rng, [0, 0, 2]) {
        add_runner(&mut spec, node, one_of(rng, [1500, 2500, 5000]), 300);
    }
    let length = TimeDelta::days(8);
    let mut scenario =
        Scenario { seed, pools: vec![spec], length, trouble: length * 2, meddling, calm: false, is_healthy: true, ..Scenario::quiet() };
    scenario.policy["maintenanceWindows"][0]["days"] = json!(["Mon-Sun"]);
    // No wait for Jobs runs out, which would be reported.
    scenario.policy["maintenanceWindows"][0]["end"] = json!("08:00");
    scenario.policy["minRotationChances"] = json!(3);
    scenario.policy["surge"]["cooldownAfter"] = json!(one_of(rng, ["5m", "10m"]));
    scenario
}

/// Stops the passes for good, and drops the deeds that wait for a rotation or would restart the passes.
pub fn without_passes(mut scenario: Scenario) -> Scenario {
    scenario.meddling.retain(|(_, deed)| !matches!(deed, Meddling::InFlight(..) | Meddling::StopPasses(_)));
    scenario.meddling.push((begin(), Meddling::StopPasses(scenario.length.num_minutes() + 1)));
    scenario
}

/// It plays a tenth of `NODEROTATION_SEEDS`.
#[test]
fn passes_do_no_more_harm_than_karpenter_alone() {
    let seeds = number("NODEROTATION_SEEDS").map_or(4, |seeds| (seeds / 10).max(4));
    let (mut ours, mut alone) = (Harm::default(), Harm::default());
    for seed in 0..seeds {
        let told = play(&scenario(seed), None, None);
        assert_eq!(told.wrong, [""; 0], "seed {seed}");
        ours = ours.plus(Harm::of(&told));
        alone = alone.plus(Harm::of(&play(&without_passes(scenario(seed)), None, None)));
    }
    println!("{seeds} worlds with passes: {ours:?}\n{seeds} worlds with Karpenter alone: {alone:?}");
    assert!(ours.replaced > 0 && alone.replaced > 0);
    for harm in [|harm: Harm| harm.outages, |harm: Harm| harm.forced] {
        assert!(harm(ours) * alone.replaced <= harm(alone) * ours.replaced, "{ours:?}, but {alone:?} without passes");
    }
    // Karpenter alone does far more harm, so that would hide a regression. 200 worlds have 25 and 68. If taints
    // last through the cooldowns, they have 87 co-locations.
    assert!(ours.outages as u64 <= 4 + seeds / 8, "{ours:?}");
    assert!(ours.gathered as u64 <= 5 + seeds * 3 / 8, "{ours:?}");
}
