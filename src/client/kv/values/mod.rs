//! Keys whose values have a Rust type: any type as JSON, or [`Contents`] for keys of every kind.

mod key_name;
mod lossless;
mod scoped;

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use serde::Serialize;
use serde::de::DeserializeOwned;

pub use key_name::KeyName;
pub use scoped::{AttemptValues, HeldValues};

use super::any_kind::AnyChange;
use super::atomic_scan::ScanError;
use super::bulk::{BulkError, put_in_rounds};
use super::listing::ListOptions;
use super::watch::Watcher;
use crate::handle::{Client, Error, KeyError, KeyErrorKind};
use crate::locks::{Registration, RegistrationBuilder};
use roundtable_core::id::Version;
use roundtable_state_machine::collection::{AnyEntry, Score, id_text, split_id};
use roundtable_state_machine::logged::Kind;
use roundtable_state_machine::strings;

impl Client {
    /// The keys as values of your type. They are stored as JSON, which the shell and other languages can read and write.
    ///
    /// A value that JSON would change is refused: an infinite float, NaN, or a `Some` that would be `null`. So is one that
    /// your type can't read back. Under a lock, use [`Held::json`](crate::Held::json), and in a transaction
    /// [`Attempt::json`](crate::Attempt::json).
    ///
    /// ```no_run
    /// # async fn example(client: roundtable_client::Client) -> Result<(), roundtable_client::KeyError> {
    /// let ports = client.json::<Vec<u16>>();
    /// ports.put("config/ports", &vec![80, 443]).await?;
    /// assert_eq!(ports.get("config/ports").await?, Some(vec![80, 443]));
    /// # Ok(())
    /// # }
    /// ```
    pub fn json<T: DeserializeOwned>(&self) -> Values<T> {
        Values { client: self.clone(), decode: |entry| from_json(&entry), key: PhantomData }
    }

    /// The keys of every kind, including the collections that [`Client::scan`] and [`Client::watch`] pass over.
    pub fn values(&self) -> Values<Contents> {
        Values { client: self.clone(), decode: |entry| Ok(Contents::of(entry)), key: PhantomData }
    }
}

/// The keys of the swarm as values of one type, from [`Client::json`] or [`Client::values`]. It returns keys as `K`: as
/// bytes, or [in a form that can be printed](Values::printable_keys).
pub struct Values<T, K = Vec<u8>> {
    pub(crate) client: Client,
    decode: fn(AnyEntry) -> Result<T, KeyErrorKind>,
    key: PhantomData<fn() -> K>,
}

/// What [`Values::watch`] tells.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Update<T, K = Vec<u8>> {
    /// The key has a new value, or exists when the watch begins.
    #[non_exhaustive]
    Put {
        /// The key.
        key: K,
        /// Its value.
        value: T,
        /// Its version.
        version: Version,
    },
    /// The key is gone.
    #[non_exhaustive]
    Deleted {
        /// The key.
        key: K,
    },
    /// All keys that existed when the watch began, or at the end of an outage, have been told.
    Listed,
}

impl<T, K> Values<T, K> {
    /// The same values, whose scans, watches and mirrors return keys that can be printed.
    ///
    /// ```no_run
    /// # async fn example(client: roundtable_client::Client) -> Result<(), roundtable_client::KeyError> {
    /// for (key, limit) in client.json::<u32>().printable_keys().scan_atomic("limits/").await? {
    ///     println!("{key} = {limit}");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn printable_keys(&self) -> Values<T, KeyName> {
        self.with_keys()
    }

    pub(super) fn with_keys<L>(&self) -> Values<T, L> {
        Values { client: self.client.clone(), decode: self.decode, key: PhantomData }
    }
}

