//! The answer to a [`Scenario`]: the future of each pool with noderotation and without. `simulate -o json` prints it,
//! and `docs/commands.md` describes it.

use std::collections::{BTreeMap, BTreeSet};

use chrono::TimeDelta;
use serde::Serialize;

use super::{
    Played, Rule, Scenario, budgets,
    gaps::{self, WorkloadGaps},
    verdict::{self, Verdict},
};
use crate::{
    api::{
        quantity::Quantity,
        time::{Time, duration},
        totals::Outcomes,
        zone::Zone,
    },
    candidates::{Population, Rules},
    policy::{Policy, drift},
    rotation::rollouts::label_without_effect,
    schedule::{
        findings::Finding,
        window::{Closure, Occurrence},
    },
    world::{
        fleet::LeftOut,
        history::{Condition, Entry, Event, Gap, Gaps, MostDown, Moved, is_open},
    },
};

#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Forecast {
    /// The seed: the same program and the same question give the same answer, byte for byte.
    pub seed: u64,
    pub from: Time,
    pub to: Time,
    pub assumed: Vec<String>,
    pub left_out: Vec<LeftOut>,
    /// Whether the fleet is made up.
    #[serde(rename = "example")]
    pub is_example: bool,
    pub pools: Vec<PoolForecast>,
    /// The events with noderotation, in order.
    pub timeline: Vec<Entry>,
    /// The events without it.
    pub timeline_without: Vec<Entry>,
    /// The nodes that would end with noderotation if each window opened every day. `None` if it does, or if that wasn't
    /// asked.
    pub with_daily_windows: Option<Daily>,
    /// A change of the templates, under each setting for drift. Empty unless that was asked.
    pub drift: Vec<Drifted>,
    /// Each workload that has a gap, with noderotation or without.
    pub gaps: Vec<WorkloadGaps>,
    /// The zone for people: that of the first window.
    #[serde(skip)]
    pub zone: Zone,
    /// The name of the cluster or of its files, for people.
    #[serde(skip)]
    pub source: Option<String>,
    /// Whether its passes may move Deployments by rollouts.
    #[serde(skip)]
    pub has_rollouts: bool,
    /// The namespaces whose label opts their Deployments in to rollouts.
    #[serde(skip)]
    pub rollout_namespaces: BTreeSet<String>,
    /// A warning if that label has no effect.
    #[serde(skip)]
    pub label_without_effect: Option<String>,
}

/// The nodes that are replaced for drift, in all pools together.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Drifted {
    pub drift_in_windows: bool,
    pub replace_drifted: bool,
    pub in_window: usize,
    pub elsewhere: usize,
    pub last: Option<Time>,
}

impl Drifted {
    pub(super) fn add(&mut self, at: Time, windows: &[Occurrence]) {
        *if is_open(windows, at) { &mut self.in_window } else { &mut self.elsewhere } += 1;
        self.last = self.last.max(Some(at));
    }
}

/// The nodes that end if each window opens every day, in all pools together.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct Daily {
    pub ended: usize,
    pub expired: usize,
}

