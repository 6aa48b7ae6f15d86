//! Collects the data that `status` shows. The types define its JSON output.

use std::collections::BTreeMap;

use chrono::{SubsecRound, TimeDelta};
use noderotation_core::{
    api::{
        karpenter::{NodeClaim, NodePool},
        keys,
        state::{Due, State, retry_count},
        time::{Time, later},
    },
    candidates::Rules,
    pods::node_of,
    policy::Policy,
    rotation::{
        blocker_table::BlockerKind,
        context::Config,
        notice::{Explains, NODE_OF_CLAIM},
        report::{estimate::Basis, problems::Kind},
        rollouts,
        step::{Action, Assessment, Drain, InFlight, Step, WaitKind},
        surge::pod::placeholder_of,
    },
    stored,
    stored::{
        anchors::Anchor,
        history::RolloutKind,
        last_failure::{LastFailure, last_counted_at},
        totals::Outcomes,
    },
    view::View,
};
use serde::Serialize;

use super::{
    failed_rollouts, freezes,
    freezes::FrozenPool,
    history,
    history::{PoolHistory, Progress},
    incidents,
    incidents::Summary,
    next_node,
    note::Note,
    outlook, problems,
};
use crate::{
    cli::{
        calendar::Calendar,
        forecast::{Estimates, calendar, describe::unlisted_volumes_warning},
        overdue_pass,
    },
    kube::lease::{LastPass, Record},
    pass::Look,
};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Status {
    /// The server's time, in whole seconds.
    pub now: Time,
    pub passes: Passes,
    /// Workloads that have not recovered after a drain, and NodePools whose new nodes are bad.
    pub not_back: Vec<Note>,
    pub in_flight: Vec<RotationStatus>,
    /// NodeClaims whose last attempt failed, or that were deleted outside noderotation during it.
    pub failed: Vec<FailedClaim>,
    /// NodeClaims that are due, and whose nodes can't be drained now.
    pub held: Vec<HeldClaim>,
    /// Notes on requests, restarts, pauses, repaired workloads, problems with drift, and a Namespace label that has no effect.
    pub notes: Vec<Note>,
    /// Active freezes, and those that were removed early.
    pub freezes: Vec<FrozenPool>,
    /// The totals of each governed NodePool.
    pub outcomes: Vec<PoolTotals>,
    /// NodePool problems that persist until a user acts, the most serious first.
    pub needs_you: Vec<Note>,
    /// Moved workloads that have no Ready Pod yet, failing rollouts, drains that will soon be forced, and later expirations. They don't set the exit code.
    pub warnings: Vec<Note>,
    /// The progress of NodePool restarts and drift replacements.
    pub rollouts: Vec<Progress>,
    pub history: Vec<PoolHistory>,
    /// The entries that can hide others.
    #[serde(skip)]
    pub entries: Vec<Note>,
    #[serde(skip)]
    pub incidents: Vec<Summary>,
    #[serde(skip)]
    pub calendar: Calendar,
    #[serde(skip)]
    pub cadence: TimeDelta,
    /// The kubeconfig context, if `--context` named it.
    #[serde(skip)]
    pub context: Option<String>,
    /// The name of each NodeClaim's Node.
    #[serde(skip)]
    pub nodes: BTreeMap<String, String>,
}

/// The state of passes, from the Lease.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Passes {
    /// The Lease holder's identity, while a pass is running.
    pub holder: Option<String>,
    /// When the holder took the Lease.
    pub since: Option<Time>,
    /// When the Lease was last released, by a pass or by `abort`.
    pub released_at: Option<Time>,
    /// The summary of the last pass that released the Lease.
    pub last: Option<LastPass>,
    /// A problem with the Lease: it is unreadable, missing, or was never released.
    pub trouble: Option<String>,
    /// When the next pass should have released the Lease, if that time has passed.
    pub overdue_since: Option<Time>,
    /// When the Lease was last renewed, while nobody holds it.
    #[serde(skip)]
    pub renewed: Option<Time>,
}

