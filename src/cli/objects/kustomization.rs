//! Warns of a Kustomization whose output differs from the files that it lists.

use std::path::Path;

use super::diagnostic::{Diagnostic, FileObject, Severity};
use crate::api::safe_text::shell_word;

pub const NOT_APPLIED: &str = "PatchesNotApplied";

/// The fields that can change the spec of an object.
const PATCHES: [&str; 5] = ["patches", "patchesStrategicMerge", "patchesJson6902", "replacements", "transformers"];
const FILE_NAMES: [&str; 3] = ["kustomization.yaml", "kustomization.yml", "Kustomization"];

/// Whether kustomize reads this object, which then needs neither `apiVersion` nor `kind`.
pub fn is_kustomization(object: &FileObject) -> bool {
    match object.group() {
        "" => FILE_NAMES.iter().any(|name| Path::new(&object.file).ends_with(name)),
        group => group == "kustomize.config.k8s.io",
    }
}

/// Returns the warning for a Kustomization or Component that has patches, with the command that builds it.
pub fn warning(object: &FileObject) -> Option<Diagnostic> {
    let value = object.node.json();
    let field = PATCHES.into_iter().find(|field| value[field].as_array().is_some_and(|patches| !patches.is_empty()))?;
    let folder = Path::new(&object.file).parent().and_then(Path::to_str).filter(|folder| !folder.is_empty()).unwrap_or(".");
    let build = match object.kind() {
        "Component" => "`kubectl kustomize` for the overlay that uses this component".into(),
        _ => format!("`kubectl kustomize {}`", shell_word(folder)),
    };
    let message = format!("not applied, so the built objects may differ. Pipe the output of {build} into this command, with `-f -`");
    Some(Diagnostic { object: String::new(), ..Diagnostic::new(Severity::Warning, NOT_APPLIED, object, field, &message) })
}
