//! A local map of the keys with a prefix. One task applies the steps of a [`Watcher`] to it, and goes on after outages.
//!
//! The copy begins with the watcher's first listing. If that finds no quorum, the mirror of a stale client begins with a scan.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt;
use std::marker::PhantomData;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use futures::TryStreamExt as _;
use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::any_kind::AnyChange;
use super::values::{Contents, Values};
use super::watch::{KeyChange, Known, Watcher};
use crate::handle::{Client, Error, KeyError, KeyErrorKind};
use roundtable_core::sync::lock;
use roundtable_net::future::boxed;
use roundtable_state_machine::collection::AnyEntry;
use roundtable_state_machine::logged::Kind;
use roundtable_state_machine::strings;
use roundtable_wire::Consistency;

/// Ends the error of a mirror that has met an outage at its start.
const WAIT_ADVICE: &str = ". To wait until the swarm serves, start the mirror with `.wait(Duration::MAX)`.";
/// The default of [`MirrorBuilder::max_bytes`].
const DEFAULT_MAX_BYTES: usize = 64 * 1024 * 1024;
/// Memory of a key beside its name and its value, in the mirror and in its watcher.
const KEY_BYTES: usize = 256;
/// Memory of an element of a collection beside its bytes.
const ELEMENT_BYTES: usize = 64;

impl Client {
    /// Keeps a local copy of all keys that begin with `prefix`. [`Values::mirror`] does so for values of your type.
    ///
    /// It needs a quorum to begin, and can [wait](MirrorBuilder::wait) for one. Without a quorum, `client.stale().mirror(..)`
    /// begins with a [stale](Client::stale) scan of all partitions. That mirror isn't [current](Mirror::is_current) until it has
    /// caught up.
    ///
    /// ```no_run
    /// # async fn example(client: roundtable_client::Client) -> Result<(), roundtable_client::KeyError> {
    /// let mut web = client.mirror("web/").max_bytes(1 << 20).await?;
    /// loop {
    ///     println!("{} servers, current: {}", web.len(), web.is_current());
    ///     web.changed().await?;
    /// }
    /// # }
    /// ```
    pub fn mirror(&self, prefix: impl AsRef<[u8]>) -> MirrorBuilder {
        self.values().mirror(prefix)
    }
}

impl<T, K> Values<T, K> {
    /// As [`Client::mirror`]. Each value is parsed once, when it arrives.
    pub fn mirror(&self, prefix: impl AsRef<[u8]>) -> MirrorBuilder<T, K> {
        MirrorBuilder {
            values: self.clone(),
            prefix: prefix.as_ref().to_vec(),
            max_bytes: DEFAULT_MAX_BYTES,
            wait: Duration::ZERO,
        }
    }
}

/// The options of [`Client::mirror`]. Await it for a mirror that has all keys; that fails if the swarm doesn't answer
/// within the client's deadline, or the [wait](Self::wait). Cancelling it has no effect.
#[derive(Debug)]
#[must_use = "nothing is mirrored until this is awaited"]
pub struct MirrorBuilder<T = Contents, K = Vec<u8>> {
    values: Values<T, K>,
    prefix: Vec<u8>,
    max_bytes: usize,
    wait: Duration,
}

impl<T: 'static, K> MirrorBuilder<T, K> {
    /// Sets the memory at which the mirror stops with [`KeyErrorKind::MirrorFull`]; default 64 MiB. A value counts with its
    /// stored length, and each key with about 300 bytes more. One page of each partition may be on its way besides.
    pub fn max_bytes(mut self, max_bytes: usize) -> Self {
        self.max_bytes = max_bytes;
        self
    }

    /// Sets how long to wait through an outage for the first keys: by default until the client's deadline, and with
    /// [`Duration::MAX`] for ever. A [stale](Client::stale) mirror waits only while a stale scan fails too.
    pub fn wait(mut self, wait: Duration) -> Self {
        self.wait = wait;
        self
    }
}

