//! Merges sorted runs into blocks, on a worker or in the caller of a sort.

use bytes::Bytes;

use super::shuffle::{CutShort, Filler, NotTaken};
use roundtable_compute::sort::{Fingerprint, Merge, MergeError, Order};
use roundtable_compute::table::Restorer;
use roundtable_core::dataset::Format;
use roundtable_wire::{MAX_TOLD_KEY_BYTES, RunRef, WorkError};

/// Checksums of a merged range.
#[derive(Debug)]
pub struct Summed {
    /// The checksum of the records that were written.
    pub output: Fingerprint,
    /// The checksum of the records that were dropped.
    pub dropped: Fingerprint,
    /// The first and the last key, shortened. `None`: the range is empty.
    pub ends: Option<(Bytes, Bytes)>,
}

/// `E`: the error of a source.
#[derive(Debug)]
pub enum Failed<E> {
    /// The merge itself has failed, or one of its sources.
    Merge(MergeError<E>),
    /// A record is no row with a key.
    NoRow,
    /// The receiver of the blocks is gone.
    NotTaken,
}

impl Failed<CutShort> {
    /// The error of a merge of these runs.
    pub fn among(self, runs: &[RunRef]) -> WorkError {
        match self {
            Self::Merge(MergeError::Source { at, .. }) => WorkError::RunLost { task: runs[at].task },
            Self::Merge(_) | Self::NoRow => WorkError::UnexpectedAnswer,
            Self::NotTaken => WorkError::Ended,
        }
    }
}

impl<E> From<MergeError<E>> for Failed<E> {
    fn from(error: MergeError<E>) -> Self {
        Self::Merge(error)
    }
}

impl<E> From<NotTaken> for Failed<E> {
    fn from(_: NotTaken) -> Self {
        Self::NotTaken
    }
}

/// Merges sources into blocks. Blocks the thread.
///
/// # Errors
/// If a source fails, or a block is not taken.
pub fn merge<E>(
    order: Order,
    format: Format,
    mut restorer: Option<Restorer>,
    sources: Vec<impl Iterator<Item = Result<Bytes, E>>>,
    mut filler: Filler,
) -> Result<Summed, Failed<E>> {
    let mut merge = Merge::new(order, format, sources)?;
    let mut output = Fingerprint::default();
    let mut dropped = Fingerprint::default();
    let mut first_key = None;
    let mut row = Vec::new();
    let told = |key: &[u8]| Bytes::copy_from_slice(&key[..key.len().min(MAX_TOLD_KEY_BYTES)]);
    while let Some(merged) = merge.next_record()? {
        first_key.get_or_insert_with(|| told(merged.key));
        if let Some(restorer) = &mut restorer {
            row.clear();
            restorer.record(merged.record, &mut row).ok_or(Failed::NoRow)?;
            if row.is_empty() {
                dropped.add(merged.record);
                continue;
            }
            filler.push_row(&row)?;
        } else {
            filler.push(merged.record)?;
        }
        output.add(merged.record);
    }
    let ends = first_key.zip(merge.last_key().map(told));
    filler.finish()?;
    Ok(Summed { output, dropped: dropped.and(merge.dropped()), ends })
}
