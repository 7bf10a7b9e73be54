//! A local map of the keys with a prefix. One task applies the steps of a [`Watcher`] to it, and goes on after outages.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, Weak};

use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::any_kind::AnyChange;
use super::values::{Contents, Values};
use super::watch::{KeyChange, Watcher};
use crate::handle::{Client, Error, KeyError, KeyErrorKind};
use roundtable_core::state_machine::collection::AnyEntry;
use roundtable_core::state_machine::logged::Kind;
use roundtable_core::state_machine::strings;
use roundtable_core::sync::lock;
use roundtable_core::wire::Rpc;

/// The default of [`MirrorBuilder::max_bytes`].
const DEFAULT_MAX_BYTES: usize = 64 * 1024 * 1024;
/// Memory of a key beside its name and its value, in the mirror and in its watcher.
const KEY_BYTES: usize = 256;
/// Memory of an element of a collection beside its bytes.
const ELEMENT_BYTES: usize = 64;

impl<R: Rpc> Client<R> {
    /// Keeps a local copy of all keys that begin with `prefix`. [`Values::mirror`] does so for values of your type.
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

impl<T> Values<T> {
    /// As [`Client::mirror`]. Each value is parsed once, when it arrives.
    pub fn mirror(&self, prefix: impl AsRef<[u8]>) -> MirrorBuilder<T> {
        MirrorBuilder { values: self.clone(), prefix: prefix.as_ref().to_vec(), max_bytes: DEFAULT_MAX_BYTES }
    }
}

/// The options of [`Client::mirror`]. Await it for a mirror that has all keys; that fails if the swarm doesn't answer
/// within the client's deadline. Cancelling it has no effect.
#[derive(Debug)]
#[must_use = "nothing is mirrored until this is awaited"]
pub struct MirrorBuilder<T = Contents> {
    values: Values<T>,
    prefix: Vec<u8>,
    max_bytes: usize,
}

impl<T: 'static> MirrorBuilder<T> {
    /// Sets the memory at which the mirror stops with [`KeyErrorKind::MirrorFull`]; default 64 MiB. A value counts with its
    /// stored length, and each key with about 300 bytes more. One page of each partition may be on its way besides.
    pub fn max_bytes(mut self, max_bytes: usize) -> Self {
        self.max_bytes = max_bytes;
        self
    }

    /// Keeps the copy up to date, until that is impossible.
    async fn follow(self, copy: watch::Sender<LocalCopy<T>>) {
        let mut watcher = Watcher::new(self.values.client.of_all_kinds(), self.prefix.clone(), false);
        let stopped = loop {
            let changes = match watcher.step().await {
                Ok(changes) => changes,
                Err(error) if copy.borrow().is_listed && Watcher::survives(&error) => Vec::new(),
                Err(error) => break error.into(),
            };
            let mut fits = true;
            copy.send_if_modified(|copy| {
                let is_news = !changes.is_empty() || copy.is_current != watcher.is_current();
                fits = changes.into_iter().all(|change| self.apply(change, copy));
                copy.is_current = fits && watcher.is_current();
                is_news
            });
            if !fits {
                break KeyErrorKind::MirrorFull(self.max_bytes);
            }
        };
        copy.send_modify(|copy| (copy.is_current, copy.stopped) = (false, Some(stopped)));
    }

    /// `false`: the change doesn't fit, and was left out.
    fn apply(&self, change: KeyChange, copy: &mut LocalCopy<T>) -> bool {
        match change.into() {
            AnyChange::Put { key, entry } => {
                let bytes = size_of::<T>() + memory(&key, &entry);
                let total = copy.bytes - copy.keys.get(&key).map_or(0, |old| old.bytes) + bytes;
                if total > self.max_bytes {
                    return false;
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
        true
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

impl<T: Send + Sync + 'static> IntoFuture for MirrorBuilder<T> {
    type Output = Result<Mirror<T>, KeyError>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let prefix = self.prefix.clone();
            let empty = LocalCopy {
                prefix,
                keys: BTreeMap::new(),
                bytes: 0,
                is_listed: false,
                is_current: false,
                stopped: None,
                readers: Mutex::default(),
            };
            let (sender, copy) = watch::channel(empty);
            let mut task = JoinSet::new();
            self.values.client.clone().spawn_in(&mut task, self.follow(sender));
            let mut mirror = Mirror { copy, unread: None, task: Arc::new(task) };
            while !mirror.copy.borrow_and_update().is_listed {
                mirror.changed().await?;
            }
            Ok(mirror)
        })
    }
}

/// A local copy of the keys with a prefix, from [`Client::mirror`]. Reading it sends no request.
///
/// It follows the swarm a moment behind, key by key: it may show a part of a transaction, or lack your own last write.
/// During an outage it keeps what it has, and afterwards it catches up. Clones share the copy, which ends with the last.
pub struct Mirror<T = Contents> {
    copy: watch::Receiver<LocalCopy<T>>,
    /// `None`: this clone has not asked for changes yet.
    unread: Option<Arc<UnreadChanges<T>>>,
    task: Arc<JoinSet<()>>,
}

/// How a key of a [`Mirror`] has changed, from [`Mirror::changes`]. The values are as [`Mirror::get`] returns them.
#[derive(Debug)]
#[non_exhaustive]
pub struct MirrorChange<T = Contents> {
    /// The key.
    pub key: Vec<u8>,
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

impl<T> Mirror<T> {
    /// The value of a key, by its whole name; `None` if it is absent.
    ///
    /// # Errors
    /// If the value is not of this type, the key lacks the mirror's prefix, or the mirror has stopped.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Arc<T>>, KeyError> {
        let (key, copy) = (key.as_ref(), self.copy.borrow());
        if !key.starts_with(&copy.prefix) {
            return Err(KeyError::new(key, Error::Refused("the key lacks the mirror's prefix".to_owned())));
        }
        copy.check()?;
        copy.get(key)
    }

    /// All keys, each with its value or the reason why that is not of this type.
    pub fn entries(&self) -> BTreeMap<Vec<u8>, Result<Arc<T>, KeyError>> {
        self.copy.borrow().keys.iter().map(|(key, it)| (key.clone(), it.value.clone())).collect()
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
    pub async fn changes(&mut self) -> Result<Vec<MirrorChange<T>>, KeyError> {
        let unread = Arc::clone(self.unread.get_or_insert_with(|| self.copy.borrow().add_reader()));
        loop {
            self.copy.borrow().check()?;
            let changes = std::mem::take(&mut *lock(&unread));
            if !changes.is_empty() {
                return Ok(changes.into_values().collect());
            }
            self.changed().await?;
        }
    }
}

impl<T> LocalCopy<T> {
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

impl<T> Clone for Mirror<T> {
    fn clone(&self) -> Self {
        Self { copy: self.copy.clone(), unread: None, task: Arc::clone(&self.task) }
    }
}

impl<T> fmt::Debug for Mirror<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Mirror").field("len", &self.len()).field("is_current", &self.is_current()).finish()
    }
}
