//! Computes the changes to labels, disruption budgets and limits that a NodePool needs for its policy.
//!
//! No change removes or loosens a budget unless its `loosens` field says so.

use noderotation_core::{
    api::{
        budget,
        budget::{Nodes, Obstacle},
        karpenter::{DRIFTED, NodePool},
        keys,
        quantity::Quantity,
        safe_text::one_line,
        time::Time,
    },
    headroom,
    headroom::Shortfall,
    policy::{
        ReplacementMethod, Settings,
        drift::{BUILT_IN_LABEL, can_replace, is_built_in, is_forbidden, keeps_nodes},
    },
    schedule::{allowance::allowance, findings::weekly, window::Schedule},
};
use serde::Serialize;
use serde_json::{Value, json};

use super::{choice::average_node, policies::LABEL};
use crate::world::{
    fleet::PoolSpec,
    scenario::budgets::{UNDERUTILIZED, is_about, without_drift},
};

/// A change to one NodePool, as manifest lines and as patches.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct PoolChange {
    pub pool: String,
    /// The YAML lines for the NodePool's manifest.
    pub manifest: String,
    /// The whole change as a merge patch.
    pub patch: Value,
    /// A JSON patch with the part that must not be in a manifest. It is applied after the manifest.
    pub patch_afterwards: Option<Value>,
    /// Sentences that explain the consequences of the change.
    pub cost: String,
    /// Whether Karpenter can then disrupt more nodes at some hour, so that the operator must decide.
    pub loosens: bool,
    /// A JSON patch that only adds entries. Unlike `patch`, it keeps those added after the NodePool was read.
    #[serde(skip)]
    pub addition: Option<Value>,
    #[serde(skip)]
    pub purpose: Purpose,
}

/// The reason for a change. The variants are in the order of the report's steps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Purpose {
    Labels,
    BlockDrift,
    HandOverBudgets,
    ScheduleConsolidation,
    RaiseLimits,
    ReplaceKeptNodes,
}

impl PoolChange {
    /// Returns a change that consists of these manifest lines and this merge patch. `cost` explains its consequences.
    fn new(pool: &NodePool, purpose: Purpose, manifest: String, patch: Value, cost: String) -> Self {
        Self { pool: pool.metadata.name.clone(), manifest, patch, patch_afterwards: None, cost, loosens: false, addition: None, purpose }
    }

    /// Returns a change that moves the disruption budgets (`others`) out of the manifest, and appends noderotation's
    /// own drift budget. Passes manage any list of budgets that has such an entry.
    fn with_managed_budgets(pool: &NodePool, purpose: Purpose, others: Vec<Value>, cost: String) -> Self {
        let budgets = Value::from_iter(others.into_iter().chain([budget::for_drift(Nodes::Count(0))]));
        let afterwards = json!([{"op": "replace", "path": "/spec/disruption/budgets", "value": budgets}]);
        Self {
            patch_afterwards: Some(afterwards),
            ..Self::new(pool, purpose, disruption_yaml(pool, "# no budgets"), merge_patch(&budgets), cost)
        }
    }
}

/// Records that another tool owns the NodePool's disruption budgets, for an exported NodePool without `managedFields`.
/// Any list other than the default has an owner.
pub(super) fn assume_owner(pool: &mut NodePool) {
    pool.budget_managers = vec![("a tool".into(), false)];
}

