//! Numbers in lines and in cells. They stay decimal digits, so any two are compared exactly.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use super::amount::Amount;
use super::{RowError, shown};
use roundtable_core::text::narrow;

// The first byte of a key, in the order of `sort -g`.
pub(super) const EMPTY: u8 = 2;
pub(super) const TEXT: u8 = 3;
const NAN: u8 = 4;
const LOWEST: u8 = 5;
const ZERO: u8 = 127;
/// The first byte of the key of a number from 0.1 up to 1. Higher and lower bytes stand for other positions of the
/// decimal point.
const POSITIVE: u8 = 188;
const HIGHEST: u8 = 250;

/// From this position of the decimal point on, it takes three more bytes.
const LONG_POINT: i64 = 59;
/// Half of the positions of the decimal point that a key tells apart: more than a record has digits.
const MAX_POINT: i64 = 1 << 20;

/// The number 0.`digits` × 10^`point`. Reused from row to row.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Number {
    is_negative: bool,
    /// Neither the first nor the last is 0.
    digits: Vec<u8>,
    point: i64,
}

impl Number {
    fn set(&mut self, is_negative: bool, whole: &[u8], fraction: &[u8], exponent: i64) {
        self.digits.clear();
        self.digits.extend_from_slice(whole);
        self.digits.retain(u8::is_ascii_digit);
        self.digits.extend_from_slice(fraction);
        self.digits.drain(..self.digits.iter().take_while(|digit| **digit == b'0').count());
        let count = |digits: &[u8]| i64::try_from(digits.len()).unwrap_or(MAX_POINT);
        self.point = exponent.saturating_add(count(&self.digits) - count(fraction));
        while self.digits.pop_if(|digit| *digit == b'0').is_some() {}
        self.is_negative = is_negative;
    }

    /// Reads the number at the beginning of a text, as `sort -n` does, or as `sort -g` if `is_general`. Returns the key
    /// of a text that has none.
    pub(super) fn read_prefix(&mut self, text: &[u8], is_general: bool) -> Option<u8> {
        let text = &text[text.iter().take_while(|byte| matches!(byte, b' ' | b'\t')).count()..];
        let (is_negative, text) =
            if is_general || text.starts_with(b"-") { signed(text) } else { (false, text) };
        let (whole, rest) = digits(text);
        let (fraction, rest) = rest.strip_prefix(b".").map_or((&[][..], rest), digits);
        if is_general && whole.is_empty() && fraction.is_empty() {
            return Some(
                match text.first_chunk().map(|word: &[u8; 3]| word.map(|c| c.to_ascii_lowercase())).as_ref() {
                    Some(b"nan") => NAN,
                    Some(b"inf") if is_negative => LOWEST,
                    Some(b"inf") => HIGHEST,
                    _ => TEXT,
                },
            );
        }
        let exponent = match rest {
            [b'e' | b'E', rest @ ..] if is_general => exponent(rest),
            _ => 0,
        };
        self.set(is_negative, whole, fraction, exponent);
        None
    }

    /// Appends bytes that sort like the number. None of them is 0. Nodes compare eight bytes at once, so they are few.
    pub(super) fn write_key(&self, key: &mut Vec<u8>) {
        if self.digits.is_empty() {
            return key.push(ZERO);
        }
        let start = key.len();
        let near = self.point.clamp(-LONG_POINT, LONG_POINT);
        key.push((i64::from(POSITIVE) + near).to_le_bytes()[0]);
        if near.abs() == LONG_POINT {
            let point = self.point.clamp(-MAX_POINT, MAX_POINT - 1) + MAX_POINT;
            key.extend([14, 7, 0].map(|shift| ((point >> shift).to_le_bytes()[0] & 0x7f) + 1));
        }
        let pair = |pair: &[u8]| 2 + 10 * (pair[0] - b'0') + pair.get(1).map_or(0, |digit| digit - b'0');
        key.extend(self.digits.chunks(2).map(pair));
        if self.is_negative {
            key.push(1);
            key[start..].iter_mut().for_each(|byte| *byte = !*byte);
        }
    }

    /// Appends the number as `sort -n` reads it.
    pub(super) fn write_plain(&self, text: &mut Vec<u8>) {
        let places = |point: i64| usize::try_from(point).unwrap_or_default();
        let (whole, fraction) = self.digits.split_at(places(self.point).min(self.digits.len()));
        text.extend_from_slice(if self.is_negative { b"-0" } else { b"0" });
        text.extend_from_slice(whole);
        text.resize(text.len() + places(self.point) - whole.len(), b'0');
        text.push(b'.');
        text.resize(text.len() + places(-self.point), b'0');
        text.extend_from_slice(fraction);
    }
}

/// Whether a cell is a number with either decimal mark.
pub(super) fn is_number(cell: &[u8]) -> bool {
    Notation::default().read(cell, 0, &mut Number::default()) == Ok(true)
}

