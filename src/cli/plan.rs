//! `plan`: shows the next pass's decision and its reasons, and writes nothing.

use std::num::NonZeroUsize;

use clap::Args;

use super::{
    ExitCode,
    exit::Ended,
    only::OnlyArgs,
    reach::{ReachArgs, Reached},
    screen::{Format, OutputArgs, Screen, structured},
    when::Reader,
};
use crate::{
    api::keys::SURGE_PRIORITY_CLASS,
    rotation::context::{Config, LookAhead},
};

mod deep;
pub(super) mod forecast;
mod model;
mod table;

use model::Plan;

/// Show what the next pass would do with each NodePool, and why
///
/// Prints a table of the pools: policy, window, age threshold A, guaranteed chances K, starts per window C, the
/// rotation in flight, and the number of nodes that are due. With POOL: the derivation with its numbers, the gates, the
/// candidates in order, the writes of the next step with their preconditions, and the nodes that the next windows will
/// rotate. Reads only, and needs no Lease.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct PlanArgs {
    #[command(flatten)]
    only: OnlyArgs,

    /// Also try the writes of a start by server-side dry run; needs the rights of a pass
    #[arg(long)]
    rehearse: bool,

    /// The --priority-class of passes, for --rehearse
    #[arg(long, value_name = "NAME", default_value = SURGE_PRIORITY_CLASS, env = "NODEROTATION_PRIORITY_CLASS")]
    priority_class: String,

    /// The --max-in-flight of passes [default: no limit]
    #[arg(long, value_name = "N", env = "NODEROTATION_MAX_IN_FLIGHT")]
    max_in_flight: Option<NonZeroUsize>,

    #[command(flatten)]
    output: OutputArgs,

    #[command(flatten)]
    reach: ReachArgs,
}

const EXAMPLES: &str = "\
Examples:
  noderotation plan
  noderotation plan web
  noderotation plan --policy nights -o wide
  noderotation plan -o json | jq '.pools[] | select(.due > 0) | .name'";

pub fn run(args: PlanArgs) -> ExitCode {
    let max_in_flight = args.max_in_flight.map(NonZeroUsize::get);
    let look_ahead = args.only.pool.clone().map_or(LookAhead::Nowhere, LookAhead::In);
    let mut config = Config { rehearse: args.rehearse, max_in_flight, look_ahead, ..args.reach.setup.config() };
    config.placeholder.priority_class = args.priority_class;
    args.reach.run(async |reached| plan(reached, &config, &args.only, args.output).await)
}

/// Prints the plan of a pass with these settings.
pub fn dry_run(reach: &ReachArgs, config: &Config) -> ExitCode {
    reach.run(async |reached| plan(reached, config, &OnlyArgs::default(), OutputArgs::default()).await)
}

async fn plan(reached: &Reached, config: &Config, only: &OnlyArgs, output: OutputArgs) -> Result<ExitCode, Ended> {
    let (look, lease) = reached.look(config, only).await?;
    let mut plan = Plan::of(&look, config);
    // Operators without the right to read Leases still get the plan.
    plan.lease_holder = lease.ok().flatten().and_then(|record| record.held(look.now)).map(|held| held.to_string());
    let screen = Screen::stdout(!output.no_headers);
    let text = render(&plan, only.pool.is_some(), output.output, screen, Reader::at(plan.now));
    let is_judged = plan.errors.is_empty() && plan.pools.iter().all(|pool| pool.step.error.is_none());
    Ok(match super::exit::print(&text) {
        ExitCode::Done if !is_judged => ExitCode::Failed,
        code => code,
    })
}

/// The plan in this format; in depth for a single pool.
pub fn render(plan: &Plan, deep: bool, format: Format, screen: Screen, reader: Reader) -> String {
    match format {
        Format::Json => structured(plan, false),
        Format::Yaml => structured(plan, true),
        Format::Name => plan.pools.iter().map(|pool| format!("nodepool.karpenter.sh/{}\n", pool.name)).collect(),
        Format::Table | Format::Wide if deep => deep::text(plan, screen, reader),
        Format::Table => table::text(plan, false, screen, reader),
        Format::Wide => table::text(plan, true, screen, reader),
    }
}

#[cfg(test)]
mod tests;
