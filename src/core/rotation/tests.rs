//! The state machine, row by row: each test builds the smallest cluster that shows one rule, and compares the whole
//! step: with a snapshot, or with the step of a similar cluster that has one.

use chrono::TimeDelta;
use insta::assert_snapshot;
use serde_json::{Value, json};

use self::check::*;
use crate::testing::fleet::*;
use crate::{api::keys, effect::Kind, rotation::step::Action};

mod check;

mod advice;
mod availability;
mod blockers;
mod broken;
mod broken_nodes;
mod canary;
mod capacity;
mod cases;
mod census;
mod counts;
mod draining;
mod drift;
mod drifted_replacement;
mod dry_run;
mod expired;
mod failed;
mod fallback;
mod gates;
mod governance;
mod guards;
mod held;
mod history;
mod incident;
mod jobs;
mod judge;
mod last_moment;
mod launches;
mod losses;
mod marks;
mod max_age;
mod missed_passes;
mod new_nodes;
mod operator_controls;
mod outages;
mod pause;
mod pending;
mod phases;
mod pod_slots;
mod postponed;
mod preferences;
mod recovery;
mod repairs;
mod rollback;
mod rollouts;
mod shortage;
mod sizes;
mod start;
mod stranding;
mod sweep;
mod taints;
mod turns;
mod unknown_resources;
mod unread;
mod waivers;
mod watch;
mod workloads;
