//! Several pools in one test. Each has a policy of the same name. These functions stop their replacements, read their
//! Events, and make the checks at the end of a test.

use std::time::Duration;

use control_plane::{ControlPlane, DELAY_ANNOTATION, Pool, Workload};
use noderotation_core::api::{budget, keys};
use serde_json::{Value, json};

use crate::{
    passes::{LIMIT, OUR_PODS, Passes, annotation},
    shell::Pass,
};

/// A pool that the policy of the same name selects.
pub fn pool(name: &str) -> Pool {
    Pool::new(name).label("rotate", name).expire_after("720h").termination_grace_period("10m")
}

/// The NodePool disruption budget that keeps Karpenter from replacing drifted nodes.
pub fn drift_budget() -> Value {
    json!({"nodes": "0", "reasons": ["Drifted"]})
}

/// Gives a pool the disruption budgets of the README, and turns consolidation off.
pub fn with_drift_budget(pool: Pool) -> Pool {
    pool.spec("disruption", json!({"consolidateAfter": "Never", "budgets": [drift_budget(), {"nodes": "10%"}]}))
}

/// Limits a pool to on-demand nodes of these instance types, in one zone.
pub fn of_types(pool: Pool, types: &[&str]) -> Pool {
    let requirements = json!([
        {"key": keys::INSTANCE_TYPE_LABEL, "operator": "In", "values": types},
        {"key": keys::CAPACITY_TYPE_LABEL, "operator": "In", "values": ["on-demand"]},
        {"key": keys::ZONE_LABEL, "operator": "In", "values": ["test-zone-a"]},
    ]);
    pool.node_spec("requirements", requirements)
}

/// Creates part-filled Nodes, and then sets limits. They have room for a placeholder of 5 cpus, but not for a new
/// instance of 8 cpus. So the replacement never comes.
pub async fn fill_and_stall(plane: &ControlPlane, pool: &Pool, nodes: u32, away: u32) -> Workload {
    let workload = fill(plane, pool, nodes, away).await;
    let limits = json!({"cpu": (counted_cpus(plane, pool.name()).await + 6).to_string()});
    plane.install(&pool.clone().limits(limits)).await.unwrap();
    workload
}

/// Returns the cpus that count toward a pool's limits. With KWOK, those are the requests of the Pods for which each Node was
/// launched, and on a busy machine that may be only the first.
pub async fn counted_cpus(plane: &ControlPlane, pool: &str) -> u32 {
    let claims = plane.node_claims_of(pool).await.unwrap();
    claims.iter().map(|claim| claim.data["status"]["capacity"]["cpu"].as_str().unwrap().parse::<u32>().unwrap()).sum()
}

/// Creates part-filled Nodes. The PodDisruptionBudget has this `maxUnavailable`.
pub async fn fill(plane: &ControlPlane, pool: &Pool, nodes: u32, away: u32) -> Workload {
    let workload = Workload::new(pool.name(), pool.name()).max_unavailable(away);
    plane.part_fill(pool, workload, nodes).await.unwrap()
}

/// Changes `maxUnavailable` of a workload's PodDisruptionBudget.
pub async fn allow(plane: &ControlPlane, workload: &Workload, away: u32) {
    let budget = workload.clone().max_unavailable(away).objects().remove(0);
    plane.apply_objects(&[budget]).await.unwrap();
}

/// A workload with the name of its pool. Each Pod needs a Node of its own.
pub fn large(pool: &str, replicas: u32) -> Workload {
    Workload::new(pool, pool).cpu("5").replicas(replicas)
}

/// Makes each drain last 30 seconds. With KWOK, a node can otherwise be gone before the next pass.
pub fn slow_to_stop(workload: Workload) -> Workload {
    workload.pod_annotation(DELAY_ANNOTATION, "30s")
}

impl Passes {
    /// Creates a pool with one Node for each Pod.
    pub async fn launch(&self, pool: &Pool, workload: &Workload) {
        self.install(pool).await;
        self.deploy(workload).await;
        self.plane.wait_for_claims(pool.name(), workload.replica_count() as usize, "Initialized").await.unwrap();
    }

    /// Waits until a drain of the pool begins, and then blocks it. A node that is held earlier isn't drained.
    pub async fn block_drain(&self, pool: &str, workload: &Workload) {
        self.until("a drain begins", async || self.pool_annotation(pool, "draining-at").await.is_some()).await;
        allow(&self.plane, workload, 0).await;
        let path = format!("/apis/policy/v1/namespaces/default/poddisruptionbudgets/{}", workload.name());
        let rests = async || {
            let budget = self.plane.read(&path).await?;
            Ok(["currentHealthy", "desiredHealthy"].iter().all(|count| budget["status"][count] == workload.replica_count()))
        };
        self.plane.wait_for("the evicted Pod is back", LIMIT, rests).await.unwrap();
    }

    /// The NodeClaims of a pool, as JSON.
    pub async fn claims(&self, pool: &str) -> Vec<Value> {
        let claims = self.plane.node_claims_of(pool).await.unwrap();
        claims.into_iter().map(|claim| serde_json::to_value(claim).unwrap()).collect()
    }

