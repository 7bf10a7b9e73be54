//! Record formats.

use std::fmt;
use std::str::FromStr;

use memchr::{memchr, memchr2};
use serde::{Deserialize, Serialize};

use super::MAX_RECORD_BYTES;
use crate::level::Level;

/// Bytes of a record's length in [`Format::Records`].
const LENGTH_BYTES: usize = 4;

/// How records are separated. The data is stored byte for byte: the format only says where it may be cut.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Format {
    /// Each record ends with a line end (`\n`); the last one may lack it.
    #[default]
    Lines,
    /// Each record begins with its length, as 32 bits little endian.
    Records,
    /// Like lines, but a line end in a quoted cell does not end a record (RFC 4180). A cell begins after a comma, a
    /// semicolon, a tab or a bar; a quote in the middle of a cell is text. A header line is a record like any other.
    Csv,
    /// Any bytes, which may be cut anywhere. There are no records, so sorts and jobs refuse such a dataset.
    Bytes,
}

impl Format {
    /// The end of the record at the start of `bytes`, with its terminator; `None`: it is not in `bytes`. `searched` has
    /// the state of an earlier search, and is updated.
    ///
    /// # Errors
    /// If the record's length field exceeds the limit.
    pub(super) fn end(self, bytes: &[u8], searched: &mut Search) -> Result<Option<usize>, RecordError> {
        let end = match self {
            Self::Lines => memchr(b'\n', &bytes[searched.at..]).map(|at| searched.at + at + 1),
            Self::Csv => loop {
                let Some(at) = memchr2(b'\n', b'"', &bytes[searched.at..]) else { break None };
                let at = searched.at + at;
                searched.at = at + 1;
                match bytes[at] {
                    b'"' if searched.quoted => {
                        searched.quoted = false;
                        searched.closed = at + 1;
                    }
                    b'"' => {
                        searched.quoted = searched.any_quote_opens
                            || at == searched.closed
                            || matches!(bytes[..at], [.., b',' | b';' | b'\t' | b'|'] | [0xef, 0xbb, 0xbf]);
                    }
                    _ if !searched.quoted => break Some(at + 1),
                    _ => {}
                }
            },
            Self::Records => match bytes.first_chunk::<LENGTH_BYTES>() {
                Some(length) => {
                    let end = LENGTH_BYTES + u32::from_le_bytes(*length) as usize;
                    if end > MAX_RECORD_BYTES {
                        return Err(RecordError::TooLong);
                    }
                    (end <= bytes.len()).then_some(end)
                }
                None => None,
            },
            Self::Bytes => None,
        };
        match end {
            Some(_) => *searched = Search::default(),
            None => searched.at = bytes.len(),
        }
        Ok(end)
    }

    /// The content of a record, without its terminator or length.
    pub(super) fn content(self, record: &[u8]) -> &[u8] {
        match self {
            Self::Lines | Self::Csv => record.strip_suffix(b"\n").unwrap_or(record),
            Self::Records => &record[LENGTH_BYTES.min(record.len())..],
            Self::Bytes => record,
        }
    }

    /// Appends a record with its terminator or length. The content must be valid in this format.
    pub fn append(self, out: &mut Vec<u8>, content: &[u8]) {
        match self {
            Self::Lines | Self::Csv => {
                out.extend_from_slice(content);
                out.push(b'\n');
            }
            Self::Records => {
                let length = u32::try_from(content.len()).unwrap_or(u32::MAX);
                out.extend_from_slice(&length.to_le_bytes());
                out.extend_from_slice(content);
            }
            Self::Bytes => out.extend_from_slice(content),
        }
    }

    /// The length in bytes of a record with this content.
    pub fn encoded_len(self, content: &[u8]) -> usize {
        match self {
            Self::Lines | Self::Csv => content.len() + 1,
            Self::Records => content.len() + LENGTH_BYTES,
            Self::Bytes => content.len(),
        }
    }

    /// The records of a block, without their terminators. A block of [`Format::Bytes`] comes as one piece.
    pub fn records(self, block: &[u8]) -> Records<'_> {
        Records { format: self, rest: block, any_quote_opens: false }
    }

    /// The records of a block whose writer counted `count`. Binaries of level 1 let any quote begin a quoted text; only
    /// the count shows that such a binary wrote the block.
    #[doc(hidden)]
    pub fn counted(self, block: &[u8], count: impl Into<u64>) -> Records<'_> {
        let any_quote_opens = self == Self::Csv && self.records(block).count() as u64 != count.into();
        Records { any_quote_opens, ..self.records(block) }
    }

    /// The name for the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Lines => "lines",
            Self::Records => "records",
            Self::Csv => "csv",
            Self::Bytes => "bytes",
        }
    }

    /// The level that knows the format.
    pub fn level(self) -> Level {
        if self == Self::Bytes { Level::SEVEN } else { Level::ONE }
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Format {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        [Self::Lines, Self::Records, Self::Csv, Self::Bytes]
            .into_iter()
            .find(|format| format.name() == text)
            .ok_or_else(|| format!("`{text}` is not a format: write lines, records, csv or bytes"))
    }
}

/// How far the end of a record was searched for.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Search {
    at: usize,
    /// The position is within double quotes.
    quoted: bool,
    /// The position after the last closing quote: a quote there is an escaped one (`""`).
    closed: usize,
    any_quote_opens: bool,
}

/// Why bytes are not valid records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RecordError {
    /// A record is longer than [`MAX_RECORD_BYTES`].
    #[error("a record is longer than {MAX_RECORD_BYTES} bytes")]
    TooLong,
    /// The data ends in the middle of a record.
    #[error("the data ends in the middle of a record")]
    CutShort,
}

/// The records of a block.
#[derive(Debug, Clone)]
pub struct Records<'a> {
    format: Format,
    rest: &'a [u8],
    any_quote_opens: bool,
}

impl<'a> Iterator for Records<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        if self.rest.is_empty() {
            return None;
        }
        let mut search = Search { any_quote_opens: self.any_quote_opens, ..Search::default() };
        let end = self.format.end(self.rest, &mut search).ok().flatten();
        // The last line of a dataset may lack its line end.
        let (record, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        self.rest = rest;
        Some(self.format.content(record))
    }
}
