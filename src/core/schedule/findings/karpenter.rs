//! Findings and advice for pools whose nodes Karpenter replaces.

use super::{Code, On};
use crate::{
    api::{budget::Nodes, line::one_line, marks},
    policy::Way,
    schedule::derive::{Derivation, budget_in_windows},
};

const WORTHWHILE: usize = 5;

impl On<'_> {
    pub(super) fn at_once_above_budget(&self) -> Option<String> {
        let ((allowed, entry), at_once) = (self.budget()?, self.settings.at_once);
        (self.claims > 0 && 0 < allowed && allowed < at_once.of(self.nodes())).then(|| {
            format!(
                "atOnce is {at_once}, but the NodePool's budget {entry} allows {allowed} of {} nodes: raise it, or lower atOnce",
                self.claims
            )
        })
    }

    pub(super) fn budget_forbids_drift(&self) -> Option<String> {
        let (_, entry) = self.budget().filter(|(allowed, _)| *allowed == 0)?;
        Some(format!(
            "the NodePool's own budget {entry} allows no drift in a window: drifted nodes stay, and ageing nodes go by placeholder, one at \
             a time; remove it, unless you want that"
        ))
    }

    /// The smallest `atOnce` that ends a finding about throughput, as advice.
    pub(super) fn enough_at_once(&self, code: Code) -> Option<String> {
        let codes = Some([Code::ThroughputBelowArrival, Code::ThroughputBurstShortfall]).filter(|codes| codes.contains(&code))?;
        let mut settings = self.settings.clone();
        settings.by_karpenter(Nodes::DEFAULT);
        let (enough, _) = (1..=marks::MOST.min(self.nodes())).zip(1..).find(|&(_, at_once)| {
            let derivation = Derivation { at_once, ..*self.derivation }.under(&settings, self.schedule, self.derivation.expire_after);
            let after = On { settings: &settings, derivation: &derivation, ..*self };
            codes.iter().all(|code| after.check(*code).is_none())
        })?;
        // A small change of the windows is enough for such a pool.
        if self.settings.by == Way::Placeholder && enough < WORTHWHILE {
            return None;
        }
        let is_too_low = budget_in_windows(self.schedule, self.pool, self.nodes()).is_some_and(|(allowed, _)| allowed < enough);
        Some(format!("surge.atOnce to {enough}{}", if is_too_low { ", and let the NodePool's budgets allow as many" } else { "" }))
    }

    fn budget(&self) -> Option<(usize, String)> {
        let (allowed, entry) = self.settings.uses_drift().then(|| budget_in_windows(self.schedule, self.pool, self.nodes()))??;
        Some((allowed, one_line(&entry.to_string()).into_owned()))
    }

    fn nodes(&self) -> usize {
        usize::try_from(self.claims).unwrap_or_default()
    }
}
