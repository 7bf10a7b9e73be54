//! The locks of one partition: the holders, the waiters, and when their leases end.
//!
//! **Guarantee.** At each index of the log the holders of a name are compatible: one exclusive holder, or shared ones,
//! or no more than a semaphore has permits. Waiters are served in the order of arrival: a request that is compatible
//! with the holders still waits behind an earlier one that is not, so readers do not starve writers. Tokens strictly
//! grow over all grants of the partition, however the earlier grants ended.
//!
//! **Leases** are in partition time, which stands still without a leader and never runs ahead of the clock of the
//! leader that stamps it: a lease that a request granted or renewed ends no earlier than its length after the client
//! sent the request. A waiter has a lease as well, and leaves the queue when it ends; the grant starts a new lease. So
//! a holder may trust its lock for the length of its lease after it *sent* the last acknowledged request, as a waiter
//! or as a holder.
//!
//! **Queue leases.** A waiter with a [`QueueLease`] has that shorter lease instead, also after its grant, until it
//! renews. So a dead waiter blocks the lock for seconds. When its wait is over, others pass it, but a repeated request
//! finds it where it was. Its client therefore never has to withdraw a request, which could undo a retry.
//!
//! **During a lock delay** (see `generation`) no lock has a holder. Waiters queue, and each is told that 0 are ahead.
//!
//! **Why a lease alone does not exclude** other holders, and why there are tokens: Kleppmann, *How to do distributed
//! locking* (2016). Leases: Gray and Cheriton (1989).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use serde::{Deserialize, Serialize};

use super::Cut;
use super::command::{LimitError, PartitionTime, Reply, at_most};
use super::query::{KeyBytes, QueryResult};
use roundtable_core::id::{FencingToken, SessionId, Version};
use roundtable_core::invariant::{Checked, ensure};
use roundtable_core::mutation::{Mutation, planted};

/// Shortest lease, in milliseconds: with a shorter one, a single lost renewal could end the lock.
pub const MIN_LEASE_MS: u64 = 100;
/// Longest lease, in milliseconds: it bounds the wait for a holder that crashed.
pub const MAX_LEASE_MS: u64 = 60 * 60 * 1000;
/// Longest note of a holder or waiter, in bytes.
pub const MAX_NOTE_BYTES: usize = 1024;
/// Maximum number of holders of one name.
pub const MAX_HOLDERS: u32 = 4096;
/// Maximum number of waiters of one name.
pub const MAX_WAITERS: usize = 4096;
/// Maximum number of holders and waiters of one partition, and of its registered keys.
pub const MAX_CLAIMS: usize = 65_536;
/// Maximum number of claims in one renewal.
pub const MAX_RENEWED: usize = 1024;
/// Maximum number of locks in one page of [`Query::Locks`](super::Query::Locks).
pub const MAX_LISTED: u32 = 100;
/// A page of locks ends with the lock that brings it to this many holders and waiters.
const MAX_LISTED_CLAIMS: usize = 1000;

/// One request of a client for one lock, from the first attempt to the release. A claim is never reused, not even for
/// another name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Claim {
    /// The client's session.
    pub session: SessionId,
    /// Its number in the session.
    pub number: u64,
}

/// Which other holders a lock may have at the same time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum LockMode {
    /// None.
    Exclusive,
    /// Other shared holders.
    Shared,
    /// Other holders of permits, up to `of` in total. If requests differ in `of`, the smallest counts.
    Permit {
        /// Number of permits; 1 to [`MAX_HOLDERS`].
        of: u32,
    },
}

impl LockMode {
    pub(super) fn check(self) -> Result<(), LimitError> {
        match self {
            Self::Permit { of } if of == 0 || of > MAX_HOLDERS => Err(LimitError::Permits),
            _ => Ok(()),
        }
    }
}

pub(super) fn check_lease(lease_ms: u64) -> Result<(), LimitError> {
    if (MIN_LEASE_MS..=MAX_LEASE_MS).contains(&lease_ms) { Ok(()) } else { Err(LimitError::Lease) }
}

