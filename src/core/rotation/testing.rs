//! Shows tests the holds of a node, so that they can check that a cluster has the hold that it was built for.

use super::{
    blocker_table::{Act, BlockerKind},
    blockers::checks,
    context::PoolContext,
    recovery::progress,
    report::estimate::Basis,
};
use crate::view::Missing;

/// Returns each kind of blocker that holds a single node.
pub fn kinds_of_holds() -> Vec<BlockerKind> {
    BlockerKind::ALL.iter().copied().filter(|kind| kind.row().check.is_some()).collect()
}

/// Returns the kinds of all holds of a NodeClaim, overridden or not.
pub fn holds_of(Basis { view, now, config, schedules, records }: Basis<'_>, claim: &str) -> Result<Vec<BlockerKind>, Missing> {
    let Some((claim, pool)) = view.claims.get(claim).and_then(|claim| Some((claim, claim.pool()?))) else { return Ok(Vec::new()) };
    let claims = Vec::from_iter(view.claims_of(pool));
    let context = PoolContext::new((view, now, config), (&view.pools[pool], &claims), records, schedules, 0);
    // This finds the workloads that have not recovered.
    progress::observe_again(&context);
    Ok(checks::find_all(&context, claim, Act::Start)?.iter().map(|hold| hold.kind).collect())
}