impl<T: 'static, K: From<Vec<u8>> + 'static> Values<T, K> {
    /// Reads a key; `None` if it is absent. Cancelling the future has no effect.
    ///
    /// # Errors
    /// If the value is not of this type, or no answer came before the deadline.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<T>, KeyError> {
        Ok(self.get_versioned(key).await?.map(|(value, _)| value))
    }

    /// [`Values::get`], with the version that [`Values::compare_and_swap`] takes.
    ///
    /// # Errors
    /// As [`Values::get`].
    pub async fn get_versioned(&self, key: impl AsRef<[u8]>) -> Result<Option<(T, Version)>, KeyError> {
        let key = key.as_ref();
        let entry = self.client.internal().get_any(key).await.map_err(|error| KeyError::new(key, error))?;
        let Some(entry @ AnyEntry { version, .. }) = entry else { return Ok(None) };
        Ok(Some((self.decode(key, entry)?, version)))
    }

    /// As [`Client::scan`]. A value that is not of this type is an error for its key, and the stream goes on. It ends after
    /// a [`KeyErrorKind::Store`]. Cancelling a wait for the next item loses none.
    pub fn scan(&self, prefix: impl AsRef<[u8]>) -> BoxStream<'static, Result<(K, T), KeyError>> {
        let values = self.clone();
        let prefix = prefix.as_ref().to_vec();
        let entries = self.client.internal().list_keys(&prefix, ListOptions::default()).map(move |found| {
            let (key, entry) = found.map_err(|error| KeyError::new(&prefix, error))?;
            values.decode(&key, entry).map(|value| (key.into(), value))
        });
        entries.boxed()
    }

    /// As [`Client::scan_atomic`]: all keys with a prefix as they were at one moment, or none.
    ///
    /// ```no_run
    /// # async fn example(client: roundtable_client::Client) -> Result<(), roundtable_client::KeyError> {
    /// for (key, limit) in client.json::<u32>().printable_keys().scan_atomic("limits/").await? {
    ///     println!("{key} may have {limit}");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The error of the first key whose value is not of this type. [`KeyErrorKind::Scan`] if there is no listing of one
    /// moment, or [`KeyErrorKind::Store`] if a request has failed.
    pub async fn scan_atomic(&self, prefix: impl AsRef<[u8]>) -> Result<Vec<(K, T)>, KeyError> {
        let prefix = prefix.as_ref();
        let entries =
            self.client.internal().of_all_kinds().scan_atomic(prefix).await.map_err(|error| match error {
                ScanError::Store(error) => KeyError::new(prefix, error),
                error => KeyError::new(prefix, KeyErrorKind::Scan(error)),
            })?;
        entries
            .into_iter()
            .map(|(key, entry)| self.decode(&key, entry.into()).map(|value| (key.into(), value)))
            .collect()
    }

    /// As [`Client::watch`], which also shows what to do in an outage. A value that is not of this type is an error for its
    /// key, and the stream goes on.
    pub fn watch(&self, prefix: impl AsRef<[u8]>) -> BoxStream<'static, Result<Update<T, K>, KeyError>> {
        self.updates(prefix.as_ref().to_vec(), false)
    }

    /// [`Values::watch`] for one key.
    pub fn watch_key(&self, key: impl AsRef<[u8]>) -> BoxStream<'static, Result<Update<T, K>, KeyError>> {
        self.updates(key.as_ref().to_vec(), true)
    }

    fn updates(&self, prefix: Vec<u8>, is_key: bool) -> BoxStream<'static, Result<Update<T, K>, KeyError>> {
        let values = self.clone();
        let watcher = Watcher::new(self.client.internal().of_all_kinds(), prefix.clone(), is_key);
        let updates = watcher.into_lasting_changes().map_ok(AnyChange::from).map(move |change| {
            Ok(match change.map_err(|error| KeyError::new(&prefix, error))? {
                AnyChange::Put { key, entry } => Update::Put {
                    version: entry.version,
                    value: values.decode(&key, entry)?,
                    key: key.into(),
                },
                AnyChange::Deleted { key, .. } => Update::Deleted { key: key.into() },
                AnyChange::Listed => Update::Listed,
            })
        });
        updates.boxed()
    }

    pub(crate) fn decode(&self, key: &[u8], entry: AnyEntry) -> Result<T, KeyError> {
        (self.decode)(entry).map_err(|kind| KeyError::new(key, kind))
    }
}

impl<T: Serialize, K> Values<T, K> {
    /// Sets a key, and returns its new version. If you cancel the future, the key may still be written.
    ///
    /// # Errors
    /// [`KeyErrorKind::Json`] if the value would not come back as it is. Otherwise as [`Client::put`].
    pub async fn put(&self, key: impl AsRef<[u8]>, value: &T) -> Result<Version, KeyError> {
        let key = key.as_ref();
        self.client.put(key, self.encode(key, value)?).await.map_err(failed(key))
    }

