//! Describes NodePools through Events, the history and estimates. Nothing here replaces a node.

pub(super) mod assessment;
pub(super) mod data_loss;
pub(super) mod drain_warnings;
pub mod estimate;
pub(super) mod events;
pub(crate) mod failed_rollouts;
pub(crate) mod force;
pub mod history;
pub mod incident;
pub(super) mod missed_windows;
pub(super) mod next_start;
pub(super) mod one_off_window;
pub(super) mod pace;
pub(super) mod pauses;
pub(super) mod preview;
pub mod problems;
mod repairs;
pub(super) mod restart;
pub(super) mod stalled_drift;
mod successor;
pub(super) mod unsolved;