/// A rotation in flight.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RotationStatus {
    pub pool: String,
    pub claim: String,
    pub node: Option<String>,
    pub state: State,
    pub since: Option<Time>,
    /// The number of this attempt, from 1.
    pub attempt: u32,
    /// The action of the next pass: `await-surge`, `drain`, `await-drain`, `rollback`, …
    pub next: Action,
    pub waiting_for: String,
    /// The step of the next pass, if the rotation waits for nothing else.
    #[serde(skip)]
    pub next_step: Option<String>,
    /// When a pending attempt is rolled back, or when Karpenter forces the drain.
    pub until: Option<Time>,
    /// When Karpenter expires the NodeClaim.
    pub deadline: Option<Time>,
    /// Whether the drain is taking longer than estimated.
    pub blocked: bool,
    /// Whether the drain is taking longer than its upper bound.
    pub stuck: bool,
    /// Whether the NodeClaim is being deleted, so that its drain has begun.
    #[serde(skip)]
    pub is_deleting: bool,
    /// Whether it waits for its replacement as every rotation does.
    #[serde(skip)]
    pub is_on_schedule: bool,
    #[serde(skip)]
    pub is_rolling_out: bool,
    /// The gate that keeps its drain from beginning.
    #[serde(skip)]
    pub gate: Option<BlockerKind>,
    /// Why the node is due.
    pub reason: Option<Due>,
    /// Whether the drain has finished, so that the next pass records the success.
    pub replaced: bool,
}

/// A NodeClaim whose last attempt failed, or that was deleted outside noderotation during it.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct FailedClaim {
    pub pool: String,
    pub claim: String,
    pub state: State,
    pub attempts: u32,
    pub failed_at: Option<Time>,
    /// When the NodeClaim's retry backoff ends. `None` if it can be retried now or never, or isn't due by then.
    pub backoff_until: Option<Time>,
    /// When Karpenter expires the NodeClaim.
    pub deadline: Option<Time>,
}

/// A due NodeClaim whose node can't be drained now.
#[derive(Serialize)]
pub(crate) struct HeldClaim {
    pub pool: String,
    pub claim: String,
    /// A message that names the Pods that block the drain, and the remedy.
    pub why: String,
}

/// The totals and latest outcomes of one NodePool.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct PoolTotals {
    pub pool: String,
    #[serde(flatten)]
    pub outcomes: Outcomes,
    pub window_missed: u64,
    /// The number of nodes that Karpenter expired.
    pub nodes_expired: u64,
    pub last_rotation_at: Option<Time>,
    pub last_failure_at: Option<Time>,
    pub last_failure: Option<LastFailure>,
    /// The number of due NodeClaims for each reason.
    pub due: BTreeMap<Due, usize>,
}

