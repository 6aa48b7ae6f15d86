//! The fields of a RotationPolicy, each declared once: name, help, type and default. From here come the policies that
//! the engine uses and the schema in `crds/`.
//!
//! The reader names every problem, and uses every other field. The API server already refuses most problems. It can't
//! judge zone names, and it has never seen the files of `check`.

use std::collections::BTreeSet;

use chrono::WeekdaySet;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, LabelSelectorRequirement};
use serde_json::Value;

use self::kinds::{
    AGE, BOOLEAN, CHANCES, DATE, DAYS, DURATION, END, LABEL_KEY, LABEL_KEYS, LABEL_VALUE, LABEL_VALUES, NEVER, ONE, OPERATOR,
    READY_TIMEOUT, REASON, RETRY_BACKOFF, START, ZONE,
};
use super::{Blackout, Policy, Problem, Settings, Window};
use crate::{api::line::one_line, policy::Way};

mod fields;
mod kinds;

pub use fields::{Fields, Kind, List, Reader, is_unknown};
pub use kinds::{AT_ONCE, duration, is_label_key};

/// Reads one object; everything that is wrong with it becomes a [`Problem`].
pub fn policy(object: &Value) -> Policy {
    let metadata = &object["metadata"];
    let text = |field: &str| metadata[field].as_str().unwrap_or_default().to_owned();
    let mut policy = Policy {
        name: one_line(&text("name")).into_owned(),
        uid: text("uid"),
        generation: metadata["generation"].as_i64().unwrap_or_default(),
        resource_version: text("resourceVersion"),
        selector: None,
        settings: Settings::default(),
        problems: Vec::new(),
        status: object["status"].clone(),
    };
    match &object["spec"] {
        Value::Null => {
            let message = "missing: must have nodePoolSelector and maintenanceWindows".into();
            policy.problems.push(Problem { path: "spec".into(), message });
        }
        fields => {
            let (selector, settings) = (&mut policy.selector, &mut policy.settings);
            Reader::read(fields, "spec", &mut policy.problems, |fields| spec(fields, selector, settings));
        }
    }
    policy
}

fn spec(spec: &mut impl Fields, chosen: &mut Option<LabelSelector>, settings: &mut Settings) {
    spec.require(&["nodePoolSelector", "maintenanceWindows"]);
    *chosen = spec.object(
        "nodePoolSelector",
        "The NodePools it selects, by their labels. {} selects every NodePool. Of several policies that match, the one with the most\n\
         constraints governs; equally many are a conflict, and nothing starts.",
        selector,
    );
    spec.set(
        &mut settings.age_threshold,
        "ageThreshold",
        "The age past which a node is replaced: `auto` derives it from the node's own lifetime and the windows; a duration\n\
         (such as 10d or 240h) overrides that. Default: auto.",
        &AGE,
    );
    let help = "The age that no node should pass, such as 21d. Nodes are due early enough for it, but nothing is forced. Default: none.";
    settings.max_age = spec.value("maxAge", help, &kinds::MAX_AGE);
    spec.set(
        &mut settings.min_rotation_chances,
        "minRotationChances",
        "How many windows a node gets to be replaced in before its deadline. Default: 2.",
        &CHANCES,
    );
    settings.windows = spec.objects(
        "maintenanceWindows",
        ["When rotations may start: inside any of these windows.", "A time of the week during which rotations may start."],
        1..=64,
        "must list at least one window, each with timezone, days, start and end: without one, nothing may ever start",
        window,
    );
    settings.blackouts = spec.objects(
        "blackouts",
        ["Days on which nothing starts, whatever the windows say. Default: none.", "Days on which nothing starts."],
        0..=64,
        "must be a list of blackouts, each with timezone, from and to",
        blackout,
    );
    spec.set(&mut settings.suspend, "suspend", "Whether every start is stopped; a rotation in flight goes on. Default: false.", &BOOLEAN);
    let help = "A query in PromQL: nothing starts while it has a result, or can't be evaluated, unless nodes would expire.\n\
                Passes need --prometheus. Default: none.";
    settings.pause_while = spec.value("pauseWhile", help, &kinds::QUERY);
    let help = "Whether Karpenter may replace drifted nodes only while a rotation may start. Default: false.";
    spec.set(&mut settings.drift_in_windows, "driftInWindows", help, &BOOLEAN);
    let help = "Whether a drifted node is due, and goes by placeholder. The NodePool needs a budget that forbids drift. Default: false.";
    spec.set(&mut settings.replace_drifted, "replaceDrifted", help, &BOOLEAN);
    spec.object("surge", "How a node is replaced.", |fields| {
        surge(fields, settings);
        way(fields, settings);
    });
    spec.object("prePull", "Reserved: pulling images ahead is not supported.", |fields| {
        fields.value("enabled", "Only false. Default: false.", &NEVER);
    });
    one_way_for_drift(spec, settings);
}

