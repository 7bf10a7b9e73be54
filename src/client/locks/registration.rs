//! Keys that live as long as their process. Each has a claim, which the `LeaseRenewer` renews like that of a lock.
//!
//! A task *heals* a registration that has lapsed: it registers the key again, unless another client has written it.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::task::JoinSet;

use super::{DEFAULT_LEASE, LockSession, Subject};
use crate::handle::{Client, Error, KeyError, KeyErrorKind, ttl_ms, version};
use roundtable_core::id::{FencingToken, Version};
use roundtable_core::sync::lock;
use roundtable_net::future::boxed;
use roundtable_state_machine::{MAX_CLAIMS, Operation, RegisterIf, Reply, Watch};

/// Pause before a lost key is registered again after a failure.
const RESTORE_PAUSE: Duration = Duration::from_millis(250);

impl Client {
    /// Sets a key that lives as long as the returned guard. If the process dies, the key goes after its lease.
    ///
    /// It replaces whatever the key holds, so a restarted process needn't wait for its earlier lease. Watchers see the key
    /// come and go, but no renewal. Readers see the rest of the lease as its time to live. No backup restores it.
    ///
    /// If the key lapses while the process lives, as in a long pause or outage, it comes back by itself. If another write
    /// replaces or deletes it, it stays lost. An application that calls [`Registration::lost`] or
    /// [`Registration::restore`] decides this itself:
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
        RegistrationBuilder::new(self.clone(), key.as_ref(), Ok(value.as_ref().to_vec()))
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
    heals: bool,
    wait: Duration,
}

impl RegistrationBuilder {
    pub(crate) fn new(client: Client, key: &[u8], value: Result<Vec<u8>, KeyError>) -> Self {
        Self { client, key: key.to_vec(), value, lease: DEFAULT_LEASE, heals: true, wait: Duration::ZERO }
    }

    /// Sets how long the key stays after its process falls silent. The client renews the lease after a third of it. From
    /// 100 ms to an hour; default [`DEFAULT_LEASE`].
    pub fn lease(mut self, lease: Duration) -> Self {
        self.lease = lease;
        self
    }

    /// Sets how long to wait through an outage: by default until the client's deadline, and with [`Duration::MAX`] for ever.
    pub fn wait(mut self, wait: Duration) -> Self {
        self.wait = wait;
        self
    }

    /// Sets whether the key comes back by itself after it has lapsed: no renewal was answered for a lease, and the key is
    /// absent. By default it does, until the application calls [`Registration::lost`] or [`Registration::restore`].
    pub fn healing(mut self, heals: bool) -> Self {
        self.heals = heals;
        self
    }
}

impl IntoFuture for RegistrationBuilder {
    type Output = Result<Registration, KeyError>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let key = Arc::new(RegisteredKey {
                session: LockSession::of(
                    self.client.with_full_quorum_wait(),
                    Subject::Key,
                    self.key,
                    self.lease,
                ),
                value: tokio::sync::Mutex::default(),
                version: AtomicU64::new(0),
                heals: AtomicBool::new(self.heals),
            });
            let value = self.value?;
            let end = self.client.end_of(self.wait);
            let write = |client| boxed(key.write_by(client, Some(value.clone()), RegisterIf::Always));
            if let Err(error) = key.session.client.through_outages(end, Error::is_outage, write).await {
                let may_be_written = error.is_outage() && !*lock(&key.session.over);
                return Err(key.failed(if may_be_written { Error::Unknown } else { error }));
            }
            let mut healer = JoinSet::new();
            if self.heals {
                self.client.spawn_in(&mut healer, Arc::clone(&key).heal());
            }
            Ok(Registration { key, healer })
        })
    }
}

/// A key of [`Client::register`]. Dropping it deletes the key in the background, unless another write has replaced it.
///
/// It is no lock: other clients may see the key gone before [`Registration::lost`] resolves.
#[must_use = "dropping it deletes the key"]
pub struct Registration {
    key: Arc<RegisteredKey>,
    healer: JoinSet<()>,
}

/// What a registration shares with the task that heals it.
struct RegisteredKey {
    session: LockSession,
    /// Locked during each write, so that healing never puts an earlier value over a later one.
    value: tokio::sync::Mutex<Vec<u8>>,
    version: AtomicU64,
    heals: AtomicBool,
}

impl Registration {
    /// The key.
    pub fn key(&self) -> &[u8] {
        &self.key.session.name
    }

    /// The version of the last write by this registration.
    pub fn version(&self) -> Version {
        Version(self.key.version.load(Ordering::Relaxed))
    }

    /// Whether the key is registered, as far as the client knows.
    pub fn is_held(&self) -> bool {
        self.key.session.is_alive()
    }

    /// Waits until a renewal finds the key expired, deleted or replaced, or until none was answered for 5 s more than the
    /// lease. Also resolves after a release. Cancelling it has no effect.
    ///
    /// From this call on, the key no longer comes back by itself: call [`Registration::restore`].
    pub fn lost(&self) -> impl Future<Output = ()> + Send + use<> {
        self.key.stop_healing();
        self.key.session.lost()
    }

