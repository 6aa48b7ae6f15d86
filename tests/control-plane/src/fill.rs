//! Creates the fleet with which a test starts.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::{Node, Pod};
use kube::api::{DynamicObject, ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt};
use serde_json::json;

use crate::control_plane::ControlPlane;
use crate::error::{Attempt, Error};
use crate::fleet::{PODS_PER_FULL_NODE, PODS_PER_PART_FILLED_NODE, Pool, Workload};
use crate::kubectl::api;

/// The time limit of one step, without the time that Pods take to be Ready. On a busy machine, twelve pools at once
/// need more than a minute.
const STEP_LIMIT: Duration = Duration::from_secs(180);

/// If a NodePool has no condition after this time, Karpenter has overlooked it.
const OVERLOOKED: Duration = Duration::from_secs(3);

impl ControlPlane {
    /// Creates or changes a pool, and waits until Karpenter takes it as Ready. Earlier Pods would wait ten seconds for
    /// Karpenter's next look.
    pub async fn install(&self, pool: &Pool) -> Result<(), Error> {
        self.apply_objects(&pool.objects()).await?;
        let (pools, begun) = (self.node_pools(), Instant::now());
        self.wait_for(&format!("the NodePool {} is Ready", pool.name()), STEP_LIMIT, async || {
            let stored = pools.get(pool.name()).await.attempt(format!("read the NodePool {}", pool.name()))?;
            // Karpenter overlooks a NodePool that it sees before its NodeClass. Any write to the NodePool helps.
            if stored.data["status"]["conditions"].is_null() && begun.elapsed() > OVERLOOKED {
                let touch = Patch::Merge(
                    json!({"metadata": {"annotations": {"control-plane.test/touched": begun.elapsed().as_secs().to_string()}}}),
                );
                pools.patch(pool.name(), &PatchParams::default(), &touch).await.attempt(format!("touch the NodePool {}", pool.name()))?;
            }
            // For a moment, a changed pool still has the old condition. Old versions of Karpenter note no generation.
            let conditions = stored.data["status"]["conditions"].as_array().into_iter().flatten();
            let seen = conditions.filter(|one| one["type"] == "Ready").find_map(|one| one["observedGeneration"].as_i64());
            Ok(has_condition(&stored.data, "Ready") && (seen.is_none() || seen == stored.metadata.generation))
        })
        .await
    }

    /// Creates or changes a workload, and waits until all its Pods are Ready.
    pub async fn deploy(&self, workload: &Workload) -> Result<(), Error> {
        self.apply_objects(&workload.objects()).await?;
        self.wait_for_pods(workload).await
    }

    /// All NodePools. Their type is not compiled in.
    pub fn node_pools(&self) -> Api<DynamicObject> {
        api(self.client(), "karpenter.sh/v1", "NodePool", None)
    }

    /// All NodeClaims. Their type is not compiled in.
    pub fn node_claims(&self) -> Api<DynamicObject> {
        api(self.client(), "karpenter.sh/v1", "NodeClaim", None)
    }

    /// The NodeClaims of a pool, including those that are being deleted.
    pub async fn node_claims_of(&self, pool: &str) -> Result<Vec<DynamicObject>, Error> {
        let of_pool = ListParams::default().labels(&format!("karpenter.sh/nodepool={pool}"));
        let claims = self.node_claims().list(&of_pool).await.attempt(format!("list the NodeClaims of {pool}"))?;
        Ok(claims.items)
    }

    /// The Pods of a workload, including those that are being deleted.
    pub async fn pods_of(&self, workload: &Workload) -> Result<Vec<Pod>, Error> {
        let of_workload = ListParams::default().labels(&format!("app={}", workload.name()));
        let pods: Api<Pod> = Api::default_namespaced(self.client());
        let pods = pods.list(&of_workload).await.attempt(format!("list the Pods of {}", workload.name()))?;
        Ok(pods.items)
    }

    /// Waits until a pool has exactly `count` NodeClaims, each with this condition true, such as `Initialized`.
    pub async fn wait_for_claims(&self, pool: &str, count: usize, condition: &str) -> Result<(), Error> {
        self.wait_for(&format!("{count} NodeClaims of {pool} that are {condition}"), self.step_limit(), async || {
            let claims = self.node_claims_of(pool).await?;
            Ok(claims.len() == count && claims.iter().all(|claim| has_condition(&claim.data, condition)))
        })
        .await
    }

    /// Waits until a workload has exactly its replicas, all Ready, and Karpenter knows their Nodes.
    pub async fn wait_for_pods(&self, workload: &Workload) -> Result<(), Error> {
        self.wait_for(&format!("all Pods of {} are Ready", workload.name()), self.step_limit(), async || {
            let pods = self.pods_of(workload).await?;
            Ok(pods.len() == workload.replica_count() as usize && pods.iter().all(is_ready) && self.are_nodes_recorded(&pods).await?)
        })
        .await
    }

