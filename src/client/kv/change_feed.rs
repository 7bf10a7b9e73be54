//! Lets any number of watches share one wait in each partition.
//!
//! **Problem.** A watch of a prefix waits in every partition. Hundreds of them would use up the requests that a link
//! allows, and keep all others out.
//!
//! **Method.** A *feed* waits for the names of all keys that change in a partition, and gives each to the watches of its
//! prefixes. They read those keys themselves. If a feed or a watch loses names, the watch joins a feed anew and lists the
//! partition's keys again. A watch reads from one partition at a time.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Bound;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;

use super::watch::KeyState;
use crate::handle::{Client, Error};
use crate::routing::call::unexpected;
use crate::routing::map::PartitionRef;
use roundtable_core::sync::lock;
use roundtable_core::vec_map::VecMap;
use roundtable_net::future::{ALL_AT_ONCE, try_join_all};
use roundtable_state_machine::{Key, Position, Query, QueryResult};

/// Most changed keys of a partition that a watch has yet to read. Beyond them, it lists the keys again.
const MAX_UNREAD_KEYS: usize = 256;
/// Keys that a watch reads at the same time.
const PARALLEL_KEYS: usize = 4;
/// A feed pauses this long after each answer, so that a busy partition sends its names in batches.
const PAUSE: Duration = Duration::from_millis(10);

/// The feeds of all partitions. One runs while a watch needs it.
#[derive(Debug)]
pub struct ChangeFeeds {
    client: Client,
    readers: Arc<Readers>,
    tasks: Mutex<JoinSet<()>>,
}

// Invariant: a partition has an entry exactly while its feed runs.
type Readers = Mutex<VecMap<PartitionRef, Vec<Weak<FeedReader>>>>;

impl ChangeFeeds {
    /// The client needs the right to read all keys.
    pub fn new(client: &Client) -> Self {
        Self { client: client.with_full_quorum_wait(), readers: Arc::default(), tasks: Mutex::default() }
    }

    /// Gives the reader the name of each key with its prefix that changes from now on.
    async fn join(&self, reader: &Arc<FeedReader>) -> Result<(), Error> {
        let partition = reader.partition;
        let mut begin = None;
        loop {
            {
                let mut readers = lock(&self.readers);
                if !readers.contains_key(&partition)
                    && let Some(position) = begin
                {
                    readers.insert(partition, Vec::new());
                    let mut tasks = lock(&self.tasks);
                    while tasks.try_join_next().is_some() {}
                    let feed = feed(self.client.clone(), partition, position, Arc::clone(&self.readers));
                    self.client.spawn_in(&mut tasks, feed);
                }
                if let Some(others) = readers.get_mut(&partition) {
                    *lock(&reader.unread) = Some(VecDeque::new());
                    others.push(Arc::downgrade(reader));
                    return Ok(());
                }
            }
            begin = self.client.internal().events_at(partition, None).await?.0;
        }
    }
}

/// Passes on the names of a partition's changed keys, until it loses some or has no reader.
async fn feed(client: Client, partition: PartitionRef, mut position: Position, readers: Arc<Readers>) {
    loop {
        let answer = client.internal().events_at(partition, Some(position)).await;
        {
            let mut readers = lock(&readers);
            let own = readers.entry(partition).or_default();
            match answer {
                Ok((Some(next), events)) if next == position || !events.is_empty() => {
                    position = next;
                    let keys = events.into_iter().map(|(key, _)| key).filter(Key::is_plain);
                    let names = keys.map(|key| key.name.into()).collect();
                    own.retain(|reader| reader.upgrade().is_some_and(|reader| reader.note(&names)));
                }
                // If the cause lasts, each watch gets the error when it joins again.
                _ => own.drain(..).filter_map(|reader| reader.upgrade()).for_each(|reader| reader.lose()),
            }
            if own.is_empty() {
                readers.remove(&partition);
                return;
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// A watch that uses the feeds.
#[derive(Debug, Clone)]
pub(crate) struct SharedWatch {
    feeds: Arc<ChangeFeeds>,
    /// Held from a request until the watch has taken the answer. So a slow caller holds one answer, not one for each
    /// partition.
    reading: Arc<Semaphore>,
}

impl SharedWatch {
    pub(crate) fn new(feeds: &Arc<ChangeFeeds>) -> Self {
        Self { feeds: Arc::clone(feeds), reading: Arc::new(Semaphore::new(1)) }
    }

    pub(crate) fn reader(&self, partition: PartitionRef, prefix: Vec<u8>) -> Arc<FeedReader> {
        Arc::new(FeedReader {
            watch: self.clone(),
            partition,
            prefix,
            unread: Mutex::default(),
            news: Notify::new(),
        })
    }
}

/// What one watch gets from the feed of one partition.
#[derive(Debug)]
pub(crate) struct FeedReader {
    watch: SharedWatch,
    partition: PartitionRef,
    prefix: Vec<u8>,
    /// The changed keys, oldest first. `None`: it is not among the readers of a feed.
    unread: Mutex<Option<VecDeque<Arc<[u8]>>>>,
    news: Notify,
}

impl FeedReader {
    /// Waits until the watch may call [`FeedReader::read`].
    pub(crate) async fn read_permit(&self) -> Option<OwnedSemaphorePermit> {
        while lock(&self.unread).as_ref().is_some_and(VecDeque::is_empty) {
            self.news.notified().await;
        }
        Arc::clone(&self.watch.reading).acquire_owned().await.ok()
    }

    /// The present state of some changed keys. `None`: any key may have changed, so list them all.
    pub(crate) async fn read(self: &Arc<Self>, client: &Client) -> Result<Option<Vec<KeyState>>, Error> {
        let oldest =
            |unread: &mut VecDeque<_>| unread.drain(..unread.len().min(PARALLEL_KEYS)).collect::<Vec<_>>();
        let Some(names) = lock(&self.unread).as_mut().map(oldest) else {
            return self.watch.feeds.join(self).await.map(|()| None);
        };
        let read = |name: Arc<[u8]>| async move {
            match client.internal().read(Query::Get { key: name.to_vec() }).await? {
                QueryResult::Entry(entry) => Ok((name.to_vec(), entry)),
                _ => Err(unexpected()),
            }
        };
        try_join_all(ALL_AT_ONCE, names.into_iter().map(read)).await.map(Some)
    }

    /// Takes the names with its prefix. `false`: they are too many, and it has left the feed.
    fn note(&self, names: &BTreeSet<Arc<[u8]>>) -> bool {
        let later = names.range::<[u8], _>((Bound::Included(&self.prefix[..]), Bound::Unbounded));
        let mut unread = lock(&self.unread);
        for name in later.take_while(|name| name.starts_with(&self.prefix)) {
            match &mut *unread {
                Some(unread) if unread.contains(name) => {}
                Some(unread) if unread.len() < MAX_UNREAD_KEYS => unread.push_back(Arc::clone(name)),
                _ => *unread = None,
            }
            self.news.notify_one();
        }
        unread.is_some()
    }

    fn lose(&self) {
        *lock(&self.unread) = None;
        self.news.notify_one();
    }
}
