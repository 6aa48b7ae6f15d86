//! Finds the problems that persist until a user acts, which `status` lists first.

use std::collections::BTreeSet;

use chrono::TimeDelta;
use serde::Serialize;

use super::freezes::FrozenPool;
use crate::{
    api::{
        events::Reason,
        safe_text::first_of,
        state::Due,
        time::{Time, later, to_annotation},
    },
    cli::{
        forecast::{self, Forecasts, describe},
        preview,
        screen::Styled,
    },
    pass::Look,
    policy::resolve::governing,
    rotation::{
        blockers::{blocker::Blocker, table::BlockerCode},
        notice::Notice,
        report::estimate::{Fate, Node},
        step::{Assessment, Drain, Step},
    },
    schedule::findings::Code,
};

/// The Event reasons that need action, the most serious first.
const PROBLEM_REASONS: [Reason; 16] = [
    Reason::NewNodesBad,
    Reason::WorkloadNotBack,
    Reason::DrainStuck,
    Reason::DrainBlocked,
    Reason::NodeTooOld,
    Reason::NodeNeedsRepair,
    Reason::NodeHeld,
    Reason::NodeUnjudged,
    Reason::PodFitsNoNewNode,
    Reason::NoLaunches,
    Reason::CapacityShortage,
    Reason::QueryFailed,
    Reason::MarkIgnored,
    Reason::DriftNotHeld,
    Reason::EndlessDrift,
    Reason::DriftStalled,
];
/// The maximum number of NodePools that a sentence lists.
const NAMED: usize = 5;
/// An expiration within this time needs action. `plan` shows later ones.
const SOON: TimeDelta = TimeDelta::days(1);
/// The reason of the note about a freeze that no user will wait for.
pub const FROZEN: &str = "Frozen";
/// The reason of the warning about a forced drain, which `NodeHeld` may announce as well.
pub const FORCED_SOON: &str = "ForcedSoon";

/// A message about a NodePool, or about the whole cluster if `pool` is empty.
#[derive(Serialize)]
pub struct Note {
    pub pool: String,
    pub reason: &'static str,
    pub message: String,
    /// The NodeClaim that it is about, if it is about one.
    #[serde(skip)]
    pub claim: String,
    /// Whether that NodeClaim's rotation in flight shows the same message as what it waits for.
    #[serde(skip)]
    pub is_awaited: bool,
}

impl Note {
    pub fn new(pool: &str, reason: &'static str, message: String) -> Self {
        Self { pool: pool.into(), reason, message, claim: String::new(), is_awaited: false }
    }

    /// Copies the NodePool, reason and message of an Event.
    pub fn from_notice(notice: &Notice) -> Self {
        Self {
            claim: notice.claim().into(),
            is_awaited: notice.is_awaited,
            ..Self::new(&notice.pool, notice.reason, notice.message.clone())
        }
    }

    /// Copies an Event. If it is about a held node, the message also says when that node is replaced.
    pub fn with_estimate(notice: &Notice, forecasts: &Forecasts, now: Time) -> Self {
        let mut note = Self::from_notice(notice);
        let mut nodes = forecasts.get(&notice.pool).into_iter().flat_map(|forecast| &forecast.nodes);
        if let Some((why, advice)) = notice.around_outlook.as_deref()
            && let Some(node) = nodes.find(|node| node.claim == notice.subject && node.obstacle.is_some())
        {
            let lead =
                if matches!(node.due, Some((Due::Asked, _))) { "A user has requested it, and it" } else { "Unless that changes, it" };
            note.message = format!("{why} {lead} {}.{advice}", describe::outlook(node, now));
        }
        note
    }
}

