//! Finds the problems that persist until a user acts, which `status` lists first.

use std::collections::BTreeSet;

use chrono::TimeDelta;
use serde::Serialize;

use crate::{
    api::{
        events::Reason,
        keys,
        safe_text::first_of,
        time::{Time, later, to_annotation},
    },
    cli::{
        calendar::is_indefinite,
        forecast::{self, Forecasts, describe},
        screen::Styled,
    },
    pass::Look,
    policy::resolve::governing,
    rotation::{
        blockers::{blocker::Blocker, table::BlockerCode},
        notice::Notice,
        report::estimate::{Fate, Node},
        step::{Assessment, Step},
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
/// A freeze that ends further in the future than this needs action, because no user will wait for its end.
const LONG_FREEZE: TimeDelta = TimeDelta::days(365);
/// The reason of the note about such a freeze.
pub const FROZEN: &str = "Frozen";

/// A message about a NodePool, or about the whole cluster if `pool` is empty.
#[derive(Serialize)]
pub struct Note {
    pub pool: String,
    pub reason: &'static str,
    pub message: String,
}

impl Note {
    /// Copies the NodePool, reason and message of an Event.
    pub fn from_notice(notice: &Notice) -> Self {
        Self { pool: notice.pool.clone(), reason: notice.reason, message: notice.message.clone() }
    }
}

/// Returns all NodePool problems that need action, the most serious first.
pub fn find_all(look: &Look, forecasts: &Forecasts) -> Vec<Note> {
    let steps = &look.decision.steps;
    let events = |reason: &Reason| {
        steps.values().flat_map(Step::events).filter(|notice| notice.is(*reason)).map(Note::from_notice).collect::<Vec<_>>()
    };
    let (root_causes, rest) = PROBLEM_REASONS.split_at(1);
    let (outages, others) = rest.split_at(3);
    let mut needs: Vec<Note> = root_causes.iter().flat_map(events).chain(outages_after_forced_drains(look)).collect();
    needs.extend(outages.iter().flat_map(events));
    needs.extend(steps.values().flat_map(|step| stuck_external_drains(look, &step.assessment, forecasts)));
    needs.extend(long_freezes(look));
    let mut add = |pool: &String, reason, message| needs.push(Note { pool: pool.clone(), reason, message });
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
    needs.extend(missing_policy_message(look).map(|message| Note { pool: String::new(), reason: "Ungoverned", message }));
    needs
}

/// Returns a note for each workload that is down after a forced drain. No Event reports these before `settleTimeout`,
/// but their PodDisruptionBudget says that they must not be down at all.
pub fn outages_after_forced_drains(look: &Look) -> impl Iterator<Item = Note> {
    look.decision.steps.iter().flat_map(|(pool, step)| {
        step.assessment.down_by_force.iter().map(|message| Note {
            pool: pool.clone(),
            reason: Reason::DrainForced.about().name,
            message: format!("Karpenter forced a drain, and {message}"),
        })
    })
}

/// Returns a note for each stuck drain that noderotation didn't start. Passes only report their own drains.
fn stuck_external_drains(look: &Look, seen: &Assessment, forecasts: &Forecasts) -> Vec<Note> {
    let note = |node: &Node| {
        let why = node.hangs_on().filter(|_| seen.flights().all(|flight| flight.claim != node.claim))?;
        let claim = look.view.claims.get(&node.claim)?;
        let deleted = claim.metadata.deletion_timestamp?;
        let end = match claim.spec.grace().map(|grace| later(deleted, grace)) {
            None => "Without terminationGracePeriod, Karpenter waits indefinitely".into(),
            Some(end) if look.now < end => format!("Karpenter forces the drain at {}", to_annotation(end)),
            Some(_) => "Its terminationGracePeriod has passed: check Karpenter's logs".into(),
        };
        let message = format!("NodeClaim {} was deleted on {}, and its drain is stuck: {why}. {end}.", node.claim, to_annotation(deleted));
        Some(Note { pool: seen.pool.clone(), reason: "DrainHangs", message })
    };
    forecasts.get(&seen.pool).into_iter().flat_map(|forecast| &forecast.nodes).filter_map(note).collect()
}

/// Returns notes for governed NodePools that are frozen for more than a year. `freeze --all` gets a single note.
fn long_freezes(Look { view, decision, now }: &Look) -> Vec<Note> {
    let governed = decision.steps.values().map(|step| &step.assessment).filter(|seen| seen.governed);
    let frozen = governed.filter_map(|seen| Some((&seen.pool, seen.freeze_until.filter(|until| *until > later(*now, LONG_FREEZE))?)));
    let is_by_lease = |pool: &str| view.pools.get(pool).is_some_and(|pool| pool.metadata.annotation(keys::FROZEN_BY_LEASE).is_some());
    let (by_lease, single): (Vec<_>, Vec<_>) = frozen.partition(|(pool, _)| is_by_lease(pool));
    let note = |pool: &str, subject: &str, argument: &str, until: Time| {
        let length = if is_indefinite(until) { "indefinitely" } else { "for more than a year" };
        let message = format!("{subject} frozen {length}. To resume rotations, run `noderotation unfreeze {argument}`.");
        Note { pool: pool.into(), reason: FROZEN, message }
    };
    let of_all = by_lease.first().map(|(_, until)| note("", "All NodePools are", "--all", *until));
    of_all.into_iter().chain(single.into_iter().map(|(pool, until)| note(pool, "the NodePool is", pool, until))).collect()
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
