//! May this node go? Each reason against it is a [`blocker::Blocker`], and [`table`] says what it stops and when it
//! yields. The other files each find one kind.

pub(super) mod availability;
pub mod blocker;
pub(super) mod canary;
pub mod daemon_sets;
pub(super) mod gates;
pub(super) mod last_moment;
pub(super) mod launches;
pub(super) mod marks;
pub(super) mod node;
pub(super) mod pause;
pub(super) mod pods;
pub(super) mod policy;
pub(super) mod pool;
pub(super) mod rejected;
mod remedy;
pub(super) mod replacement;
pub mod services;
pub mod table;
pub(super) mod urgency;
pub(super) mod volumes;
mod waiver;
pub(super) mod workloads;
pub(super) mod yielding;