/// Returns all NodePool problems that need action, the most serious first.
pub fn find_all(look: &Look, forecasts: &Forecasts, freezes: &[FrozenPool]) -> Vec<Note> {
    let steps = &look.decision.steps;
    let events = |reason: &Reason| {
        let notices = steps.values().flat_map(Step::events).filter(|notice| notice.is(*reason));
        Vec::from_iter(notices.map(|notice| Note::with_estimate(notice, forecasts, look.now)))
    };
    let (root_causes, rest) = PROBLEM_REASONS.split_at(1);
    let (outages, others) = rest.split_at(3);
    let mut needs: Vec<Note> = root_causes.iter().flat_map(events).chain(outages_after_forced_drains(look)).collect();
    needs.extend(outages.iter().flat_map(events));
    needs.extend(steps.values().flat_map(|step| unreported_stuck_drains(look, &step.assessment, forecasts)));
    needs.extend(long_freezes(look, freezes));
    let mut add = |pool: &String, reason, message| needs.push(Note::new(pool, reason, message));
    for (pool, error) in &look.decision.errors {
        add(pool, "Unjudged", format!("the NodePool can't be evaluated: {error}"));
    }
    for (pool, step) in steps.iter().filter(|(_, step)| step.assessment.governed) {
        step.error.iter().for_each(|error| add(pool, "Unjudged", format!("passes are failing: {error}")));
        let is_listed_below = |gate: &Blocker| gate.event.as_ref().is_some_and(|event| others.iter().any(|reason| event.is(*reason)));
        let repairs = || step.events().filter(|event| event.is(Reason::NodeNeedsRepair));
        let is_listed_by_node = |gate: &Blocker| repairs().any(|event| event.explains == Some(gate.code));
        let broken = step.assessment.gates.iter().filter(|gate| gate.needs_repair() && !is_listed_below(gate) && !is_listed_by_node(gate));
        broken.for_each(|gate| add(pool, "Gate", format!("rotations are blocked: {}", gate.detail)));
        let unguarded = step.assessment.findings.iter().filter(|finding| finding.code == Code::DriftBudgetMissing);
        unguarded
            .for_each(|finding| add(pool, finding.code.name(), format!("the disruption budget for drift is missing: {}", finding.message)));
        let is_suspended = step.assessment.gates.iter().any(|gate| gate.code == BlockerCode::Suspended);
        let expires_soon = |node: &&Node| matches!(node.fate, Fate::Expires(at) if is_suspended || at < later(look.now, SOON));
        let expiring = forecasts.get(pool).into_iter().flat_map(|forecast| &forecast.nodes).filter(expires_soon);
        describe::summarize_problems(expiring, forecast::calendar(look))
            .into_iter()
            .for_each(|Styled(sentence, _)| add(pool, "Expiring", sentence));
    }
    needs.extend(others.iter().flat_map(events));
    needs.extend(missing_policy_message(look).map(|message| Note::new("", "Ungoverned", message)));
    needs
}

/// Returns a note for each workload that is down after a forced drain. No Event reports these before `settleTimeout`,
/// but their PodDisruptionBudget says that they must not be down at all.
pub fn outages_after_forced_drains(look: &Look) -> impl Iterator<Item = Note> {
    look.decision.steps.iter().flat_map(|(pool, step)| {
        step.assessment
            .down_by_force
            .iter()
            .map(|message| Note::new(pool, Reason::DrainForced.about().name, format!("Karpenter forced a drain, and {message}")))
    })
}

/// Returns notes on what needs no action yet, but is not fine either: moved workloads without a Ready Pod, and drains
/// that will be forced in the open or the next window. What the command has not checked comes first.
pub fn risks(look: &Look, forecasts: &Forecasts) -> Vec<Note> {
    let mut notes = Vec::from_iter(preview::describe_unchecked(look).map(|message| Note::new("", "NotChecked", message)));
    for (pool, Step { assessment, .. }) in &look.decision.steps {
        let stop = |message| format!("{message}. To stop further rotations: `noderotation freeze {pool}`");
        notes.extend(assessment.down_for_now.iter().map(|message| Note::new(pool, "NoReadyPod", stop(message))));
        let horizon = later(assessment.next_window.unwrap_or(look.now), SOON);
        let is_forced_soon = |node: &&Node| describe::is_forced(node) && node.fate.start().is_some_and(|start| start < horizon);
        for node in forecasts.get(pool).into_iter().flat_map(|forecast| &forecast.nodes).filter(is_forced_soon) {
            let cancel = match node.due {
                Some((Due::Asked, _)) => {
                    format!(". To withdraw the request: `noderotation rotate {} --cancel`", describe::display_name(node))
                }
                _ => String::new(),
            };
            let message = format!("NodeClaim {} {}{cancel}", node.claim, describe::outlook(node, look.now));
            notes.push(Note { claim: node.claim.clone(), ..Note::new(pool, FORCED_SOON, message) });
        }
    }
    notes
}

