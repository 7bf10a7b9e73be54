//! Locks for clients of this protocol.
//!
//! **Problem.** What most clients use for a lock, `SET ... NX PX`, is neither fair nor safe: whoever asks at the right
//! moment gets it, and a holder that was paused writes after its time. The swarm's own locks have a queue, and fencing
//! tokens.
//!
//! **Method.** As in Redis, the client names the lock's *owner*, a word that only it knows, and how long it needs the
//! lock. The same owner can ask again through any member: it gets the same token, and its time begins again. So a client
//! that sends a command again, as most do after their connection broke, takes the lock once.

use std::time::Duration;
use std::{fmt, io};

use tokio_util::sync::CancellationToken;

use super::reply::Reply;
use super::store::{Store, refusal};
use crate::client::{Claim, ClaimTerms, Client, Error};

/// The longest that a client can wait for a lock.
pub(super) const MAX_WAIT: Duration = Duration::from_secs(60 * 60);

/// What to do with a lock.
#[derive(Debug, Clone)]
pub(super) enum LockCommand {
    Take(ClaimTerms),
    Release { name: Vec<u8>, claim: Claim },
}

impl Store<'_> {
    pub(super) async fn lock(&self, command: LockCommand) -> Reply {
        match command {
            LockCommand::Take(terms) => match self.client() {
                Ok(client) => take(&client, terms).await,
                Err(error) => refusal(&error),
            },
            LockCommand::Release { name, claim } => {
                let released = async { self.client()?.release_claim(name, claim).await };
                released.await.map_or_else(|error| refusal(&error), |held| Reply::Integer(i64::from(held)))
            }
        }
    }
}

async fn take(client: &Client, terms: ClaimTerms) -> Reply {
    match client.claim(terms).await {
        Ok(Some(token)) => Reply::count(token.0),
        Ok(None) => Reply::Nil,
        Err(error @ (Error::Limit(_) | Error::Denied(_) | Error::Revoked)) => refusal(&error),
        Err(error) => try_again(&error),
    }
}

/// Some clients repeat the command after this code, and may: its owner has the lock at most once.
fn try_again(why: impl fmt::Display) -> Reply {
    Reply::Error(format!(
        "TRYAGAIN {why}: ask again with the same owner, or the lock may be taken for a while"
    ))
}

/// Takes a lock for a client that waits for it. `Err`: the client has left. Its place in the queue remains for one lease,
/// as it may ask again over another connection.
pub(super) async fn wait(
    client: &Client,
    terms: ClaimTerms,
    left: impl Future<Output = io::Error>,
    stop: &CancellationToken,
) -> io::Result<Reply> {
    tokio::select! {
        biased;
        reply = take(client, terms) => Ok(reply),
        () = stop.cancelled() => Ok(try_again("the server stops")),
        error = left => Err(error),
    }
}
