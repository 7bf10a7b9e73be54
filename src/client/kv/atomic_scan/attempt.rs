//! The rounds of a listing of one moment.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use futures::TryStreamExt as _;
use futures::future::{select, try_join};
use rand::RngExt as _;
use tokio::time::sleep;

use super::runs::{Listing, RunWriter, Runs, Storage};
use super::{ScanError, Wanted};
use crate::handle::{Client, Error};
use crate::kv::listing::{ListOptions, other_databases, sorted};
use crate::kv::watch::linearizable;
use crate::routing::call::unexpected;
use crate::routing::map::PartitionRef;
use roundtable_core::backoff::Backoff;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::sync::lock;
use roundtable_net::future::try_join_all;
use roundtable_state_machine::{
    Activity, Bookmark, ChangesPage, ChangesQuery, Database, PrefixLease, Query, QueryResult, Selection,
};

/// Partitions that are asked at the same time.
const CONCURRENT_PARTITIONS: usize = 64;
/// The backoff of a listing that can't succeed now, less a random part.
const PAUSES: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_millis(50));
/// The time between two rounds while pages are fetched. A leader forgets all but its latest changes.
const DRAIN_INTERVAL: Duration = Duration::from_millis(200);
/// The most pages of changes that a round fetches from one partition.
const MAX_PAGES: usize = 8;
/// The round after which a listing asks for a lease.
const FREE_ROUNDS: u32 = 3;
/// Rounds that a listing makes even if they take longer than its deadline.
const MIN_ROUNDS: u32 = FREE_ROUNDS + 2;
/// The deadline begins again after pages were fetched, but only so often.
const MAX_RENEWALS: u32 = 4;
/// A lease lasts at most this long, plus four times the round before it. That doubles after each lease that was in vain.
const FIRST_LEASE: Duration = Duration::from_millis(50);
/// The longest lease, which is a little less than a leader offers.
const MAX_LEASE: Duration = Duration::from_millis(400);

/// Why an attempt has ended without a listing.
pub(super) enum Stop<E> {
    /// Of the keys up to the limit, too many may be gone. About so many would have been enough.
    TooFew {
        listed: usize,
    },
    Failed(E),
}

/// What the leaders have said in a round.
#[derive(Debug, Clone, Copy)]
struct Round {
    is_quiet: bool,
    /// The longest lease that all offer.
    lease: Duration,
}

impl Round {
    const EMPTY: Self = Self { is_quiet: true, lease: Duration::MAX };

    fn and(self, other: Self) -> Self {
        Self { is_quiet: self.is_quiet && other.is_quiet, lease: self.lease.min(other.lease) }
    }
}

/// What the reader knows of a partition.
#[derive(Debug, Default)]
struct Part {
    /// `None`: its leader was not asked yet.
    bookmark: Option<Bookmark>,
    /// Whether its pages are fetched, or being fetched, and no change was missed since they began.
    is_listed: bool,
}

struct State<S: Storage> {
    /// It ends at the last listed key, if the limit has ended the pages.
    selection: Selection,
    parts: BTreeMap<PartitionRef, Part>,
    runs: Runs<S>,
    /// The number of deletions among the changes.
    deleted: usize,
}

/// One attempt at a listing. Only a listing with a limit may need another.
pub(super) struct Attempt<'a, S: Storage> {
    client: Client,
    wanted: &'a Wanted,
    /// The keys or levels to list, which may be more than are wanted.
    limit: Option<usize>,
    reader: u64,
    state: Mutex<State<S>>,
}

impl<'a, S: Storage> Attempt<'a, S> {
    pub(super) async fn new(
        client: &Client,
        wanted: &'a Wanted,
        limit: Option<usize>,
        storage: S,
    ) -> Result<Self, Error> {
        let selection = Selection { database: wanted.database, prefix: wanted.prefix.clone(), last: None };
        selection.check()?;
        let parts =
            client.internal().known_view().await?.partitions().map(|part| (part, Part::default())).collect();
        let state = Mutex::new(State { selection, parts, runs: Runs::new(storage), deleted: 0 });
        let reader = lock(&client.shared.router.rng).random();
        Ok(Self { client: linearizable(client.clone()), wanted, limit, reader, state })
    }

    /// The keys, once the attempt has succeeded.
    pub(super) fn finish(self) -> Result<Listing<S>, S::Error> {
        let State { runs, selection, .. } = self.state.into_inner().unwrap_or_else(PoisonError::into_inner);
        runs.merge(selection)
    }

