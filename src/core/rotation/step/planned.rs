//! One write of a step, and the continuation after each of its results.

use crate::{
    api::{events::Reason, karpenter::NodePool},
    effect::{Effect, PoolWrite},
    rotation::notice::{Notice, Regarding},
};

#[derive(Debug, Clone, PartialEq)]
pub struct Planned {
    pub effect: Effect,
    /// Recorded when it lands, and only then.
    pub on_landed: Option<OnLanded>,
    /// Whether the next effect follows if the object is gone. Else the rest is left for the next pass.
    pub gone_is_fine: bool,
    pub on_refused: OnRefused,
}

/// The consequences of a refusal. The Event is recorded with the server's words added.
#[derive(Debug, Clone, PartialEq)]
pub enum OnRefused {
    /// The other writes don't need this one.
    GoOn(Notice),
    /// These writes take the place of the rest; most undo the earlier ones. The pool counts as failed in this pass.
    Instead(Option<Notice>, Vec<Planned>),
}

/// The Events or the log line about a write that landed.
#[derive(Debug, Clone, PartialEq)]
#[allow(unpredictable_function_pointer_comparisons, reason = "only tests compare steps")]
pub enum OnLanded {
    Events(Vec<Notice>),
    Log(String),
    /// An Event that depends on the NodePool as the write found it.
    Found(fn(&NodePool, &Effect) -> Option<Notice>),
}

impl From<Notice> for OnLanded {
    fn from(notice: Notice) -> Self {
        Self::Events(vec![notice])
    }
}

impl Planned {
    /// An effect after which only `Landed` and `Already` go on.
    pub fn new(effect: Effect) -> Self {
        Self { effect, on_landed: None, gone_is_fine: false, on_refused: OnRefused::Instead(None, Vec::new()) }
    }

    /// A write on the NodePool. While the API server refuses it, no other rotation can be noted there.
    pub fn on_pool(pool: &NodePool, write: PoolWrite) -> Self {
        let name = &pool.metadata.name;
        let message = format!("No node in NodePool {name} can be replaced, because the API server rejected an update of its annotations");
        let refusal = Notice::new(Reason::NodePoolRefused, Regarding::pool(&pool.metadata), name, message);
        Self::new(Effect::Pool(name.clone(), write)).refused(refusal, Vec::new())
    }

    pub fn on_landed(self, report: impl Into<OnLanded>) -> Self {
        Self { on_landed: Some(report.into()), ..self }
    }

    /// Goes on where the object is gone: there is nothing to undo.
    pub fn gone_is_fine(self) -> Self {
        Self { gone_is_fine: true, ..self }
    }

    /// If it is refused: records the Event, and sends these writes in place of the rest.
    pub fn refused(self, event: Notice, instead: Vec<Self>) -> Self {
        Self { on_refused: OnRefused::Instead(Some(event), instead), ..self }
    }

    /// The writes in place of the rest if it is refused.
    pub fn instead(&self) -> &[Self] {
        if let OnRefused::Instead(_, writes) = &self.on_refused { writes } else { &[] }
    }

    /// If a refusal makes other writes undo the rotation, these are sent before them.
    #[deprecated(note = "pass all writes to `refused`")]
    pub fn undo_first(&mut self, first: &[Self]) {
        if let OnRefused::Instead(_, writes) = &mut self.on_refused
            && !writes.is_empty()
        {
            writes.splice(..0, first.iter().cloned());
        }
    }

    /// If it is refused: records the Event, and goes on with the rest.
    pub fn dispensable(self, event: Notice) -> Self {
        Self { on_refused: OnRefused::GoOn(event), ..self }
    }
}
