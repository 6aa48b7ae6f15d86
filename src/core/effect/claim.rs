//! Defines the writes to a NodeClaim: the state of its rotation, and its deletion.

use super::{
    Patch, Verdict,
    guard::{self, Guard},
};
use crate::api::{
    karpenter::NodeClaim,
    keys,
    meta::{Meta, Stamp},
    state::{State, next_retry_count},
    time::{Time, to_annotation},
};

/// A write to a NodeClaim. `from` lists the rotation states in which the write is allowed.
#[derive(Debug, Clone, PartialEq)]
pub enum ClaimWrite {
    /// Sets the state to `pending`, and records the start of the attempt.
    BeginAttempt {
        from: &'static [State],
        at: Time,
    },
    /// Records the NodeClaim that Karpenter created for the placeholder.
    NoteSurgeClaim {
        induced: String,
    },
    /// Records that the attempt found no capacity.
    NoteShortage,
    /// Records on a replacement NodeClaim the capacity type that it should have had.
    NoteOriginal {
        capacity_type: String,
    },
    /// Records the rollouts of the attempt.
    NoteRollouts {
        record: String,
        /// Whether the attempt must still have no record. The first one's time is in the Pod templates that it has changed.
        is_first: bool,
    },
    ClearRollouts,
    NoteFailedRollouts {
        deployments: String,
    },
    /// Sets an annotation that outlasts the attempt.
    Note {
        key: &'static str,
        value: String,
    },
    SetDraining {
        from: &'static [State],
    },
    /// Sets the state to `failed` at the end of a rollback, and increments the retry count.
    SetFailed {
        at: Time,
    },
    /// Sets the state to `expired`, because something other than noderotation deleted the NodeClaim.
    SetExpired {
        from: &'static [State],
    },
    /// Removes the rotation state.
    Clear,
    /// Sets the state to `failed` without counting a retry, so that other nodes are replaced first during the backoff.
    BackOff {
        from: &'static [State],
        at: Time,
    },
    /// Deletes the old NodeClaim, so that Karpenter drains its node.
    Delete {
        uid: String,
    },
    /// Deletes an unused replacement NodeClaim.
    Reap {
        uid: String,
        /// Whether it had a Node when it was found unused. A Node that has joined since may run Pods.
        had_node: bool,
    },
}

impl ClaimWrite {
    /// Returns descriptions of the write and of its precondition.
    pub(super) fn describe(&self, claim: &str) -> (String, String) {
        let message = match self {
            Self::BeginAttempt { .. } => "set the state to pending, and record the start time",
            Self::NoteSurgeClaim { induced } => &format!("record {induced} as its replacement"),
            Self::NoteShortage => "record the capacity shortage",
            Self::NoteOriginal { capacity_type } => &format!("record that its replacement should be {capacity_type}"),
            Self::ClearRollouts => "remove the record of its rollouts",
            Self::NoteRollouts { .. } => "record the Deployments that move by a rollout",
            Self::NoteFailedRollouts { deployments } => &format!("record that the rollouts of {deployments} failed"),
            Self::Note { key, .. } => &format!("write {key}"),
            Self::SetDraining { .. } => "set the state to draining",
            Self::SetFailed { .. } => "set the state to failed, and count the attempt",
            Self::SetExpired { .. } => "set the state to expired",
            Self::Clear => "remove the rotation state",
            Self::BackOff { .. } => "set the state to failed, so that other nodes are replaced first",
            Self::Delete { .. } => "delete, so that Karpenter drains the node",
            Self::Reap { .. } => "delete this unused replacement",
        };
        let without_node = if self.requires_no_node() { ", and it has no Node" } else { "" };
        (format!("NodeClaim {claim}: {message}"), guard::describe_all(&self.guards()) + without_node)
    }

    /// Whether the NodeClaim must still lack a Node. The guards only see its metadata.
    fn requires_no_node(&self) -> bool {
        matches!(self, Self::Reap { had_node: false, .. })
    }

