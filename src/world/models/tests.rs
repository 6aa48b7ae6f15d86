use std::{cell::RefCell, collections::BTreeMap, sync::Arc};

use chrono::TimeDelta;
use noderotation_core::{
    api::{
        keys,
        time::{Time, later},
    },
    effect::Kind,
    testing::fleet::{at, config, fleet, requiring, term, typed},
    view::Volume,
};
use serde_json::{Value, json};

use super::{World, pods::Owner, pool::Pool};
use crate::world::{
    fleet::{Given, Model, NAMESPACE, NodeSpec, Placed, PoolSpec, WorkloadSpec},
    history::Event,
    run::{Passes, run},
    size::Size,
};

/// A window opens.
fn begin() -> Time {
    at("2026-12-02T02:00:00Z")
}

fn spec(nodes: usize) -> PoolSpec {
    let node = |index: usize| NodeSpec {
        claim: format!("web-{index}"),
        node: format!("node-{index}"),
        created: later(begin(), -TimeDelta::hours(i64::try_from(index * 20 % 300).unwrap())),
        expire_after: Some("336h".into()),
        grace: Some("1h".into()),
        capacity: Size::instance(8, 32),
        zone: 0,
    };
    let replicas = u32::try_from(nodes * 5).unwrap();
    let workload = WorkloadSpec {
        name: "shop".into(),
        replicas,
        request: Size::pod(1000, 1024),
        ready_after: 10..=30,
        grace: 5,
        max_unavailable: Some(1),
        ..WorkloadSpec::default()
    };
    PoolSpec {
        pool: typed(&fleet().get(Kind::NodePool, "web")),
        instances: vec![Size::instance(8, 32)],
        zones: vec!["a".into()],
        daemons: Size::pod(100, 128),
        nodes: (0..nodes).map(node).collect(),
        workloads: vec![workload],
        ..PoolSpec::default()
    }
}

fn world_of(spec: PoolSpec, model: Model) -> World {
    World::new(vec![Pool::new(spec, Arc::new(model), 1)], &Given::default(), &BTreeMap::new(), begin())
}

fn governed(spec: PoolSpec) -> (RefCell<World>, Passes) {
    let world = World::new(vec![Pool::new(spec, Arc::default(), 1)], &Given::default(), &fleet().load().policies, begin());
    (world.into(), Passes { config: config(), outages: Vec::new() })
}

fn wait(world: &mut World, seconds: i64) {
    world.advance(later(world.now, TimeDelta::seconds(seconds)));
}

/// The nodes that come within so many seconds.
fn launched(world: &mut World, seconds: i64) -> usize {
    wait(world, seconds);
    count(world, Event::Launched)
}

/// Adds the placeholder `p`, with this do-not-disrupt. Returns its Node 10 s later.
fn place(world: &mut World, cpu: &str, affinity: &Value, protection: &str) -> Option<String> {
    let spec = json!({"affinity": affinity, "containers": [{"name": "pause", "resources": {"requests": {"cpu": cpu}}}]});
    world.add_placeholder(typed(&json!({"metadata": {"name": "p", "annotations": {keys::DO_NOT_DISRUPT: protection}}, "spec": spec})));
    world.schedule();
    wait(world, 10);
    world.view.placeholders["p"].spec.as_ref()?.node_name.clone()
}

fn count(pool: &World, event: Event) -> usize {
    pool.history.iter().filter(|entry| entry.event == event).count()
}

#[test]
fn taints_keep_out_a_placeholder_that_tolerates_none_and_let_the_engines_in() {
    let mut spec = spec(6);
    spec.pool.spec.template.spec.taints = typed(&json!([{"key": "team", "value": "web", "effect": "NoSchedule"}]));
    let (shared, passes) = governed(spec);
    let mut world = shared.borrow().clone();
    assert_eq!((place(&mut world, "100m", &Value::Null, ""), launched(&mut world, 3600)), (None, 0));

    run(&shared, Some(&passes), later(begin(), TimeDelta::days(30)));
    assert!(count(&shared.borrow(), Event::Completed) > 6);
    assert_eq!([Event::Failed, Event::Expired].map(|event| count(&shared.borrow(), event)), [0, 0]);
}

/// A pool under no policy, whose Nodes go at once, and the first of its Nodes deleted a moment ago.
fn deleted(nodes: usize, away: u32, limit: Option<&str>) -> World {
    let mut world = ungoverned(nodes, away, limit);
    world.delete(world.host_of["web-0"]);
    world
}

