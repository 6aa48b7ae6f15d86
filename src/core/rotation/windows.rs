//! Counts windows that closed without a rotation though a node was due, each once.

use super::{
    held,
    notice::Notice,
    scene::Scene,
    step::{Assessment, Gate, Planned},
};
use crate::{
    api::{
        events::Reason,
        keys,
        meta::Stamp,
        time::{Time, to_annotation},
    },
    effect::PoolWrite,
    policy::Policy,
    schedule::{
        settle::{Pool, settle},
        window::Occurrence,
    },
    view::Missing,
};

/// The write that notes up to which time windows are judged. An always open schedule needs none. During a rotation,
/// they wait for its end.
pub fn settlement(scene: &Scene<'_>, policy: &Policy, assessment: &Assessment) -> Result<Option<Planned>, Missing> {
    if scene.schedule.always_open || scene.anchor().is_some() || scene.marks.in_flight() > 0 {
        return Ok(None);
    }
    let meta = &scene.pool.metadata;
    let stamp = meta.annotation(keys::WINDOW_SETTLED_AT);
    let settled = settle(&Pool {
        now: scene.now,
        schedule: scene.schedule,
        policy: &format!("{}/{}", policy.uid, policy.generation),
        stamp,
        held: assessment.gates.iter().any(Gate::is_lasting),
        frozen_until: match meta.stamp(keys::FREEZE) {
            Stamp::Absent => None,
            Stamp::At(until) => Some(until),
            Stamp::Unreadable => Some(Time::MAX_UTC),
        },
        last_rotation_at: meta.stamp(keys::LAST_ROTATION_AT).time(),
        outstanding: &assessment.outstanding,
    });
    let Some((to, missed)) = settled else { return Ok(None) };
    // A held node waits through windows on purpose.
    let missed = if missed.is_empty() || held::are_all(scene, assessment)? { Vec::new() } else { missed };
    let count = u64::try_from(missed.len()).unwrap_or(u64::MAX);
    let note = Planned::on_pool(scene.pool, PoolWrite::SettleWindows { from: stamp.map(str::to_owned), to, missed: count });
    let say = missed.last().map(|last| told(scene, assessment, missed.len(), last).into());
    Ok(Some(Planned { say, ..note.gone_is_fine() }))
}

fn told(scene: &Scene<'_>, assessment: &Assessment, missed: usize, last: &Occurrence) -> Notice {
    let message = format!(
        "{missed} maintenance windows closed with something due and nothing rotated, the last from {} to {}; {} NodeClaims are due. Do \
         passes run in the windows, and what do they say?",
        to_annotation(last.start),
        to_annotation(last.end),
        assessment.outstanding.len(),
    );
    scene.notice(Reason::WindowMissed, message)
}
