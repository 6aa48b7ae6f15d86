//! Builds the next steps of `init`'s report: better windows, installation, NodePool changes and optional improvements.

use std::collections::BTreeMap;

use noderotation_core::api::{events::Reason, keys};
use serde_json::Value;

use super::{
    answer::{InitResult, Interference, InterferingPolicy},
    candidate::is_blacked_out,
    changes::{PoolChange, Purpose},
    installation::{self, Installation},
    location::POLICY_FILE,
    windows,
};
use crate::{
    cli::simulate::{
        advice,
        advice::list_pools,
        command_line::{CommandLine, shell_words},
        step::{Detail, NextStep, Priority},
    },
    world::scenario::{forecast::PoolForecast, verdict::Trouble},
};

/// Returns all next steps. If better windows were found, the only step is to run `init` again with them.
pub(super) fn next_steps(answer: &InitResult, command: &CommandLine) -> Vec<NextStep> {
    let forecast = &answer.forecast;
    if forecast.has_left_out_all_nodes() {
        return advice::steps(forecast, command);
    }
    // The other steps depend on the windows.
    if let Some(windows) = &answer.better_windows {
        return vec![use_other_windows(windows, command)];
    }
    let mut steps = if answer.is_safe { Vec::new() } else { make_safe(answer) };
    if answer.serves_none || (answer.installation.is_some() && !answer.is_safe) {
        steps.extend(advice::steps(forecast, command).into_iter().filter(|step| step.priority == Priority::Required));
        let no_files = "Run init again. It has written no files, because the answer is not Yes.";
        steps.extend(answer.installation.as_ref().map(|_| NextStep::required(no_files)));
        // The other offers assume the required changes.
        let needs_no_policy = |offer: &&PoolChange| [Purpose::ScheduleDrift, Purpose::RaiseLimits].contains(&offer.purpose);
        steps.extend(pool_change_steps(answer.offers.iter().filter(needs_no_policy)));
        return steps;
    }
    steps.extend(answer.installation.iter().flat_map(Installation::open_choices));
    steps.extend(installation(answer));
    steps.extend(match &answer.rollouts {
        Some(rollouts) => Some(advice::enable_rollouts(forecast, &rollouts.namespaces, rollouts.outages_before - rollouts.outages_after)),
        None => advice::rollouts_for_system_namespaces(forecast),
    });
    steps.extend(pool_change_steps(&answer.offers));
    steps.extend(advice::steps(forecast, command));
    steps.extend(answer.installation.as_ref().filter(|_| !forecast.needs_no_passes()).map(|_| installation::verify()));
    steps
}

/// Returns the steps for NodePools that no windows make safe. A blackout has its step among those of each forecast.
fn make_safe(answer: &InitResult) -> Vec<NextStep> {
    let of_limits = [Reason::InsufficientHeadroom, Reason::HeadroomDoubtful].map(|reason| reason.about().name);
    let is_explained = |pool: &PoolForecast| answer.repairs.contains_key(&pool.name) || is_blacked_out(pool);
    let unsafe_pools = answer.forecast.pools.iter().filter(|pool| answer.troubles.contains_key(&pool.name) && !is_explained(pool));
    let (full, others): (Vec<_>, Vec<_>) = unsafe_pools.partition(|pool| {
        pool.verdict.trouble == Some(Trouble::NoRoom) || pool.conditions.iter().any(|condition| of_limits.contains(&condition.reason))
    });
    let mut steps = Vec::from_iter(answer.repairs.values().map(NextStep::required));
    if !full.is_empty() {
        let pools = list_pools(&Vec::from_iter(full.iter().map(|pool| pool.name.as_str())));
        steps.push(NextStep::required(format!(
            "Raise spec.limits of {pools} by one node, to make room for a replacement. Or enable surge.forcefulFallback in its policy, \
             if its Pods can wait for each new node. Then run init again."
        )));
    }
    // The windows are only searched if no NodePool has another cause.
    if !others.is_empty() && others.len() == answer.troubles.len() {
        steps.push(NextStep::required(
            "Raise expireAfter or maxAge, or relax the PDBs that slow down the drains. Even a daily 12-hour window is not enough.",
        ));
    }
    if !answer.excludable.is_empty() {
        let pools = list_pools(&Vec::from_iter(answer.excludable.iter().map(String::as_str)));
        steps.push(NextStep::optional(format!(
            "To leave {pools} to Karpenter instead, exclude it in the nodePoolSelector of your existing policies, remove its drift \
             budget, and run init again. Without that budget, Karpenter replaces its drifted nodes at once."
        )));
    }
    steps
}

/// Returns the step that runs `init` again with these windows.
fn use_other_windows(windows: &[Value], command: &CommandLine) -> NextStep {
    let flag_values = Vec::from_iter(windows.iter().map(windows::format_as_flag));
    NextStep::required(format!("Run init again with windows that are long and frequent enough ({}).", flag_values.join(" and ")))
        .with([Detail::Command(command.with_flag("--window", &flag_values))])
}

