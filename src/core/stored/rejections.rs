//! Stores which nodes of a NodePool couldn't start because the API server rejected a dry run. Commands do no dry run,
//! so they read the causes here. A pass always asks the API server again.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::api::{keys, meta::Meta, safe_text};

/// The size limit of the annotation.
pub(crate) const MOST_BYTES: usize = 16 * 1024;
/// The maximum number of characters stored of each message.
const MESSAGE_LENGTH: usize = 600;
/// How many nodes are stored with their messages. The rest usually have the same cause.
const WITH_MESSAGES: usize = 5;

/// The rejected dry runs of a NodePool, by NodeClaim.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Rejections(pub BTreeMap<String, Rejection>);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Rejection {
    pub kind: RejectionKind,
    #[serde(default, deserialize_with = "safe_text::read_some", skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
    #[serde(default, deserialize_with = "safe_text::read_some", skip_serializing_if = "Option::is_none")]
    pub remedy: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum RejectionKind {
    /// A write of the rotation itself is rejected.
    Rotation,
    /// The rollout of a Deployment with its own annotation is rejected, which holds the node.
    Rollout,
    /// A rollout by Namespace label is rejected, and the node's Pods can't be evicted.
    Eviction,
}

impl Rejections {
    /// Parses the NodePool's `rejections` annotation. The result is empty if it is absent or invalid.
    pub(crate) fn read(pool: &Meta) -> Self {
        let text = pool.annotation(keys::REJECTIONS).filter(|text| text.len() <= MOST_BYTES);
        text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }

    /// Returns the value of the annotation, cut to its size limit; `None` if there are no rejections.
    pub(crate) fn into_annotation(mut self) -> Option<String> {
        for (index, rejection) in self.0.values_mut().enumerate() {
            for message in [&mut rejection.why, &mut rejection.remedy] {
                *message = message.take().filter(|_| index < WITH_MESSAGES).map(|text| text.chars().take(MESSAGE_LENGTH).collect());
            }
        }
        while !self.0.is_empty() {
            let text = serde_json::to_string(&self).ok()?;
            if text.len() <= MOST_BYTES {
                return Some(text);
            }
            self.0.pop_last();
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_annotation_has_a_fixed_size_and_room_for_the_names_of_many_nodes() {
        let rejection = Rejection { kind: RejectionKind::Rotation, why: Some("\"".repeat(5000)), remedy: Some("x".repeat(5000)) };
        let rejections = Rejections((0..1000).map(|index| (format!("default-{index:05}"), rejection.clone())).collect());
        let text = rejections.into_annotation().unwrap();
        assert!(text.len() <= MOST_BYTES);
        let read: Rejections = serde_json::from_str(&text).unwrap();
        assert!(read.0.len() > 100, "{}", read.0.len());
        assert_eq!(read.0["default-00000"].why.as_ref().map(String::len), Some(MESSAGE_LENGTH));
    }
}
