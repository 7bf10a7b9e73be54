//! Sort keys and orders.
//!
//! For every order, each record gets a key that is compared byte by byte: numbers are encoded so that their bytes sort
//! like the numbers. The comparison handles reversed orders.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

use memchr::memchr;
use serde::{Deserialize, Serialize};

use super::Position;
use roundtable_core::dataset::Format;
use roundtable_core::key_prefix::prefix;

/// The part of a record that is its key. Positions count from 1, as in the command `sort`; missing parts are empty.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Key {
    /// The whole record.
    #[default]
    Whole,
    /// These fields, compared one after the other. In lines and records, spaces and tabs separate fields; in CSV,
    /// commas do, and quotes are removed.
    Fields {
        /// The first field.
        first: u32,
        /// The last field.
        last: u32,
    },
    /// These bytes.
    Bytes {
        /// The first byte.
        first: u32,
        /// The last byte.
        last: u32,
    },
}

/// How records are sorted.
#[expect(clippy::struct_excessive_bools, reason = "each is an independent option")]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Order {
    /// The key to compare.
    pub key: Key,
    /// Compare the decimal numbers at the beginning of the keys: blanks before it, a minus sign and a fraction are
    /// allowed. A key without a number counts as 0.
    pub numeric: bool,
    /// Reverse the order.
    pub reverse: bool,
    /// Of records with equal keys, keep only the first of the input.
    pub unique: bool,
    /// Keep records with equal keys in the order of the input. Otherwise compare them as a whole.
    pub stable: bool,
}

/// Ends a field or a number in a key: lower than any byte that they contain in practice.
const FIELD_END: u8 = 0;
const NEGATIVE: u8 = 0;
const ZERO: u8 = 1;
const POSITIVE: u8 = 2;

impl Order {
    /// Whether records must keep their input positions, to order those with equal keys.
    pub fn needs_positions(&self) -> bool {
        (self.stable || self.unique) && !self.is_whole()
    }

    /// Whether records with equal keys are equal.
    pub fn is_whole(&self) -> bool {
        self.key == Key::Whole && !self.numeric
    }

    /// Whether records with equal keys are compared as a whole.
    pub(super) fn has_last_resort(&self) -> bool {
        !self.stable && !self.unique && !self.is_whole()
    }

    /// The key of a record: a part of the record, or built in `made`.
    pub fn key_of<'a>(&self, format: Format, record: &'a [u8], made: &'a mut Vec<u8>) -> &'a [u8] {
        made.clear();
        match self.key {
            Key::Whole if !self.numeric => record,
            Key::Whole => {
                number(record, made);
                made
            }
            Key::Bytes { first, last } => {
                let bytes = slice(record, first, last);
                if !self.numeric {
                    return bytes;
                }
                number(bytes, made);
                made
            }
            Key::Fields { first, last } => {
                if format == Format::Csv {
                    csv_fields(record, first, last, |field| self.add_field(field, made));
                } else {
                    let fields = record.split(|byte| matches!(byte, b' ' | b'\t'));
                    let fields = fields.filter(|field| !field.is_empty());
                    let count = (last - first + 1) as usize;
                    for field in fields.skip(first as usize - 1).take(count) {
                        self.add_field(field, made);
                    }
                }
                if made.is_empty() {
                    self.add_field(b"", made);
                }
                made
            }
        }
    }

    fn add_field(&self, field: &[u8], made: &mut Vec<u8>) {
        if self.numeric {
            number(field, made);
        } else {
            made.extend_from_slice(field);
            made.push(FIELD_END);
        }
    }

    /// Compares two keys.
    pub fn keys(&self, one: &[u8], other: &[u8]) -> Ordering {
        if self.reverse { other.cmp(one) } else { one.cmp(other) }
    }

    /// Compares two records, with their keys and positions, in the order of the output. Only records that are equal
    /// byte for byte are equal or, if records do not keep their positions, those that may be treated as such.
    pub(super) fn records(
        &self,
        (one_key, one, one_at): (&[u8], &[u8], Position),
        (other_key, other, other_at): (&[u8], &[u8], Position),
    ) -> Ordering {
        self.keys(one_key, other_key)
            .then_with(|| if self.has_last_resort() { self.keys(one, other) } else { Ordering::Equal })
            .then(one_at.cmp(&other_at))
    }

    /// Like [`prefix()`], in the order of the output.
    pub(super) fn prefix(&self, key: &[u8]) -> u64 {
        let prefix = prefix(key);
        if self.reverse { !prefix } else { prefix }
    }
}

