//! Checks the findings, and finds advice, for NodePools whose nodes Karpenter replaces.

use chrono::TimeDelta;

use super::{Code, Finding, PoolCheck, advice::THROUGHPUT};
use crate::{
    api::{
        budget::{self, Nodes},
        karpenter::{NodeClaim, REPLACEMENT_TIMEOUT},
        safe_text::one_line,
        time::{format_duration, show},
    },
    policy::{
        ReplacementMethod, Settings,
        drift::{is_forbidden, remedy},
    },
    schedule::{
        allowance::{Allowance, Shortened, allowance},
        derive::Derivation,
    },
    stored::marks,
};

/// A `readyTimeout` up to this only leaves a margin above the 15 minutes that Karpenter gives an instance to register.
const USUAL_TIMEOUT: TimeDelta = TimeDelta::minutes(20);

/// Adds [`Code::LaunchesTooSlow`], unless already found, if Karpenter replaces the nodes and most of them took longer
/// to initialize than it waits.
pub fn add_slow_launches(found: &mut Vec<Finding>, settings: &Settings, claims: &[&NodeClaim]) {
    if settings.by != ReplacementMethod::Karpenter || found.iter().any(|finding| finding.code == Code::LaunchesTooSlow) {
        return;
    }
    let took = |claim: &&NodeClaim| Some(claim.condition("Initialized")?.last_transition_time? - claim.metadata.creation_timestamp?);
    let slow = claims.iter().filter_map(took).filter(|took| *took > REPLACEMENT_TIMEOUT).count();
    if slow * 2 > claims.len() {
        let message = too_slow(&format!("{slow} of {} nodes took longer to initialize", claims.len()));
        found.push(Finding::new(Code::LaunchesTooSlow, message));
    }
}

/// Builds the message of `LaunchesTooSlow` around the evidence that launches are slow.
fn too_slow(evidence: &str) -> String {
    let timeout = format_duration(REPLACEMENT_TIMEOUT);
    format!("Karpenter abandons a replacement node after {timeout}, and {evidence}: set surge.by to Placeholder")
}

impl PoolCheck<'_> {
    /// Returns a warning if the NodePool's disruption budgets allow fewer nodes at a time than `atOnce`.
    pub(super) fn at_once_above_budget(&self) -> Option<String> {
        let Allowance { nodes: allowed, entry, .. } = self.allowance()?;
        let at_once = self.settings.at_once;
        (self.claims > 0 && 0 < allowed && allowed < at_once.count_in(self.nodes()).min(self.nodes())).then(|| {
            format!(
                "atOnce is {at_once}, but the NodePool's disruption budget {} allows {allowed} of {} nodes: raise it, or lower atOnce",
                one_line(&entry.to_string()),
                self.claims
            )
        })
    }

    /// Returns a warning if a disruption budget blocks drift during a window, so that drifted nodes aren't replaced.
    pub(super) fn budget_forbids_drift(&self) -> Option<String> {
        if !self.settings.uses_drift() && is_forbidden(self.pool) && budget::unreadable(budget::all(self.pool)).is_none() {
            let remedy = remedy(self.pool, self.settings)?;
            return Some(format!(
                "the NodePool's disruption budgets block drift, so a node gets a new node image (AMI) only when it is due by age: \
                 unless that is intended, {remedy}"
            ));
        }
        let Allowance { entry, .. } = self.allowance().filter(|allowance| allowance.nodes == 0)?;
        // `BudgetUnreadable` reports this.
        if budget::unreadable(budget::all(self.pool)).is_some() {
            return None;
        }
        let remedy = remedy(self.pool, self.settings).filter(|_| is_forbidden(self.pool)).unwrap_or("remove it".into());
        Some(format!(
            "the NodePool's disruption budget {} blocks drift during a window, so drifted nodes are not replaced, and old nodes are \
             replaced by placeholder, one at a time: unless that is intended, {remedy}",
            one_line(&entry.to_string())
        ))
    }

    /// Returns a warning if a disruption budget allows drift during only a part of a window.
    pub(super) fn budget_shortens_window(&self) -> Option<String> {
        let Shortened { window, left, entry } = self.allowance()?.shortened?;
        Some(format!(
            "the NodePool's disruption budget {} lets Karpenter replace nodes for only {} of a window of {}: unless that is intended, \
             change its schedule",
            one_line(&entry.to_string()),
            show(left),
            show(window)
        ))
    }

    /// Returns a warning if, with `by: Karpenter`, the policy expects launches to take longer than the 10 minutes that
    /// Karpenter waits for a replacement node.
    pub(super) fn launches_too_slow(&self) -> Option<String> {
        let timeout = self.settings.ready_timeout;
        let estimate = self.derivation.provisioning_estimate();
        if self.settings.by != ReplacementMethod::Karpenter {
            None
        } else if estimate > REPLACEMENT_TIMEOUT {
            Some(too_slow(&format!("a new node is expected to take {}", format_duration(estimate))))
        } else if timeout > USUAL_TIMEOUT && self.settings.provisioning_estimate.is_none() {
            let finding = too_slow(&format!("readyTimeout {} doesn't change that", format_duration(timeout)));
            Some(format!("{finding} if nodes take that long. Otherwise, set surge.provisioningEstimate"))
        } else {
            None
        }
    }

    /// Returns the smallest `atOnce` that resolves the throughput findings, or `None` if no value does.
    pub fn needed_at_once(&self) -> Option<usize> {
        let mut settings = self.settings.clone();
        settings.by_karpenter(Nodes::DEFAULT);
        let (enough, _) = (1..=marks::MOST.min(self.nodes())).zip(1..).find(|&(_, at_once)| {
            let derivation = Derivation { at_once, ..*self.derivation }.recompute(&settings, self.schedule, self.derivation.expire_after);
            let after = PoolCheck { settings: &settings, derivation: &derivation, ..*self };
            THROUGHPUT.iter().all(|code| after.check(*code).is_none())
        })?;
        Some(enough)
    }

    /// Returns the phrase "surge.atOnce to N" for advice, and adds that the disruption budgets must allow it if they
    /// don't.
    pub(super) fn at_once_in_words(&self, enough: usize) -> String {
        let is_too_low = allowance(self.schedule, self.pool, self.nodes()).is_some_and(|allowance| allowance.nodes < enough);
        format!("surge.atOnce to {enough}{}", if is_too_low { ", and let the NodePool's disruption budgets allow as many" } else { "" })
    }

    /// Returns what the NodePool's disruption budgets allow in the windows, or `None` if the policy doesn't rely on
    /// Karpenter to replace nodes.
    fn allowance(&self) -> Option<Allowance> {
        let is_used = self.settings.by == ReplacementMethod::Karpenter || self.settings.drift_in_windows;
        is_used.then(|| allowance(self.schedule, self.pool, self.nodes()))?
    }

    /// Returns the number of NodeClaims in the NodePool.
    fn nodes(&self) -> usize {
        usize::try_from(self.claims).unwrap_or_default()
    }
}
