//! Derives the next steps from a forecast. `init` adds those for its own policies and NodePool changes.

use std::collections::{BTreeMap, BTreeSet};

use chrono::Timelike;
use noderotation_core::{
    api::{keys, safe_text::list_first, time::to_annotation},
    schedule::findings::{Code, Finding, Level},
};

use super::{
    command_line::{CommandLine, shell_words},
    step::{Detail, NextStep, Priority},
};
use crate::{
    cli::screen::counted,
    world::{
        fleet::LeftOut,
        history::Remedy,
        scenario::{
            forecast::{Forecast, PoolForecast},
            verdict::Exception,
        },
    },
};

/// The maximum number of NodePools that a sentence lists.
const NAMED: usize = 6;

/// A change that a NodePool needs. NodePools that need the same one share a step.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum PoolFix<'a> {
    SelectByOnePolicy,
    /// Restrict drift to the windows, by the changes that the text describes.
    KeepDriftInWindows(&'a str),
    /// Fix the cause of a finding. The text is the finding's message, which ends with advice.
    FixFinding(&'a str),
    EndException(Exception),
}

/// Returns the actions that the report recommends to the user for this forecast, except enabling rollouts.
pub(crate) fn steps(forecast: &Forecast, command: &CommandLine) -> Vec<NextStep> {
    let mut actions: BTreeMap<PoolFix<'_>, Vec<&str>> = BTreeMap::new();
    for pool in &forecast.pools {
        actions_for(pool).into_iter().for_each(|action| actions.entry(action).or_default().push(&pool.name));
    }
    let for_pools = actions.into_iter().map(|(action, pools)| action.step(&pools, forecast));
    let for_cluster = [begin_earlier(forecast, command), daily_windows(forecast)];
    for_cluster.into_iter().flatten().chain(for_pools).chain(decide_on_losses(forecast)).chain(prevent_other_outages(forecast)).collect()
}

/// Returns the step for the Pods and volumes for which nodes are left to expire, if there are any.
fn decide_on_losses(forecast: &Forecast) -> Option<NextStep> {
    let step = "Decide about the Pods and volumes that a drain would lose, or their nodes expire. The warnings name each.";
    forecast.pools.iter().any(|pool| !pool.losses.is_empty()).then(|| NextStep::required(step))
}

/// Formats the names of the NodePools that match a predicate as a short list.
pub(crate) fn list_pools_where(forecast: &Forecast, is_meant: impl Fn(&PoolForecast) -> bool) -> String {
    list_pools(&Vec::from_iter(forecast.pools.iter().filter(|pool| is_meant(pool)).map(|pool| pool.name.as_str())))
}

/// Joins the first few NodePool names with commas, and counts the rest.
pub(crate) fn list_pools(pools: &[&str]) -> String {
    list_first(pools, NAMED)
}

/// Returns whether a finding needs action, so that the report lists it under "Next steps" rather than as a warning.
pub(crate) fn is_step(pool: &PoolForecast, finding: &Finding) -> bool {
    let is_about_capacity = [Code::ThroughputBelowArrival, Code::ThroughputBurstShortfall, Code::MaxAgeNotKept].contains(&finding.code);
    let explains_trouble = is_about_capacity || is_about_blackout(pool, finding) || finding.code.level() == Level::Fatal;
    finding.code == Code::UpgradeIncomplete || (pool.verdict.trouble.is_some() && explains_trouble)
}

/// Whether the finding is about a blackout within the forecast that leaves nodes too few windows.
pub(crate) fn is_about_blackout(pool: &PoolForecast, finding: &Finding) -> bool {
    finding.code == Code::BlackoutCutsChances && !pool.blackouts.is_empty()
}

/// Whether a fatal finding blocks all rotations of the NodePool, even in a one-off window.
pub(crate) fn starts_nothing(pool: &PoolForecast) -> bool {
    pool.findings.iter().any(|finding| finding.code.level() == Level::Fatal)
}

/// Returns the changes that would fix the NodePool's missing policy, drift handling, findings and exceptions.
fn actions_for(pool: &PoolForecast) -> BTreeSet<PoolFix<'_>> {
    if pool.policy.is_none() && !pool.verdict.exceptions.contains_key(&Exception::LeftToKarpenter) {
        return [PoolFix::SelectByOnePolicy].into();
    }
    let is_built_in = pool.verdict.exceptions.contains_key(&Exception::BuiltInDrift);
    let drift = pool.drift_remedy.as_deref().filter(|_| !is_built_in).map(PoolFix::KeepDriftInWindows);
    let findings = pool.findings.iter().filter(|finding| is_step(pool, finding)).map(|finding| PoolFix::FixFinding(&finding.message));
    let exceptions = pool.verdict.exceptions.keys().filter_map(|kind| match kind {
        Exception::OldAlready | Exception::BeforeFirstWindow if starts_nothing(pool) => None,
        // Both have the same remedy.
        Exception::OldAlready => Some(PoolFix::EndException(Exception::BeforeFirstWindow)),
        kind => Some(PoolFix::EndException(*kind)),
    });
    drift.into_iter().chain(findings).chain(exceptions).collect()
}

