//! Parses the command line and dispatches to one module per command. Doc comments on arguments are the help text.

use clap::{
    CommandFactory, FromArgMatches, Parser, Subcommand,
    error::{ContextKind, ContextValue},
};

use crate::CRD;

#[cfg(feature = "cluster")]
mod abort;
mod calendar;
mod check;
mod cluster_flags;
mod completion;
#[cfg(feature = "cluster")]
mod confirmation;
#[cfg(feature = "cluster")]
pub(crate) mod connection;
pub(crate) mod exit;
#[cfg(feature = "cluster")]
mod forecast;
#[cfg(feature = "cluster")]
mod freeze;
mod init;
mod lifetime;
#[cfg(feature = "cluster")]
mod nodes;
mod objects;
#[cfg(feature = "cluster")]
mod open;
#[cfg(feature = "cluster")]
mod outcomes;
#[cfg(feature = "cluster")]
mod overdue_pass;
#[cfg(feature = "cluster")]
mod plan;
#[cfg(feature = "cluster")]
mod pool_filter;
#[cfg(feature = "cluster")]
mod preview;
#[cfg(feature = "cluster")]
mod relative_time;
#[cfg(feature = "cluster")]
mod rotate;
#[cfg(feature = "cluster")]
mod run;
mod screen;
pub mod setup;
mod simulate;
#[cfg(feature = "cluster")]
mod slow_drains;
#[cfg(feature = "cluster")]
mod status;
mod value_parsers;

pub use exit::ExitCode;
use exit::print;
#[cfg(feature = "cluster")]
pub use {
    nodes::default_nodes_screen,
    plan::default_plan_screen,
    status::{default_status_screen, wide_status_screen},
};

/// Replaces Karpenter nodes before they expire, inside maintenance windows.
///
/// Karpenter expires a node when its NodeClaim reaches expireAfter: at any hour, and regardless of NodePool disruption
/// budgets. noderotation replaces the node earlier, in the maintenance windows of a RotationPolicy. It has Karpenter
/// launch a replacement node, waits until that node is Ready, and then deletes the old NodeClaim. Karpenter drains the
/// old node and respects PodDisruptionBudgets until terminationGracePeriod ends.
///
/// Replacing one node is called a rotation. No controller runs: a CronJob starts `noderotation run` every minute, and
/// each of these short runs is called a pass.
#[derive(Debug, Parser)]
#[command(name = "noderotation", version = env!("BUILT_VERSION"), max_term_width = 100, after_help = EXAMPLES)]
pub struct Cli {
    #[command(subcommand)]
    command: Command,
}

const EXAMPLES: &str = "\
Examples:
  # Check for problems, and see what happened in the last window
  noderotation status

  # Pause rotations in all NodePools
  noderotation freeze --all

  # See whether any node will expire, and what happens next
  noderotation plan

  # See when each node is replaced, and whether any is older than 21 days
  noderotation nodes --max-age 21d

  # Generate RotationPolicies for this cluster, without changing it
  noderotation init --window \"daily 01:00-05:00\"

  # Validate policy files, without a cluster
  noderotation check policies/

  # Forecast a month for an example fleet, without a cluster
  noderotation simulate

  # Run one pass from your own machine
  noderotation run --context staging

Use `noderotation COMMAND --help` for details and more examples.
Exit codes are listed in `noderotation run --help`.";

#[derive(Debug, Subcommand)]
enum Command {
    #[cfg(feature = "cluster")]
    #[command(flatten)]
    OnCluster(OnCluster),
    Init(Box<init::InitArgs>),
    Check(check::CheckArgs),
    Simulate(Box<simulate::SimulateArgs>),
    /// Print the RotationPolicy CustomResourceDefinition as YAML
    #[command(after_help = "Examples:\n  noderotation crd | kubectl apply -f -")]
    Crd,
    Completion(completion::CompletionArgs),
}

/// Commands that need a cluster.
#[cfg(feature = "cluster")]
#[derive(Debug, Subcommand)]
enum OnCluster {
    Run(Box<run::RunArgs>),
    Plan(plan::PlanArgs),
    Status(status::StatusArgs),
    Nodes(nodes::NodesArgs),
    Freeze(freeze::FreezeArgs),
    Unfreeze(freeze::UnfreezeArgs),
    Open(open::OpenArgs),
    Close(open::CloseArgs),
    Rotate(rotate::RotateArgs),
    Abort(abort::AbortArgs),
}

