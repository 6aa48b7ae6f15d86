//! Lays out a [`ForecastReport`] for the terminal.

use super::{
    comparison::{Comparison, ComparisonRow},
    report::{EXAMPLE, ForecastReport, QUESTION, WORKLOAD_COLUMNS, row_label},
    step::{Detail, NextStep},
};
use crate::{
    cli::screen::{Screen, Styled, Tone},
    world::scenario::{
        forecast::{Forecast, PoolForecast},
        periods::Stretch,
    },
};

/// The indentation of manifests and commands. It is deeper than that of any wrapped text.
const CODE: &str = "      ";

/// Renders the default report: the verdict, comparison, next steps, warnings and assumptions.
pub(crate) fn summary(report: &ForecastReport<'_>, screen: Screen) -> String {
    join(summary_sections(report, &[], screen))
}

/// Renders `-o wide`: the default report with more figures, and the findings, workloads, NodePools and days.
pub(crate) fn wide(report: &ForecastReport<'_>, screen: Screen) -> String {
    let workloads = report.workloads().into_iter().map(|row| row.map(Styled::plain).into()).collect();
    let headers = WORKLOAD_COLUMNS.map(str::to_uppercase);
    let lists = [
        list("Findings and Events", &report.all_findings(), screen),
        screen.table(&headers.each_ref().map(String::as_str), workloads),
        pools_table(report.forecast, screen),
        days_table(report.forecast, screen),
    ];
    join(summary_sections(report, &report.comparison.further_rows, screen).into_iter().chain(lists))
}

/// Renders each section of the default report, with `further_rows` appended to the comparison table.
fn summary_sections(report: &ForecastReport<'_>, further_rows: &[ComparisonRow], screen: Screen) -> [String; 5] {
    let example = report.forecast.is_example.then(|| Styled(EXAMPLE.into(), Tone::Warning));
    let Styled(verdict, tone) = &report.verdict;
    let head = example.into_iter().chain([Styled(format!("{QUESTION} {verdict}"), *tone), Styled::plain(report.scope())]);
    [
        screen.lines(&Vec::from_iter(head)),
        comparison(&report.comparison, further_rows, screen),
        steps(&report.steps, screen),
        list("Warnings", &report.warnings, screen),
        list("Assumptions", &report.assumptions, screen),
    ]
}

/// Joins the non-empty sections with blank lines.
fn join(sections: impl IntoIterator<Item = String>) -> String {
    Vec::from_iter(sections.into_iter().filter(|section| !section.is_empty())).join("\n")
}

/// Renders the comparison table and its notes.
fn comparison(Comparison { columns, rows, notes, .. }: &Comparison, further_rows: &[ComparisonRow], screen: Screen) -> String {
    let cells = |ComparisonRow { name, figures }: &ComparisonRow| {
        let figures = figures.iter().zip(columns).map(|(figure, column)| format!("{figure:>0$}", column.len()));
        Vec::from_iter([(*name).to_owned()].into_iter().chain(figures).map(Styled::plain))
    };
    let headers = Vec::from_iter([""].iter().chain(columns).map(|column| column.to_uppercase()));
    let table = screen.table(&Vec::from_iter(headers.iter().map(String::as_str)), rows.iter().chain(further_rows).map(cells).collect());
    table + &screen.lines(&Vec::from_iter(notes.iter().map(Styled::plain)))
}

/// Renders the numbered next steps with their manifests and commands.
fn steps(steps: &[NextStep], screen: Screen) -> String {
    let mut text = screen.paint("Next steps:", Tone::Strong) + if steps.is_empty() { " none.\n" } else { "\n" };
    for (number, step) in (1..).zip(steps) {
        let label = format!("{number}. ");
        let indent = " ".repeat(label.len());
        text += &format!("{label}{}\n", screen.wrap(&step.heading(), indent.len()));
        for detail in &step.details {
            match detail {
                Detail::Text(sentences) => text += &format!("{indent}{}\n", screen.wrap(sentences, indent.len())),
                Detail::Manifest(code) => text.extend(code.lines().map(|line| format!("{CODE}{line}\n"))),
                Detail::Command(code) => text.extend(code.lines().map(|line| format!("{CODE}{}\n", screen.flags.add_to(line)))),
            }
        }
    }
    text
}

