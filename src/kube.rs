//! The real cluster: [`crate::cluster::Cluster`] on a Kubernetes API server. This module reads and writes. Other
//! modules decide.
//!
//! ```text
//! connect ─► Session ─► lease ─► load, facts, dry_run ─► execute, events, status ─► lease is released
//!                       each request goes through `call`: time limits, retries, the clock, the permission to write
//! ```
//!
//! Objects are read into the partial structs of [`noderotation_core::api::karpenter`], so an unknown field can't break a pass.
//! Writes are merge patches, creates and deletes, so an unknown field can't be lost either.

pub(crate) mod call;
pub(crate) mod clock;
pub mod connect;
mod dry_run;
pub(crate) mod events;
mod execute;
mod facts;
pub(crate) mod fleet;
pub(crate) mod lease;
mod limits;
mod list;
mod load;
mod namespaces;
pub(crate) mod operator;
mod plugin;
pub(crate) mod preflight;
pub(crate) mod prometheus;
mod resource;
pub mod session;
pub mod stop;
mod volume;
mod workloads;

pub use list::PAGE;

// It needs private parts of this module.
#[cfg(test)]
#[path = "../tests/fuzz/cases.rs"]
mod fuzz;

#[cfg(test)]
mod tests;