    /// Changes the value. If you cancel the future, the key stays registered with either value.
    ///
    /// # Errors
    /// [`KeyErrorKind::Lost`] if the key was deleted or replaced, or has lapsed and doesn't
    /// [come back](RegistrationBuilder::healing). Otherwise as [`Client::put`].
    pub async fn set(&mut self, value: impl AsRef<[u8]>) -> Result<(), KeyError> {
        let when = if self.key.needs_healing() { RegisterIf::OwnOrAbsent } else { RegisterIf::Own };
        match self.key.write(Some(value.as_ref().to_vec()), when).await {
            Err(Error::Conflict { .. }) => Err(self.key.failed(KeyErrorKind::Lost)),
            written => written.map_err(|error| self.key.failed(error)),
        }
    }

    /// Registers a lost key again, with its last value. Waits through any outage, and while the key holds what another
    /// client wrote. If you cancel the future, the key may be back for one lease.
    ///
    /// From this call on, the key no longer comes back by itself.
    ///
    /// # Errors
    /// If waiting cannot help, as with a revoked ticket.
    pub async fn restore(&mut self) -> Result<(), KeyError> {
        self.key.stop_healing();
        loop {
            let waited = match self.key.write(None, RegisterIf::OwnOrAbsent).await {
                Ok(()) => return Ok(()),
                Err(Error::Conflict { version }) => {
                    let change = Watch::Key { key: self.key().to_vec(), seen: version };
                    self.key.session.client.internal().of_all_kinds().wait_until(&change).await
                }
                Err(error) => Err(error),
            };
            match waited {
                Err(error) if !error.may_pass() => return Err(self.key.failed(error)),
                _ => tokio::time::sleep(RESTORE_PAUSE).await,
            }
        }
    }

    /// Deletes the key, unless another write has replaced it. Cancelling the future is like dropping the guard.
    ///
    /// # Errors
    /// If the swarm did not answer. The key then goes when its lease ends.
    pub async fn release(mut self) -> Result<(), KeyError> {
        self.key.stop_healing();
        self.healer.abort_all();
        // An attempt at healing must not come after the delete.
        let _no_write = self.key.value.lock().await;
        let session = &self.key.session;
        session.client.internal().write(session.ending()).await.map_err(|error| self.key.failed(error))?;
        *lock(&session.over) = true;
        Ok(())
    }
}

impl Drop for Registration {
    /// The healer shares the claim, and its task ends only later.
    fn drop(&mut self) {
        self.key.stop_healing();
        self.key.session.abandon();
    }
}

impl RegisteredKey {
    /// Registers the key with a new value, or else with its last.
    async fn write(&self, value: Option<Vec<u8>>, when: RegisterIf) -> Result<(), Error> {
        self.write_by(self.session.client.clone(), value, when).await
    }

    async fn write_by(&self, client: Client, value: Option<Vec<u8>>, when: RegisterIf) -> Result<(), Error> {
        let mut last = self.value.lock().await;
        let value = value.unwrap_or_else(|| last.clone());
        let session @ LockSession { claim, .. } = &self.session;
        let key = session.name.clone();
        let lease_ms = ttl_ms(session.lease);
        let operation = Operation::Register { key, value: value.clone(), claim: *claim, lease_ms, when };
        operation.check()?;
        let sent = client.internal().now();
        let reply = session.claiming(boxed(client.internal().write(operation))).await?;
        match reply {
            Reply::TooManyLocks => {
                return Err(Error::Refused(format!("the key's partition has {MAX_CLAIMS} registered keys")));
            }
            Reply::Conflict { version: Some(_) } => self.stop_healing(),
            _ => {}
        }
        let version = version(reply)
            .inspect_err(|_| client.shared.keeper.lose(claim.number, client.internal().now()))?;
        self.version.store(version.0, Ordering::Relaxed);
        *last = value;
        client.shared.keeper.keep(session, sent, Some(FencingToken::default()), client.internal().now());
        Ok(())
    }

    fn stop_healing(&self) {
        self.heals.store(false, Ordering::Relaxed);
    }

    fn needs_healing(&self) -> bool {
        self.heals.load(Ordering::Relaxed)
            && self.session.trust.borrow().has_lapsed(self.session.client.internal().now())
    }

    /// Registers the key again whenever it has lapsed, until it is lost otherwise or the application takes over.
    async fn heal(self: Arc<Self>) {
        let mut trust = self.session.trust.clone();
        let why = loop {
            if trust.wait_for(|trust| trust.lost).await.is_err() || !self.heals.load(Ordering::Relaxed) {
                return;
            }
            if !self.needs_healing() {
                // `set` may just have brought it back.
                if self.session.is_alive() {
                    continue;
                }
                break "another write has deleted or replaced it".to_owned();
            }
            match self.write(None, RegisterIf::OwnOrAbsent).await {
                Err(Error::Closed) => return,
                Err(error) if !error.may_pass() => break error.to_string(),
                _ => tokio::time::sleep(RESTORE_PAUSE).await,
            }
        };
        let key = String::from_utf8_lossy(&self.session.name);
        tracing::warn!(?key, why, "a registered key is lost, and doesn't come back by itself");
    }

    fn failed(&self, kind: impl Into<KeyErrorKind>) -> KeyError {
        KeyError::new(&self.session.name, kind)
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
