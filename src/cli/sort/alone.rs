//! Sorts in the command's own process. A swarm of one member has no work to share, and sending the records there and
//! back takes more CPU than sorting them.
//!
//! The steps are those of the nodes: sorted runs, here in one temporary file, then a merge, which checks the
//! fingerprint of the records after the last one.

use std::fs::File;
use std::io::{self, BufWriter, Read as _, Seek as _, SeekFrom, Write as _};
use std::ops::Range;

use bytes::Bytes;
use futures::{Stream, stream};
use tokio::sync::mpsc;

use super::Summary;
use crate::exit::Failure;
use roundtable_core::dataset::{DatasetSummary, Format, MAX_BLOCK_BYTES};
use roundtable_core::future::spawn_blocking;
use roundtable_core::id::DatasetId;
use roundtable_core::private;
use roundtable_core::sort::{Fingerprint, InputBlock, Merge, Order, sort_into_run};
use roundtable_core::wire::MAX_RUNS;

/// Memory to sort one run. The records of the next are read meanwhile.
const RUN_BYTES: usize = 64 * 1024 * 1024;
/// Memory that sorting needs per record, beside the record and its key.
const RECORD_BYTES: usize = 72;
/// Bytes of all runs that a merge has in memory.
const MERGED_BYTES: usize = 32 * 1024 * 1024;
/// Most bytes that are written or read at once.
const PIECE_BYTES: usize = 256 * 1024;

/// Sorted runs in a file without a name.
pub(super) struct Runs {
    order: Order,
    format: Format,
    file: File,
    places: Vec<Range<u64>>,
    /// The pieces of the input so far, and their bytes.
    pieces: u32,
    pub(super) bytes: u64,
    input: Fingerprint,
    dropped: Fingerprint,
}

impl Runs {
    /// Sorts pieces of whole records. A failure [is of blocks](Failure::is_of_blocks): a node may have more space.
    pub(super) async fn of(
        order: Order,
        format: Format,
        mut pieces: mpsc::Receiver<Vec<u8>>,
    ) -> Result<Self, Failure> {
        let mut next_run = async || {
            let (mut run, mut memory) = (Vec::new(), 0);
            while memory < RUN_BYTES
                && let Some(piece) = pieces.recv().await
            {
                // A key may be as long as its record, in a vector that grows.
                memory += piece.capacity() + 2 * piece.len() + format.records(&piece).count() * RECORD_BYTES;
                run.push(piece);
            }
            run
        };
        let sorting = async {
            let (mut runs, mut run) = (Self::new(order, format)?, next_run().await);
            while !run.is_empty() {
                let (added, next) = tokio::join!(spawn_blocking(move || runs.with(&run)), next_run());
                (runs, run) = (added??, next);
            }
            Ok(runs)
        };
        sorting.await.map_err(|error: io::Error| {
            let mut failure = unsorted(&error);
            failure.is_of_blocks = true;
            failure
        })
    }

    fn new(order: Order, format: Format) -> io::Result<Self> {
        let path = std::env::temp_dir().join(format!("roundtable-sort-{:016x}", rand::random::<u64>()));
        let file = private::file().read(true).write(true).create_new(true).open(&path)?;
        std::fs::remove_file(path)?;
        let (input, dropped) = Default::default();
        Ok(Self { order, format, file, places: Vec::new(), pieces: 0, bytes: 0, input, dropped })
    }

