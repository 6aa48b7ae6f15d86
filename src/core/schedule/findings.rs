//! Findings: mistakes and risks of a policy on a pool. A test compares the table in the docs with [`FINDINGS`].

use serde::{Serialize, Serializer};
use serde_json::json;

use super::{derive::Derivation, window::Schedule};
use crate::{
    api::karpenter::NodePool,
    policy::{Policy, Settings, Way},
};

mod advice;
mod checks;
mod claims;
mod drift;
mod karpenter;
mod max_age;
mod surge;
mod weight;

use advice::{RHYTHM, THROUGHPUT};
pub use claims::{all_opted_out, blackout_cuts_chances, blackout_cuts_lives, blackout_outlasts_nodes, dearer_capacity_kept};
pub use drift::{drift_not_held, weekly};
pub use karpenter::add_slow_launches;
pub use max_age::{max_age_kept_for, max_age_not_kept};
pub use surge::{Chances, MAX_SURGES};
pub use weight::of_weights;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// Rotations start all the same.
    Warn,
    /// No rotation starts on this pool.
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

        impl On<'_> {
            /// The message, if this finding holds.
            fn check(&self, code: Code) -> Option<String> {
                match code { $(Code::$name => self.$check(),)* }
            }
        }
    };
}

findings! {
    NoWindows, Fatal, no_windows, "No maintenance window ever opens.";
    KBelowOne, Fatal, k_below_one, "minRotationChances is below 1.";
    KBelowTwo, Warn, k_below_two, "minRotationChances is 1: one missed window is one missed deadline.";
    ANonPositive, Fatal, a_non_positive, "The derived age threshold is not positive: the lifetime is too short for K windows.";
    OverrideNonPositive, Fatal, override_non_positive, "The explicit ageThreshold is not positive.";
    OverrideGBelowOne, Fatal, override_g_below_one, "The explicit ageThreshold leaves less than one guaranteed chance.";
    OverrideGBelowK, Warn, override_g_below_k, "The explicit ageThreshold guarantees fewer chances than minRotationChances.";
    AVeryAggressive, Warn, a_very_aggressive, "The age threshold is shorter than the time between any two windows: every node rotates in nearly every window.";
    NoTimeToPause, Warn, no_time_to_pause, "The windows never close and ageThreshold is auto: a node comes due at its last moment, so pauseWhile holds none.";
    TGPUnset, Warn, grace_unset, "terminationGracePeriod is unset: a drain may last for ever.";
    HardCapExceeded, Warn, hard_cap_exceeded, "expireAfter + terminationGracePeriod exceed the 21 days of EKS Auto Mode.";
    RetryBackoffShort, Warn, retry_backoff_short, "retryBackoff is shorter than readyTimeout.";
    ThroughputBelowArrival, Warn, throughput_below_arrival, "The windows admit fewer starts than nodes come due.";
    ThroughputBurstShortfall, Warn, throughput_burst_shortfall, "If all nodes had one age, their windows would admit too few starts.";
    AtOnceAboveBudget, Warn, at_once_above_budget, "The NodePool's budgets allow fewer nodes than atOnce.";
    BudgetForbidsDrift, Warn, budget_forbids_drift, "A budget of the NodePool allows no drift in a window, and the policy has no replaceDrifted.";
    LaunchesTooSlow, Warn, launches_too_slow, "New nodes may take longer than the 10 minutes that Karpenter waits for the replacement of a drifted or marked node.";
    BudgetShortensWindow, Warn, budget_shortens_window, "A budget of the NodePool allows drift in only a part of a window.";
    BudgetUnreadable, Warn, budget_unreadable, "Karpenter can't read a budget of the NodePool, so it disrupts no node.";
    DriftBudgetMissing, Warn, drift_budget_missing, "replaceDrifted is set, but no budget of the NodePool forbids drift at all times.";
    DriftInStaticPool, Warn, drift_in_static_pool, "replaceDrifted is set, but can't replace the nodes of a static pool.";
    DriftSpansWindows, Warn, drift_spans_windows, "A new image or template takes more than one window. The message says how many. Its Event is Normal.";
    RotationSpansNextWindow, Warn, rotation_spans_next_window, "One rotation is expected to last into the next window.";
    ProvisioningEstimateAboveReadyTimeout, Warn, provisioning_estimate_clamped, "provisioningEstimate is above readyTimeout and is clamped to it.";
    DrainEstimateAboveTGP, Warn, drain_estimate_clamped, "drainEstimate is above terminationGracePeriod and is clamped to it.";
    RequirementDropped, Warn, requirement_dropped, "The NodePool insists on a choice of values (minValues) for a label of which a replacement needs one value.";
    StaticNodePool, Warn, static_pool, "spec.replicas is set: Karpenter launches no node for a Pod in a static pool.";
    AllOptedOut, Warn, of_claims, "Every node that is due carries the operator's karpenter.sh/do-not-disrupt: none is rotated.";
    DearerCapacityKept, Warn, of_claims, "The NodePool allows spot, but the default of matchNodeRequirements keeps its on-demand nodes on demand.";
    CheaperPoolHasRoom, Warn, of_claims, "A heavier NodePool with spot or reserved capacity has room, but placeholders renew the nodes of this one on demand.";
    FullPoolOverflows, Warn, of_claims, "The NodePool is at its limits while Pods overflow to a lighter one, so no placeholder gets a node.";
    BlackoutCutsChances, Warn, of_claims, "A blackout leaves nodes fewer than K chances before their deadline.";
    MaxAgeNotKept, Warn, of_claims, "The windows are too few to keep every node younger than maxAge.";
    PaceLimited, Warn, of_claims, "A PodDisruptionBudget, a workload, spec.limits or --max-in-flight limits the pace, so more slots wouldn't help. Only commands report it.";
    RolloutsDoNotFit, Warn, of_claims, "With by: Karpenter, the last window is too short to replace all nodes by placeholder whose Pods move by a rollout.";
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    pub code: Code,
    /// With numbers and advice.
    pub message: String,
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

    /// Nothing is wrong with such a pool: most have more nodes than one window takes.
    pub fn is_only_a_pace(self) -> bool {
        matches!(self, Self::DriftSpansWindows | Self::PaceLimited)
    }
}

