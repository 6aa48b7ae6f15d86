//! The three answers with which a forecast begins.

use std::collections::BTreeSet;

use serde::Serialize;

use super::advice::{advice, names, tenths, times};
use crate::{
    api::time::words,
    cli::screen::{Tone, counted},
    schedule::findings::Code,
    world::{
        history::Event,
        scenario::{
            forecast::{Fate, Forecast, PoolForecast},
            verdict::{Exception, Trouble},
        },
    },
};

/// Stands before the answers about a fleet that is made up.
pub const EXAMPLE: &str = "An example, not your cluster: --from-cluster reads that.";

/// JSON has only its text.
#[derive(Serialize)]
#[serde(transparent)]
pub struct Answer {
    #[serde(skip)]
    pub question: &'static str,
    pub text: String,
    #[serde(skip)]
    pub tone: Tone,
}

pub fn answers(forecast: &Forecast) -> [Answer; 3] {
    let (verdict, tone) = verdict(forecast);
    let says_all = forecast.needs_no_passes() && tone == Tone::Good;
    let first =
        if says_all { verdict + &consolidation(forecast) } else { format!("{verdict} {}{}", fates(forecast), consolidation(forecast)) };
    [
        Answer { question: "Is every node safe?", text: first, tone },
        Answer { question: "What does it cost?", text: drains(forecast) + &gaps(forecast), tone: Tone::Plain },
        Answer { question: "What should I change?", text: advice(forecast), tone: Tone::Plain },
    ]
}

fn verdict(forecast: &Forecast) -> (String, Tone) {
    let exceptions: BTreeSet<Exception> = forecast.pools.iter().flat_map(|pool| pool.verdict.exceptions.keys()).copied().collect();
    let phrase = |kind: Exception| format!("{} ({})", exception(kind), names(forecast, |pool| pool.verdict.exceptions.contains_key(&kind)));
    let left_out = (!forecast.left_out.is_empty()).then(|| "objects that were left out".to_owned());
    let exceptions = Vec::from_iter(exceptions.into_iter().map(phrase).chain(left_out));
    if forecast.has_left_out_all_nodes() {
        ("Unknown: all nodes were left out.".into(), Tone::Bad)
    } else if let Some(trouble) = forecast.pools.iter().find_map(|pool| pool.verdict.trouble) {
        let pools = names(forecast, |pool| pool.verdict.trouble.map(cause) == Some(cause(trouble)));
        (format!("No: {} in {pools}.", cause(trouble)), Tone::Bad)
    } else if !exceptions.is_empty() {
        (format!("Yes, except for {}.", exceptions.join(", and for ")), Tone::Doubtful)
    } else if forecast.needs_no_passes() {
        ("Yes, also without noderotation: no node expires, and your budgets keep a new image in the windows.".into(), Tone::Good)
    } else {
        ("Yes.".into(), Tone::Good)
    }
}

fn cause(trouble: Trouble) -> &'static str {
    match trouble {
        Trouble::DriftOutside(_) => "a new image comes at any hour",
        Trouble::Expired(_) => "nodes expire",
        Trouble::TooOld(_) => "nodes pass maxAge",
        Trouble::Finding(Code::MaxAgeNotKept) => "the windows are too few for maxAge",
        Trouble::Finding(Code::ThroughputBelowArrival | Code::ThroughputBurstShortfall) => "the windows are too short for all nodes",
        Trouble::Finding(_) => "no rotation may start",
    }
}

fn exception(kind: Exception) -> &'static str {
    match kind {
        Exception::WorkloadNotBack => "a workload that isn't back after a drain",
        Exception::ForcedDrains => "drains that end by force",
        Exception::HeldNodes => "held nodes",
        Exception::BeforeFirstWindow => "nodes that expire before the first window closes",
        Exception::OldAlready => "nodes that are too old for maxAge already",
        Exception::StaticPool => "the nodes of a static pool",
        Exception::BuiltInDrift => "new images, which EKS brings at any hour, up to once a week",
        Exception::Suspended => "the time in which the policy stays suspended",
    }
}