fn ungoverned(nodes: usize, away: u32, limit: Option<&str>) -> World {
    let mut spec = spec(nodes);
    spec.workloads[0].replicas = u32::try_from(nodes * 4).unwrap();
    spec.workloads[0].max_unavailable = Some(away);
    spec.workloads[0].ready_after = 4..=4;
    spec.workloads[0].grace = 0;
    spec.pool.spec.limits = limit.map(|cpu| BTreeMap::from([("cpu".to_owned(), json!(cpu))]));
    let model = Model { terminate: 0..=0, consolidate_after: None, ..Model::default() };
    world_of(spec, model)
}

/// Pods of workloads on the first Node.
fn pods_on_the_first(world: &World) -> usize {
    let host = world.host_of.get("web-0").and_then(|id| world.hosts.get(*id));
    host.map_or(0, |host| host.pods.iter().filter(|pod| world.workloads[0].pods.contains(pod)).count())
}

/// Moments, in seconds after the beginning, at which a Pod left the deleted Node; and when that was gone.
fn left(world: &mut World, mut each_second: impl FnMut(&mut World, i64)) -> (Vec<i64>, i64) {
    let (begin, mut left) = (world.now, Vec::new());
    let mut count = pods_on_the_first(world);
    for second in 1..400 {
        world.advance(later(begin, TimeDelta::seconds(second)));
        each_second(world, second);
        let now = pods_on_the_first(world);
        left.extend(std::iter::repeat_n(second, count - now));
        count = now;
        if !world.view.claims.contains_key("web-0") {
            return (left, second);
        }
    }
    panic!("it drains for ever");
}

#[test]
fn an_eviction_that_was_refused_is_tried_again_less_and_less_often() {
    // Each Pod's successor is Ready 4 s later; Karpenter comes back 1, 2, 3, 6, 13 and 23 s after the first try.
    assert_eq!(left(&mut deleted(3, 1, None), |_, _| {}), (vec![1, 7, 14, 24], 24));
    // Nobody tells it that the budget allows more.
    let lifted = left(&mut deleted(3, 0, None), |world, second| {
        if second == 15 {
            world.set_max_unavailable(NAMESPACE, "shop", 5);
        }
    });
    assert_eq!(lifted, (vec![24; 4], 24));
}

#[test]
fn a_drain_takes_five_seconds_at_least() {
    assert_eq!(left(&mut deleted(3, 5, None), |_, _| {}), (vec![1; 4], 5));
}

#[test]
fn limits_are_planned_with_as_if_a_node_that_is_going_were_gone() {
    assert_eq!(["7", "8", "15", "16"].map(|limit| launched(&mut deleted(1, 1, Some(limit)), 10)), [0, 1, 1, 1]);
}

#[test]
fn the_status_of_a_pool_leaves_out_nodes_that_drain() {
    let used = |world: World| ["nodes", "cpu"].map(|resource| world.view.pools["web"].status.resources[resource].clone());
    assert_eq!(used(ungoverned(3, 1, None)), ["3", "24000m"]);
    assert_eq!(used(deleted(3, 1, None)), ["2", "16000m"]);
}

#[test]
fn a_held_pod_is_deleted_its_own_grace_period_before_the_end_of_the_nodes() {
    let mut spec = spec(3);
    spec.workloads[0] =
        WorkloadSpec { replicas: 12, max_unavailable: Some(0), grace: 0, grace_period: 3600 - 100, ..spec.workloads[0].clone() };
    let mut world = world_of(spec, Model { terminate: 0..=0, ..Model::default() });
    world.delete(world.host_of["web-0"]);
    assert_eq!(left(&mut world, |_, _| {}), (vec![100; 4], 100));
    assert_eq!(count(&world, Event::Forced), 1);
}

#[test]
fn no_node_comes_for_pods_that_their_budget_never_lets_go() {
    assert_eq!([0, 1].map(|away| launched(&mut deleted(1, away, None), 60)), [0, 1]);
}

#[test]
fn no_node_comes_for_pods_that_are_protected() {
    let launched = |value: &str| {
        let mut world = deleted(1, 1, None);
        let pods: Vec<u32> = world.pods.iter().map(|(id, _)| id).collect();
        for id in pods {
            world.annotate_pod(id, keys::DO_NOT_DISRUPT, Some(value));
        }
        launched(&mut world, 60)
    };
    assert_eq!(["true", "1h", "1s", "-1h", "false"].map(launched), [0, 0, 1, 1, 1]);
}

/// A placeholder with this do-not-disrupt runs on the first Node, whose claim is deleted then.
fn deleted_under_a_placeholder(value: Option<&str>) -> World {
    let mut world = ungoverned(3, 5, None);
    let here = requiring(&[term(keys::HOSTNAME_LABEL, "In", &["node-0"])]);
    assert_eq!(place(&mut world, "0", &here, value.unwrap_or_default()).unwrap(), "node-0");
    world.delete(world.host_of["web-0"]);
    world
}

