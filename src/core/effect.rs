//! Represents single writes to the cluster as data. The file for each kind of object defines its writes' descriptions,
//! preconditions and changes. [`apply`] evaluates a write against a fresh copy of its object, and preconditions are
//! checked nowhere else.

use std::fmt;

use crate::api::{
    deployment::Deployment,
    karpenter::{Node, NodeClaim, NodePool},
    meta::Meta,
    pod::Pod,
    shared::Shared,
};

mod claim;
mod deployment;
mod guard;
mod node;
mod patch;
mod placeholder;
mod pod;
mod pool;

pub use claim::ClaimWrite;
pub use deployment::DeploymentWrite;
pub use node::{NodeWrite, Owner, has_our_annotations, is_tainted};
pub use patch::Patch;
pub use placeholder::PlaceholderWrite;
pub use pool::{End, Ended, PoolWrite, SurgePath};

/// One write to the named object.
#[derive(Debug, Clone, PartialEq)]
pub enum Effect {
    Pool(String, PoolWrite),
    Claim(String, ClaimWrite),
    Node(String, NodeWrite),
    Placeholder(PlaceholderWrite),
    Deployment { namespace: String, name: String, write: DeploymentWrite },
    Unprotect { namespace: String, name: String, uid: String },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    NodePool,
    NodeClaim,
    Node,
    Pod,
    Deployment,
}

/// The object that a write applies to.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Target {
    pub kind: Kind,
    /// Empty for cluster-scoped kinds.
    pub namespace: String,
    pub name: String,
}

impl fmt::Display for Target {
    /// Writes the kind and the name, such as `NodePool web` or `Pod shop/cart`.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, namespace, name } = self;
        if namespace.is_empty() { write!(formatter, "{kind:?} {name}") } else { write!(formatter, "{kind:?} {namespace}/{name}") }
    }
}

/// The most recently read copy of the object that a write applies to.
#[derive(Debug, Clone, PartialEq)]
pub enum Fresh {
    NodePool(Shared<NodePool>),
    NodeClaim(Shared<NodeClaim>),
    Node(Shared<Node>),
    Pod(Shared<Pod>),
    Deployment(Shared<Deployment>),
}

/// The result of evaluating a write against a fresh copy of its object.
#[derive(Debug, Clone, PartialEq)]
pub enum Verdict {
    /// Send this merge patch; it carries `metadata.resourceVersion`.
    Patch(Patch),
    Create(Shared<Pod>),
    /// Delete it, if it still has this UID.
    Delete {
        uid: String,
    },
    /// The object is already in the desired state.
    Already,
    /// The write's precondition fails, for this reason.
    NotMine(String),
    Gone,
}

impl From<Patch> for Verdict {
    fn from(patch: Patch) -> Self {
        if patch.is_empty() { Self::Already } else { Self::Patch(patch) }
    }
}

/// The result of trying to carry out a write.
#[derive(Debug, Clone, PartialEq)]
pub enum Outcome {
    /// This pass has changed the object.
    Landed {
        /// The NodePool before the write, so that an Event can report which outcome was counted.
        before: Option<Shared<NodePool>>,
        /// The object after the write; `None` if it is gone.
        after: Option<Fresh>,
    },
    /// The object was already in the desired state.
    Already,
    /// The precondition no longer holds, for this reason.
    Raced(String),
    Gone,
    /// The API server rejects the write, and a retry wouldn't help.
    Refused {
        status: u16,
        words: String,
    },
}

impl Outcome {
    /// Builds the outcome of a successful write that turned `before` into `after`. `before` is only kept for a
    /// NodePool.
    pub fn landed(before: Option<Fresh>, after: Option<Fresh>) -> Self {
        let before = before.and_then(|before| if let Fresh::NodePool(pool) = before { Some(pool) } else { None });
        Self::Landed { before, after }
    }
}

