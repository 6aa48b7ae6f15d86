//! The answer to "What should I change?": actions, never codes. The remarks have the details.

use std::collections::{BTreeMap, BTreeSet};

use chrono::Timelike;

use crate::{
    api::{
        events::{Kind, REASONS, Reason},
        line::first_of,
    },
    cli::screen::counted,
    schedule::findings::{Code, Finding},
    world::{
        history::Remedy,
        scenario::{
            forecast::{Forecast, PoolForecast},
            verdict::Exception,
        },
    },
};

/// Pools that a sentence names.
const NAMED: usize = 4;
/// Stands for the names of the pools in an action.
const POOLS: &str = "{pools}";

pub fn advice(forecast: &Forecast) -> String {
    match actions(forecast) {
        actions if !actions.is_empty() => actions.join(" "),
        _ if forecast.is_safe() => "Nothing.".into(),
        _ => "Open longer windows, or let `init` choose the policies. The days below show when it goes wrong.".into(),
    }
}

/// Whole sentences. Pools with the same action share it.
pub fn actions(forecast: &Forecast) -> Vec<String> {
    if forecast.needs_no_passes() && forecast.is_safe() {
        let adds = "It would only add the wait for moved Pods, the stop for a bad image, and maxAge.";
        return vec![format!("Nothing: this cluster doesn't need noderotation. {adds}")];
    }
    let daily = daily_windows(forecast);
    let mut actions: Vec<(String, Vec<&str>)> = Vec::new();
    for pool in &forecast.pools {
        // The forecast has tried that, and knows its price.
        let is_daily = |action: &String| daily.is_some() && action.ends_with(", open a window every night.");
        for action in for_pool(pool).into_iter().filter(|action| !is_daily(action)) {
            match actions.iter_mut().find(|(known, _)| *known == action) {
                Some((_, pools)) => pools.push(&pool.name),
                None => actions.push((action, vec![&pool.name])),
            }
        }
    }
    let actions = actions.into_iter().map(|(action, pools)| action.replace(POOLS, &first_of(BTreeSet::from_iter(pools), NAMED, [", "; 2])));
    daily.clone().into_iter().chain(actions).chain(for_gaps(forecast)).collect()
}

pub fn names(forecast: &Forecast, is_meant: impl Fn(&PoolForecast) -> bool) -> String {
    let pools = forecast.pools.iter().filter(|pool| is_meant(pool)).map(|pool| &pool.name);
    first_of(Vec::from_iter(pools), NAMED, [", "; 2])
}

fn for_pool(pool: &PoolForecast) -> Vec<String> {
    if pool.policy.is_none() {
        return vec![format!("Let exactly one policy select {POOLS}.")];
    }
    let is_built_in = pool.verdict.exceptions.contains_key(&Exception::BuiltInDrift);
    let drift = pool.drift_remedy.as_ref().filter(|_| !is_built_in);
    let drift = drift.map(|remedy| format!("To keep a new image in the windows of {POOLS}, {remedy}."));
    let exceptions = pool.verdict.exceptions.keys().map(|kind| for_exception(*kind));
    let findings = pool.findings.iter().filter_map(|finding| for_finding(pool, finding));
    let has_action =
        |name: &str| [Reason::NodeHeld, Reason::WorkloadNotBack, Reason::DrainForced].iter().any(|reason| reason.about().name == name);
    let is_warning = |name: &str| REASONS.iter().any(|about| about.name == name && about.kind == Kind::Warning);
    let has_other_warning = pool.conditions.iter().any(|met| is_warning(met.reason) && !has_action(met.reason));
    drift.into_iter().chain(exceptions).chain(findings).chain(has_other_warning.then(follow_the_remarks)).collect()
}

