//! Answers whether a user can leave the cluster alone: it names blackouts, and the nodes that will expire.

use std::collections::BTreeMap;

use chrono::TimeDelta;
use noderotation_core::{
    api::{
        safe_text::{list_first, one_line},
        time::{Time, later},
    },
    rotation::{
        blocker_table::BlockerKind,
        report::{
            estimate::{Basis, Fate, NodeEstimate, Obstacle},
            incident::unfreeze_command,
            problems::Kind,
        },
        step::Assessment,
    },
    schedule::{
        findings::Code,
        window::{Closure, Schedule},
    },
};

use super::note::Note;
use crate::{
    cli::{
        forecast,
        forecast::{Estimates, describe},
        screen::{Styled, counted},
    },
    pass::Look,
};

/// An expiration within this time needs action. A later one is a warning.
pub(super) const SOON: TimeDelta = TimeDelta::days(1);
/// A blackout is shown from this long before it begins.
const NOTICE: TimeDelta = TimeDelta::days(31);
/// The maximum number of NodePools that a sentence lists.
const NAMED: usize = 5;

/// Returns the problems and warnings about the nodes that will expire in NodePools with a policy.
pub(super) fn expirations(look: &Look, basis: Basis<'_>, estimates: &Estimates) -> Vec<Note> {
    let mut notes = Vec::new();
    for seen in look.decision.steps.values().map(|step| &step.assessment).filter(|seen| seen.governed) {
        let nodes = estimates.get(&seen.pool).map_or(&[][..], |forecast| &forecast.nodes);
        let is_suspended = seen.gates.iter().any(|gate| gate.kind == BlockerKind::Suspended);
        let expiring = nodes.iter().filter(|node| matches!(node.fate, Fate::Expires(_)));
        let (soon, others): (Vec<_>, Vec<_>) = expiring.partition(|node| is_suspended || node.fate.at() < Some(later(look.now, SOON)));
        let sentences = describe::summarize_problems(soon.iter().copied(), forecast::calendar(look));
        notes.extend(sentences.into_iter().map(|Styled(sentence, _)| Note::new(&seen.pool, Kind::Expiring, sentence)));
        notes.extend(later_expirations(look, basis, seen, &others, !soon.is_empty()));
        notes.extend(outlasting_blackout(look, seen));
    }
    notes
}

/// Returns the warning about these nodes, with the date, the cause and the remedy of the first.
fn later_expirations(look: &Look, basis: Basis<'_>, seen: &Assessment, nodes: &[&NodeEstimate], has_others: bool) -> Option<Note> {
    let (first, calendar) = (nodes.first()?, forecast::calendar(look));
    let count = if has_others { counted(nodes.len(), "more node", "more nodes") } else { counted(nodes.len(), "node", "nodes") };
    let which = if nodes.len() == 1 { "" } else { ", the first" };
    let why = match &first.obstacle {
        // A loss has both the cause and the remedy.
        Some(Obstacle::Held(held)) if let Some(loss) = held.losses.first() => format!("held: {loss}"),
        _ => Vec::from_iter([describe::explain(first, calendar)].into_iter().chain(remedy(look, basis, seen, first))).join(". "),
    };
    let message = format!("{count} will expire{which} on {}: {}.", calendar.date_time(first.fate.at()?), why.trim_end_matches('.'));
    let note = Note::new(&seen.pool, Kind::ExpiringLater, message);
    Some(if nodes.len() == 1 { note.about(&first.claim) } else { note })
}

/// Returns the change that prevents this node's expiration, unless its cause already says that.
fn remedy(look: &Look, basis: Basis<'_>, seen: &Assessment, node: &NodeEstimate) -> Option<String> {
    let is_in_blackout = next_blackout(look, seen).is_some_and(|blackout| Some(blackout.start) < node.fate.at());
    match node.obstacle.as_ref()? {
        Obstacle::Held(_) => basis.drain_remedy(look.view.claims.get(&node.claim)?),
        Obstacle::Gate(gate) if gate.kind == BlockerKind::Frozen => {
            Some(format!("To prevent that, run `{}` earlier", unfreeze_command(look.view.pools.get(&seen.pool)?)))
        }
        Obstacle::NoWindow | Obstacle::NoPlace if is_in_blackout => Some("To prevent that, shorten the blackout".into()),
        Obstacle::NoWindow | Obstacle::NoPlace => Some(format!("`noderotation open {} --for 4h` adds a window", seen.pool)),
        _ => None,
    }
}

/// Returns a warning if a coming blackout is so long that the next replacement nodes expire in it.
fn outlasting_blackout(look: &Look, seen: &Assessment) -> Option<Note> {
    let schedule = schedule_of(look, seen)?;
    let life = seen.derivation.and_then(|derivation| Some(derivation.expire_after? - derivation.t_rot))?;
    let finding = seen.findings.iter().find(|finding| finding.code == Code::BlackoutCutsChances)?;
    let mut soon = schedule.blackouts.ahead(look.now).take_while(|blackout| blackout.start <= later(look.now, NOTICE));
    let is_too_long = soon.any(|blackout| look.now < blackout.start && schedule.outlasts(blackout, look.now, life));
    is_too_long.then(|| Note::new(&seen.pool, Kind::BlackoutTooLong, finding.message.clone()))
}

/// Returns a note for each blackout that is the current or next one of some NodePools.
pub(super) fn blackouts(look: &Look) -> Vec<Note> {
    let mut pools: BTreeMap<&Closure, Vec<&String>> = BTreeMap::new();
    for (pool, step) in &look.decision.steps {
        next_blackout(look, &step.assessment).into_iter().for_each(|blackout| pools.entry(blackout).or_default().push(pool));
    }
    let note = |(blackout, pools): (&Closure, Vec<&String>)| {
        let time = |at: Time| forecast::calendar(look).date_time(at);
        let from = if look.now < blackout.start { format!(" from {}", time(blackout.start)) } else { String::new() };
        let reason = if blackout.reason.is_empty() { String::new() } else { format!(" ({})", one_line(&blackout.reason)) };
        let others = if pools.len() > 1 { format!(", also in {}", list_first(&pools[1..], NAMED)) } else { String::new() };
        Note::new(pools[0], Kind::Blackout, format!("Blackout{reason}{from} until {}{others}", time(blackout.end)))
    };
    pools.into_iter().map(note).collect()
}

fn next_blackout<'a>(look: &'a Look, seen: &Assessment) -> Option<&'a Closure> {
    schedule_of(look, seen)?.blackouts.ahead(look.now).next().filter(|blackout| blackout.start <= later(look.now, NOTICE))
}

fn schedule_of<'a>(look: &'a Look, seen: &Assessment) -> Option<&'a Schedule> {
    look.schedules.get(seen.policy.as_ref()?).map(AsRef::as_ref)
}
