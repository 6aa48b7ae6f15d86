//! Names the next thing that a NodePool or a rotation does.

use std::fmt;

use serde::Serialize;

/// The next action of a NodePool or a rotation. Logs, `plan` and `status` show these names in kebab case.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Action {
    #[default]
    Idle,
    /// No policy selects the NodePool.
    Ungoverned,
    /// A gate blocks all starts.
    Gated,
    /// Nothing can be decided, because an object is unreadable or invalid.
    #[serde(rename = "hold")]
    Undecided,
    Start,
    /// The old NodeClaim is deleted without a replacement node.
    ForcefulFallback,
    /// The rotation waits for its replacement node, or for something else that delays its drain.
    AwaitSurge,
    /// The old NodeClaim is deleted, which starts its drain.
    Drain,
    AwaitDrain,
    Complete,
    Rollback,
    /// A failure is counted that an interrupted pass did not count.
    Account,
    Retry,
    /// The rotation ends without an outcome.
    Release,
    /// The rotation ends because its NodeClaim expired or was deleted by someone else.
    Expire,
    /// The rotation ends because the NodePool no longer has exactly one valid policy.
    GovernanceLost,
}

impl fmt::Display for Action {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(formatter)
    }
}

impl Action {
    /// Returns whether this action deletes the old NodeClaim, and so starts a drain.
    pub fn deletes(self) -> bool {
        matches!(self, Self::Drain | Self::ForcefulFallback)
    }
}
