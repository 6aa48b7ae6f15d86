//! Finds mistakes and risks in how a policy applies to a NodePool. A test compares the table in `docs/findings.md` with
//! [`FINDINGS`].

use serde::{Serialize, Serializer};
use serde_json::json;

use super::{derive::Derivation, window::Schedule};
use crate::{
    api::karpenter::NodePool,
    policy::{Policy, Settings},
};

mod advice;
mod checks;
mod claims;
mod drift;
mod max_age;
mod surge;
mod upgrade;
mod weight;

use advice::{THROUGHPUT, UNLESS_LIMITED, WINDOW_FIT};
pub use claims::{all_opted_out, blackout_cuts_chances, blackout_cuts_lives, blackout_outlasts_nodes, dearer_capacity_kept};
pub use drift::weekly;
pub use max_age::{max_age_kept_for, max_age_not_kept};
pub use surge::{Chances, MAX_SURGES};
pub use weight::{can_replace_in, of_weights};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// Rotations still start.
    Warn,
    /// No rotation starts in the NodePool.
    Fatal,
}

impl Level {
    pub fn name(self) -> &'static str {
        match self {
            Self::Warn => "warning",
            Self::Fatal => "fatal",
        }
    }
}

macro_rules! findings {
    ($($name:ident, $level:ident, $check:ident, $meaning:literal;)*) => {
        /// The code of a finding; also the reason of its Event.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Code { $(#[doc = $meaning] $name,)* }

        /// All findings: code, name, level and meaning, in the order of the docs' table.
        pub const FINDINGS: &[(Code, &str, Level, &str)] = &[$((Code::$name, stringify!($name), Level::$level, $meaning)),*];

        impl PoolCheck<'_> {
            /// Returns the finding `code` if it applies to this NodePool.
            fn check(&self, code: Code) -> Option<Finding> {
                let Text { message, summary } = match code { $(Code::$name => self.$check()?.into(),)* };
                Some(Finding { code, message, summary })
            }
        }
    };
}

findings! {
    NoWindows, Fatal, no_windows, "No maintenance window ever opens.";
    KBelowOne, Fatal, k_below_one, "minRotationChances is below 1.";
    KBelowTwo, Warn, k_below_two, "minRotationChances is 1, so a node that misses one window expires.";
    ANonPositive, Fatal, a_non_positive, "The derived age threshold is not positive: expireAfter is too short to give each node minRotationChances windows.";
    OverrideNonPositive, Fatal, override_non_positive, "The explicit ageThreshold is not positive.";
    OverrideGBelowOne, Fatal, override_g_below_one, "The explicit ageThreshold doesn't guarantee any window before a node expires.";
    OverrideGBelowK, Warn, override_g_below_k, "The explicit ageThreshold guarantees fewer windows than minRotationChances.";
    AVeryAggressive, Warn, a_very_aggressive, "The age threshold is shorter than the time between any two windows, so every node is replaced in nearly every window.";
    NoTimeToPause, Warn, no_time_to_pause, "The windows never close and ageThreshold is auto. A node becomes due only just before it expires, so pauseWhile can't delay it.";
    TGPUnset, Warn, grace_unset, "terminationGracePeriod is unset, so a drain can hang indefinitely.";
    HardCapExceeded, Warn, hard_cap_exceeded, "expireAfter plus terminationGracePeriod exceeds the 21-day limit of EKS Auto Mode.";
    RetryBackoffShort, Warn, retry_backoff_short, "retryBackoff is shorter than readyTimeout.";
    ThroughputBelowArrival, Warn, throughput_below_arrival, "Nodes become due faster than the windows can replace them.";
    ThroughputBurstShortfall, Warn, throughput_burst_shortfall, "If all nodes had the same age, the windows before their expiration couldn't replace them all.";
    BudgetForbidsDrift, Warn, budget_forbids_drift, "A NodePool disruption budget blocks drift at all times, and the policy doesn't set replaceDrifted.";
    BudgetUnreadable, Warn, budget_unreadable, "Karpenter can't parse a disruption budget of the NodePool, so it doesn't disrupt any node.";
    DriftBudgetMissing, Warn, drift_budget_missing, "replaceDrifted is set, but no NodePool disruption budget blocks drift at all times.";
    DriftInStaticPool, Warn, drift_in_static_pool, "replaceDrifted is set, but it can't replace the nodes of a static NodePool.";
    UpgradeIncomplete, Warn, checked_elsewhere, "The policy has `driftInWindows: true` or `surge.by: Karpenter`, or the NodePool still has the disruption budgets that an earlier version wrote. The message has the commands that fix it.";
    DriftSpansWindows, Warn, drift_spans_windows, "Rolling out a new node image (AMI) or template takes more than one window. The message says how many. The Event has the type Normal.";
    RotationSpansNextWindow, Warn, rotation_spans_next_window, "One rotation is expected to last into the next window.";
    ProvisioningEstimateAboveReadyTimeout, Warn, provisioning_estimate_clamped, "provisioningEstimate is above readyTimeout and is clamped to it.";
    DrainEstimateAboveTGP, Warn, drain_estimate_clamped, "drainEstimate is above terminationGracePeriod and is clamped to it.";
    RequirementDropped, Warn, requirement_dropped, "The NodePool requires several values (minValues) for a label that the replacement node should copy from the old node.";
    StaticNodePool, Warn, static_pool, "spec.replicas is set. Karpenter doesn't launch nodes for Pods in a static NodePool, so no rotation starts.";
    AllOptedOut, Warn, checked_elsewhere, "Every due node has a karpenter.sh/do-not-disrupt annotation that noderotation didn't set, so none is replaced.";
    DearerCapacityKept, Warn, checked_elsewhere, "The NodePool allows spot, but the default of matchNodeRequirements replaces on-demand nodes with more expensive on-demand nodes.";
    CheaperPoolHasRoom, Warn, checked_elsewhere, "A NodePool with a higher weight and spot or reserved capacity has room, but replacement nodes can't launch there, so they stay on-demand.";
    FullPoolOverflows, Warn, checked_elsewhere, "The NodePool is at its spec.limits and Pods overflow to a NodePool with a lower weight, in which its replacement nodes can't launch.";
    BlackoutCutsChances, Warn, checked_elsewhere, "A blackout leaves nodes fewer than minRotationChances windows before they expire.";
    MaxAgeNotKept, Warn, checked_elsewhere, "The windows are too rare or too short to keep every node younger than maxAge.";
    PaceLimited, Warn, checked_elsewhere, "A PDB, a workload, spec.limits or --max-in-flight limits how many nodes are replaced at a time, so raising maxSurge wouldn't help. Commands report this, but passes create no Event.";
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    pub code: Code,
    /// The explanation, with figures and advice.
    pub message: String,
    /// The result without its figures and advice, if a short report shows only that.
    pub summary: Option<String>,
}

