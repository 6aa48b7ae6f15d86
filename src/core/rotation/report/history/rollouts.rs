//! Records when restarts and AMI rollouts (drift) begin and end. Their progress is read from the NodeClaims, and never stored.

use chrono::SubsecRound;

use crate::{
    api::{karpenter::NodeClaim, keys, time::Time},
    rotation::context::PoolContext,
    stored::history::{History, Rollout, RolloutKind, stored},
};

/// Whether this restart or drift rollout has yet to replace the NodeClaim.
pub fn is_left(rollout: &Rollout, claim: &NodeClaim) -> bool {
    match rollout.kind {
        RolloutKind::Restart => claim.metadata.creation_timestamp < Some(rollout.since),
        RolloutKind::Drift => claim.drifted_at().is_some(),
    }
}

/// Updates the rollouts in the history: adds new ones, counts nodes that have joined one, and ends finished ones.
pub(super) fn follow(context: &PoolContext<'_>, history: &mut History) {
    let now = context.now.trunc_subsecs(0);
    let restart = context.pool.metadata.stamp(keys::RESTART_REQUESTED).time().filter(|at| *at <= context.now);
    let drifted: Vec<Time> = context.claims.iter().filter_map(|claim| claim.drifted_at()).collect();
    let left = |rollout: &Rollout| stored(context.claims.iter().filter(|claim| is_left(rollout, claim)).count());

    let is_known = |since: Time| history.rollouts.iter().any(|known| known.kind == RolloutKind::Restart && known.since == since);
    let is_drifting = history.rollouts.iter().any(|known| known.kind == RolloutKind::Drift && known.ended_at.is_none());
    let new_restart = restart.filter(|since| !is_known(*since)).map(|since| (RolloutKind::Restart, since));
    let new_drift = drifted.iter().min().filter(|_| !is_drifting).map(|since| (RolloutKind::Drift, *since));
    for (kind, since) in new_restart.into_iter().chain(new_drift) {
        history.rollouts.push(Rollout { kind, since, joined_at: since, nodes: 0, ended_at: None, left: 0, unaffected: None });
    }

    for rollout in history.rollouts.iter_mut().filter(|rollout| rollout.ended_at.is_none()) {
        if rollout.kind == RolloutKind::Drift {
            if let Some(left) = left_by_withdrawal(context, rollout) {
                rollout.ended_at = Some(now);
                rollout.left = left;
                continue;
            }
            rollout.unaffected = Some(count_unaffected(context, rollout));
            let joined = drifted.iter().copied().filter(|at| rollout.joined_at < *at);
            rollout.nodes = rollout.nodes.saturating_add(stored(joined.clone().count()));
            rollout.joined_at = joined.max().unwrap_or(rollout.joined_at);
        }
        let left = left(rollout);
        rollout.nodes = rollout.nodes.max(left);
        let is_withdrawn = rollout.kind == RolloutKind::Restart && restart != Some(rollout.since);
        if left == 0 || is_withdrawn {
            rollout.ended_at = Some(now);
            rollout.left = left;
        }
    }
    // Unfinished rollouts are sorted last, because the first entries are dropped.
    history.rollouts.sort_by_key(|rollout| (rollout.ended_at.is_none(), rollout.ended_at));
}

/// Returns how many nodes a drift has not replaced, if some are no longer drifted because its change was withdrawn.
fn left_by_withdrawal(context: &PoolContext<'_>, rollout: &Rollout) -> Option<u32> {
    let before = rollout.unaffected?;
    (count_unaffected(context, rollout) > before).then(|| stored(older_nodes(context, rollout).count()) - before)
}

fn count_unaffected(context: &PoolContext<'_>, rollout: &Rollout) -> u32 {
    stored(older_nodes(context, rollout).filter(|claim| claim.drifted_at().is_none()).count())
}

/// Returns the NodeClaims from before the rollout that are not being deleted.
fn older_nodes<'a>(context: &PoolContext<'a>, rollout: &Rollout) -> impl Iterator<Item = &'a NodeClaim> {
    context.claims.iter().copied().filter(|claim| claim.metadata.creation_timestamp < Some(rollout.since) && !claim.metadata.is_deleting())
}
