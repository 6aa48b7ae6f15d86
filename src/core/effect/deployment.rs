//! Defines the writes to a Deployment. They only ever change one annotation of its Pod template.

use super::{Patch, Verdict};
use crate::api::{
    deployment::{Deployment, OptIn},
    time::Time,
};

#[derive(Debug, Clone, PartialEq)]
pub enum DeploymentWrite {
    /// Starts a rollout by setting the annotation `moved-at`.
    RollOut { at: Time, opt_in: OptIn },
    /// Reverts the rollout that began at `at`. With the old Pod's annotation, its ReplicaSet becomes current again.
    Restore { at: Time, to: Option<String> },
}

impl DeploymentWrite {
    /// Returns descriptions of the write and of its precondition.
    pub(super) fn describe(&self, namespace: &str, name: &str) -> (String, String) {
        let (message, condition) = match self {
            Self::RollOut { .. } => ("start a rollout", "it has opted in, and a rollout keeps a Ready Pod"),
            Self::Restore { .. } => ("revert the rollout", "its template has not changed since"),
        };
        (format!("Deployment {namespace}/{name}: {message}"), condition.into())
    }

    /// Returns the patch that applies this write to the Deployment, or why none is sent.
    pub(super) fn evaluate(&self, deployment: &Deployment) -> Verdict {
        let template = &deployment.spec.template;
        let write = |value| Verdict::Patch(Patch::of(&deployment.metadata).template(value));
        match self {
            Self::RollOut { at, .. } if template.was_moved_at(*at) => Verdict::Already,
            Self::RollOut { .. } if deployment.is_rolling_out() => Verdict::NotMine("a rollout is in progress".into()),
            Self::RollOut { at, opt_in } => deployment.obstacle(*opt_in).map_or_else(|| write(Some(template.stamp(*at))), Verdict::NotMine),
            Self::Restore { at, to } if template.moved_at == Some(template.stamp(*at)) => write(to.clone()),
            // Changing the template now would start another rollout.
            Self::Restore { .. } => Verdict::Already,
        }
    }
}
