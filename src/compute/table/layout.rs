//! Finds the form of an input in its first rows: line ends, the separator, and the header below any title.

use std::collections::BTreeMap;
use std::io::Read;
use std::ops::Range;

use memchr::{memchr, memchr_iter};

use super::rows::{Cut, LineEnd, Row, Rows, Syntax};
use super::{TableError, date, number, shown};
use crate::sort::first_cell;

/// Rows that are looked at.
pub(super) const SAMPLED_ROWS: usize = 200;
/// The separators that are found without `-t`; of two that fit equally well, the later one is the less likely.
const SEPARATORS: [u8; 4] = *b"\t;,|";

/// The line end of a table: that of its first row. Of lines: LF, unless all have another one.
pub(super) fn line_end(rows: &Rows<impl Read>, syntax: Syntax) -> LineEnd {
    let ahead = rows.ahead();
    match syntax {
        Syntax::Records => LineEnd::Lf,
        Syntax::Table(_) | Syntax::Tabs => {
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
    sampled_as(rows, Syntax::Table(separator))
}

fn sampled_as(rows: &Rows<impl Read>, syntax: Syntax) -> Vec<Row<'_>> {
    let cut = Cut { syntax, end: LineEnd::Cr };
    rows.sample(cut).filter(|row| !row.is_empty()).take(SAMPLED_ROWS).collect()
}

/// The separator that cuts the most rows into the same number of cells; `None`: the table has one column.
///
/// # Errors
/// The separator that fits as well as a comma.
pub(super) fn separator(rows: &Rows<impl Read>, decimal: Option<u8>) -> Result<Option<u8>, u8> {
    let mut fits: Vec<Fit> =
        SEPARATORS.iter().filter_map(|byte| Fit::of(&sampled(rows, *byte), *byte)).collect();
    let most = fits.iter().map(|fit| fit.score).max().unwrap_or_default();
    // A title may fit one of them by chance.
    fits.retain(|fit| 3 * fit.score >= 2 * most);
    fits.sort_by_key(|fit| (fit.stands != Stands::Alone, std::cmp::Reverse(fit.score)));
    let comma = fits.iter().find(|fit| fit.separator == b',');
    match fits[..] {
        [best, ..] if comma.is_some_and(|comma| comma.is_as_likely_as(best)) => Err(best.separator),
        [Fit { separator: b',', .. }] if is_one_column_of_numbers(&sampled(rows, b','), decimal) => Ok(None),
        [best, ..] => Ok(Some(best.separator)),
        [] => Ok(None),
    }
}

/// The separator, if nearly all lines below a title are the rows of a table with semicolons or commas. A space after each
/// separator is usual in logs, which have no header.
pub(super) fn likely_separator(rows: &Rows<impl Read>, has_header: bool) -> Option<u8> {
    let least = if has_header { Stands::InSentences } else { Stands::Alone };
    let is_likely = |byte: &u8| {
        let sample = sampled(rows, *byte);
        let Some(fit) = Fit::of(&sample, *byte).filter(|fit| fit.stands >= least) else { return false };
        let fits = |row: &&Row<'_>| row.cells().count() == fit.width && !has_bare_quote(row.bytes, *byte);
        let title = sample.iter().take_while(|row| !fits(row)).count();
        let fitting = sample.iter().filter(fits).count();
        let others = sample.len() - title - fitting;
        fitting > title.max(1) && others <= (fitting + 6) / 10
    };
    // Between tabs, commas are text, as in the output of `frequency`.
    declared(rows.ahead())
        .or_else(|| b";,".iter().copied().find(is_likely).filter(|_| with_tabs(rows).is_empty()))
}

/// Whether a cell that doesn't begin with a quote has one, as in JSON and in the logs of web servers.
fn has_bare_quote(mut row: &[u8], separator: u8) -> bool {
    while !row.is_empty() {
        let (cell, end) = first_cell(row, separator);
        if row[0] != b'"' && cell.contains(&b'"') {
            return true;
        }
        row = row.get(end + 1..).unwrap_or_default();
    }
    false
}

/// The first rows of a text as a table with tabs; none unless most of them have the same number of cells.
pub(super) fn with_tabs(rows: &Rows<impl Read>) -> Vec<Row<'_>> {
    let syntax = if quotes_are_text(rows) { Syntax::Tabs } else { Syntax::Table(b'\t') };
    let sample = sampled_as(rows, syntax);
    let width = Fit::of(&sample, b'\t').map(|fit| fit.width);
    let fitting = sample.iter().filter(|row| Some(row.cells().count()) == width).count();
    if 2 * fitting > sample.len() { sample } else { Vec::new() }
}

