//! Checks whether what a NodePool waits for has happened, so that the simulation can skip passes that would do nothing.

use std::collections::BTreeMap;

use noderotation_core::{
    rotation::{
        step::{Awaited, Wait},
        surge::pod::placeholder_name,
    },
    view::NOMINATED,
};

use super::{World, pods::Phase};

impl World {
    /// Removes the waits that have ended. The NodePools that keep theirs need no pass.
    pub fn keep_unfinished(&mut self, waits: &mut BTreeMap<String, Wait>) {
        let has_changed = self.take_changed();
        waits.retain(|_, wait| self.is_still_waiting(wait, has_changed));
    }

    /// Whether one NodePool's wait continues. `has_changed` says whether the cluster has changed since the last check.
    fn is_still_waiting(&self, wait: &Wait, has_changed: bool) -> bool {
        let is_in_time = wait.wake_at().is_none_or(|until| self.now < until);
        match &wait.on {
            Awaited::Nothing => is_in_time,
            // NodePools take turns.
            Awaited::Slot => false,
            // The model terminates an instance shortly after the estimated drain, which must not count as a blocked
            // drain.
            Awaited::Drain { claim, hangs_at } if self.host(claim).is_some_and(|host| host.ending) => self.now < *hangs_at,
            Awaited::Drain { claim, .. } if self.host(claim).is_some_and(|host| host.deleting.is_some()) => is_in_time,
            Awaited::Launch { claim } if self.is_launching_for(claim) => is_in_time,
            Awaited::Pool | Awaited::Drain { .. } | Awaited::Launch { .. } => is_in_time && !has_changed,
        }
    }

    /// Whether the placeholder for this NodeClaim is still pending on a node that Karpenter is launching, and the
    /// NodeClaim is not being removed.
    fn is_launching_for(&self, claim: &str) -> bool {
        let placeholder = self.placeholders.get(&placeholder_name(claim)).and_then(|id| self.pods.get(id));
        let answer = placeholder.filter(|pod| pod.phase == Phase::Pending).and_then(|pod| pod.answer.as_ref());
        let stays = self.host(claim).is_some_and(|host| host.deleting.is_none() && !host.disrupted);
        stays && answer.is_some_and(|event| event.reason == NOMINATED)
    }
}
