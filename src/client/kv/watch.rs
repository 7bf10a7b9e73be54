//! Watches all keys with a prefix.
//!
//! **Guarantee.** The watcher learns the latest state of each key, also after its leader has changed or its partition
//! has moved. It may miss states in between.
//!
//! **Method.** *List, then watch.* In each partition, the watcher first asks the leader to record changes, then lists
//! the keys, and from then on gets what changed. When the record breaks off, it lists the keys again, and compares them
//! with those that it knows. So the servers keep no history; the watcher knows the version of every key instead.
//! When a partition is split, so are its watcher and the keys that it knows.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::ops::Bound;
use std::sync::Arc;

use futures::future::OptionFuture;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::JoinSet;

use super::any_kind::AnyChange;
use super::change_feed::{ChangeFeeds, FeedReader, SharedWatch};
use super::listing::{ListBudget, Lister, Page, Rest, Room};
use crate::handle::into_bytes::{IntoBytes, bytes_of};
use crate::handle::outage::Outage;
use crate::handle::{Client, Error, InternalClient};
use crate::routing::call::{CallOutcome, Wait, unexpected};
use crate::routing::map::PartitionRef;
use roundtable_core::id::Version;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::vec_map::VecMap;
use roundtable_state_machine::{Entry, Key, KeyEvent, PageSize, Position, Query, QueryResult, Watch};
use roundtable_wire::Consistency;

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
    /// The key is gone: deleted, expired, or replaced by a collection.
    Deleted {
        /// The key.
        key: Vec<u8>,
        /// The last version that the watch has told.
        version: Version,
    },
    /// All keys that existed at the begin, or at the end of an outage, have been told.
    Listed,
}

/// The changes of a [`Client::watch`].
pub type Changes = BoxStream<'static, Result<KeyChange, Error>>;

/// # Watches
impl Client {
    /// Streams all keys that begin with `prefix` (empty: all), then [`KeyChange::Listed`], then each change.
    ///
    /// Changes in quick succession may appear as one. Changes of one key are in order, those of different keys need not
    /// be. A key that [`Client::get`] would refuse counts as absent.
    ///
    /// A failover is only a pause. An outage longer than the client's deadline gives one [retryable](Error::is_retryable)
    /// error. When the swarm serves again, the watch tells all keys again, also those that have gone meanwhile, and then
    /// [`KeyChange::Listed`]. Any other error ends the stream. Cancelling a wait for the next change loses none.
    ///
    /// ```no_run
    /// # async fn example(client: roundtable_client::Client) -> Result<(), roundtable_client::Error> {
    /// use futures::StreamExt as _;
    ///
    /// let mut changes = client.watch("menu/");
    /// while let Some(change) = changes.next().await {
    ///     match change {
    ///         Ok(change) => println!("{change:?}"),
    ///         Err(error) if error.is_retryable() => println!("the menu may be out of date: {error}"),
    ///         Err(error) => return Err(error),
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn watch<P>(&self, prefix: impl IntoBytes<P>) -> Changes {
        Watcher::new(self.clone(), bytes_of(prefix), false).into_lasting_changes()
    }

    /// [`Client::watch`] for one key.
    pub fn watch_key<K>(&self, key: impl IntoBytes<K>) -> Changes {
        Watcher::new(self.clone(), bytes_of(key), true).into_lasting_changes()
    }
}

impl Client {
    /// Waits for the answer to a watch, however long that takes. Only an outage has the client's deadline.
    pub(crate) async fn wait_until(&self, watch: &Watch) -> Result<QueryResult, Error> {
        watch.check()?;
        let client = self.with_full_quorum_wait();
        let call = || Wait::new(&client, watch.clone());
        loop {
            let heard = call().listen().await;
            let outcome =
                if heard.as_ref().is_err_and(Error::is_outage) { call().resume().await } else { heard };
            match outcome? {
                CallOutcome::Unchanged => {}
                outcome => return outcome.answer(),
            }
        }
    }
}

