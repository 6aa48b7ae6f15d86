//! Determines what blocks a drain. It follows Karpenter's `pkg/controllers/node/termination/terminator/terminator.go`
//! and the Eviction API in Kubernetes' `pkg/registry/core/pod/storage/eviction.go`.

use std::{collections::BTreeMap, fmt, ops::Range, sync::LazyLock};

use chrono::TimeDelta;
use k8s_openapi::api::{core::v1::Taint, policy::v1::PodDisruptionBudget};

use super::{
    budgets::{Budgets, in_namespace_of},
    fit::untolerated,
    is_completed, is_daemonset, is_mirror, is_ownerless, is_ready, may_never_complete, phase, pod_name, runs_to_completion, start_time,
};
use crate::api::{
    karpenter::{Condition, NodeClaim},
    keys,
    pod::Pod,
    safe_text::{first_of, one_line, with_colons},
    time::{Time, later, parse_duration, to_annotation},
};

/// How long Karpenter still waits for a Pod after its grace period: `IsStuckTerminating` in its
/// `pkg/utils/pod/scheduling.go`.
const STUCK_AFTER: TimeDelta = TimeDelta::minutes(1);
/// How many Pods a summary lists. An Event's message must be short.
const NAMED_MAX: usize = 3;
/// How many Pods a summary lists at most if each is blocked for a different reason.
const REASONS_MAX: usize = 8;

/// What a drain is still waiting for.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Remaining {
    /// The Pods that Karpenter is evicting now. Blocked ones come first.
    pub pods: Vec<RemainingPod>,
    pub summary: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemainingPod {
    /// `namespace/name`.
    pub pod: String,
    /// What blocks the Pod's eviction. Empty if it is only a matter of time.
    pub held_by: Vec<String>,
}

impl RemainingPod {
    /// Pairs a Pod's name with the messages of its holds.
    fn new(pod: &Pod, holds: &[Hold]) -> Self {
        Self { pod: pod_name(pod), held_by: holds.iter().map(|hold| hold.words.clone()).collect() }
    }
}

impl fmt::Display for RemainingPod {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let held_by = self.held_by.join("; ");
        write!(formatter, "Pod {}: {}", self.pod, if held_by.is_empty() { "waiting for eviction" } else { &held_by })
    }
}

impl Remaining {
    /// Describes every remaining Pod, without the summary's length limit. Returns the summary if no Pod is left.
    pub fn all(&self) -> String {
        let pods: Vec<String> = self.pods.iter().map(ToString::to_string).collect();
        if pods.is_empty() { self.summary.clone() } else { pods.join("; ") }
    }
}

/// Returns what the NodeClaim's drain is still waiting for. `pods` are those on its Node, and `budgets` must include
/// the PDBs of their [`first_tier`].
pub fn remaining(pods: &[Pod], budgets: &BTreeMap<String, Budgets>, claim: &NodeClaim, now: Time) -> Remaining {
    let mut blocking: Vec<RemainingPod> =
        first_tier(pods, now).into_iter().map(|pod| RemainingPod::new(pod, &holds(pod, in_namespace_of(pod, budgets), now))).collect();
    blocking.sort_by_key(|pod| (pod.held_by.is_empty(), pod.pod.clone()));
    if blocking.is_empty() {
        let summary = format!("no Pod is left to evict; {}", claim_waits(claim, pods, now).join("; "));
        return Remaining { pods: blocking, summary };
    }
    Remaining { summary: summary(&blocking), pods: blocking }
}

/// Lists the first few Pods with what blocks them, starting with one Pod for each distinct reason.
fn summary(blocking: &[RemainingPod]) -> String {
    let is_first = |index: &usize| !blocking[..*index].iter().any(|earlier| earlier.held_by == blocking[*index].held_by);
    let (first, others): (Vec<usize>, Vec<usize>) = (0..blocking.len()).partition(is_first);
    let most = first.len().clamp(NAMED_MAX, REASONS_MAX);
    first_of([first, others].concat().into_iter().map(|index| &blocking[index]), most, ["; "; 2])
}

