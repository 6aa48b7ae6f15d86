//! On a healthy cluster, noise halts no NodePool, raises no critical alert, and holds no node for long. This judge reads
//! only our metrics.

use chrono::TimeDelta;

use super::{Case, drains::Drain};
use crate::judges::history::History;

/// Half of the shortest window.
const LONGEST_HOLD: TimeDelta = TimeDelta::hours(1);

/// Returns for how long nodes may be reported as held. Where only short Jobs keep them, they never may.
fn longest_hold(history: &History) -> TimeDelta {
    if history.moments[0].cluster.jobs.is_empty() { LONGEST_HOLD } else { TimeDelta::zero() }
}

pub fn noise_halts_nothing_wakes_nobody_and_holds_no_node(history: &History, _: &[Drain<'_>]) -> Vec<Case> {
    let harms = history.pool_names().filter_map(|pool| first_harm(history, pool));
    harms.map(|words| Case { words, exception: None }).collect()
}

fn first_harm(history: &History, pool: &str) -> Option<String> {
    let mut held_since = None;
    for pass in &history.passes {
        let (now, gauges) = (history.read_by(pass).now, pass.gauges_of(pool));
        if gauges.is_halted {
            return Some(format!("{now}: NodePool {pool} is halted"));
        }
        if gauges.has_workloads_down {
            return Some(format!("{now}: the critical alert fires for NodePool {pool}"));
        }
        if let Some(since) = held_since
            && now - since >= longest_hold(history)
        {
            return Some(format!("{now}: nodes of NodePool {pool} have been held since {since}"));
        }
        held_since = if gauges.has_held_nodes { held_since.or(Some(now)) } else { None };
    }
    None
}
