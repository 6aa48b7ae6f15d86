//! Events, the history and estimates. They describe a pool, and replace no node.

pub(super) mod assessment;
pub mod estimate;
pub(super) mod events;
pub mod force;
pub mod history;
pub(super) mod losses;
pub(super) mod once;
pub(super) mod pace;
pub(super) mod preview;
mod repairs;
pub(super) mod restart;
pub(super) mod stalled;
mod unreadable;
pub(super) mod windows;
pub(super) mod yields;
