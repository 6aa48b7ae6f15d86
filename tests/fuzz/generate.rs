//! Generates clusters in any state of a rotation, and then breaks them.

use chrono::TimeDelta;
use noderotation_core::{
    api::{karpenter::DRIFTED, keys},
    effect::{Kind, Target},
    testing::fleet::{Fleet, Object, ago, days, due, fleet, hours, merged, mins, surged},
};
use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};
use serde_json::{Value, json};

use super::broken;
use crate::kube::{resource, resource::POLICIES};

const HASH: &str = "1234567890";
/// The hash with which earlier versions made a NodeClaim drift.
pub const MARK: &str = "noderotation";

pub struct Cluster {
    /// By their paths.
    pub objects: Vec<(String, Value)>,
    pub is_broken: bool,
}

pub fn cluster(random: &mut StdRng) -> Cluster {
    let is_upgraded = random.random_bool(0.25);
    let fleet = if is_upgraded && random.random_bool(0.7) { left_by_earlier_version(random) } else { begin(random) };
    let mut fleet = richer(random, fleet);
    if is_upgraded || random.random_bool(0.2) {
        fleet = with_drift(random, fleet);
    }
    if is_upgraded {
        fleet = with_deprecated_fields(random, fleet);
    } else if random.random_bool(0.4) {
        fleet = with_slots(random, fleet);
    }
    if !is_upgraded && random.random_bool(0.15) {
        fleet = with_slow_drain(random, fleet);
    }
    pods(random, &mut fleet);
    if random.random_bool(0.3) {
        fleet = with_moved_pods(random, fleet);
    }
    if fleet.objects.contains_key(&(Kind::Pod, "app-a".into())) && random.random_bool(0.3) {
        fleet = if random.random_bool(0.7) { with_deployment(random, fleet) } else { fleet.opting_in_to_drains("a") };
    }
    if random.random_bool(0.1) {
        fleet = fleet.note(keys::OPEN, format!("{}/{}", ago(hours(2)), ago(hours(random.random_range(-2..2)))));
    }
    if random.random_bool(0.15) {
        fleet = with_successor(random, fleet);
    }
    if random.random_bool(0.3) {
        fleet = with_weights(random, fleet);
    }
    let mut objects = paths(&fleet);
    objects.extend(budgets(random));
    let breaks = [0, 0, 1, 1, 2, 3, 5, 8, 13].choose(random).copied().unwrap_or(1);
    for _ in 0..breaks {
        let index = random.random_range(0..objects.len());
        broken::break_somewhere(random, &mut objects[index].1);
    }
    Cluster { objects, is_broken: breaks > 0 }
}

/// Names a successor, which may be unusable.
fn with_successor(random: &mut StdRng, fleet: Fleet) -> Fleet {
    let name = ["next", "next", "next", "web", "missing"].choose(random).copied().unwrap_or_default();
    maybe_launched_in(random, fleet.pool("next", |pool| pool).note(keys::SUCCESSOR, name), "next")
}

/// Adds a NodePool with a higher or a lower weight, and with the same NodeClass or another. `web` may be full.
fn with_weights(random: &mut StdRng, fleet: Fleet) -> Fleet {
    let weighted = |weight: u32, class: &str| {
        let class = json!({"group": "karpenter.k8s.aws", "kind": "EC2NodeClass", "name": class});
        json!({"spec": {"weight": weight, "template": {"spec": {"nodeClassRef": class}}}})
    };
    let of_sibling = weighted([1, 50][random.random_range(0..2)], if random.random_bool(0.7) { "default" } else { "other" });
    let mut fleet = fleet.patch(Kind::NodePool, "web", weighted(10, "default"));
    fleet = fleet.pool("sibling", |pool| Object(merged(pool.0, &of_sibling)));
    if random.random_bool(0.4) {
        fleet = fleet.limits(json!({"cpu": "8"}), json!({"cpu": "8"}));
    }
    maybe_launched_in(random, fleet, "sibling")
}

