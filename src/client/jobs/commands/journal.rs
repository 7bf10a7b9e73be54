//! What a job of a command has done: a file of the caller, with an entry for each record that has ended.
//!
//! **Guarantee.** A result is in the file before anyone sees it, so it outlasts the caller's process. A power cut costs
//! only the entries since the last [`sync`](Journal::sync). Memory holds where each output is, and no output.
//!
//! **Format.** The first line is a [`Header`] as JSON. Each entry is a line with a checksum and an [`Entry`] as JSON, then
//! the exact output and a line end. The first incomplete or damaged entry ends the journal.

use std::collections::BTreeSet;
use std::fs::{File, TryLockError};
use std::io::{self, BufRead, BufReader, Read as _, Seek as _, Write as _};
use std::path::Path;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::MAX_COMMAND_RECORDS;
use roundtable_core::codec::MAX_MESSAGE_BYTES;
use roundtable_core::id::{JobId, NodeId};
use roundtable_core::os::FileAt;
use roundtable_core::private;
use roundtable_net::future::spawn_blocking;

/// The version of the format.
const FORMAT: u32 = 1;

#[derive(Serialize, Deserialize)]
struct Header {
    roundtable_journal: u32,
    job: JobId,
    subject: String,
}

/// How a record has ended.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Entry {
    /// Its position in the input, counted from 0.
    pub(super) record: usize,
    pub(super) exit_code: Option<i32>,
    /// The name of the member, and the end of its id.
    pub(super) machine: String,
    pub(super) time_ms: u64,
    /// The version of the command on that member, if it has told one.
    pub(super) version: Option<u32>,
    /// `None`: the record has succeeded.
    pub(super) error: Option<String>,
    /// The length of the output.
    pub(super) bytes: usize,
}

#[derive(Debug, Clone, Copy, Default)]
enum RecordState {
    #[default]
    Missing,
    /// The record has failed, and the job goes on without it.
    Skipped,
    Output {
        start: u64,
        bytes: u32,
    },
}

#[derive(Debug, Default)]
struct Index {
    states: Vec<RecordState>,
    /// Where the next entry begins.
    end: u64,
    results: u64,
    failures: u64,
    output_bytes: u64,
    /// The machines that have made results, each with its version of the command.
    versions: BTreeSet<(String, u32)>,
    is_closed: bool,
}

impl Index {
    fn state(&self, record: usize) -> RecordState {
        self.states.get(record).copied().unwrap_or_default()
    }

    fn set(&mut self, record: usize, state: RecordState) {
        self.states.resize(self.states.len().max(record + 1), RecordState::Missing);
        self.states[record] = state;
    }

    /// Adds the entry that ends at `end`.
    fn add(&mut self, entry: Entry, end: u64) {
        self.end = end;
        if entry.error.is_some() {
            self.failures += 1;
            return;
        }
        let bytes = u32::try_from(entry.bytes).expect("an output fits into a message");
        self.set(entry.record, RecordState::Output { start: end - 1 - u64::from(bytes), bytes });
        self.results += 1;
        self.output_bytes += u64::from(bytes);
        self.versions.extend(entry.version.map(|version| (entry.machine, version)));
    }
}

/// An open journal, locked against other processes. One task appends to it, and another may read it meanwhile.
#[derive(Debug)]
pub struct Journal {
    file: Arc<File>,
    pub(super) job: JobId,
    max_output_bytes: u64,
    index: watch::Sender<Index>,
}

impl Journal {
    /// Begins a journal in a new file. `subject` identifies the command and the input.
    ///
    /// # Errors
    /// If the file exists, or can't be locked or written.
    pub fn create(path: &Path, subject: &str) -> io::Result<Self> {
        let file = locked(private::file().read(true).create_new(true).open(path)?)?;
        let job = JobId(rand::random());
        let header = Header { roundtable_journal: FORMAT, job, subject: subject.to_owned() };
        let line = serde_json::to_string(&header)? + "\n";
        FileAt(&file, 0).write_all(line.as_bytes()).inspect_err(|_| drop(std::fs::remove_file(path)))?;
        Ok(Self::new(file, job, Index { end: line.len() as u64, ..Index::default() }))
    }

