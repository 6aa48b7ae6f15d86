//! The record on a NodePool of the NodeClaims that Karpenter is to replace, either because they drifted or because
//! noderotation marked them as drifted. A NodeClaim may be gone before the next pass, so the record holds everything
//! needed to count the outcome.

use std::collections::BTreeMap;

use chrono::SubsecRound;
use serde::{Deserialize, Serialize};

use crate::{
    api::{
        karpenter::{DRIFTED, NodeClaim},
        keys,
        meta::Meta,
        safe_text::one_line,
        shared::Shared,
        state::Due,
        time::{StoredTime, Time},
    },
    stored::encoded::Encoded,
};

/// The maximum number of NodeClaims in a record. An object's annotations are limited to 256 KiB.
pub const MOST: usize = 250;
/// The value of [`keys::HASH`] on a marked NodeClaim. Karpenter's hashes are numbers.
pub const HASH: &str = keys::PROGRAM;
/// The reason stored for the drain of a rotation by placeholder that has released its slot.
const PLACEHOLDER: &str = "Placeholder";

/// The content of the annotation [`keys::MARKS`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Marks {
    /// The entries by NodeClaim. A name is added before its NodeClaim is marked, and stays until the mark is gone.
    pub claims: Shared<BTreeMap<String, Encoded<Mark>>>,
    /// Invariant: true while a Node of the NodePool has noderotation's taint.
    pub tainted: bool,
    /// When a mark was last ignored or refused. The next success of a mark removes it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ignored_at: Option<Time>,
}

/// The entry of one NodeClaim in [`Marks`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredMark", into = "StoredMark")]
pub struct Mark {
    pub uid: String,
    /// Why the node is due. With [`Due::Drift`], it really drifted and the NodeClaim isn't marked.
    pub due: Due,
    /// When the entry was created.
    pub at: Time,
    pub deadline: Option<Time>,
    /// Whether a placeholder was requested to launch its replacement. Each mark gets at most one.
    pub is_prelaunched: bool,
    /// When a pass first saw that a launch for it had failed.
    pub launch_failed: Option<Time>,
    pub phase: Phase,
}

/// How far Karpenter is with replacing a NodeClaim. `rotation/methods/karpenter/phase.rs` has the transitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Phase {
    /// The NodeClaim has drifted and waits for Karpenter. It isn't marked, and doesn't count as in flight.
    Drifted,
    /// The NodeClaim is marked, and waits for Karpenter.
    Marked,
    /// Karpenter is launching the replacement node.
    Launching(Attempt),
    Draining {
        attempt: Attempt,
        deleted: Time,
    },
}

/// Karpenter's attempt to disrupt a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Attempt {
    pub begun: Time,
    /// The disruption reason. Old versions of Karpenter report none.
    pub reason: Option<String>,
}

/// The serialized form of a [`Mark`].
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct StoredMark {
    uid: String,
    due: Due,
    at: StoredTime,
    deadline: Option<StoredTime>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    ordered: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    launch_failed: Option<StoredTime>,
    #[serde(skip_serializing_if = "Option::is_none")]
    begun: Option<StoredTime>,
    #[serde(skip_serializing_if = "Option::is_none")]
    deleted: Option<StoredTime>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
}

impl From<StoredMark> for Mark {
    fn from(StoredMark { uid, due, at, deadline, ordered, launch_failed, begun, deleted, reason }: StoredMark) -> Self {
        let [deadline, launch_failed, begun, deleted] = [deadline, launch_failed, begun, deleted].map(|time| Some(time?.0));
        let phase = match (begun, deleted) {
            (Some(begun), Some(deleted)) => Phase::Draining { attempt: Attempt { begun, reason }, deleted },
            (Some(begun), None) => Phase::Launching(Attempt { begun, reason }),
            (None, _) => Phase::waiting(due),
        };
        Self { uid, due, at: at.0, deadline, is_prelaunched: ordered, launch_failed, phase }
    }
}

impl From<Mark> for StoredMark {
    fn from(Mark { uid, due, at, deadline, is_prelaunched, launch_failed, phase }: Mark) -> Self {
        let begun = phase.attempt().map(|attempt| attempt.begun);
        let reason = phase.attempt().and_then(|attempt| attempt.reason.clone());
        let [deadline, launch_failed, begun, deleted] = [deadline, launch_failed, begun, phase.deleted()].map(|time| time.map(StoredTime));
        Self { uid, due, at: StoredTime(at), deadline, ordered: is_prelaunched, launch_failed, begun, deleted, reason }
    }
}

impl Attempt {
    pub fn is_for_drift(&self) -> bool {
        self.reason.as_deref() == Some(DRIFTED)
    }

    /// Whether the disruption reason is drift or unknown.
    pub fn may_be_for_drift(&self) -> bool {
        self.reason.is_none() || self.is_for_drift()
    }
}

