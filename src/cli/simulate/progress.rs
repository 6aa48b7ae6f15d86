//! One line on the terminal that says which work is running. Pipes and files get none.

use std::io::IsTerminal;

use crate::cli::screen::{Screen, printable};

const CLEAR_LINE: &str = "\r\u{1b}[K";
/// For a terminal that doesn't tell its size.
const USUAL_WIDTH: u16 = 80;

/// Replaces the line. It is cut to the width of the terminal, because a wrapped line can't be replaced.
pub fn show(line: &str) {
    if std::io::stderr().is_terminal() {
        let room = usize::from(Screen::stderr().width.unwrap_or(USUAL_WIDTH)).saturating_sub(1);
        eprint!("{CLEAR_LINE}{}", String::from_iter(printable(line).chars().take(room)));
    }
}

pub fn clear() {
    show("");
}
