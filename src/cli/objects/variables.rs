//! Accepts variables in labels and taints, such as `${cluster_name}`, which Flux or `envsubst` fills in later. They
//! change no result, unless a policy selects by that label.

use noderotation_core::{api::karpenter::NodePool, policy::resolve::constraints};
use serde_json::Value;

use super::{
    Input,
    diagnostic::{Diagnostic, FileObject, Severity},
    envelope::{VARIABLE, variable},
};

const RENDER: &str = "render the template, and pipe the output into this command, with `-f -`";
const OWN_LABELS: &str = "metadata.labels";

/// Adds an error for each such label of a NodePool that a selector reads, and one note for all other variables.
pub(super) fn report(input: &mut Input) {
    let selectors = input.policies.iter().filter_map(|(policy, _)| policy.selector.as_ref());
    let read = Vec::from_iter(selectors.flat_map(constraints).map(|(key, ..)| key));
    let may_be_read = |key: &str| read.iter().any(|read| may_be_same(key, read));
    let mut note = None;
    let mut errors = Vec::new();
    for object in input.pools_and_policies() {
        for (parent, key) in find(object) {
            let path = format!("{parent}.{key}");
            if object.kind() == "NodePool" && parent == OWN_LABELS && may_be_read(&key) {
                let message = format!("has a variable, and a policy selects by this label: {RENDER}");
                errors.push(Diagnostic::error("InvalidField", object, &path, &message));
            } else if note.is_none() {
                let message = format!("variables in labels and taints are not filled in. To check their values, {RENDER}");
                note = Some(Diagnostic::new(Severity::Note, "VariableNotRendered", object, &path, &message));
            }
        }
    }
    input.errors.extend(errors);
    input.flaws.extend(note);
}

/// Whether this label of the NodePool is only known after rendering, so that no policy may select by it.
pub(crate) fn may_have_variable(pool: &NodePool, label: &str) -> bool {
    pool.metadata.labels.iter().any(|(key, value)| (key.contains(VARIABLE) || value.contains(VARIABLE)) && may_be_same(key, label))
}

/// Whether a key, which may have a variable, can be that of this label.
fn may_be_same(key: &str, label: &str) -> bool {
    key.split_once(VARIABLE).map_or(key == label, |(prefix, _)| label.starts_with(prefix))
}

/// Returns the labels and the fields of taints that have a variable, each as the path of its parent and its key.
fn find(object: &FileObject) -> Vec<(String, String)> {
    let value = object.node.json();
    let template = &value["spec"]["template"];
    let mut parents = vec![(OWN_LABELS.to_owned(), &value["metadata"]["labels"])];
    parents.push((format!("spec.template.{OWN_LABELS}"), &template["metadata"]["labels"]));
    for field in ["taints", "startupTaints"] {
        let taints = template["spec"][field].as_array().into_iter().flatten().enumerate();
        parents.extend(taints.map(|(index, taint)| (format!("spec.template.spec.{field}[{index}]"), taint)));
    }
    let is_variable = |(key, value): &(&String, &Value)| key.contains(VARIABLE) || variable(value).is_some();
    let mut found = Vec::new();
    for (path, parent) in parents {
        found.extend(parent.as_object().into_iter().flatten().filter(is_variable).map(|(key, _)| (path.clone(), key.clone())));
    }
    found
}
