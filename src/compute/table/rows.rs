//! Cuts a text into rows, and rows into cells.
//!
//! Tables follow RFC 4180 as spreadsheets read it: only a quote at the beginning of a cell begins a quoted cell.

use std::borrow::Cow;
use std::io::{self, Read};

use memchr::{memchr, memchr_iter, memchr3, memrchr, memrchr2};
use serde::{Deserialize, Serialize};

use super::{SyntaxError, TableError};
use crate::sort::first_cell;
use roundtable_core::dataset::MAX_RECORD_BYTES;

/// Bytes read at once. The first of them are the sample from which the form of an input is found.
pub(super) const READ_BYTES: usize = 256 * 1024;

/// What ends rows and cells.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Syntax {
    /// Lines, in which spaces and tabs separate fields.
    Lines,
    /// The same fields, in records that begin with their length.
    Records,
    /// Lines, in which this byte separates fields.
    Separated(u8),
    /// A table with this separator, and with quotes.
    Table(u8),
    /// A table with tabs in which quotes are text, as databases write it. No sort sends it to a node.
    Tabs,
}

impl Syntax {
    /// The separator, if this is a table.
    pub(super) fn of_table(self) -> Option<u8> {
        match self {
            Self::Table(separator) => Some(separator),
            Self::Tabs => Some(b'\t'),
            Self::Lines | Self::Records | Self::Separated(_) => None,
        }
    }

    pub(super) fn is_table(self) -> bool {
        self.of_table().is_some()
    }

    /// The separator; `None`: spaces and tabs.
    pub(super) fn separator(self) -> Option<u8> {
        if let Self::Separated(separator) = self { Some(separator) } else { self.of_table() }
    }
}

/// What ends the rows of a text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(super) enum LineEnd {
    #[default]
    Lf,
    CrLf,
    Cr,
}

impl LineEnd {
    pub(super) fn bytes(self) -> &'static [u8] {
        match self {
            Self::Lf => b"\n",
            Self::CrLf => b"\r\n",
            Self::Cr => b"\r",
        }
    }
}

/// How to find the end of a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Cut {
    pub(super) syntax: Syntax,
    /// With `Lf`, a carriage return is a part of its line.
    pub(super) end: LineEnd,
}

/// A row, without its line end.
#[derive(Debug, Clone, Copy)]
pub(super) struct Row<'a> {
    pub(super) bytes: &'a [u8],
    /// The line in which it begins, counted from 1.
    pub(super) line: u64,
    pub(super) syntax: Syntax,
}

/// The first row of some bytes.
struct Found {
    content: std::ops::Range<usize>,
    /// Bytes and lines up to the next row.
    bytes: usize,
    lines: u64,
}

/// Reads rows. Holds one row and [`READ_BYTES`] at most.
pub(super) struct Rows<R> {
    source: R,
    has_ended: bool,
    buffer: Vec<u8>,
    /// The next row: its range in `buffer`, and its line.
    at: usize,
    line: u64,
    /// Bytes before those of `buffer`.
    dropped: usize,
}

/// The whole rows of some bytes, up to the first that is wrong.
pub(super) struct RowsOf<'a> {
    cut: Cut,
    /// The bytes from the next row on.
    pub(super) rest: &'a [u8],
    is_all: bool,
    line: u64,
}

impl<'a> Iterator for RowsOf<'a> {
    type Item = Row<'a>;

    fn next(&mut self) -> Option<Row<'a>> {
        let found = self.cut.first(self.rest, self.is_all).ok()??;
        let row = Row { bytes: &self.rest[found.content], line: self.line, syntax: self.cut.syntax };
        self.rest = &self.rest[found.bytes..];
        self.line += found.lines;
        Some(row)
    }
}

impl<R: Read> Rows<R> {
    pub(super) fn new(source: R) -> io::Result<Self> {
        let mut rows = Self { source, has_ended: false, buffer: Vec::new(), at: 0, line: 1, dropped: 0 };
        rows.fill()?;
        Ok(rows)
    }

    /// The bytes that are read, from the next row on.
    pub(super) fn ahead(&self) -> &[u8] {
        &self.buffer[self.at..]
    }

