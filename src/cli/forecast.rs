//! Estimates when each node is replaced, for `plan`, `rotate`, `open`, `nodes` and `status`.
//!
//! This module reads the Nodes and Pods that a pass doesn't need. The estimate itself is in
//! `rotation::report::estimate`.

use std::collections::{BTreeMap, BTreeSet};

use noderotation_core::{
    api::{karpenter::NodeClaim, keys, time::Time},
    pods::workload::{Replicas, Workload},
    rotation::{
        context::Config,
        decide::{Decision, ROUNDS},
        report::estimate::{Basis, Estimate, HeldNodes},
    },
    view::{Need, View},
};

use super::{calendar::Calendar, connection::Connection};
use crate::{cluster::Cluster, pass::Look};

pub(crate) mod describe;

/// The number of nodes whose Pods are read in one session. A session has the request limits of a pass.
const BATCH: usize = 32;
/// The number of nodes whose Pods are kept in memory at a time.
const IN_MEMORY: usize = 2000;

/// How many nodes of each NodePool have their Pods checked by `status`, and by `plan` without a NodePool. Both must expect the
/// same expirations.
pub(super) const CHECKED: usize = 20;

/// The estimates, by NodePool name.
pub(super) type Estimates = BTreeMap<String, Estimate>;

/// Selects the nodes of a NodePool whose Pods are read. Each node costs two requests.
#[derive(Clone, Copy)]
pub(super) enum Depth<'a> {
    All,
    /// This many nodes: requested ones, then by deadline.
    First(usize),
    /// The NodeClaim with this name, and the requested ones that it may wait for.
    Only(&'a str),
}

/// Returns each NodePool's forecast of when its nodes are replaced. It first reads the Nodes and Pods that `depth`
/// selects, to find the nodes that can't be drained (held nodes).
pub(super) async fn read(connection: &Connection, look: &mut Look, config: &Config, depth: Depth<'_>) -> Estimates {
    let Look { view, decision, .. } = look;
    let pools = Vec::from_iter(decision.steps.iter().filter(|(_, step)| step.assessment.governed).map(|(pool, _)| pool));
    let unknown = pools.iter().filter(|pool| view.nodes_of_pool(pool).is_err());
    let lists: BTreeSet<Need> = unknown.map(|pool| Need::NodesOfPool((*pool).clone())).collect();
    connection.unchecked_session().read(view, &lists).await;

    let wanted =
        |pool: &&String| selected_claims(view.claims_of(pool), depth).into_iter().map(|claim| ((*pool).clone(), claim)).collect::<Vec<_>>();
    let wanted: Vec<(String, String)> = pools.iter().flat_map(wanted).collect();
    let mut holds = known_holds(look.basis(config));
    for group in wanted.chunks(IN_MEMORY) {
        let mut counted = if wanted.len() > BATCH { count_replicas(connection, &mut look.view, group).await } else { BTreeMap::new() };
        for batch in group.chunks(BATCH) {
            let session = connection.unchecked_session();
            for _ in 0..ROUNDS {
                let needs = add_batch_holds(look.basis(config), batch, &mut holds);
                if needs.is_empty() {
                    break;
                }
                read_unless_counted(&session, &mut look.view, needs, &mut counted).await;
            }
            // The next batch's limit on volumes starts at zero.
            if wanted.len() > BATCH {
                look.view.facts.volumes.clear();
            }
        }
        if wanted.len() > IN_MEMORY {
            look.view.facts.pods_on.clear();
            look.view.facts.nodes.clear();
        }
    }
    compute(look.basis(config), &look.decision, &holds)
}

/// Adds the holds of these NodeClaims, each given with its NodePool, and returns what is still to be read for them.
fn add_batch_holds(basis: Basis<'_>, batch: &[(String, String)], holds: &mut HeldNodes) -> BTreeSet<Need> {
    let mut needs = BTreeSet::new();
    for of_pool in batch.chunk_by(|(one, _), (other, _)| one == other) {
        let claims: Vec<String> = of_pool.iter().map(|(_, claim)| claim.clone()).collect();
        needs.extend(basis.add_holds(&of_pool[0].0, &claims, holds));
    }
    needs
}

