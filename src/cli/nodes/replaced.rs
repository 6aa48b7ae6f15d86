//! Answers what happened to a node that is gone, from the node entries in the history of each NodePool.

use std::{cmp::Reverse, collections::BTreeSet};

use noderotation_core::{
    api::{state::Due, time::Time},
    stored::history::{DrainMethod, History, NodeEntry, NodeOutcome},
    view::View,
};
use serde::Serialize;

use crate::cli::calendar::Calendar;

/// A node that is gone, in the shape of the JSON output. [`NodeEntry`] describes the fields.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ReplacedNode {
    pub node: Option<String>,
    pub claim: String,
    pub pool: String,
    pub at: Time,
    pub drain_observed: bool,
    pub reason: Option<Due>,
    pub method: Option<DrainMethod>,
    pub replacement: Option<String>,
    pub outcome: Option<NodeOutcome>,
}

/// The caveat for an answer from the history.
pub(super) const NOT_RECORDED: &str =
    "Consolidation, spot interruptions, manual deletions and drift that no policy handles aren't recorded";
/// The most names that are suggested for an unknown one.
const SUGGESTED: usize = 3;

/// Returns the nodes that are gone and had this Node or NodeClaim name, the latest first. EC2 reuses the names of Nodes.
pub(super) fn find(view: &View, name: &str) -> Vec<ReplacedNode> {
    of_pools(view, |_| true).into_iter().filter(|node| node.claim == name || node.node.as_deref() == Some(name)).collect()
}

/// Returns the nodes that are gone from the selected NodePools, the latest first.
pub(super) fn of_pools(view: &View, is_selected: impl Fn(&str) -> bool) -> Vec<ReplacedNode> {
    let mut found = Vec::new();
    for (pool, history) in histories(view).filter(|(pool, _)| is_selected(pool)) {
        let gone = history.nodes.into_iter().filter(|entry| !view.claims.contains_key(&entry.claim));
        found.extend(gone.map(|entry| ReplacedNode::new(pool, entry)));
    }
    found.sort_by_key(|node| Reverse(node.at));
    found
}

/// Returns the latest time at which a NodePool's history of nodes begins, with that NodePool.
pub(super) fn start_of_histories(view: &View) -> Option<(Time, &str)> {
    histories(view).filter_map(|(pool, history)| Some((history.nodes_since?, pool))).max()
}

/// Returns the error for a name that is neither in the cluster nor in a history. It says how far the histories reach back.
pub(super) fn not_found(view: &View, name: &str, now: Time) -> String {
    let similar = similar_names(view, name).join(", ");
    let similar = if similar.is_empty() { similar } else { format!(" (similar names: {similar})") };
    let missing = format!("there is no NodePool, NodeClaim or Karpenter node named {name}{similar}");
    let Some((since, pool)) = start_of_histories(view) else {
        return format!("{missing}. No NodePool has a history of replaced nodes yet, so it is unknown whether noderotation replaced it");
    };
    let since = Calendar::for_pool(view, pool, now).date_time_with_zone(since);
    let caveat = match histories(view).flat_map(|(_, history)| history.nodes).filter(|entry| entry.node.is_none()).count() {
        0 => String::new(),
        count => format!(" It has only the NodeClaim's name for {count} of its nodes, so try that name too."),
    };
    format!(
        "{missing}, and none is in the history of replaced nodes (`noderotation nodes --replaced`), which only reaches back to \
         {since}.{caveat} {NOT_RECORDED}: search Karpenter's log for these"
    )
}

/// Returns the known names that contain `name` or differ from it by a typo, the closest first.
fn similar_names(view: &View, name: &str) -> Vec<String> {
    let existing = view.claims.iter().flat_map(|(claim, object)| [Some(claim.as_str()), object.node()]).flatten().map(str::to_owned);
    let gone = of_pools(view, |_| true).into_iter().flat_map(|node| [Some(node.claim), node.node]).flatten();
    let distance = |known: &str| {
        // The name of an EC2 node is often typed without its domain.
        let host = known.split('.').next().unwrap_or_default();
        if known.contains(name) { 0 } else { strsim::osa_distance(known, name).min(strsim::osa_distance(host, name)) }
    };
    let ranked = view.pools.keys().cloned().chain(existing).chain(gone).map(|known| (distance(&known), known));
    let close = BTreeSet::from_iter(ranked.filter(|(distance, _)| *distance <= name.len().div_ceil(4).min(2)));
    close.into_iter().take(SUGGESTED).map(|(_, known)| known).collect()
}

fn histories(view: &View) -> impl Iterator<Item = (&str, History)> {
    view.pools.iter().filter_map(|(name, pool)| Some((name.as_str(), History::of(&pool.metadata)?)))
}

impl ReplacedNode {
    fn new(pool: &str, entry: NodeEntry) -> Self {
        let NodeEntry { claim, node, at, drained, reason, method, replacement, outcome } = entry;
        Self { node, claim, pool: pool.into(), at, drain_observed: drained, reason, method, replacement, outcome }
    }

    /// Returns the sentences that say when, why and by which node it was replaced.
    pub(super) fn describe(&self, calendar: Calendar) -> String {
        let Self { claim, pool, .. } = self;
        let name = match &self.node {
            Some(node) => format!("Node {node} (NodeClaim {claim}, NodePool {pool})"),
            None => format!("NodeClaim {claim} (NodePool {pool})"),
        };
        let when = calendar.date_time_with_zone(self.at);
        let why = self.reason.map(|reason| format!(", because {}", describe_reason(reason))).unwrap_or_default();
        let when = if self.drain_observed { format!("on {when}") } else { format!("around {when}") };
        match self.outcome {
            Some(NodeOutcome::Expired) => format!("{name} expired {when}. Karpenter drained it before noderotation could replace it."),
            Some(NodeOutcome::Replaced) => format!("{name} was replaced by noderotation {when}{why}.{}", self.describe_method()),
            Some(NodeOutcome::Unseen) => format!("{name} has probably expired {when}. It disappeared while no pass was running."),
            Some(NodeOutcome::Removed) => {
                format!("{name} was removed {when}. noderotation had marked it{why}, but found no sign that the mark caused the removal.")
            }
            None => format!("{name} is gone. noderotation was replacing it {when}{why}, but no pass has recorded the outcome."),
        }
    }

    fn describe_method(&self) -> String {
        match (self.method, &self.replacement) {
            (_, Some(node)) => format!(" Its replacement is Node {node}."),
            (Some(DrainMethod::ForcefulFallback), None) => " It was drained without a replacement node (forcefulFallback).".into(),
            (Some(DrainMethod::Karpenter), None) => " Karpenter drained it, and doesn't record which node replaced it.".into(),
            (Some(DrainMethod::Placeholder) | None, None) => " Its replacement node wasn't recorded.".into(),
        }
    }
}

fn describe_reason(reason: Due) -> &'static str {
    match reason {
        Due::Asked => "a user requested its rotation",
        Due::Restart => "a user requested the rotation of its whole NodePool",
        Due::Age => "of its age",
        Due::Blackout => "a blackout would have prevented a later rotation",
        Due::Repair => "the workloads that had halted its NodePool failed on it",
        Due::Drift => "it had drifted, for example after an AMI update",
    }
}
