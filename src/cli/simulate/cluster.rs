//! Reads the fleet of a cluster: NodePools, NodeClaims, their Nodes, and the Pods on some of the Nodes with their budgets and volumes.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, stream};

use super::{ClusterArgs, files::Found};
use crate::{
    api::{
        deployment::{Deployment, Deployments},
        pod::Pod,
        scale::{Controller, Scales},
        shared::Shared,
    },
    cli::{
        ExitCode,
        exit::{Ended, fail},
        reach::{ReachArgs, Reached},
    },
    cluster::Cluster,
    kube::fleet::{self, fleet},
    pods::{volume_claims, workload::Workload},
    view::{NO_NODE, NO_POOL, Need, Unread, View},
    world::scenario::objects::Objects,
};

/// Nodes whose Pods are read, by one request each. They are evenly spread over all names.
const SAMPLE: usize = 200;
/// A session has the limits of a pass, which reads far fewer Pods.
const IN_A_SESSION: usize = 16;
const VOLUMES_IN_A_SESSION: usize = 100;
const NAMESPACES_AT_ONCE: usize = 4;

/// The fleet of the cluster; nothing unless `--from-cluster` asks for it.
pub fn found(args: &ClusterArgs) -> Result<Found, ExitCode> {
    let mut found = Found::default();
    if !args.fleet.from_cluster {
        return Ok(found);
    }
    let reach = ReachArgs { setup: args.setup.clone(), connection: args.connection.clone() };
    let code = reach.run(async |reached| {
        found = load(reached).await?;
        Ok(ExitCode::Done)
    });
    if code == ExitCode::Done { Ok(found) } else { Err(code) }
}

async fn load(reached: &Reached) -> Result<Found, Ended> {
    let session = reached.unproven();
    let mut view = fleet(&session).await.map_err(|error| reached.not_ready(&error))?;
    let config = reached.config(&session).await;
    for unreadable in &view.unreadable {
        crate::cli::exit::say(&format!(
            "warning: {} {} can't be read and is left out: {}",
            unreadable.kind, unreadable.name, unreadable.why
        ));
    }
    let needs: BTreeSet<Need> = view.pools.keys().cloned().chain([NO_POOL.into()]).map(Need::NodesOfPool).collect();
    session.read(&mut view, &needs).await;
    let named: BTreeSet<String> = view.claims.values().filter_map(|claim| claim.node().map(str::to_owned)).collect();
    let others: BTreeSet<String> = view.nodes_of_pool(NO_POOL).into_iter().flat_map(BTreeMap::keys).cloned().collect();
    let [mut sample, of_others] =
        [&named, &others].map(|all| BTreeSet::from_iter(all.iter().step_by(all.len().div_ceil(SAMPLE).max(1)).cloned()));
    for nodes in Vec::from_iter(sample.iter().chain(&of_others)).chunks(IN_A_SESSION) {
        let needs = nodes.iter().flat_map(|node| [Need::Node((*node).clone()), Need::PodsOn((*node).clone())]);
        reached.unproven().read(&mut view, &needs.collect()).await;
    }
    // Pending Pods count in their workloads.
    reached.unproven().read(&mut view, &[Need::PodsOn(NO_NODE.into())].into()).await;
    let pods: Vec<Shared<Pod>> =
        std::mem::take(&mut view.facts.pods_on).into_values().flat_map(|pods| pods.to_vec()).map(Shared::from).collect();
    let namespaces: BTreeSet<Need> = pods.iter().map(|pod| Need::BudgetsIn(pod.metadata.namespace.clone())).collect();
    reached.unproven().read(&mut view, &namespaces).await;
    if config.rollouts {
        reached.unproven().read(&mut view, &[Need::RolloutNamespaces].into()).await;
    }
    // Beside a sample of the Pods, the true numbers would show missing ones.
    if sample == named && of_others == others {
        let scale = |workload: Workload| Some(Need::Scales(workload.namespace().into(), Controller::of(workload.kind())?));
        reached.unproven().read(&mut view, &pods.iter().filter_map(|pod| scale(Workload::of(pod)?)).collect()).await;
    }
    let claims = pods.iter().flat_map(|pod| volume_claims(pod).map(|claim| Need::Volume(pod.metadata.namespace.clone(), claim.into())));
    for volumes in Vec::from_iter(claims).chunks(VOLUMES_IN_A_SESSION) {
        reached.unproven().read(&mut view, &volumes.iter().cloned().collect()).await;
    }
    for (need, why) in &view.facts.failed {
        leave_out(&need.to_string(), why)?;
    }
    let deployments = deployments(reached, &pods).await?;
    sample.retain(|node| !view.facts.failed.contains_key(&Need::PodsOn(node.clone())));
    let now = session.now();
    let sampled = (sample.len() < named.len()).then_some(sample);
    let View { policies, pools, claims, facts, .. } = view;
    let mut nodes: BTreeMap<_, _> = facts.nodes_of_pool.into_values().flat_map(|nodes| nodes.as_ref().clone()).collect();
    nodes.extend(facts.nodes.into_iter().filter_map(|(name, whole)| Some((name, whole?))));
    let budgets = facts.budgets.into_values().flat_map(|budgets| budgets.into_vec()).collect();
    let mut scales: BTreeMap<String, Scales> = BTreeMap::new();
    facts.scales.into_iter().for_each(|((namespace, _), found)| scales.entry(namespace).or_default().extend(found));
    let rollout_namespaces = facts.rollout_namespaces.unwrap_or_default();
    let objects = Objects {
        pools,
        claims,
        nodes,
        pods,
        volumes: facts.volumes,
        scales,
        deployments,
        rollout_namespaces,
        budgets: Some(budgets),
        sampled,
    };
    if objects.is_empty() {
        return Err(fail(ExitCode::Usage, "there is no NodePool in this cluster"));
    }
    Ok(Found { objects, policies, now: Some(now), config: Some(config), ..Found::default() })
}

/// Their strategies decide whether a rollout can end a gap.
async fn deployments(reached: &Reached, pods: &[Shared<Pod>]) -> Result<Deployments, Ended> {
    let workloads = pods.iter().filter_map(|pod| Workload::of(pod)).filter(|workload| workload.kind() == "Deployment");
    let namespaces = BTreeSet::from_iter(workloads.map(|workload| workload.namespace().to_owned()));
    let read = async |namespace| (namespace, fleet::deployments(&reached.unproven(), namespace).await);
    let lists: Vec<_> = stream::iter(namespaces.iter().map(String::as_str)).map(read).buffered(NAMESPACES_AT_ONCE).collect().await;
    let mut deployments = Deployments::new();
    for (namespace, list) in lists {
        match list {
            Ok(list) => deployments.extend(list.into_iter().map(Deployment::with_its_key)),
            Err(why) => leave_out(&format!("the Deployments of namespace {namespace}"), &why)?,
        }
    }
    Ok(deployments)
}

fn leave_out(objects: &str, why: &Unread) -> Result<(), Ended> {
    match why {
        Unread::OverLimit(why) => crate::cli::exit::say(&format!("warning: {objects} are left out: {why}")),
        Unread::Failed(why) => return Err(fail(ExitCode::Failed, why)),
    }
    Ok(())
}
