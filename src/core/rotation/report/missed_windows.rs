//! Counts missed windows: those that closed without a rotation although a node was due. Each is counted once.

use crate::{
    api::{
        events::Reason,
        keys,
        meta::Stamp,
        time::{Time, to_annotation},
    },
    effect::PoolWrite,
    rotation::{blocker::Blocker, context::PoolContext, notice::Notice, report::preview, state::PoolState, step::Planned},
    schedule::{
        missed_windows::{Pool, settle},
        window::Occurrence,
    },
    view::Missing,
};

/// Returns the write that counts newly missed windows and records up to when windows have been checked. Returns `None`
/// during a rotation, if the schedule is always open, or if there is nothing to record.
pub(crate) fn plan_write(context: &PoolContext<'_>, state: &PoolState) -> Result<Option<Planned>, Missing> {
    let Some((policy, census)) = context.policy.zip(context.census.as_ref()) else { return Ok(None) };
    if context.schedule.always_open || !context.anchors.is_empty() {
        return Ok(None);
    }
    let meta = &context.pool.metadata;
    let stamp = meta.annotation(keys::WINDOW_SETTLED_AT);
    let settled = settle(&Pool {
        now: context.now,
        schedule: context.schedule,
        policy: &policy.version(),
        stamp,
        held: state.blockers.gates().any(Blocker::is_lasting),
        frozen_until: match meta.stamp(keys::FREEZE) {
            Stamp::Absent => None,
            Stamp::At(until) => Some(until),
            Stamp::Unreadable => Some(Time::MAX_UTC),
        },
        last_rotation_at: meta.stamp(keys::LAST_ROTATION_AT).time(),
        outstanding: &census.outstanding,
    });
    let Some((to, missed)) = settled else { return Ok(None) };
    // A held node waits through windows on purpose.
    let missed = if missed.is_empty() || preview::are_all_held(context, census)? { Vec::new() } else { missed };
    let count = u64::try_from(missed.len()).unwrap_or(u64::MAX);
    let note = Planned::on_pool(context.pool, PoolWrite::SettleWindows { from: stamp.map(str::to_owned), to, missed: count });
    let on_landed = missed.last().map(|last| missed_event(context, census.outstanding.len(), missed.len(), last).into());
    Ok(Some(Planned { on_landed, ..note.gone_is_fine() }))
}

/// Builds the `WindowMissed` Event from the numbers of due nodes and missed windows, and the last missed window.
fn missed_event(context: &PoolContext<'_>, due: usize, missed: usize, last: &Occurrence) -> Notice {
    let message = format!(
        "Maintenance windows that closed without a rotation although a node was due: {missed}, most recently from {} to {}. NodeClaims \
         due now: {due}. Check that the CronJob runs during the windows, and read its logs.",
        to_annotation(last.start),
        to_annotation(last.end),
    );
    context.notice(Reason::WindowMissed, message)
}
