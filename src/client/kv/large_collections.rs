//! Reads all elements of a collection that is too large for one response. An entry has only its first elements.

use crate::handle::{Client, Error, InternalClient};
use crate::routing::call::unexpected;
use roundtable_core::id::Version;
use roundtable_state_machine::collection::{Action, AnyEntry, Head, MAX_NAMED, Span};
use roundtable_state_machine::logged::Kind;
use roundtable_state_machine::{Edits, Key, Query, QueryResult, joined, strings};

/// The value of a key, or some elements of a large collection.
#[derive(Debug, Clone, Copy)]
#[expect(missing_docs, reason = "the other fields are those of an entry")]
pub struct Shown<'a> {
    pub kind: Kind,
    /// A string, or elements in their flat form, without the head of a stream.
    pub value: &'a [u8],
    pub head: Option<Head>,
    pub ttl_ms: Option<u64>,
    /// Whether an earlier part has the first elements.
    pub continues: bool,
}

impl<'a> Shown<'a> {
    /// All of a key.
    pub fn whole(kind: Kind, mut value: &'a [u8], ttl_ms: Option<u64>) -> Self {
        let head = strings(value).next().filter(|_| kind == Kind::Stream);
        if let Some(head) = head {
            value = &value[1 + head.len()..];
        }
        Self { kind, value, head: head.and_then(Head::decode), ttl_ms, continues: false }
    }
}

/// Why a large collection was not read.
#[derive(Debug, thiserror::Error)]
pub enum CollectionError {
    /// It has changed between two of its pages.
    #[error("the collection has changed while it was read")]
    Changed,
    /// It exceeds the caller's limit.
    #[error("the collection is too large")]
    TooLarge,
    /// A request has failed.
    #[error(transparent)]
    Store(#[from] Error),
}

#[doc(hidden)]
impl InternalClient<'_> {
    /// The entry with all its elements, which take at most `max_bytes`. They are of one version, which may be a later one
    /// than the entry's, unless `is_exact`. `None`: the key was deleted meanwhile.
    pub async fn whole(
        self,
        key: &Key,
        entry: AnyEntry,
        max_bytes: usize,
        is_exact: bool,
    ) -> Result<Option<AnyEntry>, CollectionError> {
        if entry.length.is_none() {
            return Ok(Some(entry));
        }
        let mut found = None;
        let add = |Shown { kind, value, head, .. }: Shown<'_>| {
            let all =
                found.get_or_insert_with(|| AnyEntry { kind, value: Vec::new(), length: None, ..entry });
            all.value.extend_from_slice(value);
            all.value.splice(..0, joined(head.map(Head::encode)));
            if all.value.len() > max_bytes { Err(CollectionError::TooLarge) } else { Ok(()) }
        };
        let is_read = if is_exact {
            self.read_listed_in_parts(key, &entry, add).await?
        } else {
            self.read_in_parts(key, &entry, add).await?
        };
        if is_read { Ok(found) } else { Err(CollectionError::Changed) }
    }

    /// Passes on the present value of a key, in several parts if `entry` has only its beginning. Returns `false` if the key
    /// has changed between two parts.
    pub async fn read_in_parts<E: From<Error>>(
        self,
        key: &Key,
        entry: &AnyEntry,
        mut take: impl FnMut(Shown<'_>) -> Result<(), E>,
    ) -> Result<bool, E> {
        if at_once(self.client, key, entry, None, &mut take).await? {
            return Ok(true);
        }
        match self.of_all_kinds().internal().read(Query::GetIn { key: key.clone() }).await? {
            QueryResult::Entry(Some(found)) => in_pages(self.client, key, &found.into(), take).await,
            QueryResult::Entry(None) => Ok(true),
            _ => Err(unexpected().into()),
        }
    }

    /// As `read_in_parts`, but only at the version of `entry`. Returns whether the key still has that.
    pub async fn read_listed_in_parts<E: From<Error>>(
        self,
        key: &Key,
        entry: &AnyEntry,
        mut take: impl FnMut(Shown<'_>) -> Result<(), E>,
    ) -> Result<bool, E> {
        Ok(at_once(self.client, key, entry, Some(entry.version), &mut take).await?
            || in_pages(self.client, key, entry, take).await?)
    }
}

/// Tries to read a key in at most one request, which concurrent changes can't interrupt. Returns whether it has.
async fn at_once<E: From<Error>>(
    client: &Client,
    key: &Key,
    entry: &AnyEntry,
    version: Option<Version>,
    mut take: impl FnMut(Shown<'_>) -> Result<(), E>,
) -> Result<bool, E> {
    let AnyEntry { kind, ttl_ms, .. } = *entry;
    if entry.length.is_none() {
        return take(Shown::whole(kind, &entry.value, ttl_ms)).map(|()| true);
    }
    let each = vec![Edits::of(kind, Action::Flat)];
    let tried = client.internal().try_edits(key.clone(), version, Edits::default(), each).await?.pop();
    match tried.filter(|tried| tried.exists).and_then(|tried| tried.result.ok()) {
        Some(flat) if strings(&flat.strings).count() < MAX_NAMED => {
            take(Shown::whole(kind, &flat.strings, ttl_ms)).map(|()| true)
        }
        _ => Ok(false),
    }
}

/// Reads a collection page by page, all at the version of `entry`. Returns whether the key has kept that.
async fn in_pages<E: From<Error>>(
    client: &Client,
    key: &Key,
    entry: &AnyEntry,
    mut take: impl FnMut(Shown<'_>) -> Result<(), E>,
) -> Result<bool, E> {
    let AnyEntry { kind, version, ttl_ms, .. } = *entry;
    let Some(length) = entry.length else {
        return take(Shown::whole(kind, &entry.value, ttl_ms)).map(|()| true);
    };
    let ask = async |action| {
        let each = vec![Edits::of(kind, action)];
        let mut tried =
            client.internal().try_edits(key.clone(), Some(version), Edits::default(), each).await?;
        Ok::<_, Error>(tried.pop().and_then(|tried| tried.result.ok()).map(|result| result.strings))
    };
    let head = if kind == Kind::Stream { ask(Action::Head).await? } else { Some(Vec::new()) };
    let Some(head) = head else { return Ok(false) };
    let head = strings(&head).next().and_then(Head::decode);
    let mut skip = 0;
    while skip < length {
        // The most elements that `import` of release 0.1.1 adds at once, less one for a stream's head.
        let limit = MAX_NAMED as u64 - 1;
        let Some(page) = ask(Action::Range { span: Span::ALL, reverse: false, skip, limit }).await? else {
            return Ok(false);
        };
        let next = skip + strings(&page).count().max(1) as u64;
        let value = &if kind == Kind::Hash { strings(&page).flatten().copied().collect() } else { page };
        let head = head.filter(|_| next >= length);
        let ttl_ms = ttl_ms.filter(|_| skip == 0);
        take(Shown { kind, value, head, ttl_ms, continues: skip > 0 })?;
        skip = next;
    }
    Ok(true)
}
