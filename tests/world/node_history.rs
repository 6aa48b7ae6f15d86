//! The history says when and why each node was replaced, and by which node.

use chrono::TimeDelta;
use noderotation::{cluster::Cluster, world::history::Event};
use noderotation_core::{
    api::{state::Due, time::Time},
    rotation::context::Recording,
    stored::history::{DrainMethod, History, MOST_BYTES, NodeEntry, NodeOutcome, Window},
};
use serde_json::json;

use crate::{
    faults::Fault,
    faulty_cluster::FaultyCluster,
    ledger::anchor,
    operator::Operator,
    scenario::{Scenario, begin, pool},
};

fn minute(count: i64) -> Time {
    begin() + TimeDelta::minutes(count)
}

/// One node of `web` is due, and the window opens at minute 10.
fn night() -> Scenario {
    let mut scenario = Scenario::quiet();
    scenario.config.history = Some(Recording { last_look: None });
    scenario.policy["maintenanceWindows"] = json!([{"timezone": "UTC", "days": ["Mon-Sun"], "start": "00:10", "end": "04:00"}]);
    scenario.pools = vec![pool("web", 1, "168h", Some("1h"), 0)];
    scenario.pools[0].nodes[0].created = begin() - TimeDelta::hours(130);
    scenario
}

fn play(scenario: &Scenario, fault_at: Option<(u64, Fault)>) -> (FaultyCluster, Vec<NodeEntry>) {
    let cluster = FaultyCluster::new(scenario, fault_at);
    let entries = run_passes(&cluster, 0..32);
    (cluster, entries)
}

/// Runs a pass at each of these minutes, and returns the node entries of `web`.
fn run_passes(cluster: &FaultyCluster, minutes: impl Iterator<Item = i64>) -> Vec<NodeEntry> {
    for count in minutes {
        cluster.advance(minute(count).max(cluster.now()));
        cluster.pass();
    }
    History::of(&cluster.world.borrow().view.pools["web"].metadata).unwrap().nodes
}

/// Returns the entry that is true for the first node of `web`.
fn true_entry(scenario: &Scenario, cluster: &FaultyCluster) -> NodeEntry {
    let before = FaultyCluster::new(scenario, None);
    let world = cluster.world.borrow();
    let drain = world.history.iter().find(|entry| entry.event == Event::Draining).unwrap();
    let remaining = world.view.claims.values().next().and_then(|claim| claim.node()).map(str::to_owned);
    NodeEntry {
        claim: "web-0".into(),
        node: before.world.borrow().view.claims["web-0"].node().map(str::to_owned),
        at: drain.at,
        drained: true,
        reason: Some(Due::Age),
        method: Some(DrainMethod::Placeholder),
        replacement: remaining,
        outcome: Some(NodeOutcome::Replaced),
    }
}

#[test]
fn a_rotation_is_recorded_wherever_a_pass_is_killed() {
    let (undisturbed, _) = play(&night(), None);
    let kills = (1..=undisturbed.attempted.borrow().len() as u64).map(|write| Some((write, Fault::DieAfter)));
    for fault_at in [None].into_iter().chain(kills) {
        let (cluster, entries) = play(&night(), fault_at);
        assert_eq!(entries, [true_entry(&night(), &cluster)], "{fault_at:?}");
    }
}

#[test]
fn an_expiration_is_recorded_with_its_deadline() {
    let mut scenario = night();
    scenario.pools[0].nodes[0].created = minute(4) - TimeDelta::hours(168);
    let (_, entries) = play(&scenario, None);
    let [entry] = &entries[..] else { panic!("{entries:?}") };
    assert_eq!((entry.claim.as_str(), entry.at, entry.outcome), ("web-0", minute(4), Some(NodeOutcome::Expired)));
}

#[test]
fn a_node_that_expires_during_missed_passes_is_recorded_as_unseen() {
    let mut scenario = night();
    scenario.pools[0].nodes[0].created = minute(4) - TimeDelta::hours(168);
    let cluster = FaultyCluster::new(&scenario, None);
    let entries = run_passes(&cluster, [0, 1, 90].into_iter());
    assert_eq!(Vec::from_iter(entries.iter().map(|entry| (entry.at, entry.outcome))), [(minute(4), Some(NodeOutcome::Unseen))]);
}

#[test]
fn a_node_that_a_user_deletes_during_its_rotation_is_not_recorded_as_replaced() {
    let cluster = FaultyCluster::new(&night(), None);
    run_passes(&cluster, 0..=10);
    assert_eq!(anchor(&cluster.world.borrow(), "web"), Some("web-0"));
    cluster.world.borrow_mut().delete_claim("web-0");
    let entries = run_passes(&cluster, 11..32);
    assert!(entries.iter().all(|entry| entry.outcome != Some(NodeOutcome::Replaced)), "{entries:?}");
}

#[test]
fn a_full_history_drops_its_oldest_nodes_and_no_window() {
    let window = Window { opens_at: minute(0), closes_at: minute(1), once: false, tally: Default::default(), held: 0 };
    let mut history = History { windows: vec![window; 7], nodes_since: Some(minute(0)), ..History::default() };
    (1..=1000).for_each(|number| history.record_replacement(&format!("web-{number}"), minute(number)));
    let text = history.into_annotation(&Default::default());
    let stored: History = serde_json::from_str(&text).unwrap();
    assert!((MOST_BYTES - 100..=MOST_BYTES).contains(&text.len()));
    assert_eq!(stored.windows.len(), 7);
    assert_eq!(stored.nodes.last().unwrap().claim, "web-1000");
    assert_eq!(stored.nodes_since, Some(stored.nodes[0].at - TimeDelta::minutes(1)));
}
