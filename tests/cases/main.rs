//! Problems that users of similar tools have reported, or that the surroundings of noderotation can cause. README.md
//! lists them by source. Most tests run the program as a process with real sockets.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

mod abort;
mod answers;
mod bodies;
mod cli;
mod clocks;
mod clusters;
mod dashboard;
mod drift;
mod dumps;
mod files;
mod generated;
mod hangs;
mod idle;
mod incident;
mod init_dir;
mod laptop;
mod large;
mod linger;
mod losses;
mod manual;
mod manual_pass;
#[cfg(target_os = "linux")]
mod narrow_terminal;
mod neighbours;
mod open;
mod overlays;
mod policy_status;
mod printed_commands;
mod program;
mod prompts;
mod pushgateway;
mod reading;
mod replaced_nodes;
mod repositories;
mod rollouts;
mod screens;
mod secrets;
mod server;
mod setup;
mod slots;
mod successor;
mod surroundings;
mod tenants;
mod unread;
mod unreplaceable;
mod webhook;
mod weekends;
mod weights;