#[test]
fn a_placeholder_that_is_protected_keeps_its_node_until_it_goes_or_the_grace_ends() {
    let after = |world: &mut World, seconds: i64| {
        wait(world, seconds);
        (world.view.placeholders.contains_key("p"), world.view.claims.contains_key("web-0"))
    };
    assert_eq!(after(&mut deleted_under_a_placeholder(None), 60), (false, false));
    assert_eq!(after(&mut deleted_under_a_placeholder(Some("false")), 60), (false, false));

    let mut released = deleted_under_a_placeholder(Some("true"));
    assert_eq!(after(&mut released, 1800), (true, true));
    assert_eq!(pods_on_the_first(&released), 0);
    released.remove_placeholder("p");
    assert_eq!(after(&mut released, 1), (false, false));

    let mut forced = deleted_under_a_placeholder(Some("true"));
    assert_eq!(after(&mut forced, 3600 - 31), (true, true));
    assert_eq!(after(&mut forced, 2), (false, false));
    assert_eq!(count(&forced, Event::Forced), 1);
}

/// Nodes that come for a placeholder with this node affinity, of a pool with these requirements and this Ready
/// condition.
fn launched_for(affinity: &Value, requirements: Value, ready: &str) -> usize {
    let mut spec = spec(1);
    spec.pool.spec.template.spec.requirements = typed(&requirements);
    spec.pool.status.conditions = typed(&json!([{"type": "Ready", "status": ready}]));
    let mut world = world_of(spec, Model::default());
    place(&mut world, "7", affinity, "");
    launched(&mut world, 600)
}