/// Whether the first lines of a table with tabs are its rows, and its quotes would join some of them, or their cells.
pub(super) fn quotes_are_text(rows: &Rows<impl Read>) -> bool {
    let read = |syntax| {
        let all = Cut { syntax, end: LineEnd::Cr }.rows(rows.lines_ahead(), true, 1);
        all.filter(|row| !row.bytes.is_empty()).collect::<Vec<_>>()
    };
    let lines = read(Syntax::Tabs);
    let quoted = read(Syntax::Table(b'\t'));
    let Some(width) = lines.first().map(|line| line.cells().count()) else { return false };
    let fit = |rows: &[Row<'_>], width| rows.iter().all(|row| row.cells().count() == width);
    let has_one_line_per_row =
        quoted.len() == lines.len() && quoted.first().is_some_and(|row| fit(&quoted, row.cells().count()));
    // Each row of a spreadsheet may have a line break in its middle.
    let is_broken = |row: &Row<'_>| row.bytes.contains(&b'\n') && !has_quoted_tab(*row);
    let are_all_broken = !quoted.is_empty() && quoted.iter().all(is_broken);
    width > 1 && fit(&lines, width) && !has_one_line_per_row && !are_all_broken
}

/// Whether a row of a table with tabs, and perhaps so many `columns`, may be several rows with stray quotes.
pub(super) fn joins_rows(row: Row<'_>, columns: Option<usize>) -> bool {
    if row.syntax != Syntax::Table(b'\t') || memchr(b'\n', row.bytes).is_none() {
        return false;
    }
    let mut widths = row.bytes.split(|byte| *byte == b'\n').map(|line| memchr_iter(b'\t', line).count() + 1);
    let width = widths.next().unwrap_or_default();
    width > 1
        && widths.all(|other| other == width)
        && columns.map_or_else(|| has_quoted_tab(row), |columns| columns == width)
}

/// Whether a row shows that quotes are no text: it has a line break or a tab in a cell, and can't be several rows.
pub(super) fn needs_quotes(row: Row<'_>, columns: Option<usize>) -> bool {
    (row.bytes.contains(&b'\n') || has_quoted_tab(row)) && !joins_rows(row, columns)
}

fn has_quoted_tab(row: Row<'_>) -> bool {
    row.cells().any(|cell| cell.contains(&b'\t'))
}

/// The decimal mark of the columns of numbers that show one, if they agree.
pub(super) fn decimal_mark(rows: &[Row<'_>]) -> Option<u8> {
    let mut columns: Vec<Vec<_>> = Vec::new();
    for row in rows.iter().take(SAMPLED_ROWS) {
        for (at, cell) in row.cells().enumerate() {
            columns.resize(columns.len().max(at + 1), Vec::new());
            columns[at].extend((!cell.trim_ascii().is_empty()).then_some(cell));
        }
    }
    let mut marks = columns.iter().filter_map(|cells| number::mark_of(cells));
    marks.next().filter(|mark| marks.all(|other| other == *mark))
}

/// Whether one of these columns, counted from 0, is not the field between spaces, or `is_numeric` and has a number that
/// lines don't know.
pub(super) fn differs_from_fields(row: Row<'_>, columns: Range<usize>, is_numeric: bool) -> bool {
    let mut fields = Row { syntax: Syntax::Lines, ..row }.cells().skip(columns.start);
    row.cells().take(columns.end).skip(columns.start).any(|cell| {
        let is_plain = str::from_utf8(&cell).is_ok_and(|cell| cell.parse::<f64>().is_ok());
        fields.next().unwrap_or_default() != cell || is_numeric && !is_plain && number::is_number(&cell)
    })
}

/// Whether a row has a cell with each of these names, of which there is at least one.
pub(super) fn has_names(row: Row<'_>, names: &[&str]) -> bool {
    !names.is_empty() && names.iter().all(|name| row.cells().any(|cell| is_called(&cell, name)))
}

/// How well a separator fits some rows.
#[derive(Debug, Clone, Copy)]
struct Fit {
    separator: u8,
    /// 2 for each row with the usual number of cells; 1 if it leaves a quote within a cell.
    score: usize,
    /// The usual number of cells.
    width: usize,
    stands: Stands,
}

/// How a separator stands in the text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stands {
    /// Always as a decimal mark, or between thousands.
    InNumbers,
    /// Always within a number, or before a space.
    InSentences,
    Alone,
}

impl Stands {
    fn at(row: &[u8], at: usize) -> Self {
        let is_digit = |at: Option<usize>| at.and_then(|at| row.get(at)).is_some_and(u8::is_ascii_digit);
        if row.get(at + 1) == Some(&b' ') {
            return Self::InSentences;
        } else if row[at] != b',' || !is_digit(at.checked_sub(1)) || !is_digit(Some(at + 1)) {
            return Self::Alone;
        }
        let digits =
            |bytes: &mut dyn Iterator<Item = &u8>| bytes.take_while(|byte| byte.is_ascii_digit()).count();
        let before = digits(&mut row[..at].iter().rev());
        let after = digits(&mut row[at + 1..].iter());
        // Of several commas in a number, the last has three digits after it, and the others two or three.
        let follows_one = row[..at - before].ends_with(b",") && is_digit((at - before).checked_sub(2));
        let is_followed = row.get(at + after + 1) == Some(&b',') && is_digit(Some(at + after + 2));
        match (follows_one, is_followed, after) {
            (false, false, _) | (_, true, 2) | (_, _, 3) => Self::InNumbers,
            _ => Self::Alone,
        }
    }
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
        // A title doesn't count.
        let last = fitting().rev().take(rows.len().div_ceil(2));
        let all = last.flat_map(|row| memchr_iter(separator, row.bytes).map(|at| Stands::at(row.bytes, at)));
        let stands = all.max().filter(|_| separator != b'\t').unwrap_or(Stands::Alone);
        Some(Self { separator, score, width, stands })
    }

    /// Whether this comma is as likely as the separator that fits best.
    fn is_as_likely_as(&self, best: Self) -> bool {
        let ours = (self.score, self.width);
        let theirs = (best.score, best.width);
        match (best.separator, self.stands) {
            (b';', Stands::Alone) => self.score == best.score,
            // Names such as `Lee, Ann` are usual between semicolons.
            (b';', Stands::InSentences) => ours > theirs,
            (b'|', Stands::InSentences) => self.score >= best.score,
            _ => false,
        }
    }
}

