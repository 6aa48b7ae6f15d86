//! Tests with seeded clusters of unusual Pods that the models show a pass what a real cluster would show it.

use std::{cell::RefCell, collections::BTreeSet};

use chrono::TimeDelta;
use futures::FutureExt;
use noderotation_core::pods::local_volumes::LocalVolumes;
use noderotation_core::{
    api::{
        keys,
        pod::Pod,
        shared::Shared,
        time::{Time, to_annotation},
    },
    effect::{Effect, Outcome},
    pods::{budgets::selects, is_ready, node_of, workload::Workload},
    rotation::{
        decide::{Decision, ROUNDS},
        notice::Notice,
        report::estimate::HeldNodes,
    },
    testing::fleet::{merged, typed},
    view::{Facts, Need, View, Volume},
};
use rand::{RngExt, SeedableRng, seq::IndexedRandom};
use rand_pcg::Pcg64Mcg;
use serde_json::{Value, json};

use super::{day, scenario};
use crate::{
    cluster::{Cluster, Failure},
    pass::look,
    world::{
        client::FakeClient,
        fleet::desired_healthy,
        history::{Condition, Event},
        models::{World, fact_cache::FactCache},
        run::{run, run_reporting},
        scenario::{
            Scenario,
            invent::Numbers,
            objects::{Fleet, LifetimeOverrides, Objects},
        },
    },
};

const SEEDS: u64 = 60;
const NODES: usize = 6;

/// In the first window.
fn now() -> Time {
    day(1) + TimeDelta::hours(3)
}

fn pick(rng: &mut Pcg64Mcg, choices: Value) -> Value {
    choices.as_array().unwrap().choose(rng).unwrap().clone()
}

fn add_nodes(objects: &mut Objects, rng: &mut Pcg64Mcg) {
    let life = pick(rng, json!([{"expireAfter": "336h"}, {"expireAfter": "336h", "terminationGracePeriod": "1h"}]));
    let kinds = json!([{"key": keys::CAPACITY_TYPE_LABEL, "operator": "In", "values": ["spot", "on-demand"]}]);
    let pool = json!({
        "metadata": {"name": "api", "uid": "api", "labels": {"workload": "api"}},
        "spec": {"template": {"spec": merged(life.clone(), &json!({"requirements": kinds}))}},
    });
    objects.pools.insert("api".into(), typed(&pool));
    for index in 0..NODES {
        let name = format!("node-{index}");
        let labels = json!({
            keys::NODEPOOL_LABEL: "api",
            keys::ZONE_LABEL: pick(rng, json!(["a", "b"])),
            keys::CAPACITY_TYPE_LABEL: pick(rng, json!(["spot", "spot", "spot", "on-demand"])),
            "kubernetes.io/arch": "arm64",
        });
        let meta =
            json!({"name": name, "uid": name, "labels": labels, "creationTimestamp": now() - TimeDelta::hours(rng.random_range(100..330))});
        let size = json!({"cpu": "16", "memory": "64Gi", "pods": "110"});
        let conditions = ["Launched", "Registered", "Initialized", "Ready"].map(|kind| json!({"type": kind, "status": "True"}));
        let status = json!({"nodeName": name, "capacity": size, "allocatable": size, "conditions": conditions});
        objects.claims.insert(name.clone(), typed(&json!({"metadata": meta, "spec": life, "status": status})));
        let own = json!({"labels": {keys::HOSTNAME_LABEL: name, "example.com/disk": "fast"}});
        objects.nodes.insert(name.clone(), typed(&json!({"metadata": merged(meta, &own), "status": status})));
    }
}

