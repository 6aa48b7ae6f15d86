//! The reason why a pass leaves a candidate alone. The next candidate gets its turn.

use super::{
    notice::Notice,
    step::{Action, Command, Gate, GateCode},
};
use crate::candidates::Bucket;

#[derive(Debug, Clone, PartialEq)]
pub struct Skip {
    pub cause: Cause,
    pub why: String,
    pub event: Option<Notice>,
}

/// If every candidate is skipped, the first cause of this list speaks for the pool.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// An object has a value that can't be used.
    Invalid,
    /// The node's Pods or their budgets can't be read.
    Unreadable,
    /// The pool has stopped, because its new nodes are bad.
    BadNodes,
    NoHeadroom,
    /// The API server refuses a write of the rotation.
    Unwritable,
    /// No placeholder can ask for the node that the Pods need.
    Unsatisfiable,
    Held,
    /// Karpenter replaces the node without a mark.
    Drifted,
    /// The node's turn comes soon, and nobody needs to know.
    Later,
}

impl Skip {
    pub const LATER: Self = Self { cause: Cause::Later, why: String::new(), event: None };

    /// The subject of the Event is the NodeClaim.
    pub fn with_event(cause: Cause, event: Notice) -> Self {
        Self { cause, why: event.message.clone(), event: Some(event) }
    }

    /// The reason why the pool counts as failed in this pass.
    pub fn error(&self) -> Option<&String> {
        matches!(self.cause, Cause::Invalid | Cause::Unreadable).then_some(&self.why)
    }

    /// The NodeClaim, and its bucket, if it is not eligible after all.
    pub fn bucket(&self) -> Option<(&str, Bucket)> {
        let bucket = match self.cause {
            Cause::Unreadable | Cause::Held => Bucket::Held,
            Cause::Unwritable => Bucket::Unwritable,
            Cause::Invalid | Cause::BadNodes | Cause::NoHeadroom | Cause::Unsatisfiable | Cause::Drifted | Cause::Later => return None,
        };
        Some((&self.event.as_ref()?.subject, bucket))
    }

    /// The gate of a pool for which this cause speaks.
    pub fn gate(&self) -> Option<Gate> {
        let code = match self.cause {
            Cause::BadNodes => GateCode::NewNodesBad,
            Cause::NoHeadroom => GateCode::Headroom,
            Cause::Unwritable | Cause::Unsatisfiable => GateCode::Refused,
            Cause::Invalid | Cause::Unreadable | Cause::Held | Cause::Drifted | Cause::Later => return None,
        };
        Some(Gate::new(code, self.why.clone()))
    }

    /// The action of such a pool.
    pub fn command(&self) -> Option<Command> {
        match self.cause {
            Cause::Invalid => Some(Command::new(Action::Undecided, &self.why)),
            Cause::BadNodes | Cause::NoHeadroom | Cause::Unwritable | Cause::Unsatisfiable => Some(Command::gated(&self.gate()?)),
            Cause::Unreadable | Cause::Held => Some(Command::new(Action::Idle, &self.event.as_ref()?.message)),
            Cause::Drifted => Some(Command::new(Action::AwaitKarpenter, &self.why)),
            Cause::Later => None,
        }
    }
}