    /// The rows of [`ahead`](Self::ahead), up to the first that is wrong.
    pub(super) fn sample(&self, cut: Cut) -> RowsOf<'_> {
        cut.rows(self.ahead(), self.has_ended, self.line)
    }

    /// The whole lines of [`ahead`](Self::ahead).
    pub(super) fn lines_ahead(&self) -> &[u8] {
        let ahead = self.ahead();
        if self.has_ended { ahead } else { &ahead[..memrchr2(b'\n', b'\r', ahead).unwrap_or(0)] }
    }

    /// All bytes from the next row on.
    pub(super) fn into_rest(mut self) -> impl Read {
        let more = self.source.take(if self.has_ended { 0 } else { u64::MAX });
        io::Cursor::new(self.buffer.split_off(self.at)).chain(more)
    }

    /// Bytes before the next row.
    pub(super) fn offset(&self) -> usize {
        self.dropped.saturating_add(self.at)
    }

    /// The next row.
    ///
    /// # Errors
    /// If the input cannot be read, or the row has no end.
    pub(super) fn next(&mut self, cut: Cut) -> Result<Option<Row<'_>>, TableError> {
        let line = self.line;
        loop {
            let found = cut
                .first(self.ahead(), self.has_ended)
                .map_err(|cause| TableError::Syntax { line, cause })?;
            if let Some(found) = found {
                let start = self.at;
                self.at = start + found.bytes;
                self.line = line + found.lines;
                return Ok(Some(Row {
                    bytes: &self.buffer[start..][found.content],
                    line,
                    syntax: cut.syntax,
                }));
            }
            if self.has_ended {
                return Ok(None);
            }
            if self.ahead().len() > MAX_RECORD_BYTES {
                let has_quotes = matches!(cut.syntax, Syntax::Table(_));
                return Err(TableError::TooLong { line, has_quotes });
            }
            self.fill()?;
        }
    }

    /// As [`next`](Self::next), but a line of a table with tabs whose quote is not closed is a row of [`Syntax::Tabs`].
    pub(super) fn next_or_line(&mut self, cut: Cut) -> Result<Option<Row<'_>>, TableError> {
        while cut.syntax == Syntax::Table(b'\t') {
            match cut.first(self.ahead(), self.has_ended) {
                Ok(found) if found.is_some() || self.has_ended => break,
                Ok(_) if self.ahead().len() <= MAX_RECORD_BYTES => {
                    self.fill()?;
                }
                _ => return self.next(Cut { syntax: Syntax::Tabs, ..cut }),
            }
        }
        self.next(cut)
    }

    /// Takes, all at once, the lines ahead that end with a plain LF.
    pub(super) fn plain_lines(&mut self, end: LineEnd) -> &[u8] {
        let ahead = &self.buffer[self.at..];
        let before = if end == LineEnd::Lf { None } else { memchr(b'\r', ahead) };
        let length = memrchr(b'\n', &ahead[..before.unwrap_or(ahead.len())]).map_or(0, |last| last + 1);
        self.at += length;
        self.line += memchr_iter(b'\n', &ahead[..length]).count() as u64;
        &ahead[..length]
    }

    fn fill(&mut self) -> io::Result<()> {
        self.dropped = self.offset();
        self.buffer.drain(..std::mem::take(&mut self.at));
        self.buffer.reserve(READ_BYTES);
        self.has_ended =
            (&mut self.source).take(READ_BYTES as u64).read_to_end(&mut self.buffer)? < READ_BYTES;
        Ok(())
    }
}

