//! The record on a NodePool of the workloads that its drains move. A NodeClaim may be gone before the next pass, so the
//! record has all that the wait for its Pods needs.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{
    api::{encoded::Encoded, keys, line::one_line, meta::Meta, time::Time},
    pods::workload::Workload,
    rotation::records::canary::Canary,
};

/// The most bytes of workloads in a record. All annotations of an object may have 256 KiB, and marks take up to half.
pub const BYTES: usize = 96 << 10;
/// The most of them for workloads that are back.
const BYTES_OF_EARLIER: usize = 32 << 10;
/// The bytes of an entry of these beside its workload.
const EARLIER: usize = r#"{"workload":,"pods":,"at":"2030-01-01T00:00:00Z","inDoubt":true}"#.len();

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Moved {
    /// By NodeClaim. Invariant: an entry stands here before we begin its drain, and until its workloads are back.
    pub drains: BTreeMap<String, Drained>,
    /// Drifted NodeClaims whose Nodes are kept from Karpenter. Invariant: a name stands here while its Node is protected.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub protected: BTreeSet<String>,
    /// Workloads that have come back from a drain, the oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub earlier: Vec<Earlier>,
    #[serde(skip_serializing_if = "Canary::is_untested")]
    pub canary: Canary,
    /// The canary as earlier versions stored it. The next pass converts it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trial: Option<Trial>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Earlier {
    pub workload: Workload,
    /// The most Ready Pods before our drains.
    pub pods: usize,
    /// The end of the last one.
    pub at: Time,
    /// Whether it was whole before them, and has not been found whole `settleTimeout` after them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub in_doubt: bool,
}

/// The earlier format of [`Canary`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Trial {
    /// Nodes from then on are new.
    pub since: Time,
    /// The DaemonSets that were Ready on the old node, by `namespace/name`.
    pub daemon_sets: BTreeSet<String>,
    /// Whether the old node had a Pod of a workload.
    pub has_workload: bool,
    #[serde(rename = "passed", default, skip_serializing_if = "std::ops::Not::not")]
    pub is_passed: bool,
    /// Names the DaemonSet that has failed on the node that came at `since`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drained {
    /// When the workloads were counted.
    pub since: Time,
    /// Those with a Ready Pod on the node, each with the number of all its Ready Pods.
    pub workloads: Encoded<Vec<(Workload, usize)>>,
    /// Those of them that lacked a Ready Pod before any drain of ours.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub ill: BTreeSet<Workload>,
    /// Whether no canary with a workload has passed yet.
    #[serde(rename = "first", default, skip_serializing_if = "std::ops::Not::not")]
    pub is_canary: bool,
    /// When a pass first found the NodeClaim gone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ended: Option<Time>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub overdue: Option<Overdue>,
}

/// Workloads that weren't back at `settleTimeout`. Once the node is gone, the entry keeps only these.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Overdue {
    pub at: Time,
    /// The number of all workloads that the drain moved.
    pub moved: usize,
    /// Whether most of them weren't back, and no good drain has followed.
    pub in_a_row: bool,
    /// Whether one of them was whole before, and each later drain has lost such a one, too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_losing: bool,
}

impl Moved {
    /// `None` if the record can't be read.
    pub fn of(pool: &Meta) -> Option<Self> {
        let Some(text) = pool.annotation(keys::MOVED) else { return Some(Self::default()) };
        // Messages quote the names, and anybody who may annotate can write them.
        let moved: Self = serde_json::from_str(text).ok()?;
        let mut quoted = moved.drains.keys().chain(moved.trial.iter().flat_map(|trial| &trial.failure));
        quoted.all(|text| one_line(text) == *text).then_some(moved)
    }

    /// The bytes that further workloads may take.
    pub fn room(&self) -> usize {
        BYTES.saturating_sub(self.bytes())
    }

    pub fn bytes(&self) -> usize {
        self.drains.values().map(Drained::bytes).sum()
    }

    /// Forgets earlier workloads until the record fits: the oldest first, and those in doubt last.
    pub fn fit(&mut self) {
        let bytes = |earlier: &Earlier| earlier.workload.bytes() + EARLIER;
        let mut excess = self.earlier.iter().map(bytes).sum::<usize>().saturating_sub(self.room().min(BYTES_OF_EARLIER));
        for in_doubt in [false, true] {
            self.earlier.retain(|earlier| {
                let goes = excess > 0 && earlier.in_doubt == in_doubt;
                excess = excess.saturating_sub(if goes { bytes(earlier) } else { 0 });
                !goes
            });
        }
    }

    /// The workloads that were whole before our drains, and aren't known to have got over them.
    pub fn in_doubt(&self) -> impl Iterator<Item = &Workload> {
        let earlier = self.earlier.iter().filter(|earlier| earlier.in_doubt).map(|earlier| &earlier.workload);
        self.drains.values().flat_map(Drained::whole_before).chain(earlier)
    }
}

impl Overdue {
    /// Whether this drain counts toward a halt.
    pub fn is_evidence(&self) -> bool {
        self.in_a_row || self.is_losing
    }
}

impl Drained {
    pub fn retain(&mut self, mut stays: impl FnMut(&Workload) -> bool) {
        self.workloads = Vec::from_iter(self.workloads.iter().filter(|(workload, _)| stays(workload)).cloned()).into();
        self.ill.retain(|ill| self.workloads.iter().any(|(workload, _)| workload == ill));
    }

    pub fn whole_before(&self) -> impl Iterator<Item = &Workload> {
        self.workloads.iter().map(|(workload, _)| workload).filter(|workload| !self.ill.contains(workload))
    }

    pub fn bytes(&self) -> usize {
        self.workloads.iter().map(|(workload, _)| workload).chain(&self.ill).map(Workload::bytes).sum()
    }
}
