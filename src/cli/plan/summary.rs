//! Renders the default output of `plan`: whether nodes will expire, then what happens next in each NodePool.

use std::collections::BTreeMap;

use noderotation_core::{
    api::{events::Reason, safe_text::list_first, time::Time},
    rotation::{
        blocker_table::{BlockerKind, Ends},
        report::estimate::{Fate, NodeEstimate},
        step::Action,
    },
    schedule::findings::{Code, Level},
};

use super::{
    model::{Plan, PoolPlan},
    wide,
};
use crate::cli::{
    calendar::{Calendar, is_indefinite},
    forecast::describe,
    lifetime,
    relative_time::short_duration,
    screen::{Screen, Styled, Tone, counted, or_dash},
};

/// The maximum number of nodes listed for a single NodePool.
const LISTED: usize = 20;
/// The maximum number of NodePools that a sentence lists.
const NAMED: usize = 5;

/// Renders the first lines of the plan: freezes, one-off windows, whether nodes will expire, and missing passes.
pub(super) fn headline(plan: &Plan, screen: Screen) -> String {
    let calendar = plan.calendar;
    let mut lines = Vec::from_iter(plan.incomplete.clone().map(|line| Styled(line, Tone::Bad)));
    lines.extend(freeze_lines(plan).into_iter().map(|line| Styled(line, Tone::Warning)));
    lines.extend(one_off_window_lines(plan).into_iter().map(|line| Styled(line, Tone::Warning)));
    let Styled(answer, tone) = match plan.errors.len() {
        0 => match describe::summarize_expirations(plan.pools.iter().map(|pool| &pool.ends), calendar) {
            Styled(_, Tone::Good) if plan.incomplete.is_some() => Styled("It is unknown whether nodes will expire.".into(), Tone::Bad),
            answer => answer,
        },
        count => Styled(
            format!("It is unknown whether nodes will expire: {} be evaluated.", counted(count, "object can't", "objects can't")),
            Tone::Bad,
        ),
    };
    lines.push(Styled(format!("{}. {answer}", calendar.date_time_with_zone(plan.now)), tone));
    lines.extend(plan.pools.iter().filter_map(|pool| pool.moving.clone()).map(Styled::plain));
    lines.extend(plan.unlisted_volumes.clone().map(|line| Styled(line, Tone::Warning)));
    lines.extend(plan.without_passes.clone().map(|line| Styled(line, Tone::Bad)));
    screen.lines(&lines) + "\n"
}

/// Returns one line for each distinct freeze, the cluster-wide one first.
fn freeze_lines(plan: &Plan) -> Vec<String> {
    let mut frozen: BTreeMap<(bool, Option<Time>), Vec<&str>> = BTreeMap::new();
    for pool in &plan.pools {
        if let Some(gate) = pool.gates.iter().find(|gate| gate.kind == BlockerKind::Frozen) {
            frozen.entry((pool.is_frozen_with_all, gate.until)).or_default().push(&pool.name);
        }
    }
    let line = |((with_all, until), pools): ((bool, Option<Time>), Vec<&str>)| {
        let place = if with_all { String::new() } else { format!(" in {}", list_first(pools, NAMED)) };
        let command = if with_all { "you run `noderotation unfreeze --all`" } else { "you run `noderotation unfreeze POOL`" };
        let end = until.filter(|until| !is_indefinite(*until)).map_or(command.into(), |until| plan.calendar.date_time(until));
        format!("FROZEN: no rotation starts{place} until {end}.")
    };
    frozen.into_iter().rev().map(line).collect()
}

/// Returns one line for each closing time of the open one-off windows, with their NodePools.
fn one_off_window_lines(plan: &Plan) -> Vec<String> {
    let mut open: BTreeMap<Time, Vec<&str>> = BTreeMap::new();
    for pool in plan.pools.iter().filter(|pool| pool.events.iter().any(|event| event.reason == Reason::WindowOpened.about().name)) {
        pool.window.iter().filter_map(|window| window.closes_at).for_each(|end| open.entry(end).or_default().push(&pool.name));
    }
    let line = |(end, pools): (Time, Vec<&str>)| {
        format!("OPEN: one-off window in {} until {}.", list_first(pools, NAMED), plan.calendar.date_time(end))
    };
    open.into_iter().map(line).collect()
}

