//! A rotation is through only when its Pods are back. A workload that had a Ready Pod on a drained node is not back
//! while it has fewer Ready Pods than before, and a Pod created since that is neither Ready, terminating nor ended.
//! Once the node is gone, a Pod that is left on it or was not created counts like such a one.
//!
//! ```text
//!  counted ──► the node drains ──► it is gone ──► all are back: the entry goes
//!                                      └─ settleTimeout ─► overdue ─► the entry goes when all are back
//! ```
//!
//! | File | Job |
//! |---|---|
//! | [`baseline`] | Counts the workloads of a node before its drain |
//! | [`verdict`] | Follows each drain, until its workloads are back or overdue |
//! | [`losses`] | Counts the drains in a row that have lost workloads |
//! | [`canary`] | Finds the events that let a canary pass, or halt the NodePool |
//! | [`service`] | The Pods that a workload wants, and those that serve |
//! | [`earlier`] | Looks once more at workloads that are back: their Pods may crash later |
//! | [`new_nodes`] | Looks for the Pods of workloads and DaemonSets that run on a new node |
//! | [`protection`] | Holds the nodes with the Ready Pods of a workload that isn't back |
//! | [`bookkeeping`] | Writes the record, and the Events |

pub mod baseline;
pub mod bookkeeping;
pub mod canary;
pub mod earlier;
pub mod losses;
pub mod new_nodes;
pub mod protection;
pub mod service;
pub mod verdict;
