//! Sorts some blocks in memory and cuts them into ranges.

use std::cmp::Ordering;
use std::io::{self, Write};

use super::key::Order;
use super::splitter::Splitter;
use super::{Fingerprint, Position};
use roundtable_core::dataset::{Format, Records};

/// Bytes of a record's position in a run, if the order needs it.
pub(super) const POSITION_BYTES: usize = 8;
/// Bytes of a record's length in a run.
pub(super) const LENGTH_BYTES: usize = 4;
/// Sorted records are far apart in memory: see [`Table::touch`].
const TOUCHED_AT_ONCE: usize = 64;

/// A block to sort.
#[derive(Debug, Clone, Copy)]
pub struct InputBlock<'a> {
    /// Its position among all blocks of the input.
    pub position: u32,
    /// Whole records.
    pub bytes: &'a [u8],
}

/// The part of a run that is in one range.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, serde::Serialize, serde::Deserialize)]
pub struct RunPart {
    /// Encoded bytes.
    pub bytes: u64,
    /// Records.
    pub records: u64,
}

/// The contents of a written run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Run {
    /// The size of each range, in order.
    pub parts: Vec<RunPart>,
    /// The fingerprint of the input.
    pub input: Fingerprint,
    /// The fingerprint of the records dropped, because an equal one came before them.
    pub dropped: Fingerprint,
}

/// The location of a record.
#[derive(Debug, Clone, Copy)]
struct RecordPosition {
    block: u32,
    start: u32,
    length: u32,
    record: u32,
}

/// The item that sorting moves: small, and mostly enough to compare.
#[derive(Debug, Clone, Copy)]
struct Item {
    prefix: u64,
    at: u32,
}

/// The records of some blocks.
struct Table<'a> {
    order: Order,
    blocks: &'a [InputBlock<'a>],
    positions: Vec<RecordPosition>,
    /// Keys that are not whole records, one after the other, and the end of each.
    keys: Vec<u8>,
    ends: Vec<u32>,
}

impl Table<'_> {
    fn record(&self, at: u32) -> &[u8] {
        let RecordPosition { block, start, length, .. } = self.positions[at as usize];
        &self.blocks[block as usize].bytes[start as usize..][..length as usize]
    }

    fn key(&self, at: u32) -> &[u8] {
        if self.order.is_whole() {
            return self.record(at);
        }
        let start = if at == 0 { 0 } else { self.ends[at as usize - 1] };
        &self.keys[start as usize..self.ends[at as usize] as usize]
    }

    fn position(&self, at: u32) -> Position {
        let RecordPosition { block, record, .. } = self.positions[at as usize];
        Position { block: self.blocks[block as usize].position, record }
    }

    /// Brings the records of these items into the processor's cache. In a loop this short, their misses overlap.
    fn touch<'a>(&self, items: &'a [Item]) -> &'a [Item] {
        let bytes = |item: &Item| {
            let record = self.record(item.at);
            let middle = record.get(record.len() / 2);
            record.first().unwrap_or(&0) ^ middle.unwrap_or(&0) ^ record.last().unwrap_or(&0)
        };
        std::hint::black_box(items.iter().map(bytes).fold(0, |all, bytes| all ^ bytes));
        items
    }

    fn compare(&self, one: &Item, other: &Item) -> Ordering {
        let parts = |item: &Item| (self.key(item.at), self.record(item.at), self.position(item.at));
        self.order.records(parts(one), parts(other))
    }
}

/// Sorts the records of some blocks and writes them, range by range. Beside the blocks, this needs 32 bytes of memory
/// per record and, unless keys are whole records, the keys.
///
/// # Errors
/// If the output cannot be written, or there are more than 2^32 records or bytes of keys.
pub fn sort_into_run(
    order: Order,
    format: Format,
    splitters: &[Splitter],
    blocks: &[InputBlock<'_>],
    out: &mut impl Write,
) -> io::Result<Run> {
    sort_records(
        order,
        format,
        splitters,
        (blocks, blocks.iter().map(|block| format.records(block.bytes)), 0),
        out,
    )
}

/// [`sort_into_run`], given the records of each block, and the number of records to reserve memory for.
///
/// # Errors
/// If the run can't be made or written.
pub fn sort_records<'a>(
    order: Order,
    format: Format,
    splitters: &[Splitter],
    (blocks, records, count): (&'a [InputBlock<'a>], impl Iterator<Item = Records<'a>>, usize),
    out: &mut impl Write,
) -> io::Result<Run> {
    let mut table =
        Table { order, blocks, positions: Vec::with_capacity(count), keys: Vec::new(), ends: Vec::new() };
    let (mut items, input) = collect(&mut table, format, records)?;
    // Numbers alone are sorted without branches, which is several times as fast.
    items.sort_unstable_by_key(|item| item.prefix);
    for equal in items.chunk_by_mut(|one, other| one.prefix == other.prefix) {
        equal.sort_unstable_by(|one, other| table.compare(one, other));
    }
    let mut run =
        Run { parts: vec![RunPart::default(); splitters.len() + 1], input, dropped: Fingerprint::default() };
    let mut range = 0;
    let mut last: Option<u32> = None;
    for item in items.chunks(TOUCHED_AT_ONCE).flat_map(|items| table.touch(items)) {
        let key = table.key(item.at);
        let record = table.record(item.at);
        let position = table.position(item.at);
        if order.unique && last.is_some_and(|last| table.key(last) == key) {
            run.dropped.add(record);
            continue;
        }
        last = Some(item.at);
        while splitters.get(range).is_some_and(|splitter| !splitter.is_after(order, key, record, position)) {
            range += 1;
        }
        let length = u32::try_from(record.len()).map_err(io::Error::other)?;
        out.write_all(&length.to_le_bytes())?;
        let mut bytes = LENGTH_BYTES + record.len();
        if order.needs_positions() {
            out.write_all(&position.block.to_le_bytes())?;
            out.write_all(&position.record.to_le_bytes())?;
            bytes += POSITION_BYTES;
        }
        out.write_all(record)?;
        run.parts[range].bytes += bytes as u64;
        run.parts[range].records += 1;
    }
    Ok(run)
}

/// Finds the records and their keys.
fn collect<'a>(
    table: &mut Table<'a>,
    format: Format,
    records: impl Iterator<Item = Records<'a>>,
) -> io::Result<(Vec<Item>, Fingerprint)> {
    let mut items = Vec::with_capacity(table.positions.capacity());
    let mut input = Fingerprint::default();
    let mut made = Vec::new();
    for (block, (input_block, records)) in table.blocks.iter().zip(records).enumerate() {
        let block = u32::try_from(block).map_err(io::Error::other)?;
        let base = input_block.bytes.as_ptr() as usize;
        for (record, bytes) in records.enumerate() {
            let at = u32::try_from(table.positions.len()).map_err(io::Error::other)?;
            let start = bytes.as_ptr() as usize - base;
            let number = |number: usize| u32::try_from(number).map_err(io::Error::other);
            let start = number(start)?;
            let length = number(bytes.len())?;
            let record = number(record)?;
            table.positions.push(RecordPosition { block, start, length, record });
            let key = table.order.key_of(format, bytes, &mut made);
            items.push(Item { prefix: table.order.prefix(key), at });
            if !table.order.is_whole() {
                table.keys.extend_from_slice(key);
                table.ends.push(number(table.keys.len())?);
            }
            input.add(bytes);
        }
    }
    Ok((items, input))
}