/// Renders the table with one row per NodePool, those with problems first.
pub(super) fn render_pools(plan: &Plan, screen: Screen) -> String {
    let row = |pool: &PoolPlan| {
        let oldest = pool.ends.nodes.iter().map(|node| node.created).min();
        let mut next = describe_next(pool, plan.calendar);
        next.extend(describe_findings(pool, plan.now));
        let tone = next.iter().map(|Styled(_, tone)| *tone).max().unwrap_or(Tone::Plain);
        let next: Vec<String> = next.into_iter().map(|Styled(sentence, _)| sentence).collect();
        vec![
            Styled(pool.name.clone(), Tone::Strong),
            Styled::plain(pool.ends.nodes.len()),
            or_dash(oldest.map(|created| short_duration(plan.now - created))),
            Styled(next.join("; "), tone),
        ]
    };
    let mut rows: Vec<Vec<Styled>> = plan.pools.iter().map(row).collect();
    rows.sort_by_key(|row| std::cmp::Reverse(row.last().map(|Styled(_, tone)| *tone).filter(|tone| *tone >= Tone::Warning)));
    let text = screen.table_or_list(&["NODEPOOL", "NODES", "OLDEST", "NEXT"], rows, &[]) + &wide::render_errors(plan, screen);
    text + &render_losses(plan, screen) + &render_unchecked_note(plan, screen)
}

/// Renders the first losses that hold due nodes, and counts the rest.
fn render_losses(plan: &Plan, screen: Screen) -> String {
    let mut losses = describe::list_losses(plan.pools.iter().flat_map(|pool| &pool.ends.nodes), plan.calendar);
    if let more @ 1.. = losses.len().saturating_sub(LISTED) {
        losses.splice(LISTED.., [format!("and {more} more: run `noderotation nodes` to list all")]);
    }
    describe::render_losses(losses, screen)
}

/// Renders a footnote with the number of nodes whose Pods were not checked, or an empty string if there are none.
fn render_unchecked_note(plan: &Plan, screen: Screen) -> String {
    let count = describe::count_unchecked(plan.pools.iter().map(|pool| &pool.ends));
    if count == 0 || !screen.headers {
        return String::new();
    }
    let line = format!(
        "The Pods of {} were not checked, and may block the drain. Run `noderotation nodes` to check all nodes.",
        counted(count, "node", "nodes")
    );
    format!("\n{}", screen.lines(&[Styled(line, Tone::Faint)]))
}

/// Returns phrases on what happens next in a NodePool: nodes being replaced, the next day with replacements, and
/// problems.
fn describe_next(pool: &PoolPlan, calendar: Calendar) -> Vec<Styled> {
    let nodes = &pool.ends.nodes;
    let mut next = Vec::from_iter(pool.step.error.as_ref().map(|error| Styled(format!("passes are failing: {error}"), Tone::Bad)));
    let leaving = nodes.iter().filter(|node| node.fate == Fate::Leaving && node.hangs_on().is_none()).count();
    next.extend(
        (leaving > 0)
            .then(|| Styled(counted(leaving, "node is being replaced or deleted", "nodes are being replaced or deleted"), Tone::Good)),
    );
    for flight in pool.in_flight.iter().chain(&pool.further_in_flight).take(NAMED) {
        let Some(gate) = &flight.gate else { continue };
        let node = flight.node.as_ref().unwrap_or(&flight.claim);
        next.push(Styled(format!("the drain of {node} is blocked ({})", gate.kind), Tone::Warning));
    }
    let mut days = nodes
        .iter()
        .filter(|node| !node.is_retry_of_halt())
        .filter_map(|node| if let Fate::Replaced(at) = node.fate { Some(at) } else { None })
        .peekable();
    if let Some(first) = days.peek().copied() {
        let count = days.filter(|at| calendar.day(*at) == calendar.day(first)).count();
        let when = if first <= calendar.now {
            if count == 1 { "starting now" } else { "today, the first now" }.into()
        } else if nodes.iter().any(NodeEstimate::awaits_settling) {
            format!("on {}, the first by {}", calendar.day(first), calendar.time_of_day(first))
        } else {
            format!("on {} from {}", calendar.day(first), calendar.time_of_day(first))
        };
        next.push(Styled::plain(format!("{} will be replaced {when}", counted(count, "node", "nodes"))));
    }
    let stopped = nodes.iter().find(|node| node.awaits_end_of_stop());
    next.extend(stopped.map(|node| Styled(describe::explain(node, calendar), Tone::Warning)));
    next.extend(describe::summarize_problems(nodes, calendar));
    if next.is_empty() {
        next.push(Styled(
            if pool.policy.is_some() { "no replacement is scheduled" } else { "no policy selects the NodePool" }.into(),
            Tone::Faint,
        ));
    }
    next
}

