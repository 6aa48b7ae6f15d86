//! With the settings of `init`, slow single replicas make no node too old, although drains wait for each other's Pods.

use std::{collections::BTreeSet, process::Command};

use chrono::TimeDelta;
use noderotation::world::{
    fleet::{Placed, WorkloadSpec},
    history::Event,
    size::Size,
};
use noderotation_core::api::time::later;
use serde_json::{Value, json};

use crate::scenario::{Scenario, begin, pool};

const LIFETIME: TimeDelta = TimeDelta::days(14);
/// The oldest node has so many days left.
const DAYS_LEFT: i64 = 6;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Limit {
    Expiration,
    MaxAge,
}

impl Limit {
    fn expire_after(self) -> &'static str {
        if self == Self::Expiration { "336h" } else { "Never" }
    }
}

/// Returns the policy of `init` for so many nodes.
fn policy_of_init(nodes: usize, limit: Limit) -> Value {
    let template = json!({"spec": {"expireAfter": limit.expire_after(), "terminationGracePeriod": "1h"}});
    let spec = json!({"template": template});
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(
        &file,
        json!({"apiVersion": "karpenter.sh/v1", "kind": "NodePool", "metadata": {"name": "web"}, "spec": spec}).to_string(),
    )
    .unwrap();
    let mut init = Command::new(env!("CARGO_BIN_EXE_noderotation"));
    init.env_clear().args(["init", "--window=daily 01:00-03:00 UTC", "--from=2026-12-01", "--pods-per-node=1", "--output=json"]);
    init.arg(format!("--nodes={nodes}")).args((limit == Limit::MaxAge).then_some("--max-age=336h")).arg("-f").arg(file.path());
    serde_json::from_slice::<Value>(&init.output().unwrap().stdout).unwrap()["policies"][0]["spec"].take()
}

/// Counts the nodes whose drain has not begun by the end of their lifetime. They were launched within so many hours,
/// and each runs a StatefulSet that needs 8 minutes to start. A new AMI arrives three days before the oldest node ends.
fn count_too_old(nodes: usize, hours: i64, policy: &Value, has_new_ami: bool, limit: Limit) -> usize {
    let mut spec = pool("web", nodes, limit.expire_after(), Some("1h"), 0);
    spec.pool.spec.disruption = json!({"budgets": [{"nodes": "0", "reasons": ["Drifted"]}]});
    spec.workloads.clear();
    for (index, node) in (0..).zip(&mut spec.nodes) {
        let younger = TimeDelta::minutes(hours * 60 * index / i64::try_from(nodes).unwrap());
        node.created = later(begin(), TimeDelta::days(DAYS_LEFT) - LIFETIME + younger);
        let (name, request) = (format!("db-{index}"), Size::pod(5000, 1024));
        let workload = WorkloadSpec { name, request, sticky: true, ready_after: 450..=480, ..WorkloadSpec::default() };
        spec.placed.push(Placed { workload, nodes: vec![node.node.clone()] });
    }
    let mut scenario = Scenario { policy: policy.clone(), pools: vec![spec.clone()], ..Scenario::quiet() };
    scenario.model.drift_at = has_new_ami.then(|| later(begin(), TimeDelta::days(DAYS_LEFT - 3)));
    let world = scenario.simulated(DAYS_LEFT + hours / 24);
    let drains = world.history.iter().filter(|entry| entry.event == Event::Draining);
    let in_time = drains.filter(|entry| spec.nodes.iter().any(|node| node.claim == entry.claim && entry.at < node.created + LIFETIME));
    nodes - BTreeSet::from_iter(in_time.map(|entry| &entry.claim)).len()
}

fn assert_none_is_too_old(has_new_ami: bool) {
    let mut too_old = 0;
    for (nodes, limit) in [40, 200].into_iter().flat_map(|nodes| [(nodes, Limit::MaxAge), (nodes, Limit::Expiration)]) {
        let policy = policy_of_init(nodes, limit);
        let counts = [0, 72].map(|hours| count_too_old(nodes, hours, &policy, has_new_ami, limit));
        println!("{limit:?}: {counts:?} of {nodes} nodes are too old with {policy}");
        too_old += counts.iter().sum::<usize>();
    }
    assert_eq!(too_old, 0);
}

#[test]
#[ignore = "make verify"]
fn no_node_gets_too_old() {
    assert_none_is_too_old(false);
}

#[test]
#[ignore = "make verify"]
fn no_node_gets_too_old_after_a_new_ami() {
    assert_none_is_too_old(true);
}
