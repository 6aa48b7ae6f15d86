//! Implements `run`: defines the flags of a pass, and validates them before `execute` runs it.

#![allow(rustdoc::bare_urls, reason = "the comments of flags are their help, in a terminal")]

use std::{ffi::OsString, num::NonZeroUsize, path::PathBuf, time::Duration};

use clap::{
    Args,
    builder::{BoolishValueParser, NonEmptyStringValueParser},
};
use noderotation_core::{api::keys::SURGE_PRIORITY_CLASS, rotation::context::Config};

use super::{
    connection::ClusterAccessArgs,
    exit::{ExitCode, fail},
    plan,
    setup::DEFAULT_PLACEHOLDER_IMAGE,
    value_parsers,
};
use crate::{
    kube::{
        connect::of_own_pod,
        lease::Setup,
        prometheus::{Credentials, Prometheus},
    },
    report::{grouping::Grouping, log::LogFormat, push::Gateway},
};

mod execute;
mod webhook_message;

/// Run one pass, as the CronJob does every minute
///
/// A pass finds the nodes that are due for replacement, and takes at most one step in each NodePool that has a policy:
/// it starts a rotation, checks the replacement node, starts or checks a drain, or cleans up. It then reports the
/// result and exits, without waiting for nodes or Pods. The state of each rotation is stored in annotations, so the
/// next pass continues from there.
///
/// Each flag can also be set with the environment variable shown next to it. The flag takes precedence, and an empty
/// variable counts as unset.
#[derive(Debug, Args)]
#[command(after_long_help = EXIT_CODES)]
pub(super) struct RunArgs {
    /// Print the plan, as `noderotation plan` does, and change nothing in the cluster
    #[arg(long, env = "NODEROTATION_DRY_RUN", value_parser = BoolishValueParser::new())]
    dry_run: bool,

    /// With --dry-run, test the writes that start a rotation with a server-side dry run. Requires the permissions of a
    /// pass
    ///
    /// A real pass always does this before it starts a rotation.
    #[arg(long, requires = "dry_run", env = "NODEROTATION_REHEARSE", value_parser = BoolishValueParser::new())]
    rehearse: bool,

    #[command(flatten)]
    access: ClusterAccessArgs,

    /// Record this pass's settings on the Lease, and take none from it [default: on when using a Pod's ServiceAccount]
    #[arg(long, env = "NODEROTATION_SCHEDULED", value_parser = BoolishValueParser::new())]
    scheduled: bool,

    /// The time limit of the whole pass, up to 2m. Nothing is written after it
    #[arg(long, value_name = "DURATION", default_value = "45s", value_parser = value_parsers::parse_timeout, env = "NODEROTATION_DEADLINE")]
    deadline: Duration,

    /// How long to wait for the Lease if another pass holds it [default: don't wait]
    ///
    /// If the current holder's Lease lasts longer, the wait is extended until it expires, because that pass may have
    /// been killed.
    #[arg(long, value_name = "DURATION", value_parser = value_parsers::parse_timeout, env = "NODEROTATION_WAIT_FOR_LEASE")]
    wait_for_lease: Option<Duration>,

    /// If the API server can't be reached or the clock is wrong, exit only this long after the start [default: at once]
    ///
    /// The CronJob sets this. Its next Pod avoids the node of one that is still running.
    #[arg(long, value_name = "DURATION", value_parser = value_parsers::parse_timeout, env = "NODEROTATION_LINGER")]
    linger: Option<Duration>,

    /// The number of NodePools to process in parallel
    #[arg(long, value_name = "N", default_value = "8", value_parser = at_least_one, env = "NODEROTATION_CONCURRENCY")]
    concurrency: NonZeroUsize,

    /// The cluster-wide limit on rotations in flight. Nodes with the earliest deadline start first [default: no limit]
    #[arg(long, value_name = "N", value_parser = at_least_one, env = "NODEROTATION_MAX_IN_FLIGHT")]
    max_in_flight: Option<NonZeroUsize>,

    /// The container image of placeholder Pods. Any image that idles until it is terminated works
    #[arg(long, value_name = "IMAGE", default_value = DEFAULT_PLACEHOLDER_IMAGE, value_parser = NonEmptyStringValueParser::new(), env = "NODEROTATION_PLACEHOLDER_IMAGE")]
    placeholder_image: String,

