//! `simulate`: a forecast for a fleet, with noderotation and without, by the real engine on a simulated cluster.

use std::{
    num::NonZeroUsize,
    path::PathBuf,
    sync::atomic::{AtomicBool, Ordering},
};

use chrono::TimeDelta;
use clap::{Args, ValueEnum};
use serde_json::Value;

use super::{
    ExitCode,
    exit::fail,
    screen::{Screen, structured},
    setup::SetupArgs,
    typed,
};
use crate::{
    api::{budget::Nodes, time::Time},
    world::scenario::{forecast::Forecast, invent::Numbers},
};

pub(super) mod advice;
mod answers;
#[cfg(feature = "cluster")]
pub(super) mod cluster;
pub(super) mod command_line;
mod comparison;
pub(super) mod files;
pub(super) mod html;
mod picture;
pub(super) mod progress;
pub(super) mod question;
pub(super) mod report;
pub(super) mod step;
#[cfg(feature = "cluster")]
mod target;
pub(super) mod text;
pub(super) mod warnings;
pub(super) mod whatif;

use command_line::CommandLine;
use files::Found;
use question::Question;
use report::Report;
use whatif::When;

/// Forecast what becomes of nodes, with noderotation and without
///
/// Plays some weeks of a cluster in a moment: the real engine, on models of Karpenter, the scheduler and the workloads.
/// Without arguments the fleet and the policy are examples. With -f they are read from the output of `kubectl get -o
/// yaml`, with --from-cluster from the cluster itself. Each assumption about missing objects is listed. The same
/// program, arguments and --seed give the same answer, byte for byte.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct SimulateArgs {
    #[command(flatten)]
    cluster: ClusterArgs,

    #[command(flatten)]
    policy: PolicyArgs,

    #[command(flatten)]
    trial: TrialArgs,

    #[command(flatten)]
    told: ToldArgs,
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
    target: target::Target,

    #[cfg(feature = "cluster")]
    #[command(flatten)]
    connection: super::reach::ConnectionArgs,
}

#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Fleet")]
pub(super) struct FleetArgs {
    /// Read NodePools, NodeClaims, Nodes, Pods, PodDisruptionBudgets and RotationPolicies from a file or folder; - is
    /// standard input
    #[arg(short, long = "filename", value_name = "FILE")]
    pub files: Vec<PathBuf>,

    /// Read them from the cluster of the kubeconfig; nothing is written. Without -f, --context, --kubeconfig and --as say the same
    #[cfg(feature = "cluster")]
    #[arg(long, conflicts_with = "files")]
    pub from_cluster: bool,

    /// Nodes of all example pools together [default: 56]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    nodes: Option<u32>,

    /// Number of example NodePools [default: 4]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pools: Option<u32>,

    /// The expireAfter of all NodePools, also of those that are read: a duration or Never [default of examples: 336h]
    #[arg(long, value_name = "DURATION", value_parser = typed::expire_after)]
    expire_after: Option<String>,

    /// The terminationGracePeriod of all NodePools, also of those that are read [default of examples: 1h]
    #[arg(long, value_name = "DURATION", value_parser = typed::tgp)]
    tgp: Option<String>,

    /// Pods on each example node [default: 8]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=100))]
    pods_per_node: Option<u32>,

    /// maxUnavailable of the example workloads' PodDisruptionBudgets [default: 1]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(0..=1000))]
    max_unavailable: Option<u32>,
}

#[derive(Debug, Default, Args)]
#[command(next_help_heading = "Policy")]
pub(super) struct PolicyArgs {
    /// Use the RotationPolicies of this file instead of those that are read; may be repeated
    #[arg(long = "policy", value_name = "FILE", conflicts_with = "windows")]
    pub policies: Vec<PathBuf>,

    /// Use one policy for all pools with this window, such as "Wed,Sat 02:00-06:00 Europe/Berlin"; may be repeated
    #[arg(long = "window", value_name = "WINDOW", value_parser = whatif::window)]
    pub windows: Vec<Value>,

