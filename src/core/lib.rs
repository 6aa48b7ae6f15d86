//! The rules of a rotation. They compute the next steps from the cluster's state and the current time, and use no API
//! client, clock, logging or randomness.

#![cfg_attr(not(test), warn(unreachable_pub))]

pub mod api;
pub mod candidates;
pub mod effect;
pub mod headroom;
pub mod pods;
pub mod policy;
pub mod rotation;
pub mod schedule;
pub mod stored;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod view;
