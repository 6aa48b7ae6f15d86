//! Shows a progress line on standard error, if that is a terminal.

use std::io::IsTerminal;

use crate::cli::screen::{Screen, printable};

const CLEAR_LINE: &str = "\r\u{1b}[K";
/// The width to assume if the terminal doesn't report one.
const USUAL_WIDTH: u16 = 80;

/// Replaces the progress line. The text is truncated to the terminal's width, because a wrapped line can't be replaced.
pub(crate) fn show(line: &str) {
    if std::io::stderr().is_terminal() {
        let room = usize::from(Screen::stderr().width.unwrap_or(USUAL_WIDTH)).saturating_sub(1);
        eprint!("{CLEAR_LINE}{}", String::from_iter(printable(line).chars().take(room)));
    }
}

/// Erases the progress line from the terminal.
pub(crate) fn clear() {
    show("");
}