fn one_way_for_drift(spec: &mut impl Fields, settings: &Settings) {
    spec.rule(
        "replaceDrifted",
        "!(has(self.replaceDrifted) && self.replaceDrifted && has(self.driftInWindows) && self.driftInWindows)",
        "replaceDrifted and driftInWindows exclude each other: remove one",
        !(settings.replace_drifted && settings.drift_in_windows),
    );
    spec.rule(
        "replaceDrifted",
        "!(has(self.replaceDrifted) && self.replaceDrifted && has(self.surge) && has(self.surge.by) && self.surge.by == 'Karpenter')",
        "replaceDrifted doesn't apply with surge.by: Karpenter: use driftInWindows, or by: Placeholder",
        !(settings.replace_drifted && settings.by == Way::Karpenter),
    );
}

fn selector(selector: &mut impl Fields) -> LabelSelector {
    let value = Kind { schema: r#"{"type": "string"}"#, ..LABEL_VALUE };
    LabelSelector {
        match_labels: selector.map("matchLabels", "Labels that must have exactly these values.", &LABEL_KEY, &value),
        match_expressions: Some(selector.objects(
            "matchExpressions",
            ["Further constraints; all must hold.", "One constraint of a label selector."],
            0..=32,
            "must be a list of constraints, each with key, operator and values",
            expression,
        )),
    }
}

fn expression(expression: &mut impl Fields) -> Option<LabelSelectorRequirement> {
    expression.require(&["key", "operator"]);
    let key = expression.value("key", "The label.", &LABEL_KEY);
    let operator = expression.value("operator", "How it is compared.", &OPERATOR);
    let values = expression.list("values", "The values it is compared with.", &LABEL_VALUES);
    expression.rule(
        "values",
        "self.operator in ['In', 'NotIn'] ? has(self.values) && size(self.values) > 0 : !has(self.values) || size(self.values) == 0",
        "In and NotIn need at least one value, Exists and DoesNotExist take none",
        operator.as_deref().is_none_or(|operator| matches!(operator, "In" | "NotIn") == values.iter().flatten().next().is_some()),
    );
    Some(LabelSelectorRequirement { key: key?, operator: operator?, values })
}

fn window(window: &mut impl Fields) -> Option<Window> {
    window.require(&["days", "end", "start", "timezone"]);
    let zone = "The zone its times are in: a name of the IANA database, such as Europe/Berlin or UTC. PST and UTC+2 are none.";
    let timezone = window.value("timezone", zone, &ZONE);
    let days = window.list("days", "The days on which it starts: Mon, Tue, Wed, Thu, Fri, Sat, Sun, or ranges such as Mon-Fri.", &DAYS);
    let start = window.value("start", "Its first minute, \"HH:MM\" from \"00:00\" to \"23:59\".", &START);
    let help = "The first minute after it, \"HH:MM\" from \"00:00\" to \"24:00\". Not later than start: on the next day.";
    let end = window.value("end", help, &END);
    let message = "end must be another time than start; a whole day is \"00:00\" to \"24:00\"";
    window.rule("end", "self.start != self.end", message, start != end);
    Some(Window { timezone: timezone?, days: days?.into_iter().fold(WeekdaySet::EMPTY, WeekdaySet::union), start: start?, end: end? })
}

fn blackout(blackout: &mut impl Fields) -> Option<Blackout> {
    blackout.require(&["from", "timezone", "to"]);
    let zone = "The zone its days are in: a name of the IANA database, such as Europe/Berlin or UTC. PST and UTC+2 are none.";
    let timezone = blackout.value("timezone", zone, &ZONE);
    let from = blackout.value("from", "The first day, \"YYYY-MM-DD\".", &DATE);
    let to = blackout.value("to", "The last day, \"YYYY-MM-DD\"; it is part of the blackout.", &DATE);
    let reason = blackout.value("reason", "Why, for people. Default: none.", &REASON).unwrap_or_default();
    blackout.rule("to", "self.from <= self.to", "to must not be before from: both days are part of the blackout", from <= to);
    Some(Blackout { timezone: timezone?, from: from?, to: to?, reason })
}

fn surge(surge: &mut impl Fields, settings: &mut Settings) {
    surge.value("maxUnavailable", "Only 1. For more nodes at a time, set maxSurge. Default: 1.", &ONE);
    let help = "Nodes of a pool that placeholders replace at a time: a number, or a share of the pool. More than 100 count as 100.\n\
                The first node of a window goes alone. Default: 1.";
    surge.set(&mut settings.max_surge, "maxSurge", help, &AT_ONCE);
    surge.set(
        &mut settings.ready_timeout,
        "readyTimeout",
        "How long a replacement may take to become Ready before the attempt is rolled back; longer than 0. Default: 15m.",
        &READY_TIMEOUT,
    );
    surge.set(
        &mut settings.cooldown_after,
        "cooldownAfter",
        "How long nothing starts after a success, in its slot of maxSurge; may be 0s. Default: 10m.",
        &DURATION,
    );
    surge.set(
        &mut settings.settle_timeout,
        "settleTimeout",
        "How long the next node waits for the Pods of a drain to be Ready again. 0s: no wait, no protection of workloads\n\
         that aren't back, and no stop for bad nodes. Default: 10m.",
        &DURATION,
    );
    settings.failure_pause = Settings::default_failure_pause(settings.cooldown_after);
    surge.set(
        &mut settings.failure_pause,
        "failurePause",
        "How long nothing starts on a pool after a failure. Default: the longer of 10m and cooldownAfter.",
        &DURATION,
    );
    surge.set(
        &mut settings.retry_backoff,
        "retryBackoff",
        "How long a node is left alone after its first failed attempt; doubled with each further one, up to eight times; longer\n\
         than 0. Default: 30m.",
        &RETRY_BACKOFF,
    );
    settings.provisioning_estimate = surge.value(
        "provisioningEstimate",
        "How long a replacement is expected to take, for forecasts only. Default: the shorter of 5m and readyTimeout.",
        &DURATION,
    );
    settings.drain_estimate = surge.value(
        "drainEstimate",
        "How long a drain is expected to take, for forecasts only. Default: the shorter of 10m and the pool's\n\
         terminationGracePeriod.",
        &DURATION,
    );
    surge.set(
        &mut settings.drain_timeout,
        "drainTimeout",
        "Stands for the terminationGracePeriod of a pool that sets none. Default: 1h.",
        &DURATION,
    );
    replacement(surge, settings);
}

fn replacement(surge: &mut impl Fields, settings: &mut Settings) {
    surge.object("matchNodeRequirements", "Which labels of the old node its replacement must, or should, have too.", |labels| {
        let help = "Labels the replacement must have with the same values; [] is none, on purpose. If unset, zone and\n\
                    capacity type become preferences after a lack of capacity.\n\
                    Default: topology.kubernetes.io/zone, kubernetes.io/arch, karpenter.sh/capacity-type.";
        if let Some(keys) = labels.list("required", help, &LABEL_KEYS) {
            settings.required = unique(keys);
            settings.requires_default = false;
        }
        if let Some(keys) = labels.list("preferred", "Labels the replacement should have with the same values. Default: none.", &LABEL_KEYS)
        {
            settings.preferred = unique(keys);
        }
    });
    surge.set(
        &mut settings.whole_node_reservation,
        "wholeNodeReservation",
        "Whether the replacement is a whole empty node, so that a part-filled one can't stand in for it. Default: false.",
        &BOOLEAN,
    );
    surge.object("forcefulFallback", "For a node whose deadline is too near for a surge.", |fallback| {
        let help = "Whether such a node is drained inside the window without a replacement at hand. Default: false.";
        fallback.set(&mut settings.forceful_fallback, "enabled", help, &BOOLEAN);
    });
}

fn way(surge: &mut impl Fields, settings: &mut Settings) {
    let help = "Placeholder replaces maxSurge nodes of a pool at a time. Karpenter replaces atOnce nodes, as if they had drifted.\nDefault: Placeholder.";
    surge.set(&mut settings.by, "by", help, &kinds::WAY);
    let help = "Nodes that Karpenter replaces at a time, also for driftInWindows: a number, or a share of the pool. Default: 10%.";
    surge.set(&mut settings.at_once, "atOnce", help, &AT_ONCE);
    for name in ["cooldownAfter", "matchNodeRequirements", "maxSurge", "wholeNodeReservation"] {
        let cel = format!("!(has(self.{name}) && has(self.by) && self.by == 'Karpenter')");
        surge.rule(
            name,
            &cel,
            &format!("{name} doesn't apply with by: Karpenter: remove it"),
            !(surge.has(name) && settings.by == Way::Karpenter),
        );
    }
    if settings.by == Way::Karpenter {
        settings.by_karpenter(settings.at_once);
    }
}

fn unique(mut keys: Vec<String>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    keys.retain(|key| seen.insert(key.clone()));
    keys
}

#[cfg(test)]
mod tests;
