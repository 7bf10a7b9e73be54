//! Tracks which clients' caches have which keys, for the partitions that this node leads.
//!
//! **Rule.** When the leader proposes a change of a key, no cache can serve that key (Gray and Cheriton, *Leases*,
//! 1989; Burrows, *Chubby*, 2006).
//!
//! **Method.** A read may come with a *grant*: the leader notes that the cache has the key. The cache serves it only
//! while its *cache lease* on the partition runs. Only a *renewal* lets a lease run, and its response brings all
//! *invalidations* that the cache has not confirmed. So a write invalidates its keys, and waits until each invalidation
//! is confirmed, or until the end that the lease had at the time of the invalidation. A lease that has lapsed costs
//! writers nothing, and can be renewed later. A cache that puts a key drops its copy by itself, and so gets no
//! invalidation.
//!
//! An absent key is granted like any other. A flush or a restore invalidates all keys. The leader sends a cache new
//! invalidations only after the cache has confirmed the earlier ones.
//!
//! A closed link ends no cache lease: the cache's process may still run. `group::cache_leases` keeps other leaders from
//! writing under these cache leases.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;
use std::time::Duration;

use rand::RngExt as _;
use rand::rngs::StdRng;

use roundtable_core::id::PartitionId;
use roundtable_core::invariant::{Checked, ensure};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;
use roundtable_state_machine::{CacheRecall, CacheRenewal, CacheRenewed, KeyFingerprint, MAX_CACHE_LIST};

/// Most grants, cache leases and invalidations of a node: about 16 MiB.
const MAX_ENTRIES: usize = 256 * 1024;
/// A node keeps at most one grant, cache lease or invalidation for this many bytes of its memory limit.
const LIMIT_PER_ENTRY: usize = 2048;
/// Each cache counts as this many entries of the table.
const ENTRIES_PER_HOLDER: usize = 8;
/// A cache that renews nothing for this long is forgotten.
const FORGET_AFTER: Duration = Duration::from_secs(60);
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

/// A cache, as the node knows it.
#[derive(Debug, Default)]
struct CacheHolder {
    renewed_at: Timestamp,
    /// The invalidations that the cache has not confirmed, oldest first.
    invalidations: VecDeque<CacheRecall>,
    waiting: Option<WaitingRenewal>,
}

#[derive(Debug)]
struct WaitingRenewal {
    request: u64,
    arrived: Timestamp,
    due: Timestamp,
    partitions: BTreeSet<PartitionId>,
}

#[derive(Debug)]
struct CacheLease {
    number: u64,
    until: Timestamp,
}

/// What the driver must do for a renewal that has arrived.
pub(super) struct RenewalTasks {
    /// Refuse the holder's earlier request.
    pub(super) replaced: Option<u64>,
    /// Look at the writes that wait in these partitions.
    pub(super) confirmed: Vec<PartitionId>,
    /// Renew the leader lease of these partitions.
    pub(super) leased: BTreeSet<PartitionId>,
}

/// The grants, cache leases and invalidations of one node. A cache is identified by its random `holder` number.
#[derive(Debug, Default)]
pub(super) struct CacheTable {
    holders: BTreeMap<u64, CacheHolder>,
    // Invariant: each has a holder.
    leases: BTreeMap<(PartitionId, u64), CacheLease>,
    /// The keys that each cache may hold, with the number of its latest read of the key.
    // Invariant: each has a cache lease.
    grants: BTreeMap<(PartitionId, KeyFingerprint, u64), u64>,
    // Invariant: the sum over holders of invalidations.len().
    invalidations: usize,
    /// The unconfirmed invalidations that writes must wait for, each until this time. They outlast the leadership, so
    /// they also bind a replica that is recovered here.
    awaited: BTreeMap<CacheRecall, Timestamp>,
    // Invariant: exactly the holders with a waiting renewal.
    due: BTreeSet<(Timestamp, u64)>,
    /// The last number of a cache lease or invalidation. It begins at random, so that none means anything to another
    /// process.
    last_number: u64,
    next_sweep: Timestamp,
    /// The partition that a sweep invalidated last.
    swept: Option<PartitionId>,
}

fn grants_of(
    partition: PartitionId,
    key: Option<KeyFingerprint>,
) -> RangeInclusive<(PartitionId, KeyFingerprint, u64)> {
    (partition, key.unwrap_or_default(), 0)..=(partition, key.unwrap_or(KeyFingerprint::MAX), u64::MAX)
}

