//! A listing of one moment while a node of the last release leads: it succeeds only if it finds no change.
//!
//! **Method.** *Mark, list, check.* Every partition's leader begins to record its changes, as for a watch. When all have
//! responded, the keys are listed. Then every leader says whether a key with the prefix has changed.
//!
//! **Proof.** Let T lie between the last mark and the first page. If no key has changed in a partition between its mark and
//! its check, its pages show it as it was at T. A transaction that was committed at T may have a part that is not applied
//! yet. That part holds its keys, also those that it will create, and a page waits for them. So the part is applied before
//! the check, which then fails. A new leader, a split, a flush and an overflow of the record fail the check too.
//!
//! Those leaders record only database 0, so a listing of other databases succeeds only if they were never used.

use std::pin::pin;
use std::time::Duration;

use futures::future::{Either, join, select};
use tokio::time::sleep;

use super::attempt::{Attempt, CONCURRENT_PARTITIONS, PAUSES};
use super::{Listing, ScanError, ScanFailure, Storage, Wanted};
use crate::handle::{Client, Error};
use crate::kv::watch::linearizable;
use crate::routing::call::{CallOutcome, Wait, unexpected};
use crate::routing::map::PartitionRef;
use roundtable_core::backoff::Backoff;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_net::future::try_join_all;
use roundtable_state_machine::{Database, Position, Query, QueryResult, Watch};

/// A leader says that nothing has changed when a wait ends, so a check asks for this one first, which is sent as 0 ms.
const SHORTEST_WAIT: Duration = Duration::from_micros(500);
/// The longest wait that a request asks for. A mark is answered before its wait ends.
const LONGEST_WAIT: Duration = Duration::from_millis(250);
/// Time between two checks during a listing. A leader ends a record that nobody asks for, and forgets its oldest changes.
const RENEWAL: Duration = Duration::from_secs(2);
/// Attempts that a scan makes even if they take longer than its deadline.
const MIN_ATTEMPTS: usize = 2;

/// Repeats a listing until no key has changed during it.
pub(super) async fn list<S: Storage>(
    client: &Client,
    wanted: &Wanted,
    storage: impl Fn() -> S,
) -> Result<Listing<S>, S::Error> {
    let failure = |error| S::Error::from(ScanFailure { error, needs_upgrade: true });
    let until = client.internal().now() + client.internal().deadline();
    let mut pauses = PAUSES;
    let mut attempts = 0;
    let mut cause = ScanError::Unconfirmed;
    loop {
        let attempt = Attempt::new(client, wanted, wanted.limit, storage()).await?;
        let marks = Marks::set(client, &wanted.prefix);
        let (marks, listed) = if planted(Mutation::ListingBeforeLastMark) {
            let (marks, listed) = join(marks, attempt.list()).await;
            (marks?, Ok(listed))
        } else {
            let mut marks = marks.await?;
            let listed = marks.during(attempt.list()).await;
            (marks, listed)
        };
        let checked = match listed {
            Ok(listed) => {
                listed?;
                marks.check().await
            }
            Err(doubt) => Err(doubt),
        };
        match checked {
            Ok(()) if wanted.database != Some(Database::FIRST) && has_other_databases(client).await? => {
                return Err(failure(Error::Unfinished.into()));
            }
            Ok(()) => return attempt.finish(),
            Err(ScanError::Store(error)) => return Err(error.into()),
            Err(ScanError::Unconfirmed) => {}
            Err(error) => cause = error,
        }
        attempts += 1;
        if attempts >= MIN_ATTEMPTS && client.internal().now() >= until {
            return Err(failure(cause));
        }
        attempt.back_off(&mut pauses).await;
    }
}

/// Whether a partition has used a database other than the first.
async fn has_other_databases(client: &Client) -> Result<bool, Error> {
    let sizes =
        |partition: PartitionRef| partition.in_parts(|part| client.internal().read_at(part, Query::Sizes));
    let answers =
        try_join_all(CONCURRENT_PARTITIONS, client.internal().known_view().await?.partitions().map(sizes))
            .await?;
    Ok(!answers
        .iter()
        .flatten()
        .all(|answer| matches!(answer, QueryResult::Sizes { sizes, .. } if sizes.len() <= 1)))
}

