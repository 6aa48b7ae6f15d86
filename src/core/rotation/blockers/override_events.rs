//! Reports each safeguard that is overridden to replace a node.

use super::{canary, checks, overrides};
use crate::{
    api::karpenter::NodeClaim,
    rotation::{
        blocker::Blocker,
        blocker_table::{Act, Urgency},
        context::PoolContext,
        notice::Notice,
        state::PoolState,
    },
    view::Missing,
};

/// Returns an Event for each safeguard of the node or its NodePool that is overridden to delete this node now.
pub(crate) fn for_node(context: &PoolContext<'_>, state: &PoolState, claim: &NodeClaim) -> Result<Vec<Notice>, Missing> {
    let mut holds = checks::find_all(context, claim, Act::Drain)?;
    holds.extend(canary::against_drain(context, &state.recovery, claim)?);
    let mut events = for_safeguards(context, claim, state.stopping(Act::Start).chain(&holds))?;
    if let Some(safeguard) = &state.overridden_for_max_age {
        events.push(overrides::override_event_because(context, claim, safeguard, "nodes would otherwise exceed maxAge"));
    }
    Ok(events)
}

/// Returns an Event for each of these blockers that is a safeguard and is overridden for this node.
fn for_safeguards<'a>(
    context: &PoolContext<'_>,
    claim: &NodeClaim,
    blockers: impl Iterator<Item = &'a Blocker>,
) -> Result<Vec<Notice>, Missing> {
    let event = |safeguard: &Blocker| {
        Ok(overrides::reason_for(context, claim, safeguard.kind)?
            // That retry is what a halt is meant to do.
            .filter(|urgency| *urgency != Urgency::Failing)
            .map(|urgency| overrides::override_event(context, claim, safeguard, urgency)))
    };
    Ok(Missing::all(blockers.filter(|blocker| blocker.kind.is_safeguard()).map(event))?.into_iter().flatten().collect())
}
