//! The two promises of `docs/upgrade.md`: the surface of each released version stays, and its stored state is taken up.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test may panic anywhere")]

mod lease;
#[allow(dead_code, reason = "the cases use the rest")]
#[path = "../cases/program.rs"]
mod program;
mod recorded;
#[allow(dead_code, reason = "the cases use the rest")]
#[path = "../cases/server.rs"]
mod server;
mod stored;
mod surface;
mod upgrade;
