//! Completes transactions over several partitions, even if their clients have exited. One partition, the transaction's
//! *home*, decides whether it commits. The others are its *participants*.
//!
//! The leader of a transaction's home tells every participant what the home decided, until all have confirmed it. The
//! leader of a participant that hears nothing asks the home; if the home has decided nothing by then, it aborts the
//! transaction. So a participant waits before it asks, because asking too early would abort the transaction of a client
//! that is only slow.
//!
//! Any message may be lost, arrive twice or reach a node that no longer leads: the partitions' logs decide, and every
//! message is repeated.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use roundtable_core::id::{NodeId, PartitionId, Version};
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_replication::{MultiRaft, Outcome};
use roundtable_state_machine::{Decision, Operation, Reply, Transacted, TransactionId, Verdict};
use roundtable_wire::{MAX_NOTICES, TransactionNotice};

/// Interval at which a leader repeats decisions, and asks for those that it has not heard.
const REPEAT_INTERVAL: Duration = Duration::from_secs(1);
/// How long confirmations of commits wait for further ones, so that they can share a log entry.
const SETTLE_DELAY: Duration = Duration::from_millis(100);
/// Maximum number of notices that a leader repeats at once for one partition.
const MAX_REPEATED: usize = 4096;
/// The maximum number of this node's proposals for transactions that have no outcome yet. Beyond it, notices are
/// dropped, and their senders repeat them.
const MAX_PROPOSED: usize = 4096;
/// The bit that marks the request id of a proposal that this node makes for a transaction. The ids of clients' requests
/// count up from 0.
const OWN_TAG: u64 = 1 << 63;

/// The state with which this node completes the transactions of the partitions that it leads. It exchanges decisions
/// and confirmations between each transaction's *home* partition, which decides, and the other participants.
#[derive(Debug, Default)]
pub(crate) struct Transactions {
    /// The partitions that this node leads and that have unfinished transactions, each with its progress in sending the
    /// decisions. A transaction is unfinished until it is decided and all participating partitions have confirmed its
    /// commit.
    open: VecMap<PartitionId, TransactionProgress>,
    /// The partitions that this node leads and that may have prepared or decided a transaction since this node last
    /// sent its decisions to the other participating partitions.
    changed: BTreeSet<PartitionId>,
    /// The decisions to commit or abort transactions that this node has received, grouped by the partition that must
    /// apply them. This node has yet to propose them to that partition's log.
    decided: VecMap<PartitionId, Vec<Decision>>,
    /// The confirmations that partitions have applied the commit of a transaction, grouped by the transaction's home
    /// partition. Each is a transaction and the confirming partition. This node has yet to propose them to the home
    /// partition's log.
    confirmed: VecMap<PartitionId, Vec<(TransactionId, PartitionId)>>,
    /// When this node next proposes log entries that record which partitions have confirmed the commits of
    /// transactions. Confirmations wait briefly, so that several share one entry. `None`: no confirmation is waiting.
    settle_at: Option<Timestamp>,
    /// The received questions whether a transaction commits: each is a transaction, and the participating partition
    /// that asks. This node has yet to propose them to the log of the transaction's home partition.
    asked: Vec<(TransactionId, PartitionId)>,
    /// The log entries that this node has proposed for transactions, by request id, each with what to do when its
    /// outcome arrives.
    proposed: BTreeMap<u64, Proposed>,
    next_request_id: u64,
}

/// How far the leader of a partition has got in sending and repeating the decisions about transactions. Commits, and
/// the locks that transactions take on keys, are ordered by one sequence of versions.
#[derive(Debug)]
struct TransactionProgress {
    /// The version of the last transaction commit that the partition's leader has announced to the other partitions
    /// that take part in the transaction.
    told: Version,
    /// The partition's latest version when its leader last repeated the messages about unfinished transactions. The
    /// next repetition covers only the transactions up to this version, because they will have waited for
    /// [`REPEAT_INTERVAL`] by then.
    waiting_since: Version,
    repeat_at: Timestamp,
}

