//! Runs the state machine of a rotation, once for each anchor of a NodePool. `start` starts a rotation,
//! and `ending` lists all ways in which one ends.
//!
//! ```text
//!  start ─► Anchored ─► AwaitingJobs     only the Node is cordoned
//!              │             │ Jobs finished
//!              ▼             │
//!    ┌────► Surging ◄────────┘           the placeholder waits for a node
//!    │         │ replacement Ready
//!    │ lost    ├─────────────┐
//!    │ host    ▼             │ no rollouts
//!    └───── RollingOut       │           Deployments move, beside a smaller placeholder
//!              │ Pods moved  │
//!              ▼             │
//!           Draining ◄───────┘           a forceful fallback starts here
//!              │ NodeClaim gone
//!              ▼
//!           success
//!
//!  Surging, RollingOut ─── readyTimeout, abort ───► Failed ─── retry ───► Surging
//!  Anchored, Surging, RollingOut, Failed ─── someone else deletes the NodeClaim ───► Expired
//! ```
//!
//! These are the variants of [`Phase`]. `AwaitingJobs`, `Surging` and `RollingOut` are all stored as the state `pending`.
//! Until its NodeClaim is deleted, a rotation can also be canceled.
//!
//! An anchor on the NodePool names a NodeClaim whose rotation is in flight. The NodeClaim's annotations hold the state
//! ([`crate::api::keys`]). [`next_command`] picks the first row that applies:
//!
//! | The rotation | The NodeClaim | Function |
//! |---|---|---|
//! | | belongs to another NodePool | [`gone::release_foreign_anchor`]: the anchor is removed, and that NodePool is not touched |
//! | the policies tie, or the policy is invalid | isn't being deleted, and hasn't failed | [`ungoverned::end_without_policy`] |
//! | without a surge | exists | [`draining::resume_fallback`]: deleted, if that is still allowed |
//! | no policy governs the NodePool | | [`ungoverned::end_without_policy`] |
//! | | is gone | [`gone::complete`]: a success if it was draining, else expired |
//! | | `pending`, and cordoned for its Jobs | [`awaiting_jobs::next_command`] |
//! | | `pending` or without a state, and someone else deletes it | [`gone::expire`] |
//! | | the same, and a user aborts it | [`rollback::rollback`], or only [`ending::cancel`] if no attempt has started |
//! | | without a state, and a gate is closed | [`ending::cancel`] |
//! | | `pending` or without a state | [`pending::pending`]: waits for the replacement and for the [`rolling_out`] of Deployments that opted in, then drains. Rolls back after useless launches, and ends at `readyTimeout` by [`timeout::time_out`] |
//! | | `draining` | [`draining::draining`]: monitors the drain, repeats a lost deletion within `readyTimeout` if the replacement exists and no gate is closed, and removes the anchor once the drain has released its slot |
//! | | `failed`, and not counted yet | [`failed::count_failure`] |
//! | | `failed`, and someone else deletes it | [`gone::expire`] |
//! | | `failed`, and no gate stops a retry | [`failed::retry`]: tried again, or released |
//! | | `failed` | [`failed::end_without_retry`] |
//! | | `expired` | [`gone::clean_up_expired`] |
//!
//! Leftovers of interrupted passes have no anchor. The sweep removes them before anything else.

use crate::{
    api::{karpenter::NodeClaim, state::State},
    effect::Effect,
    rotation::{
        blocker::Blocker,
        blocker_table::{Act, BlockerKind},
        blockers::{canary, pool},
        context::PoolContext,
        state::PoolState,
        step::{Action, Command, Next, Wait},
        surge::pod::placeholder_of,
    },
    stored::{anchors::Anchor, rollouts::Record},
    view::Missing,
};

mod abandon;
mod attempt;
pub(in crate::rotation) mod awaiting_jobs;
mod draining;
mod drifted;
mod ending;
mod evictions;
mod failed;
mod fallback;
pub mod flight;
mod gone;
mod handover;
mod launches;
mod other_rotations;
mod pending;
mod phase;
mod placement;
pub(crate) mod ready;
mod reap;
mod recreate;
mod redirected;
mod replacement;
mod rollback;
mod rolled_out;
mod rolling_out;
mod rollout_progress;
mod room;
pub(in crate::rotation) mod shortage;
mod start;
mod timeout;
mod turns;
mod ungoverned;
mod unscheduled;

pub(in crate::rotation) use other_rotations::must_queue;
use phase::{Phase, Rotation};
pub(in crate::rotation) use rolling_out::revert_rollouts as restore_rollouts;
pub(in crate::rotation) use start::{check_by_dry_run, start};

/// Returns the next command of each of the NodePool's rotations. Only the oldest ready one starts its
/// drain in a pass, so that each drain is checked against those that have already started.
pub(in crate::rotation) fn next_commands(context: &PoolContext<'_>, state: &PoolState) -> Result<Vec<Next>, Missing> {
    let mut commands = Missing::all(context.anchors.iter().map(|anchor| next_command(context, state, anchor)))?;
    for later in commands.iter_mut().filter(|next| next.command.action.deletes()).skip(1) {
        let waiting = Command { wait: Wait::poll(context.horizon()), ..Command::new(Action::AwaitSurge, "") };
        *later = waiting.waiting("an older rotation starts its drain in this pass".into()).into();
    }
    Ok(commands)
}

