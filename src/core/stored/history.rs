//! The short history on a NodePool: its last windows and rollouts. It is only for display, so no rotation depends on
//! it.
//! `rotation/report/history.rs` keeps it up to date.

use std::collections::{BTreeMap, BTreeSet};

use chrono::SubsecRound;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::api::{keys, meta::Meta, state::Due, time::Time};

mod unsolved;

pub(crate) use unsolved::{Obstacle, Unsolved};

/// The size limit of the history. An object's annotations are limited to 256 KiB, and rotations need some of that.
pub const MOST_BYTES: usize = 32 * 1024;
/// How many windows, rollouts and periods of missed passes are kept, each.
pub const KEPT: usize = 7;
/// How many NodeClaims a list names. The rest are only counted.
const NAMED: usize = 10;
/// How many broken workloads a window names, and how many characters of each.
const BROKEN_NAMED: usize = 5;
const WORKLOAD_CHARS: usize = 100;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct History {
    /// `UID/generation` of the policy whose windows these are.
    pub policy: String,
    /// Windows that closed by this time are in `windows`, or predate this policy.
    pub since: Time,
    /// The outcomes after the last of `windows`.
    #[serde(default)]
    pub current: Tally,
    /// The recent windows, oldest first. `rollouts` and `gaps` have the same order.
    #[serde(default)]
    pub windows: Vec<Window>,
    #[serde(default)]
    pub rollouts: Vec<Rollout>,
    /// The periods of missed passes.
    #[serde(default)]
    pub gaps: Vec<Gap>,
    /// Due NodeClaims that were held when a pass last looked at their Pods.
    #[serde(default)]
    pub held: BTreeSet<String>,
    /// NodeClaims whose forced drains have been counted. They are listed until they are gone.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub forced: BTreeSet<String>,
    /// The nearest deadlines, by NodeClaim. An expired NodeClaim may be gone before the next pass.
    #[serde(default)]
    pub deadlines: BTreeMap<String, Time>,
    /// The nodes that were recently drained by a rotation or that expired.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<NodeEntry>,
    /// The time from which `nodes` is complete. Earlier versions don't record nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nodes_since: Option<Time>,
}

/// When and why one node was replaced, for `nodes NAME`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeEntry {
    pub claim: String,
    /// The name of the Node. It is missing if the NodeClaim was gone before a pass recorded it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// When the drain began. Without `drained`, this is the closest time that a pass observed.
    pub at: Time,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub drained: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<Due>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub method: Option<DrainMethod>,
    /// The Node that was provided for its Pods. Karpenter doesn't record this when it replaces a node itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replacement: Option<String>,
    /// Missing while the rotation is in flight, or if no pass could tell how it ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outcome: Option<NodeOutcome>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DrainMethod {
    Placeholder,
    ForcefulFallback,
    /// Karpenter replaced it as drifted, at the request of an earlier version.
    Karpenter,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NodeOutcome {
    Replaced,
    Expired,
    /// It disappeared during missed passes and its deadline has passed, so it has probably expired.
    Unseen,
    /// An earlier version had asked Karpenter to replace it, but something else deleted it, or the reason is unknown.
    Removed,
}

/// A window, with the outcomes since the one before it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Window {
    pub opens_at: Time,
    pub closes_at: Time,
    /// Whether it is a one-off window.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub once: bool,
    #[serde(flatten)]
    pub tally: Tally,
    /// Due nodes that were held or protected at its end.
    pub held: u32,
}

/// The outcomes of the nodes in one period.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Tally {
    pub replaced: Nodes,
    pub failed: Nodes,
    pub aborted: Nodes,
    /// Nodes that Karpenter expired at their deadlines.
    pub expired: Nodes,
    /// Nodes that disappeared while no pass ran, and whose deadlines have passed.
    pub unseen: Nodes,
    /// Nodes whose drains Karpenter forced.
    #[serde(skip_serializing_if = "Nodes::is_empty")]
    pub forced: Nodes,
    /// The most recent overrides of safeguards.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub yielded: Vec<Yield>,
    /// Whether the NodePool was halted.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub halted: bool,
    /// The first few workloads that were broken after their move.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub broken: Vec<String>,
}

/// A safeguard that was overridden for a NodeClaim.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Yield {
    pub claim: String,
    pub safeguard: String,
}

/// The nodes that had one kind of outcome.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Nodes {
    pub count: u32,
    /// The names of the first few NodeClaims.
    pub claims: Vec<String>,
    /// When the most recent one was added.
    pub last: Option<Time>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RolloutKind {
    Restart,
    Drift,
}

