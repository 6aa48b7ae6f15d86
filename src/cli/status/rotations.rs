//! Describes the rotations in flight, and the progress of restarts and drift replacements.

use std::collections::BTreeMap;

use noderotation_core::{api::state::State, rotation::step::Action, stored::history::RolloutKind};

use super::{
    history::Progress,
    model::{RotationStatus, Status},
};
use crate::cli::{
    calendar::Calendar,
    screen::{Styled, Tone, counted},
};

/// Returns the last restart and the last drift replacement of each NodePool.
pub(super) fn last_rollouts(status: &Status) -> impl Iterator<Item = &Progress> {
    BTreeMap::from_iter(status.rollouts.iter().map(|one| ((&one.pool, one.kind == RolloutKind::Drift), one))).into_values()
}

/// Describes the progress or the end of a NodePool restart or drift replacement.
pub(super) fn describe_progress(rollout: &Progress, calendar: Calendar) -> Styled {
    let Progress { nodes, done, without_day, .. } = *rollout;
    let kind = match rollout.kind {
        RolloutKind::Restart => "Restart",
        RolloutKind::Drift => "Drift",
    };
    if let Some(ended) = rollout.ended_at {
        let (ended, all) = (calendar.date_time(ended), counted(nodes, "replacement", "replacements"));
        let end =
            if done < nodes { format!("canceled on {ended}, after {done} of {all}") } else { format!("done on {ended}, after {all}") };
        return Styled::plain(format!("{kind} from {}: {end}", calendar.date_time(rollout.since)));
    }
    let up_to_date = rollout.up_to_date.unwrap_or_default();
    let count = match rollout.kind {
        // A restart may bring the same AMI again.
        RolloutKind::Restart => format!("{done} of {} replaced", counted(nodes, "node", "nodes")),
        RolloutKind::Drift => format!("{up_to_date} of {} up to date", counted(up_to_date + nodes - done, "node is", "nodes are")),
    };
    let end = match rollout.expected_end {
        Some(end) => format!(", expected to finish around {}", calendar.without_today(&calendar.date_time(end))),
        None if without_day > 0 => format!(", {without_day} not scheduled (run `noderotation nodes {}` to see why)", rollout.pool),
        None => String::new(),
    };
    Styled::plain(format!("{kind}: {count}{end}"))
}

/// Describes a rotation in flight: its node, its state, and what it is waiting for.
pub(super) fn describe_rotation(flight: &RotationStatus, status: &Status) -> Styled {
    let calendar = status.calendar;
    let is_held = status.held.iter().any(|held| held.claim == flight.claim);
    let name = flight.node.as_ref().unwrap_or(&flight.claim);
    if flight.replaced {
        return Styled(format!("{name} was replaced"), Tone::Good);
    }
    if flight.next == Action::Drain && flight.state == State::Pending {
        return Styled::plain(format!("{name}: {}", status.localize_message(&flight.waiting_for)));
    }
    let since = flight.since.map(|since| format!(" since {}", calendar.without_today(&calendar.date_time(since)))).unwrap_or_default();
    let state = match flight.state {
        State::None | State::Pending if is_held || flight.gate.is_some() => "has been cordoned",
        State::None | State::Pending if flight.is_rolling_out => "has been cordoned for rollouts",
        State::None | State::Pending => "has been waiting for its replacement",
        State::Draining => "has been draining",
        State::Failed => "has been rolling back",
        State::Expired => "has been terminating (deleted outside noderotation)",
    };
    let is_draining = flight.state == State::Draining && flight.is_deleting;
    // What blocks a drain is among the problems.
    let is_explained = is_draining || status.needs_you.iter().any(|need| need.is_awaited && need.claim == flight.claim);
    if is_explained || flight.is_on_schedule {
        return Styled::plain(format!("{name} {state}{since}"));
    }
    if flight.state == State::Pending && flight.next == Action::Rollback {
        return Styled::plain(format!(
            "{name} is rolled back in the next pass: {}",
            status.localize_message(flight.next_step.as_ref().unwrap_or(&flight.waiting_for))
        ));
    }
    Styled::plain(format!("{name} {state}{since}: {}", status.localize_message(&flight.waiting_for)))
}