    /// Returns the NodePool's budgets, without the `reasons` that the CRD of Karpenter 1.16 fills in.
    pub async fn budgets(&self, pool: &str) -> Value {
        let mut budgets = self.pool(pool).await["spec"]["disruption"]["budgets"].take();
        for entry in budgets.as_array_mut().into_iter().flatten().filter(|entry| budget::has_all_reasons(entry)) {
            entry.as_object_mut().unwrap().remove("reasons");
        }
        budgets
    }

    /// The only NodeClaim of a pool.
    pub async fn only_claim(&self, pool: &str) -> String {
        let claims = self.claims(pool).await;
        assert_eq!(claims.len(), 1, "{claims:#?}");
        name(&claims[0])
    }

    /// A NodeClaim. `None` if it is gone.
    pub async fn claim(&self, name: &str) -> Option<Value> {
        self.plane.node_claims().get_opt(name).await.unwrap().map(|claim| serde_json::to_value(claim).unwrap())
    }

    /// The new NodeClaim of a pool, beside the old one.
    pub async fn newcomer(&self, pool: &str, old: &str) -> Option<Value> {
        self.claims(pool).await.into_iter().find(|claim| name(claim) != old)
    }

    /// The state of a NodeClaim's rotation.
    pub async fn state(&self, claim: &str) -> Option<String> {
        annotation(&self.claim(claim).await?, "state")
    }

    /// The NodeClaim that is being replaced in a pool.
    pub async fn anchor(&self, pool: &str) -> Option<String> {
        self.pool_annotation(pool, "active-rotation").await
    }

    /// The name of a NodeClaim's Node.
    pub async fn node(&self, claim: &str) -> String {
        self.claim(claim).await.unwrap()["status"]["nodeName"].as_str().unwrap().to_owned()
    }

    /// The parts of a NodeClaim's Node that a rotation may change.
    pub async fn marks(&self, claim: &str) -> Value {
        let node = self.read(&format!("/api/v1/nodes/{}", self.node(claim).await)).await;
        let meta = &node["metadata"];
        json!({"annotations": meta["annotations"], "labels": meta["labels"], "unschedulable": node["spec"]["unschedulable"]})
    }

    /// The messages of Events with this reason that contain this text, oldest first.
    pub async fn told(&self, reason: &str, about: &str) -> Vec<String> {
        let told = self.events().await.into_iter().filter(|event| event["reason"] == reason);
        told.map(|event| event["note"].as_str().unwrap().to_owned()).filter(|note| note.contains(about)).collect()
    }

    /// The message of the only such Event.
    pub async fn told_once(&self, reason: &str, about: &str) -> String {
        let mut told = self.told(reason, about).await;
        assert_eq!(told.len(), 1, "{reason} about {about:?}: {told:?}");
        told.remove(0)
    }

    /// Asks for the rotation of NodeClaims, given as for `kubectl`.
    pub async fn request(&self, claims: &str) {
        self.kubectl(&format!("annotate nodeclaims {claims} noderotation.io/rotate-requested=2000-01-01T00:00:00Z")).await;
    }

    /// Deletes a NodeClaim, as somebody else would.
    pub async fn delete_claim(&self, claim: &str) {
        self.plane.node_claims().delete(claim, &Default::default()).await.unwrap();
    }

    /// Runs passes until the counters of these pools have these values.
    pub async fn until_totals(&self, expected: &[(&str, Value)]) -> Vec<Pass> {
        let what = format!("the totals are {expected:?}");
        self.until(&what, async || {
            for (pool, expected) in expected {
                if self.outcomes(pool).await != *expected {
                    return false;
                }
            }
            true
        })
        .await
    }

    /// The counters of a pool's rotations and windows that are not 0.
    pub async fn outcomes(&self, pool: &str) -> Value {
        let totals = self.totals(pool).await;
        let counters = totals.as_object().into_iter().flatten().filter(|(_, count)| count.as_u64().is_some_and(|count| count > 0));
        counters.filter(|(name, _)| *name != "nodesExpired").map(|(name, count)| (name.clone(), count.clone())).collect()
    }

    /// Each test ends with this check: only counters and the times of pauses are left, there is no placeholder and no
    /// taint, and the counters are right.
    pub async fn assert_settled(&self, expected: &[(&str, Value)]) {
        // The Pods of the last drain may become Ready after the pass that counts it, and the next pass removes the taints.
        let is_at_rest = async || !self.leftovers().await.iter().any(|key| key.ends_with("/moved-workloads") || key.ends_with("/due"));
        if !is_at_rest().await {
            self.within(Duration::from_secs(60), "the moved Pods are back, and no Node is tainted", is_at_rest).await;
        }
        let mut left = self.leftovers().await;
        left.retain(|key| !key.ends_with(": noderotation.io/last-failure-at"));
        assert_eq!(left, [""; 0]);
        for (pool, expected) in expected {
            assert_eq!(self.outcomes(pool).await, *expected, "{pool}");
        }
        assert_eq!(self.placeholders().await, [""; 0]);
    }

    /// The names of the Pods in the program's namespace.
    pub async fn placeholders(&self) -> Vec<String> {
        self.items(OUR_PODS).await.iter().map(name).collect()
    }
}

pub fn name(object: &Value) -> String {
    object["metadata"]["name"].as_str().unwrap().to_owned()
}

/// True if somebody has deleted the object.
pub fn is_deleting(object: &Value) -> bool {
    object["metadata"]["deletionTimestamp"].is_string()
}
