//! Lets nodes convert the blocks of a dataset for a sort, each block by itself.
//!
//! **Guarantee.** The result is that of one [`Converter`] that reads the whole dataset, or there is none.
//!
//! **Method.** The command reads the beginning, and sends what its converter knows then. A node goes on from there with
//! any block. It gives up if the block has an error, ends within a row, or teaches the converter something, such as the
//! decimal mark of a column. If no node gives up, one converter would have known the same at the start of every block.

use serde::{Deserialize, Serialize};

use super::key::{MAX_PARTS, Part};
use super::restore::{Form, Restorer};
use super::rows::{Cut, LineEnd};
use super::{Converter, Purpose, Reading};
use crate::sort::{Order, Position, Sample};
use roundtable_core::codec::at_most;
use roundtable_core::dataset::Format;

/// How a node makes the sort keys of rows, and removes them again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keying {
    pub(super) cut: Cut,
    /// Bytes of the first block before its first row.
    pub(super) top_bytes: usize,
    #[serde(deserialize_with = "at_most::<_, _, MAX_PARTS>")]
    pub(super) parts: Vec<Part>,
    /// See [`Converter::columns`].
    pub(super) columns: Option<usize>,
    pub(super) stable: bool,
    pub(super) unique: bool,
    pub(super) reverse: bool,
    /// The line end and the format of the output.
    pub(super) end: LineEnd,
    /// The format of the rows.
    pub format: Format,
}

/// What a node has seen in some blocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Tally {
    /// The bytes that it has seen.
    pub bytes: u64,
    /// For each part of the key, the cells that are no numbers.
    pub(super) strays: [u64; MAX_PARTS],
}

impl Tally {
    /// The sum of both tallies.
    #[must_use]
    pub fn and(mut self, other: Self) -> Self {
        for (own, other) in self.strays.iter_mut().zip(other.strays) {
            *own = own.saturating_add(other);
        }
        Self { bytes: self.bytes.saturating_add(other.bytes), ..self }
    }
}

impl Keying {
    /// Whether it is within the limits. Check this if it comes from another process.
    pub fn is_sound(&self) -> bool {
        self.parts.len() <= MAX_PARTS && self.parts.iter().all(Part::is_sound)
    }

    /// The order of the converted records, which have the format [`Format::Records`].
    pub fn order(&self) -> Order {
        Order { reverse: self.reverse, ..Order::default() }
    }

    /// The records of a block. Takes their bytes from `room`, and `record_bytes` more for each.
    ///
    /// `None`: the room is too small, or only a reader of the whole dataset can tell.
    pub fn convert(
        &self,
        (position, block): (u32, &[u8]),
        (room, record_bytes): (&mut u64, u64),
        tally: &mut Tally,
    ) -> Option<Vec<u8>> {
        let mut converter = self.converter(position);
        let mut records = Vec::with_capacity(2 * block.len());
        let mut rows = self.cut.rows(self.below_top(position, block)?, true, 1);
        for row in &mut rows {
            let before = records.len();
            converter.convert(row, &mut records).ok()?;
            *room = room.checked_sub((records.len() - before) as u64 + record_bytes)?;
        }
        let mut seen = Tally { bytes: block.len() as u64, ..Tally::default() };
        for ((part, before), strays) in converter.parts.iter().zip(&self.parts).zip(&mut seen.strays) {
            *strays = part.strays_since(before)?;
        }
        *tally = tally.and(seen);
        records.shrink_to_fit();
        (rows.rest.is_empty() && !converter.has_odd_row()).then_some(records)
    }

    /// Samples at most `count` rows of a block, evenly spaced. `None`: as [`convert`](Self::convert).
    pub fn sample(&self, (position, block): (u32, &[u8]), count: usize) -> Option<Vec<Sample>> {
        let text = self.below_top(position, block)?;
        let mut converter = self.converter(position);
        let step = text.len().div_ceil(count.max(1)).max(1);
        let mut rows = self.cut.rows(text, true, 1);
        let mut samples = Vec::new();
        let mut record = Vec::new();
        let restorer = self.restorer();
        let mut passed = 0;
        for number in 0.. {
            let Some(row) = rows.next() else { break };
            // The row in the middle of each step.
            let steps = (text.len() - rows.rest.len() + step / 2) / step - passed;
            if steps == 0 || row.is_empty() {
                continue;
            }
            passed += steps;
            record.clear();
            converter.rows = (u64::from(position) << 32) + u64::from(number);
            converter.write(row, &mut record).ok()?;
            // One row of each key remains, so all must be in one range.
            let start = if self.unique { restorer.key(&record)? } else { &record };
            samples.push(Sample::of(
                start,
                Position { block: position, record: number },
                (steps * step) as u64,
            ));
        }
        rows.rest.is_empty().then_some(samples)
    }

    /// Turns sorted records back into rows.
    pub fn restorer(&self) -> Restorer {
        let form = Form { syntax: self.cut.syntax, end: self.end, ..Form::default() };
        Restorer::new(self.purpose(), &self.parts, form, (Format::Records, self.format))
    }

    fn purpose(&self) -> Purpose {
        Purpose::Sort { stable: self.stable, unique: self.unique, reverse: self.reverse }
    }

    /// A converter at the start of a block. The numbers of its rows are above those of all earlier blocks.
    fn converter(&self, position: u32) -> Converter {
        let mut converter = Converter::new(Reading::default(), self.purpose(), Vec::new());
        converter.parts.clone_from(&self.parts);
        converter.columns = self.columns;
        converter.rows = u64::from(position) << 32;
        converter
    }

    fn below_top<'a>(&self, position: u32, block: &'a [u8]) -> Option<&'a [u8]> {
        block.get(if position == 0 { self.top_bytes } else { 0 }..)
    }
}
