//! Passes over simulated clusters: months in seconds, with all kinds of faults. A seed that fails prints the command
//! that repeats it.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test ends where something is not as it should be")]

mod admission;
mod advice;
mod alerts;
mod at_risk;
mod breakpoint;
mod broken;
mod canary;
mod crashes;
mod cut_off;
mod defects;
mod early_losses;
mod failed_rollouts;
mod failing_pods;
mod faults;
mod faulty_cluster;
mod forecast;
mod halt_retries;
mod halts;
mod hazards;
mod held;
mod held_pairs;
mod history;
mod interleaved;
mod invariants;
mod jobs;
mod judges;
mod ledger;
mod lost_pods;
mod marks;
mod mixed;
mod motion;
mod moves;
mod node_history;
mod noise;
mod operator;
mod outcomes;
mod problems;
mod quiet;
mod refused;
mod rollout_troubles;
mod runbook;
mod scenario;
mod served;
mod slow_replicas;
mod soak;
mod stranded;
mod surge;
mod together;
mod trouble;
mod ways;
mod weights;
