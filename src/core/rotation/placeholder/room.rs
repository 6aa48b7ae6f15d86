//! Keeps the replacement's room from the first rollout until the drain, by a smaller placeholder in place of the first.
//! Neither the rollouts nor the drain need it, as long as the room is there.

use super::phase::Rotation;
use crate::{
    api::{events::Reason, karpenter::NodeClaim, pod::Pod},
    effect::{Effect, NodeWrite, PlaceholderWrite},
    pods::fit,
    rotation::{
        context::PoolContext,
        notice::Notice,
        step::{Command, Planned},
        surge::{
            self,
            pod::{PlaceholderState, smaller_placeholder_of},
            smaller,
        },
    },
    stored::rollouts::Record,
    view::Missing,
};

/// Adds the writes to `next` that give the replacement in `record` its smaller placeholder, or an Event that says why it
/// has none.
pub(super) fn reserve(context: &PoolContext<'_>, rotation: &Rotation<'_>, record: &Record, next: &mut Command) -> Result<(), Missing> {
    let claim = rotation.claim;
    let name = &claim.metadata.name;
    if rotation.rollouts().is_some() && !rotation.has_reserved(&record.node) {
        return Ok(());
    }
    let unreserved = |why: &str| unreserved_event(context, claim, record, why);
    let first = rotation.placeholder;
    let present = first.or(smaller_placeholder_of(context.view, name));
    match PlaceholderState::of(present) {
        PlaceholderState::Terminating => {
            next.events.push(unreserved("the previous placeholder is still terminating"));
            return Ok(());
        }
        PlaceholderState::Unbound if first.is_none() => {
            next.events.push(unreserved("its placeholder is not scheduled, probably because other Pods have taken the room"));
            return Ok(());
        }
        PlaceholderState::Bound { .. } | PlaceholderState::Running { .. } if first.is_none() => return Ok(()),
        _ => {}
    }
    if rotation.rollouts().is_some() {
        // Earlier versions tainted the replacement instead.
        next.effects.push(context.dispensable(Effect::Node(record.node.clone(), NodeWrite::Taint { is_due: false })).gone_is_fine());
    }
    next.effects.extend(present.map(|pod| surge::delete(context, &pod.metadata.name, name)));
    match build(context, claim, record).or_else(|missing| context.view.failure(missing).map(Err))? {
        Ok(pod) => {
            let create = Effect::Placeholder(PlaceholderWrite::Create { pod: pod.into(), claim: name.clone() });
            // The rollouts after it have a limited number of tries.
            next.effects.push(Planned::new(create).dispensable(unreserved("its placeholder can't be created")).skippable());
        }
        Err(why) => next.events.push(unreserved(&why)),
    }
    Ok(())
}

/// Returns what the Node `host` lacks for the Pods that the drain would evict, unless the smaller placeholder has kept their room.
pub(super) fn lack(context: &PoolContext<'_>, claim: &NodeClaim, host: &str) -> Result<Option<String>, Missing> {
    let (view, namespace) = (context.view, &context.config.placeholder.namespace);
    let smaller = PlaceholderState::of(smaller_placeholder_of(view, &claim.metadata.name));
    if matches!(smaller, PlaceholderState::Bound { .. } | PlaceholderState::Running { .. }) {
        return Ok(None);
    }
    let (Some(old), Some(node)) = (view.node(claim.node().unwrap_or_default())?, view.node(host)?) else { return Ok(None) };
    let mut evicted = fit::moving(view.pods_of_claim(claim)?, claim, old);
    evicted.retain(|pod| !pod.metadata.is_deleting());
    let staying = fit::staying(view.pods_on(host)?, namespace);
    Ok(["cpu", "memory"].into_iter().find_map(|resource| fit::lack_of(resource, &evicted, node, &staying)))
}

/// Returns the smaller placeholder for the Pods that are on the old node now, or why there is none.
fn build(context: &PoolContext<'_>, claim: &NodeClaim, record: &Record) -> Result<Result<Pod, String>, Missing> {
    let view = context.view;
    let (old, pods) = Missing::both(view.node(claim.node().unwrap_or_default()), view.pods_of_claim(claim))?;
    let Some(old) = old else { return Ok(Err("the old Node no longer exists".into())) };
    if let Some(excess) = pods.excess() {
        return Ok(Err(format!("the old Node can't be evaluated: {excess}")));
    }
    let evicted = Vec::from_iter(fit::moving(pods, claim, old).into_iter().filter(|pod| !record.includes(pod)).cloned());
    let readable = if context.config.rollouts { record.staying(context, claim)? } else { Vec::new() };
    let rolled = Vec::from_iter(Missing::all(readable.iter().map(|opted| opted.deployment(context)))?.into_iter().flatten());
    Ok(smaller::build(context, (claim, old), &record.node, &evicted, &rolled).map_err(|error| error.to_string()))
}

fn unreserved_event(context: &PoolContext<'_>, claim: &NodeClaim, record: &Record, why: &str) -> Notice {
    let name = &claim.metadata.name;
    let message =
        format!("The rotation of NodeClaim {name} continues, but no room is reserved for its Pods on Node {}: {why}", record.node);
    context.notice(Reason::SurgeUnreserved, message).on(name)
}
