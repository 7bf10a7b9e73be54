//! The rules for swarms of one name: which one a node joins, which one prevails, and where members and clients go.
//!
//! **Problem.** Nodes find each other by the swarm's name, so a mistake, a late meeting or a restore can bring two
//! swarms together. Each has its own keys and locks, and nothing can merge them. A member or client that changes sides
//! while its swarm may still serve splits the writes, and gives a lock two holders.
//!
//! **Guarantee.** A member leaves its swarm for another only if its swarm was empty and has *dissolved*, or if all
//! other members have left permanently. Otherwise the node stays, and reports a *rival*. If the rival *prevails*, the
//! node is not ready, and the operator decides. If that rival is a swarm with a quorum, or a twin, the node also refuses
//! writes and locks.
//!
//! | a node meets | who prevails | members | clients | rules |
//! |---|---|---|---|---|
//! | several swarms, and has none itself | only the swarm of its ticket, if it has one; else the swarm that the user has named, then one that is not cut off, then one with data, then the smallest id | the node joins that swarm | a new client takes the first swarm that responds and that its ticket allows | `search`, `seeds` |
//! | a *second swarm*, and one of the two is empty | the swarm with data; if both are empty, the smaller id | the empty swarm dissolves, and its members join the other swarm. No node dissolves its swarm into the swarm's own copy, or into a swarm that its `seeds` rule out | follow the members | `dissolving`, `dissolve` of the crate `roundtable-node` |
//! | a second swarm, and both have data | the swarm with more members with data, then the older swarm. A swarm that is cut off reports no members | stay | stay. If both swarms are in memory, a client that reaches only the other swarm follows it | `ranking`, `second_swarms` |
//! | a *copy*: a swarm that was restored from a backup of the node's own, the *original* | as for a second swarm, but the copy if both have equally many members | stay, also those without data | stay while a member of the original responds. A client that has dialled them all in vain follows the copy | `copies` |
//! | a swarm with a newer secret, which refuses the node | that swarm, unless the node's own swarm is not cut off and doesn't know the node that refuses | stay. A node without a swarm creates none | stay | `rivals` |
//! | a *twin*: a second process with the node's id | the process that a third node has linked with first; without a third node, the older process; never a process that has given way before | the other process saves that it has given way, and links with no member | stay | `twins` of the crate `roundtable-node` |
//!
//! A node's swarm is *cut off* if the node misses at least half of the members with data, and at least a quarter of the
//! partitions have no leader.
//!
//! The clients' side is `routing/own_swarm.rs` of the crate `roundtable-client`. The simulator runs a copy next to its
//! original in `scenarios/copies.rs` of the crate `roundtable-sim`.

mod copies;
mod dissolving;
mod ranking;
mod rivals;
mod search;
mod second_swarms;
mod seeds;
mod versions;

use std::collections::BTreeSet;

pub use dissolving::SealPurpose;
pub(super) use ranking::NO_MEMBERS;
pub use search::Creation;
pub(super) use search::{SearchDecision, SwarmSearch};
pub(super) use second_swarms::SwarmReport;
pub use seeds::Seeds;

use super::Protocol;
use copies::Relation;
use rivals::KnownConflicts;
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_wire::SwarmConflict;
use second_swarms::SecondSwarms;
use versions::Versions;

/// The most dissolved swarms that a node remembers, and the most second swarms that it remembers having reported.
const MAX_SWARMS: usize = 64;

/// What a node knows about other swarms that have the same name as its own swarm.
#[derive(Debug)]
pub(super) struct SameName {
    /// The one swarm that all linked nodes are in, apart from nodes that have no swarm yet. While this is set, this
    /// node doesn't check its linked nodes for a second swarm. `None`: they must be checked again.
    only_swarm: Option<SwarmId>,
    /// The earliest time of this node's next attempt to dissolve its empty swarm into another one, or to make its
    /// partitions accept writes again after an unfinished attempt.
    next_attempt: Timestamp,
    /// Since when a partition on this node has been sealed (closed to writes, so that its empty swarm can dissolve),
    /// although this node knows no swarm to dissolve into. If that lasts too long, the node removes the seals.
    sealed_since: Option<Timestamp>,
    /// The dissolved swarms that this node was a member of, each with the swarm that it dissolved into. The node never
    /// joins a dissolved swarm again.
    dissolved: VecMap<SwarmId, SwarmId>,
    /// The other swarms with the same name that also hold data, and that this node has already reported to the user.
    reported_apart: BTreeSet<SwarmId>,
    /// For each other swarm in which this node has a linked node, whether that swarm is a restored copy of this node's
    /// swarm.
    relations: VecMap<SwarmId, Relation>,
    second_swarms: SecondSwarms,
    versions: Versions,
    rivals: KnownConflicts,
    /// The twin, a second process with this node's id, to which this node has given way. While this is set, the node
    /// refuses writes and locks.
    given_way_to: Option<SwarmConflict>,
}

impl SameName {
    pub(super) fn new(now: Timestamp) -> Self {
        Self {
            only_swarm: None,
            next_attempt: now,
            sealed_since: None,
            dissolved: VecMap::new(),
            reported_apart: BTreeSet::new(),
            relations: VecMap::new(),
            second_swarms: SecondSwarms::default(),
            versions: Versions::default(),
            rivals: KnownConflicts::default(),
            given_way_to: None,
        }
    }

    pub(super) fn link_up(&mut self, node: NodeId) {
        self.rivals.link_up(node);
        self.versions.forget(node);
    }

    /// Notes that a peer has sent a hello, which may be from another swarm.
    pub(super) fn note_hello(&mut self) {
        self.only_swarm = None;
    }

    /// What a swarm has dissolved into, if this node was a member of it.
    pub(super) fn dissolved_into(&self, swarm: SwarmId) -> Option<SwarmId> {
        self.dissolved.get(&swarm).copied()
    }

    /// Forgets what was true only of the node's swarm, because the node has given that swarm up.
    pub(super) fn forget_own_swarm(&mut self, now: Timestamp) {
        self.relations.clear();
        self.second_swarms = SecondSwarms::default();
        self.sealed_since = None;
        self.next_attempt = now;
    }
}

impl Protocol {
    /// Runs the checks for other swarms with the same name. Call it with each round of hellos.
    pub(super) fn look_at_other_swarms(&mut self, now: Timestamp) {
        self.ask_for_descents();
        self.look_for_copies(now);
        self.tell_second_swarms(now);
        self.weigh_claims(now);
        self.look_for_seals(now);
    }
}
