//! Tells clients what happens to keys: what Redis calls keyspace notifications.
//!
//! **Method.** While a client of this server listens to such a channel, the server asks the leaders of all partitions what
//! happens there, and turns it into messages for its own clients. So they learn every change, whoever made it, and what
//! has expired. A swarm in which nobody listens does nothing for it.
//!
//! **Guarantee.** As in Redis, a subscriber gets each event once, or its connection ends. Events of one key are in order.
//! A leader keeps them only in memory, so they have a *gap* when a partition gets another leader, is split or flushed, or
//! changes faster than the server reads. The gap is reported once events flow again, so a client that reconnects and
//! reads its keys misses nothing.

use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::sync::watch;
use tokio::time::sleep;

use roundtable_client::internal::PartitionRef;
use roundtable_client::{Client, Error};
use roundtable_core::time::Timestamp;
use roundtable_state_machine::logged::Kind;
use roundtable_state_machine::{Key, KeyEvent, Verb};
use roundtable_wire::ChannelMessage;

/// The names of all channels for events begin so.
pub(super) const PREFIX: &[u8] = b"__key";
/// Pause before a partition that did not answer is asked again.
const PAUSE: Duration = Duration::from_millis(200);
/// The classes of events, as Redis writes them; `A` stands for all. Redis also has `n` and `m`, for new and missed
/// keys, which leaders don't record.
const CLASSES: &str = "g$lshzxetd";

/// Whether a channel or pattern can only be about events.
pub(super) fn is_named(name: &[u8]) -> bool {
    name.starts_with(PREFIX)
}

/// Whether a pattern may match a channel for events, judged by its text up to the first wildcard.
pub(super) fn may_match(pattern: &[u8]) -> bool {
    pattern.iter().take_while(|byte| !b"*?[\\".contains(byte)).zip(PREFIX).all(|(a, b)| a == b)
}

/// Which events clients are told, as `CONFIG SET notify-keyspace-events` selects them: classes, and `K` and `E` for the
/// two kinds of channels.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(in crate::redis) struct Selection(String);

impl Selection {
    /// Reads flags in any order. `None`: one is unknown.
    pub(in crate::redis) fn read(flags: &[u8]) -> Option<Self> {
        let flags = std::str::from_utf8(flags).ok()?;
        let given = flags.replace('A', CLASSES);
        let known = || CLASSES.chars().chain("KE".chars());
        let is_known = given.chars().all(|flag| known().any(|known| known == flag));
        is_known.then(|| Self(known().filter(|flag| given.contains(*flag)).collect()))
    }

    /// Whether no client is told anything.
    pub(super) fn is_empty(&self) -> bool {
        !self.0.contains(['K', 'E']) || !self.0.contains(|flag| CLASSES.contains(flag))
    }
}

impl fmt::Display for Selection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.replace(CLASSES, "A"))
    }
}

/// The name and the class that Redis has for an event.
fn named(event: KeyEvent) -> (&'static str, char) {
    match event {
        KeyEvent::Set(Kind::String) => ("set", '$'),
        KeyEvent::Set(Kind::Hash) => ("hset", 'h'),
        KeyEvent::Set(kind) => named(KeyEvent::Edited(kind, Verb::Add)),
        KeyEvent::Edited(kind, verb) => {
            // By verb.
            let (names, class) = match kind {
                Kind::List => (["rpush", "lpush", "linsert", "lset", "lpop", "rpop", "lrem", "ltrim"], 'l'),
                Kind::Set => (["sadd", "sadd", "sadd", "sadd", "spop", "spop", "srem", "srem"], 's'),
                Kind::SortedSet => {
                    (["zadd", "zadd", "zadd", "zincr", "zpopmin", "zpopmax", "zrem", "zrem"], 'z')
                }
                Kind::Stream => (["xadd", "xadd", "xadd", "xsetid", "xdel", "xdel", "xdel", "xtrim"], 't'),
                Kind::String | Kind::Hash => return named(KeyEvent::Set(kind)),
            };
            (names[verb as usize], class)
        }
        KeyEvent::Incremented => ("incrby", '$'),
        KeyEvent::Expire => ("expire", 'g'),
        KeyEvent::Persist => ("persist", 'g'),
        KeyEvent::Deleted => ("del", 'g'),
        KeyEvent::Expired => ("expired", 'x'),
    }
}

