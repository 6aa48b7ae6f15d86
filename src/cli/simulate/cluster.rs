//! Reads a fleet from the cluster: NodePools, NodeClaims, Nodes, and all Pods with their workloads, PDBs and volumes.
//!
//! Each list is read in a session of its own, so the size limits of a pass apply to that list and not to the cluster.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, stream};
use noderotation_core::{
    api::{deployment::Deployment, pod::Pod, scale::Controller, shared::Shared},
    pods::local_volumes::ClaimName,
    pods::{volume_claims, workload::Workload},
    view::{Facts, NO_NODE, NO_POOL, Need, Unread, Unreadable, View},
};

use super::{ClusterArgs, files::FleetInput, progress};
use crate::{
    cli::{
        connection::{ClusterAccessArgs, Connection},
        exit::{CommandError, ExitCode, fail},
    },
    cluster::Cluster,
    kube::{fleet, fleet::fleet, stop::Stop},
    world::scenario::objects::Objects,
};

/// The number of lists that are read concurrently.
const AT_ONCE: usize = 8;

/// Connects to the cluster and reads its fleet. Returns an empty fleet unless `--from-cluster` is set.
/// `for_installation` also looks for the Prometheus operator.
pub(crate) fn read_fleet(args: &ClusterArgs, for_installation: bool) -> Result<FleetInput, ExitCode> {
    let mut found = FleetInput::default();
    if !args.fleet.from_cluster {
        return Ok(found);
    }
    let access = ClusterAccessArgs { setup: args.setup.clone(), connection: args.connection.clone() };
    let code = access.run(async |connection| {
        progress::show("Reading the cluster ");
        let loaded = load(connection).await;
        progress::clear();
        found = FleetInput { source: Some(format!("Cluster {}", connection.context_name().unwrap_or("of this Pod"))), ..loaded? };
        if for_installation {
            found.has_prometheus_operator = fleet::has_prometheus_operator(&connection.unchecked_session()).await;
        }
        Ok(ExitCode::Done)
    });
    if code != ExitCode::Done {
        return Err(code);
    }
    exit_on_signals();
    Ok(found)
}

/// Lets SIGINT and SIGTERM end the process during the forecast. Tokio never removes the handlers that the read has installed.
fn exit_on_signals() {
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_io().build() else { return };
    let Ok(stop) = runtime.block_on(async { Stop::on_signals() }) else { return };
    std::thread::spawn(move || {
        runtime.block_on(stop.wait());
        progress::clear();
        std::process::exit(stop.requested().map_or(ExitCode::Failed, ExitCode::from) as i32)
    });
}

/// Reads the policies, the CronJob's settings and all objects that a forecast needs. Fails if there is no NodePool.
async fn load(connection: &Connection) -> Result<FleetInput, CommandError> {
    let session = connection.unchecked_session();
    let View { policies, pools, claims, unreadable, .. } = fleet(&session).await.map_err(|error| connection.preflight_error(&error))?;
    let (policies, claims) = (policies.into_inner(), claims.into_inner());
    let config = connection.config(&session).await;
    let left_out = unreadable.iter().map(|Unreadable { kind, name, why, .. }| format!("{kind} {name} can't be read: {why}")).collect();
    let mut reader = FleetReader { connection, objects: Objects { pools, claims, left_out, ..Objects::default() } };
    reader.read_nodes_and_pods().await?;
    reader.read_workloads().await?;
    reader.read_deployments().await?;
    if reader.objects.is_empty() {
        return Err(fail(ExitCode::Usage, "there is no NodePool in this cluster"));
    }
    Ok(FleetInput { objects: reader.objects, policies, now: Some(session.now()), config: Some(config), ..FleetInput::default() })
}

/// Collects the objects of a fleet from the cluster.
struct FleetReader<'a> {
    connection: &'a Connection,
    objects: Objects,
}

