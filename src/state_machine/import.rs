//! Restores a backup part by part, each part exactly once.
//!
//! **Problem.** A restore takes a while. It may be interrupted, and started again by a process that knows nothing of
//! the first. Keys that the first one restored, and that were changed or removed since, must then stay as they are.
//!
//! **Method.** The same backup is always cut into the same parts, numbered for each partition from 0, and the partition
//! remembers which backup is being restored and which part is next. Any other part changes nothing: so parts need no
//! session, and a restarted restore continues where the first one stopped. Part 0 starts the restore, and only an empty
//! partition accepts it. A key that exists when its part arrives was written in the meantime, and stays.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use super::collection::{Collection, PIECE_BYTES};
use super::command::{LimitError, MAX_KEY_BYTES, MAX_VALUE_BYTES, Reply, at_most, check_key, check_ttl};
use super::kind::Kind;
use super::kv::KeySlot;
use super::{Key, MAX_PART_BYTES, MAX_VERSION_FLOOR, StateMachine};
use roundtable_core::dataset::SCRIPT_PREFIX;
use roundtable_core::id::{FencingToken, SwarmId, Version};
use roundtable_core::level::Level;

/// Maximum number of keys and tokens in one part.
pub const MAX_IMPORTED: usize = 1024;
/// A part ends before the item that would take it over this many bytes of keys and values; a single item may be longer.
pub const MAX_IMPORTED_BYTES: usize = 256 * 1024;

const _: () = assert!(MAX_IMPORTED_BYTES < MAX_KEY_BYTES + MAX_VALUE_BYTES);

/// An item of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Imported {
    /// A key.
    Key {
        /// The key.
        #[serde(with = "roundtable_core::codec::bytes")]
        key: Vec<u8>,
        /// Its value.
        #[serde(with = "roundtable_core::codec::bytes")]
        value: Vec<u8>,
        /// Milliseconds until it expires; `None`: never.
        ttl_ms: Option<u64>,
    },
    /// The highest token that a key was ever written with.
    Fence {
        /// The key.
        key: Key,
        /// The token.
        token: FencingToken,
    },
    /// The highest token of deleted keys that the backup no longer names. For all partitions, because any of them may
    /// get these keys.
    Forgotten {
        /// The token.
        token: FencingToken,
    },
    /// A key whose value is no string, or that is not in the first database.
    TypedKey {
        /// The key.
        key: Key,
        /// What its value is.
        kind: Kind,
        /// Its value.
        #[serde(with = "roundtable_core::codec::bytes")]
        value: Vec<u8>,
        /// Milliseconds until it expires; `None`: never.
        ttl_ms: Option<u64>,
    },
    /// The next piece of a large collection. No client sees it yet.
    Piece {
        /// Its key.
        key: Key,
        /// What it is.
        kind: Kind,
        /// Whether this is its first piece.
        is_first: bool,
        /// Some elements, in their flat form.
        #[serde(with = "roundtable_core::codec::bytes")]
        flat: Vec<u8>,
    },
    /// The key that has the pieces before it.
    Large {
        /// The key.
        key: Key,
        /// Milliseconds until it expires; `None`: never.
        ttl_ms: Option<u64>,
    },
    /// The whole backup is restored, in all partitions. Only the first partition gets this.
    End {
        /// The swarm that was backed up.
        from: SwarmId,
    },
    /// Begins a generation. Every partition gets this with part 0.
    Generation {
        /// The highest version or token in the backup. The leader raises it by what the lost swarm may have issued since.
        above: Version,
        /// The longest lease in the backup, in milliseconds.
        longest_lease_ms: u64,
    },
}

impl Imported {
    /// The level that it belongs to.
    pub(super) fn level(&self) -> Level {
        match self {
            Self::TypedKey { key, kind, .. } => kind.level().max(key.database.level()),
            Self::Fence { key, .. } => key.database.level(),
            Self::Key { .. } | Self::Forgotten { .. } => Level::ONE,
            Self::Piece { .. } | Self::Large { .. } => Level::TWO,
            Self::End { .. } => Level::FIVE,
            Self::Generation { .. } => Level::SIX,
        }
    }

    /// Whether the item is a key with its value.
    pub fn has_value(&self) -> bool {
        matches!(self, Self::Key { .. } | Self::TypedKey { .. } | Self::Large { .. })
    }