#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct PoolForecast {
    pub name: String,
    /// The policy that governs it; `None` if none does, or several tie.
    pub policy: Option<String>,
    pub conflict: Vec<String>,
    pub nodes: usize,
    pub outcomes: Outcomes,
    /// Windows that closed with work left over, though nothing had been rotated in them.
    pub window_missed: u64,
    /// Nodes that Karpenter expires without noderotation.
    pub forced_without: usize,
    pub with: Fate,
    pub without: Fate,
    /// When starts are allowed: windows without blackouts.
    pub windows: Vec<Occurrence>,
    pub blackouts: Vec<Closure>,
    pub findings: Vec<Finding>,
    pub conditions: Vec<Condition>,
    /// The limit on `nodes` in `spec.limits`.
    pub node_limit: Option<i64>,
    /// Whether consolidation may move Pods outside the windows. No figure counts those moves.
    pub consolidates: bool,
    /// These two only if its policy has `maxAge`.
    #[serde(serialize_with = "duration", skip_serializing_if = "Option::is_none")]
    pub max_age: Option<TimeDelta>,
    /// The greatest age of a node with noderotation.
    #[serde(serialize_with = "duration", skip_serializing_if = "Option::is_none")]
    pub oldest: Option<TimeDelta>,
    /// The change that would keep the new image of this forecast in the windows.
    #[serde(skip)]
    pub drift_remedy: Option<String>,
    /// The NodeClaims that were held, each with the first Event about that.
    #[serde(skip)]
    pub held: BTreeMap<String, String>,
    #[serde(skip)]
    pub gaps: Vec<Gap>,
    #[serde(skip)]
    pub gaps_without: Vec<Gap>,
    /// Whether no node of it ends for its age, and its own budgets keep a new image in the windows.
    #[serde(skip)]
    pub needs_no_passes: bool,
    /// Whether it has nodes that are being deleted at the beginning.
    #[serde(skip)]
    pub has_leaving_nodes: bool,
    #[serde(skip)]
    pub verdict: Verdict,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Fate {
    /// Nodes that ended, but for those that Karpenter removed since they were empty.
    pub ended: usize,
    /// Of those, how many began to drain inside a window.
    pub in_window: usize,
    /// How many began at another time.
    pub elsewhere: usize,
    #[serde(flatten)]
    pub moved: Moved,
    #[serde(flatten)]
    pub gaps: Gaps,
    pub expired: usize,
    /// Of the expired, how many before the first window opened: nothing can be done for them.
    pub expired_before_first_window: usize,
    /// Nodes with Pods that were deleted by force, so that they end within terminationGracePeriod.
    pub forced: usize,
    /// Nodes that Karpenter removed since they were empty: nobody notices.
    pub removed_empty: usize,
    #[serde(flatten)]
    pub most_down: MostDown,
    pub most_nodes: usize,
}

impl Forecast {
    pub fn of(scenario: &Scenario, pools: Vec<(PoolForecast, Vec<Entry>, Vec<Entry>)>) -> Self {
        let (mut forecasts, mut timeline, mut timeline_without) = (Vec::new(), Vec::new(), Vec::new());
        for (pool, with, without) in pools {
            forecasts.push(pool);
            timeline.extend(with);
            timeline_without.extend(without);
        }
        // Stable: pools stay in their order, and what happens at one instant in its own.
        timeline.sort_by_key(|entry| entry.at);
        timeline_without.sort_by_key(|entry| entry.at);
        Self {
            seed: scenario.seed,
            from: scenario.from,
            to: scenario.until,
            assumed: scenario.assumed.clone(),
            left_out: scenario.given.left_out.clone(),
            is_example: false,
            gaps: gaps::by_workload(forecasts.iter().map(|pool| (&pool.windows[..], [&pool.gaps[..], &pool.gaps_without]))),
            pools: forecasts,
            timeline,
            timeline_without,
            with_daily_windows: None,
            drift: Vec::new(),
            zone: scenario.zone(),
            source: None,
            has_rollouts: scenario.config.rollouts,
            rollout_namespaces: scenario.given.rollout_namespaces.clone(),
            label_without_effect: label_without_effect(&scenario.config, &scenario.given.rollout_namespaces),
        }
    }

    pub fn is_safe(&self) -> bool {
        !self.has_left_out_all_nodes() && self.pools.iter().all(|pool| pool.verdict.trouble.is_none())
    }

    /// Whether the forecast proves nothing, because no node of the cluster is in it.
    pub fn has_left_out_all_nodes(&self) -> bool {
        !self.left_out.is_empty() && self.sum(|pool| pool.nodes) == 0
    }

    pub fn needs_no_passes(&self) -> bool {
        self.pools.iter().all(|pool| pool.needs_no_passes)
    }

    /// The sum of something over all pools.
    pub fn sum(&self, of: impl Fn(&PoolForecast) -> usize) -> usize {
        self.pools.iter().map(of).sum()
    }

    /// The most of something in any pool.
    pub fn most(&self, of: impl Fn(&PoolForecast) -> u32) -> u32 {
        self.pools.iter().map(of).max().unwrap_or_default()
    }
}

