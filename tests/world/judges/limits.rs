//! We ask for no more nodes than `spec.limits` holds. Karpenter doesn't see to that: it leaves out each node that is
//! being drained.

use noderotation::world::size::Size;
use noderotation_core::{api::karpenter::NodeClaim, pods::node_of};

use super::{
    Ruling,
    history::{History, Pass, Start, StartKind},
    snapshot::{Pool, Snapshot, is_leaving},
};

pub fn no_more_nodes_are_asked_for_than_the_limits_hold(history: &History) -> Ruling {
    if history.is_forged {
        return Ok(());
    }
    // In a moving cluster, a node can have left between the lists of NodeClaims and NodePools.
    for pass in history.passes.iter().filter(|pass| pass.decided <= history.read_by(pass).now) {
        let read = history.read_by(pass);
        for (start, request) in first_placeholders(pass) {
            let Some((pool, claim)) = read.pool(&start.pool).and_then(|pool| Some((pool, pool.claim(&start.name)?))) else { continue };
            let mut hosts = read.siblings_for(pool, claim).chain([read.destination(pool)]);
            if !hosts.any(|host| has_empty_node(read, host) || has_room(host, request)) {
                let limits = &read.destination(pool).object.spec.limits;
                return Err(format!("{}: a node for {} exceeds the limits {limits:?}", read.now, start.name));
            }
        }
    }
    Ok(())
}

/// Returns the placeholders that begin a rotation, with their requests. A rotation's later ones take the place of its first.
fn first_placeholders(pass: &Pass) -> impl Iterator<Item = (&Start, Size)> {
    let is_anchored = |name: &String| pass.starts.iter().any(|other| other.kind == StartKind::Anchor && other.name == *name);
    pass.starts.iter().filter_map(move |start| match start.kind {
        StartKind::Surge(request) if is_anchored(&start.name) => Some((start, request)),
        _ => None,
    })
}

/// Whether an earlier attempt has left an empty node. A placeholder takes that, and asks for no other.
fn has_empty_node(cluster: &Snapshot, pool: &Pool) -> bool {
    // A pending placeholder waits for a node that is still launching.
    let is_reserved = |claim: &NodeClaim| {
        let mut placeholders = cluster.with_siblings(pool).flat_map(|pool| &pool.placeholders);
        placeholders.any(|pod| node_of(pod).map_or(!claim.is("Initialized"), |node| claim.node() == Some(node)))
    };
    let mut staying = pool.claims().filter(|claim| claim.is_for_placeholder() && !is_leaving(claim));
    staying.any(|claim| cluster.pods_on(claim).next().is_none() && !is_reserved(claim))
}

fn has_room(pool: &Pool, request: Size) -> bool {
    let present = pool.claims().filter(|claim| is_charged(pool, claim)).map(capacity);
    fit_limits(pool, &Vec::from_iter(present.chain([request])))
}

/// Nodes that others remove have made room. Those of our own rotations stay until their drain is over.
fn is_charged(pool: &Pool, claim: &NodeClaim) -> bool {
    let name = &claim.metadata.name;
    !is_leaving(claim) || (pool.is_anchored(name) && !pool.terminating.contains(name))
}

pub fn capacity(claim: &NodeClaim) -> Size {
    Size::of_raw(&claim.status.capacity)
}

pub fn fit_limits(pool: &Pool, nodes: &[Size]) -> bool {
    nodes.iter().fold(Size::default(), |sum, node| sum + *node).is_within_limits(nodes.len(), &pool.object)
}
