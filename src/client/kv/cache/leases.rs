//! The cache leases of a client, and when they are worth a renewal.
//!
//! Each read of a granted key pays for one renewal. So a cache that is seldom read renews nothing.

use std::time::Duration;

use super::keys::KeyCopy;
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_state_machine::{CacheGrant, CacheRenewal, CacheRenewed, KeyFingerprint, MAX_CACHE_LIST};

/// Each read earns credit for one renewal interval. Renewals begin at the first amount of credit; the second is its
/// limit.
const PAID_AHEAD: (Duration, Duration) = (Duration::from_millis(100), Duration::from_millis(250));
/// A lease that no read has needed for this long is not renewed with the others.
const UNUSED_AFTER: Duration = Duration::from_secs(1);
/// A renewal that takes this long leaves almost nothing of its leases, while writers would wait for them.
const SLOW_RENEWAL: Duration = Duration::from_millis(75);
/// After so many slow renewals in a row, the cache renews nothing at that node for this long.
const BACK_OFF: (u8, Duration) = (3, Duration::from_secs(10));

/// How much of a leader's duration this machine may count: its clock may be slower.
pub(super) fn safe_share(duration: Duration) -> Duration {
    duration / 5 * 4
}

struct HeldCacheLease {
    node: NodeId,
    number: u64,
    until: Timestamp,
    used_at: Timestamp,
}

/// The renewals at one node.
#[derive(Default)]
struct NodeRenewals {
    /// Whether a task sends them.
    are_running: bool,
    paid_until: Timestamp,
    slow_in_a_row: u8,
    backs_off_until: Timestamp,
    /// Until then, writes at the node may wait for this cache.
    awaited_until: Timestamp,
    /// What the next request says, apart from its partitions.
    next: CacheRenewal,
    /// When the last request was made, and the leases that it names.
    sent_at: Timestamp,
    sent: Vec<(PartitionId, u64)>,
}

impl NodeRenewals {
    fn note_latency(&mut self, answered: Timestamp) {
        let is_slow = answered.since(self.sent_at) > SLOW_RENEWAL;
        self.slow_in_a_row = if is_slow { self.slow_in_a_row.saturating_add(1) } else { 0 };
        if self.slow_in_a_row >= BACK_OFF.0 {
            self.paid_until = answered;
            self.backs_off_until = answered + BACK_OFF.1;
        }
    }
}

#[derive(Default)]
pub(super) struct CacheLeases {
    leases: VecMap<PartitionId, HeldCacheLease>,
    nodes: VecMap<NodeId, NodeRenewals>,
}

impl CacheLeases {
    /// A new lease doesn't run until it is renewed.
    pub(super) fn note_grant(&mut self, grant: &CacheGrant, now: Timestamp) {
        if self.leases.get(&grant.partition).is_none_or(|lease| lease.number != grant.lease) {
            let lease = HeldCacheLease {
                node: grant.node,
                number: grant.lease,
                until: Timestamp::ZERO,
                used_at: now,
            };
            self.leases.insert(grant.partition, lease);
            if !self.nodes.contains_key(&grant.node) {
                self.nodes.retain(|node, at| {
                    at.are_running || self.leases.values().any(|lease| lease.node == *node)
                });
                self.nodes.insert(grant.node, NodeRenewals::default());
            }
        }
    }

    /// A read needs the lease of a grant. Returns whether it runs, and its node if renewals are to begin there. `None`:
    /// the lease has ended for good.
    pub(super) fn note_use(&mut self, grant: &CacheGrant, now: Timestamp) -> Option<(bool, Option<NodeId>)> {
        let lease = self.leases.get_mut(&grant.partition).filter(|lease| lease.number == grant.lease)?;
        lease.used_at = now;
        let renewals = self.nodes.get_mut(&lease.node)?;
        if renewals.backs_off_until <= now {
            renewals.paid_until =
                (renewals.paid_until.max(now) + CacheRenewal::INTERVAL).min(now + PAID_AHEAD.1);
        }
        let begins = !renewals.are_running && renewals.paid_until >= now + PAID_AHEAD.0;
        renewals.are_running |= begins;
        Some((now < lease.until, begins.then_some(lease.node)))
    }

    /// Tells the leader with the next renewal. If it never learns of that, it only invalidates the key without need.
    pub(super) fn note_evicted(&mut self, copy: &KeyCopy) {
        if let Some(NodeRenewals { next, .. }) = self.nodes.get_mut(&copy.grant.node)
            && next.evicted.len() < MAX_CACHE_LIST
        {
            next.evicted.push((copy.grant.partition, KeyFingerprint::of(&copy.key), copy.read));
        }
    }

    /// The request to send now. `None`: the renewals have ended.
    pub(super) fn next_renewal(&mut self, node: NodeId, now: Timestamp) -> Option<CacheRenewal> {
        let renewals = self.nodes.get_mut(&node)?;
        let is_paid = now < renewals.paid_until;
        if !is_paid && now >= renewals.awaited_until && renewals.next.confirmed.is_none() {
            renewals.are_running = false;
            renewals.next.waits = false;
            return None;
        }
        let is_wanted =
            |lease: &HeldCacheLease| is_paid && lease.node == node && now < lease.used_at + UNUSED_AFTER;
        let wanted = self.leases.iter().filter(|(_, lease)| is_wanted(lease)).take(MAX_CACHE_LIST);
        renewals.sent = wanted.map(|(partition, lease)| (*partition, lease.number)).collect();
        renewals.sent_at = now;
        let partitions = renewals.sent.iter().map(|(partition, _)| *partition).collect();
        Some(CacheRenewal { partitions, ..std::mem::take(&mut renewals.next) })
    }

    /// Takes the answer to the last request. A lease counts from before that was sent: the answer may have taken any time.
    pub(super) fn note_renewed(&mut self, node: NodeId, renewed: &CacheRenewed, now: Timestamp) {
        let Some(renewals) = self.nodes.get_mut(&node) else { return };
        renewals.next.confirmed = renewed.recalls.last().map(|last| last.number);
        renewals.next.waits = true;
        renewals.note_latency(now);
        let from = if planted(Mutation::LeaseCountedFromAnswer) { now } else { renewals.sent_at };
        let lasting: VecMap<_, _> = renewed
            .leases
            .iter()
            .map(|(number, us)| (*number, Duration::from_micros((*us).into())))
            .collect();
        let longest = lasting.values().max().copied().unwrap_or_default();
        renewals.awaited_until = renewals.awaited_until.max(now + longest);
        for (partition, number) in renewals.sent.drain(..) {
            let Some(lease) = self.leases.get_mut(&partition).filter(|lease| lease.number == number) else {
                continue;
            };
            if let Some(lasts) = lasting.get(&number) {
                lease.until = lease.until.max(from + safe_share(*lasts));
            } else {
                self.leases.remove(&partition);
            }
        }
        for invalidation in renewed.recalls.iter().filter(|invalidation| invalidation.key.is_none()) {
            self.leases.remove(&invalidation.partition);
        }
    }

    /// A renewal has failed, which ends them. The next reads find out who leads now.
    pub(super) fn give_up(&mut self, node: NodeId) {
        if planted(Mutation::RefusalRenews) {
            return self.leases.values_mut().for_each(|lease| lease.until = lease.until + UNUSED_AFTER);
        }
        self.leases.retain(|_, lease| lease.node != node);
        self.nodes.remove(&node);
    }
}
