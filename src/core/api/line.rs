//! Text from the cluster in our output.

use std::{borrow::Cow, fmt::Display};

use serde::{Deserialize, Deserializer};

/// Makes text safe for one line: it can neither begin another line, nor hide text, nor send commands to a terminal or
/// to the runner of GitHub Actions. The runner obeys `::` at the start of a line, and `##[` anywhere.
pub fn one_line(text: &str) -> Cow<'_, str> {
    let is_command = text.trim_start().starts_with("::");
    if !is_command && !text.contains(is_unprintable) && !text.contains("##[") {
        return Cow::Borrowed(text);
    }
    let plain = |letter: char| match letter {
        '\n' | '\r' | '\t' => " ".to_owned(),
        letter if is_unprintable(letter) => letter.escape_unicode().to_string(),
        letter => letter.to_string(),
    };
    let plain: String = text.chars().map(plain).collect();
    Cow::Owned(plain.replacen("::", ": :", usize::from(is_command)).replace("##[", "## ["))
}

/// Control characters, Unicode's own line breaks, and marks that turn the direction of text.
fn is_unprintable(letter: char) -> bool {
    letter.is_control() || matches!(letter, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// The first items, and the number of the others: `a, b, and 3 more`. The second separator stands before the `and`.
pub fn first_of(items: impl IntoIterator<Item: Display, IntoIter: ExactSizeIterator>, most: usize, [between, last]: [&str; 2]) -> String {
    let mut items = items.into_iter();
    let first = items.by_ref().take(most).map(|item| item.to_string()).collect::<Vec<_>>().join(between);
    match items.len() {
        0 => first,
        more => format!("{first}{last}and {more} more"),
    }
}

/// The parts that are not empty, with colons between them.
pub fn with_colons(parts: &[&str]) -> String {
    parts.iter().copied().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(": ")
}

pub fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    String::deserialize(deserializer).map(|text| match one_line(&text) {
        Cow::Borrowed(_) => text,
        Cow::Owned(plain) => plain,
    })
}

pub fn read_some<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    Option::<String>::deserialize(deserializer).map(|text| text.map(|text| one_line(&text).into_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn others_text_neither_ends_a_line_nor_commands_a_terminal() {
        assert_eq!(one_line("no\nERROR forged \u{1b}[2Jx\u{9b}1m"), "no ERROR forged \\u{1b}[2Jx\\u{9b}1m");
        assert_eq!(one_line(" ::stop-commands::x ##[error] \u{202e}"), " : :stop-commands::x ## [error] \\u{202e}");
        assert_eq!(one_line("größer als 3 µs"), "größer als 3 µs");
    }
}
