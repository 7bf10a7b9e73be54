//! Plans: what `commands` makes of a client's words, and what `execution` runs.

mod remote;
mod slot;
mod update;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use super::reply::Reply;
use super::scripts::{Invocation, ScriptCommand};
pub(super) use remote::Remote;
use roundtable_client::internal::{ClaimTerms, LockGrant};
use roundtable_state_machine::logged::Kind;
use roundtable_state_machine::{Claim, Condition, Database, Key};
use roundtable_wire::{ChannelMessage, Topic, TopicKind};
pub(super) use slot::{MAX_RANGE_BYTES, Slot, memory_of};
pub(super) use update::{OnHead, OnKeys, Single, Update};

/// What is to be done for a command.
#[derive(Debug)]
pub(super) enum Plan {
    /// Nothing more: this is the answer.
    Answer(Reply),
    /// Change or read its keys, all at once.
    Update(Update),
    /// An update that waits while its answer would be nil. Transactions and scripts don't wait.
    Blocking(Update, BlockedOn),
    /// Run the parts and `join` their replies. They are one transaction, unless they exceed its limits.
    Split { parts: Vec<Update>, join: fn(Vec<Reply>) -> Reply },
    /// Ask or change all partitions.
    Server(ServerCommand),
    /// Note the versions that these keys have now.
    Watch(Watched),
    /// Run all commands atomically. Record in `has_run` whether they ran.
    Transaction { transaction: Arc<RedisTransaction>, has_run: HasRun },
    /// Run a script, as a transaction.
    Script(Invocation, Arc<dyn Planner>),
    /// Look for scripts, or change which ones are known.
    Scripts(ScriptCommand),
    /// Take a lock.
    Lock(ClaimTerms),
    /// Renew a lock that is still held.
    Renew { name: Vec<u8>, claim: Claim },
    /// Let the whole transaction commit only while the grant holds its lock, and run the update.
    Holding(Arc<LockGrant>, Option<Update>),
    /// Release a lock.
    Unlock { name: Vec<u8>, claim: Claim },
    /// Answer when messages arrive, also those about keys if `events`.
    Subscribed { events: bool, reply: Reply },
}

/// A command that is not about the keys that it names.
#[derive(Debug, Clone)]
pub(super) enum ServerCommand {
    /// One page of the keys that fit a pattern, and have a kind of value.
    Scan { database: Database, cursor: u64, count: usize, pattern: Vec<u8>, kind: Option<Kind> },
    /// The keys that fit a pattern.
    Keys { database: Database, pattern: Vec<u8> },
    /// Any key.
    RandomKey(Database),
    /// The number of keys.
    Size(Database),
    /// Delete the keys of a database; `None`: of all.
    Flush(Option<Database>),
    /// `INFO`: reply with this text, plus the selected sections, for which nodes must be asked.
    Info { text: String, memory: bool, keyspace: bool },
    /// These settings, and `maxmemory`.
    Settings(Vec<(Reply, Reply)>),
    /// The number of other members that certainly have the client's writes.
    Replicas,
    /// Send a message.
    Publish(ChannelMessage),
    /// How many subscribers would get this message.
    Receivers(ChannelMessage),
    /// How many subscribers each of these has.
    Subscribers(Vec<Topic>),
    /// The channels of this kind that fit the pattern.
    Channels(TopicKind, Option<Vec<u8>>),
    /// The number of different patterns.
    Patterns,
    /// Where clients find a node.
    Sentinel(Sentinel),
    /// The nodes that have a key.
    Where { key: Vec<u8> },
}

/// What a client asks a sentinel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Sentinel {
    pub(super) about: About,
    /// The name of the master; `None`: all.
    pub(super) name: Option<Vec<u8>>,
    /// The address at which the client has reached this server.
    pub(super) local: SocketAddr,
    /// The client stays with the first sentinel that it can connect to, even if that names no master.
    pub(super) asks_no_other: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum About {
    Address,
    Master,
    Sentinels,
    Replicas,
}

/// What a command waits for while its answer would be nil.
#[derive(Debug)]
pub(super) struct BlockedOn {
    pub(super) awaited: Vec<(Key, Awaited)>,
    /// `None`: for ever.
    pub(super) timeout: Option<Duration>,
}

