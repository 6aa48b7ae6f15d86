//! NodePools with Nodes of 8 cpus, and Deployments that fill them.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

/// The only instance type of these pools: 8 cpus and 16 GiB. Pods can use 7.9 cpus.
pub const INSTANCE_TYPE: &str = "c-8x-amd64-linux";

/// The number of Pods with 1 cpu that fit on a Node of [`INSTANCE_TYPE`].
pub const PODS_PER_FULL_NODE: u32 = 7;

/// The number of Pods with 1 cpu that [`crate::ControlPlane::part_filled_fleet`] leaves on each Node.
pub const PODS_PER_PART_FILLED_NODE: u32 = 5;

/// A NodePool, with a KWOKNodeClass of the same name. Consolidation is off, so a Node only ends by expiration or
/// deletion.
#[derive(Clone, Debug)]
pub struct Pool {
    name: String,
    labels: BTreeMap<String, String>,
    template: Value,
    spec: Map<String, Value>,
    registration_delay: Option<String>,
}

impl Pool {
    /// A pool with Nodes of 8 cpus that never expire.
    pub fn new(name: &str) -> Pool {
        let requirements = json!([
            {"key": "node.kubernetes.io/instance-type", "operator": "In", "values": [INSTANCE_TYPE]},
            {"key": "karpenter.sh/capacity-type", "operator": "In", "values": ["on-demand"]},
        ]);
        let template = json!({"metadata": {"labels": {}}, "spec": {
            "nodeClassRef": {"group": "karpenter.kwok.sh", "kind": "KWOKNodeClass", "name": name},
            "requirements": requirements,
            "expireAfter": "Never",
        }});
        let disruption = json!({"consolidationPolicy": "WhenEmpty", "consolidateAfter": "Never"});
        let spec = Map::from_iter([("disruption".to_owned(), disruption)]);
        Pool { name: name.into(), labels: BTreeMap::new(), template, spec, registration_delay: None }
    }

    /// Adds a label to the NodePool object.
    pub fn label(mut self, key: &str, value: &str) -> Pool {
        self.labels.insert(key.into(), value.into());
        self
    }

    /// Sets `spec.limits`, such as `json!({"cpu": "32", "nodes": 4})`. Karpenter creates no NodeClaim beyond a limit. A
    /// later change causes no drift.
    pub fn limits(mut self, limits: Value) -> Pool {
        self.spec.insert("limits".into(), limits);
        self
    }

    /// Sets `expireAfter`, such as `720h` or `Never` (default).
    pub fn expire_after(mut self, duration: &str) -> Pool {
        self.template["spec"]["expireAfter"] = duration.into();
        self
    }

    /// Sets `terminationGracePeriod` (default: none). Karpenter then ends Pods by force, even against a
    /// PodDisruptionBudget, and earlier by the Pod's own grace period. So tests of budgets use at least 10 minutes, or
    /// none.
    pub fn termination_grace_period(mut self, duration: &str) -> Pool {
        self.template["spec"]["terminationGracePeriod"] = duration.into();
        self
    }

    /// Adds a requirement for Nodes, as in `spec.template.spec.requirements`. If no instance type meets it, Karpenter
    /// creates no NodeClaim. An example is `json!({"key": "karpenter.kwok.sh/instance-cpu", "operator": "In", "values":
    /// ["3"]})`. Existing Nodes drift.
    pub fn requirement(mut self, requirement: Value) -> Pool {
        push(&mut self.template["spec"]["requirements"], requirement);
        self
    }

    /// Sets any other field of `spec.template.spec`, such as `startupTaints`, or all of `requirements`.
    pub fn node_spec(mut self, field: &str, value: Value) -> Pool {
        self.template["spec"][field] = value;
        self
    }

    /// Sets `spec.replicas`. The pool is then static, and always has this many Nodes.
    pub fn replicas(mut self, count: u32) -> Pool {
        self.spec.insert("replicas".into(), count.into());
        self
    }

    /// Sets the disruption budget, such as `100%`. With `0`, Karpenter replaces no drifted Node.
    pub fn budget(mut self, nodes: &str) -> Pool {
        self.spec["disruption"]["budgets"] = json!([{"nodes": nodes}]);
        self
    }

    /// Sets any other field of `spec`, such as `weight`, or all of `disruption`.
    pub fn spec(mut self, field: &str, value: Value) -> Pool {
        self.spec.insert(field.into(), value);
        self
    }