/// A terminating Pod with a longer grace period than this is assumed to have work to finish.
const SLOW_STOP_SECONDS: i64 = 300;

/// A Pod that would block a drain, with the reasons.
pub struct HeldPod<'a> {
    pub pod: &'a Pod,
    pub holds: Vec<Hold>,
}

/// One reason why a Pod blocks a drain, with its message.
pub struct Hold {
    pub cause: Cause,
    /// The description of the cause, for messages.
    pub words: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    Terminating,
    /// `do-not-disrupt` with a duration.
    ProtectedForAWhile,
    Protected,
    /// More than one PDB selects the Pod, so the Eviction API rejects its eviction.
    SeveralBudgets,
    /// The PDB's status is outdated, or can't be computed.
    BudgetUnjudged,
    /// The PDB allows no further disruption at the moment.
    BudgetUsedUp,
    /// The PDB allows no disruption even when all its Pods are healthy.
    BudgetAllowsNothing,
    LocalVolume,
}

impl Hold {
    pub fn new(cause: Cause, message: String) -> Self {
        Self { cause, words: message }
    }
}

impl HeldPod<'_> {
    /// Whether the Pod will stop blocking the drain without intervention, for example when its Job completes.
    pub fn ends_by_itself(&self) -> bool {
        self.holds.iter().all(|hold| match hold.cause {
            Cause::Terminating | Cause::ProtectedForAWhile => true,
            Cause::LocalVolume => false,
            _ => runs_to_completion(self.pod),
        })
    }

    /// Whether a drain would destroy a local volume of the Pod, and its owner has not accepted that.
    pub fn would_lose_data(&self) -> bool {
        self.holds.iter().any(|hold| hold.cause == Cause::LocalVolume) && !allows_eviction(self.pod)
    }

    /// Whether the Pod has no owner, and a forced drain would end a service that its owner has not given up. Without a
    /// `grace` period, the drain could instead wait forever for one that may never complete.
    pub(crate) fn would_be_lost(&self, grace: Option<TimeDelta>, now: Time) -> bool {
        let ends_in_time = self.holds.iter().all(|hold| matches!(hold.cause, Cause::Terminating | Cause::ProtectedForAWhile));
        let may_hang = grace.is_none() && may_never_complete(self.pod, now) && !ends_in_time;
        is_ownerless(self.pod) && (may_hang || (!self.ends_by_itself() && !allows_eviction(self.pod)))
    }

    /// Whether a forced drain would kill work that may still finish. Only its owner can say that a long-running Pod is idle.
    pub(crate) fn would_lose_work(&self, now: Time) -> bool {
        self.ends_by_itself() && !(allows_eviction(self.pod) && may_never_complete(self.pod, now))
    }
}

/// Returns the Pods that would block a drain if it began now, sorted by name. Each Pod in `pods` comes with a message
/// about its local volume, if it has one. `budgets` has the PDBs of all their namespaces. A terminating Pod blocks
/// the drain if its grace period is longer than five minutes.
pub fn holding<'a>(
    pods: impl Iterator<Item = (&'a Pod, Option<String>)>,
    budgets: &BTreeMap<String, Budgets>,
    now: Time,
) -> Vec<HeldPod<'a>> {
    let (slow, others): (Vec<_>, Vec<_>) = pods.partition(|(pod, _)| pod.metadata.deletion_grace_period_seconds > Some(SLOW_STOP_SECONDS));
    let no_time = now..Time::MIN_UTC;
    let any_time = now..Time::MAX_UTC;
    let mut held = holding_within(slow.into_iter(), budgets, no_time);
    held.extend(holding_within(others.into_iter(), budgets, any_time));
    held.sort_by_cached_key(|held| pod_name(held.pod));
    held
}