#[derive(Debug)]
enum Proposed {
    /// A log entry that tells the partition `participant` which of its transactions have committed or aborted. Once the
    /// entry is applied, this node confirms each commit to the transaction's home partition.
    Decisions { participant: PartitionId, commits: Vec<TransactionId> },
    /// A log entry that asks a transaction's home partition whether the transaction commits. Once the entry is applied,
    /// this node sends the decision to `from`, the participating partition that has asked.
    Inquiry { id: TransactionId, from: PartitionId },
    /// A log entry that only updates a partition's records of its transactions, for example with the confirmations of a
    /// commit. Once it is applied, no other partition has to be told.
    Settlement,
}

impl Transactions {
    pub(crate) fn is_idle(&self) -> bool {
        self.open.is_empty()
            && self.changed.is_empty()
            && self.decided.is_empty()
            && self.asked.is_empty()
            && self.settle_at.is_none()
    }

    /// Whether the request id belongs to a proposal that this node has made for a transaction.
    pub(crate) fn owns(request_id: u64) -> bool {
        request_id & OWN_TAG != 0
    }

    /// Notes that a partition that this node leads has locked keys or decided a transaction, or that this node has
    /// become its leader.
    pub(crate) fn changed(&mut self, partition: PartitionId) {
        self.changed.insert(partition);
    }

    pub(crate) fn next_due(&self) -> Timestamp {
        let repeats = self.open.values().map(|progress| progress.repeat_at);
        repeats.chain(self.settle_at).min().unwrap_or(Timestamp::NEVER)
    }

    /// The number of proposals that this node has made for transactions so far.
    pub(crate) fn proposals(&self) -> u64 {
        self.next_request_id
    }

    /// Takes a notice for a partition that this node leads.
    pub(crate) fn note(&mut self, notice: TransactionNotice, now: Timestamp) {
        match notice {
            TransactionNotice::Decided { to, decision } => {
                self.decided.entry(to).or_default().push(decision);
            }
            TransactionNotice::Confirmed { id, from } => {
                self.confirmed.entry(id.home).or_default().push((id, from));
                self.settle_at.get_or_insert(now + SETTLE_DELAY);
            }
            TransactionNotice::Undecided { id, from } => self.asked.push((id, from)),
        }
    }

    /// The notices that are new, or due for a repetition.
    pub(crate) fn due_notices(
        &mut self,
        driver: &mut MultiRaft,
        me: NodeId,
        now: Timestamp,
    ) -> Vec<TransactionNotice> {
        let mut notices = Vec::new();
        for partition in std::mem::take(&mut self.changed) {
            self.tell_decisions(driver, partition, now, &mut notices);
        }
        let due = |progress: &TransactionProgress| progress.repeat_at <= now;
        let open = self.open.iter();
        let due: Vec<_> =
            open.filter(|(_, progress)| due(progress)).map(|(partition, _)| *partition).collect();
        for partition in due {
            if driver.leader(partition) == Some(me) {
                self.repeat(driver, partition, now, &mut notices);
            } else {
                self.open.remove(&partition);
            }
        }
        notices
    }

    /// Tells the participants of new commits.
    fn tell_decisions(
        &mut self,
        driver: &MultiRaft,
        partition: PartitionId,
        now: Timestamp,
        notices: &mut Vec<TransactionNotice>,
    ) {
        let Some(state) = driver.state(partition) else { return };
        let progress = self.open.entry(partition).or_insert_with(|| TransactionProgress {
            told: Version(0),
            waiting_since: Version(0),
            repeat_at: now + REPEAT_INTERVAL,
        });
        for (version, id, open) in state.unconfirmed(progress.told).take(MAX_NOTICES) {
            progress.told = version;
            notices.extend(open.iter().map(|(to, lock)| decided(*to, id, *lock)));
        }
    }

