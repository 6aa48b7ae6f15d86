//! Sanitizes text from the cluster when it is read, and escapes it for terminals, shells and chats that could interpret
//! it.

use std::{borrow::Cow, fmt::Display};

use serde::{Deserialize, Deserializer};

/// The number of nodes, Pods or workloads that a message about a rotation lists with [`first_of`].
pub(crate) const NAMED: usize = 5;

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

/// Escapes unprintable characters and GitHub Actions commands in already wrapped output. JSON escapes are used, so JSON
/// keeps its meaning. `is_ours` gets the text from an unprintable character on, and returns true to keep that
/// character.
pub fn for_screen(text: &str, is_ours: impl Fn(&str) -> bool) -> String {
    let mut safe = String::with_capacity(text.len());
    let mut is_start_of_line = true;
    for (at, letter) in text.char_indices() {
        let rest = &text[at..];
        let begins_command = (is_start_of_line && rest.starts_with("::")) || rest.starts_with("##[");
        let is_hidden = is_unprintable(letter) && !matches!(letter, '\n' | '\t') && !is_ours(rest);
        if begins_command || is_hidden {
            safe += &format!("\\u{:04x}", u32::from(letter));
        } else {
            safe.push(letter);
        }
        is_start_of_line = letter == '\n' || (is_start_of_line && letter.is_whitespace());
    }
    safe
}

/// Quotes the text, if necessary, so that a POSIX shell reads it as one word.
pub fn shell_word(text: &str) -> Cow<'_, str> {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_./:".contains(letter);
    if !text.is_empty() && text.chars().all(is_plain) { text.into() } else { format!("'{}'", text.replace('\'', r"'\''")).into() }
}

/// Returns an address for a message: without its query, its fragment, and everything before its last `@`. It needs no
/// valid URL, because a parser misreads a password that contains a slash.
pub fn without_secrets(address: &str) -> String {
    let end = address.find(['?', '#']).unwrap_or(address.len());
    let Some(at) = address.rfind('@') else { return address[..end].into() };
    format!("…@{}", address.get(at + 1..end).unwrap_or_default())
}

/// Escapes text so that it creates no mentions or links in a chat. Slack interprets `<` even without `mrkdwn`.
/// Compatible receivers also interpret `@everyone` and Markdown, unless a zero-width space breaks them up.
pub fn for_chat(text: &str) -> String {
    let escapes = [("&", "&amp;"), ("<", "&lt;"), (">", "&gt;"), ("@", "@\u{200b}"), ("](", "]\u{200b}("), ("://", ":\u{200b}//")];
    escapes.iter().fold(one_line(text).into_owned(), |text, (sign, escape)| text.replace(sign, escape))
}

/// Whether it is a control character, a Unicode line break, or a mark that changes the text direction.
fn is_unprintable(letter: char) -> bool {
    letter.is_control() || matches!(letter, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Lists the first `most` items and counts the rest: `a, b, and 3 more`.
pub fn list_first(items: impl IntoIterator<Item: Display, IntoIter: ExactSizeIterator>, most: usize) -> String {
    first_of(items, most, [", "; 2])
}

/// The same with other separators. The separator `last` precedes the `and`.
pub fn first_of(items: impl IntoIterator<Item: Display, IntoIter: ExactSizeIterator>, most: usize, [between, last]: [&str; 2]) -> String {
    let mut items = items.into_iter();
    let first = items.by_ref().take(most).map(|item| item.to_string()).collect::<Vec<_>>().join(between);
    match items.len() {
        0 => first,
        more => format!("{first}{last}and {more} more"),
    }
}

/// Joins the non-empty parts with `: `.
pub fn with_colons(parts: &[&str]) -> String {
    parts.iter().copied().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(": ")
}

/// Sanitizes a string in place, with [`one_line`].
pub fn clean(text: &mut String) {
    if let Cow::Owned(plain) = one_line(text) {
        *text = plain;
    }
}

/// Deserializes a string, and sanitizes it with [`one_line`].
pub fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    let mut text = String::deserialize(deserializer)?;
    clean(&mut text);
    Ok(text)
}

/// Deserializes an optional string, and sanitizes it with [`one_line`].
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

    #[test]
    fn a_wrapped_line_begins_no_command_and_json_keeps_its_meaning() {
        assert_eq!(for_screen("a::b\n  ::error::x", |_| false), "a::b\n  \\u003a:error::x");
        let odd = serde_json::json!("\u{2028}\u{9b}\u{202e} ##[error]");
        let printed = for_screen(&odd.to_string(), |_| false);
        assert!(printed.is_ascii() && !printed.contains("##["), "{printed}");
        assert_eq!(printed.parse::<serde_json::Value>().unwrap(), odd);
    }

    #[test]
    fn a_quote_ends_no_word_of_a_shell() {
        assert_eq!(["web", "", "a'; b"].map(shell_word), ["web", "''", r"'a'\''; b'"]);
    }
}
