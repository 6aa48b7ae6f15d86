//! Defines what the user and the cluster contribute to the generated policies.

use std::collections::{BTreeMap, BTreeSet};

use chrono::TimeDelta;
use noderotation_core::policy::Policy;
use serde_json::Value;

/// The input that all candidates of the search share.
#[derive(Clone)]
pub(super) struct PolicyInput {
    pub windows: Vec<Value>,
    pub max_age: Option<TimeDelta>,
    /// The existing policies, by name.
    pub existing: BTreeMap<String, Policy>,
    /// How long the nodes of each NodePool took to become Ready, where that is known.
    pub launch_times: BTreeMap<String, TimeDelta>,
    /// The NodePools that can't launch nodes, and that the forecasts assume to be repaired.
    pub repaired: BTreeSet<String>,
}
