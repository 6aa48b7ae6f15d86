//! Decides what follows the rollouts of an attempt: further waiting, the drain, or one more node.

use super::{
    abandon, attempt,
    ending::{Cancellation, cancel},
    handover::{is_disrupted, move_pods, with_room},
    phase::Rotation,
    placement,
    recreate::{Recreation, recreate_placeholder, whole_node_fits},
    replacement, rolling_out, room,
};
use crate::{
    rotation::{
        blockers::{daemon_sets, last_moment, overrides},
        context::PoolContext,
        step::{Command, Next, Wait},
    },
    stored::{canary::Verdict, rollouts::Record},
    view::Missing,
};

/// Returns the next command once rollouts have begun: wait for them, give up impossible ones, or drain when they have
/// finished. The smaller placeholder may be missing, so an annotation identifies the replacement node.
pub(super) fn await_rollouts(
    context: &PoolContext<'_>,
    verdict: &Verdict,
    rotation: &Rotation<'_>,
    record: &Record,
    next: Command,
) -> Result<Next, Missing> {
    let claim = rotation.claim;
    let next = Command { wait: Wait::poll(context.horizon()), ..next };
    let staying = match record.staying(context, claim) {
        Ok(staying) => staying,
        // The attempt must still reach its rollback.
        Err(missing) => return Ok(next.waiting(context.view.failure(missing)?).into()),
    };
    if let Some(abandon) = abandon::abandon_impossible_rollouts(context, rotation, record, &staying)? {
        Ok(abandon.into())
    } else if !staying.is_empty() {
        rolling_out::wait(context, rotation, record, &staying, next)
    } else if let Some(release) = abandon::cancel_if_held(context, rotation)? {
        Ok(release.into())
    } else if is_disrupted(context, claim)? {
        Ok(cancel(context, claim, Cancellation::DisruptedByKarpenter).into())
    } else {
        drain_after_rollouts(context, verdict, rotation, record, next)
    }
}

/// Returns the command that drains the old node once its rollouts have finished. If the replacement no longer fits, the
/// attempt starts over with a full placeholder. That happens only once, because no Pod is left that could roll.
fn drain_after_rollouts(
    context: &PoolContext<'_>,
    verdict: &Verdict,
    rotation: &Rotation<'_>,
    record: &Record,
    mut next: Command,
) -> Result<Next, Missing> {
    let claim = rotation.claim;
    // The rolled Pods may have brought it down, and another node would have the same AMI.
    if let Some(why) = context.view.or_default_if_failed(replacement::why_unhealthy(context, &record.node))?
        && !last_moment::must_succeed(context, claim)?
    {
        return Ok(with_room(context, rotation, next)?.waiting(why).into());
    }
    let recreation = match reason_to_start_over(context, rotation, &record.node) {
        Ok(Some(recreation)) => recreation,
        Ok(None) => return drain_unless_broken(context, verdict, rotation, record, next),
        Err(missing) => return Ok(next.waiting(context.view.failure(missing)?).into()),
    };
    // Without the record, the first start time would time the attempt out.
    next.effects.extend([attempt::restart(context, claim), rolling_out::remove_record(context, claim)]);
    recreate_placeholder(context, rotation, recreation, next).map(Next::from)
}

/// Returns why the remaining Pods need another node than the replacement, and the size of its placeholder.
fn reason_to_start_over(context: &PoolContext<'_>, rotation: &Rotation<'_>, host: &str) -> Result<Option<Recreation>, Missing> {
    let claim = rotation.claim;
    let unusable = |why: &str| Recreation::StartOver(format!("Node {host} can no longer run the Pods of the old node: {why}"));
    if let Some(why) = replacement::why_unusable(context, claim, host)? {
        return Ok(Some(unusable(&why)));
    }
    if !rotation.has_reserved(host) {
        return Ok(Some(unusable("it is not reserved for this rotation")));
    }
    if let Some(why) = room::lack(context, claim, host)? {
        return Ok(Some(unusable(&why)));
    }
    // Another replica may have arrived during the rollouts.
    let Some(why) = placement::objection_of_spread(context, claim, host)? else { return Ok(None) };
    Ok(whole_node_fits(context, claim)?.then_some(Recreation::WholeNode(why)))
}

/// Returns the command that drains the old node after its rollouts, or waits if the replacement has broken meanwhile.
fn drain_unless_broken(
    context: &PoolContext<'_>,
    verdict: &Verdict,
    rotation: &Rotation<'_>,
    record: &Record,
    mut next: Command,
) -> Result<Next, Missing> {
    let claim = rotation.claim;
    if let Some(hold) = daemon_sets::hold_of_broken_node(context, claim, &record.node)? {
        match daemon_sets::override_reason(context, verdict, claim, (&record.node, record.since))? {
            Some(urgency) => next.events.push(overrides::override_event(context, claim, &hold, urgency)),
            None => return Ok(with_room(context, rotation, next)?.waiting(hold.detail).into()),
        }
    }
    move_pods(context, rotation, &record.node, record.since, next)
}
