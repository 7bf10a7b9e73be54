//! The gossip messages and their encoding: a member's identity, the SWIM packets of the library `foca`, and the
//! messages with which two nodes compare and exchange their lists of members.

use foca::{Codec as _, Header, Message};
use serde::{Deserialize, Serialize};
use sha1::{Digest, Sha1};

use super::{MAX_ADDRESS_BYTES, Me, Member, MembershipError};
use roundtable_core::codec::{self, DecodeError};
use roundtable_core::id::NodeId;
use roundtable_core::member::{MAX_ADDRESSES, MemberState, SMALL_SWARM};

use bytes::{Buf, BufMut};

/// Maximum number of members in one exchange message; a longer list is split. With the limits on addresses, a message
/// has less than 1 MiB.
pub(super) const MAX_ENTRIES_PER_EXCHANGE: usize = 256;

/// A member as foca, the SWIM library, knows it. Two identities are equal if their node and incarnation are equal. The
/// other fields follow from those two, because a member takes a new incarnation whenever it changes them.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Identity {
    pub(super) node: NodeId,
    pub(super) incarnation: u64,
    #[serde(deserialize_with = "codec::at_most::<_, _, MAX_ADDRESSES>")]
    pub(super) addresses: Vec<String>,
    pub(super) weight: u32,
    pub(super) draining: bool,
    pub(super) left: bool,
}

impl PartialEq for Identity {
    fn eq(&self, other: &Self) -> bool {
        (self.node, self.incarnation) == (other.node, other.incarnation)
    }
}

impl Eq for Identity {}

impl foca::Identity for Identity {
    type Addr = NodeId;

    /// The identity that a member takes after it was wrongly declared dead. A member that has left takes none.
    fn renew(&self) -> Option<Self> {
        (!self.left).then(|| Self { incarnation: self.incarnation.saturating_add(1), ..self.clone() })
    }

    fn addr(&self) -> NodeId {
        self.node
    }

    fn win_addr_conflict(&self, adversary: &Self) -> bool {
        self.incarnation > adversary.incarnation
    }
}

impl Identity {
    pub(super) fn new(me: Me, incarnation: u64) -> Self {
        let addresses = bounded(me.addresses);
        Self { node: me.node, incarnation, addresses, weight: me.weight, draining: false, left: false }
    }

    /// An identity with only node and incarnation: enough to send to it, but never stored.
    pub(super) fn named(node: NodeId, incarnation: u64) -> Self {
        Self { node, incarnation, addresses: Vec::new(), weight: 0, draining: false, left: false }
    }

    /// Whether all fields other than the node and the incarnation are equal.
    pub(super) fn has_same_data(&self, other: &Self) -> bool {
        let said = |identity: &Self| (identity.weight, identity.draining, identity.left);
        self.addresses == other.addresses && said(self) == said(other)
    }

    fn is_within_bounds(&self) -> bool {
        self.addresses.iter().all(|address| address.len() <= MAX_ADDRESS_BYTES)
    }
}

/// Drops the addresses that are too long or too many.
pub(super) fn bounded(mut addresses: Vec<String>) -> Vec<String> {
    addresses.retain(|address| address.len() <= MAX_ADDRESS_BYTES);
    addresses.truncate(MAX_ADDRESSES);
    addresses
}

