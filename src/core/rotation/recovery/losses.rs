//! Counts consecutive drains whose workloads did not recover. They are the evidence for a halt, until a later drain
//! succeeds.

use std::collections::BTreeSet;

use crate::{
    api::{safe_text::first_of, time::Time},
    pods::workload::Workload,
    rotation::{
        records::moved::{Drained, Moved, Overdue},
        state::Recovery,
    },
};

/// The number of consecutive failed drains that halts the NodePool.
const FAILURES_TO_HALT: usize = 2;

/// Returns the consecutive drains whose workloads did not recover, and that therefore count toward halting the
/// NodePool.
pub fn consecutive_failures(moved: &Moved) -> impl Iterator<Item = (&Drained, Overdue)> {
    moved.drains.values().filter_map(|drained| Some((drained, drained.overdue.filter(Overdue::is_evidence)?)))
}

/// Returns the message for a halt if enough consecutive drains have failed, and otherwise `None`.
pub fn reason_to_halt(recovery: &Recovery) -> Option<String> {
    let is_lost = |workload: &&Workload| recovery.overdue().any(|absence| absence.workload == **workload);
    let losing = || consecutive_failures(&recovery.moved).filter(|(_, overdue)| overdue.is_losing);
    let lost: BTreeSet<&Workload> = losing().flat_map(|(drained, _)| drained.whole_before()).filter(is_lost).collect();
    if consecutive_failures(&recovery.moved).filter(|(_, overdue)| overdue.in_a_row).count() >= FAILURES_TO_HALT {
        Some("most moved workloads have not recovered after two consecutive drains".to_owned())
    } else if losing().count() >= FAILURES_TO_HALT && lost.len() >= FAILURES_TO_HALT {
        Some(format!(
            "previously healthy workloads have not recovered after two consecutive drains: {}",
            first_of(lost, FAILURES_TO_HALT, [", "; 2])
        ))
    } else {
        None
    }
}

/// A drain whose workloads have recovered, or become overdue, in this pass.
pub struct Finished {
    pub claim: String,
    pub since: Time,
    pub overdue: Option<Overdue>,
}

/// Stops counting failed drains toward a halt if a drain that began no earlier has now succeeded. The success of an
/// older drain proves nothing, because it may have had an older AMI.
pub fn end_failure_streak(moved: &mut Moved, finished: &[Finished]) {
    // Drains that finish in the same pass begin a new streak.
    let earlier = moved.drains.iter_mut().filter(|(claim, _)| finished.iter().all(|other| other.claim != **claim));
    for (_, Drained { since, overdue, .. }) in earlier {
        let Some(overdue) = overdue else { continue };
        for later in finished.iter().filter(|later| *since <= later.since) {
            overdue.in_a_row &= later.overdue.is_some_and(|later| later.in_a_row);
            overdue.is_losing &= later.overdue.is_some_and(|later| later.is_losing);
        }
    }
}
