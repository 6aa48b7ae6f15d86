//! Describes what a step is waiting for, so that `simulate` can skip passes that would only wait. Real passes run every
//! minute regardless.

use crate::{api::time::Time, candidates::soonest};

/// The condition for the next step to differ. After a step's writes, nothing changes before `until` unless `on`
/// changes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Wait {
    /// When the wait ends at the latest; `None` for never.
    pub until: Option<Time>,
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
    pub const NOTHING: Self = Self { until: None, on: Awaited::Nothing };

    /// Creates a wait that ends at this time, or with any change in the NodePool.
    pub fn until(until: impl Into<Option<Time>>) -> Self {
        Self { until: until.into(), on: Awaited::Pool }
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
        Self { until: soonest(self.until, other.until), on }
    }
}
