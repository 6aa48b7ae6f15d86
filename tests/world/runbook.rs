//! The runbook's way out of a bad AMI, with the default timeouts, at whichever minute the operator reacts.

use std::collections::{BTreeMap, BTreeSet};

use chrono::TimeDelta;
use noderotation::{
    api::{
        anchors::Anchor,
        karpenter::{DRIFTED, NodeClaim},
        keys,
        time::{Time, later, to_annotation},
    },
    effect::Kind,
    pods::{is_ready, node_of},
};
use serde_json::json;

use crate::{canary::with_single_workloads, marks::night::Night, operator::Operator, scenario::begin};

const NODES: usize = 8;

#[derive(Debug, Clone, Copy)]
struct Reaction {
    /// The minutes from the arrival of the bad AMI until the freeze and the pin.
    after: i64,
    aborts: bool,
    slots: u32,
    rollouts: bool,
}

/// The bad AMI arrives at minute 0, when the window's canary has its node.
fn minute(count: i64) -> Time {
    later(begin(), TimeDelta::minutes(122 + count))
}

impl Reaction {
    fn night(self) -> Night {
        Night::new(NODES, &json!({"surge": {"maxSurge": self.slots}}), |scenario| {
            with_single_workloads(scenario);
            for placed in &mut scenario.pools[0].placed {
                placed.workload.moves_by = self.rollouts.then_some(keys::BY_ROLLOUT);
            }
            scenario.config.rollouts = self.rollouts;
            scenario.policy["maintenanceWindows"][0]["end"] = json!("06:00");
            scenario.model.bad_image = Some(minute(0)..minute(self.after));
            // A pin makes only the bad nodes drift, and the drift budget keeps Karpenter from replacing them.
            scenario.model.compares_hashes = false;
        })
    }

    fn is_bad(self, claim: &NodeClaim) -> bool {
        (minute(0)..minute(self.after)).contains(&claim.metadata.creation_timestamp.unwrap())
    }

    /// Does what is due so many minutes after the freeze.
    fn follow_runbook(self, night: &Night, elapsed: i64) {
        if elapsed == 0 {
            night.note(keys::FREEZE, Some("2099-01-01T00:00:00Z"));
        }
        if elapsed == 0 && self.aborts {
            let claims = Vec::from_iter(Anchor::all(&night.pool().view.pools["web"].metadata).into_iter().map(|anchor| anchor.claim));
            night.note(keys::ABORT, Some(&claims.join(",")));
        }
        if elapsed == 1 {
            let drifted = json!({"type": DRIFTED, "status": "True", "lastTransitionTime": minute(self.after + 1)});
            for claim in night.pool().view.claims.values_mut().filter(|claim| self.is_bad(claim)) {
                claim.status.conditions.push(serde_json::from_value(drifted.clone()).unwrap());
            }
        }
        if elapsed >= 2 {
            self.request_nodes_with_failing_pods(night);
            night.note(keys::FREEZE, None);
        }
    }

    fn request_nodes_with_failing_pods(self, night: &Night) {
        let mut world = night.pool();
        let pods = world.workloads.iter().flat_map(|workload| &workload.pods).map(|id| &world.pods[id].object);
        let failing = BTreeSet::from_iter(pods.filter(|pod| !is_ready(pod)).filter_map(|pod| node_of(pod)));
        let bad = world.view.claims.values().filter(|claim| self.is_bad(claim) && claim.node().is_some_and(|node| failing.contains(node)));
        let unrequested = bad.filter(|claim| claim.metadata.annotation(keys::ROTATE_REQUESTED).is_none());
        let now = to_annotation(world.now);
        for claim in Vec::from_iter(unrequested.map(|claim| claim.metadata.name.clone())) {
            world.annotate(Kind::NodeClaim, &claim, keys::ROTATE_REQUESTED, Some(&now));
        }
    }

    /// Plays the night until 90 minutes after the freeze, and returns what went wrong.
    fn play(self) -> Vec<String> {
        let night = self.night();
        let mut wrong = Vec::new();
        for count in -2..self.after + 90 {
            night.pool().advance(minute(count));
            self.follow_runbook(&night, count - self.after);
            let before = moves(&night);
            night.pass();
            for (what, replacement) in moves(&night).iter().filter(|(what, _)| !before.contains_key(*what)) {
                if count >= self.after && self.is_bad(&night.pool().view.claims[replacement]) {
                    wrong.push(format!("{self:?}: at minute {count}, {what} began toward {replacement}"));
                }
            }
        }
        // Other nodes are still being replaced.
        night.note(keys::FREEZE, Some("2099-01-01T00:00:00Z"));
        night.pool().advance(minute(self.after + 95));
        let world = night.pool();
        let down = world.workloads.iter().filter(|workload| workload.ready == 0).filter_map(|workload| workload.name.as_ref());
        wrong.extend(down.map(|workload| format!("{self:?}: {workload} is still down")));
        wrong
    }
}

/// Returns the drains and rollouts in progress, each with the NodeClaim of its replacement.
fn moves(night: &Night) -> BTreeMap<String, String> {
    let describe = |claim: &NodeClaim| {
        let meta = &claim.metadata;
        let kind = if meta.is_deleting() { "drain" } else { meta.annotation(keys::ROLLOUTS).map(|_| "rollout")? };
        Some((format!("the {kind} of {}", meta.name), meta.annotation(keys::SURGE_CLAIM)?.to_owned()))
    };
    night.pool().view.claims.values().filter_map(|claim| describe(claim)).collect()
}

#[test]
fn no_pod_moves_toward_a_withdrawn_ami_and_all_workloads_come_back() {
    let mut wrong = Vec::new();
    for after in (0..=60).step_by(control_plane::one_in(13)) {
        for (slots, rollouts) in [(1, false), (1, true), (3, false), (3, true)] {
            wrong.extend([false, true].into_iter().flat_map(|aborts| Reaction { after, aborts, slots, rollouts }.play()));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
