//! The state of a claim's rotation, from its annotation.

use serde::{Deserialize, Serialize};

use crate::api::{keys, meta::Meta};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    /// No rotation, or an unknown value.
    None,
    /// It waits for its surge.
    Pending,
    /// We deleted the claim, and it drains.
    Draining,
    /// An attempt failed; it may be tried again after its backoff.
    Failed,
    /// Somebody else deleted it first.
    Expired,
}

impl State {
    pub fn of(claim: &Meta) -> Self {
        match claim.annotation(keys::STATE) {
            Some("pending") => Self::Pending,
            Some("draining") => Self::Draining,
            Some("failed") => Self::Failed,
            Some("expired") => Self::Expired,
            _ => Self::None,
        }
    }

    pub fn name(self) -> &'static str {
        if self == Self::None { "none" } else { self.as_str() }
    }

    /// The annotation's value; empty for `None`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::None => "",
            Self::Pending => "pending",
            Self::Draining => "draining",
            Self::Failed => "failed",
            Self::Expired => "expired",
        }
    }
}

/// A retry count above this changes no backoff (which is capped at 8x) and only risks overflow.
const RETRY_COUNT_MAX: u32 = 1_000_000;

/// How often the NodeClaim's rotation has failed. An unreadable count is 0.
pub fn retry_count(claim: &Meta) -> u32 {
    let text = claim.annotation(keys::RETRY_COUNT).unwrap_or_default();
    text.trim().parse::<u128>().map_or(0, |count| u32::try_from(count).unwrap_or(RETRY_COUNT_MAX).min(RETRY_COUNT_MAX))
}

/// The count after one more failure.
pub fn next_retry_count(claim: &Meta) -> u32 {
    (retry_count(claim) + 1).min(RETRY_COUNT_MAX)
}

/// The NodeClaim of the oldest rotation by placeholder in flight. Tools that can't remove an annotation leave it empty.
pub fn anchor(pool: &Meta) -> Option<&str> {
    pool.annotation(keys::ACTIVE_ROTATION).filter(|claim| !claim.trim().is_empty())
}

/// The reason why a NodeClaim is to be replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Due {
    /// An operator has asked for it.
    #[serde(rename = "request")]
    Asked,
    /// An operator has asked for all nodes of its pool.
    Restart,
    /// It is older than the age threshold, or its turn has come among many of its age.
    Age,
    /// It would lose its chances to a blackout.
    Blackout,
    /// Karpenter calls it drifted. Without `replaceDrifted`, Karpenter replaces it with no start of ours.
    Drift,
}

impl std::fmt::Display for Due {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.serialize(formatter)
    }
}