/// Adds the label by which `policy` selects the NodePool, and returns that change.
pub(super) fn add_policy_label(pool: &mut NodePool, policy: &str) -> PoolChange {
    pool.metadata.labels.insert(LABEL.into(), policy.into());
    let (manifest, patch) = (format!("metadata:\n  labels:\n    {LABEL}: {policy}"), json!({"metadata": {"labels": {LABEL: policy}}}));
    PoolChange::new(pool, Purpose::Labels, manifest, patch, "Its policy selects it by this label. The change causes no drift.".into())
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
/// needed, or if the list has no room for more entries.
pub(super) fn adjust_budgets(pool: &mut NodePool, nodes: usize, settings: &Settings, schedule: &Schedule) -> Option<PoolChange> {
    if settings.replace_drifted {
        return (!is_forbidden(pool)).then(|| forbid_drift(pool));
    }
    let needed = if settings.by == ReplacementMethod::Karpenter { settings.at_once.count_in(nodes).max(1) } else { 1 };
    let is_too_strict = |entry: &Value| {
        let mut alone = NodePool::default();
        alone.spec.disruption = json!({"budgets": [entry]});
        allowance(schedule, &alone, nodes.max(1)).is_some_and(|allowed| allowed.nodes < needed)
    };
    let too_strict = Vec::from_iter(budget::of_others(pool).into_iter().filter(is_too_strict));
    let has_owner = matches!(budget::obstacle(pool), Some(Obstacle::Owned(_) | Obstacle::PutBack(_)));
    let has_room = budget::of_others(pool).len() + 3 <= budget::ENTRIES;
    (settings.drift_in_windows && has_room && (has_owner || !too_strict.is_empty()))
        .then(|| hand_over_budgets(pool, &too_strict, settings.at_once))
}

/// Adds a budget that blocks drift at all times, as `replaceDrifted` requires, and returns that change.
fn forbid_drift(pool: &mut NodePool) -> PoolChange {
    let budgets = without_drift(pool);
    let cost = "Adding this disruption budget causes no drift. If you ever remove the policy, remove the budget too, or drifted nodes \
                are never replaced.";
    let change = PoolChange::new(pool, Purpose::BlockDrift, budgets_yaml(pool, &budgets), merge_patch(&json!(budgets)), cost.into());
    let addition = json!([{"op": "add", "path": "/spec/disruption/budgets/0", "value": budgets[0]}]);
    pool.spec.disruption["budgets"] = budgets.into();
    PoolChange { addition: Some(addition), ..change }
}

/// Returns an optional change that has the drifted nodes of a NodePool replaced, although they are otherwise meant to stay.
pub(super) fn replace_kept_nodes(spec: &PoolSpec, settings: &Settings) -> Option<PoolChange> {
    let pool = &*spec.pool;
    let can_work = settings.replace_drifted && can_replace(pool, settings) && !spec.is_full();
    let cost = "Without this entry they stay, because they never expire and a disruption budget of 0 nodes forbids every disruption.";
    (can_work && keeps_nodes(pool, settings)).then(|| PoolChange {
        purpose: Purpose::ReplaceKeptNodes,
        cost: cost.into(),
        ..forbid_drift(&mut pool.clone())
    })
}

/// Makes noderotation the manager of the NodePool's disruption budgets, as `driftInWindows` requires, and returns that
/// change. The `too_strict` entries stop applying to drift, but still limit other disruptions.
fn hand_over_budgets(pool: &mut NodePool, too_strict: &[Value], at_once: Nodes) -> PoolChange {
    let kept = |entry: Value| if too_strict.contains(&entry) { without_drift_reason(entry) } else { Some(entry) };
    let mut others = Vec::from_iter(budget::of_others(pool).into_iter().filter_map(kept));
    // Keep a limit on drift, in case the policy is removed later.
    if !too_strict.is_empty() && !others.iter().any(|entry| is_about(entry, DRIFTED) && entry["schedule"].is_null()) {
        others.push(json!({"nodes": at_once.to_string()}));
    }
    let mut cost = "noderotation can only manage a list of budgets that no other tool owns, so your entries move from the manifest into \
                    the cluster. The last entry is the one that noderotation opens and closes. The change causes no drift."
        .to_owned();
    if !too_strict.is_empty() {
        let entries = Vec::from_iter(too_strict.iter().map(flow_yaml)).join(", ");
        cost += &format!(
            " During the windows, Karpenter then replaces up to {at_once} of the NodePool at once, and {entries} no longer limits drift. \
             If you keep that limit, each window replaces fewer nodes than the forecast requires."
        );
    }
    let change =
        PoolChange { loosens: !too_strict.is_empty(), ..PoolChange::with_managed_budgets(pool, Purpose::HandOverBudgets, others, cost) };
    pool.spec.disruption["budgets"] = change.patch["spec"]["disruption"]["budgets"].clone();
    pool.budget_managers = vec![(keys::PROGRAM.into(), false)];
    change
}

/// Removes `Drifted` from the reasons of a budget entry. Returns `None` if no reason remains.
fn without_drift_reason(mut entry: Value) -> Option<Value> {
    let mut reasons = entry["reasons"].as_array().cloned().unwrap_or_else(|| vec!["Empty".into(), UNDERUTILIZED.into()]);
    reasons.retain(|reason| reason != DRIFTED);
    entry.as_object_mut()?.insert("reasons".into(), json!(reasons));
    (!reasons.is_empty()).then_some(entry)
}

/// Returns an optional change that restricts consolidation to the windows. `pool` already has the required changes.
///
/// Returns `None` for a built-in NodePool, a full list, or a NodePool that already schedules its consolidation: two
/// schedules together might leave no time for it.
pub(super) fn restrict_consolidation(pool: &NodePool, settings: &Settings, schedule: &Schedule, now: Time) -> Option<PoolChange> {
    let new = weekly(schedule, now, UNDERUTILIZED);
    let all = [budget::of_others(pool), new.clone()].concat();
    let has_own_schedule = budget::of_others(pool).iter().any(|entry| is_about(entry, UNDERUTILIZED) && !entry["schedule"].is_null());
    if new.is_empty() || has_own_schedule || is_built_in(pool) || all.len() + 2 > budget::ENTRIES {
        return None;
    }
    let cost = "You then pay for underutilized nodes until the next window; empty nodes are still removed. The schedule is in UTC, so \
                daylight saving time shifts it by an hour.";
    if settings.drift_in_windows {
        return Some(PoolChange::with_managed_budgets(pool, Purpose::ScheduleConsolidation, all, cost.into()));
    }
    let addition = new.iter().map(|entry| json!({"op": "add", "path": "/spec/disruption/budgets/-", "value": entry})).collect();
    Some(PoolChange {
        addition: Some(addition),
        ..PoolChange::new(pool, Purpose::ScheduleConsolidation, budgets_yaml(pool, &all), merge_patch(&json!(all)), cost.into())
    })
}

/// Returns an optional change that gives a full NodePool room for one more node of its average size. Returns `None` if its
/// Pods overflow to another NodePool, because they would take that room.
pub(super) fn raise_limits(spec: &PoolSpec, pools: &[&NodePool]) -> Option<PoolChange> {
    let (pool, nodes) = (&*spec.pool, spec.size());
    if !spec.is_full() || headroom::overflow(pool, pools).is_some() {
        return None;
    }
    let raised = |Shortfall { resource, requested, remaining, limit }| {
        let amount = Quantity::units(limit.saturating_sub(remaining).saturating_add(requested).value()).canonical(&resource);
        (resource, amount)
    };
    let limits = Value::from_iter(headroom::headroom(pool, &average_node(pool, nodes)?, nodes).ok()?.into_iter().map(raised));
    let lines: String = limits.as_object()?.iter().map(|(resource, amount)| format!("\n    {}: {amount}", one_line(resource))).collect();
    let manifest = format!("spec:\n  limits:{lines}");
    let cost = "Then run `init` again, which can choose placeholders. The change causes no drift, but Pending Pods can take the room.";
    Some(PoolChange::new(pool, Purpose::RaiseLimits, manifest, json!({"spec": {"limits": limits}}), cost.into()))
}

/// Renders budget entries as the `spec.disruption.budgets` section of a manifest.
fn budgets_yaml(pool: &NodePool, budgets: &[Value]) -> String {
    let lines: String = budgets.iter().map(|entry| format!("\n      - {}", flow_yaml(entry))).collect();
    disruption_yaml(pool, &format!("budgets:{lines}"))
}

/// Renders `spec.disruption` with these lines. Up to Karpenter 1.14, the CRD requires `consolidateAfter` in it, and only
/// has a default for the whole section.
fn disruption_yaml(pool: &NodePool, lines: &str) -> String {
    let consolidate_after = one_line(pool.spec.disruption["consolidateAfter"].as_str().unwrap_or("0s"));
    format!("spec:\n  disruption:\n    consolidateAfter: {consolidate_after}\n    {lines}")
}

/// Returns the JSON merge patch that sets a NodePool's `spec.disruption.budgets`.
fn merge_patch(budgets: &Value) -> Value {
    json!({"spec": {"disruption": {"budgets": budgets}}})
}

/// Renders a budget entry as a YAML flow mapping, such as `{nodes: "0"}`.
fn flow_yaml(entry: &Value) -> String {
    let fields = entry.as_object().into_iter().flatten().map(|(field, value)| format!("{field}: {value}"));
    format!("{{{}}}", one_line(&Vec::from_iter(fields).join(", ")))
}