/// The messages about an event: to the channel of its key, and to that of its name.
pub(super) fn messages(
    key: &Key,
    event: KeyEvent,
    selected: Option<&Selection>,
) -> impl Iterator<Item = ChannelMessage> {
    let (name, class) = named(event);
    let selects =
        |flag| selected.is_none_or(|selected| selected.0.contains(class) && selected.0.contains(flag));
    let message = |kind: &str, about: &[u8], message: &[u8]| ChannelMessage {
        channel: Bytes::from([format!("__key{kind}@{}__:", key.database).as_bytes(), about].concat()),
        message: Bytes::copy_from_slice(message),
        sharded: false,
    };
    let by_key = selects('K').then(|| message("space", &key.name, name.as_bytes()));
    let by_name = selects('E').then(|| message("event", name.as_bytes(), &key.name));
    [by_key, by_name].into_iter().flatten()
}

/// Listens to all partitions, until the swarm is another one. It is `ready` when all have begun.
pub(super) async fn listen(
    client: &Client,
    ready: &watch::Sender<bool>,
    tell: &impl Fn(&Key, KeyEvent),
    gap: &impl Fn(),
) {
    // A wait outlives every failover.
    let client = &client.with_quorum_wait(client.internal().deadline());
    // By then, the first subscribers have stopped waiting for `ready`.
    let due = client.internal().now() + client.internal().deadline();
    let view = loop {
        match client.internal().known_view().await {
            Ok(view) => break view,
            Err(_) => sleep(PAUSE).await,
        }
    };
    let missing = AtomicUsize::new(view.partitions as usize);
    let follow = |partition, due| follow(client, (partition, due), (&missing, ready), tell, gap);
    let mut partitions: FuturesUnordered<_> =
        view.partitions().map(|partition| follow(partition, due)).collect();
    while let Some(Some(halves)) = partitions.next().await {
        partitions.extend(halves.map(|half| follow(half, client.internal().now())));
    }
    ready.send_replace(false);
    gap();
}

/// Tells what happens in one partition, whose events subscribers rely on from `due` on. `missing`: how many partitions
/// have not begun. Returns its halves when it is split.
async fn follow(
    client: &Client,
    (partition, due): (PartitionRef, Timestamp),
    (missing, ready): (&AtomicUsize, &watch::Sender<bool>),
    tell: &impl Fn(&Key, KeyEvent),
    gap: &impl Fn(),
) -> Option<[PartitionRef; 2]> {
    let mut position = None;
    loop {
        match client.internal().events_at(partition, position).await {
            Ok((next, events)) => {
                let starts_over = next != position && events.is_empty();
                if starts_over && (position.is_some() || client.internal().now() >= due) {
                    gap();
                }
                if position.is_none() && next.is_some() && missing.fetch_sub(1, Ordering::Relaxed) == 1 {
                    ready.send_replace(true);
                }
                position = next;
                for (key, event) in events {
                    tell(&key, event);
                }
            }
            Err(Error::Split) => {
                missing.fetch_add(1 + usize::from(position.is_some()), Ordering::Relaxed);
                return partition.halves().ok();
            }
            Err(_)
                if client.internal().known_view().await.is_ok_and(|view| view.swarm != partition.swarm) =>
            {
                return None;
            }
            Err(_) => sleep(PAUSE).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_are_those_of_redis() {
        for (given, shown) in [("KEA", "AKE"), ("xE", "xE"), ("EK$gg", "g$KE"), ("", "")] {
            assert_eq!(Selection::read(given.as_bytes()).unwrap().to_string(), shown, "{given}");
        }
        assert_eq!([b"KEy", b"KEn", b"KEm"].map(|flags| Selection::read(flags)), [None, None, None]);
        for (flags, is_empty) in [("KEA", false), ("A", true), ("KE", true), ("Kx", false)] {
            assert_eq!(Selection::read(flags.as_bytes()).unwrap().is_empty(), is_empty, "{flags}");
        }
    }

    #[test]
    fn an_event_goes_to_the_channels_that_are_selected() {
        let told = |flags: Option<&str>| {
            let selection = flags.map(|flags| Selection::read(flags.as_bytes()).unwrap());
            let key = "k".into();
            let messages = messages(&key, KeyEvent::Expired, selection.as_ref());
            messages
                .map(|it| format!("{} {}", it.channel.escape_ascii(), it.message.escape_ascii()))
                .collect::<Vec<_>>()
        };
        let both = ["__keyspace@0__:k expired", "__keyevent@0__:expired k"];
        assert_eq!(told(None), both);
        assert_eq!(told(Some("KEA")), both);
        assert_eq!(told(Some("Ex")), both[1..]);
        assert_eq!(told(Some("KEg")), [""; 0]);
    }
}
