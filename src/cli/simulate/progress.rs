//! One line on the terminal that says which work is running. Pipes and files get none.

use crate::cli::screen::{Screen, printable};

const CLEAR_LINE: &str = "\r\u{1b}[K";

/// Replaces the line. It is cut to the width of the terminal, because a wrapped line can't be replaced.
pub fn show(line: &str) {
    if let Some(width) = Screen::stderr().width {
        let room = usize::from(width).saturating_sub(1);
        eprint!("{CLEAR_LINE}{}", String::from_iter(printable(line).chars().take(room)));
    }
}

pub fn clear() {
    show("");
}
