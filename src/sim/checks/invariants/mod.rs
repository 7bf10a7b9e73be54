//! The invariants, one property per file.
//!
//! After every step, the node that took it is checked ([`Judge::look`]): [`one_leader`], [`committed_stays`],
//! [`quorums_intersect`], [`one_holder`], [`fields_agree`], [`within_memory`], [`without_data`]; and the disks:
//! [`disk_stops_nothing`], [`within_level`]; and the answers to clients: [`memory_refusals`]. Before the faults:
//! [`nobody_suspected`]. After the heal: [`available`], [`rings_agree`],
//! [`no_removed_voter`], [`replicas_agree`], [`leaders_known`], [`transactions_end`]. Then, and at each orderly stop:
//! [`stale_reads_stay`].

pub(crate) mod available;
mod committed_stays;
pub(crate) mod disk_stops_nothing;
mod fields_agree;
pub(crate) mod leaders_known;
pub(crate) mod memory_refusals;
pub(crate) mod no_removed_voter;
pub(crate) mod nobody_suspected;
pub(crate) mod one_holder;
mod one_leader;
mod quorums_intersect;
pub(crate) mod replicas_agree;
pub(crate) mod rings_agree;
pub(crate) mod stale_reads_stay;
pub(crate) mod transactions_end;
pub(crate) mod within_level;
pub(crate) mod within_memory;
pub(crate) mod without_data;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use roundtable_core::id::{NodeId, PartitionId, SwarmId};
use roundtable_core::time::Timestamp;
use roundtable_protocol::Protocol;

/// A violated property.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Violation {
    /// The property, in a few words.
    pub(crate) property: &'static str,
    /// What was seen.
    pub(crate) what: String,
}

impl Violation {
    pub(crate) fn new(property: &'static str, what: String) -> Self {
        Self { property, what }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.property, self.what)
    }
}

/// Checks a node after each of its steps.
#[derive(Debug, Default)]
pub(crate) struct Judge(BTreeMap<SwarmId, Seen>);

/// The keys and values that transactions have written after they had prepared them.
pub(crate) type CommittedWrites = BTreeSet<(Vec<u8>, Vec<u8>)>;

/// What was seen in one swarm.
#[derive(Debug, Default)]
struct Seen {
    leaders: one_leader::Leaders,
    children: one_holder::Children,
    committed: committed_stays::Committed,
    configurations: quorums_intersect::Configurations,
    changed: BTreeMap<PartitionId, Timestamp>,
    /// The terms in which the later generations of each group began.
    recovered: BTreeMap<PartitionId, BTreeSet<u64>>,
    committed_writes: CommittedWrites,
}

impl Seen {
    /// The generation of a group in which an entry of this term was created: each recovery begins one.
    fn generation(&self, partition: PartitionId, term: u64) -> usize {
        self.recovered.get(&partition).map_or(0, |terms| terms.range(..=term).count())
    }
}

impl Judge {
    /// When the voters of a group last changed.
    pub(crate) fn changed(&self, partition: PartitionId) -> Option<Timestamp> {
        self.0.values().filter_map(|seen| seen.changed.get(&partition).copied()).max()
    }

    pub(crate) fn committed_writes(&self) -> CommittedWrites {
        self.0.values().flat_map(|seen| seen.committed_writes.iter().cloned()).collect()
    }

    pub(crate) fn look(
        &mut self,
        node: NodeId,
        protocol: &mut Protocol,
        now: Timestamp,
    ) -> Result<(), Violation> {
        let Some(swarm) = protocol.serving() else { return Ok(()) };
        let seen = self.0.entry(swarm.id()).or_default();
        let base = swarm.base();
        let driver = swarm.driver();
        driver.observe();
        fields_agree::check(node, driver)?;
        for (partition, term) in driver.leading() {
            seen.leaders.note(partition, term, node)?;
        }
        let observed = driver.take_observed();
        for (partition, term) in observed.recovered {
            seen.children.recovered(partition, term);
            seen.recovered.entry(partition).or_default().insert(term);
        }
        for config in observed.founded {
            let partition = config.partition;
            seen.children.founded(base, &config)?;
            // A child begins like a later generation.
            seen.recovered.entry(partition).or_default().insert(config.term);
            if seen.configurations.note(seen.generation(partition, config.term), config)? {
                seen.changed.insert(partition, now);
            }
        }
        seen.committed_writes.extend(observed.committed);
        observed.written.into_iter().try_for_each(|write| one_holder::written(base, write))?;
        for (partition, index, what) in observed.applied {
            seen.children.applied(partition);
            let term = what.last_chunk().map_or(0, |term| u64::from_be_bytes(*term));
            let generation = seen.generation(partition, term);
            seen.committed.note((partition, generation, index), &what, node)?;
        }
        for config in observed.configs {
            let partition = config.partition;
            let generation = seen.generation(partition, config.term);
            if seen.configurations.note(generation, config)? {
                seen.changed.insert(partition, now);
            }
        }
        Ok(())
    }
}
