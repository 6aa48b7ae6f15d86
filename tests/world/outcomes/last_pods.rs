//! No eviction of our making leaves a service without a Ready Pod.

use chrono::TimeDelta;
use noderotation_core::api::time::later;

use super::{Case, Exception, drains::Drain, first};
use crate::judges::{
    history::History,
    snapshot::{Pool, Replica, Service, is_leaving},
};

/// Twice `drainEstimate`. A node that is out of time waits no longer for another drain.
const HANGS: TimeDelta = TimeDelta::minutes(20);

pub fn no_eviction_leaves_a_service_without_a_ready_pod(history: &History, drains: &[Drain<'_>]) -> Vec<Case> {
    let mut cases = Vec::new();
    for (moment, pair) in (1..).zip(history.moments.windows(2)) {
        let services = pair[0].cluster.services.iter().zip(pair[1].cluster.services.iter()).enumerate();
        for (index, (before, after)) in services.filter(|(_, (_, after))| after.wanted > 0 && after.serving().next().is_none()) {
            let has_crashed = |pod: &Replica| after.pods.iter().any(|other| other.id == pod.id && other.is_starting);
            let evicted = before.serving().filter(|pod| !has_crashed(pod));
            let begun = || drains.iter().filter(|drain| drain.begun <= moment);
            let Some(evicting) = evicted.filter_map(|pod| begun().find(|drain| pod.node() == Some(drain.node()))).next() else { continue };
            // Of drains that overlap, the one that was decided last should have waited.
            let takes_pod =
                |drain: &&Drain<'_>| drain.decided > evicting.decided && drain.takes_ready_pod_of(&drain.cluster.services[index]);
            let drain = begun().rfind(takes_pod).unwrap_or(evicting);
            let words = format!("{}: the drain of {} leaves {} without a Ready Pod", pair[1].cluster.now, drain.name(), after.name);
            cases.push(Case { words, exception: exception(history, drains, drain, index) });
        }
    }
    cases
}

fn exception(history: &History, drains: &[Drain<'_>], drain: &Drain<'_>, index: usize) -> Option<Exception> {
    let service = &drain.cluster.services[index];
    let here = service.pods.iter().filter(|pod| pod.node() == Some(drain.node()) && !pod.is_ending).count();
    let earlier = || drains.iter().filter(|other| other.decided <= drain.decided);
    let is_ours = |pod: &Replica| earlier().any(|other| pod.node() == Some(other.node()));
    let elsewhere = || service.serving().filter(|pod| pod.node() != Some(drain.node()));
    let is_worth_a_wait = |other: &&Drain<'_>| drain.now() - history.moments[other.begun].cluster.now <= HANGS;
    let is_moving = |pod: &Replica| earlier().filter(is_worth_a_wait).any(|other| pod.node() == Some(other.node()));
    let is_ill = || !elsewhere().any(is_moving) && !is_harmed(history, drains, drain, index);
    let mut staying = drain.cluster.pools.iter().flat_map(Pool::claims).filter(|claim| !is_leaving(claim));
    let had_another = staying.any(|claim| elsewhere().any(|pod| pod.node() == claim.node() && !is_ours(pod)));
    first([
        (Exception::OneNode, here >= service.wanted),
        (Exception::AskedFor, drain.is_asked_for()),
        (Exception::OnlyUnreadyPods, !drain.takes_ready_pod_of(service)),
        (Exception::IllAndOutOfTime, is_ill() && drain.is_out_of_time(history)),
        (Exception::IllAfterwards, had_another),
        (Exception::SettleTimeoutZero, drain.is_unguarded()),
    ])
}

/// Whether the service was whole before an earlier drain of ours, and has not been whole for `settleTimeout` since.
pub fn is_harmed(history: &History, drains: &[Drain<'_>], drain: &Drain<'_>, index: usize) -> bool {
    let harms = |earlier: &Drain<'_>| {
        let service = &earlier.cluster.services[index];
        let since = || history.moments[earlier.begun..=drain.decided].windows(2);
        let settled = later(history.moments[earlier.begun].cluster.now, drain.settings().settle_timeout);
        let has_recovered = since().any(|pair| pair[1].cluster.now >= settled && is_whole(&pair[0].cluster.services[index]));
        earlier.takes_ready_pod_of(service) && is_whole(service) && !has_recovered && !history.forgets(earlier.decided..drain.decided)
    };
    drains.iter().filter(|earlier| earlier.begun <= drain.decided).any(harms)
}

fn is_whole(service: &Service) -> bool {
    service.serving().count() >= service.wanted
}
