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
            Ok((number, text)) => {
                show(text);
                shown.send_replace(number);
            }
            // After an outage, the same number is next, so no message is skipped.
            Err(error) if error.is_retryable() => quorum::regained(client).await,
            Err(error) => return Err(error.into()),
        }
    }
}

/// Waits for the message with this number. Returns the number that it has got, and the line to show.
async fn receive(client: &Client, mut number: u64) -> Result<(u64, String), Error> {
    loop {
        let key = message_key(number);
        // This returns as soon as the key exists, or with `None` at the client's deadline.
        if let Some(entry) = client.wait_for_change(&key, None).await? {
            return Ok((number, String::from_utf8_lossy(&entry.value).into_owned()));
        }
        let last = last_number(client).await?;
        if last + 1 < number {
            // The messages were deleted, or restored from a backup: go on with the last 20.
            number = last.saturating_sub(20) + 1;
        } else if last >= number && client.get(&key).await?.is_none() {
            // It was sent, and has expired while this machine slept.
            return Ok((number, "* a message is missing".to_owned()));
        }
    }
}
