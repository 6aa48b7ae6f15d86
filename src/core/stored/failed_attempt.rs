//! Stores why the last attempt failed on a NodeClaim that keeps failing. The NodePool only stores its latest failure.

use serde::{Deserialize, Serialize};

use crate::api::{keys, meta::Meta, safe_text, state::retry_count, time::Time};

/// From this many failed attempts on, the next one is no longer expected to succeed.
pub(crate) const REPEATED: u32 = 2;
/// The maximum number of characters stored of the cause.
const CAUSE_LENGTH: usize = 500;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FailedAttempt {
    /// The number of the attempt, starting at 1.
    pub attempt: u32,
    pub kind: FailureKind,
    #[serde(deserialize_with = "safe_text::read")]
    pub why: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum FailureKind {
    /// Karpenter launched no node for the placeholder.
    NoNode,
    /// The replacement was Ready, and the rollout of a Deployment failed.
    Rollout,
    Other,
}

impl FailedAttempt {
    pub(crate) fn new(attempt: u32, kind: FailureKind, why: &str) -> Self {
        Self { attempt, kind, why: why.chars().take(CAUSE_LENGTH).collect() }
    }

    /// Returns the stored attempt, whatever its number.
    pub(crate) fn read(claim: &Meta) -> Option<Self> {
        let Self { attempt, kind, why } = serde_json::from_str(claim.annotation(keys::FAILED_ATTEMPT)?).ok()?;
        Some(Self::new(attempt, kind, &why))
    }

    /// Returns the stored attempt if no other has failed since.
    pub(crate) fn last(claim: &Meta) -> Option<Self> {
        Self::read(claim).filter(|stored| stored.attempt == retry_count(claim))
    }
}

/// A timeout that did not count as a failure. It is stored in `failed-attempt`, where other readers find no failure.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ExcusedTimeout {
    /// The number that the attempt would have had as a failure.
    pub excused_attempt: u32,
    pub timed_from: Time,
}

impl ExcusedTimeout {
    pub(crate) fn of(claim: &Meta) -> Option<Self> {
        serde_json::from_str(claim.annotation(keys::FAILED_ATTEMPT)?).ok()
    }
}
