//! Says until when, and why, the due nodes of a NodePool wait in an open window, or after a sign of a bad AMI.

use noderotation_core::{
    api::time::{Time, format_duration, to_annotation},
    rotation::{
        blocker_table::BlockerKind,
        report::{
            estimate::{Fate, NodeEstimate},
            problems::Kind,
        },
        step::Step,
    },
};

use super::note::Note;
use crate::{
    cli::{
        forecast,
        forecast::{Estimates, describe},
        screen::counted,
    },
    pass::Look,
};

/// Returns a note for each NodePool with such nodes. A halt, a freeze and a hold have their own entries.
pub(super) fn notes(look: &Look, estimates: &Estimates, problems: &[Note]) -> Vec<Note> {
    let mut notes = Vec::new();
    for (pool, step) in &look.decision.steps {
        let seen = &step.assessment;
        let is_frozen = seen.gates.iter().any(|gate| gate.kind == BlockerKind::Frozen);
        let may_be_bad = problems.iter().any(|note| note.pool == *pool && [Kind::RolloutFailed, Kind::NoReadyPod].contains(&note.reason));
        if (seen.window.is_none() && !may_be_bad) || seen.are_nodes_bad || is_frozen {
            continue;
        }
        let reported = step.events().filter(|event| Kind::of(event).is_some_and(Kind::needs_action));
        let reported = Vec::from_iter(reported.map(|event| event.claim()));
        let has_own_entry = |node: &NodeEstimate| {
            // A repaired workload's hold is reported too, but doesn't delay its node.
            let is_held = reported.contains(&node.claim.as_str()) && describe::shown_obstacle(node).is_some();
            is_held || seen.flights().any(|flight| flight.claim == node.claim)
        };
        let mut waiting = Vec::from_iter(estimates.get(pool).into_iter().flat_map(|forecast| &forecast.nodes));
        waiting.retain(|node| node.is_due(look.now));
        waiting.retain(|node| !matches!(node.fate, Fate::Leaving | Fate::Drifts) && !has_own_entry(node));
        notes.extend(describe_wait(look, step, &waiting).map(|message| Note::new(pool, Kind::NextNode, message)));
    }
    notes
}

fn describe_wait(look: &Look, step: &Step, waiting: &[&NodeEstimate]) -> Option<String> {
    let seen = &step.assessment;
    let first = waiting.first()?;
    if step.start.is_some() {
        return Some("Next node in the next pass".into());
    }
    let cooldown = format_duration(look.view.policies.get(seen.policy.as_ref()?)?.settings.cooldown_after);
    let last_gate = seen.gates.iter().max_by_key(|gate| (gate.until.is_none(), gate.until));
    let gates_end = last_gate.map_or(look.now, |gate| gate.until.unwrap_or(Time::MAX_UTC));
    let (flights, slots) = (seen.in_slots().count() + seen.slow_drains.len(), usize::try_from(seen.derivation?.at_once).ok()?);
    let (preposition, why) = match last_gate {
        _ if describe::shown_obstacle(first).is_some() => ("by", describe::explain(first, forecast::calendar(look))),
        _ if first.backoff_until > Some(gates_end) && (flights == 0 || first.backoff_until >= first.fate.start()) => {
            ("at", "retryBackoff".into())
        }
        Some(gate) if gate.kind == BlockerKind::Cooldown => ("at", format!("cooldownAfter {cooldown}")),
        Some(gate) if gate.kind == BlockerKind::Settling => ("by", "moved Pods are starting".into()),
        Some(gate) => ("around", gate.detail.clone()),
        None if flights > 0 && flights >= slots => ("around", "no free slot".into()),
        None if flights > 0 => ("around", "waiting for earlier rotations".into()),
        None => ("around", step.detail.clone()),
    };
    Some(match first.fate.start() {
        Some(start) if start > look.now => format!("Next node {preposition} {} ({why})", to_annotation(start)),
        Some(_) | None => {
            let risk = if first.fate == Fate::Waits && first.deadline.is_some() { ", and may expire" } else { "" };
            format!("{}{risk} ({why})", counted(waiting.len(), "due node waits", "due nodes wait"))
        }
    })
}
