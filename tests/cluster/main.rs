//! Tests of the program on a real control plane: etcd, the API server, and Karpenter with its KWOK provider. Each pass
//! is a process with the ServiceAccount and the rights of `kustomize/without-cronjob`.
//!
//! `make test` runs one test of each main behaviour. Variants and long trials are marked for `make verify`.
//! Tests start in the order of their names. Those that wait longest are in `agreement` and `basics`, so that no core is
//! idle at the end.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

mod administrator;
mod admission;
mod advice;
mod agreement;
mod argo_cd;
mod audit;
mod aws;
mod basics;
mod blackouts;
mod budgets;
mod chronicle;
mod churn;
mod commands;
mod daemon_sets;
mod delivery;
mod deploy_tools;
mod devices;
mod doomed;
mod drains;
mod expiry;
mod facts;
mod failures;
mod faulty_proxy;
mod forecast;
mod gates;
mod halts;
mod held;
mod hosts;
mod incident;
mod installed;
mod jobs;
mod kill;
mod losses;
mod matrix;
mod metrics;
mod missed_passes;
mod mixed;
mod new_nodes;
mod no_harm;
mod noise;
#[allow(dead_code, reason = "shared with the embedded world's own tests")]
#[path = "../world/operator.rs"]
mod operator;
mod ordinary;
mod overlays;
mod passes;
mod pause;
mod placeholder;
mod placeholder_obstacles;
mod placement;
mod policy;
mod pools;
mod preferences;
mod primaries;
mod protected;
mod recovery;
mod refusals;
mod replace_drifted;
mod restarts;
mod rollouts;
#[allow(dead_code, reason = "shared with the embedded world's own tests")]
#[path = "../world/served.rs"]
mod served;
mod session;
mod shell;
mod stops;
mod storm;
mod stranded;
mod successor;
mod surge;
mod teams;
mod tenants;
mod trouble;
mod twins;
mod unreplaceable;
mod unusual_nodes;
mod upgrade;
mod weights;
mod wire;
mod workloads;