/// The decimal mark of a column, if it has only numbers and shows the mark. `192.168.100.200` shows none.
pub(super) fn mark_of(cells: &[Cow<'_, [u8]>]) -> Option<u8> {
    let mut notation = Notation::default();
    let mut number = Number::default();
    let are_numbers = cells.iter().all(|cell| notation.read(cell, 0, &mut number) == Ok(true));
    notation.mark.filter(|mark| are_numbers && cells.iter().any(|cell| cell.contains(mark)))
}

/// The key of a cell such as `-inf`.
pub(super) fn infinity(cell: &[u8]) -> Option<u8> {
    let (is_negative, word) = signed(cell.trim_ascii());
    let is_infinite = word.eq_ignore_ascii_case(b"inf") || word.eq_ignore_ascii_case(b"infinity");
    is_infinite.then_some(if is_negative { LOWEST } else { HIGHEST })
}

pub(super) fn signed(text: &[u8]) -> (bool, &[u8]) {
    match text {
        [b'-', rest @ ..] => (true, rest),
        [b'+', rest @ ..] => (false, rest),
        _ => (false, text),
    }
}

/// The digits at the beginning, and the rest.
pub(super) fn digits(text: &[u8]) -> (&[u8], &[u8]) {
    text.split_at(text.iter().take_while(|byte| byte.is_ascii_digit()).count())
}

pub(super) fn exponent(text: &[u8]) -> i64 {
    let (is_negative, text) = signed(text);
    let value =
        digits(text).0.iter().fold(0, |sum, digit| (10 * sum + i64::from(digit - b'0')).min(MAX_POINT));
    if is_negative { -value } else { value }
}

/// How the numbers of one column are written.
///
/// `1,5` and `1.234,5` show that the comma is the decimal mark, `1,200` doesn't. While no cell has shown it, such a
/// mark is taken as the decimal one. That gives the right order unless the column also has numbers without a mark.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Notation {
    /// The decimal mark, once it is known.
    mark: Option<u8>,
    /// The mark that was taken as the decimal one, and the first such cell with its line.
    guess: Option<(u8, String)>,
    has_whole_numbers: bool,
    currency: Option<char>,
}

impl Notation {
    pub(super) fn new(mark: Option<u8>) -> Self {
        Self { mark, ..Self::default() }
    }

    /// Whether no cell has been read with a decimal mark, known or guessed.
    pub(super) fn is_undecided(&self) -> bool {
        self.mark.is_none() && self.guess.is_none()
    }

    /// Learns the decimal mark from a cell that will be read later.
    pub(super) fn look_at(&mut self, cell: &[u8]) {
        if self.is_undecided() {
            let mut trial = Self::default();
            self.mark = trial.read(cell, 0, &mut Number::default()).ok().and(trial.mark);
        }
    }

    /// Reads a cell into `number`; `false`: it is no number.
    ///
    /// # Errors
    /// If it is written in another way than those before it.
    pub(super) fn read(&mut self, cell: &[u8], line: u64, number: &mut Number) -> Result<bool, RowError> {
        // Most cells have only digits, and the mark that is known.
        let (is_negative, unsigned) = signed(cell);
        if let (whole @ [_, ..], [mark, fraction @ ..]) = digits(unsigned)
            && self.mark == Some(*mark)
            && digits(fraction).1.is_empty()
        {
            number.set(is_negative, whole, fraction, 0);
            return Ok(true);
        }
        let narrowed: String;
        let text = if cell.is_ascii() {
            cell
        } else {
            let plain = |c| if c == '’' { '\'' } else { narrow(c) };
            narrowed = String::from_utf8_lossy(cell).chars().map(plain).collect();
            narrowed.as_bytes()
        };
        let Some(amount) = Amount::of(text) else { return Ok(false) };
        let (whole, fraction) = match (amount.with(b'.'), amount.with(b','), self.mark) {
            (None, None, _) => return Ok(false),
            (Some(read), _, Some(b'.')) | (_, Some(read), Some(b',')) => read,
            (Some(point), Some(comma), _) if point == comma => {
                self.has_whole_numbers |= point.0.iter().any(|digit| *digit != b'0');
                point
            }
            (point, comma, mark) => {
                let is_point = comma.is_none() || point.is_some_and(|(_, fraction)| !fraction.is_empty());
                let (used, read) = if is_point { (b'.', point) } else { (b',', comma) };
                if let Some(mark) = mark {
                    return Err(RowError::OtherMark { cell: shown(cell), mark: char::from(mark) });
                }
                if let Some((_, other)) = self.guess.as_ref().filter(|(guess, _)| *guess != used) {
                    return Err(RowError::ConflictingMarks { cell: shown(cell), earlier: other.clone() });
                }
                if point.is_some() && comma.is_some() {
                    self.guess.get_or_insert_with(|| (used, format!("{} in line {line}", shown(cell))));
                } else {
                    self.mark = Some(used);
                }
                read.unwrap_or_default()
            }
        };
        if let Some(currency) = amount.currency
            && let Some(other) = self.currency.replace(currency).filter(|other| *other != currency)
        {
            return Err(RowError::OtherCurrency { cell: shown(cell), earlier: other });
        }
        let exponent = amount.exponent.unwrap_or_default() - if amount.is_percent { 2 } else { 0 };
        number.set(amount.is_negative, whole, fraction, exponent);
        Ok(true)
    }

    /// The mark that was taken as the decimal one and the first such cell, if the order depends on that guess.
    pub(super) fn doubt(&self) -> Option<(u8, &str)> {
        let (mark, cell) = self.guess.as_ref().filter(|_| self.mark.is_none() && self.has_whole_numbers)?;
        Some((*mark, cell))
    }
}