impl Status {
    /// Builds the status from a pass's view and decision, the estimates, and the result of reading the Lease.
    pub(crate) fn new(
        look @ Look { view, decision, now, .. }: &Look,
        estimates: &Estimates,
        lease: Result<Option<Record>, String>,
        config: &Config,
    ) -> Self {
        let basis = look.basis(config);
        let now = now.trunc_subsecs(0);
        let steps = &decision.steps;
        let in_flight: Vec<_> = steps
            .values()
            .flat_map(|step| step.assessment.flights().map(|flight| RotationStatus::new(view, step, flight.clone(), now)))
            .collect();
        let events = Vec::from_iter(steps.values().flat_map(Step::events).filter_map(|notice| Note::of_event(notice, estimates, now)));
        let mut notes = problems::requests(look, estimates);
        notes.extend(problems::kept_nodes(look, estimates));
        notes.extend(outlook::blackouts(look));
        notes.extend(estimates.iter().filter_map(|(pool, forecast)| Some(Note::new(pool, Kind::Moving, forecast.moving.clone()?))));
        notes.extend(events.iter().filter(|note| note.reason.is_note() && !note.is_awaited).cloned());
        // Until a pass has ended, its flags are unknown.
        if matches!(lease, Ok(Some(Record { last: Some(_), .. }))) {
            notes.extend(label_without_effect(view, config));
        }
        let held = events.iter().filter(|note| note.reason.is_hold()).cloned();
        let held = held.map(|note| HeldClaim { pool: note.pool, claim: note.claim, why: note.message }).collect();
        let governed = steps.iter().filter(|(_, step)| step.assessment.governed);
        let outcomes = governed.map(|(name, step)| PoolTotals::new(view, name, &step.assessment)).collect();
        let freezes = freezes::collect(look, &lease.clone().ok().flatten().unwrap_or_default(), now);
        let rotating = steps.iter().filter(|(_, step)| !step.assessment.in_flight.is_empty());
        let forced_ends = rotating.flat_map(|(pool, _)| basis.forced_ends(pool)).collect();
        let mut problems = problems::find_all(look, basis, estimates, &freezes);
        problems.extend(problems::forced_in_flight(look, &forced_ends));
        let last_pass = lease.iter().flatten().find_map(|record| record.last.as_ref());
        problems.extend(unlisted_volumes_warning(look, last_pass).map(|message| Note::new("", Kind::VolumesUnlisted, message)));
        notes.extend(problems::unchecked_nodes(look, estimates));
        failed_rollouts::add(look, basis, &mut problems, &mut notes);
        problems.sort_by_key(|note| note.reason);
        notes.extend(next_node::notes(look, estimates, &problems));
        let (history, rollouts) = history::collect(look, estimates, &forced_ends, &problems);
        let entries = [problems.clone(), notes.clone(), entries_in_progress(&in_flight, &rollouts)].concat();
        problems.retain(|note| !note.is_replaced(&entries));
        notes.retain(|note| !note.is_replaced(&entries));
        let repaired = Vec::from_iter(events.into_iter().filter(|note| note.cause == Some(Explains::Repaired)));
        let mut incidents = incidents::summarize(look, basis, estimates, &mut problems, &repaired);
        incidents.extend(failed_rollouts::summarize(&problems));
        let (warnings, needs_you): (Vec<_>, Vec<_>) = problems.into_iter().partition(|note| note.reason.is_warning());
        let mut not_back = Vec::from_iter(needs_you.iter().chain(&repaired).filter(|note| note.reason.is_outage()).cloned());
        not_back.sort_by_key(|note| note.reason == Kind::DrainForced);
        notes.extend(repaired);
        Self {
            now,
            passes: Passes::from_lease(lease, now, config.cadence),
            not_back,
            in_flight,
            failed: failed_claims(look, Basis { now, ..basis }),
            held,
            notes,
            needs_you,
            warnings,
            entries,
            incidents,
            freezes,
            outcomes,
            rollouts,
            history,
            calendar: calendar(look),
            cadence: config.cadence,
            context: None,
            nodes: view.claims.iter().filter_map(|(name, claim)| Some((name.clone(), claim.node()?.to_owned()))).collect(),
        }
    }

    /// Returns whether a user has to act on a problem with a NodePool or with the passes.
    pub(crate) fn needs_action(&self) -> bool {
        !self.needs_you.is_empty() || self.passes.need_action()
    }

    /// Whether the default screen shows this entry, and no other in its place.
    pub(crate) fn shows(&self, note: &Note) -> bool {
        !note.reason.is_detail() && !note.is_hidden(&self.entries) && !self.incidents.iter().any(|summary| note.is_hidden(&summary.entries))
    }

    /// Returns when the freeze set by `freeze --all` ends, or `None` if there is no such freeze.
    pub(crate) fn cluster_freeze_end(&self) -> Option<Time> {
        self.freezes.iter().map(|frozen| frozen.freeze).find(|freeze| freeze.all && freeze.removed_at.is_none()).map(|freeze| freeze.until)
    }

    /// Adapts a pass's message for the screen: formats its timestamps, and replaces NodeClaim names with Node names.
    pub(crate) fn localize_message(&self, message: &str) -> String {
        let message = self.calendar.localize_timestamps(message).replace(NODE_OF_CLAIM, "NodeClaim");
        let mut parts = message.split("NodeClaim ");
        let mut text = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let claim = part.split([' ', ',', ':', ';']).next().unwrap_or_default().trim_end_matches('.');
            let rest = &part[claim.len()..];
            text += &match self.nodes.get(claim) {
                Some(node) => format!("Node {node}{}", rest.strip_prefix(&format!(" on Node {node}")).unwrap_or(rest)),
                None => format!("NodeClaim {part}"),
            };
        }
        text
    }
}

