//! We ask for no more nodes than `spec.limits` holds. Karpenter doesn't see to that: it leaves out each node that it
//! has begun to replace.

use std::collections::{BTreeMap, BTreeSet};

use noderotation::world::size::Size;
use noderotation_core::{
    api::{karpenter::NodeClaim, time::Time},
    headroom::shares_pods,
};

use super::{
    Ruling,
    history::{History, Start, StartKind},
    in_flight::is_past_its_bound,
    snapshot::{Origin, Pool, is_leaving, is_waiting_mark},
};

pub fn no_more_nodes_are_asked_for_than_the_limits_hold(history: &History) -> Ruling {
    if history.is_forged {
        return Ok(());
    }
    let mut prelaunched = BTreeSet::new();
    for pass in history.passes.iter().filter(|pass| !pass.starts.is_empty()) {
        let read = history.read_by(pass);
        for pool in &read.pools {
            let starts: Vec<&Start> = pass.starts.iter().filter(|start| start.pool == pool.name()).collect();
            let (mut asked, host) = (new_nodes(pool, &starts), read.destination(pool));
            // A placeholder takes the empty node of an earlier attempt, and asks for no other.
            if host.claims().any(|claim| claim.is_for_placeholder() && !is_leaving(claim) && read.pods_on(claim).next().is_none()) {
                asked.retain(|name, _| !starts.iter().any(|start| start.kind == StartKind::Anchor && start.name == *name));
            }
            // A node can have left between the lists of NodeClaims and NodePools.
            if asked.is_empty() || pass.decided > read.now || is_lone_mark(pool, &starts, read.now) {
                continue;
            }
            let waiting = pool.claims().filter(|claim| is_waiting_mark(claim) && !prelaunched.contains(&claim.metadata.name));
            for claim in waiting {
                asked.entry(&claim.metadata.name).or_insert(capacity(claim));
            }
            let nodes_of = |host: &Pool| {
                let present = host.claims().filter(|claim| is_charged(host, claim)).map(capacity);
                Vec::from_iter(present.chain(asked.values().copied()))
            };
            let mut siblings = read.pools.iter().filter(|other| shares_pods(&pool.object, &other.object));
            let nodes = nodes_of(host);
            if !fit_limits(host, &nodes) && !siblings.any(|sibling| fit_limits(sibling, &nodes_of(sibling))) {
                let limits = &host.object.spec.limits;
                return Err(format!("{}: nodes for {:?} make {}, and the limits are {limits:?}", read.now, asked.keys(), nodes.len()));
            }
        }
        let prelaunches = pass.starts.iter().filter(|start| matches!(start.kind, StartKind::Prelaunch(_)));
        prelaunched.extend(prelaunches.map(|start| &start.name));
    }
    Ok(())
}

/// The least size of each node that these starts ask for, by its old NodeClaim. A rotation's later placeholders take
/// the place of its first.
fn new_nodes<'a>(pool: &Pool, starts: &[&'a Start]) -> BTreeMap<&'a str, Size> {
    let size = |start: &Start| match start.kind {
        StartKind::Mark => pool.claim(&start.name).map(capacity),
        StartKind::Prelaunch(request) => Some(request),
        StartKind::Surge(request) => {
            starts.iter().any(|other| other.kind == StartKind::Anchor && other.name == start.name).then_some(request)
        }
        StartKind::Anchor | StartKind::AfterJobs | StartKind::Taint => None,
    };
    starts.iter().filter_map(|start| Some((start.name.as_str(), size(start)?))).collect()
}

/// One mark at a time leaves the limits to Karpenter, as drift does. The Pods may need no new node at all. A stuck
/// drain by placeholder may never end, so the mark doesn't wait for it.
fn is_lone_mark(pool: &Pool, starts: &[&Start], now: Time) -> bool {
    let kinds: Vec<StartKind> = starts.iter().map(|start| start.kind).filter(|kind| *kind != StartKind::Taint).collect();
    let are_anchored_stuck = pool.in_slots().all(|claim| is_past_its_bound(pool, claim, now));
    kinds == [StartKind::Mark] && pool.flights_by_karpenter().is_empty() && are_anchored_stuck
}

/// Nodes that others remove have made room. Those of our own rotations stay until their drain is over.
fn is_charged(pool: &Pool, claim: &NodeClaim) -> bool {
    let name = &claim.metadata.name;
    let is_ours = pool.is_anchored(name) || pool.commands.get(name) == Some(&Origin::Mark);
    !is_leaving(claim) || (is_ours && !pool.terminating.contains(name))
}

pub fn capacity(claim: &NodeClaim) -> Size {
    Size::of_raw(&claim.status.capacity)
}

pub fn fit_limits(pool: &Pool, nodes: &[Size]) -> bool {
    nodes.iter().fold(Size::default(), |sum, node| sum + *node).is_within_limits(nodes.len(), &pool.object)
}
