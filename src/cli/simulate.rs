//! The `simulate` command: forecasts a fleet with and without noderotation, by running the real rules on a simulated
//! cluster.

use std::{
    num::NonZeroUsize,
    path::PathBuf,
    sync::atomic::{AtomicBool, Ordering},
};

use chrono::TimeDelta;
use clap::{Args, ValueEnum};
use noderotation_core::api::{budget::Nodes, time::Time};
use serde_json::Value;

use super::{
    exit::{ExitCode, fail},
    objects::unread::Listing,
    screen::{Screen, to_json_or_yaml},
    setup::SetupArgs,
    value_parsers,
};
use crate::world::scenario::{OnDay, Scenario, forecast::Forecast, invent, invent::Numbers};

pub(super) mod advice;
#[cfg(feature = "cluster")]
pub(super) mod cluster;
pub(super) mod command_line;
mod comparison;
pub(super) mod files;
pub(super) mod html;
mod picture;
pub(super) mod progress;
pub(super) mod report;
pub(super) mod scenario_builder;
pub(super) mod step;
#[cfg(feature = "cluster")]
mod target;
pub(super) mod text;
pub(super) mod threads;
mod verdict_text;
pub(super) mod warnings;
pub(super) mod whatif;

use command_line::CommandLine;
use files::FleetInput;
use report::ForecastReport;
use scenario_builder::ScenarioArgs;
use threads::side_by_side;
use whatif::WhatIfPeriod;

/// Forecast node replacements with and without noderotation
///
/// Runs the real rotation rules for several simulated weeks, against models of Karpenter, the scheduler and the
/// workloads. Without arguments, it uses an example fleet and policy. -f reads them from the output of `kubectl get -o
/// yaml`, and --from-cluster from your cluster.
///
/// The report lists each assumption about missing objects. The same version, input, arguments and --seed give exactly
/// the same output.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct SimulateArgs {
    #[command(flatten)]
    cluster: ClusterArgs,

    #[command(flatten)]
    policy: PolicyArgs,

    #[command(flatten)]
    what_if: WhatIfArgs,

    #[command(flatten)]
    output_args: OutputArgs,
}

/// The fleet, and the setup of its passes.
#[derive(Debug, Clone, Args)]
pub(super) struct ClusterArgs {
    #[command(flatten)]
    pub fleet: FleetArgs,

    #[command(flatten, next_help_heading = None)]
    setup: SetupArgs,

    // Before `connection`, which takes its flags out of the matches.
    #[cfg(feature = "cluster")]
    #[command(flatten)]
    target: target::ForecastTarget,

    #[cfg(feature = "cluster")]
    #[command(flatten)]
    connection: super::connection::ConnectionArgs,
}

#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Fleet")]
pub(super) struct FleetArgs {
    /// Read NodePools, NodeClaims, Nodes, Pods, PodDisruptionBudgets and RotationPolicies from a file or directory; -
    /// is standard input
    #[arg(short, long = "filename", value_name = "FILE")]
    pub files: Vec<PathBuf>,

    /// Read these objects from the cluster, without changing it. Implied by --context, --kubeconfig or --as, unless -f
    /// is given
    #[cfg(feature = "cluster")]
    #[arg(long, conflicts_with = "files")]
    pub from_cluster: bool,

    /// Total number of nodes in the example NodePools [default: 56]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    nodes: Option<u32>,

    /// Number of example NodePools [default: 4]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pools: Option<u32>,

    /// Override the expireAfter of all NodePools: a duration or Never [default for the example fleet: 336h]
    #[arg(long, value_name = "DURATION", value_parser = value_parsers::parse_expire_after)]
    expire_after: Option<String>,

    /// Override the terminationGracePeriod of all NodePools [default for the example fleet: 1h]
    #[arg(long, value_name = "DURATION", value_parser = value_parsers::parse_grace_period)]
    tgp: Option<String>,

    /// Number of Pods on each example node [default: 8]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=100))]
    pods_per_node: Option<u32>,

    /// maxUnavailable of the example workloads' PodDisruptionBudgets [default: 1]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(0..=1000))]
    max_unavailable: Option<u32>,
}

#[derive(Debug, Default, Args)]
#[command(next_help_heading = "Policy")]
pub(super) struct PolicyArgs {
    /// Use the RotationPolicies in this file instead of those in the cluster or in -f; can be repeated
    #[arg(long = "policy", value_name = "FILE", conflicts_with = "windows")]
    pub policies: Vec<PathBuf>,

    /// Use one policy for all NodePools with this window, such as "Wed,Sat 02:00-06:00 Europe/Berlin"; can be repeated
    #[arg(long = "window", value_name = "WINDOW", value_parser = whatif::parse_window)]
    pub windows: Vec<Value>,

    /// The maximum age of a node (sets maxAge in all policies)
    #[arg(long, value_name = "DURATION", value_parser = value_parsers::parse_span)]
    pub max_age: Option<TimeDelta>,

    /// Replace this number or percentage of nodes at a time (sets surge.maxSurge in all policies)
    #[arg(long, value_name = "NODES", value_parser = whatif::parse_node_count)]
    pub max_surge: Option<Nodes>,
}