    /// [`Values::put`] of a value that expires after `ttl`.
    ///
    /// # Errors
    /// As [`Values::put`].
    pub async fn put_with_ttl(
        &self,
        key: impl AsRef<[u8]>,
        value: &T,
        ttl: Duration,
    ) -> Result<Version, KeyError> {
        let key = key.as_ref();
        self.client.put_with_ttl(key, self.encode(key, value)?, ttl).await.map_err(failed(key))
    }

    /// Sets many keys, **not as a transaction**: see [`Client::put_many`]. The values may be owned or borrowed, as from
    /// `&HashMap<String, T>`. For a slice of pairs, give `pairs.iter().map(|(key, value)| (key, value))`.
    ///
    /// # Errors
    /// As [`Client::put_many`]. A value that would not come back as it is stops the call with [`Error::Refused`], after
    /// the pairs before it.
    pub fn put_many(
        &self,
        pairs: impl IntoIterator<Item = (impl AsRef<[u8]>, impl Borrow<T>), IntoIter: Send>,
    ) -> impl Future<Output = Result<u64, BulkError>> + Send {
        self.put_all(pairs.into_iter())
    }

    /// Its caller declares the future `Send`, as [`Client::put_many`] does.
    async fn put_all(
        &self,
        pairs: impl Iterator<Item = (impl AsRef<[u8]>, impl Borrow<T>)> + Send,
    ) -> Result<u64, BulkError> {
        let mut encoded = pairs.fuse().map(|(key, value)| match self.encode(key.as_ref(), value.borrow()) {
            Ok(json) => Ok((key.as_ref().to_vec(), json)),
            Err(error) => Err((key.as_ref().to_vec(), Error::Refused(error.kind.to_string()))),
        });
        put_in_rounds(self.client.clone(), &mut encoded, None).await
    }

    /// Sets a key if it is at the `expected` version (`None`: if it is absent). Returns the key's new version.
    ///
    /// # Errors
    /// [`Error::Conflict`] if the key is at another version. Otherwise as [`Values::put`].
    pub async fn compare_and_swap(
        &self,
        key: impl AsRef<[u8]>,
        expected: Option<Version>,
        value: &T,
    ) -> Result<Version, KeyError> {
        let key = key.as_ref();
        self.client.compare_and_swap(key, expected, self.encode(key, value)?).await.map_err(failed(key))
    }

    /// [`Values::compare_and_swap`] to a value that expires after `ttl`.
    ///
    /// # Errors
    /// As [`Values::compare_and_swap`].
    pub async fn compare_and_swap_with_ttl(
        &self,
        key: impl AsRef<[u8]>,
        expected: Option<Version>,
        value: &T,
        ttl: Duration,
    ) -> Result<Version, KeyError> {
        let key = key.as_ref();
        let value = self.encode(key, value)?;
        self.client.compare_and_swap_with_ttl(key, expected, value, ttl).await.map_err(failed(key))
    }

    /// As [`Client::register`]. [`Registration::set_json`] changes the value.
    pub fn register(&self, key: impl AsRef<[u8]>, value: &T) -> RegistrationBuilder {
        RegistrationBuilder::new(self.client.clone(), key.as_ref(), self.encode(key.as_ref(), value))
    }

    /// The JSON of a value, if this type can read it back.
    fn encode(&self, key: &[u8], value: &T) -> Result<Vec<u8>, KeyError> {
        let json = to_json(key, value)?;
        (self.decode)(string_entry(json.clone())).map(|_| json).map_err(|kind| KeyError::new(key, kind))
    }
}

fn string_entry(value: Vec<u8>) -> AnyEntry {
    AnyEntry { kind: Kind::String, value, length: None, version: Version(0), ttl_ms: None }
}

impl Registration {
    /// [`Registration::set`] to the JSON of a value.
    ///
    /// # Errors
    /// [`KeyErrorKind::Json`] if JSON would change the value. Otherwise as [`Registration::set`].
    pub async fn set_json(&mut self, value: &impl Serialize) -> Result<(), KeyError> {
        self.set(to_json(self.key(), value)?).await
    }
}

