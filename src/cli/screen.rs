//! Formats output for terminals, pipes and scripts: tables, line wrapping, colors, JSON and YAML.

use std::io::IsTerminal;

use anstyle::{AnsiColor, Style};
use clap::{Args, ValueEnum};
use comfy_table::{Attribute, Cell, Color, ColumnConstraint, ContentArrangement, Table, Width, presets::NOTHING};
use noderotation_core::api::{safe_text::for_screen, time::Time, zone::Zone};
use serde::Serialize;
use textwrap::{
    Options, WordSeparator, WordSplitter,
    core::{Word, display_width},
};

use super::cluster_flags::ClusterFlags;

/// Spaces between two columns.
const GAP: u16 = 2;

/// The ANSI color codes that [`Screen::paint`] and tables emit for a [`Tone`]. None of them can hide text.
const COLORS: [&str; 10] = ["0", "1", "2", "31", "32", "33", "38;5;1", "38;5;2", "38;5;3", "39"];

/// The ANSI sequence that moves the cursor home and clears the screen from there, which avoids flicker.
pub(super) const CLEAR: &str = "\u{1b}[H\u{1b}[J";

/// How the commands in a text begin.
const COMMANDS: [&str; 4] = ["`noderotation ", "`kubectl ", "`flux ", "`helm "];
/// Stands for the spaces of a command while its text is wrapped. It is a private-use character, one column wide.
const GLUE: &str = "\u{e000}";

/// The terminal width below which tables use shorter cells.
const NARROW_BELOW: u16 = 130;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub(super) enum Format {
    /// A summary that fits the terminal
    #[default]
    Table,
    /// Tables with all details
    Wide,
    /// JSON, as described in docs/json.md
    Json,
    /// The same fields as YAML
    Yaml,
    /// Only resource names, in the form that kubectl accepts
    Name,
}

#[derive(Debug, Clone, Copy, Default, Args)]
#[command(next_help_heading = "Output")]
pub(super) struct OutputArgs {
    /// The output format
    #[arg(short, long, value_name = "FORMAT", value_enum, default_value_t)]
    pub output: Format,

    /// Don't print table headers
    #[arg(long)]
    pub no_headers: bool,
}

/// The size and capabilities of an output stream, which determine how text is laid out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Screen {
    /// The terminal's width in columns. `None` for a pipe or file, where nothing is wrapped.
    pub width: Option<u16>,
    /// The terminal's height in lines.
    pub height: Option<u16>,
    pub color: bool,
    pub headers: bool,
    /// What the commands in its text repeat.
    pub flags: &'static ClusterFlags,
}

impl Screen {
    /// A pipe or a file.
    #[cfg(any(test, feature = "cluster"))]
    pub(super) const PIPE: Self = Self { width: None, height: None, color: false, headers: true, flags: ClusterFlags::NONE };

    /// Detects the size and color support of standard output. `headers` says whether tables get a header row.
    pub(super) fn stdout(headers: bool) -> Self {
        let size = std::io::stdout().is_terminal().then(terminal_size::terminal_size).flatten();
        let (width, height) = size.map(|(width, height)| (width.0, height.0)).unzip();
        Self { width, height, color: has_color(&std::io::stdout()), headers, flags: ClusterFlags::given() }
    }

    /// Detects the size and color support of standard error.
    pub(super) fn stderr() -> Self {
        let (width, height) = terminal_size::terminal_size_of(std::io::stderr()).map(|(width, height)| (width.0, height.0)).unzip();
        Self { width, height, color: has_color(&std::io::stderr()), headers: true, flags: ClusterFlags::given() }
    }

    /// Returns whether the terminal is narrow enough that tables should use shorter cells.
    pub(super) fn is_narrow(self) -> bool {
        self.width.is_some_and(|width| width < NARROW_BELOW)
    }

    /// Renders a table that fits the terminal. Returns an empty string if there are no rows.
    pub(super) fn table(self, headers: &[&str], rows: Vec<Vec<Styled>>) -> String {
        self.table_with_optional_columns(headers, rows, &[])
    }

