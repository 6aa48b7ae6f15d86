//! Computes the chart of a NodePool's node count over time, against the limit in `spec.limits`.

use noderotation_core::api::time::Time;

use crate::world::{
    history::{Entry, Event},
    scenario::forecast::{Forecast, PoolForecast},
};

/// The chart's coordinates, in percent of its size.
pub(super) struct Headroom {
    /// The vertical position of the limit.
    pub limit: String,
    /// The node count as SVG path data.
    pub line: String,
}

/// Returns the chart of the NodePool's node count, or `None` if `spec.limits` doesn't limit `nodes`.
pub(super) fn headroom(forecast: &Forecast, pool: &PoolForecast, entries: &[&Entry]) -> Option<Headroom> {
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
    // Scale to the range of the counts, so that one node is visible even in a large NodePool.
    let counts = || steps.iter().map(|(_, count)| *count).chain([limit]);
    let (bottom, top) = (counts().min()?.saturating_sub(1), counts().max()?.saturating_add(1));
    let level = |count: i64| percent(top.saturating_sub(count), top.saturating_sub(bottom));
    let left = |at: Time| percent((at - forecast.from).num_seconds(), (forecast.to - forecast.from).num_seconds());
    let line: String = steps.iter().map(|(at, count)| format!("H{}V{}", left(*at), level(*count))).collect();
    Some(Headroom { limit: level(limit), line: format!("M0 {}{line}H100", level(first)) })
}

/// Formats `part` as a percentage of `whole`, with three decimals and no percent sign.
fn percent(part: i64, whole: i64) -> String {
    format!("{:.3}", 100.0 * part as f64 / whole as f64)
}
