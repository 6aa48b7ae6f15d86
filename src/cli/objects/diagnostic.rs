//! Defines the objects that are read from files, and the diagnostics that point at their lines.

use std::fmt;

use noderotation_core::api::safe_text::{one_line, with_colons};
use serde::Serialize;

use super::tree::{ParsedValue, Position};

/// A Kubernetes object from a file, with the position of each field.
#[derive(Debug, Clone)]
pub(crate) struct FileObject {
    /// The path as given on the command line, or `-` for standard input.
    pub file: String,
    pub(super) node: ParsedValue,
    /// Whether it is output of the kustomization `file`, so that its positions are those of no file.
    pub(super) is_built: bool,
}

impl FileObject {
    pub(crate) fn kind(&self) -> &str {
        self.node.text(&["kind"]).unwrap_or_default()
    }

    /// Returns the API group, which is empty for the core group.
    pub(crate) fn group(&self) -> &str {
        self.node.text(&["apiVersion"]).and_then(|version| version.split_once('/')).map_or("", |(group, _)| group)
    }

    pub(crate) fn name(&self) -> Option<&str> {
        self.node.text(&["metadata", "name"])
    }

    /// Returns the position of the field at `path`, or of its nearest parent if it is missing.
    pub(crate) fn position_of(&self, path: &str) -> Position {
        if self.is_built { Position::START } else { self.node.locate(path) }
    }
}

/// Formats the kind and name, such as `RotationPolicy nights`.
impl fmt::Display for FileObject {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {}", self.kind(), self.name().unwrap_or("(without a name)"))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Severity {
    /// The API server would reject it, or no rotation would start. `check` fails.
    Error,
    /// It works, but perhaps not as intended.
    Warning,
    Note,
}

/// A problem at a position in a file.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Diagnostic {
    /// The path as given on the command line, or `-` for standard input.
    pub file: String,
    /// Lines and columns count from 1.
    pub line: usize,
    pub column: usize,
    pub severity: Severity,
    /// A stable identifier, such as `InvalidField` or the code of a finding.
    pub code: &'static str,
    /// The kind and name of the object, such as `RotationPolicy nights`.
    pub object: String,
    /// The path of the field. It is empty if the problem concerns the whole object.
    pub path: String,
    pub message: String,
}

impl Diagnostic {
    /// Formats the position as `FILE:LINE:COLUMN`.
    pub(crate) fn location(&self) -> String {
        format!("{}:{}:{}", one_line(&self.file), self.line, self.column)
    }

    /// Joins the object, the field's path and the message with colons.
    pub(crate) fn sentence(&self) -> String {
        with_colons(&[&self.object, &self.path, &self.message])
    }

    /// Returns an error at a position in a file that concerns no particular object.
    pub(crate) fn file_error(code: &'static str, file: &str, at: Position, message: &str) -> Self {
        Self {
            file: file.into(),
            line: at.line,
            column: at.column,
            severity: Severity::Error,
            code,
            object: String::new(),
            path: String::new(),
            message: one_line(message).into_owned(),
        }
    }

    /// Returns a diagnostic that points at the field `path` of an object.
    pub(crate) fn new(severity: Severity, code: &'static str, object: &FileObject, path: &str, message: &str) -> Self {
        Self { severity, ..Self::error(code, object, path, message) }
    }

    /// Returns an error that points at the field `path` of an object.
    pub(crate) fn error(code: &'static str, object: &FileObject, path: &str, message: &str) -> Self {
        let name = one_line(&object.to_string()).into_owned();
        Self { object: name, path: one_line(path).into_owned(), ..Self::file_error(code, &object.file, object.position_of(path), message) }
    }
}
