//! Renders the nodes as a table or as CSV.

use std::collections::BTreeSet;

use chrono::TimeDelta;
use noderotation_core::api::time::duration_in_words;
use serde::Serialize;
use serde_json::{Value, json};

use super::{
    NodeFilter,
    model::{NodeList, NodeRow},
};
use crate::cli::{
    forecast::describe::{display_name, list_losses, render_losses, replacement_time},
    relative_time::short_duration,
    screen::{Screen, Styled, Tone, counted, or_dash},
};

/// The CSV columns, which are fields of the JSON output.
const COLUMNS: [&str; 16] = [
    "node",
    "claim",
    "pool",
    "createdAt",
    "ageSeconds",
    "maxAge",
    "tooOld",
    "image",
    "fate",
    "at",
    "deadline",
    "reason",
    "obstacle",
    "why",
    "checked",
    "losses",
];
/// What an answer about the age of nodes leaves out.
pub(super) const COVERAGE: &str = "This covers only Karpenter's nodes, and not those of managed node groups or Fargate.";
/// The width of the image column without `-o wide`, which is the length of an AMI ID.
const IMAGE: usize = 21;

/// Renders the table of nodes, below a summary. `wide` adds each NodeClaim and its expiration time.
pub(super) fn table(nodes: &NodeList, wide: bool, screen: Screen) -> String {
    let calendar = nodes.calendar;
    let row = |row: &NodeRow| {
        let mut cells = vec![
            Styled(display_name(&row.forecast).into(), Tone::Strong),
            or_dash(row.pool.as_ref()),
            Styled(short_duration(nodes.now - row.created_at), if row.too_old { Tone::Bad } else { Tone::Plain }),
            or_dash(row.image.as_deref().map(|image| if wide { image.into() } else { shorten_image(image) })),
            replacement_time(&row.forecast, calendar),
        ];
        if wide {
            cells.extend([Styled::plain(&row.claim), or_dash(row.deadline.map(|deadline| calendar.date_time(deadline)))]);
        }
        cells.push(Styled::plain(&row.why));
        cells
    };
    let more: &[&str] = if wide { &["NODECLAIM", "DEADLINE"] } else { &[] };
    let headers = [&["NODE", "NODEPOOL", "AGE", "IMAGE", "REPLACEMENT"], more, &["REASON"]].concat();
    let table = screen.table_or_list(&headers, nodes.nodes.iter().map(row).collect(), if wide { &[] } else { &["IMAGE", "NODEPOOL"] });
    if !screen.headers {
        return table;
    }
    let separator = if table.is_empty() { "" } else { "\n" };
    let losses = render_losses(list_losses(nodes.nodes.iter().map(|row| &row.forecast), calendar), screen);
    format!("{}{separator}{table}{losses}", screen.lines(&summary_lines(nodes)))
}

/// Shortens an image ID to its end, because other clouds have the version at the end of a path.
fn shorten_image(image: &str) -> String {
    let skipped = image.chars().count().saturating_sub(IMAGE);
    if skipped == 0 { image.into() } else { std::iter::once('…').chain(image.chars().skip(skipped + 1)).collect() }
}

/// Returns the lines above the table: errors, whether a node exceeds its maximum age, and missing passes.
fn summary_lines(nodes: &NodeList) -> Vec<Styled> {
    let mut lines = Vec::from_iter(nodes.incomplete.clone().map(|line| Styled(line, Tone::Bad)));
    lines.extend(nodes.errors.iter().map(|(name, why)| Styled(format!("{name} can't be read: {why}"), Tone::Bad)));
    lines.extend(nodes.replaced.iter().map(|node| Styled::plain(node.describe(nodes.calendar))));
    lines.extend(nodes.moves.iter().map(Styled::plain));
    let Some(oldest) = nodes.nodes.iter().map(|row| row.created_at).min() else {
        lines.extend(nodes.replaced.is_empty().then(|| Styled::plain("Karpenter has no nodes here.")));
        return lines;
    };
    let all = counted(nodes.nodes.len(), "node", "nodes");
    let age = duration_in_words(nodes.now - oldest);
    let fleet = match &nodes.filter {
        NodeFilter { claim: Some(_), .. } => format!("Node {} is {age} old.", display_name(&nodes.nodes[0].forecast)),
        NodeFilter { pool: Some(pool), .. } => format!("NodePool {pool} has {all}, up to {age} old."),
        NodeFilter { pool: None, .. } => format!("Karpenter has {all}, up to {age} old."),
    };
    let limits: BTreeSet<Option<TimeDelta>> = nodes.nodes.iter().map(|row| row.max_age).collect();
    let limit = match Vec::from_iter(limits)[..] {
        [None] => None,
        [Some(limit)] => Some(duration_in_words(limit).to_string()),
        _ => Some("their maxAge".into()),
    };
    let coverage = limit.as_ref().map(|_| Styled::plain(COVERAGE));
    let Styled(mut answer, tone) = match (limit, nodes.nodes.iter().filter(|row| row.too_old).count()) {
        (None, _) => Styled::plain(fleet),
        (Some(limit), 0) => Styled(format!("No listed node is older than {limit}. {fleet}"), Tone::Good),
        (Some(limit), count) => Styled(format!("{} older than {limit}. {fleet}", counted(count, "node is", "nodes are")), Tone::Bad),
    };
    let coming = nodes.nodes.iter().filter_map(|row| row.too_old_at);
    if let Some(first) = coming.clone().min() {
        answer += &format!(" {} will exceed the limit, the first on {}.", coming.count(), nodes.calendar.day(first));
    }
    lines.push(Styled(format!("{answer} Times are in {}.", nodes.calendar.zone), tone));
    lines.extend(coverage);
    lines.extend(nodes.without_passes.clone().map(|line| Styled(line, Tone::Bad)));
    lines
}

/// Renders one CSV record for each node, after a header row if `headers` is set.
pub(super) fn csv(nodes: &NodeList, headers: bool) -> String {
    csv_of(&nodes.nodes, COLUMNS, headers)
}

/// Renders these fields of each row as a CSV record.
pub(super) fn csv_of<const N: usize>(rows: &[impl Serialize], columns: [&str; N], headers: bool) -> String {
    let rows = rows.iter().map(|row| {
        let row = json!(row);
        columns.map(|column| cell(&row[column]))
    });
    let mut writer = csv::Writer::from_writer(Vec::new());
    for record in headers.then(|| columns.map(str::to_owned)).into_iter().chain(rows) {
        // Records of one length, into memory: writing has no way to fail.
        let _ = writer.write_record(record);
    }
    String::from_utf8(writer.into_inner().unwrap_or_default()).unwrap_or_default()
}

/// Renders a CSV cell, and quotes text that a spreadsheet would run as a formula. In some locales, a semicolon also
/// begins a cell.
fn cell(value: &Value) -> String {
    let as_text =
        |part: &str| if part.trim_start_matches([' ', '"']).starts_with(['=', '+', '-', '@']) { format!("'{part}") } else { part.into() };
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.split(';').map(as_text).collect::<Vec<_>>().join(";"),
        Value::Array(items) => items.iter().map(cell).collect::<Vec<_>>().join(" "),
        other => other.to_string(),
    }
}