impl<T: Send + Sync + 'static, K: From<Vec<u8>> + 'static> MirrorBuilder<T, K> {
    /// Fills the copy, and keeps it up to date. Returns why that has become impossible.
    async fn follow(&self, copy: &watch::Sender<LocalCopy<T>>) -> Result<Infallible, KeyErrorKind> {
        let client = self.values.client.internal().of_all_kinds();
        let is_outage = |why: &_| matches!(why, KeyErrorKind::Store(error) if Watcher::survives(error));
        let begin = |client| boxed(self.begin(client));
        let (watcher, first) = client.through_outages(client.end_of(self.wait), is_outage, begin).await?;
        let mut watcher = watcher.through(client.with_full_quorum_wait());
        copy.send_replace(first);
        loop {
            let changes = match watcher.step().await {
                Err(error) if Watcher::survives(&error) => Vec::new(),
                changes => changes?,
            };
            let mut applied = Ok(());
            copy.send_if_modified(|copy| {
                let is_news = !changes.is_empty() || copy.is_current != watcher.is_current();
                applied = changes.into_iter().try_for_each(|change| self.apply(change, copy));
                copy.is_current = applied.is_ok() && watcher.is_current();
                is_news
            });
            applied?;
        }
    }

    /// A copy with all keys, and the watcher that goes on from it.
    async fn begin(&self, client: Client) -> Result<(Watcher, LocalCopy<T>), KeyErrorKind> {
        let watcher = Watcher::new(client.clone(), self.prefix.clone(), false);
        if client.options.consistency != Consistency::Stale {
            return self.list(watcher).await;
        }
        // It has another way to begin, so it waits for a quorum only as long as a read does.
        match self.list(watcher.through(client.clone())).await {
            Err(KeyErrorKind::Store(Error::NoQuorum)) => self.scan(client.with_full_quorum_wait()).await,
            listed => listed,
        }
    }

    /// Begins with the keys of the leaders.
    async fn list(&self, mut watcher: Watcher) -> Result<(Watcher, LocalCopy<T>), KeyErrorKind> {
        let mut copy = LocalCopy::new(&self.prefix);
        while !copy.is_listed {
            watcher.step().await?.into_iter().try_for_each(|change| self.apply(change, &mut copy))?;
        }
        copy.is_current = watcher.is_current();
        Ok((watcher, copy))
    }

    /// Begins with a stale scan. The watcher knows its keys, so it tells later which of them have changed or are gone.
    async fn scan(&self, client: Client) -> Result<(Watcher, LocalCopy<T>), KeyErrorKind> {
        // The view comes first: versions compare only within a swarm, and the watcher notices if this one is replaced.
        let view = client.internal().known_view().await?;
        let mut copy = LocalCopy::new(&self.prefix);
        let mut known = Known::new();
        let mut entries = client.scan(&self.prefix);
        while let Some((key, entry)) = entries.try_next().await? {
            known.insert(key.clone(), entry.version);
            self.apply(KeyChange::Put { key, entry }, &mut copy)?;
        }
        copy.is_listed = true;
        let mut watcher = Watcher::new(client, self.prefix.clone(), false);
        watcher.begin(view.partitions(), known);
        Ok((watcher, copy))
    }

    /// Leaves out a change that doesn't fit.
    fn apply(&self, change: KeyChange, copy: &mut LocalCopy<T>) -> Result<(), KeyErrorKind> {
        match change.into() {
            AnyChange::Put { key, entry } => {
                let bytes = size_of::<T>() + memory(&key, &entry);
                let total = copy.bytes - copy.keys.get(&key).map_or(0, |old| old.bytes) + bytes;
                if total > self.max_bytes {
                    return Err(KeyErrorKind::MirrorFull(self.max_bytes));
                }
                let value = self.values.decode(&key, entry).map(Arc::new);
                copy.note_change(&key, &value.clone().map(Some));
                copy.keys.insert(key, Mirrored { value, bytes });
                copy.bytes = total;
            }
            AnyChange::Deleted { key, .. } => {
                copy.note_change(&key, &Ok(None));
                copy.bytes -= copy.keys.remove(&key).map_or(0, |old| old.bytes);
            }
            AnyChange::Listed => copy.is_listed = true,
        }
        Ok(())
    }
}

fn memory(key: &[u8], entry: &AnyEntry) -> usize {
    let value = match (entry.kind, entry.length) {
        (Kind::String, _) => entry.value.len(),
        (_, None) => entry.value.len() + strings(&entry.value).count() * ELEMENT_BYTES,
        (_, Some(_)) => 0,
    };
    KEY_BYTES + 2 * key.len() + value
}

