//! The record on a NodeClaim of the capacity that its last attempt lacked.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::api::{karpenter::NodeClaim, keys, time::Time};

/// The allowed values of each node label that a placeholder requires.
pub(crate) type ShortageLabels = BTreeMap<String, Vec<String>>;

/// The time and node labels of a capacity shortage in which an attempt failed, as stored in [`keys::SHORTAGE_OF`].
#[derive(Serialize, Deserialize)]
pub(crate) struct ShortageRecord {
    pub at: Time,
    pub labels: ShortageLabels,
}

impl ShortageRecord {
    /// Reads the record from the NodeClaim's annotation; `None` if it is absent or invalid.
    pub(crate) fn read(claim: &NodeClaim) -> Option<Self> {
        serde_json::from_str(claim.metadata.annotation(keys::SHORTAGE_OF)?).ok()
    }
}
