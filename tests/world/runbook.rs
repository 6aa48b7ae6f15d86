//! The runbook's way out of a bad AMI, with the default timeouts, at whichever minute the operator reacts.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use chrono::TimeDelta;
use noderotation::world::models::World;
use noderotation_core::{
    api::{
        karpenter::{DRIFTED, NodeClaim},
        keys,
        pod::Pod,
        time::{Time, later, to_annotation},
    },
    effect::Kind,
    pods::{is_ready, node_of},
    stored::anchors::Anchor,
};
use serde_json::json;

use crate::{
    canary::with_single_workloads,
    mixed,
    mixed::{Victims, minute},
    night::Night,
    operator::Operator,
};

const NODES: usize = 8;
/// For how many minutes after the pin the operator watches the NodePool `web`.
const ATTENTION: i64 = 90;
pub const INDEFINITELY: &str = "2099-01-01T00:00:00Z";

/// An operator who follows the runbook.
#[derive(Debug, Clone, PartialEq)]
pub struct Runbook {
    /// From the arrival of the bad AMI until the freeze and the pin.
    pub bad: Range<Time>,
    pub aborts: bool,
}

impl Runbook {
    /// The bad AMI arrives when the window's canary has its node, and is pinned so many minutes later.
    fn after(minutes: i64, aborts: bool) -> Self {
        Self { bad: minute(2)..minute(2 + minutes), aborts }
    }

    /// Returns the times at which the operator looks.
    pub fn minutes(&self) -> impl Iterator<Item = Time> {
        (0..ATTENTION).map(|count| later(self.bad.end, TimeDelta::minutes(count)))
    }

    fn is_bad(&self, claim: &NodeClaim) -> bool {
        self.bad.contains(&claim.metadata.creation_timestamp.unwrap())
    }

    /// Takes the steps that are due in this minute.
    pub fn follow(&self, world: &mut World) {
        match (world.now - self.bad.end).num_minutes() {
            ..0 => {}
            0 => self.stop_and_pin(world),
            1 => self.drift_bad_nodes(world),
            2.. => {
                self.request_nodes_with_failing_pods(world);
                world.annotate(Kind::NodePool, "web", keys::FREEZE, None);
            }
        }
    }

    fn stop_and_pin(&self, world: &mut World) {
        world.annotate(Kind::NodePool, "web", keys::FREEZE, Some(INDEFINITELY));
        let claims = Vec::from_iter(Anchor::all(&world.view.pools["web"].metadata).into_iter().map(|anchor| anchor.claim));
        if self.aborts && !claims.is_empty() {
            world.annotate(Kind::NodePool, "web", keys::ABORT, Some(&claims.join(",")));
        }
        // The Pods that have failed stay unready.
        world.set_pod_fault(None);
    }

    fn drift_bad_nodes(&self, world: &mut World) {
        let drifted = json!({"type": DRIFTED, "status": "True", "lastTransitionTime": world.now});
        for claim in world.view.claims.values_mut().filter(|claim| self.is_bad(claim)) {
            claim.status.conditions.push(serde_json::from_value(drifted.clone()).unwrap());
        }
        world.note_change();
    }

    fn request_nodes_with_failing_pods(&self, world: &mut World) {
        let failing = BTreeSet::from_iter(workload_pods(world).filter(|pod| !is_ready(pod)).filter_map(node_of));
        let bad = world.view.claims.values().filter(|claim| self.is_bad(claim) && claim.node().is_some_and(|node| failing.contains(node)));
        let unrequested = bad.filter(|claim| claim.metadata.annotation(keys::ROTATE_REQUESTED).is_none());
        let now = to_annotation(world.now);
        for claim in Vec::from_iter(unrequested.map(|claim| claim.metadata.name.clone())) {
            world.annotate(Kind::NodeClaim, &claim, keys::ROTATE_REQUESTED, Some(&now));
        }
    }

    /// Returns a night of equal nodes, each of which one single replica fills.
    fn uniform_night(&self, slots: u32, rollouts: bool) -> Night {
        Night::new(NODES, &json!({"surge": {"maxSurge": slots}}), |scenario| {
            with_single_workloads(scenario);
            for placed in &mut scenario.pools[0].placed {
                placed.workload.moves_by = rollouts.then_some(keys::BY_ROLLOUT);
            }
            scenario.config.rollouts = rollouts;
            scenario.policy["maintenanceWindows"][0]["end"] = json!("06:00");
            scenario.model.bad_image = Some(self.bad.clone());
            // A pin makes only the bad nodes drift, and the drift budget keeps Karpenter from replacing them.
            scenario.model.compares_hashes = false;
        })
    }

