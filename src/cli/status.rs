//! Implements `status`: shows problems, rotations in flight, the results of earlier rotations, and whether passes run.

use std::time::Duration;

use clap::{ArgAction, Args};
use noderotation_core::{
    rotation::context::{Config, LookAhead},
    view::Need,
};

use super::{
    connection,
    connection::{ClusterAccessArgs, Connection},
    exit::{CommandError, ExitCode, fail, print},
    forecast,
    forecast::Depth,
    pool_filter::PoolFilterArgs,
    relative_time::TimeFormatter,
    screen::{CLEAR, Format, OutputArgs, Screen, to_json_or_yaml},
    slow_drains,
};
use crate::{
    cluster::Cluster,
    kube::{lease::Record, stop::Stop},
    pass::Look,
};

mod clusters;
mod failed_attempts;
mod failed_rollouts;
mod freezes;
mod history;
mod incidents;
mod model;
mod next_node;
mod note;
mod outlook;
mod problems;
mod rotations;
mod summary;
mod wide;

use model::Status;

/// The refresh interval of `--watch`.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);

const CONTEXT: &str = "A kubeconfig context, or a pattern such as '*prod-*'. Can be repeated";
const EXAMPLES: &str = "\
Examples:
  # Follow the rotations in the current cluster
  noderotation status --watch

  # Check several clusters at once
  noderotation status --context '*prod-*' --context staging

  # In a script: fail if any cluster needs action
  noderotation status --context '*' --exit-code -o json";

/// Show problems, rotations in flight, and the results of the last window
///
/// Start here when an alert fires. Workloads that are down come first, then the other problems. They are followed
/// by each NodePool restart, drift replacement and rotation with what it is waiting for, the results of the last
/// maintenance window, and whether the CronJob's passes are running. Use -o wide for all details, attempts and totals.
/// This command changes nothing.
///
/// If you repeat --context or use a * in it, the clusters are queried in parallel and listed one per row, the most
/// serious first. The exit code is then 3 if a cluster doesn't respond or doesn't have noderotation installed.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES, mut_arg("context", |flag| flag.action(ArgAction::Append).help(CONTEXT)))]
pub(super) struct StatusArgs {
    #[command(flatten)]
    only: PoolFilterArgs,

    /// Refresh every two seconds until you press Ctrl-C
    #[arg(short, long)]
    watch: bool,

    /// Exit with code 1 if any action is needed
    #[arg(long)]
    exit_code: bool,

    #[command(flatten)]
    output: OutputArgs,

    #[command(flatten)]
    access: ClusterAccessArgs,
}

/// Prints the status of one cluster, or of several if `--context` is repeated or has a pattern.
pub(super) fn run(args: StatusArgs) -> ExitCode {
    let contexts = &args.access.connection.context;
    if contexts.len() > 1 || contexts.iter().any(|name| name.contains('*')) {
        return connection::run_interactive(async |stop| show_clusters(&args, stop).await);
    }
    args.access.run(async |connection| show_cluster(&args, connection).await)
}

/// Reads one cluster, and builds the status of the selected NodePools.
async fn read_status(filter: &PoolFilterArgs, connection: &Connection) -> Result<Status, CommandError> {
    let (mut look, lease, config) = connection.look(filter, |config| Config { look_ahead: LookAhead::Everywhere, ..config }).await?;
    let mut estimates = forecast::read(connection, &mut look, &config, Depth::First(forecast::CHECKED)).await;
    slow_drains::read_blocking_pods(connection, &mut look, &config, &mut estimates).await;
    if !config.rollouts {
        // No decision needs the Namespaces here, but `status` reports a label that has no effect.
        connection.unchecked_session().read(&mut look.view, &[Need::RolloutNamespaces].into()).await;
    }
    Ok(Status::new(&look, &estimates, lease.map_err(|failure| failure.to_string()), &config))
}

