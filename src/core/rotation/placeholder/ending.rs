//! Ends rotations, and lists all ways in which one can end.
//!
//! *Cleanup* deletes the placeholder, and removes the rotation's cordons and `do-not-disrupt` annotations from the
//! Nodes. The anchor is always removed last, by the write that counts the outcome ([`End::counts`]). A NodeClaim in
//! *backoff* is not retried until `retryBackoff` has passed or the next window opens. The backoff doubles with each
//! further failure, up to eight times its length, except in the node's last window.
//!
//! | Cause | Code | Undone | Counted | Retry |
//! |---|---|---|---|---|
//! | The NodeClaim is gone after its drain | `gone::complete` | Cleanup | Success | |
//! | It is gone, or being deleted, before its drain | `gone::complete`, `gone::expire` | Cleanup | Expired, unless it only waited for its Jobs | |
//! | `readyTimeout` has passed, new nodes don't take the placeholder, or a user aborts | `rollback::rollback` | Cleanup, rollouts, unused new NodeClaims | Failure | After backoff and `failurePause` |
//! | A second attempt in a row times out only because passes were missed | `timeout::time_out` | The same | Failure | After backoff and `failurePause` |
//! | With several slots, `readyTimeout` has passed in a capacity shortage | `rollback::rollback` | The same | Failure | After backoff |
//! | A pass died before it counted a failure | `failed::count_failure` | Cleanup | Failure | As for that failure |
//! | A pass died and left an anchor on a `failed` NodeClaim that can't be retried now | `failed::end_without_retry` | Cleanup | Nothing | When it is possible |
//! | The rotation can't continue, but no attempt has failed | [`Cancellation`] | Cleanup, and what the variant says | Nothing | See [`Cancellation::backs_off`] |
//! | The API server rejects the state `pending` or `failed` | [`release_anchor_as_canceled`] | The sweep of the next pass does the rest | Nothing | After backoff if it was `pending`, otherwise at once |
//! | The NodePool has no policy, an invalid one, or a tie | `ungoverned::end_without_policy` | Cleanup, rollouts. A drain continues | Nothing | When one valid policy applies |
//! | A long drain releases its slot | `draining::watch_drain` | Cleanup. The drain continues | Success, by the record of slow drains, once it is gone | |
//! | The anchor is lost before the drain | `stages::sweep` | Cleanup, rollouts | Nothing | After backoff |
//! | The anchor names a NodeClaim of another NodePool | `gone::release_foreign_anchor` | Nothing | Nothing | |
//!
//! A forceful fallback is also counted as a fallback when it starts.

use super::evictions::{self, Surge};
use chrono::TimeDelta;

use crate::{
    api::{events::Reason, karpenter::NodeClaim, state::State},
    effect::{ClaimWrite, Effect, End, NodeWrite, Owner, PoolWrite},
    rotation::{
        blocker::Blocker,
        context::PoolContext,
        notice::Notice,
        rollouts::OptedIn,
        step::{Action, Command, OnLanded, Planned},
        surge::{self, pod::placeholders_of},
    },
    stored::rollouts::Record,
};

