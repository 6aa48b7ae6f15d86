//! Lists the settings that `init` tries for one NodePool: the replacement method, concurrency and drift handling.
//!
//! The first setting is the one that the findings of `check` and `simulate` recommend.

use std::collections::BTreeSet;

use noderotation_core::{
    api::{
        budget,
        budget::Nodes,
        karpenter::{NodePool, REPLACEMENT_TIMEOUT},
        quantity::Resources,
        time::Time,
    },
    headroom,
    policy::{ReplacementMethod, Settings, drift, drift::Setting},
    schedule::{
        findings,
        findings::{Chances, MAX_SURGES, PoolCheck},
    },
};

use crate::world::{fleet::PoolSpec, scenario::Rule};

/// The values of `atOnce` to try, in percent. With few values, more NodePools share a policy.
const AT_ONCE_PERCENTAGES: [u8; 3] = [10, 25, 50];

/// The settings that distinguish the generated policies. NodePools with equal settings share a policy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct MethodChoice {
    pub drift: Setting,
    pub concurrency: Concurrency,
}

/// The replacement method, with the number of nodes that it replaces at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Concurrency {
    /// The number of nodes that placeholders replace at a time.
    MaxSurge(u32),
    /// The percentage of nodes that Karpenter replaces at a time.
    AtOnce(u8),
}

/// The reason why a NodePool can't be rotated with placeholders.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum NoPlaceholderReason {
    /// `spec.limits` leaves no room for a replacement node.
    Full,
    /// Its Pods overflow to another NodePool, and the input doesn't say how much of its limits it uses.
    AssumedFull,
    /// A NodePool with a higher weight has room for cheaper nodes.
    CheaperPoolHasRoom,
}

/// A choice for one NodePool, with the facts that its policy is written from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Chosen {
    pub choice: MethodChoice,
    pub why: Option<NoPlaceholderReason>,
    /// The needed and the highest acceptable `minRotationChances`. Only set for placeholders.
    pub chances: Option<Chances>,
}

/// Returns the methods and concurrencies to try for a NodePool, least disruptive first. `rule` is the NodePool under a
/// default policy with the requested windows. `pools` are all NodePools, because another one might take its placeholder.
pub(super) fn settings_to_try(rule: &Rule<'_>, pools: &[&NodePool]) -> Vec<Chosen> {
    let Rule { pool: spec, policy, schedule, derivation, .. } = rule;
    let (pool, nodes) = (&*spec.pool, spec.size());
    // Any other setting would require loosening the disruption budget that keeps these nodes.
    let is_kept = policy.is_some_and(|policy| drift::keeps_nodes(pool, &policy.settings)) && !drift::is_built_in(pool);
    let drift = if is_kept { Setting::ReplaceDrifted } else { drift::recommended_setting(pool, ReplacementMethod::Placeholder) };
    let Some(policy) = policy.filter(|_| pool.spec.replicas.is_none() && !is_kept) else {
        return vec![Chosen { choice: MethodChoice { drift, concurrency: Concurrency::MaxSurge(1) }, why: None, chances: None }];
    };
    let settings = Settings { replace_drifted: drift == Setting::ReplaceDrifted, ..policy.settings.clone() };
    let on = PoolCheck::of(&settings, schedule, pool, nodes, derivation);
    let is_too_slow_for_karpenter = spec.start.is_some_and(|start| start > REPLACEMENT_TIMEOUT);
    if let Some(why) = why_no_placeholder(spec, &policy.settings, pools).filter(|_| !is_too_slow_for_karpenter) {
        return at_once_settings(pool, nodes, on.needed_at_once().unwrap_or(0), why);
    }
    let useful = || MAX_SURGES.into_iter().filter(|slots| *slots as usize <= nodes.max(1));
    let within_budget = useful().rfind(|slots| *slots as usize <= general_budget(pool, nodes)).unwrap_or(1);
    let first = on.needed_surge().unwrap_or(within_budget).min(within_budget);
    let chosen = |slots| Chosen {
        choice: MethodChoice { drift, concurrency: Concurrency::MaxSurge(slots) },
        why: None,
        chances: Some(on.chances(slots)),
    };
    useful().filter(|slots| *slots >= first).map(chosen).collect()
}

