//! Renders the chosen settings as commented YAML policies. NodePools with the same settings share one policy.
//!
//! The forecasts parse this YAML, so they verify exactly what is printed.

use std::collections::{BTreeMap, BTreeSet};

use chrono::TimeDelta;
use noderotation_core::{
    api::{karpenter::NodePool, keys, safe_text::list_first},
    policy::{Policy, ReplacementMethod, Settings, drift::Setting, read::is_label_key},
    schedule::findings::Chances,
};
use serde_json::{Value, json};

use super::{
    choice::{Chosen, Concurrency, MethodChoice, NoPlaceholderReason},
    preserved_fields,
    preserved_fields::{PreservedFields, format_days},
};
use crate::cli::objects::{envelope::is_subdomain, variables::may_have_variable};

/// The label that `init` adds to NodePools which no existing label can select.
pub(super) const LABEL: &str = "rotation-policy";
const READY_TIMEOUT: TimeDelta = TimeDelta::minutes(20);
/// The maximum number of NodePools that a comment lists.
const NAMED: usize = 10;

/// The user's input to every generated policy.
#[derive(Clone)]
pub(super) struct PolicyInput {
    pub windows: Vec<Value>,
    pub max_age: Option<TimeDelta>,
    /// The existing policies, by name.
    pub existing: BTreeMap<String, Policy>,
    /// How long the nodes of each NodePool took to become Ready, where that is known.
    pub launch_times: BTreeMap<String, TimeDelta>,
}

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
/// The least disruptive placeholder policy selects all NodePools, so it also covers future ones. If there is no such
/// policy, the one with the most NodePools does.
pub(super) fn generate(pools: &[&NodePool], chosen: &[Chosen], input: &PolicyInput) -> Vec<GeneratedPolicy> {
    // No selector can tell the built-in NodePools apart, so they share the fastest setting among them.
    let built_in = chosen.iter().map(|chosen| chosen.choice).filter(|choice| choice.drift == Setting::None).max();
    let mut groups: BTreeMap<MethodChoice, Vec<(&NodePool, &Chosen)>> = BTreeMap::new();
    for (pool, chosen @ Chosen { choice, .. }) in pools.iter().zip(chosen) {
        groups.entry(built_in.filter(|_| choice.drift == Setting::None).unwrap_or(*choice)).or_default().push((pool, chosen));
    }
    let own = groups.iter().filter(|(choice, _)| choice.drift != Setting::None);
    let of_most_pools = own.max_by_key(|(_, group)| group.len()).map(|(choice, _)| choice);
    let widest = groups.keys().find(|choice| choice.drift == Setting::ReplaceDrifted).or(of_most_pools).copied();
    let written = |(choice, group): (&MethodChoice, &Vec<(&NodePool, &Chosen)>)| {
        let (name, members) = (choice.policy_name(widest == Some(*choice)), Vec::from_iter(group.iter().map(|(pool, _)| *pool)));
        let names = Vec::from_iter(members.iter().map(|pool| pool.metadata.name.clone()));
        let selector = if widest == Some(*choice) {
            format!("{{}}  # every NodePool{}", if groups.len() > 1 { " that no other policy selects" } else { "" })
        } else {
            selector_yaml(&members, pools).unwrap_or_else(|| format!("{{matchLabels: {{{LABEL}: {name}}}}}"))
        };
        let reasons = group.iter().filter_map(|(_, chosen)| chosen.why).collect();
        let chances = shared_chances(&Vec::from_iter(group.iter().filter_map(|(_, chosen)| chosen.chances)));
        let earlier = preserved_fields::replaced_policy(&input.existing, &name, &members);
        let kept = earlier.map(|policy| PreservedFields::from_settings(&policy.settings, choice.method())).unwrap_or_default();
        let yaml = [
            head_yaml(&name, &names, &selector, input, &kept),
            chances_yaml(chances.filter(|_| choice.method() == ReplacementMethod::Placeholder), &kept),
            drift_yaml(choice.drift).into(),
            surge_yaml(*choice, &reasons, &kept, names.iter().filter_map(|name| input.launch_times.get(name)).max()),
        ]
        .concat();
        GeneratedPolicy { name, pools: names, yaml, replaces: earlier.map(|policy| policy.name.clone()) }
    };
    groups.iter().map(written).collect()
}