#[doc(hidden)]
impl InternalClient<'_> {
    /// Waits for what happens next to the keys of a partition, after this position; `None`: from now on. Returns where to
    /// continue. A new position without events means that the leader doesn't know what happened before it.
    pub async fn events_at(
        self,
        partition: PartitionRef,
        after: Option<Position>,
    ) -> Result<(Option<Position>, Vec<(Key, KeyEvent)>), Error> {
        match Wait::at(self.client, partition, Watch::AllEvents { after }).run().await? {
            CallOutcome::Unchanged => Ok((after, Vec::new())),
            CallOutcome::Answer(QueryResult::Events { position, events }) => Ok((Some(position), events)),
            _ => Err(unexpected()),
        }
    }
}

/// The keys and versions that the caller has been told.
pub(crate) type Known = BTreeMap<Vec<u8>, Version>;

/// The watch of all partitions.
#[expect(missing_debug_implementations, reason = "only the other crates of the workspace use it")]
pub struct Watcher {
    client: Client,
    prefix: Vec<u8>,
    /// Only the key that is the prefix.
    is_key: bool,
    /// Empty until the client has a view of the swarm.
    parts: VecMap<PartitionRef, PartitionWatch>,
    /// What is known from before an outage, or from a swarm that another one has replaced.
    inherited: Known,
    /// The known keys that the caller has to be told again after an outage.
    untold: BTreeSet<Vec<u8>>,
    /// The partitions that may have changes of which the watcher would not hear at once.
    behind: BTreeSet<PartitionRef>,
    /// The partitions whose first list is not complete. A busy one may be behind again before the last one is listed.
    new: BTreeSet<PartitionRef>,
    /// One request for each partition. They are tasks, so that a slow caller holds up none in the middle of a retry.
    requests: JoinSet<(PartitionRef, Result<PartitionNews, Error>, Option<OwnedSemaphorePermit>)>,
    is_listed: bool,
    /// `None`: it waits at the leaders itself.
    shared: Option<SharedWatch>,
    lister: Arc<Lister>,
    /// The budget of the page whose changes the caller is taking.
    room: Option<Room>,
}

/// The watch of one partition.
#[derive(Default)]
struct PartitionWatch {
    known: Known,
    /// The position in the partition's changes that `known` reflects.
    position: Option<Position>,
    /// The keys that have yet to be listed.
    unlisted: Option<Rest>,
    /// The last request has failed.
    is_interrupted: bool,
    reader: Option<Arc<FeedReader>>,
}

/// What a request to a partition brings.
enum PartitionNews {
    Page(Page),
    Waited(CallOutcome),
    /// What [`FeedReader::read`] returns.
    Read(Option<Vec<KeyState>>),
    /// An outage has begun.
    Interrupted,
}

impl Watcher {
    /// Watches all keys with this prefix, or only this key if `is_key`.
    pub fn new(client: Client, prefix: Vec<u8>, is_key: bool) -> Self {
        let client = linearizable(client).with_full_quorum_wait();
        Self {
            lister: Arc::new(Lister::new(&client, prefix.clone(), true, ListBudget::default())),
            room: None,
            client,
            prefix,
            is_key,
            parts: VecMap::new(),
            inherited: Known::new(),
            untold: BTreeSet::new(),
            behind: BTreeSet::new(),
            new: BTreeSet::new(),
            requests: JoinSet::new(),
            is_listed: false,
            shared: None,
        }
    }

    /// Lists keys within a budget that others share.
    #[must_use]
    pub fn within(self, budget: ListBudget) -> Self {
        Self { lister: Arc::new(Lister::new(&self.client, self.prefix.clone(), true, budget)), ..self }
    }

    /// Sends its further requests with the deadline and the quorum wait of this client, and within a budget of its own.
    pub(crate) fn through(self, client: Client) -> Self {
        Self { client: linearizable(client), ..self }.within(ListBudget::default())
    }

    /// Learns of changes from feeds. It must not go on after an error then.
    #[must_use]
    pub fn sharing(self, feeds: &Arc<ChangeFeeds>) -> Self {
        Self { shared: Some(SharedWatch::new(feeds)), ..self }
    }

