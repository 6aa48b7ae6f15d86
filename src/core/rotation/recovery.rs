//! Tracks whether the workloads that a rotation has moved recover.
//!
//! | Module | Job |
//! |---|---|
//! | [`baseline`] | Counts the Ready Pods of a node's workloads before they move |
//! | [`verdict`] | Decides whether a moved workload is late, is broken or has recovered |
//! | [`progress`] | Applies the verdicts to the NodePool's record and slots |
//! | [`canary`] | Finds the events that let a canary pass, or halt the NodePool |
//! | [`failing_nodes`], [`expiring_nodes`] | Decide which nodes are replaced during a halt |
//! | [`repair`] | Decides whether a broken workload still needs a user's action |
//! | [`workload_status`] | Compares a workload's desired and Ready Pods |
//! | [`new_nodes`] | Checks that workloads and DaemonSets run on new nodes |
//! | [`bookkeeping`] | Plans the writes of the record, and the Events |

pub(super) mod advice;
pub(crate) mod baseline;
pub(crate) mod bookkeeping;
pub(crate) mod canary;
pub(super) mod expiring_nodes;
pub(crate) mod failing_nodes;
pub(crate) mod new_nodes;
pub(crate) mod progress;
pub(crate) mod repair;
pub(crate) mod time_to_act;
pub(crate) mod verdict;
pub(crate) mod workload_status;
