//! The records on a NodePool from which passes detect endless and stalled drift.

use serde::{Deserialize, Serialize};

use crate::api::time::Time;

/// The stored record of drift on a NodePool's new nodes. It outlives the nodes that it names.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Watch {
    /// The hash of the template.
    pub template: String,
    /// Nodes created after this time count as new. Earlier ones may be young and drifted only because a new node image
    /// was released.
    pub since: Time,
    /// The latest events in which new nodes drifted, each as its first node's creation time, name and drift time.
    pub drifted: Vec<(Time, String, Time)>,
    /// When the drift was found to be endless; `None` while it isn't.
    pub stopped_at: Option<Time>,
}

/// The stored progress of a NodePool that has drifted nodes and restricts drift to its windows.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct DriftProgress {
    pub drifted: usize,
    /// When the number of drifted nodes last fell, or a pass first saw any. Earlier windows don't count toward a stall.
    pub moved_at: Option<Time>,
}

impl Watch {
    /// Parses the annotation; `None` if it is invalid.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        serde_json::from_str(text).ok()
    }
}

impl DriftProgress {
    /// Parses the annotation; `None` if it is invalid.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        serde_json::from_str(text).ok()
    }
}