impl Finding {
    pub fn new(code: Code, message: String) -> Self {
        Self { code, message, summary: None }
    }
}

impl Serialize for Finding {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        json!({"code": self.code.name(), "level": self.code.level().name(), "message": self.message}).serialize(serializer)
    }
}

impl Code {
    pub fn name(self) -> &'static str {
        FINDINGS[self as usize].1
    }

    pub fn level(self) -> Level {
        FINDINGS[self as usize].2
    }

    /// Whether the finding only informs about the replacement speed, rather than reporting a problem.
    pub fn is_only_a_pace(self) -> bool {
        matches!(self, Self::DriftSpansWindows | Self::PaceLimited)
    }
}

/// Returns the findings for a policy on a NodePool with `claims` NodeClaims, in the order of [`FINDINGS`], and then
/// `UpgradeIncomplete`. `derivation` is that of the NodePool's template. Findings that need more data have their own functions, such as
/// [`all_opted_out`].
pub fn findings(policy: &Policy, schedule: &Schedule, pool: &NodePool, claims: usize, derivation: &Derivation) -> Vec<Finding> {
    let on = PoolCheck::of(&policy.settings, schedule, pool, claims, derivation);
    let mut found: Vec<Finding> = FINDINGS.iter().filter_map(|(code, ..)| on.check(*code)).collect();
    // Nothing starts in a static pool, whatever its windows are.
    found.retain(|finding| pool.spec.replicas.is_none() || finding.code == Code::HardCapExceeded || !WINDOW_FIT.contains(&finding.code));
    let worst = WINDOW_FIT.into_iter().find(|code| found.iter().any(|finding| finding.code == *code));
    // EKS refuses such a NodePool, so no other finding may hide this one.
    found.retain(|finding| finding.code == Code::HardCapExceeded || !WINDOW_FIT.contains(&finding.code) || Some(finding.code) == worst);
    if let Some(finding) = found.iter_mut().find(|finding| Some(finding.code) == worst) {
        let faster = (THROUGHPUT.contains(&finding.code) && !derivation.is_pace_limited).then(|| on.more_surge()).flatten();
        let faster = faster.map(|more| format!("{more} {UNLESS_LIMITED}. Otherwise, {}", on.advice(finding.code)));
        let advice = faster.unwrap_or_else(|| on.advice(finding.code));
        finding.message = format!("{}: {advice}{}", finding.message, on.single_chance_advice(finding.code));
    }
    found.extend(upgrade::incomplete(policy, schedule, pool));
    found
}

/// What a check returns if its finding applies. Most return only the message.
struct Text {
    message: String,
    summary: Option<String>,
}

impl From<String> for Text {
    fn from(message: String) -> Self {
        Self { message, summary: None }
    }
}

/// A NodePool with a policy's settings, to check for findings.
pub struct PoolCheck<'a> {
    settings: &'a Settings,
    schedule: &'a Schedule,
    pool: &'a NodePool,
    claims: i64,
    derivation: &'a Derivation,
}

impl<'a> PoolCheck<'a> {
    pub fn of(settings: &'a Settings, schedule: &'a Schedule, pool: &'a NodePool, claims: usize, derivation: &'a Derivation) -> Self {
        Self { settings, schedule, pool, claims: i64::try_from(claims).unwrap_or(i64::MAX), derivation }
    }
}

#[cfg(test)]
mod tests;
