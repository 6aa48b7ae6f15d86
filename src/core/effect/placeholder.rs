//! Defines the creation and deletion of a placeholder Pod.

use super::Verdict;
use crate::api::{keys, pod::Pod, shared::Shared};

/// A write on the placeholder for the rotation of `claim`.
#[derive(Debug, Clone, PartialEq)]
pub enum PlaceholderWrite {
    Create { pod: Shared<Pod>, claim: String },
    Delete { namespace: String, name: String, claim: String },
}

impl PlaceholderWrite {
    pub(super) fn namespace(&self) -> &str {
        match self {
            Self::Create { pod, .. } => &pod.metadata.namespace,
            Self::Delete { namespace, .. } => namespace,
        }
    }

    pub(super) fn name(&self) -> &str {
        match self {
            Self::Create { pod, .. } => &pod.metadata.name,
            Self::Delete { name, .. } => name,
        }
    }

    /// Returns descriptions of the write and of its precondition.
    pub(super) fn describe(&self) -> (String, String) {
        match self {
            Self::Create { claim, .. } => (format!("Pod: create the placeholder for {claim}"), "there is no Pod of this name".into()),
            Self::Delete { name, claim, .. } => {
                (format!("Pod {name}: delete the placeholder"), format!("it is the placeholder of {claim}"))
            }
        }
    }

    /// Decides what to do about this write, given the existing Pod that has the placeholder's name.
    pub(super) fn evaluate(&self, pod: &Pod) -> Verdict {
        let meta = &pod.metadata;
        let (Self::Create { claim, .. } | Self::Delete { claim, .. }) = self;
        // The annotation has the full name and decides. A Pod without the label is never a placeholder.
        let of = meta.label(keys::SURGE_FOR).map(|label| meta.annotation(keys::SURGE_FOR).unwrap_or(label));
        let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref()).unwrap_or_default();
        match self {
            _ if of != Some(claim) => Verdict::NotMine(format!("the Pod {} is not the placeholder of {claim}", meta.name)),
            Self::Create { .. } if meta.is_deleting() => Verdict::NotMine("the earlier placeholder is still terminating".into()),
            Self::Create { .. } if matches!(phase, "Failed" | "Succeeded") => {
                Verdict::NotMine(format!("the earlier placeholder has terminated ({phase}) and is not deleted yet"))
            }
            Self::Create { .. } => Verdict::Already,
            Self::Delete { .. } if meta.is_deleting() => Verdict::Already,
            Self::Delete { .. } => Verdict::Delete { uid: meta.uid.clone() },
        }
    }
}