    /// The changes as a stream, with keys of all kinds.
    pub fn into_any_changes(self) -> BoxStream<'static, Result<AnyChange, Error>> {
        self.into_changes().map_ok(AnyChange::from).boxed()
    }

    fn into_changes(self) -> Changes {
        // The first error ends the watch, which would otherwise silently miss the changes of one partition.
        let steps = stream::try_unfold(self, async |mut watcher| {
            let changes = watcher.step().await?;
            Ok::<_, Error>(Some((stream::iter(changes).map(Ok), watcher)))
        });
        steps.try_flatten().boxed()
    }

    /// The changes as a stream that goes on after an outage: see [`Client::watch`].
    pub(super) fn into_lasting_changes(self) -> Changes {
        let steps = stream::unfold(Some((self, Outage::default())), async |state| {
            let (mut watcher, mut outage) = state?;
            let stepped = watcher.step().await;
            let items = match stepped.map_err(|error| watcher.client.check_open().err().unwrap_or(error)) {
                Ok(changes) => {
                    if changes.last() == Some(&KeyChange::Listed) {
                        outage.end();
                    }
                    changes.into_iter().map(Ok).collect()
                }
                Err(error) if Self::survives(&error) => {
                    let news = outage.report(error).await;
                    if news.is_some() {
                        watcher.begin_again();
                    }
                    news.into_iter().map(Err).collect()
                }
                Err(error) => return Some((vec![Err(error)], None)),
            };
            Some((items, Some((watcher, outage))))
        });
        steps.flat_map(stream::iter).boxed()
    }

    /// Lists all keys again, and tells even those that haven't changed.
    fn begin_again(&mut self) {
        self.inherited.extend(mem::take(&mut self.parts).into_values().flat_map(|part| part.known));
        self.untold = self.inherited.keys().cloned().collect();
        (self.behind, self.new, self.requests, self.is_listed) = Default::default();
    }

    /// Whether the caller has been told all keys, and every partition's leader answers.
    pub fn is_current(&self) -> bool {
        !self.parts.is_empty() && self.behind.is_empty()
    }

    /// Whether the watcher can go on after this error, and still report the final state of every key.
    pub fn survives(error: &Error) -> bool {
        error.is_outage() || *error == Error::Dissolved
    }

    /// Waits for the next answer of any partition, and returns its changes, if there are any.
    ///
    /// # Errors
    /// If the prefix is invalid, or a partition can't be reached in time.
    pub async fn step(&mut self) -> Result<Vec<KeyChange>, Error> {
        self.room = None;
        if self.parts.is_empty() {
            if self.is_key {
                Query::Get { key: self.prefix.clone() }.check()?;
            }
            Watch::Prefix { prefix: self.prefix.clone(), after: None }.check()?;
            let view = self.client.internal().known_view().await?;
            let known = mem::take(&mut self.inherited);
            self.begin(view.partitions(), known);
        }
        let (partition, mut news, _) =
            self.requests.join_next().await.and_then(Result::ok).ok_or(Error::Unreachable)?;
        let mut part = self.parts.remove(&partition).ok_or_else(unexpected)?;
        self.behind.remove(&partition);
        if let Ok(PartitionNews::Page(page)) = &mut news {
            self.room = page.hand_over();
        }
        if matches!(news, Ok(PartitionNews::Page(Page { rest: None, .. })) | Err(Error::Split)) {
            self.new.remove(&partition);
        }
        part.is_interrupted = matches!(news, Err(_) | Ok(PartitionNews::Interrupted));
        let changes = match news {
            Err(Error::Split) => {
                self.begin(partition.halves()?, part.known);
                return Ok(Vec::new());
            }
            Err(Error::Dissolved) => {
                // The next swarm counts versions anew.
                let keys = mem::take(&mut self.parts).into_values().chain([part]).flat_map(|part| part.known);
                self.inherited = keys.map(|(key, _)| (key, Version(0))).collect();
                (self.behind, self.new, self.requests) = Default::default();
                return Err(Error::Dissolved);
            }
            news => news.and_then(|news| self.learn(&mut part, news)),
        };
        self.ask(partition, part);
        let mut changes = changes?;
        if self.new.is_empty() && !mem::replace(&mut self.is_listed, true) {
            changes.push(KeyChange::Listed);
        }
        Ok(changes)
    }

    /// Begins to watch these partitions, each with its share of the known keys. It tells only how they differ from those.
    pub(crate) fn begin(&mut self, partitions: impl IntoIterator<Item = PartitionRef>, mut known: Known) {
        for partition in partitions {
            if !self.is_key || partition.holds(&self.prefix) {
                let is_here =
                    |key: &Vec<u8>, _: &mut _| partition.holds(key) || planted(Mutation::WatchNotDivided);
                let known = known.extract_if(.., is_here).collect();
                self.new.insert(partition);
                let reader = self.shared.as_ref().map(|shared| shared.reader(partition, self.prefix.clone()));
                self.ask(partition, PartitionWatch { known, reader, ..PartitionWatch::default() });
            }
        }
    }

    /// Sends the next request to a partition.
    fn ask(&mut self, partition: PartitionRef, part: PartitionWatch) {
        let client = self.client.internal().of_all_kinds();
        let prefix = self.prefix.clone();
        let is_key = self.is_key;
        let after = part.position;
        let unlisted = part.unlisted.clone();
        let is_interrupted = part.is_interrupted;
        if after.is_none() || unlisted.is_some() || is_interrupted {
            self.behind.insert(partition);
        }
        let reader = part.reader.clone().filter(|_| unlisted.is_none());
        let permit = OptionFuture::from(reader.clone().map(|it| async move { it.read_permit().await }));
        self.parts.insert(partition, part);
        let lister = Arc::clone(&self.lister);
        // Any partition may need a first page at any time. Only those that are behind share the room for further pages.
        let partitions =
            if unlisted.as_ref().is_some_and(Rest::is_asked) { self.behind.len() } else { self.parts.len() };
        let request = async move {
            match unlisted {
                // If the one key exists, it is the first with that prefix.
                Some(rest) if is_key => {
                    let page = lister.page(partition, &rest, PageSize::new(1, usize::MAX)).await?;
                    return Ok(PartitionNews::Page(Page { rest: None, ..page }));
                }
                Some(rest) => {
                    return match lister.next_page(partition, &rest, partitions, usize::MAX).await {
                        // As after a wait, the outage begins now: the pages of other partitions may have held this one up.
                        Err(Error::TimedOut) if !is_interrupted => Ok(PartitionNews::Interrupted),
                        page => page.map(PartitionNews::Page),
                    };
                }
                None => {}
            }
            if let Some(reader) = reader {
                return reader.read(&client).await.map(PartitionNews::Read);
            }
            let mut call = Wait::at(&client, partition, Watch::Prefix { prefix, after });
            match if is_interrupted { call.resume().await } else { call.listen().await } {
                Err(error) if error.is_outage() && !is_interrupted => Ok(PartitionNews::Interrupted),
                outcome => outcome.map(PartitionNews::Waited),
            }
        };
        self.client.spawn_in(&mut self.requests, async move {
            let permit = permit.await.flatten();
            (partition, request.await, permit)
        });
    }

    /// Returns what the caller doesn't know yet.
    fn learn(&mut self, part: &mut PartitionWatch, news: PartitionNews) -> Result<Vec<KeyChange>, Error> {
        let states = part.states(news)?.into_iter().filter(|(key, _)| !self.is_key || *key == self.prefix);
        let changes = states.filter_map(|(key, entry)| {
            let is_untold = self.untold.remove(&key);
            match entry.filter(|it| self.client.can_show(it)) {
                Some(entry) => {
                    let before = part.known.insert(key.clone(), entry.version);
                    (is_untold || before != Some(entry.version)).then_some(KeyChange::Put { key, entry })
                }
                None => part.known.remove(&key).map(|version| KeyChange::Deleted { key, version }),
            }
        });
        let changes = changes.collect();
        if part.known.len() > MAX_KNOWN {
            return Err(Error::Refused(format!(
                "more than {MAX_KNOWN} keys of a partition begin with this prefix: watch a longer one"
            )));
        }
        Ok(changes)
    }
}

