//! Growth in the middle of a storm, by an operator who waits for nothing, and what clients know of it.
//!
//! Clients are slow to learn of a split, so partitions get many requests from before it.

use std::time::Duration;

use rand::RngExt;
use rand::seq::IndexedRandom;

use crate::checks::invariants::{Violation, one_holder};
use crate::features::Feature;
use crate::run::{CONVERGED, Failure, Simulation};
use crate::world::{Alarm, World};
use roundtable_core::id::PartitionId;
use roundtable_ring::{Division, Growth, RingPosition, Span};
use roundtable_wire::Member;

/// The depth that a swarm grows to.
pub(crate) const DEPTH: u8 = 2;
/// The part of all refusals by which clients learn of a split.
const LEARNED: f64 = 0.2;

impl World {
    /// The operator's next step.
    pub(crate) fn grow(&mut self) {
        let next = self.ms(1_000, 6_000);
        self.alarm(next, Alarm::Grow);
        let mut nodes = self.up();
        nodes.retain(|node| !self.machines[node].is_paused);
        let Some(node) = nodes.choose(&mut self.rng).copied() else { return };
        let swarm = self.swarm_of(node);
        self.with(node, |protocol, now| {
            drop(protocol.grow(swarm, DEPTH.min(protocol.growth().depth() + 1), now));
        });
    }

    /// The furthest that a node knows the swarm to have grown.
    pub(crate) fn growth(&self) -> Growth {
        self.machines
            .values()
            .filter_map(|machine| Some(machine.protocol.as_ref()?.growth()))
            .max()
            .unwrap_or_default()
    }

    pub(crate) fn division_at(&self, depth: u8) -> Division {
        Division::from(self.partition_count()).at(depth).expect("a world stays small")
    }

    /// The partitions at the depth that all have reached.
    pub(crate) fn division(&self) -> Division {
        self.division_at(self.growth().depth())
    }

    /// The ids of all partitions, with those that are about to exist.
    pub(crate) fn ids(&self) -> Vec<PartitionId> {
        self.division_at(self.growth().target()).count().iter().collect()
    }

    /// The partition of a key, as far as clients know.
    pub(crate) fn span_of(&self, key: &[u8]) -> Span {
        let position = RingPosition::of_key(key);
        self.first_whole((0..).map(|depth| self.division_at(depth).holding(position)))
    }

    /// The depth at which clients know a partition.
    pub(crate) fn span_with(&self, id: PartitionId) -> Span {
        self.first_whole((0..).filter_map(|depth| self.division_at(depth).with_id(id)))
    }

    fn first_whole(&self, mut spans: impl Iterator<Item = Span>) -> Span {
        spans.find(|span| !self.split.contains(span)).expect("splits end")
    }

    /// The partitions that clients know.
    pub(crate) fn known_ids(&self) -> Vec<PartitionId> {
        let children = self.split.iter().filter_map(|span| Some(span.halves()?[1].id()));
        self.partition_count().iter().chain(children).collect()
    }

    /// A partition has refused a request because it is split.
    pub(crate) fn refused_as_split(&mut self, span: Span) {
        self.count("requests from before a split");
        if self.rng.random_bool(LEARNED) {
            self.split.extend((0..=span.depth()).map(|depth| span.before(depth)));
        }
    }

    /// Clients look at the view.
    pub(crate) fn learn_splits(&mut self) {
        let split: Vec<_> =
            (0..self.growth().depth()).flat_map(|depth| self.division_at(depth).spans()).collect();
        self.split.extend(split);
    }
}

impl Simulation {
    /// Runs until no growth is under way, and checks what has come of it.
    pub(crate) fn end_growth(&mut self) -> Result<(), Failure> {
        let until = self.world.now + CONVERGED;
        while let Err(Violation { property, what }) = one_holder::check(&mut self.world) {
            if self.world.now >= until {
                return Err(Violation::new(property, format!("{what}\n{}", self.world.groups())).into());
            }
            self.run_for(Duration::from_millis(250))?;
        }
        self.world.learn_splits();
        let splits = self.world.split.len() as u64;
        self.world.counts.insert(Feature::Growth.evidence(), splits);
        Ok(())
    }
}