/// The marks of one attempt.
#[derive(Debug)]
struct Marks {
    client: Client,
    prefix: Vec<u8>,
    /// In each partition, no key with the prefix has changed between its mark and this position.
    positions: Vec<(PartitionRef, Position)>,
}

impl Marks {
    /// Lets every partition record its changes. The listing may begin when this has returned.
    async fn set(client: &Client, prefix: &[u8]) -> Result<Self, Error> {
        let client = linearizable(client.internal().of_all_kinds());
        let mut marks = Self { client, prefix: prefix.to_vec(), positions: Vec::new() };
        marks.positions = marks.mark_all().await?;
        Ok(marks)
    }

    /// Runs the listing, and keeps the marks alive.
    /// Fails as soon as the check is sure to fail, and drops the listing then.
    async fn during<T>(&mut self, listing: impl Future<Output = T>) -> Result<T, ScanError> {
        let renew = async {
            loop {
                sleep(RENEWAL).await;
                match self.later_positions().await {
                    Ok(positions) => self.positions = positions,
                    // The pages may fill a slow link. The last check decides.
                    Err(ScanError::Store(_)) => {}
                    Err(doubt) => return doubt,
                }
            }
        };
        match select(pin!(listing), pin!(renew)).await {
            Either::Left((listed, _)) => Ok(listed),
            Either::Right((doubt, _)) => Err(doubt),
        }
    }

    /// Confirms that a listing that has ended by now is of one moment.
    async fn check(self) -> Result<(), ScanError> {
        self.later_positions().await.map(drop)
    }

    async fn mark_all(&self) -> Result<Vec<(PartitionRef, Position)>, Error> {
        let mark = |partition| async move {
            match self.ask(partition, None, LONGEST_WAIT).await {
                Ok(QueryResult::Changes { position, .. }) => Ok((partition, Some(position))),
                Ok(_) => Err(unexpected()),
                Err(Error::Split) => Ok((partition, None)),
                Err(error) => Err(error),
            }
        };
        let mut unmarked: Vec<_> = self.client.internal().known_view().await?.partitions().collect();
        let mut positions = Vec::new();
        while !unmarked.is_empty() {
            let round = std::mem::take(&mut unmarked).into_iter().map(mark);
            for (partition, position) in try_join_all(CONCURRENT_PARTITIONS, round).await? {
                match position {
                    Some(position) => positions.push((partition, position)),
                    None => unmarked.extend(partition.halves()?),
                }
            }
        }
        Ok(positions)
    }

    /// The present position of each partition, if no key with the prefix has changed.
    async fn later_positions(&self) -> Result<Vec<(PartitionRef, Position)>, ScanError> {
        let check = |(partition, after)| async move {
            match self.ask(partition, Some(after), SHORTEST_WAIT).await {
                Ok(QueryResult::Changes { position, changes: Some(changes) }) => match changes.first() {
                    None => Ok((partition, position)),
                    Some(_) => Err(ScanError::KeptChanging),
                },
                Ok(QueryResult::Changes { changes: None, .. }) | Err(Error::Split | Error::Dissolved) => {
                    Err(ScanError::Unconfirmed)
                }
                Ok(_) => Err(unexpected().into()),
                Err(error) => Err(error.into()),
            }
        };
        try_join_all(CONCURRENT_PARTITIONS, self.positions.iter().copied().map(check)).await
    }

    /// Asks for the changes after a position, until the leader answers. A wait that ends without an answer proves nothing:
    /// the leader may not have confirmed its lead yet, or may be between the pieces of a transaction.
    async fn ask(
        &self,
        partition: PartitionRef,
        after: Option<Position>,
        first_wait: Duration,
    ) -> Result<QueryResult, Error> {
        let watch = Watch::Prefix { prefix: self.prefix.clone(), after };
        let mut call = Wait::at(&self.client, partition, watch);
        let mut waits = Backoff::new(first_wait, LONGEST_WAIT);
        loop {
            match (call.run_slice(waits.advance()).await?, after) {
                (CallOutcome::Unchanged, Some(position)) if planted(Mutation::UnchangedIsClean) => {
                    return Ok(QueryResult::Changes { position, changes: Some(Vec::new()) });
                }
                (CallOutcome::Unchanged, _) => {}
                (outcome, _) => return outcome.answer(),
            }
        }
    }
}
