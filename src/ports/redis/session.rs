//! What the server knows of a connection.
//!
//! A connection plans its commands before they run, and `SELECT` decides what the next ones mean. So planning waits in two
//! cases. Until the server knows that the swarm has databases, it asks before each `SELECT`. And after an `EXEC` with a
//! `SELECT`, the connection must know whether that has run.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::watch;

use super::budget::{ARGUMENT_BYTES, Budget, MAX_COMMAND_BYTES, Share, no_memory};
use super::plan::{HasRun, Plan, Watched};
use super::reply::{Protocol, Reply};
use super::server::{ClientInfo, Password, ServerState, Subscriber};
use roundtable_client::internal::Bearer;
use roundtable_core::access::AccessList;
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;
use roundtable_state_machine::Database;

/// Time in which a client must give the password.
const LOGIN_LIMIT: Duration = Duration::from_secs(10);

/// Commands that wait for `EXEC`.
#[derive(Debug)]
pub(super) struct Queue {
    pub(super) commands: Vec<Vec<Vec<u8>>>,
    /// Memory of all that were sent.
    bytes: usize,
    pub(super) memory: Share,
    /// One was refused, so none will run.
    pub(super) refused: bool,
}

impl Queue {
    pub(super) fn new(budget: &Budget) -> Self {
        Self { commands: Vec::new(), bytes: 0, memory: budget.share(), refused: false }
    }

    /// Adds a command. All together may take [`MAX_COMMAND_BYTES`].
    pub(super) fn push(&mut self, words: Vec<Vec<u8>>) -> Result<(), Reply> {
        self.bytes += words.iter().map(|word| word.len() + ARGUMENT_BYTES).sum::<usize>();
        if self.bytes > MAX_COMMAND_BYTES {
            return Err(Reply::error(format!(
                "the commands of a transaction are too long together: at most {} MiB",
                MAX_COMMAND_BYTES >> 20
            )));
        }
        self.memory.try_hold_requests(self.bytes).then(|| self.commands.push(words)).ok_or_else(no_memory)
    }
}

/// An `EXEC` whose commands are being planned.
#[derive(Debug)]
pub(super) struct Planning {
    pub(super) commands: std::vec::IntoIter<Vec<Vec<u8>>>,
    pub(super) steps: Vec<Arc<Plan>>,
    pub(super) watched: Watched,
    /// What was selected before the first command.
    pub(super) before: Selected,
    /// Times to live count from then.
    pub(super) now_us: u64,
    pub(super) memory: Share,
    pub(super) most_bytes: usize,
}

/// What the `SELECT`s of a connection have done.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Selected {
    pub(super) database: Database,
    /// The last one has failed.
    pub(super) has_failed: bool,
}

/// A connection, as its client has set it up.
#[derive(Debug)]
pub(super) struct Session {
    pub(super) shared: Arc<ServerState>,
    pub(super) id: u64,
    pub(super) peer: SocketAddr,
    pub(super) local: SocketAddr,
    pub(super) began: Timestamp,
    pub(super) now: Timestamp,
    pub(super) protocol: Protocol,
    pub(super) name: Vec<u8>,
    /// Name and version of the client's library.
    pub(super) library: [Vec<u8>; 2],
    /// Whether its first command after the greeting was `SENTINEL`. Then `INFO` calls the server a sentinel, as
    /// `StackExchange.Redis` demands. That client's connections for data begin with `CLIENT` or `CONFIG`.
    pub(super) seeks_sentinel: Option<bool>,
    /// The port has no password, and doesn't serve the client's account. Only a ticket lets the client in.
    pub(super) is_stranger: bool,
    has_password: bool,
    /// The tickets that it may give as a password.
    pub(super) tickets: Option<watch::Receiver<Arc<AccessList>>>,
    /// The one that it has given.
    pub(super) bearer: Option<Bearer>,
    /// Since when it has not given the password.
    untrusted_since: Timestamp,
    /// What was sent since `MULTI`.
    pub(super) queue: Option<Queue>,
    pub(super) planning: Option<Box<Planning>>,
    pub(super) watched: Watched,
    pub(super) watched_memory: Share,
    /// Memory of transactions that were planned, and are not answered yet.
    pub(super) running: Vec<Share>,
    pub(super) selected: Selected,
    /// The database that a `SELECT` in the last `EXEC` has chosen. It takes effect if that transaction has run.
    pub(super) selecting: Option<(Selected, HasRun)>,
    /// While the client listens to channels.
    pub(super) subscriber: Option<Subscriber>,
    /// Close the connection after the next answer.
    pub(super) ends: bool,
}

impl Session {
    pub(super) fn new(shared: Arc<ServerState>, peer: SocketAddr, local: SocketAddr, now: Timestamp) -> Self {
        Self {
            id: shared.counters.sessions.fetch_add(1, Ordering::Relaxed) + 1,
            watched_memory: shared.budget.share(),
            running: Vec::new(),
            selected: Selected::default(),
            selecting: None,
            shared,
            peer,
            local,
            began: now,
            now,
            protocol: Protocol::default(),
            name: Vec::new(),
            library: Default::default(),
            seeks_sentinel: None,
            is_stranger: false,
            has_password: false,
            tickets: None,
            bearer: None,
            untrusted_since: now,
            queue: None,
            planning: None,
            watched: Watched::new(),
            subscriber: None,
            ends: false,
        }
    }