    /// The PriorityClass of placeholder Pods
    #[arg(long, value_name = "NAME", default_value = SURGE_PRIORITY_CLASS, value_parser = NonEmptyStringValueParser::new(), env = "NODEROTATION_PRIORITY_CLASS")]
    priority_class: String,

    /// An image pull Secret for placeholder Pods, in noderotation's namespace. Can be repeated or comma-separated
    #[arg(long = "image-pull-secret", value_name = "NAME", value_delimiter = ',', value_parser = NonEmptyStringValueParser::new(), env = "NODEROTATION_IMAGE_PULL_SECRET")]
    image_pull_secrets: Vec<String>,

    /// The Prometheus server that evaluates pauseWhile queries, such as http://prometheus.monitoring:9090
    #[arg(long, value_name = "URL", env = "NODEROTATION_PROMETHEUS")]
    prometheus: Option<String>,

    /// A file that contains a bearer token for --prometheus
    #[arg(long, value_name = "FILE", requires = "prometheus", env = "NODEROTATION_PROMETHEUS_TOKEN_FILE")]
    prometheus_token_file: Option<PathBuf>,

    /// The password for the user in the --prometheus URL. Set it from a Secret
    #[arg(long, value_name = "PASSWORD", env = "NODEROTATION_PROMETHEUS_PASSWORD")]
    prometheus_password: Option<String>,

    /// HTTP headers for --prometheus, one per line, such as "X-Scope-OrgID: team-a". Set them from a Secret
    #[arg(long, value_name = "LINES", env = "NODEROTATION_PROMETHEUS_HEADERS")]
    prometheus_headers: Option<String>,

    #[command(flatten)]
    reporting: ReportingArgs,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Reporting")]
struct ReportingArgs {
    /// The Pushgateway to push metrics to, such as http://pushgateway.monitoring:9091
    #[arg(long, value_name = "URL", env = "NODEROTATION_PUSHGATEWAY")]
    pushgateway: Option<String>,

    /// A Pushgateway grouping label in addition to job="noderotation", such as cluster=blue. Can be repeated or
    /// comma-separated
    #[arg(long, value_name = "NAME=VALUE", value_delimiter = ',', env = "NODEROTATION_GROUPING")]
    grouping: Vec<Grouping>,

    /// A file to write metrics to, for a textfile collector. Use - for standard output
    #[arg(long, value_name = "FILE", env = "NODEROTATION_METRICS_FILE")]
    metrics_file: Option<PathBuf>,

    /// A webhook that receives a summary of each maintenance window. Set it from a Secret
    #[arg(long, value_name = "URL", env = "NODEROTATION_WEBHOOK")]
    webhook: Option<String>,

    /// The format of webhook messages: slack, or plain for receivers that accept only a text field [default: slack]
    #[arg(long, value_name = "FORM", env = "NODEROTATION_WEBHOOK_FORMAT")]
    webhook_format: Option<String>,

    /// The name of this cluster in webhook messages [default: the cluster label of --grouping]
    #[arg(long, value_name = "NAME", env = "NODEROTATION_CLUSTER_NAME")]
    cluster_name: Option<String>,

    /// The format of the log, which goes to standard error. Set NODEROTATION_LOG=debug for debug logs
    #[arg(long, value_name = "FORMAT", value_enum, default_value_t, env = "NODEROTATION_LOG_FORMAT")]
    log_format: LogFormat,
}

const EXIT_CODES: &str = "\
Exit codes:
  0    Success, even if no rotation could start, another pass holds the Lease,
       or a write lost a race with another client
  1    At least one NodePool failed: a network error, a rejected write, or
       --deadline. The other NodePools were still processed
  2    Invalid usage or configuration
  3    No connection, or a required API is missing or not readable
  4    The Lease expired during the pass. Nothing was written after that
  130  Interrupted by SIGINT
  143  Terminated by SIGTERM

Examples:
  # Show what a pass would do
  noderotation run --dry-run

  # Run a pass from your own machine, with debug logs
  NODEROTATION_LOG=debug noderotation run --context staging --wait-for-lease 30s

