//! Removes leftovers that belong to no rotation, at the start of each pass. Each write is independent: if one fails,
//! the next pass finds the leftover again.

use std::{collections::BTreeSet, ops::Deref};

use crate::{
    api::{
        budget,
        events::Reason,
        karpenter::NodeClaim,
        keys,
        meta::Meta,
        pod::Pod,
        state::{State, anchor},
        time::Time,
    },
    effect::{ClaimWrite, Effect, NodeWrite, Owner, PlaceholderWrite, PoolWrite, has_our_annotations},
    rotation::{
        context::PoolContext,
        notice::{Notice, Regarding},
        placeholder,
        records::Records,
        step::{OnLanded, Planned},
        surge::pod::{claim_of, surge_for_label},
    },
    view::{Missing, View},
};

/// Returns the writes that remove leftover placeholders, and leftover state on Nodes, NodeClaims and NodePools.
pub(crate) fn sweep(view: &View, records: &Records, now: Time) -> Vec<Planned> {
    let anchored = BTreeSet::from_iter(records.anchored().map(str::to_owned));
    let pods = leftover_placeholders(view, &anchored).filter(|(pod, ..)| !is_of_unreadable_pool(view, &pod.metadata));
    let mut effects =
        pods.map(|(pod, effect, report)| sweep_write(view, effect, pod.metadata.label(keys::NODEPOOL_LABEL)).on_landed(report)).collect();
    sweep_nodes(view, &anchored, now, &mut effects);
    sweep_claims(view, &anchored, now, &mut effects);
    sweep_pools(view, &mut effects);
    sweep_budget_records(view, &mut effects);
    effects
}

/// Returns the writes that revert the rollouts of attempts that the NodePool's annotations no longer list, as after
/// `kubectl replace`. They are sent first, because [`sweep`] ends such attempts and removes their records.
pub(crate) fn revert_orphaned_rollouts(context: &PoolContext<'_>) -> Result<Vec<Planned>, Missing> {
    let annotated = context.claims.iter().filter(|claim| claim.metadata.is_annotated());
    let unanchored = annotated.filter(|claim| !context.is_anchored(&claim.metadata.name) && !claim.metadata.is_deleting());
    Ok(Missing::all(unanchored.map(|claim| placeholder::restore_rollouts(context, claim)))?.into_iter().flatten().collect())
}

/// Returns the placeholders that belong to no rotation in flight, each with its deletion and the log line for it.
fn leftover_placeholders<'a>(view: &'a View, anchored: &BTreeSet<String>) -> impl Iterator<Item = (&'a Pod, Effect, OnLanded)> {
    view.placeholders.iter().filter_map(|(name, pod)| {
        let meta = &pod.metadata;
        // The annotation decides. If someone removed it, the label has the name.
        let by_label = || meta.label(keys::SURGE_FOR).filter(|label| !anchored.iter().any(|claim| surge_for_label(claim) == **label));
        let claim = claim_of(pod).map_or_else(by_label, |claim| Some(claim).filter(|claim| !anchored.contains(*claim)))?;
        let delete = PlaceholderWrite::Delete { namespace: meta.namespace.clone(), name: name.clone(), claim: claim.into() };
        let report = OnLanded::Log(format!("deleted the leftover placeholder {name} of {claim}, which has no rotation in progress"));
        Some((&**pod, Effect::Placeholder(delete), report))
    })
}

/// Returns whether an object belongs to a NodePool that can't be read, whose rotation may be in flight.
fn is_of_unreadable_pool(view: &View, meta: &Meta) -> bool {
    meta.label(keys::NODEPOOL_LABEL).is_some_and(|pool| view.why_unreadable("NodePool", pool).is_some())
}

/// Adds the writes that restore Nodes whose rotation is not in flight. A Node belongs to the rotation that its
/// `surge-for` annotation names, or else to that of its own NodeClaim.
fn sweep_nodes(view: &View, anchored: &BTreeSet<String>, now: Time, effects: &mut Vec<Planned>) {
    // These Nodes are listed by a label. If someone removed it, the metadata that was read for a step still shows
    // noderotation's annotations.
    let known = view.facts.nodes_of_pool.values().flat_map(|nodes| nodes.values().map(Deref::deref));
    let stripped = known.filter(|node| {
        node.metadata.is_annotated() && has_our_annotations(&node.metadata) && !view.marked.contains_key(&node.metadata.name)
    });
    // The taint is removed by the step of its NodePool.
    let listed = view.marked.values().map(Deref::deref).filter(|node| has_our_annotations(&node.metadata));
    for node in listed.chain(stripped).filter(|node| !is_protected_from_open_budget(view, &node.metadata, now)) {
        let name = &node.metadata.name;
        let own = || view.claims.values().find(|claim| claim.node() == Some(name)).map(|claim| claim.metadata.name.as_str());
        let owner = node.metadata.annotation(keys::SURGE_FOR).or_else(own);
        if is_of_unreadable_pool(view, &node.metadata) || owner.is_some_and(|owner| anchored.contains(owner)) {
            continue;
        }
        let log = node.metadata.annotation(keys::SURGE_FOR).map_or_else(
            || format!("uncordoned Node {name}, because no rotation in progress needs the cordon"),
            |claim| format!("restored Node {name}, which was reserved for {claim}, whose rotation is no longer in progress"),
        );
        let effect = Effect::Node(name.clone(), NodeWrite::Restore { owner: Owner::NoneOf(anchored.clone()) });
        effects.push(sweep_write(view, effect, node.metadata.label(keys::NODEPOOL_LABEL)).on_landed(OnLanded::Log(log)));
    }
}

