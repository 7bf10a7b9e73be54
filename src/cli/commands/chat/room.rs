//! A chat room, kept as keys in the store.
//!
//! To send a message, one transaction takes the next number from the counter `chat/ROOM/head` and writes
//! `chat/ROOM/<number>`. A listener waits for the counter to change, then reads the new numbers in order. So every
//! listener sees the same messages in the same order, and a newcomer sees the last ones. A listener skips a number
//! whose message does not appear within [`LINE_WAIT`]: earlier versions write twice, and may die in between.
//!
//! A deletion or a restore may lower the counter. A listener then goes on as a newcomer does.
//!
//! Each person in the room has a key that expires unless the chat renews it.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _};
use serde::{Deserialize, Serialize};

use roundtable_client::{Changes, Client, Error, TransactionError};
use roundtable_core::id::Version;

/// The keys of all rooms begin with this.
pub(super) const PREFIX: &str = "chat/";
/// How long a message is kept.
const LINE_TTL: Duration = Duration::from_secs(7 * 24 * 3600);
/// How many messages a newcomer sees.
pub(super) const HISTORY: u64 = 20;
/// How long a listener waits for the message with a new number.
const LINE_WAIT: Duration = Duration::from_secs(2);
/// How long a person stays in the room without a renewal.
const PRESENCE_TTL: Duration = Duration::from_secs(15);
/// How often a chat renews the user's presence.
pub(super) const PRESENCE_EVERY: Duration = Duration::from_secs(5);
/// Messages read concurrently.
const READ_AHEAD: usize = 16;

/// A message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ChatMessage {
    /// The sender's name.
    pub(super) nick: String,
    /// The message itself.
    pub(super) text: String,
    /// Random, one per running chat: identifies the user's own messages.
    #[serde(default)]
    pub(super) from: u64,
    /// How long ago it was sent when it was read. It follows from the time to live, so the sender's clock doesn't matter.
    #[serde(skip)]
    pub(super) age_ms: Option<u64>,
}

/// A room.
#[derive(Debug)]
pub(super) struct Room {
    client: Client,
    name: String,
}

impl Clone for Room {
    fn clone(&self) -> Self {
        Self { client: self.client.clone(), name: self.name.clone() }
    }
}

impl Room {
    /// The room with this name.
    pub(super) fn new(client: Client, name: &str) -> Self {
        Self { client, name: name.to_owned() }
    }

    /// Sends a message and returns its number.
    ///
    /// # Errors
    /// As [`Client::transact`]. After [`Error::Unknown`] the message may still appear.
    pub(super) async fn say(&self, line: &ChatMessage) -> Result<u64, Error> {
        let json = &serde_json::to_vec(line).map_err(|error| Error::Refused(error.to_string()))?;
        let said = self.client.transact(|t| async move {
            let last = t.get(self.key("head")).await?.map_or(Ok(0), |head| number_in(&head))?;
            let number = last.checked_add(1).ok_or(Error::NotAnInteger)?;
            t.put(self.key("head"), number.to_string());
            t.put_with_ttl(self.line_key(number), json.clone(), LINE_TTL);
            Ok(number)
        });
        said.await
            .map_err(|error| if let TransactionError::Store(error) = error { error } else { Error::Locked })
    }

