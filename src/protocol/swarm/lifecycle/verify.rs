//! Finds replicas of a partition whose contents differ, as etcd's corruption check does.
//!
//! **Problem.** Raft keeps replicas equal only if disks keep what they have acknowledged, and the code has no bug.
//! Nothing in Raft notices when that fails.
//!
//! **Method.** A leader asks the voters for the digest of their state at its last index. The request travels ahead of
//! all later entries, so each voter can still take its state at exactly that index. Nothing is written, and no write
//! waits. The leader tells the voters the result, so that the result outlasts a change of leaders. A node compares one
//! partition at a time.
//!
//! A voter that has applied an entry which the leader lacks has *forked*, and never reaches that index. The leader takes
//! the digest of the state at which it is stuck.
//!
//! A difference is only reported. The majority may be the side that has lost writes, so a person must choose.

use std::collections::VecDeque;
use std::time::Duration;

use crate::Output;
use roundtable_core::id::{NodeId, PartitionId, SwarmId};
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_replication::{MultiRaft, Role};
use roundtable_wire::{Message, ReplicaDigests, Verification, VerifyStep};

/// The time from a node's start to its first comparison of replicas. It is short, because most differences come from a
/// disk.
const FIRST_ROUND: Duration = Duration::from_mins(5);
const ROUND_INTERVAL: Duration = Duration::from_hours(6);
/// How long the voters have to send a partition's digest, plus a second for each MB of its state.
const ANSWER_LIMIT: Duration = Duration::from_secs(10);
/// The least time from one slice of work on digests to the next.
const SLICE_INTERVAL: Duration = Duration::from_millis(2);

/// This node's part in comparing the replicas of each partition, both as a leader and as a voter. A *round* compares
/// all partitions that the node leads, one at a time.
#[derive(Debug)]
pub(crate) struct Verifier {
    me: NodeId,
    swarm: SwarmId,
    next_round: Timestamp,
    next_slice: Timestamp,
    /// The partitions whose replicas this node has yet to compare, in its current pass over all its partitions. The
    /// next field, `equal`, has the partitions whose replicas were equal in this pass.
    waiting: Vec<PartitionId>,
    equal: Vec<PartitionId>,
    /// The voters that have not sent the digest of their replica in time. This node doesn't ask them again until it
    /// starts its next round of comparing the replicas of all partitions that it leads.
    silent: Vec<NodeId>,
    current: Option<Comparison>,
    // Invariant: this node has a replica of each of these partitions.
    differing: VecMap<PartitionId, ReplicaDigests>,
    outbox: VecDeque<(NodeId, PartitionId, VerifyStep)>,
}

#[derive(Debug)]
struct Comparison {
    partition: PartitionId,
    voters: Vec<NodeId>,
    /// The voters that have yet to respond, each with the log index at which it was asked for its digest.
    awaited: VecMap<NodeId, u64>,
    digests: ReplicaDigests,
    until: Timestamp,
}

impl Verifier {
    pub(crate) fn new(me: NodeId, swarm: SwarmId, now: Timestamp) -> Self {
        Self {
            me,
            swarm,
            next_round: now + FIRST_ROUND,
            next_slice: now,
            waiting: Vec::new(),
            equal: Vec::new(),
            silent: Vec::new(),
            current: None,
            differing: VecMap::new(),
            outbox: VecDeque::new(),
        }
    }

    /// Begins a round of comparisons, replacing any round that is in progress.
    pub(crate) fn begin_round(&mut self, driver: &MultiRaft, now: Timestamp) {
        self.next_round = now + ROUND_INTERVAL;
        self.silent.clear();
        self.waiting = driver.replicas().collect();
        self.equal = Vec::new();
        self.current = None;
    }

    /// Whether the next round of comparisons should begin. It needs no deadline of its own, because a node with
    /// replicas wakes for each heartbeat.
    pub(crate) fn is_round_due(&self, now: Timestamp) -> bool {
        self.next_round <= now && !self.is_running()
    }

    fn is_running(&self) -> bool {
        self.current.is_some() || !self.waiting.is_empty()
    }

    pub(crate) fn next_due(&self, driver: &MultiRaft) -> Timestamp {
        let slice = if driver.has_digest_work() { self.next_slice } else { Timestamp::NEVER };
        self.current.as_ref().map_or(slice, |current| current.until.min(slice))
    }

