//! Confirms that what was read was true at one moment, without a lock or an entry in any log.
//!
//! **Method.** A key never has the same version twice. So if all keys still have their versions after the last one was
//! read, they had them together. An absent key has no version: its partition counts how often it was created, and is
//! asked twice.

use std::collections::BTreeMap;

use super::TransactionError;
use crate::handle::{Client, Error, InternalClient};
use crate::routing::call::unexpected;
use crate::routing::map::PartitionRef;
use roundtable_net::future::try_join_all;
use roundtable_state_machine::{Condition, Key, Query, QueryResult, Stamp};

/// Keys in one query: a megabyte at most.
const PAGE_KEYS: usize = 256;
/// Queries that are sent at the same time.
const PARALLEL: usize = 64;

/// A stamp, with the term of the leader that gave it.
type TermStamp = (u64, Stamp);

impl Client {
    /// Confirms that keys were all at these versions, or absent, at one moment. They were read before this call.
    pub(super) async fn confirm(&self, conditions: &[(Key, Condition)]) -> Result<(), TransactionError> {
        let keys: Vec<&Key> = conditions.iter().map(|(key, _)| key).collect();
        let all = self.internal().stamps(&keys).await?;
        for (number, (_, stamp)) in all.iter().enumerate() {
            let found = if let Stamp::At(version) = stamp { Some(*version) } else { None };
            if conditions[number].1 != found.map_or(Condition::Absent, Condition::Version) {
                return Err(TransactionError::Condition { number, found });
            }
        }
        if conditions.iter().all(|(_, condition)| *condition != Condition::Absent) {
            return Ok(());
        }
        // Absence is proved only by two equal stamps, and the other keys must stay unchanged between those, too.
        if self.internal().stamps(&keys).await? == all { Ok(()) } else { Err(TransactionError::Contended) }
    }

    async fn stamps_by_partition(&self, keys: &[&Key]) -> Result<BTreeMap<usize, TermStamp>, Error> {
        let view = self.internal().known_view().await?;
        let mut numbers = BTreeMap::<_, Vec<usize>>::new();
        let mut seen = BTreeMap::new();
        for (number, answer) in self.internal().read_batch(keys, false).await.into_iter().enumerate() {
            if let Some(QueryResult::Stamps { term, stamps }) = answer
                && let [stamp] = stamps[..]
            {
                seen.insert(number, (term, stamp));
            } else {
                numbers.entry(view.partition_of(&keys[number].name)).or_default().push(number);
            }
        }
        let mut pages = Vec::new();
        for (partition, numbers) in numbers {
            pages.extend(numbers.chunks(PAGE_KEYS).map(|page| (partition, page.to_vec())));
        }
        let ask = |(partition, page): (PartitionRef, Vec<usize>)| async move {
            let keys = page.iter().map(|number| keys[*number].clone()).collect();
            match self.internal().read_at(partition, Query::Stamps { keys }).await? {
                QueryResult::Stamps { term, stamps } if stamps.len() == page.len() => Ok(page
                    .into_iter()
                    .zip(stamps)
                    .map(|(number, stamp)| (number, (term, stamp)))
                    .collect::<Vec<_>>()),
                _ => Err(unexpected()),
            }
        };
        let pages = try_join_all(PARALLEL, pages.into_iter().map(ask)).await?;
        seen.extend(pages.into_iter().flatten());
        Ok(seen)
    }
}

#[doc(hidden)]
impl InternalClient<'_> {
    /// The stamp of each key, in their order.
    pub async fn stamps(self, keys: &[&Key]) -> Result<Vec<TermStamp>, Error> {
        loop {
            match self.client.stamps_by_partition(keys).await {
                Err(Error::Split) => {}
                result => return Ok(result?.into_values().collect()),
            }
        }
    }
}
