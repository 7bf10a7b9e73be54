//! Turns the result of a job back into rows.

use super::key::Part;
use super::rows::{LineEnd, Syntax};
use super::{Purpose, key};
use roundtable_core::dataset::Format;
use roundtable_core::text::Encoding;

/// Bytes of the number of a row, which keeps equal keys in the order of the input.
const POSITION_BYTES: usize = 8;

/// How an input was written.
#[derive(Debug, Clone)]
pub(super) struct Form {
    pub(super) syntax: Syntax,
    pub(super) end: LineEnd,
    pub(super) encoding: Encoding,
    /// The header, and the rows above it.
    pub(super) top: Vec<Vec<u8>>,
}

impl Form {
    /// Whether each record of a result is a row as it stands.
    pub(super) fn adds_nothing(&self, purpose: Purpose) -> bool {
        !matches!(purpose, Purpose::Sort { .. } | Purpose::Rank)
            && self.end == LineEnd::Lf
            && self.top.is_empty()
            && !matches!(self.encoding, Encoding::CodePage(_))
    }
}

impl Default for Form {
    fn default() -> Self {
        Self { syntax: Syntax::Lines, end: LineEnd::Lf, encoding: Encoding::Plain, top: Vec::new() }
    }
}

/// Write [`top`](Self::top), then each [`block`](Self::block) of the result.
#[derive(Debug)]
pub struct Restorer {
    purpose: Purpose,
    /// For each part of the key.
    inverted: Vec<bool>,
    form: Form,
    from: Format,
    into: Format,
    /// The key of the last row, if the sort is unique.
    last: Option<Vec<u8>>,
    row: Vec<u8>,
    /// Rows written, without the header.
    pub rows: u64,
    /// If line ends within rows are written as `\n`: the number of such rows.
    pub escaped: Option<u64>,
}

impl Restorer {
    pub(super) fn new(purpose: Purpose, parts: &[Part], form: Form, (from, into): (Format, Format)) -> Self {
        let inverted = parts.iter().map(|part| part.is_inverted).collect();
        Self { purpose, inverted, form, from, into, last: None, row: Vec::new(), rows: 0, escaped: None }
    }

    /// Turns records that may have line ends, such as keys with their values, into one line each.
    pub fn of_values() -> Self {
        let lines = Self::new(Purpose::Rows, &[], Form::default(), (Format::Records, Format::Lines));
        Self { escaped: Some(0), ..lines }
    }

    /// Whether the blocks of the result are already what the user gets.
    pub fn changes_nothing(&self) -> bool {
        self.from == self.into && self.form.adds_nothing(self.purpose)
    }

    /// The format in which the job is to write its result, and that of the restored rows.
    pub fn formats(&self) -> (Format, Format) {
        (self.from, self.into)
    }

    /// The encoding of the input.
    pub fn encoding(&self) -> Encoding {
        if self.into == Format::Records { Encoding::Plain } else { self.form.encoding }
    }

    /// The header, and the title above it.
    pub fn top(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.form.top.iter().for_each(|row| self.append(row, &mut out));
        out
    }

    /// The rows of the next block; `None`: it has a record that no converter made.
    pub fn block(&mut self, block: &[u8]) -> Option<Vec<u8>> {
        let mut out = Vec::with_capacity(block.len());
        for record in self.from.records(block) {
            self.record(record, &mut out)?;
        }
        Some(out)
    }

    /// Appends the row of the next record, unless it repeats a unique key; `None`: no converter made it.
    pub fn record(&mut self, record: &[u8], out: &mut Vec<u8>) -> Option<()> {
        let row = match self.purpose {
            Purpose::Sort { stable, unique, .. } => {
                let key = self.key(record)?;
                if unique {
                    if self.last.as_deref() == Some(key) {
                        return Some(());
                    }
                    key.clone_into(self.last.get_or_insert_default());
                }
                let row = record.get(key.len() + if stable || unique { POSITION_BYTES } else { 0 }..)?;
                if let Some(separator) = self.form.syntax.of_table() {
                    self.row.clear();
                    key::unpack(row, separator, &mut self.row)?;
                    &self.row
                } else {
                    row
                }
            }
            Purpose::Rank => &record[memchr::memchr(b' ', record)? + 1..],
            Purpose::Rows if self.escaped.is_some() && record.contains(&b'\n') => {
                self.escaped = self.escaped.map(|rows| rows + 1);
                self.row = record.split(|byte| *byte == b'\n').collect::<Vec<_>>().join(&b"\\n"[..]);
                &self.row
            }
            Purpose::Rows | Purpose::Lines | Purpose::Cell | Purpose::Words => record,
        };
        self.append(row, out);
        self.rows += 1;
        Some(())
    }

    /// The key at the beginning of a record of a sort.
    pub(super) fn key<'a>(&self, record: &'a [u8]) -> Option<&'a [u8]> {
        Some(&record[..key::length(record, &self.inverted)?])
    }

    fn append(&self, row: &[u8], out: &mut Vec<u8>) {
        if self.into == Format::Records {
            return self.into.append(out, row);
        }
        out.extend_from_slice(row);
        out.extend_from_slice(self.form.end.bytes());
    }
}