    /// A session without a connection, for the commands that a script calls.
    pub(super) fn of_script(shared: Arc<ServerState>) -> Self {
        let address = shared.address;
        let now = shared.started;
        Self::new(shared, address, address, now)
    }

    /// The client has sent this command.
    pub(super) fn note_command(&mut self, name: &str) {
        if self.seeks_sentinel.is_none() && !["auth", "hello", "ping"].contains(&name) {
            self.seeks_sentinel = Some(name == "sentinel");
        }
        self.shared.counters.commands.fetch_add(1, Ordering::Relaxed);
    }

    /// Whether the client may use the data.
    pub(super) fn is_trusted(&self) -> bool {
        self.has_password || (self.shared.password.is_none() && !self.is_stranger)
    }

    /// The error for a client that is not trusted. A port with a password gives the `usual` text of Redis.
    pub(super) fn no_auth(&self, usual: &str) -> Reply {
        if !self.is_stranger {
            return Reply::Error(format!("NOAUTH {usual}"));
        }
        let ticket = if self.tickets.is_some() {
            "Give a ticket from `roundtable ticket --rights write` as the password, or start"
        } else {
            "Start"
        };
        Reply::Error(format!(
            "NOAUTH Authentication required. This port has no password, so it serves only clients that the system shows \
             to be of its own account. {ticket} the port with --redis-password-file or --redis-all-accounts."
        ))
    }

    /// How long the server still waits for the password; `None`: it needs none.
    pub(super) fn time_to_log_in(&self) -> Option<Duration> {
        (!self.is_trusted()).then(|| LOGIN_LIMIT.saturating_sub(self.now.since(self.untrusted_since)))
    }

    /// Checks a password or a ticket; a server without a password takes any other word, except from a stranger.
    pub(super) fn log_in(&mut self, password: &[u8]) -> bool {
        match &self.shared.password {
            _ if self.ends => return false,
            Some(expected) if *expected == Password::new(password) => self.bearer = None,
            _ if Bearer::may_be(password) => {
                let Some(bearer) = self.tickets.clone().and_then(|tickets| Bearer::of(password, tickets))
                else {
                    // Checking a ticket takes too long to do it for a whole pipeline.
                    self.ends = true;
                    return false;
                };
                let id = bearer.id;
                if self.bearer.replace(bearer).is_none_or(|before| before.id != id) {
                    self.subscriber = None;
                }
            }
            Some(_) => return false,
            None if self.is_stranger => return false,
            None => self.bearer = None,
        }
        self.has_password = true;
        true
    }

    /// Forgets what the client has set up.
    pub(super) fn reset(&mut self) {
        self.protocol = Protocol::default();
        self.name.clear();
        self.has_password = false;
        self.bearer = None;
        self.untrusted_since = self.now;
        self.queue = None;
        self.unwatch();
        self.subscriber = None;
        self.selected = Selected::default();
    }

    /// Selects a database. After an error, no command uses data.
    pub(super) fn select(&mut self, database: Result<Database, Reply>) -> Result<(), Reply> {
        self.selected.has_failed = true;
        self.selected = Selected { database: database?, has_failed: false };
        Ok(())
    }

    /// Applies a `SELECT` in the last `EXEC`, now that its outcome is known.
    pub(super) fn end_selecting(&mut self) {
        let Some((selected, has_run)) = self.selecting.take() else { return };
        match has_run.get() {
            Some(true) => self.selected = selected,
            Some(false) => {}
            // Redis would have run it, so the client may have sent its next commands for the new database.
            None => self.selected.has_failed = true,
        }
        self.describe();
    }

    /// Shows other clients what the connection is like now, with all fields that Redis has: some clients want each.
    pub(super) fn describe(&self) {
        let Self { id, peer, local, began, protocol, selected, .. } = *self;
        let [name, library, version] =
            [&self.name, &self.library[0], &self.library[1]].map(|it| String::from_utf8_lossy(it));
        let [channels, shards, patterns] = self.subscriptions();
        let is_subscriber = self.subscriber.is_some();
        let database = selected.database;
        let protocol = protocol as u8;
        let flags = if is_subscriber { 'P' } else { 'N' };
        let rest = format!(
            "idle=0 flags={flags} db={database} sub={channels} psub={patterns} ssub={shards} multi=-1 qbuf=0 qbuf-free=0 \
             argv-mem=0 multi-mem=0 rbs=0 rbp=0 obl=0 oll=0 omem=0 tot-mem=0 events=r cmd=client|info user=default \
             redir=-1 resp={protocol} lib-name={library} lib-ver={version}"
        );
        let fields = [format!("id={id} addr={peer} laddr={local} fd=0 name={name}"), rest];
        lock(&self.shared.descriptions).insert(id, ClientInfo { began, is_subscriber, fields });
    }

    /// As [`Subscriber::counts`].
    pub(super) fn subscriptions(&self) -> [usize; 3] {
        self.subscriber.as_ref().map_or([0; 3], Subscriber::counts)
    }

    /// Stops watching keys, and returns them.
    pub(super) fn unwatch(&mut self) -> Watched {
        self.watched_memory.resize(0);
        std::mem::take(&mut self.watched)
    }

    /// Whether the client is a RESP2 subscriber. It may then send only a few commands, because it couldn't tell other
    /// replies from messages.
    pub(super) fn only_listens(&self) -> bool {
        self.subscriber.is_some() && self.protocol == Protocol::Resp2
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        lock(&self.shared.descriptions).remove(&self.id);
    }
}
