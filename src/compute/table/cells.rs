//! The cells of a single row, for a node that sees nothing else of its table.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use super::rows::{Row, Syntax};
use roundtable_core::dataset::Format;

/// How the rows of an input divide into cells. The cells of a line are its fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cells(pub(super) Syntax);

impl Cells {
    /// For a dataset of which only the format is known.
    pub fn of(format: Format) -> Self {
        Self(if format == Format::Csv { Syntax::Table(b',') } else { Syntax::Lines })
    }

    /// A cell without its quotes, counted from 0. A row with a quote that is not closed has none.
    pub fn get(self, row: &[u8], index: usize) -> Option<Cow<'_, [u8]>> {
        let row = Row { bytes: row, line: 1, syntax: self.0 };
        row.cells().nth(index).filter(|_| !row.has_open_quote())
    }
}