    /// Renders a table, dropping the columns named in `spare`, in that order, until no word has to be broken. If a
    /// command would still be, renders a list.
    pub(super) fn table_with_optional_columns(self, headers: &[&str], mut rows: Vec<Vec<Styled>>, spare: &[&str]) -> String {
        if rows.is_empty() {
            return String::new();
        }
        let (all_headers, all_rows) = (headers, rows.iter().flatten().any(|Styled(text, _)| has_command(text)).then(|| rows.clone()));
        rows.iter_mut().flatten().for_each(|Styled(text, _)| *text = glue_commands(&self.flags.add_to(text)));
        let mut headers = headers.to_vec();
        let fits =
            |widths: &[u16]| self.width.is_none_or(|width| widths.iter().fold(0, |sum: u16, word| sum.saturating_add(*word)) <= width);
        let mut widths = min_column_widths(&headers, &rows);
        for name in spare {
            if fits(&widths) {
                break;
            }
            let Some(column) = headers.iter().position(|header| header == name) else { continue };
            headers.remove(column);
            rows.iter_mut().for_each(|row| drop(row.remove(column)));
            widths = min_column_widths(&headers, &rows);
        }
        if let Some(rows) = all_rows.filter(|_| !fits(&widths)) {
            return rows.iter().map(|row| self.list_entry(all_headers, row)).collect();
        }
        let mut table = Table::new();
        table.load_style(NOTHING).force_no_tty();
        if self.color {
            table.enforce_styling();
        }
        if self.headers {
            table.set_header(headers.iter().map(|header| Cell::new(header).add_attribute(Attribute::Bold)));
        }
        table.add_rows(rows.into_iter().map(|row| row.into_iter().map(Styled::cell)));
        for column in table.column_iter_mut() {
            column.set_padding((0, GAP));
        }
        let unwrapped = table.trim_fmt();
        let Some(width) = self.width.filter(|width| unwrapped.lines().any(|line| display_width(line) > usize::from(*width))) else {
            return unwrapped.replace(GLUE, " ") + "\n";
        };
        table.set_content_arrangement(ContentArrangement::Dynamic).set_width(width);
        let (whole, mut left) = (fits(&widths), width * 3 / 5);
        for (column, word) in table.column_iter_mut().zip(widths) {
            // Unbroken names can be copied. If there isn't room for all of them, the first columns have priority.
            if whole || word <= left {
                column.set_constraint(ColumnConstraint::LowerBoundary(Width::Fixed(word)));
            }
            left = left.saturating_sub(word);
        }
        table.trim_fmt().replace(GLUE, " ") + "\n"
    }

    /// Renders a table like [`Self::table_with_optional_columns`]. If it would still have to break a word, such as a
    /// long node name, renders a list instead: each row's first cell, and below it an indented line for each other
    /// cell.
    pub(super) fn table_or_list(self, headers: &[&str], rows: Vec<Vec<Styled>>, spare: &[&str]) -> String {
        let required = headers.iter().zip(min_column_widths(headers, &rows)).filter(|(header, _)| !spare.contains(header));
        let needed: usize = required.map(|(_, width)| usize::from(width)).sum();
        if self.width.is_none_or(|width| needed <= usize::from(width)) {
            return self.table_with_optional_columns(headers, rows, spare);
        }
        rows.iter().map(|row| self.list_entry(headers, row)).collect()
    }

    /// Renders one row for [`Self::table_or_list`], with the headers as labels.
    fn list_entry(self, headers: &[&str], row: &[Styled]) -> String {
        let label_width = headers.iter().skip(1).map(|header| header.len()).max().unwrap_or_default();
        let mut entry = self.lines(row.get(..1).unwrap_or_default());
        for (header, Styled(text, tone)) in headers.iter().zip(row).skip(1) {
            let label = if self.headers { format!("  {header:<label_width$}  ") } else { "  ".into() };
            let value = self.wrap(&text.replace('\n', " "), label.len());
            entry += &format!("{label}{}\n", self.paint(&value, *tone));
        }
        entry
    }

    /// Truncates text to the terminal's height, and ends it with the number of omitted lines.
    pub(super) fn truncate_to_height(self, text: &str) -> String {
        let (lines, room) = (text.lines().count(), self.height.map_or(usize::MAX, usize::from).saturating_sub(1).max(1));
        if lines <= room {
            return text.to_owned();
        }
        let first: String = text.lines().take(room - 1).map(|line| format!("{line}\n")).collect();
        format!("{first}... and {} more lines\n", lines - (room - 1))
    }

