//! Launches nodes in advance for marks that queue, by creating placeholders.
//!
//! Karpenter starts no replacement while one of its Pods would fit a node that is not initialized yet
//! (`pkg/controllers/disruption/helpers.go`), so it launches about one node at a time. Placeholders launch the nodes in
//! parallel. They decide nothing: Karpenter still checks that the Pods fit, and launches what is missing.

use chrono::TimeDelta;

use crate::{
    api::{
        events::Reason,
        karpenter::{DRIFTED, NodeClaim, QUEUE},
        time::later,
    },
    effect::{Effect, NodeWrite},
    pods::node_of,
    rotation::{
        blocker_table::Act,
        blockers::marks::latest_mark_time,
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
    stored::marks::{Mark, Marks, Phase},
    view::Missing,
};

/// The time after which Karpenter has considered a marked node at least once.
const LOOKED: TimeDelta = TimeDelta::seconds(15);

/// The planned changes to the placeholders that launch nodes in advance for marked NodeClaims.
pub(super) struct Prelaunch {
    /// The record of marks, updated with the NodeClaims that get a placeholder.
    pub marks: Marks,
    pub creations: Vec<Planned>,
    pub bookkeeping: Bookkeeping,
}

/// Plans placeholders that launch nodes in advance for marked NodeClaims that wait for Karpenter, and deletes those
/// that have been scheduled.
pub(super) fn plan(context: &PoolContext<'_>, state: &PoolState) -> Result<Prelaunch, Missing> {
    let queue = queued_claims(context, state);
    let mut marks = state.marks.clone();
    for claim in &queue {
        let Some(mark) = marks.claims.get_mut(&claim.metadata.name) else { continue };
        *mark = Mark { is_prelaunched: true, ..Mark::clone(mark) }.into();
    }
    let (creations, refusal) = context.view.or_default_if_failed(create(context, &queue))?;
    let bookkeeping =
        Bookkeeping { writes: delete_scheduled_placeholders(context, &marks), events: Vec::from_iter(refusal), ..Bookkeeping::default() };
    Ok(Prelaunch { marks, creations, bookkeeping })
}

/// Returns the marked NodeClaims that get a placeholder in this pass.
fn queued_claims<'a>(context: &PoolContext<'a>, state: &PoolState) -> Vec<&'a NodeClaim> {
    let (true, Some(until)) = (state.blockers.allow(Act::KeepMark), latest_mark_time(context)) else { return Vec::new() };
    let launched = later(context.now, context.derivation.provisioning_estimate() + context.config.cadence * 2);
    let is_passed_over = |mark: &Mark| mark.phase == Phase::Marked && !mark.is_prelaunched && context.now - mark.at >= LOOKED;
    let waiting = state.marks.claims.iter().filter(|(_, mark)| is_passed_over(mark));
    let waiting = waiting.filter_map(|(name, _)| context.claim(name));
    let mut queue: Vec<&NodeClaim> = waiting.filter(|claim| claim.is_marked() && claim.is(DRIFTED)).take(MARKS_IN_A_PASS).collect();
    let is_starting = |claim: &&NodeClaim| !claim.is("Initialized") && !claim.metadata.is_deleting();
    if until <= launched || queue.len() <= QUEUE || !context.claims.iter().any(is_starting) {
        return Vec::new();
    }
    // Karpenter may still launch a node for the mark, so each placeholder needs its own room within the limits.
    let mut spare = limits::headroom_after_marks(context, &state.marks);
    queue.retain(|claim| {
        let fits = spare.holds(claim);
        spare.take(claim);
        fits
    });
    queue
}

/// Returns the writes that create a placeholder for each NodeClaim in `queue`, or only an Event if their dry run fails.
fn create(context: &PoolContext<'_>, queue: &[&NodeClaim]) -> Result<(Vec<Planned>, Option<Notice>), Missing> {
    let mut creations = Vec::new();
    let sized = Missing::all(queue.iter().map(|claim| Ok((claim, size::surge(context, claim)?))))?;
    for (claim, sizing) in sized {
        let Sizing::Done(surge @ Surge { shortfall: None, .. }) = sizing else { continue };
        let create = surge::create(claim, &surge);
        // One dry run covers all placeholders. One that lost its label would never be deleted.
        if creations.is_empty()
            && let Err(refusal) = dry_run::check_rotation(context, claim, [&create])?
        {
            let message =
                format!("Karpenter continues without placeholders, which is slower, because their dry run failed: {}", refusal.detail);
            return Ok((Vec::new(), Some(context.notice(Reason::SurgeRefused, message))));
        }
        creations.push(context.dispensable(create));
    }
    Ok((creations, None))
}

/// Returns the writes that delete the scheduled placeholders of marked NodeClaims, and protect the nodes that they ran
/// on from consolidation.
fn delete_scheduled_placeholders(context: &PoolContext<'_>, marks: &Marks) -> Vec<Planned> {
    let mut writes = Vec::new();
    for name in marks.prelaunched() {
        let Some(pod) = placeholder_of(context.view, name) else { continue };
        let Some(node) = node_of(pod) else { continue };
        let stays = context.claim_on(node).is_some_and(|host| !context.is_due(&host.metadata.name));
        // The sweep finds Nodes by noderotation's label. If none has it, an admission policy may forbid it.
        let can_label = !context.view.marked.is_empty();
        if stays && can_label && context.policy.is_some() {
            // Karpenter removes empty nodes before it considers drifted ones
            // (`pkg/controllers/disruption/controller.go`). The sweep ends the protection.
            writes.push(context.dispensable(Effect::Node(node.into(), NodeWrite::Protect { claim: name.clone() })));
        }
        writes.push(surge::delete(context, &pod.metadata.name, name));
    }
    writes
}
