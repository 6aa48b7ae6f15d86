//! Collects what a pass would see and decide, for `plan`. The types define its JSON output.

use std::collections::{BTreeMap, BTreeSet};

use chrono::{SubsecRound, TimeDelta};
use noderotation_core::{
    api::{
        keys,
        quantity::{Quantity, Resources},
        query::QueryResult,
        state,
        time::{Time, duration},
        zone::Zone,
    },
    candidates::{Bucket, Candidate},
    policy::Policy,
    rotation::{
        blocker::Blocker,
        notice::Notice,
        report::estimate::{Estimate, Fate},
        step::{Action, Assessment, Drift, InFlight, Planned, Step},
    },
    schedule::{
        derive::Derivation,
        findings::Finding,
        window::{Closure, Schedule},
    },
    view::View,
};
use serde::Serialize;

use super::forecast::{WindowForecast, by_window};
use crate::{
    cli::{
        calendar::Calendar,
        forecast::{Estimates, calendar, describe::incomplete_warning},
    },
    pass::Look,
};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Plan {
    /// The server's time, in whole seconds.
    pub now: Time,
    pub lease_holder: Option<String>,
    /// The cleanup writes that run before any NodePool's step.
    pub sweep: Vec<PlannedWrite>,
    pub pools: Vec<PoolPlan>,
    /// The reason why a NodePool or another object can't be evaluated, by its name.
    pub errors: BTreeMap<String, String>,
    #[serde(skip)]
    pub calendar: Calendar,
    /// The warning to show if no passes are running.
    #[serde(skip)]
    pub without_passes: Option<String>,
    /// The warning to show if local volumes can't be listed.
    #[serde(skip)]
    pub unlisted_volumes: Option<String>,
    /// The warning to show if a request has failed.
    #[serde(skip)]
    pub incomplete: Option<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct PoolPlan {
    pub name: String,
    /// The policy that governs the NodePool. In a conflict, this is the one that a rotation in flight follows.
    pub policy: Option<String>,
    /// Policies that match equally well.
    pub conflict: Vec<String>,
    pub window: Option<WindowState>,
    pub derivation: Option<Derived>,
    /// The current and future blackouts.
    pub blackouts: Vec<Closure>,
    pub gates: Vec<Blocker>,
    /// The result of the policy's `pauseWhile` query in the last pass, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pause_while: Option<QueryResult>,
    /// The number of NodeClaims in each bucket, such as `eligible` or `held`.
    pub census: BTreeMap<String, usize>,
    /// The number of due NodeClaims, including those that are blocked.
    pub due: usize,
    /// The NodeClaims that could be rotated now, in order.
    pub candidates: Vec<DueClaim>,
    /// The first rotation in flight.
    pub in_flight: Option<InFlight>,
    /// The other rotations.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub further_in_flight: Vec<InFlight>,
    pub drift: Drift,
    /// The progress of the move to its successor, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub moving: Option<String>,
    pub next_deadline: Option<Time>,
    pub findings: Vec<Finding>,
    /// The conditions that the next pass reports as Events, other than findings and gates.
    pub events: Vec<PlanEvent>,
    /// The room that is left under `spec.limits`, by resource.
    pub headroom: BTreeMap<String, ResourceHeadroom>,
    pub step: NextStep,
    pub forecast: Vec<WindowForecast>,
    /// NodeClaims that no window will replace before their deadlines.
    pub expiring: Vec<Expiring>,
    /// The forecast for each node.
    #[serde(skip)]
    pub ends: Estimate,
    /// Whether the NodePool's freeze comes from `freeze --all`.
    #[serde(skip)]
    pub is_frozen_with_all: bool,
}

#[derive(Serialize)]
pub(crate) struct Expiring {
    pub claim: String,
    pub at: Time,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct WindowState {
    pub open: bool,
    pub closes_at: Option<Time>,
    pub next_opens_at: Option<Time>,
    pub timezones: BTreeSet<String>,
    /// The time zone of the policy's first window, in which tables show times.
    #[serde(skip)]
    pub zone: Option<Zone>,
    #[serde(skip)]
    pub is_always_open: bool,
}

/// The age threshold with its inputs, and the NodePool's number of nodes.
#[derive(Serialize)]
pub(crate) struct Derived {
    #[serde(flatten)]
    pub derivation: Derivation,
    pub nodes: usize,
}

/// A due NodeClaim that could be rotated now.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct DueClaim {
    pub claim: String,
    pub node: String,
    #[serde(serialize_with = "duration")]
    pub age: TimeDelta,
    pub triggered_at: Time,
    pub deadline: Option<Time>,
    pub asked_for: bool,
    pub reason: state::Due,
}

#[derive(Serialize)]
pub(crate) struct PlanEvent {
    pub reason: &'static str,
    pub message: String,
}

/// The limit, usage and remainder of one resource under `spec.limits`.
#[derive(Serialize)]
pub(crate) struct ResourceHeadroom {
    pub limit: String,
    pub used: String,
    pub remaining: String,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct NextStep {
    pub action: Action,
    pub detail: String,
    pub effects: Vec<PlannedWrite>,
    /// The earliest time at which the step can change, unless the cluster changes first.
    pub wake_at: Option<Time>,
    /// The reason why the pass would fail for this NodePool.
    pub error: Option<String>,
}

/// A write that a pass would make, and its precondition, both as text.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct PlannedWrite {
    pub what: String,
    pub only_if: String,
}

impl Plan {
    /// Builds the plan from a pass's view and decision, and the estimates. The caller fills in what comes from the
    /// Lease.
    pub(crate) fn new(look @ Look { view, decision, now, .. }: &Look, mut estimates: Estimates) -> Self {
        let now = now.trunc_subsecs(0);
        let unreadable = view.unreadable.iter().filter(|broken| broken.kind != "NodePool");
        let unreadable = unreadable.map(|broken| (format!("{} {}", broken.kind, broken.name), broken.why.clone()));
        Self {
            now,
            lease_holder: None,
            sweep: decision.sweep.iter().map(PlannedWrite::from_planned).collect(),
            pools: decision
                .steps
                .iter()
                .map(|(name, step)| PoolPlan::new(view, step, now, estimates.remove(name).unwrap_or_default()))
                .collect(),
            errors: decision.errors.clone().into_iter().chain(unreadable).collect(),
            calendar: calendar(look),
            without_passes: None,
            unlisted_volumes: None,
            incomplete: incomplete_warning(look),
        }
    }
}

impl PoolPlan {
    /// Builds the plan of one NodePool from its step and its forecast (`ends`).
    fn new(view: &View, step: &Step, now: Time, ends: Estimate) -> Self {
        let seen = &*step.assessment;
        let policy = seen.policy.as_ref().and_then(|policy| view.policies.get(policy));
        let query = policy.and_then(|policy| policy.settings.pause_while.as_ref());
        let schedule = policy.map(|policy| Schedule::from_settings(&policy.settings, now)).unwrap_or_default();
        let expiring = ends.nodes.iter().filter_map(|node| match node.fate {
            Fate::Expires(at) => Some(Expiring { claim: node.claim.clone(), at }),
            _ => None,
        });
        let bucket = |bucket| seen.census.get(&bucket).copied().unwrap_or(0);
        Self {
            name: seen.pool.clone(),
            policy: seen.policy.clone(),
            conflict: seen.conflict.clone(),
            window: policy.map(|policy| WindowState::new(seen, policy, &schedule)),
            derivation: seen.derivation.map(|derivation| Derived { derivation, nodes: seen.census.values().sum() }),
            blackouts: schedule.blackouts.ahead(now).cloned().collect(),
            gates: seen.gates.clone(),
            pause_while: query.map(|query| view.query(query).cloned().unwrap_or(QueryResult::NotAsked)),
            census: seen.census.iter().map(|(bucket, count)| (bucket.to_string(), *count)).collect(),
            due: [Bucket::Eligible, Bucket::InBackoff, Bucket::Held, Bucket::Unwritable].map(bucket).iter().sum(),
            candidates: seen.candidates.iter().map(|candidate| DueClaim::from_candidate(candidate, now)).collect(),
            in_flight: seen.flights().next().cloned(),
            further_in_flight: seen.flights().skip(1).cloned().collect(),
            drift: seen.drift,
            next_deadline: seen.next_deadline,
            findings: seen.findings.clone(),
            events: other_events(step),
            headroom: headroom(view, &seen.pool).unwrap_or_default(),
            step: NextStep {
                action: step.action,
                detail: step.detail.clone(),
                effects: step.writes().map(PlannedWrite::from_planned).collect(),
                wake_at: step.wait.wake_at(),
                error: step.error.clone(),
            },
            moving: ends.moving.clone(),
            forecast: by_window(&ends, &schedule, now),
            expiring: expiring.collect(),
            is_frozen_with_all: view.pools.get(&seen.pool).is_some_and(|pool| pool.metadata.annotation(keys::FROZEN_BY_LEASE).is_some()),
            ends,
        }
    }
}

impl WindowState {
    /// Collects whether the NodePool's window is open, when it closes or next opens, and its time zones.
    fn new(seen: &Assessment, policy: &Policy, schedule: &Schedule) -> Self {
        let windows = &policy.settings.windows;
        Self {
            open: seen.window.is_some(),
            closes_at: seen.window.map(|window| window.end),
            next_opens_at: seen.next_window,
            timezones: windows.iter().map(|window| window.timezone.to_string()).collect(),
            zone: windows.first().map(|window| window.timezone),
            is_always_open: schedule.always_open,
        }
    }
}

impl DueClaim {
    /// Converts a node that could be rotated now to its entry in the plan, with its age at `now`.
    fn from_candidate(candidate: &Candidate, now: Time) -> Self {
        let Candidate { claim, node, created, deadline, triggered_at, due } = candidate.clone();
        Self { claim, node, age: now - created, triggered_at, deadline, asked_for: due == state::Due::Asked, reason: due }
    }
}

impl PlannedWrite {
    /// Describes a write that the pass would make, and its precondition, as text.
    fn from_planned(planned: &Planned) -> Self {
        Self { what: planned.effect.to_string(), only_if: planned.effect.condition() }
    }
}

/// Returns the Events that the NodePool's next step would emit, except those that the plan already shows as a finding,
/// a gate (what blocks the NodePool) or a rotation in flight.
fn other_events(step: &Step) -> Vec<PlanEvent> {
    let seen = &step.assessment;
    let is_shown = |notice: &Notice| {
        seen.findings.iter().any(|finding| finding.code.name() == notice.reason)
            || seen.gates.iter().any(|gate| notice.explains_gate(gate.kind))
            || notice.is_awaited
    };
    let others = step.events().filter(|notice| !is_shown(notice));
    others.map(|notice| PlanEvent { reason: notice.reason, message: notice.message.clone() }).collect()
}

/// Returns the limit, usage and remainder of each resource in the NodePool's `spec.limits`. Returns `None` if there are
/// no limits or they are unreadable; in that case the step reports the error.
fn headroom(view: &View, name: &str) -> Option<BTreeMap<String, ResourceHeadroom>> {
    let pool = view.pools.get(name)?;
    let limits = Resources::from_raw(pool.spec.limits.as_ref()?).ok()?;
    let used = Resources::from_raw(&pool.status.resources).ok()?;
    let room = |(resource, limit): (String, Quantity)| {
        let (used, text) = (used.get(&resource), |quantity: Quantity| quantity.canonical(&resource));
        let room = ResourceHeadroom { limit: text(limit), used: text(used), remaining: text(limit.saturating_sub(used)) };
        (resource, room)
    };
    Some(limits.0.into_iter().map(room).collect())
}
