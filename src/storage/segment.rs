//! The log segment that is being written, and its write errors.

use std::io;
use std::path::{Path, PathBuf};

use super::StoreStats;
use super::disk::{Disk, File};
use super::tail::DirectWriter;
use roundtable_core::data_dir::is_full;
use roundtable_core::mutation::{Mutation, planted};

const SEGMENT_SUFFIX: &str = ".log";
/// Size of one read or write of bulk data.
pub(super) const CHUNK_BYTES: usize = 1024 * 1024;

/// Why a write failed.
#[derive(Debug)]
pub(super) enum WriteError {
    /// The disk is full. Nothing was written; the caller may retry.
    Full(io::Error),
    /// The contents of the disk are unknown: nothing more may be written.
    Failed(io::Error),
}

impl WriteError {
    /// For any operation except a sync: a failed sync may have lost data.
    pub(super) fn of(error: io::Error) -> Self {
        if is_full(&error) { Self::Full(error) } else { Self::Failed(error) }
    }

    pub(super) fn into_error(self) -> io::Error {
        match self {
            Self::Full(error) | Self::Failed(error) => error,
        }
    }
}

pub(super) fn segment_name(number: u64) -> String {
    format!("{number:010}{SEGMENT_SUFFIX}")
}

pub(super) fn segment_number(name: &str) -> Option<u64> {
    name.strip_suffix(SEGMENT_SUFFIX)?.parse().ok().filter(|number| segment_name(*number) == name)
}

/// A finished segment.
#[derive(Debug, Clone, Copy)]
pub(super) struct Segment {
    pub(super) number: u64,
    /// Length of the file.
    pub(super) bytes: u64,
    /// Whether it begins with a valid summary.
    pub(super) has_summary: bool,
}

/// The segment that is being written.
#[derive(Debug)]
pub(super) struct OpenSegment {
    pub(super) number: u64,
    pub(super) path: PathBuf,
    pub(super) file: Box<dyn File>,
    /// Offset of the next record.
    pub(super) offset: u64,
    /// Up to this offset, the file's blocks are allocated.
    // Invariant: offset <= allocated. Otherwise allocating would overwrite records with zeros.
    pub(super) allocated: u64,
    /// Offset after the summary that begins the segment.
    pub(super) begin: u64,
    /// Whether it begins with a valid summary.
    pub(super) has_summary: bool,
    /// Writes past the page cache, if the file system can do that.
    pub(super) tail: Option<DirectWriter>,
}

impl OpenSegment {
    /// Creates an empty segment.
    pub(super) fn empty(disk: &dyn Disk, dir: &Path, number: u64) -> io::Result<Self> {
        let path = dir.join(segment_name(number));
        let file = disk.create(&path)?;
        let tail = DirectWriter::open(disk, &path, &*file, 0);
        Ok(Self { number, path, file, offset: 0, allocated: 0, begin: 0, has_summary: false, tail })
    }

    /// Continues the last segment after its last valid record.
    ///
    /// The bytes just read may be in memory only: a failed sync leaves them there and doesn't write them again. So this
    /// function rewrites them before any caller relies on them. A full disk that copies on write, such as btrfs, has no
    /// space for that: then it must return the same bytes when they are no longer in memory.
    pub(super) fn resume(
        disk: &dyn Disk,
        dir: &Path,
        segment: Segment,
        end: u64,
        buffer: &mut Vec<u8>,
        stats: &mut StoreStats,
    ) -> io::Result<Self> {
        let path = dir.join(segment_name(segment.number));
        let file = disk.open(&path)?;
        match each_chunk(&*file, end, buffer, |chunk, at| file.write_all_at(chunk, at)) {
            Ok(()) => file.sync()?,
            Err(error) if is_full(&error) && is_on_disk(&*file, end, buffer)? => {}
            Err(error) => return Err(error),
        }
        stats.fsyncs += 1;
        stats.bytes_written += end;
        let tail = DirectWriter::open(disk, &path, &*file, end);
        let Segment { number, bytes, has_summary } = segment;
        Ok(Self { number, path, file, offset: end, allocated: bytes.max(end), begin: 0, has_summary, tail })
    }

    /// Appends a record and waits until it is durable.
    pub(super) fn write(&mut self, record: &[u8]) -> Result<(), WriteError> {
        let end = self.offset + record.len() as u64;
        let written = match self.tail.as_mut().map(|tail| tail.write(record)) {
            Some(Ok(written)) => written,
            Some(Err(error)) if !is_refusal(&error) => return Err(WriteError::of(error)),
            Some(Err(_)) | None => {
                self.tail = None;
                self.file.write_all_at(record, self.offset).map_err(WriteError::of)?;
                self.file.sync().map_err(WriteError::Failed)?;
                end
            }
        };
        self.offset = end;
        if !planted(Mutation::AllocationNotAdvanced) {
            self.allocated = self.allocated.max(written);
        }
        debug_assert!(self.offset <= self.allocated);
        Ok(())
    }

    /// Truncates the file after a write to a full disk, which may have lengthened it.
    pub(super) fn trim(&self) -> Result<(), WriteError> {
        if self.file.size().is_ok_and(|size| size > self.allocated) {
            self.file.set_size(self.allocated).map_err(WriteError::Failed)?;
        }
        Ok(())
    }

    /// Allocates up to `bytes` more, within the limit. Returns how many.
    pub(super) fn fill(&mut self, bytes: u64, limit: u64) -> io::Result<u64> {
        debug_assert!(self.offset <= self.allocated);
        let bytes = bytes.min(limit.saturating_sub(self.allocated));
        zeros(&*self.file, self.allocated, bytes)?;
        self.allocated += bytes;
        Ok(bytes)
    }
}

/// Reads a file up to `end`, and passes on each chunk with its offset.
fn each_chunk(
    file: &dyn File,
    end: u64,
    buffer: &mut Vec<u8>,
    mut take: impl FnMut(&[u8], u64) -> io::Result<()>,
) -> io::Result<()> {
    let mut at = 0;
    while at < end {
        buffer.resize(CHUNK_BYTES.min(usize::try_from(end - at).unwrap_or(CHUNK_BYTES)), 0);
        let read = file.read_full_at(buffer, at)?;
        if read == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        take(&buffer[..read], at)?;
        at += read as u64;
    }
    Ok(())
}

/// Whether the disk has, up to `end`, the bytes that reading the file returns now.
fn is_on_disk(file: &dyn File, end: u64, buffer: &mut Vec<u8>) -> io::Result<bool> {
    let mut checksum = || {
        let mut sum = 0;
        let add = |chunk: &[u8], _| {
            sum = crc32c::crc32c_append(sum, chunk);
            Ok(())
        };
        each_chunk(file, end, buffer, add).map(|()| sum)
    };
    let in_memory = checksum()?;
    file.sync()?;
    file.evict();
    Ok(checksum()? == in_memory)
}

/// Whether the file system refuses direct writes, or wants another alignment. Nothing was written.
fn is_refusal(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported)
}

pub(super) fn zeros(file: &dyn File, at: u64, bytes: u64) -> io::Result<()> {
    file.write_all_at(&vec![0; usize::try_from(bytes).unwrap_or(0)], at)
}
