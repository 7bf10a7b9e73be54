//! Doubles the partitions, without a central map.
//!
//! 1. A member is asked to grow, or hears that another one has come further. It tells the others with its facts.
//! 2. Each leader splits its group (`replication`). The child stays with its parent's replicas for now.
//! 3. A member that has heard of a leader of every child knows that all partitions have the new depth, and tells that,
//!    too. From then on the view and the ring have twice the partitions, and these move to their places.
//!
//! Meanwhile, clients learn of each split from a refusal. Safety depends on none of this: a partition compares the depth
//! of each request with its own.

use super::JoinedSwarm;
use super::placement::STEP_INTERVAL;
use crate::core::Output;
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::level::Level;
use roundtable_core::ring::{Division, Growth, MAX_PARTITIONS, Span};
use roundtable_core::time::Timestamp;
use roundtable_core::wire::Refusal;

impl JoinedSwarm {
    pub(crate) fn growth(&self) -> Growth {
        self.facts.growth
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
        let divisions = self.division.at(growth.depth()).zip(self.division.at(growth.target()));
        let Some((division, target)) = divisions.filter(|_| growth > self.growth()) else { return };
        self.facts.growth = growth;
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

    /// Ends the growth if all children have had a leader.
    pub(super) fn finish_growth(&mut self, now: Timestamp) {
        let children = || &self.leaders.all()[self.partitions() as usize..];
        if self.growth().is_under_way() && children().iter().all(Option::is_some) {
            self.hear_growth(Growth::at(self.growth().target()), now);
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
