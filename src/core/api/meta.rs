//! The fields of `metadata` that noderotation uses.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub use super::string_map::{Key, StringMap};
use super::{
    keys, safe_text,
    shared::Shared,
    time::{Time, parse_annotation},
};

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Meta {
    #[serde(deserialize_with = "safe_text::read")]
    pub name: String,
    pub namespace: String,
    /// The precondition of a deletion, so that it can't hit another object with the same name.
    pub uid: String,
    /// The precondition of a patch, so that it fails if the object has changed since it was read.
    pub resource_version: String,
    pub generation: Option<i64>,
    pub creation_timestamp: Option<Time>,
    pub deletion_timestamp: Option<Time>,
    #[serde(deserialize_with = "read_map", serialize_with = "write_map")]
    pub labels: Shared<StringMap>,
    #[serde(deserialize_with = "read_annotations", serialize_with = "write_map")]
    pub annotations: Shared<StringMap>,
    /// This field, `finalizers` and `owner_references` are mainly used for Pods.
    pub deletion_grace_period_seconds: Option<i64>,
    #[serde(deserialize_with = "read_finalizers")]
    pub finalizers: Vec<String>,
    #[serde(deserialize_with = "read_owners")]
    pub owner_references: Shared<Vec<OwnerReference>>,
}

/// Deserializes `null` as the type's default value.
pub fn null_is_empty<'de, D: Deserializer<'de>, T: Default + Deserialize<'de>>(deserializer: D) -> Result<T, D::Error> {
    Ok(Option::deserialize(deserializer)?.unwrap_or_default())
}

fn read_map<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Shared<StringMap>, D::Error> {
    null_is_empty::<_, BTreeMap<Key, String>>(deserializer).map(Shared::from_iter)
}

/// Deserializes annotations, and sanitizes the values of noderotation's own: messages quote them, and anybody who may
/// annotate can write them. A user's saved `do-not-disrupt` value stays unchanged, because it is only restored.
fn read_annotations<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Shared<StringMap>, D::Error> {
    let mut annotations = read_map(deserializer)?;
    for (_, value) in annotations.iter_mut().filter(|(key, _)| key.starts_with(keys::PREFIX) && *key != keys::DO_NOT_DISRUPT_WAS) {
        safe_text::clean(value);
    }
    Ok(annotations)
}

/// Deserializes finalizers, and sanitizes them for use in messages.
fn read_finalizers<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    let mut finalizers: Vec<String> = null_is_empty(deserializer)?;
    finalizers.iter_mut().for_each(safe_text::clean);
    Ok(finalizers)
}

/// Deserializes owner references, and sanitizes their kinds and names, for which the API server accepts any text.
fn read_owners<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Shared<Vec<OwnerReference>>, D::Error> {
    let mut owners: Vec<OwnerReference> = null_is_empty(deserializer)?;
    owners.iter_mut().flat_map(|owner| [&mut owner.kind, &mut owner.name]).for_each(safe_text::clean);
    Ok(owners.into())
}

fn write_map<S: Serializer>(map: &StringMap, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_map(map.iter())
}

/// The parsed value of an annotation that should hold a timestamp.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stamp {
    Absent,
    At(Time),
    Unreadable,
}

impl Stamp {
    pub fn time(self) -> Option<Time> {
        match self {
            Self::At(time) => Some(time),
            Self::Absent | Self::Unreadable => None,
        }
    }
}

impl Meta {
    #[inline]
    pub fn annotation(&self, key: &str) -> Option<&str> {
        self.annotations.get(key).map(String::as_str)
    }

    #[inline]
    pub fn label(&self, key: &str) -> Option<&str> {
        self.labels.get(key).map(String::as_str)
    }

    /// Parses the annotation `key` as an RFC 3339 timestamp.
    pub fn stamp(&self, key: &str) -> Stamp {
        match self.annotation(key) {
            None => Stamp::Absent,
            Some(text) => parse_annotation(text).map_or(Stamp::Unreadable, Stamp::At),
        }
    }

    /// Whether the object has any `noderotation.io/` annotation.
    pub fn is_annotated(&self) -> bool {
        self.annotations.keys().any(|key| key.starts_with(keys::PREFIX))
    }

    /// Whether the `written-by` annotation names the pass with this ID.
    pub fn is_signed(&self, pass: &str) -> bool {
        self.annotation(keys::WRITTEN_BY) == Some(pass)
    }

    pub fn is_deleting(&self) -> bool {
        self.deletion_timestamp.is_some()
    }
}