  # Push metrics after the pass
  noderotation run --pushgateway http://pushgateway.monitoring:9091 \\
    --grouping cluster=blue";

/// Parses a whole number of at least 1.
fn at_least_one(text: &str) -> Result<NonZeroUsize, &'static str> {
    text.parse().map_err(|_| "use a whole number of at least 1")
}

/// Runs one pass, or prints its plan with `--dry-run`. An invalid Pushgateway or Prometheus setting is a usage error.
pub(super) fn run(args: RunArgs) -> ExitCode {
    if args.dry_run {
        return args.access.run(async |connection| {
            let mut connection = connection.with_implicit_rollouts(args.are_rollouts_implicit());
            connection.settings.deadline = args.deadline;
            plan::print_dry_run(&connection, |recorded| args.config_over(Setup::of(&recorded))).await
        });
    }
    let ReportingArgs { pushgateway, grouping, .. } = &args.reporting;
    let gateway = pushgateway.as_ref().map(|address| Gateway::new(&expand_variables(address), grouping)).transpose();
    let address = args.prometheus.as_deref().map(expand_variables);
    let credentials = Credentials {
        token_file: args.prometheus_token_file.clone(),
        password: args.prometheus_password.clone(),
        headers: args.prometheus_headers.clone(),
    };
    match (gateway, Prometheus::new(address.as_deref(), credentials)) {
        (Ok(gateway), Ok(prometheus)) => execute::execute(&args, gateway.as_ref(), prometheus),
        (Err(why), _) | (_, Err(why)) => fail(ExitCode::Usage, &why).report(),
    }
}

/// Expands `$(NAME)` references from the environment. Kubernetes only expands variables that are defined earlier in the
/// container's list, and any kustomize patch can change that order.
fn expand_variables(text: &str) -> String {
    let fill =
        |text: String, (name, value): (OsString, OsString)| text.replace(&format!("$({})", name.display()), &value.to_string_lossy());
    std::env::vars_os().fold(text.to_owned(), fill)
}

impl RunArgs {
    /// Returns the settings to record on the Lease: this pass's own if the CronJob runs it, and otherwise the
    /// previously recorded ones (`before`).
    fn setup_to_record(&self, before: Option<Setup>) -> Option<Setup> {
        if self.is_scheduled() { Setup::of(&self.config()) } else { before }
    }

    fn is_scheduled(&self) -> bool {
        self.scheduled || of_own_pod(&self.access.target()).is_some()
    }

    /// Whether only the Lease can turn on `--rollouts`.
    fn are_rollouts_implicit(&self) -> bool {
        !self.is_scheduled() && !self.access.setup.rollouts
    }

    /// Returns the settings of this pass. An unscheduled one takes those that it wasn't given from the scheduled passes
    /// (`recorded`), or it would evict Pods that they roll out. The cadence is always its own.
    fn config_over(&self, recorded: Option<Setup>) -> Config {
        let mut config = self.config();
        if self.is_scheduled() {
            return config;
        }
        let Some(recorded) = recorded else { return config };
        // Only a variable can turn a switch off.
        let is_unset = |variable| std::env::var_os(variable).is_none_or(|value| value.is_empty());
        let mut taken = Vec::new();
        if recorded.rollouts && !config.rollouts && is_unset("NODEROTATION_ROLLOUTS") {
            config.rollouts = true;
            taken.push("--rollouts".to_owned());
        }
        if recorded.drains && !config.drains && is_unset("NODEROTATION_DRAINS") {
            config.drains = true;
            taken.push("--drains".to_owned());
        }
        if let (None, Some(max)) = (config.max_in_flight, recorded.max_in_flight) {
            config.max_in_flight = Some(max.get());
            taken.push(format!("--max-in-flight={max}"));
        }
        if !taken.is_empty() {
            tracing::info!("using the flags that scheduled passes have recorded on the Lease: {}", taken.join(" "));
        }
        config
    }

    /// Returns the pass settings that the flags select.
    fn config(&self) -> Config {
        let mut config = self.access.setup.config();
        config.placeholder.image.clone_from(&self.placeholder_image);
        config.placeholder.priority_class.clone_from(&self.priority_class);
        config.placeholder.pull_secrets.clone_from(&self.image_pull_secrets);
        Config { rehearse: self.rehearse || !self.dry_run, max_in_flight: self.max_in_flight.map(NonZeroUsize::get), ..config }
    }
}
