//! Renders `plan POOL -o wide`: one NodePool with all derived values and the writes of the next pass.

use std::fmt::Write;

use noderotation_core::{
    api::{
        safe_text::first_of,
        time::{Time, format_duration},
    },
    rotation::step::Drift,
    schedule::findings::Level,
};

use super::{
    model::{Derived, Plan, PoolPlan},
    wide,
};
use crate::cli::{
    relative_time::{TimeFormatter, short_duration},
    screen::{Screen, Styled, Tone},
};

/// The maximum number of NodeClaims listed for one window.
const NAMED: usize = 6;
/// The maximum number of candidates, and of rotations in flight, that are listed.
const LISTED: usize = 20;

/// Renders the details of each NodePool in the plan, followed by errors and the Lease's holder.
pub(super) fn render(plan: &Plan, screen: Screen, formatter: TimeFormatter) -> String {
    let mut text: String = plan.pools.iter().map(|pool| render_pool(pool, screen, formatter)).collect();
    text.push_str(&wide::render_errors(plan, screen));
    if let Some(lease) = &plan.lease_holder {
        let _ = writeln!(text, "\n{}", screen.paint(&screen.wrap(lease, 0), Tone::Faint));
    }
    text
}

/// Renders one NodePool: its labeled fields, candidates, next step, headroom and next windows.
fn render_pool(pool: &PoolPlan, screen: Screen, formatter: TimeFormatter) -> String {
    let mut text = String::new();
    let mut field = |name: &str, value: &str| {
        let name = screen.paint(&format!("{name:<10}"), Tone::Strong);
        let _ = writeln!(text, "{name} {}", screen.wrap(value, 11));
    };
    let Styled(policy, _) = wide::policy_cell(pool);
    field("NodePool", &pool.name);
    field("Policy", if pool.policy.is_some() { &policy } else { "none: this NodePool is not rotated" });
    let Styled(open, tone) = wide::window_cell(pool, false, formatter);
    field("Window", &screen.paint(&open, tone));
    if let Some(derived) = &pool.derivation {
        field("Threshold", &describe_derivation(derived));
    }
    let census = pool.census.iter().map(|(bucket, count)| format!("{count} {bucket}")).collect::<Vec<_>>().join(", ");
    field("NodeClaims", if census.is_empty() { "none" } else { &census });
    match pool.drift {
        Drift::ByPlaceholder => field("Drift", "drifted nodes are due, and are replaced using a placeholder"),
        Drift::Endless => field("Drift", "drifted nodes are not replaced now"),
        Drift::Off => {}
    }
    let flights = Vec::from_iter(pool.in_flight.iter().chain(&pool.further_in_flight));
    for flight in flights.into_iter().take(LISTED) {
        let node = flight.node.as_deref().unwrap_or("no Node");
        field("In flight", &format!("{} on {node}, {}: {}", flight.claim, flight.state.name(), flight.waiting_for));
    }
    if pool.gates.is_empty() && pool.policy.is_some() {
        field("Gates", &screen.paint("none: nothing blocks this NodePool", Tone::Good));
    }
    for gate in &pool.gates {
        field("Gate", &format!("{}: {}", screen.paint(&gate.kind.to_string(), Tone::Warning), gate.detail));
    }
    if let Some(result) = &pool.pause_while {
        field("Last pass", &format!("pauseWhile {result}"));
    }
    for blackout in &pool.blackouts {
        let [from, until] = [blackout.start, blackout.end].map(|time| formatter.local_time(time));
        let reason = if blackout.reason.is_empty() { String::new() } else { format!(": {}", blackout.reason) };
        field("Blackout", &format!("{from} to {until}{reason}"));
    }
    for finding in &pool.findings {
        let tone = if finding.code.level() == Level::Fatal { Tone::Bad } else { Tone::Warning };
        field("Finding", &format!("{}: {}", screen.paint(finding.code.name(), tone), finding.message));
    }
    for event in &pool.events {
        field("Event", &format!("{}: {}", screen.paint(event.reason, Tone::Warning), event.message));
    }
    text + &render_candidates(pool, screen, formatter)
        + &render_step(pool, screen)
        + &render_headroom(pool, screen)
        + &render_next_windows(pool, screen, formatter)
}

