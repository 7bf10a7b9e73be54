//! Keeps each node's list of the swarm's members, and detects members that have failed. It uses the SWIM gossip
//! protocol and does no I/O: the caller passes in messages and the time, and sends the messages that come out.
//!
//! Start reading at [`Membership`], the state machine. [`Member`] is what it knows about one member.
//!
//! **Guarantee.** Members that can exchange messages agree within seconds on who is a member, and on each member's
//! addresses, weight and status. A crashed member becomes *dead* everywhere, and a leaving one becomes *left*. A living
//! one that was declared dead comes back by itself. Gossip is late, and sometimes wrong for a while. So it serves only
//! to place replicas and to route requests, never to decide what was written.
//!
//! **Method.** SWIM with suspicion (A. Das, I. Gupta, A. Motivala, "SWIM: Scalable Weakly-consistent Infection-style
//! Process Group Membership Protocol", 2002). The crate `foca` implements it, without sockets or clocks. To *accuse* a
//! member is to suspect it, or to declare it dead. We add these parts:
//!
//! - *Exchange* of lists, or anti-entropy (`exchange`). SWIM repeats a change a limited number of times, so a member
//!   that is cut off meanwhile never learns of it. On each new link, and every 30 s with a random member, both sides
//!   compare their lists, including dead members, and exchange them if they differ. A node also introduces itself every
//!   second to each linked node that it doesn't know as alive. That is how new nodes join, and how nodes that were
//!   wrongly declared dead learn of it and refute it.
//! - *Broken links*. A member whose link breaks and is not soon restored becomes suspect, as if a probe had failed. A
//!   crash breaks the links to all peers at once, so it is detected no matter which member is probed next.
//! - *Evidence* (`evidence`). A death that another member reports is only a suspicion. Refused connections shorten a
//!   suspicion.
//! - *Neighbours* (`sparse`). In a large swarm, a member gossips with a few others, and watches only their links. If
//!   two neighbours cannot dial each other, members that reach them take their place (`witnesses`).
//! - *Incarnations* (`identity`). Members gossip a node's id and incarnation, with its addresses, its weight, and
//!   whether it is draining or has left. A member takes a new incarnation when it changes any of these, or refutes its
//!   death. The highest one wins. **Incarnations may increase at any time; use [`NodeId`] as the key.**
//! - *Leaving*. SWIM only has "down". A member that leaves takes a last incarnation, marked as left, and declares that
//!   one down.
//! - *Validation*. A node refuses a message that names another sender, has another version or exceeds a limit. It
//!   believes what members say about others until the claim is refuted. Members know the swarm's secret and are
//!   trusted, so a lying one can make others look gone.
//! - *Departed members*, which are those that died or left. A node remembers at most 1024 of them, for an hour, so that
//!   late gossip cannot revive them. The remaining time is part of the gossip; otherwise nodes would remind each other
//!   for ever. A member without data is remembered for 20 s. After that, only a tombstone is left (`tombstones`).
//! - *Listening* (`listening`). A node can learn the members without becoming one.
//!
//! **Don't depend on this crate.** It promises nothing. Use `roundtable`, `roundtable-node` or `roundtable-client`.

#![forbid(unsafe_code)]
// Unlike a plain `doc(hidden)`, this keeps `missing_docs` at work.
#![cfg_attr(doc, doc(hidden))]

mod identity;
mod swim;
#[cfg(test)]
mod tests;

use std::time::Duration;

use roundtable_core::codec::DecodeError;
use roundtable_core::id::NodeId;
use roundtable_core::member::{MAX_MEMBERS, MemberState};
use roundtable_core::time::Timestamp;

pub use swim::{Membership, neighbours};

/// Maximum length of an address, in bytes.
pub const MAX_ADDRESS_BYTES: usize = 256;

/// Maximum length of a gossip message, in bytes.
pub const MAX_GOSSIP_BYTES: usize = 1024 * 1024;

/// Maximum number of remembered dead and left members. Beyond it, those next to expire are forgotten first.
pub const MAX_DEPARTED: usize = 1024;

/// A member as this node knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// The member's node id.
    pub node: NodeId,
    /// The version of the member's addresses, weight and flags. It increases when the member changes any of them, or
    /// refutes a report of its death.
    pub incarnation: u64,
    /// The multiaddresses at which other nodes can reach the member: at most `MAX_ADDRESSES`, each of at most
    /// [`MAX_ADDRESS_BYTES`].
    pub addresses: Vec<String>,
    /// The member's share of the data, relative to the other members. A member of weight 0 holds no data.
    pub weight: u32,
    /// Whether the member is moving its replicas to other nodes in order to leave.
    pub draining: bool,
    /// Whether the member is alive, suspect or dead, or has left.
    pub state: MemberState,
    /// When the member entered its current state, on this node's clock.
    pub since: Timestamp,
}

