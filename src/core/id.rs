//! Identifiers. Each is a newtype, so that the compiler rejects one in place of another.

use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// A node: the 32 bytes of its Ed25519 public key.
///
/// A node *is* its data: it generates the key together with its (empty) storage, and the key never outlives that
/// storage. A process that lost its data is a new node with a new `NodeId`. Consensus relies on this: a node that
/// forgot its vote must not be mistaken for the node that cast it.
///
/// Shown as a libp2p peer id (`12D3Koo...`).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NodeId([u8; 32]);

/// The order of the bytes. Each message looks up several nodes, so it does without a call of `memcmp`.
impl Ord for NodeId {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        let half = |id: &Self, at: usize| u128::from_be_bytes(id.0.as_chunks().0[at]);
        half(self, 0).cmp(&half(other, 0)).then_with(|| half(self, 1).cmp(&half(other, 1)))
    }
}

impl PartialOrd for NodeId {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// The prefix that turns an Ed25519 key into a libp2p peer id: identity multihash of a protobuf-encoded key.
const PEER_ID_PREFIX: [u8; 6] = [0x00, 0x24, 0x08, 0x01, 0x12, 0x20];

impl NodeId {
    /// The node with this Ed25519 public key.
    pub const fn from_public_key(key: [u8; 32]) -> Self {
        Self(key)
    }

    /// The Ed25519 public key.
    pub const fn public_key(&self) -> &[u8; 32] {
        &self.0
    }

    /// The bytes of the libp2p peer id.
    pub fn to_peer_id_bytes(self) -> [u8; 38] {
        let mut bytes = [0; 38];
        bytes[..6].copy_from_slice(&PEER_ID_PREFIX);
        bytes[6..].copy_from_slice(&self.0);
        bytes
    }

    /// The node with this libp2p peer id; `None` unless the id holds an Ed25519 key.
    pub fn from_peer_id_bytes(bytes: &[u8]) -> Option<Self> {
        let key = bytes.strip_prefix(&PEER_ID_PREFIX)?;
        Some(Self(key.try_into().ok()?))
    }

    /// The last six characters of the peer id: enough for a person to tell nodes apart.
    pub fn short(&self) -> String {
        let text = self.to_string();
        text[text.len() - 6..].to_owned()
    }

    /// The node for people: its name, which may be empty, and the end of its id, as in `kitchen..9fK2aQ`.
    #[doc(hidden)]
    pub fn with_name(&self, name: &str) -> String {
        format!("{name}..{}", self.short())
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&bs58::encode(self.to_peer_id_bytes()).into_string())
    }
}

impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NodeId(..{})", self.short())
    }
}

impl FromStr for NodeId {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let bytes = bs58::decode(text).into_vec().map_err(|_| ParseIdError("node id"))?;
        Self::from_peer_id_bytes(&bytes).ok_or(ParseIdError("node id"))
    }
}

/// A swarm: random bits from its first node, the date of its creation, and a [`KeyRule`]. Two swarms may share a name, never an id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SwarmId(pub u128);

/// Which part of a key decides where on the ring it is. A swarm keeps its rule for life, so its id names it, as a UUID
/// names its version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyRule {
    /// The whole key: swarms that were created before there were tags.
    WholeKey,
    /// The key's tag, if it has one: what stands between its first `{` and the next `}`. So `order{42}` and `lines{42}`
    /// are in the same partition.
    Tag,
}

impl SwarmId {
    /// The last 32 bits of swarms with [`KeyRule::Tag`].
    const TAG: u32 = 1;
    /// From this bit on, an id may have 32 bits of Unix time in seconds, and then the 8 bits of `DATED`.
    const DATE_AT: u32 = 40;
    const DATED: u128 = 0xda;

    /// The id of a new swarm.
    pub const fn new(random: u128) -> Self {
        Self((random & !(u32::MAX as u128)) | Self::TAG as u128)
    }

