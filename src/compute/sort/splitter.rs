//! The boundaries between ranges.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};

use super::Position;
use super::key::Order;
use roundtable_core::dataset::Format;

/// Longest key or record in a splitter, in bytes. Longer ones are cut: a splitter need not be a record, but only fall
/// between two.
pub const MAX_SPLITTER_KEY_BYTES: usize = 256;

/// The beginning of a range: records that are not lower, in the order of the output, belong to this range or a later
/// one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Splitter {
    #[serde(with = "roundtable_core::codec::bytes")]
    key: Vec<u8>,
    /// Empty unless records with equal keys are compared as a whole.
    #[serde(with = "roundtable_core::codec::bytes")]
    record: Vec<u8>,
    /// The position of the range's first record among equal ones.
    position: Position,
}

/// A record that represents others around it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sample {
    splitter: Splitter,
    /// The bytes that it represents.
    weight: u64,
}

impl Sample {
    /// A sample for a sort of whole records: the beginning of one, which represents `weight` bytes.
    pub(crate) fn of(start: &[u8], position: Position, weight: u64) -> Self {
        Self { splitter: Splitter::new(Order::default(), start, start, position), weight }
    }
}

impl Splitter {
    fn new(order: Order, key: &[u8], record: &[u8], position: Position) -> Self {
        let cut = |bytes: &[u8]| bytes[..bytes.len().min(MAX_SPLITTER_KEY_BYTES)].to_vec();
        let record = if order.has_last_resort() { cut(record) } else { Vec::new() };
        // With `unique` one of several equal keys remains, so all must be in one range.
        let position = if order.unique { Position::default() } else { position };
        Self { key: cut(key), record, position }
    }

    /// Whether the splitter comes after a record.
    pub(super) fn is_after(&self, order: Order, key: &[u8], record: &[u8], position: Position) -> bool {
        let position = if order.unique { Position::default() } else { position };
        order.records((key, record, position), (&self.key, &self.record, self.position)) == Ordering::Less
    }

    /// Whether the splitter is within the limits. Check this for splitters from other nodes.
    pub fn is_sound(&self) -> bool {
        self.key.len() <= MAX_SPLITTER_KEY_BYTES && self.record.len() <= MAX_SPLITTER_KEY_BYTES
    }

    fn compare(&self, order: Order, other: &Self) -> Ordering {
        order.records((&self.key, &self.record, self.position), (&other.key, &other.record, other.position))
    }
}

/// Samples at most `count` records of a block, evenly spaced.
pub fn sample(order: Order, format: Format, block: u32, bytes: &[u8], count: usize) -> Vec<Sample> {
    let records = format.records(bytes).count();
    let count = count.clamp(1, records.max(1));
    let weight = (bytes.len() / count) as u64;
    let mut made = Vec::new();
    let mut picked = Vec::with_capacity(count);
    for (record, content) in format.records(bytes).enumerate() {
        // The middle record of each of `count` sections.
        if (2 * picked.len() + 1) * records / (2 * count) == record {
            let position = Position { block, record: u32::try_from(record).unwrap_or(u32::MAX) };
            let key = order.key_of(format, content, &mut made);
            let splitter = Splitter::new(order, key, content, position);
            picked.push(Sample { splitter, weight });
        }
    }
    picked
}

/// Cuts the sampled input into ranges of about equal size: at most `ranges`, fewer if the samples are too few or too
/// similar.
pub fn splitters(order: Order, mut samples: Vec<Sample>, ranges: usize) -> Vec<Splitter> {
    samples.sort_by(|one, other| one.splitter.compare(order, &other.splitter));
    let total: u64 = samples.iter().map(|sample| sample.weight).sum();
    let mut chosen: Vec<Splitter> = Vec::new();
    let mut before = 0;
    for Sample { splitter, weight } in samples {
        let boundary = u128::from(total) * (chosen.len() as u128 + 1) / ranges.max(1) as u128;
        let is_new = chosen.last().is_none_or(|last| last.compare(order, &splitter) == Ordering::Less);
        if chosen.len() + 1 < ranges && u128::from(before) >= boundary && is_new {
            chosen.push(splitter);
        }
        before += weight;
    }
    chosen
}