/// Returns a phrase that names the NodePool's findings (configuration problems) and the command that explains them, or
/// `None` if it has none. `PaceLimited` is quoted in full, and only while a node is due.
fn describe_findings(pool: &PoolPlan, now: Time) -> Option<Styled> {
    let is_any_due = pool.ends.nodes.iter().any(|node| node.is_due(now));
    let (limit, others): (Vec<_>, Vec<_>) = pool.findings.iter().partition(|finding| finding.code == Code::PaceLimited);
    if is_any_due && let Some(limit) = limit.first() {
        return Some(Styled(format!("{} (run `noderotation plan {}` for all findings)", limit.message, pool.name), Tone::Warning));
    }
    let names: Vec<&str> = others.iter().map(|finding| finding.code.name()).collect();
    (!names.is_empty()).then(|| Styled(format!("{} (run `noderotation plan {}` for details)", names.join(", "), pool.name), Tone::Warning))
}

/// Renders the detailed view of a single NodePool: its policy, blockers and Events, then a table of its nodes.
pub(super) fn render_pool(plan: &Plan, screen: Screen) -> String {
    let one =
        |pool: &PoolPlan| format!("{}\n{}", screen.lines(&describe_pool(pool, plan.calendar)), render_nodes(pool, plan.calendar, screen));
    plan.pools.iter().map(one).collect::<String>()
        + &wide::render_errors(plan, screen)
        + &render_losses(plan, screen)
        + &render_unchecked_note(plan, screen)
}

/// Returns the lines that describe a NodePool: its policy, gates, findings, Events and next step.
fn describe_pool(pool: &PoolPlan, calendar: Calendar) -> Vec<Styled> {
    let (Some(policy), Some(derived)) = (&pool.policy, &pool.derivation) else {
        return vec![Styled(format!("No policy selects NodePool {}, so it is not rotated.", pool.name), Tone::Warning)];
    };
    let life = lifetime::describe(&derived.derivation, pool.window.as_ref().is_some_and(|window| window.is_always_open));
    let mut lines = vec![Styled::plain(format!("NodePool {} uses RotationPolicy {policy}. {life}", pool.name))];
    let message = |tone, lead: &str, text: &str| Styled(format!("{lead}: {}", calendar.localize_timestamps(text)), tone);
    for gate in pool.gates.iter().filter(|gate| gate.kind != BlockerKind::Finding) {
        let lead = match gate.kind.row().ends {
            _ if gate.kind == BlockerKind::WindowClosed => "Waiting for the window".into(),
            Ends::Routinely | Ends::Soon => format!("Waiting ({})", gate.kind),
            Ends::AtItsTime | Ends::ByItself | Ends::ByChoice | Ends::ByRepair => format!("Blocked ({})", gate.kind),
        };
        lines.push(message(if gate.is_lasting() { Tone::Bad } else { Tone::Plain }, &lead, &gate.detail));
    }
    for finding in &pool.findings {
        let is_fatal = finding.code.level() == Level::Fatal;
        let lead = format!("{} ({})", if is_fatal { "Blocked" } else { "Warning" }, finding.code.name());
        lines.push(message(if is_fatal { Tone::Bad } else { Tone::Warning }, &lead, &finding.message));
    }
    lines.extend(pool.pause_while.iter().map(|result| Styled::plain(format!("Last pass: pauseWhile {result}"))));
    let mut events: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    pool.events.iter().for_each(|event| events.entry(event.reason).or_default().push(&event.message));
    for (reason, messages) in events {
        let lead = if messages.len() > 1 { format!("{reason} (first of {})", messages.len()) } else { reason.into() };
        lines.push(message(Tone::Warning, &lead, messages[0]));
    }
    lines.extend(pool.step.error.iter().map(|error| message(Tone::Bad, "Passes are failing", error)));
    let only_waits_for_hold =
        pool.step.action == Action::Idle && pool.events.iter().any(|event| event.reason == Reason::NodeHeld.about().name);
    if (pool.gates.is_empty() && !only_waits_for_hold) || pool.in_flight.is_some() {
        lines.push(message(Tone::Plain, "Next pass", &pool.step.detail));
    }
    lines
}

/// Renders the table of a NodePool's first nodes, with when and why each is replaced.
fn render_nodes(pool: &PoolPlan, calendar: Calendar, screen: Screen) -> String {
    let row = |node: &NodeEstimate| {
        let [name, age, why] =
            [describe::display_name(node).into(), short_duration(calendar.now - node.created), describe::explain(node, calendar)]
                .map(Styled::plain);
        vec![name, age, describe::replacement_time(node, calendar), why]
    };
    let rows = pool.ends.nodes.iter().take(LISTED).map(row).collect();
    let mut text = screen.table_or_list(&["NODE", "AGE", "REPLACEMENT", "REASON"], rows, &[]);
    if let more @ 1.. = pool.ends.nodes.len().saturating_sub(LISTED) {
        text += &screen.lines(&[Styled::plain(format!("and {more} more: run `noderotation nodes {}` to list all", pool.name))]);
    }
    text
}