    /// The id of a new swarm whose first node has no disk. It is among the highest: of two empty swarms, the one with
    /// the higher id gives way, and that should never be the one on disks.
    #[doc(hidden)]
    pub const fn in_memory(random: u128) -> Self {
        Self::new(random | 0xfff << (u128::BITS - 12))
    }

    /// Whether it has the form of [`SwarmId::in_memory`]. So has 1 of 4,096 other ids.
    #[doc(hidden)]
    pub const fn seems_in_memory(self) -> bool {
        self.0.leading_ones() >= 12
    }

    /// The id with the date of its creation.
    #[doc(hidden)]
    #[must_use]
    pub const fn dated(self, unix_ms: u64) -> Self {
        let date = Self::DATED << u32::BITS | (unix_ms / 1000) as u128 & u32::MAX as u128;
        Self(self.0 & !(0xff_ffff_ffff << Self::DATE_AT) | date << Self::DATE_AT)
    }

    /// When it was created, in seconds of Unix time. Only a hint: the clock may have been wrong, and 1 of 256 ids from
    /// before there were dates seems to have one.
    #[doc(hidden)]
    pub fn date(self) -> Option<u32> {
        u32::try_from((self.0 >> Self::DATE_AT & 0xff_ffff_ffff) ^ Self::DATED << u32::BITS).ok()
    }

    /// The rule for its keys.
    pub const fn key_rule(self) -> KeyRule {
        if self.0 & u32::MAX as u128 == Self::TAG as u128 { KeyRule::Tag } else { KeyRule::WholeKey }
    }

    /// The part of a key that decides its partition.
    pub fn placed_by(self, key: &[u8]) -> &[u8] {
        self.key_rule().placed_by(key)
    }

    /// The id by which requests name this swarm after `depth` splits. So every request says which partitions it means.
    #[doc(hidden)]
    #[must_use]
    pub const fn at_depth(self, depth: u8) -> Self {
        Self(self.0 ^ (depth as u128) << u32::BITS)
    }

    /// The depth at which a request names this swarm; `None`: it names another one.
    #[doc(hidden)]
    pub fn depth_in(self, named: Self) -> Option<u8> {
        u8::try_from((self.0 ^ named.0).rotate_right(u32::BITS)).ok()
    }

    /// Whether one of these ids names this swarm, at any depth.
    #[doc(hidden)]
    pub fn is_among<'a>(self, ids: impl IntoIterator<Item = &'a Self>) -> bool {
        ids.into_iter().any(|id| self.depth_in(*id).is_some())
    }
}

impl KeyRule {
    /// The part of a key that decides its partition.
    #[doc(hidden)]
    pub fn placed_by(self, key: &[u8]) -> &[u8] {
        let tag = || {
            let (_, rest) = key.split_at_checked(key.iter().position(|byte| *byte == b'{')? + 1)?;
            let tag = rest.split_at_checked(rest.iter().position(|byte| *byte == b'}')?)?.0;
            (!tag.is_empty()).then_some(tag)
        };
        match self {
            Self::WholeKey => key,
            Self::Tag => tag().unwrap_or(key),
        }
    }
}

impl fmt::Display for SwarmId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl fmt::Debug for SwarmId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SwarmId({self})")
    }
}

impl FromStr for SwarmId {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text.len() != 32 {
            return Err(ParseIdError("swarm id"));
        }
        u128::from_str_radix(text, 16).map(Self).map_err(|_| ParseIdError("swarm id"))
    }
}

/// A dataset: 128 random bits, generated by the client that starts to write it. A name can later refer to another
/// dataset, an id cannot.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct DatasetId(pub u128);

impl DatasetId {
    /// The upper half of the id of a scratch dataset.
    const SCRATCH: u128 = u64::from_be_bytes(*b"scratch!") as u128;

    /// The id of a *scratch* dataset, whose writer can make it again. Each of its blocks has one copy, which is not
    /// synced. Level 4.
    #[doc(hidden)]
    pub fn scratch(random: u64) -> Self {
        Self((Self::SCRATCH << 64) | u128::from(random))
    }

