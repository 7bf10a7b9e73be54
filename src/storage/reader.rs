//! Reads whole files when a store is opened.

use std::io;
use std::path::Path;

use super::disk::Disk;
use super::format::{self, SnapshotFile};
use super::names::is_snapshot;
use super::replay::{Finding, Replay};
use super::segment::{CHUNK_BYTES, segment_number};
use roundtable_core::data_dir::Progress;
use roundtable_core::id::{PartitionId, ReplicaId};
use roundtable_replication::StoredSnapshot;

pub(super) const STATE_SUFFIX: &str = ".state";
/// Size of the pieces that are replaced by zeros if the disk cannot read them.
const UNREADABLE_BYTES: usize = 4096;

/// Reads files and reports progress.
pub(super) struct FileReader<'a> {
    disk: &'a dyn Disk,
    path: &'a Path,
    progress: &'a mut dyn FnMut(Progress),
    done: Progress,
    /// Contents of the last file read.
    pub(super) buffer: Vec<u8>,
}

impl<'a> FileReader<'a> {
    pub(super) fn new(disk: &'a dyn Disk, path: &'a Path, progress: &'a mut dyn FnMut(Progress)) -> Self {
        Self { disk, path, progress, done: Progress::default(), buffer: Vec::new() }
    }

    /// Adds up the bytes to read.
    pub(super) fn measure(&mut self, names: &[String]) -> io::Result<()> {
        for name in names {
            if segment_number(name).is_some() || is_snapshot(name) {
                self.done.total += self.disk.open(&self.path.join(name))?.size()?;
            }
        }
        (self.progress)(self.done);
        Ok(())
    }

    /// Reads a whole file. Unreadable parts become zeros.
    pub(super) fn read(&mut self, name: &str, findings: &mut Vec<Finding>) -> io::Result<()> {
        let file = self.disk.open(&self.path.join(name))?;
        let size = usize::try_from(file.size()?).map_err(io::Error::other)?;
        self.buffer.resize(size, 0);
        for (number, chunk) in self.buffer.chunks_mut(CHUNK_BYTES).enumerate() {
            let at = (number * CHUNK_BYTES) as u64;
            match file.read_full_at(chunk, at) {
                Ok(read) if read < chunk.len() => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(_) => {}
                Err(error) if is_unreadable(&error) => {
                    for (number, piece) in chunk.chunks_mut(UNREADABLE_BYTES).enumerate() {
                        let offset = at + (number * UNREADABLE_BYTES) as u64;
                        match file.read_full_at(piece, offset) {
                            Err(error) if is_unreadable(&error) => {
                                piece.fill(0);
                                findings.push(Finding::Unreadable { file: name.to_owned(), offset });
                            }
                            result => _ = result?,
                        }
                    }
                }
                Err(error) => return Err(error),
            }
            self.done.read += chunk.len() as u64;
            (self.progress)(self.done);
        }
        Ok(())
    }

    /// Reads the snapshots of all replicas. A replica with a missing or wrong snapshot is damaged.
    pub(super) fn states(&mut self, replay: &mut Replay) -> io::Result<()> {
        let outlines = replay.index.summary.replicas.clone();
        for (partition, outline) in outlines {
            // A new buffer: it becomes the snapshot's data, and a segment's buffer would be far too long.
            self.buffer = Vec::new();
            let Some(expected) = outline.state else { continue };
            let name = expected.name(partition, outline.replica);
            let state = match self.read(&name, &mut replay.findings) {
                Ok(()) => read_state(std::mem::take(&mut self.buffer), &expected, partition, outline.replica),
                Err(error) if error.kind() == io::ErrorKind::NotFound => None,
                Err(error) => return Err(error),
            };
            if state.is_none() {
                replay.findings.push(Finding::State { partition, file: name });
                replay.mark_damaged(partition);
            }
            if let Some(replica) = replay.stored.replicas.get_mut(&partition) {
                replica.state = state;
            }
        }
        replay.strip_damaged();
        Ok(())
    }
}

fn read_state(
    mut file: Vec<u8>,
    expected: &SnapshotFile,
    partition: PartitionId,
    replica: ReplicaId,
) -> Option<StoredSnapshot> {
    let (description, data) = format::read_state(&file, expected)?;
    let is_it = (description.partition, description.replica) == (partition, replica)
        && (description.index, description.term) == (expected.index, expected.term);
    let header = description.header.to_vec();
    file.drain(..data);
    is_it.then_some(StoredSnapshot { index: expected.index, term: expected.term, header, data: file })
}

/// Whether the medium is bad, as opposed to any other error.
fn is_unreadable(error: &io::Error) -> bool {
    error.raw_os_error().is_some_and(|code| roundtable_core::os::BAD_MEDIUM.contains(&code))
}
