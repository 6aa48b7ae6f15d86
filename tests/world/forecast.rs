//! The forecast of `nodes`, held against the days that follow it.

use chrono::TimeDelta;
use futures::FutureExt;
use noderotation::{
    cluster::Cluster,
    pass::look,
    world::{
        fleet::{Placed, PoolSpec, WorkloadSpec},
        history::Event,
        models::World,
        run::{Passes, run},
        size::Size,
    },
};
use noderotation_core::{
    api::{keys, time::to_annotation},
    effect::Kind,
    rotation::{
        decide::ROUNDS,
        report::estimate::{Fate, HeldNodes, NodeEstimate},
    },
    view::Need,
};
use serde_json::json;

use crate::{
    faulty_cluster::FaultyCluster,
    operator::Operator,
    scenario::{Scenario, begin, pool},
};

const NODES: usize = 20;
const HELD: [usize; 2] = [4, 17];
const PROTECTED: &str = "node-web-11";

/// More nodes come due each day than a window takes. Each has room for its own Pod alone.
fn fleet() -> PoolSpec {
    let spec = pool("web", NODES, "336h", Some("1h"), 4);
    let placed = |name: &str, nodes: Vec<usize>, max_unavailable: u32| {
        let workload = WorkloadSpec {
            name: name.into(),
            replicas: u32::try_from(nodes.len()).unwrap(),
            request: Size::pod(6000, 1024),
            max_unavailable: Some(max_unavailable),
            ..spec.workloads[0].clone()
        };
        Placed { workload, nodes: nodes.iter().map(|node| spec.nodes[*node].node.clone()).collect() }
    };
    let placed = vec![placed("db", HELD.into(), 0), placed("web", (0..NODES).filter(|node| !HELD.contains(node)).collect(), 1)];
    PoolSpec { workloads: Vec::new(), placed, ..spec }
}

async fn forecast(cluster: &FaultyCluster, scenario: &Scenario) -> Vec<NodeEstimate> {
    let mut look = look(cluster, &scenario.config).await.unwrap();
    let claims: Vec<String> = look.view.claims.keys().cloned().collect();
    let mut holds = HeldNodes::new();
    cluster.read(&mut look.view, &[Need::NodesOfPool("web".into())].into()).await;
    for _ in 0..ROUNDS {
        let needs = look.basis(&scenario.config).add_holds("web", &claims, &mut holds);
        cluster.read(&mut look.view, &needs).await;
    }
    look.basis(&scenario.config).estimate(&look.decision.steps["web"].assessment, &holds).nodes
}

/// Asserts that each node is replaced or expires on the day that was predicted, and returns the estimate. `prepare` has the
/// changes of a user.
fn assert_days_are_predicted(max_surge: u32, prepare: fn(&mut World)) -> Vec<NodeEstimate> {
    let mut scenario = Scenario { pools: vec![fleet()], ..Scenario::quiet() };
    scenario.policy["minRotationChances"] = json!(3);
    scenario.policy["surge"] = json!({"maxSurge": max_surge, "cooldownAfter": "30m", "provisioningEstimate": "2m", "drainEstimate": "3m"});
    scenario.policy["maintenanceWindows"][0]["days"] = json!(["Mon-Sun"]);
    let (cluster, world) = (FaultyCluster::new(&scenario, None), scenario.world());
    for world in [&cluster.world, &world] {
        world.borrow_mut().annotate(Kind::Node, PROTECTED, keys::DO_NOT_DISRUPT, Some("true"));
        prepare(&mut world.borrow_mut());
    }
    let nodes = forecast(&cluster, &scenario).now_or_never().unwrap();

    let passes = Passes { config: scenario.config.clone(), outages: Vec::new() };
    run(&world, Some(&passes), begin() + TimeDelta::days(14));
    let history = &world.borrow().history;
    let went = |node: &NodeEstimate| {
        let entry = history.iter().find(|entry| entry.claim == node.claim && matches!(entry.event, Event::Started | Event::Expired))?;
        Some((entry.event == Event::Expired, entry.at.date_naive()))
    };
    for node in &nodes {
        assert_eq!(went(node), node.fate.at().map(|at| (node.fate.start().is_none(), at.date_naive())), "{node:?}");
    }
    nodes
}

fn count_replaced(nodes: &[NodeEstimate]) -> usize {
    nodes.iter().filter(|node| matches!(node.fate, Fate::Replaced(_))).count()
}

#[test]
fn twenty_nodes_are_replaced_on_the_days_that_were_predicted() {
    assert_eq!([1, 3].map(|slots| count_replaced(&assert_days_are_predicted(slots, |_| ()))), [17; 2]);
}

#[test]
fn requested_nodes_are_replaced_in_the_first_window_as_predicted_even_if_they_are_held() {
    let nodes = assert_days_are_predicted(1, |world| {
        for claim in ["web-0", "web-4"] {
            world.annotate(Kind::NodeClaim, claim, keys::ROTATE_REQUESTED, Some(&to_annotation(begin())));
        }
    });
    assert_eq!([&nodes[0].claim, &nodes[1].claim], ["web-0", "web-4"]);
}

#[test]
fn the_nodes_that_a_freeze_delays_or_lets_expire_are_predicted() {
    fn freeze(world: &mut World, days: i64) {
        world.annotate(Kind::NodePool, "web", keys::FREEZE, Some(&to_annotation(begin() + TimeDelta::days(days))));
    }
    let delayed = assert_days_are_predicted(3, |world| freeze(world, 9));
    assert!(delayed[0].fate.start().is_some_and(|at| at > begin() + TimeDelta::days(9)), "{:?}", delayed[0]);
    assert_eq!(count_replaced(&assert_days_are_predicted(1, |world| freeze(world, 20))), 0);
}