fn for_exception(kind: Exception) -> String {
    match kind {
        Exception::WorkloadNotBack => format!("Find out why moved Pods don't become Ready in {POOLS}."),
        Exception::ForcedDrains => format!("Let the Pods of {POOLS} leave within terminationGracePeriod (docs/workloads.md)."),
        Exception::HeldNodes => format!("Let the Pods move that hold nodes of {POOLS} (docs/workloads.md)."),
        Exception::BeforeFirstWindow | Exception::OldAlready => {
            format!("Open a window now for the oldest nodes of {POOLS}, by `noderotation open`.")
        }
        Exception::StaticPool => format!("Move the Pods of {POOLS} to a NodePool without spec.replicas."),
        Exception::BuiltInDrift => format!("Move the Pods of {POOLS} to a NodePool of your own (docs/guides/new-image.md)."),
        Exception::Suspended => format!("Remove suspend from the policy of {POOLS}."),
    }
}

fn for_finding(pool: &PoolForecast, finding: &Finding) -> Option<String> {
    let own_advice = || finding.message.split_once(": ").map(|(_, advice)| format!("For {POOLS}, {advice}."));
    match finding.code {
        Code::ThroughputBelowArrival | Code::ThroughputBurstShortfall if pool.verdict.trouble.is_none() => Some(follow_the_remarks()),
        Code::ANonPositive
        | Code::AVeryAggressive
        | Code::HardCapExceeded
        | Code::KBelowOne
        | Code::KBelowTwo
        | Code::OverrideGBelowK
        | Code::OverrideGBelowOne
        | Code::OverrideNonPositive
        | Code::ThroughputBelowArrival
        | Code::ThroughputBurstShortfall => own_advice(),
        Code::TGPUnset => Some(format!("If a drain must not last for ever, give {POOLS} a terminationGracePeriod.")),
        // An exception has its action.
        Code::StaticNodePool => None,
        code if code.is_only_a_pace() => None,
        _ => Some(follow_the_remarks()),
    }
}

fn follow_the_remarks() -> String {
    format!("Follow the remarks on {POOLS}.")
}

fn for_gaps(forecast: &Forecast) -> impl Iterator<Item = String> {
    let mut counts: BTreeMap<Remedy, usize> = BTreeMap::new();
    forecast.gaps.iter().filter(|gaps| gaps.with.all() > 0).for_each(|gaps| *counts.entry(gaps.remedy).or_default() += 1);
    let parts = Vec::from_iter(counts.into_iter().map(|(kind, count)| for_workloads(kind, count))).join("; ");
    (!parts.is_empty()).then(|| format!("Against gaps, {parts} (docs/workloads.md). `simulate -o wide` names them.")).into_iter()
}

fn for_workloads(remedy: Remedy, count: usize) -> String {
    let workloads = counted(count, "workload", "workloads");
    match remedy {
        Remedy::Rollout => format!("let {workloads} move by a rollout, with the component `rollouts` and a label on the namespace"),
        Remedy::Replica => format!("add a replica to {workloads}"),
        Remedy::Spread => format!("spread the replicas of {workloads}, or add a PodDisruptionBudget"),
    }
}

/// The drains in tenths of those without noderotation; `None` if there is none without it.
pub fn tenths(forecast: &Forecast, drained: usize) -> Option<usize> {
    let without = forecast.sum(|pool| pool.without.ended);
    (drained * 10 + without / 2).checked_div(without)
}

pub fn times(tenths: usize) -> String {
    format!("{}.{} times the drains", tenths / 10, tenths % 10)
}

/// A window every day, if it was tried and is better.
fn daily_windows(forecast: &Forecast) -> Option<String> {
    let expired = forecast.sum(|pool| pool.with.expired);
    let daily = forecast.with_daily_windows.filter(|daily| daily.expired <= expired)?;
    let price = tenths(forecast, daily.ended)?;
    if daily.expired == expired && Some(price) >= tenths(forecast, forecast.sum(|pool| pool.with.ended)) {
        return None;
    }
    let mut windows = forecast.pools.iter().flat_map(|pool| &pool.windows);
    let is_by_day = windows.any(|window| (6..18).contains(&forecast.zone.local(window.start).hour()));
    let mut told = format!("Open a window every {}: {}", if is_by_day { "day" } else { "night" }, times(price));
    if daily.expired < expired {
        told += &format!(", and Karpenter expires {} instead of {expired}", counted(daily.expired, "node", "nodes"));
    }
    Some(told + ".")
}
