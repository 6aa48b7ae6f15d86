//! Stores the cause of a NodePool's last failed attempt, because its Event expires after an hour. No rotation depends
//! on it.

use chrono::SubsecRound;
use serde::{Deserialize, Serialize};

use crate::api::{keys, meta::Meta, safe_text, time::Time};

/// The maximum number of characters stored of the cause. The scheduler's messages can be very long.
const MAX_MESSAGE_CHARS: usize = 500;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastFailure {
    pub at: Time,
    #[serde(deserialize_with = "safe_text::read")]
    pub claim: String,
    #[serde(deserialize_with = "safe_text::read")]
    pub why: String,
}

impl LastFailure {
    pub fn new(at: Time, claim: &str, why: &str) -> Self {
        Self { at: at.trunc_subsecs(0), claim: claim.into(), why: why.chars().take(MAX_MESSAGE_CHARS).collect() }
    }

    /// Parses the NodePool's `last-failure` annotation. Returns `None` if it is absent or invalid.
    pub fn of(pool: &Meta) -> Option<Self> {
        let Self { at, claim, why } = serde_json::from_str(pool.annotation(keys::LAST_FAILURE)?).ok()?;
        Some(Self::new(at, &claim, &why))
    }
}

/// Returns when the NodePool last counted a failed attempt, including those for lack of capacity.
pub fn last_counted_at(pool: &Meta) -> Option<Time> {
    [keys::LAST_FAILURE_AT, keys::LAST_SHORTAGE_AT].into_iter().filter_map(|key| pool.stamp(key).time()).max()
}
