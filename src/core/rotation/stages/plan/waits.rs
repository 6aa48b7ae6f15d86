//! Decides who gets the slots of rotations that only wait for Jobs, by searching as if these slots were free.

use super::start::{self, Planning};
use crate::{
    api::karpenter::NodeClaim,
    candidates::Candidate,
    rotation::{
        blocker_table::{Act, BlockerKind},
        blockers::{node, overrides},
        context::PoolContext,
        methods::placeholder::awaiting_jobs::Queue,
        slots::cluster,
        stages::observe::observe,
        step::Action,
    },
    view::Missing,
};

/// Who wants the slots of a NodePool's waits for Jobs.
#[derive(Default)]
pub(crate) struct Waits {
    /// The search among the nodes whose Jobs have finished. Other nodes ignore one while it waits, so it must pass the
    /// checks of any start.
    pub finished: Planning,
    /// Another node that needs the slot of the youngest wait.
    rival: Option<String>,
}

impl Waits {
    /// Returns the result of a search that lacks these facts: each wait keeps its slot.
    pub(crate) fn unfinished(unread: Missing) -> Self {
        Self { finished: Planning::unfinished(unread), rival: None }
    }

    pub(crate) fn queue(&self) -> Queue<'_> {
        let Planning { start, skipped, command, .. } = &self.finished;
        let delay = match skipped.first() {
            _ if start.is_some() => None,
            Some(blocker) => Some(blocker.detail.as_str()),
            None if self.finished.is_incomplete() => Some("its start has not been checked yet"),
            None if command.action == Action::Gated => Some(command.detail.as_str()),
            None => Some("another node is replaced first"),
        };
        Queue { rival: self.rival.as_deref(), delay }
    }
}

/// Searches for a wait that can end, and otherwise for a rival. `context_of` builds the context of a NodePool from its name.
pub(crate) fn search<'a>(context: &PoolContext<'a>, context_of: impl Fn(&str) -> PoolContext<'a>) -> Result<Waits, Missing> {
    let waiting = Vec::from_iter(context.anchored().filter(|claim| claim.awaits_jobs()));
    if waiting.is_empty() {
        return Ok(Waits::default());
    }
    let finished = Missing::all(waiting.iter().map(|claim| Ok(node::veto(context, claim, Act::Drain)?.is_none().then_some(*claim))))?;
    let candidates = context.rules().upcoming(&Vec::from_iter(finished.into_iter().flatten()));
    let others = context.anchors.iter().filter(|anchor| waiting.iter().all(|claim| claim.metadata.name != anchor.claim));
    let (anchors, in_flight) = (Vec::from_iter(others.cloned()), context.in_flight.saturating_sub(waiting.len()));
    let finished = search_among(PoolContext { anchors: &anchors, in_flight, ..context_of(context.name()) }, candidates)?;
    let rival = if finished.start.is_some() { None } else { find_rival(context, context_of)? };
    Ok(Waits { finished, rival })
}

/// Returns the node that would start if the NodePool's youngest wait for Jobs ended. Under `--max-in-flight`, it may be
/// in any NodePool. It is requested, or at its last chance: any other node may be busy again a pass later, and the two
/// would take the slot from each other forever. For the same reason, two urgent nodes don't take it for their cordons.
fn find_rival<'a>(context: &PoolContext<'a>, context_of: impl Fn(&str) -> PoolContext<'a>) -> Result<Option<String>, Missing> {
    let Some(waiting) = context.anchored().filter(|claim| claim.awaits_jobs()).last() else { return Ok(None) };
    let is_affected = |pool: &&String| *pool == context.name() || cluster::free_slots(context) == Some(0);
    let for_cordon = !is_urgent(context, waiting);
    for pool in context.view.pools.keys().filter(is_affected) {
        let other = context_of(pool);
        let anchors = Vec::from_iter(other.anchors.iter().filter(|anchor| anchor.claim != waiting.metadata.name).cloned());
        let without_wait = PoolContext { anchors: &anchors, in_flight: context.in_flight.saturating_sub(1), ..other };
        if let Some(claim) = urgent_start(without_wait, for_cordon)?
            && urgent_start(context_of(pool), for_cordon)?.is_none()
        {
            return Ok(Some(claim));
        }
    }
    Ok(None)
}

/// Returns the NodeClaim that would start in this NodePool if only urgent ones were due. Those that would only be cordoned
/// for their Jobs count if `for_cordon` is set.
fn urgent_start(context: PoolContext<'_>, for_cordon: bool) -> Result<Option<String>, Missing> {
    let competes = |claim: &NodeClaim| {
        let awaits_jobs = || Ok(node::hold(&context, claim)?.is_some_and(|hold| node::may_await_jobs(&context, claim, &hold)));
        Ok(is_urgent(&context, claim) && (for_cordon || !context.view.or_default(awaits_jobs())?))
    };
    let urgent = context.candidates().iter().map(|candidate| {
        let is_rival = context.claim(&candidate.claim).map_or(Ok(false), competes)?;
        Ok(is_rival.then(|| candidate.clone()))
    });
    let urgent = Vec::from_iter(Missing::all(urgent)?.into_iter().flatten());
    Ok(search_among(context, urgent)?.start.map(|start| start.candidate.claim))
}

/// Whether the node is requested, or at its last chance.
fn is_urgent(context: &PoolContext<'_>, claim: &NodeClaim) -> bool {
    matches!(overrides::reason_for(context, claim, BlockerKind::Work), Ok(Some(_)))
}

/// Searches for a start as if only these nodes were due.
fn search_among(mut context: PoolContext<'_>, candidates: Vec<Candidate>) -> Result<Planning, Missing> {
    match &mut context.census {
        Some(census) if !candidates.is_empty() => census.candidates = candidates,
        Some(_) | None => return Ok(Planning::default()),
    }
    let planning = observe(&context).and_then(|state| start::search(&context, &state, &context.stored.marks));
    context.view.or_default(planning.and_then(|planning| if planning.unread.0.is_empty() { Ok(planning) } else { Err(planning.unread) }))
}