#[derive(Debug, Default, Args)]
#[command(next_help_heading = "Time and what-ifs")]
pub(super) struct WhatIfArgs {
    /// The date or timestamp at which the forecast starts [default: the next midnight in UTC; with --from-cluster, now]
    #[arg(long, value_name = "TIME", value_parser = value_parsers::parse_time)]
    pub from: Option<Time>,

    /// The length of the forecast in days
    #[arg(long, value_name = "N", default_value_t = 30, value_parser = parse_days)]
    pub days: i64,

    /// Simulate insufficient capacity: daily hours such as 02:00-03:00 (in the time zone of the windows, unless you
    /// append one), or FROM/TO
    #[arg(long, value_name = "HOURS", value_parser = whatif::parse_hours)]
    pub fail_capacity: Vec<WhatIfPeriod>,

    /// Simulate a new node image (AMI): all nodes drift at this date or timestamp. Compares the settings for drift
    #[arg(long, value_name = "DAY", value_parser = value_parsers::parse_time)]
    pub drift_at: Option<Time>,
    /// Simulate a bad node image (AMI): no Pod becomes Ready on nodes launched in the 24 hours from this date or
    /// timestamp
    #[arg(long, value_name = "DAY", value_parser = value_parsers::parse_time)]
    pub bad_image_at: Option<Time>,
    /// The approximate time until a new node is Ready
    #[arg(long, value_name = "DURATION", value_parser = value_parsers::parse_span)]
    pub provisioning: Option<TimeDelta>,
    /// The minimum duration of every drain
    #[arg(long, value_name = "DURATION", value_parser = value_parsers::parse_span)]
    pub drain: Option<TimeDelta>,

    /// Simulate missed passes: no pass runs for this duration after the first window opens, or during FROM/TO
    #[arg(long, value_name = "DURATION", value_parser = whatif::parse_missed_passes)]
    pub outage: Vec<WhatIfPeriod>,

    /// The maximum number of concurrent rotations in the cluster; the earliest deadline has priority [default: no
    /// limit]
    #[arg(long, value_name = "N", env = "NODEROTATION_MAX_IN_FLIGHT")]
    pub max_in_flight: Option<NonZeroUsize>,

    /// The seed for the random durations of launches, Pod starts and drains
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub seed: u64,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Output")]
struct OutputArgs {
    /// Output format
    #[arg(short, long, value_name = "FORMAT", value_enum, default_value_t)]
    output: Format,

    /// Also print every event; the same as -o wide
    #[arg(long)]
    timeline: bool,

    /// Also write the report as a self-contained HTML file
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,

