//! The workloads of a cluster, and what earlier passes have stored about them and about its nodes.

use super::*;
use crate::api::scale::MinReady;

/// The stored cause of a rollout that failed on its new node.
pub const CRASHED: &str = "Deployment shop/a keeps its old Pod until the node's last attempt, because its new Pod a-7f-x was not Ready on Node \
    node-new: CrashLoopBackOff. If the AMI is bad, pin a good one";

impl Object {
    pub fn drifted(self) -> Self {
        self.condition("Drifted", "True")
    }

    pub fn drifted_since(self, since: TimeDelta) -> Self {
        let mut claim = self.drifted();
        claim.0["status"]["conditions"].as_array_mut().unwrap().last_mut().unwrap()["lastTransitionTime"] = json!(ago(since));
        claim
    }
}

impl Fleet {
    /// Adds a Ready Pod of the StatefulSet `db`.
    pub fn serving(self, node: &str) -> Self {
        let owner = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "db", "uid": "db", "controller": true});
        let name = format!("db-{}", self.objects.len());
        self.pod(&name, node, |pod| pod.label("app", "db")).patch(Kind::Pod, &name, json!({"metadata": {"ownerReferences": [owner]}}))
    }

    /// Adds a database of this name: a primary on the first node, alone under a strict PDB, and a replica on each other one.
    pub fn database(mut self, name: &str, nodes: &[&str]) -> Self {
        let status = json!({"currentHealthy": 1, "desiredHealthy": 1, "disruptionsAllowed": 0, "expectedPods": 1});
        let spec = json!({"selector": {"matchLabels": {"app": name, "role": "primary"}}});
        self.budgets.push(json!({"metadata": {"name": format!("{name}-primary"), "namespace": "shop"}, "spec": spec, "status": status}));
        let with_primary = self.running(name, nodes[0], |pod| pod.label("role", "primary"));
        nodes[1..].iter().fold(with_primary, |fleet, node| fleet.running(name, node, |pod| pod))
    }

    /// Binds a claim to a volume with this node affinity.
    pub fn with_volume(mut self, claim: &str, terms: &[Value]) -> Self {
        self.volumes
            .insert(("shop".into(), claim.into()), Volume::Bound { driver: None, name: "disk".into(), terms: typed(&json!(terms)) });
        self
    }

    /// Adds a young claim in another zone than `a`.
    pub fn in_zone(self, name: &str, zone: &str) -> Self {
        let labelled = |object: Object| object.label(keys::ZONE_LABEL, zone);
        self.host(name, labelled).change(Kind::Node, &format!("node-{name}"), labelled)
    }

    /// Adds the Pod `spread-NODE` of a StatefulSet with a hard spread by zone, and with a volume in the zone `a`.
    pub fn spread(self, node: &str) -> Self {
        let owner = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "spread", "uid": "spread", "controller": true});
        let own = json!({"matchLabels": {"app": "spread"}});
        let hard = json!({"maxSkew": 1, "topologyKey": keys::ZONE_LABEL, "whenUnsatisfiable": "DoNotSchedule", "labelSelector": own});
        let spec = json!({"topologySpreadConstraints": [hard], "volumes": [{"persistentVolumeClaim": {"claimName": "zonal"}}]});
        let name = format!("spread-{node}");
        let fleet = self.with_volume("zonal", &[term(keys::ZONE_LABEL, "In", &["a"])]).pod(&name, node, |pod| pod.label("app", "spread"));
        fleet.patch(Kind::Pod, &name, json!({"metadata": {"ownerReferences": [owner]}, "spec": spec}))
    }

    /// Adds a Pod of `db` that isn't Ready at this age.
    pub fn unready(self, node: &str, age: TimeDelta) -> Self {
        let name = format!("db-{}", self.objects.len());
        self.serving(node).change(Kind::Pod, &name, |pod| pod.age(age).condition("Ready", "False"))
    }

    /// The record of a pool with the drain of `old`, before which `db` had so many Ready Pods.
    pub fn drained(self, pool: &str, ready: usize, entry: Value) -> Self {
        let drained = json!({"since": ago(mins(30)), "workloads": [[["shop", "StatefulSet", "db", [1, ""]], ready]]});
        self.moved(pool, "drains", json!({"old": merged(drained, &entry)}))
    }

    /// Replaces one field in the record of moved workloads.
    pub fn moved(self, pool: &str, field: &str, value: Value) -> Self {
        let stored = self.get(Kind::NodePool, pool)["metadata"]["annotations"][keys::MOVED].clone();
        let mut record: Value = serde_json::from_str(stored.as_str().unwrap_or("{}")).unwrap();
        record[field] = value;
        self.change(Kind::NodePool, pool, |pool| pool.note(keys::MOVED, record.to_string()))
    }

    /// One of the two Pods of `db` is on `a`. The other has not come back from a drain in another pool.
    pub fn half_down(self) -> Self {
        self.other_pool("other", mins(20)).serving("node-a").unready("node-other", mins(20)).drained("other", 2, overdue())
    }

    /// Adds three Pods of it on a node that stays, so that one drain or two leave more than half.
    pub fn mostly_elsewhere(self) -> Self {
        self.serving("node-z").serving("node-z").serving("node-z")
    }

    /// The record of a pool in which `db` came back so long ago from a drain, before which it had two Pods.
    pub fn in_doubt(self, pool: &str, since: TimeDelta) -> Self {
        let earlier = json!({"workload": ["shop", "StatefulSet", "db", [1, ""]], "pods": 2, "at": ago(since), "inDoubt": true});
        self.moved(pool, "drains", json!({})).moved(pool, "earlier", json!([earlier]))
    }

    /// Adds the Pod of the DaemonSet `agent` on a node.
    pub fn agent(self, node: &str, ready: &str) -> Self {
        let (name, owner) =
            (format!("agent-{node}"), json!({"apiVersion": "apps/v1", "kind": "DaemonSet", "name": "agent", "uid": "agent"}));
        self.pod(&name, node, |pod| pod.condition("Ready", ready)).patch(
            Kind::Pod,
            &name,
            json!({"metadata": {"ownerReferences": [owner]}}),
        )
    }

    /// A budget over `db`.
    pub fn allowing(mut self, disruptions: u32) -> Self {
        let status = json!({"currentHealthy": 9, "desiredHealthy": 9 - disruptions, "disruptionsAllowed": disruptions, "expectedPods": 9});
        let spec = json!({"selector": {"matchLabels": {"app": "db"}}});
        self.budgets.push(json!({"metadata": {"name": "db", "namespace": "shop"}, "spec": spec, "status": status}));
        self
    }

    /// The record of a pool whose rotation began 15 minutes ago. The workload had so many Pods, and has had them again
    /// since then.
    pub fn watching(self, pool: &str, workload: &str, pods: usize, since: TimeDelta) -> Self {
        let workloads = json!([[["shop", "StatefulSet", workload, [1, ""]], pods]]);
        let watch = json!({"claim": "old", "since": ago(mins(15)), "workloads": workloads, "health": {"readyAt": ago(since)}});
        self.moved(pool, "watches", json!([watch]))
    }

    pub fn canary(self, canary: Value) -> Self {
        self.moved("web", "canary", canary)
    }

    /// Adds a Pod of a StatefulSet of this name.
    pub fn running(self, workload: &str, node: &str, change: impl FnOnce(Object) -> Object) -> Self {
        let owner = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": workload, "uid": workload, "controller": true});
        let name = format!("{workload}-{}", self.objects.len());
        let labelled = self.pod(&name, node, |pod| change(pod.label("app", workload)));
        labelled.patch(Kind::Pod, &name, json!({"metadata": {"ownerReferences": [owner]}}))
    }

    /// Adds a claim whose drain began that long ago, two minutes after its rotation, and has released its slot.
    pub fn with_slow_drain(self, name: &str, since: TimeDelta) -> Self {
        let pool = self.get(Kind::NodePool, "web");
        let stored = pool["metadata"]["annotations"][keys::MARKS].as_str().unwrap_or(r#"{"tainted": false}"#);
        let mut record: Value = serde_json::from_str(stored).unwrap();
        let (begun, deleted) = (ago(since + mins(2)), ago(since));
        record["claims"][name] =
            json!({"reason": "Placeholder", "uid": format!("uid-{name}"), "due": "age", "begun": begun, "deleted": deleted});
        self.claim(name, |claim| claim.state("draining").deleting(since)).note(keys::MARKS, record.to_string())
    }

    /// Adds a due claim whose first attempt failed that long ago, because of the rollout of its Deployment.
    pub fn failed_rollout(self, name: &str, since: TimeDelta, why: &str) -> Self {
        let cause = json!({"attempt": 1, "kind": "rollout", "why": why});
        let failed = |claim: Object| claim.failed(since).note(keys::ROLLOUTS_FAILED, format!("shop/{name}"));
        self.claim(name, |claim| failed(claim).note(keys::FAILED_ATTEMPT, cause.to_string())).opting_in_by_label(name)
    }

    /// This window's time to act is over.
    pub fn alerted_earlier(self) -> Self {
        self.note(keys::ALERTED_AT, ago(mins(50)))
    }

    /// The canary of this window has passed.
    pub fn with_passed_canary(self) -> Self {
        self.canary(passed("workloads")).note(keys::LAST_ROTATION_AT, ago(mins(20)))
    }

    pub fn limits(self, limits: Value, used: Value) -> Self {
        self.patch(Kind::NodePool, "web", json!({"spec": {"limits": limits}, "status": {"resources": used}}))
    }

    pub fn budget(self, nodes: &str) -> Self {
        self.patch(Kind::NodePool, "web", json!({"spec": {"disruption": {"budgets": [{"nodes": nodes}]}}}))
    }
}

