//! No node that has time drains in an incident, or onto an image that is known to be bad. Each window has one trial.

use chrono::TimeDelta;
use noderotation_core::api::{karpenter::NodeClaim, time::later};

use super::{Case, Exception, drains::Drain, first};
use crate::judges::history::History;

/// A Pod that isn't Ready at this age is late.
const LATE: TimeDelta = TimeDelta::minutes(2);
/// In a longer window, the image gets another trial after this time.
pub const TRIAL: TimeDelta = TimeDelta::hours(6);

pub fn no_node_that_has_time_drains_in_an_incident_or_onto_a_bad_image(history: &History, drains: &[Drain<'_>]) -> Vec<Case> {
    let case = |drain: &Drain<'_>| {
        let (warning, exception) = match bad_image(history, drains, drain) {
            _ if drain.is_in_incident() => ("there is an incident".into(), excuse(history, drain)),
            Some(warning) => (warning, exception(history, drain)),
            None => return None,
        };
        let words = format!("{}: {} has time, and drains although {warning}", drain.now(), drain.name());
        Some(Case { words, exception })
    };
    drains.iter().filter_map(case).collect()
}

/// Returns the exception that lets a node pass every warning.
fn excuse(history: &History, drain: &Drain<'_>) -> Option<Exception> {
    drain.is_out_of_time(history).then_some(Exception::OutOfTime)
}

/// Returns the exception that lets a node drain onto a bad AMI.
pub fn exception(history: &History, drain: &Drain<'_>) -> Option<Exception> {
    let has_only_unready_pods = !drain.cluster.services.iter().any(|service| drain.takes_ready_pod_of(service));
    excuse(history, drain).or(first([
        (Exception::AskedFor, drain.is_asked_for()),
        (Exception::OnlyUnreadyPods, has_only_unready_pods),
        (Exception::SettleTimeoutZero, drain.is_unguarded()),
    ]))
}

/// Whether passes that decide this drain still know of the earlier one, in the same NodePool and window.
pub fn is_in_same_window(history: &History, earlier: &Drain<'_>, drain: &Drain<'_>) -> bool {
    let window = history.schedule(drain.settings(), drain.now()).open_at(drain.now()).map_or(drain.now(), |window| window.start);
    let is_recent = earlier.now() >= window.max(later(drain.now(), -TRIAL)) && earlier.decided <= drain.decided;
    earlier.pool.name() == drain.pool.name() && is_recent && !history.forgets(earlier.decided..drain.decided)
}

/// The sign of a bad image that anybody could see before this drain.
fn bad_image(history: &History, drains: &[Drain<'_>], drain: &Drain<'_>) -> Option<String> {
    let trial = drains.iter().find(|other| other.begun <= drain.decided && is_in_same_window(history, other, drain));
    trial.and_then(|trial| failed_daemon_set(history, trial, drain)).or_else(|| late_pod(history, drains, drain))
}

/// A node has come since the trial began, and its DaemonSet has had its time.
fn failed_daemon_set(history: &History, trial: &Drain<'_>, drain: &Drain<'_>) -> Option<String> {
    let is_bad = |claim: &NodeClaim| drain.cluster.pools.iter().any(|pool| pool.failing_daemon_sets.contains(&claim.metadata.name));
    let has_had_its_time = |claim: &&NodeClaim| {
        let initialized = claim.condition("Initialized").and_then(|condition| condition.last_transition_time);
        initialized.is_some_and(|at| drain.now() - at > drain.settings().settle_timeout + history.cadence)
    };
    let stays = |claim: &&NodeClaim| !claim.is_leaving() && claim.drifted_at().is_none();
    let new = drain.claims().filter(|claim| claim.metadata.creation_timestamp >= Some(trial.now())).filter(stays);
    let newest = new.filter(has_had_its_time).max_by_key(|claim| claim.metadata.creation_timestamp)?;
    let is_corrected =
        drain.claims().any(|claim| claim.metadata.creation_timestamp >= newest.metadata.creation_timestamp && !is_bad(claim));
    (!is_corrected && !is_bad(drain.claim)).then(|| format!("the DaemonSet fails on {}", newest.metadata.name))
}

/// An earlier drain has moved a Pod of one of its services onto the bad image.
fn late_pod(history: &History, drains: &[Drain<'_>], drain: &Drain<'_>) -> Option<String> {
    let mut services = drain.cluster.services.iter().enumerate().filter(|(_, service)| drain.takes_ready_pod_of(service));
    services.find_map(|(index, service)| {
        let has_moved = |earlier: &&Drain<'_>| {
            let before = &earlier.cluster.services[index];
            earlier.takes_ready_pod_of(before) && service.serving().count() < before.serving().count().min(service.wanted)
        };
        let earlier = drains.iter().filter(|earlier| earlier.begun <= drain.decided).rfind(has_moved)?;
        let begun = history.moments[earlier.begun].cluster.now;
        let moved = begun..later(begun, LATE).min(later(drain.now(), -LATE));
        let mut stuck = service.pods.iter().filter(|pod| pod.is_starting && pod.is_on_bad_image);
        let late = stuck.find(|pod| pod.object.metadata.creation_timestamp.is_some_and(|created| moved.contains(&created)))?;
        (!history.forgets(earlier.decided..drain.decided)).then(|| format!("Pod {} is late", late.object.metadata.name))
    })
}