impl FleetReader<'_> {
    /// Reads all Nodes, their Pods, and the Pods that are not scheduled yet, and adds them to the fleet.
    async fn read_nodes_and_pods(&mut self) -> Result<(), CommandError> {
        let pools = self.objects.pools.keys().cloned().chain([NO_POOL.into()]);
        self.read_each(pools.map(Need::NodesOfPool).collect()).await?;
        let of_claims = self.objects.claims.values().filter_map(|claim| claim.node().map(str::to_owned));
        let nodes = BTreeSet::from_iter(of_claims.chain(self.objects.nodes.keys().cloned()));
        self.read_each(nodes.iter().cloned().map(Need::Node).collect()).await?;
        // Pending Pods count in their workloads.
        self.read_each(nodes.into_iter().chain([NO_NODE.into()]).map(Need::PodsOn).collect()).await
    }

    /// Reads the PodDisruptionBudgets, replica counts, volumes and namespace labels that apply to the Pods.
    async fn read_workloads(&mut self) -> Result<(), CommandError> {
        let mut needs = BTreeSet::from([Need::RolloutNamespaces]);
        for pod in &self.objects.pods {
            let namespace = &pod.metadata.namespace;
            let controller = Workload::of(pod).and_then(|workload| Controller::of(workload.kind()));
            needs.insert(Need::BudgetsIn(namespace.clone()));
            needs.extend(controller.map(|controller| Need::Scales(namespace.clone(), controller)));
            needs.extend(volume_claims(pod).map(|claim| Need::Volume(namespace.clone(), claim.into())));
        }
        needs.extend(self.claims_of_local_volumes().await?.into_iter().map(|(namespace, claim)| Need::Volume(namespace, claim)));
        self.read_each(needs).await
    }

    /// Returns the PersistentVolumeClaims whose data is on the fleet's nodes, even if no Pod uses them.
    async fn claims_of_local_volumes(&mut self) -> Result<Vec<ClaimName>, CommandError> {
        let mut view = View { claims: self.objects.claims.clone().into(), ..View::default() };
        self.connection.unchecked_session().read(&mut view, &[Need::LocalVolumes].into()).await;
        let local = view.facts.local_volumes.take().unwrap_or_default();
        self.store(view.facts)?;
        self.objects.left_out.extend(local.why_unlisted.iter().map(|why| format!("local volumes without a Pod: {why}")));
        Ok(self.objects.nodes.values().flat_map(|node| local.on(node)).cloned().collect())
    }

    /// Reads the Deployments of the Pods. Their strategies decide whether a rollout can prevent an outage.
    async fn read_deployments(&mut self) -> Result<(), CommandError> {
        let connection = self.connection;
        let namespaces = namespaces_with_deployments(&self.objects.pods);
        let read = async |namespace| (namespace, fleet::deployments(&connection.unchecked_session(), namespace).await);
        let mut lists = stream::iter(namespaces.iter().map(String::as_str)).map(read).buffered(AT_ONCE);
        while let Some((namespace, list)) = lists.next().await {
            match list {
                Ok(list) => self.objects.deployments.extend(list.into_iter().map(Deployment::with_its_key)),
                Err(why) => self.leave_out(&format!("the Deployments in namespace {namespace}"), &why)?,
            }
        }
        Ok(())
    }

    /// Reads the requested objects concurrently, each request in its own session, and stores them.
    async fn read_each(&mut self, needs: BTreeSet<Need>) -> Result<(), CommandError> {
        let connection = self.connection;
        let claims = Vec::from_iter(self.objects.claims.values().cloned());
        let claim_on = BTreeMap::from_iter(claims.iter().filter_map(|claim| Some((claim.node()?, claim))));
        let read = async |need: Need| {
            // An error about the Pods of a node names the NodePool of its NodeClaim.
            let claim = if let Need::PodsOn(node) = &need { claim_on.get(node.as_str()).copied() } else { None };
            let mut view = View::default();
            view.claims.extend(claim.map(|claim| (claim.metadata.name.clone(), claim.clone())));
            connection.unchecked_session().read(&mut view, &[need].into()).await;
            view.facts
        };
        let mut answers = stream::iter(needs).map(read).buffered(AT_ONCE);
        while let Some(facts) = answers.next().await {
            self.store(facts)?;
        }
        Ok(())
    }

    /// Adds the objects that were read to the fleet. Fails if a request failed for a reason other than a size limit.
    fn store(&mut self, facts: Facts) -> Result<(), CommandError> {
        facts.failed.iter().try_for_each(|(need, why)| self.leave_out(&need.to_string(), why))?;
        let objects = &mut self.objects;
        objects.nodes.extend(facts.nodes_of_pool.values().flat_map(|nodes| nodes.as_ref().clone()));
        objects.nodes.extend(facts.nodes.into_iter().filter_map(|(name, whole)| Some((name, whole?))));
        for (node, pods) in facts.pods_on {
            objects.sampled.get_or_insert_default().insert(node);
            objects.pods.extend(pods.iter().cloned().map(Shared::from));
        }
        objects.budgets.get_or_insert_default().extend(facts.budgets.into_values().flat_map(|budgets| budgets.into_vec()));
        objects.min_ready.0.extend(facts.min_ready.0);
        for ((namespace, _), scales) in facts.scales {
            objects.scales.entry(namespace).or_default().extend(scales);
        }
        objects.volumes.extend(facts.volumes);
        objects.rollout_namespaces.extend(facts.rollout_namespaces.into_iter().flatten());
        Ok(())
    }

    /// Records that a list was left out because it exceeds a size limit. Returns an error for any other failure.
    fn leave_out(&mut self, list: &str, why: &Unread) -> Result<(), CommandError> {
        match why {
            Unread::OverLimit(why) => self.objects.left_out.push(format!("{list}: {why}")),
            Unread::Failed(why) | Unread::Forbidden(why) | Unread::Postponed(why) => return Err(fail(ExitCode::NotConnected, why)),
        }
        Ok(())
    }
}

/// Returns the namespaces in which at least one of these Pods belongs to a Deployment.
fn namespaces_with_deployments(pods: &[Shared<Pod>]) -> BTreeSet<String> {
    let deployments = pods.iter().filter_map(|pod| Workload::of(pod)).filter(|workload| workload.kind() == "Deployment");
    deployments.map(|workload| workload.namespace().to_owned()).collect()
}
