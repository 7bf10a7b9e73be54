//! Snapshots: a partition's state as bytes, for replicas that lag so far that the log no longer holds what they need, for
//! the disk, and for backups.
//!
//! **In pieces.** It takes seconds to encode or decode a large state, and a node has other things to do. So
//! [`Frozen`] encodes a state piece by piece while the partition continues, and [`Restoring`] decodes it as the pieces
//! arrive.
//!
//! **Hostile input.** Snapshots come from other nodes: a format version, then records, each after its length, then a
//! checksum over all of it. Records borrow from the input while they are decoded. So whatever lengths they claim,
//! decoding allocates nothing, and building the state allocates in proportion to the bytes that are really there. The
//! order of the records is fixed: equal states have equal snapshots.

mod checksum;
mod read;
#[cfg(test)]
mod tests;
mod write;

use bincode::error::DecodeError as Malformed;
use serde::{Deserialize, Serialize};

use super::calendar::Calendar;
use super::command::{PartitionTime, Reply};
use super::import::ImportState;
use super::kind::Kind;
use super::lock::{Claim, LockMode};
use super::registrations::RegistrationLease;
use super::transaction::{DecisionRecord, TransactionId};
use super::{Database, Seal};
pub use read::Restoring;
pub use read::{Verified, Verifying};
pub(super) use read::{fences, read};
use roundtable_core::codec::DecodeError;
use roundtable_core::id::{FencingToken, SessionId, Version};
pub use write::Frozen;
pub(super) use write::write;

/// First byte of a snapshot.
const FORMAT: u8 = 3;
/// First byte of a snapshot with datasets: versions that do not know datasets must refuse it.
const FORMAT_WITH_DATASETS: u8 = 4;
/// First byte of a snapshot with transactions, which older versions must refuse.
const FORMAT_WITH_TRANSACTIONS: u8 = 5;
/// First byte of a snapshot with values that are no strings, which older versions must refuse.
const FORMAT_WITH_KINDS: u8 = 6;
/// First byte of the snapshot of a partition of level 2, whatever it holds.
const FORMAT_OF_LEVEL_TWO: u8 = 7;
/// First byte of the snapshot of a partition of level 3, whatever it holds.
const FORMAT_OF_LEVEL_THREE: u8 = 8;
/// First byte of the snapshot of a partition of level 4, whatever it holds.
const FORMAT_OF_LEVEL_FOUR: u8 = 9;
/// First byte of the snapshot of a partition of level 5, whatever it holds.
const FORMAT_OF_LEVEL_FIVE: u8 = 10;
/// First byte of a snapshot of level 6 that ends with a SHA-1, like all lower formats. It is read, but not written.
const FORMAT_OF_LEVEL_SIX: u8 = 11;
/// First byte of the snapshot of a partition of level 6, whatever it holds. It ends with an XXH3.
const FORMAT_WITH_XXH3: u8 = 12;
/// First byte of the snapshot of a partition of level 7, whatever it holds.
const FORMAT_OF_LEVEL_SEVEN: u8 = 13;
/// First byte of the snapshot of a partition of level 8, whatever it holds.
const FORMAT_OF_LEVEL_EIGHT: u8 = 14;
/// Bytes of a record's length, little endian.
const LENGTH_BYTES: usize = 4;
/// As the lease of a [`Record::ClaimEntry`]: its note encodes the real lease, a queue lease and the real note. A backup
/// needs the queue leases to replay its logs, and a record of their own would keep released binaries from making one.
const LEASE_IN_NOTE: u64 = u64::MAX;

