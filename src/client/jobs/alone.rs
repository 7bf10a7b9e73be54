//! Sorts in the caller's own process. A swarm of one member has no work to share, and sending the records there and
//! back takes more CPU than sorting them.
//!
//! The steps are those of the nodes: sorted runs, here in one temporary file, then a merge, which checks the
//! fingerprint of the records after the last one.

use std::fs::File;
use std::io::{self, BufWriter, Read as _, Seek as _, SeekFrom, Write as _};
use std::ops::Range;
use std::sync::Arc;

use tokio::sync::mpsc;

use super::merge::Failed;
use super::stream::{MadeRuns, SortStream};
use super::{SortError, SortSummary};
use roundtable_compute::sort::{Fingerprint, InputBlock, Order, sort_into_run};
use roundtable_compute::table::Tally;
use roundtable_core::dataset::{DatasetSummary, Format};
use roundtable_core::id::DatasetId;
use roundtable_net::future::spawn_blocking;
use roundtable_wire::{MAX_RUNS, WorkError};

/// Memory to sort one run. The records of the next are read meanwhile.
const RUN_BYTES: usize = 64 * 1024 * 1024;
/// Memory that sorting needs per record, beside the record and its key.
const RECORD_BYTES: usize = 72;
/// Bytes of all runs that a merge has in memory.
const MERGED_BYTES: usize = 32 * 1024 * 1024;
/// Most bytes that are written or read at once.
const PIECE_BYTES: usize = 256 * 1024;

impl SortStream {
    /// Sorts pieces of whole records without any node.
    ///
    /// # Errors
    /// If the temporary file cannot be written.
    pub async fn alone(
        order: Order,
        format: Format,
        pieces: mpsc::Receiver<Vec<u8>>,
    ) -> Result<Self, SortError> {
        Runs::of(order, format, pieces).await.map(Runs::merged).map_err(|error| unsorted(&error))
    }
}

/// Sorted runs in a file without a name.
struct Runs {
    order: Order,
    format: Format,
    file: File,
    extents: Vec<Range<u64>>,
    /// The pieces of the input so far, and their bytes.
    pieces: u32,
    bytes: u64,
    input: Fingerprint,
    dropped: Fingerprint,
}

impl Runs {
    async fn of(order: Order, format: Format, mut pieces: mpsc::Receiver<Vec<u8>>) -> io::Result<Self> {
        let mut next_run = async || {
            let mut run = Vec::new();
            let mut memory = 0;
            while memory < RUN_BYTES
                && let Some(piece) = pieces.recv().await
            {
                // A key may be as long as its record, in a vector that grows.
                memory += piece.capacity() + 2 * piece.len() + format.records(&piece).count() * RECORD_BYTES;
                run.push(piece);
            }
            run
        };
        let mut runs = Self::new(order, format)?;
        let mut run = next_run().await;
        while !run.is_empty() {
            let (added, next) = tokio::join!(spawn_blocking(move || runs.with(&run)), next_run());
            runs = added??;
            run = next;
        }
        Ok(runs)
    }

    fn new(order: Order, format: Format) -> io::Result<Self> {
        let file = tempfile::tempfile()?;
        let (input, dropped) = Default::default();
        Ok(Self { order, format, file, extents: Vec::new(), pieces: 0, bytes: 0, input, dropped })
    }

