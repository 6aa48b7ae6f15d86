//! A message of a step to people: an Event and its log line.

use crate::{
    api::{
        events::{Kind, Lasting, Reason},
        meta::Meta,
    },
    rotation::blockers::table::BlockerCode,
    schedule::findings::Finding,
};

/// Begins a message about a Node of which only the NodeClaim's name follows. `status` puts the Node's name in its place.
pub const NODE_OF_CLAIM: &str = "The node of NodeClaim";

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Regarding {
    /// `NodePool`, `NodeClaim` or `Deployment`.
    pub kind: &'static str,
    /// Only a Deployment has one.
    pub namespace: Option<String>,
    pub name: String,
    /// Empty if the object is gone.
    pub uid: String,
}

impl Regarding {
    pub fn pool(meta: &Meta) -> Self {
        Self { kind: "NodePool", namespace: None, name: meta.name.clone(), uid: meta.uid.clone() }
    }

    /// A NodeClaim that is gone.
    pub fn gone(claim: &str) -> Self {
        Self { kind: "NodeClaim", namespace: None, name: claim.into(), uid: String::new() }
    }

    pub fn claim(meta: &Meta) -> Self {
        Self { kind: "NodeClaim", namespace: None, name: meta.name.clone(), uid: meta.uid.clone() }
    }

    pub fn deployment(meta: &Meta) -> Self {
        Self { kind: "Deployment", namespace: Some(meta.namespace.clone()), name: meta.name.clone(), uid: meta.uid.clone() }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Notice {
    pub regarding: Regarding,
    /// The pool whose step tells it.
    pub pool: String,
    pub reason: &'static str,
    pub kind: Kind,
    pub lasting: Lasting,
    /// The NodeClaim whose rotation begins or ends, or the part of the object that a condition is about, such as the
    /// key of an annotation. Often empty.
    pub subject: String,
    /// Says what is wrong, with the numbers, and what to do.
    pub message: String,
    /// The blocker whose detail the message includes, so that a screen can show just one of the two.
    pub explains: Option<BlockerCode>,
}

impl Notice {
    pub fn new(reason: Reason, regarding: Regarding, pool: &str, message: String) -> Self {
        let about = reason.about();
        Self {
            regarding,
            pool: pool.into(),
            reason: about.name,
            kind: about.kind,
            lasting: about.lasting,
            subject: String::new(),
            message,
            explains: None,
        }
    }

    /// The Event of a finding.
    pub fn of_finding(finding: &Finding, pool: &Meta) -> Self {
        Self {
            regarding: Regarding::pool(pool),
            pool: pool.name.clone(),
            reason: finding.code.name(),
            kind: if finding.code.is_only_a_pace() { Kind::Normal } else { Kind::Warning },
            lasting: Lasting::Condition,
            subject: String::new(),
            message: finding.message.clone(),
            explains: None,
        }
    }

    pub fn is(&self, reason: Reason) -> bool {
        self.reason == reason.about().name
    }

    /// The NodeClaim of a rotation's beginning or end.
    pub fn claim(&self) -> &str {
        if self.regarding.kind == "NodeClaim" { &self.regarding.name } else { &self.subject }
    }

    /// Records that the message includes the detail of this blocker.
    pub fn explaining(self, code: BlockerCode) -> Self {
        Self { explains: Some(code), ..self }
    }

    /// The same, about one subject.
    pub fn on(mut self, subject: impl Into<String>) -> Self {
        self.subject = subject.into();
        self
    }
}
