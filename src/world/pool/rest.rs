//! Two of three passes over a rotation by placeholder only wait: for the new node, for the drain, and for the end of the
//! cooldown. They are left out while the rotation goes as expected.

use chrono::TimeDelta;

use super::{PoolWorld, pods::Phase};
use crate::{
    api::{
        keys,
        state::{State, anchor},
        time::{Time, later},
    },
    rotation::step::Step,
    schedule::derive::Derivation,
    view::NOMINATED,
};

/// The last start in a pool, with the times that passes allow it.
pub struct Started {
    claim: String,
    at: Time,
    window_end: Time,
    ready_timeout: TimeDelta,
    cooldown: TimeDelta,
    derivation: Derivation,
}

impl PoolWorld {
    /// `None` if passes have more to watch than the rotation that this step starts.
    pub fn started(&self, step: &Step) -> Option<Started> {
        let seen = &step.assessment;
        let settings = &self.view.policies.get(seen.policy.as_ref()?)?.settings;
        (self.is_uniform && !settings.uses_drift() && !self.has(keys::RESTART_REQUESTED)).then_some(Started {
            claim: step.starts.as_ref()?.claim.clone(),
            at: self.now,
            window_end: seen.window?.end,
            ready_timeout: settings.ready_timeout,
            cooldown: settings.cooldown_after,
            derivation: seen.derivation?,
        })
    }

    /// The time before which a pass would neither write nor tell anything, unless the pool changes.
    pub fn rests_until(&self, started: &Started) -> Option<Time> {
        let pool = &self.view.pools.get(&self.name)?.metadata;
        let past = |since, span| later(since, span + TimeDelta::seconds(1));
        let until = if anchor(pool) == Some(&started.claim) {
            let host = self.host(&started.claim)?;
            match (State::of(&self.view.claims.get(&started.claim)?.metadata), host.deleting) {
                (State::Pending, None) if self.is_launching(started.at) => past(started.at, started.ready_timeout),
                (State::Draining, Some(since)) if host.ending => past(since, started.derivation.drain_bound),
                (State::Draining, Some(since)) => past(since, started.derivation.drain_estimate),
                _ => return None,
            }
        } else if self.written.is_empty() && self.view.marked.is_empty() {
            later(pool.stamp(keys::LAST_ROTATION_AT).time()?, started.cooldown).min(started.window_end)
        } else {
            return None;
        };
        (self.now < until).then_some(until)
    }

    /// Whether Karpenter brings a node for the placeholder, and no node from before then is late.
    fn is_launching(&self, since: Time) -> bool {
        let mut placeholders = self.placeholders.values().filter_map(|id| self.pods.get(id));
        let mut unready = self.hosts.unready().filter_map(|host| self.view.claims.get(&host.claim));
        placeholders.any(|pod| pod.phase == Phase::Pending && pod.answer.as_ref().is_some_and(|said| said.reason == NOMINATED))
            && unready.all(|claim| claim.metadata.creation_timestamp >= Some(since))
    }
}
