//! The states of a swarm's members, and the limits on their number. Gossip keeps them, and views and reports show them.

use serde::{Deserialize, Serialize};

/// Maximum number of a member's addresses.
pub const MAX_ADDRESSES: usize = 8;

/// Maximum number of known members in any state. A message that would exceed it is refused.
pub const MAX_MEMBERS: usize = 8192;

/// Up to this many present members, each is linked with all others.
pub const SMALL_SWARM: usize = 16;

/// The state of a member, as the swarm sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum MemberState {
    /// The member responds to probes.
    Alive,
    /// The member did not respond to a probe, and has not refuted the suspicion yet.
    Suspect,
    /// The member did not refute the suspicion in time.
    Dead,
    /// The member announced that it leaves, and left.
    Left,
}

impl MemberState {
    /// Whether the member takes part: it is alive, or may still refute a suspicion.
    pub const fn is_present(self) -> bool {
        matches!(self, Self::Alive | Self::Suspect)
    }
}
