//! Doubles the partitions, without a central map.
//!
//! 1. A member is asked to grow, or hears that another one has come further. It tells the others with its facts.
//! 2. Each leader splits its group (`replication`). The child stays with its parent's replicas for now.
//! 3. A member that has heard of a leader of every child knows that all partitions have the new depth, and tells that,
//!    too. From then on the view and the ring have twice the partitions, and these move to their places.
//!
//! Meanwhile, clients learn of each split from a refusal. Safety depends on none of this: a partition compares the depth
//! of each request with its own.
//!
//! **After a recovery**, a partition may serve at a depth that its earlier generation had left behind. Nodes of that
//! generation still say that all partitions are split. A node with a replica of the recovered one follows them only as
//! fast as it splits, so its clients keep asking the partition that has their keys.

use super::JoinedSwarm;
use super::placement::STEP_INTERVAL;
use crate::protocol::Output;
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::level::Level;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::ring::{Division, Growth, MAX_PARTITIONS, Span};
use roundtable_core::time::Timestamp;
use roundtable_core::wire::Refusal;

impl JoinedSwarm {
    pub(crate) fn growth(&self) -> Growth {
        self.facts.own().growth
    }

    /// Starts to split all partitions.
    pub(crate) fn grow(&mut self, depth: u8, now: Timestamp) -> Result<(), Refusal> {
        let why = if self.level() < Level::TWO {
            return Err(Refusal::Unfinished);
        } else if self.division.at(depth).is_none() {
            format!("a swarm has at most {MAX_PARTITIONS} partitions")
        } else if depth > self.division.depth() + 1 {
            "the partitions have not doubled yet".to_owned()
        } else {
            self.hear_growth(Growth::towards(depth), now);
            return Ok(());
        };
        Err(Refusal::BadRequest(why))
    }

    /// The swarm has grown at least so far.
    pub(crate) fn hear_growth(&mut self, growth: Growth, now: Timestamp) {
        if self.division.at(growth.target()).is_some() {
            self.heard_growth = self.heard_growth.max(growth);
            self.driver.note_reached(growth.depth());
            self.follow_growth(now);
        }
    }

    /// Goes as far as the swarm is said to have grown, but not beyond a recovered partition that has yet to split.
    fn follow_growth(&mut self, now: Timestamp) {
        let is_unsplit =
            |depth: &u8| self.leaders.partition_ids().any(|id| self.serves_recovered(id, *depth));
        let unsplit = (self.division.depth()..self.heard_growth.depth()).find(is_unsplit);
        let growth = unsplit.map_or(self.heard_growth, |depth| Growth::towards(depth + 1));
        let divisions = self.division.at(growth.depth()).zip(self.division.at(growth.target()));
        let Some((division, target)) = divisions.filter(|_| growth > self.growth()) else { return };
        self.facts.grow(growth);
        self.driver.grow(growth);
        self.leaders.resize(target.count().get());
        if std::mem::replace(&mut self.division, division) != division {
            roundtable_core::log::info!("the swarm has {} partitions now", division.count());
            self.place(now);
            self.choose_links_again();
        }
        self.repeat_facts();
        self.reconcile_soon(now + STEP_INTERVAL);
        self.outputs.push_back(Output::Grown(growth));
    }

    /// Whether this node's replica of a partition has been recovered, has this depth, and serves.
    fn serves_recovered(&self, id: PartitionId, depth: u8) -> bool {
        self.driver.state(id).is_some_and(|state| state.generation() > 0 && state.depth() == depth)
            && self.driver.group(id).is_some_and(|group| group.has_quorum)
            && !planted(Mutation::OldGrowthBelieved)
    }

    /// Whether the keys of `span` are still in a recovered ancestor on this node.
    pub(super) fn awaits_split_for(&self, span: Span) -> bool {
        (self.division.depth()..span.depth())
            .any(|depth| self.serves_recovered(span.before(depth).id(), depth))
    }

    /// Ends the growth if all children have had a leader.
    pub(super) fn finish_growth(&mut self, now: Timestamp) {
        let children = || &self.leaders.all()[self.partitions() as usize..];
        if self.growth().is_under_way() && children().iter().all(Option::is_some) {
            self.hear_growth(Growth::at(self.growth().target()), now);
        } else if self.growth() < self.heard_growth {
            self.follow_growth(now);
        }
    }

    /// The partition on the ring that a group belongs to: its own, or during a growth its parent's.
    fn on_ring(&self, id: PartitionId) -> Option<Span> {
        self.division.with_id(PartitionId(id.0 % self.partitions()))
    }

    /// The members that the ring has for a group, the owner first.
    pub(super) fn placed_for(&self, id: PartitionId) -> &[NodeId] {
        self.on_ring(id).map_or(&[], |span| self.placement.ring.replicas(span.number()))
    }

    /// The number by which users know a group. While the swarm grows, that of a child is its parent's, plus the number of
    /// partitions.
    pub(crate) fn number_of(&self, id: PartitionId) -> PartitionId {
        let first = id.0 - id.0 % self.partitions();
        self.on_ring(id).map_or(id, |span| PartitionId(first + span.number().0))
    }

    /// The group that has this number at a depth.
    pub(super) fn id_of(&self, number: PartitionId, depth: u8) -> Option<PartitionId> {
        let division: Division = self.division.at(depth)?;
        let count = division.count().get();
        let id = division.numbered(PartitionId(number.0 % count))?.id().0 + (number.0 - number.0 % count);
        (number.0 < 2 * count && (id as usize) < self.leaders.all().len()).then_some(PartitionId(id))
    }
}
