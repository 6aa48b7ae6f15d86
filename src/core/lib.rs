//! The rules of a rotation, from values and `now` to steps: no client, no clock, no logging, no randomness.

pub mod api;
pub mod candidates;
pub mod effect;
pub mod headroom;
pub mod pods;
pub mod policy;
pub mod rotation;
pub mod schedule;
pub mod view;