impl PoolFix<'_> {
    /// Returns the step that tells the user to make this change to the named NodePools.
    fn step(&self, names: &[&str], forecast: &Forecast) -> NextStep {
        let pools = list_pools(names);
        match self {
            Self::SelectByOnePolicy => NextStep::required(format!("Make sure that exactly one RotationPolicy selects {pools}.")),
            Self::KeepDriftInWindows(changes) => {
                NextStep::required(format!("To restrict node image updates in {pools} to the windows, {changes}."))
            }
            Self::FixFinding(message) => NextStep::required(format!("Fix the settings for {pools}: {}.", message.trim_end_matches('.'))),
            Self::EndException(Exception::BeforeFirstWindow | Exception::OldAlready) => {
                let open = |pool: &&str| Detail::Command(shell_words(["noderotation", "open", pool, "--for", "4h"]));
                NextStep::required(format!("Open a one-off window now, to replace the oldest nodes of {pools} in time."))
                    .with(names.iter().map(open))
            }
            Self::EndException(Exception::WorkloadNotBack) => {
                NextStep::required(format!("Find out why moved Pods don't become Ready in {pools}. The warnings name the workload."))
            }
            Self::EndException(Exception::ForcedDrains) => NextStep::required(format!(
                "Make sure that the Pods of {pools} can be evicted within terminationGracePeriod (docs/workloads.md)."
            )),
            Self::EndException(Exception::HeldNodes) => {
                NextStep::required(format!("Unblock the held nodes of {pools} (docs/workloads.md). The warnings show the cause."))
            }
            Self::EndException(Exception::Suspended) => {
                NextStep::required(format!("Remove suspend from the policy of {pools}. The forecast assumes that you do."))
            }
            Self::EndException(Exception::StaticPool) => NextStep::optional(format!(
                "Move the Pods of {pools} to a NodePool without spec.replicas. No node of a static NodePool is rotated."
            )),
            Self::EndException(Exception::LeftToKarpenter) => NextStep::optional(format!(
                "To have {pools} rotated too, remove the cause and run init again. Until then, Karpenter replaces those nodes as it does today."
            ))
            .with(causes_of_leaving(forecast)),
            Self::EndException(Exception::BuiltInDrift) => NextStep::optional(format!(
                "Move the Pods of {pools} to a NodePool of your own (docs/guides/new-image.md). EKS owns the disruption budgets of its \
                 built-in NodePools."
            )),
        }
    }
}

