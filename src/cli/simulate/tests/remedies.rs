//! Follows each piece of advice for a held node in the simulated cluster.

use serde_json::{Value, json};

use super::{
    fleets::{life, pods, pool},
    of_yaml,
};

/// The only workload of a NodePool whose first node is due, and has three more windows.
#[derive(Clone)]
struct Workload {
    kind: &'static str,
    replicas: usize,
    annotations: Value,
    /// The specs of its PDBs, without their selectors.
    budgets: Vec<Value>,
    strategy: Value,
    /// The labels of its Namespace.
    namespace: Value,
}

/// What happens in the first window.
#[derive(Debug)]
struct Night {
    /// The `NodeHeld` message.
    advice: String,
    is_replaced: bool,
    has_outage: bool,
}

fn deployment(budgets: &[Value]) -> Workload {
    Workload { kind: "ReplicaSet", replicas: 1, annotations: json!({}), budgets: budgets.into(), strategy: json!({}), namespace: json!({}) }
}

impl Workload {
    fn objects(&self) -> Vec<Value> {
        let owner = if self.kind == "ReplicaSet" { "api-5d" } else { "api" };
        let mut objects = pods(owner, "web", 0..self.replicas, |pod| {
            pod["metadata"]["labels"] = json!({"app": "api", "pod-template-hash": "5d"});
            pod["metadata"]["annotations"] = self.annotations.clone();
            pod["metadata"]["ownerReferences"][0]["kind"] = json!(self.kind);
        });
        let object = |version: &str, kind: &str, name: &str, spec: Value| json!({"apiVersion": version, "kind": kind, "metadata": {"name": name, "namespace": "shop"}, "spec": spec});
        for (index, mut spec) in self.budgets.iter().cloned().enumerate() {
            spec["selector"] = json!({"matchLabels": {"app": "api"}});
            objects.push(object("policy/v1", "PodDisruptionBudget", &format!("api-{index}"), spec));
        }
        let template = json!({"metadata": {"annotations": self.annotations}, "spec": {}});
        objects.push(object(
            "apps/v1",
            "Deployment",
            "api",
            json!({"replicas": self.replicas, "strategy": self.strategy, "template": template}),
        ));
        objects.push(json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudgetList", "items": []}));
        objects.push(json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop", "labels": self.namespace}}));
        objects
    }

    fn night(&self) -> Night {
        let windows = json!([{"timezone": "UTC", "days": ["Mon-Sun"], "start": "01:00", "end": "05:00"}]);
        let spec = json!({"nodePoolSelector": {}, "maintenanceWindows": windows, "ageThreshold": "200h"});
        let policy =
            json!({"apiVersion": "noderotation.io/v1alpha1", "kind": "RotationPolicy", "metadata": {"name": "nights"}, "spec": spec});
        let items = [pool("web", &life(), [240, 10, 10]), self.objects(), vec![policy]].concat();
        let list = json!({"apiVersion": "v1", "kind": "List", "items": items});
        let web = of_yaml(&list.to_string(), "--days 1 --rollouts --drains").unwrap().pools.remove(0);
        Night {
            advice: web.held.into_values().map(|event| event.message).collect(),
            is_replaced: web.outcomes.success == 1,
            has_outage: web.with.outages.all() > 0,
        }
    }

    /// Asserts that the advice has these words, and that the change which they describe releases the node. If that causes
    /// an outage, their sentence or the next must say so.
    #[track_caller]
    fn assert_works(&self, words: &str, change: impl FnOnce(&mut Self)) {
        let before = self.night();
        let (_, rest) = before.advice.split_once(words).unwrap_or_else(|| panic!("{before:?}"));
        let mut changed = self.clone();
        change(&mut changed);
        let after = changed.night();
        let warns = rest.split(". ").take(2).any(|sentence| sentence.contains("downtime"));
        assert!(!before.is_replaced && after.is_replaced && (warns || !after.has_outage), "{before:?}\n{after:?}");
    }

    #[track_caller]
    fn assert_not_advised(&self, words: &str) {
        let advice = self.night().advice;
        assert!(!advice.is_empty() && !advice.contains(words), "{advice}");
    }
}

fn relax(workload: &mut Workload) {
    workload.budgets = vec![json!({"maxUnavailable": 1})];
}

#[test]
fn another_replica_is_advised_only_if_the_pdb_then_allows_an_eviction() {
    for budget in [json!({"minAvailable": 1}), json!({"minAvailable": "50%"})] {
        let mut doubled = deployment(&[budget]);
        doubled.assert_works("Add a replica", |workload| workload.replicas = 2);
        doubled.replicas = 2;
        assert!(!doubled.night().has_outage);
    }
    for budget in [json!({"maxUnavailable": 0}), json!({"minAvailable": "100%"}), json!({"minAvailable": "60%"})] {
        deployment(&[budget]).assert_not_advised("Add a replica");
    }
}

#[test]
fn a_relaxed_pdb_releases_the_node_and_only_a_single_replica_is_warned_of_downtime() {
    let single = deployment(&[json!({"maxUnavailable": 0})]);
    single.assert_works("Relax the PDB", relax);
    Workload { kind: "StatefulSet", ..single.clone() }.assert_works("Relax the PDB", relax);
    let pair = Workload { replicas: 2, ..single };
    pair.assert_works("Relax the PDB", relax);
    pair.assert_not_advised("downtime");
    pair.assert_not_advised("rollout");
}

#[test]
fn one_pdb_instead_of_two_releases_the_node() {
    let twice = Workload { replicas: 2, ..deployment(&[json!({"maxUnavailable": 1}), json!({"maxUnavailable": 1})]) };
    twice.assert_works("only one PDB selects the Pod", relax);
}

#[test]
fn a_rollout_is_offered_with_its_condition_and_never_where_it_is_known_to_fail() {
    let single = deployment(&[json!({"minAvailable": 1})]);
    let advice = single.night().advice;
    assert!(advice.contains("(not Recreate)") && advice.contains("That change restarts the Pod"), "{advice}");
    single.assert_works("noderotation.io/move: rollout", |workload| workload.annotations = json!({"noderotation.io/move": "rollout"}));

    let namespace = json!({"noderotation.io/move": "rollout"});
    Workload { strategy: json!({"type": "Recreate"}), namespace, ..single }.assert_not_advised("move: rollout");
}

#[test]
fn an_opt_in_releases_a_protected_pod() {
    for value in ["true", "720h"] {
        let protected = Workload { annotations: json!({"karpenter.sh/do-not-disrupt": value}), ..deployment(&[]) };
        protected.assert_works("noderotation.io/move: drain", |workload| workload.annotations["noderotation.io/move"] = json!("drain"));
    }
}

/// The simulated cluster has no operator that would move the Pod.
#[test]
fn the_pdb_of_an_operator_is_left_alone_and_an_opt_in_without_its_help_is_warned_of() {
    let primary = Workload { kind: "Cluster", ..deployment(&[json!({"minAvailable": 1})]) };
    primary.assert_not_advised("elax the PDB");
    primary.assert_works("noderotation.io/move: drain", |workload| workload.annotations = json!({"noderotation.io/move": "drain"}));
}