/// Returns the NodeClaims whose last attempt has failed, and that are not in flight again.
fn failed_claims(Look { view, decision, .. }: &Look, basis: Basis<'_>) -> Vec<FailedClaim> {
    let mut failed = Vec::new();
    for (name, step) in &decision.steps {
        let policy = step.assessment.policy.as_ref().and_then(|policy| view.policies.get(policy));
        let claims =
            view.claims_of(name).filter(|claim| step.assessment.in_flight.iter().all(|flight| flight.claim != claim.metadata.name));
        failed.extend(claims.filter_map(|claim| FailedClaim::from_claim(view.pools.get(name)?, claim, policy, basis)));
    }
    failed
}

/// Returns an entry without a message for each rotation in flight, and for each unfinished restart.
fn entries_in_progress(in_flight: &[RotationStatus], rollouts: &[Progress]) -> Vec<Note> {
    let rotations = in_flight.iter().map(|flight| Note::new(&flight.pool, Kind::Rotation, String::new()).about(&flight.claim));
    let restarts = rollouts.iter().filter(|rollout| rollout.kind == RolloutKind::Restart && rollout.ended_at.is_none());
    rotations.chain(restarts.map(|restart| Note::new(&restart.pool, Kind::Restart, String::new()))).collect()
}

/// Returns a note if Namespaces have opted in to rollouts although passes run without `--rollouts`.
fn label_without_effect(view: &View, config: &Config) -> Option<Note> {
    let message = rollouts::label_without_effect(config, view.rollout_namespaces().ok()?)?;
    Some(Note::new("", Kind::LabelWithoutEffect, message))
}

impl Passes {
    /// Returns whether a user has to act: the last pass failed or couldn't write Events, passes are overdue, or the
    /// Lease is missing or unreadable.
    pub(crate) fn need_action(&self) -> bool {
        let has_failed = self.last.as_ref().is_some_and(|last| last.exit_code != 0 || last.events_refused.is_some());
        has_failed || self.overdue_since.is_some() || (self.trouble.is_some() && self.renewed.is_none())
    }

    /// Derives whether a pass is running, how the last one ended, and whether the next is overdue, from the result of
    /// reading the Lease.
    fn from_lease(lease: Result<Option<Record>, String>, now: Time, cadence: TimeDelta) -> Self {
        let whole = |time: Time| time.trunc_subsecs(0);
        let trouble = |trouble| Self { trouble: Some(trouble), ..Self::default() };
        let record = match lease {
            Err(why) => return trouble(format!("can't check whether passes are running: {why}")),
            Ok(None) => {
                return trouble(
                    "there is no Lease: either no pass has run yet, or noderotation is installed in another namespace (use -n)".into(),
                );
            }
            Ok(Some(record)) => record,
        };
        let overdue_since = overdue_pass::find(&record, now, cadence).map(|overdue| whole(overdue.since));
        if let Some(held) = record.held(now) {
            return Self { holder: Some(held.by), since: held.since.map(whole), last: record.last, overdue_since, ..Self::default() };
        }
        let renewed = record.since.map(whole);
        let passes = Self { renewed, overdue_since, ..Self::default() };
        if record.holder.is_empty() {
            return Self { released_at: renewed, last: record.last, ..passes };
        }
        Self { trouble: Some(format!("pass {} was terminated without releasing the Lease", record.holder)), ..passes }
    }
}

