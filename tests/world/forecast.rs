//! The forecast of `nodes`, held against the days that follow it.

use crate::{
    faulty_cluster::FaultyCluster,
    operator::Operator,
    scenario::{Scenario, begin, pool},
};
use chrono::TimeDelta;
use futures::FutureExt;
use noderotation::{
    api::keys,
    cluster::Cluster,
    effect::Kind,
    pass::{Look, look},
    rotation::{
        decide::{ROUNDS, schedules},
        report::estimate::{Basis, Fate, Holds, Node},
    },
    view::Need,
    world::{
        fleet::{Placed, PoolSpec, WorkloadSpec},
        history::Event,
        run::{Passes, run},
        size::Size,
    },
};
use serde_json::json;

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

async fn forecast(cluster: &FaultyCluster, scenario: &Scenario) -> Vec<Node> {
    let Look { mut view, decision, now } = look(cluster, &scenario.config).await.unwrap();
    let claims: Vec<String> = view.claims.keys().cloned().collect();
    let schedules = schedules(&view, now);
    let mut holds = Holds::new();
    cluster.read(&mut view, &[Need::NodesOfPool("web".into())].into()).await;
    for _ in 0..ROUNDS {
        let needs = Basis { view: &view, now, config: &scenario.config, schedules: &schedules }.add_holds("web", &claims, &mut holds);
        cluster.read(&mut view, &needs).await;
    }
    Basis { view: &view, now, config: &scenario.config, schedules: &schedules }.forecast(&decision.steps["web"].assessment, &holds).nodes
}

#[test]
fn twenty_nodes_are_replaced_on_the_days_that_were_predicted() {
    let mut scenario = Scenario { pools: vec![fleet()], ..Scenario::quiet() };
    scenario.policy["minRotationChances"] = json!(3);
    scenario.policy["surge"] = json!({"cooldownAfter": "30m", "provisioningEstimate": "2m", "drainEstimate": "3m"});
    scenario.policy["maintenanceWindows"][0]["days"] = json!(["Mon-Sun"]);
    let cluster = FaultyCluster::new(&scenario, None);
    cluster.world.borrow_mut().annotate(Kind::Node, PROTECTED, keys::DO_NOT_DISRUPT, Some("true"));
    let nodes = forecast(&cluster, &scenario).now_or_never().unwrap();
    assert_eq!(nodes.iter().filter(|node| matches!(node.fate, Fate::Replaced(_))).count(), 17, "{nodes:#?}");

    let world = scenario.world();
    world.borrow_mut().annotate(Kind::Node, PROTECTED, keys::DO_NOT_DISRUPT, Some("true"));
    let passes = Passes { config: scenario.config.clone(), outages: Vec::new() };
    run(&world, Some(&passes), begin() + TimeDelta::days(14));
    let history = &world.borrow().history;
    let went = |node: &Node| {
        let entry = history.iter().find(|entry| entry.claim == node.claim && matches!(entry.event, Event::Started | Event::Expired))?;
        Some((entry.event == Event::Expired, entry.at.date_naive()))
    };
    for node in &nodes {
        assert_eq!(went(node), node.fate.at().map(|at| (node.fate.start().is_none(), at.date_naive())), "{node:?}");
    }
}
