//! Words the Events about a held node: why it is held, what happens if that remains, and what to do. No rule reads them.

use super::{
    Hold, Holds,
    jobs::{LONGEST_WAIT, Outlook},
    last_resort::LastResort,
    pods,
    primaries::Switchover,
    unrecovered_workloads,
};
use crate::{
    api::{
        events::Reason,
        karpenter::NodeClaim,
        keys,
        time::{Time, to_annotation},
    },
    rotation::{
        blocker::Blocker,
        blocker_table::{Act, BlockerKind, Check},
        context::{LookAhead, PoolContext},
        deadline,
        notice::{Explains, NODE_OF_CLAIM, Notice},
        recovery::repair,
    },
    view::Missing,
};

/// Returns how a search would report this node, if it is held.
pub(crate) fn of_node(context: &PoolContext<'_>, claim: &NodeClaim) -> Result<Option<Blocker>, Missing> {
    Ok(for_report(context, claim, &Holds::of(context, claim, Act::Start)?))
}

/// Returns the decisive hold as it is reported to users: a lasting one with an Event, and a brief one as the quiet `OwnDrains`.
pub(crate) fn for_report(context: &PoolContext<'_>, claim: &NodeClaim, holds: &Holds) -> Option<Blocker> {
    let hold @ Hold { blocker, .. } = holds.decisive()?;
    // Such a drain leaves young Jobs as much time as a cordon would.
    let has_time = claim.spec.grace().is_none_or(|grace| grace >= LONGEST_WAIT);
    let awaits_jobs = blocker.kind == BlockerKind::Work && hold.overridden_by.is_some() && holds.jobs.is_some() && has_time;
    if hold.is_brief || awaits_jobs || holds.awaits_switchover() {
        return Some(Blocker::new(BlockerKind::OwnDrains, &blocker.detail));
    }
    let event = match holds.only_jobs().filter(|jobs| jobs.is_in_time) {
        Some(jobs) => context.notice(Reason::AwaitingJobs, describe_jobs(context, claim, hold, jobs)).on(&claim.metadata.name),
        None => blocker.event().unwrap_or_else(|| node_held(context, claim, holds, hold)),
    };
    Some(blocker.clone().with_event(event))
}

/// Returns the hold to report for a node whose cordon for its Jobs is overdue. They may be longer than every window.
pub(crate) fn of_overdue_wait(context: &PoolContext<'_>, claim: &NodeClaim) -> Option<Blocker> {
    let holds = claim.awaits_jobs().then(|| Holds::of(context, claim, Act::Drain))?.ok()?;
    holds.only_jobs()?.is_overdue.then(|| for_report(context, claim, &holds))?
}

/// Returns the message about a node that waits for its turn to be cordoned for its Jobs.
fn describe_jobs(context: &PoolContext<'_>, claim: &NodeClaim, hold: &Hold, jobs: &Outlook) -> String {
    let may_expire = hold.last_resort.spares_jobs_until().is_some() && overridden_from(context, claim, hold.last_resort).is_none();
    let risk = if may_expire { " It may expire if they outlast its windows." } else { "" };
    let (name, cordon) = (&claim.metadata.name, describe_cordon(context, jobs));
    format!("{NODE_OF_CLAIM} {name} can't be drained now: {}; {cordon}.{risk}", hold.blocker.detail)
}

/// Returns from when the node's last chance overrides a hold, or `None` if that is never in time.
fn overridden_from(context: &PoolContext<'_>, claim: &NodeClaim, last_resort: LastResort) -> Option<Time> {
    let Some(until) = last_resort.spares_jobs_until() else { return deadline::last_chance(context, claim) };
    let opens = context.schedule.open_from(until).next()?.start;
    (opens <= context.rules().start_before_expiry(claim)?).then_some(opens)
}

/// Returns the phrase that says when a node is cordoned for its Jobs.
pub(crate) fn describe_cordon(context: &PoolContext<'_>, Outlook { cordon_at, end, .. }: &Outlook) -> String {
    let when = if *cordon_at <= context.now { "in its turn".into() } else { format!("from {} on", to_annotation(*cordon_at)) };
    format!("it will be replaced when {end}, and cordoned {when} if it keeps getting new ones")
}

/// Returns the phrase that says when a node is cordoned for its primaries, if they are its only lasting hold.
pub(crate) fn describe_switchover(claim: &NodeClaim, holds: &Holds) -> Option<String> {
    Some(match holds.switchover? {
        Switchover::Now | Switchover::AfterBriefHolds => {
            "it is cordoned once when it is due, and replaced then if an operator moves the Pod, which this estimate doesn't assume".into()
        }
        Switchover::InProgress => "it is cordoned, and is replaced if an operator moves the Pod".into(),
        Switchover::Tried => {
            let force = if claim.spec.grace().is_some() { ", and otherwise drains it by force" } else { "" };
            let node = claim.node().unwrap_or_default();
            format!("its one cordon for a switchover is used up, but `noderotation rotate {node}` tries again{force}")
        }
    })
}

