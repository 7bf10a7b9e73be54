//! Sort keys as bytes that stand before their row, so that nodes only compare whole records.
//!
//! A key is one part for each `--by`. Each part ends with a 0 and has no other; a reversed part has all bits inverted.

use std::str::FromStr;

use memchr::{memchr, memchr_iter, memchr2, memrchr};
use serde::{Deserialize, Serialize};

use super::date::{self, DateNotation};
use super::number::{self, Notation, Number};
use super::rows::Row;
use super::{RowError, TableError, layout, shown};
use crate::sort::{Key, KeyError};
use roundtable_core::codec::at_most;

/// Most parts of a key that nodes make.
pub(super) const MAX_PARTS: usize = 8;
/// Most columns of numbers in such a part.
const MAX_COLUMNS: usize = 64;
/// Between the cells of one part: after its end, and before every byte of a cell.
const NEXT_CELL: [u8; 2] = [1, 1];
/// In the distances between quotes: this many bytes, and no quote yet.
const LONG_DISTANCE: u8 = 255;

/// What cells are compared as.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Compare {
    /// Their bytes.
    #[default]
    Bytes,
    /// Text in which small letters count as capitals.
    Folded,
    /// Decimal numbers.
    Numbers,
    /// Numbers, after everything that is none.
    General,
    /// Dates and times. Level 3.
    Dates(DateNotation),
    /// The same in several cells, which are one moment together if they can be. Level 4.
    JoinedDates(DateNotation),
}

impl Compare {
    pub(super) fn is_text(self) -> bool {
        matches!(self, Self::Bytes | Self::Folded)
    }
}

/// One `--by`: `2`, `2-3`, `bytes:1-10` or the name of a column, and perhaps letters as in `amount:nr`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct By {
    /// As it was typed, without the letters.
    pub text: String,
    /// `None`: the text is a name.
    pub key: Option<Key>,
    /// What the cells are compared as.
    pub compare: Compare,
    /// Whether this part of the key is sorted in descending order.
    pub reverse: bool,
}

impl By {
    /// Sorts by this key, without any letters.
    pub fn of(key: Key) -> Self {
        Self { key: Some(key), ..Self::default() }
    }
}

impl FromStr for By {
    type Err = KeyError;

    fn from_str(text: &str) -> Result<Self, KeyError> {
        let are_options = |letters: &str| {
            letters.chars().all(|c| "fgnr".contains(c)) || matches!(letters, "d" | "dr" | "rd")
        };
        let split = text.rsplit_once(':').filter(|(_, letters)| are_options(letters));
        let (text, letters) = split.unwrap_or((text, ""));
        let key = match text.parse() {
            Err(error) if matches!(text, "" | "0") || text.starts_with("bytes:") => return Err(error),
            key => key.ok(),
        };
        let kinds = [
            ('d', Compare::Dates(DateNotation::default())),
            ('g', Compare::General),
            ('n', Compare::Numbers),
            ('f', Compare::Folded),
        ];
        let compare =
            kinds.iter().find(|(letter, _)| letters.contains(*letter)).map_or(Compare::Bytes, |kind| kind.1);
        Ok(Self { text: text.to_owned(), key, compare, reverse: letters.contains('r') })
    }
}

/// The cells that one [`By`] means, and what their rows have shown so far.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Part {
    pub(super) key: Key,
    pub(super) compare: Compare,
    pub(super) is_inverted: bool,
    /// Some row has the first of the cells.
    pub(super) is_seen: bool,
    decimal: Option<u8>,
    /// One for each column.
    #[serde(deserialize_with = "at_most::<_, _, MAX_COLUMNS>")]
    notations: Vec<Notation>,
    #[serde(skip)]
    number: Number,
    /// Cells that are no numbers, and the first of them.
    pub(super) strays: Option<(u64, String)>,
}

impl Part {
    /// # Errors
    /// If the header has no such column.
    pub(super) fn new(by: &By, names: &[Vec<u8>], decimal: Option<u8>) -> Result<Self, TableError> {
        let named = layout::column(names, &by.text).map(|at| {
            let number = u32::try_from(at + 1).unwrap_or(u32::MAX);
            Key::Fields { first: number, last: number }
        });
        let key = match by.key {
            // A column may be called 2024.
            Some(key @ Key::Fields { first, .. }) if first as usize > names.len() => named.unwrap_or(key),
            Some(key) => key,
            None => named?,
        };
        let is_seen = !matches!(key, Key::Fields { first, .. } if first as usize > names.len());
        let (notations, number) = Default::default();
        let compare = match (by.compare, key) {
            (Compare::Dates(notation), Key::Fields { first, last }) if first < last => {
                Compare::JoinedDates(notation)
            }
            (compare, _) => compare,
        };
        Ok(Self { key, compare, is_inverted: by.reverse, is_seen, decimal, notations, number, strays: None })
    }

    /// Whether nodes may make it.
    pub(super) fn is_sound(&self) -> bool {
        let is_narrow =
            !matches!(self.key, Key::Fields { first, last } if last.abs_diff(first) as usize >= MAX_COLUMNS);
        self.key.is_sound() && self.is_seen && (is_narrow || self.compare.is_text())
    }

