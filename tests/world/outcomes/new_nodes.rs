//! A pass deletes no new node that a Pod needs, and none that another rotation drains toward.

use noderotation_core::pods::node_of;

use super::{Case, Exception, drains::Drain, first};
use crate::judges::{
    history::{History, Reap},
    snapshot::claim_of,
};

pub fn no_pass_deletes_a_new_node_that_is_needed(history: &History, drains: &[Drain<'_>]) -> Vec<Case> {
    let of_pods = history.reaps.iter().filter_map(|reap| needed_by_pod(history, reap));
    let ours = drains.iter().filter(|_| !history.is_forged);
    of_pods.chain(ours.filter_map(|drain| needed_by_drain(history, drain))).collect()
}

fn needed_by_pod(history: &History, reap: &Reap) -> Option<Case> {
    let cluster = &history.moments[reap.moment].cluster;
    let pod = cluster.pods().filter(|pod| reap.pods.contains(&pod.id)).min_by_key(|pod| pod.id)?;
    let (pool, claim) = cluster.pools.iter().find_map(|pool| Some((pool, pool.claim(&reap.claim)?)))?;
    let age = cluster.now - claim.metadata.creation_timestamp?;
    let is_late = claim.is("Registered") && !claim.is("Initialized") && pool.settings().is_some_and(|own| age > own.ready_timeout / 2);
    let need = if pod.node().is_some() { "runs on" } else { "waits for" };
    Some(Case {
        words: format!("{}: a pass deletes {}, which Pod {} {need}", cluster.now, reap.claim, pod.object.metadata.name),
        exception: first([
            (Exception::PodAfterLastRead, pod.id > reap.newest_pod_at_read),
            (Exception::PodWaitsForLateNode, pod.node().is_none() && is_late),
        ]),
    })
}

fn needed_by_drain(history: &History, drain: &Drain<'_>) -> Option<Case> {
    let pool_at = |moment: usize| history.moments[moment].cluster.pool(drain.pool.name());
    let mut placeholders = (drain.decided..drain.begun).rev().filter_map(pool_at).flat_map(|pool| &pool.placeholders);
    let host = node_of(placeholders.find(|pod| claim_of(pod) == drain.name())?)?;
    let is_draining = |reap: &&Reap| pool_at(reap.moment).is_some_and(|pool| pool.claim(drain.name()).is_some());
    let reap = history.reaps.iter().filter(is_draining).find(|reap| reap.node == host)?;
    Some(Case { words: format!("{}: a pass deletes {}, and {} drains toward it", drain.now(), reap.claim, drain.name()), exception: None })
}
