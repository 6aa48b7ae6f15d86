//! Lists the problems that persist until a user acts: those that a pass knows, and those that take a forecast or more reads.

use std::collections::BTreeSet;

use noderotation_core::{
    api::{
        safe_text::list_first,
        state::{Due, State},
        time::{later, to_annotation},
    },
    policy::resolve::governing,
    rotation::{
        advise_freeze,
        blocker_table::BlockerKind,
        report::{
            estimate::{Basis, DespiteHalt, Estimate, Fate, NodeEstimate, Obstacle},
            problems,
            problems::{Kind, Problem},
        },
        step::{Assessment, Step},
    },
};

use super::{freezes::FrozenPool, history::ForcedEnds, note::Note, outlook, outlook::SOON};
use crate::{
    cli::{
        forecast,
        forecast::{CHECKED, Estimates, describe},
        preview,
        screen::{Styled, counted},
    },
    pass::Look,
};

/// The maximum number of NodePools that a sentence lists.
const NAMED: usize = 5;

/// Returns the problems that need action, and the warnings.
pub(super) fn find_all(look: &Look, basis: Basis<'_>, estimates: &Estimates, freezes: &[FrozenPool]) -> Vec<Note> {
    let mut found = long_freezes(look, freezes);
    found.extend(missing_policy_message(look).map(|message| Note::new("", Kind::Ungoverned, message)));
    for (pool, error) in &look.decision.errors {
        found.push(Note::new(pool, Kind::Unjudged, format!("the NodePool can't be evaluated: {error}")));
    }
    for (pool, step) in &look.decision.steps {
        found.extend(problems::of_step(&look.view.pools[pool], step, look.now).into_iter().filter_map(|problem| match problem {
            Problem::Event(notice) => Note::of_event(notice, estimates, look.now),
            Problem::Other(kind, message) => Some(Note::new(pool, kind, message)),
        }));
        found.extend(stuck_drains(look, &step.assessment, estimates));
    }
    found.extend(outlook::expirations(look, basis, estimates));
    found.extend(risks(look, estimates));
    found
}

/// Returns notes on what needs no action yet, but is not fine either: moved workloads without a Ready Pod, and drains
/// that will be forced in the open or the next window. What the command has not checked comes first.
fn risks(look: &Look, estimates: &Estimates) -> Vec<Note> {
    let mut notes = Vec::from_iter(preview::describe_unchecked(look).map(|message| Note::new("", Kind::NotChecked, message)));
    for (pool, Step { assessment, .. }) in &look.decision.steps {
        let is_frozen = assessment.gates.iter().any(|gate| gate.kind == BlockerKind::Frozen);
        let advice = if is_frozen { String::new() } else { format!(". {}", advise_freeze("further rotations", pool)) };
        notes.extend(assessment.down_for_now.iter().map(|message| Note::new(pool, Kind::NoReadyPod, format!("{message}{advice}"))));
        let horizon = later(assessment.next_window.unwrap_or(look.now), SOON);
        let is_forced_soon = |node: &&NodeEstimate| node.forced_after().is_some() && node.fate.start().is_some_and(|start| start < horizon);
        for node in estimates.get(pool).into_iter().flat_map(|forecast| &forecast.nodes).filter(is_forced_soon) {
            let cancel = match node.due {
                Some((Due::Asked, _)) => {
                    format!(". To withdraw the request: `noderotation rotate {} --cancel`", describe::display_name(node))
                }
                _ => String::new(),
            };
            let message = format!("NodeClaim {} {}{cancel}", node.claim, describe::outlook(node, look.now));
            notes.push(Note::new(pool, Kind::ForcedSoon, message).about(&node.claim));
        }
    }
    notes
}

/// Returns a warning for each held node whose rotation has started, and whose drain has not.
pub(super) fn forced_in_flight(look: &Look, forced_ends: &ForcedEnds) -> Vec<Note> {
    let mut notes = Vec::new();
    for (pool, step) in &look.decision.steps {
        for flight in step.assessment.in_flight.iter().filter(|flight| flight.state == State::Pending && flight.gate.is_none()) {
            let Some(end) = forced_ends.get(&flight.claim) else { continue };
            let message = format!(
                "NodeClaim {} is held, so its drain will wait until Karpenter forces it around {}. To stop that: `noderotation abort {pool}`",
                flight.claim,
                to_annotation(*end)
            );
            notes.push(Note::new(pool, Kind::ForcedSoon, message).about(&flight.claim));
        }
    }
    notes
}

/// Returns a note for each stuck drain. Passes only report their own drains, and only once those are late.
fn stuck_drains(look: &Look, seen: &Assessment, estimates: &Estimates) -> Vec<Note> {
    let note = |node: &NodeEstimate| {
        let why = node.hangs_on()?;
        let deleted = to_annotation(look.view.claims.get(&node.claim)?.metadata.deletion_timestamp?);
        let message = format!("NodeClaim {} has been draining since {deleted}, and is blocked: {why}", node.claim);
        Some(Note::new(&seen.pool, Kind::DrainHangs, message).about(&node.claim))
    };
    estimates.get(&seen.pool).into_iter().flat_map(|forecast| &forecast.nodes).filter_map(note).collect()
}