impl Fresh {
    pub fn meta(&self) -> &Meta {
        match self {
            Self::NodePool(pool) => &pool.metadata,
            Self::NodeClaim(claim) => &claim.metadata,
            Self::Node(node) => &node.metadata,
            Self::Pod(pod) => &pod.metadata,
            Self::Deployment(deployment) => &deployment.metadata,
        }
    }
}

/// Evaluates a write against a fresh copy of its object (`None` if it doesn't exist), and returns the request to send
/// or why none is sent. `pass` is the ID of the current pass.
pub fn apply(effect: &Effect, fresh: Option<&Fresh>, pass: &str) -> Verdict {
    match (effect, fresh) {
        (Effect::Pool(_, write), Some(Fresh::NodePool(pool))) => write.evaluate(pool, pass),
        (Effect::Claim(_, write), Some(Fresh::NodeClaim(claim))) => write.evaluate(claim, pass),
        (Effect::Node(_, write), Some(Fresh::Node(node))) => write.evaluate(node),
        (Effect::Placeholder(write), Some(Fresh::Pod(pod))) => write.evaluate(pod),
        (Effect::Placeholder(PlaceholderWrite::Create { pod, .. }), None) => Verdict::Create(pod.clone()),
        (Effect::Deployment { write, .. }, Some(Fresh::Deployment(deployment))) => write.evaluate(deployment),
        (Effect::Unprotect { uid, .. }, Some(Fresh::Pod(found))) => pod::evaluate(uid, found),
        (_, None) => Verdict::Gone,
        (_, Some(_)) => Verdict::NotMine(format!("{effect}: the object has a different kind")),
    }
}

/// Evaluates a write like [`apply`], for a dry run before the rotation has begun: a NodeClaim need not be `draining`
/// yet for its deletion to be tried.
pub fn apply_for_dry_run(effect: &Effect, fresh: Option<&Fresh>, pass: &str) -> Verdict {
    match (effect, fresh) {
        (Effect::Claim(_, ClaimWrite::Delete { uid }), Some(Fresh::NodeClaim(claim)))
            if claim.metadata.uid == *uid && !claim.metadata.is_deleting() =>
        {
            Verdict::Delete { uid: uid.clone() }
        }
        _ => apply(effect, fresh, pass),
    }
}

impl Effect {
    /// Builds the write that removes `karpenter.sh/do-not-disrupt` from this Pod.
    pub fn unprotect(pod: &Pod) -> Self {
        let meta = &pod.metadata;
        Self::Unprotect { namespace: meta.namespace.clone(), name: meta.name.clone(), uid: meta.uid.clone() }
    }

    /// Returns the object that this write changes.
    pub fn target(&self) -> Target {
        let (kind, namespace, name) = match self {
            Self::Pool(name, _) => (Kind::NodePool, "", name.as_str()),
            Self::Claim(name, _) => (Kind::NodeClaim, "", name.as_str()),
            Self::Node(name, _) => (Kind::Node, "", name.as_str()),
            Self::Placeholder(write) => (Kind::Pod, write.namespace(), write.name()),
            Self::Deployment { namespace, name, .. } => (Kind::Deployment, namespace.as_str(), name.as_str()),
            Self::Unprotect { namespace, name, .. } => (Kind::Pod, namespace.as_str(), name.as_str()),
        };
        Target { kind, namespace: namespace.into(), name: name.into() }
    }

    /// Describes the write's precondition for users.
    pub fn condition(&self) -> String {
        self.describe().1
    }

    /// Returns descriptions of the write and of its precondition.
    fn describe(&self) -> (String, String) {
        match self {
            Self::Pool(name, write) => write.describe(name),
            Self::Claim(name, write) => write.describe(name),
            Self::Node(name, write) => write.describe(name),
            Self::Placeholder(write) => write.describe(),
            Self::Deployment { namespace, name, write } => write.describe(namespace, name),
            Self::Unprotect { namespace, name, .. } => pod::describe(namespace, name),
        }
    }
}

impl fmt::Display for Effect {
    /// Describes the write in one line.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.describe().0)
    }
}
