//! Summarizes the runs of a [`Scenario`]: what happens to each NodePool with and without noderotation. `simulate -o
//! json` prints the result, and `docs/json.md` describes it.

use std::collections::{BTreeMap, BTreeSet};

use chrono::TimeDelta;
use noderotation_core::{
    api::{
        quantity::Quantity,
        time::{Time, duration},
        zone::Zone,
    },
    candidates::{Population, Rules},
    policy::{Policy, drift},
    rotation::{notice::Notice, rollouts::label_without_effect},
    schedule::{
        findings::Finding,
        window::{Closure, Occurrence},
    },
    stored::totals::Outcomes,
};
use serde::Serialize;

use super::{Played, Rule, Scenario, budgets, outages, outages::WorkloadOutages, verdict, verdict::Verdict};
use crate::world::{
    fleet::LeftOut,
    history::{Condition, Entry, Event, MostDown, Moved, OutageCounts, WorkloadOutage, is_open},
};

#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Forecast {
    /// The seed. The same version and the same scenario produce the same forecast, byte for byte.
    pub seed: u64,
    pub from: Time,
    pub to: Time,
    pub assumed: Vec<String>,
    /// Whether the input has no Pods. The outages are then those of generated workloads, and say nothing about the user's.
    #[serde(skip)]
    pub lacks_pods: bool,
    pub left_out: Vec<LeftOut>,
    /// Why the result may not hold for what is deployed: a kustomization was not built.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub not_built: Option<String>,
    /// Whether the fleet is a synthetic example.
    #[serde(rename = "example")]
    pub is_example: bool,
    pub pools: Vec<PoolForecast>,
    /// The events with noderotation, in order.
    pub timeline: Vec<Entry>,
    /// The events without noderotation, in order.
    pub timeline_without: Vec<Entry>,
    /// The result if each window opened every day; `None` if they already do, or if this was not requested.
    pub with_daily_windows: Option<Daily>,
    /// The result of a template change under each drift setting. Empty unless this was requested.
    pub drift: Vec<Drifted>,
    /// Each workload that has an outage, with or without noderotation.
    #[serde(rename = "gaps")]
    pub outages: Vec<WorkloadOutages>,
    /// The time zone for display: that of the first window.
    #[serde(skip)]
    pub zone: Zone,
    /// The name of the cluster or of the input files, for display.
    #[serde(skip)]
    pub source: Option<String>,
    /// Whether its passes may move Deployments by rollouts.
    #[serde(skip)]
    pub has_rollouts: bool,
    /// The namespaces whose label opts their Deployments in to rollouts.
    #[serde(skip)]
    pub rollout_namespaces: BTreeSet<String>,
    /// A warning if a namespace's opt-in label has no effect.
    #[serde(skip)]
    pub label_without_effect: Option<String>,
    /// When the assumed new node image (AMI) makes all nodes drift.
    #[serde(skip)]
    pub new_ami_at: Option<Time>,
}

/// The number of nodes that are replaced for drift, in all NodePools together.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Drifted {
    pub replace_drifted: bool,
    pub in_window: usize,
    pub elsewhere: usize,
    pub last: Option<Time>,
}

impl Drifted {
    /// Counts one node that was replaced for drift at `at`, as inside or outside of `windows`.
    pub(super) fn add(&mut self, at: Time, windows: &[Occurrence]) {
        *if is_open(windows, at) { &mut self.in_window } else { &mut self.elsewhere } += 1;
        self.last = self.last.max(Some(at));
    }
}

/// The number of nodes that are replaced, and that expire, if each window opens every day, in all NodePools together.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Daily {
    pub ended: usize,
    pub expired: usize,
}