    /// Wraps text in the ANSI codes of a tone, or returns it unchanged if color is off.
    pub(super) fn paint(self, text: &str, tone: Tone) -> String {
        let style = match tone {
            _ if !self.color => Style::new(),
            Tone::Plain => Style::new(),
            Tone::Strong => Style::new().bold(),
            Tone::Good => AnsiColor::Green.on_default(),
            Tone::Warning => AnsiColor::Yellow.on_default(),
            Tone::Bad => AnsiColor::Red.on_default(),
            Tone::Faint => Style::new().dimmed(),
        };
        format!("{style}{text}{style:#}")
    }

    /// Renders each item as its own colored paragraph, wrapped with a hanging indent.
    pub(super) fn lines(self, lines: &[Styled]) -> String {
        let wrapped = |text: &str| match self.width.map(usize::from).filter(|width| *width > 20) {
            Some(width) => fill(text, wrap_options(width).subsequent_indent("  ")),
            None => text.to_owned(),
        };
        lines.iter().map(|Styled(text, tone)| self.paint(&wrapped(&self.flags.add_to(text)), *tone) + "\n").collect()
    }

    /// Wraps text at the terminal's width, and indents all lines but the first. The caller has already printed `indent`
    /// columns of the first line.
    pub(super) fn wrap(self, text: &str, indent: usize) -> String {
        let text = self.flags.add_to(text);
        let Some(width) = self.width.map(usize::from).filter(|width| *width > indent + 20) else { return text };
        let spaces = " ".repeat(indent);
        let options = wrap_options(width).initial_indent(&spaces).subsequent_indent(&spaces);
        fill(&text, options).get(indent..).unwrap_or_default().to_owned()
    }
}

/// Wraps text, but no command in it. Its first part may be a command too, which acts on another cluster when pasted.
fn fill(text: &str, options: Options<'_>) -> String {
    textwrap::fill(&glue_commands(text), options).replace(GLUE, " ")
}

fn has_command(text: &str) -> bool {
    COMMANDS.iter().any(|start| text.contains(start))
}

/// Makes one word of each command in backticks.
fn glue_commands(text: &str) -> String {
    let is_command = |part: &str| COMMANDS.iter().any(|start| part.starts_with(&start[1..]));
    let parts = text.split('`').enumerate();
    Vec::from_iter(parts.map(|(index, part)| if index > 0 && is_command(part) { part.replace(' ', GLUE) } else { part.into() })).join("`")
}

/// Returns wrapping options that never split a word, so that names can be copied.
fn wrap_options<'a>(width: usize) -> Options<'a> {
    Options::new(width).break_words(false).word_splitter(WordSplitter::NoHyphenation).word_separator(WordSeparator::Custom(split_words))
}

/// Splits a line into words at its spaces, but never before `kubectl`. If a tenant's text could start a line with that
/// word, it would look like a command that noderotation recommends.
fn split_words(line: &str) -> Box<dyn Iterator<Item = Word<'_>> + '_> {
    let after_spaces = line.match_indices(' ').map(|(space, _)| space + 1);
    let starts = after_spaces.filter(|start| !line[*start..].starts_with(' ') && !line[*start..].trim_start().starts_with("kubectl"));
    let mut start = 0;
    let words = starts.chain([line.len()]).map(move |end| &line[std::mem::replace(&mut start, end)..end]);
    Box::new(words.filter(|word| !word.is_empty()).map(Word::from))
}

/// Returns whether a stream gets colors: it must be a terminal, and `NO_COLOR` must be unset or empty.
pub(super) fn has_color(stream: &impl IsTerminal) -> bool {
    stream.is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
}

/// Returns the minimum width of each column: its longest word, plus the gap to the next column.
fn min_column_widths(headers: &[&str], rows: &[Vec<Styled>]) -> Vec<u16> {
    let longest = |text: &str| text.split_whitespace().map(display_width).max().unwrap_or_default();
    let in_rows = |column: usize| rows.iter().filter_map(|row| row.get(column)).map(|cell| longest(&cell.0)).max().unwrap_or_default();
    let columns = headers.iter().enumerate().map(|(column, header)| in_rows(column).max(longest(header)));
    columns.map(|width| u16::try_from(width).unwrap_or(u16::MAX).saturating_add(GAP)).collect()
}

