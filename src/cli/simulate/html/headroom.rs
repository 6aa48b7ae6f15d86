//! The number of a pool's nodes over time, below the limit of `spec.limits`.

use crate::{
    api::time::Time,
    world::{
        history::{Entry, Event},
        scenario::forecast::{Forecast, PoolForecast},
    },
};

/// Lengths are in percent.
pub struct Headroom {
    pub limit: String,
    /// A path of SVG.
    pub line: String,
}

/// `None` if `spec.limits` has no number of nodes.
pub fn headroom(forecast: &Forecast, pool: &PoolForecast, entries: &[&Entry]) -> Option<Headroom> {
    let limit = pool.node_limit?;
    let first = i64::try_from(pool.nodes).ok()?;
    let mut count = first;
    let mut steps = vec![(forecast.from, count)];
    for entry in entries {
        count += match entry.event {
            Event::Launched => 1,
            Event::Gone | Event::LaunchFailed => -1,
            _ => continue,
        };
        steps.push((entry.at, count));
    }
    // One node more or less must be visible in a large pool, too.
    let counts = || steps.iter().map(|(_, count)| *count).chain([limit]);
    let (bottom, top) = (counts().min()?.saturating_sub(1), counts().max()?.saturating_add(1));
    let level = |count: i64| percent(top.saturating_sub(count), top.saturating_sub(bottom));
    let left = |at: Time| percent((at - forecast.from).num_seconds(), (forecast.to - forecast.from).num_seconds());
    let line: String = steps.iter().map(|(at, count)| format!("H{}V{}", left(*at), level(*count))).collect();
    Some(Headroom { limit: level(limit), line: format!("M0 {}{line}H100", level(first)) })
}

fn percent(part: i64, whole: i64) -> String {
    format!("{:.3}", 100.0 * part as f64 / whole as f64)
}
