//! What the dials of one node have found since a caller asked for a new one.

use std::collections::BTreeSet;

use libp2p::Multiaddr;

use roundtable_core::wire::RedialState;

#[derive(Debug, Default)]
pub(super) struct Redial {
    /// Addresses from a user at which the node has answered before. Only these may lead there, as through a tunnel.
    pub(super) also_at: Vec<Multiaddr>,
    pub(super) has_begun: bool,
    /// The addresses that have accepted a connection, and whose handshake has not ended.
    handshakes: BTreeSet<Multiaddr>,
    has_answered: bool,
}

impl Redial {
    pub(super) fn new(also_at: Vec<Multiaddr>) -> Self {
        Self { also_at, ..Self::default() }
    }

    pub(super) fn accepted(&mut self, address: Multiaddr) {
        self.handshakes.insert(address);
    }

    /// The dial of an address has ended. A timeout shows a busy node only if the connection was accepted.
    pub(super) fn ended(&mut self, address: &Multiaddr, may_be_node: bool) {
        self.has_answered |= self.handshakes.remove(address) && may_be_node;
    }

    pub(super) fn state(&self) -> RedialState {
        if self.has_answered {
            RedialState::Answered
        } else if !self.has_begun {
            RedialState::Queued
        } else if self.handshakes.is_empty() {
            RedialState::Unanswered
        } else {
            RedialState::InHandshake
        }
    }
}