impl<T: Send + Sync + 'static, K: From<Vec<u8>> + 'static> IntoFuture for MirrorBuilder<T, K> {
    type Output = Result<Mirror<T, K>, KeyError>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let (sender, copy) = watch::channel(LocalCopy::new(&self.prefix));
            let advice = if self.wait.is_zero() { WAIT_ADVICE } else { "" };
            let mut task = JoinSet::new();
            self.values.client.clone().spawn_in(&mut task, async move {
                let Err(stopped) = self.follow(&sender).await;
                sender.send_modify(|copy| {
                    copy.is_current = false;
                    copy.stopped = Some(stopped);
                });
            });
            let mut mirror = Mirror { copy, unread: None, task: Arc::new(task), key: PhantomData };
            while !mirror.copy.borrow_and_update().is_listed {
                mirror
                    .changed()
                    .await
                    .map_err(|error| if error.is_retryable() { error.advising(advice) } else { error })?;
            }
            Ok(mirror)
        })
    }
}

/// A local copy of the keys with a prefix, from [`Client::mirror`]. Reading it sends no request.
///
/// It follows the swarm a moment behind, key by key: it may show a part of a transaction, or lack your own last write.
/// During an outage it keeps what it has, and afterwards it catches up. Clones share the copy, which ends with the last.
pub struct Mirror<T = Contents, K = Vec<u8>> {
    copy: watch::Receiver<LocalCopy<T>>,
    /// `None`: this clone has not asked for changes yet.
    unread: Option<Arc<UnreadChanges<T>>>,
    task: Arc<JoinSet<()>>,
    key: PhantomData<fn() -> K>,
}

/// How a key of a [`Mirror`] has changed, from [`Mirror::changes`]. The values are as [`Mirror::get`] returns them.
#[derive(Debug)]
#[non_exhaustive]
pub struct MirrorChange<T = Contents, K = Vec<u8>> {
    /// The key.
    pub key: K,
    /// The value that was last told; `None`: the key is new.
    pub before: Result<Option<Arc<T>>, KeyError>,
    /// The value now; `None`: the key is gone.
    pub after: Result<Option<Arc<T>>, KeyError>,
}

// Invariant: each key is in the mirror, or was when the clone last asked. So it has at most twice the mirror's size.
type UnreadChanges<T> = Mutex<BTreeMap<Vec<u8>, MirrorChange<T>>>;

struct LocalCopy<T> {
    prefix: Vec<u8>,
    keys: BTreeMap<Vec<u8>, Mirrored<T>>,
    /// The sum over all keys.
    bytes: usize,
    /// Whether the copy has been complete at least once.
    is_listed: bool,
    is_current: bool,
    stopped: Option<KeyErrorKind>,
    /// One for each clone that asks for changes.
    readers: Mutex<Vec<Weak<UnreadChanges<T>>>>,
}

struct Mirrored<T> {
    value: Result<Arc<T>, KeyError>,
    bytes: usize,
}

