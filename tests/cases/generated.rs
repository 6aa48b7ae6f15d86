//! Keeps the parts of the manual that tests generate up to date.

use std::fs;

/// Compares a part of a document with what the code produces, or writes it.
pub fn check_between(path: &str, [begin, end]: [&str; 2], table: &str) {
    let text = fs::read_to_string(path).unwrap();
    let (before, rest) = text.split_once(begin).unwrap_or_else(|| panic!("{path} has no {begin}"));
    let (written, after) = rest.split_once(end).unwrap_or_else(|| panic!("{path} has no {end}"));
    if std::env::var_os("UPDATE_DOCS").is_some() {
        return fs::write(path, [before, begin, table, end, after].concat()).unwrap();
    }
    let wanted: Vec<&str> = table.lines().filter(|row| !written.lines().any(|other| other == *row)).collect();
    let stale: Vec<&str> = written.lines().filter(|row| !table.lines().any(|other| other == *row)).collect();
    assert!(
        written == table,
        "\n{path} differs from the code; this test updates it with `UPDATE_DOCS=1`.\nmissing:\n  {}\nstale:\n  {}\n",
        wanted.join("\n  "),
        stale.join("\n  ")
    );
}
