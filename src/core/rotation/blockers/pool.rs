//! Collects the blockers that apply to a whole NodePool.

use super::{canary, gates, outages, overrides, pause, rollout_stop, unrecovered_workloads};
use crate::{
    api::{karpenter::NodeClaim, keys},
    rotation::{
        blocker::{Blocker, Blockers},
        blocker_table::{BlockerKind, Urgency},
        context::PoolContext,
        recovery,
        slots::surge,
        state::PoolState,
    },
    view::Missing,
};

/// Returns the state with the NodePool's blockers filled in. While any node is about to run out of window time, a
/// `pauseWhile` result or the time to act applies to each node individually instead of being a gate. So does the
/// failure pause once a user has requested a node during it, and so do all waits that a requested repair skips.
pub(crate) fn collect(context: &PoolContext<'_>, mut state: PoolState) -> Result<PoolState, Missing> {
    let mut all = Blockers::default();
    let mut paused = None;
    if let Some(policy) = context.policy {
        all.0 = gates::find_all(context, policy, &state);
        paused = pause::find_blocker(context, &all)?;
    }
    let pause_event = paused.as_ref().and_then(Blocker::event);
    let mut bad_nodes =
        canary::halt_gate(context, &state.recovery).or_else(|| unrecovered_workloads::time_to_act_gate(context, &state.recovery));
    if let Some(need) = recovery::canary::failed_read(context, &state.recovery) {
        bad_nodes = bad_nodes.or(canary::unchecked_gate(context, &need));
        // This makes the pass fail.
        state.deferred.0.insert(need);
    }
    let mut of_each_node = Blockers::default();
    let ends_at_last_moment = |gate: &Blocker| gate.kind.overridden_by().contains(&Urgency::LastMoment);
    if paused.iter().chain(&bad_nodes).any(ends_at_last_moment) && overrides::is_any_out_of_time(context)? {
        of_each_node.0.extend(paused.take().into_iter().chain(bad_nodes.take_if(|gate| ends_at_last_moment(gate))));
    }
    let is_repair = context.claims.iter().any(|claim| !claim.metadata.is_deleting() && overrides::is_requested_for_repair(context, claim));
    let is_in_failure_pause = context.pause(keys::LAST_FAILURE_AT, context.settings().failure_pause).is_some();
    if is_in_failure_pause && (is_repair || is_any_requested_since_failure(context)) {
        of_each_node.0.extend(all.0.extract_if(.., |gate| gate.kind == BlockerKind::FailurePause));
    }
    all.0.extend(paused);
    // Messages list these before all other gates.
    all.0.splice(..0, bad_nodes);
    all.0.extend(
        state.drift_watch.is_endless.then(|| Blocker::new(BlockerKind::EndlessDrift, "the NodePool's replacement nodes also drift")),
    );
    if surge::do_finished_rotations_block_pool(context, &state.recovery) {
        all.0.extend(unrecovered_workloads::settling_gate(&state.recovery));
    }
    match outages::blocker(context, &state.recovery)? {
        Some(wait) if outages::is_overridden_for_max_age(context)? => state.overridden_for_max_age = Some(wait),
        wait => all.0.extend(wait),
    }
    all.0.extend(rollout_stop::blocker(context));
    if is_repair {
        of_each_node.0.extend(
            all.0.extract_if(.., |gate| matches!(gate.kind, BlockerKind::Cooldown | BlockerKind::Settling | BlockerKind::TimeToAct)),
        );
    }
    Ok(PoolState { blockers: all, of_each_node, pause_event, ..state })
}

/// Returns the first of these NodePool blockers that is not overridden for this node.
pub(crate) fn first_blocking<'a>(
    context: &PoolContext<'_>,
    claim: &NodeClaim,
    blockers: impl IntoIterator<Item = &'a Blocker>,
) -> Result<Option<&'a Blocker>, Missing> {
    for blocker in blockers {
        if overrides::reason_against(context, claim, blocker)?.is_none() {
            return Ok(Some(blocker));
        }
    }
    Ok(None)
}

/// Whether a user has requested one of the NodePool's nodes since its last failure.
fn is_any_requested_since_failure(context: &PoolContext<'_>) -> bool {
    context.claims.iter().any(|claim| !claim.metadata.is_deleting() && overrides::is_requested_since_failure(context, claim))
}
