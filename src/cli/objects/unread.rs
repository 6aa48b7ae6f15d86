//! Reports the files of a repository that are not read: those that are skipped, and those with NodePools that are left
//! out.

use super::{
    Position,
    diagnostic::{Diagnostic, FileObject, Severity},
    signs,
    tree::{Content, ParsedValue},
};
use crate::cli::screen::counted;

/// The code of a file whose objects would have changed the result.
pub(crate) const LEFT_OUT: &str = "LeftOut";
const SKIPPED: &str = "FileSkipped";

/// How a report shows the skipped files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Listing {
    Count,
    EachFile,
}

/// Returns the notes about the skipped files, given the first error of each.
pub(crate) fn notes(skipped: &[Diagnostic], listing: Listing) -> Vec<Diagnostic> {
    match (skipped, listing) {
        ([first, _, ..], Listing::Count) => {
            let files = counted(skipped.len(), "file", "files");
            let message =
                format!("this is the first of {files} that are skipped, because they aren't valid manifests. `-o wide` lists them");
            vec![about_file(first, Severity::Note, SKIPPED, &message)]
        }
        _ => skipped.iter().map(skipped_note).collect(),
    }
}

fn skipped_note(error: &Diagnostic) -> Diagnostic {
    about_file(error, Severity::Note, SKIPPED, &format!("this file is skipped, because it isn't a valid manifest ({})", error.sentence()))
}

/// Returns the warning for a skipped file that has a PDB, given its first error.
pub(crate) fn pdb_warning(error: &Diagnostic) -> Diagnostic {
    let message = "this file may define a PodDisruptionBudget, but isn't a valid manifest. Use the output of \
                   `kubectl get pdb -A -o yaml` instead";
    about_file(error, Severity::Warning, LEFT_OUT, message)
}

/// Returns the warning for a NodePool that another tool has to render.
pub(crate) fn pool_warning(file: &str, at: Position) -> Diagnostic {
    let message = "a NodePool in a template, in Terraform or inside another object can't be read. To get it from the cluster, pipe the \
                   output of `kubectl get nodepools -o yaml --show-managed-fields` into this command, with `-f -`";
    Diagnostic { severity: Severity::Warning, ..Diagnostic::file_error(LEFT_OUT, file, at, message) }
}

/// Returns the warning for a NodePool inside another object, such as the values of a chart. A dump has the NodePools
/// themselves, so its objects are not searched.
pub(crate) fn embedded_pool_warning(object: &FileObject) -> Option<Diagnostic> {
    if object.node.text(&["metadata", "resourceVersion"]).is_some() {
        return None;
    }
    Some(pool_warning(&object.file, find_pool(&object.node)?))
}

/// Returns the position of the first NodePool in this value, as an object or as a string.
fn find_pool(value: &ParsedValue) -> Option<Position> {
    match &value.content {
        Content::Scalar(scalar) => signs::defines_pool(scalar.as_str()?).then_some(value.at),
        Content::List(items) => items.iter().find_map(find_pool),
        Content::Object(fields) => {
            let is_of_karpenter = value.text(&["apiVersion"]).is_some_and(|version| version.starts_with("karpenter.sh/"));
            // A reference to a NodePool has no spec.
            let has_spec = fields.iter().any(|(name, ..)| name == "spec");
            if is_of_karpenter && has_spec && value.text(&["kind"]) == Some("NodePool") {
                return Some(value.at);
            }
            fields.iter().find_map(|(.., value)| find_pool(value))
        }
    }
}

/// Returns a diagnostic about a whole file, at the position of `error`.
fn about_file(error: &Diagnostic, severity: Severity, code: &'static str, message: &str) -> Diagnostic {
    let at = Position { line: error.line, column: error.column };
    Diagnostic { severity, ..Diagnostic::file_error(code, &error.file, at, message) }
}
