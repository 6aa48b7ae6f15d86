//! Collects and describes the freezes that `status` shows.

use std::collections::BTreeMap;

use noderotation_core::{
    api::{
        keys,
        time::{Time, to_annotation},
    },
    rotation::report::problems::is_long_freeze,
};
use serde::Serialize;

use crate::{
    cli::{
        calendar::{Calendar, is_indefinite},
        freeze::reason,
        relative_time::relative_to,
        screen::{Styled, Tone},
    },
    kube::lease::{Record, freezes::Freeze},
    pass::Look,
};

/// The freeze that applies to one NodePool.
#[derive(Serialize)]
pub(crate) struct FrozenPool {
    pub pool: String,
    #[serde(flatten)]
    pub freeze: Freeze,
    /// The text of `freeze --reason`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// Returns the active freezes of the selected NodePools, and those that were removed early.
pub(super) fn collect(Look { view, decision, .. }: &Look, lease: &Record, now: Time) -> Vec<FrozenPool> {
    let frozen = |(pool, freeze): (String, Freeze)| {
        let of_pool = || view.pools.get(&pool)?.metadata.annotation(keys::FREEZE_REASON);
        let stored = if freeze.all { lease.freeze_reason.as_deref() } else { of_pool() };
        FrozenPool { reason: stored.and_then(|stored| reason::read(stored, freeze.until)), pool, freeze }
    };
    lease.freezes_seen.updated(view, now).0.into_iter().filter(|(pool, _)| decision.steps.contains_key(pool)).map(frozen).collect()
}

impl FrozenPool {
    /// Whether the freeze is active, and lasts for more than a year.
    pub(crate) fn is_long(&self, now: Time) -> bool {
        self.freeze.removed_at.is_none() && is_long_freeze(self.freeze.until, now)
    }

    /// Returns the end of a sentence that says how long the NodePool is frozen, and why.
    pub(crate) fn describe(&self, calendar: Calendar) -> String {
        let until = self.freeze.until;
        let length = if is_indefinite(until) { "indefinitely".into() } else { format!("until {}", calendar.date_time(until)) };
        match &self.reason {
            Some(reason) => format!("frozen {length} (reason: {reason})."),
            None => format!("frozen {length}."),
        }
    }
}

/// Returns one line for each distinct freeze, with the NodePools that it applies to.
pub(super) fn describe<'a>(freezes: impl IntoIterator<Item = &'a FrozenPool>, calendar: Calendar) -> Vec<Styled> {
    let mut alike: BTreeMap<(Freeze, &Option<String>), Vec<&FrozenPool>> = BTreeMap::new();
    freezes.into_iter().for_each(|frozen| alike.entry((frozen.freeze, &frozen.reason)).or_default().push(frozen));
    let line = |frozen: Vec<&FrozenPool>| {
        let Freeze { until, all, removed_at } = frozen[0].freeze;
        let pools = if all { "All NodePools".into() } else { Vec::from_iter(frozen.iter().map(|one| one.pool.as_str())).join(", ") };
        match removed_at.map(|removed| relative_to(removed, calendar.now)) {
            Some(ago) => {
                let until = calendar.localize_timestamps(&to_annotation(until));
                Styled(format!("{pools}: the freeze until {until} was removed early, {ago}."), Tone::Bad)
            }
            None => Styled(format!("{pools}: {}", frozen[0].describe(calendar)), Tone::Warning),
        }
    };
    alike.into_values().map(line).collect()
}
