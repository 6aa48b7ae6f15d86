//! Policies for tests, as JSON.

use chrono::{DurationRound, TimeDelta};
use noderotation::clock::wall;
use noderotation_core::api::time::Time;
use serde_json::{Value, json};

pub const POLICIES: &str = "/apis/noderotation.io/v1alpha1/rotationpolicies";

/// A RotationPolicy for the pools with the label `rotate: <name>`. Its window is always open, and its times are short.
pub fn policy(name: &str) -> Value {
    json!({
        "apiVersion": "noderotation.io/v1alpha1",
        "kind": "RotationPolicy",
        "metadata": {"name": name},
        "spec": {
            "nodePoolSelector": {"matchLabels": {"rotate": name}},
            "maintenanceWindows": [{"timezone": "UTC", "days": ["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"], "start": "00:00", "end": "24:00"}],
            "ageThreshold": "1s",
            "surge": {"readyTimeout": "3m", "cooldownAfter": "0s", "failurePause": "0s", "retryBackoff": "3m"},
        },
    })
}

pub trait With {
    /// Changes one field of a policy, by its path below `spec`. `null` removes the field.
    fn with(self, path: &str, value: impl Into<Value>) -> Self;
}

impl With for Value {
    fn with(mut self, path: &str, value: impl Into<Value>) -> Self {
        *path.split('.').fold(&mut self["spec"], |field, key| &mut field[key]) = value.into();
        self
    }
}

/// A policy whose pool rests after one success.
pub fn once(name: &str) -> Value {
    policy(name).with("surge.cooldownAfter", "1h")
}

/// A policy under which no node is due by age.
pub fn by_placeholder(name: &str) -> Value {
    policy(name).with("ageThreshold", "100h")
}

/// A policy under which only drifted nodes are due.
pub fn replacing_drifted(name: &str) -> Value {
    by_placeholder(name).with("replaceDrifted", true)
}

/// The same policy with a daily window of an hour, which ends at this time.
pub fn ending(mut policy: Value, end: Time) -> Value {
    let window = &mut policy["spec"]["maintenanceWindows"][0];
    [window["start"], window["end"]] = [end - TimeDelta::hours(1), end].map(|time| json!(time.format("%R").to_string()));
    policy
}

/// Nodes that live for an hour are due after 5 seconds. They have this many chances from then on, one every 2 seconds.
pub fn with_chances(name: &str, chances: u64) -> Value {
    // The drain may take 30 s, and passes 8 s.
    let ready_timeout = 3600 - 5 - 2 * chances - 38;
    let policy = policy(name).with("ageThreshold", "auto").with("minRotationChances", chances);
    policy.with("surge.readyTimeout", format!("{ready_timeout}s")).with("surge.drainTimeout", "30s")
}

/// The API server runs on this machine, so this is its time, too.
pub fn now() -> Time {
    wall()
}

/// The first whole minute that is at least so many seconds ahead.
pub fn minute_after(seconds: i64) -> Time {
    (now() + TimeDelta::seconds(seconds + 60)).duration_trunc(TimeDelta::minutes(1)).unwrap()
}
