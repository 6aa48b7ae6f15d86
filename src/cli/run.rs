//! `run`: one pass.

#![allow(rustdoc::bare_urls, reason = "the comments of flags are their help, in a terminal")]

use std::{ffi::OsString, num::NonZeroUsize, path::PathBuf, time::Duration};

use clap::{
    Args,
    builder::{BoolishValueParser, NonEmptyStringValueParser},
};

use super::{ExitCode, exit::fail, plan, reach::ReachArgs, setup::DEFAULT_PLACEHOLDER_IMAGE, typed};
use crate::{
    api::keys::SURGE_PRIORITY_CLASS,
    kube::{
        connect::of_own_pod,
        lease::Setup,
        query::{Credentials, Prometheus},
    },
    report::{grouping::Grouping, log::LogFormat, push::Gateway},
    rotation::context::Config,
};

mod execute;
mod message;

/// Do one pass: look at every NodePool, take at most one step in each, report, end
///
/// A pass finds the nodes that are due, and takes one step in each governed NodePool: it starts a rotation, checks the
/// new node, begins or checks a drain, or cleans up. It never waits for the cluster. The state of each rotation is
/// written on the objects, and the next pass goes on from there. Start one pass every minute; the CronJob in kustomize/
/// does.
///
/// Every flag can be given as the environment variable named beside it; a flag wins. An empty variable is unset.
#[derive(Debug, Args)]
#[command(after_long_help = EXIT_CODES)]
pub struct RunArgs {
    /// Print the plan instead, as `noderotation plan` does, and write nothing to the cluster
    #[arg(long, env = "NODEROTATION_DRY_RUN", value_parser = BoolishValueParser::new())]
    dry_run: bool,

    /// With --dry-run: try the writes of a start by server-side dry run; needs the rights of a pass
    ///
    /// A real pass always tries them before a start.
    #[arg(long, requires = "dry_run", env = "NODEROTATION_REHEARSE", value_parser = BoolishValueParser::new())]
    rehearse: bool,

    #[command(flatten)]
    reach: ReachArgs,

    /// Note this pass's setup on the Lease, for commands that only read [default: under a Pod's own ServiceAccount]
    #[arg(long, env = "NODEROTATION_SCHEDULED", value_parser = BoolishValueParser::new())]
    scheduled: bool,

    /// How long the whole pass may take, up to 2m; nothing is written after it
    #[arg(long, value_name = "DURATION", default_value = "45s", value_parser = typed::timeout, env = "NODEROTATION_DEADLINE")]
    deadline: Duration,

    /// How long to wait for the Lease while another run holds it [default: not at all]
    ///
    /// If the run that holds it now may take longer, its end is awaited: it may have been killed.
    #[arg(long, value_name = "DURATION", value_parser = typed::timeout, env = "NODEROTATION_WAIT_FOR_LEASE")]
    wait_for_lease: Option<Duration>,

    /// How many NodePools to work on side by side
    #[arg(long, value_name = "N", default_value = "8", value_parser = at_least_one, env = "NODEROTATION_CONCURRENCY")]
    concurrency: NonZeroUsize,

    /// How many rotations may be in flight in the cluster, granted by earliest deadline [default: no limit]
    #[arg(long, value_name = "N", value_parser = at_least_one, env = "NODEROTATION_MAX_IN_FLIGHT")]
    max_in_flight: Option<NonZeroUsize>,

    /// The image of placeholder Pods: anything that does nothing until it is ended
    #[arg(long, value_name = "IMAGE", default_value = DEFAULT_PLACEHOLDER_IMAGE, value_parser = NonEmptyStringValueParser::new(), env = "NODEROTATION_PLACEHOLDER_IMAGE")]
    placeholder_image: String,

    /// The PriorityClass of placeholder Pods
    #[arg(long, value_name = "NAME", default_value = SURGE_PRIORITY_CLASS, value_parser = NonEmptyStringValueParser::new(), env = "NODEROTATION_PRIORITY_CLASS")]
    priority_class: String,

    /// A Secret in the namespace by which the placeholder's image is pulled; may be repeated, or separated by commas
    #[arg(long = "image-pull-secret", value_name = "NAME", value_delimiter = ',', value_parser = NonEmptyStringValueParser::new(), env = "NODEROTATION_IMAGE_PULL_SECRET")]
    image_pull_secrets: Vec<String>,

    /// The Prometheus that evaluates pauseWhile of policies, such as http://prometheus.monitoring:9090
    #[arg(long, value_name = "URL", env = "NODEROTATION_PROMETHEUS")]
    prometheus: Option<String>,

    /// A file with a bearer token for --prometheus
    #[arg(long, value_name = "FILE", requires = "prometheus", env = "NODEROTATION_PROMETHEUS_TOKEN_FILE")]
    prometheus_token_file: Option<PathBuf>,

