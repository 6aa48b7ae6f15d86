//! Explains stuck drains in an estimate, whoever started them. Passes only watch the drains of rotations.

use std::collections::{BTreeMap, BTreeSet};

use super::{Basis, Estimate, Held, LastResort, Obstacle, queue};
use crate::{
    api::{
        karpenter::NodeClaim,
        time::{Time, later},
    },
    rotation::{
        blockers::{checks, pods, remedy},
        context::PoolContext,
        deadline, drain,
        turn::Turn,
    },
    view::{Missing, Need},
};

/// The maximum number of stuck nodes in a NodePool whose Pods are read. The others are only reported as held.
const READ: usize = 20;

impl Basis<'_> {
    /// Shows each node with a stuck drain as held in `forecast`, with the Pods that block it. Returns the cluster data
    /// that must still be read to list those Pods.
    pub fn add_hanging(self, pool: &str, forecast: &mut Estimate) -> BTreeSet<Need> {
        let mut needs = BTreeSet::new();
        self.in_pool(pool, |context| {
            let claims = forecast.nodes.iter_mut().filter_map(|node| Some((context.claim(&node.claim)?, node)));
            let drains = claims.filter(|(claim, _)| context.policy.is_some() && claim.metadata.is_deleting());
            let has_expired = |claim: &NodeClaim| claim.deadline().is_some_and(|deadline| deadline <= context.now);
            let suspects = drains
                .filter(|(claim, _)| drain::is_late(context, claim) || has_expired(claim) || may_have_overridden_a_hold(context, claim));
            for (index, (claim, node)) in suspects.enumerate() {
                let pods = match (index < READ).then(|| drain::pods_left_on(context, claim)) {
                    Some(Ok(left)) => left.summary,
                    Some(Err(Missing(missing))) => {
                        needs.extend(missing);
                        "its Pods were not read".into()
                    }
                    None => "its Pods were not read".into(),
                };
                if drain::is_late(context, claim) || remedy::is_drain_hopeless(context, claim) {
                    let why = format!("{pods}. {}", drain::describe_outlook(context, claim));
                    node.obstacle = Some(Obstacle::Held(Held {
                        why,
                        last_resort: LastResort::Never,
                        loses_data: false,
                        losses: Vec::new(),
                        turns: [Turn::Held; 3],
                    }));
                }
            }
        });
        needs
    }

    /// Returns when Karpenter forces the drain of each held NodeClaim in flight, as far as its Pods have been read.
    pub fn forced_ends(self, pool: &str) -> BTreeMap<String, Time> {
        let of_flights = |context: &PoolContext<'_>| {
            context.replacing().filter_map(|claim| Some((claim.metadata.name.clone(), forced_end(context, claim)?))).collect()
        };
        self.in_pool(pool, of_flights).unwrap_or_default()
    }

    /// Returns advice on how to unblock the drain of this NodeClaim.
    pub fn drain_remedy(self, claim: &NodeClaim) -> Option<String> {
        self.in_pool(claim.pool()?, |context| remedy::for_drain(context, claim))?
    }
}

/// Returns when Karpenter forces the drain of a rotation that goes ahead despite a hold.
fn forced_end(context: &PoolContext<'_>, claim: &NodeClaim) -> Option<Time> {
    if !may_have_overridden_a_hold(context, claim) {
        return None;
    }
    let hold = pods::hold(context, claim).ok()??;
    let grace = LastResort::of(claim, &hold).forced_after().filter(|_| !checks::is_brief(context, claim, &hold))?;
    claim.forced_at().or(Some(later(context.now, grace)))
}

/// Returns when such a rotation frees its slot.
pub(super) fn release_of_held(context: &PoolContext<'_>, claim: &str) -> Option<Time> {
    let claim = context.claim(claim)?;
    let end = forced_end(context, claim)?;
    Some(first_backlog(context).into_iter().chain(release_at_last_chance(context, claim)).fold(end, Time::min))
}

/// Returns when a blocked drain releases its slot because its node is at its last chance.
fn release_at_last_chance(context: &PoolContext<'_>, claim: &NodeClaim) -> Option<Time> {
    let hangs_at = later(claim.metadata.deletion_timestamp.unwrap_or(context.now), drain::hanging_threshold(context));
    Some(hangs_at.max(deadline::last_chance(context, claim)?))
}

/// Whether a rotation may have begun this drain despite a hold. The Pods of its other drains aren't read until they are
/// late, because a pass has just found that nothing holds them.
fn may_have_overridden_a_hold(context: &PoolContext<'_>, claim: &NodeClaim) -> bool {
    context.is_anchored(&claim.metadata.name) && (context.rules().is_asked_for(claim) || deadline::is_last_chance(context, claim))
}

/// Returns when a stuck drain first frees its slot: its grace period ends, other nodes would otherwise expire, or it is
/// blocked at its last chance. Returns `None` if none of these will happen.
pub(super) fn first_release(context: &PoolContext<'_>) -> Option<Time> {
    let forced = drain::in_slots(context).filter_map(NodeClaim::forced_at);
    let blocked = drain::in_slots(context).filter(|claim| drain::is_held(context, claim) == Ok(true));
    let released = blocked.filter_map(|claim| release_at_last_chance(context, claim));
    forced.filter(|end| *end > context.now).chain(released).chain(first_backlog(context)).min()
}

/// Returns the time from which waiting nodes no longer fit in the windows before their deadlines, if any has one.
fn first_backlog(context: &PoolContext<'_>) -> Option<Time> {
    let staying = context.claims.iter().filter(|claim| !claim.metadata.is_deleting());
    queue::first_excess(context, staying.filter_map(|claim| context.rules().latest_start(claim)).collect())
}
