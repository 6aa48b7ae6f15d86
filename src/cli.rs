//! The command line: one file for each command, and the exit codes. Doc comments on the arguments are the help text.

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};

use crate::CRD;

#[cfg(feature = "cluster")]
mod abort;
mod calendar;
mod check;
mod completion;
#[cfg(feature = "cluster")]
mod consent;
mod exit;
#[cfg(feature = "cluster")]
mod forecast;
#[cfg(feature = "cluster")]
mod freeze;
#[cfg(feature = "cluster")]
mod hanging;
mod init;
mod lifetime;
#[cfg(feature = "cluster")]
mod nodes;
mod objects;
#[cfg(feature = "cluster")]
mod only;
#[cfg(feature = "cluster")]
mod open;
#[cfg(feature = "cluster")]
mod outcomes;
#[cfg(feature = "cluster")]
mod plan;
#[cfg(feature = "cluster")]
pub mod reach;
#[cfg(feature = "cluster")]
mod rotate;
#[cfg(feature = "cluster")]
mod run;
mod screen;
pub mod setup;
mod simulate;
#[cfg(feature = "cluster")]
mod status;
mod typed;
#[cfg(feature = "cluster")]
mod when;

pub use exit::ExitCode;
use exit::print;

/// Replaces Karpenter nodes before they expire, inside maintenance windows, make-before-break.
///
/// Karpenter ends a node at its NodeClaim's creation + expireAfter, at any hour and outside disruption budgets. This
/// program replaces each node earlier, inside the windows of a RotationPolicy. It makes Karpenter start a new node in
/// the same NodePool, waits until that node is Ready, and deletes the old NodeClaim. Karpenter then drains the old
/// node, and PodDisruptionBudgets are respected. Each run is one short pass; a CronJob starts one every minute.
#[derive(Debug, Parser)]
#[command(name = "noderotation", version, max_term_width = 100, after_help = EXAMPLES)]
pub struct Cli {
    #[command(subcommand)]
    command: Command,
}

const EXAMPLES: &str = "\
Examples:
  noderotation simulate                      a month of a made-up fleet, with noderotation and without
  noderotation init --window \"daily 01:00-05:00\"   the policies for this cluster. Reads only
  noderotation crd | kubectl apply -f -      install the RotationPolicy CRD
  noderotation check policies/               would these policies work? Needs no cluster
  noderotation plan                          will nodes expire, and what comes next? Reads only
  noderotation status --watch                what is going on, and what happened last night?
  noderotation nodes --max-age 21d           when does each node go, and is any too old?
  noderotation run --context staging         one pass, from a laptop

`noderotation run --help` tells the exit codes.";

#[derive(Debug, Subcommand)]
enum Command {
    #[cfg(feature = "cluster")]
    #[command(flatten)]
    OnCluster(OnCluster),
    Init(Box<init::InitArgs>),
    Check(check::CheckArgs),
    Simulate(Box<simulate::SimulateArgs>),
    /// Print the RotationPolicy CustomResourceDefinition as YAML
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
    /// Parses the command line. If the program runs as a plugin of kubectl (a file named `kubectl-noderotation`), help
    /// shows `kubectl noderotation`. Help, mistakes and a shell's question for completions end the process.
    pub fn typed() -> Self {
        let arguments: Vec<_> = std::env::args_os().collect();
        if let Some(question) = completion::Question::of(&arguments) {
            std::process::exit(question.answer() as i32);
        }
        let is_empty = |flag: &clap::Arg| flag.get_env().and_then(std::env::var_os).is_some_and(|value| value.is_empty());
        // Help must not show the values of variables: they may hold a password.
        let prepared = |flag| if is_empty(&flag) { flag.env(None) } else { flag.hide_env_values(true) };
        let mut command = Self::command().mut_subcommands(|command| command.mut_args(prepared));
        let name = arguments.first().and_then(|program| std::path::Path::new(program).file_stem()?.to_str());
        if name.is_some_and(|name| name.starts_with("kubectl-")) {
            command = command.bin_name("kubectl noderotation");
        }
        command.try_get_matches().and_then(|matches| Self::from_arg_matches(&matches)).unwrap_or_else(|error| exit::usage(&error))
    }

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

#[cfg(feature = "cluster")]
impl OnCluster {
    fn execute(self) -> ExitCode {
        match self {
            Self::Run(args) => run::run(*args),
            Self::Plan(args) => plan::run(args),
            Self::Status(args) => status::run(args),
            Self::Nodes(args) => nodes::run(args),
            Self::Freeze(args) => args.consent.run(async |reached| freeze::freeze(&args, reached).await),
            Self::Unfreeze(args) => args.consent.run(async |reached| freeze::unfreeze(&args, reached).await),
            Self::Open(args) => args.consent.run(async |reached| open::open(&args, reached).await),
            Self::Close(args) => args.consent.run(async |reached| open::close(&args, reached).await),
            Self::Rotate(args) => args.consent.run(async |reached| rotate::rotate(&args, reached).await),
            Self::Abort(args) => args.consent.run(async |reached| abort::abort(&args, reached).await),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }
}
