//! Keeps the NodePool's record of rejected dry runs up to date. A pass also repeats some of them outside the window, so
//! that `status` shows a fix within minutes.

use super::start::Planning;
use crate::{
    api::{karpenter::NodeClaim, keys},
    effect::{Effect, PoolWrite},
    rotation::{
        blocker_table::Act,
        blockers::{Holds, rejected},
        context::PoolContext,
        placeholder,
        step::Planned,
    },
    stored::rejections::{Rejection, Rejections},
    view::Missing,
};

/// The number of stored rejections whose dry runs one pass repeats.
const RECHECKED: usize = 3;

/// Returns the write that updates the NodePool's annotation with the rejected dry runs; `None` if it is unchanged. What
/// is needed to check stored ones again is added to `deferred`.
pub(super) fn update(context: &PoolContext<'_>, planning: &Planning, deferred: &mut Missing) -> Option<Planned> {
    let mut rejections = Rejections::read(&context.pool.metadata);
    let is_starting = |name: &str| planning.start.as_ref().is_some_and(|start| start.candidate.claim == name);
    let is_waiting = |name: &str| context.is_due(name) && !context.view.has_drain_begun(name) && !context.is_in_flight(name);
    rejections.0.retain(|name, _| is_waiting(name) && !is_starting(name));
    if context.config.rehearse {
        let skipped = planning.skipped.iter().filter_map(|blocker| Some((context.claim(blocker.bucket()?.0)?, blocker)));
        let found =
            skipped.filter_map(|(claim, blocker)| Some((claim.metadata.name.clone(), rejected::to_stored(context, claim, blocker)?)));
        let found = Rejections(found.collect());
        if !planning.is_incomplete() {
            deferred.defer(recheck(context, &mut rejections, &found));
        }
        rejections.0.extend(found.0);
    }
    let from = context.pool.metadata.annotation(keys::REJECTIONS).map(str::to_owned);
    let to = rejections.into_annotation();
    let write = (from != to).then_some(PoolWrite::Note { key: keys::REJECTIONS, from, to });
    write.map(|write| context.dispensable(Effect::Pool(context.name().into(), write)).gone_is_fine())
}

/// Repeats the dry runs of a few stored rejections that this pass has not `found` again, and updates or removes them.
fn recheck(context: &PoolContext<'_>, stored: &mut Rejections, found: &Rejections) -> Result<(), Missing> {
    let unchecked = stored.0.keys().filter(|name| !found.0.contains_key(*name)).filter_map(|name| context.claim(name));
    let results = unchecked
        .take(RECHECKED)
        .map(|claim| context.view.or_default_if_failed(rejection(context, claim).map(|found| Some((claim, found)))));
    for (claim, rejection) in Missing::all(results)?.into_iter().flatten() {
        match rejection {
            Some(rejection) => stored.0.insert(claim.metadata.name.clone(), rejection),
            None => stored.0.remove(&claim.metadata.name),
        };
    }
    Ok(())
}

/// Returns the API server's rejection of a dry run that would stop this node's rotation if a window were open.
fn rejection(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Option<Rejection>, Missing> {
    let Some(candidate) = context.candidates().iter().find(|candidate| candidate.claim == claim.metadata.name) else { return Ok(None) };
    let holds = Holds::of(context, claim, Act::Start)?;
    if let Some(rejection) = holds.decisive().and_then(|hold| rejected::to_stored(context, claim, &hold.blocker)) {
        return Ok(Some(rejection));
    }
    let Ok(start) = placeholder::start(context, candidate, claim)? else { return Ok(None) };
    Ok(placeholder::check_by_dry_run(context, claim, start)?.err().and_then(|blocker| rejected::to_stored(context, claim, &blocker)))
}
