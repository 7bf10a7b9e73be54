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
    /// Whether this process has started to dial the node again, in order to check whether that node still runs.
    pub(super) has_begun: bool,
    /// The dialled node's addresses at which a process has accepted a connection, and the handshake is still in
    /// progress.
    handshakes: BTreeSet<Multiaddr>,
    /// Whether the dialled node may still be running: a process has accepted a connection at one of its addresses, and
    /// the handshake has not shown that process to be a different one.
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