impl PoolForecast {
    /// Sums up a pool's two histories, and returns them, too.
    pub fn of(scenario: &Scenario, rule: &Rule<'_>, with: Played, without: Played) -> (Self, Vec<Entry>, Vec<Entry>) {
        let Rule { pool, tied, policy, schedule, open, derivation } = rule;
        let max_age = policy.and_then(|policy| policy.settings.max_age);
        let has_new_image = scenario.model.drift_at.is_some() || scenario.model.bad_image.is_some();
        let nodes = pool.size();
        let fate = |played: &Played| Fate::of(played, open, scenario.from, nodes);
        let without_fate = fate(&without);
        let limit = pool.pool.spec.limits.as_ref().and_then(|limits| limits.get("nodes"));
        let findings = |policy: &Policy| {
            let rules = Rules::new(&pool.pool, &policy.settings, schedule, scenario.config.cadence, scenario.from);
            let pools = Vec::from_iter(scenario.pools.iter().map(|spec| &*spec.pool));
            rules.findings(policy, derivation, Population::Count(nodes), &pools)
        };
        let mut findings = policy.map(findings).unwrap_or_default();
        let with_fate = fate(&with);
        let verdict = verdict::of(scenario, rule, &with, &findings);
        findings.retain(|finding| !verdict::disproves(scenario, rule, &verdict, finding.code.name()));
        if !with.pace.is_empty() {
            findings.retain(|finding| !finding.code.is_only_a_pace());
            findings.extend(with.pace);
        }
        let mut conditions = Vec::from_iter(with.conditions.into_values());
        conditions.retain(|condition| !verdict::disproves(scenario, rule, &verdict, condition.reason));
        let span = || scenario.from..scenario.until;
        let never_ends = derivation.expire_after.is_none() && max_age.is_none() && without_fate.expired == 0;
        let forecast = Self {
            name: pool.pool.metadata.name.clone(),
            policy: policy.map(|policy| policy.name.clone()),
            conflict: tied.iter().map(|policy| policy.name.clone()).collect(),
            nodes,
            outcomes: with.totals.outcomes,
            window_missed: with.totals.window_missed,
            forced_without: without_fate.expired,
            with: with_fate,
            without: without_fate,
            windows: open.to_vec(),
            blackouts: schedule.blackouts.ahead(scenario.from).filter(|closure| closure.start < scenario.until).cloned().collect(),
            findings,
            consolidates: budgets::consolidates_outside(&pool.pool, open, span()),
            max_age,
            drift_remedy: policy.filter(|_| has_new_image).and_then(|policy| drift::remedy(&pool.pool, &policy.settings)),
            held: with.held,
            oldest: max_age
                .and_then(|_| verdict::lives(rule, &with.history, scenario.until).into_values().map(|life| life.end - life.start).max()),
            conditions,
            gaps: with.gaps,
            gaps_without: without.gaps,
            needs_no_passes: never_ends && budgets::keep_drift_in(pool.unchanged.as_ref().unwrap_or(&pool.pool), open, span()),
            has_leaving_nodes: pool.given.iter().any(|given| given.claim.is_leaving()),
            verdict,
            node_limit: limit.and_then(Quantity::parse_value).map(|limit| limit.value()),
        };
        (forecast, with.history, without.history)
    }
}

impl Fate {
    pub(super) fn of(played: &Played, open: &[Occurrence], from: Time, nodes: usize) -> Self {
        let gaps = Gaps::of(&played.gaps, open);
        let mut fate = Self { moved: played.moved, gaps, most_down: played.most_down, most_nodes: nodes, ..Self::default() };
        let first = open.first().map(|first| first.start).filter(|first| *first > from);
        let mut count = nodes;
        let mut known: BTreeSet<&str> = BTreeSet::new();
        for entry in &played.history {
            match entry.event {
                Event::Launched => {
                    count += 1;
                    fate.most_nodes = fate.most_nodes.max(count);
                }
                Event::Gone | Event::LaunchFailed => count = count.saturating_sub(1),
                Event::Consolidated => fate.removed_empty += 1,
                Event::Forced => fate.forced += 1,
                event if event.begins_drain() && known.insert(&entry.claim) => {
                    fate.ended += 1;
                    *if is_open(open, entry.at) { &mut fate.in_window } else { &mut fate.elsewhere } += 1;
                    if entry.event == Event::Expired {
                        fate.expired += 1;
                        fate.expired_before_first_window += usize::from(first.is_some_and(|first| entry.at < first));
                    }
                }
                _ => {}
            }
        }
        fate
    }
}
