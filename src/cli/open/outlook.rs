//! Predicts which nodes a one-off window will replace, using the same forecast as `plan`.

use std::collections::{BTreeMap, BTreeSet};

use noderotation_core::{
    api::{
        karpenter::NodePool,
        keys,
        safe_text::list_first,
        time::{Time, format_duration, later},
    },
    rotation::{
        blocker_table::{BlockerKind, Ends},
        context::{Config, LookAhead},
        decide::schedules,
        report::estimate::{DespiteHalt, Estimate, Fate, NodeEstimate},
        step::Assessment,
    },
    schedule::{one_off_window, window::Occurrence},
    view::View,
};

use crate::{
    cli::{
        connection::Connection,
        forecast,
        forecast::{Depth, Estimates, describe},
        screen::counted,
    },
    kube::session::Session,
    pass::{Look, decide_with_facts},
};

/// How many nodes of each NodePool have their Pods checked.
const CHECKED: usize = 20;
/// The maximum number of a canary's workloads that are listed.
const NAMED: usize = 5;

/// The expected result of opening one-off windows.
#[derive(Default)]
pub(crate) struct Outlook {
    /// The number of nodes whose rotation starts in the windows.
    pub replaced: usize,
    /// Sentences that explain why a NodePool is blocked, why due nodes are not replaced, or that no node is due.
    pub obstacles: Vec<String>,
    /// When the last of those rotations should end.
    pub end: Option<Time>,
    /// The changes that would make each policy faster.
    faster: BTreeMap<String, BTreeSet<String>>,
}

/// Predicts how many nodes the one-off `windows` would replace, and what would block the others. Nothing is written.
pub(crate) async fn predict(connection: &Connection, session: &Session, mut view: View, windows: &[(&NodePool, Occurrence)]) -> Outlook {
    let window_of = |name: &str| windows.iter().find(|(pool, _)| pool.metadata.name == name).map(|(_, window)| *window);
    // Apply the annotations to the local copy only.
    for (name, pool) in &mut view.pools {
        pool.metadata.annotations.extend(window_of(name).map(|window| (keys::OPEN.into(), one_off_window::annotation(window))));
    }
    let config = Config { look_ahead: LookAhead::OnlyPace, ..connection.config(session).await };
    let schedules = schedules(&view, session.clock().now());
    let mut look = decide_with_facts(session, view, &config, &schedules).await;
    look.decision.steps.retain(|pool, _| window_of(pool).is_some());
    let estimates = forecast::read(connection, &mut look, &config, Depth::First(CHECKED)).await;
    Outlook::of(&look, &estimates, windows.iter().map(|(pool, window)| (pool.metadata.name.as_str(), window.end)))
}

