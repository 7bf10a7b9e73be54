//! Messages are keys with consecutive numbers, so all users see the same ones in the same order.

use std::time::Duration;

use roundtable::{Client, Error, TransactionError};
use tokio::sync::watch;

use super::terminal::show;
use super::{Result, quorum};

/// How long the swarm keeps a message.
const LIFETIME: Duration = Duration::from_hours(24);
/// The key with the number of the last message.
pub(crate) const COUNTER: &str = "chat/head";

/// The zeros make the keys sort as their numbers do.
fn message_key(number: u64) -> String {
    format!("chat/{number:020}")
}

/// Writes a message under the next number, and returns that.
pub(crate) async fn send(client: &Client, text: &str) -> Result<u64, TransactionError> {
    // Both keys change, or neither does. If another user takes the number first, the closure runs again.
    let sending = client.transact(|transaction| async move {
        let number = match transaction.get(COUNTER).await? {
            Some(last) => parse_number(&last)? + 1,
            None => 1,
        };
        transaction.put(COUNTER, number.to_string());
        transaction.put_with_ttl(message_key(number), text, LIFETIME);
        Ok(number)
    });
    sending.await
}

/// The number of the last message that any user has sent.
pub(crate) async fn last_number(client: &Client) -> Result<u64, Error> {
    match client.get(COUNTER).await? {
        Some(entry) => parse_number(&entry.value),
        None => Ok(0),
    }
}

fn parse_number(value: &[u8]) -> Result<u64, Error> {
    String::from_utf8_lossy(value).parse().map_err(|_| Error::NotAnInteger)
}

/// Shows each message after the one that was last `shown`.
pub(crate) async fn follow(client: &Client, shown: &watch::Sender<u64>) -> Result {
    loop {
        let number = *shown.borrow() + 1;
        match receive(client, number).await {
            Ok(text) => {
                show(text);
                shown.send_replace(number);
            }
            // After an outage, the same number is next, so no message is skipped.
            Err(error) if error.is_retryable() => quorum::regained(client).await,
            Err(error) => return Err(error.into()),
        }
    }
}

/// Waits for the message with this number, and returns the line to show.
async fn receive(client: &Client, number: u64) -> Result<String, Error> {
    let key = message_key(number);
    loop {
        // This returns as soon as the key exists, or with `None` at the client's deadline.
        if let Some(entry) = client.wait_for_change(&key, None).await? {
            return Ok(String::from_utf8_lossy(&entry.value).into_owned());
        }
        // A message that was sent, but isn't there, has expired while this machine slept.
        let was_sent = last_number(client).await? >= number;
        if was_sent && client.get(&key).await?.is_none() {
            return Ok("* a message is missing".to_owned());
        }
    }
}
