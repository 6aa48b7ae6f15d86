//! Stores the text of `freeze --reason`. The annotation begins with the end of its freeze, so that it doesn't apply to
//! a later freeze that `kubectl` or an older version sets.

use noderotation_core::api::{
    safe_text::one_line,
    time::{Time, parse_annotation, to_annotation},
};

/// The most characters that are stored and shown.
const LONGEST: usize = 200;

/// Returns the value of the annotation. A long text is shortened, because nothing may fail an emergency stop.
pub(crate) fn write(reason: &str, until: Time) -> String {
    format!("{} {}", to_annotation(until), shorten(reason))
}

/// Returns the reason in the annotation, if it belongs to the freeze that ends at `until`.
pub(crate) fn read(stored: &str, until: Time) -> Option<String> {
    let (end, reason) = stored.split_once(' ')?;
    (parse_annotation(end)? == until).then(|| shorten(reason)).filter(|reason| !reason.is_empty())
}

fn shorten(reason: &str) -> String {
    one_line(reason.trim()).chars().take(LONGEST).collect()
}
