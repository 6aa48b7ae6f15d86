//! Implements `plan`: shows what the next pass would decide and why, without writing anything.

use std::num::NonZeroUsize;

use clap::Args;
use noderotation_core::{
    api::keys::SURGE_PRIORITY_CLASS,
    rotation::context::{Config, LookAhead},
};

use super::{
    connection::{ClusterAccessArgs, Connection},
    exit::{CommandError, ExitCode},
    forecast::{Depth, describe, from_complete_view, read},
    overdue_pass::missed_passes_warning,
    pool_filter::PoolFilterArgs,
    relative_time::TimeFormatter,
    screen::{Format, OutputArgs, Screen, to_json_or_yaml},
    slow_drains,
};
use crate::pass::Look;

mod forecast;
mod model;
mod pool_detail;
mod summary;
mod wide;

use model::Plan;

/// Show whether any node will expire, and what happens next in each NodePool
///
/// Name a NodePool to see why no rotation is starting and when each node will be replaced. Use -o wide to see how the
/// age threshold is derived and, for a single NodePool, the writes of the next pass. This command changes nothing, and
/// doesn't acquire the Lease.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct PlanArgs {
    #[command(flatten)]
    only: PoolFilterArgs,

    /// Test the writes that start a rotation with a server-side dry run. Requires the permissions of a pass
    #[arg(long)]
    rehearse: bool,

    /// The PriorityClass that passes use for placeholder Pods. Used by --rehearse
    #[arg(long, value_name = "NAME", default_value = SURGE_PRIORITY_CLASS, env = "NODEROTATION_PRIORITY_CLASS")]
    priority_class: String,

    /// The cluster-wide limit on rotations in flight [default: the value that passes recorded on the Lease]
    #[arg(long, value_name = "N", env = "NODEROTATION_MAX_IN_FLIGHT")]
    max_in_flight: Option<NonZeroUsize>,

    #[command(flatten)]
    output: OutputArgs,

    #[command(flatten)]
    access: ClusterAccessArgs,
}

const EXAMPLES: &str = "\
Examples:
  # Summarize all NodePools
  noderotation plan

  # Find out why the nodes of NodePool web are not being replaced
  noderotation plan web

  # Also show the age threshold and the writes of the next pass
  noderotation plan web -o wide

  # Show only the NodePools of one RotationPolicy
  noderotation plan --policy nights

  # List the NodePools that have nodes due for replacement
  noderotation plan -o json | jq '.pools[] | select(.due > 0) | .name'";

/// Prints the plan for the selected NodePools, using the scheduled passes' settings as overridden by the flags.
pub(super) fn run(args: PlanArgs) -> ExitCode {
    let adjust = |mut config: Config| {
        config.rehearse = args.rehearse;
        config.max_in_flight = args.max_in_flight.map(NonZeroUsize::get).or(config.max_in_flight);
        config.look_ahead = args.only.pool.clone().map_or(LookAhead::OnlyPace, LookAhead::In);
        config.placeholder.priority_class.clone_from(&args.priority_class);
        config
    };
    args.access.run(async |connection| print_plan(connection, adjust, &args.only, args.output).await)
}

/// Prints what a pass would do, for `run --dry-run`. `config` derives its settings from those on the Lease.
pub(super) async fn print_dry_run(connection: &Connection, config: impl FnOnce(Config) -> Config) -> Result<ExitCode, CommandError> {
    print_plan(connection, config, &PoolFilterArgs::default(), OutputArgs::default()).await
}

/// Reads the cluster and prints the plan. Returns the failure code if an object can't be evaluated or a NodePool's step
/// has an error.
async fn print_plan(
    connection: &Connection,
    adjust: impl FnOnce(Config) -> Config,
    filter: &PoolFilterArgs,
    output: OutputArgs,
) -> Result<ExitCode, CommandError> {
    let (mut look, lease, config) = connection.look(filter, adjust).await?;
    let mut estimates =
        read(connection, &mut look, &config, if filter.pool.is_some() { Depth::All } else { Depth::First(super::forecast::CHECKED) }).await;
    slow_drains::add_known(&look, &config, &mut estimates);
    let mut plan = Plan::new(&look, estimates);
    let is_governed = plan.pools.iter().any(|pool| pool.policy.is_some());
    plan.without_passes = missed_passes_warning(&lease, look.now, config.cadence, plan.calendar).filter(|_| is_governed);
    plan.unlisted_volumes = describe::unlisted_volumes_warning(&look, lease.iter().flatten().find_map(|record| record.last.as_ref()));
    // Users without permission to read Leases still get the plan.
    plan.lease_holder = lease.ok().flatten().and_then(|record| record.held(look.now)).map(|held| held.to_string());
    let screen = Screen::stdout(!output.no_headers);
    let text = render(&plan, filter.pool.is_some(), output.output, screen, TimeFormatter::at(plan.now));
    let is_judged = plan.errors.is_empty() && plan.pools.iter().all(|pool| pool.step.error.is_none());
    Ok(match super::exit::print(&text) {
        ExitCode::Done if !is_judged => ExitCode::Failed,
        code => code,
    })
}

/// Renders the plan in the requested output format. `deep` selects the detailed view of a single NodePool.
pub(super) fn render(plan: &Plan, deep: bool, format: Format, screen: Screen, formatter: TimeFormatter) -> String {
    let headline = if screen.headers { summary::headline(plan, screen) } else { String::new() };
    match format {
        Format::Json => to_json_or_yaml(plan, false),
        Format::Yaml => to_json_or_yaml(plan, true),
        Format::Name => plan.pools.iter().map(|pool| format!("nodepool.karpenter.sh/{}\n", pool.name)).collect(),
        Format::Table if deep => headline + &summary::render_pool(plan, screen),
        Format::Table => headline + &summary::render_pools(plan, screen),
        Format::Wide if deep => headline + &pool_detail::render(plan, screen, formatter),
        Format::Wide => headline + &wide::render(plan, screen, formatter),
    }
}

/// Renders the default screen in a pipe, for tests on simulated clusters.
pub fn default_plan_screen(look: &Look, config: &Config) -> String {
    render(&Plan::new(look, from_complete_view(look, config)), false, Format::Table, Screen::PIPE, TimeFormatter::at(look.now))
}

#[cfg(test)]
pub(super) mod tests;