impl<T, K> Clone for Values<T, K> {
    fn clone(&self) -> Self {
        self.with_keys()
    }
}

impl<T, K> fmt::Debug for Values<T, K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Values").field("client", &self.client).finish_non_exhaustive()
    }
}

fn failed(key: &[u8]) -> impl FnOnce(Error) -> KeyError {
    |error| KeyError::new(key, error)
}

/// The JSON of a value, unless it would be read back as another value.
pub(crate) fn exact_json(value: &impl Serialize) -> serde_json::Result<Vec<u8>> {
    lossless::check(value).and_then(|()| serde_json::to_vec(value))
}

fn to_json(key: &[u8], value: &impl Serialize) -> Result<Vec<u8>, KeyError> {
    exact_json(value).map_err(|error| KeyError::new(key, KeyErrorKind::Json(error.to_string())))
}

fn from_json<T: DeserializeOwned>(entry: &AnyEntry) -> Result<T, KeyErrorKind> {
    if entry.kind != Kind::String {
        return Err(KeyErrorKind::WrongKind);
    }
    // The value may be a file that was saved on Windows.
    let text = encoding_rs::Encoding::for_bom(&entry.value).and_then(|(encoding, mark)| {
        encoding.decode_without_bom_handling_and_without_replacement(&entry.value[mark..])
    });
    let json = text.as_deref().map_or(&entry.value[..], str::as_bytes);
    serde_json::from_slice(json).map_err(|error| KeyErrorKind::Json(error.to_string()))
}

/// What a key of any kind holds.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub enum Contents {
    /// Bytes, as a client wrote them.
    String(Vec<u8>),
    /// The elements of a list, from the front.
    List(Vec<Vec<u8>>),
    /// The members of a set.
    Set(BTreeSet<Vec<u8>>),
    /// The fields of a hash, with their values.
    Hash(BTreeMap<Vec<u8>, Vec<u8>>),
    /// The members of a sorted set with their scores, from the lowest.
    SortedSet(Vec<(Vec<u8>, f64)>),
    /// The entries of a Redis stream: each id with its fields and values in turn.
    Stream(Vec<(String, Vec<Vec<u8>>)>),
    /// A collection of more than 1 MiB. Its handle, such as [`Client::list`], reads the elements.
    #[non_exhaustive]
    Large {
        /// `list`, `set`, `hash`, `zset` or `stream`.
        kind: &'static str,
        /// The number of elements.
        length: u64,
    },
}

impl Contents {
    /// The bytes of a string; `None` for a collection.
    pub fn as_bytes(&self) -> Option<&[u8]> {
        if let Self::String(bytes) = self { Some(bytes) } else { None }
    }

    /// The text of a string, if it is UTF-8.
    pub fn as_str(&self) -> Option<&str> {
        str::from_utf8(self.as_bytes()?).ok()
    }

    fn of(AnyEntry { kind, value, length, .. }: AnyEntry) -> Self {
        if let Some(length) = length {
            return Self::Large { kind: kind.name(), length };
        }
        match kind {
            Kind::String => Self::String(value),
            Kind::List => Self::List(owned(&value)),
            Kind::Set => Self::Set(owned(&value)),
            Kind::Hash => Self::Hash(fields(&value).collect()),
            Kind::SortedSet => Self::SortedSet(strings(&value).map(scored).collect()),
            Kind::Stream => {
                let entries = strings(&value).skip(1).map(split_id);
                Self::Stream(entries.map(|(id, fields)| (id_text(id), owned(fields))).collect())
            }
        }
    }
}

/// Copies of the [`strings`] of a value.
pub(crate) fn owned<C: FromIterator<Vec<u8>>>(value: &[u8]) -> C {
    strings(value).map(<[u8]>::to_vec).collect()
}

/// The [`strings`] of a value in pairs.
pub(crate) fn fields(value: &[u8]) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
    let mut all = strings(value).map(<[u8]>::to_vec);
    std::iter::from_fn(move || all.next().zip(all.next()))
}

/// The member and the score in an element of a sorted set.
pub(crate) fn scored(element: &[u8]) -> (Vec<u8>, f64) {
    let (score, member) = Score::split(element);
    (member.to_vec(), score.number())
}
