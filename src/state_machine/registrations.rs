//! Keys that live as long as a client renews them.
//!
//! A *registration* ties a string of the first database to a claim with a lease. [`Operation::Renew`] renews it together
//! with the client's locks, and doesn't touch the key: so watchers see nothing. The lease is in partition time, which
//! stands still during a failover. Any other write of the key ends the registration, and leaves an ordinary key.
//!
//! [`Operation::Renew`]: super::Operation::Renew

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::kv::KeySlot;
use super::{Claim, Cut, Entry, Key, MAX_CLAIMS, PartitionTime, QueryResult, Reply, StateMachine};
use roundtable_core::id::{FencingToken, SessionId};
use roundtable_core::invariant::{Checked, ensure};
use roundtable_core::mutation::{Mutation, planted};

/// When a claim may register a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RegisterIf {
    /// Whatever the key holds.
    Always,
    /// The claim has the key.
    Own,
    /// The claim has the key, or the key is absent.
    OwnOrAbsent,
}

/// The lease of a registered key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RegistrationLease {
    claim: Claim,
    lease_ms: u64,
    expiry: PartitionTime,
}

impl RegistrationLease {
    fn new(claim: Claim, lease_ms: u64, now: PartitionTime) -> Self {
        Self { claim, lease_ms, expiry: PartitionTime(now.0.saturating_add(lease_ms)) }
    }
}

/// The registrations of one partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Registrations {
    // Invariant: each of these keys exists, and has no time to live.
    by_key: BTreeMap<Key, RegistrationLease>,
    // Invariant: by_claim[c] == k exactly when by_key[k].claim == c.
    by_claim: BTreeMap<Claim, Key>,
    // Invariant: exactly the expiry and the claim of each lease.
    due: BTreeSet<(PartitionTime, Claim)>,
    // Invariant: bytes == 2 * sum over by_key of key.name.len().
    bytes: usize,
}

impl Registrations {
    pub(super) fn len(&self) -> usize {
        self.by_key.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Key, &RegistrationLease)> {
        self.by_key.iter()
    }

    pub(super) fn contains(&self, key: &Key) -> bool {
        self.by_key.contains_key(key)
    }

    /// Adds a key that has no registration. `false`: the claim has another key.
    fn insert(&mut self, key: Key, lease: RegistrationLease) -> bool {
        self.bytes += 2 * key.name.len();
        self.due.insert((lease.expiry, lease.claim));
        self.by_key.insert(key.clone(), lease);
        self.by_claim.insert(lease.claim, key).is_none()
    }

    pub(super) fn remove(&mut self, key: &Key) {
        if let Some(lease) = self.by_key.remove(key) {
            self.bytes -= 2 * key.name.len();
            self.due.remove(&(lease.expiry, lease.claim));
            self.by_claim.remove(&lease.claim);
        }
    }

    /// `false`: the claim has no key.
    fn renew(&mut self, claim: Claim, now: PartitionTime) -> bool {
        let Some(lease) = self.by_claim.get(&claim).and_then(|key| self.by_key.get_mut(key)) else {
            return false;
        };
        self.due.remove(&(lease.expiry, claim));
        *lease = RegistrationLease::new(claim, lease.lease_ms, now);
        self.due.insert((lease.expiry, claim))
    }

    /// Returns the registrations of the upper half.
    pub(super) fn split_off(&mut self, cut: Cut) -> Self {
        let by_key: BTreeMap<_, _> = self.by_key.extract_if(.., |key, _| cut.moves(&key.name)).collect();
        let claims: BTreeSet<_> = by_key.values().map(|lease| lease.claim).collect();
        let by_claim = self.by_claim.extract_if(.., |claim, _| claims.contains(claim)).collect();
        let due = self.due.extract_if(.., |(_, claim)| claims.contains(claim)).collect();
        let bytes = by_key.keys().map(|key| 2 * key.name.len()).sum();
        self.bytes -= bytes;
        Self { by_key, by_claim, due, bytes }
    }
}

impl StateMachine {
    /// Number of keys that live only as long as their clients.
    pub fn registered(&self) -> usize {
        self.registrations.len()
    }

