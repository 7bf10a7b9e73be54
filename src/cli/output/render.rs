//! Writes answers to standard output: text for people and pipes, JSON for programs.
//!
//! Text is coloured only on a terminal, and never under `NO_COLOR`. Unprintable bytes are escaped, so that a value
//! cannot control the terminal; only `get` writes raw bytes, to a pipe or a file. If the reader closes the pipe (`| head`), the command
//! ends quietly.

use std::fmt::Write as _;
use std::io::{self, IsTerminal as _, Write};

use clap::ValueEnum;
use serde_json::Value;

use super::advice::{aim_within, aimed};
use super::journal::{Priority, is_journal, marked};
use super::queue::{self, Stream};

/// The width of a terminal that doesn't tell its own.
const USUAL_COLUMNS: usize = 80;

/// How answers are written.
// No doc comments inside: clap would show them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub(crate) enum Format {
    // For people, and for line-oriented tools when piped.
    #[default]
    Text,
    // One JSON value per answer, on one line.
    Json,
}

/// Standard output and its properties.
#[derive(Debug, Clone, Copy)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(crate) struct Output {
    /// How answers are written.
    pub(crate) format: Format,
    /// Whether it is a terminal.
    pub(crate) terminal: bool,
    colour: bool,
    /// Standard output carries data, so answers go to standard error.
    is_taken: bool,
    /// Answers have no data of the user, and may advise commands.
    advises: bool,
    priority: Priority,
}

impl Output {
    /// Standard output of this process.
    pub(crate) fn stdout(format: Format, advises: bool) -> Self {
        let terminal = io::stdout().is_terminal();
        let no_colour = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
        Self {
            format,
            terminal,
            colour: terminal && !no_colour && crate::os::enable_colours(),
            is_taken: false,
            advises,
            priority: Priority::Info,
        }
    }

    /// An output that is no terminal.
    #[cfg(test)]
    pub(crate) fn plain(format: Format) -> Self {
        Self {
            format,
            terminal: false,
            colour: false,
            is_taken: false,
            advises: false,
            priority: Priority::Info,
        }
    }

    /// From now on, this process neither waits for its output nor exits because of it: see [`queue`].
    pub(crate) fn detach(self) -> io::Result<()> {
        queue::detach([self.format, super::log::format()])
    }

    /// Sends answers to standard error if `is_taken`: standard output has the command's data, and nothing else.
    pub(crate) fn beside_data(self, is_taken: bool) -> Self {
        Self { is_taken, ..self }
    }

    /// Gives answers this priority in the journal.
    pub(crate) fn with_priority(self, priority: Priority) -> Self {
        Self { priority, ..self }
    }

    /// Whether answers are JSON.
    pub(crate) fn json(self) -> bool {
        self.format == Format::Json
    }

    /// Writes a value: as text to a terminal or the journal, and otherwise as it is.
    pub(crate) fn value(self, bytes: &[u8]) -> io::Result<()> {
        if self.terminal || is_journal(Stream::Out) {
            return write_line(&marked(Stream::Out, self.priority, as_lines(bytes)));
        }
        let mut stdout = io::stdout().lock();
        stdout.write_all(bytes)?;
        stdout.flush()
    }

    /// Writes the answer in the chosen format, and creates only that one.
    pub(crate) fn answer(
        self,
        text: impl FnOnce() -> String,
        json: impl FnOnce() -> Value,
    ) -> io::Result<()> {
        let text = || if self.advises { aimed(&text()) } else { text() };
        let json = || {
            let mut json = json();
            if self.advises {
                aim_within(&mut json);
            }
            json
        };
        if self.is_taken {
            if self.json() {
                write_error_line(&harmless(&json().to_string()));
            } else {
                quote(&text());
            }
            return Ok(());
        }
        match self.format {
            Format::Text => write_line(&queue::stamped(Stream::Out, self.priority, harmless(&text()))),
            Format::Json => self.json_line(&queue::timed_json(json())),
        }
    }

    /// Writes JSON as one line.
    pub(crate) fn json_line(self, json: &Value) -> io::Result<()> {
        let line = json.to_string();
        write_line(&if self.terminal { harmless_json(&line) } else { line })
    }

    /// [`Output::answer`] for where a server listens. Scripts read that text, so it gets no time.
    pub(crate) fn introduce(
        self,
        text: impl FnOnce() -> String,
        json: impl FnOnce() -> Value,
    ) -> io::Result<()> {
        if self.json() {
            self.answer(text, json)
        } else {
            write_line(&marked(Stream::Out, self.priority, harmless(&text())))
        }
    }

    /// The width of the terminal; `None`: the output is none.
    pub(crate) fn columns(self) -> Option<usize> {
        self.terminal.then(|| crate::os::terminal_columns().map_or(USUAL_COLUMNS, usize::from))
    }

