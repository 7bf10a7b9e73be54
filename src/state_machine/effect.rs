//! What each operation does, said once.
//!
//! Rights, limits, memory, the locks of transactions, events and metrics all ask [`Operation::effect`], and none has a
//! default. So a new operation needs a line here, and one in `execute`. If it does something of a new kind, the compiler
//! names every place that must decide about that.

use super::command::Operation;
use super::import::Imported;
use super::transaction::{Decision, Part};
use super::{Edits, Key};
use roundtable_core::id::{FencingToken, PartitionId, Version};
use roundtable_core::level::Level;

/// What an operation does.
#[derive(Debug, Clone, Copy)]
pub struct Effect<'a> {
    /// The level that introduced it.
    level: Level,
    /// Who may send the operation.
    pub sender: Sender,
    /// What it reads or changes.
    pub target: Target<'a>,
}

/// Who may propose an operation, and how a retry is recognised.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sender {
    /// A client with the rights to the target. Its session recognises a retry.
    Client,
    /// A client with the rights to the target that runs a transaction over several partitions. The transaction's id
    /// recognises a retry.
    Coordinator,
    /// A client with all rights. It may be repeated.
    Admin,
    /// A node, on behalf of its swarm. It may be repeated.
    Member,
    /// The partition's leader alone.
    Leader,
}

