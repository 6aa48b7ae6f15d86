//! Judges the drains onto a bad AMI by what the simulated world knows afterwards, and not by the program's verdict.

use chrono::TimeDelta;
use noderotation_core::api::time::{Time, later};

use super::{
    Case,
    drains::Drain,
    warnings::{exception, is_in_same_window},
};
use crate::judges::{
    history::History,
    snapshot::{Replica, Service, Snapshot},
};

/// A moved Pod comes to its new node within this time.
const SLACK: TimeDelta = TimeDelta::minutes(15);

/// A Pod outlives its node by at most this time.
const ORPHANED: TimeDelta = TimeDelta::minutes(1);

/// A drain whose moved Pod never becomes Ready because of the AMI.
struct Loss<'a> {
    drain: &'a Drain<'a>,
    service: usize,
    /// When the Pod came to its bad node.
    at: Time,
}

pub fn a_bad_ami_meets_one_node_at_a_time(history: &History, drains: &[Drain<'_>]) -> Vec<Case> {
    let losses = Vec::from_iter(drains.iter().filter_map(|drain| loss(history, drain)));
    let case = |(index, Loss { drain, .. }): (usize, &Loss<'_>)| {
        let earlier = Vec::from_iter(losses[..index].iter().filter(|earlier| is_in_same_window(history, earlier.drain, drain)));
        let why = overlaps_canary(history, drains, &earlier, drain)?;
        let words = format!("{}: {} drains onto a bad AMI, although {why}", drain.now(), drain.name());
        Some(Case { words, exception: exception(history, drain) })
    };
    losses.iter().enumerate().filter_map(case).collect()
}

fn loss<'a>(history: &History, drain: &'a Drain<'a>) -> Option<Loss<'a>> {
    let is_moved = |(_, service): &(usize, &Service)| drain.takes_ready_pod_of(service) && service.serving().count() >= service.wanted;
    let begun = history.moments[drain.begun].cluster.now;
    let has_claim = |cluster: &&Snapshot| cluster.pool(drain.pool.name()).is_some_and(|pool| pool.claim(drain.name()).is_some());
    let gone = history.moments[drain.begun..].iter().map(|moment| &moment.cluster).find(|cluster| !has_claim(cluster));
    let end = gone.map_or(later(begun, SLACK), |gone| later(gone.now, ORPHANED));
    drain.cluster.services.iter().enumerate().filter(is_moved).find_map(|(service, before)| {
        let mut soon = history.moments[drain.begun..].iter().map(|moment| &moment.cluster).take_while(|later| later.now - begun < SLACK);
        let is_successor =
            |pod: &Replica| before.pods.iter().all(|old| old.id != pod.id) && pod.object.metadata.creation_timestamp <= Some(end);
        let found = soon.find(|later| later.services[service].pods.iter().any(|pod| pod.is_on_bad_image && is_successor(pod)))?;
        Some(Loss { drain, service, at: found.now })
    })
}

/// No workload has run on a new node in this window, and an earlier drain's Pod still has time to start.
fn overlaps_canary(history: &History, drains: &[Drain<'_>], earlier: &[&Loss<'_>], drain: &Drain<'_>) -> Option<String> {
    let first = drains.iter().find(|other| is_in_same_window(history, other, drain))?;
    let since = later(first.now(), -first.settings().ready_timeout);
    let has_run_on_new_node = history.moments[first.decided..=drain.decided].iter().any(|moment| {
        let new =
            || moment.cluster.pools.iter().flat_map(|pool| pool.claims()).filter(|claim| claim.metadata.creation_timestamp >= Some(since));
        moment.cluster.services.iter().flat_map(Service::serving).any(|pod| new().any(|claim| claim.node() == pod.node()))
    });
    let is_starting =
        |loss: &&&Loss<'_>| drain.now() < later(history.moments[loss.drain.begun].cluster.now, drain.settings().settle_timeout);
    let canary = earlier.iter().filter(is_starting).find(|loss| drain.now() < loss.at || is_still_lost(loss, drain));
    canary.filter(|_| !has_run_on_new_node).map(|canary| format!("the canary {} has not passed", canary.drain.name()))
}

fn is_still_lost(loss: &Loss<'_>, drain: &Drain<'_>) -> bool {
    let service = &drain.cluster.services[loss.service];
    service.pods.iter().any(|pod| pod.is_on_bad_image)
        && service.serving().count() < loss.drain.cluster.services[loss.service].serving().count()
}
