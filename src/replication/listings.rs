//! The listings of keys that clients read page by page: bounded in number, bytes and time.
//!
//! A listing with one page is not kept. A client that comes too late for its next page, or meets another leader, begins
//! again.

use std::time::Duration;

use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_state_machine::{Listing, QueryResult};

/// The most listings on a node.
const MAX_LISTINGS: usize = 64;
/// A listing is dropped after this time without a request.
const LISTING_TTL: Duration = Duration::from_secs(2);

#[derive(Debug)]
struct OpenListing {
    listing: Listing,
    /// [`Listing::bytes`] when it began.
    bytes: usize,
    until: Timestamp,
}

/// The listings of one node, by their numbers.
#[derive(Debug, Default)]
pub(super) struct Listings(VecMap<u64, OpenListing>);

impl Listings {
    /// Keeps a listing, unless all would need more than `most_bytes`. One always fits. `number` must be random: that of
    /// another node's listing must not lead to this one.
    pub(super) fn keep(&mut self, number: u64, listing: Listing, most_bytes: usize, now: Timestamp) -> bool {
        let bytes = listing.bytes();
        let all = bytes + self.0.values().map(|open| open.bytes).sum::<usize>();
        let fits = self.0.is_empty() || (self.0.len() < MAX_LISTINGS && all <= most_bytes);
        if fits {
            self.0.insert(number, OpenListing { listing, bytes, until: now + LISTING_TTL });
        }
        fits
    }

    /// The next page of a listing. Drops the listing after its last one.
    pub(super) fn page(&mut self, number: u64, prefix: &[u8], after: &[u8], now: Timestamp) -> QueryResult {
        let Some(mut open) = self.0.remove(&number) else { return QueryResult::NoListing };
        let (names, more) = open.listing.page(prefix, after);
        if more {
            self.0.insert(number, OpenListing { until: now + LISTING_TTL, ..open });
        }
        QueryResult::Names { names, listing: more.then_some(number) }
    }

    /// Drops idle listings.
    pub(super) fn expire(&mut self, now: Timestamp) {
        self.0.retain(|_, open| now < open.until);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_state_machine::{Command, Database, Operation, PartitionTime, StateMachine};

    const NOW: Timestamp = Timestamp::ZERO;

    fn listing() -> Listing {
        let (mut state, time) = (StateMachine::default(), PartitionTime(0));
        let operation = Operation::Put { key: b"key".to_vec(), value: vec![0; 100], ttl_ms: None };
        state.apply(1, Command { time, origin: None, operation });
        state.listing(Database::FIRST, &[], time)
    }

    #[test]
    fn number_and_bytes_are_bounded_but_one_always_fits() {
        let mut listings = Listings::default();
        assert!(listings.keep(0, listing(), 1, NOW));
        assert!(!listings.keep(1, listing(), 2 * listing().bytes() - 1, NOW));
        let open = (1..100).filter(|number| listings.keep(*number, listing(), usize::MAX, NOW));
        assert_eq!(open.count(), MAX_LISTINGS - 1);
    }

    #[test]
    fn a_listing_is_dropped_after_its_last_page_or_when_it_is_idle() {
        let mut listings = Listings::default();
        assert!(listings.keep(1, listing(), usize::MAX, NOW));
        assert!(listings.keep(2, listing(), usize::MAX, NOW + LISTING_TTL / 2));
        listings.expire(NOW + LISTING_TTL);
        assert_eq!(listings.page(1, &[], &[], NOW), QueryResult::NoListing);
        let last = QueryResult::Names { names: vec![b"key".to_vec().into()], listing: None };
        assert_eq!(listings.page(2, &[], &[], NOW), last);
        assert_eq!(listings.page(2, &[], &[], NOW), QueryResult::NoListing);
    }
}
