//! Finds the expirations that passes choose, because a drain would have brought a loss forward. The soak counts them
//! apart from the others. An alert must fire for each from the node's first window on. This judge reads the Pods and our metrics.

use noderotation_core::{api::karpenter::NodeClaim, pods::volume_claims};

use super::{Case, Exception, drains, drains::Drain, first, last_pods::is_harmed, stranding::is_lost_by_drain};
use crate::judges::{
    gates::closed_gate,
    history::{Gauges, History, Pass},
    snapshot::Replica,
};

pub const NAME: &str = "(expirations)";

pub fn a_node_that_is_left_to_expire_raises_an_alert(history: &History, drains: &[Drain<'_>]) -> Vec<Case> {
    let rollouts = drains::rollouts(history);
    let reason_of = |drain: &Drain<'_>| reason_to_stay(history, drains, &rollouts, drain);
    let mut cases = Vec::new();
    for claim in expired(history) {
        let (name, possible) = (&claim.metadata.name, possible_drains(history, claim));
        let Some(reason) = possible.iter().filter(|drain| drain.is_last_chance(history)).filter_map(reason_of).min() else { continue };
        cases.push(Case { words: format!("{}: {name} is left to expire", claim.deadline().unwrap()), exception: Some(reason) });
        // Each failed rollout raises the alert about failed rotations.
        if reason == Exception::ExpiresAfterFailedRollout {
            continue;
        }
        // Jobs may still end in time, so they need no alert before the last window. In an incident, passes look for no holds.
        let needs_alert = |drain: &Drain<'_>| {
            let is_time = reason != Exception::ExpiresWithJob || drain.is_last_chance(history);
            reason_of(drain) == Some(reason) && is_time && !drain.is_in_incident()
        };
        for window in possible.chunk_by(|one, next| are_in_one_window(history, one, next)) {
            // Another NodePool's drain can have hurt the workload.
            let alerts = |drain: &Drain<'_>| match reason {
                Exception::ExpiresForMajority => pass_of(history, drain).gauges.values().any(|gauges| gauges.alerts_on_due_nodes),
                _ => gauges_at(history, drain).alerts_on_due_nodes,
            };
            if window.iter().all(needs_alert) && !window.iter().any(alerts) && !is_interrupted(history, &window[0]) {
                let words = format!("{}: no alert fires in this window for {name} ({reason:?})", window[0].now());
                cases.push(Case { words, exception: None });
            }
        }
    }
    cases
}

fn are_in_one_window(history: &History, one: &Drain<'_>, next: &Drain<'_>) -> bool {
    history.schedule(one.settings(), one.now()).open_at(one.now()).is_some_and(|window| next.now() < window.end)
}

/// Whether passes stop or fail in the rest of this window, or a gate closes.
fn is_interrupted(history: &History, drain: &Drain<'_>) -> bool {
    let end = history.schedule(drain.settings(), drain.now()).open_at(drain.now()).map(|window| window.end);
    let mut later = history.moments[drain.decided + 1..].iter().take_while(|moment| Some(moment.cluster.now) < end);
    later.any(|moment| {
        let cluster = &moment.cluster;
        let is_closed = cluster.pool(drain.pool.name()).is_some_and(|pool| closed_gate(history, cluster, pool, cluster.now).is_some());
        is_closed || (moment.watcher.is_none() && cluster.now > drain.now())
    })
}

/// Returns the NodeClaims that were deleted at their deadlines.
fn expired(history: &History) -> impl Iterator<Item = &NodeClaim> {
    let changes = history.moments.windows(2).flat_map(|pair| pair[0].cluster.pools.iter().zip(&pair[1].cluster.pools));
    changes.flat_map(|(before, after)| {
        let expires = |claim: &&NodeClaim| claim.metadata.is_deleting() && claim.metadata.deletion_timestamp == claim.deadline();
        after.claims().filter(expires).filter(|claim| before.claim(&claim.metadata.name).is_some_and(|claim| !claim.metadata.is_deleting()))
    })
}

/// Returns the drain that each whole pass could have begun in a scheduled window, while the node was due, not requested, and no gate was closed.
fn possible_drains<'a>(history: &'a History, claim: &NodeClaim) -> Vec<Drain<'a>> {
    let drains = history.passes.iter().filter(|pass| pass.is_whole).filter_map(|pass| {
        let cluster = history.read_by(pass);
        let pool = cluster.pool(claim.pool()?).filter(|pool| closed_gate(history, cluster, pool, cluster.now).is_none())?;
        let claim = pool.claim(&claim.metadata.name).filter(|claim| !claim.metadata.is_deleting())?;
        Some(Drain { decided: pass.read, begun: pass.read, cluster, pool, claim })
    });
    let is_scheduled = |drain: &Drain<'_>| history.schedule(drain.settings(), drain.now()).open_at(drain.now()).is_some();
    drains.filter(|drain| drain.is_due(history) && !drain.is_asked_for() && is_scheduled(drain)).collect()
}

/// Returns why this drain would bring a loss forward.
fn reason_to_stay(history: &History, drains: &[Drain<'_>], rollouts: &[(Drain<'_>, usize)], drain: &Drain<'_>) -> Option<Exception> {
    let is_kept = |is_lost: fn(&Replica) -> bool| drain.pods().any(|pod| is_lost(pod) && !pod.allows_eviction());
    let is_unused = |volume: &String| !drain.pods().any(|pod| volume_claims(&pod.object).any(|claim| claim == volume));
    let has_unused_volume = drain.cluster.local_volumes.iter().any(|(volume, node)| node == drain.node() && is_unused(volume));
    let mut failed = drains::failed_rollouts(history, rollouts, drain);
    let has_job = drain.pods().any(|pod| pod.finishes_at.is_some() && pod.is_protected());
    first([
        (Exception::ExpiresWithLocalVolume, is_kept(Replica::has_local_volume)),
        (Exception::ExpiresWithJob, has_job && drain.is_forced_before_deadline()),
        (Exception::ExpiresWithUnusedVolume, has_unused_volume),
        (Exception::ExpiresWithLostPod, is_kept(is_lost_by_drain)),
        (Exception::ExpiresWithIdleRunner, is_kept(Replica::is_idle_runner) && drain.is_forced_before_deadline()),
        (Exception::ExpiresAfterFailedRollout, failed.any(|index| drain.takes_ready_pod_of(&drain.cluster.services[index]))),
        (Exception::ExpiresInHalt, gauges_at(history, drain).is_halted),
        (Exception::ExpiresForMajority, takes_majority(history, drains, drain)),
    ])
}

fn gauges_at(history: &History, drain: &Drain<'_>) -> Gauges {
    pass_of(history, drain).gauges_of(drain.pool.name())
}

fn pass_of<'a>(history: &'a History, drain: &Drain<'_>) -> &'a Pass {
    &history.passes[history.passes.partition_point(|pass| pass.read < drain.decided)]
}

/// Whether the drain would leave half or fewer of the Pods of a workload that an earlier drain has harmed.
fn takes_majority(history: &History, drains: &[Drain<'_>], drain: &Drain<'_>) -> bool {
    drain.cluster.services.iter().enumerate().any(|(index, service)| {
        let left = service.serving().filter(|pod| pod.node() != Some(drain.node())).count();
        let is_short = service.serving().count() < service.wanted && left * 2 <= service.wanted;
        is_short && drain.takes_ready_pod_of(service) && is_harmed(history, drains, drain, index)
    })
}
