//! Computes the changes to labels, disruption budgets and limits that a NodePool needs for its policy.
//!
//! No change removes or loosens a budget of the user.

use noderotation_core::{
    api::{
        budget,
        karpenter::{DRIFTED, NodePool},
        quantity::Quantity,
        safe_text::one_line,
        time::Time,
    },
    headroom,
    headroom::Shortfall,
    policy::{
        Settings,
        drift::{BUILT_IN_LABEL, handover_command, is_built_in, is_forbidden, keeps_nodes, with_drift_budget},
    },
    schedule::{findings::weekly, window::Schedule},
};
use serde::Serialize;
use serde_json::{Value, json};

use super::{
    selectors::{LABEL, NO_POLICY},
    unserved::average_node,
};
use crate::world::{fleet::PoolSpec, scenario::budgets::UNDERUTILIZED};

const KEEP_WITH_POLICY: &str = "If you ever remove the policy, remove the budget too, or drifted nodes are never replaced.";
const SCHEDULED_DRIFT: &str =
    "Karpenter then replaces drifted nodes in the windows, without a canary, and also during a freeze or a blackout.";
const IN_UTC: &str = "The schedule is in UTC, so daylight saving time shifts it by an hour.";

/// A change to one NodePool, as manifest lines and as patches.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct PoolChange {
    pub pool: String,
    /// The YAML lines for the NodePool's manifest.
    pub manifest: String,
    /// The whole change as a merge patch.
    pub patch: Value,
    /// Sentences that explain the consequences of the change.
    pub cost: String,
    /// A JSON patch that only adds entries. Unlike `patch`, it keeps those added after the NodePool was read.
    #[serde(skip)]
    pub addition: Option<Value>,
    /// The command to use instead of a plain patch, if noderotation is a field manager of the disruption budgets.
    #[serde(skip)]
    pub handover: Option<String>,
    #[serde(skip)]
    pub purpose: Purpose,
}

/// The reason for a change. The variants are in the order of the report's steps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Purpose {
    Labels,
    BlockDrift,
    ReplaceOldBudgets,
    ScheduleDrift,
    ScheduleConsolidation,
    RaiseLimits,
    ReplaceKeptNodes,
}

impl PoolChange {
    /// Returns a change that consists of these manifest lines and this merge patch. `cost` explains its consequences.
    fn new(pool: &NodePool, purpose: Purpose, manifest: String, patch: Value, cost: String) -> Self {
        Self { pool: pool.metadata.name.clone(), manifest, patch, cost, addition: None, handover: None, purpose }
    }

    /// Returns a change that sets the NodePool's whole list of disruption budgets.
    fn of_budgets(pool: &NodePool, purpose: Purpose, budgets: &[Value], cost: &str) -> Self {
        Self::new(pool, purpose, budgets_yaml(pool, budgets), json!({"spec": {"disruption": {"budgets": budgets}}}), cost.into())
    }
}

/// Adds the label by which `policy` selects the NodePool, or by which all policies exclude it, and returns that change.
pub(super) fn add_policy_label(pool: &mut NodePool, policy: &str) -> PoolChange {
    pool.metadata.labels.insert(LABEL.into(), policy.into());
    let (manifest, patch) = (format!("metadata:\n  labels:\n    {LABEL}: {policy}"), json!({"metadata": {"labels": {LABEL: policy}}}));
    let effect = if policy == NO_POLICY { "No policy selects a NodePool with this label." } else { "Its policy selects it by this label." };
    PoolChange::new(pool, Purpose::Labels, manifest, patch, format!("{effect} The change causes no drift."))
}

