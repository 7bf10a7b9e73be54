//! The decisions about all blocks of one dataset. They are kept until something changes, so idle datasets cost nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use super::decide::{BlockFacts, Decision, Responses, Step, decide};
use super::liveness::{DatasetLiveness, Existence};
use super::peers::{Peers, RepairContext};
use roundtable_client::datasets::is_temporary;
use roundtable_core::dataset::BlockId;
use roundtable_core::id::{DatasetId, NodeId};
use roundtable_core::time::Timestamp;
use roundtable_storage::{Flaw, StoredBlock, StoredDataset};

/// For how long a block that can't be read may still be a last copy, which keeps its node from stopping.
const PASSING_ERROR: Duration = Duration::from_secs(60);

/// All that a node knows about a dataset with blocks here.
#[derive(Debug)]
pub(super) struct Followed {
    pub(super) stored: StoredDataset,
    pub(super) existence: Existence,
    /// By the numbers of the blocks.
    pub(super) responses: BTreeMap<u32, Responses>,
    /// Since when some block has a flaw.
    pub(super) flawed_since: Option<Timestamp>,
    /// `None`: something has changed since the last plan.
    pub(super) plan: Option<Plan>,
}

/// What to do about the blocks of a dataset, and what to report.
#[derive(Debug, Default)]
pub(super) struct Plan {
    pub(super) asks: BTreeMap<NodeId, Vec<BlockId>>,
    pub(super) copies: BTreeMap<NodeId, Vec<BlockId>>,
    /// The blocks with a flaw, each with the members that can replace it.
    pub(super) repairs: Vec<(BlockId, Vec<NodeId>)>,
    pub(super) drops: Vec<(BlockId, Vec<NodeId>)>,
    /// Blocks that the manifest doesn't name: left over from a failed attempt, or written twice.
    pub(super) unused: Vec<BlockId>,
    /// For each member that the dataset concerns: the blocks that it lacks.
    pub(super) peers: BTreeMap<NodeId, Lack>,
    /// How many blocks each set of other members holds.
    pub(super) groups: BTreeMap<Vec<NodeId>, u64>,
    /// Blocks that no other member has or can get, and those of them that this node can't read.
    pub(super) stranded: usize,
    pub(super) unreadable: usize,
}

/// The blocks that belong on a member, and that it is not known to hold.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Lack {
    pub(super) blocks: u64,
    /// Those that this node will send it.
    pub(super) awaited: u64,
}

impl Followed {
    pub(super) fn new(stored: &StoredDataset, now: Timestamp) -> Self {
        let existence = Existence::new(stored, now);
        Self {
            stored: StoredDataset::default(),
            existence,
            responses: BTreeMap::new(),
            flawed_since: None,
            plan: None,
        }
    }

    /// Notes what the store has now.
    pub(super) fn note_stored(&mut self, stored: &StoredDataset, now: Timestamp) {
        self.existence.note_change(stored, now);
        self.responses.retain(|number, _| stored.blocks.contains_key(number));
        let has_flaw = stored.blocks.values().any(|block| block.flaw.is_some());
        self.flawed_since = has_flaw.then(|| self.flawed_since.unwrap_or(now));
        self.stored = stored.clone();
        self.plan = None;
    }

    /// Whether verdicts count its blocks.
    pub(super) fn is_counted(&self, id: DatasetId) -> bool {
        !is_temporary(self.existence.name.as_deref().unwrap_or_default(), id)
    }

    pub(super) fn decide(
        &self,
        block: BlockId,
        stored: StoredBlock,
        situation: &RepairContext,
        peers: &Peers,
    ) -> Decision {
        let facts = BlockFacts {
            block,
            can_be_sent: self.can_send(stored),
            is_sealed: self.existence.is_sealed(),
            responses: self.responses.get(&block.number).unwrap_or(const { &Responses::new() }),
        };
        decide(&facts, situation, peers)
    }

    fn can_send(&self, stored: StoredBlock) -> bool {
        stored.flaw.is_none() && self.existence.name.is_some()
    }

    pub(super) fn make_plan(
        &self,
        id: DatasetId,
        situation: &RepairContext,
        peers: &Peers,
        now: Timestamp,
    ) -> Plan {
        let mut plan = Plan::default();
        if self.existence.is_gone() {
            return plan;
        }
        let unlisted = usize::from(self.stored.is_unlisted);
        (plan.stranded, plan.unreadable) = (unlisted, unlisted);
        let may_be_passing = self.flawed_since.is_some_and(|since| now.since(since) < PASSING_ERROR);
        for (number, stored) in &self.stored.blocks {
            let block = BlockId { dataset: id, number: *number };
            let can_be_sent = self.can_send(*stored);
            match &self.existence.fate {
                DatasetLiveness::Sealed(numbers) if numbers.binary_search(number).is_err() => {
                    plan.unused.push(block);
                }
                DatasetLiveness::Sealed(_) => {
                    let decision = self.decide(block, *stored, situation, peers);
                    if stored.flaw.is_none_or(|flaw| flaw == Flaw::Unreadable && may_be_passing) {
                        *plan.groups.entry(decision.holders.clone()).or_default() += 1;
                    }
                    plan.add(block, *stored, can_be_sent, decision);
                }
                DatasetLiveness::Unsealed if situation.handover.is_some() || !can_be_sent => {
                    plan.add(block, *stored, can_be_sent, self.decide(block, *stored, situation, peers));
                }
                // Its writer sends it to the replicas, or it has not been looked up.
                _ => plan.repairs.extend(stored.flaw.map(|_| (block, Vec::new()))),
            }
        }
        plan
    }
}

impl Plan {
    fn add(&mut self, block: BlockId, stored: StoredBlock, can_be_sent: bool, decision: Decision) {
        let Decision { step, holders, lacking, awaiting, is_stranded } = decision;
        self.stranded += usize::from(is_stranded);
        self.unreadable += usize::from(is_stranded && !can_be_sent);
        for node in holders {
            self.peers.entry(node).or_default();
        }
        for node in lacking {
            let lack = self.peers.entry(node).or_default();
            lack.blocks += 1;
            lack.awaited += u64::from(awaiting.contains(&node));
        }
        let mut sources = Vec::new();
        match step {
            Step::Keep => {}
            Step::Ask(nodes) => {
                for node in nodes {
                    self.asks.entry(node).or_default().push(block);
                }
            }
            Step::Copy(nodes) => {
                for node in nodes {
                    self.copies.entry(node).or_default().push(block);
                }
            }
            Step::Fetch(nodes) => sources = nodes,
            Step::Drop(witnesses) => self.drops.push((block, witnesses)),
        }
        if stored.flaw.is_some() {
            self.repairs.push((block, sources));
        }
    }
}
