//! Watches all keys with a prefix.
//!
//! **Guarantee.** The watcher learns the latest state of each key, also after its leader has changed or its partition
//! has moved. It may miss states in between.
//!
//! **Method.** *List, then watch.* In each partition, the watcher first asks the leader to record changes, then lists
//! the keys, and from then on gets what changed. When the record breaks off, it lists the keys again, and compares them
//! with those that it knows. So the servers keep no history; the watcher knows the version of every key instead.
//! When a partition is split, so are its watcher and the keys that it knows.

use std::collections::{BTreeMap, VecDeque};

use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt, TryStreamExt};

use super::call::{Action, Call, CallOutcome, unexpected};
use super::{Client, Entry, Error, PartitionRef};
use crate::id::Version;
use crate::mutation::{Mutation, planted};
use crate::state_machine::{Answer, Key, KeyEvent, MAX_SCAN_ENTRIES, Position, Query, Watch};
use crate::wire::Rpc;

/// Most keys that one watch knows in one partition.
const MAX_KNOWN: usize = 100_000;

/// What a watch of a prefix tells.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyChange {
    /// The key has a new value, or exists at the begin of the watch.
    Put {
        /// The key.
        key: Vec<u8>,
        /// Its value and version.
        entry: Entry,
    },
    /// The key is gone: deleted, or expired.
    Deleted {
        /// The key.
        key: Vec<u8>,
        /// The last version that the watch has told.
        version: Version,
    },
    /// All keys that existed at the begin have been told.
    Listed,
}

/// The changes of a [`Client::watch`].
pub type Changes = BoxStream<'static, Result<KeyChange, Error>>;

impl<R: Rpc> Client<R> {
    /// Streams all keys that begin with `prefix` (empty: all), then [`KeyChange::Listed`], then each change.
    ///
    /// Changes in quick succession may appear as one. Changes of one key are in order, those of different keys need not
    /// be. The deadline applies to each step; the watch itself has none. The stream ends after its first error: begin
    /// again, and compare.
    pub fn watch(&self, prefix: impl Into<Vec<u8>>) -> Changes {
        changes(self.erased(), prefix.into(), false)
    }

    /// [`Client::watch`] for one key.
    pub fn watch_key(&self, key: impl Into<Vec<u8>>) -> Changes {
        changes(self.erased(), key.into(), true)
    }
}

impl Client {
    /// Waits for what happens next to the keys of a partition, after this position; `None`: from now on. Returns where to
    /// continue. `watch` makes [`Watch::Events`] or [`Watch::AllEvents`]. Some events are lost if the partition gets another leader, or too much happens at once.
    pub(crate) async fn events_at(
        &self,
        place: PartitionRef,
        after: Option<Position>,
        watch: fn(Option<Position>) -> Watch,
    ) -> Result<(Option<Position>, Vec<(Key, KeyEvent)>), Error> {
        let action = Action::WaitAt { place, watch: watch(after) };
        match Call::new(self, action).run().await? {
            CallOutcome::Unchanged => Ok((after, Vec::new())),
            CallOutcome::Answer(Answer::Events { position, events }) => Ok((Some(position), events)),
            _ => Err(unexpected()),
        }
    }
}

/// Watches the keys with a prefix, or only the key that `is_key`.
pub(super) fn changes(client: Client, prefix: Vec<u8>, is_key: bool) -> Changes {
    stream::once(begin(client, prefix, is_key)).try_flatten().boxed()
}

async fn begin(
    client: Client,
    prefix: Vec<u8>,
    is_key: bool,
) -> Result<impl Stream<Item = Result<KeyChange, Error>>, Error> {
    if is_key {
        Query::Get { key: prefix.clone() }.check()?;
    }
    Watch::Prefix { prefix: prefix.clone(), after: None }.check()?;
    // A watch outlives every failover.
    let client = client.with_attempt_timeout(client.deadline());
    let view = client.known_view().await?;
    let watched = if is_key { vec![view.place_of(&prefix)] } else { view.places().collect() };
    let all =
        together(watched.into_iter().map(|place| Watcher::new(&client, &prefix, is_key, place)).collect());
    let mut failed = false;
    // One partition without its changes would make the whole watch a lie.
    Ok(all.take_while(move |change| {
        let goes_on = !failed;
        failed |= change.is_err();
        std::future::ready(goes_on)
    }))
}

/// The changes of several partitions. Each tells when it is listed; the last one tells the caller.
fn together(watchers: Vec<Watcher>) -> Changes {
    let mut unlisted = watchers.len();
    let each = |watcher| {
        stream::unfold(Some(watcher), async |watcher| Some(Watcher::next(watcher?).await)).flatten().boxed()
    };
    let all = stream::select_all(watchers.into_iter().map(each)).filter(move |change| {
        let is_listed = matches!(change, Ok(KeyChange::Listed));
        unlisted -= usize::from(is_listed);
        std::future::ready(!is_listed || unlisted == 0)
    });
    all.boxed()
}

