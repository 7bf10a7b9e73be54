//! Transactions that commit only while a lock is held.
//!
//! If the lock and all keys share a partition, the grant is one more condition of the transaction's log entry. Otherwise
//! every partition first locks its keys, the home too, and then the client reads whether the grant still holds. If it does,
//! the next holder comes later, and its reads of these keys wait for the decision.

use crate::handle::{Client, Error};
use roundtable_core::id::FencingToken;

/// One grant of a lock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LockGrant {
    /// The name of the lock.
    pub name: Vec<u8>,
    /// The fencing token of this grant.
    pub token: FencingToken,
}

impl LockGrant {
    /// Fails with [`Error::NotHeld`] unless the grant holds its lock now.
    pub(super) async fn check(&self, client: &Client) -> Result<(), Error> {
        let holders = client.lock_state(self.name.clone()).await?.map(|lock| lock.holders);
        let is_held = holders.iter().flatten().any(|holder| holder.token == Some(self.token));
        if is_held { Ok(()) } else { Err(Error::NotHeld) }
    }
}