    /// Keep nodes under this age (maxAge of all policies)
    #[arg(long, value_name = "DURATION", value_parser = typed::span)]
    pub max_age: Option<TimeDelta>,

    /// Let placeholders replace so many nodes at a time (surge.maxSurge of all policies): a number or a share
    #[arg(long, value_name = "NODES", value_parser = whatif::at_once, conflicts_with = "at_once")]
    pub max_surge: Option<Nodes>,

    /// Let Karpenter replace so many nodes at a time (surge.by and surge.atOnce of all policies): a number or a share
    #[arg(long, value_name = "NODES", value_parser = whatif::at_once)]
    pub at_once: Option<Nodes>,
}

#[derive(Debug, Default, Args)]
#[command(next_help_heading = "Time and what-ifs")]
pub(super) struct TrialArgs {
    /// When the forecast begins: a day or an instant [default: the next midnight in UTC; with --from-cluster, now]
    #[arg(long, value_name = "TIME", value_parser = typed::instant)]
    pub from: Option<Time>,

    /// How many days it lasts
    #[arg(long, value_name = "N", default_value_t = 30, value_parser = days)]
    pub days: i64,

    /// No instances are available: 02:00-03:00 of each day (in the zone of the windows, unless one follows), or FROM/TO
    #[arg(long, value_name = "HOURS", value_parser = whatif::hours)]
    pub fail_capacity: Vec<When>,

    /// The templates of all NodePools change on this day or at this instant; shows it with driftInWindows and without
    #[arg(long, value_name = "DAY", value_parser = typed::instant)]
    pub drift_at: Option<Time>,
    /// No Pod becomes Ready on nodes that are launched in the 24 hours from this day or instant. Then the image is corrected
    #[arg(long, value_name = "DAY", value_parser = typed::instant)]
    pub bad_image_at: Option<Time>,
    /// A new node is Ready after about this long
    #[arg(long, value_name = "DURATION", value_parser = typed::span)]
    pub provisioning: Option<TimeDelta>,
    /// Every drain takes at least this long
    #[arg(long, value_name = "DURATION", value_parser = typed::span)]
    pub drain: Option<TimeDelta>,

    /// No pass runs for this long after the first window opens; or FROM/TO
    #[arg(long, value_name = "DURATION", value_parser = whatif::outage)]
    pub outage: Vec<When>,

    /// How many rotations passes let be in flight in the cluster, granted by earliest deadline [default: no limit]
    #[arg(long, value_name = "N", env = "NODEROTATION_MAX_IN_FLIGHT")]
    pub max_in_flight: Option<NonZeroUsize>,

    /// The seed for random times: how long instances, Pods and drains take
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub seed: u64,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Output")]
struct ToldArgs {
    /// How to tell it
    #[arg(short, long, value_name = "FORMAT", value_enum, default_value_t)]
    output: Format,

    /// Also print each event; the same as -o wide
    #[arg(long)]
    timeline: bool,

    /// Also write a page for a browser: one file that needs no network
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,

