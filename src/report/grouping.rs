//! The grouping key of pushed metrics: `job="noderotation"` and the user's labels. The Pushgateway rejects a push if a
//! series also has one of these labels, so the names of noderotation's own labels are rejected at startup.

use std::{collections::BTreeSet, str::FromStr};

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::metrics::{make_room_for, reserved_labels};

/// All characters but the unreserved ones of RFC 3986.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// One `NAME=VALUE` label of the grouping key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Grouping {
    name: String,
    value: String,
}

impl FromStr for Grouping {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, value) = text.split_once('=').ok_or_else(|| format!("{text:?} is not NAME=VALUE, such as cluster=blue"))?;
        let mut characters = name.chars();
        let starts_well = characters.next().is_some_and(|first| first.is_ascii_alphabetic() || first == '_');
        if !starts_well || name.starts_with("__") || !characters.all(|rest| rest.is_ascii_alphanumeric() || rest == '_') {
            return Err(format!("{name:?} is not a label name: use only letters, digits and `_`, and don't start with a digit or `__`"));
        }
        let reserved = reserved_labels();
        if reserved.contains(&name) {
            return Err(format!("the label {name:?} is used by noderotation's own metrics; reserved labels: {}", reserved.join(", ")));
        }
        Ok(Self { name: name.into(), value: value.into() })
    }
}

/// Returns the value of the grouping label `cluster`, if it is set.
pub(crate) fn cluster(labels: &[Grouping]) -> Option<&str> {
    labels.iter().find(|label| label.name == "cluster").map(|label| label.value.as_str())
}

/// Returns rendered metrics whose labels don't conflict with these.
pub(crate) fn without_conflicts(labels: &[Grouping], text: String) -> String {
    labels.iter().fold(text, |text, label| make_room_for(&label.name, text))
}

/// Encodes the grouping labels as the URL path that follows `/metrics/job/NAME`. Fails if a label is given twice.
pub(crate) fn path(labels: &[Grouping]) -> Result<String, String> {
    let (mut seen, reserved) = (BTreeSet::new(), reserved_labels().join(", "));
    let parts = labels.iter().map(|Grouping { name, value }| match value.as_str() {
        _ if !seen.insert(name) => {
            Err(format!("the label {name:?} is given twice; set each label only once (reserved labels: {reserved})"))
        }
        // The gateway reads a single padding sign as the empty value, which has no place in a path otherwise.
        "" => Ok(format!("/{name}@base64/=")),
        // A slash would split the path even encoded, and dot segments are resolved away, encoded or not.
        _ if value.contains('/') || value == "." || value == ".." => Ok(format!("/{name}@base64/{}", BASE64_URL_SAFE_NO_PAD.encode(value))),
        _ => Ok(format!("/{name}/{}", utf8_percent_encode(value, ENCODED))),
    });
    parts.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_are_no_label_names_are_refused() {
        for name in ["", "1a", "a-b", "a.b", "__meta", "é", "a b"] {
            let error = format!("{name}=x").parse::<Grouping>().unwrap_err();
            assert!(error.contains("is not a label name"), "{error}");
        }
    }
}
