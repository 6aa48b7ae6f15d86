//! Stores on a NodeClaim why its attempts keep failing, for `status`.

use super::{attempt::annotate, launches, replacement::attempt_start, unscheduled};
use crate::{
    api::{
        failed_attempt::{FailedAttempt, FailureKind, REPEATED},
        karpenter::NodeClaim,
        keys,
        state::next_retry_count,
    },
    rotation::{
        context::PoolContext,
        rollouts::Record,
        step::Planned,
        surge::pod::{PlaceholderState, placeholder_of},
    },
    view::Missing,
};

/// Returns the write that stores why this attempt failed; `None` for a NodeClaim's first failure, or if the cause is
/// already stored.
pub fn store_cause(context: &PoolContext<'_>, claim: &NodeClaim, why: &str) -> Result<Option<Planned>, Missing> {
    let attempt = next_retry_count(&claim.metadata);
    // A repeated rollback has already removed the evidence, so the first cause is kept.
    let is_noted = FailedAttempt::read(&claim.metadata).is_some_and(|stored| stored.attempt == attempt);
    if attempt < REPEATED || is_noted {
        return Ok(None);
    }
    let placeholder = placeholder_of(context.view, &claim.metadata.name);
    let is_launched = launches::launched_after(context, claim, attempt_start(context.now, &claim.metadata)).any(|new| new.is("Launched"));
    let failed = match placeholder {
        Some(pod) if PlaceholderState::of(placeholder) == PlaceholderState::Unbound && !is_launched => {
            let error = context.view.or_default(unscheduled::karpenters_error(context, pod))?;
            FailedAttempt::new(
                attempt,
                FailureKind::NoNode,
                &error.map_or(why.into(), |error| format!("Karpenter launched no node: {error}")),
            )
        }
        _ if has_unfinished_rollout(context, claim)? => FailedAttempt::new(attempt, FailureKind::Rollout, why),
        _ => FailedAttempt::new(attempt, FailureKind::Other, why),
    };
    Ok(Some(annotate(context, claim, keys::FAILED_ATTEMPT, &failed)))
}

fn has_unfinished_rollout(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<bool, Missing> {
    let Some(record) = Record::of(context, claim) else { return Ok(false) };
    Ok(!context.view.or_default(record.staying(context, claim))?.is_empty())
}
