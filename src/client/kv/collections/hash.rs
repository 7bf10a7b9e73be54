//! Hashes.

use std::collections::BTreeMap;

use super::KeyHandle;
use crate::handle::KeyError;
use crate::kv::values::fields;
use crate::routing::call::unexpected;
use roundtable_state_machine::collection::{Action, Span};
use roundtable_state_machine::{joined, strings};

/// Fields with values, from [`Client::hash`](crate::Client::hash). [`Database`](super::Database) describes errors and
/// cancellation.
#[derive(Debug, Clone)]
pub struct Hash(pub(super) KeyHandle);

impl Hash {
    /// Sets a field. Returns whether it is new.
    pub async fn insert(&self, field: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<bool, KeyError> {
        self.0.insert(&joined([field.as_ref(), value.as_ref()])).await
    }

    /// Adds to a field that holds a decimal integer (absent: 0), and returns the sum.
    pub async fn increment(&self, field: impl AsRef<[u8]>, by: i64) -> Result<i64, KeyError> {
        let sum = self.0.run(Action::Increment { name: field.as_ref(), by }).await?.number;
        sum.ok_or_else(|| self.0.failed(unexpected()))
    }

    /// Removes a field. Returns whether it was there.
    pub async fn remove(&self, field: impl AsRef<[u8]>) -> Result<bool, KeyError> {
        self.0.remove(field.as_ref()).await
    }

    /// The value of a field; `None` if it is absent.
    pub async fn get(&self, field: impl AsRef<[u8]>) -> Result<Option<Vec<u8>>, KeyError> {
        self.0.find(field.as_ref()).await
    }

    /// All fields with their values.
    pub async fn entries(&self) -> Result<BTreeMap<Vec<u8>, Vec<u8>>, KeyError> {
        Ok(strings(&self.0.range(Span::ALL).await?).flat_map(fields).collect())
    }

    /// The number of fields.
    pub async fn len(&self) -> Result<usize, KeyError> {
        self.0.count(Action::COUNT).await
    }

    /// Whether there are no fields.
    pub async fn is_empty(&self) -> Result<bool, KeyError> {
        Ok(self.len().await? == 0)
    }
}