    /// Returns a listener that begins with the last [`HISTORY`] messages.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub(super) async fn listen(&self) -> Result<Listener, Error> {
        let (last, version) = self.head().await?;
        let waiting = self.lines(latest(HISTORY, last), Gap::Skip).await?.into();
        Ok(Listener { room: self.clone(), version, last: Some(last), waiting })
    }

    /// The last `count` messages, as far as they have not expired.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub(super) async fn history(&self, count: u64) -> Result<Vec<(u64, ChatMessage)>, Error> {
        let (last, _) = self.head().await?;
        self.lines(latest(count, last), Gap::Skip).await
    }

    /// Adds a person to the room, or renews the presence.
    ///
    /// # Errors
    /// As [`Client::put`].
    pub(super) async fn be_present(&self, nick: &str, from: u64) -> Result<(), Error> {
        self.client.put_with_ttl(self.presence_key(from), nick, PRESENCE_TTL).await?;
        Ok(())
    }

    /// Removes a person from the room.
    ///
    /// # Errors
    /// As [`Client::delete`].
    pub(super) async fn be_gone(&self, from: u64) -> Result<(), Error> {
        self.client.delete(self.presence_key(from)).await?;
        Ok(())
    }

    /// The names of the people in the room, sorted.
    ///
    /// # Errors
    /// As [`Client::scan`].
    pub(super) async fn who(&self) -> Result<Vec<String>, Error> {
        let mut nicks: Vec<String> = self.people().await?.into_values().collect();
        nicks.sort();
        Ok(nicks)
    }

    /// The names of the people in the room, by their keys.
    ///
    /// # Errors
    /// As [`Client::scan`].
    pub(super) async fn people(&self) -> Result<BTreeMap<Vec<u8>, String>, Error> {
        let people = self.client.scan(self.key("who/"));
        people
            .map_ok(|(key, entry)| (key, String::from_utf8_lossy(&entry.value).into_owned()))
            .try_collect()
            .await
    }

    /// Watches the keys of the people in the room.
    pub(super) fn watch_people(&self) -> Changes {
        self.client.watch(self.key("who/"))
    }

    /// The key of one person.
    pub(super) fn presence_key(&self, from: u64) -> Vec<u8> {
        self.key(&format!("who/{from:016x}"))
    }

    fn key(&self, rest: &str) -> Vec<u8> {
        format!("{PREFIX}{}/{rest}", self.name).into_bytes()
    }

    fn line_key(&self, number: u64) -> Vec<u8> {
        self.key(&format!("{number:020}"))
    }

    /// The number of the last message, and the counter's version.
    async fn head(&self) -> Result<(u64, Option<Version>), Error> {
        match self.client.get(self.key("head")).await? {
            Some(entry) => Ok((number_in(&entry.value)?, Some(entry.version))),
            None => Ok((0, None)),
        }
    }

    /// The messages with these numbers, in order.
    async fn lines(&self, numbers: RangeInclusive<u64>, gap: Gap) -> Result<Vec<(u64, ChatMessage)>, Error> {
        let read = |number| async move { Ok(self.line(number, gap).await?.map(|line| (number, line))) };
        let reads = futures::stream::iter(numbers).map(read).buffered(READ_AHEAD);
        reads.try_filter_map(futures::future::ok).try_collect().await
    }

    /// The message with this number; `None` if it does not exist (any more) or cannot be parsed.
    async fn line(&self, number: u64, gap: Gap) -> Result<Option<ChatMessage>, Error> {
        let key = self.line_key(number);
        let entry = match self.client.get(key.clone()).await? {
            None if gap == Gap::Wait => {
                self.client.with_deadline(LINE_WAIT).wait_for_change(key, None).await?
            }
            entry => entry,
        };
        Ok(entry.and_then(|entry| {
            let age_ms = entry.ttl_ms.and_then(|left| (LINE_TTL.as_secs() * 1000).checked_sub(left));
            Some(ChatMessage { age_ms, ..serde_json::from_slice(&entry.value).ok()? })
        }))
    }
}

/// What to do about a number without a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Gap {
    /// It is old: the message has expired.
    Skip,
    /// It is new: its writer, of an earlier version, is between its two writes.
    Wait,
}

/// Returns the messages of a room, each once, in order.
#[derive(Debug)]
pub(super) struct Listener {
    room: Room,
    /// The counter's version at the last read.
    version: Option<Version>,
    /// The counter's number at the last read. `None`: the counter has been deleted.
    last: Option<u64>,
    /// Messages read but not yet returned.
    waiting: VecDeque<(u64, ChatMessage)>,
}