/// Findings on a policy and a pool, in the order of [`FINDINGS`]. Findings on single claims are [`all_opted_out`],
/// [`blackout_cuts_chances`], and [`blackout_cuts_lives`] if no claims are known. `claims` is the number of NodeClaims
/// (`N`); `derivation` is that of the pool's template.
pub fn findings(policy: &Policy, schedule: &Schedule, pool: &NodePool, claims: usize, derivation: &Derivation) -> Vec<Finding> {
    let on = On::of(&policy.settings, schedule, pool, claims, derivation);
    let mut found: Vec<Finding> =
        FINDINGS.iter().filter_map(|(code, ..)| on.check(*code).map(|message| Finding { code: *code, message })).collect();
    // Nothing starts in a static pool, whatever its windows are.
    found.retain(|finding| pool.spec.replicas.is_none() || finding.code == Code::HardCapExceeded || !RHYTHM.contains(&finding.code));
    let worst = RHYTHM.into_iter().find(|code| found.iter().any(|finding| finding.code == *code));
    // EKS refuses such a NodePool, so no other finding may hide this one.
    found.retain(|finding| finding.code == Code::HardCapExceeded || !RHYTHM.contains(&finding.code) || Some(finding.code) == worst);
    if let Some(finding) = found.iter_mut().find(|finding| Some(finding.code) == worst) {
        let faster = match policy.settings.by {
            _ if !THROUGHPUT.contains(&finding.code) || derivation.is_pace_limited => None,
            Way::Placeholder => on.more_surge().map(|more| format!("{more}. Otherwise, {}", on.advice(finding.code))),
            Way::Karpenter => on.needed_at_once().map(|enough| format!("set {}", on.at_once_in_words(enough))),
        };
        let advice = faster.unwrap_or_else(|| on.advice(finding.code));
        finding.message = format!("{}: {advice}{}", finding.message, on.one_chance(finding.code));
    }
    found
}

/// A pool under some settings.
pub struct On<'a> {
    settings: &'a Settings,
    schedule: &'a Schedule,
    pool: &'a NodePool,
    claims: i64,
    derivation: &'a Derivation,
}

impl<'a> On<'a> {
    pub fn of(settings: &'a Settings, schedule: &'a Schedule, pool: &'a NodePool, claims: usize, derivation: &'a Derivation) -> Self {
        Self { settings, schedule, pool, claims: i64::try_from(claims).unwrap_or(i64::MAX), derivation }
    }
}

#[cfg(test)]
mod tests;