    /// `text` in bold on a terminal with colours.
    pub(crate) fn bold(self, text: &str) -> String {
        self.paint("1", text)
    }

    /// `text` as a warning on a terminal with colours.
    pub(crate) fn warning(self, text: &str) -> String {
        self.paint("1;33", text)
    }

    fn paint(self, style: &str, text: &str) -> String {
        if self.colour { format!("\x1b[{style}m{text}\x1b[0m") } else { text.to_owned() }
    }
}

/// Writes one line to standard output.
pub(crate) fn write_line(text: &str) -> io::Result<()> {
    let line = format!("{text}\n");
    if queue::queue(Stream::Out, line.as_bytes()) {
        return Ok(());
    }
    let mut stdout = io::stdout().lock();
    stdout.write_all(line.as_bytes())?;
    stdout.flush()
}

/// Tells people something on standard error. The text begins with our own words, and those say whether it is a warning.
pub(crate) fn note(text: &str) {
    let priority = if text.starts_with("WARNING: ") { Priority::Warning } else { Priority::Info };
    write_error_line(&queue::stamped(Stream::Err, priority, harmless(&aimed(text))));
}

/// [`note`] for a text whose advice must stay as it is, or that begins with a name from the user.
pub(crate) fn quote(text: &str) {
    write_error_line(&queue::stamped(Stream::Err, Priority::Info, harmless(text)));
}

/// Writes one line to standard error; ignores a closed stream.
pub(crate) fn write_error_line(text: &str) {
    let line = format!("{text}\n");
    #[allow(clippy::print_stderr, reason = "the harness of unit tests captures only the macro")]
    if cfg!(test) {
        eprint!("{line}");
    } else if !queue::queue(Stream::Err, line.as_bytes()) {
        let _ = io::stderr().write_all(line.as_bytes());
    }
}

/// Bytes as one printable line: UTF-8 text as it is, everything else escaped as in a Rust string.
pub(crate) fn printable(bytes: &[u8]) -> String {
    escaped(bytes, |c| c.is_control() || c == '\\')
}

/// [`printable`] for text that only people read: a backslash stays one.
pub(crate) fn visible(bytes: &[u8]) -> String {
    escaped(bytes, char::is_control)
}

/// Escapes only the bytes that are no UTF-8.
pub(crate) fn as_utf8(bytes: &[u8]) -> String {
    escaped(bytes, |_| false)
}

/// [`visible`], but with line ends and tabs. A carriage return alone could hide the text before it.
fn as_lines(bytes: &[u8]) -> String {
    let text = escaped(bytes, |c| c.is_control() && !matches!(c, '\n' | '\r' | '\t'));
    text.replace("\r\n", "\n").replace('\r', "\\r")
}

/// The same JSON for a terminal. JSON itself allows DEL and the C1 controls in a string.
pub(crate) fn harmless_json(json: &str) -> String {
    escaped_json(json, char::is_control)
}

/// The same JSON in ASCII.
pub(crate) fn ascii_json(json: &str) -> String {
    escaped_json(json, |c| !c.is_ascii())
}

/// Compact JSON has such characters only within its strings.
fn escaped_json(json: &str, is_escaped: fn(char) -> bool) -> String {
    let mut shown = String::with_capacity(json.len());
    for c in json.chars() {
        if !is_escaped(c) {
            shown.push(c);
            continue;
        }
        for unit in c.encode_utf16(&mut [0; 2]) {
            // Writing to a `String` cannot fail.
            let _ = write!(shown, "\\u{unit:04x}");
        }
    }
    shown
}

/// Escapes all control characters but line ends, tabs and the styles of [`Output`]. Names in a text may come from a
/// ticket, a backup or another node.
pub(crate) fn harmless(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for (at, c) in text.char_indices() {
        let is_ours = || {
            ["\n", "\t", "\x1b[0m", "\x1b[1m", "\x1b[1;33m"].iter().any(|ours| text[at..].starts_with(ours))
        };
        if c.is_control() && !is_ours() {
            shown.extend(c.escape_default());
        } else {
            shown.push(c);
        }
    }
    shown
}

fn escaped(bytes: &[u8], is_escaped: fn(char) -> bool) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            if is_escaped(c) {
                text.extend(c.escape_default());
            } else {
                text.push(c);
            }
        }
        for byte in chunk.invalid() {
            // Writing to a `String` cannot fail.
            let _ = write!(text, "\\x{byte:02x}");
        }
    }
    text
}