impl Cut {
    /// The rows of bytes that begin in this line. `is_all`: no more follow.
    pub(super) fn rows(self, bytes: &[u8], is_all: bool, line: u64) -> RowsOf<'_> {
        RowsOf { cut: self, rest: bytes, is_all, line }
    }

    /// `None`: the bytes hold no whole row.
    fn first(self, bytes: &[u8], is_all: bool) -> Result<Option<Found>, SyntaxError> {
        let or_end = if self.end == LineEnd::Cr { b'\r' } else { b'\n' };
        let (end, lines) = match self.syntax {
            _ if bytes.is_empty() => return Ok(None),
            Syntax::Records => {
                let length = bytes.first_chunk().map(|length| u32::from_le_bytes(*length) as usize);
                return match length.map(|length| length.saturating_add(4)).filter(|end| *end <= bytes.len()) {
                    None if is_all => Err(SyntaxError::Truncated),
                    end => Ok(end.map(|end| Found { content: 4..end, bytes: end, lines: 1 })),
                };
            }
            Syntax::Table(separator) => table_row(bytes, separator, or_end, is_all)?,
            Syntax::Lines | Syntax::Separated(_) | Syntax::Tabs => (memchr::memchr2(b'\n', or_end, bytes), 1),
        };
        let (mut end, next) = match end {
            Some(end) if bytes[end..].starts_with(b"\r\n") => (end, end + 2),
            Some(end) if bytes[end..] != *b"\r" => (end, end + 1),
            _ if is_all => (end.unwrap_or(bytes.len()), bytes.len()),
            _ => return Ok(None),
        };
        while self.end != LineEnd::Lf && bytes[..end].ends_with(b"\r") {
            end -= 1;
        }
        Ok(Some(Found { content: 0..end, bytes: next, lines }))
    }
}

/// The first line end outside of quotes, and the number of lines up to it.
fn table_row(
    bytes: &[u8],
    separator: u8,
    or_end: u8,
    is_all: bool,
) -> Result<(Option<usize>, u64), SyntaxError> {
    let mut from = 0;
    let mut lines = 1;
    // The line in which the open quote is.
    let mut opened = None;
    while let Some(found) = memchr3(b'"', b'\n', or_end, &bytes[from..]) {
        let at = from + found;
        from = at + 1;
        match (bytes[at], opened, bytes.get(from)) {
            (b'"', None, _) => opened = (at == 0 || bytes[at - 1] == separator).then_some(lines),
            (b'"', Some(_), Some(b'"')) => from += 1,
            // Two quotes that were meant as text would make one cell of all rows between them.
            (b'"', Some(line), Some(next)) if line < lines && ![separator, b'\r', b'\n'].contains(next) => {
                return Err(SyntaxError::UnclosedQuote);
            }
            (b'"', Some(_), _) => opened = None,
            (_, None, _) => return Ok((Some(at), lines)),
            _ => lines += 1,
        }
    }
    if is_all && opened.is_some() { Err(SyntaxError::UnclosedQuote) } else { Ok((None, lines)) }
}

impl<'a> Row<'a> {
    /// The cells or fields, without their quotes.
    pub(super) fn cells(self) -> impl Iterator<Item = Cow<'a, [u8]>> {
        let mut rest = Some(self.bytes);
        std::iter::from_fn(move || {
            let text = rest?;
            let (cell, end) = match self.syntax {
                Syntax::Table(separator) => first_cell(text, separator),
                Syntax::Separated(_) | Syntax::Tabs => {
                    let end = memchr(self.syntax.separator()?, text).unwrap_or(text.len());
                    (Cow::Borrowed(&text[..end]), end)
                }
                Syntax::Lines | Syntax::Records => {
                    let start = text.iter().position(|byte| !matches!(byte, b' ' | b'\t'))?;
                    let end =
                        memchr::memchr2(b' ', b'\t', &text[start..]).map_or(text.len(), |at| start + at);
                    (Cow::Borrowed(&text[start..end]), end)
                }
            };
            rest = text.get(end + 1..);
            Some(cell)
        })
    }

    /// Whether a quote at the beginning of a cell is not closed.
    pub(super) fn has_open_quote(self) -> bool {
        matches!(self.syntax, Syntax::Table(separator) if table_row(self.bytes, separator, b'\n', true).is_err())
    }

    /// The number of cells, up to the last one that is not empty.
    pub(super) fn extent(self) -> usize {
        (1..)
            .zip(self.cells())
            .filter(|(_, cell)| !cell.trim_ascii().is_empty())
            .last()
            .map_or(0, |(at, _)| at)
    }

    /// Whether this is a row of a table with nothing in its cells. A table of one column writes an empty value as `""`.
    pub(super) fn is_empty(self) -> bool {
        let Some(separator) = self.syntax.of_table().filter(|_| self.bytes != b"\"\"") else { return false };
        self.bytes.iter().all(|byte| [separator, b'"', b' ', b'\t'].contains(byte)) && self.extent() == 0
    }
}