/// Returns a YAML selector on one existing label that matches exactly `members`, or `None` if there is no such label.
/// Labels that change with each release, such as versions, are ignored, and so are those with a variable in any NodePool.
fn selector_yaml(members: &[&NodePool], all: &[&NodePool]) -> Option<String> {
    let is_lasting = |key: &&str| !["version", "chart", "revision", "hash", LABEL].iter().any(|word| key.contains(word));
    let keys = members.first()?.metadata.labels.keys().map(AsRef::as_ref).filter(is_lasting);
    let keys = keys.filter(|key| !all.iter().any(|pool| may_have_variable(pool, key)));
    let fitting = keys.filter_map(|key| {
        let values: BTreeSet<&str> = members.iter().map(|pool| pool.metadata.label(key)).collect::<Option<_>>()?;
        let selected = all.iter().filter(|pool| pool.metadata.label(key).is_some_and(|value| values.contains(value)));
        let is_valid = is_label_key(key) && values.iter().all(|value| value.is_empty() || is_label_key(value));
        (is_valid && selected.count() == members.len()).then_some((key, values))
    });
    let (key, values) = fitting.min_by_key(|(_, values)| values.len())?;
    Some(match Vec::from_iter(values)[..] {
        [value] => format!("{{matchLabels: {{{}: {}}}}}", json!(key), json!(value)),
        ref values => format!("{{matchExpressions: [{{key: {}, operator: In, values: {}}}]}}", json!(key), json!(values)),
    })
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

/// Returns the commented YAML lines for a drift setting.
fn drift_yaml(setting: Setting) -> &'static str {
    match setting {
        Setting::ReplaceDrifted => {
            "  # Roll out a new node image (AMI) only during the windows.\n  \
             # A disruption budget on the NodePool must stop Karpenter from doing it earlier.\n  replaceDrifted: true\n"
        }
        Setting::DriftInWindows => {
            "  # Roll out a new node image (AMI) only during the windows.\n  \
             # noderotation opens and closes the NodePool's disruption budget for drift.\n  driftInWindows: true\n"
        }
        Setting::None => "  # Drift is not restricted, because EKS owns the disruption budgets of these NodePools.\n",
    }
}

/// Renders the `surge` section of a policy.
fn surge_yaml(
    MethodChoice { drift, concurrency: pace }: MethodChoice,
    reasons: &BTreeSet<NoPlaceholderReason>,
    kept: &PreservedFields,
    launch_time: Option<&TimeDelta>,
) -> String {
    let others = kept_lines(&kept.surge, "    ");
    // A static NodePool is never rotated, so it needs no `surge` section.
    if (drift, pace) == (Setting::DriftInWindows, Concurrency::MaxSurge(1)) && others.is_empty() {
        return String::new();
    }
    let method = match pace {
        Concurrency::MaxSurge(slots) => max_surge_yaml(slots, kept) + &node_requirements_yaml(kept),
        Concurrency::AtOnce(share) => by_karpenter_yaml(share, reasons),
    };
    format!("  surge:\n{}{method}{others}", ready_timeout_yaml(kept.ready_timeout.unwrap_or(READY_TIMEOUT), launch_time))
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

/// Renders the `by: Karpenter` and `atOnce` fields, with comments that give the reasons.
fn by_karpenter_yaml(share: u8, reasons: &BTreeSet<NoPlaceholderReason>) -> String {
    let comment = |why: &NoPlaceholderReason| match why {
        NoPlaceholderReason::Full => "    # spec.limits leaves no room for a placeholder Pod to launch a replacement node.\n",
        NoPlaceholderReason::AssumedFull => {
            "    # The input has no status.resources, so a NodePool with limits and a fallback is assumed to be full.\n"
        }
        NoPlaceholderReason::CheaperPoolHasRoom => {
            "    # Karpenter tries a cheaper NodePool with a higher weight first.\n    \
             # A placeholder Pod would keep each node on-demand.\n"
        }
    };
    let reasons: String = reasons.iter().map(comment).collect();
    format!("{reasons}    by: Karpenter\n    # The percentage of the NodePool that is replaced at a time.\n    atOnce: {share}%\n")
}
