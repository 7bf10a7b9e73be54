//! What reads may see while transactions are under way.
//!
//! **Rule.** No read sees a part between two of its pieces. From the first piece of a committed part to its last, the
//! partition answers only about keys that the remaining pieces don't change. That holds for stale reads and watches, too.
//!
//! A linearizable read also waits for the keys of an undecided transaction, whose home may have committed it already.

use std::ops::Bound;

use crate::kv::KeyRange;
use crate::{Key, PartitionTime, Query, QueryResult, StateMachine};
use roundtable_core::mutation::{Mutation, planted};

impl StateMachine {
    /// Whether a committed part has pieces left.
    pub fn is_between_pieces(&self) -> bool {
        self.key_locks.committed().next().is_some() && !planted(Mutation::ReadsBetweenPieces)
    }

    /// Whether the answer to a query would show a part between two of its pieces.
    pub fn hides(&self, query: &Query) -> bool {
        if !self.is_between_pieces() {
            return false;
        }
        let will_change = |key: &Key| self.key_locks.committed().any(|part| part.will_change(key));
        match query {
            Query::Get { key } => will_change(&key[..].into()),
            Query::GetIn { key }
            | Query::Head { key }
            | Query::GetCached { key, .. }
            | Query::Try { key, .. } => will_change(key),
            Query::Stamps { keys } | Query::GetMany { keys } => keys.iter().any(will_change),
            Query::Scan { .. }
            | Query::List { .. }
            | Query::Keys { .. }
            | Query::KeysIn { .. }
            | Query::KeysWith { .. }
            | Query::Names { .. }
            | Query::Changed(_)
            | Query::Sizes
            | Query::Contents => true,
            Query::Lock { .. }
            | Query::Claim(_)
            | Query::Locks { .. }
            | Query::Dataset { .. }
            | Query::Datasets { .. }
            | Query::HomeClock
            | Query::LockDelay
            | Query::Log { .. } => false,
        }
    }

    /// The answer to a stale query. `None`: it has to wait for the last piece of a transaction.
    pub fn read_stale(&self, query: &Query) -> Option<QueryResult> {
        (!self.hides(query)).then(|| self.query(query))
    }

    /// The answer to a linearizable query at this time; see [`StateMachine::query_at`]. `None`: it has to wait for a
    /// transaction that is being decided or applied.
    pub fn read(&self, query: &Query, now: PartitionTime) -> Option<QueryResult> {
        if self.key_locks.is_empty() || planted(Mutation::ReadsPassLocks) {
            return Some(self.query_at(query, now));
        }
        match query {
            query if self.hides(query) => None,
            Query::Get { key } if self.key_locks.refuses_read(&key[..].into()) => None,
            Query::GetIn { key }
            | Query::Head { key }
            | Query::GetCached { key, .. }
            | Query::Try { key, .. }
                if self.key_locks.refuses_read(key) =>
            {
                None
            }
            Query::Stamps { keys } if keys.iter().any(|key| self.key_locks.refuses_read(key)) => None,
            Query::Scan { prefix, after, .. } | Query::List { prefix, after, .. } => {
                // The page ends before the first key that may just be changing.
                let from =
                    if after < prefix { Bound::Included(&prefix[..]) } else { Bound::Excluded(&after[..]) };
                let until = self.key_locks.first_unreadable(from).filter(|key| key.starts_with(prefix));
                Some(self.page(query, KeyRange { prefix, after, until }, now)).filter(|page| match page {
                    QueryResult::Page { entries, more: true } => !entries.is_empty(),
                    QueryResult::Listed { entries, next: Some((next, _)) } => {
                        !entries.is_empty() || until != Some(next)
                    }
                    _ => true,
                })
            }
            query => Some(self.query_at(query, now)),
        }
    }
}