#[derive(Debug)]
pub(super) enum Awaited {
    Element(Kind),
    /// An entry after this id. While it is empty: after the stream's last one.
    After(Arc<OnceLock<u128>>),
}

/// Plans the words of a command that a script calls at a time, in microseconds since 1970.
pub(super) type PlanCall = Box<dyn FnMut(Vec<Vec<u8>>, u64) -> Result<Plan, Reply>>;

/// The commands that scripts can call.
pub(super) trait Planner: std::fmt::Debug + Send + Sync {
    /// Begins one run of a script.
    fn begin(self: Arc<Self>, database: Database, is_read_only: bool) -> PlanCall;
}

impl Plan {
    /// A plan for one key.
    pub(super) fn one(key: Key, run: impl OnKeys<Slot>) -> Self {
        Self::Update(Update::one(key, run))
    }

    /// A plan that only reads one key.
    pub(super) fn read(key: Key, run: impl OnKeys<Slot>) -> Self {
        Self::Update(Update::one(key, run).only_reading())
    }

    /// The plan's reply, from the replies of its updates. Nil if something else must answer it.
    pub(super) fn answer(&self, mut run: impl FnMut(&Update) -> Reply) -> Reply {
        match self {
            Self::Answer(reply) | Self::Subscribed { reply, .. } => reply.clone(),
            Self::Update(update) | Self::Blocking(update, _) | Self::Holding(_, Some(update)) => run(update),
            Self::Holding(_, None) => Reply::OK,
            Self::Split { parts, join } => join(parts.iter().map(run).collect()),
            _ => Reply::Nil,
        }
    }

    /// The plan's updates of keys. `None`: it does something else.
    pub(super) fn updates(&self) -> Option<&[Update]> {
        match self {
            Self::Answer(_) => Some(&[]),
            Self::Update(update) | Self::Blocking(update, _) => Some(std::slice::from_ref(update)),
            Self::Split { parts, .. } => Some(parts),
            _ => None,
        }
    }

    /// Memory of the answer that it has already.
    pub(super) fn answer_bytes(&self) -> usize {
        match self {
            Self::Answer(reply) | Self::Subscribed { reply, .. } => reply.memory(),
            Self::Server(ServerCommand::Info { text, .. }) => text.len(),
            _ => 0,
        }
    }

    /// Whether it does nothing but read keys that it names.
    pub(super) fn only_reads(&self) -> bool {
        self.updates().is_some_and(|updates| updates.iter().all(|update| update.only_reads))
    }

    pub(super) fn publishes(&self) -> bool {
        matches!(self, Self::Server(ServerCommand::Publish(_)))
    }

    /// The keys of its functions.
    pub(super) fn keys(&self) -> impl Iterator<Item = &Key> {
        self.updates().into_iter().flatten().flat_map(|update| &update.keys)
    }
}

/// The keys that a client watches, each with its state at the time of `WATCH`, once that is read.
pub(super) type Watched = BTreeMap<Key, Arc<OnceLock<Condition>>>;

/// Whether a transaction has run, or a watched key had changed. Stays empty after an error.
pub(super) type HasRun = Arc<OnceLock<bool>>;

/// Commands that run together: those between `MULTI` and `EXEC`, neighbours in a pipeline, or one on several keys.
#[derive(Debug)]
pub(super) struct RedisTransaction {
    pub(super) steps: Vec<Arc<Plan>>,
    /// If one of these has changed, nothing happens.
    pub(super) watched: Watched,
    /// Its commands were not sent as a transaction. They can run apart, and must if they have fencing tokens: a partition
    /// checks one token for each key.
    pub(super) is_merged: bool,
}

impl RedisTransaction {
    pub(super) fn merged(steps: Vec<Arc<Plan>>) -> Self {
        Self { steps, watched: Watched::new(), is_merged: true }
    }

    pub(super) fn only_reads(&self) -> bool {
        self.steps.iter().all(|step| step.only_reads())
    }

    /// Its scripts.
    pub(super) fn scripts(&self) -> impl Iterator<Item = &Invocation> {
        self.steps.iter().filter_map(|step| if let Plan::Script(it, _) = &**step { Some(it) } else { None })
    }
}

/// The answer of a command in a transaction, and the messages to send after the commit.
#[derive(Debug)]
pub(super) struct CommandOutput(pub(super) Reply, pub(super) Vec<ChannelMessage>);
