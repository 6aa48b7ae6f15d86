//! Defines a parsed RotationPolicy and its defaults. An invalid field never hides the others: an invalid policy starts
//! no rotation, but its valid fields are still available to those in flight.

use std::borrow::Cow;

use chrono::{NaiveDate, TimeDelta, Weekday, WeekdaySet};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;

use crate::api::{budget::Nodes, karpenter::NodePool, keys, zone::Zone};

pub mod drift;
pub mod read;
pub mod resolve;
pub mod status;
pub mod successor;

#[derive(Debug, Clone, PartialEq)]
pub struct Policy {
    pub name: String,
    pub uid: String,
    pub generation: i64,
    pub resource_version: String,
    /// The NodePool selector. If it is invalid, this is `None` and the policy selects no NodePool.
    pub selector: Option<LabelSelector>,
    /// The values of all fields, with defaults for those that are unset or invalid.
    pub settings: Settings,
    /// The validation errors. A valid policy has none.
    pub problems: Vec<Problem>,
    /// The edit that replaces its deprecated fields, if they have an effect.
    pub conversion: Option<Conversion>,
    /// The stored status, or `null`.
    pub status: serde_json::Value,
}

/// The edit that takes a policy's deprecated fields out.
#[derive(Debug, Clone, PartialEq)]
pub struct Conversion {
    /// Names the fields, and says what they mean until then.
    pub meaning: String,
    /// The merge patch for the policy.
    pub patch: serde_json::Value,
}

/// A validation error in one field.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{path}: {message}")]
pub struct Problem {
    /// The field's path, such as `spec.maintenanceWindows[0].start`.
    pub path: String,
    /// The invalid value as JSON, and what a valid one looks like.
    pub message: String,
}

/// The age at which a node is due for replacement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AgeThreshold {
    /// The age is derived from the NodeClaim's own lifetime.
    Auto,
    Override(TimeDelta),
}

/// The fields of a policy's spec, with defaults applied. `policy/read.rs` describes each.
#[derive(Debug, Clone, PartialEq)]
pub struct Settings {
    pub age_threshold: AgeThreshold,
    /// `spec.maxAge`. It only makes nodes due; anything forced depends on `expireAfter`.
    pub max_age: Option<TimeDelta>,
    /// How many windows a node should have between becoming due and expiring.
    pub min_rotation_chances: i64,
    /// The valid entries of `spec.maintenanceWindows`.
    pub windows: Vec<Window>,
    /// The valid entries of `spec.blackouts`.
    pub blackouts: Vec<Blackout>,
    pub suspend: bool,
    /// A PromQL query. No rotation starts while it has a result.
    pub pause_while: Option<String>,
    pub replace_drifted: bool,
    /// The number of rotations that a NodePool can have in flight.
    pub max_surge: Nodes,
    pub ready_timeout: TimeDelta,
    pub cooldown_after: TimeDelta,
    /// How long to wait for moved Pods to recover. With zero, they are not watched.
    pub settle_timeout: TimeDelta,
    pub failure_pause: TimeDelta,
    pub retry_backoff: TimeDelta,
    pub provisioning_estimate: Option<TimeDelta>,
    pub drain_estimate: Option<TimeDelta>,
    /// The longest expected drain if `terminationGracePeriod` is unset.
    pub drain_timeout: TimeDelta,
    /// The label keys in `spec.surge.matchNodeRequirements.required`.
    pub required: Vec<String>,
    pub preferred: Vec<String>,
    /// Whether the policy leaves `required` unset.
    pub requires_default: bool,
    pub forceful_fallback: bool,
    pub whole_node_reservation: bool,
}

/// One entry of `spec.maintenanceWindows`, in wall-clock time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Window {
    pub timezone: Zone,
    /// The days on which it starts.
    pub days: WeekdaySet,
    /// Minutes after midnight, 0 to 1439.
    pub start: u16,
    /// Minutes after midnight, 0 to 1440; not later than `start` means the next day.
    pub end: u16,
}

