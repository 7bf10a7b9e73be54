//! Why an input cannot be read, or not in one way only. Each field `cell` or `name` is quoted and shortened for a message.

use std::io;

use super::amount::currency_name;
use super::{DateOrder, shown};
use roundtable_core::dataset::MAX_RECORD_BYTES;
use roundtable_core::text::CodePage;

const DECIMAL_ADVICE: &str = "give `--decimal .` or `--decimal ,`";
const KIND_ADVICE: &str = "give `--as csv` to read its cells, or `--as lines` if it is plain text";

/// Why an input cannot be converted.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the message of each variant describes it")]
pub enum TableError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Row(#[from] RowError),
    #[error("line {line}: {cause}")]
    RowInLine { line: u64, cause: RowError },
    #[error("line {line}: {cause}")]
    Syntax { line: u64, cause: SyntaxError },
    #[error(
        "line {line}: a record is longer than {MAX_RECORD_BYTES} bytes{}",
        if *.has_quotes { ", or a quote is not closed" } else { "" }
    )]
    TooLong { line: u64, has_quotes: bool },
    #[error("both `{0}` and `,` could separate the cells: name the separator with -t")]
    AmbiguousSeparator(char),
    #[error("line {line} is {row}: give --header if it names the columns, or --no-header if it is data")]
    AmbiguousHeader { line: u64, row: String },
    #[error("this looks like a table, but would be split at spaces: {KIND_ADVICE}")]
    AmbiguousKind,
    #[error("{cell} may have a decimal mark or a thousands separator: {DECIMAL_ADVICE}")]
    AmbiguousMark { cell: String },
    #[error("the columns {one} and {other} are both called {name}: give a number")]
    AmbiguousColumn { name: String, one: usize, other: usize },
    #[error("no column is called {name}: the header has {}", .header.join(", "))]
    NoColumn { name: String, header: Vec<String> },
    #[error("no record has a field {number}: fields are separated by {}", between_fields(*.separator))]
    NoField { number: u32, separator: Option<u8> },
    #[error("its separator is not that of the input before it; -t names one for all")]
    OtherSeparator,
    #[error("its header is not that of the input before it")]
    OtherHeader,
    #[error("its encoding is not that of an input before it, so save all as UTF-8")]
    OtherEncoding,
}

fn between_fields(separator: Option<u8>) -> String {
    match separator {
        Some(byte) => format!("{} (-t names another separator)", shown(&[byte])),
        None => "spaces and tabs (`--as csv` reads a table)".to_owned(),
    }
}

/// Why the end of a row cannot be found.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the message of each variant describes it")]
pub enum SyntaxError {
    #[error("the data ends in the middle of a record")]
    Truncated,
    #[error("a quote at the beginning of a cell is not closed; if quotes are text, give `--as lines` and -t")]
    UnclosedQuote,
}

/// Why a row cannot become a record.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the message of each variant describes it")]
pub enum RowError {
    #[error("a record, with its key, is longer than {MAX_RECORD_BYTES} bytes")]
    TooLong,
    #[error("this is not UTF-8, so name its encoding; a likely one is `--encoding {}`", .0.name())]
    GuessedEncoding(CodePage),
    #[error(
        "this is not UTF-8, so name its encoding, as in `--encoding windows-1252`, or give `--encoding bytes`"
    )]
    UnknownEncoding,
    #[error("this looks like a row of a table with a line break in a cell: {KIND_ADVICE}")]
    Torn,
    #[error(
        "this row has more than {0} cells, so a separator may lack its quotes; if the further cells are meant, give --ragged"
    )]
    TooManyCells(usize),
    #[error(
        "a quote joins this line with lines that look like rows: give `--as lines -t tab` if quotes are text, or --ragged \
         if they make one cell"
    )]
    JoinedRows,
    #[error("{cell} is not a number{advice}")]
    NotNumber { cell: String, advice: &'static str },
    #[error("{cell} is not a number with the decimal mark `{mark}` of its column")]
    OtherMark { cell: String, mark: char },
    #[error("{cell} leaves the decimal mark of {earlier} in doubt: {DECIMAL_ADVICE}")]
    ConflictingMarks { cell: String, earlier: String },
    #[error("{cell} cannot be compared with the amounts in {} above it", currency_name(*.earlier))]
    OtherCurrency { cell: String, earlier: char },
    #[error("{cell} {cause}")]
    Date { cell: String, cause: DateError },
}

/// Why a cell cannot be read as a date. The message follows the cell.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the message of each variant describes it")]
pub enum DateError {
    #[error("is not a date or a time")]
    Malformed,
    #[error("is a date with the day or the month first: give `--date-order dmy` or `--date-order mdy`")]
    AmbiguousOrder,
    #[error("is not a date in the order {0} of its column (--date-order names another)")]
    OtherOrder(DateOrder),
    #[error("is not a date of the calendar")]
    NotInCalendar,
    #[error("cannot be compared with the times above it: only some have a time zone")]
    MixedZones,
}

/// The text names no [`InputKind`](super::InputKind).
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[error("write lines, records, csv or tsv")]
pub struct ParseKindError;

/// The text names no [`DateOrder`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[error("write dmy, mdy or ymd")]
pub struct ParseDateOrderError;
