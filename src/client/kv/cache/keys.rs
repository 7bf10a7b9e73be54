//! The keys of a cache, and which ones are worth a place in it.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::Duration;

use super::leases::safe_share;
use roundtable_core::id::Version;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;
use roundtable_state_machine::{CacheGrant, Database, Entry, Key, KeyFingerprint, Kind};

/// A key gains a point with each read that finds it unchanged, and loses this many with each change. It is cached while
/// it has points: each change of a cached key costs its writer a round trip.
const CHANGE_COST: i8 = 3;
/// A key's points stay between the negative of this and this.
const MAX_POINTS: i8 = 12;
/// This many of a key's first gains and losses of points are also added to `new_key_points`.
const TRIAL_LENGTH: u8 = 3;
/// The memory of a [`KnownKey`] in its map, and of a [`KeyCopy`] without name and value.
const KNOWN_BYTES: usize = 80;
const COPY_BYTES: usize = 192;
/// A cache has room for at least so many keys; it keeps no larger ones.
const MIN_KEYS: usize = 8;

/// A key that was granted.
pub(super) struct KeyCopy {
    pub(super) key: Key,
    pub(super) grant: CacheGrant,
    /// The number of the read or put that brought it.
    pub(super) read: u64,
    /// When the read for its grant began.
    asked: Timestamp,
    /// From then on its time to live may be over.
    until: Timestamp,
}

impl KeyCopy {
    pub(super) fn entry(&self, now: Timestamp) -> Option<Entry> {
        let entry = self.grant.entry.clone()?;
        let age_ms = now.as_millis().saturating_sub(self.asked.as_millis());
        Some(Entry { ttl_ms: entry.ttl_ms.map(|ttl_ms| ttl_ms.saturating_sub(age_ms).max(1)), ..entry })
    }
}

#[derive(Default)]
enum Holding {
    #[default]
    Nothing,
    /// Reads with this number ask for a grant. An invalidation may overtake their answers: it ends this state, and so
    /// voids them.
    Asking(u64),
    Copy(Box<KeyCopy>),
}

impl Holding {
    /// Replaces this with `next`, and returns the old value. Updates the cache's total of `bytes`.
    fn replace(&mut self, next: Self, bytes: &mut usize) -> Self {
        let size = |holding: &Self| match holding {
            Self::Copy(copy) => copy_bytes(&copy.key, copy.grant.entry.as_ref()),
            Self::Nothing | Self::Asking(_) => 0,
        };
        *bytes = *bytes + size(&next) - size(self);
        std::mem::replace(self, next)
    }
}

fn copy_bytes(key: &Key, entry: Option<&Entry>) -> usize {
    COPY_BYTES + key.name.len() + entry.map_or(0, |entry| entry.value.len())
}

/// Whether a key is absent or has a string.
pub(super) fn is_plain(entry: Option<&Entry>) -> bool {
    entry.is_none_or(|entry| entry.kind == Kind::String)
}

/// A key that was read lately.
#[derive(Default)]
struct KnownKey {
    holding: Holding,
    /// What the last read found; 0 for an absent key. `None`: nothing to compare with.
    version: Option<Version>,
    points: i8,
    /// How often the points have changed, up to [`TRIAL_LENGTH`].
    age: u8,
    /// It was read again since the eviction last passed it.
    is_used: bool,
}

impl KnownKey {
    fn gain(&mut self, points: i8, new_key_points: &mut i8) {
        add_points(&mut self.points, points);
        if self.age < TRIAL_LENGTH {
            self.age += 1;
            add_points(new_key_points, points);
        }
        self.is_used = true;
    }
}

fn add_points(sum: &mut i8, points: i8) {
    *sum = (*sum + points).clamp(-MAX_POINTS, MAX_POINTS);
}

/// Evicts by the CLOCK algorithm.
pub(super) struct CachedKeys {
    known: BTreeMap<KeyFingerprint, KnownKey>,
    copied_bytes: usize,
    limit: usize,
    hand: KeyFingerprint,
    last_read: u64,
    /// Points that keys have earned in their first reads. A new key takes one, and is then cached from its first read.
    /// So keys that are read only once soon use the points up.
    new_key_points: i8,
}

