//! Which partitions the swarm has, how they are numbered, and which keys belong to each: see `growth`.

use crate::swarm::KnownLeaders;
use crate::swarm::membership::metadata::KnownMetadata;
use roundtable_core::id::{PartitionId, SwarmId};
use roundtable_core::invariant::{Checked, ensure};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_replication::MultiRaft;
use roundtable_ring::{Division, Growth, PartitionCount, RingPosition, Span};
use roundtable_state_machine::{Decision, LimitError, Operation, Query};
use roundtable_wire::Request;

/// Why a partition must not serve a request.
#[derive(Debug, thiserror::Error)]
pub(crate) enum InvalidRequest {
    #[error(transparent)]
    Limit(#[from] LimitError),
    #[error("a swarm does not dissolve into itself")]
    DissolvesIntoItself,
    #[error("only the partition's leader may propose this")]
    LeaderOnly,
    #[error("these are not the partitions of a transaction")]
    TransactionPartitions,
    #[error("a key does not belong to partition {0}")]
    SomeKeyElsewhere(PartitionId),
    #[error("the key does not belong to partition {0}")]
    KeyElsewhere(PartitionId),
}

#[derive(Debug)]
pub(crate) struct PartitionLayout {
    swarm: SwarmId,
    /// The swarm's partitions after the last doubling that all of them have completed.
    // Invariant: the depth of this division equals that of the growth in this node's metadata.
    division: Division,
    /// The furthest progress in doubling the partitions that this node has heard of.
    // Invariant: this node's growth <= heard.
    heard: Growth,
}

impl PartitionLayout {
    pub(crate) fn new(swarm: SwarmId, partitions: PartitionCount) -> Self {
        Self { swarm, division: partitions.into(), heard: Growth::default() }
    }

    pub(crate) fn check_invariants(&self, own: Growth) -> Checked {
        ensure!(self.division.depth() == own.depth(), own <= self.heard);
        Ok(())
    }

    pub(crate) fn division(&self) -> Division {
        self.division
    }

    /// Sets the division that all partitions have reached. Returns whether it has changed.
    pub(crate) fn reach(&mut self, division: Division) -> bool {
        std::mem::replace(&mut self.division, division) != division
    }

    pub(crate) fn heard(&self) -> Growth {
        self.heard
    }

    pub(crate) fn hear(&mut self, growth: Growth) {
        self.heard = self.heard.max(growth);
    }

    /// The partition on the ring that decides where a Raft group is placed: the group's own, or its parent's while the
    /// swarm doubles its partitions.
    pub(crate) fn on_ring(&self, id: PartitionId) -> Option<Span> {
        self.division.with_id(PartitionId(id.0 % self.division.count().get()))
    }

    /// The number by which users know a group. While the swarm grows, that of a child is its parent's, plus the number of
    /// partitions.
    pub(crate) fn number_of(&self, id: PartitionId) -> PartitionId {
        let first = id.0 - id.0 % self.division.count().get();
        self.on_ring(id).map_or(id, |span| PartitionId(first + span.number().0))
    }

    /// The group that has this number at a depth.
    pub(crate) fn id_of(
        &self,
        number: PartitionId,
        depth: u8,
        leaders: &KnownLeaders,
    ) -> Option<PartitionId> {
        let division: Division = self.division.at(depth)?;
        let count = division.count().get();
        let id = division.numbered(PartitionId(number.0 % count))?.id().0 + (number.0 - number.0 % count);
        (number.0 < 2 * count && (id as usize) < leaders.all().len()).then_some(PartitionId(id))
    }

    pub(crate) fn position_of(&self, key: &[u8]) -> RingPosition {
        RingPosition::of_key(self.swarm.placed_by(key))
    }

    /// The partition that has a key, according to this node's own replicas.
    pub(crate) fn holder_of(
        &self,
        key: &[u8],
        metadata: &KnownMetadata,
        driver: &MultiRaft,
    ) -> Option<PartitionId> {
        let position = self.position_of(key);
        (self.division.depth()..=metadata.own().growth.target()).find_map(|depth| {
            let id = self.division.at(depth)?.holding(position).id();
            driver.state(id).filter(|state| state.depth() == depth).map(|_| id)
        })
    }