/// Removes the entries in a range.
fn take<K: Ord, V>(map: &mut BTreeMap<K, V>, range: RangeInclusive<K>) -> Vec<(K, V)> {
    map.extract_if(range, |_, _| true).collect()
}

impl CacheTable {
    pub(super) fn is_empty(&self) -> bool {
        self.holders.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.holders.len() * ENTRIES_PER_HOLDER + self.leases.len() + self.grants.len() + self.invalidations
    }

    pub(super) fn has_room(&self, memory_limit: usize) -> bool {
        self.len() < MAX_ENTRIES.min(memory_limit / LIMIT_PER_ENTRY)
    }

    pub(super) fn check_invariants(&self) -> Checked {
        ensure!(self.leases.keys().all(|(_, holder)| self.holders.contains_key(holder)));
        ensure!(
            self.grants.keys().all(|(partition, _, holder)| self.leases.contains_key(&(*partition, *holder)))
        );
        ensure!(
            self.invalidations
                == self.holders.values().map(|holder| holder.invalidations.len()).sum::<usize>()
        );
        let waiting =
            self.holders.iter().filter_map(|(id, holder)| Some((holder.waiting.as_ref()?.due, *id)));
        ensure!(self.due == waiting.collect());
        Ok(())
    }

    /// Notes that a holder has a key by the read with this number. Returns the number of its cache lease.
    pub(super) fn grant(
        &mut self,
        (partition, key): (PartitionId, KeyFingerprint),
        (holder, read): (u64, u64),
        now: Timestamp,
        rng: &mut StdRng,
    ) -> u64 {
        if self.last_number == 0 {
            self.last_number = rng.random_range(1..1 << 63);
        }
        self.holders
            .entry(holder)
            .or_insert_with(|| CacheHolder { renewed_at: now, ..CacheHolder::default() });
        let latest = self.grants.entry((partition, key, holder)).or_default();
        *latest = read.max(*latest);
        let lease = self.leases.entry((partition, holder)).or_insert_with(|| {
            self.last_number += 1;
            CacheLease { number: self.last_number, until: Timestamp::ZERO }
        });
        lease.number
    }

    /// Invalidates a key in all caches. Returns the time until which one of them may still answer for it.
    ///
    /// `writer` is a holder that has dropped the key, and the number of its next read. It keeps an earlier grant for the
    /// value that it writes. A later one is invalidated: the write may arrive long after its sender gave it up.
    pub(super) fn invalidate(
        &mut self,
        (partition, key): (PartitionId, KeyFingerprint),
        writer: Option<(u64, u64)>,
        now: Timestamp,
    ) -> Timestamp {
        let stays = |holder, read| {
            writer.is_some_and(|(id, next)| {
                id == holder && (read < next || planted(Mutation::LatePutRecallsNothing))
            })
        };
        let grants = grants_of(partition, Some(key));
        let invalidated: Vec<_> =
            self.grants.extract_if(grants, |(.., holder), read| !stays(*holder, *read)).collect();
        for ((.., holder), _) in invalidated {
            self.send_invalidation(
                holder,
                (partition, Some(key)),
                self.leases[&(partition, holder)].until,
                now,
            );
        }
        self.awaited_until(partition, None, None).max(self.awaited_until(partition, Some(key), Some(key)))
    }

    /// Ends all cache leases on a partition. Returns the time until which a cache may still answer for any of its keys.
    pub(super) fn invalidate_all(&mut self, partition: PartitionId, now: Timestamp) -> Timestamp {
        take(&mut self.grants, grants_of(partition, None));
        for ((_, holder), lease) in take(&mut self.leases, (partition, 0)..=(partition, u64::MAX)) {
            self.send_invalidation(holder, (partition, None), lease.until, now);
        }
        self.awaited_until(partition, None, Some(KeyFingerprint::MAX))
    }

    fn awaited_until(
        &self,
        partition: PartitionId,
        from: Option<KeyFingerprint>,
        to: Option<KeyFingerprint>,
    ) -> Timestamp {
        let bound = |key, number| CacheRecall { partition, key, number };
        self.awaited
            .range(bound(from, 0)..=bound(to, u64::MAX))
            .map(|(_, until)| *until)
            .max()
            .unwrap_or_default()
    }

    fn send_invalidation(
        &mut self,
        id: u64,
        (partition, key): (PartitionId, Option<KeyFingerprint>),
        until: Timestamp,
        now: Timestamp,
    ) {
        self.last_number += 1;
        let invalidation = CacheRecall { partition, key, number: self.last_number };
        let holder = self.holders.get_mut(&id).expect("each lease has a holder");
        holder.invalidations.push_back(invalidation);
        self.invalidations += 1;
        if now < until {
            self.awaited.insert(invalidation, until);
            if let Some(waiting) = &mut holder.waiting {
                self.due.remove(&(std::mem::replace(&mut waiting.due, now), id));
                self.due.insert((now, id));
            }
        }
    }

