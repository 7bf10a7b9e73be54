//! Decides which swarm the user means by `--join`. Discovery may find other swarms with the same name, and must not
//! overrule the user's choice.
//!
//! A ticket *binds* a new node to the ticket's swarm, and to its *successors*, the swarms that continue it: its
//! restored copies, and swarms that it has dissolved into. If another swarm can't tell whether it continues the
//! ticket's swarm, the node decides by addresses and by its secret, as it does without a ticket.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::{NodeEvent, Output, Protocol, Stage};
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_wire::Ancestry;

/// After this time, a node that has a secret stops waiting for a given address, which may be outdated. The secret
/// identifies the swarm too.
const SECRET_SUFFICES_AFTER: Duration = Duration::from_secs(10);
/// The most nodes, and the most swarms, that a node remembers as named by the user.
const MAX_SEEDS: usize = 1024;

/// The nodes and swarms that the user has told this node to join. By default there are none, and the node may join any
/// swarm with its name.
#[derive(Debug, Clone, Default)]
pub struct Seeds {
    /// The nodes that have responded at an address that the user gave.
    nodes: BTreeSet<NodeId>,
    /// The swarms that the user's tickets name, and the swarms that this node's swarm has dissolved into.
    swarms: BTreeSet<SwarmId>,
    /// Until this time, this node joins only the nodes and swarms that the user has named, by an address or a ticket.
    /// Afterwards, it may also join another swarm that discovery finds, unless its tickets rule that swarm out.
    binding_until: Timestamp,
    /// The swarms that this node's tickets name. The node may join only one of these swarms, a restored copy of one, or
    /// a swarm that one has dissolved into.
    bound_to: BTreeSet<SwarmId>,
    /// For each other swarm that this node has asked, whether it continues a swarm that this node's tickets name:
    /// either as a restored copy, or because the named swarm has dissolved into it.
    descents: VecMap<SwarmId, Ancestry>,
}

impl Seeds {
    /// The seeds of a node that was told to join some addresses, or was given tickets of these swarms.
    pub fn given(swarms: BTreeSet<SwarmId>, has_secret: bool, now: Timestamp) -> Self {
        let binding_until = if has_secret { now + SECRET_SUFFICES_AFTER } else { Timestamp::NEVER };
        Self { nodes: BTreeSet::new(), swarms, binding_until, ..Self::default() }
    }

    /// Restricts the node to joining one of these swarms, or a successor of one.
    #[must_use]
    pub fn bound_to(self, bound_to: BTreeSet<SwarmId>) -> Self {
        Self { bound_to, ..self }
    }

    /// Whether the node must ask a swarm where it comes from. An unrelated swarm may still restore a backup, so it is
    /// asked again.
    fn needs_descent_of(&self, swarm: SwarmId) -> bool {
        !self.bound_to.is_empty()
            && !swarm.is_among(&self.swarms)
            && self.descents.get(&swarm).is_none_or(|descent| *descent == Ancestry::Stranger)
    }

    /// Notes the ancestry of a swarm, and returns whether it differs from what was known.
    pub(super) fn note_descent(&mut self, swarm: SwarmId, descent: Ancestry) -> bool {
        if descent == Ancestry::Continues {
            self.add_swarm(swarm);
        }
        if self.descents.len() >= MAX_SEEDS {
            self.descents.pop_first();
        }
        self.descents.insert(swarm, descent) != Some(descent)
    }

    pub(crate) fn add_node(&mut self, node: NodeId) {
        insert_bounded(&mut self.nodes, node);
    }

    pub(super) fn add_swarm(&mut self, swarm: SwarmId) {
        insert_bounded(&mut self.swarms, swarm);
    }

    /// Whether the user has named this peer or its swarm.
    pub(super) fn names(&self, peer: NodeId, swarm: SwarmId) -> bool {
        self.nodes.contains(&peer) || swarm.is_among(&self.swarms)
    }

    /// From when on a new node may follow `peer` into its swarm.
    pub(super) fn allowed_from(&self, peer: NodeId, swarm: SwarmId) -> Timestamp {
        match self.names(peer, swarm) {
            _ if self.needs_descent_of(swarm) => Timestamp::NEVER,
            true => Timestamp::ZERO,
            false => self.binding_until,
        }
    }

    /// Whether the node may dissolve its swarm into that of `peer`, which then continues it.
    pub(super) fn may_dissolve_into(&self, peer: NodeId, swarm: SwarmId) -> bool {
        self.names(peer, swarm) || self.binding_until < Timestamp::NEVER
    }
}

impl Protocol {
    /// While the node has no swarm, asks each linked swarm that its tickets don't name whether it is a successor of a
    /// ticket's swarm.
    pub(crate) fn ask_for_descents(&mut self) {
        let Stage::Searching(search) = &self.stage else { return };
        let linked = self.peers.iter().filter_map(|(node, hello)| Some((hello.as_ref()?.swarm()?, *node)));
        let unknown: VecMap<SwarmId, NodeId> =
            linked.filter(|(swarm, _)| search.seeds.needs_descent_of(*swarm)).collect();
        for (swarm, node) in unknown {
            self.outputs.push_back(Output::AskForDescent {
                node,
                swarm,
                wanted: search.seeds.bound_to.clone(),
            });
        }
    }

    /// Handles the response to [`Output::AskForDescent`].
    pub fn note_descent(&mut self, found: SwarmId, descent: Ancestry) {
        let Stage::Searching(search) = &mut self.stage else { return };
        self.config.seeds.note_descent(found, descent);
        if search.seeds.note_descent(found, descent)
            && descent == Ancestry::Stranger
            && let Some(&wanted) = search.seeds.bound_to.first()
        {
            self.outputs.push_back(Output::Event(NodeEvent::OtherSwarm { wanted, found }));
        }
    }
}

fn insert_bounded<T: Ord>(set: &mut BTreeSet<T>, item: T) {
    if set.len() >= MAX_SEEDS {
        set.pop_first();
    }
    set.insert(item);
}
