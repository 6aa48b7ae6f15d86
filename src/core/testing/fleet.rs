//! A small cluster as JSON objects, in the words of the field: `fleet().claim("a", |claim| claim.age(days(6)))`.

use std::collections::BTreeMap;

use chrono::TimeDelta;
pub use json_patch::merge;
use serde_json::{Value, json};

use crate::{
    api::{
        keys,
        quantity::{Quantity, Resources},
        query::QueryResult,
        time::{Time, later, parse_annotation, to_annotation},
    },
    effect::Kind,
    rotation::{
        context::{Config, LookAhead, PlaceholderSettings},
        surge::pod::{placeholder_name, surge_for_label},
    },
    view::{Answer, Need, PodEvent, Unreadable, Volume},
};

mod answers;
mod stored;
pub mod troubles;

pub use stored::*;

/// A Wednesday, an hour into the window.
pub fn now() -> Time {
    at("2026-12-02T03:00:00Z")
}

pub fn at(text: &str) -> Time {
    parse_annotation(text).unwrap()
}

pub fn days(count: i64) -> TimeDelta {
    TimeDelta::days(count)
}

pub fn hours(count: i64) -> TimeDelta {
    TimeDelta::hours(count)
}

pub fn mins(count: i64) -> TimeDelta {
    TimeDelta::minutes(count)
}

pub fn secs(count: i64) -> TimeDelta {
    TimeDelta::seconds(count)
}

/// A stamp that long before [`now`].
pub fn ago(span: TimeDelta) -> String {
    to_annotation(later(now(), -span))
}

pub fn config() -> Config {
    let placeholder = PlaceholderSettings {
        priority_class: "noderotation-surge".into(),
        namespace: "rotation".into(),
        image: "pause".into(),
        pull_secrets: Vec::new(),
    };
    Config {
        cadence: mins(1),
        placeholder,
        rehearse: false,
        max_in_flight: None,
        rollouts: false,
        drains: false,
        look_ahead: LookAhead::Nowhere,
        history: None,
    }
}

/// One object.
#[derive(Debug, Clone, PartialEq)]
pub struct Object(pub Value);

impl Object {
    pub fn note(mut self, key: &str, value: impl Into<String>) -> Self {
        self.0["metadata"]["annotations"][key] = json!(value.into());
        self
    }

    pub fn label(mut self, key: &str, value: &str) -> Self {
        self.0["metadata"]["labels"][key] = json!(value);
        self
    }

    pub fn unlabel(mut self, key: &str) -> Self {
        self.0["metadata"]["labels"].as_object_mut().unwrap().remove(key);
        self
    }

    pub fn unnote(mut self, key: &str) -> Self {
        self.0["metadata"]["annotations"].as_object_mut().unwrap().remove(key);
        self
    }

    /// The state of its rotation; empty for none.
    pub fn state(self, state: &str) -> Self {
        if state.is_empty() { self.unnote(keys::STATE) } else { self.note(keys::STATE, state) }
    }

    pub fn age(mut self, age: TimeDelta) -> Self {
        self.0["metadata"]["creationTimestamp"] = json!(ago(age));
        self
    }

    /// Its deletion was asked for that long ago.
    pub fn deleting(mut self, since: TimeDelta) -> Self {
        self.0["metadata"]["deletionTimestamp"] = json!(ago(since));
        self
    }

    /// Sets a field of the spec.
    pub fn spec(mut self, key: &str, value: Value) -> Self {
        self.0["spec"][key] = value;
        self
    }

    /// Sets a condition of the status.
    pub fn condition(mut self, kind: &str, status: &str) -> Self {
        let conditions = self.0["status"]["conditions"].as_array_mut().unwrap();
        conditions.retain(|condition| condition["type"] != kind);
        conditions.push(json!({"type": kind, "status": status}));
        self
    }

    pub fn status(mut self, key: &str, value: Value) -> Self {
        self.0["status"][key] = value;
        self
    }

    /// Gives a Pod one container.
    pub fn requesting(self, requests: Value) -> Self {
        self.spec("containers", json!([{"name": "app", "resources": {"requests": requests}}]))
    }

    /// Its first attempt failed that long ago.
    pub fn failed(self, since: TimeDelta) -> Self {
        self.state("failed").note(keys::FAILED_AT, ago(since)).note(keys::RETRY_COUNT, "1")
    }

