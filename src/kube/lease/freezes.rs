//! Handles the freezes on the Lease, which every pass reads and no GitOps tool owns: the freeze of all NodePools, and
//! the record by which a pass notices that a freeze was removed early.

use std::collections::BTreeMap;

use chrono::{SubsecRound, TimeDelta};
use noderotation_core::{
    api::{
        events::Reason,
        keys,
        meta::Stamp,
        time::{Time, parse_annotation, to_annotation},
    },
    rotation::notice::{Notice, Regarding},
    view::View,
};
use serde::{Deserialize, Serialize};

/// How long `status` reports a freeze that was removed early.
const REPORT_PERIOD: TimeDelta = TimeDelta::days(1);
/// The maximum number of NodePools in the record, because an object's annotations are limited to 256 KiB.
const POOLS: usize = 1000;

/// Copies the cluster-wide freeze `value` to each NodePool in `view` that has no freeze or a shorter one, so that the
/// rules only deal with one kind of freeze.
pub(crate) fn freeze_all(view: &mut View, value: &str) {
    // A freeze that can't be parsed never ends.
    let end = |value: &str| parse_annotation(value).unwrap_or(Time::MAX_UTC);
    for pool in view.pools.values_mut().filter(|pool| pool.metadata.annotation(keys::FREEZE).map(end) < Some(end(value))) {
        pool.metadata.annotations.extend([(keys::FREEZE.into(), value.into()), (keys::FROZEN_BY_LEASE.into(), String::new())]);
    }
}

/// The freezes that a pass has observed, by NodePool.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seen(pub BTreeMap<String, Freeze>);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Freeze {
    pub until: Time,
    /// Whether it is the freeze of all NodePools.
    pub all: bool,
    /// When a pass first noticed that the freeze had been removed.
    pub removed_at: Option<Time>,
}

impl Seen {
    /// Returns the NodePools' current freezes, plus the recorded ones that were removed before their end, marked as
    /// removed.
    pub fn updated(&self, view: &View, now: Time) -> Self {
        let freezes = view.pools.iter().filter_map(|(name, pool)| {
            let all = pool.metadata.annotation(keys::FROZEN_BY_LEASE).is_some();
            let freeze = match pool.metadata.stamp(keys::FREEZE) {
                Stamp::At(until) if now < until => Freeze { until, all, removed_at: None },
                // The NodePool is still frozen, and a separate Event reports that.
                Stamp::Unreadable => return None,
                _ => {
                    let seen =
                        self.0.get(name).filter(|seen| now < seen.until && seen.removed_at.is_none_or(|at| now - at < REPORT_PERIOD))?;
                    Freeze { removed_at: seen.removed_at.or(Some(now.trunc_subsecs(0))), ..*seen }
                }
            };
            Some((name.clone(), freeze))
        });
        Self(freezes.take(POOLS).collect())
    }

    /// Returns an Event for each freeze that was removed early since the record `before`.
    pub fn removals(&self, before: &Self, view: &View) -> Vec<Notice> {
        let removed = self.0.iter().filter(|(pool, freeze)| freeze.removed_at.is_some() && before.0.get(*pool) != Some(freeze));
        let notice = |(pool, freeze): (&String, &Freeze)| {
            let message = format!(
                "The freeze until {} was removed early, and not by `noderotation unfreeze`, so rotations can start again. If a GitOps \
                 tool removed it, use `noderotation freeze --all`, or add the freeze annotation to the NodePool in Git.",
                to_annotation(freeze.until)
            );
            Some(Notice::new(Reason::FreezeRemoved, Regarding::pool(&view.pools.get(pool)?.metadata), pool, message))
        };
        removed.filter_map(notice).collect()
    }
}
