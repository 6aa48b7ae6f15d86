//! A moved workload that loses all its Ready Pods for good raises the critical alert in time. This judge reads the Pods
//! and our metrics.

use chrono::TimeDelta;

use super::{
    Case,
    drains::{self, Drain},
    moves::Move,
};
use crate::judges::history::History;

/// The time that passes get beyond twice `settleTimeout`, unless some were missed.
const SLACK: TimeDelta = TimeDelta::minutes(5);

pub fn a_workload_that_stays_down_raises_the_critical_alert(history: &History, drains: &[Drain<'_>]) -> Vec<Case> {
    let rollouts = drains::rollouts(history);
    Move::all(history, drains, &rollouts).iter().filter_map(|moved| missed_outage(history, moved)).collect()
}

fn missed_outage(history: &History, moved: &Move<'_>) -> Option<Case> {
    let drain = moved.drain;
    if drain.is_unguarded() {
        return None;
    }
    let time = |moment: usize| history.moments[moment].cluster.now;
    let lost = moved.down_since?;
    let watch = drain.settings().settle_timeout * 2;
    let mut deadline = time(lost).max(moved.node_gone_at?) + watch + SLACK;
    let end = (drain.decided + 1..history.moments.len()).find(|moment| {
        // After a fault or missed passes, the time counts from the next whole pass.
        if history.moments[moment - 1].watcher.is_none() {
            deadline = deadline.max(time(*moment) + watch);
        }
        time(*moment) > deadline
    })?;
    let is_down = |moment: usize| {
        let service = &history.moments[moment].cluster.services[moved.service];
        service.wanted > 0 && service.serving().next().is_none()
    };
    let mut passes = history.passes.iter().filter(|pass| (lost..end).contains(&pass.read));
    let has_fired = passes.any(|pass| pass.gauges_of(drain.pool.name()).has_workloads_down);
    if !(lost..end).all(is_down) || history.forgets(drain.decided..end) || has_fired {
        return None;
    }
    let words = format!("{deadline}: {} has had no Ready Pod since {}, and no critical alert has fired", moved.name(), time(lost));
    Some(Case { words, exception: None })
}