/// What this node announces about itself to the other members when it starts.
#[derive(Debug, Clone)]
pub struct Me {
    /// This node's id.
    pub node: NodeId,
    /// The multiaddresses at which other nodes can reach this node. Addresses beyond the first `MAX_ADDRESSES`, or
    /// longer than [`MAX_ADDRESS_BYTES`], are dropped.
    pub addresses: Vec<String>,
    /// This node's share of the data, relative to the other members.
    pub weight: u32,
}

/// An output of [`Membership`]: a message that the caller must send, or a change in the list of members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    /// Send a gossip message to another node. The message may be lost.
    Send {
        /// The node to send the message to.
        to: NodeId,
        /// The message, of at most [`MAX_GOSSIP_BYTES`].
        bytes: Vec<u8>,
    },
    /// A member is new, or its state or data changed.
    Changed(Change),
    /// The node has forgotten a member that died or left long ago.
    Forgotten {
        /// The id of the forgotten member.
        node: NodeId,
    },
}

/// A change in the list of members. The member that changed may be this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// The member after the change.
    pub member: Member,
    /// The member's previous state, or `None` if the member is new. It equals the current state if only the member's
    /// addresses, weight or flags changed.
    pub before: Option<MemberState>,
}

/// The intervals and timeouts of gossip. The defaults suit a LAN and busy machines: with faster probes, 48 busy threads
/// on two cores made members look dead.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MembershipConfig {
    /// The interval between probes. Each probe goes to the next member in turn, and a member that has not responded by
    /// the end of the interval becomes suspect. The interval should be at least about twice `probe_rtt`, to leave time
    /// for the indirect probe. A crash is first suspected after about 1.5 intervals on average.
    pub probe_period: Duration,
    /// How long to wait for a probe's response before asking other members to probe. It should be well above the
    /// longest usual round trip, and below `probe_period`. In a small swarm, a member whose link broke also becomes
    /// suspect after this time.
    pub probe_rtt: Duration,
    /// How long a suspect member has to refute the suspicion before it is declared dead. This must be long enough for a
    /// message to reach the member, and for the response to come back, on a busy machine.
    pub suspect_after: Duration,
    /// The interval at which a node sends changes in the list of members to a few members, in addition to the changes
    /// that travel with probes.
    pub gossip_period: Duration,
    /// Interval at which a node introduces itself to linked nodes that are not known as alive, and compares lists with
    /// new neighbours.
    pub announce_period: Duration,
    /// The interval at which a node compares its list of members with that of a random member.
    pub exchange_period: Duration,
    /// How long a node remembers members that died or left. This should be longer than members may be cut off from each
    /// other. Otherwise, a forgotten member may count as alive until a probe of it fails.
    pub remember_departed: Duration,
}

impl Default for MembershipConfig {
    fn default() -> Self {
        Self {
            probe_period: Duration::from_secs(1),
            probe_rtt: Duration::from_millis(500),
            suspect_after: Duration::from_secs(4),
            gossip_period: Duration::from_millis(200),
            announce_period: Duration::from_secs(1),
            exchange_period: Duration::from_secs(30),
            remember_departed: Duration::from_secs(60 * 60),
        }
    }
}

/// Why a gossip message was refused. No part of a refused message is used, except as described in [`Self::Protocol`].
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MembershipError {
    /// The message is empty, or belongs to another version of the gossip protocol.
    #[error("gossip has an unknown version")]
    Version,
    /// The message exceeds [`MAX_GOSSIP_BYTES`], has too many members or addresses, or has an address that is too long.
    #[error("gossip exceeds a limit")]
    TooLong,
    /// The message cannot be decoded.
    #[error("gossip: {0}")]
    Malformed(#[from] DecodeError),
    /// The message names another sender than the node that sent it.
    #[error("gossip from {from:?} names {claimed:?} as its sender")]
    NotTheSender {
        /// The sender that the message names.
        claimed: NodeId,
        /// The node that really sent the message.
        from: NodeId,
    },
    /// The message would increase the number of known members above [`MAX_MEMBERS`].
    #[error("more than {MAX_MEMBERS} members")]
    TooManyMembers,
    /// The message violates the SWIM protocol. What it says about members may have been used anyway.
    #[error("gossip: {0}")]
    Protocol(String),
}
