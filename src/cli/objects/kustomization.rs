//! Warns of a Kustomization whose output differs from the files that it lists.

use std::path::Path;

use serde_json::Value;

use super::diagnostic::{Diagnostic, FileObject, Severity};
use crate::api::safe_text::shell_word;

pub const NOT_APPLIED: &str = "PatchesNotApplied";

/// The fields that can change the spec of an object.
const PATCHES: [&str; 5] = ["patches", "patchesStrategicMerge", "patchesJson6902", "replacements", "transformers"];
const FLUX_GROUP: &str = "kustomize.toolkit.fluxcd.io";
const FILE_NAMES: [&str; 3] = ["kustomization.yaml", "kustomization.yml", "Kustomization"];

/// Whether kustomize or Flux builds this object. For kustomize, it needs neither `apiVersion` nor `kind`.
pub fn is_kustomization(object: &FileObject) -> bool {
    match object.group() {
        "" => FILE_NAMES.iter().any(|name| Path::new(&object.file).ends_with(name)),
        group => group == "kustomize.config.k8s.io" || group == FLUX_GROUP,
    }
}

/// Returns the warning for a Kustomization or Component that has patches, with the command that builds it.
pub fn warning(object: &FileObject) -> Option<Diagnostic> {
    let value = object.node.json();
    let (fields, prefix, build) = match (object.group(), object.kind()) {
        (FLUX_GROUP, _) => (&value["spec"], "spec.", flux_command(object, &value)),
        (_, "Component") => (&value, "", "`kubectl kustomize` for the overlay that uses this component".into()),
        _ => (&value, "", kustomize_command(object)),
    };
    let field = PATCHES.into_iter().find(|field| fields[field].as_array().is_some_and(|patches| !patches.is_empty()))?;
    let path = format!("{prefix}{field}");
    let message = format!("not applied, so the built objects may differ. Pipe the output of {build} into this command, with `-f -`");
    Some(Diagnostic { object: String::new(), ..Diagnostic::new(Severity::Warning, NOT_APPLIED, object, &path, &message) })
}

fn kustomize_command(object: &FileObject) -> String {
    let folder = Path::new(&object.file).parent().and_then(Path::to_str).filter(|folder| !folder.is_empty()).unwrap_or(".");
    format!("`kubectl kustomize {}`", shell_word(folder))
}

/// Returns the command that builds a Flux Kustomization without a cluster. `spec.path` is relative to the repository,
/// even with a leading slash.
fn flux_command(object: &FileObject, value: &Value) -> String {
    let name = shell_word(object.name().unwrap_or("NAME"));
    let namespace = shell_word(value["metadata"]["namespace"].as_str().unwrap_or("flux-system"));
    let path = value["spec"]["path"].as_str().unwrap_or_default().trim_start_matches('/');
    let path = shell_word(if path.is_empty() { "." } else { path });
    let file = shell_word(if object.file == "-" { "FILE" } else { &object.file });
    format!(
        "`flux build kustomization {name} -n {namespace} --path {path} --kustomization-file {file} --dry-run`, run in the repository's root,"
    )
}
