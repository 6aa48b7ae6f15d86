//! Builds the placeholder Pod: its size, its affinity, and the writes that create and delete it.

use crate::{
    api::karpenter::NodeClaim,
    effect::{Effect, PlaceholderWrite},
    rotation::{context::PoolContext, step::Planned},
};

pub(super) mod affinity;
pub(super) mod dry_run;
pub(super) mod labels;
pub(crate) mod mutation;
pub mod pod;
pub(crate) mod request;
pub(super) mod size;
pub(super) mod smaller;
pub(super) mod startup;

/// Returns the write that creates the NodeClaim's placeholder.
pub(super) fn create(claim: &NodeClaim, surge: &size::Surge) -> Effect {
    Effect::Placeholder(PlaceholderWrite::Create { pod: surge.pod.clone(), claim: claim.metadata.name.clone() })
}

/// Returns the optional write that deletes the placeholder `pod` of this NodeClaim.
pub(super) fn delete(context: &PoolContext<'_>, pod: &str, claim: &str) -> Planned {
    let namespace = context.config.placeholder.namespace.clone();
    let delete = PlaceholderWrite::Delete { namespace, name: pod.into(), claim: claim.into() };
    context.dispensable(Effect::Placeholder(delete)).gone_is_fine()
}
