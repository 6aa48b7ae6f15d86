//! Keeps replicas that ran on different nodes from being co-located by a drain. A placeholder of the size of a whole
//! node fits on none of their nodes, so Karpenter launches a new one.

use super::launches;
use crate::{
    api::karpenter::NodeClaim,
    rotation::{
        blockers::{overrides, ready_replicas},
        context::PoolContext,
        notice::Notice,
    },
    view::Missing,
};

/// Returns why `host` should not be the replacement: it would run all Ready Pods of a workload, and another node can be
/// launched.
pub fn reason_to_reject_host(context: &PoolContext<'_>, claim: &NodeClaim, host: &str) -> Result<Option<String>, Missing> {
    let Some(colocation) = ready_replicas::colocation_blocker(context, claim, host)? else { return Ok(None) };
    Ok((launches::is_possible(context, claim) && overrides::reason_for(context, claim, colocation.code)?.is_none())
        .then_some(colocation.detail))
}

/// Returns the Event that a drain goes ahead although `host` will then run all Ready Pods of a workload.
pub fn override_event(context: &PoolContext<'_>, claim: &NodeClaim, host: &str) -> Result<Option<Notice>, Missing> {
    let Some(colocation) = ready_replicas::colocation_blocker(context, claim, host)? else { return Ok(None) };
    Ok(Some(match overrides::reason_for(context, claim, colocation.code)? {
        Some(urgency) => overrides::override_event(context, claim, &colocation, urgency),
        None => overrides::override_event_because(context, claim, &colocation, "no other node is available"),
    }))
}