/// Prints one row for each selected cluster, repeatedly with `--watch`, and returns the exit code.
async fn show_clusters(args: &StatusArgs, stop: &Stop) -> Result<ExitCode, CommandError> {
    if args.output.output == Format::Name {
        return Err(fail(ExitCode::Usage, "-o name requires a single context, because NodeClaim names don't identify the cluster"));
    }
    loop {
        let all = clusters::query_all(&args.access, stop, async |connection| read_status(&args.only, connection).await).await?;
        let screen = Screen::stdout(!args.output.no_headers);
        let printed = print_update(args, screen, &clusters::render(&all, args.output.output, screen));
        if !args.watch || printed != ExitCode::Done || wait_for_refresh(stop).await {
            let answers = || all.clusters.iter().map(|cluster| cluster.status.as_ref());
            let is_silent = answers().any(|status| status.is_none());
            return Ok(if is_silent {
                ExitCode::NotConnected
            } else {
                exit_code(args, printed, answers().flatten().any(Status::needs_action))
            });
        }
    }
}

/// Prints one update. With `--watch` on a terminal, it replaces the previous one and is truncated to the screen.
fn print_update(args: &StatusArgs, screen: Screen, text: &str) -> ExitCode {
    print(&if args.watch && screen.width.is_some() { format!("{CLEAR}{}", screen.truncate_to_height(text)) } else { text.into() })
}

/// Returns the failure code if `--exit-code` is set and action is needed, and `printed` otherwise.
fn exit_code(args: &StatusArgs, printed: ExitCode, needs_action: bool) -> ExitCode {
    if args.exit_code && needs_action { ExitCode::Failed } else { printed }
}

/// Prints the status of a single cluster, repeatedly with `--watch`, and returns the exit code.
async fn show_cluster(args: &StatusArgs, connection: &Connection) -> Result<ExitCode, CommandError> {
    let stop = &connection.settings.stop;
    let mut shown = false;
    loop {
        let status = match read_status(&args.only, connection).await {
            Ok(status) => Status { context: args.access.connection.context.first().cloned(), ..status },
            // After the first success, `--watch` prints a failure and continues.
            Err(error) if shown && stop.requested().is_none() => {
                error.report();
                wait_for_refresh(stop).await;
                continue;
            }
            Err(error) => return Err(error),
        };
        // The terminal may have been resized.
        let screen = Screen::stdout(!args.output.no_headers);
        let text = render(&status, args.output.output, screen, TimeFormatter { now: status.now, zone: Some(status.calendar.zone) });
        let printed = print_update(args, screen, &text);
        shown = true;
        if !args.watch || printed != ExitCode::Done || wait_for_refresh(stop).await {
            return Ok(exit_code(args, printed, status.needs_action()));
        }
    }
}

/// Waits for the next refresh of `--watch`. Returns `true` if a signal arrived first.
async fn wait_for_refresh(stop: &Stop) -> bool {
    tokio::time::timeout(REFRESH_INTERVAL, stop.wait()).await.is_ok()
}

/// Renders the status in the requested output format.
pub(super) fn render(status: &Status, format: Format, screen: Screen, formatter: TimeFormatter) -> String {
    match format {
        Format::Json => to_json_or_yaml(status, false),
        Format::Yaml => to_json_or_yaml(status, true),
        Format::Name => status.in_flight.iter().map(|flight| format!("nodeclaim.karpenter.sh/{}\n", flight.claim)).collect(),
        Format::Table => summary::render(status, screen),
        Format::Wide if screen.headers => {
            let history = screen.lines(&summary::describe_history(status));
            summary::full_headline(status, screen) + &history + "\n" + &wide::render(status, screen, formatter)
        }
        Format::Wide => wide::render(status, screen, formatter),
    }
}

/// Renders the default screen in a pipe, right after a pass, for tests on simulated clusters.
pub fn default_status_screen(look: &Look, config: &Config) -> String {
    summary::render(&after_pass(look, config), Screen::PIPE)
}

/// The same for `-o wide`.
pub fn wide_status_screen(look: &Look, config: &Config) -> String {
    render(&after_pass(look, config), Format::Wide, Screen::PIPE, TimeFormatter { now: look.now, zone: None })
}

/// Builds the status from what a decision has read, as if a pass had just released the Lease.
fn after_pass(look: &Look, config: &Config) -> Status {
    let lease = Record::read(&serde_json::json!({"spec": {"holderIdentity": "", "renewTime": look.now}}));
    Status::new(look, &forecast::from_complete_view(look, config), Ok(Some(lease)), config)
}

#[cfg(test)]
pub(super) mod tests;
