//! Validates `apiVersion`, `kind` and `metadata` as the API server does with `fieldValidation: Strict`.

use noderotation_core::policy::{
    Problem,
    read::{Fields, Kind, Reader, is_label_key},
};
use serde_json::Value;

pub(crate) const KIND: &str = "RotationPolicy";
/// How a variable of Flux or `envsubst` begins.
pub(crate) const VARIABLE: &str = "${";

/// Defines a field type from its parser and error message, for fields outside the RotationPolicy schema.
pub(crate) const fn kind<T>(message: &'static str, read: fn(&Value) -> Option<T>) -> Kind<T> {
    Kind { schema: "", message, read, rule: None }
}

pub(crate) const API_VERSION: Kind<()> =
    kind("must be noderotation.io/v1alpha1", |value| (value == "noderotation.io/v1alpha1").then_some(()));
const NAME: Kind<String> =
    kind("must be a name of lowercase letters, digits, '-' and '.' that starts and ends with a letter or digit", |value| {
        string_if(value, is_subdomain)
    });
/// The value of `generateName`, a prefix that the API server completes.
const PREFIX: Kind<String> = Kind { read: |value| string_if(value, |prefix| is_subdomain(&format!("{prefix}x"))), ..NAME };
const KEY: Kind<String> = kind("must be a key such as team or example.com/team", |value| {
    string_if(value, |key| is_label_key(key) && key.split_once('/').is_none_or(|(prefix, _)| is_subdomain(prefix)))
});
const LABEL_KEY: Kind<String> = Kind { read: |value| variable(value).or_else(|| (KEY.read)(value)), ..KEY };
/// A label value. The API server reads null as an empty string.
pub(crate) const LABEL: Kind<String> = kind("must be a quoted label value of at most 63 characters", |value| {
    let text = if value.is_null() { "" } else { value.as_str()? };
    (text.is_empty() || is_label_key(text) && !text.contains('/')).then(|| text.to_owned()).or_else(|| variable(value))
});
pub(crate) const ANNOTATION: Kind<String> =
    kind("must be a quoted string", |value| if value.is_null() { Some(String::new()) } else { value.as_str().map(str::to_owned) });

/// Validates an object's `apiVersion` and `metadata`, lets `spec` validate the rest, and returns all problems.
pub(crate) fn problems(object: &Value, version: &Kind<()>, spec: fn(&mut Reader<'_>)) -> Vec<Problem> {
    let mut problems = Vec::new();
    Reader::read(object, "", &mut problems, |object| {
        object.require(&["apiVersion", "metadata"]);
        object.value("apiVersion", "", version);
        object.allow(&["kind", "status"]);
        object.object("metadata", "", |metadata| {
            if metadata.value("generateName", "", &PREFIX).is_none() {
                metadata.require(&["name"]);
            }
            metadata.value("name", "", &NAME);
            metadata.map("labels", "", &LABEL_KEY, &LABEL);
            metadata.map("annotations", "", &KEY, &ANNOTATION);
            metadata.allow(&["creationTimestamp", "deletionGracePeriodSeconds", "deletionTimestamp", "finalizers", "generation"]);
            metadata.allow(&["managedFields", "namespace", "ownerReferences", "resourceVersion", "selfLink", "uid"]);
        });
        spec(object);
    });
    problems
}

/// Returns whether `text` is a DNS subdomain (RFC 1123), as object names must be.
pub(crate) fn is_subdomain(text: &str) -> bool {
    let is_edge = |letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit();
    let is_part =
        |part: &str| part.starts_with(is_edge) && part.ends_with(is_edge) && part.chars().all(|inner| is_edge(inner) || inner == '-');
    text.len() <= 253 && text.split('.').all(is_part)
}

/// Returns the value if it is a string with a variable, such as `${cluster_name}`.
pub(crate) fn variable(value: &Value) -> Option<String> {
    string_if(value, |text| text.contains(VARIABLE))
}

/// Returns the value if it is a string that passes the given check.
pub(crate) fn string_if(value: &Value, is_right: fn(&str) -> bool) -> Option<String> {
    value.as_str().filter(|text| is_right(text)).map(str::to_owned)
}
