//! Creates the placeholder of a pending attempt again, if it is missing or useless.

use super::{attempt, drifted, launches, phase::Rotation};
use crate::{
    api::{karpenter::NodeClaim, keys, pod::Pod},
    rotation::{
        context::PoolContext,
        step::Command,
        surge::{
            self,
            pod::{avoid_marked_nodes, placeholder_name, placeholder_of, smaller_placeholder_of},
            request::Reservation,
            size::{self, Sizing},
        },
    },
    view::Missing,
};

/// Returns the size of the next placeholder: the policy's, or a whole node if the present placeholder already has that
/// size.
pub fn next_reservation(context: &PoolContext<'_>, pod: Option<&Pod>) -> Reservation {
    let is_whole = pod.is_some_and(|pod| pod.metadata.annotation(keys::RESERVATION).is_some());
    if is_whole { Reservation::WholeNode } else { size::reservation(context) }
}

/// Adds the creation of the placeholder to `next`. With `again`, a reason and a size, it replaces a useless placeholder
/// within the same attempt and its timeout.
pub fn add_placeholder(
    context: &PoolContext<'_>,
    rotation: &Rotation<'_>,
    again: Option<(String, Reservation)>,
    mut next: Command,
) -> Result<Command, Missing> {
    let claim = rotation.claim;
    let name = &claim.metadata.name;
    let reservation = again.as_ref().map_or_else(|| size::reservation(context), |(_, reservation)| *reservation);
    let mut surge = match size::surge_with_size(reservation, context, claim)? {
        Sizing::Done(surge) => surge,
        Sizing::Failed(error) => {
            next.error = Some(error.clone());
            return Ok(next.waiting(error));
        }
    };
    // After a new AMI, the next larger node is due too. With several slots, every placeholder avoids those.
    if !context.has_several() && launches::is_possible(context, claim) && drifted::older_host(context, rotation)?.is_some() {
        avoid_marked_nodes(&mut surge.pod);
    }
    if again.is_some() || smaller_placeholder_of(context.view, name).is_some() {
        next.effects.push(surge::delete(context, &placeholder_name(name), name));
    }
    if again.is_some() && reservation != next_reservation(context, placeholder_of(context.view, name)) {
        let is_outgrown = |new_claim: &&NodeClaim| !launches::is_of_same_type(new_claim, claim);
        next.effects.extend(
            launches::unused(context, claim)?
                .into_iter()
                .filter(is_outgrown)
                .map(|new_claim| launches::delete_unused(context, claim, new_claim)),
        );
    }
    next.effects.push(attempt::create_placeholder(context, claim, &surge));
    next.events.extend(surge.notices);
    Ok(next.waiting(match again {
        None => "creating its placeholder".into(),
        Some((why, Reservation::Pods)) => format!("{why}, so the placeholder is recreated"),
        Some((why, Reservation::WholeNode)) => format!("{why}, so the placeholder is recreated with the size of a whole node"),
    }))
}

/// Returns whether a placeholder of this size can be enlarged to a whole node within the NodePool's limits.
pub(super) fn whole_node_fits(context: &PoolContext<'_>, claim: &NodeClaim, size: Reservation) -> Result<bool, Missing> {
    Ok(size == Reservation::Pods
        && matches!(size::surge_with_size(Reservation::WholeNode, context, claim)?, Sizing::Done(surge) if surge.shortfall.is_none()))
}