    async fn back_off(&self, pauses: &mut Backoff) {
        let jitter = lock(&self.client.shared.router.rng).random_range(0.5..1.0);
        sleep(pauses.advance().mul_f64(jitter)).await;
    }

    /// Lists the keys, and fetches their changes until a round is quiet.
    pub(super) async fn run(&self) -> Result<(), Stop<S::Error>> {
        let client = &self.client;
        let mut until = client.internal().now() + client.internal().deadline();
        let mut rounds = 0;
        let mut renewals = 0;
        let mut lease_factor = 1_u32;
        let mut pauses = PAUSES;
        loop {
            let began = client.internal().now();
            let mut round = self.round(None).await?;
            rounds += 1;
            if !round.is_quiet && rounds >= FREE_ROUNDS && self.is_listed() {
                let lease = (FIRST_LEASE + 4 * client.internal().now().since(began))
                    .saturating_mul(lease_factor)
                    .min(MAX_LEASE);
                if lease <= round.lease {
                    round = self.rounds_with_lease(lease).await?;
                    lease_factor = lease_factor.saturating_mul(2);
                } else {
                    self.back_off(&mut pauses).await;
                }
            }
            let is_listed = self.is_listed();
            if round.is_quiet && is_listed {
                return Ok(());
            }
            if rounds >= MIN_ROUNDS && client.internal().now() >= until {
                let error = if is_listed { ScanError::KeptChanging } else { ScanError::Unconfirmed };
                return Err(Stop::Failed(error.into()));
            }
            if !is_listed && lock(&self.state).parts.values().all(|part| part.bookmark.is_some()) {
                self.list_and_drain().await?;
                renewals += 1;
                if renewals <= MAX_RENEWALS {
                    until = client.internal().now() + client.internal().deadline();
                    rounds = 0;
                } else {
                    self.back_off(&mut pauses).await;
                }
            }
        }
    }

    fn is_listed(&self) -> bool {
        lock(&self.state).parts.values().all(|part| part.is_listed)
    }

    /// One round takes the lease and fetches the last changes. The next one confirms them, and ends the lease.
    async fn rounds_with_lease(&self, lease: Duration) -> Result<Round, Stop<S::Error>> {
        let first = self.ask_all(Some(lease)).await?;
        if planted(Mutation::ListingTrustsLease) {
            return Ok(Round { is_quiet: true, ..first });
        }
        self.round(Some(Duration::ZERO)).await
    }

    /// A round after which enough keys are left.
    async fn round(&self, lease: Option<Duration>) -> Result<Round, Stop<S::Error>> {
        let round = self.ask_all(lease).await?;
        let is_listed = self.is_listed();
        let state = lock(&self.state);
        match self.limit.zip(self.wanted.limit).filter(|_| state.selection.last.is_some()) {
            Some((listed, wanted)) if !is_listed || listed.saturating_sub(state.deleted) < wanted => {
                Err(Stop::TooFew { listed: listed.saturating_add(state.deleted) })
            }
            _ => Ok(round),
        }
    }

    async fn ask_all(&self, lease: Option<Duration>) -> Result<Round, Stop<S::Error>> {
        let lease = lease.map(|lease| PrefixLease {
            reader: self.reader,
            duration_ms: u32::try_from(lease.as_millis()).unwrap_or(u32::MAX),
        });
        let partitions: Vec<_> = lock(&self.state).parts.keys().copied().collect();
        let asked = partitions.into_iter().map(|partition| self.ask(partition, lease));
        Ok(try_join_all(CONCURRENT_PARTITIONS, asked).await?.into_iter().fold(Round::EMPTY, Round::and))
    }

