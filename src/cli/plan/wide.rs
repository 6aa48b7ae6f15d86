//! Renders `plan -o wide`: a table of all NodePools with their derived values.

use std::fmt::Write;

use noderotation_core::{api::time::format_duration, schedule::findings::Level};

use super::model::{Plan, PoolPlan};
use crate::cli::{
    relative_time::{TimeFormatter, relative_to, short_duration},
    screen::{Screen, Styled, Tone, or_dash},
};

const HEADERS: [&str; 16] = [
    "NODEPOOL",
    "POLICY",
    "WINDOW",
    "AGE THRESHOLD",
    "MIN CHANCES",
    "PER WINDOW",
    "IN FLIGHT",
    "DUE",
    "NEXT DEADLINE",
    "FINDINGS",
    "NODES",
    "PERIOD",
    "LEAD TIME",
    "MAX ROTATION",
    "GATES",
    "NEXT STEP",
];
/// The columns that a narrow terminal drops, in this order. `plan POOL -o wide` still shows their values.
const OPTIONAL_COLUMNS: [&str; 9] =
    ["MAX ROTATION", "LEAD TIME", "PERIOD", "NODES", "MIN CHANCES", "PER WINDOW", "GATES", "AGE THRESHOLD", "POLICY"];

/// Renders the table of all NodePools, followed by the objects that can't be evaluated and the pending cleanup writes.
pub(super) fn render(plan: &Plan, screen: Screen, formatter: TimeFormatter) -> String {
    let rows = plan.pools.iter().map(|pool| row(pool, screen.is_narrow(), formatter)).collect();
    let mut text = screen.table_or_list(&HEADERS, rows, &OPTIONAL_COLUMNS);
    if plan.pools.is_empty() && plan.errors.is_empty() {
        text.push_str("The cluster has no NodePools.\n");
    }
    text.push_str(&render_errors(plan, screen));
    if !plan.sweep.is_empty() {
        text.push_str("\nThe next pass first cleans up:\n");
    }
    for write in &plan.sweep {
        let _ = writeln!(text, "  {}", screen.wrap(&write.what, 2));
    }
    text
}

/// Renders one line for each object that can't be evaluated.
pub(super) fn render_errors(plan: &Plan, screen: Screen) -> String {
    let line = |(name, why)| screen.lines(&[Styled(format!("{name} can't be evaluated: {why}"), Tone::Bad)]);
    plan.errors.iter().map(line).collect()
}

/// Returns a NodePool's table row. `narrow` selects shorter cells.
fn row(pool: &PoolPlan, narrow: bool, formatter: TimeFormatter) -> Vec<Styled> {
    let derived = pool.derivation.as_ref().map(|derived| derived.derivation);
    vec![
        Styled(pool.name.clone(), Tone::Strong),
        policy_cell(pool),
        window_cell(pool, narrow, formatter),
        or_dash(derived.map(|derived| derived.age_threshold.map_or("never".into(), format_duration))),
        or_dash(derived.map(|derived| derived.min_rotation_chances)),
        or_dash(derived.map(|derived| derived.capacity)),
        or_dash(pool.in_flight.as_ref().map(|flight| {
            let state = flight.state.name();
            if !pool.further_in_flight.is_empty() {
                format!("{} nodes", pool.further_in_flight.len() + 1)
            } else if narrow {
                state.into()
            } else {
                format!("{} {state}", flight.claim)
            }
        })),
        if pool.policy.is_some() { Styled::count(pool.due as u64, Tone::Warning) } else { Styled::plain("-") },
        or_dash(
            pool.next_deadline.map(|deadline| if narrow { relative_to(deadline, formatter.now) } else { formatter.local_time(deadline) }),
        ),
        findings_cell(pool, narrow),
        or_dash(pool.derivation.as_ref().map(|derived| derived.nodes)),
        or_dash(derived.and_then(|derived| derived.period).map(format_duration)),
        or_dash(derived.and_then(|derived| derived.lead_time).map(format_duration)),
        or_dash(derived.map(|derived| format_duration(derived.t_rot))),
        or_dash((!pool.gates.is_empty()).then(|| pool.gates.iter().map(|gate| gate.kind.to_string()).collect::<Vec<_>>().join(", "))),
        Styled::plain(pool.step.action),
    ]
}

/// Returns the table cell with the governing policy, the conflicting policies, or `none`.
pub(super) fn policy_cell(pool: &PoolPlan) -> Styled {
    match &pool.policy {
        _ if !pool.conflict.is_empty() => Styled(format!("conflict: {}", pool.conflict.join(", ")), Tone::Bad),
        Some(policy) => Styled::plain(policy),
        None => Styled("none".into(), Tone::Faint),
    }
}

/// Returns the table cell that says when the open window closes, or when the next one opens.
pub(super) fn window_cell(pool: &PoolPlan, narrow: bool, formatter: TimeFormatter) -> Styled {
    let Some((window, zone)) = pool.window.as_ref().and_then(|window| Some((window, window.zone?))) else { return Styled::plain("-") };
    match (window.closes_at, window.next_opens_at) {
        (Some(closes), _) if formatter.is_always_open(closes) => Styled("always open".into(), Tone::Good),
        (Some(closes), _) if narrow => Styled(format!("open for {}", short_duration(closes - formatter.now)), Tone::Good),
        (Some(closes), _) => Styled(format!("open until {}", formatter.zoned_time(closes, zone)), Tone::Good),
        (None, Some(opens)) if narrow => Styled::plain(formatter.zoned_time_in_lines(opens, zone)),
        (None, Some(opens)) => Styled::plain(formatter.zoned_time(opens, zone)),
        (None, None) => Styled("never opens".into(), Tone::Bad),
    }
}

/// Returns the table cell with the codes of the NodePool's findings, or only their counts if `narrow` is set.
fn findings_cell(pool: &PoolPlan, narrow: bool) -> Styled {
    let fatal = pool.findings.iter().filter(|finding| finding.code.level() == Level::Fatal).count();
    let text = match (pool.findings.len() - fatal, fatal) {
        (0, 0) => return Styled::plain("-"),
        _ if !narrow => pool.findings.iter().map(|finding| finding.code.name()).collect::<Vec<_>>().join(", "),
        (warnings, 0) => format!("{warnings} warn"),
        (0, fatal) => format!("{fatal} fatal"),
        (warnings, fatal) => format!("{fatal} fatal, {warnings} warn"),
    };
    Styled(text, if fatal > 0 { Tone::Bad } else { Tone::Warning })
}