impl CachedKeys {
    pub(super) fn new(limit: usize) -> Self {
        Self {
            known: BTreeMap::new(),
            copied_bytes: 0,
            limit,
            hand: KeyFingerprint::MAX,
            last_read: 0,
            new_key_points: 0,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.known.len() * KNOWN_BYTES + self.copied_bytes
    }

    fn fits(&self, key: &Key, entry: Option<&Entry>) -> bool {
        is_plain(entry) && copy_bytes(key, entry) <= self.limit / MIN_KEYS
    }

    /// The copy of a key, which is current if its lease runs.
    pub(super) fn copy(&mut self, id: KeyFingerprint, key: &Key, now: Timestamp) -> Option<&KeyCopy> {
        let known = self.known.get_mut(&id).filter(|known| matches!(known.holding, Holding::Copy(_)))?;
        known.gain(1, &mut self.new_key_points);
        match &known.holding {
            Holding::Copy(copy) if copy.key == *key && now < copy.until => Some(copy),
            _ => None,
        }
    }

    /// The number for a read that asks for a grant. `None`: the key isn't worth one.
    pub(super) fn expect_grant(&mut self, id: KeyFingerprint) -> Option<u64> {
        let known = self.known.entry(id).or_insert_with(|| {
            let points = i8::from(self.new_key_points > 0);
            self.new_key_points -= points;
            KnownKey { points, ..KnownKey::default() }
        });
        if known.points <= 0 {
            return None;
        }
        if let Holding::Asking(read) = known.holding {
            return Some(read);
        }
        self.last_read += 1;
        known.holding.replace(Holding::Asking(self.last_read), &mut self.copied_bytes);
        Some(self.last_read)
    }

    /// Learns from a leader's answer how often a key changes.
    pub(super) fn note_read(&mut self, key: &Key, entry: Option<&Entry>) {
        let version = entry.map_or(Version(0), |entry| entry.version);
        let fits = self.fits(key, entry);
        let known = self.known.entry(KeyFingerprint::of(key)).or_default();
        let has_copy = matches!(known.holding, Holding::Copy(_));
        if !fits {
            known.age = TRIAL_LENGTH;
        }
        match known.version.replace(version) {
            None => {}
            // `copy` has counted this read.
            Some(before) if before == version && has_copy => {}
            Some(before) if before == version => known.gain(1, &mut self.new_key_points),
            Some(_) if has_copy => {
                known.gain(-1 - CHANGE_COST, &mut self.new_key_points);
                known.holding.replace(Holding::Nothing, &mut self.copied_bytes);
            }
            Some(_) => known.gain(-CHANGE_COST, &mut self.new_key_points),
        }
        if !fits {
            known.points = 0;
        }
    }

    /// Keeps what was granted to a read, unless the key was invalidated since that began.
    pub(super) fn keep(&mut self, key: &Key, read: u64, grant: CacheGrant, asked: Timestamp) {
        let fits = self.fits(key, grant.entry.as_ref());
        let Some(known) = self.known.get_mut(&KeyFingerprint::of(key)).filter(|_| fits) else { return };
        if matches!(known.holding, Holding::Asking(number) if number == read)
            || planted(Mutation::LateGrantKept)
        {
            let ttl_ms = grant
                .entry
                .as_ref()
                .and_then(|entry| entry.ttl_ms)
                .filter(|_| !planted(Mutation::CachedBeyondTtl));
            // The partition's last millisecond may have been almost over.
            let lives = ttl_ms.map(|ttl_ms| safe_share(Duration::from_millis(ttl_ms.saturating_sub(1))));
            let until = lives.map_or(Timestamp::NEVER, |lives| asked + lives);
            let copy = KeyCopy { key: key.clone(), grant, read, asked, until };
            known.holding.replace(Holding::Copy(Box::new(copy)), &mut self.copied_bytes);
        }
    }

    /// Takes out the copy of a key that this cache is about to put. Answers to earlier reads become void.
    pub(super) fn take_copy(&mut self, name: &[u8]) -> Option<Box<KeyCopy>> {
        let has_copy =
            |known: &KnownKey| matches!(&known.holding, Holding::Copy(copy) if copy.key.name == name);
        let known = self
            .known
            .get_mut(&KeyFingerprint::new(Database::FIRST, name))
            .filter(|known| has_copy(known))?;
        // The cache's own put needs no invalidation, so the key stays cached even with the debt of one change.
        add_points(&mut known.points, -CHANGE_COST);
        if known.points < -CHANGE_COST {
            return None;
        }
        self.last_read += 1;
        let before = known.holding.replace(Holding::Asking(self.last_read), &mut self.copied_bytes);
        let Holding::Copy(mut copy) = before else { return None };
        copy.read = self.last_read;
        known.version = None;
        Some(copy)
    }

    /// Keeps the entry that a put has written, under the grant of the copy that was taken out for it.
    pub(super) fn put_back(&mut self, copy: &KeyCopy, entry: Entry) {
        let Some(known) = self.known.get_mut(&KeyFingerprint::of(&copy.key)) else { return };
        if matches!(known.holding, Holding::Asking(read) if read == copy.read) {
            known.version = Some(entry.version);
        }
        if planted(Mutation::RecalledPutKept) {
            known.holding.replace(Holding::Asking(copy.read), &mut self.copied_bytes);
        }
        self.keep(&copy.key, copy.read, CacheGrant { entry: Some(entry), ..copy.grant }, copy.asked);
    }

    pub(super) fn invalidate(&mut self, id: KeyFingerprint) {
        if let Some(known) = self.known.get_mut(&id)
            && !matches!(known.holding.replace(Holding::Nothing, &mut self.copied_bytes), Holding::Nothing)
        {
            // Charge for every invalidation: the write has waited, even if it changes nothing.
            known.gain(-CHANGE_COST, &mut self.new_key_points);
            known.version = None;
        }
    }

    /// Forgets keys, up to the next one with a copy. `None`: the cache is within its limit.
    pub(super) fn evict(&mut self) -> Option<Box<KeyCopy>> {
        while self.bytes() > self.limit {
            let mut ahead = self.known.range((Bound::Excluded(self.hand), Bound::Unbounded));
            self.hand = *ahead.next().or_else(|| self.known.first_key_value())?.0;
            if std::mem::take(&mut self.known.get_mut(&self.hand)?.is_used) {
                continue;
            }
            let mut known = self.known.remove(&self.hand)?;
            if let Holding::Copy(copy) = known.holding.replace(Holding::Nothing, &mut self.copied_bytes) {
                return Some(copy);
            }
        }
        None
    }
}
