//! Runs the commands and scripts of a transaction, without changing anything.
//!
//! Each command sees what the earlier ones have written, and for every other key what was read. [`KeysView::run`] says
//! which keys it misses. Then the [`attempt`](super::attempt) reads them, runs all commands again, and commits the
//! changes on the condition that nothing that they depend on has changed.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::mpsc;

use super::lookahead::{Lookahead, Shape};
use super::store::Read;
use crate::redis::plan::{
    CommandOutput, Plan, Planner, RedisTransaction, Remote, ServerCommand, Slot, Update,
};
use crate::redis::reply::Reply;
use crate::redis::scripts::{Interpreter, Invocation, no_script};
use crate::redis::server::ServerState;
use roundtable_client::channels::glob;
use roundtable_client::internal::{Basis, Draft, LockGrant};
use roundtable_state_machine::logged::Kind;
use roundtable_state_machine::{Condition, Database, Key, MAX_STAGED_BYTES, MAX_STAGED_KEYS};
use roundtable_wire::ChannelMessage;

/// Most work that commands do on the connection's task before they need a thread, in bytes of the values that they
/// scan.
const QUICK_WORK: usize = 16 * 1024 * 1024;
/// What each key counts towards [`QUICK_WORK`]. A read of 10,000 short values needs no thread.
const KEY_WORK: usize = 1024;
/// A thread waits this long for keys. Then it serves others, and the commands begin again when the keys are there.
const FETCH_TIMEOUT: Duration = Duration::from_millis(200);
/// Most messages that a script sends.
const MAX_MESSAGES: usize = 10_000;
/// What a message takes besides its own bytes, approximately.
const ENTRY_BYTES: usize = 256;

/// The state that is kept across the runs of one attempt at a transaction.
#[derive(Default)]
pub(super) struct AttemptState {
    pub(super) read: Read,
    pub(super) lookahead: Lookahead,
}

/// The thread on which commands run if they are scripts, or have much work.
pub(super) struct Thread<'a> {
    pub(super) interpreter: &'a mut Interpreter,
    /// Set when the caller no longer waits for the result.
    pub(super) stop: &'a Arc<AtomicBool>,
    /// Whether merged scripts have used so much of their time that they had better run one by one.
    pub(super) is_slow: &'a dyn Fn() -> bool,
    pub(super) server: &'a ServerState,
    pub(super) connection: &'a mpsc::Sender<Question>,
}

/// What commands on another thread ask their connection, and where the answer goes.
pub(super) enum Question {
    Fetch(Missing, SyncSender<Read>),
    Server(ServerCommand, SyncSender<Reply>),
}

/// The keys to read and the steps to try, before commands can go on.
#[derive(Default)]
pub(super) struct Missing {
    pub(super) keys: Vec<Key>,
    pub(super) steps: Vec<(Key, Remote)>,
}

fn missing(slots: impl IntoIterator<Item = (Key, Slot)>) -> Missing {
    let mut missing = Missing::default();
    for (key, slot) in slots.into_iter().filter(|(_, slot)| slot.is_missing()) {
        match slot.remote {
            Some(remote) => missing.steps.push((key, *remote)),
            None => missing.keys.push(key),
        }
    }
    missing
}

/// Why commands did not run to their end.
pub(super) enum Unfinished {
    Missing(Missing),
    /// Their keys or their answers take more than [`MAX_STAGED_BYTES`], or they cannot be merged.
    TooMuch,
    /// They need a thread, or nobody waits for the result any more.
    TooLong,
    /// They name different grants of locks.
    SeveralGrants,
}

/// What the commands of a transaction do, if nothing that they depend on has changed.
#[derive(Default)]
pub(super) struct CommandEffects {
    /// `None`: a watched key has changed, or could not be read when the client began to watch it.
    pub(super) outputs: Option<Vec<CommandOutput>>,
    pub(super) draft: Draft,
    /// Approximate memory of all this.
    pub(super) bytes: usize,
    /// A script has read a key after it saw the time: the key may hold a later time.
    pub(super) is_late: bool,
}