/// Reads the Pods on the nodes of these NodeClaims, and returns the replicas of each workload on all nodes that were read.
async fn count_replicas(connection: &Connection, view: &mut View, claims: &[(String, String)]) -> BTreeMap<Workload, Replicas> {
    for batch in claims.chunks(BATCH) {
        let nodes = batch.iter().filter_map(|(_, claim)| view.claims.get(claim)?.node());
        let needs = nodes.filter(|node| view.pods_on(node).is_err()).map(|node| Need::PodsOn(node.into())).collect();
        connection.unchecked_session().read(view, &needs).await;
    }
    let mut counted: BTreeMap<Workload, Replicas> = BTreeMap::new();
    for pod in view.facts.pods_on.values().flat_map(|pods| pods.iter()) {
        if let Some(workload) = Workload::of(pod) {
            counted.entry(workload).or_default().add(pod);
        }
    }
    counted
}

/// Reads what is needed. A workload whose desired Pods were all counted as Ready needs no list of its own, which would
/// transfer each Pod a second time.
async fn read_unless_counted(cluster: &impl Cluster, view: &mut View, needs: BTreeSet<Need>, counted: &mut BTreeMap<Workload, Replicas>) {
    let (of_workloads, others): (BTreeSet<_>, _) = needs.into_iter().partition(|need| matches!(need, Need::PodsOf(_)));
    cluster.read(view, &others).await;
    let mut lists = BTreeSet::new();
    for need in of_workloads {
        if let Need::PodsOf(workload) = &need
            && let Some(replicas) = counted.remove(workload)
            && view.scale(workload) == Ok(Some(replicas.ready_pods()))
        {
            view.facts.pods_of.insert(workload.clone(), replicas);
        } else {
            lists.insert(need);
        }
    }
    cluster.read(view, &lists).await;
}

/// Returns the holds of the nodes whose Pods have been read already. That costs no request.
fn known_holds(basis: Basis<'_>) -> HeldNodes {
    let view = basis.view;
    let is_read = |claim: &&NodeClaim| !claim.is_leaving() && claim.node().is_some_and(|node| view.facts.pods_on.contains_key(node));
    let mut holds = HeldNodes::new();
    for pool in view.pools.keys() {
        let claims = Vec::from_iter(view.claims_of(pool).filter(is_read).map(|claim| claim.metadata.name.clone()));
        if !claims.is_empty() {
            basis.add_holds(pool, &claims, &mut holds);
        }
    }
    holds
}

/// Returns the names of the NodeClaims that `depth` selects: requested ones, then by deadline. Those being removed are
/// skipped, unless a request may have overridden their hold.
fn selected_claims<'a>(claims: impl Iterator<Item = &'a NodeClaim>, depth: Depth<'_>) -> Vec<String> {
    let is_unrequested = |claim: &NodeClaim| claim.metadata.annotation(keys::ROTATE_REQUESTED).is_none();
    let mut staying = Vec::from_iter(claims.filter(|claim| !claim.is_leaving() || !is_unrequested(claim)));
    staying.sort_by_key(|claim| (is_unrequested(claim), claim.deadline().unwrap_or(Time::MAX_UTC), claim.metadata.creation_timestamp));
    match depth {
        Depth::All => {}
        Depth::First(count) => staying.truncate(count),
        Depth::Only(name) => staying.retain(|claim| claim.metadata.name == name || !is_unrequested(claim)),
    }
    staying.into_iter().map(|claim| claim.metadata.name.clone()).collect()
}

/// Estimates when each node of each NodePool is replaced, without reading the cluster. `holds` has the results of
/// checking whether nodes can be drained.
fn compute(basis: Basis<'_>, decision: &Decision, holds: &HeldNodes) -> Estimates {
    decision.steps.iter().map(|(pool, step)| (pool.clone(), basis.estimate(&step.assessment, holds))).collect()
}

/// Returns a date formatter for the time zone of the first NodePool that has a policy, or for UTC if none has.
pub(super) fn calendar(Look { view, decision, now, .. }: &Look) -> Calendar {
    let policy = decision.steps.values().find_map(|step| view.policies.get(step.assessment.policy.as_ref()?));
    Calendar { now: *now, zone: policy.map(|policy| policy.settings.zone()).unwrap_or_default() }
}

/// Returns the estimates from the Nodes and Pods that the View already contains.
pub(super) fn from_complete_view(look: &Look, config: &Config) -> Estimates {
    let basis = look.basis(config);
    compute(basis, &look.decision, &known_holds(basis))
}
