//! No more is in flight than `maxSurge` and `--max-in-flight` allow.

use noderotation_core::{api::time::Time, stored::anchors::cooldowns};

use super::{
    Ruling,
    history::{History, Pass},
    snapshot::awaits_jobs,
};

pub fn no_more_is_in_flight_than_allowed(history: &History) -> Ruling {
    if history.is_forged {
        return Ok(());
    }
    for pass in &history.passes {
        anchors_fit_max_surge(history, pass)?;
        starts_fit_max_in_flight(history, pass)?;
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
    let starts = pass.starts.iter().filter(|start| start.kind.needs_surge_slot());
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
