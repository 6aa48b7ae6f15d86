//! A new node is proved by Pods that run on it: one of a workload, and those of the DaemonSets that were Ready on the old
//! node. Pods that fit on old nodes say nothing about a machine image.

use std::{cmp::Reverse, collections::BTreeSet};

use chrono::TimeDelta;

use crate::{
    api::{karpenter::NodeClaim, time::Time},
    pods::{daemons, workload::is_serving},
    rotation::{context::PoolContext, records::moved::Trial},
    view::Missing,
};

/// The newest nodes that are looked at.
const NODES: usize = 3;
/// The DaemonSets that a trial names.
const DAEMON_SETS: usize = 30;
/// A DaemonSet without a Pod on a node of this age isn't meant for that node. Its Pod on the old node can't tell: Kubernetes
/// replaces the node affinity there.
const CONTROLLER: TimeDelta = TimeDelta::minutes(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Proof {
    Given,
    /// No new node has such Pods.
    Lacking,
    /// The Pods of DaemonSets still have time.
    Starting,
}

/// The trial for the replacement of this node. Nodes from `since` on are new.
pub fn trial(context: &PoolContext<'_>, old: &NodeClaim, since: Time) -> Result<Trial, Missing> {
    let pods = context.view.pods_of_claim(old)?;
    // Anybody can make Pods look like those of DaemonSets, so namespaces take turns.
    let ready = Vec::from_iter(daemons::ready(pods));
    let namespaces = ready.chunk_by(|(_, one), (_, other)| one.metadata.namespace == other.metadata.namespace);
    let in_turns: BTreeSet<(usize, &String)> = namespaces.flat_map(|alike| alike.iter().map(|(name, _)| name).enumerate()).collect();
    Ok(Trial {
        since,
        daemon_sets: in_turns.into_iter().take(DAEMON_SETS).map(|(_, name)| name.clone()).collect(),
        has_workload: !pods.ready_workloads().is_empty(),
        is_passed: false,
        failure: None,
    })
}

/// The first DaemonSet of the trial that is not Ready on this Node.
pub fn unready<'a>(context: &PoolContext<'_>, trial: &'a Trial, node: &str) -> Result<Option<&'a String>, Missing> {
    let there = daemons::by_name(context.view.pods_on(node)?);
    let may_still_come = !is_ready_for(context, node, CONTROLLER);
    Ok(trial.daemon_sets.iter().find(|name| there.get(*name).map_or(may_still_come, |pod| !is_serving(pod))))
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

/// Notes that a DaemonSet has had its time on this node. Older nodes prove nothing from then on.
pub fn fail(trial: &mut Trial, daemon_set: &str, new: &NodeClaim) {
    let node = new.node().unwrap_or_default();
    trial.failure = Some(format!("DaemonSet {daemon_set} was Ready on the old node, and is not on the new Node {node}"));
    trial.since = new.metadata.creation_timestamp.unwrap_or(trial.since);
    trial.is_passed = false;
}

/// Looks at the new nodes, and notes the result in the trial. One that is passed can still fail: the image may change.
pub fn look(context: &PoolContext<'_>, trial: &mut Trial) -> Result<Proof, Missing> {
    let new = new_nodes(context, trial.since);
    let has_had_its_time = |claim: &NodeClaim| has_been_ready_for(context, claim, context.settings().settle_timeout);
    let settled = new.iter().copied().find(|claim| has_had_its_time(claim));
    let unready =
        |claim: &NodeClaim| context.view.or_default(unready(context, trial, claim.node().unwrap_or_default()).map(|name| name.cloned()));
    if trial.is_passed && settled.map_or(Ok(None), unready)?.is_none() {
        return Ok(Proof::Given);
    }
    let read = new.iter().copied().take(NODES).chain(settled).map(|claim| {
        let has_workload = !context.view.or_default(context.view.pods_of_claim(claim))?.ready_workloads().is_empty();
        Ok((claim, unready(claim)?, has_workload))
    });
    let mut proof = Proof::Lacking;
    for (claim, unready, has_workload) in Missing::all(read)? {
        let is_noted = trial.failure.is_some() && claim.metadata.creation_timestamp == Some(trial.since);
        match unready {
            None if trial.has_workload && !has_workload => {}
            None => {
                trial.is_passed = true;
                trial.failure = None;
                return Ok(Proof::Given);
            }
            Some(_) if is_noted => {}
            Some(_) if !has_had_its_time(claim) => proof = Proof::Starting,
            Some(daemon_set) => {
                fail(trial, &daemon_set, claim);
                return Ok(Proof::Lacking);
            }
        }
    }
    Ok(proof)
}

/// The newest is first. A drifted node has another image than the next one.
fn new_nodes<'a>(context: &PoolContext<'a>, since: Time) -> Vec<&'a NodeClaim> {
    // Karpenter may bring the replacement in a heavier pool.
    let takes_pods =
        |pool: &str| pool == context.name() || context.view.pools.get(pool).is_some_and(|pool| context.pool.takes_overflow_of(pool));
    let is_new = |claim: &&NodeClaim| claim.metadata.creation_timestamp >= Some(since) && claim.pool().is_some_and(takes_pods);
    let stays = |claim: &&NodeClaim| claim.is("Initialized") && !claim.is_leaving() && claim.drifted_at().is_none();
    let mut new = Vec::from_iter(context.view.claims.values().map(|claim| &**claim).filter(is_new).filter(stays));
    new.sort_by_key(|claim| Reverse(claim.metadata.creation_timestamp));
    new
}
