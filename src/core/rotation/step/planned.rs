//! Defines one planned write of a step, and what follows if it succeeds, is rejected, or finds its object gone.

use crate::{
    api::{events::Reason, karpenter::NodePool},
    effect::{Effect, PoolWrite},
    rotation::notice::{Notice, Regarding},
};

/// A write, with instructions for each of its possible results.
#[derive(Debug, Clone, PartialEq)]
pub struct Planned {
    pub effect: Effect,
    /// What is reported if the write changes the object, and only then.
    pub on_landed: Option<OnLanded>,
    /// Whether the following writes are sent if the object is gone. Otherwise they are left to the next pass.
    pub gone_is_fine: bool,
    /// Whether the following writes are also sent if this one is neither stored nor rejected.
    pub is_skippable: bool,
    pub on_refused: OnRefused,
}

/// What happens if the API server rejects a write. The server's error is appended to the Event's message.
#[derive(Debug, Clone, PartialEq)]
pub enum OnRefused {
    /// The following writes are still sent.
    GoOn(Notice),
    /// These writes are sent instead of the following ones, usually to undo the earlier ones. The NodePool counts as
    /// failed in this pass.
    Instead(Option<Notice>, Vec<Planned>),
}

/// The Events or the log line that report a successful write.
#[derive(Debug, Clone, PartialEq)]
#[allow(unpredictable_function_pointer_comparisons, reason = "only tests compare steps")]
pub enum OnLanded {
    Events(Vec<Notice>),
    Log(String),
    /// A drain has begun. The Events are for the owners of its workloads, and wait until all writes of the pass are sent.
    Drain {
        log: String,
        events: Vec<Notice>,
    },
    /// A function that builds an Event from the NodePool as it was just before the write.
    Found(fn(&NodePool, &Effect) -> Option<Notice>),
}

impl From<Notice> for OnLanded {
    fn from(notice: Notice) -> Self {
        Self::Events(vec![notice])
    }
}

impl Planned {
    /// Plans a write that must succeed, or already be in effect, for the following writes to be sent.
    pub fn new(effect: Effect) -> Self {
        Self { effect, on_landed: None, gone_is_fine: false, is_skippable: false, on_refused: OnRefused::Instead(None, Vec::new()) }
    }

    /// Plans a write to the NodePool. A rejection is reported as blocking the whole NodePool, because no other rotation
    /// can be recorded on it either.
    pub fn on_pool(pool: &NodePool, write: PoolWrite) -> Self {
        let name = &pool.metadata.name;
        let message = format!("No node in NodePool {name} can be replaced, because the API server rejected an update of its annotations");
        let refusal = Notice::new(Reason::NodePoolRefused, Regarding::pool(&pool.metadata), name, message);
        Self::new(Effect::Pool(name.clone(), write)).refused(refusal, Vec::new())
    }

    /// Plans the write that sets an annotation of the NodePool, or removes it for `None`. Returns `None` if nothing would change.
    pub(crate) fn note(pool: &NodePool, key: &'static str, to: Option<String>) -> Option<Self> {
        let from = pool.metadata.annotation(key).map(str::to_owned);
        (from != to).then(|| Self::on_pool(pool, PoolWrite::Note { key, from, to }))
    }

    /// Sets what is reported if the write succeeds.
    pub fn on_landed(self, report: impl Into<OnLanded>) -> Self {
        Self { on_landed: Some(report.into()), ..self }
    }

    /// Lets the following writes continue if the object no longer exists.
    pub fn gone_is_fine(self) -> Self {
        Self { gone_is_fine: true, ..self }
    }

    /// Lets the following writes continue after an error that is no rejection.
    pub fn skippable(self) -> Self {
        Self { is_skippable: true, ..self }
    }

    /// Sets the Event to record, and the writes to send instead of the following ones, if the write is rejected.
    pub fn refused(self, event: Notice, instead: Vec<Self>) -> Self {
        Self { on_refused: OnRefused::Instead(Some(event), instead), ..self }
    }

    /// Returns the writes that replace the following ones if this write is rejected.
    pub fn instead(&self) -> &[Self] {
        if let OnRefused::Instead(_, writes) = &self.on_refused { writes } else { &[] }
    }

    /// Makes the write optional: a rejection records `event`, and the following writes are still sent.
    pub fn dispensable(self, event: Notice) -> Self {
        Self { on_refused: OnRefused::GoOn(event), ..self }
    }
}
