//! Lists Karpenter's Nodes in all NodePools, and which of them are being replaced or deleted.

use rustc_hash::{FxBuildHasher, FxHashMap};

use crate::{
    api::{karpenter::NodeClaim, keys, time::Time},
    stored::{anchors::Anchor, slow_drains::SlowDrains},
    view::View,
};

/// The replacement state of each Node, by name. It is `None` for a Node that is not being replaced.
///
/// Rules look up the node of each Pod of each moved workload. It is never iterated, so its order can't affect them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Index(FxHashMap<String, Option<Flight>>);

impl Index {
    /// Returns the replacement state of a Node, or `None` if no NodeClaim has that Node. If several do, the last one
    /// counts.
    pub(crate) fn get(&self, node: &str) -> Option<&Option<Flight>> {
        self.0.get(node)
    }

    /// Whether a NodeClaim has this Node.
    pub(crate) fn contains_key(&self, node: &str) -> bool {
        self.get(node).is_some()
    }
}

/// A replacement or deletion of a node that is in progress.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Flight {
    pub stage: Stage,
    pub by: By,
}

/// How far the replacement of a node has progressed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    /// The node has had a rotation since this time. A pass can still undo that.
    Planned(Time),
    /// Karpenter is launching its replacement.
    Disrupted,
    /// Its NodeClaim was deleted at this time.
    Deleted(Time),
}

/// Who is replacing a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum By {
    Rotation,
    /// Karpenter or a user. This includes a rotation that only cordons a held node, because it may never drain it.
    Others,
}

/// Returns the replacement state of each Node. `records` returns a NodePool's anchors and slow drains,
/// by NodePool name.
pub(crate) fn collect<'a>(view: &View, records: impl Fn(&str) -> Option<(&'a [Anchor], &'a SlowDrains)>) -> Index {
    let of_claim = |claim: &NodeClaim| Some((claim.node()?.to_owned(), flight(view, claim, claim.pool().and_then(&records))));
    let mut index = FxHashMap::with_capacity_and_hasher(view.claims.len(), FxBuildHasher);
    index.extend(view.claims.values().filter_map(|claim| of_claim(claim)));
    Index(index)
}

/// Returns how far this NodeClaim's replacement has progressed and who started it, or `None` if it isn't being
/// replaced.
fn flight(view: &View, claim: &NodeClaim, records: Option<(&[Anchor], &SlowDrains)>) -> Option<Flight> {
    let meta = &claim.metadata;
    let is_anchored = records.is_some_and(|(anchors, _)| anchors.iter().any(|anchor| anchor.claim == meta.name));
    let is_slow_drain = records.is_some_and(|(_, slow)| slow.claims.contains_key(&meta.name));
    let stage = match meta.deletion_timestamp {
        Some(deleted) => Stage::Deleted(deleted),
        None if claim.is_leaving() => Stage::Disrupted,
        // Its Pods stay for hours. When its Jobs have finished, it starts again, after the rotations in flight.
        None if claim.awaits_jobs() => return None,
        None if is_anchored => Stage::Planned(meta.stamp(keys::STARTED_AT).time().unwrap_or(Time::MAX_UTC)),
        None => return None,
    };
    let has_placeholder = || view.placeholders.values().any(|pod| pod.metadata.annotation(keys::SURGE_FOR) == Some(&meta.name));
    let has_replacement = || meta.is_deleting() || has_placeholder() || meta.annotation(keys::ROLLOUTS).is_some();
    let is_rotation = is_slow_drain || (is_anchored && has_replacement());
    Some(Flight { stage, by: if is_rotation { By::Rotation } else { By::Others } })
}
