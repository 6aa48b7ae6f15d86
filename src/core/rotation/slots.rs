//! Decides how many nodes can be replaced at once. A slot is room for one more rotation. [`count`] has the limits on
//! the number of slots, and [`starts`] has those that depend on the node.

pub(super) mod canary;
pub mod cluster;
pub mod count;
pub mod limits;
pub mod nodepool_budget;
pub mod pace;
mod pdb;
pub mod starts;
pub mod surge;
