//! The outcomes of a window in words, for `status` and for the message.

use crate::{
    api::{
        history::{Nodes, Tally, Yield},
        line::first_of,
    },
    cli::screen::counted,
};

/// Pools that a sentence names.
const NAMED: usize = 5;

/// The outcomes of one pool, and the number of its held nodes.
pub struct OfPool<'a> {
    pub pool: &'a str,
    pub tally: &'a Tally,
    pub held: u32,
}

/// `11 nodes replaced, 1 attempt aborted (api), 2 nodes expired (jobs)`; `None` if nothing has happened.
pub fn words(pools: &[OfPool<'_>]) -> Option<String> {
    let part = |count: fn(&OfPool<'_>) -> u32, one: &str, more: &str| {
        let named: Vec<&str> = pools.iter().filter(|pool| count(pool) > 0).map(|pool| pool.pool).collect();
        let sum = pools.iter().map(|pool| count(pool) as usize).sum();
        (sum > 0).then(|| format!("{} ({})", counted(sum, one, more), first_of(named, NAMED, [", "; 2])))
    };
    let parts = [
        part(|pool| pool.tally.replaced.count, "node replaced", "nodes replaced"),
        part(|pool| pool.tally.failed.count, "attempt failed", "attempts failed"),
        part(|pool| pool.tally.aborted.count, "attempt aborted", "attempts aborted"),
        part(|pool| pool.tally.forced.count, "drain forced", "drains forced"),
        part(|pool| pool.tally.expired.count, "node expired", "nodes expired"),
        part(|pool| pool.tally.unseen.count, "node probably expired while no pass ran", "nodes probably expired while no pass ran"),
        part(|pool| pool.held, "node held", "nodes held"),
        yields(pools),
    ];
    let parts: Vec<String> = parts.into_iter().flatten().collect();
    (!parts.is_empty()).then(|| parts.join(", "))
}

/// The last one is first.
fn yields(pools: &[OfPool<'_>]) -> Option<String> {
    let all = pools.iter().flat_map(|pool| pool.tally.yielded.iter().rev());
    let named = Vec::from_iter(all.map(|Yield { claim, safeguard }| format!("{claim} ({safeguard})")));
    (!named.is_empty()).then(|| format!("a safeguard was overridden for {}", first_of(named, NAMED, [", "; 2])))
}

/// The nodes that no rotation has saved.
pub fn lost(tally: &Tally) -> [&Nodes; 2] {
    [&tally.expired, &tally.unseen]
}
