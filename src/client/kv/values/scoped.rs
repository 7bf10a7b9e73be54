//! Values of a Rust type under a lock, and in a transaction.

use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Values, failed, string_entry};
use crate::handle::KeyError;
use crate::locks::Held;
use crate::transactions::{Attempt, TransactionError};

impl Held {
    /// [`Client::json`](crate::Client::json) under the lock.
    ///
    /// ```no_run
    /// # async fn example(client: roundtable_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let guard = client.lock("carts/ada").acquire().await?;
    /// let carts = guard.held().json::<Vec<String>>();
    /// let mut cart = carts.get("carts/ada").await?.unwrap_or_default();
    /// cart.push("soup".to_owned());
    /// carts.put("carts/ada", &cart).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn json<T: DeserializeOwned>(&self) -> HeldValues<T> {
        HeldValues { values: self.reader().json(), held: self.clone() }
    }
}

/// Values of one type whose writes commit only while a lock is held, from [`Held::json`].
#[derive(Debug, Clone)]
pub struct HeldValues<T> {
    held: Held,
    values: Values<T>,
}

impl<T: 'static> HeldValues<T> {
    /// Reads a key, also after the lock is lost. The value is never stale.
    ///
    /// # Errors
    /// As [`Values::get`].
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<T>, KeyError> {
        self.values.get(key).await
    }
}

impl<T: Serialize> HeldValues<T> {
    /// Sets a key.
    ///
    /// # Errors
    /// As [`Values::put`] and [`Held::put`].
    pub async fn put(&self, key: impl AsRef<[u8]>, value: &T) -> Result<(), KeyError> {
        let key = key.as_ref();
        self.held.put(key, self.values.encode(key, value)?).await.map_err(failed(key))
    }

    /// Sets a key that expires after `ttl`.
    ///
    /// # Errors
    /// As [`HeldValues::put`].
    pub async fn put_with_ttl(
        &self,
        key: impl AsRef<[u8]>,
        value: &T,
        ttl: Duration,
    ) -> Result<(), KeyError> {
        let key = key.as_ref();
        self.held.put_with_ttl(key, self.values.encode(key, value)?, ttl).await.map_err(failed(key))
    }
}

impl Attempt {
    /// [`Client::json`](crate::Client::json) in the transaction.
    ///
    /// ```no_run
    /// # async fn example(client: roundtable_client::Client) -> Result<(), roundtable_client::TransactionError> {
    /// client
    ///     .transact(|attempt| async move {
    ///         let carts = attempt.json::<Vec<String>>();
    ///         let cart = carts.get("carts/ada").await?.unwrap_or_default();
    ///         attempt.delete("carts/ada");
    ///         carts.put("orders/17", &cart)
    ///     })
    ///     .await
    /// # }
    /// ```
    pub fn json<T: DeserializeOwned>(&self) -> AttemptValues<T> {
        AttemptValues { attempt: self.clone(), values: self.client.json() }
    }
}

/// Values of one type in a transaction, from [`Attempt::json`].
#[derive(Debug, Clone)]
pub struct AttemptValues<T> {
    attempt: Attempt,
    values: Values<T>,
}

impl<T: 'static> AttemptValues<T> {
    /// Reads a key, with the changes of this attempt.
    ///
    /// # Errors
    /// [`TransactionError::Key`] if the value is not of this type. Otherwise as [`Attempt::get`].
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<T>, TransactionError> {
        let key = key.as_ref();
        let Some(json) = self.attempt.get(key).await? else { return Ok(None) };
        Ok(Some(self.values.decode(key, string_entry(json))?))
    }
}

impl<T: Serialize> AttemptValues<T> {
    /// Sets a key when the transaction commits.
    ///
    /// # Errors
    /// [`TransactionError::Key`] if the value would not come back as it is. Return the error, or the transaction commits
    /// without this key.
    pub fn put(&self, key: impl AsRef<[u8]>, value: &T) -> Result<(), TransactionError> {
        let key = key.as_ref();
        self.attempt.put(key, self.values.encode(key, value)?);
        Ok(())
    }

    /// Sets a key that expires after `ttl`.
    ///
    /// # Errors
    /// As [`AttemptValues::put`].
    pub fn put_with_ttl(
        &self,
        key: impl AsRef<[u8]>,
        value: &T,
        ttl: Duration,
    ) -> Result<(), TransactionError> {
        let key = key.as_ref();
        self.attempt.put_with_ttl(key, self.values.encode(key, value)?, ttl);
        Ok(())
    }
}
