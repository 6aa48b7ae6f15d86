//! Decides how many nodes can be replaced at once. A slot is room for one more rotation. [`surge`] has the limits on
//! the number of slots, and [`starts`] has those that depend on the node.

pub(super) mod canary;
pub(crate) mod cluster;
pub(crate) mod limits;
pub(crate) mod pace;
mod pdb;
pub(crate) mod starts;
pub(crate) mod surge;