/// Removes the label of the built-in EKS NodePools from user-made copies of them, and returns those changes.
///
/// Built-in NodePools can't be labeled, so their policy selects them by this label and would select the copies too.
pub(super) fn unlabel_copies(pools: &mut [PoolSpec]) -> Vec<PoolChange> {
    let (key, value) = BUILT_IN_LABEL;
    let has_built_in = pools.iter().any(|spec| is_built_in(&spec.pool));
    let copies = pools.iter_mut().filter(|spec| has_built_in && spec.pool.metadata.label(key) == Some(value) && !is_built_in(&spec.pool));
    let unlabel = |spec: &mut PoolSpec| {
        spec.pool.metadata.labels.remove(key);
        let cost = "It has the label of the built-in NodePools, so their policy would select it. The change causes no drift.";
        let manifest = format!("metadata:\n  labels:\n    # no {key}");
        PoolChange::new(&spec.pool, Purpose::Labels, manifest, json!({"metadata": {"labels": {key: null}}}), cost.into())
    };
    copies.map(unlabel).collect()
}

/// Sets the disruption budgets that `settings` need on the NodePool, and returns that change. Returns `None` if none is
/// needed.
pub(super) fn adjust_budgets(pool: &mut NodePool, settings: &Settings, schedule: &Schedule, now: Time) -> Option<PoolChange> {
    let change = if budget::has_ours(pool) {
        replace_old_budgets(pool, settings, schedule, now)
    } else {
        (settings.replace_drifted && !is_forbidden(pool)).then(|| forbid_drift(pool))?
    };
    pool.spec.disruption["budgets"] = change.patch["spec"]["disruption"]["budgets"].clone();
    Some(change)
}

/// Returns the change that adds a budget which blocks drift at all times, as `replaceDrifted` requires.
fn forbid_drift(pool: &NodePool) -> PoolChange {
    let budgets = with_drift_budget(pool);
    let cost = format!("Adding this disruption budget causes no drift. {KEEP_WITH_POLICY}");
    let addition = json!([{"op": "add", "path": "/spec/disruption/budgets/0", "value": budgets[0]}]);
    PoolChange { addition: Some(addition), ..PoolChange::of_budgets(pool, Purpose::BlockDrift, &budgets, &cost) }
}

/// Returns the change that replaces the entries which an earlier version of noderotation left in the disruption budgets.
fn replace_old_budgets(pool: &NodePool, settings: &Settings, schedule: &Schedule, now: Time) -> PoolChange {
    let (budgets, cost) = if is_forbidden(pool) {
        (budget::of_others(pool), "Your own budget still blocks drift.".into())
    } else if settings.replace_drifted {
        (with_drift_budget(pool), format!("The drift budget takes their place. {KEEP_WITH_POLICY}"))
    } else {
        let cost = format!("A scheduled budget takes their place. {SCHEDULED_DRIFT} {IN_UTC}");
        ([budget::of_others(pool), weekly(schedule, now, DRIFTED)].concat(), cost)
    };
    PoolChange {
        handover: Some(handover_command(pool, &budgets)),
        ..PoolChange::of_budgets(pool, Purpose::ReplaceOldBudgets, &budgets, &cost)
    }
}

/// Returns an optional change that has the drifted nodes of a NodePool replaced, although they are otherwise meant to stay.
pub(super) fn replace_kept_nodes(spec: &PoolSpec, settings: &Settings) -> Option<PoolChange> {
    let pool = &*spec.pool;
    let can_work = settings.replace_drifted && !spec.is_full();
    let cost = "Without this entry they stay, because they never expire and a disruption budget of 0 nodes forbids every disruption.";
    (can_work && keeps_nodes(pool, settings)).then(|| PoolChange {
        purpose: Purpose::ReplaceKeptNodes,
        cost: cost.into(),
        ..forbid_drift(pool)
    })
}

/// Returns an optional change that restricts consolidation to the windows. `pool` already has the required changes.
pub(super) fn restrict_consolidation(pool: &NodePool, schedule: &Schedule, now: Time) -> Option<PoolChange> {
    let cost = format!("You then pay for underutilized nodes until the next window; empty nodes are still removed. {IN_UTC}");
    let new = scheduled_budgets(pool, schedule, now, UNDERUTILIZED)?;
    Some(append_budgets(pool, Purpose::ScheduleConsolidation, &new, &cost))
}