fn slice(bytes: &[u8], first: u32, last: u32) -> &[u8] {
    let start = (first as usize - 1).min(bytes.len());
    let end = (last as usize).min(bytes.len()).max(start);
    &bytes[start..end]
}

/// Appends the number at the beginning of a text, encoded so that its bytes sort like the number: sign, number of
/// digits before the point, digits. For a negative number, all after the sign is inverted, and its end is greater than
/// any digit.
fn number(text: &[u8], made: &mut Vec<u8>) {
    let blanks = text.iter().take_while(|byte| matches!(byte, b' ' | b'\t')).count();
    let text = &text[blanks..];
    let (negative, text) = match text.strip_prefix(b"-") {
        Some(rest) => (true, rest),
        None => (false, text),
    };
    let zeros = text.iter().take_while(|byte| **byte == b'0').count();
    let text = &text[zeros..];
    let whole = text.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let (whole, rest) = text.split_at(whole);
    let fraction = rest.strip_prefix(b".").unwrap_or_default();
    let fraction = &fraction[..fraction.iter().take_while(|byte| byte.is_ascii_digit()).count()];
    let kept = fraction.iter().rposition(|byte| *byte != b'0').map_or(0, |at| at + 1);
    let fraction = &fraction[..kept];
    if whole.is_empty() && fraction.is_empty() {
        return made.push(ZERO);
    }
    made.push(if negative { NEGATIVE } else { POSITIVE });
    let start = made.len();
    made.extend_from_slice(&u32::try_from(whole.len()).unwrap_or(u32::MAX).to_be_bytes());
    made.extend_from_slice(whole);
    made.extend_from_slice(fraction);
    made.push(FIELD_END);
    if negative {
        made[start..].iter_mut().for_each(|byte| *byte = !*byte);
    }
}

/// Passes fields of a CSV record to `field`, without their quotes.
fn csv_fields(record: &[u8], first: u32, last: u32, mut field: impl FnMut(&[u8])) {
    let mut rest = record.strip_suffix(b"\r").unwrap_or(record);
    for number in 1..=last {
        let (cell, end) = first_cell(rest, b',');
        if number >= first {
            field(&cell);
        }
        let Some(after) = rest.get(end + 1..) else { return };
        rest = after;
    }
}

/// The first cell of a row without its quotes, and its end. Two quotes within quotes stand for one.
pub(crate) fn first_cell(text: &[u8], separator: u8) -> (Cow<'_, [u8]>, usize) {
    if !text.starts_with(b"\"") {
        let end = memchr(separator, text).unwrap_or(text.len());
        return (Cow::Borrowed(&text[..end]), end);
    }
    let mut cell = Vec::new();
    let mut from = 1;
    loop {
        let quote = memchr(b'"', &text[from..]).map_or(text.len(), |at| from + at);
        let after = text.get(quote + 1..).unwrap_or_default();
        if after.starts_with(b"\"") {
            cell.extend_from_slice(&text[from..=quote]);
            from = quote + 2;
            continue;
        }
        let more = &after[..after.iter().position(|byte| *byte == separator).unwrap_or(after.len())];
        let end = quote + 1 + more.len();
        if cell.is_empty() && more.is_empty() {
            return (Cow::Borrowed(&text[from..quote]), end);
        }
        cell.extend_from_slice(&text[from..quote]);
        cell.extend_from_slice(more);
        return (Cow::Owned(cell), end);
    }
}

/// The text is not a valid key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is not a key: write a field (2), fields (2-3), or bytes (bytes:1-10), counted from 1")]
pub struct KeyError(String);

impl FromStr for Key {
    type Err = KeyError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let wrong = || KeyError(text.to_owned());
        let (bytes, range) = text.strip_prefix("bytes:").map_or((false, text), |range| (true, range));
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let number = |text: &str| match text.parse::<u32>() {
            Ok(number) if number > 0 && text.bytes().all(|byte| byte.is_ascii_digit()) => Ok(number),
            _ => Err(wrong()),
        };
        let first = number(first)?;
        let last = number(last)?;
        match bytes {
            _ if last < first => Err(wrong()),
            true => Ok(Self::Bytes { first, last }),
            false => Ok(Self::Fields { first, last }),
        }
    }
}

impl Key {
    /// Whether the numbers are valid. Check this for keys from other nodes.
    pub fn is_sound(self) -> bool {
        match self {
            Self::Whole => true,
            Self::Fields { first, last } | Self::Bytes { first, last } => first > 0 && first <= last,
        }
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Whole => f.write_str("whole records"),
            Self::Fields { first, last } => write!(f, "{first}-{last}"),
            Self::Bytes { first, last } => write!(f, "bytes:{first}-{last}"),
        }
    }
}
