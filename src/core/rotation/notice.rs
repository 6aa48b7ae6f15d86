//! Defines what a step reports to users: a Kubernetes Event, which is also logged.

use std::{borrow::Cow, fmt};

use crate::{
    api::{
        events::{Kind, Lasting, Reason},
        meta::Meta,
    },
    rotation::blocker_table::BlockerKind,
    schedule::findings::{Code, Finding},
};

/// The prefix of a message that identifies a Node by its NodeClaim's name. `status` shows the Node's name instead.
pub const NODE_OF_CLAIM: &str = "The node of NodeClaim";

/// The words by which a forecast recognizes the start of a rotation that waits for a switchover.
pub const CORDONED_FOR_PRIMARIES: &str = "it is cordoned first, so that operators move its primaries";

/// The object that an Event is attached to.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Regarding {
    pub api_version: Cow<'static, str>,
    pub kind: Cow<'static, str>,
    /// `None` for the objects of Karpenter.
    pub namespace: Option<String>,
    pub name: String,
    /// The object's UID; empty if the object is gone, or was not read.
    pub uid: String,
}

impl Regarding {
    /// Refers to an object of Karpenter.
    pub fn of_karpenter(kind: &'static str, name: &str, uid: &str) -> Self {
        Self { api_version: "karpenter.sh/v1".into(), kind: kind.into(), namespace: None, name: name.into(), uid: uid.into() }
    }

    /// Refers to the NodePool with this metadata.
    pub fn pool(meta: &Meta) -> Self {
        Self::of_karpenter("NodePool", &meta.name, &meta.uid)
    }

    /// Refers to a NodeClaim that no longer exists.
    pub fn gone(claim: &str) -> Self {
        Self::of_karpenter("NodeClaim", claim, "")
    }

    /// Refers to the NodeClaim with this metadata.
    pub fn claim(meta: &Meta) -> Self {
        Self::of_karpenter("NodeClaim", &meta.name, &meta.uid)
    }

    /// Refers to the Deployment with this metadata.
    pub fn deployment(meta: &Meta) -> Self {
        Self::namespaced("apps/v1", "Deployment", meta)
    }

    pub(crate) fn namespaced(api_version: &'static str, kind: &'static str, meta: &Meta) -> Self {
        let (namespace, name, uid) = (Some(meta.namespace.clone()), meta.name.clone(), meta.uid.clone());
        Self { api_version: api_version.into(), kind: kind.into(), namespace, name, uid }
    }
}

/// Formats the kind and the name, with the namespace if there is one.
impl fmt::Display for Regarding {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.namespace {
            Some(namespace) => write!(formatter, "{} {namespace}/{}", self.kind, self.name),
            None => write!(formatter, "{} {}", self.kind, self.name),
        }
    }
}

/// What the message of an Event explains.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Explains {
    /// It includes the detail of this blocker.
    Blocker(BlockerKind),
    /// Broken workloads have their Pods again, and only have to stay Ready.
    Repaired,
}

impl From<BlockerKind> for Explains {
    fn from(kind: BlockerKind) -> Self {
        Self::Blocker(kind)
    }
}

/// An Event that a pass records and logs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Notice {
    pub regarding: Regarding,
    /// The NodePool whose step reports it.
    pub pool: String,
    pub reason: &'static str,
    pub kind: Kind,
    /// Whether it reports something that happened once, or a condition that lasts.
    pub lasting: Lasting,
    /// Distinguishes Events with the same reason: the NodeClaim whose rotation starts or ends, or the part of the
    /// object that a condition is about, such as an annotation key. Often empty.
    pub subject: String,
    /// What is wrong, with the numbers, and what to do.
    pub message: String,
    /// Lets a screen show either the Event or what it explains.
    pub explains: Option<Explains>,
    /// The NodeClaim that it is about, if the subject has more than that name.
    pub about_claim: Option<String>,
    /// The first Pod that holds the node, as `namespace/name`.
    pub pod: Option<String>,
    /// Whether a rotation in flight shows this message as what it waits for.
    pub is_awaited: bool,
    /// The sentences of `NodeHeld` before and after its outlook, between which commands put their estimate.
    pub around_outlook: Option<Box<(String, String)>>,
}

impl Notice {
    pub fn new(reason: Reason, regarding: Regarding, pool: &str, message: String) -> Self {
        let about = reason.about();
        Self::from_parts(about.name, about.kind, about.lasting, regarding, pool, message)
    }

    /// Builds the Event that reports a finding on a NodePool.
    pub fn of_finding(finding: &Finding, pool: &Meta) -> Self {
        let kind = if finding.code.is_only_a_pace() { Kind::Normal } else { Kind::Warning };
        let message = match finding.code {
            // The command can exceed the length of an Event.
            Code::UpgradeIncomplete => {
                format!("The upgrade is incomplete: `noderotation status {}` prints the remaining commands", pool.name)
            }
            _ => finding.message.clone(),
        };
        Self::from_parts(finding.code.name(), kind, Lasting::Condition, Regarding::pool(pool), &pool.name, message)
    }

    fn from_parts(reason: &'static str, kind: Kind, lasting: Lasting, regarding: Regarding, pool: &str, message: String) -> Self {
        Self {
            regarding,
            pool: pool.into(),
            reason,
            kind,
            lasting,
            subject: String::new(),
            message,
            explains: None,
            about_claim: None,
            pod: None,
            is_awaited: false,
            around_outlook: None,
        }
    }

    /// Returns whether the Event has this reason.
    pub fn is(&self, reason: Reason) -> bool {
        self.reason == reason.about().name
    }

    /// Returns the name of the NodeClaim that an Event about a node or its rotation refers to.
    pub fn claim(&self) -> &str {
        if self.regarding.kind == "NodeClaim" { &self.regarding.name } else { self.about_claim.as_ref().unwrap_or(&self.subject) }
    }

    pub fn explaining(self, explains: impl Into<Explains>) -> Self {
        Self { explains: Some(explains.into()), ..self }
    }

    /// Whether it says the same as this gate. The gate `settling` covers repaired workloads.
    pub fn explains_gate(&self, gate: BlockerKind) -> bool {
        self.explains == Some(gate.into()) || (gate == BlockerKind::Settling && self.is_settling())
    }

    /// Whether it is about repaired workloads, which only have to stay Ready.
    pub fn is_settling(&self) -> bool {
        self.explains == Some(Explains::Repaired)
    }

    /// Sets a subject that distinguishes several Events about one NodeClaim.
    pub(crate) fn on_part_of(self, claim: &str, part: impl fmt::Display) -> Self {
        Self { about_claim: Some(claim.into()), ..self.on(format!("{claim}: {part}")) }
    }

    /// Sets the subject, which distinguishes this Event from others with the same reason on the same object.
    pub fn on(mut self, subject: impl Into<String>) -> Self {
        self.subject = subject.into();
        self
    }
}