impl Window {
    /// Returns the minutes from midnight of the window's first day to its end; 1440 or more if it ends on the next day.
    pub fn end_minutes(&self) -> i64 {
        i64::from(self.end) + if self.end <= self.start { 24 * 60 } else { 0 }
    }
}

/// Returns the weekdays on which at least one of the windows starts.
pub fn open_days(windows: &[Window]) -> WeekdaySet {
    windows.iter().fold(WeekdaySet::EMPTY, |days, window| days.union(window.days))
}

/// Returns the weekday that is farthest from all `open` days, as the best one for another window. `None` if all are
/// open.
pub fn farthest_day(open: WeekdaySet) -> Option<Weekday> {
    let distance = |day: &Weekday| open.iter(Weekday::Mon).map(|other| day.days_since(other).min(other.days_since(*day))).min();
    WeekdaySet::ALL.difference(open).iter(Weekday::Mon).max_by_key(distance)
}

/// One entry of `spec.blackouts`: whole days on which nothing starts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Blackout {
    pub timezone: Zone,
    pub from: NaiveDate,
    /// The last day, which is part of the blackout.
    pub to: NaiveDate,
    /// A free-text reason, which may be empty.
    pub reason: String,
}

impl Settings {
    /// Returns the time zone in which times are shown: that of the first window, or UTC.
    pub fn zone(&self) -> Zone {
        self.windows.first().map(|window| window.timezone).unwrap_or_default()
    }

    /// Whether `maxSurge` allows several rotations at a time, in a large enough NodePool.
    pub fn allows_several(&self) -> bool {
        self.max_surge != Nodes::Count(1)
    }

    /// Returns the settings that apply to this NodePool. With a successor, each node needs a placeholder, because nothing else
    /// shows that the successor can launch a node.
    pub fn for_pool(&self, pool: &NodePool) -> Cow<'_, Self> {
        if pool.successor().is_none() { Cow::Borrowed(self) } else { Cow::Owned(Self { forceful_fallback: false, ..self.clone() }) }
    }

    /// Returns the default of `failurePause`: as long as the cooldown, but at least ten minutes.
    pub fn default_failure_pause(cooldown_after: TimeDelta) -> TimeDelta {
        cooldown_after.max(TimeDelta::minutes(10))
    }
}

/// The defaults are defined here and not in the CRD. A CRD default would be stored in objects, where it would outlive a
/// change of the default and look like the user's choice.
impl Default for Settings {
    fn default() -> Self {
        let cooldown_after = TimeDelta::minutes(10);
        Self {
            age_threshold: AgeThreshold::Auto,
            max_age: None,
            min_rotation_chances: 2,
            windows: Vec::new(),
            blackouts: Vec::new(),
            suspend: false,
            pause_while: None,
            replace_drifted: false,
            max_surge: Nodes::Count(1),
            ready_timeout: TimeDelta::minutes(15),
            cooldown_after,
            settle_timeout: TimeDelta::minutes(10),
            failure_pause: Self::default_failure_pause(cooldown_after),
            retry_backoff: TimeDelta::minutes(30),
            provisioning_estimate: None,
            drain_estimate: None,
            drain_timeout: TimeDelta::hours(1),
            // Zonal volumes can follow, images run, and prices stay.
            required: [keys::ZONE_LABEL, "kubernetes.io/arch", keys::CAPACITY_TYPE_LABEL].map(String::from).into(),
            preferred: Vec::new(),
            requires_default: true,
            forceful_fallback: false,
            whole_node_reservation: false,
        }
    }
}

impl Policy {
    /// Returns `UID/generation`, which changes with each edit of the spec.
    pub fn version(&self) -> String {
        format!("{}/{}", self.uid, self.generation)
    }

    pub fn is_valid(&self) -> bool {
        self.problems.is_empty()
    }
}