/// Formats the distinct concurrency settings as policy fields, such as `maxSurge 1/3, atOnce 10%`.
pub(super) fn describe_concurrency(chosen: &[Chosen]) -> String {
    let (mut surges, mut shares) = (Vec::new(), Vec::new());
    for pace in BTreeSet::from_iter(chosen.iter().map(|chosen| chosen.choice.concurrency)) {
        match pace {
            Concurrency::MaxSurge(slots) => surges.push(slots.to_string()),
            Concurrency::AtOnce(percent) => shares.push(format!("{percent}%")),
        }
    }
    let fields = [("maxSurge", surges), ("atOnce", shares)].into_iter().filter(|(_, values)| !values.is_empty());
    Vec::from_iter(fields.map(|(field, values)| format!("{field} {}", values.join("/")))).join(", ")
}

/// Returns how many nodes the NodePool's budgets for all reasons and hours allow at a time, but at least one.
pub(super) fn general_budget(pool: &NodePool, nodes: usize) -> usize {
    budget::allowed(&budget::general_of_others(pool), nodes, Time::UNIX_EPOCH).max(1)
}

/// Returns why placeholder Pods can't launch this NodePool's replacement nodes, or `None` if they can.
fn why_no_placeholder(spec: &PoolSpec, settings: &Settings, pools: &[&NodePool]) -> Option<NoPlaceholderReason> {
    let (pool, nodes) = (&*spec.pool, spec.size());
    if pool.successor().is_some() {
        return None;
    }
    if spec.is_full() {
        return Some(NoPlaceholderReason::Full);
    }
    // Karpenter fills such a NodePool until less than a node is left.
    if headroom::overflow(pool, pools).is_some() {
        let Some(node) = average_node(pool, nodes) else { return Some(NoPlaceholderReason::AssumedFull) };
        if headroom::headroom(pool, &node, nodes).is_ok_and(|shortfalls| !shortfalls.is_empty()) {
            return Some(NoPlaceholderReason::Full);
        }
    }
    (!findings::of_weights(pool, settings, pools, nodes, &[]).is_empty()).then_some(NoPlaceholderReason::CheaperPoolHasRoom)
}

/// Returns the resources of the average node, or `None` if the NodePool's status has no usage.
pub(super) fn average_node(pool: &NodePool, nodes: usize) -> Option<Resources> {
    let mut node = Resources::from_raw(&pool.status.resources).ok().filter(|used| !used.0.is_empty())?;
    let nodes = i128::try_from(nodes.max(1)).ok()?;
    node.0.values_mut().for_each(|used| used.0 /= nodes);
    Some(node)
}

/// Returns the `atOnce` settings to try, starting with the lowest that replaces `needed` nodes at a time.
fn at_once_settings(pool: &NodePool, nodes: usize, needed: usize, why: NoPlaceholderReason) -> Vec<Chosen> {
    // Users can't raise the budgets of a built-in NodePool.
    let shares = if drift::is_built_in(pool) { &AT_ONCE_PERCENTAGES[..1] } else { &AT_ONCE_PERCENTAGES };
    let first = shares.iter().position(|share| Nodes::Percent(*share).count_in(nodes) >= needed).unwrap_or(shares.len() - 1);
    let choice = |share: &u8| MethodChoice {
        drift: drift::recommended_setting(pool, ReplacementMethod::Karpenter),
        concurrency: Concurrency::AtOnce(*share),
    };
    shares[first..].iter().map(|share| Chosen { choice: choice(share), why: Some(why), chances: None }).collect()
}

impl MethodChoice {
    /// Returns whether placeholders or Karpenter replace the nodes.
    pub(super) fn method(self) -> ReplacementMethod {
        match self.concurrency {
            Concurrency::MaxSurge(_) => ReplacementMethod::Placeholder,
            Concurrency::AtOnce(_) => ReplacementMethod::Karpenter,
        }
    }

    /// Returns the name of the policy with these settings. The name of the policy that selects all NodePools omits
    /// `maxSurge`, so it stays the same when they grow.
    pub(super) fn policy_name(self, selects_all: bool) -> String {
        match (self.drift, self.concurrency) {
            (Setting::None, _) => "built-in-pools".into(),
            (Setting::ReplaceDrifted, Concurrency::MaxSurge(slots)) if !selects_all => format!("by-placeholder-{slots}"),
            (Setting::ReplaceDrifted, _) => "by-placeholder".into(),
            (Setting::DriftInWindows, Concurrency::MaxSurge(_)) => "static-pools".into(),
            (Setting::DriftInWindows, Concurrency::AtOnce(share)) => format!("by-karpenter-{share}"),
        }
    }
}
