//! Make-before-break rotation of Karpenter nodes inside maintenance windows, as a one-shot pass.
//!
//! ```text
//! flags, kubeconfig ─► connect ─► Lease ─► load ─► decide ─► write ─► status ─► metrics ─► exit code
//!                                         (View)   (Steps)  (Outcomes)
//! ```
//!
//! The rules are in [`noderotation_core`], which has no client, clock, logging or randomness.
//! [`pass`] runs them against any [`cluster::Cluster`]. [`kube`] connects
//! to a real cluster, and [`world`] simulates one in memory.

#![cfg_attr(not(test), warn(unreachable_pub))]
#![cfg_attr(not(feature = "cluster"), allow(dead_code, reason = "commands that need a cluster use the rest"))]

// The fuzzer shares files with the tests of `tests/world`.
#[cfg(test)]
extern crate self as noderotation;

#[cfg(feature = "cluster")]
mod address;
pub mod cli;
pub mod clock;
pub mod cluster;
mod compact;
#[cfg(test)]
mod fixture;
#[cfg(feature = "cluster")]
pub mod kube;
pub mod pass;
pub mod report;
#[cfg(feature = "cluster")]
mod tls;
pub mod world;

/// The CustomResourceDefinition of RotationPolicy, as YAML. A test generates the schema of its spec from
/// [`noderotation_core::policy::read`].
pub const CRD: &str = include_str!("../crds/noderotation.io_rotationpolicies.yaml");