    /// Whether each of Karpenter's Nodes that runs one of these Pods is named by its NodeClaim. A Pod can be Ready before that.
    async fn are_nodes_recorded(&self, pods: &[Pod]) -> Result<bool, Error> {
        let of_karpenter = ListParams::default().labels("karpenter.sh/nodepool");
        let nodes = Api::<Node>::all(self.client()).list_metadata(&of_karpenter).await.attempt("list the Nodes")?;
        let claims = self.node_claims().list(&ListParams::default()).await.attempt("list the NodeClaims")?;
        let is_used = |node: &String| pods.iter().any(|pod| pod.spec.as_ref().is_some_and(|spec| spec.node_name.as_ref() == Some(node)));
        let is_recorded = |node: String| claims.iter().any(|claim| claim.data["status"]["nodeName"] == node);
        Ok(nodes.iter().map(ResourceExt::name_any).filter(is_used).all(is_recorded))
    }

    /// Creates a pool with exactly `nodes` Nodes. Each has five Pods of 1 cpu, all Ready, and room for two more.
    /// Returns the workload.
    /// It fills the Nodes, and then scales down by two Pods on each. On such Nodes, a placeholder that stays too long
    /// makes Karpenter launch one Node too many. On full Nodes, the scheduler's preemption would hide that.
    pub async fn part_filled_fleet(&self, pool: &Pool, nodes: u32) -> Result<Workload, Error> {
        let workload = Workload::new(pool.name(), pool.name());
        self.part_fill(pool, workload, nodes).await
    }

    /// The same with your own workload. Its replicas are set here, and its Pods must ask for 1 cpu.
    pub async fn part_fill(&self, pool: &Pool, workload: Workload, nodes: u32) -> Result<Workload, Error> {
        self.fill_with(pool, workload, PODS_PER_PART_FILLED_NODE, nodes).await
    }

    /// The same with two workloads: three Pods of the first on each Node, and two of the second. Each has its own
    /// PodDisruptionBudget, so a drain moves two Pods at the same time.
    pub async fn part_fill_two(&self, pool: &Pool, [first, second]: [Workload; 2], nodes: u32) -> Result<[Workload; 2], Error> {
        const SECOND: u32 = 2;
        let first = self.fill_with(pool, first, PODS_PER_PART_FILLED_NODE - SECOND, nodes).await?;
        let second = second.replicas(nodes * SECOND);
        self.deploy(&second).await?;
        self.check_each_node_has(&second, SECOND).await?;
        Ok([first, second])
    }

    /// Fills the Nodes, and leaves this many Pods on each.
    async fn fill_with(&self, pool: &Pool, workload: Workload, pods: u32, nodes: u32) -> Result<Workload, Error> {
        let full = workload.replicas(nodes * PODS_PER_FULL_NODE);
        self.install(pool).await?;
        self.deploy(&full).await?;
        self.wait_for_claims(pool.name(), nodes as usize, "Initialized").await?;
        self.mark_surplus(&full, pods).await?;

        let part = full.replicas(nodes * pods);
        self.deploy(&part).await?;
        self.check_each_node_has(&part, pods).await?;
        Ok(part)
    }

    async fn check_each_node_has(&self, workload: &Workload, count: u32) -> Result<(), Error> {
        let nodes = self.pods_by_node(workload).await?;
        let wrong: Vec<_> = nodes.into_iter().filter(|(_, pods)| pods.len() as u32 != count).collect();
        match wrong.is_empty() {
            true => Ok(()),
            false => Err(Error(format!("these Nodes don't have {count} Pods: {wrong:?}"))),
        }
    }

    /// The Pods of a workload, grouped by Node and sorted by name.
    pub async fn pods_by_node(&self, workload: &Workload) -> Result<BTreeMap<String, Vec<String>>, Error> {
        let mut nodes: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for pod in self.pods_of(workload).await? {
            let node = pod.spec.as_ref().and_then(|spec| spec.node_name.clone()).unwrap_or_default();
            nodes.entry(node).or_default().push(pod.name_any());
        }
        Ok(nodes)
    }

    /// Tells the ReplicaSet controller which Pods to delete first: all except this many on each Node.
    async fn mark_surplus(&self, workload: &Workload, kept: u32) -> Result<(), Error> {
        let pods: Api<Pod> = Api::default_namespaced(self.client());
        let first_to_go = Patch::Merge(json!({"metadata": {"annotations": {"controller.kubernetes.io/pod-deletion-cost": "-1"}}}));
        for names in self.pods_by_node(workload).await?.values() {
            for name in names.iter().skip(kept as usize) {
                let marked = pods.patch(name, &PatchParams::default(), &first_to_go).await;
                marked.attempt(format!("mark the Pod {name} as first to go"))?;
            }
        }
        Ok(())
    }

    fn step_limit(&self) -> Duration {
        STEP_LIMIT + self.options().pod_ready_delay
    }
}

/// True if `status.conditions` of an object has this condition.
pub fn has_condition(object: &serde_json::Value, kind: &str) -> bool {
    let conditions = object["status"]["conditions"].as_array();
    conditions.is_some_and(|all| all.iter().any(|one| one["type"] == kind && one["status"] == "True"))
}

/// True if a Pod is Ready and not being deleted.
pub fn is_ready(pod: &Pod) -> bool {
    let conditions = pod.status.as_ref().and_then(|status| status.conditions.as_deref()).unwrap_or_default();
    pod.metadata.deletion_timestamp.is_none() && conditions.iter().any(|one| one.type_ == "Ready" && one.status == "True")
}
