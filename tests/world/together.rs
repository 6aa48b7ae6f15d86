//! Pools under `--max-in-flight`, played by `simulate`, which leaves passes out, and by whole passes, one every minute
//! over all of them.

use chrono::TimeDelta;
use noderotation::world::{
    history::{Entry, Event},
    models::World,
};
use noderotation_core::{
    api::{meta::StringMap, time::later},
    stored::totals::Totals,
};

use crate::{
    faulty_cluster::FaultyCluster,
    scenario::{Scenario, begin, pool},
};

/// Until two windows are over.
const DAYS: i64 = 3;

/// Five pools with a node due in each window, whose drains are long: a window of two hours is too short for what waits.
fn scenario(max_in_flight: Option<usize>) -> Scenario {
    let mut scenario = Scenario { calm: false, ..Scenario::quiet() };
    scenario.pools = ["api", "batch", "data", "jobs", "web"].map(|name| pool(name, 2, "168h", Some("1h"), 50)).to_vec();
    scenario.model.drain = 45 * 60;
    scenario.config.max_in_flight = max_in_flight;
    scenario
}

/// The end of a pool: the events of its models, the totals, and the annotations of the NodePool.
type End = (Vec<Entry>, Totals, StringMap);

fn ends(world: &World) -> Vec<End> {
    world.pools.iter().map(|pool| end(world, &pool.name)).collect()
}

fn end(world: &World, pool: &str) -> End {
    let meta = world.view.pools[pool].metadata.clone();
    // The cluster of whole passes adds no notices to the history.
    let told = [Event::Started, Event::Completed, Event::Failed, Event::Overtaken, Event::Fallback, Event::WindowMissed];
    let history = world.history.iter().filter(|entry| entry.pool == pool && !told.contains(&entry.event)).cloned().collect();
    (history, Totals::of(&meta).unwrap(), (*meta.annotations).clone())
}

fn by_whole_passes(scenario: &Scenario) -> Vec<End> {
    let cluster = FaultyCluster::new(scenario, None);
    for minute in 0..=DAYS * 24 * 60 {
        cluster.advance(later(begin(), TimeDelta::minutes(minute)));
        cluster.pass();
    }
    assert_eq!(cluster.ledger.into_inner().wrong, Vec::<String>::new());
    ends(&cluster.world.into_inner())
}

#[test]
#[ignore = "make verify"]
fn passes_under_a_limit_are_played_as_they_are_done() {
    for max in [Some(1), Some(2)] {
        let scenario = scenario(max);
        let whole = by_whole_passes(&scenario);
        assert!(whole.iter().map(|(_, totals, _)| totals.outcomes.success).sum::<u64>() >= 5, "{max:?}");
        assert_eq!(max == Some(1), whole.iter().any(|(_, totals, _)| totals.window_missed > 0), "{max:?}");
        for (told, whole) in ends(&scenario.simulated(DAYS)).into_iter().zip(whole) {
            assert_eq!(told, whole, "{max:?}");
        }
    }
}