    /// Repeats the commits that participants have not confirmed for a while, and asks the home partitions for overdue
    /// decisions.
    fn repeat(
        &mut self,
        driver: &mut MultiRaft,
        partition: PartitionId,
        now: Timestamp,
        notices: &mut Vec<TransactionNotice>,
    ) {
        let open = driver.state(partition).filter(|state| {
            state.undecided().next().is_some() || state.unconfirmed(Version(0)).next().is_some()
        });
        let (Some(state), Some(progress)) = (open, self.open.get_mut(&partition)) else {
            self.open.remove(&partition);
            return;
        };
        let since = progress.waiting_since;
        for (version, id, open) in state.unconfirmed(Version(0)).take(MAX_REPEATED) {
            if version <= since {
                notices.extend(open.iter().map(|(to, lock)| decided(*to, id, *lock)));
            }
        }
        let waiting = state.undecided().take(MAX_REPEATED).take_while(|(lock, _)| *lock <= since);
        notices.extend(waiting.map(|(_, id)| TransactionNotice::Undecided { id, from: partition }));
        progress.waiting_since = state.latest();
        progress.repeat_at = now + REPEAT_INTERVAL;
        if state.has_prepared_ttl(since) {
            let operation = Operation::AgePrepared { up_to: since, by_ms: REPEAT_INTERVAL.as_secs() * 1000 };
            self.propose_own(driver, partition, operation, Proposed::Settlement, now);
        }
    }

    /// Proposes the decisions, inquiries and confirmations that the received notices call for.
    pub(crate) fn propose_noted(&mut self, driver: &mut MultiRaft, now: Timestamp) {
        for (partition, decisions) in std::mem::take(&mut self.decided) {
            let mut rest = &decisions[..];
            while let Some(state) = driver.state(partition)
                && let count = state.decisions_per_entry(&rest[..rest.len().min(MAX_NOTICES)])
                && let Some(decisions) = rest.split_off(..count)
            {
                let is_commit = |decision: &&Decision| matches!(decision.verdict, Verdict::Commit { .. });
                let commits = decisions.iter().filter(is_commit).map(|decision| decision.id).collect();
                let proposed = Proposed::Decisions { participant: partition, commits };
                let operation = Operation::Decide { decisions: decisions.to_vec() };
                self.propose_own(driver, partition, operation, proposed, now);
            }
        }
        for (id, from) in std::mem::take(&mut self.asked) {
            let proposed = Proposed::Inquiry { id, from };
            self.propose_own(driver, id.home, Operation::Inquire { id, from }, proposed, now);
        }
        if self.settle_at.is_some_and(|due| due <= now) {
            self.settle_at = None;
            for (partition, confirmed) in std::mem::take(&mut self.confirmed) {
                for confirmed in confirmed.chunks(MAX_NOTICES) {
                    let operation = Operation::Settle { confirmed: confirmed.to_vec() };
                    self.propose_own(driver, partition, operation, Proposed::Settlement, now);
                }
            }
        }
    }

    fn propose_own(
        &mut self,
        driver: &mut MultiRaft,
        partition: PartitionId,
        operation: Operation,
        proposed: Proposed,
        now: Timestamp,
    ) {
        if self.proposed.len() >= MAX_PROPOSED {
            return;
        }
        let request_id = OWN_TAG | self.next_request_id;
        self.next_request_id += 1;
        self.proposed.insert(request_id, proposed);
        driver.propose(partition, request_id, None, operation, now);
    }

    /// Handles the outcome of one of this node's proposals, and returns the notices that follow. If the outcome is not
    /// a reply, the sender of the original notice repeats it.
    pub(crate) fn outcome(&mut self, request_id: u64, outcome: Outcome) -> Vec<TransactionNotice> {
        let (Some(proposed), Outcome::Reply(reply)) = (self.proposed.remove(&request_id), outcome) else {
            return Vec::new();
        };
        match (proposed, reply) {
            (Proposed::Decisions { participant, commits }, Reply::Transaction(Transacted::Done)) => {
                let confirm = |id| TransactionNotice::Confirmed { id, from: participant };
                commits.into_iter().map(confirm).collect()
            }
            (Proposed::Inquiry { id, from }, Reply::Transaction(Transacted::Decided(verdict))) => {
                match verdict {
                    Verdict::Commit { .. } | Verdict::Abort => {
                        vec![TransactionNotice::Decided { to: from, decision: Decision { id, verdict } }]
                    }
                    Verdict::Later => Vec::new(),
                }
            }
            _ => Vec::new(),
        }
    }
}

fn decided(to: PartitionId, id: TransactionId, lock: Version) -> TransactionNotice {
    TransactionNotice::Decided { to, decision: Decision { id, verdict: Verdict::Commit { lock } } }
}
