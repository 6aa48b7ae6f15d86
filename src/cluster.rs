//! The cluster of a pass. `kube` is the real one, `world` the simulated one.

use std::collections::BTreeSet;

use crate::{
    api::time::Time,
    effect::{Effect, Outcome},
    rotation::notice::Notice,
    view::{Need, Unread, View},
};

/// The reads and writes of one pass.
#[allow(async_fn_in_trait, reason = "a pass runs on one task and never needs its futures to be Send")]
pub trait Cluster {
    fn now(&self) -> Time;

    /// Reads the View.
    async fn load(&self) -> Result<View, Failure>;

    /// Reads the facts that steps asked for, into `view.facts`. A fact that can't be read goes into `facts.failed`,
    /// with the reason.
    async fn read(&self, view: &mut View, needs: &BTreeSet<Need>);

    /// Performs one effect: reads its object, judges, and writes. After a conflict it does so again, at most five
    /// times. Fails if the result is unknown, or if the pass must end.
    async fn apply(&self, effect: &Effect) -> Result<Outcome, Failure>;

    /// Tells notices as log lines and as Events. An Event that can't be written is only logged.
    async fn tell(&self, notices: &[Notice]);

    /// Writes the status of a policy. A conflict is silent.
    async fn write_status(&self, policy: &str, resource_version: &str, status: &serde_json::Value) -> Result<(), Failure>;
}

/// Why a call to the cluster has no result.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    #[error("{attempted}: {why}")]
    Call { attempted: String, why: String },
    /// A list that tenants fill is over a limit.
    #[error("{attempted}: {why}")]
    OverLimit { attempted: String, why: String },
    /// The API server does not serve what a pass needs, or doesn't let us read it.
    #[error("{0}")]
    Preflight(String),
    /// The API server has Karpenter, but not our CRD.
    #[error("noderotation is not installed: {0}")]
    NotInstalled(String),
    /// The pass has no Lease, or its Lease ends soon: no further write.
    #[error("the pass does not hold the Lease: {0}")]
    LeaseLost(String),
    /// The API server's time is too far from the local clock.
    #[error("the API server's clock and the local clock differ by {0}: correct the one that is wrong")]
    ClocksApart(String),
    #[error("{0}: the deadline of the pass was exceeded")]
    Deadline(String),
    #[error("{0}: interrupted by a signal")]
    Interrupted(String),
}

impl From<Failure> for Unread {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::OverLimit { .. } => Self::OverLimit(failure.to_string()),
            _ => Self::Failed(failure.to_string()),
        }
    }
}