fn add_workload(objects: &mut Objects, name: &str, rng: &mut Pcg64Mcg) {
    let owners = json!([
        ["apps/v1", "ReplicaSet"],
        ["apps/v1", "ReplicaSet"],
        ["apps/v1", "StatefulSet"],
        ["apps/v1", "DaemonSet"],
        ["batch/v1", "Job"],
        ["example.com/v1", "Cluster"],
        null,
    ]);
    let owner = pick(rng, owners);
    let owner =
        owner.is_array().then(|| json!([{"apiVersion": owner[0], "kind": owner[1], "name": name, "uid": name, "controller": true}]));
    let spec = json!({
        "restartPolicy": pick(rng, json!(["Always", "Always", "Never", "OnFailure"])),
        "tolerations": pick(rng, json!([null, null, null, [{"operator": "Exists"}]])),
        "nodeSelector": pick(rng, json!([null, null, {"kubernetes.io/arch": "arm64"}, {"example.com/disk": "fast"}])),
        "containers": [{"name": "c", "resources": {"requests": {"cpu": pick(rng, json!(["100m", "500m"]))}}}],
    });
    let team = pick(rng, json!(["x", "y", "z"]));
    let has_volume = rng.random_bool(0.3);
    for ordinal in 0..rng.random_range(1..4) {
        let (pod, node) = (format!("{name}-{ordinal}"), format!("node-{}", rng.random_range(0..NODES)));
        let protection = pick(rng, json!(["true", "3h", "1m", "", "", "", "", "", "", "", "", ""]));
        let started = now() - TimeDelta::minutes(pick(rng, json!([1, 120, 9000])).as_i64().unwrap());
        let volumes = has_volume.then(|| json!([{"persistentVolumeClaim": {"claimName": pod}}]));
        let ready = json!({"type": "Ready", "status": if rng.random_bool(0.85) { "True" } else { "False" }});
        objects.pods.push(typed(&json!({
            "metadata": {
                "name": pod, "namespace": "shop", "uid": pod, "creationTimestamp": started, "ownerReferences": owner,
                "labels": {"app": name, "team": team, "role": if ordinal == 0 { "primary" } else { "replica" }},
                "annotations": {keys::DO_NOT_DISRUPT: protection},
            },
            "spec": merged(spec.clone(), &json!({"nodeName": node, "volumes": volumes})),
            "status": {"phase": "Running", "startTime": started, "conditions": [ready]},
        })));
        let local = json!([{"matchExpressions": [{"key": keys::HOSTNAME_LABEL, "operator": "In", "values": [node]}]}]);
        let terms = typed(&pick(rng, json!([local, [], []])));
        objects.volumes.insert(("shop".into(), pod.clone()), Volume::Bound { driver: None, name: pod, terms });
    }
}

fn add_budget(objects: &mut Objects, name: &str, rng: &mut Pcg64Mcg) {
    let labels = pick(rng, json!([{"app": name}, {"app": name, "role": "primary"}, {"team": "x"}]));
    let amount = pick(rng, json!([{"minAvailable": 1}, {"minAvailable": "80%"}, {"maxUnavailable": 1}, {"maxUnavailable": "50%"}]));
    let spec = merged(amount, &json!({"selector": {"matchLabels": labels}}));
    let mut object = json!({"metadata": {"name": name, "namespace": "shop", "generation": 1}, "spec": spec});
    let budget = typed(&object);
    let selected = || objects.pods.iter().filter(|pod| selects(&budget, pod));
    let [expected, healthy] = [selected().count(), selected().filter(|pod| is_ready(pod)).count()].map(|pods| i32::try_from(pods).unwrap());
    let desired = desired_healthy(&budget, expected);
    let failed = json!({"type": "DisruptionAllowed", "status": "False", "reason": "SyncFailed", "message": "no scale", "lastTransitionTime": day(0)});
    object["status"] = if rng.random_bool(0.1) {
        json!({"currentHealthy": 0, "desiredHealthy": 0, "expectedPods": 0, "disruptionsAllowed": 0, "conditions": [failed]})
    } else {
        let allowed = (healthy - desired).max(0);
        json!({"currentHealthy": healthy, "desiredHealthy": desired, "expectedPods": expected, "disruptionsAllowed": allowed, "observedGeneration": 1})
    };
    objects.budgets.get_or_insert_default().push(typed(&object));
}

fn cluster(seed: u64) -> Objects {
    let rng = &mut Pcg64Mcg::seed_from_u64(seed);
    let mut objects = Objects::default();
    add_nodes(&mut objects, rng);
    (0..7).for_each(|index| add_workload(&mut objects, &format!("app-{index}"), rng));
    (0..3).for_each(|index| add_budget(&mut objects, &format!("app-{index}"), rng));
    objects
}

fn world(objects: Objects) -> World {
    let Fleet { pools, given, .. } = objects.fleet(&Numbers::default(), &LifetimeOverrides::default(), now());
    let scenario = Scenario { pools, given, from: now(), ..scenario() };
    scenario.world(&scenario.rules(), true)
}

/// The objects as an API server would show them.
struct AsGiven(Objects);

impl Cluster for AsGiven {
    fn now(&self) -> Time {
        now()
    }

    async fn load(&self) -> Result<View, Failure> {
        Ok(View {
            policies: scenario().policies.into(),
            pools: self.0.pools.clone(),
            claims: self.0.claims.clone().into(),
            ..View::default()
        })
    }