/// Builds the `NodeHeld` Event, which says why the node is held, when it is replaced anyway, and what to do. Commands
/// take the time from the estimate instead, which also knows the gates and the other nodes.
fn node_held(context: &PoolContext<'_>, claim: &NodeClaim, holds: &Holds, decisive: &Hold) -> Notice {
    let (name, hold) = (&claim.metadata.name, &decisive.blocker);
    let switchover = describe_switchover(claim, holds).map(|phrase| format!("; {phrase}")).unwrap_or_default();
    let (why, mut advice) = (format!("{NODE_OF_CLAIM} {name} can't be drained now: {}{switchover}.", hold.detail), advice(hold));
    let others = holds.against_losses().filter(|other| other.blocker.kind != hold.kind);
    advice.extend(others.map(|other| format!(" It is also held, because {}", describe_loss(other))));
    let outlook = if context.config.look_ahead == LookAhead::Nowhere { describe_last_resort(context, claim, hold) } else { ".".into() };
    let event = context.notice(Reason::NodeHeld, format!("{why} Other nodes are replaced first{outlook}{advice}"));
    let event = event.on(name).explaining(root_cause(context, claim, holds, decisive));
    Notice { around_outlook: Some((why, advice).into()), pod: hold.pod.clone(), ..event }
}

/// Says what a drain would lose, and which change ends that hold.
pub(crate) fn describe_loss(Hold { blocker, .. }: &Hold) -> String {
    format!("{}.{}", blocker.detail, advice(blocker))
}

/// Returns the kind of a hold, or `WorkloadNotBack` if all holds of the node follow from moved workloads that lack Pods.
/// Once those have been repaired, it is `Repaired`.
pub(crate) fn root_cause(context: &PoolContext<'_>, claim: &NodeClaim, holds: &Holds, hold: &Hold) -> Explains {
    let absent = unrecovered_workloads::served_by(context, claim).unwrap_or_default();
    let follows = |hold: &Hold| match hold.blocker.kind {
        BlockerKind::WorkloadNotBack => true,
        _ if hold.is_brief => true,
        _ if absent.iter().all(|absence| absence.recovers_at.is_some()) => false,
        BlockerKind::WorkloadDown | BlockerKind::LastPods => true,
        _ => pods::is_held_only_by_recovering_pdbs(context, claim, &hold.blocker),
    };
    if absent.is_empty() || !holds.all.iter().all(follows) {
        return hold.blocker.kind.into();
    }
    if absent.iter().all(|absence| repair::is_done(context, absence)) { Explains::Repaired } else { BlockerKind::WorkloadNotBack.into() }
}

/// Returns what happens to a node if its hold remains, as the rest of a sentence about the other nodes.
fn describe_last_resort(context: &PoolContext<'_>, claim: &NodeClaim, hold: &Blocker) -> String {
    let last_resort = LastResort::of(claim, hold);
    let (then, afterwards) = match last_resort {
        LastResort::OnlyCordoned | LastResort::ForcedOnRequest(None) => ("cordoned", " It is drained as soon as nothing blocks the drain."),
        LastResort::AwaitsPods => ("replaced anyway", " Its drain then waits until these Pods have finished."),
        _ => ("replaced anyway", ""),
    };
    let from = overridden_from(context, claim, last_resort);
    let when = match (last_resort, claim.deadline().map(to_annotation)) {
        (LastResort::Never, _) => String::new(),
        _ if context.rules().is_asked_for(claim) && last_resort != LastResort::OnlyBeforeExpiration => {
            format!("; then this one is {then}, because a user requested it")
        }
        (LastResort::ForcedOnRequest(_), None) => return ".".into(),
        (LastResort::ForcedOnRequest(_), Some(deadline)) => return format!("; this one is left to expire on {deadline}."),
        (LastResort::SparesJobs(..), Some(deadline)) if from.is_none() => {
            format!("; this one may expire on {deadline}, because an earlier drain could kill its Jobs")
        }
        (LastResort::OnRequest, _) => format!("; this one is left to expire, unless you run `noderotation rotate {}`", claim.metadata.name),
        (LastResort::AfterTwoWindows, _) => "; this one is replaced once it has been due for two windows".into(),
        (LastResort::AtLastMoment | LastResort::OnlyBeforeExpiration, Some(_)) => {
            "; this one is replaced at the last moment before it expires".into()
        }
        _ if let Some(from) = from.filter(|from| *from > context.now) => format!("; this one can be {then} from {}", to_annotation(from)),
        _ => String::new(),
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
        (None, Some(Check::Pods | Check::Placement) | None) => return String::new(),
    };
    format!(" {remedy}.")
}
