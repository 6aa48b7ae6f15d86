//! Stores the counters for metrics in an annotation of the NodePool. The write that decides an outcome also counts it,
//! so each outcome counts exactly once.

use chrono::TimeDelta;
use serde::{Deserialize, Serialize};

use crate::api::{keys, meta::Meta};

/// Upper bounds of the histograms' buckets, in seconds; the last, infinite one is the count.
pub const BUCKETS: [i64; 11] = [30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 21600, 86400];

/// The number of rotations by outcome.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Outcomes {
    pub success: u64,
    /// Attempts that failed, for example at `readyTimeout`.
    pub failure: u64,
    /// Rotations whose NodeClaim something other than noderotation deleted first.
    pub expired: u64,
    /// Rotations started without a surge.
    pub fallback: u64,
}

/// A NodePool's counters since a policy first applied to it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Totals {
    #[serde(flatten)]
    pub outcomes: Outcomes,
    /// Windows in which nothing could be started though something was due.
    pub window_missed: u64,
    /// Nodes that Karpenter expired at their deadlines, with or without a rotation in flight.
    #[serde(skip_serializing_if = "is_zero")]
    pub nodes_expired: u64,
    /// Drains of rotations in which Karpenter deleted Pods by force.
    #[serde(skip_serializing_if = "is_zero")]
    pub drains_forced: u64,
    pub surge_wait: Histogram,
    pub drain: Histogram,
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

/// A histogram over [`BUCKETS`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Histogram {
    pub count: u64,
    /// The sum of the samples, in seconds.
    pub sum: u64,
    /// Samples per bucket, not cumulative.
    pub buckets: [u64; BUCKETS.len()],
}

impl Histogram {
    /// Adds a sample; a negative one counts as zero.
    pub fn observe(&mut self, sample: TimeDelta) {
        let seconds = sample.num_seconds().max(0);
        self.count = self.count.saturating_add(1);
        self.sum = self.sum.saturating_add(seconds.unsigned_abs());
        if let Some(bucket) = BUCKETS.iter().zip(&mut self.buckets).find(|(bound, _)| seconds <= **bound).map(|(_, bucket)| bucket) {
            *bucket = bucket.saturating_add(1);
        }
    }
}

impl Totals {
    /// Parses the NodePool's `totals` annotation; all counters are 0 if it is absent. After an error, callers restart
    /// at 0.
    pub fn of(pool: &Meta) -> Result<Self, String> {
        pool.annotation(keys::TOTALS).map_or(Ok(Self::default()), Self::read)
    }

    /// Parses the JSON of a `totals` annotation. The error is the parser's message.
    pub fn read(text: &str) -> Result<Self, String> {
        serde_json::from_str(text).map_err(|error| error.to_string())
    }

    /// Serializes the counters as JSON, for the NodePool's `totals` annotation.
    pub fn to_annotation(&self) -> String {
        // Plain numbers under fixed keys: serialization has no way to fail.
        serde_json::to_string(self).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn totals_survive_their_annotation() {
        let mut totals = Totals { outcomes: Outcomes { success: 3, ..Outcomes::default() }, window_missed: 1, ..Totals::default() };
        totals.surge_wait.observe(TimeDelta::seconds(30));
        totals.surge_wait.observe(TimeDelta::seconds(31));
        totals.drain.observe(TimeDelta::days(2));
        let mut pool = Meta::default();
        pool.annotations.insert(keys::TOTALS.into(), totals.to_annotation());
        assert_eq!(Totals::of(&pool), Ok(totals.clone()));
        assert_eq!(totals.surge_wait, Histogram { count: 2, sum: 61, buckets: [1, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0] });
        assert_eq!(totals.drain, Histogram { count: 1, sum: 172_800, buckets: [0; 11] });
        pool.annotations.insert(keys::TOTALS.into(), "{\"success\":".into());
        assert!(Totals::of(&pool).is_err());
    }
}
