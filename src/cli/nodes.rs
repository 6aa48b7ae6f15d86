//! Implements `nodes`, which shows each node's age, and when and why it will be or was replaced.

use chrono::TimeDelta;
use clap::{Args, ValueEnum};
use noderotation_core::{api::karpenter::NodeClaim, rotation::context::Config, view::View};

use super::{
    connection::{ClusterAccessArgs, Connection},
    exit::{CommandError, ExitCode, print, print_to_stderr},
    forecast,
    forecast::Depth,
    overdue_pass::missed_passes_warning,
    preview,
    screen::{Screen, to_json_or_yaml},
    slow_drains, value_parsers,
};
use crate::{
    cluster::Cluster,
    kube::{
        fleet::fleet,
        lease::{Record, freezes::freeze_all},
    },
    pass::Look,
};

mod history;
mod model;
mod replaced;
mod show;

use model::NodeList;

/// Show each node's age and AMI, and when it will be replaced
///
/// Lists the nodes that Karpenter manages, in the order in which they will be replaced or expire. It reads each node's
/// Pods, so it promises no date for a node that they block. Given the name of a recently replaced Node or NodeClaim, it
/// shows when and why that node was drained. This command is read-only, and works without noderotation in the cluster.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct NodesArgs {
    /// Show only this Node, NodeClaim or NodePool. The node may be gone already
    #[arg(value_name = "NAME")]
    name: Option<String>,

    /// Exit with code 1 if a node that Karpenter manages is older than this, such as 21d
    #[arg(long, value_name = "DURATION", value_parser = value_parsers::parse_span)]
    max_age: Option<TimeDelta>,

    /// List the nodes that were replaced or expired, the latest first
    #[arg(long, conflicts_with = "max_age")]
    replaced: bool,

    /// Output format
    #[arg(short, long, value_name = "FORMAT", value_enum, default_value_t, help_heading = "Output")]
    output: Format,

    /// Print only the rows of the table
    #[arg(long, help_heading = "Output")]
    no_headers: bool,

    #[command(flatten)]
    access: ClusterAccessArgs,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
enum Format {
    /// A table that fits the terminal.
    #[default]
    Table,
    /// The table with NodeClaims and expiration times.
    Wide,
    /// JSON, as described in docs/json.md.
    Json,
    /// The same fields as YAML.
    Yaml,
    /// One row for each node of the table, for a spreadsheet.
    Csv,
    /// Only the NodeClaim names, in the form that `kubectl` accepts.
    Name,
}

const EXAMPLES: &str = "\
Examples:
  noderotation nodes
  noderotation nodes ip-10-0-1-17.eu-central-1.compute.internal
  noderotation nodes --replaced
  noderotation nodes --max-age 21d -o csv > nodes.csv";

/// Connects to the cluster, prints the list of nodes, and returns the exit code.
pub(super) fn run(args: NodesArgs) -> ExitCode {
    args.access.run(async |connection| nodes(&args, connection).await)
}