    /// Whether this is the id of a [scratch](Self::scratch) dataset.
    #[doc(hidden)]
    pub fn is_scratch(self) -> bool {
        self.0 >> 64 == Self::SCRATCH
    }
}

impl fmt::Display for DatasetId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl fmt::Debug for DatasetId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "DatasetId({self})")
    }
}

impl FromStr for DatasetId {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text.len() != 32 {
            return Err(ParseIdError("dataset id"));
        }
        u128::from_str_radix(text, 16).map(Self).map_err(|_| ParseIdError("dataset id"))
    }
}

/// A job that several nodes work on: 128 random bits, generated by the client that runs it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct JobId(pub u128);

impl fmt::Debug for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JobId({:08x}..)", self.0 >> 96)
    }
}

/// A partition: a share of the key space, and the Raft group that replicates it. Numbered `0..partitions`, along the
/// ring. When the swarm grows, partition *n* becomes 2*n* and 2*n* + 1.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PartitionId(pub u32);

impl fmt::Display for PartitionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for PartitionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "p{}", self.0)
    }
}

/// One replica of one partition, as its Raft group knows it: 1, 2, 3, ... in the order in which the group added them. A
/// group never reuses an id, not even for the same node: a replica that was removed, or whose node lost its data,
/// returns under a new id. (A first replica that returned under its old id after a wipe replayed the initial log and
/// elected itself.)
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ReplicaId(pub u64);

impl fmt::Debug for ReplicaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "r{}", self.0)
    }
}

/// A client session: a random number generated by the client. With its sequence number, it identifies a write.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SessionId(pub u128);

impl SessionId {
    /// The name of this session in its claims of locks. Other clients see those, and with the id itself they could
    /// make its writes look like retries.
    #[must_use]
    pub fn of_claims(self) -> Self {
        let digest = <sha2::Sha256 as sha2::Digest>::digest(self.0.to_le_bytes());
        Self(u128::from_le_bytes(std::array::from_fn(|at| digest[at])))
    }
}

impl fmt::Debug for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SessionId({:08x}..)", self.0 >> 96)
    }
}

/// The version of a key: the log index of its last write in the key's partition, plus the partition's version floor
/// (in a restored or recovered swarm). Grows with every write of the key and is never reused, not even after a delete.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Version(pub u64);

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "v{}", self.0)
    }
}

/// Orders the grants of a lock: each grant of a name has a higher token than every earlier one. A resource that the
/// lock protects can compare tokens, and refuse a holder that was paused past its lease.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct FencingToken(pub u64);

impl fmt::Display for FencingToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for FencingToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "f{}", self.0)
    }
}

/// The text is not an id of the expected kind.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("not a {0}")]
pub struct ParseIdError(&'static str);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_id_reads_what_it_prints() {
        let id = NodeId::from_public_key([7; 32]);
        assert!(id.to_string().starts_with("12D3Koo"));
        assert_eq!(id.to_string().parse(), Ok(id));
        assert!("12D3Koo".parse::<NodeId>().is_err());
    }

    #[test]
    fn a_tag_decides_the_partition_of_a_key_in_new_swarms() {
        let (new, old) = (SwarmId::new(u128::MAX), SwarmId(u128::MAX));
        for (key, tag) in [
            ("order{42}", "42"),
            ("{42}:lines", "42"),
            ("a{b}{c}", "b"),
            ("a{}{c}", "a{}{c}"),
            ("a{b", "a{b"),
            ("a}b{c", "a}b{c"),
            ("{{a}}", "{a"),
            ("plain", "plain"),
        ] {
            assert_eq!(new.placed_by(key.as_bytes()), tag.as_bytes(), "{key}");
            assert_eq!(old.placed_by(key.as_bytes()), key.as_bytes());
        }
        assert_ne!(SwarmId::new(1 << 32), SwarmId::new(2 << 32));
    }

    #[test]
    fn swarm_id_reads_what_it_prints() {
        let id = SwarmId(0x00ab_cdef);
        assert_eq!(id.to_string().parse(), Ok(id));
        assert!("ab".parse::<SwarmId>().is_err());
    }
}
