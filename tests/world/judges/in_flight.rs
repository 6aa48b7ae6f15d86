//! No more is in flight than `atOnce`, `maxSurge` and `--max-in-flight` allow, drift included, as far as a pass a minute can hold
//! it.

use noderotation_core::{
    api::{karpenter::NodeClaim, time::Time},
    stored::anchors::cooldowns,
};

use super::{
    Ruling,
    history::{History, Pass, StartKind},
    snapshot::{Origin, Pool, awaits_jobs, is_waiting_mark},
};

pub fn no_more_is_in_flight_than_allowed(history: &History) -> Ruling {
    if history.is_forged {
        return Ok(());
    }
    for pass in &history.passes {
        marks_fit_at_once(history, pass)?;
        anchors_fit_max_surge(history, pass)?;
        starts_fit_max_in_flight(history, pass)?;
    }
    drift_fits_both(history)
}

fn at_once(pool: &Pool) -> usize {
    pool.settings().map_or(0, |settings| settings.at_once.count_in(pool.size()))
}

/// Such a drain gives up its place.
pub fn is_past_its_bound(pool: &Pool, claim: &NodeClaim, now: Time) -> bool {
    let bound = claim.spec.grace().or(pool.settings().map(|settings| settings.drain_timeout));
    claim.metadata.deletion_timestamp.zip(bound).is_some_and(|(deleted, bound)| now - deleted > bound)
}

fn marks_fit_at_once(history: &History, pass: &Pass) -> Ruling {
    let read = history.read_by(pass);
    for mark in pass.starts.iter().filter(|start| start.kind == StartKind::Mark) {
        let Some(pool) = read.pool(&mark.pool) else { continue };
        let marks = pass.starts.iter().filter(|start| start.kind == StartKind::Mark && start.pool == mark.pool);
        let mut flights = pool.flights_by_karpenter();
        flights.retain(|claim| !pool.claim(claim).is_some_and(|claim| is_past_its_bound(pool, claim, pass.decided)));
        flights.extend(marks.map(|start| start.name.as_str()));
        if flights.len() > at_once(pool) {
            return Err(format!("{}: marks bring {flights:?} in flight, and atOnce is {}", read.now, at_once(pool)));
        }
    }
    Ok(())
}

/// A pool has one start in a pass, and a success keeps its slot for the cooldown. A wait for Jobs has none.
fn anchors_fit_max_surge(history: &History, pass: &Pass) -> Ruling {
    let read = history.read_by(pass);
    for pool in &read.pools {
        let starts = pass.starts.iter().filter(|start| start.kind.needs_surge_slot() && start.pool == pool.name()).count();
        let Some(settings) = pool.settings().filter(|_| starts > 0) else { continue };
        let is_cooling = |success: &&Time| pass.decided - **success < settings.cooldown_after;
        let waits = pool.anchored().filter(|claim| awaits_jobs(claim)).count();
        // The next pass ends a wait that a more urgent one has displaced.
        if waits > pool.max_surge() {
            return Err(format!("{}: a start in {} beside {waits} waits for Jobs", read.now, pool.name()));
        }
        let taken = pool.anchors().len() - waits + cooldowns(&pool.object.metadata).values().filter(is_cooling).count();
        if starts > 1 || taken >= pool.max_surge() {
            return Err(format!(
                "{}: {starts} starts in {} beside {taken} slots, and maxSurge is {}",
                read.now,
                pool.name(),
                settings.max_surge
            ));
        }
    }
    Ok(())
}

fn starts_fit_max_in_flight(history: &History, pass: &Pass) -> Ruling {
    let starts = pass.starts.iter().filter(|start| start.kind.needs_surge_slot() || start.kind == StartKind::Mark);
    let started: Vec<&str> = starts.map(|start| start.name.as_str()).collect();
    let Some(max) = history.max_in_flight.filter(|_| !started.is_empty()) else { return Ok(()) };
    let read = history.read_by(pass);
    let mut flights = read.flights();
    flights.extend(started);
    if flights.len() > max {
        return Err(format!("{}: starts bring {flights:?} in flight, and --max-in-flight is {max}", read.now));
    }
    Ok(())
}

/// Pools can't agree between two passes. So `--max-in-flight` binds drift once a pass has found no place left.
fn drift_fits_both(history: &History) -> Ruling {
    for (command, cluster_read) in history.watched_commands().into_iter().filter(|(command, _)| command.template == Origin::Drift) {
        let Some(read) = cluster_read.pool(command.pool.name()).filter(|pool| pool.holds_drift()) else { continue };
        let now = command.cluster.now;
        let mut begun = command.pool.flights_by_karpenter();
        begun.retain(|claim| command.pool.commands.contains_key(*claim));
        let allowed = at_once(read).max(at_once(command.pool));
        if begun.len() > allowed {
            return Err(format!("{now}: drift brings {begun:?} in flight, and atOnce is {allowed}"));
        }
        // Karpenter takes older drift first, in the place of a mark that waits.
        let mut flights = command.cluster.flights();
        flights.retain(|claim| !command.pool.claim(claim).is_some_and(is_waiting_mark));
        if let Some(max) = history.max_in_flight.filter(|max| cluster_read.flights().len() >= *max && flights.len() > *max) {
            return Err(format!("{now}: drift brings {flights:?} in flight, and --max-in-flight is {max}"));
        }
    }
    Ok(())
}
