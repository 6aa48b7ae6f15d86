//! On a healthy cluster, noise halts no NodePool, raises no critical alert, and holds no node for long. This judge reads
//! only our metrics and the Pods.

use chrono::TimeDelta;

use super::{Case, Exception, drains::Drain, first};
use crate::judges::{
    history::{Gauges, History},
    snapshot::Service,
};

/// Half of the shortest window.
const LONGEST_HOLD: TimeDelta = TimeDelta::hours(1);

/// Returns for how long nodes may be reported as held. Where only short Jobs keep them, they never may.
fn longest_hold(history: &History) -> TimeDelta {
    if history.moments[0].cluster.jobs.is_empty() { LONGEST_HOLD } else { TimeDelta::zero() }
}

pub fn noise_halts_nothing_wakes_nobody_and_holds_no_node(history: &History, _: &[Drain<'_>]) -> Vec<Case> {
    history.pool_names().flat_map(|pool| harms(history, pool)).collect()
}

/// Returns a case for the beginning of each halt, critical alert and long hold.
fn harms(history: &History, pool: &str) -> Vec<Case> {
    let mut cases = Vec::new();
    let mut held_since = None;
    let mut before = Gauges::default();
    for pass in &history.passes {
        let (now, gauges) = (history.read_by(pass).now, pass.gauges_of(pool));
        let mut add = |harm: &str, is_excused: fn(&[&Service]) -> bool| {
            let exception = is_excused(&really_down(history, pass.read)).then_some(Exception::ReallyDown);
            cases.push(Case { words: format!("{now}: NodePool {pool} {harm}"), exception });
        };
        if gauges.is_halted && !before.is_halted {
            add("is halted", excuses_halt);
        }
        if gauges.has_workloads_down && !before.has_workloads_down {
            add("raises the critical alert", if gauges.is_halted { excuses_halt } else { excuses_alert });
        }
        if held_since.take_if(|since| now - *since >= longest_hold(history)).is_some() {
            let exception = first([
                (Exception::ReallyDown, !really_down(history, pass.read).is_empty()),
                (Exception::RolloutOvertaken, was_rollout_overtaken(history, pass.read)),
            ]);
            cases.push(Case { words: format!("{now}: NodePool {pool} has held nodes for too long"), exception });
        }
        held_since = if gauges.has_held_nodes { held_since.or(Some(now)) } else { None };
        before = gauges;
    }
    cases
}

fn excuses_halt(down: &[&Service]) -> bool {
    down.len() >= 2
}

fn excuses_alert(down: &[&Service]) -> bool {
    down.iter().any(|service| lacks_half(service))
}

fn lacks_half(service: &Service) -> bool {
    service.serving().count() * 2 <= service.wanted
}

/// Returns the workloads that have lacked half of their Pods for most of some 20 minutes in the hour before this moment,
/// or one Pod for nearly all of them.
fn really_down(history: &History, moment: usize) -> Vec<&Service> {
    let now = history.moments[moment].cluster.now;
    let recent = &history.moments[history.moments.partition_point(|other| now - other.cluster.now > TimeDelta::hours(1))..=moment];
    let lacks_one = |service: &Service| service.serving().count() < service.wanted;
    let is_down_from = |first: usize, index: usize| {
        let span = recent[first..].windows(2).take_while(|pair| pair[0].cluster.now - recent[first].cluster.now < TimeDelta::minutes(20));
        let minutes = |lacks: fn(&Service) -> bool| {
            let down = span.clone().filter(|pair| lacks(&pair[0].cluster.services[index]));
            down.map(|pair| pair[1].cluster.now - pair[0].cluster.now).sum::<TimeDelta>().num_minutes()
        };
        minutes(lacks_half) >= 15 || minutes(lacks_one) >= 19
    };
    let down = (0..recent[0].cluster.services.len()).filter(|index| (0..recent.len()).any(|first| is_down_from(first, *index)));
    down.map(|index| &history.moments[moment].cluster.services[index]).collect()
}

/// Whether a Deployment that a pass has rolled out had a new Pod starting for 20 minutes on end, in the last six hours.
fn was_rollout_overtaken(history: &History, moment: usize) -> bool {
    let now = history.moments[moment].cluster.now;
    let recent = &history.moments[history.moments.partition_point(|other| now - other.cluster.now > TimeDelta::hours(6))..=moment];
    (0..recent[0].cluster.services.len()).any(|index| {
        let is_rolling = |service: &Service| service.moved_at.is_some() && service.pods.iter().any(|pod| !pod.is_serving && !pod.is_ending);
        let mut spans = recent.split(|moment| !is_rolling(&moment.cluster.services[index]));
        spans.any(|span| matches!(span, [first, .., last] if last.cluster.now - first.cluster.now >= TimeDelta::minutes(20)))
    })
}
