//! Karpenter's nodes in all pools, and which of them are going.

use std::{collections::BTreeMap, hash::BuildHasher};

use rustc_hash::FxBuildHasher;

use crate::{
    api::{anchors::Anchor, karpenter::NodeClaim, keys, marks::Marks, time::Time},
    view::View,
};

/// The flight of each Node by its name; `None` for one that stays.
pub type Nodes = BTreeMap<String, Option<Flight>>;

/// The same for quick lookups.
///
/// Rules look up the node of each Pod of each moved workload. The entries are sorted by the hash of the name, because
/// comparing names took a sixth of a large forecast.
#[derive(Debug, Clone, Default)]
pub struct Index(Vec<(u64, String, Option<Flight>)>);

impl Index {
    /// If several NodeClaims name one Node, the last of them counts.
    pub fn get(&self, node: &str) -> Option<&Option<Flight>> {
        let hash = FxBuildHasher.hash_one(node);
        let after = self.0.partition_point(|(other, ..)| *other <= hash);
        let mut alike = self.0[..after].iter().rev().take_while(|(other, ..)| *other == hash);
        alike.find(|(_, name, _)| name == node).map(|(.., flight)| flight)
    }

    pub fn contains_key(&self, node: &str) -> bool {
        self.get(node).is_some()
    }
}

impl FromIterator<(String, Option<Flight>)> for Index {
    fn from_iter<I: IntoIterator<Item = (String, Option<Flight>)>>(flights: I) -> Self {
        let mut entries = Vec::from_iter(flights.into_iter().map(|(node, flight)| (FxBuildHasher.hash_one(node.as_str()), node, flight)));
        entries.sort_by_key(|(hash, ..)| *hash);
        Self(entries)
    }
}

#[derive(Debug, Clone, Copy)]
pub struct Flight {
    pub stage: Stage,
    pub by: By,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// It is anchored or marked since then, and a pass may still take that back.
    Planned(Time),
    /// Karpenter brings its replacement.
    Disrupted,
    Deleted(Time),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum By {
    Rotation,
    /// Karpenter or a person. Also a rotation that only cordons a held node: it may never drain.
    Others,
}

pub fn of<'a>(view: &View, records: impl Fn(&str) -> Option<(&'a [Anchor], &'a Marks)>) -> Nodes {
    collect(view, records)
}

/// Returns the same as [`Nodes`] or as an [`Index`].
pub fn collect<'a, T: FromIterator<(String, Option<Flight>)>>(
    view: &View,
    records: impl Fn(&str) -> Option<(&'a [Anchor], &'a Marks)>,
) -> T {
    view.claims
        .values()
        .filter_map(|claim| Some((claim.node()?.to_owned(), flight(view, claim, claim.pool().and_then(&records)))))
        .collect()
}

fn flight(view: &View, claim: &NodeClaim, records: Option<(&[Anchor], &Marks)>) -> Option<Flight> {
    let meta = &claim.metadata;
    let is_anchored = records.is_some_and(|(anchors, _)| anchors.iter().any(|anchor| anchor.claim == meta.name));
    let mark = records.and_then(|(_, marks)| marks.claims.get(&meta.name));
    let stage = match meta.deletion_timestamp {
        Some(deleted) => Stage::Deleted(deleted),
        None if claim.is_leaving() => Stage::Disrupted,
        None if claim.is_marked() => Stage::Planned(mark.map_or(Time::MIN_UTC, |mark| mark.at)),
        None if is_anchored => Stage::Planned(meta.stamp(keys::STARTED_AT).time().unwrap_or(Time::MAX_UTC)),
        None => return None,
    };
    let has_placeholder = || view.placeholders.values().any(|pod| pod.metadata.annotation(keys::SURGE_FOR) == Some(&meta.name));
    let has_replacement = || meta.is_deleting() || has_placeholder() || meta.annotation(keys::ROLLOUTS).is_some();
    let is_ours = claim.is_marked() || mark.is_some() || (is_anchored && has_replacement());
    Some(Flight { stage, by: if is_ours { By::Rotation } else { By::Others } })
}
