//! Changes a key the moment that another leader can, while a cache that hears no invalidation has it.

use std::time::Duration;

use tokio::time::sleep;

use super::link::{Delays, ReaderLink};
use crate::checks::invariants::Violation;
use crate::run::{CONVERGED, Failure, Simulation};
use crate::world::World;
use crate::world::library::TICK;
use roundtable_client::{Client, Error};
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;
use roundtable_net::future::boxed;
use roundtable_replication::MultiRaft;
use roundtable_ring::RingPosition;
use roundtable_state_machine::Operation;
use roundtable_wire::Member as _;

/// The partition that has the key at first.
const FIRST: PartitionId = PartitionId(0);

#[derive(Debug, Clone, Copy)]
pub(super) enum Handover {
    /// The same leader removes all keys.
    Flush,
    /// The reader's ticket is revoked.
    Revocation,
    Transfer,
    /// The key moves to the partition's child.
    Split,
    /// The followers crash, and the leader is recovered.
    Recovery,
}

impl World {
    fn leader_of(&mut self, partition: PartitionId) -> Option<NodeId> {
        self.up()
            .into_iter()
            .find(|node| self.ask_driver(*node, |driver, _| driver.leader(partition) == Some(*node)))
    }

    fn ask_driver(&mut self, node: NodeId, ask: impl FnOnce(&mut MultiRaft, Timestamp) -> bool) -> bool {
        let mut answer = false;
        self.with(node, |protocol, now| {
            answer = protocol.serving().is_some_and(|swarm| ask(swarm.driver(), now));
        });
        answer
    }

    /// Works towards a handover. Returns whether it has happened.
    fn hand_over(&mut self, handover: Handover, partition: PartitionId, leader: NodeId) -> bool {
        let others: Vec<_> = self.up().into_iter().filter(|node| *node != leader).collect();
        match handover {
            Handover::Flush | Handover::Revocation => true,
            Handover::Transfer => self.ask_driver(leader, |driver, now| {
                driver.leader(partition) != Some(leader) || driver.transfer(partition, others[0], now)
            }),
            Handover::Split => {
                let swarm = self.swarm_of(leader);
                self.with(leader, |protocol, now| drop(protocol.grow(swarm, 1, now)));
                self.ask_driver(leader, |driver, _| driver.state(partition).is_some_and(|it| it.depth() > 0))
            }
            Handover::Recovery => {
                for node in others {
                    self.crash(node, false);
                }
                self.ask_driver(leader, |driver, now| driver.recover(partition, now).is_ok())
            }
        }
    }
}

impl Simulation {
    pub(crate) fn caches_at_handovers(&mut self) -> Result<(), Failure> {
        use Handover::{Flush, Recovery, Revocation, Split, Transfer};
        self.create_small()?;
        [Flush, Revocation, Transfer, Split, Recovery].into_iter().try_for_each(|each| self.write_after(each))
    }

    pub(super) fn write_after(&mut self, handover: Handover) -> Result<(), Failure> {
        self.end_growth()?;
        self.settle(CONVERGED)?;
        let child = self.world.division_at(0).with_id(FIRST).and_then(|span| Some(span.halves()?[1]));
        let moves =
            |key: &String| child.is_some_and(|child| child.holds(RingPosition::of_key(key.as_bytes())));
        let key = (0..u32::MAX).map(|number| format!("c{number}")).find(moves).unwrap_or_default();
        let rpc = self.library.rpc();
        let link =
            ReaderLink::new(&rpc, &mut self.world.rng, Delays { invalidations: 1.0, ..Delays::default() });
        let (reader, writer) = (link.client(1 << 20), rpc.client(&mut self.world.rng).0);
        self.keep_cached(&key, &reader, &writer)?;

        lock(&link.state).is_revoked = matches!(handover, Handover::Revocation);
        let (partition, until) = (self.world.partition_of(key.as_bytes()), self.world.now + CONVERGED);
        let mut leader = None;
        while !leader.is_some_and(|leader| self.world.hand_over(handover, partition, leader)) {
            if self.world.now > until {
                return Err(Violation::new("caches hold up no handover", format!("{handover:?}")).into());
            }
            leader = leader.or_else(|| self.world.leader_of(partition));
            self.run_for(TICK / 2)?;
        }
        self.run_task(boxed(async move {
            let name = key.clone().into_bytes();
            let is_flush = matches!(handover, Handover::Flush);
            let removal =
                if is_flush { Operation::Clear { key: name } } else { Operation::Delete { key: name } };
            writer.internal().write(removal).await.map_err(|error| unserved(&error))?;
            match reader.get(key).await {
                Ok(Some(_)) => {
                    Err(Violation::new("cached reads are linearizable", format!("not after a {handover:?}")))
                }
                _ => Ok(0),
            }
        }))?;
        self.end_applications()
    }

    /// Writes a key, and returns when an application reads it from the cache.
    pub(super) fn keep_cached(&mut self, key: &str, reader: &Client, writer: &Client) -> Result<(), Failure> {
        let (key, reader, writer, observed) =
            (key.to_owned(), reader.clone(), writer.clone(), reader.clone());
        self.start_application("caches at handovers", async move |_, _, closing| {
            writer.put(key.as_str(), "old").await.map_err(|error| unserved(&error))?;
            while !closing.is_cancelled() {
                drop(reader.get(key.as_str()).await);
                sleep(TICK).await;
            }
            Ok(1)
        });
        let warm = boxed(async move {
            while observed.cache_stats().hits < 20 {
                sleep(Duration::from_millis(50)).await;
            }
            Ok(0)
        });
        self.run_task(warm).map(drop)
    }
}

fn unserved(error: &Error) -> Violation {
    Violation::new("caches hold up no write", error.to_string())
}