/// Mostly moves the new node of a rotation to this NodePool.
fn maybe_launched_in(random: &mut StdRng, mut fleet: Fleet, pool: &str) -> Fleet {
    if random.random_bool(0.7) {
        for key in [(Kind::NodeClaim, "b".to_owned()), (Kind::Node, "node-b".to_owned())] {
            fleet.objects.entry(key).and_modify(|object| object.0["metadata"]["labels"][keys::NODEPOOL_LABEL] = json!(pool));
        }
    }
    fleet
}

/// Adds a drain that has released its slot, and may have finished.
fn with_slow_drain(random: &mut StdRng, fleet: Fleet) -> Fleet {
    let fleet = fleet.with_slow_drain("slow", mins(random.random_range(25..300)));
    if random.random_bool(0.3) { fleet.without(Kind::NodeClaim, "slow") } else { fleet }
}

/// The objects of a fleet, by their paths.
pub fn paths(fleet: &Fleet) -> Vec<(String, Value)> {
    let objects = fleet.objects.iter().map(|((kind, name), Object(object))| {
        let target =
            Target { kind: *kind, namespace: object["metadata"]["namespace"].as_str().unwrap_or_default().into(), name: name.clone() };
        (format!("{}/{name}", resource::collection(&target)), object.clone())
    });
    let namespace = |name: &String| json!({"metadata": {"name": name, "labels": {keys::MOVE: keys::BY_ROLLOUT}}});
    let namespaces = fleet.rollout_namespaces.iter().map(|name| (format!("/api/v1/namespaces/{name}"), namespace(name)));
    let policies = fleet.policies.iter().map(|(name, policy)| (format!("{POLICIES}/{name}"), policy.clone()));
    objects.chain(namespaces).chain(policies).collect()
}

/// The Pods on `a` belong to a Deployment. It has opted in by either way, has opted out, or has said nothing.
fn with_deployment(random: &mut StdRng, fleet: Fleet) -> Fleet {
    let opting_out = json!({"metadata": {"annotations": {keys::MOVE: keys::BY_EVICTION}}});
    let fleet = match random.random_range(0..6) {
        0 | 1 => fleet.opting_in("a"),
        2 => fleet.opting_in_by_label("a").patch(Kind::Deployment, "a", json!({"spec": {"template": opting_out}})),
        3 => Fleet { rollout_namespaces: vec!["other".into()], ..fleet.opting_in_by_label("a") },
        _ => fleet.opting_in_by_label("a"),
    };
    fleet.replicated("a", [1, 1, 2, 4].choose(random).copied().unwrap_or(1))
}

/// A rotation of `a` in any state. Most are beside `c`, which the operator wants rotated half an hour from now.
fn begin(random: &mut StdRng) -> Fleet {
    let noted = |object: Object| object.note("example.com/note", "mine");
    let draining = || {
        due().with_draining_anchor("a", mins(1)).old_claim(|claim| claim.state("draining")).host("b", |claim| claim).change(
            Kind::Node,
            "node-b",
            |node| noted(node.frozen("a")),
        )
    };
    let fleet = match random.random_range(0..12) {
        0 => return fleet().awaiting(mins(3)).ungoverned(),
        1 => return surged(mins(20)),
        2 => return surged(mins(3)),
        3 => return surged(mins(3)).placeholder("a", |pod| pod.phase("Failed").on("node-b")),
        4 => due(),
        5 => fleet().awaiting(mins(3)),
        6 => draining().change(Kind::Node, "node-a", |node| node.held("a")),
        7 => draining().old_claim(|claim| claim.deleting(mins(1))),
        8 => draining().note(keys::ROTATION_MODE, keys::MODE_FORCEFUL_FALLBACK),
        9 => due().old_claim(|claim| claim.failed(mins(5))),
        10 => due().anchored("a").old_claim(|claim| claim.failed(mins(5))),
        _ => due().anchored("a").old_claim(|claim| claim.state("expired").deleting(mins(1))),
    };
    fleet.claim("c", |claim| claim.age(days(1)).note(keys::ROTATE_REQUESTED, ago(mins(-30)))).change(Kind::Node, "node-a", noted).change(
        Kind::Node,
        "node-c",
        noted,
    )
}

