//! Previews what blocks the next candidates, even while no rotation can start.

use super::{drain_warnings, failed_rollouts, repairs};
use crate::{
    api::karpenter::NodeClaim,
    candidates::Census,
    rotation::{
        blocker::Blocker,
        blocker_table::{Act, BlockerKind},
        blockers::{Holds, checks::BATCH_SIZE, held_event},
        context::{LookAhead, PoolContext},
        notice::Notice,
        rollouts,
    },
    view::Missing,
};

/// Whether every due NodeClaim is held, also those that back off after a cordon. Returns false if there are too many to
/// check.
pub(crate) fn are_all_held(context: &PoolContext<'_>, census: &Census) -> Result<bool, Missing> {
    if census.outstanding.len() > BATCH_SIZE {
        return Ok(false);
    }
    let due = census.triggered.difference(&census.opted_out).filter_map(|name| context.claim(name)).filter(|claim| !claim.is_leaving());
    let holds = Missing::all(due.take(BATCH_SIZE).map(|claim| Holds::of(context, claim, Act::Start)))?;
    Ok(holds.iter().filter_map(Holds::decisive).count() >= census.outstanding.len())
}

/// The blockers and warnings for the next candidates, which commands show.
#[derive(Default)]
pub(crate) struct Preview {
    pub skipped: Vec<Blocker>,
    pub events: Vec<Notice>,
}

/// Whether the running command wants a preview of what blocks this NodePool's next candidates.
pub(crate) fn is_requested(context: &PoolContext<'_>) -> bool {
    match &context.config.look_ahead {
        LookAhead::Nowhere | LookAhead::OnlyPace => false,
        LookAhead::In(pool) => pool == context.name(),
        LookAhead::Everywhere => true,
    }
}

/// Returns the blockers and warnings for the NodePool's next candidates. It is empty unless a command has requested it.
pub(crate) fn build(context: &PoolContext<'_>) -> Result<Preview, Missing> {
    let mut preview = Preview::default();
    if !is_requested(context) {
        return Ok(preview);
    }
    let claims = Vec::from_iter(context.candidates().iter().take(BATCH_SIZE).filter_map(|candidate| context.claim(&candidate.claim)));
    let blockers = Missing::all(claims.iter().map(|claim| held_event::of_node(context, claim)))?;
    for (claim, skip) in claims.iter().zip(blockers) {
        match skip {
            Some(skip) => preview.skipped.push(skip),
            None => preview.events.extend(drain_warnings::notices(context, claim)),
        }
    }
    preview.events.extend(repairs::events(context)?);
    if context.config.look_ahead == LookAhead::Everywhere {
        // This requests the facts from which `status` reports them.
        failed_rollouts::find(context)?;
    } else {
        let outages = Missing::all(claims.iter().map(|claim| context.view.or_default_if_failed(brief_outages(context, claim))))?;
        preview.events.extend(outages.into_iter().flatten());
    }
    Ok(preview)
}

/// Returns the Event about the brief downtime of a node's drain, unless a Pod could run nowhere afterwards.
fn brief_outages(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Option<Notice>, Missing> {
    let (holds, outages) = Missing::both(Holds::of(context, claim, Act::Start), rollouts::expected_outages(context, claim))?;
    let strands_a_pod = holds
        .all
        .iter()
        .any(|hold| matches!(hold.blocker.kind, BlockerKind::FitsNoNewNode | BlockerKind::PodPinned | BlockerKind::PodSkewed));
    Ok(outages.filter(|_| !strands_a_pod))
}
