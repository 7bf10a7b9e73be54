//! Turns the plans into tasks, with at most one in flight for each [`Lane`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::super::liveness::{DatasetLiveness, Lookup};
use super::super::task::{DiskTask, Lane, Task};
use super::RepairState;
use roundtable_core::dataset::BlockId;
use roundtable_core::id::{DatasetId, NodeId};
use roundtable_core::time::Timestamp;
use roundtable_state_machine::MAX_LISTED_DATASETS;
use roundtable_wire::MAX_ASKED_BLOCKS;

/// Routine checks of sealed datasets make at most one request in this time, on average.
const ROUTINE_REQUEST_INTERVAL: Duration = Duration::from_secs(4);
/// The most datasets that one task looks up by their names, unless the node has many.
const DATASETS_AT_ONCE: usize = 64;
/// Of many datasets, one task takes up to this fraction, so that the passes between the tasks cost the same for each.
const SHARE_AT_ONCE: usize = 8;
/// For each dataset, the node rests this long after a pass, up to the maximum. That is about fifty times its cost.
const REST_PER_DATASET: Duration = Duration::from_micros(20);
const MAX_REST: Duration = Duration::from_millis(100);
/// The most blocks that one task repairs or drops, and the most `DiskTask`s in one.
const BLOCKS_AT_ONCE: usize = 256;
/// The most members that are asked at once, and the most that get copies.
const ASKED_AT_ONCE: usize = 16;
const COPIES_AT_ONCE: usize = 4;
/// So many members are polled in any case, for the datasets that clients have given up.
const MIN_POLLED: usize = 2;

impl RepairState {
    /// The tasks to begin now. Each must end with one call of [`handle`](Self::handle).
    pub(in super::super) fn tasks(&mut self, now: Timestamp) -> Vec<Task> {
        self.end_replaced(now);
        self.plan(now);
        self.check_routinely(now);
        let mut tasks = Vec::from_iter(self.pending_drop.take());
        tasks.extend(self.begin(Lane::Lookups, now, |ledger| ledger.lookups(now)));
        tasks.extend(self.begin(Lane::Chores, now, |ledger| ledger.chores()));
        tasks.extend(self.begin(Lane::Repairs, now, |ledger| ledger.repairs()));
        tasks.extend(self.begin(Lane::Drops, now, |ledger| ledger.verification()));

        let mut concerned = self.concerned();
        let informants = self.peers.iter().filter(|(_, peer)| !peer.is_silent() && !self.datasets.is_empty());
        for (node, _) in informants.take(MIN_POLLED) {
            concerned.entry(*node).or_default();
        }
        for (node, lacks_blocks) in concerned {
            if self.count_in_flight(|lane| matches!(lane, Lane::Questions(_))) < ASKED_AT_ONCE {
                tasks.extend(
                    self.begin(Lane::Questions(node), now, |ledger| ledger.question(node, lacks_blocks, now)),
                );
            }
            if lacks_blocks && self.count_in_flight(|lane| matches!(lane, Lane::Copies(_))) < COPIES_AT_ONCE {
                tasks.extend(self.begin(Lane::Copies(node), now, |ledger| ledger.copies(node)));
            }
        }
        tasks
    }

    /// How long to let changes gather after [`tasks`](Self::tasks). That pass looks at all datasets, so one for each change
    /// would make a change cost more the more datasets there are. Moving blocks doesn't wait.
    pub(in super::super) fn rest_after_pass(&self) -> Option<Duration> {
        let moves_blocks = self.count_in_flight(|lane| matches!(lane, Lane::Copies(_) | Lane::Drops)) > 0;
        let datasets = u32::try_from(self.datasets.len()).unwrap_or(u32::MAX);
        (self.datasets.len() > DATASETS_AT_ONCE && !moves_blocks)
            .then(|| MAX_REST.min(REST_PER_DATASET * datasets))
    }

    fn begin(
        &mut self,
        lane: Lane,
        now: Timestamp,
        make: impl FnOnce(&mut Self) -> Option<Task>,
    ) -> Option<Task> {
        if self.in_flight.contains(&lane) || self.resting.get(&lane).is_some_and(|(until, _)| now < *until) {
            return None;
        }
        let task = make(self)?;
        self.in_flight.insert(lane);
        Some(task)
    }

    fn count_in_flight(&self, is_such: impl Fn(&Lane) -> bool) -> usize {
        self.in_flight.iter().filter(|lane| is_such(lane)).count()
    }

    /// Looks for removed datasets whose notices have reached no member that this node polls.
    fn check_routinely(&mut self, now: Timestamp) {
        let datasets = self.datasets.len();
        let listing = self.situation.partitions + datasets / MAX_LISTED_DATASETS as usize;
        let requests = u32::try_from(datasets.min(listing)).unwrap_or(u32::MAX);
        let interval = (ROUTINE_REQUEST_INTERVAL * requests).max(self.situation.routine_interval());
        if now.since(self.checked_at) >= interval {
            self.checked_at = now;
            for dataset in self.datasets.values_mut().filter(|dataset| dataset.existence.is_sealed()) {
                dataset.existence.check_routinely(listing < datasets, now);
            }
        }
    }