/// Sets `maxSurge`, or has lowered it. Beside a rotation of `a`, those of `h` and `i` are in any state.
fn with_slots(random: &mut StdRng, mut fleet: Fleet) -> Fleet {
    if let Some(policy) = fleet.policies.get_mut("weekly") {
        policy["spec"]["surge"]["maxSurge"] = json!([json!(1), json!(4), json!(4), json!("100%")].choose(random));
    }
    fleet = fleet.note(keys::LAST_ROTATION_AT, ago(mins(random.random_range(0..40))));
    fleet = fleet.note(keys::MOVED, json!({"canary": canary(random)}).to_string());
    if random.random_bool(0.2) {
        let since = mins(random.random_range(0..60));
        let shortage = json!({"at": ago(since), "labels": {keys::ZONE_LABEL: [(["a", "b"].choose(random))]}}).to_string();
        fleet =
            fleet.claim("short", |claim| claim.failed(since).note(keys::SHORTAGE_OF, shortage)).note(keys::LAST_SHORTAGE_AT, ago(since));
    }
    if fleet.get(Kind::NodePool, "web")["metadata"]["annotations"][keys::ACTIVE_ROTATION].is_null() {
        return fleet;
    }
    let mut further = Vec::new();
    for name in ["h", "i"] {
        let since = mins(random.random_range(0..25));
        let (state, mirror) = [("", None), ("pending", None), ("failed", None), ("draining", Some("draining"))][random.random_range(0..4)];
        fleet = fleet.claim(name, |claim| claim.state(state).note(keys::STARTED_AT, ago(since)));
        if mirror.is_some() {
            fleet = fleet.change(Kind::NodeClaim, name, |claim| claim.deleting(mins(1)));
        }
        further.push(json!({"claim": name, "state": mirror}));
    }
    fleet.note(keys::FURTHER_ROTATIONS, json!(further).to_string())
}

/// An earlier version has marked `a`, and may have launched and protected a node for it. The NodePool may have lost its records.
fn left_by_earlier_version(random: &mut StdRng) -> Fleet {
    let since = mins(random.random_range(1..25));
    let mark = |claim: Object| claim.note(keys::HASH, MARK).note("noderotation.io/hash-was", format!("v3/{HASH}"));
    let taint = json!({"spec": {"taints": [{"key": keys::DUE, "value": "true", "effect": "PreferNoSchedule"}]}});
    let mut fleet = due()
        .old_claim(|claim| replaced_in_part(random, mark(claim), mins(1)))
        .change(Kind::Node, "node-a", |node| node.label(keys::DUE, "true").label(keys::MARKED, "due"))
        .patch(Kind::Node, "node-a", taint);
    let is_prelaunched = random.random_bool(0.4);
    if is_prelaunched {
        fleet = fleet.placeholder("a", |pod| pod.on("node-b").phase("Running")).host("b", |claim| claim);
        fleet = fleet.change(Kind::Node, "node-b", |node| node.frozen("a"));
    }
    if random.random_bool(0.2) {
        return fleet;
    }
    let mark = json!({"uid": "uid-a", "due": "age", "at": ago(since), "deadline": ago(days(-8)), "ordered": is_prelaunched});
    fleet.note(keys::MARKS, json!({"claims": {"a": mark}, "tainted": true}).to_string()).moved("web", "protected", json!(["a"]))
}

/// Sets the deprecated fields of the policy, and may add the disruption budget that an earlier version wrote for them.
fn with_deprecated_fields(random: &mut StdRng, mut fleet: Fleet) -> Fleet {
    if let Some(policy) = fleet.policies.get_mut("weekly") {
        policy["spec"]["surge"]["by"] = json!(["Placeholder", "Karpenter", "Karpenter"].choose(random));
        policy["spec"]["surge"]["atOnce"] = json!([json!(1), json!(3), json!("50%")].choose(random));
        policy["spec"]["driftInWindows"] = json!(random.random_bool(0.5));
    }
    let ours = json!({"nodes": (["0", "3"].choose(random)), "reasons": [DRIFTED], "schedule": "* * * * *", "duration": "7997h37m0s"});
    if random.random_bool(0.5) {
        fleet = fleet.patch(Kind::NodePool, "web", json!({"spec": {"disruption": {"budgets": [{"nodes": "10%"}, ours]}}}));
    }
    if random.random_bool(0.3) { fleet.note(keys::DRIFT_BUDGETS, json!([ours]).to_string()) } else { fleet }
}