/// Breaks lines at spaces so that they fit a width. What stands in backticks stays whole, so that it can be pasted.
pub(crate) fn wrapped(text: &str, width: usize) -> String {
    let mut lines = Vec::new();
    for line in text.split('\n') {
        let mut begun = String::new();
        let mut is_quoted = false;
        let ends_word = |c| {
            is_quoted ^= c == '`';
            c == ' ' && !is_quoted
        };
        for word in line.split_inclusive(ends_word) {
            if !begun.is_empty() && begun.chars().count() + word.trim_end().chars().count() > width {
                lines.push(std::mem::take(&mut begun).trim_end().to_owned());
            }
            begun += word;
        }
        lines.push(begun);
    }
    lines.join("\n")
}

/// A table: columns as wide as their widest cell, two spaces between, no lines.
#[derive(Debug)]
pub(crate) struct Table {
    rows: Vec<Vec<String>>,
}

impl Table {
    /// A table with these column titles.
    pub(crate) fn new(titles: &[&str]) -> Self {
        Self { rows: vec![titles.iter().map(|&title| title.to_owned()).collect()] }
    }

    /// Adds a row.
    pub(crate) fn row(&mut self, cells: impl IntoIterator<Item = String>) {
        self.rows.push(cells.into_iter().collect());
    }

    /// Drops the columns with these titles, in this order, until the table is at most `width` wide.
    pub(crate) fn narrow(&mut self, width: usize, titles: &[&str]) {
        for title in titles {
            let needed = self.widths().into_iter().filter(|it| *it > 0).map(|it| it + 2).sum::<usize>();
            if needed > width + 2
                && let Some(column) = self.rows[0].iter().position(|it| it == title)
            {
                self.rows
                    .iter_mut()
                    .filter(|row| row.len() > column)
                    .for_each(|row| drop(row.remove(column)));
            }
        }
    }

    fn widths(&self) -> Vec<usize> {
        let columns = self.rows.iter().map(Vec::len).max().unwrap_or(0);
        let width = |column: usize| {
            let cells = self.rows.iter().filter_map(|row| row.get(column));
            cells.map(|cell| cell.chars().count()).max().unwrap_or(0)
        };
        (0..columns).map(width).collect()
    }

    /// The table as text, its titles in bold where there are colours; no line end after the last row.
    pub(crate) fn render(&self, output: Output) -> String {
        let widths = self.widths();
        let lines = self.rows.iter().enumerate().map(|(number, row)| {
            let cells = row.iter().zip(&widths);
            let line: Vec<String> = cells.map(|(cell, &width)| format!("{cell:width$}")).collect();
            let line = line.join("  ").trim_end().to_owned();
            if number == 0 { output.bold(&line) } else { line }
        });
        lines.collect::<Vec<_>>().join("\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAIN: Output = Output {
        format: Format::Text,
        terminal: false,
        colour: false,
        is_taken: false,
        advises: false,
        priority: Priority::Info,
    };

    #[test]
    fn json_in_ascii_has_the_same_value() {
        let json = r#"{"key":"J\\ürgen","value":"北\n😀"}"#;
        assert_eq!(ascii_json(json), r#"{"key":"J\\\u00fcrgen","value":"\u5317\n\ud83d\ude00"}"#);
        let value = |json: &str| serde_json::from_str::<Value>(json).unwrap();
        assert_eq!(value(&ascii_json(json)), value(json));
    }

    #[test]
    fn bytes_that_could_move_a_cursor_are_escaped() {
        assert_eq!(printable(b"plain \xc3\xa9"), "plain é");
        assert_eq!(printable(b"\x1b[2J\n\xff"), "\\u{1b}[2J\\n\\xff");
        let bold = |text| Output { colour: true, ..PLAIN }.bold(text);
        assert_eq!(harmless(&bold("a\t\x1b]0;x\x07\u{9b}\r\n")), bold("a\t\\u{1b}]0;x\\u{7}\\u{9b}\\r\n"));
    }

    #[test]
    fn tables_align_and_are_plain_when_piped() {
        let mut table = Table::new(&["NODE", "STATE"]);
        table.row(["..9fK2aQ".to_owned(), "alive".to_owned()]);
        table.row(["..b".to_owned(), "left".to_owned()]);
        assert_eq!(table.render(PLAIN), "NODE      STATE\n..9fK2aQ  alive\n..b       left");
    }

    #[test]
    fn a_line_breaks_between_words_and_outside_of_advice() {
        assert_eq!(wrapped("one two `a b c` d\n\nfive", 9), "one two\n`a b c` d\n\nfive");
    }

    #[test]
    fn colours_only_where_they_are_wanted() {
        let colour = Output { colour: true, ..PLAIN };
        assert_eq!(PLAIN.bold("x"), "x");
        assert_eq!(colour.bold("x"), "\x1b[1mx\x1b[0m");
    }
}