    /// Returns the preconditions of the write.
    fn guards(&self) -> Vec<Guard<'_>> {
        match self {
            Self::BeginAttempt { from, .. } | Self::BackOff { from, .. } => vec![Guard::In(from), Guard::NotDeleting],
            Self::NoteSurgeClaim { .. } | Self::NoteShortage | Self::Note { .. } | Self::SetFailed { .. } => {
                vec![Guard::In(&[State::Pending])]
            }
            Self::NoteRollouts { is_first: true, .. } => {
                vec![Guard::In(&[State::Pending]), Guard::NotDeleting, Guard::Unchanged(keys::ROLLOUTS, None)]
            }
            Self::NoteRollouts { .. } | Self::ClearRollouts | Self::NoteFailedRollouts { .. } => {
                vec![Guard::In(&[State::Pending]), Guard::NotDeleting]
            }
            Self::SetDraining { from } => vec![Guard::In(from)],
            Self::SetExpired { from } => vec![Guard::In(from), Guard::Deleting],
            Self::Clear => vec![Guard::Reversible],
            Self::Delete { uid } => vec![Guard::In(&[State::Draining]), Guard::Uid(uid)],
            Self::Reap { uid, .. } => vec![Guard::Uid(uid)],
            Self::NoteOriginal { .. } => vec![Guard::In(&[State::None])],
        }
    }

    /// Whether the NodeClaim already shows this write, as after a retried request. The guards then need not hold.
    fn is_done(&self, claim: &Meta, pass: &str) -> bool {
        match self {
            Self::SetDraining { .. } => State::of(claim) == State::Draining,
            Self::SetFailed { .. } | Self::BackOff { .. } => State::of(claim) == State::Failed && claim.is_signed(pass),
            Self::NoteRollouts { record, .. } => claim.annotation(keys::ROLLOUTS) == Some(record),
            Self::ClearRollouts => claim.annotation(keys::ROLLOUTS).is_none_or(str::is_empty),
            Self::NoteFailedRollouts { deployments } => claim.annotation(keys::ROLLOUTS_FAILED) == Some(deployments),
            Self::Note { key, value } => claim.annotation(key) == Some(value),
            Self::SetExpired { .. } => State::of(claim) == State::Expired,
            Self::Delete { uid } | Self::Reap { uid, .. } => claim.uid == *uid && claim.is_deleting(),
            Self::BeginAttempt { .. } | Self::NoteSurgeClaim { .. } | Self::Clear => false,
            Self::NoteShortage => claim.annotation(keys::SHORTAGE).is_some(),
            Self::NoteOriginal { capacity_type } => claim.annotation(keys::ORIGINAL_CAPACITY_TYPE) == Some(capacity_type),
        }
    }

    /// Returns the request that applies this write to the NodeClaim, or why none is sent. `pass` is the current pass's
    /// ID.
    pub(super) fn evaluate(&self, object: &NodeClaim, pass: &str) -> Verdict {
        let claim = &object.metadata;
        if self.is_done(claim, pass) {
            return Verdict::Already;
        }
        if let Some(verdict) = guard::check(&self.guards(), claim) {
            return verdict;
        }
        if let Some(node) = object.node().filter(|_| self.requires_no_node()) {
            return Verdict::NotMine(format!("its Node {node} has joined"));
        }
        let patch = Patch::signed(claim, pass);
        Verdict::from(match self {
            Self::BeginAttempt { at, .. } => return begin(claim, *at, patch),
            Self::NoteSurgeClaim { induced } if claim.annotation(keys::SURGE_CLAIM) == Some(induced) => return Verdict::Already,
            Self::NoteSurgeClaim { induced } => patch.set(keys::SURGE_CLAIM, induced),
            Self::NoteShortage => patch.set(keys::SHORTAGE, "true"),
            Self::NoteOriginal { capacity_type } => Patch::of(claim).set(keys::ORIGINAL_CAPACITY_TYPE, capacity_type),
            Self::ClearRollouts => patch.clear(keys::ROLLOUTS),
            Self::NoteRollouts { record, .. } => patch.set(keys::ROLLOUTS, record),
            Self::NoteFailedRollouts { deployments } => patch.set(keys::ROLLOUTS_FAILED, deployments),
            Self::Note { key, value } => patch.set(*key, value),
            Self::SetDraining { .. } => patch.set(keys::STATE, State::Draining.as_str()),
            Self::SetFailed { at } => end_attempt(claim, failed(patch, *at)).set(keys::RETRY_COUNT, next_retry_count(claim).to_string()),
            Self::BackOff { at, .. } => end_attempt(claim, failed(patch, *at)).set(keys::BACKED_OFF_AT, to_annotation(*at)),
            Self::SetExpired { .. } => end_attempt(claim, patch.set(keys::STATE, State::Expired.as_str())),
            Self::Clear => end_attempt(claim, Patch::of(claim)).clear_all(claim, &[keys::STATE, keys::WRITTEN_BY]),
            Self::Delete { uid } | Self::Reap { uid, .. } => return Verdict::Delete { uid: uid.clone() },
        })
    }
}

/// Sets the state to `pending` and records `at` as the attempt's start, unless it has already begun. An invalid or
/// future start is overwritten, so that the attempt still times out. So is the start of an earlier attempt.
fn begin(claim: &Meta, at: Time, patch: Patch) -> Verdict {
    let state = State::of(claim);
    let is_started = matches!(claim.stamp(keys::STARTED_AT), Stamp::At(started) if started <= at);
    if state == State::Pending && is_started {
        return Verdict::Already;
    }
    let patch = patch.set(keys::STARTED_AT, to_annotation(at));
    Verdict::Patch(if state == State::Pending { patch } else { patch.set(keys::STATE, State::Pending.as_str()) })
}

/// Extends the patch to set the state to `failed`, with `at` as the time of the failure.
fn failed(patch: Patch, at: Time) -> Patch {
    patch.set(keys::STATE, State::Failed.as_str()).set(keys::FAILED_AT, to_annotation(at))
}

/// Extends the patch to remove the annotations that belong to a single attempt.
fn end_attempt(claim: &Meta, patch: Patch) -> Patch {
    patch.clear_all(claim, &[keys::STARTED_AT, keys::AWAITING_JOBS, keys::SURGE_CLAIM, keys::ROLLOUTS])
}