    pub fn phase(self, phase: &str) -> Self {
        self.status("phase", json!(phase))
    }

    /// Binds a Pod.
    pub fn on(self, node: &str) -> Self {
        self.spec("nodeName", json!(node))
    }

    /// Frozen and cordoned by us for a rotation, as the effects leave it.
    pub fn held(self, claim: &str) -> Self {
        self.frozen(claim).note(keys::CORDONED, "true").spec("unschedulable", json!(true))
    }

    /// Frozen by us for a rotation.
    pub fn frozen(self, claim: &str) -> Self {
        self.label(keys::MARKED, "true")
            .note(keys::SURGE_FOR, claim)
            .note(keys::DO_NOT_DISRUPT, "true")
            .note(keys::DO_NOT_DISRUPT_OWNED, "true")
    }
}

/// The cluster.
#[derive(Debug, Clone, Default)]
pub struct Fleet {
    /// The time of the pass, from [`now`].
    pub delay: TimeDelta,
    pub policies: BTreeMap<String, Value>,
    pub objects: BTreeMap<(Kind, String), Object>,
    pub budgets: Vec<Value>,
    /// Whether passes have `--rollouts`.
    pub rollouts: bool,
    /// The namespaces with the label that opts in to rollouts.
    pub rollout_namespaces: Vec<String>,
    /// Whether they have `--drains`.
    pub drains: bool,
    pub scales: crate::api::scale::Scales,
    pub min_ready: crate::api::scale::MinReady,
    /// Behind every PersistentVolumeClaim.
    pub volume: Option<Volume>,
    /// The volumes of single claims. Only these are listed.
    pub volumes: BTreeMap<(String, String), Volume>,
    /// By Node; by default it has none.
    pub csi_drivers: BTreeMap<String, Option<Vec<String>>>,
    /// Events about every placeholder, by their reporter.
    pub said: BTreeMap<String, PodEvent>,
    /// The messages of Karpenter's Events about blocked NodeClaims, by UID.
    pub said_of_claims: BTreeMap<String, String>,
    pub unreadable: Vec<Unreadable>,
    /// The result of every query; by default it is empty.
    pub query: Option<QueryResult>,
    /// Whether the lists of the Pods of workloads end at a limit.
    pub is_over_limit: bool,
    pub failing: BTreeMap<Need, String>,
    /// Rehearsals with another answer than that the API server agrees, by kind of write and name.
    pub answers: BTreeMap<(&'static str, String), Answer>,
}

/// A pool `web` (Wednesday and Saturday 02:00 to 06:00, 14 days, a grace of an hour), and nothing in it.
pub fn fleet() -> Fleet {
    Fleet::default().policy("weekly", json!({"workload": "web"}), |_| ()).pool("web", |pool| pool)
}

/// The same with the claim `a`, which is due.
pub fn due() -> Fleet {
    fleet().claim("a", |claim| claim)
}

/// A rotation of `a` that began five minutes ago, with its placeholder.
pub fn placed(change: impl FnOnce(Object) -> Object) -> Fleet {
    fleet().awaiting(mins(5)).placeholder("a", change)
}

/// A rotation of `a` that began that long ago. Its placeholder runs on the new node of `b`.
pub fn surged(since: TimeDelta) -> Fleet {
    fleet().awaiting(since).placeholder("a", |pod| pod.on("node-b").phase("Running")).host("b", |claim| claim)
}

impl Fleet {
    /// The same cluster for a pass at another time.
    pub fn when(&self, time: Time) -> Self {
        Self { delay: time - now(), ..self.clone() }
    }

    pub fn get(&self, kind: Kind, name: &str) -> Value {
        self.objects[&(kind, name.into())].0.clone()
    }

    pub fn without(mut self, kind: Kind, name: &str) -> Self {
        self.objects.remove(&(kind, name.into()));
        self
    }

    /// Adds an Event about the placeholder.
    pub fn event(mut self, reporter: &str, reason: &str, message: &str) -> Self {
        self.said.insert(reporter.into(), PodEvent { reason: reason.into(), message: message.into() });
        self
    }

