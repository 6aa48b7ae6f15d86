//! Detects endless drift: in some clouds new nodes drift too, and passes would replace nodes all night.

use chrono::{SubsecRound, TimeDelta};

use crate::{
    api::{
        events::Reason,
        karpenter::{DRIFTED, NodeClaim},
        keys,
        time::{format_duration, later, to_annotation},
    },
    rotation::{
        context::PoolContext,
        state::DriftWatch,
        step::{Bookkeeping, Planned, Wait},
    },
    stored::drift::Watch,
};

/// The age up to which a drifted node counts as new. An older one has its own reason to drift.
const YOUNG: TimeDelta = TimeDelta::hours(3);
/// How long drift must last to be real; shorter drift comes from a lagging cache.
const STAYS: TimeDelta = TimeDelta::minutes(5);
/// The time within which one new node image makes all NodeClaims drift. Karpenter checks each every 5 minutes
/// (`pkg/controllers/nodeclaim/disruption/drift.go`).
const ONE_EVENT: TimeDelta = TimeDelta::minutes(10);
/// The number of consecutive drift events on new nodes after which drift counts as endless.
const IN_A_ROW: usize = 2;

/// Checks whether drift is endless because new nodes drift too. Returns the answer, with the Event about it and the
/// write that updates the record on the NodePool.
pub(crate) fn watch(context: &PoolContext<'_>) -> DriftWatch {
    let from = context.pool.metadata.annotation(keys::DRIFT_WATCH);
    // Dropping the record during a policy conflict would let more nodes be replaced afterwards.
    let is_wanted = context.settings().replace_drifted || (from.is_some() && is_policy_unclear(context));
    let watch = is_wanted.then(|| Watch::updated(context, from)).flatten();
    let (mut next, to) = (Bookkeeping::default(), watch.as_ref().and_then(|watch| serde_json::to_string(watch).ok()));
    next.writes.extend(Planned::note(context.pool, keys::DRIFT_WATCH, to));
    if let Some(watch @ Watch { stopped_at: Some(at), .. }) = &watch {
        let newest = watch.drifted.iter().rev().filter_map(|(_, name, _)| context.claim(name));
        let why =
            newest.filter_map(|claim| Some(format!(" (NodeClaim {}: {})", claim.metadata.name, claim.condition(DRIFTED)?.reason))).next();
        let message = format!(
            "Replacement of drifted nodes stopped at {}, because two new nodes in a row also drifted{}. Compare them with the \
             NodePool and its NodeClass. It resumes when a new node runs for {} without drifting, or when the NodePool template \
             changes. Nodes that are due by age are still replaced.",
            to_annotation(*at),
            why.unwrap_or_default(),
            format_duration(watch.age_that_ends_drift()),
        );
        next.events.push(context.notice(Reason::EndlessDrift, message));
        next.wait = Wait::until(later(context.now, STAYS));
    }
    DriftWatch { is_endless: watch.is_some_and(|watch| watch.stopped_at.is_some()), bookkeeping: next }
}

/// Whether several policies tie for the NodePool, its policy is invalid, or any policy or selector is unreadable.
fn is_policy_unclear(context: &PoolContext<'_>) -> bool {
    !context.tied.is_empty()
        || context.policy.is_some_and(|policy| !policy.is_valid())
        || context.view.unreadable.iter().any(|object| object.kind == "RotationPolicy")
        || context.view.policies.values().any(|policy| policy.selector.is_none())
}

impl Watch {
    /// Returns the stored record updated with the present NodeClaims; `None` if there is no drift to track.
    fn updated(context: &PoolContext<'_>, stored: Option<&str>) -> Option<Self> {
        let (now, pool) = (context.now.trunc_subsecs(0), &context.pool.metadata);
        let template = pool.annotation(keys::HASH).unwrap_or_default();
        let has_drift = context.claims.iter().any(|claim| claim.drifted_at().is_some());
        let is_recent = |watch: &Self| now - pool.stamp(keys::LAST_ROTATION_AT).time().unwrap_or_default().max(watch.since) <= YOUNG;
        let stored = stored.and_then(Self::parse);
        let stored =
            stored.filter(|watch| watch.template == template && watch.since <= context.horizon() && (has_drift || is_recent(watch)));
        let mut watch =
            stored.or_else(|| has_drift.then(|| Self { template: template.into(), since: now, drifted: Vec::new(), stopped_at: None }))?;

        let created = |claim: &NodeClaim| claim.metadata.creation_timestamp;
        watch.drifted.retain(|(_, name, _)| context.claim(name).is_none());
        let present = context.claims.iter().filter_map(|claim| Some((created(claim)?, claim.drifted_at()?, &claim.metadata.name)));
        let new = present.filter(|(created, drifted, _)| watch.since <= *created && *drifted - *created <= YOUNG);
        watch.drifted.extend(new.map(|(created, drifted, name)| (created, name.clone(), drifted)));
        let sound = context.claims.iter().filter(|claim| claim.is("Launched") && !claim.is(DRIFTED)).filter_map(|claim| created(claim));
        let proof = watch.age_that_ends_drift();
        let sound = sound.filter(|created| now - *created >= proof).max();
        watch.drifted.retain(|(created, ..)| Some(*created) > sound);
        watch.drifted.sort_by_key(|(created, _, drifted)| (*drifted, *created));
        // A node created after the first one drifted is not part of that event: it already has the newest node image.
        watch.drifted.dedup_by(|(created, _, drifted), (_, _, first)| created <= first && *drifted - *first <= ONE_EVENT);
        watch.drifted.drain(..watch.drifted.len().saturating_sub(IN_A_ROW));
        watch.stopped_at = watch.stopped_at.or(Some(now)).filter(|_| watch.drifted.len() == IN_A_ROW);
        Some(watch)
    }

    /// Returns the age that a new node must reach without drifting to end endless drift. It is well past the age at
    /// which the others drifted.
    fn age_that_ends_drift(&self) -> TimeDelta {
        let ages = self.drifted.iter().map(|(created, _, drifted)| (*drifted - *created).clamp(TimeDelta::zero(), YOUNG));
        (ages.max().unwrap_or_default() * 2 + STAYS).min(YOUNG)
    }
}