/// A stale listing could miss a change from before the leader began to record changes.
pub(super) fn linearizable(mut client: Client) -> Client {
    client.options.consistency = Consistency::Linearizable;
    client
}

/// A key with its present entry; `None`: it is absent.
pub(crate) type KeyState = (Vec<u8>, Option<Entry>);

impl PartitionWatch {
    /// Advances the watch by a partition's answer, and returns the present state of the keys that it covers.
    fn states(&mut self, news: PartitionNews) -> Result<Vec<KeyState>, Error> {
        match news {
            PartitionNews::Interrupted | PartitionNews::Waited(CallOutcome::Unchanged) => Ok(Vec::new()),
            PartitionNews::Waited(CallOutcome::Answer(QueryResult::Changes { position, changes })) => {
                // A long answer lacks the elements of collections, but a list has them.
                let changes = changes.filter(|all| !all.iter().flat_map(|(_, it)| it).any(Entry::is_brief));
                self.position = Some(position);
                self.unlisted = changes.is_none().then(Rest::default);
                Ok(changes.into_iter().flatten().map(|(key, entry)| (key.into_vec(), entry)).collect())
            }
            PartitionNews::Waited(_) => Err(unexpected()),
            PartitionNews::Read(states) => {
                self.unlisted = states.is_none().then(Rest::default);
                Ok(states.unwrap_or_default())
            }
            PartitionNews::Page(Page { entries, rest, .. }) => {
                let after = mem::replace(&mut self.unlisted, rest).unwrap_or_default().after;
                let later = self.known.range((Bound::Excluded(after), Bound::Unbounded)).map(|(key, _)| key);
                let mut states: Vec<_> = later
                    .take_while(|key| self.unlisted.as_ref().is_none_or(|rest| **key <= rest.after))
                    .filter(|key| entries.binary_search_by(|(listed, _)| listed.cmp(key)).is_err())
                    .filter(|_| !planted(Mutation::ListingMissesDeletes))
                    .map(|key| (key.clone(), None))
                    .collect();
                states.extend(entries.into_iter().map(|(key, entry)| (key, Some(entry))));
                Ok(states)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_state_machine::KeyBytes;
    use roundtable_state_machine::collection::AnyEntry;
    use roundtable_state_machine::logged::Kind;

    #[test]
    fn a_hash_without_its_fields_is_listed_again_and_each_page_deletes_only_within_its_range() {
        let hash = |length| {
            Entry::from(AnyEntry {
                kind: Kind::Hash,
                value: Vec::new(),
                length,
                version: Version(2),
                ttl_ms: None,
            })
        };
        let known = ["a", "b", "c", "d"].map(|key| (Vec::from(key), Version(1))).into();
        let mut part = PartitionWatch { known, ..PartitionWatch::default() };
        let changes = Some(vec![(KeyBytes::from("b"), Some(hash(Some(900))))]);
        let answer = QueryResult::Changes { position: Position { term: 1, index: 2 }, changes };
        assert_eq!(part.states(PartitionNews::Waited(CallOutcome::Answer(answer))), Ok(Vec::new()));
        assert_eq!(part.unlisted, Some(Rest::default()));
        for (listed, more, gone) in [("b", true, "a"), ("c", false, "d")] {
            let mut rest = Rest::default();
            rest.after = listed.into();
            let page =
                Page { entries: vec![(listed.into(), hash(None))], rest: more.then_some(rest), room: None };
            let states = part.states(PartitionNews::Page(page));
            assert_eq!(states, Ok(vec![(Vec::from(gone), None), (Vec::from(listed), Some(hash(None)))]));
        }
    }
}