    /// Adds an object that can't be read.
    pub fn garbled(mut self, kind: &'static str, name: &str) -> Self {
        let pool = (kind == "NodeClaim").then(|| "web".into());
        self.unreadable.push(Unreadable { kind, name: name.into(), pool, why: "spec: a number".into() });
        self
    }

    /// Adds a budget that lets the Pod `app-a` never go.
    pub fn budgeted(mut self) -> Self {
        let status = json!({"currentHealthy": 1, "desiredHealthy": 1, "disruptionsAllowed": 0, "expectedPods": 1});
        let spec = json!({"selector": {"matchLabels": {"app": "a"}}});
        self.budgets.push(json!({"metadata": {"name": "app", "namespace": "shop"}, "spec": spec, "status": status}));
        self.change(Kind::Pod, "app-a", |pod| pod.label("app", "a"))
    }

    /// Sets a field in the spec of the policy `weekly`.
    pub fn setting(mut self, key: &str, value: Value) -> Self {
        self.policies.get_mut("weekly").unwrap()["spec"][key] = value;
        self
    }

    /// Patches the spec of the template of `web`.
    pub fn template(self, spec: Value) -> Self {
        self.patch(Kind::NodePool, "web", json!({"spec": {"template": {"spec": spec}}}))
    }

    /// Changes the claim `a`, which most tests rotate.
    pub fn old_claim(self, change: impl FnOnce(Object) -> Object) -> Self {
        self.change(Kind::NodeClaim, "a", change)
    }

    /// Adds a pool, and in it a claim of the same name.
    pub fn other_pool(self, name: &str, age: TimeDelta) -> Self {
        let of_pool = |object: Object| object.label(keys::NODEPOOL_LABEL, name);
        self.pool(name, |pool| pool).claim(name, |claim| of_pool(claim).age(age)).change(Kind::Node, &format!("node-{name}"), of_pool)
    }

    pub fn with_derived_age(self) -> Self {
        self.setting("ageThreshold", json!("auto"))
    }

    /// Adds a policy for the pools with these labels.
    pub fn policy(mut self, name: &str, labels: Value, change: impl FnOnce(&mut Value)) -> Self {
        let window = json!({"timezone": "UTC", "days": ["Wed", "Sat"], "start": "02:00", "end": "06:00"});
        let mut spec = json!({"nodePoolSelector": {"matchLabels": labels}, "maintenanceWindows": [window], "surge": {}});
        // A day before the derived one, so that a due node has this window and two more.
        spec["ageThreshold"] = json!("142h41m");
        change(&mut spec);
        let object =
            json!({"metadata": {"name": name, "uid": format!("uid-{name}"), "generation": 1, "resourceVersion": "1"}, "spec": spec});
        self.policies.insert(name.into(), object);
        self
    }

    /// Changes the surge settings of the policy `weekly`.
    pub fn surge(mut self, key: &str, value: Value) -> Self {
        self.policies.get_mut("weekly").unwrap()["spec"]["surge"][key] = value;
        self
    }

    pub fn ungoverned(mut self) -> Self {
        self.policies.clear();
        self
    }

    fn add(mut self, kind: Kind, name: &str, object: Value, change: impl FnOnce(Object) -> Object) -> Self {
        let metadata = json!({"name": name, "uid": format!("uid-{name}"), "resourceVersion": "1", "labels": {}, "annotations": {}});
        let object = Object(merged(json!({"metadata": metadata}), &object)).age(days(1));
        self.objects.insert((kind, name.into()), change(object));
        self
    }

    /// Adds a pool whose windows are settled.
    pub fn pool(self, name: &str, change: impl FnOnce(Object) -> Object) -> Self {
        let template = json!({"metadata": {}, "spec": {"expireAfter": "336h", "terminationGracePeriod": "1h"}});
        let object = json!({"metadata": {"labels": {"workload": "web"}}, "spec": {"template": template}, "status": {}});
        let settled = format!("{} uid-weekly/1", ago(mins(30)));
        self.add(Kind::NodePool, name, object, |pool| change(pool.note(keys::WINDOW_SETTLED_AT, settled)))
    }

    /// Annotates the pool `web`.
    pub fn note(self, key: &str, value: impl Into<String>) -> Self {
        self.change(Kind::NodePool, "web", |pool| pool.note(key, value))
    }

