//! Applies `--max-in-flight`, the limit on rotations in the whole cluster.

use crate::{
    policy::resolve::governing,
    rotation::{
        context::{Config, PoolContext},
        records::{OfPool, Records},
    },
    stored::marks::{Marks, Phase},
    view::View,
};

/// The possible node counts for noderotation's NodePool disruption budget. Under `--max-in-flight`, the budget is
/// opened again in each pass. Otherwise Karpenter would take every slot that becomes free, and no other NodePool would
/// get one.
pub(crate) struct DriftBudget {
    /// The count if the NodePool gets no more slots of the cluster.
    pub kept: usize,
    /// The count if it gets `slots` more.
    pub opened: usize,
    pub slots: usize,
}

/// Returns how many more rotations `--max-in-flight` allows, or `None` if the flag is not set.
pub(crate) fn free_slots(context: &PoolContext<'_>) -> Option<usize> {
    context.config.max_in_flight.map(|max| max.saturating_sub(context.in_flight))
}

/// Returns the node counts for the drift budget under `--max-in-flight`. `at_once` is what the NodePool's own limits
/// allow, and `started` is the number of rotations that it starts in this pass.
pub(crate) fn drift_budget(context: &PoolContext<'_>, marks: &Marks, at_once: usize, started: usize) -> DriftBudget {
    let Some(free) = free_slots(context) else { return DriftBudget { kept: at_once, opened: at_once, slots: 0 } };
    let count = |phase: Phase| marks.claims.values().filter(|mark| mark.phase == phase).count();
    let waiting_marks = count(Phase::Marked);
    let in_flight = context.claims.iter().filter(|claim| claim.is_leaving()).count() + waiting_marks;
    let slots = count(Phase::Drifted).min(free.saturating_sub(started)).min(at_once.saturating_sub(in_flight));
    // Karpenter replaces the longest-drifted node first, even in a mark's slot (its
    // `pkg/controllers/disruption/drift.go`). The mark then waits for another slot.
    let too_many = context.config.max_in_flight.map_or(0, |max| context.in_flight.saturating_sub(max));
    let kept = if waiting_marks > 0 { in_flight.saturating_sub(too_many).min(at_once) } else { 0 };
    DriftBudget { kept, opened: if slots > 0 { in_flight + slots } else { kept }, slots }
}

/// Counts the rotations in flight in the whole cluster. Returns 0 without counting if `--max-in-flight` is not set.
pub(crate) fn in_flight(view: &View, records: &Records, config: &Config) -> usize {
    if config.max_in_flight.is_none() {
        return 0;
    }
    let recorded: usize = records.pools.values().map(|stored| count_recorded(view, stored)).sum();
    recorded + count_unrecorded(view, records)
}

/// Counts the rotations in flight that a NodePool's annotations list. This includes drifted nodes that Karpenter has
/// begun to replace since the last write.
fn count_recorded(view: &View, OfPool { taken_slots, marks, .. }: &OfPool) -> usize {
    let has_begun = |name: &String| view.claims.get(name).is_some_and(|claim| claim.is_disrupted_for_drift());
    let by_karpenter = marks.claims.iter().filter(|(name, mark)| mark.is_in_flight() || has_begun(name)).count();
    taken_slots + by_karpenter
}

/// Counts the rotations that only their NodeClaims show, for example after `kubectl replace` of the NodePool.
fn count_unrecorded(view: &View, records: &Records) -> usize {
    let mut count = 0;
    for claim in view.claims.values().filter(|claim| claim.is_marked() || claim.is_disrupted_for_drift()) {
        let Some(pool) = claim.pool().and_then(|name| view.pools.get(name)) else { continue };
        let holds_drift = || governing(&view.policies, &pool.metadata.labels).iter().any(|policy| policy.settings.drift_in_windows);
        let stored = &records.pools[pool.metadata.name.as_str()];
        let name = &claim.metadata.name;
        let is_named = stored.marks.claims.contains_key(name) || stored.is_anchored(name);
        count += usize::from(!is_named && (claim.is_marked() || holds_drift()));
    }
    count
}
