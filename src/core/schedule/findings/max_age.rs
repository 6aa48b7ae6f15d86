//! Checks whether the windows can keep every node younger than `maxAge`.

use chrono::TimeDelta;

use super::{Code, Finding, advice::UNLESS_LIMITED};
use crate::{
    api::{
        karpenter::NodePool,
        time::{Time, duration_in_words},
    },
    policy::Settings,
    schedule::{derive::Derivation, window::Schedule},
};

/// Returns `MaxAgeNotKept` if nodes may get older than `maxAge` in a NodePool that has `nodes` nodes.
pub fn max_age_not_kept(
    pool: &NodePool,
    schedule: &Schedule,
    settings: &Settings,
    now: Time,
    derivation: &Derivation,
    nodes: usize,
) -> Option<Finding> {
    let max_age = settings.max_age?;
    let why = match max_age_kept_for(pool, schedule, settings, now, derivation)? {
        Ok(most) if nodes <= most => return None,
        Ok(most) => {
            let faster = match derivation.is_pace_limited {
                true => "relax the limit that PaceLimited reports".into(),
                false => format!("raise surge.maxSurge {UNLESS_LIMITED}"),
            };
            format!(
                "the windows can replace {most} nodes of the same age in time, but the NodePool has {nodes}. Add windows, make them \
                 longer, or {faster}"
            )
        }
        Err(why) => why,
    };
    Some(Finding::new(Code::MaxAgeNotKept, format!("nodes may get older than maxAge {}: {why}", duration_in_words(max_age))))
}

/// Returns the largest NodePool size at which no unblocked node exceeds `maxAge`, even if all have the same age. The
/// error says why no size works. Returns `None` without `maxAge` or without windows.
pub fn max_age_kept_for(
    pool: &NodePool,
    schedule: &Schedule,
    settings: &Settings,
    now: Time,
    derivation: &Derivation,
) -> Option<Result<usize, String>> {
    let max_age = settings.max_age?;
    if derivation.expire_after.is_some_and(|life| life + derivation.drain_bound <= max_age) {
        return Some(Ok(usize::MAX));
    }
    if pool.spec.replicas.is_some() {
        return Some(Err("no rotation starts in a static NodePool. Set its expireAfter instead".into()));
    }
    let lead = derivation.lead_time?;
    if max_age - lead < schedule.youngest_due(max_age) {
        let least = lead + schedule.shortest.unwrap_or(lead).min(lead);
        return Some(Err(format!(
            "up to {} for {} windows, plus up to {} for a rotation, requires a maxAge of {}. Add windows, or lower minRotationChances",
            duration_in_words(lead - derivation.t_rot),
            settings.min_rotation_chances,
            duration_in_words(derivation.t_rot),
            duration_in_words(TimeDelta::hours(least.num_hours() + 1)),
        )));
    }
    let life = max_age - derivation.t_rot;
    if let Some(gap) = schedule.outlasting_gap(now, life) {
        let first = gap.days.0.format("%-d %B");
        return Some(Err(format!(
            "no window opens for {} because of the blackout from {first}. Shorten it",
            duration_in_words(gap.to - gap.from)
        )));
    }
    let turn_lead = if schedule.rhythm.is_uneven() { derivation.cautious_lead()? } else { lead };
    // Before a blackout, a turn may come at any age.
    let earliest = schedule.earliest_turn(max_age - turn_lead, Some(max_age));
    let pace = derivation.throughput(settings).turn(schedule);
    let regular = schedule.fewest_starts(schedule.occurrences.iter(), now, life - earliest, pace);
    let in_blackouts = schedule.fewest_starts(schedule.blackouts.chances.iter().flatten(), now, life, pace);
    Some(Ok(if schedule.blackouts.has_upcoming(now) { regular.min(in_blackouts) } else { regular }))
}