    /// Adds a run. Blocks the thread.
    fn with(mut self, pieces: &[Vec<u8>]) -> io::Result<Self> {
        if self.places.len() >= MAX_RUNS {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        let blocks = pieces.iter().zip(self.pieces..).map(|(bytes, position)| InputBlock { position, bytes });
        let blocks: Vec<_> = blocks.collect();
        let mut out = BufWriter::with_capacity(PIECE_BYTES, &self.file);
        let run = sort_into_run(self.order, self.format, &[], &blocks, &mut out)?;
        out.flush()?;
        drop(out);
        let start = self.places.last().map_or(0, |last| last.end);
        self.places.push(start..start + run.parts.iter().map(|part| part.bytes).sum::<u64>());
        self.pieces = blocks.last().map_or(self.pieces, |last| last.position + 1);
        self.bytes += pieces.iter().map(|piece| piece.len() as u64).sum::<u64>();
        (self.input, self.dropped) = (self.input.and(run.input), self.dropped.and(run.dropped));
        Ok(self)
    }

    /// The summary of the sort before the merge.
    pub(super) fn summary(&self) -> Summary {
        let id = DatasetId(rand::random());
        let output = DatasetSummary { id, format: self.format, blocks: 0, records: 0, bytes: 0 };
        let (records, tasks) = (self.input.records, (self.places.len(), 1));
        Summary { output, records, dropped: 0, tasks, again: 0, fetched_blocks: 0, moved_bytes: 0 }
    }

    /// The sorted records in blocks, which are counted in `summary`. Discard them if it ends with an error.
    pub(super) fn merged(self, summary: &mut Summary) -> impl Stream<Item = Result<Bytes, Failure>> {
        let (full, blocks) = mpsc::channel(1);
        let merging = spawn_blocking(move || self.merge(&full));
        stream::try_unfold((blocks, merging, summary), async |(mut blocks, merging, summary)| {
            let Some(block) = blocks.recv().await else {
                let records = merging.await.map_err(io::Error::from).flatten().map_err(|it| unsorted(&it))?;
                (summary.output.records, summary.dropped) = (records, summary.records - records);
                return Ok(None);
            };
            summary.output.blocks += 1;
            summary.output.bytes += block.len() as u64;
            Ok(Some((block, (blocks, merging, summary))))
        })
    }

    /// Returns the number of records. Blocks the thread.
    fn merge(self, full: &mpsc::Sender<Bytes>) -> io::Result<u64> {
        let (file, most) = (&self.file, (MERGED_BYTES / self.places.len().max(1)).min(PIECE_BYTES));
        let sources = self.places.into_iter().map(|Range { start, end }| {
            (start..end).step_by(most).map(move |at| {
                let mut piece = Vec::with_capacity(most);
                { file }.seek(SeekFrom::Start(at))?;
                file.take((end - at).min(most as u64)).read_to_end(&mut piece)?;
                io::Result::Ok(piece.into())
            })
        });
        let mut merge = Merge::new(self.order, self.format, sources).map_err(io::Error::other)?;
        let send = |block: Vec<u8>| full.blocking_send(block.into()).map_err(io::Error::other);
        let (mut block, mut output) = (Vec::new(), Fingerprint::default());
        while let Some(merged) = merge.next_record().map_err(io::Error::other)? {
            if block.len() + self.format.encoded_len(merged.record) > MAX_BLOCK_BYTES {
                send(std::mem::replace(&mut block, Vec::with_capacity(MAX_BLOCK_BYTES)))?;
            }
            self.format.append(&mut block, merged.record);
            output.add(merged.record);
        }
        if !block.is_empty() {
            send(block)?;
        }
        if output.and(merge.dropped()).and(self.dropped) != self.input {
            return Err(io::Error::other("its records are not those of the input"));
        }
        Ok(output.records)
    }
}

fn unsorted(error: &io::Error) -> Failure {
    let directory = std::env::temp_dir();
    Failure::other(format!("a temporary file in {}: {error}: no output was written", directory.display()))
}

#[cfg(test)]
mod tests {
    use futures::TryStreamExt as _;

    use super::*;
    use roundtable_core::sort::Key;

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

    async fn merged(runs: Runs) -> Result<(String, Summary), Failure> {
        let mut summary = runs.summary();
        let blocks: Vec<_> = runs.merged(&mut summary).try_collect().await?;
        Ok((String::from_utf8(blocks.concat()).unwrap(), summary))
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
