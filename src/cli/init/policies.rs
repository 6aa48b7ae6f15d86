//! Renders the chosen settings as commented YAML policies. NodePools with the same settings share one policy.
//!
//! The forecasts parse this YAML, so they verify exactly what is printed.

use std::collections::BTreeMap;

use chrono::TimeDelta;
use noderotation_core::{
    api::{karpenter::NodePool, keys, safe_text::list_first},
    policy::Settings,
    schedule::findings::Chances,
};
use serde_json::{Value, json};

use super::{
    choice::{Chosen, PolicyChoice, PolicyKind},
    input::PolicyInput,
    preserved_fields,
    preserved_fields::{PreservedFields, format_days},
    selectors::Selectors,
};
use crate::cli::objects::envelope::is_subdomain;

const READY_TIMEOUT: TimeDelta = TimeDelta::minutes(20);
/// The maximum number of NodePools that a comment lists.
const NAMED: usize = 10;

/// A generated policy, with the NodePools that it is for.
pub(super) struct GeneratedPolicy {
    pub name: String,
    pub pools: Vec<String>,
    pub yaml: String,
    /// The name of the existing policy whose other fields it keeps.
    pub replaces: Option<String>,
}

/// Returns one policy for each distinct setting in `chosen`, which is in the order of `pools`.
///
/// The least disruptive ordinary policy selects all NodePools that aren't left to Karpenter, so it also covers future ones.
/// If there is no such policy, the one with the most NodePools does.
pub(super) fn generate(pools: &[&NodePool], chosen: &[Chosen], input: &PolicyInput) -> Vec<GeneratedPolicy> {
    let is_built_in = |choice: &PolicyChoice| choice.kind == PolicyKind::BuiltIn;
    // No selector can tell the built-in NodePools apart, so they share the fastest setting among them.
    let built_in = chosen.iter().filter_map(|chosen| chosen.choice).filter(is_built_in).max();
    let mut groups: BTreeMap<PolicyChoice, Vec<(&NodePool, &Chosen)>> = BTreeMap::new();
    let mut left_to_karpenter = Vec::new();
    for (pool, chosen) in pools.iter().zip(chosen) {
        match chosen.choice {
            Some(choice) => groups.entry(built_in.filter(|_| is_built_in(&choice)).unwrap_or(choice)).or_default().push((pool, chosen)),
            None => left_to_karpenter.push(*pool),
        }
    }
    let selectors = Selectors::new(pools, &left_to_karpenter);
    let own = groups.iter().filter(|(choice, _)| !is_built_in(choice));
    let of_most_pools = own.max_by_key(|(_, group)| group.len()).map(|(choice, _)| choice);
    let widest = groups.keys().find(|choice| choice.kind == PolicyKind::Ordinary).or(of_most_pools).copied();
    let written = |(choice, group): (&PolicyChoice, &Vec<(&NodePool, &Chosen)>)| {
        let (name, members) = (choice.policy_name(widest == Some(*choice)), Vec::from_iter(group.iter().map(|(pool, _)| *pool)));
        let names = Vec::from_iter(members.iter().map(|pool| pool.metadata.name.clone()));
        let selector = if widest == Some(*choice) { selectors.widest(groups.len() > 1) } else { selectors.only(&members, &name) };
        let chances = shared_chances(&Vec::from_iter(group.iter().filter_map(|(_, chosen)| chosen.chances)));
        let earlier = preserved_fields::replaced_policy(&input.existing, &name, &members);
        let mut settings = earlier.map(|policy| policy.settings.clone()).unwrap_or_default();
        settings.forceful_fallback |= choice.kind == PolicyKind::Full;
        let kept = PreservedFields::from_settings(&settings);
        let yaml = [
            head_yaml(&name, &names, &selector, input, &kept),
            chances_yaml(chances, &kept),
            drift_yaml(choice.kind).into(),
            surge_yaml(*choice, &kept, names.iter().filter_map(|name| input.launch_times.get(name)).max()),
        ]
        .concat();
        GeneratedPolicy { name, pools: names, yaml, replaces: earlier.map(|policy| policy.name.clone()) }
    };
    groups.iter().map(written).collect()
}

/// Renders the start of a policy: its metadata, selector, windows, `maxAge` and the preserved `spec` fields.
fn head_yaml(name: &str, pools: &[String], selector: &str, input: &PolicyInput, kept: &PreservedFields) -> String {
    let pools = pools.iter().map(|pool| if is_subdomain(pool) { pool } else { "a NodePool without a valid name" });
    let pools = list_first(pools, NAMED);
    let mut text = format!(
        "# For {pools}.\napiVersion: noderotation.io/v1alpha1\nkind: RotationPolicy\nmetadata:\n  name: {name}\nspec:\n  \
         nodePoolSelector: {selector}\n  maintenanceWindows:\n"
    );
    for window in &input.windows {
        let days = window["days"].as_array().into_iter().flatten().filter_map(Value::as_str).collect::<Vec<_>>().join(", ");
        let zone = window["timezone"].as_str().unwrap_or_default();
        text += &format!("    - {{timezone: {zone}, days: [{days}], start: {}, end: {}}}\n", window["start"], window["end"]);
    }
    let max_age = input.max_age.or(kept.max_age);
    text.extend(max_age.map(|age| format!("  # Nodes are replaced before they reach this age.\n  maxAge: {}\n", format_days(age))));
    text + &kept_lines(&kept.spec, "  ")
}

