//! Writes on a Deployment. Only one annotation of its template ever changes.

use super::{Patch, Verdict};
use crate::api::{
    deployment::{Deployment, OptIn},
    time::Time,
};

#[derive(Debug, Clone, PartialEq)]
pub enum DeploymentWrite {
    RollOut {
        at: Time,
        opt_in: OptIn,
    },
    /// Takes the rollout back that began then. With the annotation of the old Pod, its ReplicaSet is the present one again.
    Restore {
        at: Time,
        to: Option<String>,
    },
}

impl DeploymentWrite {
    pub(super) fn words(&self, namespace: &str, name: &str) -> (String, String) {
        let (words, condition) = match self {
            Self::RollOut { .. } => ("start a rollout", "it has opted in, and a rollout keeps a Ready Pod"),
            Self::Restore { .. } => ("revert the rollout", "its template has not changed since"),
        };
        (format!("Deployment {namespace}/{name}: {words}"), condition.into())
    }

    pub(super) fn judge(&self, deployment: &Deployment) -> Verdict {
        let template = &deployment.spec.template;
        let write = |value| Verdict::Patch(Patch::of(&deployment.metadata).template(value));
        match self {
            Self::RollOut { at, .. } if template.was_moved_at(*at) => Verdict::Already,
            Self::RollOut { .. } if deployment.is_rolling_out() => Verdict::NotMine("a rollout is in progress".into()),
            Self::RollOut { at, opt_in } => deployment.obstacle(*opt_in).map_or_else(|| write(Some(template.stamp(*at))), Verdict::NotMine),
            Self::Restore { at, to } if template.moved_at == Some(template.stamp(*at)) => write(to.clone()),
            // Any change of ours would roll out once more.
            Self::Restore { .. } => Verdict::Already,
        }
    }
}
