//! Summarizes one window over all NodePools of a policy. Only the pass that records the window in the last of these
//! NodePools gets the summary, so it is never sent twice.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    api::{time::Time, zone::Zone},
    policy::{Policy, resolve::governing},
    rotation::notice::Notice,
    schedule::window::{Occurrence, Schedule},
    stored::history::{Gap, History, Window},
    view::View,
};

/// The summary of one closed window across all NodePools of a policy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Digest {
    pub policy: String,
    pub zone: Zone,
    pub window: Occurrence,
    /// When the next window opens. `None` if the schedule is always open, or never opens again.
    pub next: Option<Time>,
    pub pools: BTreeMap<String, Window>,
    /// The periods of missed passes that overlap the window.
    pub gaps: BTreeSet<Gap>,
    /// The workloads that have not recovered from a drain in these pools.
    pub not_back: BTreeSet<String>,
}

/// The last window that this pass has closed in each NodePool, with the updated history, by NodePool name.
pub type Closed = BTreeMap<String, (Occurrence, History)>;

/// Returns a summary for each policy whose window this pass has completed. `outages` are
/// the Events `WorkloadNotBack` of this pass.
pub fn digests(view: &View, closed: &Closed, outages: &[Notice], now: Time) -> Vec<Digest> {
    if closed.is_empty() {
        return Vec::new();
    }
    view.policies.values().filter_map(|policy| digest(view, policy, closed, outages, now)).collect()
}

/// Returns the summary of a policy's last window, unless one of its NodePools has not recorded that window yet.
fn digest(view: &View, policy: &Policy, closed: &Closed, outages: &[Notice], now: Time) -> Option<Digest> {
    let mut histories = BTreeMap::new();
    for (name, pool) in &view.pools {
        if governing(&view.policies, &pool.metadata.labels).first().is_some_and(|first| first.name == policy.name) {
            let history = closed.get(name).map(|(_, history)| history.clone()).or_else(|| History::of(&pool.metadata));
            histories.extend(history.map(|history| (name, history)));
        }
    }
    let window = histories.keys().filter_map(|name| closed.get(*name)).map(|(window, _)| *window).max()?;
    let is_pending = |history: &History| history.policy == policy.version() && history.since < window.end;
    if histories.values().any(is_pending) {
        return None;
    }
    let entry = |history: &History| history.windows.iter().rfind(|entry| entry.closes_at == window.end).cloned();
    let gaps = histories.values().flat_map(|history| history.gaps.iter().copied());
    let schedule = Schedule::from_settings(&policy.settings, now);
    Some(Digest {
        policy: policy.name.clone(),
        zone: policy.settings.zone(),
        window,
        next: schedule.next_start(window.end),
        pools: histories.iter().filter_map(|(name, history)| Some(((*name).clone(), entry(history)?))).collect(),
        gaps: gaps.filter(|gap| gap.from < window.end && window.start < gap.to).collect(),
        not_back: outages.iter().filter(|outage| histories.contains_key(&outage.pool)).map(|outage| outage.subject.clone()).collect(),
    })
}