/// Whether these are numbers with a decimal comma: below a name, or because the user says so.
fn is_one_column_of_numbers(rows: &[Row<'_>], decimal: Option<u8>) -> bool {
    let is_name = |row: &&Row<'_>| row.cells().count() == 1 && !is_figure(row.bytes);
    let is_number =
        |row: &Row<'_>| is_figure(row.bytes) && row.cells().count() <= 2 && !row.bytes.contains(&b'"');
    let names = rows.iter().take_while(is_name).count();
    let begins_alone = rows.first().is_some_and(|row| row.cells().count() == 1);
    (begins_alone || decimal == Some(b',')) && rows[names..].iter().all(is_number)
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

/// The number of cells that most rows have, with empty ones.
pub(super) fn usual_cells(rows: &[Row<'_>]) -> Option<usize> {
    usual(rows.iter().filter(|row| !row.is_empty()).map(|row| row.cells().count()))
}

/// Which row is the header, if the table has one: the first that has these names, or else the first that is no title.
pub(super) fn header(rows: &[Row<'_>], names: &[&str]) -> usize {
    let width = width(rows);
    let full = rows.iter().position(|row| row.extent() >= width).unwrap_or_default();
    // A title may be the name of a column.
    let named = |at: &usize| rows.get(*at).is_some_and(|row| has_names(*row, names));
    if let Some(named) = (0..=full).rev().chain(full + 1..rows.len()).find(named) {
        return named;
    }
    // The last columns may have no name.
    let above = full.checked_sub(1).filter(|above| rows[*above].extent() > (width / 2).max(1));
    let at = above.filter(|_| !looks_like_header(&rows[full..])).unwrap_or(full);
    // A title may reach the last column, as with a date at the right.
    let filled = |at: usize| rows[at].cells().filter(|cell| !cell.trim_ascii().is_empty()).count();
    second_header(rows, at).filter(|second| filled(*second) > filled(at)).unwrap_or(at)
}

/// The row below this one, if it looks like a header as well: it has no figures, and no cell that later rows repeat.
pub(super) fn second_header(rows: &[Row<'_>], first: usize) -> Option<usize> {
    let second = (first + 1..rows.len()).find(|at| !rows[*at].is_empty())?;
    let repeats = |row: &Row<'_>| {
        row.cells().zip(rows[second].cells()).any(|(cell, name)| !name.is_empty() && cell == name)
    };
    let is_data = rows[second].cells().any(|cell| is_figure(&cell)) || rows[second + 1..].iter().any(repeats);
    (!is_data && looks_like_header(&rows[second..])).then_some(second)
}

/// Whether the first row has text in a column in which most others have numbers or dates.
fn looks_like_header(rows: &[Row<'_>]) -> bool {
    let [first, rest @ ..] = rows else { return false };
    // For each column: whether the first row has text, and how many more figures than texts are below.
    let mut columns: Vec<_> = first.cells().map(|cell| (is_text(&cell), 0)).collect();
    for row in rest {
        for ((_, surplus), cell) in columns.iter_mut().zip(row.cells()) {
            *surplus += i32::from(is_figure(&cell)) - i32::from(is_text(&cell));
        }
    }
    columns.iter().any(|(has_name, surplus)| *has_name && *surplus > 0)
}

fn is_text(cell: &[u8]) -> bool {
    !cell.trim_ascii().is_empty() && !is_figure(cell)
}

fn is_figure(cell: &[u8]) -> bool {
    let has_words =
        String::from_utf8_lossy(cell).contains(|c: char| c.is_alphabetic() && !"eETZ".contains(c));
    cell.iter().any(u8::is_ascii_digit) && !has_words || number::is_number(cell) || date::is_date(cell)
}

/// A date in this column, counted from 0, if most of its cells are dates and their order as text is not that of time.
pub(super) fn unsorted_date(rows: &[Row<'_>], column: usize) -> Option<Vec<u8>> {
    let cells =
        rows.iter().filter_map(|row| row.cells().nth(column)).filter(|cell| !cell.trim_ascii().is_empty());
    let (dates, others): (Vec<_>, Vec<_>) = cells.partition(|cell| date::is_date(cell));
    let unsorted = dates.iter().find(|cell| !date::sorts_as_text(cell.trim_ascii()));
    unsorted.filter(|_| dates.len() > others.len()).map(|cell| cell.to_vec())
}

pub(super) fn is_called(cell: &[u8], name: &str) -> bool {
    String::from_utf8_lossy(cell).trim().to_lowercase() == name.trim().to_lowercase()
}

/// The column with this name, counted from 0. Capitals count only between names that differ in nothing else.
///
/// # Errors
/// If no column has the name, or several have it.
pub(super) fn column(names: &[Vec<u8>], name: &str) -> Result<usize, TableError> {
    let mut found: Vec<usize> = (0..names.len()).filter(|at| is_called(&names[*at], name)).collect();
    if found.iter().any(|at| names[*at] == name.as_bytes()) {
        found.retain(|at| names[*at] == name.as_bytes());
    }
    let name = shown(name.as_bytes());
    match found[..] {
        [at] => Ok(at),
        [one, other, ..] => Err(TableError::AmbiguousColumn { name, one: one + 1, other: other + 1 }),
        [] => {
            let header = names.iter().take(30).map(|name| shown(name)).collect();
            Err(TableError::NoColumn { name, header })
        }
    }
}