impl Cli {
    /// Parses the arguments of this process. Exits after printing help, a usage error, or shell completions.
    ///
    /// If the program runs as a kubectl plugin (a file named `kubectl-noderotation`), help shows `kubectl
    /// noderotation`.
    pub fn parse_arguments() -> Self {
        let arguments: Vec<_> = std::env::args_os().collect();
        if let Some(question) = completion::CompletionRequest::from_arguments(&arguments) {
            std::process::exit(question.print_matches() as i32);
        }
        let is_empty = |flag: &clap::Arg| flag.get_env().and_then(std::env::var_os).is_some_and(|value| value.is_empty());
        // Help must not show the values of variables: they may hold a password.
        let prepared = |flag| if is_empty(&flag) { flag.env(None) } else { flag.hide_env_values(true) };
        let mut command = Self::command().mut_subcommands(|command| command.mut_args(prepared));
        #[cfg(feature = "cluster")]
        for name in ["freeze", "unfreeze", "close"] {
            let hidden =
                |flag: clap::Arg| if ["cadence", "rollouts", "drains"].contains(&flag.get_id().as_str()) { flag.hide(true) } else { flag };
            command = command.mut_subcommand(name, |command| command.mut_args(hidden));
        }
        let name = arguments.first().and_then(|program| std::path::Path::new(program).file_stem()?.to_str());
        if name.is_some_and(|name| name.starts_with("kubectl-")) {
            command = command.bin_name("kubectl noderotation");
        }
        let parsed = command.try_get_matches().and_then(|matches| Self::from_arg_matches(&matches));
        parsed.unwrap_or_else(|error| exit::exit_with_usage(&suggest_synonym(ask_for_pool(error, &arguments))))
    }

    /// Runs the parsed command, and returns its exit code.
    pub fn execute(self) -> ExitCode {
        match self.command {
            #[cfg(feature = "cluster")]
            Command::OnCluster(command) => command.execute(),
            Command::Init(args) => init::run(&args),
            Command::Check(args) => check::run(args),
            Command::Simulate(args) => simulate::run(*args),
            Command::Crd => print(CRD),
            Command::Completion(args) => completion::run(args),
        }
    }
}

/// Replaces clap's error if a command that takes a NodePool or `--all` has got neither.
fn ask_for_pool(error: clap::Error, arguments: &[std::ffi::OsString]) -> clap::Error {
    let takes_all = arguments.get(1).is_some_and(|command| ["freeze", "unfreeze", "open", "close"].iter().any(|name| command == name));
    let lacks_pool = error.get(ContextKind::InvalidArg) == Some(&ContextValue::Strings(vec!["<POOL>".into()]));
    if takes_all && lacks_pool { clap::Error::raw(error.kind(), "name a NodePool, or use --all\n") } else { error }
}

/// Suggests the command that has the meaning of an unknown one. clap only knows which commands are spelled alike.
fn suggest_synonym(mut error: clap::Error) -> clap::Error {
    let meant = match error.get(ContextKind::InvalidSubcommand).map(ToString::to_string).as_deref() {
        Some("pause" | "stop" | "suspend") => "freeze",
        Some("resume" | "unpause") => "unfreeze",
        Some("cancel") => "abort",
        Some("history") => "nodes --replaced",
        _ => return error,
    };
    error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(vec![meant.into()]));
    error
}

#[cfg(feature = "cluster")]
impl OnCluster {
    /// Runs a command that needs a cluster, and returns its exit code.
    fn execute(self) -> ExitCode {
        match self {
            Self::Run(args) => run::run(*args),
            Self::Plan(args) => plan::run(args),
            Self::Status(args) => status::run(args),
            Self::Nodes(args) => nodes::run(args),
            Self::Freeze(args) => args.confirmation.run(async |connection| freeze::freeze(&args, connection).await),
            Self::Unfreeze(args) => args.confirmation.run(async |connection| freeze::unfreeze(&args, connection).await),
            Self::Open(args) => args.confirmation.run(async |connection| open::open(&args, connection).await),
            Self::Close(args) => args.confirmation.run(async |connection| open::close(&args, connection).await),
            Self::Rotate(args) => args.confirmation.run(async |connection| rotate::rotate(&args, connection).await),
            Self::Abort(args) => args.confirmation.run(async |connection| abort::abort(&args, connection).await),
        }
    }
}

#[cfg(test)]
mod tests;
