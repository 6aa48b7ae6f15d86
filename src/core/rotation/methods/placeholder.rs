//! Replacement by placeholder: `start` begins a rotation; this is its state machine. A pool runs it once for each anchor.
//!
//! ```text
//!           start              surge Ready               claim gone
//!  (none) ────────► pending ────────────────► draining ───────────► released: success
//!                     │  │                       │
//!                     │  └─ somebody else deletes the claim ─► expired ─► released
//!                     └─ readyTimeout, abort ─► failed ─► tried again, or released
//! ```
//!
//! An anchor on the NodePool names a NodeClaim whose rotation is in flight. The claim carries its state
//! ([`crate::api::keys`]). [`next`] finds the function for this situation:
//!
//! | The rotation | The claim | Function |
//! |---|---|---|
//! | | belongs to another pool | [`gone::foreign`]: the anchor goes, that pool is not touched |
//! | the policies tie, or the policy is invalid | isn't being deleted, and hasn't failed | [`ungoverned::undo`] |
//! | without a surge | exists | [`fallback::resume`]: deleted, if that is still allowed |
//! | no policy governs the pool | | [`ungoverned::undo`] |
//! | | is gone | [`gone::complete`]: a success if it was draining, else expired |
//! | | `pending` or without a state, and somebody else deletes it | [`expired::expire`] |
//! | | the same, and an operator aborts it | [`rollback::abort`] |
//! | | without a state, and a gate is closed | [`ending::cancel`] |
//! | | `pending` or without a state | [`pending::pending`]: the surge is awaited, or rolled back at `readyTimeout` or after launches in vain; once it is Ready, and after the [`rolling_out`] of Deployments that opted in, the old node drains |
//! | | `draining` | [`draining::draining`]: the drain is watched; a delete that got lost is sent again if the replacement is there; the anchor goes once the drain has given up its turn |
//! | | `failed`, and not counted yet | [`failed::count`] |
//! | | `failed`, and somebody else deletes it | [`expired::expire`] |
//! | | `failed`, and no gate stops a retry | [`failed::retry`]: tried again, or released |
//! | | `failed` | [`failed::release`] |
//! | | `expired` | [`expired::clean_up`] |
//!
//! No anchor refers to leftovers of passes that died: the sweep removes them before anything else.

use crate::{
    api::{anchors::Anchor, karpenter::NodeClaim, state::State},
    effect::Effect,
    rotation::{
        blockers::{canary, pool, table::Act},
        context::PoolContext,
        rollouts::Record,
        state::PoolState,
        step::{Action, Command, Wait},
        surge::pod::placeholder_of,
    },
    view::Missing,
};

mod abandon;
mod apart;
mod attempt;
mod draining;
mod ending;
mod expired;
mod failed;
mod failed_attempt;
mod fallback;
pub mod flight;
mod gone;
mod launches;
mod neighbours;
mod pending;
mod preferences;
pub mod ready;
mod replacement;
mod rollback;
mod rolling_out;
pub(in crate::rotation) mod shortage;
mod start;
mod turns;
mod unbound;
mod ungoverned;

pub(in crate::rotation) use rolling_out::restore as restore_rollouts;
pub(in crate::rotation) use start::{must_queue, start};

/// The command for each anchor. One drain begins in a pass, that of the oldest rotation: so each is judged beside those
/// that have begun.
pub(in crate::rotation) fn of_pool(context: &PoolContext<'_>, state: &PoolState) -> Result<Vec<Command>, Missing> {
    let mut commands = Missing::all(context.anchors.iter().map(|anchor| next(context, state, anchor)))?;
    for later in commands.iter_mut().filter(|command| command.action.deletes()).skip(1) {
        let waiting = Command { wait: Wait::until(context.horizon()), ..Command::new(Action::AwaitSurge, "") };
        *later = waiting.waiting("an older rotation starts its drain in this pass".into());
    }
    Ok(commands)
}

/// The table above: the first row that fits this rotation.
fn next(context: &PoolContext<'_>, state: &PoolState, anchor: &Anchor) -> Result<Command, Missing> {
    let name = anchor.claim.as_str();
    // A drain without a surge can't be taken back, so it needs no policy.
    let is_fallback = anchor.is_fallback();
    let is_ungoverned = context.policy.is_none() && !is_fallback;
    let claim = match context.view.claims.get(name) {
        Some(claim) if claim.pool() != Some(context.name()) => return Ok(gone::foreign(context, claim)),
        Some(claim) if let Some(gate) = state.stopping(Act::KeepRotation).next().filter(|_| is_reversible(claim)) => {
            return ungoverned::undo(context, name, &gate.detail);
        }
        Some(claim) if is_fallback => return fallback::resume(context, claim),
        _ if is_ungoverned => return ungoverned::undo(context, name, "no RotationPolicy matches this NodePool anymore"),
        None => return Ok(gone::complete(context, anchor)),
        Some(claim) => claim,
    };
    let is_deleting = claim.metadata.is_deleting();
    let gate = pool::against(context, state, claim, state.stopping(Act::Retry))?;
    Ok(match State::of(&claim.metadata) {
        // A claim that somebody deleted must not be surged for.
        State::None | State::Pending if is_deleting => expired::expire(context, claim),
        State::None | State::Pending if context.is_aborted(name) => rollback::abort(context, claim)?,
        // Anybody who may annotate the NodePool can write an anchor.
        State::None if let Some(gate) = gate => ending::cancel(context, claim, ending::Cancellation::GateClosed(gate)),
        State::None | State::Pending => {
            let of_canary = canary::against_drain(context, &state.recovery, claim)?;
            let against_drain = pool::against(context, state, claim, state.stopping(Act::Drain).chain(&of_canary))?;
            pending::pending(context, &state.recovery.canary.verdict, claim, against_drain)?
        }
        State::Draining => draining::draining(context, claim)?,
        State::Failed if let Some(failed_at) = failed::uncounted(context, anchor, claim) => failed::count(context, claim, failed_at),
        State::Failed if is_deleting => expired::expire(context, claim),
        State::Failed if gate.is_none() => failed::retry(context, claim)?,
        State::Failed => failed::release(context, claim),
        State::Expired => expired::clean_up(context, claim),
    })
}

/// Whether a rotation has neither begun to drain nor ended with an outcome that must be counted.
fn is_reversible(claim: &NodeClaim) -> bool {
    !claim.metadata.is_deleting() && matches!(State::of(&claim.metadata), State::None | State::Pending | State::Draining)
}

/// Whether a rotation only waits: for its drain, or for the end of a hold.
pub fn needs_no_node(context: &PoolContext<'_>, anchor: &Anchor, next: &Command) -> bool {
    let has_placeholder = placeholder_of(context.view, &anchor.claim).is_some();
    let writes_placeholder = next.effects.iter().any(|planned| matches!(planned.effect, Effect::Placeholder(_)));
    // The replacement must keep its room for the old node's Pods.
    let is_rolling_out = context.claim(&anchor.claim).and_then(|claim| Record::of(context, claim)).is_some();
    matches!(next.action, Action::AwaitDrain | Action::AwaitSurge) && !has_placeholder && !writes_placeholder && !is_rolling_out
}

/// The rotations whose nodes don't drain yet.
pub fn surging(context: &PoolContext<'_>) -> usize {
    context.anchored().filter(|claim| !claim.metadata.is_deleting()).count()
}
