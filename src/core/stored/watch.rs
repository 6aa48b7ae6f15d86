//! Defines the stored entries of workloads that have left their node, and have not recovered yet. `recovery::progress`
//! updates them.

use std::collections::{BTreeMap, BTreeSet};

use chrono::TimeDelta;
use serde::{Deserialize, Serialize};

use crate::{
    api::time::{Time, later},
    pods::workload::Workload,
    stored::encoded::Encoded,
};

/// The size of an entry without its workloads and the name of its NodeClaim.
const OVERHEAD: usize = 249;

/// Workloads that one rotation has moved, and that are in the same state.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Watch {
    /// The NodeClaim that they have left. It is empty if an earlier version did not store it.
    pub claim: String,
    /// When its rotation began.
    pub since: Time,
    /// When a pass first found the NodeClaim gone, or its rotation canceled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended: Option<Time>,
    /// Whether this stands for a drain's entry, and no canary with a workload has passed yet.
    #[serde(skip)]
    pub is_canary: bool,
    /// Each workload with its earlier number of Ready Pods.
    pub workloads: Encoded<Vec<(Workload, usize)>>,
    /// The workloads that were already unhealthy.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub ill: BTreeSet<Workload>,
    /// The workloads with a Pod that had not been Ready for `settleTimeout`. They may always have restarted.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub unsteady: BTreeSet<Workload>,
    pub health: Health,
}

/// The state of a watched workload.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Health {
    /// When a pass first found enough Pods Ready. If it is broken: since when nothing has shown that again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ready_at: Option<Time>,
    /// When a pass first found it broken.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub broken_at: Option<Time>,
    /// Since when none of its new Pods has been Ready, or one has not been created.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub down_at: Option<Time>,
    /// Whether a retry has ended a halt since it broke. Only a later break halts the NodePool again.
    #[serde(rename = "cleared", skip_serializing_if = "std::ops::Not::not")]
    pub is_cleared: bool,
}

impl Health {
    /// Whether the workload has been neither Ready nor broken since its move.
    pub fn is_moving(self) -> bool {
        self.ready_at.is_none() && self.broken_at.is_none()
    }

    /// Returns when the workload has recovered if it stays Ready, or `None` if it isn't Ready.
    pub(crate) fn recovers_at(self, settle_timeout: TimeDelta) -> Option<Time> {
        self.ready_at.map(|ready_at| later(ready_at, settle_timeout))
    }
}

impl Watch {
    pub fn is_broken(&self) -> bool {
        self.health.broken_at.is_some()
    }

    /// Returns the earlier number of Ready Pods of this workload, or `None` if it isn't in this entry.
    pub fn pods_of(&self, workload: &Workload) -> Option<usize> {
        self.workloads.iter().find(|(own, _)| own == workload).map(|(_, pods)| *pods)
    }

    /// Returns the workloads that count toward a halt.
    pub fn counted(&self) -> impl Iterator<Item = &Workload> {
        let workloads = if self.is_broken() { &self.workloads[..] } else { &[] };
        workloads.iter().map(|(workload, _)| workload).filter(|workload| !self.ill.contains(workload))
    }

    /// Returns one entry for each state in `next`, which has the new state of each workload in order. Workloads without
    /// one are left out.
    pub fn split(&self, next: &[Option<Health>]) -> Vec<Self> {
        if !self.is_canary && next.iter().all(|health| *health == Some(self.health)) {
            return Vec::from_iter((!next.is_empty()).then(|| self.clone()));
        }
        let with_health = |health: Health| {
            let alike = self.workloads.iter().zip(next).filter(|(_, next)| **next == Some(health));
            let workloads = Vec::from_iter(alike.map(|(workload, _)| workload.clone()));
            let names = BTreeSet::from_iter(workloads.iter().map(|(workload, _)| workload.clone()));
            let (ill, unsteady) = (&self.ill & &names, &self.unsteady & &names);
            Self { claim: self.claim.clone(), is_canary: false, workloads: workloads.into(), ill, unsteady, health, ..*self }
        };
        BTreeSet::from_iter(next.iter().flatten().copied()).into_iter().map(with_health).collect()
    }

    /// Returns how many bytes the entry takes in the record.
    pub fn bytes(&self) -> usize {
        let workloads = self.workloads.iter().map(|(workload, _)| workload).chain(&self.ill).chain(&self.unsteady);
        OVERHEAD + self.claim.len() + workloads.map(Workload::bytes).sum::<usize>()
    }
}

/// Removes workloads until `watches` takes at most `room` bytes, and returns them. The namespace with the most loses its newer half, so
/// that no tenant crowds out another, and some workloads are watched to the end however fast a NodePool drains.
pub(crate) fn trim(watches: &mut Vec<Watch>, room: usize) -> Vec<Workload> {
    let mut dropped = Vec::new();
    while watches.iter().map(Watch::bytes).sum::<usize>() > room {
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        for (workload, _) in watches.iter().flat_map(|watch| watch.workloads.iter()) {
            *counts.entry(workload.namespace()).or_default() += 1;
        }
        let (largest, count) = counts.into_iter().max_by_key(|(_, count)| *count).unwrap_or_default();
        let mut seen = 0;
        let mut keeps = |workload: &Workload| {
            seen += usize::from(workload.namespace() == largest);
            let is_kept = workload.namespace() != largest || seen <= count / 2;
            dropped.extend((!is_kept).then(|| workload.clone()));
            is_kept
        };
        let trimmed = watches.iter().flat_map(|watch| {
            watch.split(&Vec::from_iter(watch.workloads.iter().map(|(workload, _)| keeps(workload).then_some(watch.health))))
        });
        *watches = trimmed.collect();
    }
    dropped
}
