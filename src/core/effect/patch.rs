//! Builds JSON merge patches of single keys, conditional on the `resourceVersion` that was read.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Taint;
use litemap::LiteMap;
use serde::{Serialize, Serializer};
use serde_json::{Value, json};

use crate::api::{
    keys,
    meta::{Key, Meta},
};

/// A merge patch of annotations, labels, a Node's cordon and taints, and one annotation of a Deployment's template:
/// nothing else is ever changed. It is sent as JSON.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Patch {
    version: String,
    /// `None` removes the key.
    pub annotations: LiteMap<Key, Option<String>>,
    pub labels: LiteMap<Key, Option<String>>,
    /// The annotations of a Pod template.
    pub template: BTreeMap<&'static str, Option<String>>,
    pub unschedulable: Option<bool>,
    pub taints: Option<Vec<Taint>>,
}

impl Patch {
    /// Creates an empty patch that only applies to the object's current `resourceVersion`.
    pub fn of(meta: &Meta) -> Self {
        Self { version: meta.resource_version.clone(), ..Self::default() }
    }

    /// Creates a patch for the object's current `resourceVersion` that sets `written-by` to the ID of this pass.
    pub fn signed(meta: &Meta, pass: &str) -> Self {
        Self::of(meta).set(keys::WRITTEN_BY, pass)
    }

    /// Sets an annotation.
    pub fn set(mut self, key: impl Into<Key>, value: impl Into<String>) -> Self {
        self.annotations.insert(key.into(), Some(value.into()));
        self
    }

    /// Removes an annotation.
    pub fn clear(mut self, key: impl Into<Key>) -> Self {
        self.annotations.insert(key.into(), None);
        self
    }

    /// Removes those of these annotations that the object has.
    pub fn clear_all(self, meta: &Meta, keys: &[&'static str]) -> Self {
        keys.iter().filter(|key| meta.annotation(key).is_some()).fold(self, |patch, key| patch.clear(*key))
    }

    /// Sets (`Some`) or removes (`None`) a label.
    pub fn label(mut self, key: impl Into<Key>, value: Option<&str>) -> Self {
        self.labels.insert(key.into(), value.map(str::to_owned));
        self
    }

    /// Cordons the Node, or takes the cordon away.
    pub fn cordon(mut self, cordoned: bool) -> Self {
        self.unschedulable = Some(cordoned);
        self
    }

    /// Sets (`Some`) or removes (`None`) an annotation, unless that wouldn't change the object.
    pub fn note(mut self, meta: &Meta, key: &'static str, value: Option<String>) -> Self {
        if meta.annotation(key) != value.as_deref() {
            self.annotations.insert(key.into(), value);
        }
        self
    }

    /// Sets (`Some`) or removes (`None`) [`keys::MOVED_AT`] in a Deployment's Pod template.
    pub fn template(self, moved_at: Option<String>) -> Self {
        Self { template: [(keys::MOVED_AT, moved_at)].into(), ..self }
    }

    /// Replaces all of the Node's taints.
    pub fn taints(self, taints: Vec<Taint>) -> Self {
        Self { taints: Some(taints), ..self }
    }

    /// Returns a copy without label changes if the patch protects a Node, otherwise `None`. The label only makes such
    /// Nodes cheap to find, and some clusters forbid all changes to a Node's labels.
    pub fn without_label(&self) -> Option<Self> {
        let protects = self.labels.get(keys::MARKED).is_some_and(|value| value.as_deref() == Some("true"));
        protects.then(|| Self { labels: LiteMap::new(), ..self.clone() })
    }

    pub fn is_empty(&self) -> bool {
        self.annotations.is_empty()
            && self.labels.is_empty()
            && self.template.is_empty()
            && self.unschedulable.is_none()
            && self.taints.is_none()
    }

    /// Returns the JSON merge patch to send.
    pub fn to_value(&self) -> Value {
        let mut patch = json!({"metadata": {"resourceVersion": self.version}});
        for (field, changes) in [("annotations", &self.annotations), ("labels", &self.labels)] {
            if !changes.is_empty() {
                patch["metadata"][field] = changes.iter().map(|(key, value)| (key.as_ref(), value.as_deref())).collect();
            }
        }
        if let Some(cordoned) = self.unschedulable {
            // As kubectl does, which leaves no `false` behind.
            patch["spec"] = json!({"unschedulable": cordoned.then_some(true)});
        }
        if !self.template.is_empty() {
            patch["spec"]["template"]["metadata"]["annotations"] = json!(self.template);
        }
        if let Some(taints) = &self.taints {
            patch["spec"]["taints"] = json!(taints);
        }
        patch
    }
}

impl Serialize for Patch {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.to_value().serialize(serializer)
    }
}