/// Returns an optional change that restricts the drift of a static NodePool to the windows.
pub(super) fn restrict_drift(pool: &NodePool, schedule: &Schedule, now: Time) -> Option<PoolChange> {
    let new = scheduled_budgets(pool, schedule, now, DRIFTED).filter(|_| !is_forbidden(pool))?;
    Some(append_budgets(pool, Purpose::ScheduleDrift, &new, &format!("{SCHEDULED_DRIFT} {IN_UTC}")))
}

/// Returns the budgets that forbid disruptions for `reason` between the windows.
///
/// Returns `None` for a built-in NodePool, a full list, or a NodePool that already has a schedule for that reason: two
/// schedules together might leave no time.
fn scheduled_budgets(pool: &NodePool, schedule: &Schedule, now: Time, reason: &str) -> Option<Vec<Value>> {
    let (existing, new) = (budget::of_others(pool), weekly(schedule, now, reason));
    let has_own_schedule = existing.iter().any(|entry| budget::is_about(entry, reason) && !entry["schedule"].is_null());
    (!new.is_empty() && !has_own_schedule && !is_built_in(pool) && existing.len() + new.len() <= budget::ENTRIES).then_some(new)
}

/// Returns the change that appends `new` to the NodePool's disruption budgets.
fn append_budgets(pool: &NodePool, purpose: Purpose, new: &[Value], cost: &str) -> PoolChange {
    let addition = new.iter().map(|entry| json!({"op": "add", "path": "/spec/disruption/budgets/-", "value": entry})).collect();
    PoolChange { addition: Some(addition), ..PoolChange::of_budgets(pool, purpose, &[&budget::of_others(pool), new].concat(), cost) }
}

/// Returns an optional change that gives a full NodePool room for one more node of its average size.
pub(super) fn raise_limits(spec: &PoolSpec) -> Option<PoolChange> {
    let (pool, nodes) = (&*spec.pool, spec.size());
    let raised = |Shortfall { resource, requested, remaining, limit }| {
        let amount = Quantity::units(limit.saturating_sub(remaining).saturating_add(requested).value()).canonical(&resource);
        (resource, amount)
    };
    let limits = Value::from_iter(headroom::headroom(pool, &average_node(pool, nodes)?, nodes).ok()?.into_iter().map(raised));
    let lines: String = limits.as_object()?.iter().map(|(resource, amount)| format!("\n    {}: {amount}", one_line(resource))).collect();
    let manifest = format!("spec:\n  limits:{lines}");
    let cost = "Then run init again. The change causes no drift, but Pending Pods can take the room.";
    Some(PoolChange::new(pool, Purpose::RaiseLimits, manifest, json!({"spec": {"limits": limits}}), cost.into()))
}

/// Renders budget entries as the `spec.disruption` section of a manifest. Up to Karpenter 1.14, the CRD requires
/// `consolidateAfter` in it, and only has a default for the whole section.
fn budgets_yaml(pool: &NodePool, budgets: &[Value]) -> String {
    let consolidate_after = one_line(pool.spec.disruption["consolidateAfter"].as_str().unwrap_or("0s"));
    let lines: String = budgets.iter().map(|entry| format!("\n      - {}", flow_yaml(entry))).collect();
    format!("spec:\n  disruption:\n    consolidateAfter: {consolidate_after}\n    budgets:{lines}")
}

/// Renders a budget entry as a YAML flow mapping, such as `{nodes: "0"}`.
fn flow_yaml(entry: &Value) -> String {
    let fields = entry.as_object().into_iter().flatten().map(|(field, value)| format!("{field}: {value}"));
    format!("{{{}}}", one_line(&Vec::from_iter(fields).join(", ")))
}
