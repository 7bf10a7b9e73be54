//! The commands that a script calls, over what was read for its transaction.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::lua::Interpreter;
use super::{Invocation, no_script};
use crate::redis::listeners::Listeners;
use crate::redis::plan::{Plan, ServerCommand};
use crate::redis::reply::Reply;
use crate::redis::session::Session;
use crate::redis::transaction::View;
use crate::redis::{commands, glob};
use crate::state_machine::logged::Kind;
use crate::state_machine::{Database, Key, MAX_TRANSACTION_KEYS};

/// What a key or a message takes besides its own bytes, approximately.
const ENTRY_BYTES: usize = 256;

/// What runs the scripts of a transaction.
#[derive(Debug)]
pub(in crate::redis) struct Engine<'a> {
    pub(in crate::redis) interpreter: &'a mut Interpreter,
    /// Set when the caller no longer waits for the result.
    pub(in crate::redis) stop: &'a Arc<AtomicBool>,
}

impl Engine<'_> {
    pub(in crate::redis) fn must_stop(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }
}

impl View<'_> {
    /// Runs a script. Its answer means nothing if a key is missing afterwards.
    pub(in crate::redis) fn script(&mut self, invocation: &Invocation) -> Reply {
        let Some(script) = invocation.script.get() else { return no_script() };
        let Some(Engine { interpreter, stop }) = self.engine.take() else { return Reply::Nil };
        let mut answer = None;
        if let Err(refusal) = interpreter.check(script) {
            invocation.shared.scripts.forget(script.hash);
            answer = Some(refusal);
        } else if !self.is_missing {
            // Otherwise an earlier command of the transaction did not see the truth.
            let shared = &invocation.shared;
            let mut session = Session::of_script(Arc::clone(shared));
            session.selected.database = invocation.database;
            let is_read_only = invocation.is_read_only || script.is_read_only;
            let mut now_ms = shared.unix_ms();
            let mut call = |words: Vec<Vec<u8>>| {
                // Not before the keys were read that it has used so far. From then on it stands still, as in Redis.
                if !self.has_seen_time && words.first().is_some_and(|name| name.eq_ignore_ascii_case(b"time"))
                {
                    (self.has_seen_time, now_ms) = (true, shared.unix_ms());
                }
                let called = commands::called(&mut session, words, now_ms, is_read_only);
                called.map_or_else(Some, |plan| self.called(plan))
            };
            answer = interpreter.run(script, invocation, stop, &mut call);
            self.has_seen_time = false;
        }
        self.engine = Some(Engine { interpreter, stop });
        let answer = answer.unwrap_or(Reply::Nil);
        self.answers += answer.memory();
        answer
    }

    /// The answer to a command of a script. `None`: the script must stop, as a key is missing, or the transaction has
    /// become too large.
    fn called(&mut self, plan: Plan) -> Option<Reply> {
        match plan {
            Plan::Answer(reply) => Some(reply),
            Plan::Update(_) | Plan::Split { .. } => {
                // A script can read and write a key as often as it likes: only what the keys hold takes memory.
                let (answers, keys) = (self.answers, self.slots.len());
                let reply = self.plan(&plan);
                self.answers = answers;
                self.held += ENTRY_BYTES * self.slots.len().saturating_sub(keys);
                self.limit(self.slots.len());
                (!self.is_too_large() && !self.is_missing).then_some(reply)
            }
            Plan::Server(ServerCommand::Keys { database, pattern }) => {
                let Reply::Array(found) =
                    self.ask(ServerCommand::Keys { database, pattern: pattern.clone() })?
                else {
                    return None;
                };
                Some(self.with_own_writes(database, found, |key, _| glob::matches(&pattern, key)))
            }
            Plan::Server(ServerCommand::Scan { database, cursor, count, pattern, kind }) => {
                let scan = ServerCommand::Scan { database, cursor, count, pattern: pattern.clone(), kind };
                let Reply::Array(page) = self.ask(scan)? else { return None };
                let Ok([next, Reply::Array(found)]) = <[Reply; 2]>::try_from(page) else { return None };
                // What the script has written comes with the first page.
                let fits = |key: &[u8], of| {
                    cursor == 0
                        && kind.is_none_or(|kind| kind == of)
                        && pattern.as_ref().is_none_or(|pattern| glob::matches(pattern, key))
                };
                Some(Reply::Array(vec![next, self.with_own_writes(database, found, fits)]))
            }
            Plan::Server(ServerCommand::Publish(message)) => {
                let channel = (message.channel.clone(), message.sharded);
                let receivers = match self.receivers.get(&channel) {
                    Some(known) => known.clone(),
                    None => self.ask(ServerCommand::Listeners(Listeners::Receivers(message.clone())))?,
                };
                self.receivers.insert(channel, receivers.clone());
                self.held += ENTRY_BYTES + message.channel.len() + message.message.len();
                self.messages.push((self.step, message));
                self.limit(self.messages.len());
                (!self.is_too_large()).then_some(receivers)
            }
            Plan::Server(question @ (ServerCommand::Info { .. } | ServerCommand::Listeners(_))) => {
                self.ask(question)
            }
            // Nothing is written yet, so nobody has a copy.
            Plan::Server(ServerCommand::Replicas) => Some(Reply::Integer(0)),
            _ => Some(commands::not_for_scripts()),
        }
    }

    /// Names that the swarm has, without those that the transaction has changed, and with those of them that exist and fit.
    fn with_own_writes(
        &self,
        database: Database,
        mut found: Vec<Reply>,
        fits: impl Fn(&[u8], Kind) -> bool,
    ) -> Reply {
        let is_written = |key: Key| self.slots.get(&key).is_some_and(|slot| slot.written().is_some());
        found.retain(|name| !matches!(name, Reply::Bulk(key) if is_written(database.key(&key[..]))));
        let own = self
            .slots
            .iter()
            .filter(|(key, _)| key.database == database)
            .filter(|(key, slot)| slot.written().flatten().is_some_and(|kind| fits(&key.name, kind)));
        found.extend(own.map(|(key, _)| Reply::bulk(key.name.clone())));
        Reply::Array(found)
    }

    /// Makes the transaction too large if a script has used more keys, or sent more messages, than one can have keys:
    /// it could not be committed, and an endless script would fill the memory.
    fn limit(&mut self, entries: usize) {
        self.is_cut_short |= entries > MAX_TRANSACTION_KEYS;
    }
}
