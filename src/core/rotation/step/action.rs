//! The name of the next thing that a pool or a rotation does.

use std::fmt;

use serde::Serialize;

/// Logs, `plan` and `status` show these names in kebab case.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Action {
    #[default]
    Idle,
    Ungoverned,
    Gated,
    /// An object can't be judged.
    #[serde(rename = "hold")]
    Undecided,
    Start,
    ForcefulFallback,
    AwaitKarpenter,
    AwaitSurge,
    Drain,
    AwaitDrain,
    Complete,
    Rollback,
    /// Counts a failure that a dead pass has left.
    Account,
    Retry,
    Release,
    Expire,
    GovernanceLost,
}

impl fmt::Display for Action {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(formatter)
    }
}

impl Action {
    /// Whether a drain begins.
    pub fn deletes(self) -> bool {
        matches!(self, Self::Drain | Self::ForcefulFallback)
    }
}
