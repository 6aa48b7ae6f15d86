//! Warns about annotations that can't be parsed, or have a timestamp in the future. They never block a NodePool
//! permanently.

use crate::{
    api::{
        anchors::Anchor,
        events::Reason,
        keys,
        meta::{Meta, Stamp},
        state::State,
        time::parse_duration,
    },
    rotation::{context::PoolContext, notice::Notice},
};

const POOL_STAMPS: [&str; 3] = [keys::DRAINING_AT, keys::LAST_FAILURE_AT, keys::LAST_ROTATION_AT];
const CLAIM_STAMPS: [&str; 2] = [keys::STARTED_AT, keys::FAILED_AT];

/// Returns one Warning for each invalid annotation on the NodePool or its NodeClaims.
pub fn notices(context: &PoolContext<'_>) -> Vec<Notice> {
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
    if context.stored.marks.is_broken() {
        broken.push((pool, keys::MARKS, "all marks are removed"));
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
