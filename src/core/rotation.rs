//! One step for each NodePool and pass, as data. [`decide`] runs the `stages`. They ask [`blockers`] whether a node may
//! go, and `slots` how many may go, and get the writes from one of the [`methods`]. No rule depends on [`report`].

pub mod blockers;
pub mod context;
pub mod decide;
mod drain;
pub mod methods;
pub mod notice;
pub mod records;
mod recovery;
pub mod report;
pub mod rollouts;
mod slots;
mod stages;
mod state;
pub mod step;
pub mod surge;
mod taints;

#[cfg(test)]
pub(crate) mod tests;
