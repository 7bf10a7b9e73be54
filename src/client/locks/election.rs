//! Elections: the holder of a lock is the leader, and its note is what observers see.

use std::fmt;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};

use super::{Client, Error, Held, LockError, LockGuard, LockTerms, take_another, unexpected};
use crate::handle::InternalClient;
use crate::handle::into_bytes::{IntoBytes, bytes_of};
use crate::handle::outage::Outage;
use roundtable_core::id::{FencingToken, Version};
use roundtable_state_machine::{LockMode, LockView, Operation, Query, QueryResult, Reply, Watch};

/// An election, created by [`Client::election`], which has an example.
pub struct Election {
    client: Client,
    terms: LockTerms,
}

/// The current leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leader {
    /// What the leader proclaims.
    pub proclaims: Vec<u8>,
    /// The token of its leadership: higher than that of every earlier leader.
    pub token: FencingToken,
}

impl Election {
    /// As [`Lock::lease`](super::Lock::lease): after the leader crashes, there is no leader for this long.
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

    /// Waits until this candidate leads, and shows `proclaims` to observers.
    ///
    /// # Cancel safety
    /// As [`Lock::acquire`](super::Lock::acquire).
    ///
    /// # Errors
    /// [`LockError::NotAcquired`] when the wait is over, or [`LockError::Store`] if it ends during an outage.
    pub fn campaign<P>(
        &self,
        proclaims: impl IntoBytes<P>,
    ) -> BoxFuture<'static, Result<Leadership, LockError>> {
        let terms = LockTerms { note: bytes_of(proclaims), ..self.terms.clone() };
        let guard = take_another(self.client.clone(), terms, true);
        Box::pin(async { Ok(Leadership { guard: guard.await? }) })
    }

    /// The current leader.
    ///
    /// # Errors
    /// If no answer came before the deadline.
    pub fn leader(&self) -> impl Future<Output = Result<Option<Leader>, Error>> + Send + use<> {
        let client = self.client.clone();
        let name = self.terms.name.clone();
        async move { client.lock_state(name).await.map(leader) }
    }

    /// Streams the leader, now and after each change. Changes in quick succession may be seen as one. Waiting for the
    /// next item is cancel safe.
    ///
    /// A failover is only a pause. An outage longer than the client's deadline gives one [retryable](Error::is_retryable)
    /// error, because the last leader may be gone. When the swarm serves again, the stream goes on with the leader of that
    /// time, even if it is the same. Any other error ends the stream.
    ///
    /// ```no_run
    /// # async fn example(client: roundtable_client::Client) -> Result<(), roundtable_client::Error> {
    /// use futures::StreamExt as _;
    ///
    /// let mut leaders = std::pin::pin!(client.election("scheduler").observe());
    /// while let Some(leader) = leaders.next().await {
    ///     match leader {
    ///         Ok(leader) => println!("the leader is {leader:?}"),
    ///         Err(error) if error.is_retryable() => println!("the leader is unknown for now: {error}"),
    ///         Err(error) => return Err(error),
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn observe(&self) -> impl Stream<Item = Result<Option<Leader>, Error>> + Send + use<> {
        let (client, name) = (self.client.clone(), self.terms.name.clone());
        let begin = move || client.internal().watch_lock(name.clone()).map_ok(leader).boxed();
        stream::unfold(Some((begin(), begin, Outage::default())), async |state| {
            let (mut leaders, begin, mut outage) = state?;
            let item = loop {
                match leaders.next().await? {
                    Ok(leader) => {
                        outage.end();
                        break Ok(leader);
                    }
                    Err(error) if error.may_pass() => {
                        leaders = begin();
                        if let Some(error) = outage.report(error).await {
                            break Err(error);
                        }
                    }
                    Err(error) => return Some((Err(error), None)),
                }
            };
            Some((item, Some((leaders, begin, outage))))
        })
    }
}

