//! Parses YAML as a stream. The parser's `serde` interface can't emit an item before its document ends.
//!
//! Scalars are read as `kubectl` reads them: `no` is false and `010` is eight, while `02:00` is a string.

use std::{
    borrow::Cow,
    io::{self, BufRead},
};

use serde_json::Value;
use serde_saphyr::granit_parser::{Event, Marker, Options, Parser, ScalarStyle};

use super::tree::{Content, ParseError, Position, TreeBuilder};

/// The keys of long lists that no rule reads, as `kubectl` prints them.
const UNREAD: [&str; 5] = ["managedFields:", "env:", "volumeMounts:", "sources:", "images:"];
/// The number of lines in which nothing is skipped. Manually written files are shorter than this.
const UNFILTERED_LINES: usize = 20_000;

/// Parses the rest of a file, from position `start`, and feeds it to `builder`. Syntax errors get a hint where
/// possible.
pub(super) fn read(text: &mut dyn BufRead, start: Position, builder: &mut TreeBuilder<'_>) -> Result<(), ParseError> {
    if text.fill_buf().map_err(ParseError::Unreadable)?.is_empty() {
        return Ok(());
    }
    let (mut line, mut done) = (" ".repeat(start.column - 1), 0);
    let (mut failed, mut suspect, mut lines) = (None, None, Lines { text, ahead: String::new(), read: 0 });
    let characters = std::iter::from_fn(|| {
        if done == line.len() {
            line.clear();
            done = 0;
            failed = failed.take().or_else(|| lines.next(&mut line).err());
            if failed.is_some() {
                line.clear();
            }
            suspect = hint(&line).map(|hint| (start.line - 1 + lines.read, hint)).or(suspect);
        }
        line.get(done..)?.chars().next().inspect(|next| done += next.len_utf8())
    });
    let result = build(characters, start.line - 1, builder);
    match (failed, result, suspect) {
        (Some(error), ..) => Err(ParseError::Unreadable(error)),
        (_, Err(ParseError::Syntax(at, why)), Some((line, hint))) if at.line.abs_diff(line) <= 2 => {
            Err(at.syntax_error(format!("{why} (line {line}: {hint})")))
        }
        (_, result, _) => result,
    }
}

/// A line reader that blanks out the [`UNREAD`] lists, which would take most of the parser's time.
struct Lines<'a> {
    text: &'a mut dyn BufRead,
    /// The line that was read ahead to find the end of such a list.
    ahead: String,
    /// The number of lines returned so far.
    read: usize,
}

impl Lines<'_> {
    /// Reads the next line into the empty `line`. If it starts a list that no rule needs ([`UNREAD`]), that list's
    /// lines are appended as blank ones.
    fn next(&mut self, line: &mut String) -> io::Result<()> {
        if self.ahead.is_empty() {
            self.text.read_line(&mut self.ahead)?;
        }
        std::mem::swap(line, &mut self.ahead);
        self.read += 1;
        let key = line.trim_start_matches([' ', '-']);
        if self.read <= UNFILTERED_LINES || !UNREAD.contains(&key.trim_end()) {
            return Ok(());
        }
        let (indent, begin, before) = (" ".repeat(line.len() - key.len()), line.len(), self.read);
        let goes_on = |next: &str| {
            next.trim().is_empty() || next.strip_prefix(&indent).is_some_and(|rest| rest.starts_with(' ') || rest.starts_with("- "))
        };
        while self.text.read_line(&mut self.ahead)? > 0 && (goes_on(&self.ahead) || self.ahead.trim_start().starts_with('#')) {
            line.push_str(&self.ahead);
            self.ahead.clear();
            self.read += 1;
        }
        // Keep a list that defines an anchor, because an alias may need it.
        if line[begin..].trim_start().starts_with("- ") && !line.contains('&') {
            line.replace_range(begin.., &"\n".repeat(self.read - before));
        }
        Ok(())
    }
}

