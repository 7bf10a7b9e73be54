//! Merges the runs of a sort in the process that takes the records, such as a command that writes a file.
//!
//! Each record then crosses the network once after it is sorted, and no node stores the output. In return, no lost run
//! is made again, and the records are verified only after the last one.

use std::fmt;

use bytes::Bytes;
use futures::{Stream, stream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::coordinator::keep_alive;
use super::merge::{Failed, Summed, merge};
use super::shuffle::{Fetching, Filler};
use super::{SortError, SortSummary};
use crate::handle::Client;
use roundtable_compute::sort::{Fingerprint, Order};
use roundtable_core::dataset::Block;
use roundtable_core::id::{JobId, SwarmId};
use roundtable_net::future::{Boxed, boxed, spawn_blocking};
use roundtable_wire::{RunRef, WorkError};

/// The output of a sort, while it is being merged; created by [`Sort::stream`](crate::jobs::Sort::stream).
pub struct SortStream {
    /// Complete when [`blocks`](Self::blocks) has ended without an error.
    pub summary: SortSummary,
    /// Bytes of the input. The output has as many, unless records are dropped.
    pub input_bytes: u64,
    blocks: mpsc::Receiver<Block>,
    merged: Boxed<'static, Result<Summed, SortError>>,
    /// The fingerprint of the input, and that of its records which are in no run.
    input: Fingerprint,
    dropped: Fingerprint,
    /// What must run as long as the merge.
    tasks: JoinSet<()>,
}

/// What is known of a sort once its runs are made.
pub(super) struct MadeRuns {
    pub(super) order: Order,
    /// It has no output yet.
    pub(super) summary: SortSummary,
    /// Bytes of the input.
    pub(super) bytes: u64,
    /// The fingerprint of the input, and that of its records which are in no run.
    pub(super) input: Fingerprint,
    pub(super) dropped: Fingerprint,
}

impl SortStream {
    /// Starts to merge runs that nodes keep, and that have one range.
    pub(super) fn from_nodes(
        client: &Client,
        swarm: SwarmId,
        job: JobId,
        runs: Vec<RunRef>,
        made: MadeRuns,
    ) -> Self {
        let mut fetching = Fetching::begin((client, None), swarm, job, 0, &runs);
        let explain = move |failed: Failed<_>| SortError::Task { attempts: 1, error: failed.among(&runs) };
        let mut stream = Self::merging(made, std::mem::take(&mut fetching.sources), explain);
        let client = client.clone();
        stream.tasks.spawn(boxed(async move {
            let _fetching = fetching;
            // If the input was in order, a run waits for all those before it.
            match keep_alive(&client, job).await {}
        }));
        stream
    }

    /// Starts to merge runs, on a thread that their sources may block.
    pub(super) fn merging<E>(
        made: MadeRuns,
        sources: Vec<impl Iterator<Item = Result<Bytes, E>> + Send + 'static>,
        explain: impl FnOnce(Failed<E>) -> SortError + Send + 'static,
    ) -> Self {
        let MadeRuns { order, summary, bytes, input, dropped } = made;
        let format = summary.output.format;
        let (filler, blocks) = Filler::new(format);
        let merging = spawn_blocking(move || merge(order, format, None, sources, filler).map_err(explain));
        let ended = SortError::Task { attempts: 1, error: WorkError::Ended };
        let merged = boxed(async move { merging.await.unwrap_or(Err(ended)) });
        Self { summary, input_bytes: bytes, blocks, merged, input, dropped, tasks: JoinSet::new() }
    }

    /// The blocks in order; call it once. Discard them if it ends with an error.
    pub fn blocks(&mut self) -> impl Stream<Item = Result<Bytes, SortError>> {
        stream::try_unfold(self, async |this| Ok(this.next().await?.map(|block| (block, this))))
    }

    async fn next(&mut self) -> Result<Option<Bytes>, SortError> {
        let written = &mut self.summary.output;
        if let Some(Block { bytes, records }) = self.blocks.recv().await {
            written.blocks = written.blocks.saturating_add(1);
            written.records += u64::from(records);
            written.bytes += bytes.len() as u64;
            return Ok(Some(bytes.into()));
        }
        let Summed { output, dropped, .. } = (&mut self.merged).await?;
        if output.and(dropped).and(self.dropped) != self.input || written.records != output.records {
            return Err(SortError::Wrong("its records are not those of the input"));
        }
        self.summary.dropped = self.input.records - output.records;
        Ok(None)
    }
}

impl fmt::Debug for SortStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SortStream").field("summary", &self.summary).finish_non_exhaustive()
    }
}
