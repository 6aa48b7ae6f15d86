//! Placeholders for marked nodes that queue. Karpenter begins no replacement while a Pod of it would fit a node that is
//! still starting, so it launches about one node at a time. Placeholders bring the nodes side by side. They decide
//! nothing: Karpenter still checks that the Pods fit, and launches what is missing.

use super::{
    attempt::{self, Sizing, Surge},
    ending::delete_placeholder,
    pod::placeholder_of,
    rehearsal,
};
use crate::{
    api::{events::Reason, karpenter::NodeClaim, marks::Marks},
    effect::{Effect, NodeWrite},
    pods::node_of,
    rotation::{
        scene::Scene,
        step::{Move, Planned},
    },
    view::Missing,
};

/// Creates the placeholders that the new record orders, and frees the room of those that have a node.
pub fn launch(scene: &Scene<'_>, marks: &Marks) -> Result<Move, Missing> {
    let ordered = || marks.claims.iter().filter(|(_, mark)| mark.ordered).map(|(name, _)| name);
    let new = ordered().filter(|name| scene.marks.claims.get(*name).is_some_and(|before| !before.ordered));
    let mut next = scene.view.or_default(create(scene, new.filter_map(|name| scene.claim(name))))?;
    for name in ordered() {
        let Some((pod, node)) = placeholder_of(scene.view, name).and_then(|pod| Some((pod, node_of(pod)?))) else { continue };
        if scene.policy.is_some() && scene.claim_on(node).is_some_and(|host| !scene.is_due(&host.metadata.name)) {
            // Karpenter removes empty nodes before it looks at drifted ones. The sweep ends the protection.
            next.effects.push(scene.dispensable(Effect::Node(node.into(), NodeWrite::Freeze { claim: name.clone() })));
        }
        next.effects.push(delete_placeholder(scene, &pod.metadata.name, name));
    }
    Ok(next)
}

fn create<'a>(scene: &Scene<'_>, claims: impl Iterator<Item = &'a NodeClaim>) -> Result<Move, Missing> {
    let mut next = Move::default();
    for (claim, sizing) in Missing::all(claims.map(|claim| Ok((claim, attempt::surge(scene, claim)?))))? {
        let Sizing::Done(surge @ Surge { shortfall: None, .. }) = sizing else { continue };
        let create = attempt::create_placeholder(scene, claim, &surge);
        // One dry run speaks for all. A placeholder that loses its label would stay for good.
        if next.effects.is_empty()
            && let Some(gate) = rehearsal::start(scene, claim, Move { effects: vec![create.clone()], ..Move::default() })?.gate
        {
            let message = format!("Karpenter goes on without placeholders, and so more slowly. Their dry run says: {}", gate.detail);
            next.tell(scene.notice(Reason::SurgeRefused, message));
            break;
        }
        // Without its record, each pass would sweep it and create it anew.
        next.effects.push(Planned { needs_earlier: true, ..scene.dispensable(create.effect) });
    }
    Ok(next)
}
