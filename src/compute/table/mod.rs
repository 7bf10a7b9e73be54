//! Lines and tables as users have them, for sorts and for the built-in programs: the part without network and disk.
//!
//! **Guarantee.** Encoding, line ends, separator, quotes, empty rows and the notation of numbers and dates make no
//! difference. What can be read in two ways is an error that names the line and an option. A choice that hardly
//! ever changes the result gets a note.
//! Rows come back byte for byte.
//!
//! **Method.** Only a reader that goes through an input from its beginning knows its header, its line numbers and its
//! decimal mark. So the command that starts a job reads it, and turns each row into a record that needs none of this
//! ([`Converter`]): for a sort, the key as bytes and then the row. Nodes of any version work on these records. The
//! command then turns the result back into rows ([`Restorer`]). To sort a dataset, nodes of level 2 do both themselves
//! if its beginning tells all that they need ([`Keying`]).

mod amount;
mod cells;
mod charset;
mod convert;
mod date;
mod error;
mod key;
mod keying;
mod layout;
mod number;
mod restore;
mod rows;
#[cfg(test)]
mod tests;

use std::str::FromStr;

pub use cells::Cells;
pub use convert::Converter;
pub use date::{DateNotation, DateOrder};
pub use error::{DateError, ParseDateOrderError, ParseKindError, RowError, SyntaxError, TableError};
pub use key::{By, Compare};
pub use keying::{Keying, Tally};
pub use restore::Restorer;

use roundtable_core::dataset::Format;
use roundtable_core::text::Encoding;

/// Most characters of a cell in a message.
const MAX_SHOWN_CHARS: usize = 60;

/// What an input consists of.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum InputKind {
    /// Lines, because nothing says otherwise.
    #[default]
    Unknown,
    /// Lines of text.
    Lines,
    /// Records that begin with their length.
    Records,
    /// A table with any separator.
    Csv,
    /// A table with tabs.
    Tsv,
}

impl InputKind {
    /// The kind that the name of a file or a dataset tells.
    pub fn of_name(name: &[u8]) -> Self {
        let name = name.to_ascii_lowercase();
        match name.strip_suffix(b".gz").unwrap_or(&name) {
            [.., b'.', b'c', b's', b'v'] => Self::Csv,
            [.., b'.', b't', b's', b'v'] => Self::Tsv,
            _ => Self::Unknown,
        }
    }

    /// Whether its rows have columns.
    pub fn is_table(self) -> bool {
        matches!(self, Self::Csv | Self::Tsv)
    }

    /// The format of a dataset with such records.
    pub fn format(self) -> Format {
        match self {
            Self::Unknown | Self::Lines => Format::Lines,
            Self::Records => Format::Records,
            Self::Csv | Self::Tsv => Format::Csv,
        }
    }
}

impl FromStr for InputKind {
    type Err = ParseKindError;

    fn from_str(text: &str) -> Result<Self, ParseKindError> {
        match text.to_ascii_lowercase().as_str() {
            "lines" => Ok(Self::Lines),
            "records" => Ok(Self::Records),
            "csv" => Ok(Self::Csv),
            "tsv" => Ok(Self::Tsv),
            _ => Err(ParseKindError),
        }
    }
}

/// What is known about an input before it is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Reading {
    /// What the input consists of.
    pub kind: InputKind,
    /// By default that of a table is found, and lines have spaces and tabs.
    pub separator: Option<u8>,
    /// Whether the first row names the columns. A table can't be read without knowing that, and lines have no header.
    pub header: Option<bool>,
    /// Whether rows may have more cells than the header.
    pub is_ragged: bool,
    /// The decimal mark of a table; by default it is found for each column.
    pub decimal: Option<u8>,
    /// For inputs without a byte order mark; by default UTF-8 or bytes. Only the order of a table may rest on a guess.
    pub encoding: Option<Encoding>,
    /// If a comma and another separator fit equally well, it is the comma. Otherwise that is an error.
    pub prefers_commas: bool,
}

impl Reading {
    /// Whether nodes find the fields of such records by themselves.
    pub fn is_plain(self) -> bool {
        !self.kind.is_table() && self.separator.is_none() && !self.has_header()
    }

    fn has_header(self) -> bool {
        self.header == Some(true)
    }
}

/// The text whose characters a program needs, and not only its bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Characters {
    /// It counts or prints whole rows, which get their bytes back.
    #[default]
    Unneeded,
    /// It groups or prints cells. Plain text may have any bytes, as logs do.
    OfCells,
    /// It searches for text that is not ASCII.
    OfAll,
}

/// What the nodes get for each row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "the comment of each variant covers its fields")]
pub enum Purpose {
    /// The row, for a program.
    Rows,
    /// The line, for a sort by its fields. As in `sort`, a carriage return counts unless every line ends with one.
    Lines,
    /// The key and the row, for a sort of whole records, which is to be reversed if `reverse`.
    Sort { stable: bool, unique: bool, reverse: bool },
    /// One cell.
    Cell,
    /// The number in one cell, a space and the row, for `top`. Nothing if the cell is empty.
    Rank,
    /// All cells, with spaces between them.
    Words,
}

/// A user's text in a message.
fn shown(text: &[u8]) -> String {
    let text = String::from_utf8_lossy(text);
    let visible = |c: char| if "\"'".contains(c) { c.to_string() } else { c.escape_debug().to_string() };
    let more = if text.chars().nth(MAX_SHOWN_CHARS).is_some() { "..." } else { "" };
    format!("`{}{more}`", text.chars().take(MAX_SHOWN_CHARS).map(visible).collect::<String>())
}
