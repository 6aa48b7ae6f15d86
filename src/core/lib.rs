//! Decides the next steps of node rotations from the cluster's objects and the current time. The crate is pure: it has
//! no client, clock, logging or randomness.

pub mod api;
pub mod candidates;
pub mod effect;
pub mod headroom;
pub mod pods;
pub mod policy;
pub mod rotation;
pub mod schedule;
pub mod view;
