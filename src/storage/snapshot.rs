//! Writes a snapshot to a file of its own.
//!
//! Until a record names the file, nothing needs it: a crash, a full disk or a failed sync loses nothing.

use std::borrow::Cow;
use std::path::Path;

use super::StoreStats;
use super::dir::TEMP_SUFFIX;
use super::disk::{Disk, File, SYNC_BYTES};
use super::format::{self, SnapshotFile, StateDescription};
use super::segment::WriteError;

/// Writes a snapshot with the data that `next` returns until `None`. `sequence` distinguishes the file from others of the
/// replica at the same index. The contents are then on the disk; the name is, once the directory is synced.
pub(super) fn write_snapshot<'d>(
    disk: &dyn Disk,
    dir: &Path,
    description: &StateDescription<'_>,
    sequence: u64,
    stats: &mut StoreStats,
    next: impl FnMut() -> Option<Cow<'d, [u8]>>,
) -> Result<SnapshotFile, WriteError> {
    let StateDescription { partition, replica, index, term, .. } = *description;
    let named = SnapshotFile { index, term, sequence, bytes: 0, checksum: 0 };
    let name = named.name(partition, replica);
    let unfinished = dir.join(format!("{name}{TEMP_SUFFIX}"));
    let written = disk.create(&unfinished).map_err(WriteError::of).and_then(|file| {
        let (bytes, checksum) = fill(&*file, description, stats, next)?;
        Ok(SnapshotFile { bytes, checksum, ..named })
    });
    match written {
        Err(WriteError::Full(error)) => {
            disk.remove(&unfinished).map_err(WriteError::Failed)?;
            Err(WriteError::Full(error))
        }
        Err(error) => Err(error),
        Ok(written) => {
            disk.rename(&unfinished, &dir.join(name)).map_err(WriteError::of)?;
            Ok(written)
        }
    }
}

/// Returns the length of the file, and the checksum in its header.
fn fill<'d>(
    file: &dyn File,
    description: &StateDescription<'_>,
    stats: &mut StoreStats,
    mut next: impl FnMut() -> Option<Cow<'d, [u8]>>,
) -> Result<(u64, u32), WriteError> {
    let description = format::encode_description(description);
    let begin = format::state_head_bytes(&description);
    let mut end = begin;
    let mut synced = begin;
    let mut data_checksum = 0;
    let mut sync = |written: u64| {
        file.sync().map_err(WriteError::of)?;
        file.evict();
        stats.fsyncs += 1;
        stats.bytes_written += written;
        Ok(())
    };
    while let Some(data) = next() {
        file.write_all_at(&data, end).map_err(WriteError::of)?;
        end += data.len() as u64;
        data_checksum = crc32c::crc32c_append(data_checksum, &data);
        if end - synced >= SYNC_BYTES {
            sync(end - synced)?;
            synced = end;
        }
    }
    // The header comes last, because it has the length and the checksum of the data.
    let (head, checksum) = format::state_head(&description, end - begin, data_checksum);
    file.write_all_at(&head, 0).map_err(WriteError::of)?;
    sync(end - synced + begin)?;
    Ok((end, checksum))
}