pub(super) fn check_note(note: &[u8]) -> Result<(), LimitError> {
    at_most("note", note.len(), MAX_NOTE_BYTES)
}

/// The requested lock.
#[derive(Debug)]
pub(super) struct LockRequest {
    pub(super) name: Vec<u8>,
    pub(super) claim: Claim,
    pub(super) mode: LockMode,
    pub(super) lease_ms: u64,
    pub(super) note: Vec<u8>,
}

/// How long a waiter keeps its queue position without a renewal, and how long it waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct QueueLease {
    lease_ms: u32,
    /// From this time on, other waiters pass it.
    wait_ends: PartitionTime,
}

impl QueueLease {
    pub(super) fn new(lease_ms: u32, wait_ms: Option<u32>, now: PartitionTime) -> Self {
        Self { lease_ms, wait_ends: after(now, wait_ms.map_or(u64::MAX, u64::from)) }
    }
}

/// The state of a claim.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClaimState {
    /// It holds the lock.
    Held {
        /// The token of its grant.
        token: FencingToken,
    },
    /// It waits for the lock.
    Waiting {
        /// Holders and waiters before it.
        ahead: u32,
    },
    /// It neither holds the lock nor waits: it was released, has expired, or never existed.
    Gone,
}

/// The holders and waiters of a lock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockView {
    /// Changes whenever the holders or their notes change.
    pub version: Version,
    /// In the order of their grants. At most [`MAX_HOLDERS`].
    #[serde(deserialize_with = "roundtable_core::codec::at_most::<_, _, { MAX_HOLDERS as usize }>")]
    pub holders: Vec<ClaimView>,
    /// In the order in which they will get the lock. At most [`MAX_WAITERS`].
    #[serde(deserialize_with = "roundtable_core::codec::at_most::<_, _, MAX_WAITERS>")]
    pub waiters: Vec<ClaimView>,
}

/// A holder or waiter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClaimView {
    /// The client's claim.
    pub claim: Claim,
    /// The requested mode.
    pub mode: LockMode,
    /// The version at which it requested the lock: the lowest is served first.
    pub arrival: Version,
    /// The token of its grant, if it holds the lock.
    pub token: Option<FencingToken>,
    /// Milliseconds until its lease ends, by the partition's time when this was read.
    pub lease_ms: u64,
    /// The holder's note.
    #[serde(with = "roundtable_core::codec::bytes")]
    pub note: Vec<u8>,
}

/// A holder or waiter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ClaimEntry {
    pub(super) name: Vec<u8>,
    pub(super) mode: LockMode,
    pub(super) lease_ms: u64,
    /// The claim expires as soon as the partition's time is at least this.
    pub(super) expiry: PartitionTime,
    pub(super) note: Vec<u8>,
    /// The version at which it requested the lock: its position in the queue.
    pub(super) arrival: Version,
    /// The token of its grant; `None`: it waits.
    pub(super) token: Option<FencingToken>,
    // Invariant: a holder has none.
    pub(super) queue_lease: Option<QueueLease>,
}

impl ClaimEntry {
    /// When its lease ends after a renewal at `now`.
    fn renewed_until(&self, now: PartitionTime) -> PartitionTime {
        after(now, self.queue_lease.map_or(self.lease_ms, |it| it.lease_ms.into()))
    }

    fn bytes(&self) -> usize {
        self.name.len() + self.note.len()
    }

    fn view(&self, claim: Claim, now: PartitionTime) -> ClaimView {
        ClaimView {
            claim,
            mode: self.mode,
            arrival: self.arrival,
            token: self.token,
            lease_ms: self.expiry.0.saturating_sub(now.0),
            note: self.note.clone(),
        }
    }
}

