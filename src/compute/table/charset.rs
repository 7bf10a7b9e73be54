//! Chooses the code page of each input, and finds the rows of tables that are in no known encoding.

use super::RowError;
use super::rows::Row;
use roundtable_core::text::{self, CodePage, Encoding};

/// What is known about the characters of all inputs so far.
#[derive(Debug, Clone, Default)]
pub(super) struct Charset {
    /// The user's choice, for inputs without a byte order mark.
    named: Option<Encoding>,
    /// One for all inputs, so that their rows come back as they were even if the guess is wrong.
    guessed: Option<CodePage>,
    /// Some row of a table has more than ASCII.
    pub(super) exceeds_ascii: bool,
    /// The first line of this input that is not UTF-8.
    pub(super) unreadable: Option<u64>,
}

impl Charset {
    pub(super) fn new(named: Option<Encoding>) -> Self {
        Self { named, ..Self::default() }
    }

    /// The code page of an input without a byte order mark that begins with these lines. Only that of a table is guessed.
    pub(super) fn code_page(&mut self, lines: &[u8], is_table: bool) -> Option<CodePage> {
        match self.named {
            Some(Encoding::CodePage(page)) => Some(page),
            None if is_table && lines.is_ascii() => self.guessed,
            None if is_table => text::guess(lines).map(|page| *self.guessed.get_or_insert(page)),
            _ => None,
        }
    }

    /// Fails if text would reach the user that is decoded by a guess.
    pub(super) fn refuse_guess(&self) -> Result<(), RowError> {
        self.guessed.map_or(Ok(()), |page| Err(RowError::GuessedEncoding(page)))
    }

    /// Fails unless the encoding of this text is certain.
    pub(super) fn require_known(&self, text: &[u8]) -> Result<(), RowError> {
        if self.named.is_none() && str::from_utf8(text).is_err() {
            return Err(text::guess(text).map_or(RowError::UnknownEncoding, RowError::GuessedEncoding));
        }
        Ok(())
    }

    /// Checks a row of a table.
    pub(super) fn look_at(&mut self, row: Row<'_>) {
        if !row.bytes.is_ascii() {
            self.exceeds_ascii = true;
            if self.named.is_none() && self.unreadable.is_none() && str::from_utf8(row.bytes).is_err() {
                self.unreadable = Some(row.line);
            }
        }
    }
}
