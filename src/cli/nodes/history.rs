//! Renders `nodes --replaced`: the nodes that are gone, the latest first.

use chrono::SubsecRound;
use noderotation_core::{api::time::Time, stored::history::NodeOutcome, view::View};
use serde_json::json;

use super::{Format, replaced, replaced::ReplacedNode, show};
use crate::cli::{
    calendar::Calendar,
    screen::{Screen, Styled, Tone, counted, or_dash, to_json_or_yaml},
};

/// The CSV columns, which are fields of the JSON output.
const COLUMNS: [&str; 9] = ["node", "claim", "pool", "at", "drainObserved", "reason", "method", "replacement", "outcome"];

pub(super) struct HistoryList {
    nodes: Vec<ReplacedNode>,
    /// The time from which the history of every NodePool is complete.
    since: Option<Time>,
    calendar: Calendar,
}

impl HistoryList {
    pub(super) fn new(view: &View, nodes: Vec<ReplacedNode>, now: Time) -> Self {
        let start = replaced::start_of_histories(view);
        let calendar = Calendar::for_pool(view, start.map_or("", |(_, pool)| pool), now.trunc_subsecs(0));
        Self { nodes, since: start.map(|(since, _)| since), calendar }
    }

    pub(super) fn render(&self, format: Format, screen: Screen) -> String {
        let as_nodes = json!({"now": self.calendar.now, "nodes": [], "replaced": self.nodes, "errors": {}});
        match format {
            Format::Table => self.table(&[], screen),
            Format::Wide => self.table(&["NODECLAIM", "REPLACED BY"], screen),
            Format::Json => to_json_or_yaml(&as_nodes, false),
            Format::Yaml => to_json_or_yaml(&as_nodes, true),
            Format::Csv => show::csv_of(&self.nodes, COLUMNS, screen.headers),
            Format::Name => self.nodes.iter().map(|node| format!("nodeclaim.karpenter.sh/{}\n", node.claim)).collect(),
        }
    }

    /// Renders the table below a summary. `more` has the headers of `-o wide`.
    fn table(&self, more: &[&str], screen: Screen) -> String {
        let row = |node: &ReplacedNode| {
            let mut cells = vec![
                Styled(node.node.as_ref().unwrap_or(&node.claim).clone(), Tone::Strong),
                Styled::plain(&node.pool),
                Styled::plain(self.calendar.date_time(node.at)),
                describe_outcome(node.outcome),
                or_dash(node.reason),
            ];
            if !more.is_empty() {
                cells.extend([Styled::plain(&node.claim), or_dash(node.replacement.as_ref())]);
            }
            cells
        };
        let headers = [&["NODE", "NODEPOOL", "TIME", "OUTCOME", "REASON"], more].concat();
        let table = screen.table_or_list(&headers, self.nodes.iter().map(row).collect(), &["NODEPOOL"]);
        if !screen.headers {
            return table;
        }
        let separator = if table.is_empty() { "" } else { "\n" };
        format!("{}{separator}{table}", screen.lines(&[Styled::plain(self.summary())]))
    }

    fn summary(&self) -> String {
        let Some(since) = self.since else { return "No NodePool has a history of replaced nodes yet.".into() };
        let nodes = counted(self.nodes.len(), "node", "nodes");
        format!("The history has {nodes}, and is complete since {}. {}.", self.calendar.date_time_with_zone(since), replaced::NOT_RECORDED)
    }
}

fn describe_outcome(outcome: Option<NodeOutcome>) -> Styled {
    match outcome {
        Some(NodeOutcome::Replaced) => Styled::plain("replaced"),
        Some(NodeOutcome::Expired) => Styled("expired".into(), Tone::Bad),
        Some(NodeOutcome::Unseen) => Styled("probably expired".into(), Tone::Bad),
        Some(NodeOutcome::Removed) => Styled::plain("removed"),
        None => Styled::plain("not recorded"),
    }
}
