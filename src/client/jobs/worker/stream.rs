//! Merges the runs of a sort in the process that takes the records, such as a command that writes a file.
//!
//! Each record then crosses the network once after it is sorted, and no node stores the output. In return, no lost run
//! is made again, and the records are verified only after the last one.

use std::fmt;

use bytes::Bytes;
use futures::{Stream, stream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::merge::{Summed, merge};
use super::shuffle::{Fetching, Filler};
use crate::client::Client;
use crate::jobs::coordinator::keep_alive;
use crate::jobs::{SortError, SortSummary};
use roundtable_core::dataset::Block;
use roundtable_core::future::{Boxed, boxed, spawn_blocking};
use roundtable_core::id::{JobId, SwarmId};
use roundtable_core::sort::{Fingerprint, Order};
use roundtable_core::wire::{RunRef, WorkError};

/// The output of a sort, while it is being merged; created by [`Sort::stream`](crate::jobs::Sort::stream).
#[doc(hidden)]
pub struct SortStream {
    /// Complete when [`blocks`](Self::blocks) has ended without an error.
    pub summary: SortSummary,
    /// Bytes of the input. The output has as many, unless records are dropped.
    pub input_bytes: u64,
    blocks: mpsc::Receiver<Block>,
    merged: Boxed<'static, Result<Summed, WorkError>>,
    /// The fingerprint of the input, and that of its records which are in no run.
    input: Fingerprint,
    dropped: Fingerprint,
    _fetching: Fetching,
    _alive: JoinSet<()>,
}

impl SortStream {
    /// Starts to merge runs that have one range. `summary` has no output yet.
    pub(in crate::jobs) fn begin(
        client: &Client,
        (swarm, job): (SwarmId, JobId),
        (order, runs): (Order, Vec<RunRef>),
        (input, dropped): (Fingerprint, Fingerprint),
        (summary, input_bytes): (SortSummary, u64),
    ) -> Self {
        let mut fetching = Fetching::begin((client, None), swarm, job, 0, &runs);
        let (sources, format) = (std::mem::take(&mut fetching.sources), summary.output.format);
        let (filler, blocks) = Filler::new(format);
        let merging = spawn_blocking(move || {
            merge(order, format, None, sources, filler).map_err(|failed| failed.among(&runs))
        });
        let merged = boxed(async move { merging.await.unwrap_or(Err(WorkError::Ended)) });
        // If the input was in order, a run waits for all those before it.
        let (mut alive, client) = (JoinSet::new(), client.clone());
        alive.spawn(boxed(async move { match keep_alive(&client, job).await {} }));
        Self { summary, input_bytes, blocks, merged, input, dropped, _fetching: fetching, _alive: alive }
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
        let Summed { output, dropped, .. } =
            (&mut self.merged).await.map_err(|error| SortError::Task { attempts: 1, error })?;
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
