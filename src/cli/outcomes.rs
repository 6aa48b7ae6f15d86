//! Summarizes the outcomes of a maintenance window in one sentence, for `status` and the webhook message.

use std::collections::BTreeSet;

use noderotation_core::{
    api::safe_text::list_first,
    rotation::blocker_table::BlockerKind,
    stored::history::{Nodes, Tally, Yield},
};

use crate::cli::screen::counted;

/// The maximum number of names in one part of the summary.
const NAMED: usize = 5;

/// The outcomes of one NodePool, and the number of its held nodes.
pub(super) struct PoolOutcomes<'a> {
    pub pool: &'a str,
    pub tally: &'a Tally,
    pub held: u32,
}

/// Summarizes the outcomes, such as `11 nodes replaced (web), 2 nodes expired (jobs)`. Returns `None` if nothing
/// happened.
pub(super) fn summarize(pools: &[PoolOutcomes<'_>]) -> Option<String> {
    let part = |count: fn(&PoolOutcomes<'_>) -> u32, one: &str, more: &str| {
        let named: Vec<&str> = pools.iter().filter(|pool| count(pool) > 0).map(|pool| pool.pool).collect();
        let sum = pools.iter().map(|pool| count(pool) as usize).sum();
        (sum > 0).then(|| format!("{} ({})", counted(sum, one, more), list_first(named, NAMED)))
    };
    let parts = [
        part(|pool| pool.tally.replaced.count, "node replaced", "nodes replaced"),
        part(|pool| pool.tally.failed.count, "attempt failed", "attempts failed"),
        part(|pool| pool.tally.aborted.count, "attempt aborted", "attempts aborted"),
        part(|pool| pool.tally.forced.count, "drain forced", "drains forced"),
        part(|pool| pool.tally.expired.count, "node expired", "nodes expired"),
        part(|pool| pool.tally.unseen.count, "node probably expired while no pass ran", "nodes probably expired while no pass ran"),
        part(|pool| pool.held, "node held", "nodes held"),
        part(|pool| pool.tally.halted.into(), "NodePool halted", "NodePools halted"),
        list_broken(pools).map(|list| format!("workloads were broken after their move ({list})")),
        list_overrides(pools).map(|list| format!("a safeguard was overridden for {list}")),
    ];
    let parts: Vec<String> = parts.into_iter().flatten().collect();
    (!parts.is_empty()).then(|| parts.join(", "))
}

/// Lists the first few workloads that were broken after their move, if any were.
fn list_broken(pools: &[PoolOutcomes<'_>]) -> Option<String> {
    let broken = BTreeSet::from_iter(pools.iter().flat_map(|pool| &pool.tally.broken));
    (!broken.is_empty()).then(|| list_first(broken, NAMED))
}

/// Lists the NodeClaims for which a safeguard was overridden, if any, each NodePool's latest first.
fn list_overrides(pools: &[PoolOutcomes<'_>]) -> Option<String> {
    let all = pools.iter().flat_map(|pool| pool.tally.yielded.iter().rev());
    let named = Vec::from_iter(all.map(|Yield { claim, safeguard }| format!("{claim} ({})", label(safeguard))));
    (!named.is_empty()).then(|| list_first(named, NAMED))
}

/// Returns the label of the blocker with this stored name.
fn label(name: &str) -> &str {
    BlockerKind::ALL.iter().find(|code| code.row().name == name).map_or(name, |code| code.label())
}

/// Returns the tallies of expired nodes: those that a pass saw expire, and those that probably expired during missed
/// passes.
pub(super) fn expired_nodes(tally: &Tally) -> [&Nodes; 2] {
    [&tally.expired, &tally.unseen]
}
