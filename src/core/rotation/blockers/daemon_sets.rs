//! A new node must run the DaemonSets that were Ready on the old one, before a pass drains that.

use super::{blocker::Blocker, table::BlockerCode, yielding};
use crate::{
    api::karpenter::{Node, NodeClaim},
    pods::{daemons, fit::unwelcome, workload::is_serving},
    rotation::context::PoolContext,
    view::Missing,
};

/// `None` also if it yields.
pub fn hold(context: &PoolContext<'_>, claim: &NodeClaim, new: &Node) -> Result<Option<Blocker>, Missing> {
    if context.settings().settle_timeout.is_zero() || yielding::to(context, claim, BlockerCode::DaemonSetNotReady)?.is_some() {
        return Ok(None);
    }
    let name = &new.metadata.name;
    let (old, there) = Missing::both(context.view.pods_of_claim(claim), context.view.pods_on(name))?;
    let there = daemons::by_name(there);
    let unready = daemons::ready(old).find(|(daemon_set, old)| match there.get(daemon_set) {
        Some(pod) => !is_serving(pod),
        // It is still to come, unless the DaemonSet isn't for such a node.
        None => unwelcome(old, &new.spec.taints, |wish| wish.admits(new.metadata.labels.get(wish.key))).is_none(),
    });
    let words = |daemon_set| format!("DaemonSet {daemon_set} is Ready on the old node, and not on the new Node {name}");
    Ok(unready.map(|(daemon_set, _)| Blocker::new(BlockerCode::DaemonSetNotReady, words(daemon_set))))
}
