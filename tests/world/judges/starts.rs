//! No node is started again and again in one window, unless it has backed off or its Pods have changed in between. Each
//! start cordons it, and takes the turn of another node.

use std::collections::BTreeMap;

use chrono::TimeDelta;
use noderotation_core::api::{keys, time::Time};

use super::{
    Ruling,
    history::{History, StartKind},
    snapshot::Pool,
};

/// A closed gate or a more urgent node may cancel a start, but not this often.
const MOST: usize = 3;
/// A node that is left alone for this long has given the others their turn, as in a backoff.
const REST: TimeDelta = TimeDelta::minutes(10);

/// What must be the same for two starts of a node to be a repetition.
#[derive(PartialEq)]
struct Circumstances {
    failed_at: Option<Time>,
    pods: Vec<u32>,
}

struct Series {
    circumstances: Circumstances,
    window_end: Time,
    last_in_flight: Time,
    starts: usize,
}

pub fn no_node_is_started_again_and_again(history: &History) -> Ruling {
    if history.is_forged {
        return Ok(());
    }
    let mut by_claim: BTreeMap<&str, Series> = BTreeMap::new();
    // A start that has met a fault is repeated.
    for pass in history.passes.iter().filter(|pass| pass.is_whole) {
        let read = history.read_by(pass);
        for claim in read.pools.iter().flat_map(Pool::anchored) {
            by_claim.entry(&claim.metadata.name).and_modify(|series| series.last_in_flight = read.now);
        }
        for start in pass.starts.iter().filter(|start| start.kind == StartKind::Anchor) {
            let Some((pool, claim)) = read.pool(&start.pool).and_then(|pool| Some((pool, pool.claim(&start.name)?))) else { continue };
            let failed_at = claim.metadata.stamp(keys::FAILED_AT).time();
            let circumstances = Circumstances { failed_at, pods: read.pods_on(claim).map(|pod| pod.id).collect() };
            let window = pool.settings().and_then(|settings| history.schedule(settings, read.now).open_at(read.now));
            let window_end = window.map_or(read.now + TimeDelta::days(1), |window| window.end);
            let earlier = by_claim.get(start.name.as_str()).filter(|series| read.now < series.window_end.min(series.last_in_flight + REST));
            let starts = earlier.filter(|series| series.circumstances == circumstances).map_or(1, |series| series.starts + 1);
            if starts > MOST {
                return Err(format!(
                    "{}: {} is started {starts} times in one window, without a backoff or a new Pod",
                    read.now, start.name
                ));
            }
            by_claim.insert(&start.name, Series { circumstances, window_end, last_in_flight: read.now, starts });
        }
    }
    Ok(())
}
