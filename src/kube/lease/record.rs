//! Parses the stored Lease, including the result of the last pass, and determines whether it is held.

use std::{collections::BTreeMap, fmt, time::Duration};

use chrono::TimeDelta;
use noderotation_core::api::{
    keys::{FREEZE, FREEZE_REASON, FREEZES_SEEN, LAST_PASS},
    query::QueryResult,
    time::{Time, later, parse_annotation, to_annotation},
};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{freezes::Seen, setup::Setup};

/// The longest Lease duration of a pass, in seconds. It also applies if another tool wrote an invalid duration, or
/// none.
const LONGEST: i64 = 130;
/// A Lease that expires further in the future than this was written with a wrong clock, and counts as free.
pub(crate) const LONGEST_HOLD: Duration = Duration::from_secs(2 * LONGEST.unsigned_abs());

/// The current holder of the Lease, and the period for which it holds it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Held {
    pub by: String,
    pub since: Option<Time>,
    pub until: Time,
}

impl fmt::Display for Held {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let since = self.since.map(|since| format!(" since {}", to_annotation(since))).unwrap_or_default();
        write!(formatter, "the Lease is held by {}{since}, until {} at the latest", self.by, to_annotation(self.until))
    }
}

/// The fields and annotations of the Lease that noderotation uses.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Record {
    pub version: String,
    /// Empty if the Lease is free.
    pub holder: String,
    /// When the Lease was acquired or released.
    pub since: Option<Time>,
    /// When the Lease expires.
    pub until: Option<Time>,
    /// How often the Lease has been acquired (`leaseTransitions`).
    pub transitions: i64,
    pub last: Option<LastPass>,
    /// The value of the freeze of all NodePools.
    pub freeze: Option<String>,
    pub freezes_seen: Seen,
    /// The stored reason for the freeze of all NodePools.
    pub freeze_reason: Option<String>,
}

impl Record {
    /// Parses a Lease object. A malformed field counts as missing.
    pub fn read(lease: &Value) -> Self {
        let (metadata, spec) = (&lease["metadata"], &lease["spec"]);
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let first = |times: [&Value; 3]| times.into_iter().find_map(|time| parse_annotation(time.as_str()?));
        let seconds = spec["leaseDurationSeconds"].as_i64().filter(|seconds| (1..=LONGEST).contains(seconds)).unwrap_or(LONGEST);
        let renewed = first([&spec["renewTime"], &spec["acquireTime"], &metadata["creationTimestamp"]]);
        Self {
            version: text(&metadata["resourceVersion"]),
            holder: text(&spec["holderIdentity"]),
            since: first([&spec["acquireTime"], &spec["renewTime"], &metadata["creationTimestamp"]]),
            until: renewed.map(|renewed| later(renewed, TimeDelta::seconds(seconds))),
            transitions: spec["leaseTransitions"].as_i64().unwrap_or(0),
            last: metadata["annotations"][LAST_PASS].as_str().and_then(|text| serde_json::from_str(text).ok()),
            freeze: metadata["annotations"][FREEZE].as_str().map(str::to_owned),
            freeze_reason: metadata["annotations"][FREEZE_REASON].as_str().map(str::to_owned),
            freezes_seen: serde_json::from_str(&text(&metadata["annotations"][FREEZES_SEEN])).unwrap_or_default(),
        }
    }

    /// Returns the flags of the last scheduled pass, if it recorded them on the Lease.
    pub fn setup(&self) -> Option<Setup> {
        self.last.as_ref()?.setup
    }

    /// Returns who holds the Lease at `now`, and until when. Returns `None` if it is released or expired.
    pub fn held(&self, now: Time) -> Option<Held> {
        let until = self.until.filter(|until| now < *until && (*until - now).to_std().is_ok_and(|left| left <= LONGEST_HOLD))?;
        (!self.holder.is_empty()).then(|| Held { by: self.holder.clone(), since: self.since, until })
    }
}

/// The maximum number of NodePools, and of queries, that are recorded.
const NAMED: usize = 20;
/// The maximum number of characters of a stored reason.
const MAX_MESSAGE_CHARS: usize = 300;

