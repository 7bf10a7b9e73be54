//! Runs one command: as one request if its partition can answer it, and otherwise as a transaction.

use std::borrow::Borrow;
use std::fmt::Display;
use std::mem::replace;
use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::keys_of_prefix::has_prefix;
use super::limits::note_limits;
use super::store::{PARALLEL_KEYS, PipelineStore, operation};
use crate::redis::failure::{ExecFailure, all_deleted, answer_to, refusal};
use crate::redis::plan::{
    CommandOutput, Plan, RedisTransaction, ServerCommand, Single, Slot, Update, Watched,
};
use crate::redis::reply::Reply;
use roundtable_client::internal::ClaimTerms;
use roundtable_client::{Client, Error};
use roundtable_state_machine::collection::{Action, AnyEntry, Fault};
use roundtable_state_machine::logged::Kind;
use roundtable_state_machine::{
    Abort, Condition, Edits, Key, LimitError, MAX_STAGED_KEYS, MAX_TRANSACTION_KEYS, Transacted,
};

/// A command that pops several elements needs this much free memory: afterwards it cannot be refused.
const POP_BYTES: usize = 1024 * 1024;

impl PipelineStore<'_> {
    /// Runs one command.
    pub(in crate::redis) async fn run(&self, plan: impl Borrow<Plan> + Into<Arc<Plan>>) -> Reply {
        if let Plan::Answer(reply) = plan.borrow() {
            return reply.clone();
        }
        if let Some([update]) = plan.borrow().updates() {
            match self.run_directly(update).await {
                Ok(Some(mut reply)) => return plan.borrow().answer(|_| replace(&mut reply, Reply::Nil)),
                Ok(None) => {}
                Err(error) => return refusal(&error),
            }
        }
        // Most commands are about one key, and should not pay for the size of this future.
        Box::pin(self.run_other(plan.into())).await.unwrap_or_else(ExecFailure::into_reply)
    }

    async fn run_other(&self, plan: Arc<Plan>) -> Result<Reply, ExecFailure> {
        let reply = match &*plan {
            Plan::Answer(_)
            | Plan::Update(_)
            | Plan::Blocking(..)
            | Plan::Script(..)
            | Plan::Holding(_, Some(_)) => self.transact_one(&plan).await?,
            Plan::Split { parts, join } if parts.len() > max_keys(parts) => {
                self.one_by_one(parts, *join).await?
            }
            Plan::Split { parts, join } => match self.transact_one(&plan).await {
                Err(failure) if failure.is_of_size() => self.one_by_one(parts, *join).await?,
                result => result?,
            },
            Plan::Watch(watched) => self.watch(watched).await?,
            Plan::Transaction { transaction, has_run } => {
                let replies = self.transact(transaction).await?;
                has_run.get_or_init(|| replies.is_some());
                replies.map_or(Reply::NilArray, Reply::Array)
            }
            Plan::Scripts(command) => self.script_command(command).await?,
            Plan::Server(ServerCommand::Keys { database, pattern }) if has_prefix(pattern) => {
                self.keys_of_prefix(*database, pattern).await?
            }
            Plan::Server(command) => self.server_command(command.clone()).await?,
            Plan::Lock(terms) => return Ok(take_lock(&self.client()?, terms.clone()).await),
            Plan::Renew { name, claim } => {
                let token = self.client()?.internal().renew_claim(name, *claim).await?;
                token.map_or(Reply::Nil, |token| Reply::count(token.0))
            }
            Plan::Holding(_, None) => {
                Reply::error("RT.HOLDING protects a transaction: send it after MULTI, or from a script")
            }
            Plan::Unlock { name, claim } => {
                Reply::count(self.client()?.internal().release_claim(name.clone(), *claim).await?)
            }
            Plan::Subscribed { events, reply } => {
                self.shared.channels.ready(events.then(|| self.client.internal().deadline())).await?;
                reply.clone()
            }
        };
        self.extend();
        Ok(reply)
    }

    /// Runs the parts of a command that is too large for a transaction. Other clients may see some done and others not.
    async fn one_by_one(
        &self,
        parts: &[Update],
        join: fn(Vec<Reply>) -> Reply,
    ) -> Result<Reply, ExecFailure> {
        let run =
            |number: usize| async move { self.run_directly(&parts[number]).await?.ok_or(Error::Locked) };
        let answers = stream::iter(0..parts.len()).map(run).buffered(PARALLEL_KEYS);
        if parts.iter().all(|part| part.only_reads) {
            return Ok(join(answers.try_collect().await?));
        }
        all_deleted(answers.collect().await).map(join)
    }

    /// Runs a command on one key as one read or write. `None`: it has changed nothing, and needs a transaction.
    async fn run_directly(&self, update: &Update) -> Result<Option<Reply>, Error> {
        let [key] = &update.keys[..] else { return Ok(None) };
        let reply = if let Some(single) = &update.single {
            Box::pin(self.at_leader(key, single, !update.only_reads)).await?
        } else if let Some(change) = &update.shortcut {
            answer_of(&self.client()?.internal().write(operation(key.clone(), None, change.clone())).await?)
        } else if update.passes > 1 {
            None
        } else if update.is_exists
            && let Some(exists) = Box::pin(self.exists(key)).await?
        {
            Some(Reply::count(exists))
        } else if let Some(of_head) = &update.of_head
            && let Some(reply) = Box::pin(self.reply_from_head(key, &**of_head)).await?
        {
            Some(reply)
        } else if update.only_reads {
            match self.read_one(key, update.is_get).await? {
                Some(AnyEntry { value, kind: Kind::String, .. }) if update.is_get => Some(Reply::Bulk(value)),
                entry => {
                    let mut slots = [Slot::read(entry)];
                    self.give_back(slots[0].bytes());
                    let reply = update.run(&mut slots);
                    self.count(reply.memory())?;
                    (!slots[0].is_missing()).then_some(reply)
                }
            }
        } else {
            let mut slot = Slot::default();
            let reply = update.run(std::slice::from_mut(&mut slot));
            if slot.is_missing() {
                return Ok(None);
            }
            if let Some(change) = slot.into_change() {
                self.write(operation(key.clone(), None, change)).await?;
            }
            Some(reply)
        };
        Ok(reply.inspect(|_| self.extend()))
    }

    /// Sends a command's actions to the leader of its key. `None`: nothing has changed, and the command must run on
    /// this server instead.
    async fn at_leader(&self, key: &Key, single: &Single, changes: bool) -> Result<Option<Reply>, Error> {
        let is_hash = single.kind == Kind::Hash;
        let client = self.client()?;
        let key = key.clone();
        let edits = single.edits.clone();
        let edited = if changes {
            let pops = |(_, it)| {
                matches!(it, Action::Take { count: 2.., .. } | Action::TakeRandom { count: 2.., .. })
            };
            let room = if edits.iter().any(pops) { POP_BYTES } else { 0 };
            self.count(room)?;
            self.give_back(room);
            client.internal().edit(key, edits).await.map(Some)
        } else {
            client
                .internal()
                .try_edits(key, None, Edits::default(), vec![edits])
                .await
                .map(|mut tried| tried.pop())
        };
        let result = match edited {
            Ok(Some(edited)) => edited.result,
            Ok(None) => return Ok(None),
            // A small hash is written as one value.
            Err(Error::Limit(LimitError::Elements)) if is_hash => return Ok(None),
            Err(error) => return Err(error),
        };
        let is_range = || matches!(single.edits.iter().next(), Some((_, Action::Range { .. })));
        let reply = match result {
            // The result doesn't fit one message.
            Ok(returned) if returned.number.is_some() && !changes && is_range() => return Ok(None),
            Err(Fault::TooLong) if !changes => return Ok(None),
            Ok(returned) => (single.answer)(returned),
            Err(fault) => answer_to(fault, single.kind),
        };
        if changes {
            self.memory.resize(self.memory.bytes() + reply.memory());
        } else {
            self.count(reply.memory())?;
        }
        Ok(Some(reply))
    }

    /// Notes the versions of keys that a client watches.
    async fn watch(&self, watched: &Watched) -> Result<Reply, Error> {
        for (key, slot) in self.read_all(watched.keys().cloned().collect()).await? {
            self.give_back(slot.bytes());
            watched[&key].get_or_init(|| slot.as_read.unwrap_or(Condition::Absent));
        }
        Ok(Reply::OK)
    }

    /// Runs one command as a transaction.
    async fn transact_one(&self, step: &Arc<Plan>) -> Result<Reply, ExecFailure> {
        let alone =
            RedisTransaction { steps: vec![Arc::clone(step)], watched: Watched::new(), is_merged: false };
        Ok(self.transact(&Arc::new(alone)).await?.and_then(|mut all| all.pop()).unwrap_or(Reply::Nil))
    }

    /// Runs the commands of a transaction, and then those that are not about keys. `None`: a key that the client watches
    /// has changed, and nothing happened.
    pub(super) async fn transact(
        &self,
        own: &Arc<RedisTransaction>,
    ) -> Result<Option<Vec<Reply>>, ExecFailure> {
        self.find_scripts(own).await?;
        let result = self.commit(own).await;
        note_limits(own, &result);
        let Some(outputs) = result? else { return Ok(None) };
        self.extend();
        let bytes: usize = outputs.iter().map(|output| output.0.memory()).sum();
        self.memory.resize(self.memory.bytes() + bytes);
        let mut replies = Vec::with_capacity(outputs.len());
        for (CommandOutput(mut reply, _), step) in outputs.into_iter().zip(&own.steps) {
            if let Plan::Server(command) = &**step
                && !step.publishes()
            {
                reply = self.server_command(command.clone()).await.unwrap_or_else(ExecFailure::into_reply);
            }
            replies.push(reply);
        }
        for invocation in own.scripts().collect::<Vec<_>>() {
            if let Some(script) = invocation.script.get() {
                self.keep_script(script).await;
            }
        }
        Ok(Some(replies))
    }
}

