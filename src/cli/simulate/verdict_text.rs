//! Summarizes a forecast in two lines: whether every node is safe, and the cost in drains and outages.

use std::collections::BTreeSet;

use noderotation_core::schedule::findings::Code;

use super::advice::{drain_ratio_in_tenths, has_more_outages, list_pools_where};
use crate::{
    cli::screen::{Styled, Tone, counted},
    world::{
        history::Event,
        scenario::{
            forecast::{Fate, Forecast, PoolForecast},
            verdict::{Exception, Trouble},
        },
    },
};

/// Returns the answer to the report's question, and the number of outages that remain.
pub(super) fn verdict(forecast: &Forecast) -> Styled {
    let Styled(answer, tone) = about_nodes(forecast);
    if forecast.lacks_pods {
        return Styled(format!("{answer} Your workloads and PDBs were not used, because the input has no Pods."), tone.max(Tone::Warning));
    }
    match forecast.sum(|pool| pool.with.outages.all()) {
        0 => Styled(answer, tone),
        outages if has_more_outages(forecast) => {
            let (outages, today) = (counted(outages, "outage", "outages"), forecast.sum(|pool| pool.without.outages.all()));
            Styled(format!("{answer} Drains cause {outages}, more than today ({today})."), tone.max(Tone::Warning))
        }
        outages => Styled(format!("{answer} Drains still cause {}.", counted(outages, "outage", "outages")), tone.max(Tone::Warning)),
    }
}

/// Returns a sentence, with a leading space, on how many fewer outages happen outside the windows. It is empty without that gain.
fn describe_gain(forecast: &Forecast) -> String {
    let (today, then) = (forecast.sum(|pool| pool.without.outages.outside), forecast.sum(|pool| pool.with.outages.outside));
    if forecast.lacks_pods || then >= today {
        return String::new();
    }
    format!(" Outages outside the windows fall from {today} to {then}.")
}

/// Returns whether all nodes are replaced in time, with the cause or the exceptions.
fn about_nodes(forecast: &Forecast) -> Styled {
    let is_cause = |pool: &PoolForecast, kind: Exception| {
        let is_consequence = kind == Exception::ForcedDrains && are_only_held_nodes_forced(forecast, pool);
        pool.verdict.exceptions.contains_key(&kind) && !is_consequence
    };
    let mut exceptions: BTreeSet<Exception> = forecast.pools.iter().flat_map(|pool| pool.verdict.exceptions.keys()).copied().collect();
    exceptions.retain(|kind| forecast.pools.iter().any(|pool| is_cause(pool, *kind)));
    let phrase = |kind: Exception| {
        let cause = if kind == Exception::HeldNodes { describe_held_nodes(forecast) } else { describe_exception(kind).into() };
        format!("{cause} ({})", list_pools_where(forecast, |pool| is_cause(pool, kind)))
    };
    let left_out = (!forecast.left_out.is_empty()).then(|| "objects that were left out".to_owned());
    let exceptions = Vec::from_iter(exceptions.into_iter().map(phrase).chain(left_out.clone()));
    if let Some(cause) = &forecast.not_built {
        let (trouble, tone) = first_trouble(forecast).map_or((String::new(), Tone::Warning), |trouble| (format!(": {trouble}"), Tone::Bad));
        Styled(format!("Unknown: {cause}. This forecast is for the files as they are{trouble}."), tone)
    } else if forecast.has_left_out_all_nodes() {
        Styled("Unknown: all nodes were left out.".into(), Tone::Bad)
    } else if let Some(trouble) = first_trouble(forecast) {
        let left_out = if left_out.is_some() { ", and some objects were left out" } else { "" };
        Styled(format!("No: {trouble}{left_out}."), Tone::Bad)
    } else if !exceptions.is_empty() {
        Styled(format!("Yes, except for {}.{}", exceptions.join(", and for "), describe_gain(forecast)), Tone::Warning)
    } else if forecast.needs_no_passes() {
        Styled("Yes, also without noderotation: no node expires, and your NodePools restrict drift to the windows.".into(), Tone::Good)
    } else {
        Styled(format!("Yes.{} With noderotation, no node expires.", describe_gain(forecast)), Tone::Good)
    }
}

/// Describes why the first unsafe NodePool is unsafe, with all NodePools that have this cause.
fn first_trouble(forecast: &Forecast) -> Option<String> {
    let cause_of = |pool: &PoolForecast| pool.verdict.trouble.map(describe_trouble);
    let cause = forecast.pools.iter().find_map(cause_of)?;
    Some(format!("{cause} in {}", list_pools_where(forecast, |pool| cause_of(pool) == Some(cause))))
}

