//! Brings transactions over several partitions to an end, whether or not their clients still live.
//!
//! The leader of a transaction's home tells every participant what the home decided, until all have confirmed it. The
//! leader of a participant that hears nothing asks the home; if the home has decided nothing by then, it aborts the
//! transaction. So asking comes late: it would end the transaction of a client that is only slow.
//!
//! Any message may be lost, arrive twice or reach a node that no longer leads: the partitions' logs decide, and all is
//! repeated.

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
/// Confirmations wait this long for others, to share a log entry.
const SETTLE_DELAY: Duration = Duration::from_millis(100);
/// Maximum number of notices that a leader repeats at once for one partition.
const MAX_REPEATED: usize = 4096;
/// Maximum number of own proposals without an outcome. Beyond it, notices are dropped, and repeated by their senders.
const MAX_PROPOSED: usize = 4096;
/// Marks the request ids of own proposals. Requests are numbered from 0.
const OWN_TAG: u64 = 1 << 63;

/// What this node knows and does about transactions of the partitions that it leads.
#[derive(Debug, Default)]
pub(crate) struct Transactions {
    /// Partitions with transactions that are not settled.
    open: VecMap<PartitionId, TransactionProgress>,
    /// Partitions that may have decided something since the last iteration.
    changed: BTreeSet<PartitionId>,
    /// Decisions to propose to their participants.
    decided: VecMap<PartitionId, Vec<Decision>>,
    /// Confirmations to propose to their homes.
    confirmed: VecMap<PartitionId, Vec<(TransactionId, PartitionId)>>,
    /// When to propose them; only if there are any.
    settle_at: Option<Timestamp>,
    /// Participants that have asked their home for a decision, each with the transaction.
    asked: Vec<(TransactionId, PartitionId)>,
    /// Own proposals, and what to do with their outcome.
    proposed: BTreeMap<u64, Proposed>,
    next_request_id: u64,
}

/// How far the leader of a partition has come in sending decisions and repeating them. Commits and locks are ordered by
/// one sequence of versions.
#[derive(Debug)]
struct TransactionProgress {
    /// The last commit that the participants were told of.
    told: Version,
    /// What was not settled at the last repetition, and still is not, has waited for [`REPEAT_INTERVAL`].
    waiting_since: Version,
    repeat_at: Timestamp,
}

#[derive(Debug)]
enum Proposed {
    /// Confirm these commits to their homes.
    Decisions { participant: PartitionId, commits: Vec<TransactionId> },
    /// Tell the participant.
    Inquiry { id: TransactionId, from: PartitionId },
    /// Nothing follows.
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

    /// Whether the request id is one of an own proposal.
    pub(crate) fn owns(request_id: u64) -> bool {
        request_id & OWN_TAG != 0
    }

    /// A partition that this node leads has locked keys or decided, or this node has come to lead it.
    pub(crate) fn changed(&mut self, partition: PartitionId) {
        self.changed.insert(partition);
    }

    pub(crate) fn next_due(&self) -> Timestamp {
        let repeats = self.open.values().map(|progress| progress.repeat_at);
        repeats.chain(self.settle_at).min().unwrap_or(Timestamp::NEVER)
    }

    /// The number of own proposals so far.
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

    /// Repeats what has waited for long, and asks for decisions.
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

    /// Proposes what the notices so far ask for.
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

    /// The notices that follow from an own proposal. After anything but a reply, the sender of its notice repeats that.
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
