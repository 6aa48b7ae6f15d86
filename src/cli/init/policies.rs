//! The policies of a choice for each pool: pools with the same choice share one. Each is written as YAML with its reasons,
//! and the forecasts read that very text.

use std::collections::{BTreeMap, BTreeSet};

use chrono::TimeDelta;
use serde_json::{Value, json};

use super::choice::{Choice, Chosen, Why};
use crate::{
    api::{karpenter::NodePool, line::first_of, time::format_duration},
    cli::objects::envelope::is_subdomain,
    policy::{drift::Setting, read::is_label_key},
};

/// The label for pools that no label of their own tells apart.
pub const LABEL: &str = "rotation-policy";
/// Pools that a comment names.
const NAMED: usize = 10;

/// The operator's part of each policy.
#[derive(Clone)]
#[derive(Clone)]
pub struct Wish {
    pub windows: Vec<Value>,
    pub max_age: Option<TimeDelta>,
}

pub struct Written {
    pub name: String,
    pub pools: Vec<String>,
    pub yaml: String,
}

/// `chosen` has the order of `pools`. The policy of most pools selects all, so it also takes those that come later.
pub fn write(pools: &[&NodePool], chosen: &[Chosen], wish: &Wish) -> Vec<Written> {
    // The built-in pools have the same labels, so they get the fastest choice among them.
    let built_in = chosen.iter().map(|chosen| chosen.choice).filter(|choice| choice.drift == Setting::None).max();
    let mut groups: BTreeMap<Choice, Vec<(&NodePool, Option<Why>)>> = BTreeMap::new();
    for (pool, Chosen { choice, why }) in pools.iter().zip(chosen) {
        groups.entry(built_in.filter(|_| choice.drift == Setting::None).unwrap_or(*choice)).or_default().push((pool, *why));
    }
    let own = groups.iter().filter(|(choice, _)| choice.drift != Setting::None);
    let widest = own.max_by_key(|(choice, group)| (choice.drift == Setting::ReplaceDrifted, group.len())).map(|(choice, _)| *choice);
    let written = |(choice, group): (&Choice, &Vec<(&NodePool, Option<Why>)>)| {
        let (name, members) = (choice.name(), Vec::from_iter(group.iter().map(|(pool, _)| *pool)));
        let names = Vec::from_iter(members.iter().map(|pool| pool.metadata.name.clone()));
        let selector = if widest == Some(*choice) {
            format!("{{}}  # every NodePool{}", if groups.len() > 1 { " that no other policy selects" } else { "" })
        } else {
            selector(&members, pools).unwrap_or_else(|| format!("{{matchLabels: {{{LABEL}: {name}}}}}"))
        };
        let reasons = group.iter().filter_map(|(_, why)| *why).collect();
        let yaml = [head(&name, &names, &selector, wish), drift(choice.drift).into(), surge(*choice, &reasons)].concat();
        Written { name, pools: names, yaml }
    };
    groups.iter().map(written).collect()
}

/// A selector by one label that only these pools have with such values. Labels that change with a release are of no use.
fn selector(members: &[&NodePool], all: &[&NodePool]) -> Option<String> {
    let is_lasting = |key: &&str| !["version", "chart", "revision", "hash", LABEL].iter().any(|word| key.contains(word));
    let keys = members.first()?.metadata.labels.keys().map(AsRef::as_ref).filter(is_lasting);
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

fn head(name: &str, pools: &[String], selector: &str, wish: &Wish) -> String {
    let pools = pools.iter().map(|pool| if is_subdomain(pool) { pool } else { "a NodePool without a valid name" });
    let pools = first_of(pools, NAMED, [", "; 2]);
    let mut text = format!(
        "# For {pools}.\napiVersion: noderotation.io/v1alpha1\nkind: RotationPolicy\nmetadata:\n  name: {name}\nspec:\n  \
         nodePoolSelector: {selector}\n  maintenanceWindows:\n"
    );
    for window in &wish.windows {
        let days = window["days"].as_array().into_iter().flatten().filter_map(Value::as_str).collect::<Vec<_>>().join(", ");
        let zone = window["timezone"].as_str().unwrap_or_default();
        text += &format!("    - {{timezone: {zone}, days: [{days}], start: {}, end: {}}}\n", window["start"], window["end"]);
    }
    text.extend(wish.max_age.map(|age| format!("  # Nodes are due early enough to stay younger.\n  maxAge: {}\n", in_days(age))));
    text
}

fn in_days(age: TimeDelta) -> String {
    if age == TimeDelta::days(age.num_days()) { format!("{}d", age.num_days()) } else { format_duration(age) }
}

fn drift(setting: Setting) -> &'static str {
    match setting {
        Setting::ReplaceDrifted => {
            "  # A new machine image waits for the windows. A budget of the NodePool keeps Karpenter from it.\n  replaceDrifted: true\n"
        }
        Setting::DriftInWindows => {
            "  # A new machine image waits for the windows. Passes open and close the NodePool's budgets for it.\n  driftInWindows: true\n"
        }
        Setting::None => "  # No setting for drift: EKS owns the budgets of these pools.\n",
    }
}

fn surge(Choice { drift, at_once }: Choice, reasons: &BTreeSet<Why>) -> String {
    // Nothing starts in a static pool.
    if (drift, at_once) == (Setting::DriftInWindows, None) {
        return String::new();
    }
    let timeout = "  surge:\n    # Karpenter gives an instance 15 minutes to register.\n    readyTimeout: 20m\n";
    let Some(share) = at_once else {
        return format!(
            "{timeout}    # One node at a time, by a placeholder. Karpenter chooses between spot and on-demand.\n    matchNodeRequirements:\n      \
             required: [kubernetes.io/arch]\n      preferred: [topology.kubernetes.io/zone]\n"
        );
    };
    let comment = |why: &Why| match why {
        Why::Large => "    # One node at a time would be too slow for the windows.\n",
        Why::Full => "    # A placeholder would find no room within spec.limits.\n",
        Why::Dear => "    # Karpenter tries the heavier, cheaper pool first. A placeholder would renew each node on demand.\n",
    };
    let reasons: String = reasons.iter().map(comment).collect();
    format!("{timeout}{reasons}    by: Karpenter\n    # The smallest share of the pool that was enough.\n    atOnce: {share}%\n")
}
