//! The next windows and the NodeClaims that they are expected to rotate: in the order of candidates, as many in each
//! window as it admits starts. This is an estimate: it leaves out failures and later nodes.

use serde::Serialize;

use crate::{
    api::{
        karpenter::NodeClaim,
        state::{Due, State},
        time::Time,
    },
    candidates::{Candidate, Rules, urgency},
    policy::{Policy, Settings},
    rotation::{
        context::Config,
        step::{Assessment, Drift, Gate},
    },
    schedule::{
        derive::Derivation,
        window::{Occurrence, Schedule},
    },
    view::View,
};

#[derive(Serialize)]
pub struct Forecast {
    #[serde(flatten)]
    pub window: Occurrence,
    /// The NodeClaims that are expected to be rotated in this window, in order.
    pub claims: Vec<String>,
    /// NodeClaims that are due in this window and must wait for a later one.
    pub left: usize,
    /// Of those, how many expire before the next window opens.
    pub lost: usize,
}

/// The open window and the next ones, so many in all.
pub fn forecast(view: &View, seen: &Assessment, policy: &Policy, now: Time, config: &Config, windows: usize) -> Vec<Forecast> {
    let Some(pool) = view.pools.get(&seen.pool) else { return Vec::new() };
    let schedule = Schedule::under(&policy.settings, now);
    let rules = Rules::new(pool, &policy.settings, &schedule, config.cadence, now);

    let claims = view.claims_of(&seen.pool).filter(|claim| seen.flights().all(|flight| flight.claim != claim.metadata.name));
    let stays = |claim: &&NodeClaim| !claim.metadata.is_deleting() && State::of(&claim.metadata) != State::Expired;
    let mut waiting = rules.upcoming(&claims.filter(stays).collect::<Vec<_>>());
    let coming: Vec<Occurrence> = schedule.occurrences.iter().filter(|window| window.end > now).take(windows + 1).copied().collect();
    if !matches!(seen.drift, Drift::Open | Drift::Closed | Drift::ByPlaceholder) {
        waiting.retain(|candidate| candidate.due != Due::Drift);
    }
    let has_drift = waiting.iter().any(|candidate| candidate.due == Due::Drift);
    let settings = if has_drift { policy.settings.for_drift(seen.census.values().sum()) } else { policy.settings.clone() };
    let derivation = Derivation::of_pool(&settings, &schedule, pool, seen.census.values().sum(), config.cadence);
    let mut forecasts = Vec::new();
    for (index, window) in coming.iter().take(windows).enumerate() {
        let capacity = admitted(seen, &settings, &derivation, &schedule, *window, now);
        let is_alive = |candidate: &Candidate, at: Time| candidate.deadline.is_none_or(|deadline| deadline > at);
        let is_due = |candidate: &Candidate| candidate.triggered_at < window.end && is_alive(candidate, window.start.max(now));
        waiting.sort_by(|a, b| urgency(a).cmp(&urgency(b)).then_with(|| a.claim.cmp(&b.claim)));
        let (mut taken, mut others): (Vec<_>, Vec<_>) = waiting.into_iter().partition(is_due);
        let left = taken.split_off(capacity.min(taken.len()));
        let next = coming.get(index + 1).map(|next| next.start);
        forecasts.push(Forecast {
            window: *window,
            claims: taken.into_iter().map(|candidate| candidate.claim).collect(),
            left: left.len(),
            lost: left.iter().filter(|candidate| next.is_some_and(|next| !is_alive(candidate, next))).count(),
        });
        others.extend(left);
        waiting = others;
    }
    forecasts
}

/// The starts that a window admits after the last gate has opened.
fn admitted(seen: &Assessment, settings: &Settings, derivation: &Derivation, schedule: &Schedule, window: Occurrence, now: Time) -> usize {
    // Nobody knows when another rotation ends, so the open window promises nothing then.
    let forbids = |gate: &Gate| gate.is_lasting() || (gate.until.is_none() && window.start <= now);
    if seen.gates.iter().any(forbids) {
        return 0;
    }
    let from = seen.gates.iter().filter_map(|gate| gate.until).fold(now, Time::max);
    let parts = schedule.blackouts.left_of(window);
    let starts = parts.iter().map(|part| derivation.starts_in(part.end - part.start.max(from), settings));
    starts.map(|starts| usize::try_from(starts).unwrap_or_default()).sum()
}