    /// Also write the chart of all drains as an SVG file
    #[arg(long, value_name = "FILE")]
    picture: Option<PathBuf>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
enum Format {
    /// Human-readable summary: the verdict, a comparison, and the next steps.
    #[default]
    Text,
    /// The same with all findings, workloads, NodePools, days and events.
    Wide,
    /// JSON, as described in docs/json.md.
    Json,
    /// The same as YAML.
    Yaml,
}

const EXAMPLES: &str = "\
Examples:
  noderotation simulate
  noderotation simulate --from-cluster --html forecast.html
  noderotation simulate --nodes 200 --pools 5 --expire-after 480h \\
    --window \"Sat,Sun 01:00-05:00 Europe/Berlin\"
  noderotation simulate --nodes 500 --pools 1 --max-surge 10% --provisioning 1m
  noderotation simulate --fail-capacity 02:00-03:00 --drain 45m --outage 6h
  kubectl get nodepools,nodeclaims,nodes,pods,pdb,pvc,pv,deploy,rs,sts,ns \\
    -A -o yaml --show-managed-fields >all.yaml
  noderotation simulate -f all.yaml

Exit codes:
  0  the forecast was printed, whatever its verdict
  1  the output, the HTML file or the SVG file can't be written
  2  invalid usage, an unreadable file, or a kustomization that can't be built
  3  the cluster is unreachable, or required objects can't be read";

/// Parses the value of `--days`, such as `30` or `30d`.
fn parse_days(text: &str) -> Result<i64, &'static str> {
    let of_span =
        || value_parsers::parse_span(text).ok().filter(|span| *span == TimeDelta::days(span.num_days())).map(|span| span.num_days());
    let days = text.parse().ok().or_else(of_span);
    days.filter(|days| (1..=366).contains(days)).ok_or("must be a number of days from 1 to 366, such as 30 or 30d")
}

/// Reads the fleet, runs the forecast, prints the report, and returns the exit code.
pub(super) fn run(args: SimulateArgs) -> ExitCode {
    #[cfg(feature = "cluster")]
    let found = match cluster::read_fleet(&args.cluster.clone().or_named_cluster(), false) {
        Ok(found) => found,
        Err(code) => return code,
    };
    #[cfg(not(feature = "cluster"))]
    let found = FleetInput::default();
    let forecasts = forecast(&args, found, &progress::show);
    progress::clear();
    match forecasts {
        Ok(forecasts) => print(&args.output_args, &forecasts),
        Err(why) => fail(ExitCode::Usage, &why).report(),
    }
}

struct Forecasts {
    forecast: Forecast,
    /// The example fleet with rollouts, if the output has a column for that.
    with_rollouts: Option<Forecast>,
}

/// Builds the scenario and simulates it: with and without noderotation, with daily windows, with rollouts, and with other
/// drift settings.
fn forecast(args: &SimulateArgs, found: FleetInput, progress: &(dyn Fn(&str) + Sync)) -> Result<Forecasts, String> {
    progress("Reading the objects");
    let is_summary = args.output_args.output == Format::Text && !args.output_args.timeline;
    let listing = if is_summary { Listing::Count } else { Listing::EachFile };
    let found = files::read_or(&args.cluster.fleet.files, found, listing)?;
    let (is_example, source) = (found.objects.is_empty(), found.source.clone());
    let scenario = scenario_builder::build(&ScenarioArgs { cluster: &args.cluster, policy: &args.policy, what_if: &args.what_if }, found)?;
    let show = |variant: &str, day: usize| progress(&format!("Forecast {variant}: day {day} of {}", args.what_if.days));
    // Two forecasts run concurrently and share the progress line: the second gets it when the first has finished.
    let is_played = AtomicBool::new(false);
    let show_second = |variant: &str, day| {
        if is_played.load(Ordering::Relaxed) {
            show(variant, day);
        }
    };
    let play = || {
        progress("Forecast without noderotation");
        let forecast = scenario.play(&|day| show("with noderotation", day));
        is_played.store(true, Ordering::Relaxed);
        forecast
    };
    let shows_rollouts = is_example && args.output_args.has_table();
    let play_variants = || {
        let with_daily_windows = scenario.with_daily_windows(&|day| show_second("with daily windows", day));
        let with_rollouts = shows_rollouts.then(|| example_with_rollouts(scenario.clone(), &|day| show_second("with rollouts", day)));
        (with_daily_windows, with_rollouts)
    };
    let (forecast, (with_daily_windows, with_rollouts)) = side_by_side(play, play_variants);
    let drift = scenario.drift(&forecast, &|day| show("with other settings for drift", day));
    Ok(Forecasts { forecast: Forecast { is_example, source, with_daily_windows, drift, ..forecast }, with_rollouts })
}

/// Simulates the example fleet with the component `rollouts`, to which its single replicas opt in.
fn example_with_rollouts(mut scenario: Scenario, on_day: OnDay<'_>) -> Forecast {
    scenario.config.rollouts = true;
    invent::opt_in_single_replicas(&mut scenario.pools);
    scenario.one_sided_forecast(scenario.play_with_passes(on_day))
}

/// Writes the requested HTML and SVG files, and prints the forecast in the requested format.
fn print(args: &OutputArgs, Forecasts { forecast, with_rollouts }: &Forecasts) -> ExitCode {
    let report = ForecastReport::for_simulate(forecast, with_rollouts.as_ref(), &CommandLine::of_this_process());
    let page = args.html.iter().map(|path| (path, html::page(&report, None)));
    for (path, text) in page.chain(args.picture.iter().map(|path| (path, picture::svg_file(forecast)))) {
        if let Err(why) = std::fs::write(path, text) {
            return fail(ExitCode::Failed, &format!("writing {}: {why}", path.display())).report();
        }
    }
    let screen = Screen::stdout(true);
    super::exit::print(&match args.output {
        Format::Text if !args.timeline => text::summary(&report, screen),
        Format::Text | Format::Wide => format!("{}\n{}", text::wide(&report, screen), text::events_table(forecast, screen)),
        Format::Json => to_json_or_yaml(forecast, false),
        Format::Yaml => to_json_or_yaml(forecast, true),
    })
}

#[cfg(feature = "cluster")]
impl ClusterArgs {
    /// Turns on `--from-cluster` if a flag such as `--context` names a cluster and no files are given.
    fn or_named_cluster(mut self) -> Self {
        self.fleet.from_cluster |= self.target.is_named && self.fleet.files.is_empty();
        self
    }
}

impl OutputArgs {
    /// Whether the text or the page is written, which compare the forecasts in a table.
    fn has_table(&self) -> bool {
        matches!(self.output, Format::Text | Format::Wide) || self.html.is_some()
    }
}

impl FleetArgs {
    /// Returns the parameters of the example fleet, with defaults for the flags that are unset.
    fn numbers(&self) -> Numbers {
        let ordinary = Numbers::default();
        let count = |given: Option<u32>, otherwise: usize| given.map_or(otherwise, |given| usize::try_from(given).unwrap_or(otherwise));
        Numbers {
            nodes: count(self.nodes, ordinary.nodes),
            pools: count(self.pools, ordinary.pools),
            expire_after: self.expire_after.clone().unwrap_or(ordinary.expire_after),
            grace: self.tgp.clone().or(ordinary.grace),
            pods_per_node: self.pods_per_node.unwrap_or(ordinary.pods_per_node),
            max_unavailable: self.max_unavailable.unwrap_or(ordinary.max_unavailable),
        }
    }
}

#[cfg(test)]
pub(super) mod tests;
