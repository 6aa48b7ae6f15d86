//! The notes on a NodePool about its rotations by placeholder. A NodeClaim may be gone before the next pass, so its
//! anchor has all that the outcome needs.

use crate::api::{
    keys,
    meta::Meta,
    state::{State, anchor},
    time::{Time, parse_annotation},
};

/// The values are those of the annotations, so one that can't be used spoils no other.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Anchor {
    pub claim: String,
    pub state: Option<String>,
    pub draining_at: Option<String>,
    pub surge_wait: Option<String>,
    pub surge_path: Option<String>,
    pub mode: Option<String>,
}

impl Anchor {
    /// The oldest is first.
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
        };
        vec![first]
    }

    pub fn of(pool: &Meta, claim: &str) -> Option<Self> {
        Self::all(pool).into_iter().find(|anchor| anchor.claim == claim)
    }

    /// The annotations of a pool with these anchors.
    pub fn annotations(anchors: &[Self]) -> impl Iterator<Item = (&'static str, Option<String>)> + use<> {
        let first = anchors.first().cloned().unwrap_or_default();
        [
            (keys::ACTIVE_ROTATION, anchors.first().map(|first| first.claim.clone())),
            (keys::ACTIVE_ROTATION_STATE, first.state),
            (keys::DRAINING_AT, first.draining_at),
            (keys::SURGE_WAIT, first.surge_wait),
            (keys::SURGE_PATH, first.surge_path),
            (keys::ROTATION_MODE, first.mode),
        ]
        .into_iter()
    }

    /// Whether a pass was about to delete the NodeClaim, or has done so.
    pub fn is_draining(&self) -> bool {
        self.state.as_deref() == Some(State::Draining.as_str())
    }

    pub fn is_fallback(&self) -> bool {
        self.mode.as_deref() == Some(keys::MODE_FORCEFUL_FALLBACK)
    }

    pub fn drains_since(&self) -> Option<Time> {
        parse_annotation(self.draining_at.as_deref()?)
    }
}