/// The watch of one partition.
struct Watcher {
    client: Client,
    prefix: Vec<u8>,
    /// Only the key that is the prefix.
    is_key: bool,
    place: PartitionRef,
    /// The keys and versions that the caller has been told.
    known: BTreeMap<Vec<u8>, Version>,
    /// The position in the partition's changes that `known` reflects.
    position: Option<Position>,
    listing: Option<Listing>,
    /// What to tell next: at most a page.
    news: VecDeque<KeyChange>,
    is_listed: bool,
}

/// A list of all keys that is not complete yet.
struct Listing {
    /// What was known before, without the keys that are still there.
    gone: BTreeMap<Vec<u8>, Version>,
    after: Vec<u8>,
}

impl Watcher {
    fn new(client: &Client, prefix: &[u8], is_key: bool, place: PartitionRef) -> Self {
        Self {
            client: client.clone(),
            prefix: prefix.to_vec(),
            is_key,
            place,
            known: BTreeMap::new(),
            position: None,
            listing: None,
            news: VecDeque::new(),
            is_listed: false,
        }
    }

    /// The next changes, and the watcher if more follow.
    async fn next(mut self) -> (Changes, Option<Self>) {
        let done = match self.listing.take() {
            Some(listing) => self.list(listing).await,
            None => self.wait().await,
        };
        let failed = |error| stream::iter([Err(error)]).boxed();
        match done {
            Ok(()) => (stream::iter(std::mem::take(&mut self.news)).map(Ok).boxed(), Some(self)),
            Err(Error::Split) => (self.halves().map_or_else(failed, together), None),
            Err(error) => (failed(error), None),
        }
    }

    /// The watchers that take its place after a split. They begin with a list.
    fn halves(mut self) -> Result<Vec<Self>, Error> {
        let places =
            self.place.halves()?.into_iter().filter(|place| !self.is_key || place.holds(&self.prefix));
        let half = |place: PartitionRef| {
            let is_here = |key: &Vec<u8>, _: &mut _| place.holds(key) || planted(Mutation::WatchNotDivided);
            let known = self.known.extract_if(.., is_here).collect();
            Self {
                known,
                is_listed: self.is_listed,
                ..Self::new(&self.client, &self.prefix, self.is_key, place)
            }
        };
        Ok(places.map(half).collect())
    }

    /// Waits for the next changes.
    async fn wait(&mut self) -> Result<(), Error> {
        let watch = Watch::Prefix { prefix: self.prefix.clone(), after: self.position };
        let action = Action::WaitAt { place: self.place, watch };
        match Call::new(&self.client, action).run().await? {
            CallOutcome::Unchanged => Ok(()),
            CallOutcome::Answer(Answer::Changes { position, changes }) => {
                self.position = Some(position);
                let Some(changes) = changes else {
                    self.listing = Some(Listing { gone: self.known.clone(), after: Vec::new() });
                    return Ok(());
                };
                changes.into_iter().try_for_each(|(key, entry)| self.learn(key.into_vec(), entry))
            }
            _ => Err(unexpected()),
        }
    }

    /// Compares the next page of all keys with those that are known.
    async fn list(&mut self, listing: Listing) -> Result<(), Error> {
        if self.is_key {
            let query = Query::Get { key: self.prefix.clone() };
            let Answer::Entry(entry) = self.client.read_at(self.place, query).await? else {
                return Err(unexpected());
            };
            self.learn(self.prefix.clone(), entry)?;
            self.listed();
            return Ok(());
        }
        let Listing { mut gone, after } = listing;
        let (entries, more) = self.client.page_of(self.place, &self.prefix, &after, MAX_SCAN_ENTRIES).await?;
        let last = entries.last().filter(|_| more).map(|(key, _)| key.clone());
        for (key, entry) in entries {
            gone.remove(&key);
            self.learn(key, Some(entry))?;
        }
        if let Some(after) = last {
            self.listing = Some(Listing { gone, after });
            return Ok(());
        }
        gone.into_keys().try_for_each(|key| self.learn(key, None))?;
        self.listed();
        Ok(())
    }

    /// All keys have been told.
    fn listed(&mut self) {
        if !std::mem::replace(&mut self.is_listed, true) {
            self.news.push_back(KeyChange::Listed);
        }
    }

    /// Tells the present state of a key, if it is new.
    fn learn(&mut self, key: Vec<u8>, entry: Option<Entry>) -> Result<(), Error> {
        if self.is_key && key != self.prefix {
            return Ok(());
        }
        let before = match &entry {
            Some(entry) => self.known.insert(key.clone(), entry.version),
            None => self.known.remove(&key),
        };
        if self.known.len() > MAX_KNOWN {
            return Err(Error::Refused(format!(
                "more than {MAX_KNOWN} keys of a partition begin with this prefix: watch a longer one"
            )));
        }
        match (before, entry) {
            (Some(version), Some(entry)) if version == entry.version => {}
            (_, Some(entry)) => self.news.push_back(KeyChange::Put { key, entry }),
            (Some(version), None) => self.news.push_back(KeyChange::Deleted { key, version }),
            (None, None) => {}
        }
        Ok(())
    }
}