    fn lookups(&mut self, now: Timestamp) -> Option<Task> {
        let most = DATASETS_AT_ONCE.max(self.datasets.len() / SHARE_AT_ONCE);
        let due = self
            .datasets
            .iter_mut()
            .filter_map(|(id, it)| Some((*id, it.existence.lookup(now)?, &mut it.existence)));
        let (listed, named): (Vec<_>, Vec<_>) = due.partition(|(_, lookup, _)| *lookup == Lookup::Listing);
        if !listed.is_empty() {
            let mut ids = Vec::new();
            for (id, lookup, existence) in listed {
                existence.begin(lookup, now);
                ids.push(id);
            }
            return Some(Task::List(ids));
        }
        let mut lookups = Vec::new();
        for (id, lookup, existence) in named.into_iter().take(most) {
            existence.begin(lookup, now);
            lookups.push((id, existence.name.clone().unwrap_or_default(), lookup));
        }
        (!lookups.is_empty()).then_some(Task::LookUp(lookups))
    }

    fn chores(&self) -> Option<Task> {
        let of_datasets = self.datasets.iter().filter_map(|(id, dataset)| match dataset.existence.fate {
            DatasetLiveness::Removed => Some(DiskTask::RemoveDataset(*id)),
            DatasetLiveness::Expired(uses) => Some(DiskTask::Expire(*id, uses)),
            DatasetLiveness::Sealed(_) | DatasetLiveness::Replaced(_)
                if !dataset.stored.was_sealed || dataset.stored.name != dataset.existence.name =>
            {
                Some(DiskTask::NoteSealed(*id, dataset.existence.name.clone()?))
            }
            _ => None,
        });
        let unused = self.plans().flat_map(|plan| &plan.unused).map(|block| DiskTask::RemoveUnused(*block));
        let most = BLOCKS_AT_ONCE.max(self.datasets.len() / SHARE_AT_ONCE);
        let chores: Vec<_> = of_datasets.chain(unused).take(most).collect();
        (!chores.is_empty()).then_some(Task::Tidy(chores))
    }

    fn repairs(&self) -> Option<Task> {
        let flawed = || self.plans().flat_map(|plan| &plan.repairs);
        // Blocks without another copy must not keep those with one waiting.
        let replaceable = flawed().filter(|(_, sources)| !sources.is_empty());
        let blocks = replaceable.chain(flawed().filter(|(_, sources)| sources.is_empty()));
        let blocks: Vec<_> = blocks.take(BLOCKS_AT_ONCE).cloned().collect();
        let names = self.names(blocks.iter().map(|(block, _)| *block));
        (!blocks.is_empty()).then_some(Task::Repair { blocks, names })
    }

    fn verification(&self) -> Option<Task> {
        let mut asked: BTreeMap<NodeId, Vec<BlockId>> = BTreeMap::new();
        for (block, witnesses) in self.plans().flat_map(|plan| &plan.drops).take(BLOCKS_AT_ONCE) {
            for node in witnesses {
                asked.entry(*node).or_default().push(*block);
            }
        }
        (!asked.is_empty()).then_some(Task::Verify(asked))
    }

    fn question(&mut self, node: NodeId, lacks_blocks: bool, now: Timestamp) -> Option<Task> {
        let blocks: Vec<_> =
            self.plans().filter_map(|plan| plan.asks.get(&node)).flatten().copied().collect();
        let peer = self.peers.get_mut(&node)?;
        if peer.responds() && !peer.is_doubted && !blocks.is_empty() {
            return Some(Task::Ask { peer: node, blocks });
        }
        if !peer.is_poll_due(lacks_blocks, self.situation.routine_interval(), now) {
            return None;
        }
        if std::mem::take(&mut peer.is_doubted) {
            self.awaited_polls.insert(node);
        }
        Some(Task::Poll { peer: node, cursor: peer.cursor })
    }

    fn copies(&self, peer: NodeId) -> Option<Task> {
        // A dataset that the member can't store must not keep the others waiting.
        let stopped_at = self.peers.get(&peer)?.stopped_at;
        let wanted = |is_later| {
            let datasets = self.datasets.iter().filter(move |(id, _)| (Some(**id) > stopped_at) == is_later);
            datasets.map(|(_, dataset)| dataset).filter(|dataset| !dataset.existence.is_given_up)
        };
        let planned = wanted(true).chain(wanted(false)).filter_map(|it| it.plan.as_ref()?.copies.get(&peer));
        let blocks: Vec<_> = planned.flatten().copied().take(MAX_ASKED_BLOCKS).collect();
        let names = self.names(blocks.iter().copied());
        (!blocks.is_empty()).then_some(Task::Copy { peer, blocks, names })
    }

    fn names(&self, blocks: impl Iterator<Item = BlockId>) -> BTreeMap<DatasetId, Vec<u8>> {
        let ids: BTreeSet<DatasetId> = blocks.map(|block| block.dataset).collect();
        ids.into_iter().filter_map(|id| Some((id, self.datasets.get(&id)?.existence.name.clone()?))).collect()
    }
}