/// The replacement of many nodes for one reason.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Rollout {
    pub kind: RolloutKind,
    pub since: Time,
    /// When the last of its nodes joined it.
    pub joined_at: Time,
    pub nodes: u32,
    pub ended_at: Option<Time>,
    /// How many nodes were left at its end, because the request was withdrawn or repeated.
    pub left: u32,
    /// How many nodes from before a drift have not drifted. If there are more later, the change was withdrawn.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unaffected: Option<u32>,
}

/// A period in which no pass ran.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Gap {
    pub from: Time,
    pub to: Time,
}

impl Tally {
    /// Records a broken workload, unless it or enough others are listed. An escape would make the history unreadable.
    pub(crate) fn add_broken(&mut self, workload: &str) {
        let is_plain = |letter: &char| letter.is_ascii_alphanumeric() || " /.-".contains(*letter);
        let name = String::from_iter(workload.chars().filter(is_plain).take(WORKLOAD_CHARS));
        if self.broken.len() < BROKEN_NAMED && !self.broken.contains(&name) {
            self.broken.push(name);
        }
    }

    /// Records an overridden safeguard, unless it is already listed. Only the most recent ones are kept.
    pub fn add_yield(&mut self, new: Yield) {
        if !self.yielded.contains(&new) {
            self.yielded.push(new);
            self.yielded.drain(..self.yielded.len().saturating_sub(NAMED));
        }
    }
}

impl Nodes {
    fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Counts a NodeClaim that had this outcome at `at`. Only the first few are stored by name.
    pub fn add(&mut self, claim: &str, at: Time) {
        self.count = self.count.saturating_add(1);
        self.last = self.last.max(Some(at.trunc_subsecs(0)));
        if self.claims.len() < NAMED {
            self.claims.push(claim.into());
        }
    }
}

impl History {
    /// Parses the NodePool's history annotation. Returns `None` if it is absent or invalid.
    pub fn of(pool: &Meta) -> Option<Self> {
        parse(pool)
    }

    /// Whether Karpenter has ended the drain of this NodeClaim by force.
    pub fn was_forced(&self, claim: &str) -> bool {
        let tallies = self.windows.iter().map(|window| &window.tally).chain([&self.current]);
        tallies.flat_map(|tally| &tally.forced.claims).chain(&self.forced).any(|name| name == claim)
    }

    /// Returns the entry of a NodeClaim. If it has none, adds one with this time.
    pub fn node_entry(&mut self, claim: &str, at: Time) -> &mut NodeEntry {
        let index = self.nodes.iter().position(|entry| entry.claim == claim).unwrap_or(self.nodes.len());
        if index == self.nodes.len() {
            self.nodes.push(NodeEntry { claim: claim.into(), at: at.trunc_subsecs(0), ..NodeEntry::default() });
        }
        &mut self.nodes[index]
    }

    /// Records that the rotation of a NodeClaim has succeeded, and that a pass saw it gone at this time.
    pub fn record_replacement(&mut self, claim: &str, at: Time) {
        let entry = self.node_entry(claim, at);
        entry.outcome = Some(NodeOutcome::Replaced);
        if !entry.drained {
            entry.at = at.trunc_subsecs(0);
        }
    }

    /// Drops the node entries up to and including this time, and records that the list no longer reaches back that far.
    pub fn forget_nodes_until(&mut self, time: Time) {
        self.nodes.retain(|entry| entry.at > time);
        self.nodes_since = self.nodes_since.map(|since| since.max(time));
    }

    /// Serializes the history and the unsolved problems for their annotation, dropping the oldest windows until it fits
    /// the size limit.
    pub fn into_annotation(mut self, unsolved: &Unsolved) -> String {
        #[derive(Serialize)]
        struct Annotation<'a> {
            #[serde(flatten)]
            history: &'a History,
            #[serde(flatten)]
            unsolved: &'a Unsolved,
        }
        loop {
            let text = serde_json::to_string(&Annotation { history: &self, unsolved }).unwrap_or_default();
            if text.len() <= MOST_BYTES {
                return text;
            }
            match self.nodes.iter().map(|entry| entry.at).min() {
                Some(oldest) => self.forget_nodes_until(oldest),
                None if self.windows.is_empty() => return serde_json::to_string(&self).unwrap_or_default(),
                None => drop(self.windows.remove(0)),
            }
        }
    }
}

impl Unsolved {
    /// Parses its part of the NodePool's history annotation. It is empty if that is absent or invalid.
    pub(crate) fn of(pool: &Meta) -> Self {
        parse(pool).unwrap_or_default()
    }
}

fn parse<T: DeserializeOwned>(pool: &Meta) -> Option<T> {
    // Screens quote the names, and anybody who may annotate can write them. Real names need no escapes.
    let text = pool.annotation(keys::HISTORY).filter(|text| text.len() <= MOST_BYTES && !text.contains('\\'))?;
    serde_json::from_str(text).ok()
}

/// Converts a count to the `u32` that the history stores, saturating on overflow.
pub fn stored(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}
