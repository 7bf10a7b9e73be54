//! Locks with more than one holder.

use std::fmt;
use std::time::Duration;

use super::{Client, LockError, LockGuard, LockTerms, take_another};
use crate::handle::into_bytes::{IntoBytes, bytes_of};
use roundtable_state_machine::LockMode;

/// A limited number of permits in the whole swarm, created by [`Client::semaphore`], which has an example.
pub struct Semaphore {
    client: Client,
    terms: LockTerms,
}

impl Semaphore {
    /// As [`Lock::lease`](super::Lock::lease), for each permit.
    #[must_use]
    pub fn lease(mut self, lease: Duration) -> Self {
        self.terms.lease = lease;
        self
    }

    /// As [`Lock::wait`](super::Lock::wait).
    #[must_use]
    pub fn wait(mut self, wait: Duration) -> Self {
        self.terms.wait = Some(wait);
        self
    }

    /// As [`Lock::note`](super::Lock::note).
    #[must_use]
    pub fn note<N>(mut self, note: impl IntoBytes<N>) -> Self {
        self.terms.note = bytes_of(note);
        self
    }

    /// Takes a permit when one is free, after all earlier waiters. Each call is a separate holder.
    ///
    /// # Cancel safety
    /// As [`Lock::acquire`](super::Lock::acquire).
    ///
    /// # Errors
    /// [`LockError::NotAcquired`] when the wait is over, or [`LockError::Store`] if it ends during an outage.
    pub fn acquire(&self) -> impl Future<Output = Result<LockGuard, LockError>> + Send + use<> {
        take_another(self.client.clone(), self.terms.clone(), true)
    }

    /// Takes a permit if one is free.
    ///
    /// # Errors
    /// [`LockError::NotAcquired`] if no permit is free.
    pub fn try_acquire(&self) -> impl Future<Output = Result<LockGuard, LockError>> + Send + use<> {
        take_another(self.client.clone(), self.terms.clone(), false)
    }
}

impl fmt::Debug for Semaphore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Semaphore").field("terms", &self.terms).finish_non_exhaustive()
    }
}

/// Many readers or one writer in the whole swarm, created by [`Client::rw_lock`], which has an example.
///
/// The lock is fair: a reader that comes after a waiting writer waits as well.
pub struct RwLock {
    client: Client,
    terms: LockTerms,
}

impl RwLock {
    /// As [`Lock::lease`](super::Lock::lease).
    #[must_use]
    pub fn lease(mut self, lease: Duration) -> Self {
        self.terms.lease = lease;
        self
    }

    /// As [`Lock::wait`](super::Lock::wait).
    #[must_use]
    pub fn wait(mut self, wait: Duration) -> Self {
        self.terms.wait = Some(wait);
        self
    }

    /// As [`Lock::note`](super::Lock::note).
    #[must_use]
    pub fn note<N>(mut self, note: impl IntoBytes<N>) -> Self {
        self.terms.note = bytes_of(note);
        self
    }

    /// Takes the lock together with other readers. The token is useful if readers write as well.
    ///
    /// # Cancel safety
    /// As [`Lock::acquire`](super::Lock::acquire).
    ///
    /// # Errors
    /// [`LockError::NotAcquired`] when the wait is over, or [`LockError::Store`] if it ends during an outage.
    pub fn read(&self) -> impl Future<Output = Result<LockGuard, LockError>> + Send + use<> {
        let terms = LockTerms { mode: LockMode::Shared, ..self.terms.clone() };
        take_another(self.client.clone(), terms, true)
    }

    /// Takes the lock together with other readers, if no writer holds it or waits for it.
    ///
    /// # Errors
    /// [`LockError::NotAcquired`] if a writer does.
    pub fn try_read(&self) -> impl Future<Output = Result<LockGuard, LockError>> + Send + use<> {
        let terms = LockTerms { mode: LockMode::Shared, ..self.terms.clone() };
        take_another(self.client.clone(), terms, false)
    }

    /// Takes the lock exclusively.
    ///
    /// # Cancel safety
    /// As [`Lock::acquire`](super::Lock::acquire).
    ///
    /// # Errors
    /// [`LockError::NotAcquired`] when the wait is over, or [`LockError::Store`] if it ends during an outage.
    pub fn write(&self) -> impl Future<Output = Result<LockGuard, LockError>> + Send + use<> {
        take_another(self.client.clone(), self.terms.clone(), true)
    }
}

impl fmt::Debug for RwLock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RwLock").field("terms", &self.terms).finish_non_exhaustive()
    }
}

impl Client {
    /// A semaphore that at most `permits` holders hold at the same time. Its permits are holders of the lock of this
    /// name. If clients give different numbers, the smaller one applies while both are present.
    ///
    /// ```
    /// # async fn example(client: roundtable_client::Client)
    /// # -> Result<(), roundtable_client::LockError> {
    /// let downloads = client.semaphore("downloads", 3);
    /// let permit = downloads.acquire().await?;
    /// // At most three of these run in the whole swarm. Each grant has a token of its own, higher than all before.
    /// client.put_fenced(format!("downloads/{}", permit.token()), "begun", permit.token()).await?;
    /// permit.release().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn semaphore<N>(&self, name: impl IntoBytes<N>, permits: u32) -> Semaphore {
        Semaphore {
            client: self.clone(),
            terms: LockTerms::new(bytes_of(name), LockMode::Permit { of: permits }),
        }
    }

    /// A lock for many readers or one writer.
    ///
    /// ```
    /// # async fn example(client: roundtable_client::Client)
    /// # -> Result<(), roundtable_client::LockError> {
    /// let catalogue = client.rw_lock("catalogue");
    /// let (one, other) = (catalogue.read().await?, catalogue.read().await?);
    /// drop((one, other));
    /// let alone = catalogue.write().await?;
    /// client.put_fenced("catalogue/page", "new", alone.token()).await?;
    /// alone.release().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn rw_lock<N>(&self, name: impl IntoBytes<N>) -> RwLock {
        RwLock { client: self.clone(), terms: LockTerms::new(bytes_of(name), LockMode::Exclusive) }
    }
}
