//! One reason why a node doesn't go, and the list of those that concern a whole pool.

use std::fmt;

use serde::{Serialize, Serializer};

use super::table::{Act, BlockerCode, Ends, Shown, Urgency};
use crate::{
    api::time::{Time, to_annotation},
    candidates::Bucket,
    rotation::notice::Notice,
    schedule::findings,
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Blocker {
    pub code: BlockerCode,
    pub detail: String,
    /// When it ends by itself, if that is known.
    pub until: Option<Time>,
    /// For a blocker of one node, the subject is the NodeClaim.
    #[serde(skip)]
    pub event: Option<Box<Notice>>,
    /// The advice that fits the Pod which holds the node.
    #[serde(skip)]
    pub remedy: Option<String>,
    /// The fatal finding behind a blocker with the code [`BlockerCode::Finding`].
    #[serde(skip)]
    pub finding: Option<findings::Code>,
}

/// The blockers of a pool. Messages name them in this order.
#[derive(Debug, Default)]
pub struct Blockers(pub Vec<Blocker>);

impl Blocker {
    pub fn new(code: BlockerCode, detail: impl Into<String>) -> Self {
        Self { code, detail: detail.into(), until: None, event: None, remedy: None, finding: None }
    }

    pub fn until(code: BlockerCode, why: &str, until: Time) -> Self {
        Self { until: Some(until), ..Self::new(code, format!("{why}, until {}", to_annotation(until))) }
    }

    /// The message of the Event is the detail.
    pub fn of_event(code: BlockerCode, event: Notice) -> Self {
        Self::new(code, &event.message).with_event(event.explaining(code))
    }

    pub fn with_event(self, event: Notice) -> Self {
        Self { event: Some(event.into()), ..self }
    }

    pub fn event(&self) -> Option<Notice> {
        self.event.as_deref().cloned()
    }

    pub fn stops(&self, act: Act) -> bool {
        self.code.stops(act)
    }

    /// False if single nodes can pass it.
    pub fn closes_pool(&self) -> bool {
        !self.code.yields_to().contains(&Urgency::Requested)
    }

    /// Whether nobody knows when it ends.
    pub fn is_open_ended(&self) -> bool {
        self.until.is_none() && self.code.row().ends != Ends::Soon
    }

    /// Whether it stays until somebody acts. No estimate counts on a window behind it, and none counts as missed.
    pub fn is_lasting(&self) -> bool {
        self.is_open_ended() && self.code.row().ends != Ends::ByItself
    }

    pub fn needs_repair(&self) -> bool {
        self.is_lasting() && self.code.row().ends != Ends::ByChoice
    }

    /// Whether the pool counts as failed in this pass.
    pub fn fails_pass(&self) -> bool {
        matches!(self.code.row().shown, Shown::Error | Shown::Unread)
    }

    /// The NodeClaim with its bucket, if it is not eligible after all.
    pub fn bucket(&self) -> Option<(&str, Bucket)> {
        let bucket = match self.code.row().shown {
            Shown::Unread | Shown::Held => Bucket::Held,
            Shown::Gate if self.code == BlockerCode::Refused => Bucket::Unwritable,
            Shown::Error | Shown::Gate | Shown::Karpenter | Shown::Quiet => return None,
        };
        Some((&self.event.as_ref()?.subject, bucket))
    }
}

impl Blockers {
    pub fn stopping(&self, act: Act) -> impl Iterator<Item = &Blocker> {
        self.0.iter().filter(move |blocker| blocker.stops(act))
    }

    pub fn allow(&self, act: Act) -> bool {
        self.stopping(act).next().is_none()
    }

    /// The closed gates: they stop every start.
    pub fn gates(&self) -> impl Iterator<Item = &Blocker> {
        self.stopping(Act::Start).filter(|blocker| blocker.closes_pool())
    }

    /// The reason why marks are taken back. One that also ends the use of marks is named first.
    pub fn against_marks(&self) -> Option<&Blocker> {
        self.stopping(Act::KeepMark).min_by_key(|blocker| !blocker.stops(Act::GoByMarks))
    }
}

impl fmt::Display for BlockerCode {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.row().name)
    }
}

impl Serialize for BlockerCode {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}