/// Returns the steps that set up what the forecast assumes: labeling NodePools, installing, applying the policies and
/// changing disruption budgets.
fn installation(answer: &InitResult) -> Vec<NextStep> {
    let is_needed = !(answer.is_safe && answer.forecast.needs_no_passes());
    let (files, commands) = match &answer.installation {
        Some(installation) => ("the files that init has written", installation.commands().into()),
        None => ("the policies that init has printed", vec![Detail::Command(format!("kubectl apply -f {POLICY_FILE}"))]),
    };
    let install = match &answer.installation {
        _ if !is_needed => format!(
            "This cluster doesn't need noderotation. It would only add waiting for moved Pods to recover, stopping after a bad node \
             image, and maxAge. If you install it anyway, apply {files}."
        ),
        Some(_) => format!("Install noderotation from {files}. Their comments give the reason for each choice."),
        None => format!("Install noderotation (README.md), and apply {files}."),
    };
    let apply = NextStep::required(install).with(commands);
    // Without its label, a policy would select the wrong NodePools, or tie with another.
    let (labels, budgets): (Vec<_>, Vec<_>) = answer.changes.iter().partition(|change| change.purpose == Purpose::Labels);
    let rivals = answer.rivals.iter().map(resolve_interference);
    let steps = pool_change_steps(labels).into_iter().chain([apply]).chain(rivals).chain(pool_change_steps(budgets));
    let priority = if is_needed { Priority::Required } else { Priority::Optional };
    steps.map(|step| NextStep { priority, ..step }).collect()
}

/// Returns the step to delete or review an existing policy that interferes with the generated ones.
fn resolve_interference(InterferingPolicy { policy, outcome, pools, is_kept }: &InterferingPolicy) -> NextStep {
    let pools = list_pools(&Vec::from_iter(pools.iter().map(String::as_str)));
    let effect = match outcome {
        Interference::Wins => format!("It would take precedence on {pools}, so the forecast doesn't apply there while it exists."),
        Interference::Ties => format!("It would conflict with a new policy on {pools}, and no rotation would start there."),
        Interference::Unused => format!("The new policies take its place on {pools}."),
        Interference::Replaced => {
            return NextStep::required(format!(
                "Review the existing policy {policy}. The new one changes its windows, selector, maxAge, maxSurge, handling of \
                 drift or a readyTimeout that is too short. It drops deprecated fields, and keeps the others."
            ));
        }
    };
    let fields =
        if *is_kept { "The new policies keep its other fields." } else { "First copy the fields that you need, such as blackouts." };
    let delete = Detail::Command(shell_words(["kubectl", "delete", "rotationpolicy", policy]));
    NextStep::required(format!("Delete the existing policy {policy}. {effect} {fields}")).with([delete])
}

/// Returns the steps for these NodePool changes. NodePools that need the same command share a step.
fn pool_change_steps<'a>(changes: impl IntoIterator<Item = &'a PoolChange>) -> Vec<NextStep> {
    let mut alike: BTreeMap<(Purpose, &str, String), Vec<&PoolChange>> = BTreeMap::new();
    changes.into_iter().for_each(|change| alike.entry((change.purpose, &change.cost, patch_flags(change))).or_default().push(change));
    alike.values().map(|changes| change_step(changes)).collect()
}

/// Returns one step for equivalent changes, with their manifest lines and a `kubectl patch` command.
fn change_step(changes: &[&PoolChange]) -> NextStep {
    let (change, names) = (changes[0], Vec::from_iter(changes.iter().map(|change| change.pool.as_str())));
    let pools = list_pools(&names);
    let step = match change.purpose {
        Purpose::Labels => NextStep::required(format!("Change the labels of NodePool {pools}.")),
        Purpose::BlockDrift => {
            NextStep::required(format!("Stop Karpenter from replacing the drifted nodes of {pools} outside the windows."))
        }
        Purpose::ReplaceOldBudgets => {
            NextStep::required(format!("Remove the entries that an earlier noderotation left in the disruption budgets of {pools}."))
        }
        Purpose::ScheduleDrift => NextStep::optional(format!("Restrict new node images (AMIs) in {pools} to the windows.")),
        Purpose::ScheduleConsolidation => NextStep::optional(format!("Restrict consolidation in {pools} to the windows.")),
        Purpose::RaiseLimits => NextStep::optional(format!("Raise the limits of {pools}, which leave no room for a replacement node.")),
        Purpose::ReplaceKeptNodes => NextStep::optional(format!("Replace the drifted nodes of {pools} in the windows.")),
    };
    let mut manifests: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    changes.iter().for_each(|change| manifests.entry(&change.manifest).or_default().push(&change.pool));
    let manifest = |(lines, pools): (&&str, &Vec<&str>)| {
        [Detail::Text(format!("In the manifest of {}:", pools.join(", "))), Detail::Manifest((*lines).into())]
    };
    let handovers = Vec::from_iter(changes.iter().filter_map(|change| change.handover.clone()));
    let (when, commands) = if handovers.is_empty() {
        ("Or, without a manifest:", vec![format!("kubectl patch nodepool {} {}", shell_words(names), patch_flags(change))])
    } else {
        // The manifest alone would leave the entries, or conflict with noderotation as their field manager.
        ("Before you apply that, or without a manifest:", handovers)
    };
    NextStep { text: format!("{} {}", step.text, change.cost), ..step }
        .with(manifests.iter().flat_map(manifest))
        .with([Detail::Text(when.into())].into_iter().chain(commands.into_iter().map(Detail::Command)))
}

/// Returns the flags of `kubectl patch` for a change, preferring a patch that only adds.
fn patch_flags(change: &PoolChange) -> String {
    let (kind, patch) = change.addition.as_ref().map_or(("merge", &change.patch), |addition| ("json", addition));
    let flags = format!("--type={kind} -p {}", shell_words([patch.to_string().as_str()]));
    // Flux removes the fields whose field manager is kubectl. The user's own settings must stay under the control of Git.
    if change.purpose == Purpose::Labels { format!("{flags} --field-manager={}", keys::PROGRAM) } else { flags }
}
