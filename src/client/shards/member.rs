//! A member of a pool: it joins, follows the other members, and leaves in order.

use std::convert::Infallible;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, OptionFuture, join, try_join};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::sync::CancellationToken;

use super::error::is_final;
use super::failures::Failures;
use super::inbox::Inbox;
use super::link::Link;
use super::owner::tend;
use super::plan::{Membership, Plan};
use super::pool::{Note, Pool, checked};
use super::rules::member_of;
use super::watched::Watched;
use super::{DEFAULT_SHARDS, RETRY_PAUSE, Shard, ShardError, ShardResult};
use crate::handle::{Client, Error, ttl_ms};
use crate::locks::{DEFAULT_LEASE, LockError, LockGuard};
use crate::routing::call::unexpected;
use roundtable_core::id::NodeId;
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;
use roundtable_net::Rpc as _;
use roundtable_net::future::{Boxed, boxed};
use roundtable_state_machine::{LimitError, LockView};
use roundtable_state_machine::{MAX_HOLDERS, MAX_LEASE_MS, MIN_LEASE_MS, QueryResult, Watch};
use tracing::warn;

/// The default of [`Serve::handover`].
pub(super) const DEFAULT_HANDOVER: Duration = Duration::from_secs(10);
/// The longest name of a member. With it, a note still fits a lock.
pub(super) const MAX_MEMBER_NAME_BYTES: usize = 900;
/// The ring changes once the members have not changed for this long. So members that start together move a shard once.
const SETTLE: Duration = Duration::from_millis(300);
/// The ring changes after this time, also if members keep coming and going.
const MAX_SETTLE: Duration = Duration::from_secs(2);
/// Each member fetches the memberships of all. Together they give their leader this long for each membership that it
/// sends.
const TIME_PER_MEMBERSHIP: Duration = Duration::from_micros(4);
/// How long a leaving member serves a shard that no other member asks for.
const SUCCESSOR_WAIT: Duration = Duration::from_secs(3);
/// How long a leaving member tries to send its last results.
const LAST_RESULTS: Duration = Duration::from_secs(3);
/// How often a member checks which shards it declines.
const NOTE_INTERVAL: Duration = Duration::from_millis(500);

