//! Renders diagnostics in the formats that CI systems read.

use std::collections::BTreeSet;

use noderotation_core::{api::keys::PROGRAM, schedule::findings::FINDINGS};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use crate::cli::objects::diagnostic::{Diagnostic, Severity};

/// The characters of a file's path that a URI must escape.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'.').remove(b'-').remove(b'_').remove(b'~');

/// Returns a GitHub Actions workflow command for each diagnostic, without the leading `::`.
pub(super) fn github(diagnostics: &[Diagnostic]) -> Vec<String> {
    // A newline would end the command, and `,` or `:` would end a property.
    let escaped = |text: &str| text.replace('%', "%25").replace('\r', "%0D").replace('\n', "%0A");
    let command = |diagnostic: &Diagnostic| {
        let Diagnostic { file, line, column, code, .. } = diagnostic;
        let command = match diagnostic.severity {
            Severity::Error => "error",
            Severity::Warning => "warning",
            Severity::Note => "notice",
        };
        let file = escaped(file).replace(':', "%3A").replace(',', "%2C");
        format!("{command} file={file},line={line},col={column},title={code}::{}", escaped(&diagnostic.sentence()))
    };
    diagnostics.iter().map(command).collect()
}

/// Renders the diagnostics as a SARIF 2.1.0 log, for code scanning.
pub(super) fn sarif(diagnostics: &[Diagnostic]) -> String {
    let codes: BTreeSet<&str> = diagnostics.iter().map(|diagnostic| diagnostic.code).collect();
    let rules: Value = codes.into_iter().map(sarif_rule).collect();
    let log = json!({
        "$schema": "https://json.schemastore.org/sarif-2.1.0.json",
        "version": "2.1.0",
        "runs": [{
            "tool": {"driver": {"name": PROGRAM, "version": env!("CARGO_PKG_VERSION"), "rules": rules}},
            "columnKind": "unicodeCodePoints",
            "results": diagnostics.iter().map(sarif_result).collect::<Value>(),
        }],
    });
    format!("{log:#}\n")
}

/// Returns the SARIF rule that describes a diagnostic code.
fn sarif_rule(code: &str) -> Value {
    let meaning = match code {
        "InvalidField" => "A field is invalid.",
        "InvalidYaml" => "The file is not valid YAML or JSON.",
        "PolicyConflict" => "Several policies match a NodePool with equal specificity.",
        _ => FINDINGS.iter().find(|(_, name, ..)| *name == code).map_or(code, |(.., meaning)| meaning),
    };
    json!({"id": code, "shortDescription": {"text": meaning}})
}

/// Converts a diagnostic to a SARIF result.
fn sarif_result(diagnostic: &Diagnostic) -> Value {
    let Diagnostic { file, line, column, severity, code, .. } = diagnostic;
    let uri = utf8_percent_encode(file, RESERVED).to_string();
    let place = json!({"artifactLocation": {"uri": uri}, "region": {"startLine": line, "startColumn": column}});
    json!({"ruleId": code, "level": severity, "message": {"text": diagnostic.sentence()}, "locations": [{"physicalLocation": place}]})
}