/// Whether the NodePool has forced drains, and each is that of a held node.
fn are_only_held_nodes_forced(forecast: &Forecast, pool: &PoolForecast) -> bool {
    let mut forced = forecast.timeline.iter().filter(|entry| entry.pool == pool.name && entry.event == Event::Forced);
    let has_both = [Exception::HeldNodes, Exception::ForcedDrains].iter().all(|kind| pool.verdict.exceptions.contains_key(kind));
    has_both && forced.all(|entry| pool.held.contains_key(&entry.claim))
}

/// Returns the noun phrase for the held nodes, with the first Pod that their warning names.
fn describe_held_nodes(forecast: &Forecast) -> String {
    let mut phrase = describe_exception(Exception::HeldNodes).to_owned();
    if forecast.pools.iter().any(|pool| are_only_held_nodes_forced(forecast, pool)) {
        phrase += " and their forced drains";
    }
    match forecast.pools.iter().find_map(|pool| pool.verdict.holding_pod.as_ref()) {
        Some(pod) if !forecast.lacks_pods => format!("{phrase}, such as the node of Pod {pod}"),
        Some(_) | None => phrase,
    }
}

/// Describes why a NodePool is unsafe, without figures, so that NodePools with the same cause are listed together.
fn describe_trouble(trouble: Trouble) -> &'static str {
    match trouble {
        Trouble::DriftOutside(_) => "drifted nodes are replaced at any hour",
        Trouble::Expired(_) => "nodes expire",
        Trouble::TooOld(_) => "nodes exceed maxAge",
        Trouble::NoLaunches | Trouble::NoRoom => "no replacement node can launch",
        Trouble::Finding(Code::MaxAgeNotKept) => "there are too few windows for maxAge",
        Trouble::Finding(Code::ThroughputBelowArrival | Code::ThroughputBurstShortfall) => "the windows are too short for all nodes",
        Trouble::Finding(_) => "no rotation can start",
    }
}

/// Returns the noun phrase for an exception that follows "Yes, except for".
fn describe_exception(kind: Exception) -> &'static str {
    match kind {
        Exception::WorkloadNotBack => "a workload that doesn't recover after a drain",
        Exception::ForcedDrains => "drains that end by force",
        Exception::HeldNodes => "held nodes",
        Exception::BeforeFirstWindow => "nodes that expire before the first window closes",
        Exception::OldAlready => "nodes that already exceed maxAge",
        Exception::StaticPool => "the nodes of a static NodePool",
        Exception::BuiltInDrift => "new AMIs, which EKS rolls out at any hour, up to once a week",
        Exception::Suspended => "the time in which the policy stays suspended",
        Exception::LeftToKarpenter => "the nodes that are left to Karpenter",
    }
}

/// Returns sentences that compare drains and outages with and without noderotation. Only the JSON output has them.
pub(super) fn describe_cost(forecast: &Forecast) -> String {
    describe_drains(forecast) + &describe_outages(forecast)
}

/// Returns a sentence that compares the number of drains with and without noderotation.
fn describe_drains(forecast: &Forecast) -> String {
    let with = forecast.sum(|pool| pool.with.ended);
    let without = forecast.sum(|pool| pool.without.ended);
    match drain_ratio_in_tenths(forecast, with) {
        _ if with == without => format!("As many drains as without noderotation: {with}."),
        _ if with < without => format!("Fewer drains: {with} instead of {without}."),
        Some(tenths) => format!("{}.{} times the drains: {with} instead of {without}.", tenths / 10, tenths % 10),
        None => format!("{} instead of none.", counted(with, "drain", "drains")),
    }
}

/// Returns a sentence that compares the outages with and without noderotation, or an empty string if there are none.
fn describe_outages(forecast: &Forecast) -> String {
    let side = |fate: fn(&PoolForecast) -> &Fate| match forecast.sum(|pool| fate(pool).outages.all()) {
        0 => "none".to_owned(),
        all => format!("{all} ({} outside the windows)", forecast.sum(|pool| fate(pool).outages.outside)),
    };
    if forecast.sum(|pool| pool.with.outages.all() + pool.without.outages.all()) == 0 {
        return String::new();
    }
    format!(" Outages: {} instead of {}.", side(|pool| &pool.with), side(|pool| &pool.without))
}