type Function = Arc<dyn Fn(Shard) -> Boxed<'static, ShardResult> + Send + Sync>;
type Report = Box<dyn Fn(u32, &(dyn std::error::Error + 'static)) + Send + Sync>;

/// The options of [`Shards::serve`](super::Shards::serve). Await it to serve; it returns when the member has left, or if
/// it cannot go on, as with a revoked ticket. It fails if it cannot join [in time](Serve::wait), and
/// rides out all later outages.
///
/// Dropping the future cancels the functions, and frees their shards. To let them save first, use [`Serve::until`]. If
/// one of them fails then, the result is [`ShardError::NotSaved`].
///
/// With the client of a node, the member also leaves in order when that node stops or leaves. The node waits for that, for
/// up to a minute.
#[must_use = "nothing is served until this is awaited"]
pub struct Serve {
    pool: Pool,
    terms: Terms,
    count: Option<u32>,
    name: Option<String>,
    wait: Duration,
    until: Boxed<'static, ()>,
}

/// How a member runs its shards.
pub(super) struct Terms {
    pub(super) function: Function,
    pub(super) lease: Duration,
    pub(super) handover: Duration,
    pub(super) report: Report,
    pub(super) takes_requests: bool,
}

impl Serve {
    pub(super) fn new(pool: Pool, function: Function) -> Self {
        let name = String::from_utf8_lossy(&pool.prefix).into_owned();
        let report: Report =
            Box::new(move |shard, error| warn!(pool = name, shard, %error, "a shard was given up"));
        let terms = Terms {
            function,
            lease: DEFAULT_LEASE,
            handover: DEFAULT_HANDOVER,
            report,
            takes_requests: true,
        };
        Self {
            pool,
            terms,
            count: None,
            name: None,
            wait: Duration::ZERO,
            until: boxed(std::future::pending()),
        }
    }

    /// Sets the number of shards, from 1 to 4,096. The first member decides it, by default 64. A later member that names
    /// another number is refused: see [`Shards::set_count`](super::Shards::set_count).
    pub fn count(mut self, shards: u32) -> Self {
        self.count = Some(shards);
        self
    }

    /// Sets how long the shards of this member have no owner after it has crashed. As [`Lock::lease`](crate::Lock::lease).
    pub fn lease(mut self, lease: Duration) -> Self {
        self.terms.lease = lease;
        self
    }

    /// Sets how long to wait through an outage to join: by default until the client's deadline, and with [`Duration::MAX`]
    /// for ever.
    pub fn wait(mut self, wait: Duration) -> Self {
        self.wait = wait;
        self
    }

    /// Sets how long a function may take to return once its shard moves; default 10 s. Then it is cancelled.
    pub fn handover(mut self, limit: Duration) -> Self {
        self.terms.handover = limit;
        self
    }

    /// Sets what [`Owner::name`](super::Owner::name) shows of this member, up to 900 bytes; by default a random number.
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.name = Some(name.into());
        self
    }

    /// Calls `report` with the number of a shard whose function has failed, panicked or was cancelled, and the reason. By
    /// default these are logged as warnings.
    pub fn on_error(
        mut self,
        report: impl Fn(u32, &(dyn std::error::Error + 'static)) + Send + Sync + 'static,
    ) -> Self {
        self.terms.report = Box::new(report);
        self
    }

    /// Leaves the pool in order when `signal` resolves, such as `shutdown_signal()`: each function may save before its
    /// shard moves, and no request fails.
    pub fn until(mut self, signal: impl Future + Send + 'static) -> Self {
        self.until = boxed(signal.map(drop));
        self
    }

    /// Tells callers at once that the functions read no requests.
    #[doc(hidden)]
    pub fn without_requests(mut self) -> Self {
        self.terms.takes_requests = false;
        self
    }

    /// Serves until the application's signal, or until the client's own node ends.
    async fn run(mut self) -> Result<(), ShardError> {
        let Some(node) = self.pool.client.internal().rpc().node_end() else {
            return boxed(self.serve()).await;
        };
        let ends_with_node = Arc::new(AtomicBool::new(false));
        let signal = self.until;
        let watched = node.clone();
        let flag = Arc::clone(&ends_with_node);
        self.until = boxed(async move {
            tokio::select! {
                biased;
                () = signal => {}
                () = watched.begun() => flag.store(true, Ordering::Relaxed),
            }
        });
        let served = node.delay(boxed(self.serve())).await;
        if ends_with_node.load(Ordering::Relaxed) {
            // An application may end with the first of the two, and the node has yet to hand its data over.
            node.finished().await;
        }
        served
    }

    async fn serve(self) -> Result<(), ShardError> {
        let Self { pool, terms, count: named, name, wait, until } = self;
        let mut joining = Joining { client: pool.client.clone(), end: pool.client.end_of(wait), until };
        let wanted = checked(named.unwrap_or(DEFAULT_SHARDS))?;
        let takes_requests = terms.takes_requests;
        let secret = pool.random();
        let number = member_of(secret);
        let name = name.unwrap_or_else(|| format!("{:08x}", number >> 96));
        check(&name, terms.lease)?;
        let create = |client| {
            let pool = pool.through(client);
            boxed(async move { pool.create(wanted).await })
        };
        let Some(count) = joining.run(create).await? else { return Ok(()) };
        if let Some(named) = named.filter(|named| *named != count.get()) {
            return Err(ShardError::OtherCount { pool: count.get(), named });
        }
        let (inbox, results) = Inbox::new(count);
        let inbox = Arc::new(inbox);
        let link = Link { pool: pool.clone(), secret, node: Arc::new(Watched::new(None)) };
        if takes_requests {
            // If no node takes the queue now, the link goes on searching.
            link.open(&inbox).await;
        }
        let note = Note { member: number, count, node: None, name };
        let member = Arc::new(Member {
            pool,
            terms,
            node: Arc::clone(&link.node),
            state: Watched::new(MemberState {
                plan: Plan::new(&[], &note),
                phase: Phase::Serving,
                has_membership: true,
            }),
            note,
            failures: Mutex::default(),
            handovers: AtomicU64::new(0),
            unsaved: OnceLock::new(),
            inbox: Arc::clone(&inbox),
        });
        // A task of its own, since every request passes through it.
        let mut traffic = JoinSet::new();
        let closing = CancellationToken::new();
        if takes_requests {
            let closing = closing.clone();
            traffic.spawn(boxed(async move {
                let link = &link;
                join(async move { link.receive(&inbox, &closing).await }, link.answer(results)).await;
            }));
        }
        let served = member.serve(joining).await;
        closing.cancel();
        drop(timeout(LAST_RESULTS, traffic.join_next()).await);
        served
    }
}

/// What ends a member's wait to join.
struct Joining {
    client: Client,
    end: Option<Timestamp>,
    /// The signal of [`Serve::until`].
    until: Boxed<'static, ()>,
}

impl Joining {
    /// Runs a step through outages. `None`: the signal came first.
    async fn run<'a, T>(
        &mut self,
        step: impl Fn(Client) -> Boxed<'a, Result<T, ShardError>>,
    ) -> Result<Option<T>, ShardError> {
        let is_outage = |error: &_| matches!(error, ShardError::Store(cause) if cause.is_outage());
        tokio::select! {
            biased;
            done = self.client.through_outages(self.end, is_outage, step) => done.map(Some),
            () = &mut self.until, if self.end.is_some_and(|end| self.client.internal().now() < end) => Ok(None),
        }
    }
}

/// The pause between two looks at a list of so many memberships, if it matters. Without it, the members of a large pool
/// would fetch the list for each one that joins, and their leader would have no time for their renewals. So a pool of
/// 1,000 may take 4 s to notice that a member has joined or gone, and a pool of 4,096 a minute.
fn look_pause(memberships: usize) -> Option<Duration> {
    Some(TIME_PER_MEMBERSHIP * u32::try_from(memberships * memberships).unwrap_or(u32::MAX))
        .filter(|pause| *pause > SETTLE / 10)
}

/// Checks the limits of a member before it writes anything.
fn check(name: &str, lease: Duration) -> Result<(), Error> {
    if name.len() > MAX_MEMBER_NAME_BYTES {
        let size = name.len();
        let limit = MAX_MEMBER_NAME_BYTES;
        return Err(LimitError::TooLarge { what: "member's name", size, limit }.into());
    }
    if (MIN_LEASE_MS..=MAX_LEASE_MS).contains(&ttl_ms(lease)) {
        Ok(())
    } else {
        Err(LimitError::Lease.into())
    }
}

impl IntoFuture for Serve {
    type Output = Result<(), ShardError>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

impl fmt::Debug for Serve {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Serve").field("pool", &self.pool).field("count", &self.count).finish_non_exhaustive()
    }
}

/// What the tasks of a member share.
pub(super) struct Member {
    pub(super) pool: Pool,
    pub(super) terms: Terms,
    /// Without its node, which may change.
    pub(super) note: Note,
    pub(super) node: Arc<Watched<Option<NodeId>>>,
    pub(super) state: Watched<MemberState>,
    pub(super) inbox: Arc<Inbox>,
    pub(super) failures: Mutex<Failures>,
    /// How often it has taken a shard over.
    pub(super) handovers: AtomicU64,
    /// The first failure of a function while the member leaves.
    pub(super) unsaved: OnceLock<ShardError>,
}

/// What decides which shards a member takes and keeps.
pub(super) struct MemberState {
    pub(super) plan: Plan,
    pub(super) phase: Phase,
    /// Without its membership lock a member takes no shard, because their number may change.
    pub(super) has_membership: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    Serving,
    /// The member takes no more shards, and keeps each until its successor asks for it.
    Leaving,
    /// The member gives up its shards, with or without a successor.
    Ending,
}

impl Member {
    async fn serve(self: Arc<Self>, mut joining: Joining) -> Result<(), ShardError> {
        let Some(membership) = joining.run(|client| boxed(self.join(client))).await? else { return Ok(()) };
        let mut shards = JoinSet::new();
        for shard in 0..self.note.count.get() {
            shards.spawn(boxed(tend(Arc::clone(&self), shard)));
        }
        let tending = async {
            while let Some(ended) = shards.join_next().await {
                ended.unwrap_or_else(|error| Err(Error::Refused(error.to_string())))?;
            }
            Ok(())
        };
        let served = tokio::select! {
            biased;
            ended = try_join(tending, self.stay(membership, joining.until)) => ended.map(drop),
            error = self.follow() => Err(error),
            never = self.end_without_successors() => match never {},
        };
        shards.shutdown().await;
        served?;
        self.unsaved.get().cloned().map_or(Ok(()), Err)
    }

    /// Takes a share of the membership lock. The number of shards can't change while any member has one.
    async fn join(&self, client: Client) -> Result<LockGuard, ShardError> {
        let membership = self
            .share(self.pool.members_lock(), self.membership_note(), client.internal().deadline())
            .await?;
        match self.pool.through(client).count().await? {
            Some(count) if count != self.note.count => {
                // If the release fails, the lease ends.
                drop(membership.release().await);
                Err(ShardError::OtherCount { pool: count.get(), named: self.note.count.get() })
            }
            _ => Ok(membership),
        }
    }

    /// Holds one of the pool's shared locks.
    pub(super) async fn share(
        &self,
        name: Vec<u8>,
        note: String,
        wait: Duration,
    ) -> Result<LockGuard, Error> {
        let lock = self.pool.client.with_full_quorum_wait().rw_lock(name);
        let lock = lock.lease(self.terms.lease).note(note).wait(wait);
        lock.read().await.map_err(|error| match error {
            LockError::Store(error) => error,
            LockError::Lost => Error::TimedOut,
            LockError::Full | LockError::NotAcquired { .. } | LockError::Reentrant => {
                Error::Refused(format!(
                    "the pool has its {MAX_HOLDERS} members, or another program holds its lock `members`"
                ))
            }
        })
    }

    /// The note that this member's membership lock should have now.
    fn membership_note(&self) -> String {
        let now = self.pool.client.internal().now();
        let mut failures = lock(&self.failures);
        failures.forget(now, |shard| self.inbox.is_served(shard));
        let declined = failures.declined(now);
        let is_out = self.state.get().plan.steps_out(&declined);
        Membership { note: self.note.clone(), declined: Some(declined), is_out }.to_string()
    }

    /// Rewrites the note on the membership lock when the declined shards change. `stored` is the note that the swarm
    /// has; `None` if that is unknown, as after a failed write.
    async fn update_note(&self, membership: &LockGuard, mut stored: Option<String>) -> Infallible {
        loop {
            sleep(NOTE_INTERVAL).await;
            let note = self.membership_note();
            if stored.as_ref() != Some(&note) {
                stored = boxed(membership.set_note(note.clone().into())).await.ok().map(|()| note);
            }
        }
    }

    /// Stays a member until the signal comes, and then leaves.
    async fn stay(&self, mut membership: LockGuard, until: Boxed<'static, ()>) -> Result<(), ShardError> {
        let mut stored = Some(self.membership_note());
        let mut report = None;
        let keeping = async {
            loop {
                tokio::select! {
                    biased;
                    () = membership.lost() => self.state.change(|state| state.has_membership = false),
                    never = self.update_note(&membership, stored.take()) => match never {},
                }
                // The lost claim is released only after that, so others may see no gap.
                match boxed(self.join(self.pool.client.clone())).await {
                    Ok(again) => {
                        membership = again;
                        self.state.change(|state| state.has_membership = true);
                    }
                    Err(
                        error @ (ShardError::Store(Error::Denied(_) | Error::Revoked | Error::Closed)
                        | ShardError::OtherCount { .. }),
                    ) => return error,
                    Err(_) => sleep(RETRY_PAUSE).await,
                }
            }
        };
        tokio::select! {
            biased;
            () = until => {}
            error = keeping => return Err(error),
            never = self.keep_report(&mut report) => match never {},
        }
        self.state.change(|state| state.phase = Phase::Leaving);
        // If a release fails, the lease ends.
        let released = join(membership.release(), OptionFuture::from(report.map(LockGuard::release)));
        drop(timeout(SUCCESSOR_WAIT, boxed(released)).await);
        Ok(())
    }

    /// Lets a leaving member end when no other is left, or none has asked for its shards in time.
    async fn end_without_successors(&self) -> Infallible {
        self.state.until(|state| state.phase == Phase::Leaving).await;
        drop(timeout(SUCCESSOR_WAIT, self.state.until(|state| !state.plan.has_members())).await);
        self.state.change(|state| state.phase = Phase::Ending);
        std::future::pending().await
    }

    /// Keeps the plan in step with the memberships. Returns only if it cannot go on.
    async fn follow(&self) -> ShardError {
        let (seen, mut members) = watch::channel(None::<LockView>);
        let watching = async {
            loop {
                let version = seen.borrow().as_ref().map(|lock| lock.version);
                let change = Watch::Lock { name: self.pool.members_lock(), seen: version };
                match self.pool.client.wait_until(&change).await {
                    Ok(QueryResult::Lock(lock)) => {
                        let pause = look_pause(lock.as_ref().map_or(0, |lock| lock.holders.len()));
                        seen.send_replace(lock);
                        OptionFuture::from(pause.map(sleep)).await;
                    }
                    Ok(_) => return unexpected().into(),
                    Err(error) if is_final(&error) => return error.into(),
                    Err(_) => sleep(RETRY_PAUSE).await,
                }
            }
        };
        let settling = async {
            loop {
                // The sender lives as long as this loop.
                drop(members.changed().await);
                let until = Instant::now() + MAX_SETTLE;
                while timeout_at(until.min(Instant::now() + SETTLE), members.changed()).await.is_ok() {}
                let memberships = Membership::all(members.borrow_and_update().as_ref());
                let count = self.note.count;
                if let Some(first) = memberships
                    .first()
                    .map(|membership| &membership.note)
                    .filter(|first| first.count != count)
                {
                    return ShardError::OtherCount { pool: first.count.get(), named: count.get() };
                }
                let plan = Plan::new(&memberships, &self.note);
                self.state.change(|state| state.plan = plan);
            }
        };
        tokio::select! {
            biased;
            error = watching => error,
            error = settling => error,
        }
    }
}