/// Formats the age threshold and the values from which it is derived.
fn describe_derivation(Derived { derivation, nodes }: &Derived) -> String {
    let or = |span: Option<_>, none: &str| span.map_or(none.into(), format_duration);
    let (age, lifetime) = (or(derivation.age_threshold, "never"), or(derivation.expire_after, "Never"));
    let (lead, period) = (or(derivation.lead_time, "-"), or(derivation.period, "-"));
    let (bound, estimate) = (format_duration(derivation.t_rot), format_duration(derivation.t_rot_est));
    let chances = derivation.chances.map_or("-".into(), |chances| chances.to_string());
    format!(
        "age threshold {age}; expireAfter {lifetime}; lead time {lead} (minRotationChances {}, longest rotation {bound}); \
         period {period}; guaranteed windows {chances}; capacity {} per window at {estimate} each; nodes {nodes}",
        derivation.min_rotation_chances, derivation.capacity
    )
}

/// Renders a table under a heading. Returns an empty string if there are no rows.
fn render_section(name: &str, headers: &[&str], rows: Vec<Vec<Styled>>, screen: Screen) -> String {
    if rows.is_empty() {
        String::new()
    } else {
        format!("\n{}\n{}", screen.paint(name, Tone::Strong), screen.table_or_list(headers, rows, &[]))
    }
}

/// Renders the table of NodeClaims that could be rotated now, in the order in which they would start.
fn render_candidates(pool: &PoolPlan, screen: Screen, formatter: TimeFormatter) -> String {
    let at = |time: Option<Time>| time.map_or("never".into(), |time| formatter.local_time(time));
    let rows = pool.candidates.iter().take(LISTED).map(|due| {
        let why = if due.asked_for { "on request".into() } else { formatter.local_time(due.triggered_at) };
        [due.claim.clone(), due.node.clone(), short_duration(due.age), why, at(due.deadline), due.reason.to_string()]
            .map(Styled::plain)
            .into()
    });
    let headers = ["NODECLAIM", "NODE", "AGE", "DUE SINCE", "DEADLINE", "REASON"];
    let text = render_section("Candidates, in order", &headers, rows.collect(), screen);
    match pool.candidates.len().saturating_sub(LISTED) {
        0 => text,
        more => format!("{text}and {more} more: use -o json to list all\n"),
    }
}

/// Renders the next pass's action, its numbered writes with their preconditions, and its error if it has one.
fn render_step(pool: &PoolPlan, screen: Screen) -> String {
    let (heading, step) = (screen.paint("Next step", Tone::Strong), &pool.step);
    let mut text = format!("\n{heading}\n{}\n", screen.wrap(&format!("{}: {}", step.action, step.detail), 2));
    for (number, write) in step.effects.iter().enumerate() {
        let _ = writeln!(text, "{:>3}. {}", number + 1, screen.wrap(&format!("{} [only if {}]", write.what, write.only_if), 5));
    }
    if let Some(error) = &step.error {
        text += &screen.lines(&[Styled(format!("The pass fails for this NodePool: {error}"), Tone::Bad)]);
    }
    text
}

/// Renders the table of each resource's limit, usage and remainder under `spec.limits`.
fn render_headroom(pool: &PoolPlan, screen: Screen) -> String {
    let rows = pool.headroom.iter().map(|(resource, room)| [resource, &room.limit, &room.used, &room.remaining].map(Styled::plain).into());
    render_section("Headroom under spec.limits", &["RESOURCE", "LIMIT", "USED", "REMAINING"], rows.collect(), screen)
}

/// Renders the table of the next windows, with the NodeClaims that each replaces, leaves due, or loses to expiration.
fn render_next_windows(pool: &PoolPlan, screen: Screen, formatter: TimeFormatter) -> String {
    let zone = pool.window.as_ref().and_then(|window| window.zone).unwrap_or_default();
    let rows = pool.forecast.iter().map(|forecast| {
        let (opens, claims) = (forecast.window.start, &forecast.claims);
        vec![
            Styled::plain(if opens <= formatter.now { "open now".into() } else { formatter.zoned_time(opens, zone) }),
            Styled::plain(if claims.is_empty() { "-".into() } else { first_of(claims, NAMED, [", ", " "]) }),
            Styled::plain(forecast.left),
            Styled::count(forecast.lost as u64, Tone::Bad),
        ]
    });
    let first = pool.forecast.first().map_or(Time::MIN_UTC, |first| first.window.start);
    let early = pool.expiring.iter().filter(|expiring| expiring.at <= first).count();
    let before = ["before these", "-", "-"].map(Styled::plain).into_iter().chain([Styled::count(early as u64, Tone::Bad)]);
    let rows = (early > 0).then(|| before.collect()).into_iter().chain(rows);
    render_section("Next windows", &["OPENS", "EXPECTED TO ROTATE", "STILL DUE", "WILL EXPIRE"], rows.collect(), screen)
}
