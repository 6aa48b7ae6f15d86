//! While Karpenter launches nothing for anybody, one pool tries for all. Each attempt cordons a node, and those nodes
//! may have the only free room.

use std::collections::BTreeMap;

use chrono::TimeDelta;

use super::pod::placeholder_of;
use crate::{
    api::{
        events::Reason,
        keys,
        state::anchor,
        time::{Time, later},
    },
    effect::Effect,
    pods::node_of,
    rotation::{
        notice::{Notice, Regarding},
        step::{Gate, GateCode, Step},
    },
    view::View,
};

/// Fewer pools may each have a reason of their own.
const POOLS: usize = 3;
/// An older failure says nothing about now.
const RECENT: TimeDelta = TimeDelta::hours(6);

/// Takes back all starts but one, if attempts of several pools got no node, and none has come since.
pub fn hold_back(steps: &mut BTreeMap<String, Step>, view: &View, now: Time) {
    let failed = view.pools.values().filter_map(|pool| pool.metadata.stamp(keys::NO_NODE_AT).time());
    let mut failed: Vec<Time> = failed.filter(|at| (later(now, -RECENT)..=now).contains(at)).collect();
    if failed.len() >= POOLS {
        let came = view.claims.values().filter(|claim| claim.is("Registered")).filter_map(|claim| claim.metadata.creation_timestamp).max();
        failed.retain(|at| came < Some(*at));
    }
    if failed.len() < POOLS {
        return;
    }
    // A start that only cordons a held node asks Karpenter for nothing.
    let orders = |step: &Step| step.starts.is_some() && step.effects.iter().any(|planned| matches!(planned.effect, Effect::Placeholder(_)));
    let mut starts: Vec<_> = steps.iter_mut().filter(|(_, step)| orders(step)).collect();
    // Pools take turns, so that one with a fault of its own doesn't speak for all.
    starts.sort_by_key(|(name, _)| view.pools.get(*name).and_then(|pool| pool.metadata.stamp(keys::LAST_FAILURE_AT).time()));
    let is_waiting = |claim: &str| placeholder_of(view, claim).is_some_and(|pod| node_of(pod).is_none());
    let trying = view.pools.iter().find(|(_, pool)| anchor(&pool.metadata).is_some_and(is_waiting)).map(|(name, _)| name);
    let Some(trying) = trying.or(starts.first().map(|(name, _)| *name)) else { return };
    let detail = format!("attempts in {} NodePools got no node, and none has come since: NodePool {trying} tries for all", failed.len());
    for (name, step) in starts.into_iter().filter(|(name, _)| *name != trying) {
        step.hold_back(Gate::new(GateCode::NoLaunches, detail.clone()));
        let message = format!("No rotation starts: {detail}. Look at Karpenter's log, and at the quotas of the cloud.");
        step.conditions
            .extend(view.pools.get(name).map(|pool| Notice::new(Reason::NoLaunches, Regarding::pool(&pool.metadata), name, message)));
    }
}
