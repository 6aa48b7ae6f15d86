//! Builds the Events about a NodePool that don't depend on any write.

use crate::{
    api::{
        events::Reason,
        karpenter::NodeClaim,
        keys,
        meta::{Meta, Stamp},
        state::State,
        time::{duration_in_words, format_duration, parse_duration},
    },
    rotation::{blocker_table::BlockerKind, context::PoolContext, notice::Notice, state::PoolState},
    stored::anchors::Anchor,
};

const POOL_STAMPS: [&str; 3] = [keys::DRAINING_AT, keys::LAST_FAILURE_AT, keys::LAST_ROTATION_AT];
const CLAIM_STAMPS: [&str; 2] = [keys::STARTED_AT, keys::FAILED_AT];

/// Returns the Events about the NodePool's condition: findings, policy problems, pauses, invalid annotations, and nodes
/// that are too old or too short-lived.
pub(crate) fn pool_events(context: &PoolContext<'_>, state: &PoolState) -> Vec<Notice> {
    let pool = &context.pool.metadata;
    let mut events: Vec<Notice> = state.findings.iter().map(|finding| Notice::of_finding(finding, pool)).collect();
    for gate in state.blockers.gates() {
        let reason = match gate.kind {
            BlockerKind::Conflict => Reason::PolicyConflict,
            BlockerKind::InvalidPolicy => Reason::PolicyInvalid,
            _ => continue,
        };
        events.push(context.notice(reason, format!("Rotations are blocked: {}", gate.detail)).explaining(gate.kind));
    }
    if context.policy.is_some() && pool.stamp(keys::FREEZE) == Stamp::Unreadable {
        let value = pool.annotation(keys::FREEZE).unwrap_or_default();
        let message = format!(
            "{}: {value:?} is not an RFC 3339 timestamp such as 2027-01-04T06:00:00Z. Rotations stay paused until you fix or remove \
             the annotation.",
            keys::FREEZE
        );
        events.push(context.notice(Reason::FreezeUnreadable, message));
    }
    events.extend(state.pause_event.clone());
    events.extend(invalid_annotations(context));
    events.extend(too_old(context));
    let short = context.census.iter().flat_map(|census| &census.short_lead);
    events.extend(short.filter_map(|name| short_lead(context, context.claim(name)?)));
    events
}

/// Returns one Warning for each invalid annotation on the NodePool or its NodeClaims. Those never block it permanently.
fn invalid_annotations(context: &PoolContext<'_>) -> Vec<Notice> {
    if context.policy.is_none() && context.anchors.is_empty() {
        return Vec::new();
    }
    let pool = &context.pool.metadata;
    let mut broken: Vec<(&Meta, &str, &str)> = invalid_timestamps(context, pool, &POOL_STAMPS);
    // Unreadable totals restart at zero.
    if context.stored.totals.is_none() {
        broken.push((pool, keys::TOTALS, "the totals restart at zero"));
    }
    if Anchor::further(pool).is_none() {
        broken.push((pool, keys::FURTHER_ROTATIONS, "these rotations are rolled back, or finish draining without being counted"));
    }
    if context.stored.slow_drains.is_broken() {
        broken.push((pool, keys::MARKS, "its slow drains finish without being counted"));
    }
    if context.stored.moved.is_broken() {
        broken.push((pool, keys::MOVED, "rotations don't wait for the workloads of earlier drains to recover"));
    }
    if pool.stamp(keys::RESTART_REQUESTED) == Stamp::Unreadable {
        broken.push((pool, keys::RESTART_REQUESTED, "it is not an RFC 3339 timestamp, so the request is ignored"));
    }
    if pool.annotation(keys::SURGE_WAIT).is_some_and(|wait| parse_duration(wait).is_none()) {
        broken.push((pool, keys::SURGE_WAIT, "this sample is left out of the histogram"));
    }
    for claim in context.claims.iter().filter(|claim| claim.metadata.is_annotated()) {
        let meta = &claim.metadata;
        broken.extend(invalid_timestamps(context, meta, &CLAIM_STAMPS));
        if meta.stamp(keys::ROTATE_REQUESTED) == Stamp::Unreadable {
            broken.push((meta, keys::ROTATE_REQUESTED, "it is not an RFC 3339 timestamp, so the request is ignored"));
        }
        if meta.annotation(keys::RETRY_COUNT).is_some_and(|count| count.trim().parse::<u128>().is_err()) {
            broken.push((meta, keys::RETRY_COUNT, "it is treated as 0"));
        }
        if meta.annotation(keys::STATE).is_some() && State::of(meta) == State::None {
            broken.push((meta, keys::STATE, "the NodeClaim is treated as not being rotated"));
        }
    }
    let notice = |(meta, key, consequence): (&Meta, &str, &str)| {
        let value: String = meta.annotation(key).unwrap_or_default().chars().take(80).collect();
        let message = format!("{}: annotation {key} has the invalid value {value:?}: {consequence}", meta.name);
        context.notice(Reason::StateUnreadable, message).on(format!("{}/{key}", meta.name))
    };
    broken.into_iter().map(notice).collect()
}

/// Returns the object, the key and the problem for each of these timestamp annotations that is malformed or in the
/// future.
fn invalid_timestamps<'a>(context: &PoolContext<'_>, meta: &'a Meta, keys: &[&'a str]) -> Vec<(&'a Meta, &'a str, &'a str)> {
    let horizon = context.horizon();
    let broken = keys.iter().filter_map(|key| match meta.stamp(key) {
        Stamp::Absent => None,
        Stamp::At(time) if time <= horizon => None,
        Stamp::At(_) => Some((meta, *key, "it is in the future")),
        Stamp::Unreadable => Some((meta, *key, "it is not an RFC 3339 timestamp")),
    });
    broken.collect()
}

/// Returns a `NodeTooOld` Event if the oldest NodeClaim exceeds `maxAge`.
fn too_old(context: &PoolContext<'_>) -> Option<Notice> {
    let max_age = context.settings().max_age?;
    let created = context.census.as_ref()?.oldest.filter(|created| context.now - *created > max_age)?;
    let name = &context.claims.iter().find(|claim| claim.metadata.creation_timestamp == Some(created))?.metadata.name;
    let message =
        format!("NodeClaim {name} is older than maxAge {}. Run `noderotation nodes {name}` to see why", duration_in_words(max_age));
    Some(context.notice(Reason::NodeTooOld, message).on(name))
}

/// Builds the `ShortLead` Event for a NodeClaim whose `expireAfter` is no longer than the lead time.
fn short_lead(context: &PoolContext<'_>, claim: &NodeClaim) -> Option<Notice> {
    let derivation = context.rules().derivation(claim);
    let lifetime = format_duration(derivation.expire_after?);
    let lead = format_duration(derivation.lead_time?);
    let message = format!(
        "expireAfter {lifetime} is not longer than the lead time {lead}, so the node is rotated at the first opportunity. \
         Raise expireAfter, or add maintenance windows."
    );
    Some(context.notice_on(claim, Reason::ShortLead, message))
}
