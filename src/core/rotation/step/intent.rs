//! Names what a command does to its node, so that no rule has to search the command's writes for that.

use super::Command;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum Intent {
    /// It only waits for something, or ends a rotation.
    #[default]
    Nothing,
    /// It cordons the node until its Jobs have finished.
    AwaitJobs,
    /// It only cordons the node, in the hope that this ends a hold.
    Cordon,
    /// It starts a rotation with a placeholder.
    Launch,
    /// It starts rollouts.
    RollOut,
    /// It deletes the NodeClaim. A forceful fallback has no replacement Node.
    Drain { claim: String, replacement: Option<String> },
}

impl Intent {
    pub(crate) fn starts_drain(&self) -> bool {
        matches!(self, Self::Drain { .. })
    }
}

/// A command with its intent.
pub(crate) struct Next {
    pub command: Command,
    pub intent: Intent,
}

impl From<Command> for Next {
    fn from(command: Command) -> Self {
        Self { command, intent: Intent::Nothing }
    }
}
