//! Makes one entry for the default screen from all that follow from the moved workloads of one NodePool.

use noderotation_core::{
    api::keys,
    rotation::{
        blocker_table::BlockerKind,
        report::{estimate::Basis, incident::Incident, problems::Kind},
    },
};

use super::note::Note;
use crate::{
    cli::{forecast::Estimates, screen::counted},
    pass::Look,
};

pub(crate) struct Summary {
    pub level: Level,
    pub message: String,
    /// The entries that it stands for in the table's rules, which hide its details.
    pub entries: Vec<Note>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Level {
    ActionNeeded,
    Warning,
    Repaired,
}

/// Returns the summaries for these problems and warnings, and for the notes on repaired workloads. The worst come first.
/// The problem of each broken workload also gets the sentences on what its NodePool does next.
pub(super) fn summarize(look: &Look, basis: Basis<'_>, estimates: &Estimates, problems: &mut [Note], repaired: &[Note]) -> Vec<Summary> {
    // A forced drain keeps its own entry.
    let is_forced_soon = |held: &Note| problems.iter().any(|note| note.reason == Kind::ForcedSoon && note.claim == held.claim);
    let mut waiting = Vec::from_iter(problems.iter().filter(|note| note.cause == Some(BlockerKind::WorkloadNotBack.into())).cloned());
    waiting.retain(|note| !is_forced_soon(note));
    let mut summaries = Vec::new();
    for (pool, _) in basis.view.pools.iter().filter(|(_, pool)| pool.metadata.annotation(keys::MOVED).is_some()) {
        let (Some(step), Some(forecast)) = (look.decision.steps.get(pool), estimates.get(pool)) else { continue };
        let Some(incident) = Incident::with_forecast(basis, &step.assessment, estimates) else { continue };
        let entry = |kind| Note::new(pool, kind, String::new());
        let is_held =
            |note: &mut Note| basis.view.claims.get(&note.claim).and_then(|claim| claim.node()).is_some_and(|node| incident.holds(node));
        let mut entries = Vec::from_iter(waiting.extract_if(.., is_held).map(|note| entry(Kind::Incident).about(&note.claim)));
        let message = match entries.len() {
            0 => incident.summary().into(),
            nodes => format!("{} {} for this.", incident.summary(), counted(nodes, "other node waits", "other nodes wait")),
        };
        entries.push(entry(Kind::Incident));
        if incident.has_broken_workload() {
            entries.push(entry(Kind::Outage));
            let failed = basis.view.claims_of(pool).filter(|claim| claim.node().is_some_and(|node| incident.has_failed_on(node)));
            entries.extend(failed.map(|claim| entry(Kind::Outage).about(&claim.metadata.name)));
        }
        if let Some(next) = incident.next_start() {
            let broken = problems.iter_mut().filter(|note| note.pool == *pool && note.reason == Kind::WorkloadNotBack);
            broken.for_each(|note| note.message += &format!(" {next}"));
            entries.extend(forecast.next_start(look.now).map(|(node, _)| entry(Kind::Outage).about(&node.claim)));
        }
        let hidden = Vec::from_iter(problems.iter().filter(|note| note.is_hidden(&entries)));
        if hidden.is_empty() && !repaired.iter().any(|note| note.is_hidden(&entries)) {
            continue;
        }
        let level = if hidden.iter().any(|note| note.reason.needs_action()) {
            Level::ActionNeeded
        } else if incident.is_repaired() {
            Level::Repaired
        } else {
            Level::Warning
        };
        summaries.push(Summary { level, message, entries });
    }
    summaries.sort_by_key(|summary| summary.level);
    summaries
}