/// Returns advice if the line has a common mistake that the parser's own message wouldn't explain.
fn hint(line: &str) -> Option<&'static str> {
    if line.trim_end().strip_suffix("---").is_some_and(|before| !before.is_empty()) {
        Some("a `---` must be on its own line")
    } else if line.starts_with("```") || line.starts_with("//") {
        Some("this is neither YAML nor JSON: remove it")
    } else {
        (!line.is_ascii() && line.contains('\u{a0}')).then_some("replace the non-breaking space with a regular space")
    }
}

/// Runs the YAML parser on `characters`, and feeds its events to `builder`.
fn build(characters: impl Iterator<Item = char>, lines_before: usize, builder: &mut TreeBuilder<'_>) -> Result<(), ParseError> {
    let place = |marker: &Marker| Position { line: lines_before + marker.line(), column: marker.col() + 1 };
    let mut options = Options::default();
    options.set_emit_comments(false);
    for event in Parser::new_from_iter_with_options(characters, options) {
        let (event, span) = event.map_err(|error| place(error.marker()).syntax_error(error.info()))?;
        let at = place(&span.start);
        match event {
            Event::Scalar { value: text, style, anchor_id: anchor, tag, .. } => {
                let is_typed = match tag {
                    Some(tag) => matches!(tag.core_suffix(), Some("int" | "float" | "bool" | "null")),
                    None => matches!(style, ScalarStyle::Plain { .. }),
                };
                builder.scalar(at, if is_typed { parse_plain_scalar(text, at)? } else { text.into() }, anchor)?;
            }
            Event::MappingStart { anchor_id: anchor, .. } => builder.begin(at, Content::Object(Vec::new()), anchor)?,
            Event::SequenceStart { anchor_id: anchor, .. } => builder.begin(at, Content::List(Vec::new()), anchor)?,
            Event::MappingEnd { .. } | Event::SequenceEnd { .. } => builder.end()?,
            Event::Alias { anchor_id: anchor, .. } => builder.alias(at, anchor)?,
            _ => {}
        }
    }
    Ok(())
}

/// Converts an unquoted scalar to null, a boolean, a number or a string, by the rules of YAML 1.1.
fn parse_plain_scalar(text: Cow<'_, str>, at: Position) -> Result<Value, ParseError> {
    Ok(match &*text {
        "" | "~" | "null" | "Null" | "NULL" => Value::Null,
        "y" | "Y" | "yes" | "Yes" | "YES" | "on" | "On" | "ON" | "true" | "True" | "TRUE" => true.into(),
        "n" | "N" | "no" | "No" | "NO" | "off" | "Off" | "OFF" | "false" | "False" | "FALSE" => false.into(),
        ".nan" | ".NaN" | ".NAN" | ".inf" | ".Inf" | ".INF" | "-.inf" | "+.inf" => {
            return Err(at.syntax_error(format!("Kubernetes doesn't support the number {text}: put it in quotes")));
        }
        _ if text.starts_with(|first: char| first.is_ascii_digit() || "+-.".contains(first)) => {
            parse_number(&text.replace('_', "")).unwrap_or_else(|| text.into())
        }
        _ => text.into(),
    })
}

/// Parses a decimal, hexadecimal, octal or binary integer, or a finite float.
fn parse_number(text: &str) -> Option<Value> {
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    let prefixes = [("0x", 16), ("0X", 16), ("0o", 8), ("0b", 2), ("0", 8), ("", 10)];
    let (digits, radix) = prefixes.into_iter().find_map(|(prefix, radix)| Some((digits.strip_prefix(prefix)?, radix)))?;
    match i64::from_str_radix(digits, radix) {
        Ok(whole) if !digits.starts_with(['+', '-']) => Some(if text.starts_with('-') { -whole } else { whole }.into()),
        _ => text.parse().ok().filter(|number: &f64| number.is_finite()).map(float_to_json),
    }
}

/// Converts a float to JSON, as an integer if it has no fraction. Kubernetes also reads `2.0` as 2.
pub(super) fn float_to_json(number: f64) -> Value {
    let whole = format!("{number:.0}").parse::<i64>().ok().filter(|_| number.fract() == 0.0);
    whole.map_or_else(|| number.into(), Value::from)
}