/// A marked NodeClaim that Karpenter has ignored, found drifted, begun to replace, or deleted so long ago.
pub fn replaced_in_part(random: &mut StdRng, mut claim: Object, since: TimeDelta) -> Object {
    let steps = random.random_range(0..4);
    let Some(conditions) = claim.0.pointer_mut("/status/conditions").and_then(Value::as_array_mut) else { return claim };
    for kind in [DRIFTED, "DisruptionReason"].into_iter().take(steps) {
        if conditions.iter().all(|condition| condition["type"] != kind) {
            conditions.push(json!({"type": kind, "status": "True", "reason": DRIFTED, "lastTransitionTime": ago(since)}));
        }
    }
    if steps == 3 && claim.0["metadata"]["deletionTimestamp"].is_null() { claim.deleting(since) } else { claim }
}

/// Lets nodes drift, mostly with `replaceDrifted`, and adds the things that hinder their replacement.
fn with_drift(random: &mut StdRng, mut fleet: Fleet) -> Fleet {
    if let Some(policy) = fleet.policies.get_mut("weekly") {
        policy["spec"]["replaceDrifted"] = json!(random.random_bool(0.7));
    }
    for ((kind, _), object) in &mut fleet.objects {
        let taken = Object(object.0.take());
        *object = match kind {
            Kind::NodePool => bounded(random, hashed(taken)),
            Kind::NodeClaim if random.random_bool(0.2) => hashed(taken).spec("terminationGracePeriod", Value::Null),
            Kind::NodeClaim if random.random_bool(0.3) => hashed(taken).drifted_since(hours(1)),
            Kind::NodeClaim => hashed(taken),
            Kind::Node if random.random_bool(0.1) => taken.condition("Ready", "Unknown"),
            Kind::Node | Kind::Pod | Kind::Deployment => taken,
        };
    }
    if random.random_bool(0.3) { fleet.note(keys::RESTART_REQUESTED, ago(mins(10))) } else { fleet }
}

fn hashed(object: Object) -> Object {
    let is_marked = object.0["metadata"]["annotations"][keys::HASH].is_string();
    let object = object.note(keys::HASH_VERSION, "v3");
    if is_marked { object } else { object.note(keys::HASH, HASH) }
}

fn bounded(random: &mut StdRng, mut pool: Object) -> Object {
    let nodes = ["0", "10%", "100%", "100%"].choose(random);
    pool.0["spec"]["disruption"] = json!({"budgets": [{"nodes": nodes}]});
    if pool.0["spec"]["limits"].is_null() && random.random_bool(0.4) {
        pool.0["spec"]["limits"] = json!({"nodes": random.random_range(1..7)});
    }
    pool
}

/// Adds pools, NodeClaims, policies, and the annotations of operators.
fn richer(random: &mut StdRng, mut fleet: Fleet) -> Fleet {
    for name in ["d", "e", "f"] {
        if random.random_bool(0.5) {
            let (age, state) = (random.random_range(0..500), *["", "", "failed", "pending", "expired"].choose(random).unwrap_or(&""));
            fleet = fleet.claim(name, |claim| claim.age(hours(age)).state(state));
        }
    }
    if random.random_bool(0.3) {
        fleet = fleet.pool("api", |pool| pool.label("tier", "api")).claim("g", |claim| claim.label(keys::NODEPOOL_LABEL, "api"));
    }
    if random.random_bool(0.2) {
        fleet = fleet.policy("second", json!({"tier": "api"}), |_| ());
    }
    if let Some(policy) = fleet.policies.get_mut("weekly") {
        wishes(random, &mut policy["spec"]);
    }
    if random.random_bool(0.4) {
        fleet = fleet.change(Kind::NodePool, "web", |pool| limits(random, pool));
    }
    if random.random_bool(0.3) {
        fleet = fleet.note(keys::LAST_ROTATION_AT, ago(mins(random.random_range(0..40))));
    }
    if random.random_bool(0.1) {
        fleet = fleet.note(keys::FREEZE, ago(mins(random.random_range(-60..60))));
    }
    fleet
}

