//! A cluster in which Karpenter launches no node for anybody.

use chrono::TimeDelta;

use crate::{
    api::{
        anchors::Anchor,
        keys,
        time::{Time, later},
    },
    pods::node_of,
    rotation::surge::pod::placeholder_of,
    view::View,
};

/// Fewer pools without a launch may each have a reason of their own.
const POOLS: usize = 3;
/// An older failure says nothing about now.
const RECENT: TimeDelta = TimeDelta::hours(6);

/// The number of pools whose attempts got no node since the last one came, if they are many.
pub fn pools_without_launches(view: &View, now: Time) -> Option<usize> {
    let recent = later(now, -RECENT)..=now;
    let failures = view.pools.values().filter_map(|pool| pool.metadata.stamp(keys::NO_NODE_AT).time());
    let failures = failures.filter(|at| recent.contains(at));
    if failures.clone().count() < POOLS {
        return None;
    }
    let registered = view.claims.values().filter(|claim| claim.is("Registered"));
    let last_launch = registered.filter_map(|claim| claim.metadata.creation_timestamp).max();
    Some(failures.filter(|at| last_launch < Some(*at)).count()).filter(|pools| *pools >= POOLS)
}

pub fn pool_that_waits_for_a_node(view: &View) -> Option<&String> {
    let is_unbound = |claim: &str| placeholder_of(view, claim).is_some_and(|pod| node_of(pod).is_none());
    let waiting = view.pools.iter().find(|(_, pool)| Anchor::all(&pool.metadata).iter().any(|anchor| is_unbound(&anchor.claim)));
    waiting.map(|(name, _)| name)
}