/// Says why each NodePool is left to Karpenter, and what brings it in. NodePools with the same cause share a line.
fn causes_of_leaving(forecast: &Forecast) -> Vec<Detail> {
    let mut alike: BTreeMap<&String, Vec<&str>> = BTreeMap::new();
    for pool in &forecast.pools {
        if let Some(message) = pool.verdict.exceptions.get(&Exception::LeftToKarpenter) {
            alike.entry(message).or_default().push(&pool.name);
        }
    }
    alike.into_iter().map(|(message, pools)| Detail::Text(format!("{}: {message}", list_pools(&pools)))).collect()
}

/// Returns a step to start the forecast earlier, if NodeClaims in an old dump were left out because they have expired.
fn begin_earlier(forecast: &Forecast, command: &CommandLine) -> Option<NextStep> {
    let newest = forecast.left_out.iter().find_map(|objects| match objects {
        LeftOut::Expired { newest, .. } => Some(*newest),
        LeftOut::Unread(_) => None,
    })?;
    let again = Detail::Command(command.with_flag("--from", &[to_annotation(newest)]));
    Some(NextStep::required("Start the forecast earlier, to include the NodeClaims that have expired.").with([again]))
}

/// Returns a step to open a window every day, if that was simulated and causes fewer expirations or drains.
fn daily_windows(forecast: &Forecast) -> Option<NextStep> {
    let expired = forecast.sum(|pool| pool.with.expired);
    let daily = forecast.with_daily_windows.filter(|daily| daily.expired <= expired)?;
    let drains = forecast.sum(|pool| pool.with.ended);
    if daily.expired == expired && drain_ratio_in_tenths(forecast, daily.ended)? >= drain_ratio_in_tenths(forecast, drains)? {
        return None;
    }
    let mut windows = forecast.pools.iter().flat_map(|pool| &pool.windows);
    let is_by_day = windows.any(|window| (6..18).contains(&forecast.zone.local(window.start).hour()));
    let mut text =
        format!("Open a window every {}, for {} drains instead of {drains}", if is_by_day { "day" } else { "night" }, daily.ended);
    if daily.expired < expired {
        text += &format!(", and {} instead of {expired}", counted(daily.expired, "expiration", "expirations"));
    }
    let priority = if daily.expired < expired && !forecast.is_safe() { Priority::Required } else { Priority::Optional };
    Some(NextStep { priority, ..NextStep::required(text + ".") })
}

/// Returns a step to enable rollouts if they would prevent outages and aren't fully set up yet.
pub(crate) fn rollouts_for_outages(forecast: &Forecast) -> Option<NextStep> {
    let served = forecast.outages.iter().filter(|outages| outages.with.all() > 0 && outages.remedy == Remedy::Rollout);
    let served = served.filter(|outages| may_advise_label(forecast, &outages.namespace));
    let wanted = BTreeSet::from_iter(served.clone().map(|outages| outages.namespace.clone()));
    let unlabeled = &wanted - &forecast.rollout_namespaces;
    if unlabeled.is_empty() && (wanted.is_empty() || forecast.has_rollouts) {
        return rollouts_for_system_namespaces(forecast);
    }
    Some(enable_rollouts(forecast, &unlabeled, served.map(|outages| outages.with.all()).sum()))
}

/// Returns a step to enable rollouts if they would prevent outages in system namespaces.
pub(crate) fn rollouts_for_system_namespaces(forecast: &Forecast) -> Option<NextStep> {
    system_namespace_details(forecast)?;
    Some(enable_rollouts(forecast, &BTreeSet::new(), 0))
}

/// Whether the report recommends to opt in this namespace. System namespaces are left out: their workloads belong to
/// the cluster or to its add-ons, which may revert a change of their Pod templates.
pub(crate) fn may_advise_label(forecast: &Forecast, namespace: &str) -> bool {
    !namespace.starts_with("kube-") || forecast.rollout_namespaces.contains(namespace)
}

/// Whether workloads have more outages than without noderotation, as they can because nodes are replaced earlier.
pub(super) fn has_more_outages(forecast: &Forecast) -> bool {
    forecast.sum(|pool| pool.with.outages.all()) > forecast.sum(|pool| pool.without.outages.all())
}

