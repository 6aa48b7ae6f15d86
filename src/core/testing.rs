//! Small clusters and writes for the tests of both crates.

#![allow(clippy::unwrap_used, clippy::panic, reason = "only tests use this")]

pub mod fleet;
pub mod writes;