fn wishes(random: &mut StdRng, spec: &mut Value) {
    let wishes = [
        ("ageThreshold", json!("100h")),
        ("maxAge", json!("10d")),
        ("suspend", json!(true)),
        ("pauseWhile", json!("ALERTS")),
        ("minRotationChances", json!(3)),
        ("blackouts", json!([{"timezone": "Asia/Tokyo", "from": "2026-12-03", "to": "2026-12-20", "reason": "year's end"}])),
        (
            "surge",
            json!({"readyTimeout": "20m", "cooldownAfter": "0s", "failurePause": "0s", "wholeNodeReservation": true,
                "forcefulFallback": {"enabled": true}, "drainEstimate": "5m", "drainTimeout": "30m"}),
        ),
        (
            "surge",
            json!({"forcefulFallback": {"enabled": true}, "matchNodeRequirements": {"required": [], "preferred": [keys::ZONE_LABEL]}}),
        ),
        ("surge", json!({"settleTimeout": "0s"})),
        ("surge", json!({"matchNodeRequirements": {"required": ["kubernetes.io/arch", "example.com/rack"]}})),
    ];
    for (key, value) in wishes {
        if random.random_bool(0.1) {
            spec[key] = value;
        }
    }
}

fn limits(random: &mut StdRng, mut pool: Object) -> Object {
    let cpu = [json!("1000"), json!(1000), json!("12"), json!("1e3"), json!("100500m")].choose(random).cloned().unwrap_or_default();
    pool.0["spec"]["limits"] = json!({"cpu": cpu, "memory": "4Ti", "nodes": 20});
    pool.0["status"]["resources"] = json!({"cpu": "8", "memory": "64Gi", "nodes": "3", "pods": "300"});
    let template = &mut pool.0["spec"]["template"]["spec"];
    template["requirements"] = json!([
        {"key": "topology.kubernetes.io/zone", "operator": "In", "values": ["a", "b"]},
        {"key": "kubernetes.io/arch", "operator": "Exists"},
        {"key": "karpenter.k8s.aws/instance-generation", "operator": "Gt", "values": ["4"]},
    ]);
    template["taints"] = json!([{"key": "example.com/dedicated", "value": "web", "effect": "NoSchedule"}]);
    pool
}

/// Adds Pods of all kinds to the Nodes.
fn pods(random: &mut StdRng, fleet: &mut Fleet) {
    let shapes = [
        json!({"spec": {"containers": [{"name": "app", "resources": {"requests": {"cpu": "250m", "memory": "1.5Gi"}}}],
            "initContainers": [{"name": "proxy", "restartPolicy": "Always", "resources": {"requests": {"cpu": "100m"}}},
                {"name": "migrate", "resources": {"requests": {"cpu": "2", "memory": "129e6"}}}],
            "overhead": {"cpu": "10m"}, "nodeSelector": {"kubernetes.io/hostname": "node-a"}}}),
        json!({"metadata": {"ownerReferences": [{"kind": "DaemonSet", "name": "agent", "apiVersion": "apps/v1", "uid": "u", "controller": true}]},
            "spec": {"containers": [{"name": "agent", "resources": {"requests": {"cpu": "100m", "memory": "100Mi"}}}]}}),
        json!({"metadata": {"annotations": {"kubernetes.io/config.mirror": "x"}}, "spec": {"containers": [{"name": "static"}]}}),
        json!({"metadata": {"annotations": {"karpenter.sh/do-not-disrupt": "30m"}, "labels": {"app": "db"}},
            "spec": {"containers": [{"name": "gpu", "resources": {"requests": {"example.com/gpu": "2", "hugepages-2Mi": "64Mi"},
                "limits": {"example.com/gpu": "2", "hugepages-2Mi": "64Mi"}}}], "resources": {"requests": {"cpu": "3"}},
                "tolerations": [{"operator": "Exists"}]}, "status": {"phase": "Running", "startTime": ago(mins(10)),
                "conditions": [{"type": "Ready", "status": "False"}]}}),
        json!({"metadata": {"deletionTimestamp": ago(hours(3)), "finalizers": ["example.com/keep"], "labels": {"app": "db"}},
            "spec": {"containers": [{"name": "slow"}], "priorityClassName": "system-node-critical", "terminationGracePeriodSeconds": 30},
            "status": {"phase": "Succeeded"}}),
    ];
    let nodes: Vec<String> = fleet.objects.keys().filter(|(kind, _)| *kind == Kind::Node).map(|(_, name)| name.clone()).collect();
    for number in 0..random.random_range(0..6) {
        let (Some(shape), Some(node)) = (shapes.choose(random), nodes.choose(random)) else { continue };
        *fleet = std::mem::take(fleet).pod(&format!("pod-{number}"), node, |pod| Object(merged(pod.0, shape)));
    }
}

