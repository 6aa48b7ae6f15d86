//! Defines the NodePool annotation that records the workloads moved by its drains. A NodeClaim can be gone before the
//! next pass, so the record has everything needed to wait for its Pods.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{
    api::{encoded::Encoded, keys, meta::Meta, safe_text::one_line, time::Time},
    pods::workload::Workload,
    rotation::records::canary::Canary,
};

/// The size limit for the workloads in a record. All annotations of an object are limited to 256 KiB, and marks take up
/// to half.
pub const BYTES: usize = 96 << 10;
/// The part of `BYTES` that recovered workloads can use.
const BYTES_OF_EARLIER: usize = 32 << 10;
/// The size of a recovered workload's entry, without the workload's name.
const EARLIER: usize = r#"{"workload":,"pods":,"at":"2030-01-01T00:00:00Z","inDoubt":true}"#.len();

/// The record of the workloads that a NodePool's drains have moved.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Moved {
    /// The drains, by NodeClaim. An entry is written before a rotation begins its drain, and stays until its workloads
    /// have recovered.
    pub drains: BTreeMap<String, Drained>,
    /// The drifted NodeClaims whose Nodes are protected from Karpenter. A name stays here for as long as its Node is
    /// protected.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub protected: BTreeSet<String>,
    /// The workloads that have recovered from a drain, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub earlier: Vec<Earlier>,
    #[serde(skip_serializing_if = "Canary::is_untested")]
    pub canary: Canary,
    /// The canary as earlier versions stored it. The next pass converts it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trial: Option<LegacyCanary>,
}

/// A workload that has recovered from a drain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Earlier {
    pub workload: Workload,
    /// The highest number of Ready Pods before its drains.
    pub pods: usize,
    /// When it recovered from the last drain.
    pub at: Time,
    /// Whether it was healthy before the drains, and has not yet been found healthy `settleTimeout` after them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub in_doubt: bool,
}

/// The earlier format of [`Canary`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LegacyCanary {
    /// The earliest creation time of a new node.
    pub since: Time,
    /// The DaemonSets that were Ready on the old node, by `namespace/name`.
    pub daemon_sets: BTreeSet<String>,
    /// Whether the old node had a Pod of a workload.
    pub has_workload: bool,
    #[serde(rename = "passed", default, skip_serializing_if = "std::ops::Not::not")]
    pub is_passed: bool,
    /// The message about the DaemonSet that failed on the node created at `since`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}

/// The record of one drain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drained {
    /// When the workloads were counted.
    pub since: Time,
    /// The workloads with a Ready Pod on the node, each with its total number of Ready Pods.
    pub workloads: Encoded<Vec<(Workload, usize)>>,
    /// The workloads that already lacked a Ready Pod before any rotation.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub ill: BTreeSet<Workload>,
    /// Whether no canary with a workload has passed yet.
    #[serde(rename = "first", default, skip_serializing_if = "std::ops::Not::not")]
    pub is_canary: bool,
    /// When a pass first found the NodeClaim gone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ended: Option<Time>,
    /// Set once a workload has not recovered within `settleTimeout`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub overdue: Option<Overdue>,
}

/// The state of a drain whose workloads did not all recover within `settleTimeout`. Once the node is gone, the drain's
/// entry keeps only those workloads.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Overdue {
    pub at: Time,
    /// The number of all workloads that the drain moved.
    pub moved: usize,
    /// Whether most of them did not recover, and no successful drain has followed.
    pub in_a_row: bool,
    /// Whether a previously healthy workload did not recover, and the same has happened in every later drain.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_losing: bool,
}

impl Moved {
    /// Parses the record of moved workloads from a NodePool's annotation. Returns an empty record if there is none, and
    /// `None` if it is invalid.
    pub fn of(pool: &Meta) -> Option<Self> {
        let Some(text) = pool.annotation(keys::MOVED) else { return Some(Self::default()) };
        // Messages quote these strings, and anyone who can annotate the NodePool can set them.
        let moved: Self = serde_json::from_str(text).ok()?;
        let mut quoted = moved.drains.keys().chain(moved.trial.iter().flat_map(|legacy| &legacy.failure));
        quoted.all(|text| one_line(text) == *text).then_some(moved)
    }

    /// Returns how many bytes are left for more workloads, under the annotation's size limit.
    pub fn room(&self) -> usize {
        BYTES.saturating_sub(self.bytes())
    }

    /// Returns how many bytes the workloads of all drains take in the record.
    pub fn bytes(&self) -> usize {
        self.drains.values().map(Drained::bytes).sum()
    }

    /// Removes recovered workloads until the record fits its size limit: oldest first, and those that await a recheck
    /// last.
    pub fn fit(&mut self) {
        let bytes = |earlier: &Earlier| earlier.workload.bytes() + EARLIER;
        let mut excess = self.earlier.iter().map(bytes).sum::<usize>().saturating_sub(self.room().min(BYTES_OF_EARLIER));
        for in_doubt in [false, true] {
            self.earlier.retain(|earlier| {
                let is_removed = excess > 0 && earlier.in_doubt == in_doubt;
                excess = excess.saturating_sub(if is_removed { bytes(earlier) } else { 0 });
                !is_removed
            });
        }
    }

    /// Returns the workloads that were healthy before a drain, and have not been confirmed healthy since.
    pub fn in_doubt(&self) -> impl Iterator<Item = &Workload> {
        let earlier = self.earlier.iter().filter(|earlier| earlier.in_doubt).map(|earlier| &earlier.workload);
        self.drains.values().flat_map(Drained::whole_before).chain(earlier)
    }
}

impl Overdue {
    /// Whether this drain counts toward halting the NodePool because of unhealthy new nodes.
    pub fn is_evidence(&self) -> bool {
        self.in_a_row || self.is_losing
    }
}

impl Drained {
    /// Keeps only the workloads for which the predicate returns true.
    pub fn retain(&mut self, mut keep: impl FnMut(&Workload) -> bool) {
        self.workloads = Vec::from_iter(self.workloads.iter().filter(|(workload, _)| keep(workload)).cloned()).into();
        self.ill.retain(|ill| self.workloads.iter().any(|(workload, _)| workload == ill));
    }

    /// Returns the workloads that had all their Pods Ready before the drain.
    pub fn whole_before(&self) -> impl Iterator<Item = &Workload> {
        self.workloads.iter().map(|(workload, _)| workload).filter(|workload| !self.ill.contains(workload))
    }

    /// Returns how many bytes this drain's workloads take in the record.
    pub fn bytes(&self) -> usize {
        self.workloads.iter().map(|(workload, _)| workload).chain(&self.ill).map(Workload::bytes).sum()
    }
}

#[deprecated = "renamed to `LegacyCanary`"]
pub type Trial = LegacyCanary;
