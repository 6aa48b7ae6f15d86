//! Looks at the object that a step waits for. Passes before the end of the wait are left out.

use super::{PoolWorld, pods::Phase};
use crate::{
    api::time::Time,
    rotation::{
        step::{Awaited, Wait},
        surge::pod::placeholder_name,
    },
    view::NOMINATED,
};

impl PoolWorld {
    /// The time at which the wait ends, as long as the pool stays as it is now. `None` if a pass must look.
    pub fn end_of(&self, wait: &Wait) -> Option<Time> {
        let until = wait.until.unwrap_or(Time::MAX_UTC);
        let until = match &wait.on {
            Awaited::Pool | Awaited::Place => return None,
            Awaited::Nothing => until,
            Awaited::Launch { claim } => self.is_launching_for(claim).then_some(until)?,
            // The model ends an instance a moment after the estimated drain. No forecast calls that blocked.
            Awaited::Drain { claim, stuck_at } if self.host(claim)?.ending => *stuck_at,
            Awaited::Drain { claim, .. } => self.host(claim)?.deleting.and(Some(until))?,
        };
        (self.now < until).then_some(until)
    }

    fn is_launching_for(&self, claim: &str) -> bool {
        let placeholder = self.placeholders.get(&placeholder_name(claim)).and_then(|id| self.pods.get(id));
        let answer = placeholder.filter(|pod| pod.phase == Phase::Pending).and_then(|pod| pod.answer.as_ref());
        let stays = self.host(claim).is_some_and(|host| host.deleting.is_none() && !host.disrupted);
        stays && answer.is_some_and(|said| said.reason == NOMINATED)
    }
}