    async fn read(&self, view: &mut View, needs: &BTreeSet<Need>) {
        let (Objects { nodes, pods, budgets, volumes, .. }, facts) = (&self.0, &mut view.facts);
        let pods = || pods.iter().map(|pod| Pod::clone(pod));
        for need in needs {
            match need.clone() {
                Need::NodesOfPool(pool) => drop(facts.nodes_of_pool.insert(pool, nodes.clone().into())),
                Need::Node(name) => drop(facts.nodes.insert(name.clone(), nodes.get(&name).cloned())),
                Need::PodsOn(node) => drop(facts.pods_on.insert(node.clone(), pods().filter(|pod| node_of(pod) == Some(&node)).collect())),
                Need::BudgetsIn(namespace) => drop(facts.budgets.insert(namespace, budgets.iter().flatten().cloned().collect())),
                Need::Volume(..) => facts.volumes.clone_from(volumes),
                Need::LocalVolumes => facts.local_volumes = Some(LocalVolumes::among(volumes, |name| nodes.contains_key(name))),
                Need::PodsOf(workload) => {
                    let replicas = facts.pods_of.entry(workload.clone()).or_default();
                    pods().filter(|pod| Workload::all_of(pod).any(|own| own == workload)).for_each(|pod| replicas.add(&pod));
                }
                // These clusters have none of the rest.
                other => World::new(Vec::new(), &Default::default(), &Default::default(), now()).answer(&other, facts),
            }
        }
    }

    async fn apply(&self, _: &Effect) -> Result<Outcome, Failure> {
        unreachable!("a look writes nothing")
    }

    async fn publish(&self, _: &[Notice]) {}

    async fn write_status(&self, _: &str, _: &str, _: &Value) -> Result<(), Failure> {
        Ok(())
    }
}

/// Returns the Debug text of the first step, with its writes, Events and findings, and the reasons for which nodes are
/// held.
async fn decision(cluster: &impl Cluster) -> (String, HeldNodes) {
    let config = scenario().config;
    let mut look = look(cluster, &config).await.unwrap();
    let claims = Vec::from_iter(look.view.claims.keys().cloned());
    let mut holds = HeldNodes::new();
    cluster.read(&mut look.view, &[Need::NodesOfPool("api".into())].into()).await;
    for _ in 0..ROUNDS {
        let needs = look.basis(&config).add_holds("api", &claims, &mut holds);
        cluster.read(&mut look.view, &needs).await;
    }
    let step = format!("{:#?}", look.decision.steps["api"]);
    // The model gives the objects versions of its own.
    (step.lines().filter(|line| !line.contains("version")).collect::<Vec<_>>().join("\n"), holds)
}

#[test]
fn the_first_decision_of_a_forecast_is_that_on_the_objects_as_they_were_given() {
    let mut text = String::new();
    for seed in 0..SEEDS {
        let (step, holds) = decision(&AsGiven(cluster(seed))).now_or_never().unwrap();
        let (simulated_step, simulated_holds) = decision(&FakeClient(&RefCell::new(world(cluster(seed))))).now_or_never().unwrap();
        assert_eq!(format!("{simulated_holds:?}"), format!("{holds:?}"), "seed {seed}");
        simulated_step.lines().zip(step.lines()).for_each(|(simulated, given)| assert_eq!(simulated, given, "seed {seed}"));
        text += &format!("{step}{holds:?}");
    }
    for message in [
        "is local to the node",
        "failed to sync",
        "allows no disruption (",
        "select it, and the Eviction API",
        "AtLastMoment",
        "DearerCapacityKept",
    ] {
        assert!(text.contains(message), "no seed has {message:?}");
    }
}

#[test]
fn a_successor_is_a_copy_of_the_pod_that_it_replaces() {
    let essence = |pod: &Shared<Pod>| {
        let mut spec = pod.spec.clone().unwrap();
        spec.node_name = None;
        format!("{spec:?} {:?} {:?}", pod.metadata.labels, pod.metadata.annotations)
    };
    for seed in 0..SEEDS {
        let mut world = world(cluster(seed));
        let owned = |world: &World| {
            let pods = world.pods.iter().filter(|(_, pod)| !pod.object.metadata.owner_references.is_empty());
            pods.map(|(_, pod)| essence(&pod.object)).collect::<Vec<_>>()
        };
        let before = owned(&world);
        (0..world.pods.next_id()).for_each(|id| world.end_pod(id, true));
        assert_eq!(owned(&world), before, "seed {seed}");
        assert_eq!(world.pods.iter().count(), before.len(), "a Pod without an owner has no successor");
    }
}

/// Most ReplicaSets get a Deployment that moves by a rollout.
fn with_rollouts(mut objects: Objects) -> Objects {
    for pod in objects.pods.iter_mut().filter(|pod| pod.metadata.label("team") != Some("z")) {
        pod.metadata.labels.insert("pod-template-hash".into(), "5d".into());
        pod.metadata.owner_references.iter_mut().for_each(|owner| owner.name += "-5d");
    }
    Objects { rollout_namespaces: ["shop".into()].into(), ..objects }
}