/// Returns the `minRotationChances` that is enough for all these NodePools. Returns `None` if the default is enough, or
/// if the value would shorten the life of some nodes too much.
fn shared_chances(pools: &[Chances]) -> Option<i64> {
    let needed = pools.iter().filter_map(|pool| pool.needed).max()?;
    (needed > Settings::default().min_rotation_chances && pools.iter().all(|pool| needed <= pool.bearable)).then_some(needed)
}

/// Renders the `minRotationChances` field as YAML, or an empty string for the default. An existing policy's value takes
/// precedence.
fn chances_yaml(chosen: Option<i64>, kept: &PreservedFields) -> String {
    match (kept.chances, chosen) {
        (Some(chances), _) => format!("  # Kept from your existing policy.\n  minRotationChances: {chances}\n"),
        (None, Some(chances)) => {
            format!("  # Enough windows to replace a NodePool whose nodes all have the same age.\n  minRotationChances: {chances}\n")
        }
        (None, None) => String::new(),
    }
}

/// Renders YAML lines that are kept from an existing policy, indented and below a comment that says so.
fn kept_lines(lines: &[String], indent: &str) -> String {
    let comment = lines.first().map(|_| "# Kept from your existing policy.");
    comment.into_iter().chain(lines.iter().map(String::as_str)).map(|line| format!("{indent}{line}\n")).collect()
}

/// Returns the commented YAML lines about drift.
fn drift_yaml(kind: PolicyKind) -> &'static str {
    match kind {
        PolicyKind::Ordinary | PolicyKind::Full => {
            "  # Roll out a new node image (AMI) only during the windows.\n  \
             # A disruption budget on the NodePool must stop Karpenter from doing it earlier.\n  replaceDrifted: true\n"
        }
        PolicyKind::Static => "  # No node of a static NodePool is rotated. Only its own disruption budgets restrict drift.\n",
        PolicyKind::BuiltIn => "  # Drift is not restricted, because EKS owns the disruption budgets of these NodePools.\n",
    }
}

/// Renders the `surge` section of a policy.
fn surge_yaml(PolicyChoice { kind, max_surge }: PolicyChoice, kept: &PreservedFields, launch_time: Option<&TimeDelta>) -> String {
    let others = kept_lines(&kept.surge, "    ");
    // A static NodePool is never rotated, so it needs no `surge` section.
    if kind == PolicyKind::Static && others.is_empty() {
        return String::new();
    }
    let ready_timeout = ready_timeout_yaml(kept.ready_timeout.unwrap_or(READY_TIMEOUT), launch_time);
    format!("  surge:\n{ready_timeout}{}{}{others}", max_surge_yaml(max_surge, kept), node_requirements_yaml(kept))
}

/// Renders the `readyTimeout` field. It is higher than `usual` if each launch would exceed that, with the passes around it.
fn ready_timeout_yaml(usual: TimeDelta, launch_time: Option<&TimeDelta>) -> String {
    match launch_time.map(TimeDelta::num_minutes).filter(|minutes| minutes + 2 > usual.num_minutes()) {
        Some(minutes) => format!("    # Your nodes need {minutes} minutes to become Ready.\n    readyTimeout: {}m\n", minutes * 3 / 2 + 2),
        None => format!("    # Karpenter gives an instance 15 minutes to register.\n    readyTimeout: {}\n", format_days(usual)),
    }
}

/// Renders the `maxSurge` field. An existing policy's value is kept if one node at a time is enough.
fn max_surge_yaml(slots: u32, kept: &PreservedFields) -> String {
    match (slots, kept.max_surge) {
        (1, None) => "    # One node is replaced at a time. A placeholder Pod launches its replacement first.\n".into(),
        (1, Some(slots)) => format!("    # Kept from your existing policy.\n    maxSurge: {slots}\n"),
        _ => format!("    # The number of nodes replaced at a time. One would be too slow for the windows.\n    maxSurge: {slots}\n"),
    }
}

/// Renders `matchNodeRequirements`, with the existing policy's labels or the recommended ones.
fn node_requirements_yaml(kept: &PreservedFields) -> String {
    let recommended = (Some(vec!["kubernetes.io/arch".to_owned()]), vec![keys::ZONE_LABEL.to_owned()]);
    let labels = kept.labels.as_ref().unwrap_or(&recommended);
    let comment = if *labels == recommended { "Karpenter chooses between spot and on-demand." } else { "Kept from your existing policy." };
    // YAML may take a key without a prefix for a number.
    let word = |key: &String| if key.contains('/') { key.clone() } else { json!(key).to_string() };
    let list = |field: &str, keys: &[String]| format!("      {field}: [{}]\n", Vec::from_iter(keys.iter().map(word)).join(", "));
    let required = labels.0.as_ref().map(|keys| list("required", keys)).unwrap_or_default();
    format!("    # {comment}\n    matchNodeRequirements:\n{required}{}", list("preferred", &labels.1))
}
