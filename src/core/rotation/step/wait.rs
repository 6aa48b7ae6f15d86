//! Describes what a step is waiting for, so that `simulate` can skip passes that would only wait. Real passes run every
//! minute regardless.

use crate::{api::time::Time, candidates::soonest};

/// The condition for the next step to differ. After a step's writes, nothing changes before [`Wait::wake_at`] unless
/// `on` changes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Wait {
    /// The earliest time that a rule has named, such as the end of a timeout.
    pub until: Option<Time>,
    /// The time of the next pass, if a rule can't name the end of its wait, so that every pass must check.
    pub poll: Option<Time>,
    pub on: Awaited,
}

/// The object whose change ends a wait early.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Awaited {
    /// Any object of the NodePool.
    #[default]
    Pool,
    /// No object: only a user could end the wait early.
    Nothing,
    /// The placeholder of this NodeClaim, while Karpenter is launching a node for it.
    Launch { claim: String },
    /// This draining NodeClaim. The drain counts as blocked at `until`, and as hanging at `hangs_at`.
    Drain { claim: String, hangs_at: Time },
    /// A slot of `--max-in-flight`, which another NodePool may free.
    Slot,
}

impl Wait {
    /// The wait of a rule that has nothing to do.
    pub const NOTHING: Self = Self { until: None, poll: None, on: Awaited::Nothing };

    /// Creates a wait that ends at this time, or with any change in the NodePool.
    pub fn until(until: impl Into<Option<Time>>) -> Self {
        Self { until: until.into(), ..Self::default() }
    }

    /// Creates a wait that the pass at this time must check, because a Pod, a PDB or time alone can end it.
    pub fn poll(next_pass: impl Into<Option<Time>>) -> Self {
        Self { poll: next_pass.into(), ..Self::default() }
    }

    /// Creates a wait until `time`, or a poll if that isn't later than the next pass.
    pub(crate) fn until_or_poll(time: Time, next_pass: Time) -> Self {
        if time > next_pass { Self::until(time) } else { Self::poll(next_pass) }
    }

    /// Returns when the wait ends at the latest; `None` for never.
    pub fn wake_at(&self) -> Option<Time> {
        soonest(self.until, self.poll)
    }

    /// Combines two waits into one that ends as soon as either of them does.
    pub fn and(self, other: Self) -> Self {
        if self == Self::NOTHING {
            return other;
        }
        if other == Self::NOTHING {
            return self;
        }
        let on = match (self.on, other.on) {
            (Awaited::Nothing, Awaited::Nothing) => Awaited::Nothing,
            (Awaited::Slot, _) | (_, Awaited::Slot) => Awaited::Slot,
            _ => Awaited::Pool,
        };
        Self { until: soonest(self.until, other.until), poll: soonest(self.poll, other.poll), on }
    }
}