/// A gossip message. On the wire, it follows one byte with the version of the gossip protocol.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Gossip {
    /// A packet of the SWIM protocol.
    Swim(#[serde(with = "roundtable_core::codec::bytes")] Vec<u8>),
    /// The sender's list of members, or a part of it.
    Exchange {
        #[serde(deserialize_with = "codec::at_most::<_, _, MAX_ENTRIES_PER_EXCHANGE>")]
        entries: Vec<Entry>,
        /// Whether the receiver should respond with its own list of members.
        reply: bool,
    },
    /// The sender's own entry, and a fingerprint of all other members that the sender knows. Two nodes need to exchange
    /// their lists of members only if their fingerprints differ.
    Comparison {
        sender: Entry,
        /// A checksum of what the sender knows about all members except itself and the receiver.
        others: Fingerprint,
        /// Whether the receiver should respond with a `Comparison` message of its own, which has the checksum of its
        /// list of members.
        reply: bool,
    },
    /// The sender's neighbours with which the sender has no link. It asks whether the receiver has one. This message is
    /// sent from protocol level 6 on.
    Unreached(#[serde(deserialize_with = "codec::at_most::<_, _, SMALL_SWARM>")] Vec<NodeId>),
    /// The response to an `Unreached` message, which lists the nodes that its sender cannot reach. The response has
    /// those of the listed nodes with which the responding node has a link.
    Reached(#[serde(deserialize_with = "codec::at_most::<_, _, SMALL_SWARM>")] Vec<NodeId>),
}

/// A checksum of what a node knows about a set of members. Two nodes compare their fingerprints to find out whether
/// their lists of members differ.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Fingerprint {
    /// The number of members that this checksum of a member list covers.
    members: u32,
    /// The checksum of a list of members: the wrapping sum of a hash of each member.
    sum: u64,
}

impl Fingerprint {
    /// Hashes one member. Includes what determines the ring and which gossip wins, but not what changes by itself: a
    /// suspicion, or how long to remember a departed member.
    pub(super) fn of(member: &Member) -> Self {
        let Member { node, incarnation, addresses, weight, draining, state, since: _ } = member;
        let state = (state.is_present(), *state == MemberState::Left);
        let hash = Sha1::digest(codec::encode(&(node, incarnation, addresses, weight, draining, state)));
        let (first, _) = hash.split_first_chunk().unwrap_or((&[0; 8], &[]));
        Self { members: 1, sum: u64::from_le_bytes(*first) }
    }

    pub(super) fn count(self) -> usize {
        self.members as usize
    }

    pub(super) fn add(&mut self, other: Self) {
        self.members = self.members.wrapping_add(other.members);
        self.sum = self.sum.wrapping_add(other.sum);
    }

    pub(super) fn remove(&mut self, other: Self) {
        self.members = self.members.wrapping_sub(other.members);
        self.sum = self.sum.wrapping_sub(other.sum);
    }
}

/// One member in an exchanged list of members: the fields that SWIM compares, and how long to remember the member.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Entry {
    pub(super) identity: Identity,
    /// The number that the member increases to refute a suspicion. SWIM calls it the incarnation, but in this crate an
    /// incarnation is a version of the member's addresses, weight and status.
    pub(super) refutation: u16,
    pub(super) swim_state: SwimState,
    /// If the member is dead or has left, for how many more milliseconds the receiver should remember the member.
    pub(super) remember_ms: u64,
}

impl Entry {
    pub(super) fn to_update(&self) -> foca::Member<Identity> {
        foca::Member::new(self.identity.clone(), self.refutation, self.swim_state.into())
    }
}

/// A member's state in SWIM. This is a serializable copy of `foca::State`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum SwimState {
    Alive,
    Suspect,
    Down,
}

impl From<foca::State> for SwimState {
    fn from(state: foca::State) -> Self {
        match state {
            foca::State::Alive => Self::Alive,
            foca::State::Suspect => Self::Suspect,
            foca::State::Down => Self::Down,
        }
    }
}

impl From<SwimState> for foca::State {
    fn from(swim_state: SwimState) -> Self {
        match swim_state {
            SwimState::Alive => Self::Alive,
            SwimState::Suspect => Self::Suspect,
            SwimState::Down => Self::Down,
        }
    }
}

impl Gossip {
    /// Refuses a message that exceeds the limits.
    pub(super) fn check_bounds(&self) -> Result<(), MembershipError> {
        match self {
            Self::Swim(_) | Self::Unreached(_) | Self::Reached(_) => Ok(()),
            Self::Exchange { entries, .. } => {
                let fits = entries.iter().all(|entry| entry.identity.is_within_bounds());
                if fits { Ok(()) } else { Err(MembershipError::TooLong) }
            }
            Self::Comparison { sender, .. } if sender.identity.is_within_bounds() => Ok(()),
            Self::Comparison { .. } => Err(MembershipError::TooLong),
        }
    }
}

/// A SWIM packet that is well-formed and within the limits.
#[derive(Debug)]
pub(super) struct Packet {
    pub(super) header: Header<Identity>,
    pub(super) updates: Vec<foca::Member<Identity>>,
}