    /// Takes a renewal, which [`answer_due`](Self::answer_due) answers. `None`: the holder is unknown.
    pub(super) fn renew(
        &mut self,
        request: u64,
        renewal: CacheRenewal,
        now: Timestamp,
    ) -> Option<RenewalTasks> {
        let id = renewal.holder;
        let holder = self.holders.get_mut(&id)?;
        let last = holder.invalidations.iter().position(|it| Some(it.number) == renewal.confirmed);
        let done = holder.invalidations.drain(..last.map_or(0, |at| at + 1));
        self.invalidations -= done.len();
        let confirmed = done.filter_map(|it| self.awaited.remove(&it).map(|_| it.partition)).collect();
        for (partition, key, read) in renewal.evicted {
            // A later read may have overtaken this request.
            if self.grants.get(&(partition, key, id)).is_some_and(|latest| *latest <= read) {
                self.grants.remove(&(partition, key, id));
            }
        }
        let has_lease = |partition: &PartitionId| self.leases.contains_key(&(*partition, id));
        let leased: BTreeSet<_> = renewal.partitions.into_iter().filter(has_lease).collect();
        let due =
            if renewal.waits && holder.invalidations.is_empty() { now + CacheRenewal::INTERVAL } else { now };
        let earlier =
            holder.waiting.replace(WaitingRenewal { request, arrived: now, due, partitions: leased.clone() });
        if let Some(earlier) = &earlier {
            self.due.remove(&(earlier.due, id));
        }
        self.due.insert((due, id));
        Some(RenewalTasks { replaced: earlier.map(|earlier| earlier.request), confirmed, leased })
    }

    pub(super) fn next_due(&self) -> Timestamp {
        self.due.first().map_or(Timestamp::NEVER, |(due, _)| *due)
    }

    /// The next request that is due, and its answer. `lease_end` says until when a cache lease on a partition may run.
    pub(super) fn answer_due(
        &mut self,
        now: Timestamp,
        mut lease_end: impl FnMut(PartitionId) -> Option<Timestamp>,
    ) -> Option<(u64, CacheRenewed)> {
        if now < self.next_due() {
            return None;
        }
        let (_, id) = self.due.pop_first()?;
        let holder = self.holders.get_mut(&id)?;
        let WaitingRenewal { request, arrived, partitions, .. } = holder.waiting.take()?;
        holder.renewed_at = now;
        let has_all_invalidations = holder.invalidations.len() <= MAX_CACHE_LIST;
        let renew = |partition| {
            let lease = self.leases.get_mut(&(partition, id))?;
            let until = lease_end(partition).filter(|_| has_all_invalidations).unwrap_or_default();
            lease.until = lease.until.max(until);
            Some((lease.number, u32::try_from(until.since(arrived).as_micros()).unwrap_or(0)))
        };
        let leases = partitions.into_iter().filter_map(renew).collect();
        let invalidations = holder.invalidations.iter().copied().take(MAX_CACHE_LIST).collect();
        Some((request, CacheRenewed { recalls: invalidations, leases }))
    }

    /// Forgets the caches that are no longer in use. Their cache leases are long over.
    ///
    /// A full table also invalidates the next partition: notices of evictions may be lost, and other caches want a
    /// share.
    pub(super) fn sweep(&mut self, memory_limit: usize, now: Timestamp) {
        if now < self.next_sweep {
            return;
        }
        self.next_sweep = now + SWEEP_INTERVAL;
        self.awaited.retain(|_, until| now < *until);
        let before = self.holders.len();
        self.holders.retain(|_, holder| holder.waiting.is_some() || now < holder.renewed_at + FORGET_AFTER);
        if self.holders.len() < before {
            self.invalidations = self.holders.values().map(|holder| holder.invalidations.len()).sum();
            self.leases.retain(|(_, holder), _| self.holders.contains_key(holder));
            self.grants.retain(|(.., holder), _| self.holders.contains_key(holder));
        }
        let leased = self.leases.keys().map(|(partition, _)| *partition);
        if !self.has_room(memory_limit)
            && let Some(next) = leased.min_by_key(|partition| Some(*partition) <= self.swept)
        {
            self.swept = Some(next);
            self.invalidate_all(next, now);
        }
    }
}
