//! Reads the state of a NodeClaim's rotation from annotations.

use serde::{Deserialize, Serialize};

use crate::api::{keys, meta::Meta};

/// The value of [`keys::STATE`] on a NodeClaim.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    /// No rotation, or an unknown value.
    #[default]
    None,
    /// The rotation waits for its replacement node.
    Pending,
    /// noderotation has deleted the NodeClaim, or is about to, so that Karpenter drains the node.
    Draining,
    /// An attempt failed; it may be tried again after its backoff.
    Failed,
    /// Something other than noderotation deleted the NodeClaim during the rotation.
    Expired,
}

impl State {
    /// Reads the rotation state from a NodeClaim's `state` annotation. An absent or unknown value is `State::None`.
    pub fn of(claim: &Meta) -> Self {
        match claim.annotation(keys::STATE) {
            Some("pending") => Self::Pending,
            Some("draining") => Self::Draining,
            Some("failed") => Self::Failed,
            Some("expired") => Self::Expired,
            _ => Self::None,
        }
    }

    /// Returns the state's name for messages: the annotation's value, or `none`.
    pub fn name(self) -> &'static str {
        if self == Self::None { "none" } else { self.as_str() }
    }

    /// Returns the value of the `state` annotation; empty for `None`.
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

/// Returns how often the NodeClaim's rotation has failed. An invalid annotation counts as 0.
pub fn retry_count(claim: &Meta) -> u32 {
    let text = claim.annotation(keys::RETRY_COUNT).unwrap_or_default();
    text.trim().parse::<u128>().map_or(0, |count| u32::try_from(count).unwrap_or(RETRY_COUNT_MAX).min(RETRY_COUNT_MAX))
}

/// Returns the NodeClaim's retry count after one more failure.
pub fn next_retry_count(claim: &Meta) -> u32 {
    (retry_count(claim) + 1).min(RETRY_COUNT_MAX)
}

/// Returns the NodeClaim name of the NodePool's oldest rotation that is in flight. An empty annotation
/// counts as absent, because some tools can't remove one.
pub fn anchor(pool: &Meta) -> Option<&str> {
    pool.annotation(keys::ACTIVE_ROTATION).filter(|claim| !claim.trim().is_empty())
}

/// The reason why a NodeClaim is to be replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Due {
    /// A user requested the rotation of this node.
    #[serde(rename = "request")]
    Asked,
    /// A user requested a restart of the whole NodePool.
    Restart,
    /// It is older than the age threshold, or is replaced early because many nodes have the same age.
    Age,
    /// A blackout would leave it too few windows before it expires.
    Blackout,
    /// It has the condition `Drifted`. Without `replaceDrifted`, Karpenter replaces it, and no rotation is started.
    Drift,
    /// The workloads that have halted its NodePool fail on it.
    Repair,
}

impl std::fmt::Display for Due {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.serialize(formatter)
    }
}