    /// Checks that the partitions of a transaction can reach each other: a home that does not exist would never release
    /// the keys.
    fn check_transaction(
        &self,
        span: Span,
        operation: &Operation,
        metadata: &KnownMetadata,
    ) -> Result<(), InvalidRequest> {
        let start = |id: PartitionId| {
            let born =
                self.division.newborn(id).filter(|born| born.depth() <= metadata.own().growth.target());
            born.map(Span::first_position)
        };
        let own = span.first_position();
        let fits = match operation {
            Operation::Prepare { id, .. } => start(id.home).is_some_and(|home| home < own),
            Operation::Stage { id, .. } => start(id.home).is_some_and(|home| home <= own),
            Operation::Commit { id, participants, .. }
            | Operation::CommitStaged { own: Decision { id, .. }, participants } => {
                let others = participants.iter().map(|(participant, _)| start(*participant));
                let ascend = std::iter::once(Some(own)).chain(others).is_sorted_by(|one, next| one < next);
                let is_staged = matches!(operation, Operation::CommitStaged { .. });
                id.home == span.id() && ascend && (is_staged || !participants.is_empty())
            }
            _ => true,
        };
        if fits { Ok(()) } else { Err(InvalidRequest::TransactionPartitions) }
    }

    /// Checks the request's limits, and that its key belongs to the partition.
    pub(crate) fn check(
        &self,
        span: Span,
        request: &Request,
        metadata: &KnownMetadata,
    ) -> Result<(), InvalidRequest> {
        let partition = span.number();
        let key = match request {
            Request::Write { operation, .. } => {
                operation.check()?;
                if matches!(operation, Operation::Seal { into, .. } if *into == self.swarm) {
                    return Err(InvalidRequest::DissolvesIntoItself);
                }
                if operation.key().is_none() && !operation.is_idempotent() {
                    return Err(InvalidRequest::LeaderOnly);
                }
                self.check_transaction(span, operation, metadata)?;
                if operation.keys().any(|key| !span.holds(self.position_of(key))) {
                    return Err(InvalidRequest::SomeKeyElsewhere(partition));
                }
                None
            }
            Request::Read { query, .. } => {
                query.check()?;
                match query {
                    Query::GetMany { keys } => {
                        keys.iter().map(|key| &key.name[..]).find(|key| !span.holds(self.position_of(key)))
                    }
                    query => query.key(),
                }
            }
            Request::Wait { watch, .. } => {
                watch.check()?;
                watch.key()
            }
            Request::Export(_)
            | Request::ExportAll { .. }
            | Request::Renew { .. }
            | Request::ReadBatch { .. }
            | Request::Piece { .. }
            | Request::Node(_)
            | Request::Blocks { .. }
            | Request::Work { .. }
            | Request::Channels(_)
            | Request::Shards { .. }
            | Request::Invite(_)
            | Request::Relay { .. }
            | Request::RenewCache { .. }
            | Request::Access(_) => None,
        };
        match key {
            Some(key) if !span.holds(self.position_of(key)) => Err(InvalidRequest::KeyElsewhere(partition)),
            _ => Ok(()),
        }
    }

    /// Whether the keys of `span` are still in a recovered ancestor on this node.
    pub(crate) fn awaits_split_for(&self, span: Span, driver: &MultiRaft) -> bool {
        (self.division.depth()..span.depth())
            .any(|depth| serves_recovered(span.before(depth).id(), depth, driver))
    }

    /// The growth that was heard of, up to the first recovered partition that has yet to split.
    pub(crate) fn reachable(&self, leaders: &KnownLeaders, driver: &MultiRaft) -> Growth {
        let is_unsplit = |depth: &u8| leaders.partition_ids().any(|id| serves_recovered(id, *depth, driver));
        let unsplit = (self.division.depth()..self.heard.depth()).find(is_unsplit);
        unsplit.map_or(self.heard, |depth| Growth::towards(depth + 1))
    }
}

/// Whether this node's replica of a partition has been recovered, has this depth, and serves.
fn serves_recovered(id: PartitionId, depth: u8, driver: &MultiRaft) -> bool {
    driver.state(id).is_some_and(|state| state.generation() > 0 && state.depth() == depth)
        && driver.group(id).is_some_and(|group| group.has_quorum)
        && !planted(Mutation::OldGrowthBelieved)
}
