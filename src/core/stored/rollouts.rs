//! The records on a NodeClaim of the Deployments that move by a rollout.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::api::{karpenter::NodeClaim, keys, safe_text::one_line, state::State, time::Time};

/// The rollouts of an attempt, as stored on its NodeClaim before the first one starts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// When the replacement was Ready.
    pub since: Time,
    /// The name of the replacement node.
    pub node: String,
    /// The Deployments, as `namespace/name`.
    pub deployments: BTreeSet<String>,
    /// The number of passes that have tried to start these rollouts.
    #[serde(default)]
    pub tries: u8,
}

/// The reason why a rollout that had begun was abandoned.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Abandonment {
    Reverted,
    QuotaFull,
    OptedOut,
}

/// The rollouts that an attempt has abandoned, as stored on its NodeClaim.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Abandoned {
    pub at: Time,
    /// The reason for each Deployment, by `namespace/name`.
    pub deployments: BTreeMap<String, Abandonment>,
}

impl Record {
    /// Reads the record from a `pending` NodeClaim; `None` if it has no valid one that began by `latest`.
    pub fn read(claim: &NodeClaim, latest: Time) -> Option<Self> {
        let text = claim.metadata.annotation(keys::ROLLOUTS).filter(|_| State::of(&claim.metadata) == State::Pending)?;
        // Anyone who may annotate the NodeClaim can write it, so it is validated.
        serde_json::from_str(text).ok().filter(|record: &Self| record.since <= latest && one_line(&record.node) == record.node)
    }
}

impl Abandoned {
    /// Reads the record from a NodeClaim; `None` if it has none, an invalid one, or one dated after `latest`.
    pub fn read(claim: &NodeClaim, latest: Time) -> Option<Self> {
        let stored: Self = serde_json::from_str(claim.metadata.annotation(keys::ROLLOUTS_ABANDONED)?).ok()?;
        (stored.at <= latest).then_some(stored)
    }
}
