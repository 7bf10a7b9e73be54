//! Keys that live as long as their process. Each has a claim, which the keeper renews like that of a lock.

use std::fmt;
use std::time::Duration;

use futures::future::BoxFuture;

use super::{DEFAULT_LEASE, LockSession, Subject};
use crate::client::{Client, Error, KeyError, KeyErrorKind, ttl_ms, version};
use roundtable_core::id::{FencingToken, Version};
use roundtable_core::state_machine::{MAX_CLAIMS, Operation, RegisterIf, Reply, Watch};
use roundtable_core::sync::lock;
use roundtable_core::wire::Rpc;

/// Pause before a lost key is registered again after a failure.
const RESTORE_PAUSE: Duration = Duration::from_millis(250);

impl<R: Rpc> Client<R> {
    /// Sets a key that lives as long as the returned guard. If the process dies, the key goes after its lease.
    ///
    /// It replaces whatever the key holds, so a restarted process needn't wait for its earlier lease. Watchers see the key
    /// come and go, but no renewal. Readers see the rest of the lease as its time to live. No backup restores it.
    ///
    /// ```no_run
    /// # async fn example(client: roundtable_client::Client) -> Result<(), roundtable_client::KeyError> {
    /// let lease = std::time::Duration::from_secs(5);
    /// let mut me = client.register("web/1", "10.0.0.7:80").lease(lease).await?;
    /// loop {
    ///     me.lost().await;
    ///     me.restore().await?;
    /// }
    /// # }
    /// ```
    pub fn register(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> RegistrationBuilder {
        RegistrationBuilder::new(self.erased(), key.as_ref(), Ok(value.as_ref().to_vec()))
    }
}

/// The options of [`Client::register`]. Await it to register. If you cancel that, or it fails, a key that was written is
/// deleted in the background.
#[derive(Debug)]
#[must_use = "nothing is registered until this is awaited"]
pub struct RegistrationBuilder {
    client: Client,
    key: Vec<u8>,
    value: Result<Vec<u8>, KeyError>,
    lease: Duration,
}

impl RegistrationBuilder {
    pub(in crate::client) fn new(client: Client, key: &[u8], value: Result<Vec<u8>, KeyError>) -> Self {
        Self { client, key: key.to_vec(), value, lease: DEFAULT_LEASE }
    }

    /// Sets how long the key stays after its process falls silent. The client renews the lease after a third of it. From
    /// 100 ms to an hour; default [`DEFAULT_LEASE`].
    pub fn lease(mut self, lease: Duration) -> Self {
        self.lease = lease;
        self
    }
}

impl IntoFuture for RegistrationBuilder {
    type Output = Result<Registration, KeyError>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let session = LockSession::of(self.client.patient(), Subject::Key, self.key, self.lease);
            let mut registration = Registration { session, value: Vec::new(), version: Version(0) };
            registration
                .write(self.value?, RegisterIf::Always)
                .await
                .map_err(|it| registration.failed(it))?;
            Ok(registration)
        })
    }
}

/// A key of [`Client::register`]. Dropping it deletes the key in the background, unless another write has replaced it.
///
/// It is no lock: other clients may see the key gone before [`Registration::lost`] resolves.
#[must_use = "dropping it deletes the key"]
pub struct Registration {
    session: LockSession,
    value: Vec<u8>,
    version: Version,
}

impl Registration {
    /// The key.
    pub fn key(&self) -> &[u8] {
        &self.session.name
    }

    /// The version of the last write by this registration.
    pub fn version(&self) -> Version {
        self.version
    }

    /// Whether the key is registered, as far as the client knows.
    pub fn is_held(&self) -> bool {
        self.session.is_alive()
    }

    /// Waits until a renewal finds the key expired, deleted or replaced, or until none was answered for 5 s more than the
    /// lease. Also resolves after a release. Cancelling it has no effect.
    pub fn lost(&self) -> impl Future<Output = ()> + Send + use<> {
        self.session.lost()
    }

    /// Changes the value. If you cancel the future, the key stays registered with either value.
    ///
    /// # Errors
    /// [`KeyErrorKind::Lost`] if the key has expired, or was deleted or replaced. Otherwise as [`Client::put`].
    pub async fn set(&mut self, value: impl AsRef<[u8]>) -> Result<(), KeyError> {
        match self.write(value.as_ref().to_vec(), RegisterIf::Own).await {
            Err(Error::Conflict { .. }) => Err(self.failed(KeyErrorKind::Lost)),
            written => written.map_err(|error| self.failed(error)),
        }
    }

    /// Registers a lost key again, with its last value. Waits through any outage, and while the key holds what another
    /// client wrote. If you cancel the future, the key may be back for one lease.
    ///
    /// # Errors
    /// If waiting cannot help, as with a revoked ticket.
    pub async fn restore(&mut self) -> Result<(), KeyError> {
        loop {
            let waited = match self.write(self.value.clone(), RegisterIf::OwnOrAbsent).await {
                Ok(()) => return Ok(()),
                Err(Error::Conflict { version }) => {
                    let change = Watch::Key { key: self.key().to_vec(), seen: version };
                    self.session.client.of_all_kinds().wait_until(&change).await
                }
                Err(error) => Err(error),
            };
            match waited {
                Ok(_) | Err(Error::MemoryFull | Error::StorageFull) => {}
                Err(error) if error.is_outage() => {}
                Err(error) => return Err(self.failed(error)),
            }
            tokio::time::sleep(RESTORE_PAUSE).await;
        }
    }

    /// Deletes the key, unless another write has replaced it. Call it before the process exits, which leaves no time for
    /// the background. Cancelling the future is like dropping the guard.
    ///
    /// # Errors
    /// If the swarm did not answer. The key then goes when its lease ends.
    pub async fn release(self) -> Result<(), KeyError> {
        self.session.client.write(self.session.ending()).await.map_err(|error| self.failed(error))?;
        *lock(&self.session.over) = true;
        Ok(())
    }

    async fn write(&mut self, value: Vec<u8>, when: RegisterIf) -> Result<(), Error> {
        let session @ LockSession { client, claim, .. } = &self.session;
        let (key, lease_ms) = (session.name.clone(), ttl_ms(session.lease));
        let operation = Operation::Register { key, value: value.clone(), claim: *claim, lease_ms, when };
        operation.check()?;
        *lock(&session.over) = false;
        let sent = client.now();
        let reply = client.write(operation).await?;
        if reply == Reply::TooManyLocks {
            return Err(Error::Refused(format!("the key's partition has {MAX_CLAIMS} registered keys")));
        }
        self.version = version(reply).inspect_err(|_| client.shared.keeper.lose(claim.number))?;
        self.value = value;
        client.shared.keeper.keep(session, sent, Some(FencingToken::default()), client.now());
        Ok(())
    }

    fn failed(&self, kind: impl Into<KeyErrorKind>) -> KeyError {
        KeyError::new(self.key(), kind)
    }
}

impl fmt::Debug for Registration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Registration")
            .field("key", &String::from_utf8_lossy(self.key()))
            .field("is_held", &self.is_held())
            .finish_non_exhaustive()
    }
}