    /// The first of its columns, counted from 0.
    pub(super) fn column(&self) -> Option<usize> {
        if let Key::Fields { first, .. } = self.key { Some(first as usize - 1) } else { None }
    }

    /// How many cells that are no numbers it has seen since the state `before`. `None`: something else has changed too,
    /// such as the notation.
    pub(super) fn strays_since(&self, before: &Self) -> Option<u64> {
        let strays = match (&self.strays, &before.strays) {
            (Some((now, _)), Some((before, _))) => now.checked_sub(*before),
            (now, _) => now.is_none().then_some(0),
        };
        strays.filter(|_| self.notations == before.notations && self.compare == before.compare)
    }

    /// Passes each of its cells to `each`, with its index among them; an empty one if the row has none.
    pub(super) fn cells(
        &mut self,
        row: Row<'_>,
        mut each: impl FnMut(&mut Self, usize, &[u8]) -> Result<(), RowError>,
    ) -> Result<(), RowError> {
        match self.key {
            Key::Whole => each(self, 0, row.bytes),
            Key::Bytes { first, last } => {
                let bytes = &row.bytes[..row.bytes.len().min(last as usize)];
                each(self, 0, bytes.get(first as usize - 1..).unwrap_or_default())
            }
            Key::Fields { first, last } => {
                let mut cells = row.cells().take(last as usize).skip(first as usize - 1);
                let Some(cell) = cells.next() else { return each(self, 0, b"") };
                self.is_seen = true;
                if matches!(self.compare, Compare::JoinedDates(_)) && !cell.trim_ascii().is_empty() {
                    let all: Vec<_> = row.cells().take(last as usize).skip(first as usize - 1).collect();
                    let joined = all.join(&b' ');
                    if date::is_one_moment(&joined) {
                        return each(self, 0, &joined);
                    }
                }
                each(self, 0, &cell)?;
                (1..).zip(cells).try_for_each(|(at, cell)| each(self, at, &cell))
            }
        }
    }

    /// Learns how dates, and the numbers of a table, are written from a row that will be read later.
    pub(super) fn look_at(&mut self, row: Row<'_>) -> Result<(), RowError> {
        self.cells(row, |part, at, cell| {
            match &mut part.compare {
                Compare::Dates(notation) | Compare::JoinedDates(notation) => notation.look_at(cell),
                Compare::Numbers | Compare::General if row.syntax.is_table() => {
                    part.notation(at).0.look_at(cell);
                }
                _ => {}
            }
            Ok(())
        })
    }

    fn notation(&mut self, at: usize) -> (&mut Notation, &mut Number) {
        if self.notations.len() <= at {
            self.notations.resize(at + 1, Notation::new(self.decimal));
        }
        (&mut self.notations[at], &mut self.number)
    }

    /// The number of a cell, or else the first byte of its key.
    ///
    /// # Errors
    /// If the cell of a table must be a number, and is none; its `advice` follows the message.
    pub(super) fn number(
        &mut self,
        row: Row<'_>,
        (at, cell): (usize, &[u8]),
        advice: fn(&[u8]) -> &'static str,
    ) -> Result<Result<&Number, u8>, RowError> {
        let is_general = self.compare == Compare::General;
        if !row.syntax.is_table() {
            return Ok(self.number.read_prefix(cell, is_general).map_or(Ok(&self.number), Err));
        }
        if cell.trim_ascii().is_empty() {
            return Ok(Err(number::EMPTY));
        }
        let (notation, number) = self.notation(at);
        if notation.read(cell, row.line, number)? {
            return Ok(Ok(&self.number));
        }
        if !is_general {
            return Err(RowError::NotNumber { cell: shown(cell), advice: advice(cell) });
        }
        if let Some(infinity) = number::infinity(cell) {
            return Ok(Err(infinity));
        }
        let (count, _) =
            self.strays.get_or_insert_with(|| (0, format!("{} in line {}", shown(cell), row.line)));
        *count = count.saturating_add(1);
        Ok(Err(number::TEXT))
    }