/// The keys as the next command sees them.
#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent of each other")]
pub(super) struct KeysView<'a> {
    read: Read,
    lookahead: Lookahead,
    /// Answers questions. `None`: a key that was not read stays missing.
    connection: Option<&'a mpsc::Sender<Question>>,
    /// The present script has called `TIME`.
    has_seen_time: bool,
    is_late: bool,
    /// A command has depended on a key that was not read.
    is_missing: bool,
    slots: BTreeMap<Key, Slot>,
    /// Memory of what the keys hold that the commands have seen or written, each key once, and of messages.
    held: usize,
    /// Memory of all answers.
    answers: usize,
    /// A command was left out, or a script was stopped, as the transaction became too large.
    is_cut_short: bool,
    /// A script has asked about all keys, in a way that doesn't see the writes of this transaction.
    has_asked_past_writes: bool,
    /// Bytes that the commands may still go through; `None`: any number, as they have a thread.
    work_left: Option<usize>,
    /// The grants that the commands have named. A second one makes the transaction fail.
    grants: Vec<Arc<LockGrant>>,
    /// The messages of the present script.
    messages: Vec<ChannelMessage>,
    /// How many listen to their channels, by name and by whether it is that of a shard.
    receivers: BTreeMap<(Bytes, bool), Reply>,
}

