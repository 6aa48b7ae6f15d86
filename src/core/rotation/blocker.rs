//! Defines a blocker, and the list of blockers of a NodePool.

use std::fmt;

use serde::{Serialize, Serializer};

use crate::{
    api::{
        events::Reason,
        time::{Time, to_annotation},
    },
    candidates::Bucket,
    rotation::{
        blocker_table::{Act, BlockerKind, Ends, Shown, Urgency},
        notice::Notice,
    },
    schedule::findings,
};

/// One reason why a node, or any node of a NodePool, can't be replaced now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Blocker {
    #[serde(rename = "code")]
    pub kind: BlockerKind,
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
    /// The first Pod of the node that causes this hold, as `namespace/name`.
    #[serde(skip)]
    pub pod: Option<String>,
    /// The fatal finding behind a blocker of the kind [`BlockerKind::Finding`].
    #[serde(skip)]
    pub finding: Option<findings::Code>,
}

/// The blockers of a NodePool, in the order in which messages list them.
#[derive(Debug, Default)]
pub struct Blockers(pub Vec<Blocker>);

impl Blocker {
    pub fn new(kind: BlockerKind, detail: impl Into<String>) -> Self {
        Self { kind, detail: detail.into(), until: None, event: None, remedy: None, pod: None, finding: None }
    }

    /// Creates a blocker that ends at a known time, and appends that time to its detail.
    pub fn until(kind: BlockerKind, why: &str, until: Time) -> Self {
        Self { until: Some(until), ..Self::new(kind, format!("{why}, until {}", to_annotation(until))) }
    }

    /// Creates a blocker with an Event, whose message is also the blocker's detail.
    pub fn of_event(kind: BlockerKind, event: Notice) -> Self {
        Self::new(kind, &event.message).with_event(event.explaining(kind))
    }

    pub fn with_event(self, event: Notice) -> Self {
        Self { event: Some(event.into()), ..self }
    }

    /// Returns a copy of the Event that reports this blocker, if it has one.
    pub fn event(&self) -> Option<Notice> {
        self.event.as_deref().cloned()
    }

    /// Whether this blocker prevents the action.
    pub fn stops(&self, act: Act) -> bool {
        self.kind.stops(act)
    }

    /// Whether the blocker applies to every node of the NodePool, even to one that a user requested by name.
    pub fn closes_pool(&self) -> bool {
        !self.kind.overridden_by().contains(&Urgency::Requested)
    }

    /// Whether it is unknown when the blocker ends: it has no end time, and doesn't end when a rotation in flight
    /// progresses.
    pub fn is_open_ended(&self) -> bool {
        self.until.is_none() && self.kind.row().ends != Ends::Soon
    }

    /// Whether the blocker remains until a user acts. Estimates don't rely on windows that it blocks, and those don't
    /// count as missed.
    pub fn is_lasting(&self) -> bool {
        self.is_open_ended() && self.kind.row().ends != Ends::ByItself
    }

    /// Whether the blocker remains until a user fixes something, as opposed to one that a user has chosen.
    pub fn needs_repair(&self) -> bool {
        self.is_lasting() && self.kind.row().ends != Ends::ByChoice
    }

    /// Whether the blocker is only reported by its own Event, if it has one.
    pub(crate) fn is_quiet(&self) -> bool {
        self.kind.row().shown == Shown::Quiet
    }

    /// Whether this blocker makes the NodePool count as failed in this pass.
    pub fn fails_pass(&self) -> bool {
        matches!(self.kind.row().shown, Shown::Error | Shown::Unread)
    }

    /// Returns the name of the blocked NodeClaim and the census bucket to which it moves, or `None` if it stays
    /// eligible.
    pub fn bucket(&self) -> Option<(&str, Bucket)> {
        let event = self.event.as_ref()?;
        let bucket = match self.kind.row().shown {
            _ if event.is(Reason::AwaitingJobs) => return None,
            Shown::Unread | Shown::Held => Bucket::Held,
            Shown::Gate if self.kind == BlockerKind::Refused => Bucket::Unwritable,
            Shown::Error | Shown::Gate | Shown::Quiet => return None,
        };
        Some((&event.subject, bucket))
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
}

impl fmt::Display for BlockerKind {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.row().name)
    }
}

impl Serialize for BlockerKind {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}
