//! Lists the rollouts whose new Pods fail, and makes one entry of them for the default screen. A bad AMI fails one
//! after the other.

use noderotation_core::rotation::{
    blocker_table::BlockerKind,
    report::{estimate::Basis, problems::Kind},
};

use super::{
    incidents::{Level, Summary},
    note::Note,
};
use crate::{cli::screen::counted, pass::Look};

/// Adds a warning for each such node to `problems`, and the ways to opt out to `notes`.
pub(super) fn add(look: &Look, basis: Basis<'_>, problems: &mut Vec<Note>, notes: &mut Vec<Note>) {
    if !basis.config.rollouts {
        return;
    }
    for pool in look.decision.steps.keys() {
        let found = basis.failed_rollouts(pool);
        problems.extend(found.failures.into_iter().map(|(claim, message)| Note::new(pool, Kind::RolloutFailed, message).about(&claim)));
        notes.extend(found.ways_to_opt_out.into_iter().map(|message| Note::new(pool, Kind::RolloutOptOut, message)));
    }
}

/// Returns a summary for each NodePool with such warnings. It needs action once it stands for a hold.
pub(super) fn summarize(problems: &[Note]) -> Vec<Summary> {
    let failures = Vec::from_iter(problems.iter().filter(|note| note.reason == Kind::RolloutFailed));
    let summarize_pool = |failures: &[&Note]| {
        let Note { pool, message, .. } = failures[0];
        let entry = Note::new(pool, Kind::FailedRollouts, String::new());
        let holds = problems.iter().filter(|note| note.cause == Some(BlockerKind::FailedRollout.into()));
        let holds = holds.filter(|hold| failures.iter().any(|failure| failure.claim == hold.claim));
        let mut entries = Vec::from_iter(holds.map(|hold| entry.clone().about(&hold.claim)));
        let level = if entries.is_empty() { Level::Warning } else { Level::ActionNeeded };
        entries.push(entry);
        let message = match failures.len() - 1 {
            0 => format!("{pool}: {message}"),
            others => format!("{pool}: {message} Rollouts from {} fail too.", counted(others, "other node", "other nodes")),
        };
        Summary { level, message, entries }
    };
    failures.chunk_by(|one, other| one.pool == other.pool).map(summarize_pool).collect()
}
