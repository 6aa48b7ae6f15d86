//! Fifteen of 26 nodes carry a database that no budget lets go. Karpenter ends none of the eleven others.

use std::collections::BTreeSet;

use crate::scenario::{Scenario, pool};
use noderotation::world::{
    fleet::{Placed, PoolSpec, WorkloadSpec},
    history::Event,
    size::Size,
};

const NODES: usize = 26;
const HELD: usize = 15;
/// Longer than the life of a node.
const DAYS: i64 = 18;

/// Nodes that are due one after another, the held ones among them. Each has room for its own Pods alone.
fn fleet(name: &str, grace: Option<&str>) -> PoolSpec {
    let spec = pool(name, NODES, "336h", grace, 12);
    let placed = |app: String, nodes: Vec<usize>, max_unavailable: u32| {
        let workload = WorkloadSpec {
            name: app,
            replicas: u32::try_from(nodes.len()).unwrap(),
            request: Size::pod(6000, 1024),
            max_unavailable: Some(max_unavailable),
            ..spec.workloads[0].clone()
        };
        Placed { workload, nodes: nodes.iter().map(|node| spec.nodes[*node].node.clone()).collect() }
    };
    let (held, free): (Vec<usize>, Vec<usize>) = (0..NODES).partition(|node| node * HELD % NODES < HELD);
    let databases = held.into_iter().map(|node| placed(format!("{name}-db-{node}"), vec![node], 0));
    let placed = databases.chain([placed(format!("{name}-web"), free, 1)]).collect();
    PoolSpec { workloads: Vec::new(), placed, ..spec }
}

#[test]
#[ignore = "make verify"]
fn nodes_that_cannot_be_drained_cost_the_others_nothing() {
    let scenario = Scenario { pools: vec![fleet("timed", Some("1h")), fleet("endless", None)], ..Scenario::quiet() };
    let world = scenario.simulated(DAYS);
    for pool in ["timed", "endless"] {
        let of = |event: Event| -> BTreeSet<&str> {
            world.history.iter().filter(|entry| entry.pool == pool && entry.event == event).map(|entry| entry.claim.as_str()).collect()
        };
        // A node with a database doesn't go by itself.
        let (expired, forced, gone) = (of(Event::Expired), of(Event::Forced), of(Event::Gone));
        let others: Vec<&&str> = expired.difference(&forced).filter(|claim| gone.contains(*claim)).collect();
        assert!(others.is_empty(), "{pool}: {others:?}");
    }
}
