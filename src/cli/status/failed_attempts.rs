//! Describes each NodePool's failed attempts for the default screen: one line for its nodes, and one for the last cause.

use noderotation_core::{
    api::{safe_text::list_first, state::State},
    rotation::report::problems::Kind,
    stored::last_failure::LastFailure,
};

use super::model::{FailedClaim, Status};
use crate::cli::screen::{Styled, Tone, counted};

/// The maximum number of nodes that a line lists.
const NAMED: usize = 3;

/// Returns a (NodePool, sentence) row for each NodePool's nodes with failed attempts.
pub(super) fn node_rows(status: &Status) -> Vec<(&str, Styled)> {
    let failed = status.failed.iter().filter(|failed| failed.state == State::Failed && failed.attempts > 0);
    let failed = Vec::from_iter(failed.filter(|failed| !is_in_headline(status, &failed.claim)));
    let of_pools = failed.chunk_by(|one, other| one.pool == other.pool);
    of_pools.map(|failed| (failed[0].pool.as_str(), Styled(describe_nodes(status, failed), Tone::Warning))).collect()
}

/// Returns a (NodePool, sentence) row for the cause of each NodePool's last failure.
pub(super) fn cause_rows(status: &Status) -> Vec<(&str, Styled)> {
    let mut rows = Vec::new();
    for totals in &status.outcomes {
        let failure = totals.last_failure.as_ref().filter(|failure| !is_in_headline(status, &failure.claim));
        let failure = failure.and_then(|failure| describe_last_failure(status, &totals.pool, failure));
        rows.extend(failure.map(|sentence| (totals.pool.as_str(), sentence)));
    }
    rows
}

/// Whether the first lines show a failed rollout from this NodeClaim, which then needs no row.
fn is_in_headline(status: &Status, claim: &str) -> bool {
    status.warnings.iter().any(|note| note.reason == Kind::RolloutFailed && note.claim == claim)
}

/// Lists these nodes of one NodePool, with the sum of their failed attempts and the earliest retry.
fn describe_nodes(status: &Status, failed: &[&FailedClaim]) -> String {
    let nodes = list_first(failed.iter().map(|failed| status.nodes.get(&failed.claim).unwrap_or(&failed.claim)), NAMED);
    let attempts = counted(failed.iter().map(|failed| failed.attempts as usize).sum(), "failed attempt", "failed attempts");
    let (have, in_all, are) = if failed.len() == 1 { ("has", "", "is") } else { ("have", " in all", "are") };
    match failed.iter().map(|failed| failed.backoff_until).min().flatten() {
        Some(until) => format!("{nodes} {have} {attempts}{in_all}, and {are} not retried before {}", status.calendar.date_time(until)),
        None => format!("{nodes} {have} {attempts}{in_all}"),
    }
}

/// Describes why the NodePool's last attempt failed. Returns `None` if its node is gone, because the message may promise
/// what no longer holds. The same if the NodeClaim is no longer listed as failed, and the failure is from before the last window.
fn describe_last_failure(status: &Status, pool: &str, failure: &LastFailure) -> Option<Styled> {
    let past = status.history.iter().find(|past| past.pool == pool);
    let tallies = past.into_iter().flat_map(|past| past.windows.last().map(|window| &window.tally).into_iter().chain([&past.current]));
    let is_counted = tallies.flat_map(|tally| &tally.failed.claims).any(|claim| *claim == failure.claim);
    let is_waiting = status.failed.iter().any(|failed| failed.claim == failure.claim);
    let node = status.nodes.get(&failure.claim)?;
    let sentence =
        format!("The attempt on {node} failed on {}: {}", status.calendar.date_time(failure.at), status.localize_message(&failure.why));
    (is_counted || is_waiting).then_some(Styled(sentence, Tone::Warning))
}
