//! Handles the state `draining`: the old NodeClaim is being deleted, which is irreversible. The rotation keeps its
//! slot, unless other nodes would expire meanwhile. A forceful fallback starts in this state, without a replacement
//! node, and continues even if the window closes or the NodePool is frozen.

use super::{
    ending::{Cancellation, cancel, clean_up_and_release_anchor, delete_claim, required_write},
    evictions::Surge,
    fallback,
    phase::Rotation,
    replacement,
};
use crate::{
    api::{
        karpenter::NodeClaim,
        keys,
        state::State,
        time::{format_duration, later},
    },
    effect::{ClaimWrite, Effect, End, PoolWrite},
    rotation::{
        blocker_table::Act,
        blockers::{Holds, pool},
        context::PoolContext,
        drain::{self, watch},
        state::PoolState,
        step::{Action, Command, Drain, Planned, Wait},
        surge::{self, pod::placeholders_of},
    },
    stored::anchors::Anchor,
    view::Missing,
};

/// Returns the next command for a NodeClaim in the state `draining`.
pub(super) fn draining(context: &PoolContext<'_>, state: &PoolState, anchor: &Anchor, rotation: &Rotation<'_>) -> Result<Command, Missing> {
    let claim = rotation.claim;
    let name = &claim.metadata.name;
    let mut next = if claim.metadata.is_deleting() {
        watch_drain(context, claim)?
    } else if let Some(instead) = instead_of_deletion(context, state, anchor, rotation)? {
        return Ok(instead);
    } else {
        let mut next = Command::new(Action::Drain, format!("deleting NodeClaim {name}, whose replacement node is Ready"));
        next.effects.extend(placeholders_of(context.view, name).map(|pod| surge::delete(context, pod, name)));
        next.effects.push(delete_claim(context, claim, Surge::Ready));
        next
    };
    next.effects.insert(0, mirror_draining(context, name));
    Ok(next)
}

/// Returns the command that postpones or cancels an interrupted deletion; `None` if it can be repeated now. After
/// `readyTimeout` it never is, because the window may be long over.
fn instead_of_deletion(
    context: &PoolContext<'_>,
    state: &PoolState,
    anchor: &Anchor,
    rotation: &Rotation<'_>,
) -> Result<Option<Command>, Missing> {
    let claim = rotation.claim;
    let timeout = context.settings().ready_timeout;
    let interrupted_at = anchor.drains_since().or(claim.metadata.stamp(keys::STARTED_AT).time());
    let is_in_time = interrupted_at.is_some_and(|at| (later(context.now, -timeout)..=context.horizon()).contains(&at));
    Ok(match obstacle_to_deletion(context, state, anchor, rotation)? {
        None if is_in_time => None,
        None => {
            let why = format!("its deletion was interrupted, and was not repeated within readyTimeout {}", format_duration(timeout));
            Some(cancel(context, claim, Cancellation::UnsafeDeletion(&why)))
        }
        Some(why) if is_in_time && !rotation.reserved_hosts.is_empty() => {
            let next = Command { wait: Wait::poll(context.horizon()), ..Command::new(Action::AwaitSurge, "") };
            Some(next.waiting(format!("not deleting NodeClaim {} yet: {why}", claim.metadata.name)))
        }
        Some(why) => Some(cancel(context, claim, Cancellation::UnsafeDeletion(&why))),
    })
}

/// Returns what forbids the deletion of a `draining` NodeClaim now, if anything. Either a pass died just before the
/// deletion, or someone forged the state, and only a usable replacement node proves the former. A forceful fallback
/// has none, and its node must be about to expire instead.
fn obstacle_to_deletion(
    context: &PoolContext<'_>,
    state: &PoolState,
    anchor: &Anchor,
    rotation: &Rotation<'_>,
) -> Result<Option<String>, Missing> {
    if let Some(gate) = pool::first_blocking(context, rotation.claim, state.stopping(Act::Drain))? {
        return Ok(Some(gate.detail.clone()));
    }
    if let Some(hold) = Holds::of(context, rotation.claim, Act::Drain)?.veto() {
        return Ok(Some(hold.blocker.detail.clone()));
    }
    if !anchor.is_fallback() && !replacement::has_usable_reserved_node(context, rotation)? {
        return Ok(Some("no other Ready node in the NodePool is annotated as its replacement".into()));
    }
    Ok(None)
}

/// Returns the write that copies the state `draining` to the anchor (the rotation's annotations on the NodePool). Once
/// the NodeClaim is gone, only that distinguishes a completed rotation from an expiration.
fn mirror_draining(context: &PoolContext<'_>, claim: &str) -> Planned {
    Planned::on_pool(context.pool, PoolWrite::MirrorDraining { claim: claim.into(), at: context.now, surge: None })
}

/// Returns the command that monitors a drain and deletes leftover placeholders. Once an overlong drain has released its
/// slot, the command removes the rotation from the NodePool's annotations.
fn watch_drain(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Command, Missing> {
    let name = &claim.metadata.name;
    let (mut next, unprotect) = Missing::both(watch(context, claim), drain::unprotect(context, claim))?;
    if drain::has_released_slot(context, name) {
        return Ok(Command {
            effects: clean_up_and_release_anchor(context, claim, End::WithoutOutcome),
            wait: Wait::poll(context.horizon()),
            ..next
        });
    }
    next.effects.extend(placeholders_of(context.view, name).map(|pod| surge::delete(context, pod, name)));
    next.effects.extend(unprotect);
    // A backlog can arise without any change in the cluster.
    let next_look = match next.drain {
        Drain::AsExpected => return Ok(next),
        Drain::Blocked => context.schedule.open_from(context.horizon()).next().map(|open| open.start),
        Drain::Stuck => Some(context.horizon()),
    };
    let wait = next_look.map_or_default(|time| Wait::until_or_poll(time, context.horizon()));
    Ok(Command { wait: next.wait.clone().and(wait), ..next })
}

/// Returns the next command of a forceful fallback: monitor its drain, repeat an interrupted deletion, or cancel it if
/// the deletion is no longer allowed.
pub(super) fn resume_fallback(
    context: &PoolContext<'_>,
    state: &PoolState,
    anchor: &Anchor,
    rotation: &Rotation<'_>,
) -> Result<Command, Missing> {
    let claim = rotation.claim;
    let mut next = if claim.metadata.is_deleting() {
        watch_drain(context, claim)?
    } else if fallback::reason(context, claim)?.is_none() {
        let why = "no policy enables forcefulFallback, or the node is not close to its expiration";
        return Ok(cancel(context, claim, Cancellation::UnsafeDeletion(why)));
    } else if let Some(instead) = instead_of_deletion(context, state, anchor, rotation)? {
        return Ok(instead);
    } else {
        let detail = format!("deleting NodeClaim {} without a replacement node", claim.metadata.name);
        Command { effects: delete_without_replacement(context, claim), ..Command::new(Action::ForcefulFallback, detail) }
    };
    next.effects.insert(0, mirror_draining(context, &claim.metadata.name));
    Ok(next)
}

/// Returns the writes that set the NodeClaim to `draining` and delete it.
pub(super) fn delete_without_replacement(context: &PoolContext<'_>, claim: &NodeClaim) -> Vec<Planned> {
    let from = &[State::None, State::Pending, State::Failed, State::Expired];
    let mark = Effect::Claim(claim.metadata.name.clone(), ClaimWrite::SetDraining { from });
    vec![required_write(context, claim, mark), delete_claim(context, claim, Surge::Skipped)]
}