    /// The password of the user in the address of --prometheus; give it by a Secret
    #[arg(long, value_name = "PASSWORD", env = "NODEROTATION_PROMETHEUS_PASSWORD")]
    prometheus_password: Option<String>,

    /// Headers for --prometheus, one a line, such as "X-Scope-OrgID: team-a"; give them by a Secret
    #[arg(long, value_name = "LINES", env = "NODEROTATION_PROMETHEUS_HEADERS")]
    prometheus_headers: Option<String>,

    #[command(flatten)]
    reporting: ReportingArgs,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Reporting")]
struct ReportingArgs {
    /// The Pushgateway that metrics are pushed to, such as http://pushgateway.monitoring:9091
    #[arg(long, value_name = "URL", env = "NODEROTATION_PUSHGATEWAY")]
    pushgateway: Option<String>,

    /// A label of the pushed group besides job="noderotation", such as cluster=blue; may be repeated, or separated by
    /// commas
    #[arg(long, value_name = "NAME=VALUE", value_delimiter = ',', env = "NODEROTATION_GROUPING")]
    grouping: Vec<Grouping>,

    /// A file that metrics are written to, for a textfile collector; - is standard output
    #[arg(long, value_name = "FILE", env = "NODEROTATION_METRICS_FILE")]
    metrics_file: Option<PathBuf>,

    /// A webhook that gets one message for each window; give it by a Secret
    #[arg(long, value_name = "URL", env = "NODEROTATION_WEBHOOK")]
    webhook: Option<String>,

    /// The form of those messages: slack, or plain for receivers that take only the field text [default: slack]
    #[arg(long, value_name = "FORM", env = "NODEROTATION_WEBHOOK_FORMAT")]
    webhook_format: Option<String>,

    /// The name of this cluster in those messages [default: the label cluster of --grouping]
    #[arg(long, value_name = "NAME", env = "NODEROTATION_CLUSTER_NAME")]
    cluster_name: Option<String>,

    /// The shape of log lines, which go to standard error; NODEROTATION_LOG=debug tells more
    #[arg(long, value_name = "FORMAT", value_enum, default_value_t, env = "NODEROTATION_LOG_FORMAT")]
    log_format: LogFormat,
}

const EXIT_CODES: &str = "\
Exit codes:
    0  done; also when another run holds the Lease, a race was lost, or nothing may start now
    1  at least one pool failed (transport, a refusal, the deadline); the others went on
    2  bad usage or configuration
    3  no connection, or something the program needs isn't served or readable
    4  the Lease ended before the pass did; nothing was written from then on
  130  SIGINT    143  SIGTERM

Examples:
  noderotation run --dry-run
  noderotation run --context staging --wait-for-lease 30s
  noderotation run --pushgateway http://pushgateway.monitoring:9091 --grouping cluster=blue";

fn at_least_one(text: &str) -> Result<NonZeroUsize, &'static str> {
    text.parse().map_err(|_| "write a whole number of at least 1")
}

pub fn run(args: RunArgs) -> ExitCode {
    if args.dry_run {
        return plan::dry_run(&args.reach, &args.config());
    }
    let ReportingArgs { pushgateway, grouping, .. } = &args.reporting;
    let gateway = pushgateway.as_ref().map(|address| Gateway::new(&with_variables(address), grouping)).transpose();
    let address = args.prometheus.as_deref().map(with_variables);
    let credentials = Credentials {
        token_file: args.prometheus_token_file.clone(),
        password: args.prometheus_password.clone(),
        headers: args.prometheus_headers.clone(),
    };
    match (gateway, Prometheus::new(address.as_deref(), credentials)) {
        (Ok(gateway), Ok(prometheus)) => execute::execute(&args, gateway.as_ref(), prometheus),
        (Err(why), _) | (_, Err(why)) => fail(ExitCode::Usage, &why).tell(),
    }
}

/// Fills in `$(NAME)` from the environment. Kubernetes does that only for variables that stand earlier in a container's
/// list, and each patch of kustomize may change their order.
fn with_variables(text: &str) -> String {
    let fill =
        |text: String, (name, value): (OsString, OsString)| text.replace(&format!("$({})", name.display()), &value.to_string_lossy());
    std::env::vars_os().fold(text.to_owned(), fill)
}

impl RunArgs {
    /// The setup that this pass leaves on the Lease.
    fn noted(&self, before: Option<Setup>) -> Option<Setup> {
        let is_scheduled = self.scheduled || of_own_pod(&self.reach.target()).is_some();
        if is_scheduled { Setup::of(&self.config()) } else { before }
    }

    fn config(&self) -> Config {
        let mut config = self.reach.setup.config();
        config.placeholder.image.clone_from(&self.placeholder_image);
        config.placeholder.priority_class.clone_from(&self.priority_class);
        config.placeholder.pull_secrets.clone_from(&self.image_pull_secrets);
        Config { rehearse: self.rehearse || !self.dry_run, max_in_flight: self.max_in_flight.map(NonZeroUsize::get), ..config }
    }
}