/// Escapes anything in the text that a terminal or a CI runner would interpret as a command. The program's own color
/// codes are kept, and so is a leading [`CLEAR`].
pub(super) fn printable(text: &str) -> String {
    let (clear, text) = text.split_at(if text.starts_with(CLEAR) { CLEAR.len() } else { 0 });
    let is_colour =
        |rest: &str| rest.strip_prefix("\u{1b}[").and_then(|rest| rest.split_once('m')).is_some_and(|(codes, _)| COLORS.contains(&codes));
    clear.to_owned() + &for_screen(text, is_colour)
}

/// The emphasis or severity of a text, shown as a color and ordered by severity. The text must convey it without color,
/// too.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Tone {
    /// Text that is less important than its surroundings.
    Faint,
    Plain,
    /// A heading or a name.
    Strong,
    Good,
    /// A warning that a user should look at.
    Warning,
    /// A problem that requires action.
    Bad,
}

/// A text and the tone in which it is shown.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Styled(pub String, pub Tone);

impl Styled {
    /// Returns the text without any color or emphasis.
    pub(super) fn plain(text: impl ToString) -> Self {
        Self(text.to_string(), Tone::Plain)
    }

    /// Formats a count of problems, in `tone` if it is above zero and plain otherwise.
    pub(super) fn count(count: u64, tone: Tone) -> Self {
        Self(count.to_string(), if count > 0 { tone } else { Tone::Plain })
    }

    /// Converts the text to a table cell with the color or emphasis of its tone.
    fn cell(self) -> Cell {
        let cell = Cell::new(self.0);
        match self.1 {
            Tone::Plain => cell,
            Tone::Strong => cell.add_attribute(Attribute::Bold),
            Tone::Good => cell.fg(Color::DarkGreen),
            Tone::Warning => cell.fg(Color::DarkYellow),
            Tone::Bad => cell.fg(Color::DarkRed),
            Tone::Faint => cell.add_attribute(Attribute::Dim),
        }
    }
}

/// Returns a plain table cell with the value, or `-` if there is none.
pub(super) fn or_dash(text: Option<impl ToString>) -> Styled {
    text.map_or(Styled::plain("-"), Styled::plain)
}

/// Formats a time to the minute in the given zone, such as `Sat 2030-01-05 02:00`.
pub(super) fn format_minute(zone: Zone, time: Time) -> String {
    zone.local(time).format("%a %Y-%m-%d %H:%M").to_string()
}

/// Formats a count with the singular or plural text, such as `1 node` or `2 nodes`.
pub(super) fn counted(count: usize, one: &str, more: &str) -> String {
    format!("{count} {}", if count == 1 { one } else { more })
}

