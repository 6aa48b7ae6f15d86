//! Defines the record on a NodePool of the drains that have released their slot. A NodeClaim may be gone before the next
//! pass, so the record holds everything needed to count the outcome.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::api::{state::Due, time::Time};

/// The maximum number of drains in a record. An object's annotations are limited to 256 KiB.
pub const MOST: usize = 250;

/// The content of the annotation [`crate::api::keys::MARKS`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct SlowDrains {
    /// The drains by NodeClaim.
    pub claims: BTreeMap<String, SlowDrain>,
    /// Invariant: true while a Node of the NodePool has noderotation's taint.
    pub tainted: bool,
}

/// One entry of [`SlowDrains`]. Its `reason` distinguishes it from those that earlier versions kept for other purposes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "reason", rename = "Placeholder")]
pub struct SlowDrain {
    pub uid: String,
    /// Why the node was due.
    pub due: Due,
    /// When its rotation began.
    pub begun: Time,
    /// When its drain began.
    pub deleted: Time,
}
