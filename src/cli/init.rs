//! The `init` command: generates the policies for a fleet, and verifies their settings with forecasts.

use std::path::PathBuf;

use chrono::TimeDelta;
use clap::{Args, ValueEnum};
use noderotation_core::{
    api::time::Time,
    schedule::findings::{Code, findings},
};
use serde_json::Value;

use super::{
    exit::{CommandError, ExitCode, fail, print, print_to_stderr},
    objects::unread::Listing,
    screen::{Screen, to_json_or_yaml},
    simulate::{
        ClusterArgs, PolicyArgs, WhatIfArgs,
        command_line::CommandLine,
        files,
        files::FleetInput,
        html, progress, scenario_builder,
        scenario_builder::ScenarioArgs,
        text::{summary, wide},
        threads::side_by_side,
        whatif,
    },
    value_parsers,
};
use crate::world::{
    fleet::LeftOut,
    scenario::{Rule, forecast::Forecast, verdict::Trouble},
};

mod answer;
mod candidate;
mod changes;
mod choice;
mod components;
mod input;
mod installation;
mod launches;
mod location;
mod policies;
mod preserved_fields;
mod rollouts;
mod search;
mod selectors;
mod steps;
mod text;
mod tradeoffs;
mod unserved;
mod windows;

use answer::{InitJson, InitResult};
use components::Components;
use input::PolicyInput;
use installation::Installation;
use location::LocationArgs;

/// Generate RotationPolicies or a whole installation
///
/// Chooses settings that replace nodes, and roll out a new node image (AMI), only in the maintenance windows. It
/// verifies them with forecasts, and lists the changes that your NodePools need. A NodePool that is static, at its
/// limits or too short-lived for the windows is left to Karpenter.
///
/// It reads the cluster of the current kubeconfig context, or the files given with -f, and changes nothing there.
/// With --dir, it writes the installation and prints the commands that apply it. Otherwise standard output has the policies.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct InitArgs {
    /// A maintenance window, such as "daily 01:00-05:00 Europe/Berlin"; can be repeated
    #[arg(long = "window", value_name = "WINDOW", value_parser = whatif::parse_window, required = true)]
    windows: Vec<Value>,

    /// The maximum age of a node (sets maxAge)
    #[arg(long, value_name = "DURATION", value_parser = value_parsers::parse_span)]
    max_age: Option<TimeDelta>,

    /// The date or timestamp at which the forecasts start [default: now; with -f, the next midnight in UTC]
    #[arg(long, value_name = "TIME", value_parser = value_parsers::parse_time)]
    from: Option<Time>,

    /// The seed for the random durations in the forecasts
    #[arg(long, value_name = "N", default_value_t = 1)]
    seed: u64,

    #[command(flatten)]
    target: LocationArgs,

    /// Also write the report as a self-contained HTML file
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,

    /// Output format
    #[arg(short, long, value_name = "FORMAT", value_enum, default_value_t)]
    output: Format,

    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
enum Format {
    /// The policies on standard output, and the report on standard error.
    #[default]
    Yaml,
    /// The same, with all findings, workloads, NodePools and days in the report.
    Wide,
    /// JSON, as described in docs/json.md.
    Json,
}

const EXAMPLES: &str = "\
Examples:
  noderotation init --window \"daily 01:00-05:00 Europe/Berlin\" \\
    --dir prod --image registry.example.com/noderotation:1a2b3c4
  noderotation init --window \"daily 01:00-05:00 Europe/Berlin\" >policies.yaml
  noderotation init --window \"Sat,Sun 01:00-07:00 Asia/Tokyo\" --max-age 21d
  noderotation init --window \"daily 01:00-05:00\" -f nodepools/ --nodes 200

Exit codes:
  0  every node is safe, apart from problems that no policy can solve
  1  the windows are too short or too rare, a NodePool can't launch nodes,
     no NodePool can be rotated, or all nodes were left out
  2  invalid usage, an unreadable or existing file, a kustomization that can't
     be built, or a NodePool that `check` rejects
  3  the cluster is unreachable, or required objects can't be read";

/// Reads the fleet, chooses its policies, prints them with the report, and returns the exit code.
pub(super) fn run(args: &InitArgs) -> ExitCode {
    if let Some(Err(why)) = args.target.location().map(|location| location.check()) {
        return fail(ExitCode::Usage, &why).report();
    }
    let found = match read_cluster(args) {
        Ok(found) => found,
        Err(code) => return code,
    };
    let answer = generate(args, found, &progress::show);
    progress::clear();
    answer.map_or_else(|why| CommandError::report(fail(ExitCode::Usage, &why)), |answer| print_result(args, &answer))
}

/// Reads the fleet from the cluster, unless `-f` is given.
#[cfg(feature = "cluster")]
fn read_cluster(args: &InitArgs) -> Result<FleetInput, ExitCode> {
    let mut cluster = args.cluster.clone();
    cluster.fleet.from_cluster = cluster.fleet.files.is_empty();
    super::simulate::cluster::read_fleet(&cluster, args.target.location().is_some())
}

/// Returns an empty fleet, because this build has no cluster client.
#[cfg(not(feature = "cluster"))]
fn read_cluster(_: &InitArgs) -> Result<FleetInput, ExitCode> {
    Ok(FleetInput::default())
}