#[doc(hidden)]
impl InternalClient<'_> {
    /// Streams a lock, now and after each change of its holders or their notes; `None`: it is free.
    pub fn watch_lock(
        self,
        name: Vec<u8>,
    ) -> impl Stream<Item = Result<Option<LockView>, Error>> + Send + use<> {
        stream::try_unfold(
            (self.client.with_full_quorum_wait(), name, SeenVersion::Nothing),
            |(client, name, seen)| async move {
                let answer = match seen {
                    SeenVersion::Nothing => client.internal().read(Query::Lock { name: name.clone() }).await,
                    SeenVersion::Version(seen) => {
                        client.wait_until(&Watch::Lock { name: name.clone(), seen }).await
                    }
                };
                let QueryResult::Lock(view) = answer? else { return Err(unexpected()) };
                let seen = SeenVersion::Version(view.as_ref().map(|view| view.version));
                Ok(Some((view, (client, name, seen))))
            },
        )
    }
}

enum SeenVersion {
    Nothing,
    Version(Option<Version>),
}

fn leader(view: Option<LockView>) -> Option<Leader> {
    let holder = view?.holders.into_iter().next()?;
    Some(Leader { proclaims: holder.note, token: holder.token? })
}

impl fmt::Debug for Election {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Election").field("terms", &self.terms).finish_non_exhaustive()
    }
}

impl LockGuard {
    /// Changes the note that others see.
    pub(crate) async fn set_note(&self, note: Vec<u8>) -> Result<(), LockError> {
        let session = &self.session;
        let operation = Operation::SetNote { name: session.name.clone(), claim: session.claim, note };
        match session.client.internal().write(operation).await? {
            Reply::Granted { .. } => Ok(()),
            Reply::NotHeld => Err(LockError::Lost),
            _ => Err(unexpected().into()),
        }
    }
}

/// The leadership of an election. Dropping it resigns in the background.
#[must_use = "dropping it resigns"]
pub struct Leadership {
    guard: LockGuard,
}

impl Leadership {
    /// Writes that commit only while this candidate leads.
    pub fn held(&self) -> Held {
        self.guard.held()
    }

    /// The fencing token: higher than that of every earlier leader.
    pub fn token(&self) -> FencingToken {
        self.guard.token()
    }

    /// Changes what observers see.
    ///
    /// # Errors
    /// [`LockError::Lost`] if this leadership is over.
    pub async fn proclaim<P>(&self, proclaims: impl IntoBytes<P>) -> Result<(), LockError> {
        self.guard.set_note(bytes_of(proclaims)).await
    }

    /// As [`LockGuard::lost`].
    pub async fn lost(&self) {
        self.guard.lost().await;
    }

    /// As [`LockGuard::is_held`].
    pub fn is_held(&self) -> bool {
        self.guard.is_held()
    }

    /// Resigns, so that the next candidate leads.
    ///
    /// # Errors
    /// As [`LockGuard::release`].
    pub async fn resign(self) -> Result<(), LockError> {
        self.guard.release().await
    }
}

impl fmt::Debug for Leadership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Leadership").field("guard", &self.guard).finish()
    }
}

impl Client {
    /// The election of this name. Its leader is the holder of the lock of the same name.
    ///
    /// ```
    /// # async fn example(client: roundtable_client::Client)
    /// # -> Result<(), roundtable_client::LockError> {
    /// let election = client.election("scheduler");
    /// let leadership = election.campaign("node-7 at 10.0.0.7:80").await?;
    /// assert_eq!(election.leader().await?.unwrap().token, leadership.token());
    /// leadership.proclaim("node-7 at 10.0.0.7:81").await?;
    /// leadership.held().put("schedule", "nightly").await?;
    /// tokio::select! {
    ///     () = leadership.lost() => {}
    ///     // () = lead() => {}
    /// }
    /// leadership.resign().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn election<N>(&self, name: impl IntoBytes<N>) -> Election {
        Election { client: self.clone(), terms: LockTerms::new(bytes_of(name), LockMode::Exclusive) }
    }
}
