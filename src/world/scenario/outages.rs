//! Sums up the outages of a forecast for each workload.

use std::collections::BTreeMap;

use noderotation_core::{pods::workload::Workload, schedule::window::Occurrence};
use serde::Serialize;

use crate::world::history::{OutageCounts, Remedy, WorkloadOutage};

/// The outages of one workload, with and without noderotation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct WorkloadOutages {
    pub kind: String,
    pub namespace: String,
    pub name: String,
    pub with: OutageCounts,
    pub without: OutageCounts,
    pub remedy: Remedy,
}

/// Counts the outages of each workload, sorted by namespace. Each NodePool provides its windows, and its outages with
/// and without noderotation.
pub(crate) fn by_workload<'a>(pools: impl Iterator<Item = (&'a [Occurrence], [&'a [WorkloadOutage]; 2])>) -> Vec<WorkloadOutages> {
    let mut all: BTreeMap<&Workload, WorkloadOutages> = BTreeMap::new();
    let none = |WorkloadOutage { workload, remedy, .. }: &WorkloadOutage| WorkloadOutages {
        kind: workload.kind().into(),
        namespace: workload.namespace().into(),
        name: workload.name().into(),
        with: OutageCounts::default(),
        without: OutageCounts::default(),
        remedy: *remedy,
    };
    for (windows, [with, without]) in pools {
        for outage in with {
            all.entry(&outage.workload).or_insert_with(|| none(outage)).with.add(outage, windows);
        }
        for outage in without {
            all.entry(&outage.workload).or_insert_with(|| none(outage)).without.add(outage, windows);
        }
    }
    all.into_values().collect()
}
