//! Groups that are too long to pass to a program at once.

use std::fmt;

use super::TaskError;
use super::batch::{Groups, MAX_BATCH_BYTES, Records};
use super::program::ProgramError;

/// Approximate bytes of values per piece; one more value may exceed it.
pub(super) const PIECE_BYTES: usize = MAX_BATCH_BYTES;
/// Longest part of a key in an error, in bytes.
const NAMED_KEY_BYTES: usize = 64;

/// A group longer than [`MAX_GROUP_BYTES`](super::MAX_GROUP_BYTES). The program reads its values in pieces and returns
/// records as it makes them, so it needs to hold few of either at a time.
pub struct LongGroup<'a> {
    key: &'a [u8],
    pieces: Pieces<'a>,
    receiver: RecordReceiver<'a>,
}

/// Replaces its argument's content by the next values; `false`: there are no more.
type Pull<'a> = dyn FnMut(&mut Groups) -> Result<bool, TaskError> + 'a;
type Take<'a> = dyn FnMut(&Records) -> Result<(), TaskError> + 'a;

/// The values of a long group.
pub(super) struct Pieces<'a> {
    pull: &'a mut Pull<'a>,
    failed: Option<TaskError>,
}

/// Receives the records made from a long group.
pub(super) struct RecordReceiver<'a> {
    take: &'a mut Take<'a>,
    failed: Option<TaskError>,
}

impl<'a> LongGroup<'a> {
    pub(super) fn new(key: &'a [u8], pull: &'a mut Pull<'a>, take: &'a mut Take<'a>) -> Self {
        Self { key, pieces: Pieces { pull, failed: None }, receiver: RecordReceiver { take, failed: None } }
    }

    /// The group's key.
    pub fn key(&self) -> &[u8] {
        self.key
    }

    /// Replaces the content of `piece` by the next values, as one group; `false`: there are no more.
    pub fn next_piece(&mut self, piece: &mut Groups) -> bool {
        self.pieces.next(piece)
    }

    /// Takes all records out of `records`, and leaves it empty.
    pub fn take(&mut self, records: &mut Records) {
        self.receiver.take(records);
    }

    pub(super) fn split(&mut self) -> (&[u8], &mut Pieces<'a>, &mut RecordReceiver<'a>) {
        (self.key, &mut self.pieces, &mut self.receiver)
    }

    /// The error for a program that cannot reduce such a group. Reads the whole group to report its length.
    pub fn too_long(&mut self) -> ProgramError {
        let mut piece = Groups::default();
        let mut bytes = self.key.len() as u64;
        while self.next_piece(&mut piece) {
            bytes += (piece.bytes().len() - self.key.len()) as u64;
        }
        let named = &self.key[..self.key.len().min(NAMED_KEY_BYTES)];
        ProgramError::GroupTooLong { key: named.escape_ascii().to_string(), bytes }
    }

    /// An error outside the program, if there was one.
    pub(super) fn failed(self) -> Option<TaskError> {
        self.pieces.failed.or(self.receiver.failed)
    }
}

impl Pieces<'_> {
    pub(super) fn next(&mut self, piece: &mut Groups) -> bool {
        if self.failed.is_some() {
            return false;
        }
        match (self.pull)(piece) {
            Ok(is_there) => is_there,
            Err(error) => {
                self.failed = Some(error);
                false
            }
        }
    }
}

impl RecordReceiver<'_> {
    pub(super) fn take(&mut self, records: &mut Records) {
        if self.failed.is_none() {
            self.failed = (self.take)(records).err();
        }
        records.clear();
    }
}

impl fmt::Debug for LongGroup<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LongGroup").field("key", &self.key.escape_ascii().to_string()).finish_non_exhaustive()
    }
}