    pub(super) fn check_registrations(&self) -> Checked {
        let mut rebuilt = Registrations::default();
        for (key, lease) in self.registrations.iter() {
            ensure!(self.keys.get(key).is_some_and(|slot| slot.expiry.is_none()));
            ensure!(rebuilt.insert(key.clone(), *lease));
        }
        ensure!(self.registrations == rebuilt);
        Ok(())
    }

    /// Restores a registration from a snapshot. `false`: it contradicts the rest.
    pub(super) fn restore_registration(&mut self, key: Key, lease: RegistrationLease) -> bool {
        self.level.has_registrations() && self.registrations.insert(key, lease)
    }

    pub(super) fn register(
        &mut self,
        key: Key,
        slot: KeySlot<'_>,
        (claim, lease_ms): (Claim, u64),
        when: RegisterIf,
    ) -> Reply {
        let found = self.version(&key.name);
        let is_allowed = match (self.registrations.by_claim.get(&claim), when) {
            // A claim is for one key: its sender may have no right to another.
            (Some(own), _) => *own == key,
            (None, RegisterIf::Always) => true,
            (None, RegisterIf::OwnOrAbsent) => found.is_none(),
            (None, RegisterIf::Own) => false,
        };
        if !is_allowed {
            return Reply::Conflict { version: found };
        }
        if self.registered() >= MAX_CLAIMS && !self.registrations.contains(&key) {
            return Reply::TooManyLocks;
        }
        let reply = self.insert(&key, slot);
        self.registrations.insert(key, RegistrationLease::new(claim, lease_ms, self.time));
        reply
    }

    pub(super) fn unregister(&mut self, key: &Key, claim: Claim) -> Reply {
        let is_own = self.registrations.by_claim.get(&claim) == Some(key);
        if is_own { self.delete(key) } else { Reply::Deleted { existed: false } }
    }

    /// Renews the locks and registrations of these claims.
    pub(super) fn renew(&mut self, session: SessionId, numbers: &[u64]) -> Reply {
        let (keys, locks): (Vec<u64>, Vec<u64>) = numbers
            .iter()
            .partition(|&&number| self.registrations.renew(Claim { session, number }, self.time));
        let now = self.time;
        let mut reply = self.locks_mut().renew(session, &locks, now);
        if let Reply::Renewed { alive } = &mut reply {
            alive.extend(keys.into_iter().map(|number| (number, Some(FencingToken::default()))));
        }
        reply
    }

    /// The registered keys, in the order in which their leases end. A key stays while a transaction holds it.
    pub(super) fn lease_ends(&self) -> impl Iterator<Item = (PartitionTime, &Key)> {
        let Registrations { due, by_claim, .. } = &self.registrations;
        due.iter()
            .map(|(expiry, claim)| (*expiry, &by_claim[claim]))
            .filter(|(_, key)| !self.key_locks.refuses_write(key) && !planted(Mutation::RegisteredKeyStays))
    }

    /// The registered keys whose leases are over at this time.
    pub(super) fn lapsed(&self, at: PartitionTime) -> impl Iterator<Item = Key> {
        self.lease_ends().take_while(move |(expiry, _)| *expiry <= at).map(|(_, key)| key.clone())
    }

    /// The rest of a key's lease, if it is registered.
    pub(super) fn lease_left_ms(&self, name: &[u8], now: PartitionTime) -> Option<u64> {
        self.registrations.by_key.get(&name.into()).map(|lease| lease.expiry.0.saturating_sub(now.0).max(1))
    }