/// Returns the next command of one rotation, from its NodeClaim's state. The module comment has the
/// table.
fn next_command(context: &PoolContext<'_>, state: &PoolState, anchor: &Anchor) -> Result<Next, Missing> {
    let name = anchor.claim.as_str();
    // A drain without a surge is irreversible, so it continues without a policy.
    let is_fallback = anchor.is_fallback();
    let is_ungoverned = context.policy.is_none() && !is_fallback;
    let claim = match context.view.claims.get(name) {
        Some(claim) if claim.pool() != Some(context.name()) => return Ok(gone::release_foreign_anchor(context, claim).into()),
        Some(claim) if let Some(gate) = state.stopping(Act::KeepRotation).next().filter(|_| is_reversible(claim)) => {
            return ungoverned::end_without_policy(context, name, &gate.detail).map(Next::from);
        }
        Some(claim) if is_fallback => {
            let rotation = Rotation::parse(context, claim);
            return Ok(rotation.with_intent(draining::resume_fallback(context, state, anchor, &rotation)?));
        }
        _ if is_ungoverned => {
            return ungoverned::end_without_policy(context, name, "no RotationPolicy matches this NodePool anymore").map(Next::from);
        }
        None => return Ok(gone::complete(context, anchor).into()),
        Some(claim) => claim,
    };
    let is_deleting = claim.metadata.is_deleting();
    let gate = pool::first_blocking(context, claim, state.stopping(Act::Retry))?;
    let rotation = Rotation::parse(context, claim);
    Ok(rotation.with_intent(match rotation.phase {
        Phase::AwaitingJobs => awaiting_jobs::next_command(context, state, &rotation)?,
        // A NodeClaim that someone else has deleted must not get a replacement.
        Phase::Anchored | Phase::Surging | Phase::RollingOut(_) if is_deleting => gone::expire(context, claim),
        Phase::Anchored if rotation.is_aborted => ending::cancel(context, claim, ending::Cancellation::Aborted),
        Phase::Surging | Phase::RollingOut(_) if rotation.is_aborted => {
            rollback::rollback(context, &rotation, rollback::RollbackCause::Operator)?
        }
        // Anyone who may annotate the NodePool can write an anchor, so the gates are checked again.
        Phase::Anchored if let Some(gate) = gate => ending::cancel(context, claim, ending::Cancellation::GateClosed(gate)),
        Phase::Anchored | Phase::Surging | Phase::RollingOut(_) => {
            let of_canary = canary::against_drain(context, &state.recovery, claim)?;
            let against_drain = pool::first_blocking(context, claim, state.stopping(Act::Drain).chain(&of_canary))?;
            return pending::pending(context, state, &rotation, against_drain);
        }
        Phase::Draining => draining::draining(context, state, anchor, &rotation)?,
        Phase::Failed if let Some(failed_at) = failed::uncounted_failure_time(context, anchor, claim) => {
            failed::count_failure(context, claim, failed_at)
        }
        Phase::Failed if is_deleting => gone::expire(context, claim),
        Phase::Failed if gate.is_none() => failed::retry(context, claim)?,
        Phase::Failed => failed::end_without_retry(context, claim),
        Phase::Expired => gone::clean_up_expired(context, claim),
    }))
}

/// Returns the rollback of a rotation that has timed out or was aborted, for a NodePool that a failed read keeps from any
/// other step.
pub(in crate::rotation) fn rollback_if_due(context: &PoolContext<'_>, anchor: &Anchor, why: &str) -> Result<Option<Command>, Missing> {
    let Some(claim) = context.claim(&anchor.claim).filter(|claim| !claim.metadata.is_deleting()) else { return Ok(None) };
    let rotation = Rotation::parse(context, claim);
    if !matches!(rotation.phase, Phase::Surging | Phase::RollingOut(_)) {
        return Ok(None);
    }
    let unread = Blocker::new(BlockerKind::Unreadable, why);
    let cause = if rotation.is_aborted {
        rollback::RollbackCause::Operator
    } else if rotation.has_timed_out {
        // No Deployment is blamed behind a gate.
        rollback::RollbackCause::Timeout { gate: Some(&unread) }
    } else {
        return Ok(None);
    };
    rollback::rollback(context, &rotation, cause).map(Some)
}

/// Returns whether a rotation has neither started to drain nor ended with an outcome that must be counted.
fn is_reversible(claim: &NodeClaim) -> bool {
    !claim.metadata.is_deleting() && matches!(State::of(&claim.metadata), State::None | State::Pending | State::Draining)
}

/// Returns whether a rotation needs no replacement node now, because it only waits for its drain or for a hold to end.
pub fn needs_no_node(context: &PoolContext<'_>, anchor: &Anchor, next: &Command) -> bool {
    let has_placeholder = placeholder_of(context.view, &anchor.claim).is_some();
    let writes_placeholder = next.effects.iter().any(|planned| matches!(planned.effect, Effect::Placeholder(_)));
    // The replacement must keep its room for the old node's Pods.
    let is_rolling_out = context.claim(&anchor.claim).and_then(|claim| Record::of(context, claim)).is_some();
    matches!(next.action, Action::AwaitDrain | Action::AwaitSurge) && !has_placeholder && !writes_placeholder && !is_rolling_out
}

/// Counts the rotations whose old nodes are not draining yet.
pub fn surging(context: &PoolContext<'_>) -> usize {
    context.replacing().filter(|claim| !claim.metadata.is_deleting()).count()
}