/// Searches for the least disruptive policies that keep every node safe, and returns them with their forecast. If there
/// are none, it also searches for better windows. The error describes invalid input.
fn generate(args: &InitArgs, found: FleetInput, progress: candidate::SearchProgress<'_>) -> Result<InitResult, String> {
    progress("Reading the objects");
    let listing = if args.output == Format::Yaml { Listing::Count } else { Listing::EachFile };
    let found = files::read_or(&args.cluster.fleet.files, found, listing)?;
    if found.objects.is_empty() {
        let error = "there is no NodePool in the input: -f takes manifests, or the output of `kubectl get -o yaml`";
        return Err(files::with_cause(error.into(), &found.left_out));
    }
    if let Some(mistake) = &found.refused {
        return Err(mistake.clone());
    }
    let existing = found.policies.clone();
    let components = args.target.location().map(|_| Components::of(&found));
    let (source, skipped) = (found.source.clone(), found.skipped.clone());
    let policy = PolicyArgs { windows: args.windows.clone(), max_age: args.max_age, ..PolicyArgs::default() };
    let what_if = WhatIfArgs { from: args.from, seed: args.seed, ..WhatIfArgs::default() };
    let mut fleet = scenario_builder::build(&ScenarioArgs { cluster: &args.cluster, policy: &policy, what_if: &what_if }, found)?;
    if let Some(mistake) = fleet.rules().iter().filter(|_| !args.cluster.fleet.files.is_empty()).find_map(eks_lifetime_error) {
        return Err(mistake);
    }
    let of_copies = changes::unlabel_copies(&mut fleet.pools);
    let repairs = launches::assume_repairs(&mut fleet.pools, args.max_age.is_some());
    let launch_times = fleet.pools.iter().filter_map(|spec| Some((spec.pool.metadata.name.clone(), spec.start?))).collect();
    let repaired = repairs.keys().cloned().collect();
    let input = PolicyInput { windows: args.windows.clone(), max_age: args.max_age, existing, launch_times, repaired };
    components.iter().for_each(|components| components.apply_to(&mut fleet.config));
    let progress = &|forecast: &str| progress(&format!("Forecast {forecast}"));
    // Most candidates have the same run without noderotation.
    let first = search::first_scenario(&fleet, &input)?;
    let (best, of_first) = side_by_side(|| search::find_best(&fleet, &input, progress), || first.play_without_passes());
    let mut best = best?;
    best.changes.splice(..0, of_copies);
    let better = if repairs.is_empty() && best.lacks_time() { windows::find_safe_windows(&fleet, &input, progress) } else { None };
    progress("without noderotation");
    let baseline = || if best.scenario.has_same_baseline(&first) { of_first } else { best.scenario.play_without_passes() };
    let (rollouts, baseline) = side_by_side(|| rollouts::compare(&best, progress), baseline);
    let mut forecast = Forecast { source, ..best.complete_forecast(baseline) };
    for pool in forecast.pools.iter_mut().filter(|pool| repairs.contains_key(&pool.name)) {
        pool.verdict.trouble = Some(Trouble::NoLaunches);
    }
    let components = components.map(|components| components.with_rollouts_for(rollouts.as_ref()));
    forecast.has_rollouts |= components.as_ref().is_some_and(Components::has_rollouts);
    let installation = components.zip(args.target.location()).map(|(components, location)| Installation { location, components });
    let mut answer = InitResult { installation, ..InitResult::new(best, forecast, better, rollouts, &input.existing) };
    answer.repairs.extend(repairs);
    // The JSON output has no assumptions.
    answer.left_out.extend(skipped.into_iter().map(LeftOut::Unread));
    Ok(answer)
}

/// Returns an error message if the NodePool exceeds the maximum node lifetime of EKS Auto Mode.
fn eks_lifetime_error(Rule { pool: spec, policy, schedule, derivation, .. }: &Rule<'_>) -> Option<String> {
    let over =
        findings((*policy)?, schedule, &spec.pool, 0, derivation).into_iter().find(|finding| finding.code == Code::HardCapExceeded)?;
    Some(format!("NodePool {}: {}", spec.pool.metadata.name, over.message))
}

/// Prints the policies and the report in the requested format, writes the files, and returns the exit code.
fn print_result(args: &InitArgs, answer: &InitResult) -> ExitCode {
    let command =
        CommandLine { redirect: answer.installation.is_none().then_some(location::POLICY_FILE), ..CommandLine::of_this_process() };
    let (manifest, report) = (text::manifest(answer), text::report(answer, &command));
    if let Some(path) = &args.html
        && let Err(why) = std::fs::write(path, html::page(&report, Some(&manifest)))
    {
        return fail(ExitCode::Usage, &format!("writing {}: {why}", path.display())).report();
    }
    if let Some(Err(why)) = answer.installation.as_ref().filter(|_| answer.is_safe).map(|files| files.write(&manifest, &answer.manifests)) {
        return fail(ExitCode::Usage, &why).report();
    }
    let printed = match args.output {
        Format::Json => print(&to_json_or_yaml(&InitJson { answer, answers: report.three_answers() }, false)),
        Format::Yaml | Format::Wide if answer.installation.is_some() => ExitCode::Done,
        Format::Yaml | Format::Wide => print(&manifest),
    };
    match args.output {
        Format::Yaml => print_to_stderr(summary(&report, Screen::stderr()).trim_end()),
        Format::Wide => print_to_stderr(wide(&report, Screen::stderr()).trim_end()),
        Format::Json => {}
    }
    if printed == ExitCode::Done { answer.exit_code() } else { printed }
}

#[cfg(test)]
mod tests;
