//! Reports the progress of a request to replace all nodes of a NodePool, and completes it. The census makes the nodes
//! due.

use crate::{
    api::{events::Reason, keys, time::to_annotation},
    rotation::{
        context::PoolContext,
        step::{Bookkeeping, Planned, Wait},
    },
};

/// Reports the progress of a request to replace all nodes: returns an Event with the number of NodeClaims left, or the
/// write that removes the request once there are none.
pub(crate) fn progress(context: &PoolContext<'_>) -> Bookkeeping {
    let (mut next, pool) = (Bookkeeping::default(), &context.pool.metadata);
    let Some(at) = pool.stamp(keys::RESTART_REQUESTED).time().filter(|at| *at <= context.now && context.policy.is_some()) else {
        return next;
    };
    next.wait = Wait::until(None);
    let left = context.claims.iter().filter(|claim| claim.metadata.creation_timestamp < Some(at)).count();
    let at = to_annotation(at);
    if left > 0 {
        let message =
            format!("Replacing all nodes of the NodePool: {left} of {} NodeClaims were created before {at}", context.claims.len());
        next.events.push(context.notice(Reason::RestartPending, message).on(at));
    } else {
        let notice = context.notice(Reason::RestartCompleted, format!("All NodeClaims created before {at} are gone"));
        next.writes.extend(Planned::note(context.pool, keys::RESTART_REQUESTED, None).map(|end| end.on_landed(notice)));
    }
    next
}