    pub fn anchored(self, claim: &str) -> Self {
        self.note(keys::ACTIVE_ROTATION, claim)
    }

    /// Its anchor has been in the state `draining` for that long.
    pub fn with_draining_anchor(self, claim: &str, since: TimeDelta) -> Self {
        self.anchored(claim).note(keys::ACTIVE_ROTATION_STATE, "draining").note(keys::DRAINING_AT, ago(since)).note(keys::SURGE_WAIT, "90s")
    }

    /// Changes an object.
    pub fn change(mut self, kind: Kind, name: &str, change: impl FnOnce(Object) -> Object) -> Self {
        let key = (kind, name.to_owned());
        let object = self.objects.remove(&key).unwrap();
        self.objects.insert(key, change(object));
        self
    }

    /// Applies a merge patch to an object.
    pub fn patch(self, kind: Kind, name: &str, patch: Value) -> Self {
        self.change(kind, name, |object| Object(merged(object.0, &patch)))
    }

    /// Adds a claim of `web`, six days old and so due, Ready, with its Node `node-<name>` and a Pod of 1 cpu on it.
    pub fn claim(self, name: &str, change: impl FnOnce(Object) -> Object) -> Self {
        self.host(name, |claim| change(claim.age(days(6))))
            .pod(&format!("app-{name}"), &format!("node-{name}"), |pod| pod.requesting(json!({"cpu": "1"})))
    }

    /// Adds a claim of `web`, a minute old, with an empty Node.
    pub fn host(self, name: &str, change: impl FnOnce(Object) -> Object) -> Self {
        let node = format!("node-{name}");
        let conditions: Vec<Value> =
            ["Launched", "Registered", "Initialized", "Ready"].map(|kind| json!({"type": kind, "status": "True"})).into();
        let mut labels = json!({
            keys::NODEPOOL_LABEL: "web", keys::ZONE_LABEL: "a", "kubernetes.io/arch": "arm64", keys::CAPACITY_TYPE_LABEL: "spot",
        });
        let object = json!({
            "metadata": {"labels": labels.clone()},
            "spec": {"expireAfter": "336h", "terminationGracePeriod": "1h"},
            "status": {"nodeName": node, "conditions": conditions, "allocatable": {"cpu": "4"}},
        });
        labels[keys::HOSTNAME_LABEL] = json!(node);
        let node_object = json!({
            "metadata": {"labels": labels}, "spec": {},
            "status": {"allocatable": {"cpu": "4"}, "conditions": [{"type": "Ready", "status": "True"}]},
        });
        self.add(Kind::NodeClaim, name, object, |claim| change(claim.age(mins(1)))).add(Kind::Node, &node, node_object, |node| node)
    }

    /// Adds two young, empty nodes that count toward no limit, so that no due node is spared the taint.
    pub fn with_free_nodes(self) -> Self {
        let young = |claim: Object| claim.age(hours(1)).status("capacity", json!({"cpu": "0"}));
        self.host("free", young).host("vacant", young)
    }