    /// Sets the time from the launch of an instance to its Node, in seconds, minutes or hours, such as `30s`. With
    /// `24h` the NodeClaim never registers, and Karpenter deletes it after 15 minutes. The provider reads the value at
    /// each launch, so you can apply the pool again with another one, without drift.
    pub fn registration_delay(mut self, duration: &str) -> Pool {
        self.registration_delay = Some(duration.into());
        self
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// The KWOKNodeClass and the NodePool.
    pub fn objects(&self) -> Vec<Value> {
        let mut class = json!({
            "apiVersion": "karpenter.kwok.sh/v1alpha1", "kind": "KWOKNodeClass",
            "metadata": {"name": self.name},
        });
        // In Karpenter 1.2, a KWOKNodeClass has no spec.
        if let Some(delay) = &self.registration_delay {
            class["spec"] = json!({"nodeRegistrationDelay": delay});
        }
        let mut spec = self.spec.clone();
        spec.insert("template".into(), self.template.clone());
        vec![
            class,
            json!({
                "apiVersion": "karpenter.sh/v1", "kind": "NodePool",
                "metadata": {"name": self.name, "labels": self.labels}, "spec": spec,
            }),
        ]
    }
}

/// A Deployment whose Pods ask for 1 cpu each and run on one pool only. It has a PodDisruptionBudget with
/// `maxUnavailable: 1`, and meets the Pod Security level `restricted`.
#[derive(Clone, Debug)]
pub struct Workload {
    name: String,
    replicas: u32,
    cpu: String,
    max_unavailable: Option<u32>,
    pod_annotations: BTreeMap<String, String>,
    pod: Value,
    container: Value,
}

impl Workload {
    /// A Deployment in the namespace `default`, with one replica.
    pub fn new(name: &str, pool: &str) -> Workload {
        let pod = json!({
            "nodeSelector": {"karpenter.sh/nodepool": pool},
            "securityContext": {"runAsNonRoot": true, "seccompProfile": {"type": "RuntimeDefault"}},
        });
        Workload {
            name: name.into(),
            replicas: 1,
            cpu: "1".into(),
            max_unavailable: Some(1),
            pod_annotations: BTreeMap::new(),
            pod,
            container: json!({
                "name": "main",
                "image": "registry.invalid/pause", // kwok pulls nothing
                "securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}},
            }),
        }
    }

    /// Sets the number of Pods.
    pub fn replicas(mut self, count: u32) -> Workload {
        self.replicas = count;
        self
    }

    /// Sets the cpus that each Pod asks for (default: 1).
    pub fn cpu(mut self, quantity: &str) -> Workload {
        self.cpu = quantity.into();
        self
    }

    /// Sets `maxUnavailable` of the PodDisruptionBudget (default: 1). 0 blocks every drain.
    pub fn max_unavailable(mut self, count: u32) -> Workload {
        self.max_unavailable = Some(count);
        self
    }

    /// Removes the PodDisruptionBudget.
    pub fn without_budget(mut self) -> Workload {
        self.max_unavailable = None;
        self
    }

    /// Adds an annotation to the Pods, such as `karpenter.sh/do-not-disrupt`.
    pub fn pod_annotation(mut self, key: &str, value: &str) -> Workload {
        self.pod_annotations.insert(key.into(), value.into());
        self
    }

    /// Adds a toleration for one taint of the pool. Don't tolerate all taints: Karpenter doesn't drain Pods that
    /// tolerate its own taint `karpenter.sh/disrupted`, and ends their Node while they run.
    pub fn tolerates(mut self, key: &str) -> Workload {
        push(&mut self.pod["tolerations"], json!({"key": key, "operator": "Exists", "effect": "NoSchedule"}));
        self
    }

    /// Sets any other field of the Pods' `spec`, such as `affinity` or `terminationGracePeriodSeconds`.
    pub fn pod_spec(mut self, field: &str, value: Value) -> Workload {
        self.pod[field] = value;
        self
    }

    /// Sets any other field of the Pods' container, such as `ports`.
    pub fn container(mut self, field: &str, value: Value) -> Workload {
        self.container[field] = value;
        self
    }

    /// Sets the number of GPUs or other devices that each Pod asks for.
    pub fn device(self, resource: &str, count: u32) -> Workload {
        self.container("resources", json!({"limits": {resource: count.to_string()}}))
    }

    /// The name of the Deployment. Its Pods have it in the label `app`.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The number of Pods.
    pub fn replica_count(&self) -> u32 {
        self.replicas
    }

    /// The Deployment and its PodDisruptionBudget.
    pub fn objects(&self) -> Vec<Value> {
        let app = json!({"app": self.name});
        let metadata = json!({"name": self.name, "namespace": "default"});
        let (mut pod, mut container) = (self.pod.clone(), self.container.clone());
        container["resources"]["requests"] = json!({"cpu": self.cpu});
        pod["containers"] = json!([container]);
        let deployment = json!({
            "apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata,
            "spec": {
                "replicas": self.replicas,
                "selector": {"matchLabels": app},
                "template": {"metadata": {"labels": app, "annotations": self.pod_annotations}, "spec": pod},
            },
        });
        let budget = self.max_unavailable.map(|count| {
            json!({
                "apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": metadata,
                "spec": {"maxUnavailable": count, "selector": {"matchLabels": app}},
            })
        });
        budget.into_iter().chain([deployment]).collect()
    }
}

fn push(list: &mut Value, item: Value) {
    match list {
        Value::Array(items) => items.push(item),
        other => *other = json!([item]),
    }
}