/// What a listener hears.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Heard {
    /// A message, with its number.
    Message(u64, ChatMessage),
    /// The counter was deleted, or has fallen.
    Reset,
}

impl Listener {
    /// Waits for the next message, however long that takes.
    ///
    /// # Errors
    /// If the store does not answer. The next call continues and misses nothing.
    pub(super) async fn next(&mut self) -> Result<Heard, Error> {
        loop {
            if let Some((number, line)) = self.waiting.pop_front() {
                return Ok(Heard::Message(number, line));
            }
            let client = &self.room.client;
            let key = self.room.key("head");
            let head = match client.wait_for_change(key.clone(), self.version).await {
                Ok(Some(head)) => Some(head),
                // At its deadline, a wait doesn't tell a counter that is unchanged from one that is gone. And a failover
                // can end it near that deadline. A read has a whole one.
                Ok(None) | Err(_) => client.get(key).await?,
            };
            let version = head.as_ref().map(|head| head.version);
            // Nothing new within the deadline: wait again.
            if version == self.version {
                continue;
            }
            let number = head.map(|head| number_in(&head.value)).transpose()?;
            let has_fallen = self.last.is_some_and(|last| number.is_none_or(|number| number <= last));
            let lines = match (self.last, number) {
                (_, None) => Vec::new(),
                (Some(last), Some(number)) if !has_fallen => {
                    self.room.lines(last + 1..=number, Gap::Wait).await?
                }
                (_, Some(number)) => self.room.lines(latest(HISTORY, number), Gap::Skip).await?,
            };
            self.waiting = lines.into();
            self.last = number;
            self.version = version;
            if has_fallen {
                return Ok(Heard::Reset);
            }
        }
    }

    /// Takes the messages that were read but not yet returned.
    pub(super) fn take_waiting(&mut self) -> Vec<(u64, ChatMessage)> {
        std::mem::take(&mut self.waiting).into()
    }
}

/// The last `count` numbers up to `last`.
fn latest(count: u64, last: u64) -> RangeInclusive<u64> {
    last.saturating_sub(count) + 1..=last
}