    /// Adds a running Pod.
    pub fn pod(self, name: &str, node: &str, change: impl FnOnce(Object) -> Object) -> Self {
        let object = json!({"metadata": {"namespace": "shop"}, "spec": {"nodeName": node, "containers": []},
            "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}});
        self.add(Kind::Pod, name, merged(object, &owned("apps/v1", "ReplicaSet")), change)
    }

    /// Adds a protected Job Pod of this age to the node of a claim.
    pub fn with_job(self, claim: &str, age: TimeDelta) -> Self {
        let name = format!("job-{}", self.objects.len());
        let fleet = self.pod(&name, &format!("node-{claim}"), |pod| pod.age(age).note(keys::DO_NOT_DISRUPT, "true"));
        fleet.patch(Kind::Pod, &name, owned("batch/v1", "Job"))
    }

    /// Makes the Pod of this claim the only one of a Deployment of the same name, which has opted in.
    pub fn opting_in(mut self, name: &str) -> Self {
        let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": format!("{name}-5d"), "uid": "u", "controller": true});
        let annotations = json!({keys::MOVE: keys::BY_ROLLOUT});
        let labels = json!({"app": name, "pod-template-hash": "5d"});
        let deployment = json!({
            "metadata": {"name": name, "namespace": "shop", "uid": "uid-app", "resourceVersion": "1", "generation": 2},
            "spec": {"replicas": 1, "selector": {"matchLabels": {"app": name}}, "template": {"metadata": {"annotations": annotations}, "spec": {}}},
            "status": {"observedGeneration": 2, "replicas": 1, "updatedReplicas": 1, "availableReplicas": 1},
        });
        self.objects.insert((Kind::Deployment, name.into()), Object(deployment));
        self.rollouts = true;
        let of_pod = json!({"metadata": {"annotations": annotations, "labels": labels, "ownerReferences": [owner]}});
        self.patch(Kind::Pod, &format!("app-{name}"), of_pod)
    }

    /// The same by the label of its namespace.
    pub fn opting_in_by_label(self, name: &str) -> Self {
        let fleet = Self { rollout_namespaces: vec!["shop".into()], ..self.opting_in(name) };
        let template = json!({"spec": {"template": {"metadata": {"annotations": null}}}});
        fleet.change(Kind::Pod, &format!("app-{name}"), |pod| pod.unnote(keys::MOVE)).patch(Kind::Deployment, name, template)
    }

    /// Gives the Deployment of this claim more replicas, all on its node.
    pub fn replicated(mut self, name: &str, replicas: u32) -> Self {
        for index in 1..replicas {
            let twin = format!("app-{name}-{index}");
            let pod =
                merged(self.objects[&(Kind::Pod, format!("app-{name}"))].0.clone(), &json!({"metadata": {"name": twin, "uid": twin}}));
            self.objects.insert((Kind::Pod, twin), Object(pod).requesting(json!({"cpu": "100m"})));
        }
        let status = json!({"replicas": replicas, "updatedReplicas": replicas, "availableReplicas": replicas});
        self.patch(Kind::Deployment, name, json!({"spec": {"replicas": replicas}, "status": status}))
    }

    /// Protects the Pod of this claim. Its owner lets a rotation evict it all the same.
    pub fn opting_in_to_drains(mut self, name: &str) -> Self {
        self.drains = true;
        self.change(Kind::Pod, &format!("app-{name}"), |pod| pod.note(keys::DO_NOT_DISRUPT, "true").note(keys::MOVE, keys::BY_DRAIN))
    }

    /// Adds the placeholder of a rotation of `web`, not bound yet.
    pub fn placeholder(self, claim: &str, change: impl FnOnce(Object) -> Object) -> Self {
        let labels = json!({keys::SURGE_FOR: surge_for_label(claim), keys::NODEPOOL_LABEL: "web"});
        let metadata = json!({"namespace": "rotation", "labels": labels, "annotations": {keys::SURGE_FOR: claim}});
        let object = json!({"metadata": metadata, "spec": {"containers": []}, "status": {"phase": "Pending"}});
        self.add(Kind::Pod, &placeholder_name(claim), object, |pod| change(pod.age(mins(1))))
    }

    /// A rotation of `a` that began that long ago and waits for its placeholder.
    pub fn awaiting(self, since: TimeDelta) -> Self {
        self.anchored("a").claim("a", |claim| claim.state("pending").note(keys::STARTED_AT, ago(since))).change(
            Kind::Node,
            "node-a",
            |node| node.held("a"),
        )
    }
}

pub fn merged(mut object: Value, patch: &Value) -> Value {
    merge(&mut object, patch);
    object
}

/// A term of a selector, with one expression.
pub fn term(key: &str, operator: &str, values: &[&str]) -> Value {
    json!({"matchExpressions": [{"key": key, "operator": operator, "values": values}]})
}

/// The affinity of a Pod whose node must fit one of these terms.
pub fn requiring(terms: &[Value]) -> Value {
    json!({"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}}})
}

/// A patch that gives a Pod its owner.
pub fn owned(api_version: &str, kind: &str) -> Value {
    json!({"metadata": {"ownerReferences": [{"apiVersion": api_version, "kind": kind, "name": "app", "uid": "app"}]}})
}

pub fn resources(list: &[(&str, &str)]) -> Resources {
    Resources(list.iter().map(|(resource, text)| ((*resource).into(), Quantity::parse(text).unwrap())).collect())
}

pub fn typed<T: serde::de::DeserializeOwned>(object: &Value) -> T {
    serde_json::from_value(object.clone()).unwrap()
}