fn fates(forecast: &Forecast) -> String {
    let mut text = format!("With noderotation, {}.", fate_of(forecast, |pool| &pool.with, late_moves(forecast)));
    if let Some(oldest) = forecast.pools.iter().filter_map(|pool| pool.oldest).max() {
        let is_too_old = forecast.pools.iter().any(|pool| pool.oldest > pool.max_age);
        let limit = if is_too_old { "Some nodes pass maxAge" } else { "No node passes maxAge" };
        text += &format!(" {limit}: the oldest reaches {}.", words(oldest));
    }
    text + &format!(" Without it, {}.", fate_of(forecast, |pool| &pool.without, ""))
}

fn consolidation(forecast: &Forecast) -> String {
    match names(forecast, |pool| pool.consolidates) {
        pools if pools.is_empty() => pools,
        pools => format!(" Either way, consolidation moves Pods outside the windows in {pools}."),
    }
}

/// The reason for moves outside the windows, if neither the verdict nor an expiry tells it.
fn late_moves(forecast: &Forecast) -> &'static str {
    let moving = || forecast.pools.iter().filter(|pool| pool.with.moved.outside > 0);
    let has_drifted = |pool: &PoolForecast| forecast.timeline.iter().any(|entry| entry.pool == pool.name && entry.event == Event::Drifted);
    let has_built_in_drift = |pool: &PoolForecast| pool.verdict.exceptions.contains_key(&Exception::BuiltInDrift) && has_drifted(pool);
    if moving().any(|pool| pool.with.expired > 0 || pool.verdict.trouble.is_some() || has_built_in_drift(pool)) {
        ""
    } else if moving().any(|pool| pool.has_leaving_nodes) {
        ", by drains that are under way now or outlast their window"
    } else {
        ", by rotations that outlast their window"
    }
}

fn fate_of(forecast: &Forecast, fate: fn(&PoolForecast) -> &Fate, reason_for_moves: &str) -> String {
    let sum = |of: fn(&Fate) -> usize| forecast.sum(|pool| of(fate(pool)));
    let (expired, early) = (sum(|fate| fate.expired), sum(|fate| fate.expired_before_first_window));
    let mut told = match expired {
        0 => "no node expires".to_owned(),
        _ => format!("Karpenter expires {}", counted(expired, "node", "nodes")),
    };
    match early {
        0 => {}
        all if all == expired => told.push_str(" before the first window opens"),
        some => told.push_str(&format!(" ({some} of them before the first window opens)")),
    }
    match sum(|fate| fate.moved.outside) {
        0 => told.push_str(", and age and drift move no Pod outside the windows"),
        moved => told.push_str(&format!(", and {} moved outside the windows{reason_for_moves}", counted(moved, "Pod is", "Pods are"))),
    }
    match sum(|fate| fate.forced) {
        0 => {}
        forced => told.push_str(&format!("; {} by force, against PodDisruptionBudgets", counted(forced, "drain ends", "drains end"))),
    }
    told
}

fn drains(forecast: &Forecast) -> String {
    let with = forecast.sum(|pool| pool.with.ended);
    let without = forecast.sum(|pool| pool.without.ended);
    match tenths(forecast, with) {
        _ if with == without => format!("As many drains as without noderotation: {with}."),
        _ if with < without => format!("Fewer drains: {with} instead of {without}."),
        Some(tenths) => format!("{}: {with} instead of {without}.", times(tenths)),
        None => format!("{} instead of none.", counted(with, "drain", "drains")),
    }
}

/// Empty if neither side has a gap.
fn gaps(forecast: &Forecast) -> String {
    let side = |fate: fn(&PoolForecast) -> &Fate| match forecast.sum(|pool| fate(pool).gaps.all()) {
        0 => "none".to_owned(),
        all => format!("{all} ({} outside the windows)", forecast.sum(|pool| fate(pool).gaps.outside)),
    };
    if forecast.sum(|pool| pool.with.gaps.all() + pool.without.gaps.all()) == 0 {
        return String::new();
    }
    format!(" Gaps, in which a service has no Ready Pod: {} instead of {}.", side(|pool| &pool.with), side(|pool| &pool.without))
}