/// Adds a Deployment that sets `minReadySeconds`, with a Pod on each node.
fn with_min_ready(mut objects: Objects) -> Objects {
    let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "slow-5d", "uid": "slow", "controller": true});
    let metadata = json!({"namespace": "shop", "labels": {"pod-template-hash": "5d"}, "ownerReferences": [owner]});
    for node in objects.nodes.keys() {
        let metadata = merged(metadata.clone(), &json!({"name": format!("slow-{node}")}));
        objects.pods.push(typed(&json!({"metadata": metadata, "spec": {"nodeName": node, "containers": [{"name": "c"}]}})));
    }
    objects.min_ready.0.insert(("shop".into(), "Deployment".into(), "slow".into()), 300);
    objects
}

/// Returns the conditions of the first NodePool, without the estimate of the next start during a rotation. That considers
/// a hold only if the node's Pods have been read, and says so.
fn conditions_without_estimates(world: &World) -> Vec<Condition> {
    let mut conditions = Vec::from_iter(world.pools[0].conditions.values().cloned());
    for condition in &mut conditions {
        if let Some((before, after)) = condition.message.split_once("Rotations resume around ") {
            let after_time = &after[to_annotation(now()).len()..];
            condition.message = format!("{before}Rotations resume around TIME{after_time}");
        }
    }
    conditions
}

#[test]
fn a_forecast_that_keeps_its_facts_has_the_history_of_one_that_reads_them_on_demand() {
    let mut events = BTreeSet::new();
    for seed in (0..SEEDS).step_by(control_plane::one_in(5)) {
        let has_min_ready = seed % 2 == 0;
        let objects = with_rollouts(cluster(seed));
        let objects = if has_min_ready { with_min_ready(objects) } else { objects };
        let Fleet { pools, given, .. } = objects.fleet(&Numbers::default(), &LifetimeOverrides::default(), now());
        let mut scenario = Scenario { pools, given, from: now(), until: now() + TimeDelta::days(5), ..scenario() };
        scenario.config.rollouts = true;
        let settings = &mut scenario.policies.get_mut("weekly").unwrap().settings;
        if has_min_ready {
            // The default cooldown would outlast `minReadySeconds`.
            settings.cooldown_after = TimeDelta::zero();
        }
        match seed % 3 {
            0 => settings.max_surge = "3".parse().unwrap(),
            1 => settings.max_surge = "2".parse().unwrap(),
            _ => scenario.model.bad_image = Some(now()..now() + TimeDelta::days(1)),
        }
        let [on_demand, kept] = [(); 2].map(|()| RefCell::new(scenario.world(&scenario.rules(), true)));
        run(&on_demand, Some(&scenario.passes()), scenario.until);
        run_reporting(&kept, Some(&scenario.passes()), scenario.until, |_| ());
        let [on_demand, kept] = [on_demand, kept].map(RefCell::into_inner);
        assert_eq!(kept.history, on_demand.history, "seed {seed}");
        assert_eq!(conditions_without_estimates(&kept), conditions_without_estimates(&on_demand), "seed {seed}");
        assert_eq!(kept.view.pools, on_demand.view.pools, "seed {seed}");
        events.extend(kept.history.iter().map(|entry| entry.event));
    }
    assert!(events.is_superset(&[Event::Started, Event::Completed, Event::Expired].into()), "{events:?}");
}

#[test]
fn the_cached_replicas_of_each_workload_are_those_of_a_new_read() {
    let mut unready = 0;
    for seed in (0..SEEDS).step_by(control_plane::one_in(5)) {
        let Fleet { pools, given, .. } = cluster(seed).fleet(&Numbers::default(), &LifetimeOverrides::default(), now());
        let mut scenario = Scenario { pools, given, from: now(), until: now() + TimeDelta::hours(1), ..scenario() };
        // Karpenter replaces all nodes, and Pods fail on the first new ones.
        scenario.model.bad_image = Some(now()..now() + TimeDelta::minutes(5));
        let mut world = scenario.world(&scenario.rules(), false);
        let mut cache = FactCache::new(&world);
        for step in 0..180 {
            world.advance(now() + TimeDelta::seconds(step * 20));
            let (facts, mut read) = (cache.take(&mut world), Facts::default());
            facts.pods_of.keys().for_each(|workload| world.answer(&Need::PodsOf(workload.clone()), &mut read));
            assert_eq!(facts.pods_of, read.pods_of, "seed {seed}, step {step}");
            unready += read.pods_of.values().flat_map(|replicas| replicas.unready_since(now())).count();
            cache.keep(View { facts, ..View::default() }, &Decision::default());
        }
    }
    assert!(unready > 0, "no Pod has moved");
}