    /// Continues a journal of this subject. Reads all of it, and blocks the thread meanwhile.
    ///
    /// # Errors
    /// If the file can't be locked or read, or is not a journal of this subject.
    pub fn resume(path: &Path, subject: &str) -> io::Result<Self> {
        let file = locked(File::options().read(true).write(true).open(path)?)?;
        let mut reader = BufReader::new(&file);
        let header = serde_json::from_slice::<Header>(&read_line(&mut reader)?).ok();
        let header = header.filter(|header| header.roundtable_journal == FORMAT);
        let header = header.ok_or_else(|| io::Error::other("it is not the journal of a job"))?;
        if header.subject != subject {
            return Err(io::Error::other("it belongs to another input or another command"));
        }
        let mut index = Index { end: reader.stream_position()?, ..Index::default() };
        while let Some(entry) = read_entry(&mut reader)? {
            index.add(entry, reader.stream_position()?);
        }
        file.set_len(index.end)?;
        Ok(Self::new(file, header.job, Index { failures: 0, ..index }))
    }

    /// A journal that ends with this process.
    pub(in crate::jobs) fn temporary(job: JobId, max_output_bytes: u64) -> io::Result<Self> {
        Ok(Self { max_output_bytes, ..Self::new(tempfile::tempfile()?, job, Index::default()) })
    }

    fn new(file: File, job: JobId, index: Index) -> Self {
        Self { file: file.into(), job, max_output_bytes: u64::MAX, index: watch::Sender::new(index) }
    }

    /// Records that have succeeded.
    pub fn results(&self) -> u64 {
        self.index.borrow().results
    }

    /// Records that have failed since the journal was opened.
    pub fn failures(&self) -> u64 {
        self.index.borrow().failures
    }

    /// Waits for the output of a record, which is empty if the job goes on without it. `None`: the job has ended
    /// before it.
    ///
    /// # Errors
    /// If the journal can't be read.
    pub async fn output(&self, record: usize) -> io::Result<Option<Vec<u8>>> {
        let is_known =
            |index: &Index| index.is_closed || !matches!(index.state(record), RecordState::Missing);
        let state = self.index.subscribe().wait_for(is_known).await.map(|index| index.state(record));
        match state.unwrap_or_default() {
            RecordState::Missing => Ok(None),
            RecordState::Skipped | RecordState::Output { bytes: 0, .. } => Ok(Some(Vec::new())),
            RecordState::Output { start, bytes } => {
                let file = Arc::clone(&self.file);
                let mut output = vec![0; bytes as usize];
                spawn_blocking(move || FileAt(&file, start).read_exact(&mut output).map(|()| Some(output)))
                    .await?
            }
        }
    }

    /// Puts the entries so far on disk.
    ///
    /// # Errors
    /// If the sync fails.
    pub async fn sync(&self) -> io::Result<()> {
        let file = Arc::clone(&self.file);
        spawn_blocking(move || roundtable_core::os::or_plain_sync(&file, file.sync_data())).await?
    }

    pub(super) fn has_result(&self, record: usize) -> bool {
        matches!(self.index.borrow().state(record), RecordState::Output { .. })
    }

    /// Whether the results are of another command than members have now. Machines may differ from each other, so a new
    /// member counts only if no member has a known version.
    pub(super) fn differs_from(&self, versions: &[(NodeId, u32)]) -> bool {
        let made = &self.index.borrow().versions;
        let has_worked = |node: &NodeId| made.iter().any(|(machine, _)| machine.ends_with(&node.short()));
        let (known, new): (Vec<_>, Vec<_>) =
            versions.iter().partition(|(_, version)| made.iter().any(|(_, old)| old == version));
        !made.is_empty()
            && new.into_iter().any(|(node, _): &(NodeId, u32)| known.is_empty() || has_worked(node))
    }

