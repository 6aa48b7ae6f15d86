//! Groups a NodePool's forecast by maintenance window.

use noderotation_core::{
    api::time::Time,
    rotation::report::estimate::{Estimate, Fate, NodeEstimate},
    schedule::window::{Occurrence, Schedule},
};
use serde::Serialize;

/// The number of windows that the plan covers.
const WINDOWS: usize = 3;

/// The forecast for one maintenance window.
#[derive(Serialize)]
pub(crate) struct WindowForecast {
    #[serde(flatten)]
    pub window: Occurrence,
    /// The NodeClaims that are expected to be rotated in this window, in order.
    pub claims: Vec<String>,
    /// The number of NodeClaims that are due in this window and must wait for a later one.
    pub left: usize,
    /// The number of waiting NodeClaims that expire before the next window opens.
    pub lost: usize,
}

/// Returns the forecast for each of the next three windows, including one that is open now.
pub(super) fn by_window(forecast: &Estimate, schedule: &Schedule, now: Time) -> Vec<WindowForecast> {
    let coming: Vec<Occurrence> = schedule.occurrences.iter().filter(|window| window.end > now).take(WINDOWS + 1).copied().collect();
    let in_window = |(index, window): (usize, &Occurrence)| {
        let starts_in_it = |node: &&NodeEstimate| node.fate.start().is_some_and(|at| window.start <= at && at < window.end);
        let is_left = |node: &&NodeEstimate| {
            let stays = match node.fate {
                Fate::Leaving => false,
                Fate::Replaced(at) | Fate::LastChance(at) => window.end <= at,
                Fate::Expires(at) => window.start.max(now) < at,
                Fate::Drifts | Fate::Waits | Fate::Stays => true,
            };
            stays && node.due.is_some_and(|(_, since)| since < window.end)
        };
        let is_lost =
            |node: &&NodeEstimate| matches!(node.fate, Fate::Expires(at) if coming.get(index + 1).is_some_and(|next| at <= next.start));
        WindowForecast {
            window: *window,
            claims: forecast.nodes.iter().filter(starts_in_it).map(|node| node.claim.clone()).collect(),
            left: forecast.nodes.iter().filter(is_left).count(),
            lost: forecast.nodes.iter().filter(is_left).filter(is_lost).count(),
        }
    };
    coming.iter().take(WINDOWS).enumerate().map(in_window).collect()
}
