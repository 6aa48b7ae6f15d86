//! Defines a blocker as reports show it, with a code that several kinds may share. What a blocker means is defined in
//! `cause.rs`.

use std::fmt;

use serde::{Serialize, Serializer};

use crate::{
    api::time::Time,
    candidates::Bucket,
    rotation::{
        blocker_table::{Act, BlockerCode, BlockerKind},
        cause,
        notice::Notice,
    },
    schedule::findings,
};

/// One reason why a node, or any node of a NodePool, can't be replaced now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Blocker {
    pub code: BlockerCode,
    /// The explanation for users.
    pub detail: String,
    /// When the blocker ends by itself, if that is known.
    pub until: Option<Time>,
    /// The Event that reports the blocker. For a blocker of one node, its subject is the NodeClaim.
    #[serde(skip)]
    pub event: Option<Box<Notice>>,
    /// Advice that is specific to this hold.
    #[serde(skip)]
    pub remedy: Option<String>,
    /// The fatal finding behind a blocker with the code [`BlockerCode::Finding`].
    #[serde(skip)]
    pub finding: Option<findings::Code>,
}

/// The blockers of a NodePool, in the order in which messages list them.
#[derive(Debug, Default)]
pub struct Blockers(pub Vec<Blocker>);

impl From<cause::Blocker> for Blocker {
    fn from(cause::Blocker { kind, detail, until, event, remedy, finding }: cause::Blocker) -> Self {
        Self { code: kind.code(), detail, until, event, remedy, finding }
    }
}

impl Blocker {
    pub fn new(code: BlockerCode, detail: impl Into<String>) -> Self {
        cause::Blocker::new(code.into(), detail).into()
    }

    /// Creates a blocker that ends at a known time, and appends that time to its detail.
    pub fn until(code: BlockerCode, why: &str, until: Time) -> Self {
        cause::Blocker::until(code.into(), why, until).into()
    }

    /// Creates a blocker with an Event, whose message is also the blocker's detail.
    pub fn of_event(code: BlockerCode, event: Notice) -> Self {
        cause::Blocker::of_event(code.into(), event).into()
    }

    pub fn with_event(self, event: Notice) -> Self {
        self.to_cause().with_event(event).into()
    }

    /// Returns a copy of the Event that reports this blocker, if it has one.
    pub fn event(&self) -> Option<Notice> {
        self.to_cause().event()
    }

    /// Whether this blocker prevents the action.
    pub fn stops(&self, act: Act) -> bool {
        self.code.stops(act)
    }

    /// Whether the blocker applies to every node of the NodePool, even to one that a user requested by name.
    pub fn closes_pool(&self) -> bool {
        self.to_cause().closes_pool()
    }

    /// Whether it is unknown when the blocker ends.
    pub fn is_open_ended(&self) -> bool {
        self.to_cause().is_open_ended()
    }

    /// Whether the blocker remains until a user acts.
    pub fn is_lasting(&self) -> bool {
        self.to_cause().is_lasting()
    }

    /// Whether the blocker remains until a user fixes something, as opposed to one that a user has chosen.
    pub fn needs_repair(&self) -> bool {
        self.to_cause().needs_repair()
    }

    /// Whether this blocker makes the NodePool count as failed in this pass.
    pub fn fails_pass(&self) -> bool {
        self.to_cause().fails_pass()
    }

    /// Returns the name of the blocked NodeClaim and the census bucket to which it moves, or `None` if it stays
    /// eligible.
    pub fn bucket(&self) -> Option<(&str, Bucket)> {
        let (_, bucket) = self.to_cause().bucket()?;
        Some((&self.event.as_ref()?.subject, bucket))
    }

    /// Returns this blocker with the kind that its code is named after.
    pub(crate) fn to_cause(&self) -> cause::Blocker {
        let Self { code, detail, until, event, remedy, finding } = self.clone();
        cause::Blocker { kind: code.into(), detail, until, event, remedy, finding }
    }
}

impl Blockers {
    /// Returns the blockers that prevent this action.
    pub fn stopping(&self, act: Act) -> impl Iterator<Item = &Blocker> {
        self.0.iter().filter(move |blocker| blocker.stops(act))
    }

    /// Whether no blocker prevents this action.
    pub fn allow(&self, act: Act) -> bool {
        self.stopping(act).next().is_none()
    }

    /// Returns the gates: the blockers that prevent every start in the NodePool.
    pub fn gates(&self) -> impl Iterator<Item = &Blocker> {
        self.stopping(Act::Start).filter(|blocker| blocker.closes_pool())
    }

    /// Returns the blocker that requires removing the marks that Karpenter hasn't acted on, preferring one that rules
    /// out marks altogether.
    pub fn against_marks(&self) -> Option<&Blocker> {
        self.stopping(Act::KeepMark).min_by_key(|blocker| !blocker.stops(Act::GoByMarks))
    }
}

impl fmt::Display for BlockerKind {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.row().name)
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
