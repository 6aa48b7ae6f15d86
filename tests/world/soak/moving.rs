//! Single nights in a cluster that moves during passes. Nodes are slow, so attempts time out or are aborted while other
//! nodes join, and a tenant's Pods wait for the nodes of placeholders.

use std::collections::BTreeMap;

use chrono::TimeDelta;
use noderotation_core::api::time::later;
use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64Mcg;
use serde_json::json;

use super::{play, seeds::number};
use crate::{
    mixed::minute,
    motion,
    scenario::{Meddling, Scenario, begin, one_of, pool},
};

/// `make test` plays these. In 127 and 301, launches end just at `readyTimeout`, again and again. In the others, a node
/// joins during a rollback, and a Pod runs on it or a drain goes to it.
const SAMPLE: &[u64] = &[26, 35, 77, 127, 203, 228, 243, 301, 471, 538, 883];

fn night(seed: u64) -> Scenario {
    let rng = &mut Pcg64Mcg::seed_from_u64(seed ^ 0x2EAD);
    let mut spec = pool("web", rng.random_range(4..8), "336h", Some("1h"), 0);
    spec.nodes.iter_mut().for_each(|node| node.created = later(begin(), -TimeDelta::hours(100)));
    spec.workloads[0].max_unavailable = None;
    let mut abort = |_| (minute(rng.random_range(0..60)), Meddling::InFlight(rng.random_range(0..120), Box::new(Meddling::Abort)));
    let meddling = Vec::from_iter((0..4).map(&mut abort));
    let length = TimeDelta::hours(13);
    let mut scenario =
        Scenario { seed, pools: vec![spec], length, trouble: TimeDelta::hours(4), meddling, calm: false, ..Scenario::quiet() };
    scenario.policy["ageThreshold"] = json!("50h");
    scenario.policy["surge"] = json!({
        "maxSurge": one_of(rng, [1, 2, 3, 3]),
        "readyTimeout": "4m",
        "cooldownAfter": "0s",
        "failurePause": "0s",
        "retryBackoff": "4m",
        "settleTimeout": one_of(rng, ["0s", "2m"]),
    });
    scenario.model.register = 20..=one_of(rng, [200, 400]);
    scenario.model.consolidate_after = one_of(rng, [None, Some(60)]);
    motion::add(&mut scenario);
    // Here, a Node is NotReady for a while instead.
    if rng.random_bool(0.25) {
        scenario.model.naming = None;
        scenario.model.register = 20..=30;
        scenario.model.initialize = 20..=300;
    }
    scenario
}

/// It plays half of `NODEROTATION_SEEDS`. `NODEROTATION_NIGHT` selects one seed, and prints its log.
#[test]
fn no_pass_deletes_a_node_that_is_needed() {
    let only = number("NODEROTATION_NIGHT");
    let seeds = match (only, number("NODEROTATION_SEEDS")) {
        (Some(seed), _) => vec![seed],
        (None, Some(count)) => Vec::from_iter(0..count / 2),
        (None, None) => SAMPLE.to_vec(),
    };
    let (mut failing, mut excused, mut deleted) = (Vec::new(), BTreeMap::new(), 0);
    for &seed in &seeds {
        let told = play(&night(seed), None, None);
        if only.is_some() {
            println!("{}", told.log.join("\n"));
        }
        deleted += told.history.reaps.len();
        told.exceptions.iter().for_each(|(exception, _)| *excused.entry(*exception).or_insert(0) += 1);
        failing.extend(told.wrong.iter().map(|wrong| format!("NODEROTATION_NIGHT={seed}    # {wrong}")));
    }
    println!("{} moving nights have deleted {deleted} unused nodes. Exceptions: {excused:?}", seeds.len());
    assert!(failing.is_empty(), "{}", failing.join("\n"));
    assert!(deleted > 0 || only.is_some(), "no node was unused");
}