    pub(super) async fn append(&self, entry: Entry, output: &[u8]) -> io::Result<()> {
        let entry = Entry { bytes: output.len(), ..entry };
        if self.index.borrow().output_bytes + output.len() as u64 > self.max_output_bytes {
            return Err(io::Error::other(format!("it is longer than {} bytes", self.max_output_bytes)));
        }
        let json = serde_json::to_string(&entry)? + "\n";
        let bytes = [checksum(json.as_bytes(), output).as_bytes(), json.as_bytes(), output, b"\n"].concat();
        let file = Arc::clone(&self.file);
        let start = self.index.borrow().end;
        let end = start + bytes.len() as u64;
        spawn_blocking(move || FileAt(&file, start).write_all(&bytes)).await??;
        self.index.send_modify(|index| index.add(entry, end));
        Ok(())
    }

    /// Lets the reader pass a failed record.
    pub(super) fn skip(&self, record: usize) {
        self.index.send_modify(|index| index.set(record, RecordState::Skipped));
    }

    /// Tells the reader that no more entries come.
    pub(super) fn close(&self) {
        self.index.send_modify(|index| index.is_closed = true);
    }
}

fn locked(file: File) -> io::Result<File> {
    match file.try_lock() {
        Err(TryLockError::WouldBlock) => Err(io::Error::other("its job is still running")),
        // Some network file systems have no locks.
        Ok(()) | Err(TryLockError::Error(_)) => Ok(file),
    }
}

/// The beginning of an entry's line.
fn checksum(json: &[u8], output: &[u8]) -> String {
    format!("{:08x} ", crc32c::crc32c_append(crc32c::crc32c(json), output))
}

fn read_line(reader: &mut impl BufRead) -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    reader.take(MAX_MESSAGE_BYTES as u64).read_until(b'\n', &mut line)?;
    Ok(line)
}

/// The next entry, if it is whole.
fn read_entry(reader: &mut impl BufRead) -> io::Result<Option<Entry>> {
    let line = read_line(reader)?;
    let (sum, json) = line.split_at(line.iter().position(|byte| *byte == b'{').unwrap_or(0));
    let is_possible = |it: &Entry| it.bytes <= MAX_MESSAGE_BYTES && (it.record as u64) < MAX_COMMAND_RECORDS;
    let Some(entry) = serde_json::from_slice(json).ok().filter(is_possible) else { return Ok(None) };
    let mut output = Vec::new();
    reader.take(entry.bytes as u64 + 1).read_to_end(&mut output)?;
    let is_whole = output.pop() == Some(b'\n') && output.len() == entry.bytes;
    Ok((is_whole && sum == checksum(json, &output).as_bytes()).then_some(entry))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_journal_that_is_cut_or_damaged_anywhere_keeps_the_entries_before() {
        let directory = tempfile::tempdir().unwrap();
        let (path, outputs) = (directory.path().join("journal"), [&b"a\n\n"[..], b"", b"\0\xff{"]);
        let journal = Journal::create(&path, "it").unwrap();
        let length = || usize::try_from(path.metadata().unwrap().len()).unwrap();
        let (header, mut ends) = (length(), Vec::new());
        for (record, output) in outputs.iter().enumerate() {
            journal.append(Entry { record, ..Entry::default() }, output).await.unwrap();
            ends.push(length());
        }
        assert!(Journal::resume(&path, "it").unwrap_err().to_string().contains("still running"));
        // Windows lets no other handle read a locked file.
        drop(journal);
        let whole = std::fs::read(&path).unwrap();
        for at in header..whole.len() {
            let mut damaged = whole.clone();
            damaged[at] ^= 1;
            for bytes in [&whole[..at], &damaged] {
                let copy = tempfile::NamedTempFile::new().unwrap();
                std::fs::write(&copy, bytes).unwrap();
                let journal = Journal::resume(copy.path(), "it").unwrap();
                journal.close();
                for (record, output) in outputs.into_iter().enumerate() {
                    let expected = (ends[record] <= at).then_some(output);
                    assert_eq!(journal.output(record).await.unwrap().as_deref(), expected, "at {at}");
                }
            }
        }
    }
}