/// Returns whether an earlier version has protected this Node, and has left its disruption budget open. That closes by itself
/// within minutes. Until then, Karpenter would drain the node despite its hold.
fn is_protected_from_open_budget(view: &View, node: &Meta, now: Time) -> bool {
    let pool = node.label(keys::NODEPOOL_LABEL).and_then(|pool| view.pools.get(pool));
    node.annotation(keys::CORDONED).is_none()
        && pool.is_some_and(|pool| budget::has_ours(pool) && budget::allowed(budget::all(pool), 1, now) > 0)
}

/// Adds the writes that put NodeClaims into backoff whose attempts their NodePool no longer lists, and that clear
/// leftover annotations.
fn sweep_claims(view: &View, anchored: &BTreeSet<String>, now: Time, effects: &mut Vec<Planned>) {
    for claim in view.claims.values().filter(|claim| claim.metadata.is_annotated()) {
        let name = &claim.metadata.name;
        let Some(pool) = claim.pool().filter(|_| !anchored.contains(name)) else { continue };
        match State::of(&claim.metadata) {
            State::Pending | State::Draining if !claim.metadata.is_deleting() && view.pools.contains_key(pool) => {
                let message = format!(
                    "NodeClaim {name} was annotated as being rotated, but its NodePool lists no such rotation. Its state was set to \
                     failed"
                );
                let report = Notice::new(Reason::RotationSwept, Regarding::claim(&claim.metadata), pool, message);
                let back_off = ClaimWrite::BackOff { from: &[State::Pending, State::Draining], at: now };
                effects.push(sweep_write(view, Effect::Claim(name.clone(), back_off), Some(pool)).on_landed(report));
            }
            State::None if is_stateless_leftover(claim) => {
                effects.push(sweep_write(view, Effect::Claim(name.clone(), ClaimWrite::Clear), Some(pool)));
            }
            _ => {}
        }
    }
}

/// Plans an optional write that removes a leftover. If it is rejected, the NodePool gets an Event and continues.
fn sweep_write(view: &View, effect: Effect, pool: Option<&str>) -> Planned {
    let target = effect.target();
    let message = format!("{target} was not cleaned up after a rotation, because the API server rejected the write");
    let pool = pool.unwrap_or_default();
    let gone = || Regarding::of_karpenter("NodePool", pool, "");
    let regarding = view.pools.get(pool).map_or_else(gone, |pool| Regarding::pool(&pool.metadata));
    let notice = Notice::new(Reason::CleanupRefused, regarding, pool, message).on(target.name);
    Planned::new(effect).gone_is_fine().dispensable(notice)
}

/// Returns whether a NodeClaim has annotations of an attempt but no state, because a pass died while clearing them.
fn is_stateless_leftover(claim: &NodeClaim) -> bool {
    let keys = [keys::STARTED_AT, keys::SURGE_CLAIM, keys::WRITTEN_BY];
    claim.metadata.annotation(keys::STATE).is_none() && keys.iter().any(|key| claim.metadata.annotation(key).is_some())
}

/// Adds the writes that remove leftover annotations from NodePools that have no rotation in flight.
fn sweep_pools(view: &View, effects: &mut Vec<Planned>) {
    for pool in view.pools.values().filter(|pool| anchor(&pool.metadata).is_none()) {
        if keys::ROTATION_SCOPED.iter().any(|key| pool.metadata.annotation(key).is_some()) {
            effects.push(Planned::on_pool(pool, PoolWrite::DropOrphans).gone_is_fine());
        }
        if pool.metadata.annotation(keys::WRITTEN_BY).is_some() {
            effects.push(Planned::on_pool(pool, PoolWrite::ForgetWriter).gone_is_fine());
        }
    }
}

/// Adds the writes that remove an earlier version's records of its disruption budgets, once a user has replaced those.
fn sweep_budget_records(view: &View, effects: &mut Vec<Planned>) {
    for pool in view.pools.values().filter(|pool| !budget::has_ours(pool)) {
        let removals = [keys::DRIFT_BUDGETS, keys::BUDGETS_PUT_BACK].map(|key| Planned::note(pool, key, None));
        effects.extend(removals.into_iter().flatten().map(Planned::gone_is_fine));
    }
}
