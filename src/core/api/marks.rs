//! The record on a NodePool of the NodeClaims that Karpenter is to replace. A NodeClaim may be gone before the next
//! pass, so the record has all that its outcome needs.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::api::{keys, line::one_line, meta::Meta, state::Due, time::Time};

/// The most NodeClaims in a record. All annotations of an object may have 256 KiB.
pub const MOST: usize = 500;
/// So many marks may wait while Karpenter launches one node after the other. More get placeholders.
pub const QUEUE: usize = 3;
/// The value of [`keys::HASH`] on a marked NodeClaim. Karpenter's hashes are numbers.
pub const HASH: &str = keys::PROGRAM;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Marks {
    /// Invariant: a name stands here before its NodeClaim is marked, and until the mark is gone.
    pub claims: BTreeMap<String, Mark>,
    /// Invariant: true while a Node of the pool has our taint.
    pub tainted: bool,
    /// When a mark was last ignored or refused. The next success of a mark removes it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ignored_at: Option<Time>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    pub uid: String,
    /// With [`Due::Drift`] the NodeClaim has no mark: Karpenter has a reason of its own.
    pub due: Due,
    pub at: Time,
    pub deadline: Option<Time>,
    /// Whether a placeholder was to launch a node for it. Each mark gets one at most.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ordered: bool,
    /// When Karpenter began its attempt.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub begun: Option<Time>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deleted: Option<Time>,
    /// Karpenter's reason for the attempt.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

impl Mark {
    pub fn is_in_flight(&self) -> bool {
        self.due != Due::Drift || self.begun.is_some()
    }
}

impl Marks {
    /// `None` if the record can't be read.
    pub fn of(pool: &Meta) -> Option<Self> {
        let Some(text) = pool.annotation(keys::MARKS) else { return Some(Self::default()) };
        // Messages quote the names, and anybody who may annotate can write them.
        serde_json::from_str(text).ok().filter(|marks: &Self| marks.claims.keys().all(|name| one_line(name) == *name))
    }

    /// `None` if there is nothing to record.
    pub fn to_annotation(&self) -> Option<String> {
        serde_json::to_string(self).ok().filter(|_| *self != Self::default())
    }

    pub fn in_flight(&self) -> usize {
        self.claims.values().filter(|mark| mark.is_in_flight()).count()
    }
}
