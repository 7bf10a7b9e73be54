//! The key leases of one partition, and the writes that wait for them.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::{HolderId, NO_HOLDER};
use roundtable_core::invariant::{Checked, ensure};
use roundtable_core::time::Timestamp;
use roundtable_state_machine::{
    LeaseMode, LeaseRequest, LeaseScope, MAX_LEASED_KEYS, MAX_STAGED_KEYS, Operation, Origin, PartitionMark,
    QueryResult, StateMachine, Step, Target,
};

/// Longest key lease: its client may be gone.
const MAX_DURATION: Duration = Duration::from_secs(5);
/// Longest time that a write is held back: half of that after which its client sends it again.
const HOLD: Duration = Duration::from_millis(500);
/// A lease on keys that lasts longer than this is *long*: its transaction takes so much time that it would never fit
/// between writes that pass after [`HOLD`].
const LONG: Duration = HOLD.saturating_mul(2);
/// Most writes of one group that are held back, and most bytes of them. Others don't wait here.
const MAX_HELD: (usize, usize) = (1024, 4 * 1024 * 1024);
/// Most key leases of one group, running or waiting, and most keys of them all. The largest transaction fits.
const MAX_KEY_LEASES: (usize, usize) = (4096, MAX_STAGED_KEYS + 3 * MAX_LEASED_KEYS);
/// Most holders of one group whose end is remembered.
const MAX_ENDED: usize = 64;

/// Keys by the checksums of their names. Two keys with the same checksum only wait for each other without need.
#[derive(Debug, Default, PartialEq, Eq)]
struct KeySet(BTreeMap<u32, LeaseMode>);