    /// Also write the picture of that page, as SVG
    #[arg(long, value_name = "FILE")]
    picture: Option<PathBuf>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
enum Format {
    /// For people: the verdict, a comparison, and the next steps.
    #[default]
    Text,
    /// The same with all findings, workloads, NodePools, days and events.
    Wide,
    /// JSON; the shape is in docs/commands.md.
    Json,
    /// The same as YAML.
    Yaml,
}

const EXAMPLES: &str = "\
Examples:
  noderotation simulate
  noderotation simulate --nodes 200 --pools 5 --expire-after 480h --window \"Sat,Sun 01:00-05:00 Europe/Berlin\"
  noderotation simulate --nodes 500 --pools 1 --at-once 10% --provisioning 1m
  noderotation simulate --from-cluster --html forecast.html
  kubectl get nodepools,nodeclaims,nodes,pods,pdb,pvc,pv,deploy,rs,sts,ns -A -o yaml --show-managed-fields >all.yaml
  noderotation simulate -f all.yaml
  noderotation simulate --fail-capacity 02:00-03:00 --drain 45m --outage 6h      what if?

Exit codes:
  0  the forecast was told, whatever it says
  1  the output, or the page, can't be written
  2  bad usage, or a file can't be read
  3  --from-cluster: no connection, or what is needed can't be read";

fn days(text: &str) -> Result<i64, &'static str> {
    let of_span = || typed::span(text).ok().filter(|span| *span == TimeDelta::days(span.num_days())).map(|span| span.num_days());
    let days = text.parse().ok().or_else(of_span);
    days.filter(|days| (1..=366).contains(days)).ok_or("write whole days from 1 to 366, such as 30 or 30d")
}

pub fn run(args: SimulateArgs) -> ExitCode {
    #[cfg(feature = "cluster")]
    let found = match cluster::found(&args.cluster.clone().or_named_cluster()) {
        Ok(found) => found,
        Err(code) => return code,
    };
    #[cfg(not(feature = "cluster"))]
    let found = Found::default();
    let forecast = forecast(&args, found, &progress::show);
    progress::clear();
    match forecast {
        Ok(forecast) => print(&args.told, &forecast),
        Err(why) => fail(ExitCode::Usage, &why).tell(),
    }
}

fn forecast(args: &SimulateArgs, found: Found, progress: &(dyn Fn(&str) + Sync)) -> Result<Forecast, String> {
    progress("Reading the objects");
    let found = files::or_else(&args.cluster.fleet.files, found)?;
    let (is_example, source) = (found.objects.is_empty(), found.source.clone());
    let scenario = question::scenario(&Question { cluster: &args.cluster, policy: &args.policy, trial: &args.trial }, found)?;
    let show = |variant: &str, day: usize| progress(&format!("Forecast {variant}: day {day} of {}", args.trial.days));
    // Two forecasts run side by side, and share the line: the second gets it when the first has ended.
    let is_played = AtomicBool::new(false);
    let show_daily = |day| {
        if is_played.load(Ordering::Relaxed) {
            show("with daily windows", day);
        }
    };
    let mut with_daily_windows = None;
    let forecast = std::thread::scope(|scope| {
        scope.spawn(|| with_daily_windows = scenario.with_daily_windows(&show_daily));
        progress("Forecast without noderotation");
        let forecast = scenario.play(&|day| show("with noderotation", day));
        is_played.store(true, Ordering::Relaxed);
        forecast
    });
    let drift = scenario.drift(&forecast, &|day| show("with other settings for drift", day));
    Ok(Forecast { is_example, source, with_daily_windows, drift, ..forecast })
}

fn print(told: &ToldArgs, forecast: &Forecast) -> ExitCode {
    let report = Report::for_simulate(forecast, &CommandLine::of_this_process());
    let page = told.html.iter().map(|path| (path, html::page(&report, None)));
    for (path, text) in page.chain(told.picture.iter().map(|path| (path, picture::file(forecast)))) {
        if let Err(why) = std::fs::write(path, text) {
            return fail(ExitCode::Failed, &format!("writing {}: {why}", path.display())).tell();
        }
    }
    let screen = Screen::stdout(true);
    super::exit::print(&match told.output {
        Format::Text if !told.timeline => text::summary(&report, screen),
        Format::Text | Format::Wide => format!("{}\n{}", text::wide(&report, screen), text::events(forecast, screen)),
        Format::Json => structured(forecast, false),
        Format::Yaml => structured(forecast, true),
    })
}

#[cfg(feature = "cluster")]
impl ClusterArgs {
    /// Nobody who names a cluster wants to hear about an example.
    fn or_named_cluster(mut self) -> Self {
        self.fleet.from_cluster |= self.target.is_named && self.fleet.files.is_empty();
        self
    }
}

impl FleetArgs {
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
