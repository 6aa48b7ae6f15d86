//! Finds the reasons why a node can't be replaced now. Each module finds one kind of [`super::blocker::Blocker`], and
//! [`super::blocker_table`] defines what that stops and when it is overridden.

pub(super) mod availability;
pub(super) mod canary;
pub(super) mod checks;
pub(crate) mod colocation;
pub(crate) mod daemon_sets;
pub(super) mod gates;
pub(super) mod held_event;
mod holds;
pub(super) mod jobs;
pub(super) mod last_moment;
pub(super) mod last_resort;
pub(super) mod launches;
pub(super) mod outages;
pub(super) mod override_events;
pub(super) mod overrides;
pub(super) mod pause;
pub(super) mod pinned_pods;
pub(super) mod pods;
pub(super) mod pool;
pub(super) mod primaries;
pub(crate) mod ready_replicas;
pub(super) mod rejected;
pub(super) mod remedy;
pub(super) mod replacement;
pub(super) mod rollout_stop;
pub(super) mod skewed_pods;
pub(super) mod unrecovered_workloads;
pub(super) mod volumes;
mod waiver;

pub(crate) use holds::{Hold, Holds};
