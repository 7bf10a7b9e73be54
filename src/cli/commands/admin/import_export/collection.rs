//! Reads all elements of a collection that is too large for one response.

use super::line::Shown;
use super::writer::named;
use crate::connect::Client;
use crate::output::exit::Failure;
use roundtable_client::Error;
use roundtable_client::internal::unexpected;
use roundtable_core::id::Version;
use roundtable_state_machine::collection::{Action, AnyEntry, Head, MAX_NAMED, Span};
use roundtable_state_machine::logged::Kind;
use roundtable_state_machine::{Edits, Key, Query, QueryResult, joined, strings};

async fn get(client: &Client, key: &Key) -> Result<Option<AnyEntry>, Error> {
    match client.internal().of_all_kinds().internal().read(Query::GetIn { key: key.clone() }).await? {
        QueryResult::Entry(entry) => Ok(entry.map(AnyEntry::from)),
        _ => Err(unexpected()),
    }
}

/// The entry with all its elements, which are of one version. `None`: the key was deleted meanwhile.
pub(crate) async fn whole(client: &Client, key: &Key, entry: AnyEntry) -> Result<Option<AnyEntry>, Failure> {
    if entry.length.is_none() {
        return Ok(Some(entry));
    }
    let mut found = None;
    let add = |Shown { kind, value, head, .. }: Shown<'_>| {
        let all = found.get_or_insert_with(|| AnyEntry { kind, value: Vec::new(), length: None, ..entry });
        all.value.extend_from_slice(value);
        all.value.splice(..0, joined(head.map(Head::encode)));
        Ok(())
    };
    read(client, key, &entry, add).await?;
    Ok(found)
}

/// Passes on the present value of a key, in several parts if `entry` has only its beginning.
pub(super) async fn read(
    client: &Client,
    key: &Key,
    entry: &AnyEntry,
    mut take: impl FnMut(Shown<'_>) -> Result<(), Failure>,
) -> Result<(), Failure> {
    if at_once(client, key, entry, None, &mut take).await? {
        return Ok(());
    }
    let Some(found) = get(client, key).await? else { return Ok(()) };
    if in_pages(client, key, &found, take).await? {
        Ok(())
    } else {
        Err(Failure::other(changed(key, &found)))
    }
}

/// As [`read`], but only at the version of `entry`. Returns whether the key still has that.
pub(super) async fn read_listed(
    client: &Client,
    key: &Key,
    entry: &AnyEntry,
    mut take: impl FnMut(Shown<'_>) -> Result<(), Failure>,
) -> Result<bool, Failure> {
    Ok(at_once(client, key, entry, Some(entry.version), &mut take).await?
        || in_pages(client, key, entry, take).await?)
}

/// Says that a collection could not be read.
pub(super) fn changed(key: &Key, entry: &AnyEntry) -> String {
    format!("the large {} {} has changed meanwhile: use `backup`", entry.kind.name(), named(key))
}

/// Tries to read a key in at most one request, which concurrent changes can't interrupt. Returns whether it has.
async fn at_once(
    client: &Client,
    key: &Key,
    entry: &AnyEntry,
    version: Option<Version>,
    mut take: impl FnMut(Shown<'_>) -> Result<(), Failure>,
) -> Result<bool, Failure> {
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
async fn in_pages(
    client: &Client,
    key: &Key,
    entry: &AnyEntry,
    mut take: impl FnMut(Shown<'_>) -> Result<(), Failure>,
) -> Result<bool, Failure> {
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
