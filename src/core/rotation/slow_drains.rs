//! Tracks the drains that take so long that they have released their slot. Such a drain moves from its anchor to a record on
//! the NodePool, and counts as a success once its NodeClaim is gone.

use chrono::SubsecRound;

use crate::{
    api::{
        events::Reason,
        karpenter::NodeClaim,
        keys,
        state::{Due, State},
        time::{Time, to_annotation},
    },
    effect::PoolWrite,
    rotation::{
        context::PoolContext,
        drain,
        state::{PoolState, SlowDrainProgress},
        step::{Action, Bookkeeping, InFlight, OnLanded, Planned, Wait},
    },
    stored::slow_drains::{MOST, SlowDrain, SlowDrains},
    view::Missing,
};

/// Returns the slow drains that continue, including those that release their slot now, and those that have finished.
pub(crate) fn observe(context: &PoolContext<'_>) -> Result<SlowDrainProgress, Missing> {
    let mut progress = SlowDrainProgress::default();
    for (name, drain) in context.slow_drains.claims.clone().into_iter().chain(releasing_slots(context)?) {
        let claim = context.claim(&name);
        let is_deleting = claim.is_some_and(|claim| claim.metadata.is_deleting());
        match claim.filter(|claim| claim.metadata.uid == drain.uid) {
            // The anchor is removed after the entry is stored. If the NodeClaim is gone before that, the anchor counts it.
            _ if context.is_anchored(&name) && !is_deleting => {}
            None if context.view.why_unreadable("NodeClaim", &name).is_some() => drop(progress.draining.insert(name, drain)),
            _ if context.policy.is_none() => {}
            None => progress.finished.push((name, drain)),
            Some(_) if is_deleting => drop(progress.draining.insert(name, drain)),
            Some(_) => {}
        }
    }
    Ok(progress)
}

/// Returns new entries for the drains that release their slot now.
fn releasing_slots(context: &PoolContext<'_>) -> Result<Vec<(String, SlowDrain)>, Missing> {
    let entry = |claim: &NodeClaim| {
        let is_releasing = context.policy.is_some() && drain::should_release_slot(context, claim)?;
        let deleted = claim.metadata.deletion_timestamp.filter(|_| is_releasing);
        Ok(deleted.map(|deleted| (claim.metadata.name.clone(), new_entry(context, claim, deleted))))
    };
    let entries = Missing::all(drain::in_slots(context).map(entry))?;
    Ok(entries.into_iter().flatten().take(MOST.saturating_sub(context.slow_drains.claims.len())).collect())
}

fn new_entry(context: &PoolContext<'_>, claim: &NodeClaim, deleted: Time) -> SlowDrain {
    let due = context.rules().upcoming(&[claim]).first().map_or(Due::Age, |candidate| candidate.due);
    let begun = claim.metadata.stamp(keys::STARTED_AT).time().map_or(deleted, |started| started.min(deleted));
    SlowDrain { uid: claim.metadata.uid.clone(), due, begun: begun.trunc_subsecs(0), deleted }
}

/// Returns the status of each slow drain whose anchor is gone, with the writes and Events of all.
pub(crate) fn watch(context: &PoolContext<'_>, state: &PoolState) -> Result<(Vec<InFlight>, Bookkeeping), Missing> {
    let each = without_anchor(context, state).map(|(claim, flight)| {
        let (writes, watched) = (drain::unprotect(context, claim)?, drain::watch(context, claim)?);
        let flight = InFlight { waiting_for: watched.waiting_for, drain: watched.drain, ..flight };
        Ok((flight, Bookkeeping { writes, events: watched.events, wait: watched.wait }))
    });
    let (flights, of_each): (Vec<_>, Vec<_>) = Missing::all(each)?.into_iter().unzip();
    let mut bookkeeping = Bookkeeping::default();
    of_each.into_iter().for_each(|of_drain| bookkeeping.append(of_drain));
    Ok((flights, bookkeeping))
}

/// Returns each slow drain whose anchor is gone, with what the record says about it.
pub(crate) fn without_anchor<'a>(context: &PoolContext<'a>, state: &PoolState) -> impl Iterator<Item = (&'a NodeClaim, InFlight)> {
    let released = state.slow_drains.draining.iter().filter(|(name, _)| !context.is_anchored(name));
    released.filter_map(|(name, drain)| {
        let claim = context.claim(name)?;
        let flight = InFlight {
            claim: name.clone(),
            node: claim.node().map(str::to_owned),
            state: State::Draining,
            since: Some(drain.deleted),
            begun: Some(drain.begun),
            due: Some(drain.due),
            next: Action::AwaitDrain,
            ..InFlight::default()
        };
        Some((claim, flight))
    })
}

/// Plans the single write that stores the record and counts the finished drains. The record also keeps whether a Node
/// has noderotation's taint, so that a later pass removes that.
pub(crate) fn store(context: &PoolContext<'_>, state: &PoolState, tainted: bool) -> Bookkeeping {
    let SlowDrainProgress { draining, finished } = &state.slow_drains;
    let (stored, record) = (&context.stored.slow_drains, SlowDrains { claims: draining.clone(), tainted });
    let event = |(name, _): &(String, SlowDrain)| {
        let message = format!("NodeClaim {name} was rotated at {}: its long-running drain has finished", to_annotation(context.now));
        context.notice(Reason::RotationCompleted, message).on(name)
    };
    let write = stored.changed_to(&record).map(|changed| {
        let [from, to] = [stored, &changed].map(|record| record.text().map(str::to_owned));
        Planned::on_pool(context.pool, PoolWrite::SlowDrains { from, to, finished: finished.clone(), at: context.now })
            .on_landed(OnLanded::Events(finished.iter().map(event).collect()))
    });
    let wait = if record == SlowDrains::default() { Wait::NOTHING } else { state.wait().and(Wait::until(None)) };
    Bookkeeping { writes: Vec::from_iter(write), events: Vec::new(), wait }
}
