//! Doubles the partitions, without a central map.
//!
//! 1. A member is asked to grow, or hears that another one has grown further. It tells the other members in its
//!    metadata.
//! 2. Each leader splits its Raft group (see `roundtable-replication`). The new half, the *child*, stays on the nodes
//!    of its parent for now.
//! 3. A member that has heard of a leader of every child knows that all partitions have the new *depth* (the number of
//!    splits), and tells that, too. From then on the view and the ring have twice the partitions, and the children move
//!    to their own nodes.
//!
//! Meanwhile, clients learn of each split from a refusal. Safety depends on none of this: a partition compares the depth
//! of each request with its own.
//!
//! **After a recovery**, a partition may serve at a depth that its earlier generation had left behind. Nodes of that
//! generation still say that all partitions are split. A node with a replica of the recovered partition raises its own
//! depth only as fast as that partition splits, so its clients keep asking the partition that has their keys.

use super::STEP_INTERVAL;
use crate::Output;
use crate::swarm::JoinedMember;
use roundtable_core::time::Timestamp;
use roundtable_ring::{Growth, MAX_PARTITIONS};
use roundtable_wire::Refusal;

impl JoinedMember {
    /// How far the swarm has got in doubling its partitions, as this node announces it.
    pub fn growth(&self) -> Growth {
        self.metadata.own().growth
    }

    /// Starts to split all partitions.
    pub(crate) fn grow(&mut self, depth: u8, now: Timestamp) -> Result<(), Refusal> {
        let why = if !self.level().has_splits() {
            return Err(Refusal::Unfinished);
        } else if self.layout.division().at(depth).is_none() {
            format!("a swarm has at most {MAX_PARTITIONS} partitions")
        } else if depth > self.layout.division().depth() + 1 {
            "the partitions have not doubled yet".to_owned()
        } else {
            self.hear_growth(Growth::towards(depth), now);
            return Ok(());
        };
        Err(Refusal::BadRequest(why))
    }

    /// Notes that the swarm has grown at least this far, and follows it.
    pub fn hear_growth(&mut self, growth: Growth, now: Timestamp) {
        if self.layout.division().at(growth.target()).is_some() {
            self.layout.hear(growth);
            self.driver.note_reached(growth.depth());
            self.follow_growth(now);
        }
    }

    /// Advances this node's growth as far as it has heard that the swarm has grown, but not beyond a recovered
    /// partition that has yet to split.
    fn follow_growth(&mut self, now: Timestamp) {
        let growth = self.layout.reachable(&self.leaders, &self.driver);
        let divisions =
            self.layout.division().at(growth.depth()).zip(self.layout.division().at(growth.target()));
        let Some((division, target)) = divisions.filter(|_| growth > self.growth()) else { return };
        self.metadata.grow(growth);
        self.driver.grow(growth);
        self.leaders.resize(target.count().get());
        if self.layout.reach(division) {
            tracing::info!("the swarm has {} partitions now", division.count());
            self.place(now);
            self.choose_links_again();
        }
        self.repeat_metadata();
        self.placement.reconcile_soon(now + STEP_INTERVAL);
        self.outputs.push_back(Output::Grown(growth));
    }

    /// Ends the growth if all children have had a leader.
    pub(crate) fn finish_growth(&mut self, now: Timestamp) {
        let children = || &self.leaders.all()[self.partitions() as usize..];
        if self.growth().is_under_way() && children().iter().all(Option::is_some) {
            self.hear_growth(Growth::at(self.growth().target()), now);
        } else if self.growth() < self.layout.heard() {
            self.follow_growth(now);
        }
    }
}
