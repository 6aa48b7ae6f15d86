//! Creates the placeholder of a pending attempt again, if it is missing or useless.

use super::{attempt, drifted, launches, phase::Rotation};
use crate::{
    api::karpenter::NodeClaim,
    rotation::{
        context::PoolContext,
        step::Command,
        surge::{
            self,
            pod::{avoid_marked_nodes, placeholder_name, smaller_placeholder_of},
            request::Reservation,
            size::{self, Sizing},
        },
    },
    view::Missing,
};

/// Which placeholder an attempt needs next. Each text says why the present one is useless.
pub(super) enum Recreation {
    /// It has none.
    Missing,
    SameSize(String),
    /// One that fits on no node that is in use.
    WholeNode(String),
    /// The attempt starts over, with the size that the policy sets.
    StartOver(String),
}

/// Adds the writes to `next` that delete the attempt's placeholder, if it has one, and create another. They don't
/// extend its timeout.
pub(super) fn recreate_placeholder(
    context: &PoolContext<'_>,
    rotation: &Rotation<'_>,
    recreation: Recreation,
    mut next: Command,
) -> Result<Command, Missing> {
    let claim = rotation.claim;
    let name = &claim.metadata.name;
    let (reservation, why_useless) = match recreation {
        Recreation::Missing => (rotation.size, None),
        Recreation::SameSize(why) => (rotation.size, Some(why)),
        Recreation::WholeNode(why) => (Reservation::WholeNode, Some(why)),
        Recreation::StartOver(why) => (size::reservation(context), Some(why)),
    };
    let mut surge = match size::surge_with_size(reservation, context, claim)? {
        Sizing::Done(surge) => surge,
        Sizing::Failed(error) => {
            next.error = Some(error.clone());
            return Ok(next.waiting(error));
        }
    };
    // After a new AMI, the next larger node is due too. With several slots, every placeholder avoids those.
    if !context.shares_launches() && launches::is_possible(context, claim) && drifted::older_host(context, rotation)?.is_some() {
        avoid_marked_nodes(&mut surge.pod);
    }
    if why_useless.is_some() || smaller_placeholder_of(context.view, name).is_some() {
        next.effects.push(surge::delete(context, &placeholder_name(name), name));
    }
    if reservation != rotation.size {
        // Nodes that were launched for the previous size would count toward the limits.
        let outgrown = launches::unused(context, claim)?.into_iter().filter(|new_claim| !launches::is_of_same_type(new_claim, claim));
        next.effects.extend(outgrown.map(|new_claim| launches::delete_unused(context, claim, new_claim)));
    }
    next.effects.push(attempt::create_placeholder(context, claim, &surge));
    next.events.extend(surge.notices);
    Ok(next.waiting(match (why_useless, reservation) {
        (None, _) => "creating its placeholder".into(),
        (Some(why), Reservation::Pods) => format!("{why}, so the placeholder is recreated"),
        (Some(why), Reservation::WholeNode) => format!("{why}, so the placeholder is recreated with the size of a whole node"),
    }))
}

/// Returns whether the NodePool's limits have room for a placeholder as large as this whole node.
pub(super) fn whole_node_fits(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<bool, Missing> {
    Ok(matches!(size::surge_with_size(Reservation::WholeNode, context, claim)?, Sizing::Done(surge) if surge.shortfall.is_none()))
}