pub fn overdue() -> Value {
    json!({"ended": ago(mins(15)), "overdue": {"at": ago(mins(5)), "moved": 3, "inARow": false}})
}

pub fn just_gone() -> Value {
    json!({"ended": ago(mins(1))})
}

pub fn passed(scope: &str) -> Value {
    let nodes = json!({"since": ago(mins(25)), "daemonSets": []});
    json!({"verdict": {"passed": {"at": ago(mins(20)), "scope": scope, "nodes": nodes}}})
}

pub fn run(claim: &str, scope: &str) -> Value {
    json!({"claim": claim, "scope": scope, "nodes": {"since": ago(mins(8)), "daemonSets": ["shop/agent"]}})
}

/// The entry of a drain that began that long ago, and moves the only Pod of this workload.
pub fn drain_of(workload: &str, since: TimeDelta) -> Value {
    json!({"since": ago(since), "workloads": [[["shop", "StatefulSet", workload, [1, ""]], 1]]})
}

/// Drains that began half an hour ago have each broken one of these workloads, a quarter of an hour ago.
pub fn losing(fleet: Fleet, workloads: &[&str]) -> Fleet {
    let broken = |name: &&str| merged(drain_of(name, mins(30)), &json!({"claim": name, "health": {"brokenAt": ago(mins(15))}}));
    let crash = |fleet: Fleet, name: &&str| fleet.running(name, "node-bad", |pod| pod.age(mins(29)).condition("Ready", "False"));
    workloads.iter().fold(fleet.moved("web", "watches", workloads.iter().map(broken).collect()), crash)
}

