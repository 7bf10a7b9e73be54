//! Notices when the link with a member comes back over another network, such as Wi-Fi in place of a cable.
//!
//! It stays there until it breaks, and no request tells the address of a link. So the node reports the move.

use std::collections::BTreeMap;
use std::net::IpAddr;

use crate::Interfaces;
use roundtable_core::id::NodeId;
use roundtable_core::member::MAX_MEMBERS;

/// The host at the other end of the last link with each member.
#[derive(Debug, Default)]
pub(crate) struct LastHosts(BTreeMap<NodeId, IpAddr>);

impl LastHosts {
    /// Notes a new link. Returns the host of the one before it, if that was on another network.
    pub(crate) fn note(
        &mut self,
        node: NodeId,
        host: IpAddr,
        ours: impl FnOnce() -> Interfaces,
    ) -> Option<IpAddr> {
        // Members that are gone make room.
        if self.0.len() >= 2 * MAX_MEMBERS {
            self.0.clear();
        }
        self.0
            .insert(node, host)
            .filter(|before| *before != host && ours().are_on_two_networks(*before, host))
    }
}
