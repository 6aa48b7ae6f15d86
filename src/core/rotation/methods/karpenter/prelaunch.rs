//! Placeholders for marked nodes that queue. Karpenter begins no replacement while a Pod of it would fit a node that is
//! still starting, so it launches about one node at a time. Placeholders bring the nodes side by side. They decide
//! nothing: Karpenter still checks that the Pods fit, and launches what is missing.

use chrono::TimeDelta;

use crate::{
    api::{
        events::Reason,
        karpenter::{DRIFTED, NodeClaim},
        marks::{self, Mark, Marks, Phase},
        time::later,
    },
    effect::{Effect, NodeWrite},
    pods::node_of,
    rotation::{
        blockers::{marks::last_mark, table::Act},
        context::PoolContext,
        notice::Notice,
        slots::{count::MARKS_IN_A_PASS, limits},
        state::PoolState,
        step::{Bookkeeping, Planned},
        surge::{
            self, dry_run,
            pod::placeholder_of,
            size::{self, Sizing, Surge},
        },
    },
    view::Missing,
};

/// By then Karpenter has looked at a marked node.
const LOOKED: TimeDelta = TimeDelta::seconds(15);

pub struct Prelaunch {
    /// The record with the new placeholders.
    pub marks: Marks,
    pub creations: Vec<Planned>,
    pub bookkeeping: Bookkeeping,
}

pub fn plan(context: &PoolContext<'_>, state: &PoolState) -> Result<Prelaunch, Missing> {
    let queue = queue(context, state);
    let mut marks = state.marks.clone();
    for claim in &queue {
        let Some(mark) = marks.claims.get_mut(&claim.metadata.name) else { continue };
        *mark = Mark { is_prelaunched: true, ..Mark::clone(mark) }.into();
    }
    let (creations, refusal) = context.view.or_default(create(context, &queue))?;
    let bookkeeping = Bookkeeping { writes: make_room(context, &marks), events: Vec::from_iter(refusal), ..Bookkeeping::default() };
    Ok(Prelaunch { marks, creations, bookkeeping })
}

/// The marked nodes that get a placeholder now.
fn queue<'a>(context: &PoolContext<'a>, state: &PoolState) -> Vec<&'a NodeClaim> {
    let (true, Some(until)) = (state.blockers.allow(Act::KeepMark), last_mark(context)) else { return Vec::new() };
    let launched = later(context.now, context.derivation.provisioning_estimate() + context.config.cadence * 2);
    let is_passed_over = |mark: &Mark| mark.phase == Phase::Marked && !mark.is_prelaunched && context.now - mark.at >= LOOKED;
    let waiting = state.marks.claims.iter().filter(|(_, mark)| is_passed_over(mark));
    let waiting = waiting.filter_map(|(name, _)| context.claim(name));
    let mut queue: Vec<&NodeClaim> = waiting.filter(|claim| claim.is_marked() && claim.is(DRIFTED)).take(MARKS_IN_A_PASS).collect();
    let is_starting = |claim: &&NodeClaim| !claim.is("Initialized") && !claim.metadata.is_deleting();
    if until <= launched || queue.len() <= marks::QUEUE || !context.claims.iter().any(is_starting) {
        return Vec::new();
    }
    // Karpenter may launch a node for the mark all the same, so a placeholder needs room of its own.
    let mut spare = limits::spare(context, &state.marks);
    queue.retain(|claim| {
        let fits = spare.holds(claim);
        spare.take(claim);
        fits
    });
    queue
}

/// The new placeholders, or the Event about their refusal.
fn create(context: &PoolContext<'_>, queue: &[&NodeClaim]) -> Result<(Vec<Planned>, Option<Notice>), Missing> {
    let mut creations = Vec::new();
    let sized = Missing::all(queue.iter().map(|claim| Ok((claim, size::surge(context, claim)?))))?;
    for (claim, sizing) in sized {
        let Sizing::Done(surge @ Surge { shortfall: None, .. }) = sizing else { continue };
        let create = surge::create(claim, &surge);
        // One dry run speaks for all. A placeholder that loses its label would stay for good.
        if creations.is_empty()
            && let Err(refusal) = dry_run::rotation(context, claim, [&create])?
        {
            let message =
                format!("Karpenter continues without placeholders, which is slower, because their dry run failed: {}", refusal.detail);
            return Ok((Vec::new(), Some(context.notice(Reason::SurgeRefused, message))));
        }
        creations.push(context.dispensable(create));
    }
    Ok((creations, None))
}

/// Deletes the placeholders that have a node.
fn make_room(context: &PoolContext<'_>, marks: &Marks) -> Vec<Planned> {
    let mut writes = Vec::new();
    for name in marks.prelaunched() {
        let Some(pod) = placeholder_of(context.view, name) else { continue };
        let Some(node) = node_of(pod) else { continue };
        let stays = context.claim_on(node).is_some_and(|host| !context.is_due(&host.metadata.name));
        // The sweep finds Nodes by our label. If none has it, an admission policy may forbid it.
        let can_label = !context.view.marked.is_empty();
        if stays && can_label && context.policy.is_some() {
            // Karpenter removes empty nodes before it looks at drifted ones. The sweep ends the protection.
            writes.push(context.dispensable(Effect::Node(node.into(), NodeWrite::Protect { claim: name.clone() })));
        }
        writes.push(surge::delete(context, &pod.metadata.name, name));
    }
    writes
}