/// Two workloads have been broken for so long, on a node that is not retried, and have halted `web` then.
pub fn halted(fleet: Fleet, since: TimeDelta) -> Fleet {
    let broken = |name| merged(drain_of(name, since + mins(15)), &json!({"claim": name, "health": {"brokenAt": ago(since)}}));
    let crash = |fleet: Fleet, name| fleet.running(name, "node-bad", |pod| pod.age(since + mins(14)).condition("Ready", "False"));
    let halt = json!({"at": ago(since), "why": "two workloads are broken", "cause": "workloads"});
    let fleet = fleet.moved("web", "watches", json!(["one", "two"].map(broken))).canary(json!({"verdict": {"halted": halt}}));
    ["one", "two"].into_iter().fold(fleet, crash)
}

pub fn with_min_ready(fleet: Fleet) -> Fleet {
    Fleet { min_ready: MinReady([(("shop".into(), "StatefulSet".into(), "db".into()), 240)].into()), ..fleet }
}

/// One Pod of `db` is on `a`. The other has been Ready for so long, after a drain in this pool.
pub fn just_moved(fleet: Fleet, pool: &str, since: TimeDelta) -> Fleet {
    let ready = json!([{"type": "Ready", "status": "True", "lastTransitionTime": ago(since)}]);
    let pods = fleet.serving("node-a").running("db", "node-x", |pod| pod.status("conditions", ready));
    with_min_ready(pods.in_doubt(pool, since))
}

/// The last attempt of this NodeClaim found no capacity in zone `a`, that long ago.
pub fn starved(claim: Object, since: TimeDelta) -> Object {
    claim.failed(since).note(keys::SHORTAGE_OF, json!({"at": ago(since), "labels": {keys::ZONE_LABEL: ["a"]}}).to_string())
}

/// The list of the Pods of `db` ends at a limit.
pub fn over_limit(fleet: Fleet) -> Fleet {
    Fleet { is_over_limit: true, ..fleet }
}
