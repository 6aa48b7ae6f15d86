//! The part of the history with problems that one pass has found, and that later ones can't see.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// The size limit for the names of the NodeClaims with one obstacle.
const BLOCKED_BYTES: usize = 1024;
/// The size limit for the broken workloads and their nodes.
const FAILED_BYTES: usize = 3 * 1024;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Unsolved {
    /// The due NodeClaims that couldn't be replaced when a pass last read their Pods.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub blocked: BTreeMap<Obstacle, BTreeSet<String>>,
    /// The remaining Nodes on which each broken workload has failed.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub failed_on: BTreeMap<String, BTreeSet<String>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Obstacle {
    Held,
    /// It is only held until a moved workload has recovered.
    MovedWorkload,
    Unjudged,
    FitsNoNewNode,
    /// Its placeholder would get no node, as in a NodePool at its limits.
    NoReplacement,
}

impl Unsolved {
    pub fn is_blocked(&self, claim: &str) -> bool {
        self.blocked.values().any(|claims| claims.contains(claim))
    }

    /// Records the obstacle of a NodeClaim, unless enough others have it.
    pub fn block(&mut self, claim: &str, obstacle: Obstacle) {
        let claims = self.blocked.entry(obstacle).or_default();
        if bytes(claims) < BLOCKED_BYTES {
            claims.insert(claim.into());
        }
    }

    /// Records the Nodes on which a workload has failed, if all of them fit. An escape would make the history unreadable.
    pub fn add_failure(&mut self, workload: String, nodes: BTreeSet<String>) {
        let is_plain = |name: &String| name.chars().all(|letter| letter.is_ascii_alphanumeric() || " /.-".contains(letter));
        let entries = self.failed_on.iter().chain([(&workload, &nodes)]);
        let size: usize = entries.map(|(workload, nodes)| workload.len() + r#""":[],"#.len() + bytes(nodes)).sum();
        if size <= FAILED_BYTES && is_plain(&workload) && nodes.iter().all(is_plain) {
            self.failed_on.insert(workload, nodes);
        }
    }
}

fn bytes(names: &BTreeSet<String>) -> usize {
    names.iter().map(|name| name.len() + r#""","#.len()).sum()
}
