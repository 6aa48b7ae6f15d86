//! `draining`: the old claim is being deleted, which can't be taken back. The rotation keeps its slot, unless
//! other nodes would expire meanwhile.

use super::{
    ending::{Cancellation, cancel, delete_claim, end},
    replacement,
};
use crate::{
    api::{karpenter::NodeClaim, keys, time::later},
    effect::{End, PoolWrite},
    rotation::{
        blockers::{node, table::Act},
        context::PoolContext,
        drain::{self, watch},
        step::{Action, Command, Drain, Planned, Wait},
        surge::{self, pod::placeholders_of},
    },
    view::Missing,
};

/// A claim that should drain. If it is not deleted yet, an earlier pass died right before its deletion, or somebody has
/// forged the state: a replacement proves the former.
pub fn draining(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Command, Missing> {
    let name = &claim.metadata.name;
    let mut next = if claim.metadata.is_deleting() {
        drain(context, claim)?
    } else if let Some(hold) = node::veto(context, claim, Act::Drain)? {
        return Ok(postponed(context, claim, &hold.detail));
    } else if replacement::is_proven(context, claim)? {
        let mut next = Command::new(Action::Drain, format!("deleting NodeClaim {name}, whose replacement node is Ready"));
        next.effects.extend(placeholders_of(context.view, name).map(|pod| surge::delete(context, pod, name)));
        next.effects.push(delete_claim(context, claim));
        next
    } else {
        return Ok(postponed(context, claim, "no other Ready node in the NodePool is annotated as its replacement"));
    };
    next.effects.insert(0, mirror(context, name));
    Ok(next)
}

/// The deletion waits until `readyTimeout`, as it would have without the crash. Without a marked node there is nothing to
/// wait for.
fn postponed(context: &PoolContext<'_>, claim: &NodeClaim, why: &str) -> Command {
    let running = later(context.now, -context.settings().ready_timeout)..=context.now;
    let is_in_time = claim.metadata.stamp(keys::STARTED_AT).time().is_some_and(|started| running.contains(&started));
    if !is_in_time || replacement::marked(context, claim).next().is_none() {
        return cancel(context, claim, Cancellation::UnsafeDeletion(why));
    }
    let next = Command { wait: Wait::until(context.horizon()), ..Command::new(Action::AwaitSurge, "") };
    next.waiting(format!("not deleting NodeClaim {} yet: {why}", claim.metadata.name))
}

/// Mirrors `draining` on the NodePool: that is how a completed rotation differs from an expired claim once the claim is
/// gone.
pub fn mirror(context: &PoolContext<'_>, claim: &str) -> Planned {
    Planned::on_pool(context.pool, PoolWrite::MirrorDraining { claim: claim.into(), at: context.now, surge: None })
}

/// Watches the drain, and removes placeholders that are left.
pub fn drain(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Command, Missing> {
    let name = &claim.metadata.name;
    let (mut next, unprotect) = Missing::both(watch(context, claim), drain::unprotect(context, claim))?;
    if drain::has_given_up_turn(context, name) {
        return Ok(Command { effects: end(context, claim, End::WithoutOutcome), wait: Wait::until(context.horizon()), ..next });
    }
    next.effects.extend(placeholders_of(context.view, name).map(|pod| surge::delete(context, pod, name)));
    next.effects.extend(unprotect);
    // A backlog comes by time alone.
    let next_look = match next.drain {
        Drain::AsExpected => return Ok(next),
        Drain::Blocked => context.schedule.open_from(context.horizon()).next().map(|open| open.start),
        Drain::Stuck => Some(context.horizon()),
    };
    Ok(Command { wait: next.wait.clone().and(Wait::until(next_look)), ..next })
}