/// Returns the step that installs the rollouts component if needed, and labels these namespaces, which `prevents` so many outages.
pub(crate) fn enable_rollouts(forecast: &Forecast, unlabeled: &BTreeSet<String>, prevents: usize) -> NextStep {
    let step = NextStep::optional(
        "Move single-replica Deployments by a rollout, without an outage. Each must tolerate an old and a new Pod running at the same \
         time, and each move uses one entry of its revisionHistoryLimit.",
    );
    let halves_outages = 2 * prevents >= forecast.sum(|pool| pool.with.outages.all());
    let step = if halves_outages || has_more_outages(forecast) { NextStep { priority: Priority::Recommended, ..step } } else { step };
    let install = "Install noderotation with the component `rollouts` (docs/workloads.md).";
    let install = (!forecast.has_rollouts).then(|| Detail::Text(install.into()));
    let label = (!unlabeled.is_empty()).then(|| label_command(unlabeled));
    step.with(install).with(label).with(system_namespace_details(forecast).into_iter().flatten())
}

/// Says why system namespaces are left out, how many outages that costs, and how to opt them in. Returns `None` if it
/// costs none.
fn system_namespace_details(forecast: &Forecast) -> Option<[Detail; 2]> {
    let served = forecast.outages.iter().filter(|outages| outages.with.all() > 0 && outages.remedy == Remedy::Rollout);
    let left_out = Vec::from_iter(served.filter(|outages| !may_advise_label(forecast, &outages.namespace)));
    if left_out.is_empty() {
        return None;
    }
    let namespaces = BTreeSet::from_iter(left_out.iter().map(|outages| outages.namespace.clone()));
    let text = format!(
        "The figures leave out rollouts in {}, because the manager of an add-on may revert a change of its Pod template. That costs {} \
         of {}. If nothing reverts such changes in your cluster, opt in there too:",
        list_first(&namespaces, NAMED),
        counted(left_out.iter().map(|outages| outages.with.all()).sum(), "outage", "outages"),
        counted(left_out.len(), "Deployment", "Deployments"),
    );
    Some([Detail::Text(text), label_command(&namespaces)])
}

/// Returns the command that opts these namespaces in to rollouts.
fn label_command(namespaces: &BTreeSet<String>) -> Detail {
    let namespaces = shell_words(namespaces.iter().map(String::as_str));
    // Flux removes a label whose field manager is kubectl.
    Detail::Command(format!("kubectl label namespace {namespaces} {}={} --field-manager={}", keys::MOVE, keys::BY_ROLLOUT, keys::PROGRAM))
}

/// Returns a step to add replicas, PDBs or topology spread, for the outages that rollouts can't prevent.
fn prevent_other_outages(forecast: &Forecast) -> Option<NextStep> {
    if forecast.is_example {
        return None;
    }
    let workloads = |remedy: Remedy| {
        let count = forecast.outages.iter().filter(|outages| outages.with.all() > 0 && outages.remedy == remedy).count();
        (count > 0).then(|| counted(count, "workload", "workloads"))
    };
    let replica = workloads(Remedy::Replica).map(|workloads| format!("add a replica to {workloads} where volumes allow that"));
    let spread = workloads(Remedy::Spread).map(|workloads| format!("add a PDB or a topology spread to {workloads}"));
    let changes = Vec::from_iter(replica.into_iter().chain(spread)).join(", and ");
    (!changes.is_empty()).then(|| NextStep::optional(format!("To prevent outages, {changes}. Add `-o wide` to list them.")))
}

/// Returns the ratio of `drained` to the number of drains without noderotation, in rounded tenths: 15 means 1.5 times
/// as many. Returns `None` if there are no such drains.
pub(crate) fn drain_ratio_in_tenths(forecast: &Forecast, drained: usize) -> Option<usize> {
    let without = forecast.sum(|pool| pool.without.ended);
    (drained * 10 + without / 2).checked_div(without)
}