    /// Adds a run. Blocks the thread.
    fn with(mut self, pieces: &[Vec<u8>]) -> io::Result<Self> {
        if self.extents.len() >= MAX_RUNS {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        let blocks = pieces.iter().zip(self.pieces..).map(|(bytes, position)| InputBlock { position, bytes });
        let blocks: Vec<_> = blocks.collect();
        let mut out = BufWriter::with_capacity(PIECE_BYTES, &self.file);
        let run = sort_into_run(self.order, self.format, &[], &blocks, &mut out)?;
        out.flush()?;
        drop(out);
        let start = self.extents.last().map_or(0, |last| last.end);
        self.extents.push(start..start + run.parts.iter().map(|part| part.bytes).sum::<u64>());
        self.pieces = blocks.last().map_or(self.pieces, |last| last.position + 1);
        self.bytes += pieces.iter().map(|piece| piece.len() as u64).sum::<u64>();
        self.input = self.input.and(run.input);
        self.dropped = self.dropped.and(run.dropped);
        Ok(self)
    }

    fn merged(self) -> SortStream {
        let Self { order, format, file, extents, bytes, input, dropped, .. } = self;
        let summary = SortSummary {
            output: DatasetSummary { id: DatasetId(rand::random()), format, blocks: 0, records: 0, bytes: 0 },
            records: input.records,
            dropped: 0,
            tasks: (extents.len(), 1),
            again: 0,
            fetched_blocks: 0,
            moved_bytes: 0,
            tally: Tally::default(),
        };
        let file = Arc::new(file);
        let most = (MERGED_BYTES / extents.len().max(1)).min(PIECE_BYTES);
        // One thread reads them all, so they can share the file's position.
        let sources = extents.into_iter().map(|Range { start, end }| {
            let file = Arc::clone(&file);
            (start..end).step_by(most).map(move |at| {
                let mut file = &*file;
                let mut piece = Vec::with_capacity(most);
                file.seek(SeekFrom::Start(at))?;
                file.take((end - at).min(most as u64)).read_to_end(&mut piece)?;
                io::Result::Ok(piece.into())
            })
        });
        let explain = |failed| match failed {
            Failed::Merge(error) => unsorted(&io::Error::other(error)),
            Failed::NoRow | Failed::NotTaken => SortError::Task { attempts: 1, error: WorkError::Ended },
        };
        SortStream::merging(MadeRuns { order, summary, bytes, input, dropped }, sources.collect(), explain)
    }
}

fn unsorted(error: &io::Error) -> SortError {
    SortError::TemporaryFile(format!("{}: {error}", std::env::temp_dir().display()))
}

#[cfg(test)]
mod tests {
    use futures::TryStreamExt as _;

    use super::*;
    use roundtable_compute::sort::Key;

    /// Each text takes the memory of a whole run.
    async fn runs(order: Order, texts: &[&str]) -> Runs {
        let (sender, pieces) = mpsc::channel(texts.len() + 1);
        for text in texts {
            let mut piece = Vec::with_capacity(RUN_BYTES);
            piece.extend_from_slice(text.as_bytes());
            sender.try_send(piece).unwrap();
        }
        drop(sender);
        Runs::of(order, Format::Lines, pieces).await.unwrap()
    }

    async fn merged(runs: Runs) -> Result<(String, SortSummary), SortError> {
        let mut stream = runs.merged();
        let blocks: Vec<_> = stream.blocks().try_collect().await?;
        Ok((String::from_utf8(blocks.concat()).unwrap(), stream.summary))
    }

    #[tokio::test]
    async fn equal_keys_keep_their_order_across_runs() {
        let stable = Order { key: Key::Fields { first: 1, last: 1 }, stable: true, ..Order::default() };
        let texts = ["c 9\nb 8\nb 7\n", "", "b 6\na 5\n", "a 4\n"];
        let (sorted, summary) = merged(runs(stable, &texts).await).await.unwrap();
        assert_eq!((&*sorted, summary.tasks), ("a 5\na 4\nb 8\nb 7\nb 6\nc 9\n", (4, 1)));
        let (sorted, summary) = merged(runs(Order { unique: true, ..stable }, &texts).await).await.unwrap();
        assert_eq!((&*sorted, summary.output.records, summary.dropped), ("a 5\nb 8\nc 9\n", 3, 3));
        assert_eq!(merged(runs(stable, &[]).await).await.unwrap().0, "");
    }

    #[tokio::test]
    async fn a_damaged_run_is_an_error() {
        let mut runs = runs(Order::default(), &["a\n", "b\n"]).await;
        runs.file.seek(SeekFrom::End(-1)).unwrap();
        runs.file.write_all(b"c").unwrap();
        let failure = format!("{:?}", merged(runs).await.err());
        assert!(failure.contains("its records are not those of the input"), "{failure}");
    }
}
