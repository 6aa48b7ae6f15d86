//! Builds the Events about a NodePool that don't depend on any write.

use crate::{
    api::{
        events::Reason,
        karpenter::NodeClaim,
        keys,
        meta::Stamp,
        time::{duration_in_words, format_duration},
    },
    rotation::{blockers::table::BlockerCode, context::PoolContext, notice::Notice, report::unreadable, state::PoolState},
};

/// Returns the Events about the NodePool's condition: findings, policy problems, pauses, invalid annotations, and nodes
/// that are too old or too short-lived.
pub fn pool_events(context: &PoolContext<'_>, state: &PoolState) -> Vec<Notice> {
    let pool = &context.pool.metadata;
    let mut events: Vec<Notice> = state.findings.iter().map(|finding| Notice::of_finding(finding, pool)).collect();
    for gate in state.blockers.gates() {
        let reason = match gate.code {
            BlockerCode::Conflict => Reason::PolicyConflict,
            BlockerCode::InvalidPolicy => Reason::PolicyInvalid,
            _ => continue,
        };
        events.push(context.notice(reason, format!("Rotations are blocked: {}", gate.detail)).explaining(gate.code));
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
    events.extend(unreadable::notices(context));
    events.extend(too_old(context));
    let short = context.census.iter().flat_map(|census| &census.short_lead);
    events.extend(short.filter_map(|name| short_lead(context, context.claim(name)?)));
    events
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
