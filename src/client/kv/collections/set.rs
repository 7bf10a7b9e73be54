//! Sets.

use std::collections::BTreeSet;

use super::KeyHandle;
use crate::handle::KeyError;
use crate::kv::values::owned;
use roundtable_state_machine::collection::{Action, Span};

/// Members, each once, from [`Client::set`](crate::Client::set). [`Database`](super::Database) describes errors and
/// cancellation.
#[derive(Debug, Clone)]
pub struct Set(pub(super) KeyHandle);

impl Set {
    /// Adds a member. Returns whether it is new.
    pub async fn insert(&self, member: impl AsRef<[u8]>) -> Result<bool, KeyError> {
        self.0.insert(member.as_ref()).await
    }

    /// Removes a member. Returns whether it was there.
    pub async fn remove(&self, member: impl AsRef<[u8]>) -> Result<bool, KeyError> {
        self.0.remove(member.as_ref()).await
    }

    /// Whether this is a member.
    pub async fn contains(&self, member: impl AsRef<[u8]>) -> Result<bool, KeyError> {
        Ok(self.0.find(member.as_ref()).await?.is_some())
    }

    /// All members.
    pub async fn members(&self) -> Result<BTreeSet<Vec<u8>>, KeyError> {
        Ok(owned(&self.0.range(Span::ALL).await?))
    }

    /// The number of members.
    pub async fn len(&self) -> Result<usize, KeyError> {
        self.0.count(Action::COUNT).await
    }

    /// Whether there are no members.
    pub async fn is_empty(&self) -> Result<bool, KeyError> {
        Ok(self.len().await? == 0)
    }
}
