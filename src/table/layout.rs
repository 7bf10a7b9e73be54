//! Finds the form of an input in its first rows: line ends, the separator, and the header below any title.

use std::collections::BTreeMap;
use std::io::Read;

use memchr::{memchr, memchr_iter};

use super::rows::{Cut, LineEnd, Row, Rows, Syntax};
use super::shown;

/// Rows that are looked at.
pub(super) const SAMPLED_ROWS: usize = 200;
/// The separators that are found without `-t`; of two that fit equally well, the later one is the less likely.
const SEPARATORS: [u8; 4] = [b'\t', b';', b',', b'|'];

/// The line end of a table: that of its first row. Of lines: LF, unless all have another one.
pub(super) fn line_end(rows: &Rows<impl Read>, syntax: Syntax) -> LineEnd {
    let ahead = rows.ahead();
    match syntax {
        Syntax::Records => LineEnd::Lf,
        Syntax::Table(_) => {
            let first = rows.sample(Cut { syntax, end: LineEnd::Cr }).next();
            match first.map(|row| &ahead[row.bytes.len()..]) {
                Some([b'\r', b'\n', ..] | [b'\r', b'\r', b'\n', ..]) => LineEnd::CrLf,
                Some([b'\r', ..]) => LineEnd::Cr,
                _ => LineEnd::Lf,
            }
        }
        _ if memchr(b'\r', ahead).is_none() => LineEnd::Lf,
        _ if memchr(b'\n', ahead).is_none() => LineEnd::Cr,
        _ if memchr_iter(b'\n', ahead).all(|at| ahead[..at].ends_with(b"\r")) => LineEnd::CrLf,
        _ => LineEnd::Lf,
    }
}

/// The separator that a first line such as `sep=;` names for Excel.
pub(super) fn declared(text: &[u8]) -> Option<u8> {
    match text {
        [b's', b'e', b'p', b'=', separator, b'\r' | b'\n', ..] => Some(*separator),
        _ => None,
    }
}

fn sampled(rows: &Rows<impl Read>, separator: u8) -> Vec<Row<'_>> {
    let cut = Cut { syntax: Syntax::Table(separator), end: LineEnd::Cr };
    rows.sample(cut).filter(|row| !row.is_empty()).take(SAMPLED_ROWS).collect()
}

/// The separator that cuts the most rows into the same number of cells; `None`: the table has one column.
///
/// # Errors
/// If two fit equally well.
pub(super) fn separator(rows: &Rows<impl Read>) -> Result<Option<u8>, String> {
    let mut fits: Vec<Fit> =
        SEPARATORS.iter().filter_map(|byte| Fit::of(&sampled(rows, *byte), *byte)).collect();
    let most = fits.iter().map(|fit| fit.score).max().unwrap_or_default();
    // A title may fit one of them by chance.
    fits.retain(|fit| 3 * fit.score >= 2 * most);
    fits.sort_by_key(|fit| (fit.may_be_text, std::cmp::Reverse(fit.score)));
    match fits[..] {
        [one, other, ..]
            if (one.separator, other.separator) == (b';', b',')
                && !other.may_be_text
                && one.score == other.score =>
        {
            Err("both `;` and `,` could separate the cells: name the separator with -t".to_owned())
        }
        [Fit { separator: b',', .. }] if is_one_column_of_numbers(&sampled(rows, b',')) => Ok(None),
        [first, ..] => Ok(Some(first.separator)),
        [] => Ok(None),
    }
}

/// The separator of lines that are a table beyond doubt.
pub(super) fn likely_separator(rows: &Rows<impl Read>) -> Option<u8> {
    [b';', b','].into_iter().find(|byte| {
        let sample = sampled(rows, *byte);
        sample.len() > 1
            && Fit::of(&sample, *byte).is_some_and(|fit| fit.score == 2 * sample.len() && !fit.may_be_text)
    })
}

/// How well a separator fits some rows.
#[derive(Debug, Clone, Copy)]
struct Fit {
    separator: u8,
    /// 2 for each row with the usual number of cells; 1 if it leaves a quote within a cell.
    score: usize,
    /// It always stands as in a sentence or a number.
    may_be_text: bool,
}