impl Packet {
    /// Decodes a packet as foca will, to check it first.
    pub(super) fn decode(mut bytes: &[u8]) -> Result<Self, MembershipError> {
        let header = PacketCodec.decode_header(&mut bytes)?;
        let count = if bytes.len() >= 2 { bytes.get_u16() } else { 0 };
        let updates = (0..count).map(|_| PacketCodec.decode_member(&mut bytes)).collect::<Result<_, _>>()?;
        if !bytes.is_empty() {
            return Err(DecodeError::TrailingBytes(bytes.len()).into());
        }
        Ok(Self { header, updates })
    }

    pub(super) fn encode(&self) -> Result<Vec<u8>, PacketError> {
        let mut bytes = Vec::new();
        PacketCodec.encode_header(&self.header, &mut bytes)?;
        bytes.put_u16(u16::try_from(self.updates.len()).map_err(|_| PacketError::Full)?);
        self.updates.iter().try_for_each(|update| PacketCodec.encode_member(update, &mut bytes))?;
        Ok(bytes)
    }

    /// The identities of all members that the packet mentions, including its sender.
    pub(super) fn named(&self) -> Vec<Identity> {
        std::iter::once(&self.header.src).chain(self.updates.iter().map(foca::Member::id)).cloned().collect()
    }
}

/// The codec for foca's SWIM packets. It encodes a header or a member as a length of two bytes, followed by the value
/// in Roundtable's usual encoding.
#[derive(Debug, Clone, Copy)]
pub(super) struct PacketCodec;

/// The short form of a member's identity in a packet: only the node id and the incarnation.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct Name(NodeId, u64);

impl From<&Identity> for Name {
    fn from(identity: &Identity) -> Self {
        Self(identity.node, identity.incarnation)
    }
}

impl From<Name> for Identity {
    fn from(Name(node, incarnation): Name) -> Self {
        Self::named(node, incarnation)
    }
}

/// The header of a SWIM packet, in the form that is sent over the network.
#[derive(Debug, Serialize, Deserialize)]
struct WireHeader {
    src: Identity,
    src_refutation: u16,
    dst: Name,
    message: WireMessage,
}

/// The kind of a SWIM packet. This is a serializable copy of `foca::Message` without custom broadcasts, which
/// Roundtable doesn't use.
#[derive(Debug, Serialize, Deserialize)]
enum WireMessage {
    Ping(u8),
    Ack(u8),
    PingReq { target: Name, number: u8 },
    IndirectPing { origin: Name, number: u8 },
    IndirectAck { target: Name, number: u8 },
    ForwardedAck { origin: Name, number: u8 },
    Announce,
    Feed,
    Gossip,
    TurnUndead,
}

/// A SWIM packet's update about one member, in the form that is sent over the network.
#[derive(Debug, Serialize, Deserialize)]
struct WireMember {
    identity: Identity,
    refutation: u16,
    swim_state: SwimState,
}

/// Why a part of a SWIM packet, either its header or a member, could not be encoded or decoded.
#[derive(Debug, thiserror::Error)]
pub(super) enum PacketError {
    /// The packet has no room for the header or member.
    #[error("the packet is full")]
    Full,
    /// The packet is one of foca's custom broadcasts, which nodes neither send nor accept.
    #[error("custom broadcast")]
    Broadcast,
    /// The packet ends in the middle of its header or of a member.
    #[error("the packet ends too early")]
    Short,
    /// The identity has too many or too long addresses.
    #[error("an identity exceeds a limit")]
    TooLong,
    /// The bytes of the header or member cannot be decoded.
    #[error(transparent)]
    Malformed(#[from] DecodeError),
}

impl From<PacketError> for MembershipError {
    fn from(error: PacketError) -> Self {
        match error {
            PacketError::TooLong => Self::TooLong,
            PacketError::Malformed(error) => Self::Malformed(error),
            PacketError::Full | PacketError::Broadcast | PacketError::Short => {
                Self::Protocol(error.to_string())
            }
        }
    }
}

impl foca::Codec<Identity> for PacketCodec {
    type Error = PacketError;

