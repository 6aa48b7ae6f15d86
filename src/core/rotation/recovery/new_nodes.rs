//! Checks new nodes by the Pods that run on them: one of a long-running workload, and those of the DaemonSets that were
//! Ready on the old node. Pods that fit on old nodes say nothing about an AMI.

use std::{cmp::Reverse, collections::BTreeSet};

use chrono::{SubsecRound, TimeDelta};

use crate::{
    api::{karpenter::NodeClaim, line::one_line, time::Time},
    pods::{daemons, workload::is_serving},
    rotation::{
        context::PoolContext,
        records::canary::{Cause, Halt, NewNodes, Scope},
    },
    view::Missing,
};

/// The newest nodes that are checked. Nodes without workloads may be replaced beside the canary.
const NODES: usize = 10;
/// The most DaemonSets that are checked.
const DAEMON_SETS: usize = 30;
/// A DaemonSet without a Pod on a node of this age isn't meant for that node. Its Pod on the old node can't tell: Kubernetes
/// replaces the node affinity there.
const CONTROLLER: TimeDelta = TimeDelta::minutes(1);

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Health {
    NoNewNode,
    /// The Pods of DaemonSets still have time.
    Starting,
    /// This much runs on a new node.
    Healthy(Scope),
    Failed(Halt),
}

/// Returns the check for the replacement of this node, among the nodes that are created from `since` on.
pub fn replacing(context: &PoolContext<'_>, old: &NodeClaim, since: Time) -> Result<NewNodes, Missing> {
    // Anybody can make Pods look like those of DaemonSets, so namespaces take turns.
    let ready = Vec::from_iter(daemons::ready(context.view.pods_of_claim(old)?));
    let namespaces = ready.chunk_by(|(_, one), (_, other)| one.metadata.namespace == other.metadata.namespace);
    let in_turns: BTreeSet<(usize, &String)> = namespaces.flat_map(|alike| alike.iter().map(|(name, _)| name).enumerate()).collect();
    Ok(NewNodes { since, daemon_sets: in_turns.into_iter().take(DAEMON_SETS).map(|(_, name)| name.clone()).collect() })
}

/// Returns whether this node runs a long-running workload, or only DaemonSets and Pods that don't come back.
pub fn scope_of(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Scope, Missing> {
    let pods = context.view.or_default(context.view.pods_of_claim(claim))?;
    Ok(if pods.ready_workloads().is_empty() { Scope::DaemonSets } else { Scope::Workloads })
}

/// Returns the first of the DaemonSets that is not Ready on this Node.
pub fn unready<'a>(context: &PoolContext<'_>, nodes: &'a NewNodes, node: &str) -> Result<Option<&'a String>, Missing> {
    let there = daemons::by_name(context.view.pods_on(node)?);
    let may_still_come = !is_ready_for(context, node, CONTROLLER);
    Ok(nodes.daemon_sets.iter().find(|name| there.get(*name).map_or(may_still_come, |pod| !is_serving(pod))))
}

/// Whether Karpenter initialized this Node at least so long ago.
pub fn is_ready_for(context: &PoolContext<'_>, node: &str, span: TimeDelta) -> bool {
    let mut claims = context.claim_on(node).into_iter().chain(context.view.claims.values().map(|claim| &**claim));
    claims.find(|claim| claim.node() == Some(node)).is_some_and(|claim| has_been_ready_for(context, claim, span))
}

fn has_been_ready_for(context: &PoolContext<'_>, claim: &NodeClaim, span: TimeDelta) -> bool {
    let since = claim.condition("Initialized").and_then(|condition| condition.last_transition_time.or(claim.metadata.creation_timestamp));
    since.is_some_and(|since| context.now - since >= span)
}

fn has_had_its_time(context: &PoolContext<'_>, claim: &NodeClaim) -> bool {
    has_been_ready_for(context, claim, context.settings().settle_timeout)
}

/// Returns the halt for a DaemonSet that has had its time on this node. Older nodes are no evidence from then on.
pub fn halt(context: &PoolContext<'_>, nodes: &NewNodes, daemon_set: &str, new: &NodeClaim) -> Halt {
    let node = new.node().unwrap_or_default();
    let since = new.metadata.creation_timestamp.unwrap_or(nodes.since);
    Halt {
        at: context.now.trunc_subsecs(0),
        why: one_line(&format!("DaemonSet {daemon_set} was Ready on the old node, but is not Ready on the new Node {node}")).into(),
        cause: Cause::DaemonSet(NewNodes { since, ..nodes.clone() }),
    }
}

/// Checks the new nodes, the newest first, until one shows all that is `wanted` or has failed.
pub fn health(context: &PoolContext<'_>, nodes: &NewNodes, wanted: Scope) -> Result<Health, Missing> {
    let new = created_since(context, nodes.since);
    let settled = new.iter().copied().find(|claim| has_had_its_time(context, claim));
    let read = new.iter().copied().take(NODES).chain(settled).map(|claim| {
        let unready = context.view.or_default(unready(context, nodes, claim.node().unwrap_or_default()))?;
        Ok((claim, unready, scope_of(context, claim)?))
    });
    let mut health = Health::NoNewNode;
    for (claim, unready, shown) in Missing::all(read)? {
        match unready {
            None if wanted <= shown => return Ok(Health::Healthy(wanted)),
            None if health == Health::Starting => {}
            None => health = Health::Healthy(shown),
            Some(_) if !has_had_its_time(context, claim) => health = Health::Starting,
            Some(daemon_set) => return Ok(Health::Failed(halt(context, nodes, daemon_set, claim))),
        }
    }
    Ok(health)
}

/// Returns the halt if the AMI has turned bad since the canary passed. While all is well, this reads only one node.
pub fn later_failure(context: &PoolContext<'_>, nodes: &NewNodes) -> Result<Option<Halt>, Missing> {
    let settled = created_since(context, nodes.since).into_iter().find(|claim| has_had_its_time(context, claim));
    let Some(node) = settled.and_then(NodeClaim::node) else { return Ok(None) };
    if context.view.or_default(unready(context, nodes, node))?.is_none() {
        return Ok(None);
    }
    Ok(match health(context, nodes, Scope::DaemonSets)? {
        Health::Failed(halt) => Some(halt),
        Health::NoNewNode | Health::Starting | Health::Healthy(_) => None,
    })
}

/// Returns the new nodes, the newest first. A drifted node has another AMI than the next one, so it is left out.
fn created_since<'a>(context: &PoolContext<'a>, since: Time) -> Vec<&'a NodeClaim> {
    // Karpenter may launch the replacement in a NodePool with a higher weight.
    let takes_pods =
        |pool: &str| pool == context.name() || context.view.pools.get(pool).is_some_and(|pool| context.pool.takes_overflow_of(pool));
    let is_new = |claim: &&NodeClaim| claim.metadata.creation_timestamp >= Some(since) && claim.pool().is_some_and(takes_pods);
    let stays = |claim: &&NodeClaim| claim.is("Initialized") && !claim.is_leaving() && claim.drifted_at().is_none();
    let mut new = Vec::from_iter(context.view.claims.values().map(|claim| &**claim).filter(is_new).filter(stays));
    new.sort_by_key(|claim| Reverse(claim.metadata.creation_timestamp));
    new
}
