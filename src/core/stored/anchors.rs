//! Reads and writes anchors: the annotations on a NodePool that record its rotations. A NodeClaim may be
//! gone before the next pass, so its anchor holds everything needed to count the outcome.
//!
//! The oldest anchor has one annotation per field, and the others are stored in [`keys::FURTHER_ROTATIONS`]. When it is
//! released, the next takes its place, so a NodePool has [`keys::ACTIVE_ROTATION`] while any rotation is in flight.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::api::{
    keys,
    meta::Meta,
    safe_text::one_line,
    state::{State, anchor},
    time::{Time, parse_annotation},
};

/// The maximum number of rotations in a NodePool. An object's annotations are limited to 256 KiB.
pub const MOST: usize = 100;

/// A NodePool's record of one rotation in flight. Values stay unparsed, so an invalid one doesn't affect the others.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Anchor {
    pub claim: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub draining_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub surge_wait: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub surge_path: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mode: Option<String>,
    /// See [`keys::FAILURES_COUNTED_AT`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failures_counted_at: Option<String>,
}

impl Anchor {
    /// Returns the records of all rotations that are in flight in the NodePool, oldest first.
    pub fn all(pool: &Meta) -> Vec<Self> {
        let Some(claim) = anchor(pool) else { return Vec::new() };
        let note = |key| pool.annotation(key).map(str::to_owned);
        let first = Self {
            claim: claim.into(),
            state: note(keys::ACTIVE_ROTATION_STATE),
            draining_at: note(keys::DRAINING_AT),
            surge_wait: note(keys::SURGE_WAIT),
            surge_path: note(keys::SURGE_PATH),
            mode: note(keys::ROTATION_MODE),
            failures_counted_at: note(keys::FAILURES_COUNTED_AT),
        };
        let mut named = BTreeSet::new();
        let all = std::iter::once(first).chain(Self::further(pool).unwrap_or_default());
        all.filter(|anchor| named.insert(anchor.claim.clone())).collect()
    }

    /// Returns the NodePool's rotation records after the oldest one, or `None` if their annotation is invalid.
    pub fn further(pool: &Meta) -> Option<Vec<Self>> {
        let Some(text) = pool.annotation(keys::FURTHER_ROTATIONS) else { return Some(Vec::new()) };
        // Messages quote the names, and anybody who may annotate can write them.
        let is_name = |anchor: &Self| !anchor.claim.trim().is_empty() && one_line(&anchor.claim) == anchor.claim;
        serde_json::from_str(text).ok().filter(|further: &Vec<Self>| further.len() < MOST && further.iter().all(is_name))
    }

    /// Returns the NodePool's record of this NodeClaim's rotation, if that is in flight.
    pub fn of(pool: &Meta, claim: &str) -> Option<Self> {
        Self::all(pool).into_iter().find(|anchor| anchor.claim == claim)
    }

    /// Returns the NodePool annotations that store these anchors. A value of `None` means that the key is removed.
    pub fn annotations(anchors: &[Self]) -> impl Iterator<Item = (&'static str, Option<String>)> + use<> {
        let first = anchors.first().cloned().unwrap_or_default();
        let further = anchors.get(1..).filter(|further| !further.is_empty());
        [
            (keys::ACTIVE_ROTATION, anchors.first().map(|first| first.claim.clone())),
            (keys::ACTIVE_ROTATION_STATE, first.state),
            (keys::DRAINING_AT, first.draining_at),
            (keys::SURGE_WAIT, first.surge_wait),
            (keys::SURGE_PATH, first.surge_path),
            (keys::ROTATION_MODE, first.mode),
            (keys::FAILURES_COUNTED_AT, first.failures_counted_at),
            (keys::FURTHER_ROTATIONS, further.and_then(|further| serde_json::to_string(further).ok())),
        ]
        .into_iter()
    }

    /// Returns whether a pass was about to delete the NodeClaim, or has done so.
    pub fn is_draining(&self) -> bool {
        self.state.as_deref() == Some(State::Draining.as_str())
    }

    /// Whether the rotation is a forceful fallback, which drains the node without launching a replacement first.
    pub fn is_fallback(&self) -> bool {
        self.mode.as_deref() == Some(keys::MODE_FORCEFUL_FALLBACK)
    }

    /// Returns when the drain began, if a valid time is recorded.
    pub fn drains_since(&self) -> Option<Time> {
        parse_annotation(self.draining_at.as_deref()?)
    }
}

/// Returns the names of the NodeClaims whose rotations a user has asked to abort.
pub fn aborted(pool: &Meta) -> impl Iterator<Item = &str> {
    pool.annotation(keys::ABORT).into_iter().flat_map(|names| names.split(','))
}

/// Returns when each recent rotation succeeded, by NodeClaim, to time the cooldowns of a NodePool with several slots.
/// An invalid annotation counts as empty.
pub fn cooldowns(pool: &Meta) -> BTreeMap<String, Time> {
    pool.annotation(keys::COOLDOWNS).and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
}