/// Returns a note for each stuck drain that no Event reports: passes only report their own drains, and only once those
/// are late.
fn unreported_stuck_drains(look: &Look, seen: &Assessment, forecasts: &Forecasts) -> Vec<Note> {
    let is_reported = |node: &&Node| seen.flights().any(|flight| flight.claim == node.claim && flight.drain >= Drain::Blocked);
    let note = |node: &Node| {
        let why = node.hangs_on()?;
        let deleted = to_annotation(look.view.claims.get(&node.claim)?.metadata.deletion_timestamp?);
        let message = format!("NodeClaim {} has been draining since {deleted}, and is blocked: {why}", node.claim);
        Some(Note::new(&seen.pool, "DrainHangs", message))
    };
    forecasts.get(&seen.pool).into_iter().flat_map(|forecast| &forecast.nodes).filter(|node| !is_reported(node)).filter_map(note).collect()
}

/// Returns notes for governed NodePools that are frozen for more than a year. `freeze --all` gets a single note.
fn long_freezes(look @ Look { decision, now, .. }: &Look, freezes: &[FrozenPool]) -> Vec<Note> {
    let is_governed = |frozen: &&FrozenPool| decision.steps.get(&frozen.pool).is_some_and(|step| step.assessment.governed);
    let long = freezes.iter().filter(|frozen| frozen.is_long(*now)).filter(is_governed);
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
        Note::new(pool, FROZEN, message)
    };
    of_all.into_iter().take(1).chain(single).map(note).collect()
}

/// Returns a note for each node that a user has requested, unless it is in flight or reported as held, and for the next
/// canary of each halted NodePool.
pub fn requests(look: &Look, forecasts: &Forecasts) -> Vec<Note> {
    let mut notes = Vec::new();
    for (pool, step) in &look.decision.steps {
        let is_shown = |node: &&Node| {
            step.assessment.flights().any(|flight| flight.claim == node.claim)
                || step.events().any(|event| event.is(Reason::NodeHeld) && event.subject == node.claim)
        };
        let nodes = forecasts.get(pool).into_iter().flat_map(|forecast| &forecast.nodes);
        for node in nodes.clone().filter(|node| node.is_canary_of_halt()) {
            notes.push(Note::new(
                pool,
                "NextCanary",
                format!("NodeClaim {} {}, as a canary", node.claim, describe::outlook(node, look.now)),
            ));
        }
        for node in nodes.filter(|node| matches!(node.due, Some((Due::Asked, _)))).filter(|node| !is_shown(node)) {
            let message = format!("NodeClaim {} was requested by a user, and {}", node.claim, describe::outlook(node, look.now));
            notes.push(Note::new(pool, "Requested", message));
        }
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
    let pools = (!alone.is_empty()).then(|| first_of(alone, NAMED, [", "; 2]))?;
    match idle {
        Some(policy) => Some(format!(
            "RotationPolicy {policy} governs no NodePool, and these NodePools have no policy: {pools}. Compare its nodePoolSelector with their labels."
        )),
        None => used.is_empty().then(|| {
            format!("There is no RotationPolicy, so these NodePools are not rotated: {pools}. Use `noderotation init` to generate one.")
        }),
    }
}
