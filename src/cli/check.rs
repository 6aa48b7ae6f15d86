//! `check`: judges policy files without a cluster, on a laptop or in CI.

use std::path::PathBuf;

use chrono::TimeDelta;
use clap::{Args, ValueEnum};

use super::{
    ExitCode,
    exit::{fail, print, print_commands},
    objects::Input,
    screen::Screen,
    typed,
};
use crate::{
    api::{karpenter::NodePool, time::Time},
    clock::wall,
};

mod answer;
mod ci;
mod judge;
mod show;

use judge::{Terms, judge};

/// Validate RotationPolicy files without a cluster
///
/// Reads files, and the .yaml, .yml and .json files in folders. Hidden files and objects of other kinds are ignored.
/// Each problem is shown with its file, line and field, and with an example of a right value. NodePools in the files
/// are judged with the policy that would govern them. If there are none, --expire-after and --tgp stand for one.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct CheckArgs {
    /// Files or folders to read; - is standard input
    #[arg(required_unless_present = "filenames", value_name = "FILE")]
    files: Vec<PathBuf>,

    /// The same, as kubectl takes it; may be repeated
    #[arg(short = 'f', long = "filename", value_name = "FILE")]
    filenames: Vec<PathBuf>,

    /// The expireAfter of nodes to judge every policy against: a duration or Never
    #[arg(long, value_name = "DURATION", value_parser = typed::expire_after)]
    expire_after: Option<String>,

    /// Their terminationGracePeriod [default: unset]
    #[arg(long, value_name = "DURATION", value_parser = typed::tgp, requires = "expire_after")]
    tgp: Option<String>,

    /// The number of nodes of each pool, for the findings on throughput
    #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
    nodes: usize,

    /// How often passes are started; deadlines leave room for four of them
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = typed::span)]
    cadence: TimeDelta,

    /// The day or instant to look at windows from [default: now]
    #[arg(long, value_name = "TIME", value_parser = typed::instant)]
    at: Option<Time>,

    /// Output format
    #[arg(short, long, value_name = "FORMAT", value_enum, default_value_t)]
    output: Format,
}

const EXAMPLES: &str = "\
Exit codes:
  0  the API server would accept every policy, and rotations would start
  1  a policy or a NodePool is invalid, a finding is fatal, or maxAge can't be kept
  2  there is no RotationPolicy, or policies are in conflict; bad usage, or a file can't be read

Examples:
  noderotation check policies/
  noderotation check --expire-after 336h --tgp 1h --nodes 40 nights.yaml
  kubectl get nodepools -o yaml | noderotation check - policies/";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
enum Format {
    /// For people
    #[default]
    Text,
    /// The same with the numbers behind the age threshold
    Wide,
    /// One JSON object
    Json,
    /// SARIF 2.1.0, for code scanning
    Sarif,
    /// Annotations in a workflow of GitHub Actions
    Github,
}

pub fn run(args: CheckArgs) -> ExitCode {
    let input = match Input::default().read(&[args.files, args.filenames].concat()) {
        Ok(input) => input,
        Err(why) => return fail(ExitCode::Usage, &why).tell(),
    };
    let pool = args.expire_after.map(|expire_after| {
        let mut pool = NodePool::default();
        let template = &mut pool.spec.template.spec;
        (template.expire_after, template.termination_grace_period) = (Some(expire_after), args.tgp);
        pool
    });
    let terms = Terms { now: args.at.unwrap_or_else(wall), cadence: args.cadence, nodes: args.nodes, pool };
    let verdict = judge(input, &terms);
    let printed = match args.output {
        Format::Text => print(&answer::text(&verdict, &terms, Screen::stdout(true))),
        Format::Wide => print(&show::text(&verdict, &terms, Screen::stdout(true))),
        Format::Json => print(&show::json(&verdict, &terms)),
        Format::Sarif => print(&ci::sarif(&verdict.diagnostics)),
        Format::Github => print_commands(&ci::github(&verdict.diagnostics)),
    };
    match printed {
        ExitCode::Done => verdict.exit_code(),
        code => code,
    }
}

#[cfg(test)]
mod tests;
