//! Several pools in one test. Each has a policy of the same name. These functions stop their replacements, read their
//! Events, and make the checks at the end of a test.

use std::time::Duration;

use control_plane::{ControlPlane, Pool, Workload, has_condition};
use noderotation::api::time::{Time, parse_annotation};
use serde_json::{Value, json};

use crate::passes::{NAMESPACE, Pass, Passes, annotation, json};

/// The time limit for anything that must happen, on a busy machine.
pub const LIMIT: Duration = Duration::from_secs(400);

/// A pool that the policy of the same name selects.
pub fn pool(name: &str) -> Pool {
    Pool::new(name).label("rotate", name).expire_after("720h").termination_grace_period("10m")
}

/// Creates part-filled Nodes, and then sets limits. They have room for a placeholder of 5 cpus, but not for a new
/// instance of 8 cpus. So the replacement never comes.
pub async fn fill_and_stall(plane: &ControlPlane, pool: &Pool, nodes: u32, away: u32) -> Workload {
    let workload = fill(plane, pool, nodes, away).await;
    // With KWOK, Karpenter counts the requests of a Node's first Pods.
    let claims = plane.node_claims_of(pool.name()).await.unwrap();
    let used = claims.iter().map(|claim| claim.data["status"]["capacity"]["cpu"].as_str().unwrap().parse::<u32>().unwrap());
    let limits = json!({"cpu": (used.sum::<u32>() + 6).to_string()});
    plane.install(&pool.clone().limits(limits)).await.unwrap();
    workload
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

impl Passes {
    /// Waits until a drain of the pool begins, and then blocks it. A node that is held earlier isn't drained.
    pub async fn block_drain(&self, pool: &str, workload: &Workload) {
        self.until("a drain begins", LIMIT, async |_| self.pool_annotation(pool, "draining-at").await.is_some()).await;
        allow(&self.plane, workload, 0).await;
        let path = format!("/apis/policy/v1/namespaces/default/poddisruptionbudgets/{}", workload.name());
        let rests = async || {
            let budget = self.plane.read(&path).await?;
            Ok(["currentHealthy", "desiredHealthy"].iter().all(|count| budget["status"][count] == workload.replica_count()))
        };
        self.plane.wait_for("the evicted Pod is back", LIMIT, rests).await.unwrap();
    }

    /// Runs `kubectl` with these words as its arguments.
    pub async fn kubectl(&self, words: &str) -> String {
        self.plane.run_kubectl(&words.split(' ').collect::<Vec<_>>(), "").await.unwrap()
    }

    /// The NodeClaims of a pool, as JSON.
    pub async fn claims(&self, pool: &str) -> Vec<Value> {
        let claims = self.plane.node_claims_of(pool).await.unwrap();
        claims.into_iter().map(|claim| serde_json::to_value(claim).unwrap()).collect()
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

    /// The parts of a NodeClaim's Node that a rotation may change.
    pub async fn marks(&self, claim: &str) -> Value {
        let claim = json(&self.plane.node_claims(), claim).await;
        let node = self.plane.read(&format!("/api/v1/nodes/{}", claim["status"]["nodeName"].as_str().unwrap())).await.unwrap();
        let meta = &node["metadata"];
        json!({"annotations": meta["annotations"], "labels": meta["labels"], "unschedulable": node["spec"]["unschedulable"]})
    }

    /// Status, reason and message of a policy's condition `Ready`.
    pub async fn verdict(&self, policy: &str) -> (String, String, String) {
        let status = self.status(policy).await;
        let ready = status["conditions"].as_array().and_then(|all| all.iter().find(|one| one["type"] == "Ready")).cloned();
        let text = |key: &str| ready.as_ref().and_then(|ready| ready[key].as_str()).unwrap_or_default().to_owned();
        (text("status"), text("reason"), text("message"))
    }

    /// The messages of Events with this reason that contain this text, oldest first.
    pub async fn told(&self, reason: &str, about: &str) -> Vec<String> {
        let told = self.events().await.into_iter();
        told.filter(|(told, note)| told == reason && note.contains(about)).map(|(_, note)| note).collect()
    }

    /// Deletes a NodeClaim, as somebody else would.
    pub async fn delete_claim(&self, claim: &str) {
        self.plane.node_claims().delete(claim, &Default::default()).await.unwrap();
    }

    /// Runs passes until the counters of these pools have these values.
    pub async fn until_totals(&self, expected: &[(&str, Value)]) -> Vec<Pass> {
        let what = format!("the totals are {expected:?}");
        self.until(&what, LIMIT, async |_| {
            for (pool, expected) in expected {
                if self.outcomes(pool).await != *expected {
                    return false;
                }
            }
            true
        })
        .await
    }

    /// The counters of a pool that are not 0.
    pub async fn outcomes(&self, pool: &str) -> Value {
        let totals = self.totals(pool).await;
        let counters = totals.as_object().into_iter().flatten().filter(|(_, count)| count.as_u64().is_some_and(|count| count > 0));
        counters.map(|(name, count)| (name.clone(), count.clone())).collect()
    }

    /// Runs some passes. Each must succeed.
    pub async fn idle(&self, count: usize) -> Vec<Pass> {
        let mut passes = Vec::new();
        for _ in 0..count {
            let pass = self.pass().await;
            assert_eq!(pass.code, Some(0), "{}", pass.log);
            passes.push(pass);
        }
        passes
    }

    /// Each test ends with this check: only counters and the times of pauses are left, there is no placeholder, and the
    /// counters are right.
    pub async fn assert_settled(&self, expected: &[(&str, Value)]) {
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
        let list = self.plane.read(&format!("/api/v1/namespaces/{NAMESPACE}/pods")).await.unwrap();
        list["items"].as_array().unwrap().iter().map(name).collect()
    }

    /// The API server's clock.
    pub async fn server_time(&self) -> Time {
        let review = self.plane.run_kubectl(&["create", "token", "noderotation", "-n", NAMESPACE, "-o", "json"], "").await.unwrap();
        let review: Value = serde_json::from_str(&review).unwrap();
        parse_annotation(review["metadata"]["creationTimestamp"].as_str().unwrap()).unwrap()
    }

    /// All writes of the program, oldest first, as `verb resource name`. Reads and dry runs are left out.
    pub fn writes(&self) -> Vec<String> {
        let writes = self.requests().into_iter().filter(|request| request.is_write() && !request.is_dry_run);
        writes.map(|write| format!("{} {} {}", write.verb, write.resource, write.name)).collect()
    }

    /// The verbs of the program's writes to one object, oldest first.
    pub fn writes_on(&self, resource: &str, name: &str) -> Vec<String> {
        let of_object = format!(" {resource} {name}");
        self.writes().iter().filter_map(|write| write.strip_suffix(&of_object)).map(str::to_owned).collect()
    }
}

pub fn name(object: &Value) -> String {
    object["metadata"]["name"].as_str().unwrap().to_owned()
}

/// True if somebody has deleted the object.
pub fn is_deleting(object: &Value) -> bool {
    object["metadata"]["deletionTimestamp"].is_string()
}

/// True if a NodeClaim has this condition.
pub fn is(claim: &Value, condition: &str) -> bool {
    has_condition(claim, condition)
}

/// The steps of passes on a pool, as log lines.
pub fn said(passes: &[Pass], pool: &str) -> Vec<String> {
    let of_pool = format!("nodepool=\"{pool}\"");
    passes
        .iter()
        .flat_map(|pass| pass.log.lines())
        .filter(|line| line.contains(&of_pool) && line.contains("action="))
        .map(str::to_owned)
        .collect()
}
