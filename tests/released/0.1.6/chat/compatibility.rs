//! What this chat shares with its released versions, so that their users can meet: its keys, and the list of users.
//!
//! A program of your own would list its users from the mirror in `users.rs`.

use roundtable::{Client, LockGuard};

use super::{PATIENCE, Result};

/// The key with the number of the last message.
pub(crate) const COUNTER: &str = "chat/head";
/// The prefix of the users' registered keys.
pub(crate) const USERS: &str = "chat/users/";
/// A lock that all users hold at once, with their nicks as notes.
const PRESENT: &str = "chat/present";

/// The zeros make the keys sort as their numbers do.
pub(crate) fn message_key(number: u64) -> String {
    format!("chat/{number:020}")
}

/// A key or lock that a user has named. The prefix keeps it apart from those of the chat.
pub(crate) fn shared_key(name: &str) -> String {
    format!("shared/{name}")
}

/// A user's entry in the list of `/who`.
pub(crate) struct Presence<'a> {
    client: &'a Client,
    nick: &'a str,
    guard: LockGuard,
}

impl<'a> Presence<'a> {
    pub(crate) async fn enter(client: &'a Client, nick: &'a str) -> Result<Self> {
        let guard = client.rw_lock(PRESENT).note(nick).wait(PATIENCE).read().await?;
        Ok(Self { client, nick, guard })
    }

    /// Enters again whenever an outage has cost the entry.
    pub(crate) async fn keep(mut self) -> Result {
        loop {
            self.guard.lost().await;
            self.guard = self.client.rw_lock(PRESENT).note(self.nick).read().await?;
        }
    }

    pub(crate) async fn nicks(client: &Client) -> Result<Vec<String>> {
        let Some(lock) = client.lock_state(PRESENT).await? else { return Ok(Vec::new()) };
        let nicks = lock.holders.iter().map(|user| String::from_utf8_lossy(&user.note).into_owned());
        Ok(nicks.collect())
    }
}