/// The same for a drain that has this period. A terminating Pod blocks it if its grace period ends later.
pub(crate) fn holding_within<'a>(
    pods: impl Iterator<Item = (&'a Pod, Option<String>)>,
    budgets: &BTreeMap<String, Budgets>,
    Range { start: now, end }: Range<Time>,
) -> Vec<HeldPod<'a>> {
    let is_leaving = |pod: &Pod| pod.metadata.deletion_timestamp.is_some_and(|end_of_grace| end_of_grace <= end);
    let mut held = Vec::new();
    for (pod, volume) in pods.filter(|(pod, _)| is_waited_for(pod, now)) {
        let mut holds = if is_leaving(pod) { Vec::new() } else { holds(pod, in_namespace_of(pod, budgets), now) };
        holds.extend(volume.map(|message| Hold::new(Cause::LocalVolume, message)));
        held.extend((!holds.is_empty()).then_some(HeldPod { pod, holds }));
    }
    held.sort_by_cached_key(|held| pod_name(held.pod));
    held
}

/// Lists the first few blocking Pods with their reasons, for a message.
pub fn describe(held: &[HeldPod<'_>]) -> String {
    summary(&Vec::from_iter(held.iter().map(|held| RemainingPod::new(held.pod, &held.holds))))
}

/// Returns the Pod's `terminationGracePeriodSeconds`. Karpenter deletes a Pod that long before its node's grace period
/// ends (its `pkg/controllers/node/termination/terminator/eviction.go`).
pub(crate) fn pod_grace_period(pod: &Pod) -> TimeDelta {
    let seconds = pod.spec.as_ref().and_then(|spec| spec.termination_grace_period_seconds).unwrap_or(30);
    TimeDelta::seconds(seconds.clamp(0, i32::MAX.into()))
}

/// Whether the Pod has `noderotation.io/move: drain`, which lets a rotation evict it despite its protection and its
/// PDB.
pub fn has_opted_in(pod: &Pod) -> bool {
    pod.metadata.annotation(keys::MOVE) == Some(keys::BY_DRAIN)
}

/// Whether the Pod has `noderotation.io/move: evict`, which says that its workload survives the loss of its node.
pub fn allows_eviction(pod: &Pod) -> bool {
    pod.metadata.annotation(keys::MOVE) == Some(keys::BY_EVICTION)
}

/// Whether the Pod has a `karpenter.sh/do-not-disrupt` annotation that is in effect at `now`.
pub fn is_protected(pod: &Pod, now: Time) -> bool {
    do_not_disrupt(pod, now).is_some()
}

/// Returns the Pods that Karpenter evicts next. It evicts tier by tier, each after the previous one is gone.
pub fn first_tier(pods: &[Pod], now: Time) -> Vec<&Pod> {
    let waited_for: Vec<&Pod> = pods.iter().filter(|pod| is_waited_for(pod, now)).collect();
    let first = waited_for.iter().map(|pod| tier(pod)).min();
    waited_for.into_iter().filter(|pod| Some(tier(pod)) == first).collect()
}

/// Returns the sort key (is critical, is DaemonSet) of the order in which Karpenter evicts Pods.
fn tier(pod: &Pod) -> (bool, bool) {
    let class = pod.spec.as_ref().and_then(|spec| spec.priority_class_name.as_deref());
    (matches!(class, Some("system-cluster-critical" | "system-node-critical")), is_daemonset(pod))
}

/// Returns whether a drain evicts the Pod and waits for it to terminate.
pub fn is_waited_for(pod: &Pod, now: Time) -> bool {
    !is_completed(pod) && !is_mirror(pod) && !tolerates_disrupted(pod) && !is_stuck(pod, now)
}

/// Returns whether the Pod has been terminating for so long that Karpenter no longer waits for it.
pub fn is_stuck(pod: &Pod, now: Time) -> bool {
    pod.metadata.deletion_timestamp.is_some_and(|end_of_grace| now > later(end_of_grace, STUCK_AFTER))
}

/// Returns whether the Pod tolerates the taint `karpenter.sh/disrupted:NoSchedule`, so that a drain doesn't evict it.
pub fn tolerates_disrupted(pod: &Pod) -> bool {
    static DISRUPTED: LazyLock<[Taint; 1]> =
        LazyLock::new(|| [Taint { key: keys::DISRUPTED_TAINT.into(), effect: "NoSchedule".into(), ..Taint::default() }]);
    untolerated(&*DISRUPTED, Some(pod)).is_none()
}

/// Returns everything that blocks the Pod's eviction. For a terminating Pod, that is only its termination.
fn holds(pod: &Pod, budgets: &Budgets, now: Time) -> Vec<Hold> {
    if pod.metadata.is_deleting() {
        return vec![Hold::new(Cause::Terminating, terminating_since(pod))];
    }
    let mut protection = do_not_disrupt(pod, now);
    if let Some(hold) = &mut protection
        && let Some(reason) = pod.start_error(now)
    {
        hold.words += &format!(", and it can't start ({reason})");
    }
    protection.into_iter().chain(pdb_hold(pod, budgets)).collect()
}

/// Returns the phrase "terminating since TIME" for a deleted Pod, with its finalizers.
fn terminating_since(pod: &Pod) -> String {
    let grace = TimeDelta::try_seconds(pod.metadata.deletion_grace_period_seconds.unwrap_or_default()).unwrap_or_default();
    let finalizers = &pod.metadata.finalizers;
    let held = if finalizers.is_empty() { String::new() } else { format!(" (finalizers {})", finalizers.join(", ")) };
    let asked = pod.metadata.deletion_timestamp.map(|end_of_grace| later(end_of_grace, -grace));
    format!("terminating since {}{held}", asked.map(to_annotation).unwrap_or_default())
}

/// Returns the hold from the Pod's `karpenter.sh/do-not-disrupt` if that is `true`, or a duration since the Pod's start
/// that hasn't elapsed. A Pod that hasn't started yet is held. Other values are ignored.
fn do_not_disrupt(pod: &Pod, now: Time) -> Option<Hold> {
    let value = pod.metadata.annotation(keys::DO_NOT_DISRUPT)?;
    if value == "true" {
        return Some(Hold::new(Cause::Protected, format!("{}=true", keys::DO_NOT_DISRUPT)));
    }
    let span = parse_duration(value).filter(|span| *span > TimeDelta::zero())?;
    let Some(start) = start_time(pod) else {
        return Some(Hold::new(Cause::ProtectedForAWhile, format!("{}={value}, and it has not started yet", keys::DO_NOT_DISRUPT)));
    };
    let until = later(start, span);
    (now < until).then(|| Hold::new(Cause::ProtectedForAWhile, format!("{}={value} until {}", keys::DO_NOT_DISRUPT, to_annotation(until))))
}

/// Returns why the Eviction API would refuse to evict the Pod because of its PDBs, or `None` if it wouldn't. It evicts
/// any Pending Pod, but a Job that is still in its init containers would be lost, so that counts as running.
fn pdb_hold(pod: &Pod, budgets: &Budgets) -> Option<Hold> {
    if phase(pod) == "Pending" && !runs_to_completion(pod) {
        return None;
    }
    let mut matching = budgets.selecting(pod);
    let first = matching.next()?;
    if matching.next().is_none() {
        return refusal(pod, first);
    }
    let mut names: Vec<&str> = budgets.selecting(pod).map(budget_name).collect();
    names.sort_unstable();
    let message = format!("{} PodDisruptionBudgets ({}) select it, and the Eviction API allows only one", names.len(), names.join(", "));
    Some(Hold::new(Cause::SeveralBudgets, message))
}

/// Returns the disruption controller's error message if it failed to compute the PDB's status.
pub fn has_failed_to_sync(budget: &PodDisruptionBudget) -> Option<&str> {
    let mut conditions = budget.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let failed = conditions.find(|condition| condition.type_ == "DisruptionAllowed" && condition.reason == "SyncFailed")?;
    Some(&failed.message)
}

fn budget_name(budget: &PodDisruptionBudget) -> &str {
    budget.metadata.name.as_deref().unwrap_or_default()
}

/// Returns why this PDB prevents the Pod's eviction, or `None` if it allows it.
pub fn refusal(pod: &Pod, budget: &PodDisruptionBudget) -> Option<Hold> {
    let unjudged = Default::default();
    let status = budget.status.as_ref().unwrap_or(&unjudged);
    if !is_ready(pod) {
        let policy = budget.spec.as_ref().and_then(|spec| spec.unhealthy_pod_eviction_policy.as_deref());
        let has_enough = status.current_healthy >= status.desired_healthy && status.desired_healthy > 0;
        if policy == Some("AlwaysAllow") || has_enough {
            return None;
        }
    }
    let name = budget_name(budget);
    // The controller sets no `observedGeneration` when it fails.
    if let Some(message) = has_failed_to_sync(budget).filter(|_| status.disruptions_allowed <= 0) {
        let text = format!("PodDisruptionBudget {name} allows no disruption because it failed to sync: {}", one_line(message));
        return Some(Hold::new(Cause::BudgetUnjudged, text));
    }
    if status.observed_generation.unwrap_or_default() < budget.metadata.generation.unwrap_or_default() {
        return Some(Hold::new(Cause::BudgetUnjudged, format!("PodDisruptionBudget {name} has an outdated status")));
    }
    let (healthy, wanted) = (status.current_healthy, status.desired_healthy);
    let needs_all = (1..=healthy.min(wanted)).contains(&status.expected_pods);
    let cause = if needs_all { Cause::BudgetAllowsNothing } else { Cause::BudgetUsedUp };
    (status.disruptions_allowed <= 0)
        .then(|| Hold::new(cause, format!("PodDisruptionBudget {name} allows no disruption ({healthy} healthy, {wanted} desired)")))
}

/// Describes what a NodeClaim still waits for after its last Pod is evicted, such as volumes or instance termination.
/// Pods stuck in termination are listed too: Karpenter no longer waits for them, but they may hold a volume.
fn claim_waits(claim: &NodeClaim, pods: &[Pod], now: Time) -> Vec<String> {
    let condition = |kind: &str, wanted: bool| {
        let found = claim.status.conditions.iter().find(|condition| condition.kind == kind);
        // With this reason Karpenter has stopped waiting.
        let found = found.filter(|condition| condition.reason != "TerminationGracePeriodElapsed");
        found.filter(|condition| (condition.status == "True") == wanted).map(|condition| describe_condition(claim, condition))
    };
    let stages = [("VolumesDetached", false), ("InstanceTerminating", true), ("Drained", false)];
    let mut waits = Vec::from_iter(stages.into_iter().find_map(|(kind, wanted)| condition(kind, wanted)));
    let stuck = pods.iter().filter(|pod| is_stuck(pod, now) && !is_completed(pod));
    waits.extend(stuck.map(|pod| format!("Pod {} is {}, and Karpenter no longer waits for it", pod_name(pod), terminating_since(pod))));
    if waits.is_empty() {
        waits.push(format!("NodeClaim {} reports nothing about its volumes or instance: check its finalizers", claim.metadata.name));
    }
    waits
}

/// Formats a NodeClaim's condition with its status, time, reason and message.
pub(crate) fn describe_condition(claim: &NodeClaim, condition: &Condition) -> String {
    let since = condition.last_transition_time.map(|since| format!(" since {}", to_annotation(since))).unwrap_or_default();
    let state = format!("NodeClaim {}: {} is {}{since}", claim.metadata.name, condition.kind, condition.status);
    let message = if condition.message == condition.reason { "" } else { condition.message.as_str() };
    with_colons(&[&state, &condition.reason, message])
}

#[cfg(test)]
mod tests;
