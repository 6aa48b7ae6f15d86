//! Tracks whether the workloads that a drain has moved recover. A rotation is complete only when they have.
//!
//! A workload that had a Ready Pod on a drained node has not recovered while it has fewer Ready Pods than before, and a
//! newer Pod that is not Ready, terminating or finished. Once the node is gone, a Pod that is still bound to it, or was
//! never created, counts like such a Pod.
//!
//! ```text
//!  counted ──► the node drains ──► it is gone ──► all have recovered: the entry is removed
//!                                      └─ settleTimeout ─► overdue ─► the entry is removed when all have recovered
//! ```
//!
//! | Module | Job |
//! |---|---|
//! | [`baseline`] | Counts the Ready Pods of a node's workloads before its drain |
//! | [`progress`] | Follows each drain until its workloads have recovered or are overdue |
//! | [`losses`] | Counts consecutive drains whose workloads did not recover |
//! | [`canary`] | Finds the events that let a canary pass, or halt the NodePool |
//! | [`workload_status`] | Compares a workload's desired and Ready Pods |
//! | [`recheck`] | Checks recovered workloads once more, because their Pods may crash later |
//! | [`new_nodes`] | Checks that workloads and DaemonSets run on new nodes |
//! | [`unrecovered`] | Finds the workloads that have not recovered, and the nodes with their Ready Pods |
//! | [`bookkeeping`] | Plans the writes of the record, and the Events |

pub mod baseline;
pub mod bookkeeping;
pub mod canary;
pub mod losses;
pub mod new_nodes;
pub mod progress;
pub mod recheck;
pub mod unrecovered;
pub mod workload_status;