/// What an operation reads or changes.
#[derive(Debug, Clone, Copy)]
#[expect(missing_docs, reason = "the comment of each variant covers its fields")]
pub enum Target<'a> {
    /// One key of the first database.
    Key { key: &'a [u8], write: KeyWrite<'a>, token: Option<FencingToken> },
    /// The elements of one key.
    Collection(&'a Key, &'a Edits),
    /// All keys of one database or more. The one that is named selects the partition.
    AllKeys(&'a [u8]),
    /// The keys of a transaction in this partition.
    Part(&'a Part, Step<'a>),
    /// The keys that prepared transactions have locked. The operation releases them, and applies the changes of those
    /// that commit. It has these decisions, if any.
    Held(&'a [Decision]),
    /// The keys of a backup.
    Imported(&'a [Imported]),
    /// A lock, or several of one partition.
    Lock(&'a [u8]),
    /// The name of a dataset, and whether it adds one.
    Dataset { name: &'a [u8], adds: bool },
    /// Only the partition's own records: its time, versions, seal, decisions or level.
    Records,
}

/// What happens to a key.
#[derive(Debug, Clone, Copy)]
#[expect(missing_docs, reason = "the comment of each variant covers its fields")]
pub enum KeyWrite<'a> {
    /// It gets this value, and this time to live.
    Set { value: &'a [u8], ttl_ms: Option<u64> },
    /// An integer is added to its number.
    Increment,
    /// It gets this time to live.
    Expire { ttl_ms: Option<u64> },
    /// It is deleted.
    Delete,
}

/// What happens to the part of a transaction.
#[derive(Debug, Clone, Copy)]
pub enum Step<'a> {
    /// It is the whole transaction, and is checked and applied.
    Whole,
    /// It is checked, and its keys are locked.
    Prepare,
    /// It is checked and applied, which decides for these participants.
    Commit(&'a [(PartitionId, Version)]),
}

impl Operation {
    /// Describes the operation.
    #[inline]
    pub fn effect(&self) -> Effect<'_> {
        use Sender::{Admin, Client, Coordinator, Leader, Member};
        let first = |sender, target| Effect { level: Level::ONE, sender, target };
        let second = |sender, target| Effect { level: Level::TWO, sender, target };
        let third = |sender, target| Effect { level: Level::THREE, sender, target };
        let on = |key, write, token| Target::Key { key, write, token };
        match self {
            Self::Put { key, value, ttl_ms } | Self::CompareAndSwap { key, value, ttl_ms, .. } => {
                first(Client, on(key, KeyWrite::Set { value, ttl_ms: *ttl_ms }, None))
            }
            Self::CompareAndReplace { key, value, .. } => {
                first(Client, on(key, KeyWrite::Set { value, ttl_ms: None }, None))
            }
            Self::PutFenced { key, value, ttl_ms, token } => {
                first(Client, on(key, KeyWrite::Set { value, ttl_ms: *ttl_ms }, Some(*token)))
            }
            Self::Delete { key } | Self::CompareAndDelete { key, .. } => {
                first(Client, on(key, KeyWrite::Delete, None))
            }
            Self::DeleteFenced { key, token } => first(Client, on(key, KeyWrite::Delete, Some(*token))),
            Self::Increment { key, .. } => first(Client, on(key, KeyWrite::Increment, None)),
            Self::Expire { key, ttl_ms } => {
                first(Client, on(key, KeyWrite::Expire { ttl_ms: *ttl_ms }, None))
            }
            Self::Register { key, value, .. } | Self::PutCached { key, value, .. } => {
                third(Client, on(key, KeyWrite::Set { value, ttl_ms: None }, None))
            }
            Self::Unregister { key, .. } => third(Client, on(key, KeyWrite::Delete, None)),
            Self::Clear { key } => first(Client, Target::AllKeys(key)),
            Self::Edit { key, edits } => second(Client, Target::Collection(key, edits)),
            Self::Flush { key, .. } => second(Client, Target::AllKeys(key)),
            Self::Acquire { name, .. }
            | Self::Renew { name, .. }
            | Self::Release { name, .. }
            | Self::SetNote { name, .. } => first(Client, Target::Lock(name)),
            Self::AcquireQueued { name, .. } => {
                Effect { level: Level::FIVE, ..first(Client, Target::Lock(name)) }
            }
            Self::SealDataset { name, manifest } => Effect {
                level: manifest.format.level(),
                ..first(Client, Target::Dataset { name, adds: true })
            },
            Self::ReplaceDataset { name, .. } => {
                Effect { level: Level::SEVEN, ..first(Client, Target::Dataset { name, adds: true }) }
            }
            Self::RemoveDataset { name, .. } => first(Client, Target::Dataset { name, adds: false }),
            Self::Transact { part } => first(Client, Target::Part(part, Step::Whole)),
            Self::Prepare { part, .. } => first(Coordinator, Target::Part(part, Step::Prepare)),
            Self::Commit { part, participants, .. } => {
                first(Coordinator, Target::Part(part, Step::Commit(participants)))
            }
            Self::Stage { part, .. } => third(Coordinator, Target::Part(part, Step::Prepare)),
            Self::CommitStaged { own, .. } => third(Coordinator, Target::Held(std::slice::from_ref(own))),
            Self::AgePrepared { .. } => third(Leader, Target::Records),
            Self::FinishPiece { .. } => third(Leader, Target::Held(&[])),
            Self::Abandon { .. } => first(Coordinator, Target::Held(&[])),
            Self::Decide { decisions } => first(Member, Target::Held(decisions)),
            Self::Import { items, .. } => first(Admin, Target::Imported(items)),
            Self::RaiseVersions { .. } => first(Admin, Target::Records),
            Self::Seal { .. }
            | Self::Unseal { .. }
            | Self::Dissolve { .. }
            | Self::Inquire { .. }
            | Self::Settle { .. }
            | Self::Refuse { .. } => first(Member, Target::Records),
            Self::Advance => first(Leader, Target::Records),
            Self::ForgetTokens { .. } => Effect { level: Level::SIX, ..first(Leader, Target::Records) },
            Self::EndLockDelay => Effect { level: Level::SIX, ..first(Admin, Target::Records) },
            Self::RaiseLevel { to } => {
                Effect { level: Level::TWO.max(*to), ..second(Leader, Target::Records) }
            }
            Self::SetDate { .. } | Self::Split { .. } | Self::ForgetHalf { .. } | Self::Recall { .. } => {
                second(Leader, Target::Records)
            }
        }
    }

    /// The level of the operation with all that it carries: a partition of a lower one refuses it.
    pub fn level(&self) -> Level {
        let Effect { level, target, .. } = self.effect();
        let level = if let Target::Collection(_, edits) = target { level.max(edits.level()) } else { level };
        let (_, part, items) = target.names();
        part.map(Part::level).into_iter().chain(items.iter().map(Imported::level)).fold(level, Level::max)
    }

    /// The name of the key that a write changes, if it is only one.
    pub fn written_key(&self) -> Option<&[u8]> {
        match self.effect().target {
            Target::Key { key, .. } => Some(key),
            Target::Collection(key, _) => Some(&key.name),
            Target::Part(part, Step::Whole) => match part.changes.as_slice() {
                [(key, _)] => Some(&key.name),
                _ => None,
            },
            Target::Part(_, Step::Prepare | Step::Commit(_))
            | Target::AllKeys(_)
            | Target::Held(_)
            | Target::Imported(_)
            | Target::Lock(_)
            | Target::Dataset { .. }
            | Target::Records => None,
        }
    }

    /// The keys that it writes with a fencing token, each with the token.
    pub fn tokens(&self) -> impl Iterator<Item = (Key, FencingToken)> {
        let (one, part) = match self.effect().target {
            Target::Key { key, token, .. } => (token.map(|token| (key.into(), token)), None),
            Target::Part(part, _) => (None, Some(part)),
            Target::Collection(..)
            | Target::AllKeys(_)
            | Target::Held(_)
            | Target::Imported(_)
            | Target::Lock(_)
            | Target::Dataset { .. }
            | Target::Records => (None, None),
        };
        one.into_iter().chain(part.into_iter().flat_map(Part::tokens))
    }

    /// The highest fencing token of its writes.
    pub fn highest_token(&self) -> Option<FencingToken> {
        self.tokens().map(|(_, token)| token).max()
    }

    /// The names of the keys, which must all belong to the partition.
    pub fn keys(&self) -> impl Iterator<Item = &[u8]> {
        let (one, part, items) = self.effect().target.names();
        one.into_iter()
            .chain(part.into_iter().flat_map(Part::keys))
            .chain(items.iter().filter_map(Imported::key))
    }

    /// The key, or the name of the lock or dataset, if the operation has one: it selects the partition.
    pub fn key(&self) -> Option<&[u8]> {
        let (one, part, _) = self.effect().target.names();
        one.or_else(|| part?.key())
    }

    /// Whether the operation can be repeated without a session.
    pub fn is_idempotent(&self) -> bool {
        match self.effect().sender {
            Sender::Coordinator | Sender::Admin | Sender::Member => true,
            Sender::Client | Sender::Leader => false,
        }
    }

    /// Whether a holder or other clients suffer while the operation waits: it renews or ends a claim, or goes on with a
    /// transaction that has locked keys.
    pub fn is_high_priority(&self) -> bool {
        matches!(
            self,
            Self::Renew { .. }
                | Self::Release { .. }
                | Self::Unregister { .. }
                | Self::Stage { after: Some(_), .. }
                | Self::Commit { .. }
                | Self::CommitStaged { .. }
                | Self::Abandon { .. }
        )
    }

    /// Whether a client changes data with it, or gets or keeps a lock. To give something up doesn't count.
    pub fn is_change_by_client(&self) -> bool {
        let Effect { sender, target, .. } = self.effect();
        match (self, target) {
            (Self::Release { .. } | Self::Abandon { .. }, _) => false,
            // This is a read of several keys at one moment.
            (_, Target::Part(part, _)) if part.changes.is_empty() => false,
            _ => matches!(sender, Sender::Client | Sender::Coordinator),
        }
    }

    /// Whether the operation may add data to the partition: a sealed partition refuses it.
    pub fn is_about_content(&self) -> bool {
        self.key().is_some() || matches!(self.effect().target, Target::Imported(_))
    }
}

impl<'a> Target<'a> {
    /// The names that the target contains: a single one, those of a transaction's part, or those of imported items.
    fn names(self) -> (Option<&'a [u8]>, Option<&'a Part>, &'a [Imported]) {
        match self {
            Self::Key { key: name, .. }
            | Self::AllKeys(name)
            | Self::Lock(name)
            | Self::Dataset { name, .. } => (Some(name), None, &[]),
            Self::Collection(key, _) => (Some(&key.name), None, &[]),
            Self::Part(part, _) => (None, Some(part), &[]),
            Self::Imported(items) => (None, None, items),
            Self::Held(_) | Self::Records => (None, None, &[]),
        }
    }
}