/// A workload on `a`, with another Pod that isn't Ready, and mostly with the record of a drain that moved it.
fn with_moved_pods(random: &mut StdRng, fleet: Fleet) -> Fleet {
    let owner = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "db", "uid": "db", "controller": true});
    let of_db = |pod: Object| Object(merged(pod.0, &json!({"metadata": {"labels": {"app": "db"}, "ownerReferences": [owner]}})));
    let since = mins(random.random_range(0..30));
    let mut fleet = fleet.pod("db-0", "node-a", of_db).pod("db-1", "node-b", |pod| of_db(pod).age(since).condition("Ready", "False"));
    let drained = json!({"since": ago(since), "ended": ago(since), "workloads": [[["shop", "StatefulSet", "db", [1, ""]], 2]]});
    let seconds = [0, 0, 240, u32::MAX][random.random_range(0..4)];
    fleet.min_ready.0.insert(("shop".into(), "StatefulSet".into(), "db".into()), seconds);
    let record = json!({"drains": {"x": drained, "y": drained}, "canary": canary(random)});
    if random.random_bool(0.8) { fleet.note(keys::MOVED, record.to_string()) } else { fleet }
}

/// A canary in any state.
fn canary(random: &mut StdRng) -> Value {
    let at = ago(mins(random.random_range(-10..90)));
    let nodes = json!({"since": at, "daemonSets": ["shop/agent"]});
    let scope = ["daemonSets", "workloads"].choose(random);
    let halt = json!({"at": at, "why": "it fails", "cause": ([json!("workloads"), json!({"daemonSet": nodes})].choose(random))});
    let passed = json!({"passed": {"at": at, "scope": scope, "nodes": nodes}});
    let verdicts = [json!("untested"), passed.clone(), passed, json!({"halted": halt}), json!({"retrying": halt})];
    let run = json!({"claim": (["a", "x"].choose(random)), "scope": scope, "nodes": nodes});
    json!({"verdict": verdicts.choose(random), "run": random.random_bool(0.3).then_some(run)})
}

fn budgets(random: &mut StdRng) -> Vec<(String, Value)> {
    let budgets = [
        json!({"metadata": {"name": "none", "namespace": "shop"}, "spec": {"selector": {"matchLabels": {"app": "db"}}, "maxUnavailable": 0},
            "status": {"disruptionsAllowed": 0, "currentHealthy": 1, "desiredHealthy": 1, "expectedPods": 1}}),
        json!({"metadata": {"name": "all", "namespace": "shop"}, "spec": {"selector": {}, "maxUnavailable": "100%"}}),
        json!({"metadata": {"name": "odd", "namespace": "shop"}, "spec": {"minAvailable": "50%", "unhealthyPodEvictionPolicy": "AlwaysAllow",
            "selector": {"matchExpressions": [{"key": "app", "operator": "NotIn", "values": []}]}}}),
    ];
    let chosen = budgets.into_iter().filter(|_| random.random_bool(0.3));
    let path =
        |budget: &Value| format!("{}/{}", resource::pod_disruption_budgets("shop"), budget["metadata"]["name"].as_str().unwrap_or("x"));
    chosen.map(|budget| (path(&budget), budget)).collect()
}