/// Serializes a value as YAML if `yaml` is set, and as indented JSON otherwise.
pub(super) fn to_json_or_yaml(value: &impl Serialize, yaml: bool) -> String {
    // All maps have string keys, so serialization can't fail.
    if yaml { serde_saphyr::to_string(value).unwrap_or_default() } else { serde_json::to_string_pretty(value).unwrap_or_default() + "\n" }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SCREEN: Screen = Screen { width: Some(26), height: Some(4), ..Screen::PIPE };

    fn row(cells: [&str; 3]) -> Vec<Styled> {
        cells.map(Styled::plain).into()
    }

    #[test]
    fn only_colours_command_a_terminal() {
        let text = SCREEN.paint("x", Tone::Bad);
        let colour = Screen { color: true, ..SCREEN }.paint("x", Tone::Bad);
        assert_eq!((printable(&text), printable(&colour)), (text, colour));
        let cells = [Tone::Strong, Tone::Good, Tone::Warning, Tone::Bad, Tone::Faint].map(|tone| vec![Styled("x".into(), tone)]);
        let table = Screen { color: true, ..SCREEN }.table(&["A"], cells.into());
        assert_eq!(printable(&table), table);
        assert_eq!(printable(&CLEAR.repeat(2)).matches(CLEAR).count(), 1);
        assert_eq!(printable("\u{1b}[8mhidden"), "\\u001b[8mhidden");
        assert_eq!(printable("a\tb\n\u{1b}]0;title\u{7}\u{1b}[2J\u{9b}31m"), "a\tb\n\\u001b]0;title\\u0007\\u001b[2J\\u009b31m");
    }

    #[test]
    fn a_column_is_left_out_before_a_word_is_broken() {
        let rows = || vec![row(["payments", "nights", "in 3h"])];
        let headers = ["POOL", "POLICY", "WINDOW"];
        let text = SCREEN.table_with_optional_columns(&headers, rows(), &["POLICY"]);
        assert_eq!(text, "POOL      POLICY  WINDOW\npayments  nights  in 3h\n", "it fits");
        let narrow = Screen { width: Some(20), ..SCREEN };
        assert_eq!(narrow.table_with_optional_columns(&headers, rows(), &["POLICY"]), "POOL      WINDOW\npayments  in 3h\n");
        assert!(narrow.table(&headers, rows()).contains("payments"), "the first column stays whole");
        assert_eq!(
            Screen { width: None, ..SCREEN }.table_with_optional_columns(&headers, rows(), &["POLICY"]),
            text,
            "a pipe takes everything"
        );
    }

    #[test]
    fn what_fits_is_not_wrapped() {
        let headers = ["POOL", "CLAIM", "NODE", "STATE", "SINCE", "ATTEMPT", "UNTIL", "DEADLINE"];
        let node = "kwok-demo-8tk2v-lynxgrove-2-wx9odptcvi-3272362889";
        let cells = ["demo", "demo-8tk2v", node, "pending", "9s ago", "1", "in 14m", "in 29d23h"];
        let row: Vec<Styled> = cells.map(Styled::plain).into();
        let screen = |width| Screen { width: Some(width), ..Screen::PIPE };
        let whole = Screen { width: None, ..screen(0) }.table(&headers, vec![row.clone()]);
        let needed = whole.lines().map(display_width).max().unwrap();
        assert_eq!(screen(u16::try_from(needed).unwrap()).table(&headers, vec![row.clone()]), whole);
        assert_ne!(screen(u16::try_from(needed - 1).unwrap()).table(&headers, vec![row]), whole);
    }

    #[test]
    fn wrapping_begins_no_line_with_kubectl() {
        for length in 1..40 {
            let text = format!("owner {} kubectl kubectl delete namespace shop", "x".repeat(length));
            let wrapped = SCREEN.wrap(&text, 2);
            assert!(wrapped.contains('\n') && wrapped.lines().all(|line| !line.trim_start().starts_with("kubectl")), "{wrapped}");
            assert_eq!(wrapped.replace("\n  ", " "), text);
        }
    }

    #[test]
    fn a_command_is_never_wrapped() {
        let command = "`noderotation run --context arn:aws:eks:eu-central-1:111122223333:cluster/blue`";
        let text = format!("Pod a`b is Pending, so run {command} here, and then `kubectl get pods -A`.");
        for width in 30..130 {
            let screen = Screen { width: Some(width), ..Screen::PIPE };
            let rows = || vec![row(["web", "late", &text])];
            let [table, list] = [screen.table(&["A", "B", "C"], rows()), screen.table_or_list(&["A", "B", "C"], rows(), &[])];
            for shown in [screen.wrap(&text, 2), screen.lines(&[Styled::plain(&text)]), table, list] {
                assert!(shown.contains(command) && shown.contains("`kubectl get pods -A`"), "{width}:\n{shown}");
            }
        }
    }

    #[test]
    fn what_is_watched_is_cut_to_the_terminal() {
        assert_eq!(SCREEN.truncate_to_height("a\nb\nc\n"), "a\nb\nc\n");
        assert_eq!(SCREEN.truncate_to_height("a\nb\nc\nd\n"), "a\nb\n... and 2 more lines\n");
        assert_eq!(Screen { height: Some(1), ..SCREEN }.truncate_to_height("a\nb\n"), "... and 2 more lines\n");
        assert_eq!(Screen { height: None, ..SCREEN }.truncate_to_height("a\nb\nc\nd\ne\n"), "a\nb\nc\nd\ne\n");
    }
}