impl Fit {
    fn of(rows: &[Row<'_>], separator: u8) -> Option<Self> {
        let widths = || rows.iter().map(|row| row.cells().count());
        let width = usual(widths().filter(|width| *width > 1))?;
        if separator != b',' && 3 * widths().filter(|width| *width > 1).count() < rows.len() {
            return None;
        }
        let fitting = || rows.iter().filter(|row| row.cells().count() == width);
        let score =
            fitting().map(|row| if row.cells().any(|cell| cell.contains(&b'"')) { 1 } else { 2 }).sum();
        let is_text = |row: &Row<'_>| {
            memchr_iter(separator, row.bytes).all(|at| match row.bytes.get(at + 1) {
                Some(b' ') => true,
                Some(b'0'..=b'9') => {
                    separator == b',' && row.bytes[..at].last().is_some_and(u8::is_ascii_digit)
                }
                _ => false,
            })
        };
        // A title doesn't count.
        let may_be_text = separator != b'\t' && fitting().rev().take(rows.len().div_ceil(2)).all(is_text);
        Some(Self { separator, score, may_be_text })
    }
}

/// Whether these are numbers with a decimal comma, below one name.
fn is_one_column_of_numbers(rows: &[Row<'_>]) -> bool {
    let is_number = |row: &Row<'_>| is_figure(row.bytes) && row.cells().count() <= 2;
    matches!(rows, [name, rest @ ..] if name.cells().count() == 1 && rest.iter().all(is_number))
}

/// The most frequent number; of several, the greatest.
fn usual(numbers: impl Iterator<Item = usize>) -> Option<usize> {
    let mut counts = BTreeMap::new();
    numbers.for_each(|number| *counts.entry(number).or_insert(0_usize) += 1);
    counts.into_iter().max_by_key(|(_, count)| *count).map(|(number, _)| number)
}

/// The number of columns that most rows fill.
pub(super) fn width(rows: &[Row<'_>]) -> usize {
    usual(rows.iter().map(|row| row.extent()).filter(|extent| *extent > 0)).unwrap_or(1)
}

/// Which row is the header, if the table has one: the first that has these names, or else the first that is no title.
pub(super) fn header(rows: &[Row<'_>], names: &[&str]) -> usize {
    let width = width(rows);
    let full = rows.iter().position(|row| row.extent() >= width).unwrap_or_default();
    let has_names = |row: &Row<'_>| names.iter().all(|name| row.cells().any(|cell| is_called(&cell, name)));
    // A title may be the name of a column.
    let named = |at: &usize| !names.is_empty() && rows.get(*at).is_some_and(has_names);
    if let Some(named) = (0..=full).rev().chain(full + 1..rows.len()).find(named) {
        return named;
    }
    // The last columns may have no name.
    let above = full.checked_sub(1).filter(|above| rows[*above].extent() > (width / 2).max(1));
    above.filter(|_| !looks_like_header(&rows[full..])).unwrap_or(full)
}

/// Whether the first row has text in a column in which all others have numbers or dates.
pub(super) fn looks_like_header(rows: &[Row<'_>]) -> bool {
    let [first, rest @ ..] = rows else { return false };
    // For each column with text in the first row: whether it has figures alone below.
    let is_text = |cell: &[u8]| !cell.trim_ascii().is_empty() && !is_figure(cell);
    let mut columns: Vec<_> = first.cells().map(|cell| (is_text(&cell), false)).collect();
    for row in rest {
        for ((fits, has_figure), cell) in columns.iter_mut().zip(row.cells()) {
            *fits &= !is_text(&cell);
            *has_figure |= is_figure(&cell);
        }
    }
    columns.contains(&(true, true))
}

fn is_figure(cell: &[u8]) -> bool {
    let has_words =
        String::from_utf8_lossy(cell).contains(|c: char| c.is_alphabetic() && !"eETZ".contains(c));
    cell.iter().any(u8::is_ascii_digit) && !has_words
}

pub(super) fn is_called(cell: &[u8], name: &str) -> bool {
    String::from_utf8_lossy(cell).trim().to_lowercase() == name.trim().to_lowercase()
}

/// The column with this name, counted from 0. Capitals count only between names that differ in nothing else.
///
/// # Errors
/// A sentence with the names that there are.
pub(super) fn column(names: &[Vec<u8>], name: &str) -> Result<usize, String> {
    let mut found: Vec<usize> = (0..names.len()).filter(|at| is_called(&names[*at], name)).collect();
    if found.iter().any(|at| names[*at] == name.as_bytes()) {
        found.retain(|at| names[*at] == name.as_bytes());
    }
    let name = shown(name.as_bytes());
    match found[..] {
        [at] => Ok(at),
        [one, other, ..] => {
            Err(format!("the columns {} and {} are both called {name}: give a number", one + 1, other + 1))
        }
        [] => {
            let names: Vec<String> = names.iter().take(30).map(|name| shown(name)).collect();
            Err(format!("no column is called {name}: the header has {}", names.join(", ")))
        }
    }
}