#[test]
fn karpenter_ignores_pods_whose_terms_it_does_not_support() {
    let required = |key, operator, values: &[&str]| requiring(&[term(key, operator, values)]);
    let elsewhere = json!({"weight": 100, "preference": term(keys::HOSTNAME_LABEL, "NotIn", &["node-0"])});
    let elsewhere = json!({"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [elsewhere]}});
    let choice = json!([{"key": keys::ZONE_LABEL, "operator": "Exists", "minValues": 2}]);
    let in_pool = required(keys::NODEPOOL_LABEL, "In", &["web"]);
    assert_eq!(launched_for(&in_pool, json!([]), "True"), 1);
    assert_eq!(launched_for(&in_pool, json!([]), "False"), 0, "the pool is not Ready");
    assert_eq!(launched_for(&elsewhere, json!([]), "True"), 0, "a hostname");
    assert_eq!(launched_for(&required("cpu-model", "In", &["x"]), json!([]), "True"), 0, "a label of somebody else's");
    assert_eq!(launched_for(&required(keys::ZONE_LABEL, "In", &["zone-a"]), choice, "True"), 0, "one value where two are wanted");
}

/// A workload, and the index of each Pod's Node.
fn app(name: &str, nodes: &[usize], cpu: i64) -> (WorkloadSpec, Vec<usize>) {
    let like = spec(1).workloads.remove(0);
    let replicas = u32::try_from(nodes.len()).unwrap();
    (WorkloadSpec { name: name.into(), replicas, request: Size::pod(cpu, 64), ..like }, nodes.to_vec())
}

fn running(spec: PoolSpec, workloads: Vec<(WorkloadSpec, Vec<usize>)>) -> PoolSpec {
    let on = |index: &usize| format!("node-{index}");
    let placed = workloads.into_iter().map(|(workload, nodes)| Placed { workload, nodes: nodes.iter().map(on).collect() });
    PoolSpec { workloads: Vec::new(), placed: placed.collect(), ..spec }
}

#[test]
fn karpenter_plans_each_pod_for_the_oldest_node_that_still_takes_it() {
    let plan = |mut workloads: Vec<_>| {
        workloads.extend([app("fills", &[1], 7000), app("half", &[2], 4000)]);
        let mut world = world_of(running(spec(3), workloads), Model::default());
        world.delete(world.host_of["web-0"]);
        let (new, placed) = world.plan_nodes(world.pods_needing_nodes().collect());
        (Vec::from_iter(placed.into_iter().filter_map(|(_, host)| host)), new.len())
    };
    assert_eq!(plan(vec![app("large", &[0; 2], 3000), app("small", &[0; 2], 800)]), (vec![2, 1, 2], 1));
    let mut apart = app("apart", &[0; 3], 100);
    apart.0.apart = true;
    assert_eq!(plan(vec![apart]), (vec![1, 2], 1));
}

#[test]
fn karpenter_replaces_a_drifted_node_despite_a_local_volume_and_the_scheduler_leaves_its_pod_pending() {
    let drained_and_pending = |mut volume: Value| {
        volume["nodeAffinity"] = json!({"required": {"nodeSelectorTerms": [term(keys::HOSTNAME_LABEL, "In", &["node-0"])]}});
        let volumes = [((NAMESPACE.into(), "data-db-0".into()), Volume::from_spec("data", &volume))];
        let mut database = app("db", &[0], 1000);
        database.0.sticky = true;
        let model = Model { drift_at: Some(later(begin(), TimeDelta::minutes(1))), ..Model::default() };
        let pool = Pool::new(running(spec(1), vec![database]), Arc::new(model), 1);
        let mut world = World::new(vec![pool], &Given { volumes: Arc::new(volumes.into()), ..Given::default() }, &BTreeMap::new(), begin());
        wait(&mut world, 3600);
        (count(&world, Event::Drifted), count(&world, Event::Launched), world.pending.len())
    };
    for kind in ["local", "hostPath"] {
        assert_eq!(drained_and_pending(json!({kind: {"path": "/data"}})), (1, 1, 1), "{kind}");
    }
    assert_eq!(drained_and_pending(json!({"csi": {"driver": "topolvm.io"}})), (0, 0, 0));
}

/// Replaces the first Node, while the others are young. Returns the number of new Nodes, and for how many seconds a Pod
/// had no Node.
fn replaced(workloads: Vec<(WorkloadSpec, Vec<usize>)>) -> (usize, usize) {
    let begin = begin();
    let mut spec = spec(1 + workloads.iter().flat_map(|(_, nodes)| nodes.iter().copied()).max().unwrap());
    // The cheapest instance that holds the requests may lack Pod slots.
    spec.instances = vec![Size { pods: 8, ..Size::instance(4, 16) }, Size { pods: 29, ..Size::instance(8, 32) }];
    for (index, node) in spec.nodes.iter_mut().enumerate() {
        node.created = later(begin, -TimeDelta::hours(if index == 0 { 320 } else { 1 }));
        node.capacity = spec.instances[1];
    }
    let (shared, passes) = governed(running(spec, workloads));
    let mut waited = 0;
    for second in 1..3600 {
        run(&shared, Some(&passes), later(begin, TimeDelta::seconds(second)));
        let pool = shared.borrow();
        waited += usize::from(pool.pending.iter().any(|id| matches!(pool.pods[id].owner, Owner::Workload(_))));
    }
    let pool = shared.borrow();
    assert_eq!(count(&pool, Event::Completed), 1, "{:#?}", pool.history);
    (count(&pool, Event::Launched), waited)
}

/// Without the special ingredient, the other Node takes the Pods.
#[test]
fn no_moved_pod_waits_for_a_node() {
    assert_eq!(replaced(vec![app("many", &[0; 20], 100)]), (1, 0));
    assert_eq!(replaced(vec![app("few", &[0; 5], 100)]), (1, 0));

    let beside = |others: usize| vec![app("moves", &[0; 2], 1000), app("stays", &vec![1; others], 50)];
    assert_eq!(replaced(beside(27)), (1, 0), "one Pod slot is free");
    assert_eq!(replaced(beside(26)), (0, 0));

    let on_port = |port: i32| {
        let mut workloads = vec![app("moves", &[0], 1000), app("stays", &[1], 1000)];
        (workloads[0].0.host_port, workloads[1].0.host_port) = (Some(80), Some(port));
        workloads
    };
    assert_eq!(replaced(on_port(80)), (1, 0));
    assert_eq!(replaced(on_port(81)), (0, 0));

    let replicas = |apart: bool| {
        let mut workloads = vec![app("web", &[0, 1, 2], 1000)];
        workloads[0].0.apart = apart;
        workloads
    };
    assert_eq!(replaced(replicas(true)), (1, 0));
    assert_eq!(replaced(replicas(false)), (0, 0));
    assert_eq!(replaced(vec![app("pair", &[0, 1], 1000)]), (1, 0), "the other Node would have both replicas");
}

#[test]
fn an_empty_node_stays_for_the_consolidate_after_of_its_nodepool() {
    let are_removed_within = |consolidate_after: Value| {
        let mut spec = PoolSpec { workloads: Vec::new(), ..spec(1) };
        spec.pool.spec.disruption = json!({"consolidateAfter": consolidate_after});
        let mut world = world_of(spec, Model::default());
        world.check_if_empty(world.host_of["web-0"]);
        [120, 3600].map(|seconds| {
            wait(&mut world, seconds);
            count(&world, Event::Consolidated) == 1
        })
    };
    let removed = [Value::Null, json!("0s"), json!("30m"), json!("Never")].map(are_removed_within);
    assert_eq!(removed, [[true, true], [true, true], [false, true], [false, false]]);
}