/// Returns notes for governed NodePools that are frozen for more than a year. `freeze --all` gets a single note.
fn long_freezes(look: &Look, freezes: &[FrozenPool]) -> Vec<Note> {
    let is_problem = |step: &Step| step.assessment.problems.contains(&Kind::Frozen);
    let long = freezes.iter().filter(|frozen| look.decision.steps.get(&frozen.pool).is_some_and(is_problem));
    let (of_all, single): (Vec<_>, Vec<_>) = long.partition(|frozen| frozen.freeze.all);
    let note = |frozen: &FrozenPool| {
        let (pool, subject, argument) = match frozen.freeze.all {
            true => ("", "All NodePools are", "--all"),
            false => (frozen.pool.as_str(), "the NodePool is", frozen.pool.as_str()),
        };
        let message = format!(
            "{subject} {} No rotation starts, but nodes still expire. Once the cause is resolved, run `noderotation unfreeze {argument}`.",
            frozen.describe(forecast::calendar(look))
        );
        Note::new(pool, Kind::Frozen, message)
    };
    of_all.into_iter().take(1).chain(single).map(note).collect()
}

/// Returns a note for each node that a user has requested, and for each that a halted NodePool tries next.
pub(super) fn requests(look: &Look, estimates: &Estimates) -> Vec<Note> {
    let mut notes = Vec::new();
    for pool in look.decision.steps.keys() {
        let nodes = estimates.get(pool).into_iter().flat_map(|forecast| &forecast.nodes);
        for node in nodes.clone().filter(|node| node.is_retry_of_halt()) {
            let why = if node.despite_halt == Some(DespiteHalt::Canary) { "as a canary" } else { "because Pods fail on it" };
            let message = format!("NodeClaim {} {}, {why}", node.claim, describe::outlook(node, look.now));
            notes.push(Note::new(pool, Kind::NextCanary, message).about(&node.claim));
        }
        for node in nodes.filter(|node| matches!(node.due, Some((Due::Asked, _)))) {
            let outlook = describe::after_freeze(look, pool, node).unwrap_or_else(|| describe::outlook(node, look.now));
            let message = format!("NodeClaim {} was requested by a user, and {outlook}", node.claim);
            notes.push(Note::new(pool, Kind::Requested, message).about(&node.claim));
        }
    }
    notes
}

/// Returns a note for each NodePool with more due nodes than the command checks for holds.
pub(super) fn unchecked_nodes(look: &Look, estimates: &Estimates) -> Vec<Note> {
    let note = |(pool, forecast): (&String, &Estimate)| {
        let due = forecast.nodes.iter().filter(|node| node.is_due(look.now));
        let count = due.clone().filter(|node| matches!(node.fate, Fate::Replaced(_)) && !node.is_checked).count();
        let message = format!(
            "The Pods of {} were not checked: `noderotation nodes {pool}` names their holds",
            counted(count, "due node", "due nodes")
        );
        (count > 0 && due.count() > CHECKED).then(|| Note::new(pool, Kind::NodesUnchecked, message))
    };
    estimates.iter().filter_map(note).collect()
}

/// Returns a note for each NodePool whose drifted nodes are meant to stay.
pub(super) fn kept_nodes(look: &Look, estimates: &Estimates) -> Vec<Note> {
    let mut notes = Vec::new();
    for (pool, forecast) in estimates {
        let kept = forecast.nodes.iter().filter(|node| node.obstacle == Some(Obstacle::KeptByBudget));
        let sentences = describe::summarize_problems(kept, forecast::calendar(look));
        notes.extend(sentences.into_iter().map(|Styled(sentence, _)| Note::new(pool, Kind::DriftedNodesKept, sentence)));
    }
    notes
}

/// Returns a message if NodePools seem to lack a policy by mistake: there is no policy at all, or one governs no
/// NodePool. Otherwise, a NodePool without a policy is assumed to be intentional.
fn missing_policy_message(Look { view, decision, .. }: &Look) -> Option<String> {
    let alone = Vec::from_iter(decision.steps.iter().filter(|(_, step)| !step.assessment.governed).map(|(pool, _)| pool));
    let used: BTreeSet<&String> =
        view.pools.values().flat_map(|pool| governing(&view.policies, &pool.metadata.labels)).map(|policy| &policy.name).collect();
    let idle = view.policies.keys().find(|name| !used.contains(name));
    let pools = (!alone.is_empty()).then(|| list_first(alone, NAMED))?;
    match idle {
        Some(policy) => Some(format!(
            "RotationPolicy {policy} governs no NodePool, and these NodePools have no policy: {pools}. Compare its nodePoolSelector with their labels."
        )),
        None => used.is_empty().then(|| {
            format!("There is no RotationPolicy, so these NodePools are not rotated: {pools}. Use `noderotation init` to generate one.")
        }),
    }
}
