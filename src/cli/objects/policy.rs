//! Finds the field of a RotationPolicy that an unknown one was meant to be.

use serde_json::Value;

use crate::CRD;

/// Returns the path of the field that the one at `path` is probably a misspelled or misplaced form of. A field of the
/// same object is preferred.
pub(super) fn intended_field(path: &str) -> Option<String> {
    let crd: Value = serde_saphyr::from_str(CRD).ok()?;
    let mut known = Vec::new();
    add_fields(&crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"], "spec", &mut known);
    let (object, name) = path.rsplit_once('.').unwrap_or(("", path));
    let without_indices = object.replace(|letter: char| letter.is_ascii_digit(), "");
    let distance = |field: &str| strsim::osa_distance(&field.to_lowercase(), &name.to_lowercase());
    let similar = known.iter().filter(|(_, field)| distance(field) <= field.len().div_ceil(6));
    let (parent, field) = similar.min_by_key(|(parent, field)| (*parent != without_indices, distance(field)))?;
    Some(format!("{}.{field}", if *parent == without_indices { object } else { parent }))
}

/// Adds each field below `schema` to `known`, with the path of its object.
fn add_fields(schema: &Value, path: &str, known: &mut Vec<(String, String)>) {
    if schema["items"].is_object() {
        add_fields(&schema["items"], &format!("{path}[]"), known);
    }
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        known.push((path.into(), name.clone()));
        add_fields(field, &format!("{path}.{name}"), known);
    }
}
