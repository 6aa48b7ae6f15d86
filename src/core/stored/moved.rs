//! Defines the NodePool annotation that records the workloads moved by its drains. A NodeClaim can be gone before the
//! next pass, so the record has everything needed to wait for its Pods.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{
    api::time::Time,
    pods::workload::Workload,
    stored::{
        canary::Canary,
        encoded::Encoded,
        watch::{self, Health, Watch},
    },
};

/// The size limit of a record. All annotations of an object are limited to 256 KiB.
pub const BYTES: usize = 64 << 10;
/// The part of `BYTES` that remembered workloads can use.
const BYTES_OF_EARLIER: usize = BYTES / 3;
/// The size of a drain's entry, without its workloads and the name of its NodeClaim.
pub(crate) const DRAIN: usize =
    r#""":{"since":"2030-01-01T00:00:00Z","workloads":[],"ill":[],"unsteady":[],"first":true,"ended":"2030-01-01T00:00:00Z"},"#.len();
/// The size of a remembered workload's entry, without the workload's name.
const EARLIER: usize = r#"{"workload":,"pods":,"at":"2030-01-01T00:00:00Z"},"#.len();

/// The record of the workloads that a NodePool's drains have moved.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Moved {
    /// The drains, by NodeClaim. An entry is written when a rotation begins. It keeps each workload until that is
    /// Ready on other nodes, or broken.
    pub drains: BTreeMap<String, Drained>,
    /// The NodeClaims that only wait for their Jobs. One may be gone before the next pass, which must count no outcome.
    #[serde(rename = "awaitingJobs", skip_serializing_if = "BTreeSet::is_empty")]
    pub awaiting_jobs: BTreeSet<String>,
    /// The workloads that have left `drains`, and have not recovered yet, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub watches: Vec<Watch>,
    /// The moved workloads of the last day that have an unknown scale or `minReadySeconds`, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub earlier: Vec<Earlier>,
    #[serde(skip_serializing_if = "Canary::is_untested")]
    pub canary: Canary,
}

/// A moved workload whose Pod count or time of its move is still needed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Earlier {
    pub workload: Workload,
    /// The highest number of Ready Pods before its drains.
    pub pods: usize,
    /// When its last move ended.
    pub at: Time,
}

/// The record of one drain.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drained {
    /// When the workloads were first counted.
    pub since: Time,
    /// The workloads with a Ready Pod on the node, each with its total number of Ready Pods.
    pub workloads: Encoded<Vec<(Workload, usize)>>,
    /// The workloads that were already unhealthy.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub ill: BTreeSet<Workload>,
    /// See [`Watch::unsteady`].
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub unsteady: BTreeSet<Workload>,
    /// Whether no canary with a workload has passed yet.
    #[serde(rename = "first", default, skip_serializing_if = "std::ops::Not::not")]
    pub is_canary: bool,
    /// When a pass first found the NodeClaim gone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ended: Option<Time>,
}

impl Moved {
    /// Returns how many bytes are left for more workloads, under the annotation's size limit.
    pub fn room(&self) -> usize {
        BYTES.saturating_sub(self.bytes())
    }

    /// Returns how many bytes the drains and the broken workloads take in the record. They take precedence over the rest.
    pub fn bytes(&self) -> usize {
        let broken = self.watches.iter().filter(|watch| watch.is_broken());
        self.drains.iter().map(|(claim, drained)| DRAIN + claim.len() + drained.bytes()).chain(broken.map(Watch::bytes)).sum()
    }

    /// Removes workloads that are not in a drain until the record fits its size limit, and returns those that were
    /// watched. Broken ones may never recover, so they get at most half of it.
    pub(crate) fn make_room(&mut self) -> Vec<Workload> {
        let (mut broken, mut healthy): (Vec<_>, Vec<_>) = std::mem::take(&mut self.watches).into_iter().partition(Watch::is_broken);
        let mut dropped = watch::trim(&mut broken, self.room().min(BYTES / 2));
        self.watches = broken;

        let bytes = |earlier: &Earlier| earlier.workload.bytes() + EARLIER;
        let room = self.room();
        let mut remembered: usize = self.earlier.iter().map(bytes).sum();
        self.earlier.retain(|earlier| {
            let fits = remembered <= room.min(BYTES_OF_EARLIER);
            remembered -= if fits { 0 } else { bytes(earlier) };
            fits
        });

        dropped.extend(watch::trim(&mut healthy, room - remembered));
        self.watches.extend(healthy);
        dropped
    }

    /// Whether the rotation of this NodeClaim moves a workload, or has moved one that is still watched.
    pub(crate) fn has_workloads_of(&self, claim: &str) -> bool {
        self.drains.contains_key(claim) || self.watches.iter().any(|watch| watch.claim == claim)
    }
}

impl Drained {
    /// Keeps only the workloads for which the predicate returns true.
    pub fn retain(&mut self, mut keep: impl FnMut(&Workload) -> bool) {
        self.workloads = Vec::from_iter(self.workloads.iter().filter(|(workload, _)| keep(workload)).cloned()).into();
        for part in [&mut self.ill, &mut self.unsteady] {
            part.retain(|name| self.workloads.iter().any(|(workload, _)| workload == name));
        }
    }

    /// Returns the workloads that had all their Pods Ready before the drain.
    pub fn whole_before(&self) -> impl Iterator<Item = &Workload> {
        self.workloads.iter().map(|(workload, _)| workload).filter(|workload| !self.ill.contains(workload))
    }

    /// Returns an entry that watches all workloads of this drain.
    pub(crate) fn watch(&self, claim: &str) -> Watch {
        Watch {
            claim: claim.into(),
            since: self.since,
            ended: self.ended,
            is_canary: self.is_canary,
            workloads: self.workloads.clone(),
            ill: self.ill.clone(),
            unsteady: self.unsteady.clone(),
            health: Health::default(),
        }
    }

    /// Returns how many bytes this drain's workloads take in the record.
    pub fn bytes(&self) -> usize {
        self.workloads.iter().map(|(workload, _)| workload).chain(&self.ill).chain(&self.unsteady).map(Workload::bytes).sum()
    }
}
