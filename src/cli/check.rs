//! The `check` command: validates policy files without a cluster, locally or in CI.

use std::path::PathBuf;

use chrono::TimeDelta;
use clap::{Args, ValueEnum};
use noderotation_core::api::{karpenter::NodePool, time::Time};

use super::{
    exit::{ExitCode, fail, print, print_workflow_commands},
    objects::{Input, unread, unread::Listing},
    screen::Screen,
    value_parsers,
};
use crate::clock::wall;

mod ci;
mod deployments;
mod details;
mod summary;
mod validate;

use validate::{CheckOptions, validate_all};

/// Validate RotationPolicy files without a cluster
///
/// Reads the given files, and the .yaml, .yml and .json files in the given directories. Hidden files and objects of
/// other kinds are ignored. In a directory, invalid files are skipped unless they may define a NodePool or a policy.
/// Each problem is reported with its file, line and field, and an example of a valid value.
///
/// If a directory has a kustomization that does more or less than list its files, the result is for the output of
/// `kubectl kustomize`, which may fetch remote bases over HTTPS. Overlays that share a policy are checked one by one.
///
/// NodePools in the files are checked against the policy that selects them. If you have no NodePool manifests, describe
/// a NodePool with --expire-after and --tgp.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct CheckArgs {
    /// Files or directories to read; - is standard input
    #[arg(required_unless_present = "filenames", value_name = "FILE")]
    files: Vec<PathBuf>,

    /// A file or directory to read, as in kubectl; can be repeated
    #[arg(short = 'f', long = "filename", value_name = "FILE")]
    filenames: Vec<PathBuf>,

    /// Check every policy against a NodePool with this expireAfter: a duration or Never
    #[arg(long, value_name = "DURATION", value_parser = value_parsers::parse_expire_after)]
    expire_after: Option<String>,

    /// The terminationGracePeriod of that NodePool [default: unset]
    #[arg(long, value_name = "DURATION", value_parser = value_parsers::parse_grace_period, requires = "expire_after")]
    tgp: Option<String>,

    /// The number of nodes in each NodePool, to check whether the windows are long enough
    #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
    nodes: usize,

    /// How often the CronJob runs a pass. Deadlines include a margin of four passes
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = value_parsers::parse_span)]
    cadence: TimeDelta,

    /// Evaluate the windows as of this date or timestamp [default: now]
    #[arg(long, value_name = "TIME", value_parser = value_parsers::parse_time)]
    at: Option<Time>,

    /// Output format
    #[arg(short, long, value_name = "FORMAT", value_enum, default_value_t)]
    output: Format,
}

const EXAMPLES: &str = "\
Examples:
  noderotation check policies/
  noderotation check --expire-after 336h --tgp 1h --nodes 40 nights.yaml
  kubectl get nodepools -o yaml | noderotation check - policies/

Exit codes:
  0  the API server would accept every policy, and rotations would start
  1  invalid policy or NodePool, a fatal finding, or maxAge can't be met
  2  no RotationPolicy, conflicting policies, invalid usage, an unreadable
     file, or a kustomization that can't be built";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
enum Format {
    /// Human-readable summary
    #[default]
    Text,
    /// The same, with the figures from which the age threshold is derived
    Wide,
    /// One JSON object
    Json,
    /// SARIF 2.1.0, for code scanning
    Sarif,
    /// Annotations for a GitHub Actions workflow
    Github,
}

/// Validates the files, prints the result in the requested format, and returns the exit code.
pub(super) fn run(args: CheckArgs) -> ExitCode {
    let listing = if matches!(args.output, Format::Wide | Format::Json) { Listing::EachFile } else { Listing::Count };
    let pool = args.expire_after.map(|expire_after| {
        let mut pool = NodePool::default();
        let template = &mut pool.spec.template.spec;
        (template.expire_after, template.termination_grace_period) = (Some(expire_after), args.tgp);
        pool
    });
    let options = CheckOptions { now: args.at.unwrap_or_else(wall), cadence: args.cadence, nodes: args.nodes, pool };
    let validate = |mut input: Input| {
        input.flaws.extend(unread::notes(&input.skipped, listing));
        validate_all(input, &options)
    };
    let result = match deployments::check_each(&[args.files, args.filenames].concat(), validate) {
        Ok(result) => result,
        Err(why) => return fail(ExitCode::Usage, &why).report(),
    };
    let printed = match args.output {
        Format::Text => print(&summary::text(&result, &options, Screen::stdout(true))),
        Format::Wide => print(&details::text(&result, &options, Screen::stdout(true))),
        Format::Json => print(&details::json(&result, &options)),
        Format::Sarif => print(&ci::sarif(&result.diagnostics)),
        Format::Github => print_workflow_commands(&ci::github(&result.diagnostics)),
    };
    match printed {
        ExitCode::Done => result.exit_code(),
        code => code,
    }
}

#[cfg(test)]
mod tests;