impl RotationStatus {
    /// Builds the entry for a rotation in flight, adding its attempt number, timeout and next action.
    fn new(view: &View, step: &Step, flight: InFlight, now: Time) -> Self {
        let seen = &step.assessment;
        let claim = view.claims.get(&flight.claim);
        let settings = seen.policy.as_ref().and_then(|policy| view.policies.get(policy)).map(|policy| &policy.settings);
        let rollouts = claim.and_then(|claim| stored::rollouts::Record::read(claim, now));
        let until = match flight.state {
            // A wait for Jobs is not rolled back at `readyTimeout`.
            State::Pending if flight.begun.is_none() => None,
            State::None | State::Pending => {
                // Rollouts get a `readyTimeout` of their own.
                let since = rollouts.as_ref().map(|record| record.since).or(flight.since);
                since.zip(settings).map(|(since, settings)| later(since.min(now), settings.ready_timeout))
            }
            State::Draining => claim.and_then(|claim| claim.forced_at()),
            State::Failed | State::Expired => None,
        };
        let anchor = view.pools.get(&seen.pool).and_then(|pool| Anchor::of(&pool.metadata, &flight.claim));
        let host = placeholder_of(view, &flight.claim).and_then(node_of);
        let is_about_to_drain = flight.next == Action::Drain;
        let next = || match host {
            Some(host) if is_about_to_drain => format!("its replacement {host} is Ready. The next pass starts the drain"),
            None if is_about_to_drain => "its replacement is Ready. The next pass starts the drain".into(),
            Some(_) | None => format!("the next pass: {}", step.detail),
        };
        let is_on_schedule = is_on_schedule(step, &flight, now);
        Self {
            is_on_schedule,
            is_rolling_out: claim.is_some_and(|claim| claim.metadata.annotation(keys::ROLLOUTS).is_some()),
            pool: seen.pool.clone(),
            claim: flight.claim,
            node: flight.node,
            state: flight.state,
            since: flight.since,
            attempt: claim.map_or(0, |claim| retry_count(&claim.metadata)).saturating_add(1),
            next: flight.next,
            next_step: flight.waiting_for.is_empty().then(|| step.detail.clone()),
            waiting_for: Some(flight.waiting_for).filter(|waits| !waits.is_empty()).unwrap_or_else(next),
            until,
            deadline: claim.and_then(|claim| claim.deadline()),
            blocked: flight.drain >= Drain::Blocked,
            stuck: flight.drain == Drain::Stuck,
            is_deleting: claim.is_some_and(|claim| claim.metadata.is_deleting()),
            gate: flight.gate.map(|gate| gate.kind),
            reason: flight.due,
            replaced: claim.is_none() && anchor.is_some_and(|anchor| anchor.is_draining()),
        }
    }
}

/// Whether an attempt is within `provisioningEstimate`, and nothing has been reported about it.
fn is_on_schedule(step: &Step, flight: &InFlight, now: Time) -> bool {
    let expected = flight.begun.zip(step.assessment.derivation).map(|(begun, derivation)| later(begun, derivation.provisioning_estimate()));
    let is_surging = flight.next == Action::AwaitSurge;
    is_surging && flight.gate.is_none() && flight.wait_kind != WaitKind::Reported && Some(now) < expected
}

impl FailedClaim {
    /// Builds the entry for a NodeClaim in the state `failed` or `expired`. Returns `None` for any other state.
    fn from_claim(pool: &NodePool, claim: &NodeClaim, policy: Option<&Policy>, basis: Basis<'_>) -> Option<Self> {
        let state = State::of(&claim.metadata);
        if !matches!(state, State::Failed | State::Expired) {
            return None;
        }
        let backoff_until = policy.filter(|_| state == State::Failed).and_then(|policy| {
            let schedule = basis.schedules.get(&policy.name)?;
            let rules = Rules::new(pool, &policy.settings, schedule, basis.config.cadence, basis.now);
            let due_at = rules.upcoming(&[claim]).pop()?.triggered_at;
            rules.backoff_until(claim).filter(|until| due_at <= *until)
        });
        Some(Self {
            pool: pool.metadata.name.clone(),
            claim: claim.metadata.name.clone(),
            state,
            attempts: retry_count(&claim.metadata),
            failed_at: claim.metadata.stamp(keys::FAILED_AT).time(),
            backoff_until,
            deadline: claim.deadline(),
        })
    }
}

impl PoolTotals {
    /// Collects a NodePool's totals, due nodes, and latest success and failure.
    fn new(view: &View, pool: &str, Assessment { totals, due, .. }: &Assessment) -> Self {
        let metadata = view.pools.get(pool).map(|pool| &pool.metadata);
        Self {
            pool: pool.into(),
            outcomes: totals.outcomes,
            window_missed: totals.window_missed,
            nodes_expired: totals.nodes_expired,
            last_rotation_at: metadata.and_then(|metadata| metadata.stamp(keys::LAST_ROTATION_AT).time()),
            last_failure_at: metadata.and_then(last_counted_at),
            last_failure: metadata.and_then(LastFailure::of),
            due: due.clone(),
        }
    }
}