/// The holders and waiters of one name.
#[derive(Debug, Clone, PartialEq, Eq)]
struct LockQueue {
    /// Version of the last change of the holders or their notes.
    changed: Version,
    holders: BTreeSet<(FencingToken, Claim)>,
    // Invariant: the modes of the holders.
    modes: HolderModes,
    waiters: BTreeSet<(Version, Claim)>,
}

impl LockQueue {
    fn new(changed: Version) -> Self {
        Self { changed, holders: BTreeSet::new(), modes: HolderModes::default(), waiters: BTreeSet::new() }
    }

    fn add_holder(&mut self, token: FencingToken, claim: Claim, mode: LockMode) {
        self.holders.insert((token, claim));
        self.modes.add(mode);
    }
}

/// How many holders of a lock have each mode, so that a request doesn't have to look at every holder.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct HolderModes {
    exclusive: u32,
    shared: u32,
    /// By the number of permits that they have asked for.
    permits: BTreeMap<u32, u32>,
}

impl HolderModes {
    fn count(&mut self, mode: LockMode) -> &mut u32 {
        match mode {
            LockMode::Exclusive => &mut self.exclusive,
            LockMode::Shared => &mut self.shared,
            LockMode::Permit { of } => self.permits.entry(of).or_default(),
        }
    }

    fn add(&mut self, mode: LockMode) {
        *self.count(mode) += 1;
    }

    fn remove(&mut self, mode: LockMode) {
        *self.count(mode) -= 1;
        if let LockMode::Permit { of } = mode
            && self.permits[&of] == 0
        {
            self.permits.remove(&of);
        }
    }
}

/// The locks of one partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct LockTable {
    // Invariant: each lock has a holder, except during a lock delay, or if a forged entry asks for 0 permits.
    by_name: BTreeMap<Vec<u8>, LockQueue>,
    // Invariant: (t, c) is among the holders of by_name[n] exactly when claims[c] has the name n and the token t; (a,
    // c) is among the waiters exactly when claims[c] has the name n, the arrival a, and no token.
    claims: BTreeMap<Claim, ClaimEntry>,
    // Invariant: (t, c) is in `due` exactly when claims[c].expiry == t.
    due: BTreeSet<(PartitionTime, Claim)>,
    // Invariant: bytes == sum over claims of name.len() + note.len().
    bytes: usize,
    /// The highest token ever granted.
    last_token: FencingToken,
    /// The end of the lock delay.
    // Invariant: until then, no claim has a token.
    delayed_until: Option<PartitionTime>,
}

impl LockTable {
    pub(super) fn is_empty(&self) -> bool {
        self.claims.is_empty()
    }

