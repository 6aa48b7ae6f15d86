//! `minRotationChances` for a pool by placeholder whose nodes, if they have one age, need more than two windows.

use crate::{
    schedule::{
        derive::Derivation,
        findings::{Code, findings},
    },
    world::scenario::Rule,
};

/// The most that are tried.
const MOST: i64 = 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Chances {
    /// `None` if the default is enough, or if no bearable number is.
    needed: Option<i64>,
    /// Each chance makes nodes live shorter. With so many, they still have half their life.
    bearable: i64,
}

impl Chances {
    /// `rule` has the pool under a plain policy with the wished windows.
    pub fn of(Rule { pool: spec, policy, schedule, derivation, .. }: &Rule<'_>) -> Self {
        let Some((policy, life)) = policy.zip(derivation.expire_after) else { return Self { needed: None, bearable: MOST } };
        let default = policy.settings.min_rotation_chances;
        let tried = |chances: i64| {
            let mut policy = policy.clone();
            policy.settings.min_rotation_chances = chances;
            let derivation = Derivation::of_pool(&policy.settings, schedule, &spec.pool, spec.size(), derivation.cadence);
            derivation.age_threshold.filter(|age| *age * 2 >= life)?;
            let found = findings(&policy, schedule, &spec.pool, spec.size(), &derivation);
            let is_enough =
                !found.iter().any(|finding| [Code::ThroughputBurstShortfall, Code::ThroughputBelowArrival].contains(&finding.code));
            Some((chances, is_enough))
        };
        let bearable = Vec::from_iter((default..=MOST).map_while(tried));
        let needed = bearable.iter().find(|(_, is_enough)| *is_enough).map(|(chances, _)| *chances).filter(|chances| *chances > default);
        Self { needed, bearable: bearable.last().map_or(default, |(chances, _)| *chances) }
    }

    /// The number for a policy of these pools; `None` for the default.
    pub fn shared(pools: &[Self]) -> Option<i64> {
        pools.iter().filter_map(|pool| pool.needed).max().filter(|needed| pools.iter().all(|pool| *needed <= pool.bearable))
    }
}
