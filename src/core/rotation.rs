//! Decides the next step of each NodePool in a pass, and returns it as data. [`decide`] runs the `stages`. They ask
//! [`blockers`] whether a node can be replaced and `slots` how many can be, and get the writes from
//! [`placeholder`]. No rule depends on [`report`].

pub mod blocker;
pub mod blocker_table;
pub(crate) mod blockers;
pub mod context;
pub(crate) mod deadline;
pub mod decide;
mod destination;
mod drain;
mod endless_drift;
pub mod notice;
pub mod placeholder;
pub(crate) mod postponement;
mod problem_table;
pub mod records;
mod recovery;
pub mod report;
pub mod rollouts;
mod slots;
mod slow_drains;
mod stages;
pub(crate) mod state;
pub mod step;
pub mod surge;
mod taints;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod turn;

pub use recovery::advice::{advise_freeze, without_advice};

#[cfg(test)]
mod tests;