impl<T, K: From<Vec<u8>>> Mirror<T, K> {
    /// The value of a key, by its whole name; `None` if it is absent.
    ///
    /// # Errors
    /// If the value is not of this type, the key lacks the mirror's prefix, or the mirror has stopped.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Arc<T>>, KeyError> {
        let key = key.as_ref();
        let copy = self.copy.borrow();
        if !key.starts_with(&copy.prefix) {
            return Err(KeyError::new(key, Error::Refused("the key lacks the mirror's prefix".to_owned())));
        }
        copy.check()?;
        copy.get(key)
    }

    /// All keys, each with its value or the reason why that is not of this type.
    pub fn entries(&self) -> BTreeMap<K, Result<Arc<T>, KeyError>>
    where
        K: Ord,
    {
        self.copy.borrow().keys.iter().map(|(key, it)| (key.clone().into(), it.value.clone())).collect()
    }

    /// The values that are of this type, in the order of their keys.
    pub fn values(&self) -> Vec<Arc<T>> {
        self.copy.borrow().keys.values().filter_map(|it| it.value.as_ref().ok().cloned()).collect()
    }

    /// The number of keys.
    pub fn len(&self) -> usize {
        self.copy.borrow().keys.len()
    }

    /// Whether there is no key.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether the mirror has caught up, and all partitions answer. It takes a few seconds to notice a silent node.
    pub fn is_current(&self) -> bool {
        self.copy.borrow().is_current && self.copy.has_changed().is_ok()
    }

    /// Waits until a key or [`Mirror::is_current`] has changed since this clone last waited. Cancelling the future loses no
    /// change.
    ///
    /// # Errors
    /// If the mirror has stopped for good: it is full, its ticket was revoked, or its client has ended. An outage is no error.
    pub async fn changed(&mut self) -> Result<(), KeyError> {
        let changed = self.copy.changed().await;
        let copy = self.copy.borrow();
        copy.check()?;
        // The task has ended with its runtime.
        changed.map_err(|_| KeyError::new(&copy.prefix, Error::Unreachable))
    }

    /// Waits until keys have changed since this clone last asked, and returns them in order. The first call returns all
    /// keys as new. Several changes of a key appear as one. Cancelling the future loses no change.
    ///
    /// ```no_run
    /// # async fn example(client: roundtable_client::Client) -> Result<(), roundtable_client::KeyError> {
    /// let mut web = client.json::<String>().mirror("web/").await?;
    /// loop {
    ///     for change in web.changes().await? {
    ///         println!("close {:?}, connect to {:?}", change.before, change.after);
    ///     }
    /// }
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`Mirror::changed`].
    pub async fn changes(&mut self) -> Result<Vec<MirrorChange<T, K>>, KeyError> {
        let unread = Arc::clone(self.unread.get_or_insert_with(|| self.copy.borrow().add_reader()));
        loop {
            self.copy.borrow().check()?;
            let changes = std::mem::take(&mut *lock(&unread));
            if !changes.is_empty() {
                let typed = |MirrorChange { key, before, after }: MirrorChange<T>| MirrorChange {
                    key: K::from(key),
                    before,
                    after,
                };
                return Ok(changes.into_values().map(typed).collect());
            }
            self.changed().await?;
        }
    }
}

impl<T> LocalCopy<T> {
    fn new(prefix: &[u8]) -> Self {
        Self {
            prefix: prefix.to_vec(),
            keys: BTreeMap::new(),
            bytes: 0,
            is_listed: false,
            is_current: false,
            stopped: None,
            readers: Mutex::default(),
        }
    }

    fn get(&self, key: &[u8]) -> Result<Option<Arc<T>>, KeyError> {
        self.keys.get(key).map(|it| it.value.clone()).transpose()
    }

    fn add_reader(&self) -> Arc<UnreadChanges<T>> {
        let new = |key: &Vec<u8>| MirrorChange { key: key.clone(), before: Ok(None), after: self.get(key) };
        let unread = Arc::new(Mutex::new(self.keys.keys().map(|key| (key.clone(), new(key))).collect()));
        let mut readers = lock(&self.readers);
        readers.retain(|reader| reader.strong_count() > 0);
        readers.push(Arc::downgrade(&unread));
        unread
    }

    /// Tells the readers of a change that is about to be applied.
    fn note_change(&self, key: &[u8], after: &Result<Option<Arc<T>>, KeyError>) {
        for reader in lock(&self.readers).iter().filter_map(Weak::upgrade) {
            let mut unread = lock(&reader);
            let before = unread.remove(key).map_or_else(|| self.get(key), |earlier| earlier.before);
            if !matches!((&before, after), (Ok(None), Ok(None))) {
                unread.insert(key.to_vec(), MirrorChange { key: key.to_vec(), before, after: after.clone() });
            }
        }
    }

    fn check(&self) -> Result<(), KeyError> {
        self.stopped.clone().map_or(Ok(()), |why| Err(KeyError::new(&self.prefix, why)))
    }
}

impl<T, K> Clone for Mirror<T, K> {
    fn clone(&self) -> Self {
        Self { copy: self.copy.clone(), unread: None, task: Arc::clone(&self.task), key: PhantomData }
    }
}

impl<T, K: From<Vec<u8>>> fmt::Debug for Mirror<T, K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Mirror").field("len", &self.len()).field("is_current", &self.is_current()).finish()
    }
}