/// The result of the last pass. It is written to the Lease on release, because the log is deleted with the Pod.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LastPass {
    /// The end time, in RFC 3339.
    pub ended_at: String,
    pub exit_code: u8,
    /// When this pass, or an earlier one, last updated the histories of the NodePools.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub looked_at: Option<Time>,
    /// The NodePools that failed.
    #[serde(default)]
    pub failed: Vec<String>,
    /// The reason for an early end, or the stages with errors. Empty if nothing failed.
    #[serde(default)]
    pub why: String,
    /// The API server's error message, if it forbids creating Events.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub events_refused: Option<String>,
    /// Why the last pass that needed the local volumes couldn't list them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volumes_unlisted: Option<String>,
    /// A warning if the pass started much later than `--cadence` implies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub late: Option<String>,
    /// The results of the `pauseWhile` queries, by query.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub pause_while: BTreeMap<String, QueryResult>,
    /// The flags of the last scheduled pass. A manual pass leaves them unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub setup: Option<Setup>,
}

impl LastPass {
    /// Returns when the pass ended; `None` if the stored time is invalid.
    pub fn ended(&self) -> Option<Time> {
        parse_annotation(&self.ended_at)
    }

    /// Creates the record of a pass that ends `now`. Truncates `failed` (NodePool names) and `why`, because annotations
    /// have a size limit.
    pub fn new(now: Time, exit_code: u8, failed: impl Iterator<Item = String>, why: &str) -> Self {
        Self {
            ended_at: to_annotation(now),
            exit_code,
            failed: failed.take(NAMED).collect(),
            why: why.chars().take(MAX_MESSAGE_CHARS).collect(),
            ..Self::default()
        }
    }

    /// Adds the results of `pauseWhile` queries. If there are too many, keeps those that pause rotations first.
    pub fn with_queries(self, results: BTreeMap<String, QueryResult>) -> Self {
        let mut results = Vec::from_iter(results);
        results.sort_by_key(|(_, result)| *result == QueryResult::Empty);
        Self { pause_while: results.into_iter().take(NAMED).collect(), ..self }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::fixture::at;

    #[test]
    fn a_hold_ends_after_its_duration_or_the_longest_one() {
        let time = |clock: &str| at(&format!("2026-11-30T{clock}Z"));
        let seven = time("07:00:00");
        let spec = |holder, field: &str, seconds: Value| json!({"holderIdentity": holder, field: seven, "leaseDurationSeconds": seconds});
        let renewed = |seconds| spec("b", "renewTime", seconds);
        let cases = [
            (renewed(json!(15)), "07:00:14.999", Some("07:00:15")),
            (renewed(json!(15)), "07:00:15", None),
            (spec("b", "acquireTime", json!(15)), "07:00:01", Some("07:00:15")),
            // Without a time, it counts from its creation.
            (json!({"holderIdentity": "b", "renewTime": null}), "06:02:09", Some("06:02:10")),
            (json!({"holderIdentity": "b"}), "06:02:10", None),
            (spec("", "renewTime", json!(55)), "07:00:00", None),
            (json!({}), "06:00:00", None),
            // Two API servers' clocks may differ a little, but not by an hour.
            (renewed(json!(55)), "06:59:00", Some("07:00:55")),
            (renewed(json!(55)), "06:00:00", None),
        ];
        let of_no_pass = [json!(null), json!(0), json!(-5), json!(131), json!(u64::MAX), json!("20"), json!(1.5), json!({})];
        for (spec, now, until) in cases.into_iter().chain(of_no_pass.map(|seconds| (renewed(seconds), "07:00:01", Some("07:02:10")))) {
            let record = Record::read(&json!({"metadata": {"creationTimestamp": time("06:00:00")}, "spec": spec}));
            assert_eq!(record.held(time(now)).map(|held| held.until), until.map(time), "{spec} at {now}");
        }
    }

    #[test]
    fn it_is_bounded_and_an_older_one_is_read() {
        let now = parse_annotation("2026-12-05T02:00:00Z").unwrap();
        let pass = LastPass::new(now, 1, (0..100).map(|number| format!("pool-{number}")), &"é".repeat(1000));
        assert_eq!((pass.failed.len(), pass.why.chars().count()), (20, 300));
        let of_an_older_version: LastPass = serde_json::from_str(r#"{"endedAt":"x","exitCode":0}"#).unwrap();
        assert_eq!(of_an_older_version, LastPass { ended_at: "x".into(), ..LastPass::default() });
    }
}
