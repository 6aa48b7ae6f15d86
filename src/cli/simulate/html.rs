//! The forecast as a page: one file, no script, no network. Marks on the timeline are links to the day's row in the
//! table, so that keyboards and screen readers reach them.

use std::collections::BTreeMap;

use chrono::{NaiveDate, TimeDelta};

use super::text;
use crate::{
    api::time::{Time, later},
    cli::screen::counted,
    world::{
        history::{Entry, Event},
        scenario::forecast::{Forecast, PoolForecast},
    },
};

/// Events that are listed for each pool; `-o json` has all of them.
const LISTED: usize = 2000;
/// From here on, a mark has too little room on its right. In hundred-thousandths of the timeline.
const LATE: i64 = 92_000;

pub fn page(forecast: &Forecast) -> String {
    let items = |lines: &[String]| lines.iter().map(|line| format!("\n<li>{}</li>", escaped(line))).collect::<String>();
    let compared = text::comparison(forecast).into_iter().map(|(what, [without, with])| {
        let part = if what.starts_with(' ') { r#" class="part""# } else { "" };
        let what = escaped(what.trim());
        format!("\n<tr><th scope=\"row\"{part}>{what}</th><td class=\"number\">{without}</td><td class=\"number\">{with}</td></tr>")
    });
    let remarks = Some(items(&text::remarks(forecast))).filter(|remarks| !remarks.is_empty());
    let names = forecast.pools.iter().enumerate();
    let names = names.map(|(id, pool)| format!("\n<li><a href=\"#pool-{id}\">{}</a></li>", escaped(&pool.name)));
    format!(
        r##"<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">
<title>noderotation: a forecast</title>
<style>
{style}</style>
</head>
<body>
<main>
<h1>Nodes with noderotation and without</h1>
<p class="answer">{verdict}{price}</p>
<p>{headline}</p>
<ul>{assumed}
</ul>
<table>
<caption>With noderotation and without, all NodePools together</caption>
<thead><tr><th scope="col"></th><th scope="col" class="number">without</th><th scope="col" class="number">with</th></tr></thead>
<tbody>{compared}
</tbody>
</table>{remarks}
<h2>NodePools</h2>
<nav aria-label="NodePools"><ul>{names}
</ul></nav>
<ul class="legend" aria-label="Legend">
<li><i class="window"></i>window</li>
<li><i class="blackout"></i>blackout</li>
<li class="faint">a number counts what happened on a day (in a week, where the time is long), and leads to its row; days are those of {zone}</li>
</ul>{pools}
</main>
</body>
</html>"##,
        style = include_str!("page.css"),
        verdict = escaped(&text::verdict(forecast)),
        price = text::price(forecast).map(|price| format!(" {}", escaped(&price))).unwrap_or_default(),
        headline = escaped(&text::headline(forecast)),
        assumed = items(&forecast.assumed),
        compared = compared.collect::<String>(),
        remarks = remarks.map(|remarks| format!("\n<h2>To look at</h2>\n<ul>{remarks}\n</ul>")).unwrap_or_default(),
        names = names.collect::<String>(),
        zone = escaped(&forecast.zone.to_string()),
        pools = forecast.pools.iter().enumerate().map(|(id, pool)| section(forecast, id, pool)).collect::<String>(),
    )
}

fn escaped(text: &str) -> String {
    "&<>\"'".chars().fold(text.into(), |text, sign| text.replace(sign, &format!("&#{};", u32::from(sign))))
}

fn section(forecast: &Forecast, id: usize, pool: &PoolForecast) -> String {
    let with: Vec<&Entry> = forecast.timeline.iter().filter(|entry| entry.pool == pool.name).collect();
    let days = forecast.stretches(Some(&pool.name)).into_iter().map(|stretch| {
        format!(
            "\n<tr id=\"{}\"><th scope=\"row\">{}</th><td>{}</td><td>{}</td><td>{}</td></tr>",
            anchor(id, stretch.day),
            escaped(&text::day(forecast, &stretch)),
            escaped(&stretch.inside.words()),
            escaped(&stretch.outside.words()),
            escaped(&stretch.without.words())
        )
    });
    let events = with.iter().take(LISTED).map(|entry| {
        let at = forecast.zone.local(entry.at).format("%a %Y-%m-%d %H:%M:%S");
        let (claim, detail) = (escaped(&entry.claim), escaped(&entry.detail));
        format!("\n<tr><td>{at}</td><td>{claim}</td><td>{}</td><td>{detail}</td></tr>", entry.event)
    });
    let more = with.len().saturating_sub(LISTED);
    let more = if more > 0 { format!("\n<p>{more} more: <code>-o json</code> has them all.</p>") } else { String::new() };
    format!(
        r#"
<section aria-labelledby="pool-{id}">
<h2 id="pool-{id}">{name}</h2>
<p>{about}</p>
{timeline}
<div class="scroll" role="region" aria-label="Days of {name}" tabindex="0">
<table>
<caption>Day by day</caption>
<thead><tr><th scope="col">day</th><th scope="col">with, in windows</th><th scope="col">with, at other hours</th><th scope="col">without noderotation</th></tr></thead>
<tbody>{days}
</tbody>
</table>
</div>
<details>
<summary>Every event of {name} with noderotation</summary>
<div class="scroll" role="region" aria-label="Events of {name}" tabindex="0">
<table>
<thead><tr><th scope="col">at</th><th scope="col">NodeClaim</th><th scope="col">event</th><th scope="col">detail</th></tr></thead>
<tbody>{events}
</tbody>
</table>
</div>{more}
</details>
</section>"#,
        name = escaped(&pool.name),
        about = escaped(&about(pool)),
        timeline = timeline(forecast, id, pool, &with),
        days = days.collect::<String>(),
        events = events.collect::<String>(),
    )
}

/// The events over time, in front of the windows and blackouts; below them the number of nodes.
fn timeline(forecast: &Forecast, id: usize, pool: &PoolForecast, with: &[&Entry]) -> String {
    let without: Vec<&Entry> = forecast.timeline_without.iter().filter(|entry| entry.pool == pool.name).collect();
    let show = |time: Time| forecast.zone.local(time).format("%a %d %b %H:%M").to_string();
    let windows = pool.windows.iter().map(|span| {
        let label = format!("window, {}", show(span.start));
        band(forecast, "window", (span.start, span.end), &label)
    });
    let closed =
        |reason: &str, from, until| format!("{}: {} to {}", if reason.is_empty() { "blackout" } else { reason }, show(from), show(until));
    let closed: Vec<String> = pool.blackouts.iter().map(|each| closed(&each.reason, each.start, each.end)).collect();
    let blackouts = pool.blackouts.iter().zip(&closed).map(|(each, label)| band(forecast, "blackout", (each.start, each.end), label));
    let background: String = windows.chain(blackouts).collect();

    let expired = [(Event::Expired, "expired", "expired by Karpenter")];
    let troubles = [
        (Event::Failed, "failed", "attempts failed"),
        (Event::WindowMissed, "failed", "windows missed"),
        (Event::Forced, "expired", "drains ended by force"),
    ];
    let name = escaped(&pool.name);
    let lane = |label, entries: &[&Entry], events: &[(Event, &str, &str)]| {
        let marks: String = events.iter().flat_map(|(event, kind, word)| marks(forecast, id, entries, *event, kind, word)).collect();
        let marks = if marks.is_empty() { marks } else { format!("{marks}\n") };
        format!(
            "\n<div class=\"lane\" role=\"group\" aria-label=\"{label}, {name}\"><span>{label}</span><div class=\"track\">{background}{marks}</div></div>"
        )
    };
    let drifted = [(Event::Drifted, "rotated", "replaced for drift")];
    let mut lanes = vec![
        lane("Replaced", with, &[(Event::Draining, "rotated", "replaced")]),
        lane("Failed", with, &troubles),
        lane("Expired", with, &expired),
        lane("Expired without noderotation", &without, &expired),
    ];
    if without.iter().any(|entry| entry.event == Event::Drifted) {
        lanes.extend([lane("Drifted", with, &drifted), lane("Drifted without noderotation", &without, &drifted)]);
    }
    let blackouts = if closed.is_empty() { String::new() } else { format!("\n<p>Blackouts: {}.</p>", escaped(&closed.join("; "))) };
    format!(
        r#"<div class="timeline">
<div class="axis" aria-hidden="true">{}</div>{}
{}
</div>{blackouts}"#,
        ticks(forecast),
        lanes.concat(),
        chart(forecast, pool, with)
    )
}

fn about(pool: &PoolForecast) -> String {
    let policy = match &pool.policy {
        Some(policy) => format!("policy {policy}"),
        None if pool.conflict.is_empty() => "no policy".into(),
        None => format!("policies in conflict: {}", pool.conflict.join(", ")),
    };
    let nodes = counted(pool.nodes, "node", "nodes");
    let outcomes = pool.outcomes;
    format!(
        "{nodes}, {policy}. {} rotated, {} without a surge, {} attempts failed, {} expired, {} windows missed. Without noderotation {} expire.",
        outcomes.success, outcomes.fallback, outcomes.failure, pool.with.expired, pool.window_missed, pool.forced_without
    )
}

fn anchor(id: usize, day: NaiveDate) -> String {
    format!("pool-{id}-{day}")
}

/// One mark for each day (or week) with such events, at the time of the first one.
fn marks(forecast: &Forecast, id: usize, entries: &[&Entry], event: Event, kind: &str, word: &str) -> Vec<String> {
    let mut days: BTreeMap<NaiveDate, (Time, usize)> = BTreeMap::new();
    for entry in entries.iter().filter(|entry| entry.event == event) {
        days.entry(forecast.day(entry.at)).or_insert((entry.at, 0)).1 += 1;
    }
    let week = if forecast.step() == 7 { "week of " } else { "" };
    let mark = |(day, (at, count)): (NaiveDate, (Time, usize))| {
        let left = share(forecast, at);
        // Near the end of the timeline, a mark stands on the left of its moment.
        let late = if left > LATE { " late" } else { "" };
        let label = format!("{week}{}: {count} {word}", day.format("%a %d %b %Y"));
        let (left, target) = (hundredths(left), anchor(id, day));
        format!(
            "\n<a class=\"mark {kind}{late}\" style=\"left:{left}%\" href=\"#{target}\" title=\"{label}\" aria-label=\"{label}\">{count}</a>"
        )
    };
    days.into_iter().map(mark).collect()
}

fn ticks(forecast: &Forecast) -> String {
    let days = (forecast.to - forecast.from).num_days().max(1);
    let step = (days / 4).max(1);
    (0..days)
        .step_by(usize::try_from(step).unwrap_or(1))
        .map(|day| later(forecast.from, TimeDelta::days(day)))
        .filter(|at| share(forecast, *at) < LATE)
        .map(|at| format!("<span style=\"left:{}%\">{}</span>", hundredths(share(forecast, at)), forecast.zone.local(at).format("%d %b")))
        .collect()
}

/// A window or a blackout, behind the marks.
fn band(forecast: &Forecast, kind: &str, (from, to): (Time, Time), label: &str) -> String {
    let (left, right) = (share(forecast, from), share(forecast, to));
    let (left, width, label) = (hundredths(left), hundredths(right - left), escaped(label));
    format!("<b class=\"{kind}\" style=\"left:{left}%;width:{width}%\" title=\"{label}\"></b>")
}

/// The position of an instant, in hundred-thousandths of the timeline.
fn share(forecast: &Forecast, at: Time) -> i64 {
    let whole = (forecast.to - forecast.from).num_seconds().max(1);
    let part = (at - forecast.from).num_seconds().clamp(0, whole);
    part.saturating_mul(100_000) / whole
}

fn hundredths(share: i64) -> String {
    format!("{}.{:03}", share / 1000, share % 1000)
}

/// The number of nodes over time, and the limit of `spec.limits`.
fn chart(forecast: &Forecast, pool: &PoolForecast, entries: &[&Entry]) -> String {
    let most = i64::try_from(pool.with.most_nodes).unwrap_or(i64::MAX);
    let top = pool.node_limit.unwrap_or(most).max(most).max(1);
    let height = |count: i64| 38 - count.saturating_mul(36) / top;
    let mut count = i64::try_from(pool.nodes).unwrap_or(i64::MAX);
    let mut line = format!("M0 {}", height(count));
    for entry in entries {
        count += match entry.event {
            Event::Launched => 1,
            Event::Gone | Event::LaunchFailed => -1,
            _ => continue,
        };
        line.push_str(&format!("H{}V{}", share(forecast, entry.at) / 100, height(count)));
    }
    let (allowed, limit) = match pool.node_limit {
        Some(limit) => (format!("spec.limits allow {limit}"), format!("<path class=\"limit\" d=\"M0 {}H1000\"/>", height(limit))),
        None => ("spec.limits set no number of nodes".into(), String::new()),
    };
    let label = format!("Nodes: {} at first, {most} at most; {allowed}", pool.nodes);
    format!(
        r#"<div class="lane"><span>Nodes, headroom</span><svg viewBox="0 0 1000 40" preserveAspectRatio="none" role="img" aria-label="{label}"><title>{label}</title>{limit}<path d="{line}H1000"/></svg></div>
<p class="faint">{label}.</p>"#
    )
}
