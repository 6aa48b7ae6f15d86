//! The interface through which a pass reads and writes a cluster. `kube` implements it for a real cluster, and `world`
//! for a simulated one.

use std::collections::BTreeSet;

use noderotation_core::{
    api::time::Time,
    effect::{Effect, Outcome},
    rotation::{decide::Allowance, notice::Notice},
    view::{Need, Unread, View},
};

/// The reads and writes of one pass.
#[allow(async_fn_in_trait, reason = "a pass runs on one task and never needs its futures to be Send")]
pub trait Cluster {
    /// Returns the current time by the cluster's clock.
    fn now(&self) -> Time;

    /// Reads the objects that every pass needs: policies, NodePools, NodeClaims, placeholders and marked Nodes.
    async fn load(&self) -> Result<View, Failure>;

    /// Reads the additional data that a decision asked for (`needs`), such as the Pods of a node, into `view.facts`. A
    /// read that fails is recorded in `facts.failed`, with the reason.
    async fn read(&self, view: &mut View, needs: &BTreeSet<Need>);

    /// Returns how much of its limits the pass has left for such reads.
    fn allowance(&self) -> Allowance {
        Allowance::Plenty
    }

    /// Performs one write: reads its object, checks that the write still applies, and sends it. After a conflict it
    /// starts over, at most five times. Fails if the result is unknown, or if the pass must end.
    async fn apply(&self, effect: &Effect) -> Result<Outcome, Failure>;

    /// Logs the notices and publishes them as Events. An Event that can't be written is only logged.
    async fn publish(&self, notices: &[Notice]);

    /// Publishes Events about tenants' workloads, within a time limit. Simulated clusters have no use for them.
    async fn publish_to_tenants(&self, _notices: &[Notice]) {}

    /// Writes the status of a RotationPolicy. A conflict is ignored.
    async fn write_status(&self, policy: &str, resource_version: &str, status: &serde_json::Value) -> Result<(), Failure>;
}

/// The reason why a request to the cluster failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// One request failed. The pass can continue.
    #[error("{attempted}: {why}")]
    Call { attempted: String, why: String },
    /// The API server denied one request (HTTP 403). The pass can continue.
    #[error("{attempted}: {why}")]
    Forbidden { attempted: String, why: String },
    /// A list of tenants' objects, such as Pods, exceeds a size limit.
    #[error("{attempted}: {why}")]
    OverLimit { attempted: String, why: String },
    /// The API server does not serve a resource that a pass needs, or denies access to it.
    #[error("{0}")]
    Preflight(String),
    /// Karpenter is installed, but the RotationPolicy CRD is not.
    #[error("noderotation is not installed: {0}")]
    NotInstalled(String),
    /// The pass does not hold the Lease, or the Lease expires soon, so it must not write.
    #[error("the pass does not hold the Lease: {0}")]
    LeaseLost(String),
    /// The API server's clock differs too much from the local clock.
    #[error("the API server's clock and the local clock differ by {0}: correct the one that is wrong")]
    ClocksApart(String),
    #[error("{0}: the deadline of the pass was exceeded")]
    Deadline(String),
    #[error("{0}: interrupted by a signal")]
    Interrupted(String),
    /// The pass has read as many of tenants' objects as it may.
    #[error("{0}")]
    LimitOfPass(String),
}

impl Failure {
    /// Whether only one request failed, so that the pass can continue.
    pub(crate) fn is_of_one_request(&self) -> bool {
        matches!(self, Self::Call { .. } | Self::Forbidden { .. })
    }
}

impl From<Failure> for Unread {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::OverLimit { .. } => Self::OverLimit(failure.to_string()),
            Failure::LimitOfPass(why) => Self::Postponed(why),
            _ => Self::Failed(failure.to_string()),
        }
    }
}