    /// Returns a night of the mixed cluster of this seed.
    fn mixed_night(&self, seed: u64, slots: u32, victims: Victims) -> Night {
        let mut scenario = mixed::cluster(seed, slots);
        mixed::add_bad_ami(&mut scenario, self, victims);
        Night::of(&scenario)
    }

    /// Plays the night for as long as the operator watches, and returns what went wrong.
    fn play(&self, night: &Night) -> Vec<String> {
        let mut wrong = Vec::new();
        let end = later(self.bad.end, TimeDelta::minutes(ATTENTION));
        for now in (0..).map(minute).take_while(|now| *now < end) {
            night.pool().advance(now);
            self.follow(&mut night.pool());
            let in_use = nodes_with_workloads(&night.pool());
            let before = moves(night, &in_use);
            night.pass();
            for (what, replacement) in moves(night, &in_use).iter().filter(|(what, _)| !before.contains_key(*what)) {
                let world = night.pool();
                let host = &world.view.claims[replacement];
                if now >= self.bad.end && self.is_bad(host) && !looks_healthy(&world, host) {
                    wrong.push(format!("at {now}, {what} began toward {replacement}"));
                }
            }
        }
        // Other nodes are still being replaced.
        night.note(keys::FREEZE, Some(INDEFINITELY));
        night.pool().advance(later(end, TimeDelta::minutes(10)));
        let world = night.pool();
        let down = world.workloads.iter().filter(|workload| workload.ready == 0).filter_map(|workload| workload.name.as_ref());
        wrong.extend(down.map(|workload| format!("{workload} is still down")));
        wrong
    }
}

fn workload_pods(world: &World) -> impl Iterator<Item = &Pod> {
    world.workloads.iter().flat_map(|workload| &workload.pods).map(|id| &*world.pods[id].object)
}

/// Whether a node has had workloads for ten minutes, and none fails. No pass can tell its AMI from the one before an update.
fn looks_healthy(world: &World, host: &NodeClaim) -> bool {
    let is_settled = |pod: &&Pod| pod.metadata.creation_timestamp <= Some(later(world.now, -TimeDelta::minutes(10)));
    let settled = Vec::from_iter(workload_pods(world).filter(|pod| node_of(pod) == host.node()).filter(is_settled));
    !settled.is_empty() && settled.into_iter().all(is_ready)
}

/// Returns the Nodes whose drain would move a Pod.
fn nodes_with_workloads(world: &World) -> BTreeSet<String> {
    workload_pods(world).filter_map(node_of).map(str::to_owned).collect()
}

/// Returns the drains and rollouts in progress on these Nodes, each with the NodeClaim of its replacement.
fn moves(night: &Night, nodes: &BTreeSet<String>) -> BTreeMap<String, String> {
    let describe = |claim: &NodeClaim| {
        let meta = &claim.metadata;
        let kind = if meta.is_deleting() { "drain" } else { meta.annotation(keys::ROLLOUTS).map(|_| "rollout")? };
        Some((format!("the {kind} of {}", meta.name), meta.annotation(keys::SURGE_CLAIM)?.to_owned()))
    };
    let is_meant = |claim: &NodeClaim| claim.node().is_some_and(|node| nodes.contains(node));
    night.pool().view.claims.values().filter(|claim| is_meant(claim)).filter_map(|claim| describe(claim)).collect()
}

#[test]
fn no_pod_moves_toward_a_withdrawn_ami_and_all_workloads_come_back() {
    let mut wrong = Vec::new();
    for after in (0..=60).step_by(control_plane::one_in(13)) {
        for (slots, rollouts) in [(1, false), (1, true), (3, false), (3, true)] {
            for runbook in [false, true].map(|aborts| Runbook::after(after, aborts)) {
                let found = runbook.play(&runbook.uniform_night(slots, rollouts));
                wrong.extend(found.iter().map(|what| format!("{runbook:?}, {slots} slots, rollouts {rollouts}: {what}")));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn the_same_holds_in_mixed_clusters() {
    let mut wrong = Vec::new();
    for after in (12..=60).chain(0..12).step_by(control_plane::one_in(29)) {
        for (seed, slots, victims) in
            [(0, 1, Victims::All), (10, 3, Victims::All), (19, 1, Victims::StatefulSets), (29, 3, Victims::StatefulSets)]
        {
            for runbook in [false, true].map(|aborts| Runbook::after(after, aborts)) {
                let found = runbook.play(&runbook.mixed_night(seed, slots, victims));
                wrong.extend(found.iter().map(|what| format!("{runbook:?}, seed {seed}: {what}")));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
