//! RotationPolicies. A wrong field never hides the others: an Invalid policy starts nothing, but rotations in flight go
//! on with every field that can be read.

use chrono::{NaiveDate, TimeDelta, Weekday, WeekdaySet};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;

use crate::api::{budget::Nodes, keys, marks, zone::Zone};

pub mod drift;
pub mod read;
pub mod resolve;
pub mod status;

#[derive(Debug, Clone, PartialEq)]
pub struct Policy {
    pub name: String,
    pub uid: String,
    pub generation: i64,
    pub resource_version: String,
    /// `None` if it can't be read: the policy then selects no pool.
    pub selector: Option<LabelSelector>,
    /// Every field, with its default if it is unset or wrong.
    pub settings: Settings,
    /// Empty for a valid policy.
    pub problems: Vec<Problem>,
    /// The stored status, or `null`.
    pub status: serde_json::Value,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{path}: {message}")]
pub struct Problem {
    /// The field's path, such as `spec.maintenanceWindows[0].start`.
    pub path: String,
    /// The wrong value as JSON, and how a right one looks.
    pub message: String,
}

/// The way in which a node gets its replacement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
pub enum Way {
    Placeholder,
    Karpenter,
}

/// A claim is due when it is older.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AgeThreshold {
    /// Derived from the claim's own lifetime.
    Auto,
    Override(TimeDelta),
}

#[derive(Debug, Clone, PartialEq)]
pub struct Settings {
    pub age_threshold: AgeThreshold,
    /// It only makes nodes due. All that is forced follows `expireAfter`.
    pub max_age: Option<TimeDelta>,
    /// K in formulas.
    pub min_rotation_chances: i64,
    /// `spec.maintenanceWindows` without wrong ones.
    pub windows: Vec<Window>,
    /// `spec.blackouts` without wrong ones.
    pub blackouts: Vec<Blackout>,
    pub suspend: bool,
    /// PromQL.
    pub pause_while: Option<String>,
    pub drift_in_windows: bool,
    pub replace_drifted: bool,
    pub by: Way,
    pub at_once: Nodes,
    /// The rotations by placeholder that a pool may have in flight.
    pub max_surge: Nodes,
    pub ready_timeout: TimeDelta,
    pub cooldown_after: TimeDelta,
    /// Zero: moved Pods are not watched.
    pub settle_timeout: TimeDelta,
    pub failure_pause: TimeDelta,
    pub retry_backoff: TimeDelta,
    pub provisioning_estimate: Option<TimeDelta>,
    pub drain_estimate: Option<TimeDelta>,
    /// Stands for an unset terminationGracePeriod.
    pub drain_timeout: TimeDelta,
    /// Labels of `spec.surge.matchNodeRequirements`.
    pub required: Vec<String>,
    pub preferred: Vec<String>,
    /// Whether the policy leaves `required` unset.
    pub requires_default: bool,
    pub forceful_fallback: bool,
    pub whole_node_reservation: bool,
}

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
    /// Minutes from midnight of its first day to its end.
    pub fn end_minutes(&self) -> i64 {
        i64::from(self.end) + if self.end <= self.start { 24 * 60 } else { 0 }
    }
}

/// Returns the weekdays on which at least one of the windows starts.
pub fn open_days(windows: &[Window]) -> WeekdaySet {
    windows.iter().fold(WeekdaySet::EMPTY, |days, window| days.union(window.days))
}

/// The best day for one more window: the one that is farthest from all open days.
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
    /// May be empty.
    pub reason: String,
}

impl Settings {
    /// The zone for people: that of the first window.
    pub fn zone(&self) -> Zone {
        self.windows.first().map(|window| window.timezone).unwrap_or_default()
    }

    /// Whether passes watch the condition `Drifted` of all NodeClaims.
    pub fn uses_drift(&self) -> bool {
        self.by == Way::Karpenter || self.holds_drift()
    }

    /// Whether a pool that is large enough has several rotations by placeholder in flight.
    pub fn allows_several(&self) -> bool {
        self.by == Way::Placeholder && self.max_surge != Nodes::Count(1)
    }

    /// Whether drifted nodes are to go in the windows.
    pub fn holds_drift(&self) -> bool {
        self.drift_in_windows || self.replace_drifted
    }

    /// The settings that tell the pace of drift in a pool with so many nodes. With `driftInWindows`, Karpenter replaces
    /// drifted nodes whichever way the others go, and no placeholder launches nodes for them.
    pub fn for_drift(&self, nodes: usize) -> Self {
        let mut settings = self.clone();
        if self.drift_in_windows {
            let at_once = self.at_once.of(nodes).min(marks::QUEUE + 1);
            settings.by_karpenter(Nodes::Count(u32::try_from(at_once).unwrap_or(1)));
        }
        settings
    }

    /// Lets Karpenter replace so many nodes at a time. It knows no cooldown.
    pub fn by_karpenter(&mut self, at_once: Nodes) {
        (self.by, self.at_once, self.cooldown_after) = (Way::Karpenter, at_once, TimeDelta::zero());
    }

    /// The default of `failurePause`: as long as the cooldown, but at least ten minutes.
    pub fn default_failure_pause(cooldown_after: TimeDelta) -> TimeDelta {
        cooldown_after.max(TimeDelta::minutes(10))
    }
}

/// All defaults. The CRD has none: a default in stored objects would stay there when it changes, and couldn't be told
/// from a choice.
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
            drift_in_windows: false,
            replace_drifted: false,
            by: Way::Placeholder,
            at_once: Nodes::DEFAULT,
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
    /// Changes with each edit of the spec.
    pub fn version(&self) -> String {
        format!("{}/{}", self.uid, self.generation)
    }

    pub fn is_valid(&self) -> bool {
        self.problems.is_empty()
    }
}