    /// Gives each registered key in an answer the rest of its lease as its time to live, so that no copy of it lives for
    /// ever. `asked` is the key of an [`QueryResult::Entry`].
    pub(super) fn with_leases(
        &self,
        asked: &[u8],
        mut answer: QueryResult,
        now: PartitionTime,
    ) -> QueryResult {
        let show = |name: &[u8], entry: &mut Entry| {
            entry.ttl_ms = self.lease_left_ms(name, now).or(entry.ttl_ms);
        };
        match &mut answer {
            _ if self.registered() == 0 => {}
            QueryResult::Entry(Some(entry)) => show(asked, entry),
            QueryResult::Page { entries, .. } | QueryResult::Listed { entries, .. } => {
                for (name, entry) in entries {
                    show(name, entry);
                }
            }
            _ => {}
        }
        answer
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::logged::Condition;
    use crate::testing::Partition;
    use crate::{Operation, Part, Query, TransactionId};
    use roundtable_core::id::{PartitionId, Version};
    use roundtable_core::level::Level;

    const CLAIM: Claim = Claim { session: SessionId(1), number: 7 };

    fn register(key: &str, when: RegisterIf) -> Operation {
        Operation::Register { key: key.into(), value: b"1".to_vec(), claim: CLAIM, lease_ms: 1000, when }
    }

    fn registered() -> Partition {
        let mut partition = Partition { state: StateMachine::at(Level::THREE), ..Partition::default() };
        assert_eq!(partition.run(register("k", RegisterIf::Always)), Reply::Written { version: Version(1) });
        partition
    }

    #[test]
    fn a_renewal_keeps_the_version_and_time_off_takes_nothing_from_the_lease() {
        let mut partition = registered();
        partition.time = 900;
        partition.run(Operation::Renew { name: b"k".to_vec(), session: CLAIM.session, numbers: vec![7] });
        partition.run(Operation::SetDate { epoch_ms: 1, off_ms: 60_000 });
        partition.time = 1800;
        partition.run(Operation::Advance);
        let QueryResult::Entry(Some(entry)) = partition.state.query(&Query::Get { key: b"k".to_vec() })
        else {
            panic!("the key is gone")
        };
        assert_eq!((entry.version, entry.ttl_ms), (Version(1), Some(100)));
        assert_eq!(partition.state.next_due(), Some(PartitionTime(1900)));
        assert!(partition.state.keys_due(PartitionTime(1900)).eq([Key::from("k")]));
        partition.time = 1900;
        partition.run(Operation::Advance);
        assert_eq!((partition.state.len(), partition.state.memory()), (0, 0));
    }

    #[test]
    fn any_other_write_ends_a_registration() {
        let key = || b"k".to_vec();
        for write in [
            Operation::Put { key: key(), value: b"1".to_vec(), ttl_ms: None },
            Operation::Increment { key: key(), by: 1 },
            Operation::Expire { key: key(), ttl_ms: None },
            Operation::Delete { key: key() },
            Operation::DeleteFenced { key: key(), token: FencingToken(1) },
            Operation::Clear { key: key() },
        ] {
            let mut partition = registered();
            partition.run(write.clone());
            let version = partition.state.version(b"k");
            assert_eq!(partition.run(register("k", RegisterIf::Own)), Reply::Conflict { version });
            partition.run(Operation::Unregister { key: key(), claim: CLAIM });
            partition.time = 5000;
            partition.run(Operation::Advance);
            assert_eq!(partition.state.version(b"k"), version, "{write:?}");
        }
        assert_eq!(
            registered().run(register("other", RegisterIf::Always)),
            Reply::Conflict { version: None }
        );
    }

    #[test]
    fn a_key_stays_while_a_transaction_holds_it() {
        let mut partition = registered();
        let id =
            TransactionId { expiry: PartitionTime(9000), home: PartitionId(1), generation: 0, random: 1 };
        let part = Part { conditions: vec![("k".into(), Condition::Exists)], changes: Vec::new() };
        partition.run(Operation::Prepare { id, part });
        partition.time = 2000;
        partition.run(Operation::Advance);
        assert_eq!((partition.state.len(), partition.state.next_due()), (1, None));
        partition.run(Operation::Abandon { id });
        partition.run(Operation::Advance);
        assert_eq!(partition.state.len(), 0);
    }

    #[test]
    fn a_snapshot_keeps_a_registration_and_a_backup_restores_none() {
        let state = registered().state;
        assert_eq!(StateMachine::restore(&state.snapshot()).unwrap(), state);
        let exported = StateMachine::restore(&state.export().next_piece(usize::MAX)).unwrap();
        assert_eq!(exported.imports().count(), 0);
    }
}
