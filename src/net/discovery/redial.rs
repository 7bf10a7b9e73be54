//! The result of a *redial*: a new dial of one node, by which a client checks whether that node still runs.

use std::collections::BTreeSet;

use libp2p::Multiaddr;

use crate::RedialState;

/// The progress of a *redial*: a new dial of one node, by which a client checks whether that node still runs.
#[derive(Debug, Default)]
pub(super) struct Redial {
    /// The addresses that a user gave and at which the node has responded before. They are dialled too, because no
    /// other address leads to a node behind a tunnel.
    pub(super) also_at: Vec<Multiaddr>,
    /// Whether the new dial has started.
    pub(super) has_begun: bool,
    /// The addresses that have accepted a connection, and whose handshake has not ended.
    handshakes: BTreeSet<Multiaddr>,
    /// Whether a process has accepted a connection, and its handshake has not ruled out that it is the dialled node.
    has_responded: bool,
}

impl Redial {
    pub(super) fn new(also_at: Vec<Multiaddr>) -> Self {
        Self { also_at, ..Self::default() }
    }

    /// Notes that an address has accepted the connection.
    pub(super) fn accepted(&mut self, address: Multiaddr) {
        self.handshakes.insert(address);
    }

    /// Notes that the dial of an address has ended. It counts as a response only if the connection was accepted, and if
    /// the process there `may_be_node`.
    pub(super) fn ended(&mut self, address: &Multiaddr, may_be_node: bool) {
        self.has_responded |= self.handshakes.remove(address) && may_be_node;
    }

    pub(super) fn state(&self) -> RedialState {
        if self.has_responded {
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