    /// The name of the item's key, if it has one: it selects the partition.
    pub fn key(&self) -> Option<&[u8]> {
        match self {
            Self::Key { key, .. } => Some(key),
            Self::TypedKey { key, .. }
            | Self::Fence { key, .. }
            | Self::Piece { key, .. }
            | Self::Large { key, .. } => Some(&key.name),
            Self::Forgotten { .. } | Self::End { .. } | Self::Generation { .. } => None,
        }
    }

    /// Bytes of key and value.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Key { key, value, .. } => key.len() + value.len(),
            Self::TypedKey { key, value, .. } | Self::Piece { key, flat: value, .. } => {
                key.name.len() + value.len()
            }
            Self::Fence { key, .. } | Self::Large { key, .. } => key.name.len(),
            Self::Forgotten { .. } | Self::End { .. } | Self::Generation { .. } => 0,
        }
    }

    /// The item's key with its database, if it has one.
    pub fn whole_key(&self) -> Option<Key> {
        match self {
            Self::Key { key, .. } => Some(key.clone().into()),
            Self::TypedKey { key, .. }
            | Self::Fence { key, .. }
            | Self::Piece { key, .. }
            | Self::Large { key, .. } => Some(key.clone()),
            Self::Forgotten { .. } | Self::End { .. } | Self::Generation { .. } => None,
        }
    }
}

/// Progress of the backup that is being restored, or was restored last.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportState {
    /// Identifies the backup.
    pub backup: u128,
    /// The number of the next part. After [`Imported::End`], a number above all parts, which names the swarm of the backup.
    pub next: u64,
    /// Keys of the earlier parts that were not restored, because clients had written them in the meantime.
    pub kept: u64,
}

impl ImportState {
    /// Whether a backup of this swarm is restored completely.
    pub fn continues(&self, swarm: SwarmId) -> bool {
        self.next == after_end(swarm)
    }
}

/// [`ImportState::next`] at the end of a restore. It leaves out the low bits of the id, which may hold a depth.
#[expect(clippy::cast_possible_truncation, reason = "it folds the id into 63 bits")]
fn after_end(from: SwarmId) -> u64 {
    ((from.0 >> 64) ^ (from.0 >> 40)) as u64 | 1 << 63
}

/// Checks that a part is within the limits.
pub(super) fn check_items(items: &[Imported]) -> Result<(), LimitError> {
    if items.len() > MAX_IMPORTED || items.iter().map(Imported::bytes).sum::<usize>() > MAX_IMPORTED_BYTES {
        // A single item may be as long as a write.
        if items.len() != 1 {
            return Err(LimitError::Imports);
        }
    }
    items.iter().try_for_each(|item| {
        item.key().map_or(Ok(()), check_key)?;
        match item {
            Imported::Key { value, ttl_ms, .. } | Imported::TypedKey { value, ttl_ms, .. } => {
                at_most("value", value.len(), MAX_VALUE_BYTES)?;
                check_ttl(*ttl_ms)
            }
            Imported::Piece { flat, .. } => at_most("element", flat.len(), MAX_PART_BYTES + PIECE_BYTES),
            Imported::Large { ttl_ms, .. } => check_ttl(*ttl_ms),
            Imported::Generation { above, .. } if above.0 > MAX_VERSION_FLOOR => {
                Err(LimitError::VersionFloor)
            }
            Imported::Fence { .. }
            | Imported::Forgotten { .. }
            | Imported::End { .. }
            | Imported::Generation { .. } => Ok(()),
        }
    })
}

impl StateMachine {
    /// Whether a restore may begin. From level 2 on, scripts don't count: applications load them as soon as they connect.
    pub(super) fn accepts_backup(&self) -> bool {
        let is_ignored =
            |name: &[u8]| self.level.restores_beside_scripts() && name.starts_with(SCRIPT_PREFIX.as_bytes());
        self.is_empty_but_for_datasets() && self.datasets.iter().all(|(name, ..)| is_ignored(name))
    }