impl KeysView<'_> {
    /// Runs all commands on what was read. Scripts and much work need a thread.
    pub(super) fn run(
        transaction: &RedisTransaction,
        known: &mut AttemptState,
        thread: Option<Thread<'_>>,
    ) -> Result<CommandEffects, Unfinished> {
        let AttemptState { read, lookahead } = take(known);
        let work_left = thread.is_none().then_some(QUICK_WORK);
        // Commands name their keys, so their first run only collects those: each would cost a round trip.
        let may_ask = !read.is_empty() || transaction.scripts().next().is_some();
        let connection = thread.as_ref().filter(|_| may_ask).map(|thread| thread.connection);
        let mut view = KeysView { read, lookahead, connection, work_left, ..KeysView::default() };
        let result = view.steps(transaction, thread).map(|outputs| view.effects(transaction, outputs));
        *known = AttemptState { read: view.read, lookahead: view.lookahead };
        result
    }

    fn steps(
        &mut self,
        all: &RedisTransaction,
        mut thread: Option<Thread<'_>>,
    ) -> Result<Vec<CommandOutput>, Unfinished> {
        let mut outputs = Vec::with_capacity(all.steps.len());
        self.lookahead.reset();
        for (number, step) in all.steps.iter().enumerate() {
            let reply = match (&**step, &mut thread) {
                (Plan::Script(..), Some(thread)) if all.is_merged && (thread.is_slow)() => {
                    return Err(Unfinished::TooMuch);
                }
                (Plan::Script(script, planner), Some(thread)) => self.script(number, script, planner, thread),
                (step, _) => self.plan(step),
            };
            self.answers += reply.memory();
            outputs.push(CommandOutput(reply, take(&mut self.messages)));
            if self.is_missing && self.lookahead.is_guessing() {
                // The result rests on guessed values, so don't check its size.
                break;
            }
            self.lookahead.reset();
            if self.is_too_large() {
                return Err(Unfinished::TooMuch);
            }
            if self.work_left == Some(0) || thread.as_ref().is_some_and(|it| it.stop.load(Ordering::Relaxed))
            {
                return Err(Unfinished::TooLong);
            }
        }
        if self.is_missing {
            return Err(Unfinished::Missing(missing(take(&mut self.slots))));
        }
        if all.is_merged
            && (self.has_asked_past_writes
                || !self.grants.is_empty()
                || self.slots.values().any(|slot| slot.token.is_some()))
        {
            return Err(Unfinished::TooMuch);
        }
        if self.grants.len() > 1 { Err(Unfinished::SeveralGrants) } else { Ok(outputs) }
    }

    fn effects(
        &mut self,
        RedisTransaction { watched, .. }: &RedisTransaction,
        outputs: Vec<CommandOutput>,
    ) -> CommandEffects {
        let mut draft = Draft {
            required: watched.len(),
            basis: Basis::Reads,
            grant: self.grants.pop(),
            ..Draft::default()
        };
        for (key, seen) in watched {
            let is_same = self.read.get(key).is_none_or(|slot| slot.as_read.as_ref() == seen.get());
            let Some(seen) = seen.get().filter(|_| is_same) else { return CommandEffects::default() };
            draft.conditions.push((key.clone(), seen.clone()));
        }
        let bytes = self.held + self.answers + self.slots.len() * size_of::<Slot>();
        for (key, slot) in take(&mut self.slots) {
            let condition = slot.condition().filter(|_| !watched.contains_key(&key));
            draft.conditions.extend(condition.map(|condition| (key.clone(), condition)));
            draft.changes.extend(slot.into_change().map(|change| (key, change)));
        }
        if self.read.len() == 1 && draft.conditions.iter().all(|(key, _)| self.read.contains_key(key)) {
            draft.basis = Basis::OneRead;
        }
        CommandEffects { outputs: Some(outputs), draft, bytes, is_late: self.is_late }
    }

    fn is_too_large(&self) -> bool {
        self.is_cut_short
            || self.slots.len() > MAX_STAGED_KEYS
            || self.held.max(self.answers) > MAX_STAGED_BYTES
    }

    /// The answer of a command. It is not counted: a script can read a key as often as it likes.
    fn plan(&mut self, plan: &Plan) -> Reply {
        match plan {
            Plan::Split { .. } => self.fetch_keys(plan.keys()),
            Plan::Holding(grant, _) if self.grants.len() < 2 && !self.grants.contains(grant) => {
                self.grants.push(Arc::clone(grant));
            }
            _ => {}
        }
        let answers = self.answers;
        let reply = plan.answer(|update| self.update(update));
        self.answers = answers;
        reply
    }

    fn update(&mut self, update: &Update) -> Reply {
        let keys = || update.keys.iter();
        if let Some(left) = self.work_left {
            let bytes = keys().take(left / KEY_WORK).filter_map(|key| self.slot(key)).map(Slot::bytes);
            let work =
                bytes.sum::<usize>().saturating_mul(update.passes).saturating_add(keys().len() * KEY_WORK);
            // Also check `held`: commands can create long values without reading any.
            self.work_left = Some(if self.held > QUICK_WORK { 0 } else { left.saturating_sub(work) });
        }
        // A command may name the same key again and again.
        self.is_cut_short = self.is_too_large();
        if self.is_cut_short || self.work_left == Some(0) {
            return Reply::Nil;
        }
        if self.may_wait()
            && keys().any(|key| self.slot(key).is_none())
            && (self.has_seen_time || !self.lacks(update).keys.is_empty())
        {
            self.fetch_keys(keys());
        }
        while self.may_wait()
            && !self.is_missing
            && keys().any(|key| self.slot(key).is_some_and(Slot::is_remote))
            && self.fetch(Missing { keys: Vec::new(), ..self.lacks(update) })
        {}
        let mut slots: Vec<_> = keys().map(|key| self.take(key)).collect();
        if self.has_seen_time {
            // A write may contain the time, and must not overwrite a later one: so make it conditional on what the key
            // held.
            slots.iter().for_each(Slot::depend);
        }
        let reply = update.run(&mut slots);
        self.is_missing |= slots.iter().any(Slot::is_missing);
        self.held += slots.iter().map(Slot::bytes).sum::<usize>();
        self.answers += reply.memory();
        self.slots.extend(keys().cloned().zip(slots));
        reply
    }

    /// The key as it is now; `None`: unknown.
    fn slot(&self, key: &Key) -> Option<&Slot> {
        self.slots.get(key).or_else(|| self.read.get(key))
    }

    /// Removes a key's slot from the view, and its bytes from `held`, while a command runs on it.
    fn take(&mut self, key: &Key) -> Slot {
        if let Some(slot) = self.slots.remove(key) {
            self.held = self.held.saturating_sub(slot.bytes());
            return slot;
        }
        self.held += key.name.len();
        self.read.get(key).cloned().unwrap_or_default()
    }

    /// Whether commands wait for what they lack.
    fn may_wait(&self) -> bool {
        self.connection.is_some() && !self.lookahead.is_guessing()
    }

    /// The keys and steps that a command needs fetched. Finds them by running it on copies of the slots.
    fn lacks(&self, update: &Update) -> Missing {
        let copy = |key| self.slot(key).cloned().unwrap_or_default();
        let mut slots: Vec<_> = update.keys.iter().map(copy).collect();
        update.run(&mut slots);
        missing(update.keys.iter().cloned().zip(slots))
    }

    /// Lets the connection read those of the keys that are unknown.
    fn fetch_keys<'k>(&mut self, keys: impl Iterator<Item = &'k Key>) {
        let keys: BTreeSet<_> = keys.filter(|key| self.may_wait() && self.slot(key).is_none()).collect();
        self.fetch(Missing { keys: keys.into_iter().cloned().collect(), steps: Vec::new() });
    }

    /// Lets the connection fetch what is missing. Returns whether that was anything.
    fn fetch(&mut self, missing: Missing) -> bool {
        if missing.keys.is_empty() && missing.steps.is_empty() {
            return false;
        }
        self.lookahead.trips += 1;
        // Steps have no timeout: a script that began again would draw other numbers, and ask for other steps.
        let timeout = if missing.steps.is_empty() { FETCH_TIMEOUT } else { Duration::MAX };
        match self.ask(timeout, |answer| Question::Fetch(missing, answer)) {
            Some(read) => {
                let exists = |slot: &Slot| slot.as_read != Some(Condition::Absent);
                self.is_late |= self.has_seen_time && read.values().any(exists);
                self.read.extend(read);
            }
            None => self.connection = None,
        }
        true
    }

    /// Asks the connection. `None`: the time is over, or the transaction has ended with an error.
    fn ask<T>(&self, timeout: Duration, question: impl FnOnce(SyncSender<T>) -> Question) -> Option<T> {
        let (answer, answered) = sync_channel(1);
        self.connection?.blocking_send(question(answer)).ok()?;
        answered.recv_timeout(timeout).ok()
    }

    /// Runs the script at this step. Its answer means nothing if a key is missing afterwards.
    fn script(
        &mut self,
        step: usize,
        invocation: &Invocation,
        planner: &Arc<dyn Planner>,
        Thread { interpreter, stop, server, .. }: &mut Thread<'_>,
    ) -> Reply {
        let Some(script) = invocation.script.get() else { return no_script() };
        if let Err(refusal) = interpreter.check(script) {
            server.scripts.forget(script.hash);
            return refusal;
        }
        if self.is_missing {
            // An earlier command has run on missing data, so this run is discarded anyway.
            return Reply::Nil;
        }
        let is_read_only = invocation.is_read_only || script.is_read_only;
        let mut plan = Arc::clone(planner).begin(invocation.database, is_read_only);
        let mut now_us = self.lookahead.begin(step, server.unix_us());
        let answer = interpreter.run(script, invocation, stop, &mut |words| {
            let name = words.first()?;
            // The first `TIME` rereads the clock, to be later than the reads so far. Then time stops, as in Redis.
            if !self.has_seen_time && name.eq_ignore_ascii_case(b"time") {
                self.has_seen_time = true;
                now_us = server.unix_us();
            }
            let shape = (crc32c::crc32c(name), words.len());
            match plan(words, now_us) {
                Ok(Plan::Server(command)) => self.call_server(command),
                Ok(plan) => self.call(&plan, shape),
                Err(refusal) => Some(refusal),
            }
        });
        self.has_seen_time = false;
        answer.unwrap_or(Reply::Nil)
    }

    /// The answer to a command of a script. `None`: the script must stop, as a key is missing, or the transaction has
    /// become too large.
    fn call(&mut self, plan: &Plan, shape: Shape) -> Option<Reply> {
        let trips = self.lookahead.trips;
        let reply = self.plan(plan);
        if self.is_too_large() {
            return None;
        }
        if self.is_missing && plan.keys().any(|key| self.slots.get(key).is_some_and(Slot::is_missing)) {
            return self.lookahead.guess(shape, reply);
        }
        if self.lookahead.trips > trips {
            self.lookahead.note(shape, &reply, || self.slots.values().map(Slot::facts).sum());
        }
        Some(reply)
    }

    /// As [`KeysView::call`], for a command that is not about the keys that it names.
    fn call_server(&mut self, command: ServerCommand) -> Option<Reply> {
        self.has_asked_past_writes |= matches!(
            command,
            ServerCommand::Size(_) | ServerCommand::RandomKey(_) | ServerCommand::Info { keyspace: true, .. }
        );
        let ask = |command| self.ask(Duration::MAX, |answer| Question::Server(command, answer));
        match command.clone() {
            ServerCommand::Keys { database, pattern } => {
                self.with_own_writes(database, ask(command)?, true, |key, _| glob::matches(&pattern, key))
            }
            ServerCommand::Scan { database, cursor, pattern, kind, .. } => {
                let Reply::Array(page) = ask(command)? else { return None };
                let [next, found] = page.try_into().ok()?;
                let fits = |key: &[u8], of| kind.unwrap_or(of) == of && glob::matches(&pattern, key);
                Some(Reply::Array(vec![next, self.with_own_writes(database, found, cursor == 0, fits)?]))
            }
            ServerCommand::Publish(message) => {
                let channel = (message.channel.clone(), message.sharded);
                let known = self.receivers.get(&channel).cloned();
                let receivers = known.or_else(|| ask(ServerCommand::Receivers(message.clone())))?;
                self.receivers.insert(channel, receivers.clone());
                self.held += ENTRY_BYTES + message.channel.len() + message.message.len();
                self.messages.push(message);
                self.is_cut_short |= self.messages.len() > MAX_MESSAGES;
                (!self.is_too_large()).then_some(receivers)
            }
            // Nothing is written yet, so nobody has a copy.
            ServerCommand::Replicas => Some(Reply::Integer(0)),
            // The planner lets scripts call no others that change anything.
            _ => ask(command),
        }
    }

    /// Applies the transaction's own writes to a page of key names from the swarm: drops the keys that it has deleted
    /// or that no longer match, and adds all matching written keys to the first page. Later pages keep their written
    /// keys, because the first page may have been read before the write.
    fn with_own_writes(
        &self,
        of: Database,
        names: Reply,
        is_first: bool,
        fits: impl Fn(&[u8], Kind) -> bool,
    ) -> Option<Reply> {
        let Reply::Array(mut names) = names else { return None };
        let is_replaced = |name: &[u8]| {
            let written = self.slots.get(&of.key(name)).and_then(Slot::written);
            written.is_some_and(|kind| kind.is_none_or(|kind| is_first || !fits(name, kind)))
        };
        names.retain(|name| !matches!(name, Reply::Bulk(key) if is_replaced(key)));
        let own = self.slots.iter().filter_map(|(key, slot)| Some((key, slot.written()??)));
        let own = own.filter(|(key, kind)| is_first && key.database == of && fits(&key.name, *kind));
        names.extend(own.map(|(key, _)| Reply::bulk(key.name.clone())));
        Some(Reply::Array(names))
    }
}
