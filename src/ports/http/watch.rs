//! Watches keys and locks, as server-sent events.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt};
use hyper::body::Bytes;
use serde_json::json;

use super::HttpState;
use super::connections::{Connection, StreamPermit};
use super::request::Parameters;
use super::response::{Answer, BodyJson, Problem, event, events};
use roundtable_client::Error;
use roundtable_client::internal::{AnyChange, Bearer, Watcher};
use roundtable_client::report::json::{entry_json, lock_json, version_json, with_bytes};
use roundtable_core::access::Need;
use roundtable_core::id::Version;
use roundtable_state_machine::LockView;

/// Without an event for this long, a comment tells the client (and every proxy on the way) that the connection works.
const HEARTBEAT: Duration = Duration::from_secs(15);

/// Streams all keys with a prefix, then their changes: events `put` and `deleted`, and `listed` between the two. Or a
/// lock, as an event `lock` now and after each change of its holders.
pub(super) fn follow(
    site: &HttpState,
    connection: &Arc<Connection>,
    bearer: Option<&Bearer>,
    mut parameters: Parameters,
) -> Result<Answer, Problem> {
    let key = parameters.bytes("key");
    let prefix = parameters.bytes("prefix");
    let lock = parameters.bytes("lock");
    parameters.finish()?;
    let name = match (&key, &prefix, &lock) {
        (name, None, None) | (None, name, None) | (None, None, name) => name.as_deref().unwrap_or_default(),
        _ => return Err(Problem::bad_request("give only one of `key`, `prefix` and `lock`")),
    };
    if let Some(bearer) = bearer {
        bearer.check(Need::Read(name))?;
    }
    if let Some(name) = lock {
        let changes = site.client.internal().watch_lock(name.clone()).map(move |lock| holders(&name, lock));
        return Ok(stream_of(site, connection.lasting()?, changes.boxed()));
    }
    let watcher = |prefix: Option<Vec<u8>>| {
        Watcher::new(site.client.internal().of_all_kinds(), prefix.unwrap_or_default(), false)
            .within(site.lists.clone())
    };
    let changes = if let Some(key) = key {
        site.client.internal().watch_any(key, true)
    } else if let Ok(permit) = Arc::clone(&site.prefixes).try_acquire_owned() {
        holding(permit, watcher(prefix).into_any_changes())
    } else {
        watcher(prefix).sharing(&site.changes).into_any_changes()
    };
    Ok(stream_of(site, connection.lasting()?, changes.map(|change| told(&change)).boxed()))
}

/// A change as an event.
fn told(change: &Result<AnyChange, Error>) -> Bytes {
    match change {
        Ok(AnyChange::Put { key, entry }) => event("put", &entry_json(key, entry)),
        Ok(AnyChange::Deleted { key, version }) => {
            event("deleted", &with_bytes(&version_json(Some(*version)), "key", key))
        }
        Ok(AnyChange::Listed) => event("listed", &json!({})),
        Err(error) => event("error", &json!(BodyJson::ReadFailed { error: error.to_string() })),
    }
}

/// A lock as an event.
fn holders(name: &[u8], lock: Result<Option<LockView>, Error>) -> Bytes {
    let free = LockView { version: Version(0), holders: Vec::new(), waiters: Vec::new() };
    match lock {
        Ok(lock) => event("lock", &lock_json(name, &lock.unwrap_or(free))),
        Err(error) => told(&Err(error)),
    }
}

/// An endless answer: it ends with the server, and tells now and then that it goes on.
pub(super) fn stream_of(site: &HttpState, lasting: StreamPermit, news: BoxStream<'static, Bytes>) -> Answer {
    let stop = site.stop.clone();
    let news = with_heartbeat(news).take_until(stop.cancelled_owned());
    events(holding(lasting, news.boxed()))
}

/// Keeps the permit as long as the stream.
fn holding<T: 'static>(permit: impl Send + 'static, stream: BoxStream<'static, T>) -> BoxStream<'static, T> {
    let hold = move |item| {
        let _ = &permit;
        item
    };
    stream.map(hold).boxed()
}

fn with_heartbeat(news: BoxStream<'static, Bytes>) -> impl Stream<Item = Bytes> + Send + 'static {
    // The first comment opens the connection for clients that wait for a first byte.
    let begin = stream::iter([Bytes::from_static(b": hello\n\n")]);
    begin.chain(stream::unfold(news, |mut news| async move {
        match tokio::time::timeout(HEARTBEAT, news.next()).await {
            Ok(bytes) => bytes.map(|bytes| (bytes, news)),
            Err(_) => Some((Bytes::from_static(b": still here\n\n"), news)),
        }
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_silent_watch_gives_a_sign_of_life() {
        let mut news = Box::pin(with_heartbeat(stream::pending().boxed()));
        assert_eq!(news.next().await.unwrap(), ": hello\n\n");
        assert_eq!(news.next().await.unwrap(), ": still here\n\n");
    }

    #[test]
    fn a_change_is_one_event() {
        let deleted = AnyChange::Deleted { key: b"a\n".to_vec(), version: Version(9) };
        let text = told(&Ok(deleted));
        assert_eq!(
            text,
            "event: deleted\ndata: {\"key\":\"a\\n\",\"key_encoding\":\"utf8\",\"version\":9}\n\n"
        );
    }
}