impl Phase {
    /// Returns the phase before Karpenter acts: `Drifted` for a node that really drifted, otherwise `Marked`.
    fn waiting(due: Due) -> Self {
        if due == Due::Drift { Self::Drifted } else { Self::Marked }
    }

    /// Returns Karpenter's attempt to disrupt the node, or `None` if it hasn't begun.
    pub fn attempt(&self) -> Option<&Attempt> {
        match self {
            Self::Drifted | Self::Marked => None,
            Self::Launching(attempt) | Self::Draining { attempt, .. } => Some(attempt),
        }
    }

    /// Returns when the NodeClaim was deleted, if it is draining.
    pub fn deleted(&self) -> Option<Time> {
        if let Self::Draining { deleted, .. } = self { Some(*deleted) } else { None }
    }
}

impl Mark {
    /// Creates the entry for a NodeClaim that starts waiting for Karpenter at `now`.
    pub fn new(claim: &NodeClaim, due: Due, now: Time) -> Self {
        Self {
            uid: claim.metadata.uid.clone(),
            due,
            at: now.trunc_subsecs(0),
            deadline: claim.deadline(),
            is_prelaunched: false,
            launch_failed: None,
            phase: Phase::waiting(due),
        }
    }

    /// Creates the entry for a rotation by placeholder whose drain began at `deleted`, and which releases its slot.
    pub fn of_drain(claim: &NodeClaim, due: Due, deleted: Time) -> Self {
        let begun = claim.metadata.stamp(keys::STARTED_AT).time().map_or(deleted, |started| started.min(deleted));
        let attempt = Attempt { begun, reason: Some(PLACEHOLDER.into()) };
        Self { phase: Phase::Draining { attempt, deleted }, ..Self::new(claim, due, begun) }
    }

    /// Whether the entry tracks the drain of a rotation by placeholder, rather than a replacement by Karpenter.
    pub fn is_by_placeholder(&self) -> bool {
        matches!(&self.phase, Phase::Draining { attempt, .. } if attempt.reason.as_deref() == Some(PLACEHOLDER))
    }

    /// Returns the phase that this entry has while Karpenter isn't disrupting the node.
    pub fn waiting(&self) -> Phase {
        Phase::waiting(self.due)
    }

    /// Returns a copy of the entry in `phase`. An unmarked, drifted NodeClaim stays `Drifted` unless Karpenter disrupts
    /// it for drift.
    pub fn entering(&self, phase: Phase) -> Self {
        let is_ours = self.due != Due::Drift || phase.attempt().is_some_and(Attempt::is_for_drift);
        Self { phase: if is_ours { phase } else { Phase::Drifted }, uid: self.uid.clone(), ..*self }
    }

    /// Returns when the current phase began. A failed launch restarts the waiting phase.
    pub fn since(&self) -> Time {
        match &self.phase {
            Phase::Drifted | Phase::Marked => self.launch_failed.unwrap_or(self.at),
            Phase::Launching(attempt) => attempt.begun,
            Phase::Draining { deleted, .. } => *deleted,
        }
    }

    /// Whether the NodeClaim is marked or being replaced, rather than just drifted and waiting.
    pub fn is_in_flight(&self) -> bool {
        self.phase != Phase::Drifted
    }

    /// Whether the NodeClaim is marked, or Karpenter is replacing it. The drain of a rotation by placeholder is neither.
    pub fn is_in_flight_by_karpenter(&self) -> bool {
        self.is_in_flight() && !self.is_by_placeholder()
    }
}

impl Marks {
    /// Parses the NodePool's `marks` annotation. Returns an empty record if it is absent, and `None` if it is invalid.
    pub fn of(pool: &Meta) -> Option<Self> {
        let Some(text) = pool.annotation(keys::MARKS) else { return Some(Self::default()) };
        // Messages quote the names, and anybody who may annotate can write them.
        serde_json::from_str(text).ok().filter(|marks: &Self| marks.claims.keys().all(|name| one_line(name) == *name))
    }

    /// Whether the record lists this NodeClaim as marked or being replaced.
    pub fn has_in_flight(&self, claim: &str) -> bool {
        self.claims.get(claim).is_some_and(|mark| mark.is_in_flight())
    }

    /// Returns the entries of the NodeClaims that noderotation marked, so that Karpenter treats them as drifted.
    pub fn marked(&self) -> impl Iterator<Item = &Mark> {
        self.claims.values().map(|mark| &**mark).filter(|mark| mark.due != Due::Drift && !mark.is_by_placeholder())
    }

    /// Returns the names of the NodeClaims for which a placeholder was requested to launch the replacement early.
    pub fn prelaunched(&self) -> impl Iterator<Item = &String> {
        self.claims.iter().filter(|(_, mark)| mark.is_prelaunched).map(|(name, _)| name)
    }

    /// Counts the NodeClaims that are marked or that Karpenter is replacing. Drains of rotations by placeholder don't
    /// count.
    pub fn in_flight(&self) -> usize {
        self.claims.values().filter(|mark| mark.is_in_flight_by_karpenter()).count()
    }
}
