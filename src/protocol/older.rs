//! Peers whose binary is older than this node's swarm.
//!
//! They can't be members. But a node that starts before it finds the others creates a swarm of its own level, and that
//! must still dissolve into theirs while it is empty. So such a peer gets a link at first, and hears of no swarm to join.
//! If its hello shows no swarm to give way to, older members are refused from then on, and told that the versions differ.

use super::{Output, Protocol, Stage};
use roundtable_core::id::NodeId;
use roundtable_core::level::Level;
use roundtable_wire::{Hello, Message, SwarmState};

impl Protocol {
    /// The level of the node's swarm; the lowest without one.
    pub fn level(&self) -> Level {
        match &self.stage {
            Stage::Serving(swarm) => swarm.level(),
            Stage::Searching(_) | Stage::Left => Level::ONE,
        }
    }

    pub(super) fn link_level(&self, peer: NodeId) -> Level {
        self.link_levels.get(&peer).copied().unwrap_or(self.config.floor)
    }

    pub(super) fn is_older(&self, peer: NodeId) -> bool {
        self.link_level(peer) < self.level()
    }

    /// The level of a new swarm: no higher than any peer knows.
    pub(super) fn common_level(&self) -> Level {
        self.link_levels.values().copied().fold(self.config.founding_level, Level::min)
    }

    /// Fits a message to its link. `false`: the peer would not understand it.
    pub(super) fn fit(&self, to: NodeId, message: &mut Message) -> bool {
        if let Message::Hello(hello) = message
            && self.is_older(to)
        {
            hello.state = SwarmState::Searching { joining: true };
        }
        // Only the simulator has links below the floor, and those carry all messages of the floor.
        message.level() <= self.link_level(to).max(Level::FLOOR)
    }

    /// Refuses links with older binaries from now on, if one has said hello. The exception is one in another swarm,
    /// into which this empty swarm may dissolve.
    pub(super) fn shut_out_older(&mut self) {
        let may_give_way =
            |hello: &Hello| self.empty && hello.swarm().is_some_and(|id| Some(id) != self.swarm_id());
        let mut heard = self.peers.iter().filter_map(|(node, hello)| Some((*node, hello.as_ref()?)));
        if heard.any(|(node, hello)| self.is_older(node) && !may_give_way(hello)) {
            self.outputs.push_back(Output::Require(self.level()));
        }
    }
}
