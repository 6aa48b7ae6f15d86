//! The short history on a NodePool: its last windows and rollouts. Only people read it, so no rotation depends on it.
//! `rotation/report/history.rs` keeps it up to date.

use std::collections::{BTreeMap, BTreeSet};

use chrono::SubsecRound;
use serde::{Deserialize, Serialize};

use crate::api::{keys, meta::Meta, time::Time};

/// All annotations of an object may have 256 KiB, and those that rotations need come first.
pub const MOST_BYTES: usize = 32 * 1024;
/// Windows, rollouts and gaps that are kept, of each.
pub const KEPT: usize = 7;
/// The other nodes of a list are only counted.
const NAMED: usize = 10;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct History {
    /// `UID/generation` of the policy whose windows these are.
    pub policy: String,
    /// Windows that have closed by then are in `windows`, or came before this policy.
    pub since: Time,
    /// The outcomes after the last of `windows`.
    #[serde(default)]
    pub current: Tally,
    /// The oldest is first, here and below.
    #[serde(default)]
    pub windows: Vec<Window>,
    #[serde(default)]
    pub rollouts: Vec<Rollout>,
    #[serde(default)]
    pub gaps: Vec<Gap>,
    /// Due NodeClaims that were held when a pass last looked at their Pods.
    #[serde(default)]
    pub held: BTreeSet<String>,
    /// Drains that end by force and are counted, until their NodeClaims are gone.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub forced: BTreeSet<String>,
    /// The nearest deadlines, by NodeClaim. An expired NodeClaim may be gone before the next pass.
    #[serde(default)]
    pub deadlines: BTreeMap<String, Time>,
}

/// A window, with the outcomes since the one before it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Window {
    pub opens_at: Time,
    pub closes_at: Time,
    /// Whether an operator has opened it for once.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub once: bool,
    #[serde(flatten)]
    pub tally: Tally,
    /// Due nodes that were held or protected at its end.
    pub held: u32,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Tally {
    pub replaced: Nodes,
    pub failed: Nodes,
    pub aborted: Nodes,
    /// By Karpenter, at their deadlines.
    pub expired: Nodes,
    /// They went while no pass ran, and their deadlines are over.
    pub unseen: Nodes,
    /// Karpenter ended their drains by force.
    #[serde(skip_serializing_if = "Nodes::is_empty")]
    pub forced: Nodes,
    /// The last ones.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub yielded: Vec<Yield>,
}

/// A node that was let go in spite of a safeguard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Yield {
    pub claim: String,
    pub safeguard: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Nodes {
    pub count: u32,
    /// The first ones.
    pub claims: Vec<String>,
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
    /// Nodes that were left at its end, because the request was withdrawn or made anew.
    pub left: u32,
}

/// A time without passes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Gap {
    pub from: Time,
    pub to: Time,
}

impl Tally {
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

    pub fn add(&mut self, claim: &str, at: Time) {
        self.count = self.count.saturating_add(1);
        self.last = self.last.max(Some(at.trunc_subsecs(0)));
        if self.claims.len() < NAMED {
            self.claims.push(claim.into());
        }
    }
}

impl History {
    /// `None` if there is none, or it can't be read.
    pub fn of(pool: &Meta) -> Option<Self> {
        // Screens quote the names, and anybody who may annotate can write them. Real names need no escapes.
        let text = pool.annotation(keys::HISTORY).filter(|text| text.len() <= MOST_BYTES && !text.contains('\\'))?;
        serde_json::from_str(text).ok()
    }

    /// Whether Karpenter has ended the drain of this NodeClaim by force.
    pub fn was_forced(&self, claim: &str) -> bool {
        let tallies = self.windows.iter().map(|window| &window.tally).chain([&self.current]);
        tallies.flat_map(|tally| &tally.forced.claims).chain(&self.forced).any(|name| name == claim)
    }

    /// The oldest windows are left out if it would be too long.
    pub fn into_annotation(mut self) -> String {
        loop {
            let text = serde_json::to_string(&self).unwrap_or_default();
            if text.len() <= MOST_BYTES || self.windows.is_empty() {
                return text;
            }
            self.windows.remove(0);
        }
    }
}

/// A number of nodes as it is stored.
pub fn stored(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}