/// A reason to end a rotation before its drain without counting an outcome.
#[derive(Clone, Copy)]
pub(super) enum Cancellation<'a> {
    /// A user aborted the rotation before its first attempt.
    Aborted,
    /// This gate is closed, and the first attempt has not started or only waits for Jobs.
    GateClosed(&'a Blocker),
    /// Karpenter has started to disrupt the node, or to drain one that only waits for Jobs.
    DisruptedByKarpenter,
    /// The attempt has timed out with a Ready replacement, and only a wait for other Pods blocks the drain. The new
    /// node is kept.
    WaitingForWorkload(&'a Blocker),
    /// The attempt has timed out for this reason, which says nothing against the new node. That is kept. The caller
    /// reverts unfinished rollouts.
    TimedOutWithoutFault(&'a str),
    /// At the timeout of the rollouts, only a deploy by a workload's owner blocks the drain. The caller reverts the
    /// rollouts.
    OwnerDeploying,
    /// This NodeClaim, the replacement, has drifted. The caller reverts the rollouts, and deletes it if it is empty.
    ReplacementDrifted(&'a str),
    /// The destination has changed in this way. The caller reverts the rollouts, and deletes the new node if it is empty.
    Redirected(&'a str),
    /// A deletion that was interrupted must not be resumed, for this reason.
    UnsafeDeletion(&'a str),
    /// The node was cordoned in the hope that this hold would end, and it has not.
    StillHeld(&'a Blocker),
    /// The wait for the node's Jobs has ended for this reason.
    JobsStillRunning(&'a str),
    /// The node only waits for its Jobs, and a node at its last chance needs its place.
    Displaced,
    /// A rollout was abandoned, and its Pods can't be evicted either. The caller deletes unused new NodeClaims.
    HeldWithoutRollout(&'a Blocker),
    /// The API server rejected a write that the rotation requires. Rollouts that have started are reverted.
    WriteRejected,
}

impl Cancellation<'_> {
    /// Returns whether the NodeClaim enters backoff, so that other nodes are replaced first. Otherwise it can be
    /// retried as soon as nothing blocks it.
    fn backs_off(self) -> bool {
        match self {
            Self::StillHeld(_) | Self::JobsStillRunning(_) | Self::HeldWithoutRollout(_) | Self::WriteRejected => true,
            Self::Aborted | Self::GateClosed(_) | Self::DisruptedByKarpenter | Self::Displaced => false,
            Self::TimedOutWithoutFault(_) | Self::Redirected(_) => false,
            Self::WaitingForWorkload(_) | Self::OwnerDeploying | Self::ReplacementDrifted(_) | Self::UnsafeDeletion(_) => false,
        }
    }

    /// Returns the cause as a phrase for the Event and the log.
    fn reason(self) -> String {
        match self {
            Self::Aborted => "aborted by a user".into(),
            Self::GateClosed(gate) => gate.detail.clone(),
            Self::DisruptedByKarpenter => "Karpenter is already replacing its node".into(),
            Self::WaitingForWorkload(hold) => format!("its replacement node is Ready, but {}", hold.detail),
            Self::OwnerDeploying => "its replacement node is Ready, but a Deployment on the old node is in the middle of a deploy".into(),
            Self::ReplacementDrifted(name) => format!("its replacement, NodeClaim {name}, has drifted"),
            Self::Redirected(why) | Self::UnsafeDeletion(why) | Self::TimedOutWithoutFault(why) => why.into(),
            Self::StillHeld(hold) => format!("its node is still held: {}", hold.detail),
            Self::JobsStillRunning(why) => format!("it was cordoned until its Jobs had finished, but {why}"),
            Self::Displaced => "it was cordoned until its Jobs had finished, but more urgent nodes wait for theirs".into(),
            Self::HeldWithoutRollout(hold) => format!("a rollout is not possible, and the node is held: {}", hold.detail),
            Self::WriteRejected => "the API server rejected one of its writes".into(),
        }
    }
}

/// Returns the command that cancels a rotation.
pub(super) fn cancel(context: &PoolContext<'_>, claim: &NodeClaim, cause: Cancellation<'_>) -> Command {
    let action = if matches!(cause, Cancellation::Aborted) { Action::Rollback } else { Action::Release };
    let detail = format!("canceling the rotation of NodeClaim {}: {}", claim.metadata.name, cause.reason());
    Command { effects: cancellation_writes(context, claim, cause), ..Command::new(action, detail) }
}

/// Returns the writes that cancel a rotation: they delete its placeholder, restore its Nodes, reset its NodeClaim or
/// make it back off, and remove the rotation from the NodePool's annotations.
pub(super) fn cancellation_writes(context: &PoolContext<'_>, claim: &NodeClaim, cause: Cancellation<'_>) -> Vec<Planned> {
    let name = &claim.metadata.name;
    let from = &[State::None, State::Pending, State::Draining, State::Failed];
    let new_state = if cause.backs_off() { ClaimWrite::BackOff { from, at: context.now } } else { ClaimWrite::Clear };
    let mut undo = if matches!(cause, Cancellation::WriteRejected) { revert_started_rollouts(context, claim) } else { Vec::new() };
    undo.extend(cleanup_writes(context, name));
    undo.extend(claim.node().filter(|node| !context.nodes_for(name).contains(node)).map(|node| restore_node(context, node, name)));
    undo.push(context.dispensable(Effect::Claim(name.clone(), new_state)).gone_is_fine());
    undo.extend(release_anchor_as_canceled(context, claim, cause));
    undo
}

/// Returns the writes that revert the unfinished rollouts of this attempt. It only knows the Pods and Deployments that
/// the pass has already read, as it does while it waits for rollouts.
fn revert_started_rollouts(context: &PoolContext<'_>, claim: &NodeClaim) -> Vec<Planned> {
    let Some(record) = Record::of(context, claim).filter(|_| context.config.rollouts) else { return Vec::new() };
    let has_started =
        |opted: &&OptedIn<'_>| matches!(opted.deployment(context), Ok(Some(found)) if found.spec.template.was_moved_at(record.since));
    let unfinished = record.staying(context, claim).unwrap_or_default();
    unfinished.iter().filter(has_started).map(|opted| record.revert(context, opted)).collect()
}

/// Returns the write that deletes the old NodeClaim, so that Karpenter drains its node. If it is rejected, the rotation
/// is canceled.
pub(super) fn delete_claim(context: &PoolContext<'_>, claim: &NodeClaim, surge: Surge) -> Planned {
    let meta = &claim.metadata;
    let message = format!("The API server rejected the deletion of NodeClaim {}", meta.name);
    let notice = context.notice(Reason::DeleteRefused, message).on(meta.name.clone());
    let delete = Effect::Claim(meta.name.clone(), ClaimWrite::Delete { uid: meta.uid.clone() });
    let delete = Planned::new(delete).gone_is_fine().on_landed(evictions::report(context, claim, surge));
    delete.refused(notice, cancellation_writes(context, claim, Cancellation::WriteRejected))
}

/// Returns the Event for a rejected write of this rotation. The API server's error is appended later.
pub(super) fn rejection_event(context: &PoolContext<'_>, claim: &NodeClaim) -> Notice {
    let name = &claim.metadata.name;
    let message = format!("The API server rejected a write that the rotation of NodeClaim {name} requires");
    context.notice(Reason::SurgeRefused, message).on(name.clone())
}

/// Returns the write that removes this rotation's cordon and protection from a Node.
pub(super) fn restore_node(context: &PoolContext<'_>, node: &str, claim: &str) -> Planned {
    context.dispensable(Effect::Node(node.into(), NodeWrite::Restore { owner: Owner::Claim(claim.into()) })).gone_is_fine()
}

/// Returns the writes that delete the rotation's placeholders, and restore the Nodes that are annotated for it.
pub(super) fn cleanup_writes(context: &PoolContext<'_>, claim: &str) -> Vec<Planned> {
    let placeholders = placeholders_of(context.view, claim).map(|name| surge::delete(context, name, claim));
    placeholders.chain(context.nodes_for(claim).into_iter().map(|node| restore_node(context, node, claim))).collect()
}

/// Returns the write that removes the anchor (the rotation's annotations on the NodePool) and counts the outcome `end`.
/// After the last anchor, a second write removes the pass's `written-by` annotation.
pub(super) fn release_anchor(context: &PoolContext<'_>, claim: &str, end: End, report: impl Into<OnLanded>) -> Vec<Planned> {
    let cooldown = if context.max_surge() > 1 { context.settings().cooldown_after } else { TimeDelta::zero() };
    let release =
        Planned::on_pool(context.pool, PoolWrite::Release { claim: claim.into(), end, at: context.now, cooldown }).on_landed(report);
    let is_last = context.anchors.iter().all(|anchor| anchor.claim == claim);
    std::iter::once(release).chain(is_last.then(|| Planned::on_pool(context.pool, PoolWrite::ForgetWriter).gone_is_fine())).collect()
}

/// Returns the writes that remove the rotation from the NodePool's annotations and count its outcome, with a log line
/// instead of an Event.
pub(super) fn release_anchor_and_log(context: &PoolContext<'_>, claim: &NodeClaim, end: End) -> Vec<Planned> {
    let (name, how) = (&claim.metadata.name, if end == End::NoRetry { " without an outcome" } else { "" });
    release_anchor(
        context,
        name,
        end,
        OnLanded::Log(format!("removed the rotation of NodeClaim {name} from the NodePool's annotations{how}")),
    )
}

/// Returns the writes that delete a rotation's placeholders and restore its Nodes, then remove it from the NodePool's
/// annotations and count its outcome.
pub(super) fn clean_up_and_release_anchor(context: &PoolContext<'_>, claim: &NodeClaim, end: End) -> Vec<Planned> {
    cleanup_writes(context, &claim.metadata.name).into_iter().chain(release_anchor_and_log(context, claim, end)).collect()
}

/// Plans a write that the rotation requires. If it is rejected, the rotation is canceled and the NodeClaim backs off,
/// because the API server may keep rejecting it.
pub(super) fn required_write(context: &PoolContext<'_>, claim: &NodeClaim, effect: Effect) -> Planned {
    Planned::new(effect).refused(rejection_event(context, claim), cancellation_writes(context, claim, Cancellation::WriteRejected))
}

/// Returns the writes that remove the rotation from the NodePool's annotations without counting an outcome, with an
/// Event that it was canceled.
pub(super) fn release_anchor_as_canceled(context: &PoolContext<'_>, claim: &NodeClaim, cause: Cancellation<'_>) -> Vec<Planned> {
    let name = &claim.metadata.name;
    let message = format!("The rotation of NodeClaim {name} was canceled: {}.", cause.reason());
    let notice = context.notice(Reason::RotationReleased, message);
    release_anchor(context, name, End::WithoutOutcome, notice)
}
