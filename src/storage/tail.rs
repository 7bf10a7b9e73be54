//! Appends to a segment past the page cache.
//!
//! **Problem.** A node commits thousands of times a second, a few kilobytes each. Through the page cache, each commit
//! is copied into pages that are never read, and the kernel must then find, mark and write them. That takes two fifths
//! of the CPU time of a commit.
//!
//! **Method.** Write the records directly from our own memory to the device, so that they are durable when the write
//! returns ([`Disk::open_durable`]). Such writes consist of whole blocks. So keep the last, partly filled block in
//! memory and write it again with the next record. Zeros fill the rest of it.

use std::io;
use std::path::Path;

use super::disk::{BLOCK_BYTES, Disk, File};

/// The buffer is shrunk to this size after each write.
const KEPT_BYTES: usize = 256 * 1024;

/// Appends durable records to a file.
#[derive(Debug)]
pub(super) struct DirectWriter {
    file: Box<dyn File>,
    /// The file, written in whole blocks; `begin` is the offset of the next one.
    begin: u64,
    /// The contents of the last, partly filled block. The next record follows them.
    partial: Vec<u8>,
    /// The blocks of one write, at an aligned address.
    buffer: Vec<u8>,
}

impl DirectWriter {
    /// Appends to a file from `offset` on. `None`: not supported here, or the file cannot be read.
    pub(super) fn open(disk: &dyn Disk, path: &Path, cached: &dyn File, offset: u64) -> Option<Self> {
        let file = disk.open_durable(path)?;
        let begin = offset - offset % BLOCK_BYTES as u64;
        let mut partial = vec![0; usize::try_from(offset - begin).ok()?];
        let read = cached.read_full_at(&mut partial, begin).ok()?;
        (read == partial.len()).then_some(Self { file, begin, partial, buffer: Vec::new() })
    }

    /// Appends a record. Returns the offset up to which the file was written.
    ///
    /// # Errors
    /// The record counts as not written: the next one replaces it.
    pub(super) fn write(&mut self, record: &[u8]) -> io::Result<u64> {
        let end = self.partial.len() + record.len();
        let length = end.next_multiple_of(BLOCK_BYTES);
        if self.buffer.len() < length + BLOCK_BYTES {
            self.buffer.resize(length + BLOCK_BYTES, 0);
        }
        let aligned = self.buffer.as_ptr().align_offset(BLOCK_BYTES);
        let blocks = &mut self.buffer[aligned..aligned + length];
        blocks[..self.partial.len()].copy_from_slice(&self.partial);
        blocks[self.partial.len()..end].copy_from_slice(record);
        blocks[end..].fill(0);
        self.file.write_all_at(blocks, self.begin)?;
        let written = self.begin + length as u64;
        let full = end - end % BLOCK_BYTES;
        self.partial.clear();
        self.partial.extend_from_slice(&blocks[full..end]);
        self.begin += full as u64;
        self.buffer.truncate(KEPT_BYTES);
        self.buffer.shrink_to(KEPT_BYTES);
        Ok(written)
    }
}
