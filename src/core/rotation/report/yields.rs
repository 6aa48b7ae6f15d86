//! Names each safeguard in spite of which a node goes.

use crate::{
    api::karpenter::NodeClaim,
    rotation::{
        blockers::{blocker::Blocker, canary, node, table::Act, yielding},
        context::PoolContext,
        notice::Notice,
        state::PoolState,
    },
    view::Missing,
};

/// For a node that is deleted or marked now.
pub fn of_node(context: &PoolContext<'_>, state: &PoolState, claim: &NodeClaim) -> Result<Vec<Notice>, Missing> {
    let mut holds = node::all(context, claim, Act::Drain)?;
    holds.extend(canary::against_drain(context, &state.recovery, claim)?);
    events(context, claim, state.stopping(Act::Start).chain(&holds))
}

/// The same for the safeguards of the pool alone.
pub fn of_pool(context: &PoolContext<'_>, state: &PoolState, claim: &NodeClaim) -> Result<Vec<Notice>, Missing> {
    events(context, claim, state.stopping(Act::Start))
}

fn events<'a>(context: &PoolContext<'_>, claim: &NodeClaim, blockers: impl Iterator<Item = &'a Blocker>) -> Result<Vec<Notice>, Missing> {
    let event = |safeguard: &Blocker| {
        Ok(yielding::to(context, claim, safeguard.code)?.map(|urgency| yielding::event(context, claim, safeguard, urgency)))
    };
    Ok(Missing::all(blockers.filter(|blocker| blocker.code.is_safeguard()).map(event))?.into_iter().flatten().collect())
}