    /// Restores one part of a backup, if it is the next.
    pub(super) fn import(
        &mut self,
        backup: u128,
        number: u64,
        items: Vec<Imported>,
        version: Version,
    ) -> Reply {
        let mut state = match self.import {
            Some(state) if state.backup == backup => state,
            _ if number == 0 && self.accepts_backup() => {
                self.staged = Collection::default();
                ImportState { backup, next: 0, kept: 0 }
            }
            _ => return Reply::NotEmpty,
        };
        if number == state.next {
            state.next = state.next.saturating_add(1);
            for item in items {
                let exists = item.whole_key().is_some_and(|key| self.keys.get(&key).is_some());
                match item {
                    Imported::Key { .. } | Imported::TypedKey { .. } if exists => state.kept += 1,
                    Imported::Key { key, value, ttl_ms } => {
                        self.set(&key.into(), KeySlot::new(&value, version), ttl_ms);
                    }
                    Imported::TypedKey { key, kind, value, ttl_ms } => {
                        self.set(&key, KeySlot { kind, ..KeySlot::new(&value, version) }, ttl_ms);
                    }
                    Imported::Piece { kind, is_first, flat, .. } => self.stage(kind, is_first, &flat),
                    Imported::Large { key, ttl_ms } => {
                        let large = std::mem::take(&mut self.staged);
                        if exists {
                            state.kept += 1;
                        } else if large.len() > 0 {
                            let slot = KeySlot {
                                kind: large.kind(),
                                large: Some(&large),
                                ..KeySlot::new(&[], version)
                            };
                            self.set(&key, slot, ttl_ms);
                        }
                    }
                    Imported::Fence { key, token } => self.restore_token(&key, token),
                    Imported::Forgotten { token } => self.fences.forget(token),
                    // Only part 0 finds the partition without holders.
                    Imported::Generation { .. } if number > 0 => {}
                    Imported::Generation { above, longest_lease_ms } => {
                        self.begin_generation(above, Some(longest_lease_ms));
                    }
                    Imported::End { from } => state.next = after_end(from),
                }
            }
        }
        self.import = Some(state);
        Reply::Imported { state }
    }

    /// Sets the token of a key, which may exist. If it has a higher one by now, it keeps that.
    pub(super) fn restore_token(&mut self, key: &Key, token: FencingToken) {
        let Some(slot) = self.keys.get(key) else { return self.fences.remember(key, token) };
        self.fences.accepted(token);
        let value = slot.value.to_vec();
        let large = slot.large.cloned();
        let slot = KeySlot {
            value: &value,
            large: large.as_ref(),
            token: slot.token.max(Some(token)),
            ..slot.bare()
        };
        self.keys.insert(key, slot);
    }

    /// Everything that a backup can restore: first the keys, then the fencing tokens. Not locks and registered keys, whose
    /// holders do not know the new swarm, not sessions, and not the [`StateMachine::forgotten_token`].
    pub fn imports(&self) -> impl Iterator<Item = Imported> {
        let now = self.calendar.for_keys(self.time);
        let all = || {
            let each = self.keys.each();
            each.flat_map(|(database, keys)| keys.iter().map(move |(name, slot)| (database, name, slot)))
        };
        let lasting = all().filter(|(database, name, _)| {
            self.registered() == 0 || !self.registrations.contains(&database.key(*name))
        });
        let keys = lasting.flat_map(move |(database, name, slot)| {
            let ttl_ms = slot.expiry.map(|expiry| expiry.0.saturating_sub(now.0).max(1));
            let key = database.key(name);
            let kind = slot.kind;
            let large = slot.large.filter(|_| slot.needs_collections());
            let value = || slot.flat().map_or_else(|| slot.value.to_vec(), Cow::into_owned);
            let last = match kind {
                _ if large.is_some() => Imported::Large { key, ttl_ms },
                Kind::String if key.is_plain() => Imported::Key { key: key.name, value: value(), ttl_ms },
                _ => Imported::TypedKey { key, kind, value: value(), ttl_ms },
            };
            let mut next = 0;
            let pieces = std::iter::from_fn(move || {
                let (flat, end) = large.filter(|large| next < large.len())?.piece(next, PIECE_BYTES);
                let is_first = std::mem::replace(&mut next, end) == 0;
                Some(Imported::Piece { key: database.key(name), kind, is_first, flat })
            });
            pieces.chain([last])
        });
        let existing =
            all().filter_map(|(database, name, slot)| slot.token.map(|token| (database.key(name), token)));
        let deleted = self.fences.iter().map(|(key, token)| (key.clone(), token));
        let fence = |(key, token)| Imported::Fence { key, token };
        keys.chain(existing.chain(deleted).map(fence))
    }

    /// The highest token of deleted keys that [`StateMachine::imports`] does not name; 0: it names all.
    pub fn forgotten_token(&self) -> FencingToken {
        self.fences.floor()
    }
}
