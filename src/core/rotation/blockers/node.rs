//! Combines all checks into the holds of one node, for every method. A held node is only replaced if its hold is
//! overridden.

use super::{
    jobs::{self, Outlook},
    last_resort::{LastResort, Loss},
    overrides, pinned_pods,
    pods::{self, Drainer},
    ready_replicas, rejected, unrecovered_workloads,
};
use crate::{
    api::{
        events::Reason,
        karpenter::NodeClaim,
        keys,
        time::{Time, to_annotation},
    },
    policy::ReplacementMethod,
    rotation::{
        blocker::Blocker,
        blocker_table::{Act, BlockerKind, Check, Shown, Then, Urgency},
        context::{LookAhead, PoolContext},
        deadline,
        notice::{Explains, NODE_OF_CLAIM, Notice},
        recovery::repair,
        rollouts,
    },
    view::Missing,
};

/// The number of candidates whose Pods and PDBs a preview reads.
pub(crate) const BATCH_SIZE: usize = 20;

const CHECKS: [Check; 4] = [Check::Rollouts, Check::Pods, Check::Workloads, Check::Replicas];

/// A hold, and whether it is overridden now.
struct EvaluatedHold {
    hold: Blocker,
    overridden: bool,
}

/// Returns the most severe hold against starting this node's rotation. The hold may be overridden: the caller checks
/// that, because nodes without holds are replaced first.
pub(crate) fn hold(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Option<Blocker>, Missing> {
    Ok(most_severe(context, claim, evaluated_holds(context, claim, Act::Start)?))
}

/// Returns the hold that forbids this retry or drain now, if any. An overridden hold is ignored if the drain would
/// finish despite it. Every deletion of an old NodeClaim checks this.
pub(crate) fn veto(context: &PoolContext<'_>, claim: &NodeClaim, act: Act) -> Result<Option<Blocker>, Missing> {
    let mut holds = evaluated_holds(context, claim, act)?;
    holds.retain(|EvaluatedHold { hold, overridden }| !(*overridden && drain_ends(claim, hold)));
    Ok(most_severe(context, claim, holds))
}

/// Picks the hold to report. Holds that are not overridden come first, then lasting ones, then those with the fewest
/// possible overrides. If all are overridden, it picks the first.
fn most_severe(context: &PoolContext<'_>, claim: &NodeClaim, holds: Vec<EvaluatedHold>) -> Option<Blocker> {
    let most_severe_hold = holds.into_iter().min_by_key(|EvaluatedHold { hold, overridden }| match overridden {
        false => (false, is_brief(context, claim, hold), hold.kind.overridden_by().len()),
        true => (true, false, 0),
    });
    most_severe_hold.map(|evaluated| evaluated.hold)
}

/// Returns the hold that requires unmarking this node before Karpenter replaces it, if any. Later checks take
/// precedence, because Karpenter doesn't know about their holds.
pub(crate) fn against_mark(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Option<Blocker>, Missing> {
    let only_delays =
        |EvaluatedHold { hold, overridden }: &EvaluatedHold| *overridden && hold.kind.override_effect() == Some(Then::GoesLast);
    Ok(evaluated_holds(context, claim, Act::KeepMark)?
        .into_iter()
        .rfind(|evaluated| !only_delays(evaluated))
        .map(|evaluated| evaluated.hold))
}

/// Returns the drifted nodes that Karpenter must not replace now, each with its hold.
pub(crate) fn against_drift<'a>(context: &PoolContext<'_>, drifted: &[&'a NodeClaim]) -> Result<Vec<(&'a NodeClaim, Blocker)>, Missing> {
    let each = |check| Missing::all(drifted.iter().map(|claim| Ok(run_check(context, claim, check, Act::OpenDrift)?.pop())));
    let checks = CHECKS.into_iter().filter(|check| check.may_stop(Act::OpenDrift));
    let found = Missing::all(checks.map(|check| match check {
        Check::Rollouts | Check::Pods | Check::Replicas => each(check),
        Check::Workloads => unrecovered_workloads::holds_of_all(context, drifted),
    }))?;
    let first = |index: usize| found.iter().filter_map(|holds| holds[index].clone()).find(|hold| hold.stops(Act::OpenDrift));
    Ok(drifted.iter().enumerate().filter_map(|(index, claim)| Some((*claim, first(index)?))).collect())
}

/// Returns the holds against this action, each with whether it is overridden. Holds that an override lifts entirely are
/// left out. The dry runs of rollouts come last, and only for a node that nothing else keeps from going ahead.
fn evaluated_holds(context: &PoolContext<'_>, claim: &NodeClaim, act: Act) -> Result<Vec<EvaluatedHold>, Missing> {
    let evaluated = all_holds(context, claim, act)?
        .into_iter()
        .map(|hold| Ok(EvaluatedHold { overridden: is_overridden(context, claim, &hold)?, hold }));
    let is_lifted = |EvaluatedHold { hold, overridden }: &EvaluatedHold| *overridden && hold.kind.override_effect() == Some(Then::Lifted);
    let mut holds = Vec::from_iter(Missing::all(evaluated)?.into_iter().filter(|evaluated| !is_lifted(evaluated)));
    let may_go_ahead = holds.iter().all(|evaluated| evaluated.overridden || is_time_to_await_jobs(context, claim, &evaluated.hold));
    if may_go_ahead
        && Check::Rollouts.may_stop(act)
        && let Err(missing) = rollouts::request_dry_runs(context, claim)
    {
        holds.push(EvaluatedHold { hold: pods::hold_for_unreadable_fact(context, claim, missing)?, overridden: false });
    }
    Ok(holds)
}

/// Whether the hold is about Jobs, and the node is due to be cordoned for them.
fn is_time_to_await_jobs(context: &PoolContext<'_>, claim: &NodeClaim, hold: &Blocker) -> bool {
    hold.kind == BlockerKind::Work && jobs::outlook(context, claim).is_some_and(|outlook| outlook.cordon_at <= context.now)
}

/// Returns all holds of the node against this action, including overridden ones.
pub(crate) fn all_holds(context: &PoolContext<'_>, claim: &NodeClaim, act: Act) -> Result<Vec<Blocker>, Missing> {
    let checks = CHECKS.into_iter().filter(|check| check.may_stop(act));
    let found = Missing::all(checks.map(|check| run_check(context, claim, check, act)))?;
    Ok(found.into_iter().flatten().filter(|hold| hold.stops(act)).collect())
}

/// Runs one check on the node, and returns the holds that it finds.
fn run_check(context: &PoolContext<'_>, claim: &NodeClaim, check: Check, act: Act) -> Result<Vec<Blocker>, Missing> {
    let hold = match check {
        Check::Replicas => {
            let (pinned, of_replicas) = Missing::both(pinned_pods::hold(context, claim), ready_replicas::find_holds(context, claim))?;
            return Ok(pinned.into_iter().chain(of_replicas).collect());
        }
        Check::Workloads => return unrecovered_workloads::holds(context, claim),
        Check::Rollouts => {
            Ok(context.view.or_default(rollouts::known_hold(context, claim))?.or_else(|| rejected::stored_hold(context, claim)))
        }
        Check::Pods if matches!(act, Act::KeepMark | Act::OpenDrift) => pods::hold(context, claim, Drainer::Karpenter),
        Check::Pods => pods::hold(context, claim, Drainer::Pass),
    };
    hold.map(Vec::from_iter)
}

/// Whether the node is urgent enough to override this hold now.
pub(crate) fn is_overridden(context: &PoolContext<'_>, claim: &NodeClaim, hold: &Blocker) -> Result<bool, Missing> {
    if hold.kind == BlockerKind::WorkloadMoving && hold.until > Some(context.now) {
        return Ok(false);
    }
    if Loss::of(hold).is_some() {
        return overrides::has_urgency(context, claim, Urgency::Requested);
    }
    Ok(overrides::reason_for(context, claim, hold.kind)?.is_some())
}

/// Whether a drain would finish even if the hold remains. A hold that blocks eviction needs a `terminationGracePeriod`
/// for that.
pub(crate) fn drain_ends(claim: &NodeClaim, hold: &Blocker) -> bool {
    hold.kind.override_effect() != Some(Then::NeedsGrace) || claim.spec.grace().is_some()
}

/// Whether a held node is replaced before the nodes that have a later window, once it is at its last chance: only its
/// own Pods hold it, and its drain will end. A missing or broken workload gets all the time that is left to recover.
pub(crate) fn moves_up_at_last_chance(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<bool, Missing> {
    let is_of_pods = |kind: BlockerKind| kind.row().check == Some(Check::Pods) || kind.overridden_by().contains(&Urgency::LastChance);
    let is_own = |hold: &Blocker| is_of_pods(hold.kind) && drain_ends(claim, hold);
    Ok(all_holds(context, claim, Act::Start)?.iter().all(|hold| is_own(hold) || hold.kind.row().shown == Shown::Quiet))
}

/// Whether the hold is expected to end soon by itself, for example when moved Pods become Ready. Such a hold needs no
/// warning.
pub(crate) fn is_brief(context: &PoolContext<'_>, claim: &NodeClaim, hold: &Blocker) -> bool {
    hold.kind.row().shown == Shown::Quiet || pods::is_held_by_moved_pods(context, claim, hold)
}

/// Returns the kind of blocker whose overrides decide how long the node's rotation waits for this hold. For a brief hold
/// this can be a stricter kind than its own.
pub(crate) fn kind_for_wait(context: &PoolContext<'_>, claim: &NodeClaim, hold: &Blocker) -> BlockerKind {
    match context.settings().by {
        _ if !is_brief(context, claim, hold) => hold.kind,
        ReplacementMethod::Karpenter => BlockerKind::MovedByMarks,
        ReplacementMethod::Placeholder if context.has_several() && context.taken_slots() > 0 => BlockerKind::OtherSlots,
        ReplacementMethod::Placeholder => hold.kind,
    }
}

/// Returns the outlook for the node's Jobs if `hold` is about those Jobs, isn't overridden, and is its only lasting hold.
fn outlook_of_jobs(context: &PoolContext<'_>, claim: &NodeClaim, hold: &Blocker) -> Option<Outlook> {
    if hold.kind != BlockerKind::Work {
        return None;
    }
    let holds = evaluated_holds(context, claim, Act::Start).ok()?;
    let lasting = Vec::from_iter(holds.iter().filter(|evaluated| !is_brief(context, claim, &evaluated.hold)));
    match lasting[..] {
        [EvaluatedHold { hold: Blocker { kind: BlockerKind::Work, .. }, overridden: false }] => jobs::outlook(context, claim),
        _ => None,
    }
}

/// Whether a node with this hold can be cordoned now, so that its Jobs finish and it gets no new ones.
pub(crate) fn may_await_jobs(context: &PoolContext<'_>, claim: &NodeClaim, hold: &Blocker) -> bool {
    outlook_of_jobs(context, claim, hold).is_some_and(|outlook| outlook.needs_cordon && outlook.cordon_at <= context.now)
}

/// Returns when a node with this hold is cordoned for its Jobs, if that is expected to end the hold. No user has to act
/// then.
pub(crate) fn planned_cordon(context: &PoolContext<'_>, claim: &NodeClaim, hold: &Blocker) -> Option<Time> {
    let outlook = outlook_of_jobs(context, claim, hold)?;
    let expires_first = claim.deadline().is_some_and(|deadline| deadline <= outlook.cordon_at);
    if outlook.is_overdue || expires_first {
        return None;
    }
    Some(outlook.cordon_at)
}

/// Returns the hold to report for a node whose cordon for its Jobs is overdue. They may be longer than every window.
pub(crate) fn hold_of_overdue_wait(context: &PoolContext<'_>, claim: &NodeClaim) -> Option<Blocker> {
    if !claim.awaits_jobs() {
        return None;
    }
    let hold = hold(context, claim).ok()??;
    outlook_of_jobs(context, claim, &hold)?.is_overdue.then(|| for_report(context, claim, hold))
}

/// Returns the hold as it is reported to users: a lasting one with an Event, and a brief one as the quiet `OwnDrains`.
pub(crate) fn for_report(context: &PoolContext<'_>, claim: &NodeClaim, hold: Blocker) -> Blocker {
    if is_brief(context, claim, &hold) || will_drain_await_jobs(context, claim, &hold) {
        return Blocker::new(BlockerKind::OwnDrains, hold.detail);
    }
    let event = match planned_cordon(context, claim, &hold) {
        Some(cordon_at) => context.notice(Reason::AwaitingJobs, describe_jobs(context, claim, &hold, cordon_at)).on(&claim.metadata.name),
        None => hold.event().unwrap_or_else(|| node_held_event(context, claim, &hold)),
    };
    hold.with_event(event)
}

/// Whether a hold by young Jobs is overridden, and the node's grace period leaves them as much time as a cordon would.
fn will_drain_await_jobs(context: &PoolContext<'_>, claim: &NodeClaim, hold: &Blocker) -> bool {
    let has_time = claim.spec.grace().is_none_or(|grace| grace >= jobs::LONGEST_WAIT);
    hold.kind == BlockerKind::Work
        && has_time
        && matches!(is_overridden(context, claim, hold), Ok(true))
        && jobs::outlook(context, claim).is_some()
}

/// Returns the message about a node that waits for its turn to be cordoned for its Jobs.
fn describe_jobs(context: &PoolContext<'_>, claim: &NodeClaim, hold: &Blocker, cordon_at: Time) -> String {
    let risk = if may_expire_for_jobs(context, claim, hold) { " It may expire if they outlast its windows." } else { "" };
    format!(
        "{NODE_OF_CLAIM} {} can't be drained now: {}; {}.{risk}",
        claim.metadata.name,
        hold.detail,
        describe_cordon(context, claim, cordon_at)
    )
}

/// Whether no window is left in which the node's deadline overrides this hold by Jobs.
fn may_expire_for_jobs(context: &PoolContext<'_>, claim: &NodeClaim, hold: &Blocker) -> bool {
    matches!(Loss::of(hold), Some(Loss::Jobs { .. })) && overridden_from(context, claim, hold).is_none()
}

/// Returns from when the node's last chance overrides the hold, or `None` if that is never in time.
fn overridden_from(context: &PoolContext<'_>, claim: &NodeClaim, hold: &Blocker) -> Option<Time> {
    let Some(Loss::Jobs { until }) = Loss::of(hold) else { return deadline::last_chance(context, claim) };
    let opens = context.schedule.open_from(until).next()?.start;
    (opens <= context.rules().start_before_expiry(claim)?).then_some(opens)
}

/// Returns the phrase that says when a node is cordoned for its Jobs.
pub(crate) fn describe_cordon(context: &PoolContext<'_>, claim: &NodeClaim, cordon_at: Time) -> String {
    let when = if cordon_at <= context.now { "in its turn".into() } else { format!("from {} on", to_annotation(cordon_at)) };
    format!("it will be replaced when {}, and cordoned {when} if it keeps getting new ones", jobs::describe_end(context, claim))
}

/// Builds the `NodeHeld` Event, which says why the node is held, when it is replaced anyway, and what to do. Commands
/// take the time from the estimate instead, which also knows the gates and the other nodes.
fn node_held_event(context: &PoolContext<'_>, claim: &NodeClaim, hold: &Blocker) -> Notice {
    let name = &claim.metadata.name;
    let (why, advice) = (format!("{NODE_OF_CLAIM} {name} can't be drained now: {}.", hold.detail), advice(hold));
    let outlook = if context.config.look_ahead == LookAhead::Nowhere { describe_last_resort(context, claim, hold) } else { ".".into() };
    let event = context.notice(Reason::NodeHeld, format!("{why} Other nodes are replaced first{outlook}{advice}"));
    let event = event.on(name).explaining(root_cause(context, claim, hold));
    Notice { around_outlook: Some((why, advice).into()), pod: hold.pod.clone(), ..event }
}

/// Returns the kind of a hold, or `WorkloadNotBack` if all holds of the node follow from moved workloads that lack Pods.
/// Once those have been repaired, it is `Repaired`.
pub(crate) fn root_cause(context: &PoolContext<'_>, claim: &NodeClaim, hold: &Blocker) -> Explains {
    let absent = unrecovered_workloads::served_by(context, claim).unwrap_or_default();
    let follows = |hold: &Blocker| match hold.kind {
        BlockerKind::WorkloadNotBack => true,
        _ if is_brief(context, claim, hold) => true,
        _ if absent.iter().all(|absence| absence.recovers_at.is_some()) => false,
        BlockerKind::WorkloadDown | BlockerKind::LastPods => true,
        _ => pods::is_held_only_by_recovering_pdbs(context, claim, hold),
    };
    if absent.is_empty() || !all_holds(context, claim, Act::Start).is_ok_and(|holds| holds.iter().all(follows)) {
        return hold.kind.into();
    }
    if absent.iter().all(|absence| repair::is_done(context, absence)) { Explains::Repaired } else { BlockerKind::WorkloadNotBack.into() }
}

/// Returns what happens to a node if its hold remains, as the rest of a sentence about the other nodes.
fn describe_last_resort(context: &PoolContext<'_>, claim: &NodeClaim, hold: &Blocker) -> String {
    let deadline = claim.deadline().map(to_annotation);
    match (Loss::of(hold).filter(|_| !context.rules().is_asked_for(claim)), deadline) {
        (Some(Loss::Data), None) => return ".".into(),
        (Some(Loss::Data), Some(deadline)) => return format!("; this one is left to expire on {deadline}."),
        (Some(Loss::Jobs { .. }), Some(deadline)) if may_expire_for_jobs(context, claim, hold) => {
            return format!("; this one may expire on {deadline}, because an earlier drain could kill its Jobs.");
        }
        _ => {}
    }
    let last_resort = LastResort::of(claim, hold.kind);
    let (then, afterwards) = match (last_resort, hold.kind.override_effect()) {
        (LastResort::None, Some(Then::NeedsGrace)) => ("cordoned", " It is drained as soon as nothing blocks the drain."),
        (LastResort::Drained, Some(Then::AwaitsPods)) => ("replaced anyway", " Its drain then waits until these Pods have finished."),
        _ => ("replaced anyway", ""),
    };
    let when = match hold.kind.overridden_by() {
        [] => String::new(),
        [Urgency::Requested, ..] if context.rules().is_asked_for(claim) => {
            format!("; then this one is {then}, because a user requested it")
        }
        _ if last_resort == LastResort::OnRequest => {
            format!("; this one is left to expire, unless you run `noderotation rotate {}`", claim.metadata.name)
        }
        [.., Urgency::TwoWindows] if claim.deadline().is_none() => "; this one is replaced once it has been due for two windows".into(),
        urgencies
            if urgencies.contains(&Urgency::LastMoment) && !urgencies.contains(&Urgency::LastChance) && claim.deadline().is_some() =>
        {
            "; this one is replaced at the last moment before it expires".into()
        }
        _ => match overridden_from(context, claim, hold) {
            Some(last) if last > context.now => format!("; this one can be {then} from {}", to_annotation(last)),
            Some(_) | None => String::new(),
        },
    };
    format!("{when}.{afterwards}")
}

/// Returns the remedy for a hold as a sentence with a leading space, or an empty string if there is none.
pub(crate) fn advice(hold: &Blocker) -> String {
    let remedy = match (&hold.remedy, hold.kind.row().check) {
        (Some(remedy), _) => remedy,
        (None, _) if hold.kind == BlockerKind::OwnerDeploys => return String::new(),
        (None, _) if hold.kind == BlockerKind::WorkloadDown => &format!(
            "Fix the unavailable Pod. If it is unready by design, such as a standby that waits to become the leader, annotate it and \
             its Pod template with {}: \"true\". A change of the template restarts the Pods",
            keys::STANDBY
        ),
        (None, Some(Check::Rollouts)) => "Fix the Deployment",
        (None, Some(Check::Workloads | Check::Replicas)) => "Fix the unavailable Pod",
        (None, Some(Check::Pods) | None) => return String::new(),
    };
    format!(" {remedy}.")
}
