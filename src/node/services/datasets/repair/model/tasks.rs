//! Carries out the tasks of the model's nodes, one request at a time, so that everything else can happen in between.

use std::collections::BTreeMap;

use rand::RngExt as _;

use super::super::liveness::{Found, Lookup};
use super::super::peers::Polled;
use super::super::task::{CopyFailure, DiskTask, Outcome, Task};
use super::World;
use super::node::{HEADER, InFlight, name_of};
use roundtable_core::dataset::BlockId;
use roundtable_core::id::{DatasetId, NodeId};

impl World {
    /// Takes the next step of a node's task.
    pub(super) fn advance(&mut self, me: NodeId, running: &mut InFlight) {
        let InFlight { task, outcome, is_done } = running;
        *is_done = true;
        *outcome = Some(match task {
            Task::LookUp(lookups) => {
                Outcome::LookedUp(lookups.iter().map(|(id, _, lookup)| self.look_up(*id, *lookup)).collect())
            }
            Task::List(ids) => {
                Outcome::LookedUp(ids.iter().map(|id| self.look_up(*id, Lookup::Listing)).collect())
            }
            Task::Poll { peer, cursor } => {
                let now = self.now;
                let state = self.reach(*peer).map(|(process, disk)| process.state(disk, *cursor, now));
                Outcome::Polled { peer: *peer, polled: state.map_or(Polled::Silent, Polled::State) }
            }
            Task::Ask { peer, blocks } => {
                let held = self.reach(*peer).map(|(process, _)| process.index.held(blocks));
                Outcome::Asked {
                    peer: *peer,
                    held: held.map(|held| blocks.iter().copied().zip(held).collect()),
                }
            }
            Task::Copy { peer, blocks, .. } => {
                let mut copied = if let Some(Outcome::Copied { blocks, .. }) = outcome.take() {
                    blocks
                } else {
                    Vec::new()
                };
                let block = blocks.remove(0);
                let sent = self.send(me, *peer, block);
                copied.extend(matches!(sent, Ok(true)).then_some(block));
                *is_done = sent.is_err() || blocks.is_empty();
                Outcome::Copied {
                    peer: *peer,
                    blocks: copied,
                    stop: sent.err().map(|failure| (block, failure)),
                }
            }
            Task::Repair { blocks, .. } => {
                let failed =
                    blocks.iter().filter(|(block, sources)| !self.repair(me, *block, sources)).count();
                Outcome::Repaired { is_complete: failed == 0 }
            }
            Task::Verify(asked) => {
                let checksums = self.verify(me, asked, outcome.take());
                *is_done = asked.is_empty();
                Outcome::Verified(checksums)
            }
            Task::Drop { dropped, kept } => {
                let (process, disk) = self.node(me);
                for block in kept {
                    process.index.set_departing(*block, false);
                }
                for block in dropped {
                    process.index.remove(*block);
                    disk.files.remove(block);
                }
                Outcome::Dropped
            }
            Task::Tidy(chores) => {
                for chore in &*chores {
                    self.tidy(me, chore);
                }
                Outcome::Tidied(chores.iter().filter_map(DiskTask::removed_dataset).collect())
            }
        });
    }

    fn look_up(&mut self, id: DatasetId, lookup: Lookup) -> (DatasetId, Found) {
        let found = match self.sealed.get(&id) {
            _ if self.rng.random_bool(self.loss) => Found::Failed,
            Some(blocks) if lookup == Lookup::Manifest => Found::Manifest((0..*blocks).collect()),
            Some(_) => Found::Name(name_of(id)),
            // An upload may be meant to replace another dataset.
            None if lookup != Lookup::Listing && (self.replaced.contains(&id) || id.0.is_multiple_of(4)) => {
                Found::Other
            }
            None => Found::Absent,
        };
        (id, found)
    }

    fn send(&mut self, me: NodeId, peer: NodeId, block: BlockId) -> Result<bool, CopyFailure> {
        let (process, disk) = self.node(me);
        if !process.read(disk, block) {
            return Ok(false);
        }
        let (process, disk) = self.reach(peer).ok_or(CopyFailure::Silent)?;
        process.put(disk, block).map(|()| true).map_err(CopyFailure::Refused)
    }

    fn repair(&mut self, me: NodeId, block: BlockId, sources: &[NodeId]) -> bool {
        let (process, disk) = self.node(me);
        if process.read(disk, block) {
            return true;
        }
        let is_fetched =
            sources.iter().any(|node| self.reach(*node).is_some_and(|(it, disk)| it.read(disk, block)));
        let (process, disk) = self.node(me);
        is_fetched && process.put(disk, block).is_ok()
    }

    /// The first step marks the blocks, and each further one asks a member.
    fn verify(
        &mut self,
        me: NodeId,
        asked: &mut BTreeMap<NodeId, Vec<BlockId>>,
        so_far: Option<Outcome>,
    ) -> BTreeMap<(BlockId, NodeId), Option<u32>> {
        let Some(Outcome::Verified(mut checksums)) = so_far else {
            for block in asked.values().flatten() {
                self.node(me).0.index.set_departing(*block, true);
            }
            return BTreeMap::new();
        };
        let (node, blocks) = asked.pop_first().unwrap();
        for block in blocks {
            let is_verified =
                self.reach(node).is_some_and(|(it, disk)| it.read(disk, block) && it.index.vouch(block));
            checksums.insert((block, node), is_verified.then_some(HEADER.checksum));
        }
        checksums
    }

    fn tidy(&mut self, me: NodeId, chore: &DiskTask) {
        let (process, disk) = self.node(me);
        let removed = match chore {
            DiskTask::NoteSealed(id, name) => {
                process.index.note_sealed(*id, name);
                disk.seen_sealed.insert(*id);
                None
            }
            DiskTask::RemoveUnused(block) => panic!("{block:?} is in its manifest"),
            DiskTask::RemoveDataset(id) => process.index.remove_dataset(*id).map(|_| *id),
            DiskTask::Expire(id, uses) => process.index.expire(*id, *uses).map(|_| *id),
        };
        disk.files.retain(|block, _| Some(block.dataset) != removed);
        let upload = self.upload.as_ref().filter(|upload| Some(upload.id) == removed);
        assert!(upload.is_none_or(|upload| upload.was_suspended), "an upload in progress has lost blocks");
    }
}