/// The most parts of a command that run as one transaction.
fn max_keys(parts: &[Update]) -> usize {
    if parts.iter().all(|part| part.only_reads) { MAX_STAGED_KEYS } else { MAX_TRANSACTION_KEYS }
}

/// Converts the partition's reply to a command's `shortcut` into the Redis reply. `None`: the command must read the key
/// and run its function to find the reply.
fn answer_of(reply: &roundtable_state_machine::Reply) -> Option<Reply> {
    use roundtable_state_machine::Reply as Applied;
    match reply {
        Applied::Incremented { value, .. } => Some(Reply::Integer(*value)),
        Applied::Deleted { existed } => Some(Reply::Integer(i64::from(*existed))),
        Applied::Written { .. } => Some(Reply::Integer(1)),
        // A change of the time to live has no result; its reply is 1.
        Applied::Transaction(Transacted::Committed { results }) => {
            Some(Reply::Integer(results.first().copied().unwrap_or(1)))
        }
        Applied::NotFound | Applied::Transaction(Transacted::Aborted(Abort::Unfit { .. })) => {
            Some(Reply::Integer(0))
        }
        _ => None,
    }
}

pub(super) async fn take_lock(client: &Client, terms: ClaimTerms) -> Reply {
    match client.internal().claim(terms).await {
        Ok(Some(token)) => Reply::count(token.0),
        Ok(None) => Reply::Nil,
        Err(error @ (Error::Limit(_) | Error::Refused(_) | Error::Denied(_) | Error::Revoked)) => {
            refusal(&error)
        }
        Err(error) => try_again(&error),
    }
}

/// A `TRYAGAIN` error for a lock command. Some clients then retry by themselves, which is safe: the same owner gets the
/// lock at most once.
pub(super) fn try_again(why: impl Display) -> Reply {
    Reply::Error(format!(
        "TRYAGAIN {why}: ask again with the same owner, or the lock may be taken for a while"
    ))
}