    /// Fetches the changes of one partition.
    async fn ask(
        &self,
        partition: PartitionRef,
        mut lease: Option<PrefixLease>,
    ) -> Result<Round, Stop<S::Error>> {
        let failed = |error: Error| Stop::Failed(error.into());
        let client = self.client.internal().of_all_kinds().internal().for_bulk();
        let mut round = Round::EMPTY;
        for _ in 0..MAX_PAGES {
            let query = {
                let state = lock(&self.state);
                ChangesQuery {
                    selection: state.selection.clone(),
                    after: state.parts[&partition].bookmark.clone(),
                    with_values: !self.wanted.names_only,
                    lease: lease.take(),
                }
            };
            let page = match client.internal().read_at(partition, Query::Changed(query.into())).await {
                Ok(QueryResult::Changed(page)) => *page,
                Ok(_) => return Err(failed(unexpected())),
                Err(Error::Split) => {
                    let halves = partition.halves().map_err(failed)?;
                    let parts = &mut lock(&self.state).parts;
                    parts.remove(&partition);
                    parts.extend(halves.map(|half| (half, Part::default())));
                    return Ok(Round { is_quiet: false, lease: Duration::ZERO });
                }
                Err(error) => return Err(failed(error)),
            };
            let is_quiet = page.activity == Activity::Quiet;
            round = round.and(Round { is_quiet, lease: Duration::from_millis(page.lease_ms.into()) });
            let is_last = page.bookmark.key.is_none();
            self.apply(partition, page).map_err(Stop::Failed)?;
            if is_last {
                break;
            }
        }
        Ok(round)
    }

    fn apply(&self, partition: PartitionRef, page: ChangesPage) -> Result<(), S::Error> {
        let state = &mut *lock(&self.state);
        let part = state.parts.entry(partition).or_default();
        // If a change can't be kept, the partition has missed it.
        let was_listed = std::mem::take(&mut part.is_listed);
        part.bookmark = Some(page.bookmark);
        for (key, entry) in page.changes {
            let entry = entry.filter(|entry| self.client.can_show(entry));
            state.deleted += usize::from(entry.is_none());
            state.runs.change((key, entry))?;
        }
        part.is_listed =
            was_listed && (page.activity != Activity::Unknown || planted(Mutation::ListingIgnoresLostRecord));
        Ok(())
    }

    /// Lists the partitions that need it, and keeps up with the changes meanwhile.
    async fn list_and_drain(&self) -> Result<(), Stop<S::Error>> {
        let drain = async {
            loop {
                sleep(DRAIN_INTERVAL).await;
                // The pages may fill a slow link. A lasting failure also ends them, or the next round.
                drop(self.ask_all(None).await);
            }
        };
        select(pin!(self.list()), pin!(drain)).await.factor_first().0.map_err(Stop::Failed)
    }

    /// Fetches the pages of the partitions that are not listed.
    async fn list(&self) -> Result<(), S::Error> {
        let mut partitions = Vec::new();
        let generation = {
            let mut state = lock(&self.state);
            for (partition, part) in &mut state.parts {
                if !std::mem::replace(&mut part.is_listed, true) {
                    partitions.push(*partition);
                }
            }
            state.runs.begin_listing(&partitions)?
        };
        let first = self.list_first_database(partitions.clone(), RunWriter::new(generation));
        let others = async {
            let mut writer = RunWriter::new(generation);
            let mut entries = other_databases(&self.client, self.wanted, Some(partitions));
            while let Some((key, entry)) = entries.try_next().await? {
                lock(&self.state).runs.write(&mut writer, (key, Some(entry)))?;
            }
            lock(&self.state).runs.flush(&mut writer)
        };
        try_join(first, others).await.map(drop)
    }

    async fn list_first_database(
        &self,
        partitions: Vec<PartitionRef>,
        mut writer: RunWriter,
    ) -> Result<(), S::Error> {
        let wanted = self.wanted;
        if wanted.database.is_some_and(|only| only != Database::FIRST) {
            return Ok(());
        }
        let options = ListOptions {
            limit: Some(self.limit.filter(|_| wanted.separator.is_none()).unwrap_or(usize::MAX)),
            names_only: wanted.names_only,
            budget: wanted.budget.clone(),
            partitions: Some(partitions),
            ..ListOptions::default()
        };
        let mut entries = sorted(self.client.clone(), wanted.prefix.clone(), options);
        let mut left = self.limit;
        let mut level = Vec::new();
        while left != Some(0)
            && let Some((name, entry)) = entries.try_next().await?
        {
            let mut state = lock(&self.state);
            if let Some(left) = &mut left
                && level != wanted.level_of(&name)
            {
                level = wanted.level_of(&name).to_vec();
                *left -= 1;
                state.selection.last = (*left == 0).then(|| name.clone().into());
            }
            state.runs.write(&mut writer, (name.into(), Some(entry)))?;
        }
        lock(&self.state).runs.flush(&mut writer)
    }
}