    fn encode_header(&mut self, header: &Header<Identity>, buf: impl BufMut) -> Result<(), PacketError> {
        let message = match &header.message {
            Message::Ping(number) => WireMessage::Ping(*number),
            Message::Ack(number) => WireMessage::Ack(*number),
            Message::PingReq { target, probe_number } => {
                WireMessage::PingReq { target: target.into(), number: *probe_number }
            }
            Message::IndirectPing { origin, probe_number } => {
                WireMessage::IndirectPing { origin: origin.into(), number: *probe_number }
            }
            Message::IndirectAck { target, probe_number } => {
                WireMessage::IndirectAck { target: target.into(), number: *probe_number }
            }
            Message::ForwardedAck { origin, probe_number } => {
                WireMessage::ForwardedAck { origin: origin.into(), number: *probe_number }
            }
            Message::Announce => WireMessage::Announce,
            Message::Feed => WireMessage::Feed,
            Message::Gossip => WireMessage::Gossip,
            Message::TurnUndead => WireMessage::TurnUndead,
            Message::Broadcast => return Err(PacketError::Broadcast),
        };
        let header = WireHeader {
            src: header.src.clone(),
            src_refutation: header.src_incarnation,
            dst: (&header.dst).into(),
            message,
        };
        put_item(&header, buf)
    }

    fn decode_header(&mut self, buf: impl Buf) -> Result<Header<Identity>, PacketError> {
        let header: WireHeader = get_item(buf)?;
        if !header.src.is_within_bounds() {
            return Err(PacketError::TooLong);
        }
        let message = match header.message {
            WireMessage::Ping(number) => Message::Ping(number),
            WireMessage::Ack(number) => Message::Ack(number),
            WireMessage::PingReq { target, number } => {
                Message::PingReq { target: target.into(), probe_number: number }
            }
            WireMessage::IndirectPing { origin, number } => {
                Message::IndirectPing { origin: origin.into(), probe_number: number }
            }
            WireMessage::IndirectAck { target, number } => {
                Message::IndirectAck { target: target.into(), probe_number: number }
            }
            WireMessage::ForwardedAck { origin, number } => {
                Message::ForwardedAck { origin: origin.into(), probe_number: number }
            }
            WireMessage::Announce => Message::Announce,
            WireMessage::Feed => Message::Feed,
            WireMessage::Gossip => Message::Gossip,
            WireMessage::TurnUndead => Message::TurnUndead,
        };
        Ok(Header {
            src: header.src,
            src_incarnation: header.src_refutation,
            dst: header.dst.into(),
            message,
        })
    }

    fn encode_member(
        &mut self,
        member: &foca::Member<Identity>,
        buf: impl BufMut,
    ) -> Result<(), PacketError> {
        let member = WireMember {
            identity: member.id().clone(),
            refutation: member.incarnation(),
            swim_state: member.state().into(),
        };
        put_item(&member, buf)
    }

    fn decode_member(&mut self, buf: impl Buf) -> Result<foca::Member<Identity>, PacketError> {
        let member: WireMember = get_item(buf)?;
        if !member.identity.is_within_bounds() {
            return Err(PacketError::TooLong);
        }
        Ok(foca::Member::new(member.identity, member.refutation, member.swim_state.into()))
    }
}

fn put_item<T: Serialize>(item: &T, mut buf: impl BufMut) -> Result<(), PacketError> {
    let bytes = codec::encode(item);
    let length = u16::try_from(bytes.len()).map_err(|_| PacketError::Full)?;
    if buf.remaining_mut() < bytes.len() + 2 {
        return Err(PacketError::Full);
    }
    buf.put_u16(length);
    buf.put_slice(&bytes);
    Ok(())
}

fn get_item<T: serde::de::DeserializeOwned>(mut buf: impl Buf) -> Result<T, PacketError> {
    if buf.remaining() < 2 {
        return Err(PacketError::Short);
    }
    let length = usize::from(buf.get_u16());
    if buf.remaining() < length {
        return Err(PacketError::Short);
    }
    Ok(codec::decode(&buf.copy_to_bytes(length))?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_core::recorded::Recorded;

    #[test]
    fn gossip_keeps_its_encoding() {
        Recorded::check::<Gossip>("gossip");
        Recorded::check::<WireHeader>("gossip-header");
        Recorded::check::<WireMember>("gossip-member");
    }
}