impl KeySet {
    fn of<'a>(names: impl IntoIterator<Item = (&'a [u8], LeaseMode)>) -> Self {
        let mut set = Self::default();
        names.into_iter().for_each(|(name, mode)| set.insert(crc32c::crc32c(name), mode));
        set
    }

    fn of_write(operation: &Operation) -> Self {
        match operation.effect().target {
            Target::Part(part, _) => {
                let read = part.conditions.iter().map(|(key, _)| (&key.name[..], LeaseMode::Shared));
                Self::of(
                    read.chain(part.changes.iter().map(|(key, _)| (&key.name[..], LeaseMode::Exclusive))),
                )
            }
            _ => Self::of(operation.written_key().map(|key| (key, LeaseMode::Exclusive))),
        }
    }

    fn insert(&mut self, key: u32, mode: LeaseMode) {
        let known = self.0.entry(key).or_insert(mode);
        *known = mode.max(*known);
    }

    fn add(&mut self, other: &Self) {
        other.0.iter().for_each(|(key, mode)| self.insert(*key, *mode));
    }

    fn covers(&self, other: &Self) -> bool {
        other.0.iter().all(|(key, mode)| self.0.get(key).is_some_and(|own| own >= mode))
    }

    fn excludes(&self, key: u32, mode: LeaseMode) -> bool {
        self.0.get(&key).is_some_and(|own| mode.max(*own) == LeaseMode::Exclusive)
    }

    fn conflicts_with(&self, other: &Self) -> bool {
        let (few, many) = if self.0.len() < other.0.len() { (self, other) } else { (other, self) };
        few.0.iter().any(|(key, mode)| many.excludes(*key, *mode))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum KeyLeaseKind {
    /// On keys. The holder's write ends it.
    Keys,
    Partition,
}

#[derive(Debug)]
struct KeyLease {
    rank: u64,
    holder: HolderId,
    kind: KeyLeaseKind,
    keys: KeySet,
    duration: Duration,
    /// The request for it, until that is answered.
    request: Option<u64>,
    /// When it ends; `None`: it waits for others.
    until: Option<Timestamp>,
    /// The last entry that was proposed before it began.
    after: u64,
}

/// A client's write on its way to the log.
#[derive(Debug)]
pub struct ClientWrite {
    /// The number of its request.
    pub request: u64,
    /// Its session and its sequence number.
    pub origin: Option<Origin>,
    /// `NO_HOLDER`: a plain write, which the client doesn't recompute if it is refused.
    pub holder: HolderId,
    /// What it does.
    pub operation: Operation,
}

impl ClientWrite {
    /// The memory that it takes.
    pub(crate) fn bytes(&self) -> usize {
        roundtable_core::codec::encoded_bytes(&self.operation) + self.operation.held_bytes()
    }
}

#[derive(Debug)]
struct HeldWrite {
    write: ClientWrite,
    rank: u64,
    keys: KeySet,
    bytes: usize,
    until: Timestamp,
}

/// The table has as many key leases as it can.
#[derive(Debug)]
pub struct TableFull;

/// The key leases of a partition.
///
/// Each write goes through [`hold`](Self::hold) and then [`admit`](Self::admit). After any input, propose the
/// [`freed_writes`](Self::freed_writes), and then send the [`grants`](Self::grants).
#[derive(Debug, Default)]
pub struct LeaseTable {
    // Invariant: ordered by (rank, holder); the keys of those that run don't conflict.
    leases: Vec<KeyLease>,
    // Invariant: ordered by rank.
    held: Vec<HeldWrite>,
    /// Holders that have lately ended their key lease. If they were cancelled, their request for it may still arrive.
    ended: VecDeque<u32>,
    /// Key leases or held writes have come or gone since the last grants.
    has_changed: bool,
}

impl LeaseTable {
    /// Whether there is no key lease, and no write waits for one.
    pub fn is_empty(&self) -> bool {
        self.leases.is_empty() && self.held.is_empty()
    }

    /// Number of leased keys and held writes.
    pub(crate) fn len(&self) -> usize {
        self.leases.iter().map(|lease| lease.keys.0.len()).sum::<usize>() + self.held.len()
    }

    pub(crate) fn check_invariants(&self) -> Checked {
        ensure!(self.leases.is_sorted_by_key(|lease| (lease.rank, lease.holder)));
        ensure!(self.held.is_sorted_by_key(|held| held.rank));
        let mut taken = KeySet::default();
        for lease in self.running() {
            ensure!(!taken.conflicts_with(&lease.keys));
            taken.add(&lease.keys);
        }
        Ok(())
    }

    fn running(&self) -> impl Iterator<Item = &KeyLease> {
        self.leases.iter().filter(|lease| lease.until.is_some())
    }

    /// A rank behind all others.
    fn last_rank(&self) -> u64 {
        let highest = self.leases.last().map(|lease| lease.rank).max(self.held.last().map(|held| held.rank));
        highest.map_or(0, |rank| rank.saturating_add(1))
    }

    /// Queues a key lease, in the place and with the keys of its holder's earlier one. A request for keys that a long
    /// key lease has already only renews that. Returns a request that the caller must refuse.
    /// A new rank is at least `unix_us`, so that the ranks of different leaders compare.
    ///
    /// # Errors
    /// If the table is full.
    pub fn ask(
        &mut self,
        request: u64,
        asked: &LeaseRequest,
        unix_us: u64,
        now: Timestamp,
    ) -> Result<Option<u64>, TableFull> {
        if let Some(at) = self.ended.iter().position(|holder| *holder == asked.holder) {
            // A holder that does want another key lease asks again.
            self.ended.remove(at);
            return Ok(Some(request));
        }
        let earlier = self.find(asked.holder);
        let rank = asked.rank.or(earlier.map(|at| self.leases[at].rank));
        let lease = KeyLease {
            rank: rank.unwrap_or_else(|| self.last_rank().max(unix_us)),
            holder: asked.holder,
            kind: if asked.scope == LeaseScope::Partition {
                KeyLeaseKind::Partition
            } else {
                KeyLeaseKind::Keys
            },
            keys: KeySet::of(asked.keys().iter().map(|(name, mode)| (&name[..], *mode))),
            duration: Duration::from_millis(asked.duration_ms.into()).min(MAX_DURATION),
            request: Some(request),
            until: None,
            after: 0,
        };
        // In the queue, it would let the held writes pass.
        if let Some(own) = earlier.map(|at| &mut self.leases[at])
            && own.until.is_some()
            && own.is_long()
            && lease.is_long()
            && own.keys.covers(&lease.keys)
        {
            own.duration = lease.duration;
            own.until = Some(now + lease.duration);
            return Ok(own.request.replace(request));
        }
        self.replace(earlier, lease)
    }

    fn replace(&mut self, earlier: Option<usize>, mut lease: KeyLease) -> Result<Option<u64>, TableFull> {
        if self.leases.len() >= MAX_KEY_LEASES.0 || self.len() + lease.keys.0.len() > MAX_KEY_LEASES.1 {
            return Err(TableFull);
        }
        if let Some(at) = earlier {
            let asked = std::mem::replace(&mut lease.keys, std::mem::take(&mut self.leases[at].keys));
            lease.keys.add(&asked);
        }
        let open = earlier.and_then(|at| self.remove(at));
        let at =
            self.leases.partition_point(|other| (other.rank, other.holder) <= (lease.rank, lease.holder));
        self.leases.insert(at, lease);
        self.has_changed = true;
        Ok(open)
    }

    /// The position of a holder's key lease.
    fn find(&self, holder: HolderId) -> Option<usize> {
        self.leases.iter().position(|lease| lease.holder == holder)
    }

    fn remove(&mut self, at: usize) -> Option<u64> {
        self.has_changed = true;
        self.leases.remove(at).request
    }

    /// Ends a holder's key lease. Returns the request for it, if that is still open.
    pub fn end(&mut self, holder: HolderId) -> Option<u64> {
        self.ended.truncate(MAX_ENDED - 1);
        self.ended.push_front(holder);
        self.remove(self.find(holder)?)
    }

    fn end_granted(&mut self, at: Option<usize>) {
        if let Some(at) = at.filter(|at| self.leases[*at].request.is_none()) {
            self.remove(at);
        }
    }

    /// Drops the key lease that this request waits for.
    pub fn cancel(&mut self, request: u64) {
        if let Some(at) = self.leases.iter().position(|lease| lease.request == Some(request)) {
            self.remove(at);
        }
    }

    /// Forgets everything. Returns the open requests.
    pub fn close(&mut self) -> impl Iterator<Item = u64> + use<> {
        let Self { leases, held, .. } = std::mem::take(self);
        let asked = leases.into_iter().filter_map(|lease| lease.request);
        asked.chain(held.into_iter().map(|held| held.write.request))
    }

    /// Whether this holder has a key lease that runs.
    pub(crate) fn has_running(&self, holder: HolderId) -> bool {
        self.running().any(|lease| lease.holder == holder)
    }

    /// Holds a write back if it must wait, or else returns it. An urgent one waits only for a backup.
    pub fn hold(&mut self, write: ClientWrite, is_urgent: bool, now: Timestamp) -> Option<ClientWrite> {
        if self.leases.is_empty() || self.held.len() >= MAX_HELD.0 {
            return Some(write);
        }
        let waits_at_keys = write.holder == NO_HOLDER && !is_urgent;
        let keys = if waits_at_keys { KeySet::of_write(&write.operation) } else { KeySet::default() };
        if !self.running().any(|lease| lease.holds_back(&write.operation, &keys)) {
            return Some(write);
        }
        let bytes = write.bytes();
        if self.held.iter().map(|held| held.bytes).sum::<usize>() + bytes > MAX_HELD.1 {
            return Some(write);
        }
        self.held.push(HeldWrite { write, rank: self.last_rank(), keys, bytes, until: now + HOLD });
        None
    }

    /// Whether a write may be proposed: no other holder has one of its keys. It then ends its own holder's key lease.
    /// Only a long key lease keeps a plain write out.
    pub fn admit(&mut self, operation: &Operation, holder: HolderId) -> bool {
        if self.leases.is_empty() || (holder == NO_HOLDER && !self.running().any(KeyLease::is_long)) {
            return true;
        }
        let keys = KeySet::of_write(operation);
        if holder == NO_HOLDER {
            return !self.running().any(|lease| lease.is_long() && lease.holds_back(operation, &keys));
        }
        let is_free = !self.running().any(|lease| lease.holder != holder && lease.keys.conflicts_with(&keys));
        // More pieces may follow.
        if is_free && !keys.0.is_empty() && !matches!(operation, Operation::Stage { .. }) {
            self.end_granted(self.find(holder));
        }
        is_free
    }

    /// Lets a holder's long key lease last its whole duration from now. Returns whether it has one.
    pub(crate) fn renew_long(&mut self, holder: HolderId, now: Timestamp) -> bool {
        let is_own =
            |lease: &&mut KeyLease| lease.holder == holder && lease.is_long() && lease.until.is_some();
        self.leases.iter_mut().find(is_own).map(|lease| lease.until = Some(now + lease.duration)).is_some()
    }

    /// Ends the key leases whose time is over, and takes the writes that need wait no longer.
    pub fn freed_writes(&mut self, now: Timestamp) -> Vec<ClientWrite> {
        let is_over =
            |lease: &mut KeyLease| lease.request.is_none() && lease.until.is_some_and(|until| until <= now);
        self.has_changed |= self.leases.extract_if(.., is_over).count() > 0;
        self.has_changed |= self.held.first().is_some_and(|held| held.until <= now);
        if !self.has_changed {
            return Vec::new();
        }
        let running: Vec<_> = self.leases.iter().filter(|lease| lease.until.is_some()).collect();
        let is_free = |held: &mut HeldWrite| {
            held.until <= now
                || !running.iter().any(|lease| lease.holds_back(&held.write.operation, &held.keys))
        };
        self.held.extract_if(.., is_free).map(|held| held.write).collect()
    }

    /// The answers to requests whose key leases run, and whose keys no earlier write is about to change. `proposed` is
    /// the index of the last proposal.
    pub fn grants(
        &mut self,
        state: &StateMachine,
        mark: PartitionMark,
        proposed: u64,
        now: Timestamp,
    ) -> Vec<(u64, QueryResult)> {
        if std::mem::take(&mut self.has_changed) {
            self.begin_leases(proposed, now);
        }
        let grant = |lease: &mut KeyLease| {
            let (request, until) = lease.request.zip(lease.until)?;
            let is_locked =
                || state.locked_names().any(|(name, mode)| lease.keys.excludes(crc32c::crc32c(name), mode));
            if now < until && (mark.applied < lease.after || is_locked()) {
                return None;
            }
            lease.request = None;
            Some((request, QueryResult::Lease { rank: lease.rank, mark }))
        };
        self.leases.iter_mut().filter_map(grant).collect()
    }

    /// Lets exactly those key leases run that conflict with no older lease or held write.
    fn begin_leases(&mut self, proposed: u64, now: Timestamp) {
        let mut taken = KeySet::default();
        let mut writes = self.held.iter().peekable();
        self.leases.retain_mut(|lease| {
            while let Some(held) = writes.next_if(|held| held.rank < lease.rank) {
                taken.add(&held.keys);
            }
            if taken.conflicts_with(&lease.keys) {
                lease.until = None;
            } else if lease.until.is_none() {
                lease.until = Some(now + lease.duration);
                lease.after = proposed;
            }
            // A holder learns that its key lease was taken away when its write is refused.
            let stays = lease.until.is_some() || lease.request.is_some();
            if stays {
                taken.add(&lease.keys);
            }
            self.has_changed |= !stays;
            stays
        });
    }
}

impl KeyLease {
    fn is_long(&self) -> bool {
        self.kind == KeyLeaseKind::Keys && self.duration > LONG
    }

    fn holds_back(&self, operation: &Operation, keys: &KeySet) -> bool {
        let may_wait = match (self.kind, operation.effect().target) {
            (KeyLeaseKind::Partition, _) => return operation.changes_contents(),
            // The holder may be waiting for the locks of this transaction in another partition.
            (_, Target::Part(_, Step::Prepare | Step::Commit(_))) => false,
            _ => true,
        };
        may_wait && self.keys.conflicts_with(keys)
    }
}
