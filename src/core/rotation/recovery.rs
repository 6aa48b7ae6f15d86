//! Tracks whether the workloads that a rotation has moved recover.
//!
//! A workload is broken if it lacks Ready Pods because a Pod that replaces a moved one is missing or unready after
//! `settleTimeout`, or has lost its readiness. It has recovered when those Pods have been Ready for `settleTimeout`.
//!
//! ```text
//!  counted ──► Ready on other nodes ── settleTimeout ──► recovered: it leaves the record
//!     │             │       ▲
//!     └──► broken ◄─┘───────┘ It counts as broken until it has recovered.
//! ```
//!
//! | Module | Job |
//! |---|---|
//! | [`baseline`] | Counts the Ready Pods of a node's workloads before they move |
//! | [`progress`] | Follows each rotation until its workloads are Ready or broken, which frees its slot |
//! | [`watch`] | Follows them from then on, until they have recovered |
//! | [`canary`] | Finds the events that let a canary pass, or halt the NodePool |
//! | [`workload_status`] | Compares a workload's desired and Ready Pods, and finds one that has failed |
//! | [`new_nodes`] | Checks that workloads and DaemonSets run on new nodes |
//! | [`unrecovered`] | Finds the workloads that lack Pods, and the nodes with their Ready Pods |
//! | [`bookkeeping`] | Plans the writes of the record, and the Events |

pub mod baseline;
pub mod bookkeeping;
pub mod canary;
pub mod new_nodes;
pub mod progress;
pub mod unrecovered;
pub mod watch;
pub mod workload_status;
