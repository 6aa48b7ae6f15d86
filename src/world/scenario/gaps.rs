//! Sums up the outages of a forecast for each workload.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::{
    pods::workload::Workload,
    schedule::window::Occurrence,
    world::history::{Gap, Gaps, Remedy},
};

/// The outages of one workload, with and without noderotation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct WorkloadGaps {
    pub kind: String,
    pub namespace: String,
    pub name: String,
    pub with: Gaps,
    pub without: Gaps,
    pub remedy: Remedy,
}

/// Counts the outages of each workload, sorted by namespace. Each NodePool is given as its windows, and its outages
/// with and without noderotation.
pub fn by_workload<'a>(pools: impl Iterator<Item = (&'a [Occurrence], [&'a [Gap]; 2])>) -> Vec<WorkloadGaps> {
    let mut all: BTreeMap<&Workload, WorkloadGaps> = BTreeMap::new();
    let none = |Gap { workload, remedy, .. }: &Gap| WorkloadGaps {
        kind: workload.kind().into(),
        namespace: workload.namespace().into(),
        name: workload.name().into(),
        with: Gaps::default(),
        without: Gaps::default(),
        remedy: *remedy,
    };
    for (windows, [with, without]) in pools {
        for gap in with {
            all.entry(&gap.workload).or_insert_with(|| none(gap)).with.add(gap, windows);
        }
        for gap in without {
            all.entry(&gap.workload).or_insert_with(|| none(gap)).without.add(gap, windows);
        }
    }
    all.into_values().collect()
}