/// Renders a bulleted list under a heading, or an empty string if there are no items.
fn list(heading: &str, items: &[String], screen: Screen) -> String {
    let lines = String::from_iter(items.iter().map(|item| format!("- {}\n", screen.wrap(item, 2))));
    if lines.is_empty() { lines } else { format!("{}\n{lines}", screen.paint(&format!("{heading}:"), Tone::Strong)) }
}

/// Renders the table of what happens each day or week: inside windows, outside them, and without noderotation.
fn days_table(forecast: &Forecast, screen: Screen) -> String {
    let row = |stretch: &Stretch| {
        let bad = if stretch.outside.is_empty() { Tone::Plain } else { Tone::Warning };
        vec![
            Styled(row_label(forecast, stretch.day), Tone::Strong),
            Styled(stretch.inside.to_text(), Tone::Good),
            Styled(stretch.outside.to_text(), bad),
            Styled(stretch.without.to_text(), Tone::Bad),
        ]
    };
    let rows: Vec<Vec<Styled>> = forecast.stretches(None).iter().map(row).collect();
    if rows.is_empty() {
        return "No node is removed in this period.\n".into();
    }
    let zone = format!("DAY ({})", forecast.zone);
    screen.table(&[&zone, "INSIDE WINDOWS", "OUTSIDE WINDOWS", "WITHOUT NODEROTATION"], rows)
}

/// Renders the table of all events in the simulation with noderotation.
pub(crate) fn events_table(forecast: &Forecast, screen: Screen) -> String {
    let rows = forecast.timeline.iter().map(|entry| {
        vec![
            Styled::plain(forecast.zone.local(entry.at).format("%a %Y-%m-%d %H:%M:%S")),
            Styled::plain(&entry.pool),
            Styled::plain(if entry.claim.is_empty() { "-".into() } else { entry.claim.clone() }),
            Styled::plain(entry.event),
            Styled(entry.detail.clone(), Tone::Faint),
        ]
    });
    screen.table(&[&format!("AT ({})", forecast.zone), "NODEPOOL", "NODECLAIM", "EVENT", "DETAIL"], rows.collect())
}

/// Renders the table of NodePools with their counts of rotations, failures and expirations.
fn pools_table(forecast: &Forecast, screen: Screen) -> String {
    let headers = ["NODEPOOL", "NODES", "POLICY", "ROTATED", "FALLBACK", "FAILED", "EXPIRED", "MISSED WINDOWS", "EXPIRED WITHOUT"];
    let row = |pool: &PoolForecast| {
        vec![
            Styled(pool.name.clone(), Tone::Strong),
            Styled::plain(pool.nodes),
            policy_cell(pool),
            Styled::plain(pool.outcomes.success),
            Styled::plain(pool.outcomes.fallback),
            Styled::count(pool.outcomes.failure, Tone::Warning),
            Styled::count(pool.with.expired as u64, Tone::Bad),
            Styled::count(pool.window_missed, Tone::Bad),
            Styled::count(pool.forced_without as u64, Tone::Bad),
        ]
    };
    screen.table_with_optional_columns(&headers, forecast.pools.iter().map(row).collect(), &["FALLBACK", "POLICY"])
}

/// Returns the table cell with the NodePool's policy name, `none` or `conflict`.
fn policy_cell(pool: &PoolForecast) -> Styled {
    match &pool.policy {
        Some(policy) => Styled::plain(policy),
        None if pool.conflict.is_empty() => Styled("none".into(), Tone::Bad),
        None => Styled("conflict".into(), Tone::Bad),
    }
}
