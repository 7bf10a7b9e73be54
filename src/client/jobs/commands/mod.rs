//! Runs a command that members offer, once for each record: the coordinating side.
//!
//! **Guarantee.** Each record has one result, and the output keeps the order of the input. A record runs again if its
//! member is lost or may be broken, and at most three times in all.
//!
//! **Method.** A record of the `input` travels in the request, and its output in the response. So a member that vanishes
//! takes only its running records with it, and one that joins gets the next ones. `queue` chooses the member, `dispatch`
//! talks to it, and the `journal` keeps the result.

mod dispatch;
mod input;
mod journal;
mod queue;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use data_encoding::HEXLOWER;
use sha2::Digest as _;
use tokio::sync::mpsc;

pub use input::CommandInput;
pub use journal::Journal;

use super::{JobError, JobProgress, JobSummary, coordinator};
use crate::datasets::{BlockTransfer, Placement};
use crate::handle::Client;
use dispatch::Dispatch;
use roundtable_compute::programs::Limits;
use roundtable_core::codec;
use roundtable_core::id::NodeId;
use roundtable_core::vec_map::VecMap;
use roundtable_net::future::{ALL_AT_ONCE, join_all};
use roundtable_wire::{Capacity, OfferedCommand, WorkRequest, WorkResponse};

/// Most records of a job that runs a command.
const MAX_COMMAND_RECORDS: u64 = 10_000_000;
/// Time between two syncs of the journal.
const SYNC_INTERVAL: Duration = Duration::from_secs(1);

/// What the user should learn while a job runs.
#[derive(Debug)]
#[expect(missing_docs, reason = "the comment of each variant covers its fields")]
pub enum CommandNotice {
    /// A command has written to its standard error.
    Said { node: NodeId, record: Bytes, text: Bytes },
    /// A member rests, because it fails where others succeed.
    Rests { node: NodeId, error: String },
    /// A member has made a result with another version of the command than `first`, which made the first. Told once.
    Differs { node: NodeId, first: NodeId },
}

/// A job that runs a command; created by [`Job::command`](super::Job::command).
#[expect(missing_debug_implementations, reason = "only the other crates of the workspace use it")]
pub struct CommandJob {
    pub(super) client: Client,
    pub(super) transfer: Arc<BlockTransfer>,
    pub(super) name: String,
    pub(super) limits: Limits,
    pub(super) keeps_going: bool,
    /// What members have told before the job began.
    pub(super) capacities: VecMap<NodeId, Capacity>,
}

impl CommandJob {
    /// A dataset as the input.
    ///
    /// # Errors
    /// If there is no such dataset, or its manifest can't be read.
    pub async fn dataset(&self, name: &[u8]) -> Result<CommandInput, JobError> {
        let manifest = self.client.dataset(name).input().await?;
        Ok(CommandInput::of_dataset(Arc::clone(&self.transfer), manifest))
    }

    /// Hexadecimal digits that identify the command's name together with an input.
    pub fn subject(&self, input: &CommandInput) -> String {
        let rest = codec::encode(&(&self.name, input.format, input.cells, input.bytes));
        HEXLOWER.encode(&input.checksum.clone().chain_update(rest).finalize()[..12])
    }

    /// Whether the command has changed since it made the results in a journal.
    ///
    /// # Errors
    /// If the client is in another swarm by now.
    pub async fn has_changed(&self, journal: &Journal) -> Result<bool, JobError> {
        Ok(journal.differs_from(&self.versions(&*self.transfer.placement(false).await?).await))
    }

    /// Runs the records that have no result in the journal. Call [`end`](Self::end) afterwards.
    ///
    /// # Errors
    /// If the job fails, or the journal can't be written.
    pub async fn run(
        &self,
        input: CommandInput,
        journal: &Journal,
        notices: mpsc::Sender<CommandNotice>,
        progress: &mut (dyn FnMut(JobProgress) + Send),
    ) -> Result<JobSummary, JobError> {
        let syncing = async {
            loop {
                tokio::time::sleep(SYNC_INTERVAL).await;
                if let Err(error) = journal.sync().await {
                    journal.close();
                    return JobError::spool(error);
                }
            }
        };
        tokio::select! {
            summary = self.dispatch(input, journal, Some(notices), progress) => summary,
            error = syncing => Err(error),
            never = coordinator::keep_alive(&self.client, journal.job) => match never {},
        }
    }

    /// Ends the commands that run for a journal, also those of a caller that was killed.
    pub async fn end(&self, journal: &Journal) {
        coordinator::end(&self.client, journal.job).await;
    }

    pub(super) async fn dispatch(
        &self,
        input: CommandInput,
        journal: &Journal,
        notices: Option<mpsc::Sender<CommandNotice>>,
        progress: &mut (dyn FnMut(JobProgress) + Send),
    ) -> Result<JobSummary, JobError> {
        let summary = if input.records > MAX_COMMAND_RECORDS {
            Err(JobError::Unsupported("a command runs for at most 10,000,000 records"))
        } else {
            async { Dispatch::new(self, input, journal, notices).await?.run(progress).await }.await
        };
        journal.close();
        summary
    }

    /// The version of the command on each member that tells one.
    async fn versions(&self, placement: &Placement) -> Vec<(NodeId, u32)> {
        let nodes: Vec<NodeId> = self.capacities.keys().copied().collect();
        let ask =
            |node| async move { Some((node, version(&self.client, placement, node, &self.name).await?)) };
        join_all(ALL_AT_ONCE, nodes.into_iter().map(ask)).await.into_iter().flatten().collect()
    }
}

/// The commands of each member; `None`: it gives no answer, or is too old to tell.
///
/// # Errors
/// If the client may not run jobs, or gets no view of the swarm.
pub async fn offered_commands(
    client: &Client,
) -> Result<Vec<(NodeId, Option<Vec<OfferedCommand>>)>, JobError> {
    coordinator::check_rights(client).await?;
    let placement = &*BlockTransfer::new(client.clone()).await?.placement(false).await?;
    coordinator::link_all(client, placement).await;
    let ask = |node| async move { (node, offers(client, placement, node, None).await) };
    Ok(join_all(ALL_AT_ONCE, placement.workers().iter().copied().map(ask)).await)
}

async fn version(client: &Client, placement: &Placement, node: NodeId, name: &str) -> Option<u32> {
    offers(client, placement, node, Some(name.to_owned())).await?.pop()?.version.ok()
}

async fn offers(
    client: &Client,
    placement: &Placement,
    node: NodeId,
    name: Option<String>,
) -> Option<Vec<OfferedCommand>> {
    let asking = coordinator::ask(client, placement, node, WorkRequest::Offers { name });
    match tokio::time::timeout(client.internal().deadline(), asking).await {
        Ok(Ok(WorkResponse::Offers(offers))) => Some(offers),
        _ => None,
    }
}