#[derive(Serialize, Deserialize)]
enum Record<'a> {
    /// Exactly one, the first record.
    Header {
        time: PartitionTime,
        applied: u64,
        version_offset: u64,
        import: Option<ImportState>,
        sealed: Option<Seal>,
        keys: u64,
        fences: u64,
        claims: u64,
        last_token: FencingToken,
        sessions: u64,
    },
    /// In the order of keys.
    Key {
        #[serde(borrow, with = "serde_bytes")]
        key: &'a [u8],
        #[serde(borrow, with = "serde_bytes")]
        value: &'a [u8],
        version: Version,
        expiry: Option<PartitionTime>,
    },
    /// The token of a deleted key. In the order of keys, after all keys. (In older snapshots, also of other keys.)
    Fence {
        #[serde(borrow, with = "serde_bytes")]
        key: &'a [u8],
        token: FencingToken,
    },
    /// In the order of names, after all fences.
    Lock {
        #[serde(borrow, with = "serde_bytes")]
        name: &'a [u8],
        changed: Version,
    },
    /// In the order of claims, after all locks.
    ClaimEntry {
        claim: Claim,
        #[serde(borrow, with = "serde_bytes")]
        name: &'a [u8],
        mode: LockMode,
        lease_ms: u64,
        expiry: PartitionTime,
        #[serde(borrow, with = "serde_bytes")]
        note: &'a [u8],
        arrival: Version,
        token: Option<FencingToken>,
    },
    /// In the order of ids, after all claims.
    Session { id: SessionId, floor: u64, seen: PartitionTime },
    /// A reply of the preceding session, in the order of sequence numbers.
    Answer { sequence: u64, reply: Reply },
    /// In the order of names, after all sessions. The manifest is encoded separately, so that a limit applies when it
    /// is decoded.
    Dataset {
        #[serde(borrow, with = "serde_bytes")]
        name: &'a [u8],
        version: Version,
        #[serde(borrow, with = "serde_bytes")]
        manifest: &'a [u8],
    },
    /// At most one, after all datasets: none if all its fields are 0.
    Transactions { generation: u64, prepared: u64, decisions: u64 },
    /// In the order of ids, after [`Record::Transactions`]. The part is encoded separately, like a manifest.
    Prepared {
        id: TransactionId,
        lock: Version,
        #[serde(borrow, with = "serde_bytes")]
        part: &'a [u8],
        results: Vec<i64>,
    },
    /// In the order of ids, after all prepared transactions.
    Decision { id: TransactionId, record: DecisionRecord },
    /// Like [`Record::Key`], of a key that was written with a token.
    FencedKey {
        #[serde(borrow, with = "serde_bytes")]
        key: &'a [u8],
        #[serde(borrow, with = "serde_bytes")]
        value: &'a [u8],
        version: Version,
        expiry: Option<PartitionTime>,
        token: FencingToken,
    },
    /// The highest token of deleted keys that was forgotten, if any was. After all keys.
    Forgotten { token: FencingToken },
    /// Like [`Record::Key`], of a key whose value is no string.
    TypedKey {
        #[serde(borrow, with = "serde_bytes")]
        key: &'a [u8],
        kind: Kind,
        #[serde(borrow, with = "serde_bytes")]
        value: &'a [u8],
        version: Version,
        expiry: Option<PartitionTime>,
        token: Option<FencingToken>,
    },
    /// At most one, before all keys.
    Calendar(Calendar),
    /// Like [`Record::TypedKey`], of a key in any database but the first. In the order of databases.
    KeyIn {
        database: Database,
        #[serde(borrow, with = "serde_bytes")]
        key: &'a [u8],
        kind: Kind,
        #[serde(borrow, with = "serde_bytes")]
        value: &'a [u8],
        version: Version,
        expiry: Option<PartitionTime>,
        token: Option<FencingToken>,
    },
    /// Like [`Record::Fence`], of a key in any database but the first.
    FenceIn {
        database: Database,
        #[serde(borrow, with = "serde_bytes")]
        key: &'a [u8],
        token: FencingToken,
    },
    /// The elements of a large collection from a rank on, before its key. Without a key: of the one that a restore is
    /// bringing, after all keys.
    Piece {
        database: Database,
        #[serde(borrow, with = "serde_bytes")]
        key: &'a [u8],
        kind: Kind,
        from: u64,
        #[serde(borrow, with = "serde_bytes")]
        flat: &'a [u8],
    },
    /// Like [`Record::KeyIn`], of the key that has the pieces before it.
    Large {
        database: Database,
        #[serde(borrow, with = "serde_bytes")]
        key: &'a [u8],
        kind: Kind,
        version: Version,
        expiry: Option<PartitionTime>,
        token: Option<FencingToken>,
    },
    /// Precedes the keys of a partition that was split. The key with the highest token may be in the other half.
    Depth { depth: u8, highest_fence: FencingToken },
    /// The bytes of the snapshot of the half that is kept, from an offset on. After all other records.
    Half {
        term: u64,
        offset: u64,
        #[serde(borrow, with = "serde_bytes")]
        bytes: &'a [u8],
    },
    /// In the order of keys, after all claims.
    Registration {
        #[serde(borrow, with = "serde_bytes")]
        key: &'a [u8],
        lease: RegistrationLease,
    },
    /// The [`Record::Prepared`] before it is decided.
    Decided { id: TransactionId, commits: bool },
    /// A further piece of a [`Record::Prepared`]. In the order of ids, after all decisions.
    PreparedPiece {
        id: TransactionId,
        number: u64,
        #[serde(borrow, with = "serde_bytes")]
        part: &'a [u8],
    },
    /// At most one, before all locks.
    LockDelay { until: PartitionTime },
}

fn malformed(what: &'static str) -> DecodeError {
    DecodeError::Malformed(Malformed::Other(what))
}