fn number_in(value: &[u8]) -> Result<u64, Error> {
    std::str::from_utf8(value).ok().and_then(|text| text.parse().ok()).ok_or(Error::NotAnInteger)
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_client::internal::testing::Net;
    use roundtable_node::Node;

    async fn alone() -> Node {
        let node = Node::builder()
            .port(0)
            .without_runtime_directory()
            .discovery_window(Duration::ZERO)
            .start()
            .await
            .expect("a free port");
        node.ready().await;
        node
    }

    async fn say(room: &Room, text: &str) -> u64 {
        let line = ChatMessage { nick: "ada".to_owned(), text: text.to_owned(), from: 1, age_ms: None };
        room.say(&line).await.expect("said")
    }

    async fn hear(listener: &mut Listener) -> (u64, String) {
        match listener.next().await.expect("heard") {
            Heard::Message(number, line) => (number, line.text),
            Heard::Reset => panic!("the counter has not fallen"),
        }
    }

    #[tokio::test]
    async fn all_listeners_get_the_same_messages_in_order() {
        let node = alone().await;
        let room = Room::new(node.client(), "tea");
        let mut early = room.listen().await.expect("listening");
        for (number, text) in [(1, "one"), (2, "two"), (3, "three")] {
            assert_eq!(say(&room, text).await, number);
        }
        let mut late = room.listen().await.expect("listening");
        let waiting: Vec<String> = late.take_waiting().into_iter().map(|(_, line)| line.text).collect();
        assert_eq!(waiting, ["one", "two", "three"]);
        say(&room, "four").await;
        for number in 1..=3 {
            assert_eq!(hear(&mut early).await.0, number);
        }
        assert_eq!(hear(&mut early).await, (4, "four".to_owned()));
        assert_eq!(hear(&mut late).await, (4, "four".to_owned()));
        node.stop().await;
    }

    #[tokio::test]
    async fn a_newcomer_sees_the_last_messages_only() {
        let node = alone().await;
        let room = Room::new(node.client(), "tea");
        for number in 1..=HISTORY + 5 {
            say(&room, &number.to_string()).await;
        }
        let waiting = room.listen().await.expect("listening").take_waiting();
        let numbers: Vec<u64> = waiting.iter().map(|(number, _)| *number).collect();
        assert_eq!(numbers, (6..=HISTORY + 5).collect::<Vec<_>>());
        assert_eq!(room.history(100).await.expect("read").len() as u64, HISTORY + 5);
        assert_eq!(room.history(1).await.expect("read")[0].0, HISTORY + 5);
        node.stop().await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_listener_hears_nothing_while_the_room_is_quiet() {
        let room = Room::new(Net::new().client(), "tea");
        let mut listener = room.listen().await.expect("listening");
        for number in 1..=2 {
            let heard = tokio::time::timeout(Duration::from_secs(60), listener.next()).await;
            assert!(heard.is_err(), "{heard:?}");
            say(&room, "hello").await;
            assert_eq!(hear(&mut listener).await, (number, "hello".to_owned()));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_listener_goes_on_after_the_counter_is_deleted_or_falls() {
        let client = Net::new().client();
        let room = Room::new(client.clone(), "tea");
        say(&room, "old").await;
        let mut listener = room.listen().await.expect("listening");
        assert_eq!(hear(&mut listener).await, (1, "old".to_owned()));

        client.delete_prefix(PREFIX).await.expect("deleted");
        assert_eq!(listener.next().await, Ok(Heard::Reset));
        say(&room, "1").await;
        say(&room, "2").await;
        assert_eq!(hear(&mut listener).await, (1, "1".to_owned()));
        for number in 2..=HISTORY + 10 {
            assert_eq!(hear(&mut listener).await, (number, number.to_string()));
            say(&room, &(number + 1).to_string()).await;
        }

        // As after a restore.
        client.put("chat/tea/head", (HISTORY + 5).to_string()).await.expect("written");
        assert_eq!(listener.next().await, Ok(Heard::Reset));
        let numbers: Vec<u64> = listener.take_waiting().iter().map(|(number, _)| *number).collect();
        assert_eq!(numbers, (6..=HISTORY + 5).collect::<Vec<_>>());
        say(&room, "new").await;
        assert_eq!(hear(&mut listener).await, (HISTORY + 6, "new".to_owned()));
    }

    #[tokio::test]
    async fn a_number_whose_writer_died_is_skipped() {
        let node = alone().await;
        let client = node.client();
        let room = Room::new(client.clone(), "tea");
        let mut listener = room.listen().await.expect("listening");
        client.increment("chat/tea/head", 1).await.expect("a number without a message");
        say(&room, "after it").await;
        assert_eq!(hear(&mut listener).await, (2, "after it".to_owned()));
        node.stop().await;
    }

    #[tokio::test]
    async fn a_message_that_is_not_written_takes_no_number() {
        let node = alone().await;
        let room = Room::new(node.client(), "tea");
        let text = "x".repeat(roundtable_state_machine::MAX_VALUE_BYTES);
        room.say(&ChatMessage { nick: "ada".to_owned(), text, from: 1, age_ms: None })
            .await
            .expect_err("too long");
        assert_eq!(say(&room, "one").await, 1);
        node.stop().await;
    }

    #[tokio::test]
    async fn people_come_and_go() {
        let node = alone().await;
        let room = Room::new(node.client(), "tea");
        room.be_present("bob", 2).await.expect("present");
        room.be_present("ada", 1).await.expect("present");
        assert_eq!(room.who().await.expect("answered"), ["ada", "bob"]);
        room.be_gone(2).await.expect("gone");
        assert_eq!(room.who().await.expect("answered"), ["ada"]);
        node.stop().await;
    }
}
