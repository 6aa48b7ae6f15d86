//! Nothing of ours starts outside a window, or behind a closed gate.

use chrono::TimeDelta;
use noderotation_core::{
    api::{
        keys,
        meta::Stamp,
        time::{Time, later},
    },
    pods::workload::Workload,
    schedule::one_off_window,
    stored::moved::Moved,
};

use super::{
    Ruling,
    history::{History, StartKind},
    snapshot::{Pool, Replica, Service, Snapshot},
};

pub fn nothing_starts_behind_a_closed_gate(history: &History) -> Ruling {
    for pass in &history.passes {
        let read = history.read_by(pass);
        for start in &pass.starts {
            let Some(pool) = read.pool(&start.pool) else { continue };
            let gate = || closed_gate(history, read, pool, pass.decided);
            let closed = match start.kind {
                StartKind::Anchor | StartKind::AfterJobs if is_requested_repair(read, pool, &start.name) => gate(),
                StartKind::Anchor | StartKind::AfterJobs => {
                    gate().or(failure_pause(pool, &start.name, pass.decided)).or(cooldown(pool, pass.decided))
                }
                StartKind::Taint => gate(),
                // A rotation in flight goes on.
                StartKind::Surge(_) => None,
            };
            if let Some(gate) = closed {
                return Err(format!("{}: {:?} of {} behind the gate {gate}", pass.decided, start.kind, start.name));
            }
        }
    }
    Ok(())
}

/// Whether a user has requested this node, and it runs a late Pod of a moved workload. That skips the pauses.
fn is_requested_repair(read: &Snapshot, pool: &Pool, claim: &str) -> bool {
    let requested = pool.claim(claim).filter(|claim| claim.metadata.annotation(keys::ROTATE_REQUESTED).is_some());
    let mut unready = read.services.iter().flat_map(|service| late_pods(pool, service, read.now));
    requested.is_some_and(|claim| unready.any(|pod| pod.node() == claim.node()))
}

/// A gate that stops every kind of start, by its name in the runbook.
pub fn closed_gate(history: &History, cluster: &Snapshot, pool: &Pool, at: Time) -> Option<&'static str> {
    let policy = match &pool.policies[..] {
        [] => return Some("ungoverned"),
        [policy] => policy,
        _ => return Some("conflict"),
    };
    let object = &pool.object;
    let schedule = history.schedule(&policy.settings, at);
    let gates = [
        ("invalid-policy", !policy.is_valid()),
        ("suspended", policy.settings.suspend),
        ("deleting", object.metadata.is_deleting()),
        ("pool-not-ready", object.status.conditions.iter().any(|ready| ready.kind == "Ready" && ready.status != "True")),
        ("static-pool", object.spec.replicas.is_some()),
        ("window-closed", !is_window_open(history, pool, at)),
        ("blackout", schedule.blackouts.covering(at).is_some()),
        ("frozen", is_frozen(pool, at)),
        ("successor", is_frozen(cluster.destination(pool), at)),
    ];
    gates.into_iter().find_map(|(gate, is_closed)| is_closed.then_some(gate))
}

/// Whether a window of the policy, or the one-off window, is open at this time.
pub fn is_window_open(history: &History, pool: &Pool, at: Time) -> bool {
    pool.settings().is_some_and(|settings| history.schedule(settings, at).open_at(at).is_some())
        || one_off_window::read(&pool.object.metadata).is_some_and(|once| (once.start..once.end).contains(&at))
}

pub fn is_frozen(pool: &Pool, at: Time) -> bool {
    match pool.object.metadata.stamp(keys::FREEZE) {
        Stamp::Absent => false,
        Stamp::At(until) => at < until,
        Stamp::Unreadable => true,
    }
}

/// The pause doesn't apply to a node that a user has requested since the failure.
fn failure_pause(pool: &Pool, claim: &str, at: Time) -> Option<&'static str> {
    let requested = pool.claim(claim).and_then(|claim| claim.metadata.stamp(keys::ROTATE_REQUESTED).time());
    if requested > pool.object.metadata.stamp(keys::LAST_FAILURE_AT).time() {
        return None;
    }
    is_paused(pool, keys::LAST_FAILURE_AT, pool.settings()?.failure_pause, at).then_some("failure-pause")
}

fn cooldown(pool: &Pool, at: Time) -> Option<&'static str> {
    // Several slots have a cooldown each, which the judge of rotations in flight counts.
    (pool.max_surge() == 1).then_some(())?;
    is_paused(pool, keys::LAST_ROTATION_AT, pool.settings()?.cooldown_after, at).then_some("cooldown")
}

/// Returns the unready Pods of a workload if a rotation has moved it, and it is late or broken.
fn late_pods<'a>(pool: &Pool, service: &'a Service, now: Time) -> Vec<&'a Replica> {
    let moved = Moved::of(&pool.object.metadata).unwrap_or_default();
    let has_it = |workloads: &[(Workload, usize)]| workloads.iter().any(|(workload, _)| *workload == service.name);
    let mut unready = service.pods.iter().filter(|pod| !pod.is_serving && !pod.is_ending);
    let is_slow = unready.any(|pod| now - pod.object.metadata.creation_timestamp.unwrap() >= TimeDelta::minutes(2));
    let is_late = is_slow || service.serving().count() * 2 <= service.wanted;
    let is_moving = moved.drains.values().any(|drained| has_it(&drained.workloads) && (is_late || drained.is_canary));
    let is_watched = moved.watches.iter().any(|watch| has_it(&watch.workloads) && (is_late || watch.is_broken()));
    if !is_moving && !is_watched {
        return Vec::new();
    }
    service.pods.iter().filter(|pod| pod.is_starting).collect()
}

fn is_paused(pool: &Pool, key: &str, length: TimeDelta, at: Time) -> bool {
    pool.object.metadata.stamp(key).time().is_some_and(|since| (since..later(since, length)).contains(&at))
}