#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct PoolForecast {
    pub name: String,
    /// The policy that governs it; `None` if none does, or several tie.
    pub policy: Option<String>,
    pub conflict: Vec<String>,
    pub nodes: usize,
    pub outcomes: Outcomes,
    /// The number of windows that closed with nodes due and none replaced.
    pub window_missed: u64,
    /// The number of nodes that expire without noderotation.
    pub forced_without: usize,
    pub with: Fate,
    pub without: Fate,
    /// The periods in which rotations can start: windows minus blackouts.
    pub windows: Vec<Occurrence>,
    pub blackouts: Vec<Closure>,
    pub findings: Vec<Finding>,
    pub conditions: Vec<Condition>,
    /// The limit on `nodes` in `spec.limits`.
    pub node_limit: Option<i64>,
    /// Whether consolidation may move Pods outside the windows. No figure counts those moves.
    pub consolidates: bool,
    /// The policy's `maxAge`. This field and `oldest` are only set if it has one.
    #[serde(serialize_with = "duration", skip_serializing_if = "Option::is_none")]
    pub max_age: Option<TimeDelta>,
    /// The highest age that a node reaches with noderotation, if the policy has `maxAge`.
    #[serde(serialize_with = "duration", skip_serializing_if = "Option::is_none")]
    pub oldest: Option<TimeDelta>,
    /// The change that would limit this forecast's AMI update to the windows.
    #[serde(skip)]
    pub drift_remedy: Option<String>,
    /// The NodeClaims that were held, each with the first Event about that.
    #[serde(skip)]
    pub held: BTreeMap<String, Notice>,
    /// What holds today's nodes because a drain would lose it, each after the name of its Node.
    #[serde(skip)]
    pub losses: Vec<String>,
    /// The outages of workloads with noderotation.
    #[serde(skip)]
    pub outages: Vec<WorkloadOutage>,
    /// The outages of workloads without noderotation.
    #[serde(skip)]
    pub outages_without: Vec<WorkloadOutage>,
    /// Whether its nodes have no maximum lifetime, and its own disruption budgets limit AMI updates to the windows.
    #[serde(skip)]
    pub needs_no_passes: bool,
    /// Whether it has nodes that are already being deleted at the start.
    #[serde(skip)]
    pub has_leaving_nodes: bool,
    #[serde(skip)]
    pub verdict: Verdict,
}

/// The totals of one simulated run of a NodePool: how its nodes ended, and how its Pods were disrupted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Fate {
    /// The number of nodes that were drained, except those that Karpenter removed because they were empty.
    pub ended: usize,
    /// How many of those started to drain inside a window.
    pub in_window: usize,
    /// How many started to drain outside the windows.
    pub elsewhere: usize,
    #[serde(flatten)]
    pub moved: Moved,
    /// The numbers of outages inside and outside the windows.
    #[serde(flatten)]
    pub outages: OutageCounts,
    pub expired: usize,
    /// How many of the expired nodes expired before the first window opened, which no policy can prevent.
    pub expired_before_first_window: usize,
    /// The number of nodes whose Pods were forcibly deleted to meet the terminationGracePeriod.
    pub forced: usize,
    /// The number of nodes that Karpenter removed because they were empty, which affects no workload.
    pub removed_empty: usize,
    #[serde(flatten)]
    pub most_down: MostDown,
    pub most_nodes: usize,
}

impl Forecast {
    /// Combines the NodePools' forecasts, each with its events with and without noderotation, into one forecast.
    pub(crate) fn of(scenario: &Scenario, pools: Vec<(PoolForecast, Vec<Entry>, Vec<Entry>)>) -> Self {
        let (mut forecasts, mut timeline, mut timeline_without) = (Vec::new(), Vec::new(), Vec::new());
        for (pool, with, without) in pools {
            forecasts.push(pool);
            timeline.extend(with);
            timeline_without.extend(without);
        }
        // The sort is stable, so NodePools and simultaneous events keep their order.
        timeline.sort_by_key(|entry| entry.at);
        timeline_without.sort_by_key(|entry| entry.at);
        Self {
            seed: scenario.seed,
            from: scenario.from,
            to: scenario.until,
            assumed: scenario.assumed.clone(),
            lacks_pods: scenario.given.lacks_pods,
            left_out: scenario.given.left_out.clone(),
            not_built: scenario.given.not_built.clone(),
            is_example: false,
            outages: outages::by_workload(forecasts.iter().map(|pool| (&pool.windows[..], [&pool.outages[..], &pool.outages_without]))),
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
            new_ami_at: scenario.model.drift_at.or(scenario.model.bad_image.as_ref().map(|period| period.start)),
        }
    }

    /// Whether the forecast includes the cluster's nodes, and finds no avoidable problem in any NodePool.
    pub(crate) fn is_safe(&self) -> bool {
        !self.has_left_out_all_nodes() && self.pools.iter().all(|pool| pool.verdict.trouble.is_none())
    }

