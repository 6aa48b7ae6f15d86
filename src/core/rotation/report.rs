//! Describes NodePools through Events, the history and estimates. Nothing here replaces a node.

pub(super) mod assessment;
pub mod estimate;
pub(super) mod events;
pub mod force;
pub mod history;
pub(super) mod losses;
pub(super) mod once;
pub(super) mod override_events;
pub(super) mod pace;
pub(super) mod preview;
mod repairs;
pub(super) mod restart;
pub(super) mod stalled;
mod unreadable;
pub(super) mod windows;