/// Prints the selected nodes with their age and expected replacement. Returns the failure code if a NodeClaim can't be
/// read, or if a node is older than `--max-age`.
async fn nodes(args: &NodesArgs, connection: &Connection) -> Result<ExitCode, CommandError> {
    let session = connection.unchecked_session();
    let (view, lease) = futures::join!(fleet(&session), session.lease());
    let mut view = view.map_err(|error| connection.preflight_error(&error))?;
    if let Ok(Some(Record { freeze: Some(freeze), .. })) = &lease {
        freeze_all(&mut view, freeze);
    }
    let replaced = args.name.as_deref().map(|name| replaced::find(&view, name)).unwrap_or_default();
    let filter = match args.name.as_deref() {
        None => NodeFilter::default(),
        Some(name) => match (NodeFilter::find(&view, name), replaced.first()) {
            (Some(filter), _) => filter,
            (None, Some(gone)) => NodeFilter { pool: Some(gone.pool.clone()), claim: Some(gone.claim.clone()) },
            (None, None) => return Err(replaced::not_found(&view, name, session.now()).into()),
        },
    };
    if args.replaced {
        let nodes = if filter.claim.is_some() { replaced } else { replaced::of_pools(&view, |pool| filter.has_pool(Some(pool))) };
        let history = history::HistoryList::new(&view, nodes, session.now());
        return Ok(print(&history.render(args.output, Screen::stdout(!args.no_headers))));
    }
    let config = connection.config(&session).await;
    let mut look = preview::decide(&session, view, &config, |pool| filter.has_pool(Some(pool))).await;
    look.decision.steps.retain(|pool, _| filter.has_pool(Some(pool)));
    let depth = filter.claim.as_deref().map_or(Depth::All, Depth::Only);
    let mut estimates = forecast::read(connection, &mut look, &config, depth).await;
    slow_drains::read_blocking_pods(connection, &mut look, &config, &mut estimates).await;
    let mut nodes = NodeList::new(&look, estimates, &filter, args.max_age);
    nodes.replaced = replaced;
    let is_governed = look.decision.steps.values().any(|step| step.assessment.governed);
    nodes.without_passes = missed_passes_warning(&lease, look.now, config.cadence, nodes.calendar).filter(|_| is_governed);
    let has_summary = matches!(args.output, Format::Table | Format::Wide) && !args.no_headers && !nodes.nodes.is_empty();
    if args.max_age.is_some() && !has_summary {
        print_to_stderr(show::COVERAGE);
    }
    Ok(match print(&render(&nodes, args.output, Screen::stdout(!args.no_headers))) {
        ExitCode::Done if !nodes.errors.is_empty() => ExitCode::Failed,
        ExitCode::Done if args.max_age.is_some() && nodes.nodes.iter().any(|node| node.too_old) => ExitCode::Failed,
        code => code,
    })
}

/// Renders the list of nodes in the requested output format.
fn render(nodes: &NodeList, format: Format, screen: Screen) -> String {
    match format {
        Format::Table => show::table(nodes, false, screen),
        Format::Wide => show::table(nodes, true, screen),
        Format::Json => to_json_or_yaml(nodes, false),
        Format::Yaml => to_json_or_yaml(nodes, true),
        Format::Csv => show::csv(nodes, screen.headers),
        Format::Name => nodes.nodes.iter().map(|node| format!("nodeclaim.karpenter.sh/{}\n", node.claim)).collect(),
    }
}

/// The filter that the NAME argument sets. The default selects all nodes.
#[derive(Clone, Default)]
struct NodeFilter {
    pool: Option<String>,
    claim: Option<String>,
}

impl NodeFilter {
    fn find(view: &View, name: &str) -> Option<Self> {
        let is_named = |claim: &&NodeClaim| claim.metadata.name == name || claim.node() == Some(name);
        match view.claims.values().map(|claim| &**claim).find(is_named) {
            Some(claim) => Some(Self { pool: claim.pool().map(str::to_owned), claim: Some(claim.metadata.name.clone()) }),
            None => view.pools.contains_key(name).then(|| Self { pool: Some(name.into()), claim: None }),
        }
    }

    /// Returns whether the filter selects nodes of this NodePool. `None` stands for NodeClaims without a NodePool.
    fn has_pool(&self, pool: Option<&str>) -> bool {
        self.pool.is_none() || self.pool.as_deref() == pool
    }

    /// Returns whether the filter selects this NodeClaim.
    fn has(&self, claim: &NodeClaim) -> bool {
        self.has_pool(claim.pool()) && self.claim.as_ref().is_none_or(|name| *name == claim.metadata.name)
    }
}

/// Renders the default screen in a pipe, for tests on simulated clusters.
pub fn default_nodes_screen(look: &Look, config: &Config) -> String {
    let estimates = forecast::from_complete_view(look, config);
    render(&NodeList::new(look, estimates, &NodeFilter::default(), None), Format::Table, Screen::PIPE)
}