    /// Number of holders and waiters.
    pub(super) fn len(&self) -> usize {
        self.claims.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn last_token(&self) -> FencingToken {
        self.last_token
    }

    pub(super) fn check_invariants(&self) -> Checked {
        let listed = self.by_name.values().map(|lock| lock.holders.len() + lock.waiters.len());
        ensure!(self.claims.len() == listed.sum::<usize>(), self.claims.len() == self.due.len());
        ensure!(self.bytes == self.claims.values().map(ClaimEntry::bytes).sum::<usize>());
        for (claim, entry) in &self.claims {
            let is_listed = |lock: &LockQueue| match entry.token {
                Some(token) => lock.holders.contains(&(token, *claim)) && entry.queue_lease.is_none(),
                None => lock.waiters.contains(&(entry.arrival, *claim)),
            };
            ensure!(
                entry.token.is_none() || self.delayed_until.is_none(),
                self.by_name.get(&entry.name).is_some_and(is_listed),
                self.due.contains(&(entry.expiry, *claim))
            );
        }
        for lock in self.by_name.values() {
            let mut modes = HolderModes::default();
            lock.holders.iter().for_each(|(_, claim)| modes.add(self.claims[claim].mode));
            ensure!(modes == lock.modes);
        }
        for lock in self.by_name.values().filter(|lock| lock.holders.is_empty()) {
            ensure!(
                lock.waiters.first().is_some_and(|(_, first)| !self.admits(lock, self.claims[first].mode))
            );
        }
        Ok(())
    }

    /// When the next lease ends, or the lock delay.
    pub(super) fn next_due(&self) -> Option<PartitionTime> {
        self.due.first().map(|(due, _)| *due).into_iter().chain(self.delayed_until).min()
    }

    pub(super) fn delayed_until(&self) -> Option<PartitionTime> {
        self.delayed_until
    }

    /// Sets the end of the lock delay. No lock may have a holder.
    pub(super) fn set_delay(&mut self, until: PartitionTime) {
        self.delayed_until = Some(until);
    }

    /// Drops all holders and waiters, and grants nothing before this time.
    pub(super) fn void(&mut self, until: PartitionTime) {
        let delayed_until = self.delayed_until.max(Some(until));
        *self = Self { last_token: self.last_token, delayed_until, ..Self::default() };
    }

    /// [`LockTable::void`] below level 6, which has no lock delay. Each lock that is held goes to a claim of nobody until
    /// then, and all others are free at once.
    pub(super) fn void_without_delay(&mut self, until: PartitionTime, index: Version) {
        let empty = Self { last_token: self.last_token, ..Self::default() };
        let holders =
            std::mem::replace(self, empty).claims.into_values().filter(|entry| entry.token.is_some());
        for entry in holders {
            self.last_token = FencingToken(index.0.max(self.last_token.0.saturating_add(1)));
            let claim = Claim { session: SessionId(u128::MAX), number: self.last_token.0 };
            let lock = self.by_name.entry(entry.name.clone()).or_insert_with(|| LockQueue::new(index));
            lock.add_holder(self.last_token, claim, entry.mode);
            self.insert(claim, ClaimEntry { expiry: until, token: Some(self.last_token), ..entry });
        }
    }

    /// The locks that a lock delay no longer holds back at this time.
    fn names_after_delay(&self, now: PartitionTime) -> impl Iterator<Item = &Vec<u8>> {
        self.delayed_until.filter(|until| *until <= now).into_iter().flat_map(|_| self.by_name.keys())
    }

    pub(super) fn acquire(
        &mut self,
        request: LockRequest,
        wait: bool,
        index: Version,
        now: PartitionTime,
    ) -> Reply {
        let Some(entry) = self.claims.get_mut(&request.claim) else {
            return self.join(request, wait, None, index, now);
        };
        if entry.name != request.name {
            // Its sender may have no right to that other lock.
            return Reply::NotAcquired { ahead: 0 };
        }
        // A repeated request sets the length of the lease anew. Its sender knows no queue leases.
        entry.lease_ms = request.lease_ms;
        entry.queue_lease = None;
        self.repeated(request.claim, now)
    }

    pub(super) fn contend(
        &mut self,
        request: LockRequest,
        queue_lease: QueueLease,
        index: Version,
        now: PartitionTime,
    ) -> Reply {
        let Some(entry) = self.claims.get_mut(&request.claim) else {
            return self.join(request, now < queue_lease.wait_ends, Some(queue_lease), index, now);
        };
        if entry.name != request.name {
            return Reply::NotAcquired { ahead: 0 };
        }
        if entry.mode != request.mode {
            return Reply::Conflict { version: None };
        }
        entry.lease_ms = entry.lease_ms.max(request.lease_ms);
        if let Some(kept) = &mut entry.queue_lease {
            // Even a request that doesn't wait can get the lock now.
            kept.wait_ends = kept.wait_ends.max(queue_lease.wait_ends).max(after(now, 1));
            self.grant_waiters(&request.name, index, now);
        }
        self.repeated(request.claim, now)
    }

    /// Renews a claim whose request has come again.
    fn repeated(&mut self, claim: Claim, now: PartitionTime) -> Reply {
        self.renew(claim.session, &[claim.number], now);
        match self.claims.get(&claim).and_then(|entry| entry.token) {
            Some(token) => Reply::AlreadyHeld { token },
            None => Reply::Queued { ahead: self.ahead(claim) },
        }
    }

    /// Grants the lock to a new claim, or queues it.
    fn join(
        &mut self,
        request: LockRequest,
        wait: bool,
        queue_lease: Option<QueueLease>,
        index: Version,
        now: PartitionTime,
    ) -> Reply {
        let LockRequest { name, claim, mode, lease_ms, note } = request;
        let lock = self.by_name.get(&name);
        let waiters = lock.map_or(0, |lock| lock.waiters.len());
        let is_free = |lock: &LockQueue| {
            self.next_waiter(lock, Bound::Unbounded, now).is_none() && self.admits(lock, mode)
        };
        let at_once = self.delayed_until.is_none() && lock.is_none_or(is_free);
        if !at_once && !wait {
            let lock = lock.filter(|_| self.delayed_until.is_none());
            let ahead = lock.map_or(0, |lock| lock.holders.len() + waiters);
            return Reply::NotAcquired { ahead: count(ahead) };
        }
        if self.claims.len() >= MAX_CLAIMS || (!at_once && waiters >= MAX_WAITERS) {
            return Reply::TooManyLocks;
        }
        let queue_lease = queue_lease.filter(|_| !at_once);
        let expiry = after(now, queue_lease.map_or(lease_ms, |it| it.lease_ms.into()));
        let entry = ClaimEntry {
            name: name.clone(),
            mode,
            lease_ms,
            expiry,
            note,
            arrival: index,
            token: None,
            queue_lease,
        };
        self.insert(claim, entry);
        self.by_name
            .entry(name.clone())
            .or_insert_with(|| LockQueue::new(index))
            .waiters
            .insert((index, claim));
        self.grant_waiters(&name, index, now);
        match self.claims.get(&claim).and_then(|entry| entry.token) {
            Some(token) => Reply::Granted { token },
            None => Reply::Queued { ahead: self.ahead(claim) },
        }
    }

    /// Renews the leases of these claims to their full length.
    pub(super) fn renew(&mut self, session: SessionId, numbers: &[u64], now: PartitionTime) -> Reply {
        let mut alive = Vec::new();
        for number in numbers {
            let claim = Claim { session, number: *number };
            if let Some(entry) = self.claims.get_mut(&claim) {
                let expiry = entry.renewed_until(now);
                self.due.remove(&(entry.expiry, claim));
                self.due.insert((expiry, claim));
                entry.expiry = expiry;
                alive.push((*number, entry.token));
            }
        }
        Reply::Renewed { alive }
    }

    pub(super) fn release(&mut self, name: &[u8], claim: Claim, index: Version, now: PartitionTime) -> Reply {
        if self.claims.get(&claim).is_none_or(|entry| entry.name != name) {
            return Reply::NotHeld;
        }
        let held = self.remove(claim, index).is_some_and(|entry| entry.token.is_some());
        self.grant_waiters(name, index, now);
        Reply::Released { held }
    }

    /// Changes the note of a holder.
    pub(super) fn set_note(&mut self, name: &[u8], claim: Claim, note: Vec<u8>, index: Version) -> Reply {
        let held = self.claims.get_mut(&claim).filter(|entry| entry.name == name);
        match held.map(|entry| (entry.token, entry)) {
            Some((Some(token), entry)) => {
                self.bytes = self.bytes - entry.note.len() + note.len();
                entry.note = note;
                if let Some(lock) = self.by_name.get_mut(name) {
                    lock.changed = index;
                }
                Reply::Granted { token }
            }
            _ => Reply::NotHeld,
        }
    }

    /// Removes the claims whose leases end by `now`, then grants their locks to the waiters.
    pub(super) fn expire(&mut self, index: Version, now: PartitionTime) {
        let mut names: BTreeSet<_> = self.names_after_delay(now).cloned().collect();
        self.delayed_until.take_if(|until| *until <= now);
        // Remove all of them first: an expired waiter must not get the lock.
        while let Some((due, claim)) = self.due.first().copied()
            && due <= now
        {
            match self.remove(claim, index) {
                Some(entry) => names.insert(entry.name),
                None => self.due.remove(&(due, claim)),
            };
        }
        for name in names {
            self.grant_waiters(&name, index, now);
        }
    }

    /// The claims whose leases are over at a time.
    pub(super) fn due_by(&self, now: PartitionTime) -> impl Iterator<Item = Claim> {
        self.due.iter().take_while(move |(due, _)| *due <= now).map(|(_, claim)| *claim)
    }

    /// A part of [`LockTable::expire`] that grants nothing: among the first claims that are due, removes those that are
    /// alone at their locks. Returns their number.
    pub(super) fn expire_lone(&mut self, now: PartitionTime, most: usize) -> usize {
        let before = self.len();
        for claim in self.due_by(now).take(most).collect::<Vec<_>>() {
            let name = &self.claims[&claim].name;
            if self.by_name.get(name).is_some_and(|lock| lock.holders.len() + lock.waiters.len() == 1) {
                self.by_name.remove(name);
                self.remove(claim, Version(0));
            }
        }
        before - self.len()
    }

    fn insert(&mut self, claim: Claim, entry: ClaimEntry) {
        self.bytes += entry.bytes();
        self.due.insert((entry.expiry, claim));
        self.claims.insert(claim, entry);
    }

    fn remove(&mut self, claim: Claim, index: Version) -> Option<ClaimEntry> {
        let entry = self.claims.remove(&claim)?;
        self.bytes -= entry.bytes();
        self.due.remove(&(entry.expiry, claim));
        if let Some(lock) = self.by_name.get_mut(&entry.name) {
            match entry.token {
                Some(token) => {
                    lock.holders.remove(&(token, claim));
                    lock.modes.remove(entry.mode);
                    lock.changed = index;
                }
                None => {
                    lock.waiters.remove(&(entry.arrival, claim));
                }
            }
        }
        Some(entry)
    }

    /// Grants a name to its waiters, from the front, as long as they are compatible.
    fn grant_waiters(&mut self, name: &[u8], index: Version, now: PartitionTime) {
        let mut from = Bound::Unbounded;
        while let Some(lock) = self.by_name.get(name)
            && let Some((arrival, claim)) = self.next_waiter(lock, from, now)
            && let Some(mode) = self.claims.get(&claim).map(|entry| entry.mode)
            && self.admits(lock, mode)
        {
            from = Bound::Excluded((arrival, claim));
            let index = if planted(Mutation::TokenRestarts) { Version(0) } else { index };
            let token = FencingToken(index.0.max(self.last_token.0.saturating_add(1)));
            self.last_token = token;
            if let Some(entry) = self.claims.get_mut(&claim) {
                let full = after(now, entry.lease_ms);
                let expiry = if entry.queue_lease.take().is_some() { full.min(entry.expiry) } else { full };
                self.due.remove(&(entry.expiry, claim));
                self.due.insert((expiry, claim));
                entry.expiry = expiry;
                entry.token = Some(token);
            }
            if let Some(lock) = self.by_name.get_mut(name) {
                lock.waiters.remove(&(arrival, claim));
                lock.add_holder(token, claim, mode);
                lock.changed = index;
            }
        }
        // A free lock need not keep queue positions: a repeated request gets it at once.
        let is_free =
            |lock: &LockQueue| lock.holders.is_empty() && self.next_waiter(lock, from, now).is_none();
        if self.by_name.get(name).is_some_and(is_free) {
            for (_, claim) in self.by_name.remove(name).into_iter().flat_map(|lock| lock.waiters) {
                self.remove(claim, index);
            }
        }
    }

    /// The first waiter after `from` whose wait is not over.
    fn next_waiter(
        &self,
        lock: &LockQueue,
        from: Bound<(Version, Claim)>,
        now: PartitionTime,
    ) -> Option<(Version, Claim)> {
        let waits =
            |(_, claim): &(_, Claim)| self.claims[claim].queue_lease.is_none_or(|it| now < it.wait_ends);
        lock.waiters.range((from, Bound::Unbounded)).copied().find(waits)
    }

    /// Whether the grant with this token holds the lock.
    pub(super) fn is_held_with(&self, name: &[u8], token: FencingToken) -> bool {
        let lowest = (token, Claim { session: SessionId(0), number: 0 });
        let holder = self.by_name.get(name).and_then(|lock| lock.holders.range(lowest..).next());
        holder.is_some_and(|(found, _)| *found == token)
    }

    /// Whether the lock can have one more holder, of this mode.
    fn admits(&self, lock: &LockQueue, mode: LockMode) -> bool {
        let HolderModes { exclusive, shared, permits } = &lock.modes;
        let held = count(lock.holders.len());
        match mode {
            _ if self.delayed_until.is_some() => false,
            LockMode::Exclusive => held == 0,
            LockMode::Shared => held < MAX_HOLDERS && *shared == held,
            LockMode::Permit { of } => {
                let fewest = permits.first_key_value().map_or(of, |(theirs, _)| of.min(*theirs));
                held < fewest && exclusive + shared == 0
            }
        }
    }

    /// Holders and waiters before this claim.
    fn ahead(&self, claim: Claim) -> u32 {
        let Some(entry) = self.claims.get(&claim).filter(|_| self.delayed_until.is_none()) else { return 0 };
        let Some(lock) = self.by_name.get(&entry.name) else { return 0 };
        let own = (entry.arrival, claim);
        // A new waiter is the last, and needs no count.
        let is_last = lock.waiters.last() == Some(&own);
        let waiting = if is_last { lock.waiters.len() - 1 } else { lock.waiters.range(..own).count() };
        count(lock.holders.len() + waiting)
    }

    pub(super) fn claim_state(&self, name: &[u8], claim: Claim) -> ClaimState {
        match self.claims.get(&claim).filter(|entry| entry.name == name).map(|entry| entry.token) {
            None => ClaimState::Gone,
            Some(Some(token)) => ClaimState::Held { token },
            Some(None) => ClaimState::Waiting { ahead: self.ahead(claim) },
        }
    }

    /// Whether [`LockTable::claim_state`] is [`ClaimState::Waiting`], without counting the claims ahead.
    pub(super) fn is_waiting(&self, name: &[u8], claim: Claim) -> bool {
        self.claims.get(&claim).is_some_and(|entry| entry.name == name && entry.token.is_none())
    }

    /// The holders of a lock that have a higher token.
    pub(super) fn granted_after(&self, name: &[u8], token: FencingToken) -> impl Iterator<Item = Claim> {
        let holders = self.by_name.get(name).into_iter().flat_map(|lock| lock.holders.iter().rev());
        holders.take_while(move |(theirs, _)| *theirs > token).map(|(_, claim)| *claim)
    }

    /// The locks that [`LockTable::expire`] changes at a time.
    pub(super) fn names_due_by(&self, now: PartitionTime) -> impl Iterator<Item = &[u8]> {
        let expired = self.due_by(now).map(|claim| &self.claims[&claim].name);
        expired.chain(self.names_after_delay(now)).map(Vec::as_slice)
    }

    /// When the holders of a name or their notes changed last; `None`: the lock is free.
    pub(super) fn changed(&self, name: &[u8]) -> Option<Version> {
        self.by_name.get(name).map(|lock| lock.changed)
    }

    pub(super) fn view(&self, name: &[u8], now: PartitionTime) -> Option<LockView> {
        self.by_name.get(name).map(|lock| self.view_of(lock, now))
    }

    fn view_of(&self, lock: &LockQueue, now: PartitionTime) -> LockView {
        let view = |claim: &Claim| Some(self.claims.get(claim)?.view(*claim, now));
        LockView {
            version: lock.changed,
            holders: lock.holders.iter().filter_map(|(_, claim)| view(claim)).collect(),
            waiters: lock.waiters.iter().filter_map(|(_, claim)| view(claim)).collect(),
        }
    }

    /// One page of the locks after the name `after`, in the order of their names.
    pub(super) fn page(&self, after: &[u8], limit: u32, now: PartitionTime) -> QueryResult {
        let start = if after.is_empty() { Bound::Unbounded } else { Bound::Excluded(after) };
        let mut rest = self.by_name.range::<[u8], _>((start, Bound::Unbounded)).peekable();
        let mut locks = Vec::new();
        let mut claims = 0;
        while locks.len() < limit.min(MAX_LISTED) as usize
            && claims < MAX_LISTED_CLAIMS
            && let Some((name, lock)) = rest.next()
        {
            claims += lock.holders.len() + lock.waiters.len();
            locks.push((KeyBytes::from(name.clone()), self.view_of(lock, now)));
        }
        QueryResult::Locks { locks, more: rest.peek().is_some() }
    }

    /// Returns the locks of the upper half, with their queues and leases.
    pub(super) fn split_off(&mut self, cut: Cut) -> Self {
        let by_name: BTreeMap<_, _> = self.by_name.extract_if(.., |name, _| cut.moves(name)).collect();
        let holders = by_name.values().flat_map(|lock| &lock.holders).map(|(_, claim)| claim);
        let waiters = by_name.values().flat_map(|lock| &lock.waiters).map(|(_, claim)| claim);
        let moving: BTreeSet<Claim> = holders.chain(waiters).copied().collect();
        // Both sides are in order, so no claim needs a search.
        let mut moving = moving.iter().peekable();
        let claims: BTreeMap<_, _> =
            self.claims.extract_if(.., |claim, _| moving.next_if_eq(&claim).is_some()).collect();
        let due: BTreeSet<_> = claims.iter().map(|(claim, entry)| (entry.expiry, *claim)).collect();
        self.due = &self.due - &due;
        let bytes = claims.values().map(ClaimEntry::bytes).sum();
        self.bytes -= bytes;
        Self { by_name, claims, due, bytes, ..*self }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Claim, &ClaimEntry)> {
        self.claims.iter()
    }

    pub(super) fn versions(&self) -> impl Iterator<Item = (&Vec<u8>, Version)> {
        self.by_name.iter().map(|(name, lock)| (name, lock.changed))
    }

    pub(super) fn restore_last_token(&mut self, token: FencingToken) {
        self.last_token = if planted(Mutation::TokenRestarts) { FencingToken(0) } else { token };
    }

    /// Restores a lock from a snapshot, still without holders and waiters.
    pub(super) fn restore_lock(&mut self, name: Vec<u8>, changed: Version) {
        self.by_name.insert(name, LockQueue::new(changed));
    }

    /// Restores a holder or waiter from a snapshot. `false`: it contradicts the rest.
    pub(super) fn restore_claim(&mut self, claim: Claim, entry: ClaimEntry) -> bool {
        if self.claims.contains_key(&claim)
            || (entry.token.is_some() && entry.queue_lease.is_some())
            || (entry.token > Some(self.last_token) && !planted(Mutation::TokenRestarts))
        {
            return false;
        }
        let Some(lock) = self.by_name.get_mut(&entry.name) else { return false };
        match entry.token {
            Some(token) => lock.add_holder(token, claim, entry.mode),
            None => drop(lock.waiters.insert((entry.arrival, claim))),
        }
        self.insert(claim, entry);
        true
    }

    /// Whether the restored locks are valid: each has a holder or, during a lock delay, only waiters.
    pub(super) fn is_whole(&self) -> bool {
        self.by_name.values().all(|lock| match self.delayed_until {
            None => !lock.holders.is_empty(),
            Some(_) => lock.holders.is_empty() && !lock.waiters.is_empty(),
        })
    }
}

fn after(now: PartitionTime, ms: u64) -> PartitionTime {
    PartitionTime(now.0.saturating_add(ms))
}

fn count(claims: usize) -> u32 {
    u32::try_from(claims).unwrap_or(u32::MAX)
}
