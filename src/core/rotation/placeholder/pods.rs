//! Finds placeholders in the View.

use std::{collections::BTreeSet, ops::Deref};

use crate::{
    api::{keys, pod::Pod},
    effect::{Effect, PlaceholderWrite},
    rotation::step::Say,
    surge::{claim_of, placeholder_name, surge_for_label},
    view::View,
};

pub fn placeholder_of<'a>(view: &'a View, claim: &str) -> Option<&'a Pod> {
    view.placeholders.get(&placeholder_name(claim)).map(Deref::deref)
}

/// The names of all placeholders that name this rotation.
pub fn placeholders_of<'a>(view: &'a View, claim: &str) -> impl Iterator<Item = &'a String> {
    view.placeholders.iter().filter(move |(_, pod)| claim_of(pod) == Some(claim)).map(|(name, _)| name)
}

/// Placeholders of no anchored rotation, each with its deletion and the words for it.
pub fn leftovers<'a>(view: &'a View, anchored: &BTreeSet<String>) -> impl Iterator<Item = (&'a Pod, Effect, Say)> {
    view.placeholders.iter().filter_map(|(name, pod)| {
        let meta = &pod.metadata;
        // The annotation decides. If somebody removed it, the label has the name.
        let by_label = || meta.label(keys::SURGE_FOR).filter(|label| !anchored.iter().any(|claim| surge_for_label(claim) == **label));
        let claim = claim_of(pod).map_or_else(by_label, |claim| Some(claim).filter(|claim| !anchored.contains(*claim)))?;
        let delete = PlaceholderWrite::Delete { namespace: meta.namespace.clone(), name: name.clone(), claim: claim.into() };
        let say = Say::Log(format!("deleted the placeholder {name} of {claim}, whose rotation is not in flight"));
        Some((&**pod, Effect::Placeholder(delete), say))
    })
}
