//! Finds the partition of a key, as far as a client knows the swarm's partitions.
//!
//! A swarm grows by splitting each partition in two, and the *depth* counts those splits (`roundtable_ring::Growth`). A
//! *view*, a node's description of the swarm, has the partitions at the depth that all have reached. A partition that
//! has split since then refuses a request for the earlier depth, and so the client learns of each split.

use std::collections::BTreeSet;
use std::ops::Deref;

use super::call::unexpected;
use crate::handle::{Client, Error};
use roundtable_core::id::{PartitionId, SwarmId};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_ring::{Division, Growth, RingPosition, Span};
use roundtable_state_machine::{KeyBytes, Query, QueryResult};
use roundtable_wire::SwarmView;

/// Names a partition: its swarm, and its range of key hashes. After a split, each half has another `PartitionRef`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionRef {
    /// The swarm that has the partition.
    pub swarm: SwarmId,
    /// The partition's range of key hashes.
    pub span: Span,
}

impl PartitionRef {
    /// How a request names the swarm and the partition.
    pub(crate) fn named(self) -> (SwarmId, PartitionId) {
        (self.swarm.at_depth(self.span.depth()), self.span.id())
    }

    /// The two partitions that this one has become, after [`Error::Split`].
    ///
    /// # Errors
    /// If the partition is too deep to be split, so that no node can have said so.
    pub fn halves(self) -> Result<[Self; 2], Error> {
        Ok(self.span.halves().ok_or_else(unexpected)?.map(|span| Self { span, ..self }))
    }

    pub(crate) fn holds(self, key: &[u8]) -> bool {
        self.span.holds(RingPosition::of_key(self.swarm.placed_by(key)))
    }
}

/// A node's view of the swarm's members and leaders, with what the client needs to find the partition of each key.
#[derive(Debug, Clone)]
pub struct Map {
    pub(crate) view: SwarmView,
    /// How far the swarm has got in doubling its partitions.
    pub growth: Growth,
    division: Division,
    /// The partitions that the client knows to be split in two, although its view of the swarm still lists them as
    /// whole.
    pub(crate) split: BTreeSet<Span>,
}

impl Deref for Map {
    type Target = SwarmView;

    fn deref(&self) -> &SwarmView {
        &self.view
    }
}

impl Map {
    /// Checks a view that a node has sent. `None`: its numbers of partitions and leaders don't fit together.
    pub(crate) fn new(view: SwarmView, growth: Growth) -> Option<Self> {
        let division = Division::of(view.partitions, growth.depth())?;
        (view.leaders.len() == view.partitions as usize).then_some(Self {
            view,
            growth,
            division,
            split: BTreeSet::new(),
        })
    }

    /// The partitions at the depth that all have reached.
    pub fn division(&self) -> Division {
        self.division
    }

    /// All partitions, in the order of their numbers.
    pub fn partitions(&self) -> impl Iterator<Item = PartitionRef> + use<> {
        let swarm = self.swarm;
        self.division.spans().map(move |span| PartitionRef { swarm, span })
    }

    /// The partition with this number at this depth, if there is one.
    pub fn numbered(&self, depth: u8, number: PartitionId) -> Option<PartitionRef> {
        Some(PartitionRef { swarm: self.swarm, span: self.division.at(depth)?.numbered(number)? })
    }

    /// Whether partitions are being split.
    pub fn is_growing(&self) -> bool {
        self.growth.is_under_way() || !self.split.is_empty()
    }

    pub(crate) fn is_split(&self, span: Span) -> bool {
        span.depth() < self.division.depth() || self.split.contains(&span)
    }

    /// The partition of a key.
    pub fn partition_of(&self, key: &[u8]) -> PartitionRef {
        let position = RingPosition::of_key(self.swarm.placed_by(key));
        let mut span = self.division.holding(position);
        while self.split.contains(&span)
            && let Some(next) = self.division.at(span.depth() + 1)
        {
            span = next.holding(position);
        }
        PartitionRef { swarm: self.swarm, span }
    }
}

/// One page of a listing: its (name, value) entries in the order of their names, and whether more pages follow.
pub(crate) type Page<T> = (Vec<(Vec<u8>, T)>, bool);

/// A function that extracts a listing's page from a response: the entries, and whether more follow. It returns `None`
/// for a response of another kind.
pub(crate) type ReadPage<T> = fn(QueryResult) -> Option<(Vec<(KeyBytes, T)>, bool)>;

impl PartitionRef {
    /// Runs `work` for the partition or, if that finds it split, for each of its parts.
    ///
    /// # Errors
    /// The first error of `work`, other than [`Error::Split`].
    pub async fn in_parts<T, F>(self, mut work: impl FnMut(Self) -> F) -> Result<Vec<T>, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let mut open = vec![self];
        let mut done = Vec::new();
        while let Some(partition) = open.pop() {
            match work(partition).await {
                Err(Error::Split) if planted(Mutation::UpperHalfSkipped) => open.push(partition.halves()?[0]),
                Err(Error::Split) => open.extend(partition.halves()?.into_iter().rev()),
                result => done.push(result?),
            }
        }
        Ok(done)
    }
}

impl Client {
    /// Reads a page of a partition, even if that has been split. `query` asks for the names after `after`.
    pub(crate) async fn read_page<T>(
        &self,
        partition: PartitionRef,
        after: &[u8],
        query: &Query,
        read: ReadPage<T>,
    ) -> Result<Page<T>, Error> {
        let answers = partition.in_parts(|part| self.internal().read_at(part, query.clone())).await?;
        let mut all = Vec::new();
        let mut end = None;
        let parts = answers.len();
        for answer in answers {
            let (entries, more) = read(answer).ok_or_else(unexpected)?;
            // A page that makes no progress would be requested forever.
            if entries.first().map_or(more, |(first, _)| first[..] <= *after) {
                return Err(unexpected());
            }
            if more {
                end = entries.last().map(|(last, _)| last.to_vec()).into_iter().chain(end).min();
            }
            all.extend(entries.into_iter().map(|(name, entry)| (name.into_vec(), entry)));
        }
        if parts > 1 {
            // Cut at the earliest end of a page that has more: beyond it, the names of that part would be missing.
            all.retain(|(name, _)| end.as_ref().is_none_or(|end| name <= end));
            all.sort_by(|(one, _), (other, _)| one.cmp(other));
        }
        Ok((all, end.is_some()))
    }
}
