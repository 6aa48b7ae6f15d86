//! Which labels of the old node its replacement must have, and which it should have. `affinity` turns them into terms.

use crate::{
    api::{
        events::Reason,
        karpenter::NodeClaim,
        keys::{self, CAPACITY_TYPE_LABEL, INSTANCE_TYPE_LABEL, ZONE_LABEL},
        pod::Pod,
    },
    pods::{fit::spreads_over_zones, requests::moves, required_terms},
    policy::Settings,
    rotation::{
        blockers::{table::Urgency, yielding},
        context::PoolContext,
        notice::Notice,
    },
    view::Missing,
};

/// A shortage ends at the border of these.
const SCARCE: [&str; 2] = [ZONE_LABEL, CAPACITY_TYPE_LABEL];

/// The keys of labels.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Wanted<'a> {
    pub required: Vec<&'a str>,
    /// Our own preferences. The last is given up first.
    pub ranked: Vec<&'a str>,
    /// The policy's preferences.
    pub preferred: Vec<&'a str>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Machine {
    /// Any that holds the request.
    Cheapest,
    /// The old type if it can be had, because that one is known to hold the Pods.
    SameType,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Zone {
    ByPolicy,
    /// Replicas that stood in different zones stay so.
    Kept,
}

/// A shortage may be one of this zone, and a node that is out of time takes any replacement.
pub fn zone(context: &PoolContext<'_>, claim: &NodeClaim, pods: &[Pod]) -> Result<Zone, Missing> {
    let is_on = !context.settings().settle_timeout.is_zero() && claim.metadata.annotation(keys::SHORTAGE).is_none();
    let is_asked_for = is_on && pods.iter().any(|pod| moves(pod) && spreads_over_zones(pod));
    Ok(if is_asked_for && !yielding::has(context, claim, Urgency::Backlog)? { Zone::Kept } else { Zone::ByPolicy })
}

pub fn wanted<'a>(settings: &'a Settings, claim: &NodeClaim, machine: Machine, zone: Zone) -> Wanted<'a> {
    let is_relaxed = is_relaxed(settings, claim);
    let keeps_type = machine == Machine::SameType;
    // Another type on spot is cheaper than the same type on demand.
    let keeps_spot = keeps_type && claim.metadata.label(CAPACITY_TYPE_LABEL) == Some(keys::SPOT);
    let ranked = [
        (is_relaxed || keeps_spot || claim.original_capacity_type().is_some()).then_some(CAPACITY_TYPE_LABEL),
        keeps_type.then_some(INSTANCE_TYPE_LABEL),
        is_relaxed.then_some(ZONE_LABEL),
    ];
    let of_policy = settings.required.iter().map(String::as_str).filter(|key| !(is_relaxed && SCARCE.contains(key)));
    Wanted {
        required: of_policy.chain((zone == Zone::Kept).then_some(ZONE_LABEL)).collect(),
        ranked: ranked.into_iter().flatten().collect(),
        preferred: settings.preferred.iter().map(String::as_str).collect(),
    }
}

/// The Event about the labels that this placeholder no longer requires.
pub fn relaxed(context: &PoolContext<'_>, claim: &NodeClaim, placeholder: &Pod) -> Option<Notice> {
    if !is_relaxed(context.settings(), claim) {
        return None;
    }
    let terms = || required_terms(placeholder).iter().flat_map(|term| term.match_expressions.iter().flatten());
    let (kept, free): (Vec<&str>, Vec<&str>) = SCARCE.into_iter().partition(|key| terms().any(|term| term.key == *key));
    let kept = kept.first().map(|key| format!(" Its Pods still require the same {key}.")).unwrap_or_default();
    let message = format!(
        "An attempt to replace NodeClaim {} failed because of insufficient capacity, so its replacement may have a different \
         {}.{kept} To prevent this, set surge.matchNodeRequirements.required.",
        claim.metadata.name,
        free.join(" or ")
    );
    (!free.is_empty()).then(|| context.notice_on(claim, Reason::RequirementRelaxed, message))
}

/// The capacity type that the rotation of this replacement must try first, or the policy would keep its own for good.
pub fn way_back<'a>(settings: &Settings, old: &'a NodeClaim, new: &NodeClaim) -> Option<&'a str> {
    let original = old.original_capacity_type().or(old.metadata.label(CAPACITY_TYPE_LABEL))?;
    let is_kept = settings.required.iter().any(|key| key == CAPACITY_TYPE_LABEL);
    let has_changed = new.metadata.label(CAPACITY_TYPE_LABEL).is_some_and(|now| now != original);
    // A reservation is always allowed.
    (is_kept && has_changed && original != keys::RESERVED).then_some(original)
}

fn is_relaxed(settings: &Settings, claim: &NodeClaim) -> bool {
    settings.requires_default && claim.metadata.annotation(keys::SHORTAGE).is_some()
}
