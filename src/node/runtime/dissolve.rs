//! Dissolves an empty swarm into a second swarm of its name, without losing an acknowledged write.
//! `protocol/same_name` decides when.
//!
//! A check that the swarm is empty is not enough: a write could be acknowledged after it. So the node that meets the
//! other swarm seals every partition of its own, through Raft. A partition accepts the seal only while it is empty,
//! and takes no writes while it is sealed. The seals belong to one attempt. When all partitions are sealed, one more
//! command to the *first* partition decides: if its seal is still this attempt's, the swarm has dissolved for good.
//!
//! Another attempt, on another node, takes over the seals in the same order, the first partition first. The log index
//! of that first seal (the *epoch*) orders the attempts, and no partition lets an earlier attempt take a seal from a
//! later one. So at most one attempt reaches the decision with all seals. An attempt that fails breaks its own seals,
//! the first partition last.
//!
//! After the decision, the node tells the members, which then join the other swarm.
//!
//! A swarm with a key, a lock, a fencing token or a session is not empty. Sessions count because the other swarm would
//! take a client's retry for a new write.

use std::time::Duration;

use roundtable_core::id::{PartitionId, SessionId, SwarmId, Version};
use roundtable_net::Rpc;
use roundtable_state_machine::{Operation, Origin, Reply};
use roundtable_wire::{Request, Response};

/// The most time that one partition may take to answer.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);
/// Time between two requests to a partition that currently has no leader.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// No session: these operations may be repeated.
const NO_SESSION: Origin = Origin { session: SessionId(0), sequence: 0, settled_below: 0 };

/// The result of an attempt to dissolve a swarm.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AttemptResult {
    /// The swarm has dissolved, by this attempt or an earlier one.
    Dissolved {
        /// The swarm that remains.
        into: SwarmId,
    },
    /// The swarm holds keys: it stays.
    HoldsData,
    /// A partition did not answer, or another attempt is under way: try again.
    Failed,
}

/// One attempt to dissolve a swarm into another, or to undo an unfinished one.
pub(crate) struct DissolveAttempt<'a, R> {
    /// Reaches the partitions through this node.
    pub(crate) rpc: &'a R,
    /// The swarm of this node.
    pub(crate) from: SwarmId,
    /// Its number of partitions.
    pub(crate) partitions: u32,
    /// The swarm that remains.
    pub(crate) into: SwarmId,
    /// A random id, which marks this attempt's seals.
    pub(crate) id: u128,
}

impl<R: Rpc> DissolveAttempt<'_, R> {
    /// Tries to dissolve the swarm.
    pub(crate) async fn dissolve(&self) -> AttemptResult {
        let mut epoch = None;
        for partition in 0..self.partitions {
            let failed = match self.ask(partition, self.seal(epoch)).await {
                Some(Reply::Sealed { epoch: sealed, .. }) => {
                    epoch.get_or_insert(sealed);
                    continue;
                }
                Some(Reply::Dissolved { into }) => return AttemptResult::Dissolved { into },
                Some(Reply::NotEmpty) => AttemptResult::HoldsData,
                _ => AttemptResult::Failed,
            };
            // The partition may be sealed even if its answer was lost.
            self.unseal(partition).await;
            return failed;
        }
        let Some(epoch) = epoch else { return AttemptResult::Failed };
        match self.ask(0, Operation::Dissolve { attempt: self.id, epoch }).await {
            Some(Reply::Dissolved { into }) => AttemptResult::Dissolved { into },
            Some(_) => {
                self.unseal(self.partitions - 1).await;
                AttemptResult::Failed
            }
            // It may have happened: breaking the seals would be wrong, retrying is not.
            None => AttemptResult::Failed,
        }
    }

    /// Breaks all seals of an unfinished attempt, unless they turn out to be for good.
    pub(crate) async fn break_seals(&self) -> AttemptResult {
        let mut epoch = None;
        for partition in 0..self.partitions {
            match self.ask(partition, self.seal(epoch)).await {
                Some(Reply::Sealed { epoch: sealed, .. }) => {
                    epoch.get_or_insert(sealed);
                }
                Some(Reply::Dissolved { into }) => return AttemptResult::Dissolved { into },
                // Without the first seal there is no order: retry that one.
                _ if epoch.is_none() => return AttemptResult::Failed,
                _ => {}
            }
        }
        self.unseal(self.partitions.saturating_sub(1)).await;
        AttemptResult::Failed
    }

    fn seal(&self, epoch: Option<Version>) -> Operation {
        Operation::Seal { into: self.into, attempt: self.id, epoch }
    }

    /// Breaks this attempt's seals from the given partition down to the first.
    async fn unseal(&self, last: u32) {
        for partition in (0..=last).rev() {
            if self.ask(partition, Operation::Unseal { attempt: self.id }).await.is_none() {
                tracing::warn!(partition, "a seal may remain for a while");
            }
        }
    }

    /// Repeats an operation until the partition answers. `None`: it timed out, and may have happened.
    async fn ask(&self, partition: u32, operation: Operation) -> Option<Reply> {
        let request = Request::Write {
            swarm: self.from,
            partition: PartitionId(partition),
            origin: NO_SESSION,
            turn: 0,
            operation,
            forwarded: false,
        };
        let local = self.rpc.home()?;
        let asking = async {
            loop {
                let response = self.rpc.call(local, request.clone(), STEP_TIMEOUT).await;
                if let Ok(Response::Reply(reply)) = response {
                    return reply;
                }
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        };
        tokio::time::timeout(STEP_TIMEOUT, asking).await.ok()
    }
}
