//! The taint on the nodes that the open window will replace. Without it, Pods move from one of them to the next.

use crate::{
    api::{keys, marks::Marks},
    effect::{Effect, NodeWrite},
    policy::Way,
    rotation::{
        karpenter::room,
        scene::Scene,
        step::{Assessment, GateCode, Planned},
    },
    view::Missing,
};

/// Nodes that one pass writes.
const IN_A_PASS: usize = 100;

/// The writes that add and remove taints. It notes in `marks` whether any Node may have one.
pub fn writes(scene: &Scene<'_>, seen: &Assessment, marks: &mut Marks) -> Result<Vec<Planned>, Missing> {
    // A NodePool may lose its annotations. Its tainted nodes are still due then.
    if !marks.tainted && (seen.due.is_empty() || scene.settings().by != Way::Karpenter) {
        return Ok(Vec::new());
    }
    let is_open = seen.gates.iter().all(|gate| !gate.stops_karpenter() || gate.code == GateCode::FailurePause);
    let open = scene.schedule.open_part(scene.now).filter(|_| is_open && room::obstacle(scene, seen, marks).is_none());
    let starts = open.zip(seen.derivation).map_or(0, |(open, derivation)| derivation.starts_in(open.end - scene.now, scene.settings()));
    let next = &seen.candidates[..seen.candidates.len().min(usize::try_from(starts).unwrap_or_default())];

    let nodes = scene.view.nodes_of_pool(scene.name())?;
    let is_tainted = |node: &str| nodes.get(node).is_some_and(|node| node.metadata.label(keys::DUE).is_some());
    let staying = scene.claims.iter().filter(|claim| !claim.metadata.is_deleting());
    let searched = staying.filter(|claim| marks.tainted || scene.is_due(&claim.metadata.name));
    let tainted: Vec<_> =
        searched.filter_map(|claim| Some((&claim.metadata.name, claim.node().filter(|node| is_tainted(node))?))).collect();
    marks.tainted = !(next.is_empty() && tainted.is_empty());
    let stale = tainted.into_iter().filter(|(claim, _)| open.is_none() || !scene.is_due(claim)).map(|(_, node)| (node, false));
    let missing = next.iter().filter(|candidate| !is_tainted(&candidate.node)).map(|candidate| (candidate.node.as_str(), true));
    let write = |(node, is_due): (&str, bool)| scene.dispensable(Effect::Node(node.into(), NodeWrite::Taint { is_due })).gone_is_fine();
    Ok(missing.chain(stale).take(IN_A_PASS).map(write).collect())
}
