//! Detects that node launches are failing across the whole cluster.

use chrono::TimeDelta;

use crate::{
    api::{
        keys,
        time::{Time, later},
    },
    rotation::surge::pod::unbound_placeholder,
    stored::anchors::Anchor,
    view::View,
};

/// The number of failing NodePools that suggests a common cause.
const POOLS: usize = 3;
/// Launch failures older than this are ignored.
const RECENT: TimeDelta = TimeDelta::hours(6);

/// Returns how many NodePools have recently failed to get a node since the cluster's last successful launch, or `None`
/// if there are fewer than three.
pub(crate) fn pools_without_launches(view: &View, now: Time) -> Option<usize> {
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

/// Returns the name of the first NodePool whose placeholder Pod is not scheduled yet.
pub(crate) fn pool_that_waits_for_a_node(view: &View) -> Option<&String> {
    let is_unbound = |claim: &str| unbound_placeholder(view, claim).is_some();
    let waiting = view.pools.iter().find(|(_, pool)| Anchor::all(&pool.metadata).iter().any(|anchor| is_unbound(&anchor.claim)));
    waiting.map(|(name, _)| name)
}