    /// Takes the decimal mark of other columns where these first rows leave that of its own in doubt. Returns notes.
    pub(super) fn learn_from_other_columns(&mut self, rows: &[Row<'_>]) -> Vec<String> {
        let (Some(first), mut notes) = (self.column(), Vec::new()) else { return Vec::new() };
        for (column, notation) in (first..).zip(&mut self.notations) {
            let mut trial = notation.clone();
            for row in rows {
                // Errors are reported when the row is read.
                drop(row.cells().nth(column).map(|cell| trial.read(&cell, row.line, &mut self.number)));
            }
            if notation.is_undecided()
                && let Some((_, cell)) = trial.doubt()
                && let Some(mark) = layout::decimal_mark(rows)
            {
                *notation = Notation::new(Some(mark));
                let mark = char::from(mark);
                notes.push(format!(
                    "{cell} is read with the decimal mark `{mark}` of other columns: --decimal names another"
                ));
            }
        }
        notes
    }

    /// Checks that the order doesn't depend on a guess. Between commas, a decimal point is likely, and gets a note.
    ///
    /// # Errors
    /// If it does.
    pub(super) fn check(&self, separator: u8) -> Result<Option<String>, TableError> {
        let mut note = None;
        for (mark, cell) in self.notations.iter().filter_map(Notation::doubt) {
            if (mark, separator) != (b'.', b',') {
                return Err(TableError::AmbiguousMark { cell: cell.to_owned() });
            }
            note.get_or_insert_with(|| {
                format!(
                    "{cell} is read as a decimal number: if points separate thousands, give `--decimal ,`"
                )
            });
        }
        Ok(note)
    }

    /// Appends this part of a row's key.
    pub(super) fn write(&mut self, row: Row<'_>, key: &mut Vec<u8>) -> Result<(), RowError> {
        let start = key.len();
        let is_table = row.syntax.is_table();
        self.cells(row, |part, at, cell| {
            if at > 0 {
                key.extend_from_slice(&NEXT_CELL);
            }
            match &mut part.compare {
                Compare::Bytes => escape(cell, key),
                Compare::Folded => match str::from_utf8(cell) {
                    Ok(text) if is_table && !text.is_ascii() => escape(text.to_uppercase().as_bytes(), key),
                    _ => {
                        let from = key.len();
                        escape(cell, key);
                        key[from..].make_ascii_uppercase();
                    }
                },
                Compare::Dates(_) | Compare::JoinedDates(_) if cell.trim_ascii().is_empty() => {}
                Compare::Dates(notation) | Compare::JoinedDates(notation) => {
                    escape(&notation.read(cell)?, key);
                }
                Compare::Numbers | Compare::General => match part.number(row, (at, cell), advice)? {
                    Ok(number) => number.write_key(key),
                    Err(kind) => {
                        key.push(kind);
                        // With `unique`, different texts must not count as equal.
                        if is_table {
                            escape(cell.trim_ascii(), key);
                        }
                    }
                },
            }
            Ok(())
        })?;
        key.push(0);
        if self.is_inverted {
            key[start..].iter_mut().for_each(|byte| *byte = !*byte);
        }
        Ok(())
    }
}

/// How to sort by a cell that is not a number.
fn advice(cell: &[u8]) -> &'static str {
    if date::is_date(cell) {
        " (`--by 2:d` takes a key as dates)"
    } else {
        " (-g accepts it; `--by 1 --by 2:n` takes only one key as numbers)"
    }
}

/// Appends bytes in the same order, but without a 0.
fn escape(mut text: &[u8], key: &mut Vec<u8>) {
    while let Some(at) = memchr2(0, 1, text) {
        key.extend_from_slice(&text[..at]);
        key.extend_from_slice(&[1, text[at] + 2]);
        text = &text[at + 1..];
    }
    key.extend_from_slice(text);
}

/// The length of the key at the beginning of a record, given which of its parts are inverted.
pub(super) fn length(record: &[u8], inverted: &[bool]) -> Option<usize> {
    let end = |is_inverted: bool| if is_inverted { !0 } else { 0 };
    inverted.iter().try_fold(0, |from, part| Some(from + memchr(end(*part), &record[from..])? + 1))
}

/// Appends a row of a table so that neither its separator nor its quotes decide between rows with equal keys: its text
/// with commas and without quotes, a 0, and the distances between the quotes.
pub(super) fn pack(row: &[u8], separator: u8, record: &mut Vec<u8>, distances: &mut Vec<u8>) {
    let start = record.len();
    let mut from = 0;
    distances.clear();
    for at in memchr_iter(b'"', row) {
        record.extend_from_slice(&row[from..at]);
        let mut distance = at - from;
        while distance >= usize::from(LONG_DISTANCE - 1) {
            distances.push(LONG_DISTANCE);
            distance -= usize::from(LONG_DISTANCE - 1);
        }
        distances.push(distance.to_le_bytes()[0] + 1);
        from = at + 1;
    }
    record.extend_from_slice(&row[from..]);
    swap_with_commas(&mut record[start..], separator);
    record.push(0);
    record.extend_from_slice(distances);
}

/// Appends the row that was [packed](pack).
pub(super) fn unpack(packed: &[u8], separator: u8, row: &mut Vec<u8>) -> Option<()> {
    let start = row.len();
    let end = memrchr(0, packed)?;
    let mut text = &packed[..end];
    for distance in &packed[end + 1..] {
        row.extend_from_slice(text.split_off(..usize::from(distance - 1))?);
        if *distance != LONG_DISTANCE {
            row.push(b'"');
        }
    }
    row.extend_from_slice(text);
    swap_with_commas(&mut row[start..], separator);
    Some(())
}

fn swap_with_commas(text: &mut [u8], separator: u8) {
    let difference = separator ^ b',';
    if difference != 0 {
        for byte in text {
            *byte ^= if *byte == separator || *byte == b',' { difference } else { 0 };
        }
    }
}