impl Outlook {
    /// Summarizes the estimates of these NodePools, each with the end of its window.
    pub(crate) fn of<'a>(look: &Look, estimates: &Estimates, windows: impl IntoIterator<Item = (&'a str, Time)>) -> Self {
        let mut outlook = Self::default();
        for (name, end) in windows {
            match look.decision.steps.get(name).zip(estimates.get(name)) {
                Some((step, of_pool)) => outlook.add_pool(look, &step.assessment, of_pool, end),
                None => outlook
                    .obstacles
                    .push(format!("NodePool {name} can't be evaluated, so no rotation starts. Run `noderotation plan` to see why.")),
            }
        }
        outlook
    }

    /// Returns a sentence for each policy whose settings could be faster.
    pub(crate) fn describe_faster_settings(&self) -> Vec<String> {
        let describe = |(policy, changes): (&String, &BTreeSet<String>)| {
            format!("To finish sooner, {} in RotationPolicy {policy}.", Vec::from_iter(changes.iter().rev().cloned()).join(" or "))
        };
        self.faster.iter().map(describe).collect()
    }

    /// Adds one NodePool: counts the nodes whose rotation starts before `end`, and explains what blocks the others.
    fn add_pool(&mut self, look: &Look, seen: &Assessment, Estimate { nodes, rotation, .. }: &Estimate, end: Time) {
        let (pool, calendar) = (&seen.pool, forecast::calendar(look));
        let is_due = |node: &&NodeEstimate| node.fate != Fate::Leaving && node.due.is_some_and(|(_, since)| since < end);
        let goes = |node: &&NodeEstimate| node.fate.start().is_some_and(|start| start < end);
        let (going, staying): (Vec<&NodeEstimate>, Vec<&NodeEstimate>) = nodes.iter().filter(is_due).partition(goes);
        self.replaced += going.len();
        if let Some(canary) = going.iter().find(|node| node.despite_halt == Some(DespiteHalt::Canary)) {
            self.obstacles.push(describe_canary(look, pool, canary));
            return;
        }
        let ends = going.iter().filter_map(|node| Some(later(node.fate.start()?, *rotation + node.forced_after().unwrap_or_default())));
        self.end = self.end.max(ends.max());
        let free = going.iter().chain(&staying).copied().filter(|node| matches!(node.fate, Fate::Replaced(_)));
        if let Some((policy, changes)) = faster_settings(look, seen, &Vec::from_iter(free)) {
            self.faster.entry(policy).or_default().extend(changes);
        }
        let is_usual = |code: BlockerKind| matches!(code.row().ends, Ends::Routinely | Ends::Soon);
        let gates = Vec::from_iter(seen.gates.iter().filter(|gate| !is_usual(gate.kind)));
        self.obstacles.extend(
            gates.iter().map(|gate| format!("NodePool {pool} is blocked for now: {}.", calendar.localize_timestamps(&gate.detail))),
        );
        match staying.first() {
            _ if going.is_empty() && !gates.is_empty() => {}
            Some(first) => {
                let why = if describe::shown_obstacle(first).is_some() {
                    describe::explain(first, calendar)
                } else {
                    "the window is too short".into()
                };
                self.obstacles
                    .push(format!("In NodePool {pool}, {} will not be replaced: {why}.", counted(staying.len(), "due node", "due nodes")));
            }
            None if going.is_empty() => {
                self.obstacles
                    .push(format!("In NodePool {pool}, no node is due. To replace all nodes, run `noderotation rotate --pool {pool}`."));
            }
            None => {}
        }
    }
}

/// Returns the policy, and the changes to its settings that make these nodes wait for each other, or for the last rotation.
fn faster_settings(look: &Look, seen: &Assessment, nodes: &[&NodeEstimate]) -> Option<(String, Vec<String>)> {
    let policy = look.view.policies.get(seen.policy.as_ref()?)?;
    let (settings, derivation) = (&policy.settings, seen.derivation?);
    let slots = settings.max_surge;
    // The canary is always replaced alone.
    let lacks_slots = nodes.len() > slots.count_in(look.view.claims_of(&seen.pool).count()) + 1;
    let meets_cooldown = nodes.len() + usize::from(seen.gates.iter().any(|gate| gate.kind == BlockerKind::Cooldown)) > 1;
    let mut changes = Vec::new();
    if lacks_slots && !derivation.is_pace_limited {
        changes.push(format!("raise surge.maxSurge (now {slots})"));
    }
    // The next pass is a minute away in any case.
    if meets_cooldown && settings.cooldown_after.num_seconds() > 60 {
        changes.push(format!("lower surge.cooldownAfter (now {})", format_duration(settings.cooldown_after)));
    }
    if changes.is_empty() {
        return None;
    }
    Some((policy.name.clone(), changes))
}

/// Describes the node that a halted NodePool tries, and what is at stake.
fn describe_canary(look: &Look, pool: &str, canary: &NodeEstimate) -> String {
    let name = describe::display_name(canary);
    let stake = match look.view.pods_on(name).map(|pods| pods.ready_workloads()) {
        Ok(workloads) if workloads.is_empty() => "It runs no Ready Pod of a workload.".into(),
        Ok(workloads) => format!("It runs {}: if the AMI is still bad, those Pods go down too.", list_first(workloads, NAMED)),
        Err(_) => "If the AMI is still bad, its Pods go down too.".into(),
    };
    format!("NodePool {pool} is halted, and tries {name} as a canary. {stake} If the canary passes, the other due nodes follow.")
}