    pub(crate) fn receive(
        &mut self,
        from: NodeId,
        partition: PartitionId,
        step: VerifyStep,
        driver: &mut MultiRaft,
    ) {
        let is_leader = driver.leader(partition) == Some(from);
        let current =
            self.current.as_mut().filter(|it| it.partition == partition && it.awaited.contains_key(&from));
        match step {
            VerifyStep::Ask(index) => {
                if let Some(group) = driver.group(partition).filter(|_| is_leader)
                    && let Some(term) = driver.term_at(partition, group.applied)
                {
                    self.outbox.push_back((from, partition, VerifyStep::Applied(group.applied, term)));
                }
                if !(is_leader && driver.want_digest(partition, index)) {
                    self.outbox.push_back((from, partition, VerifyStep::Answer(index, None)));
                }
            }
            VerifyStep::Applied(index, term) => {
                let has_forked = driver.group(partition).is_some_and(|group| group.last.0 < index)
                    || driver.term_at(partition, index).is_some_and(|ours| ours != term);
                if has_forked && current.is_some_and(|it| it.awaited.insert(from, index) != Some(index)) {
                    self.outbox.push_back((from, partition, VerifyStep::Ask(index)));
                }
            }
            VerifyStep::Answer(index, digest) => {
                if let Some(current) = current.filter(|it| it.awaited[&from] == index) {
                    current.awaited.remove(&from);
                    current.digests.0.extend(digest.map(|digest| (from, digest)));
                }
            }
            VerifyStep::Result(_) if !is_leader => {}
            VerifyStep::Result(digests) if digests.differ() => {
                if self.differing.is_empty() {
                    tracing::error!(
                        "replicas on this node differ from those on others, so writes may be lost, but nothing \
                         was deleted. `roundtable verify` shows which, and what to do."
                    );
                }
                self.differing.insert(partition, digests);
            }
            VerifyStep::Result(_) => self.forget(partition),
        }
    }

    /// Forgets that a partition's replicas differ, because they are equal again or this node's replica is gone.
    pub(crate) fn forget(&mut self, partition: PartitionId) {
        self.differing.remove(&partition);
    }

    /// Does what is due, and adds the messages for other nodes to `outputs`.
    pub(crate) fn poll(&mut self, driver: &mut MultiRaft, outputs: &mut VecDeque<Output>, now: Timestamp) {
        if driver.has_digest_work() && self.next_slice <= now {
            self.next_slice = now + SLICE_INTERVAL;
            if let Some((partition, index, digest)) = driver.work_on_digests()
                && let Some(leader) = driver.leader(partition)
            {
                self.outbox.push_back((leader, partition, VerifyStep::Answer(index, Some(digest))));
            }
        }
        loop {
            let is_over = |it: &mut Comparison| {
                it.awaited.is_empty() || it.until <= now || driver.leader(it.partition) != Some(self.me)
            };
            if let Some((to, partition, step)) = self.outbox.pop_front() {
                if to == self.me {
                    self.receive(to, partition, step, driver);
                } else {
                    outputs.push_back(Output::Send {
                        to,
                        message: Message::Verify { swarm: self.swarm, partition, step },
                    });
                }
            } else if let Some(comparison) = self.current.take_if(is_over) {
                self.silent.extend(comparison.awaited.keys().filter(|_| comparison.until <= now));
                self.conclude(comparison);
            } else if let Some(partition) = self.waiting.pop_if(|_| self.current.is_none()) {
                self.ask(partition, driver, now);
            } else {
                return;
            }
        }
    }

    fn ask(&mut self, partition: PartitionId, driver: &MultiRaft, now: Timestamp) {
        let Some(group) = driver.group(partition).filter(|it| it.role == Role::Leader && it.has_quorum)
        else {
            return;
        };
        let others =
            group.progress.iter().filter(|it| group.voters.contains(&it.node) && it.live && !it.full);
        let asked = others.map(|it| it.node).chain([self.me]).filter(|node| !self.silent.contains(node));
        let awaited: VecMap<_, _> = asked.map(|node| (node, group.last.0)).collect();
        self.outbox.extend(awaited.iter().map(|(node, index)| (*node, partition, VerifyStep::Ask(*index))));
        let until = now + ANSWER_LIMIT + Duration::from_micros(group.bytes as u64);
        let digests = ReplicaDigests::default();
        self.current = Some(Comparison { partition, voters: group.voters, awaited, digests, until });
    }

    fn conclude(&mut self, Comparison { partition, voters, digests, .. }: Comparison) {
        if !digests.differ() {
            if !voters.iter().all(|voter| digests.0.iter().any(|(node, _)| node == voter)) {
                return;
            }
            self.equal.push(partition);
        }
        self.outbox.extend(
            digests.0.iter().map(|(node, _)| (*node, partition, VerifyStep::Result(digests.clone()))),
        );
    }

    /// The results so far. `number_of` gives the number by which users know a partition.
    pub(crate) fn report(&self, number_of: impl Fn(PartitionId) -> PartitionId) -> Verification {
        Verification {
            is_running: self.is_running(),
            equal: self.equal.iter().copied().map(&number_of).collect(),
            differing: self.differing.iter().map(|(id, digests)| (number_of(*id), digests.clone())).collect(),
        }
    }
}

impl crate::swarm::JoinedMember {
    pub(crate) fn verify(&mut self, now: Timestamp) {
        self.verifier.begin_round(&self.driver, now);
    }

    /// The results so far of comparing this node's replicas with those on other nodes.
    pub fn verification(&self) -> Verification {
        self.verifier.report(|partition| self.layout.number_of(partition))
    }
}