    /// Returns whether the forecast proves nothing, because all nodes of the cluster were left out.
    pub(crate) fn has_left_out_all_nodes(&self) -> bool {
        !self.left_out.is_empty() && self.sum(|pool| pool.nodes) == 0
    }

    /// Whether noderotation is unnecessary: no node ends because of its age, and disruption budgets already keep drift
    /// in the windows.
    pub(crate) fn needs_no_passes(&self) -> bool {
        self.pools.iter().all(|pool| pool.needs_no_passes)
    }

    /// Returns the sum of `of` over all NodePools.
    pub(crate) fn sum(&self, of: impl Fn(&PoolForecast) -> usize) -> usize {
        self.pools.iter().map(of).sum()
    }
}

impl PoolForecast {
    /// Summarizes a NodePool's runs with and without noderotation. Also returns the events of both runs, in that order.
    pub(crate) fn of(scenario: &Scenario, rule: &Rule<'_>, with: Played, without: Played) -> (Self, Vec<Entry>, Vec<Entry>) {
        let Rule { pool, tied, policy, schedule, open, derivation } = rule;
        let max_age = policy.and_then(|policy| policy.settings.max_age);
        let has_new_image = scenario.model.drift_at.is_some() || scenario.model.bad_image.is_some();
        let nodes = pool.size();
        let fate = |played: &Played| Fate::from_run(played, open, scenario.from, nodes);
        let without_fate = fate(&without);
        let limit = pool.pool.spec.limits.as_ref().and_then(|limits| limits.get("nodes"));
        let findings = |policy: &Policy| {
            let rules = Rules::new(&pool.pool, &policy.settings, schedule, scenario.config.cadence, scenario.from);
            let pools = Vec::from_iter(scenario.pools.iter().map(|spec| &*spec.pool));
            rules.findings(policy, derivation, Population::Count(nodes), &pools, &scenario.policies)
        };
        let mut findings = policy.map(findings).unwrap_or_default();
        let with_fate = fate(&with);
        let verdict = verdict::evaluate(scenario, rule, &with, &findings);
        findings.retain(|finding| !verdict::disproves(scenario, rule, &verdict, finding.code.name()));
        if !with.pace.is_empty() {
            findings.retain(|finding| !finding.code.is_only_a_pace());
            findings.extend(with.pace);
        }
        let mut conditions = Vec::from_iter(with.conditions.into_values());
        conditions.retain(|condition| !verdict::disproves(scenario, rule, &verdict, condition.reason));
        let of_nodes =
            pool.given.iter().filter_map(|given| Some((&given.node.metadata.name, with.losses.get(&given.claim.metadata.name)?)));
        let losses = of_nodes.flat_map(|(node, losses)| losses.iter().map(move |loss| format!("{node}: {loss}"))).collect();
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
            drift_remedy: policy
                .filter(|policy| has_new_image && !drift::keeps_nodes(&pool.pool, &policy.settings))
                .and_then(|policy| drift::remedy(&pool.pool, &policy.settings)),
            held: with.held,
            losses,
            oldest: max_age.and_then(|_| {
                verdict::lifetimes(rule, &with.history, scenario.until).into_values().map(|life| life.end - life.start).max()
            }),
            conditions,
            outages: with.outages,
            outages_without: without.outages,
            needs_no_passes: never_ends && budgets::keep_drift_in(pool.unchanged.as_ref().unwrap_or(&pool.pool), open, span()),
            has_leaving_nodes: pool.given.iter().any(|given| given.claim.is_leaving()),
            verdict,
            node_limit: limit.and_then(Quantity::parse_value).map(|limit| limit.value()),
        };
        (forecast, with.history, without.history)
    }
}

impl Fate {
    /// Totals one simulated run of a NodePool that starts with `nodes` nodes at `from`, and has the windows `open`.
    pub(super) fn from_run(played: &Played, open: &[Occurrence], from: Time, nodes: usize) -> Self {
        let outages = OutageCounts::of(&played.outages, open);
        let mut fate = Self { moved: played.moved, outages, most_down: played.most_down, most_nodes: nodes, ..Self::default() };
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
