//! Commands that run at one moment. What a client sends after `MULTI` waits here; `EXEC` makes one plan of all.

use std::mem::replace;
use std::sync::Arc;

use super::{ALL_KEYS, Arguments, Command, Planned, answer, at_once, plan, server};
use crate::redis::budget::no_memory;
use crate::redis::plan::{Plan, RedisTransaction, Watched};
use crate::redis::reply::Reply;
use crate::redis::session::{Planning, Queue, Session};
use roundtable_state_machine::{Key, MAX_STAGED_BYTES, MAX_TRANSACTION_KEYS};

pub(super) const COMMANDS: &[Command] = &[
    at_once(server("multi", 1, multi)),
    at_once(server("exec", 1, exec)),
    at_once(server("discard", 1, discard)),
    at_once(Command { keys: ALL_KEYS, ..server("watch", -2, watch) }),
    server("unwatch", 1, unwatch),
];

/// Memory of a watched key beside its name.
const WATCHED_BYTES: usize = 96;
/// Commands that are planned before other tasks may run: some milliseconds.
const PLANNED_AT_ONCE: usize = 2048;

fn multi(session: &mut Session, _: Arguments) -> Planned {
    if session.queue.is_some() {
        return Err(Reply::error("MULTI calls can not be nested"));
    }
    session.queue = Some(Queue::new(&session.shared.budget));
    answer(Reply::OK)
}

fn exec(session: &mut Session, arguments: Arguments) -> Planned {
    let Some(queue) = session.queue.take() else { return Err(Reply::error("EXEC without MULTI")) };
    let watched = session.unwatch();
    if queue.refused {
        return Err(Reply::Error("EXECABORT Transaction discarded because of previous errors.".to_owned()));
    }
    let Queue { commands, memory, .. } = queue;
    let before = session.selected;
    let now_us = arguments.now_us;
    let most_bytes = memory.bytes() + MAX_STAGED_BYTES;
    let steps = Vec::with_capacity(commands.len());
    plan_more(
        session,
        Planning { commands: commands.into_iter(), steps, watched, before, now_us, memory, most_bytes },
    )
}

/// Plans the next commands of an `EXEC`. If it leaves others in [`Session::planning`], its result means nothing.
pub(in crate::redis) fn plan_more(session: &mut Session, mut planning: Planning) -> Result<Plan, Reply> {
    let fits = planning.commands.by_ref().take(PLANNED_AT_ONCE).all(|words| {
        // A command that cannot run answers its error, and the others run.
        let step = plan(session, words, planning.now_us).unwrap_or_else(Plan::Answer);
        let bytes = planning.memory.bytes() + step.answer_bytes();
        planning.steps.push(Arc::new(step));
        bytes <= planning.most_bytes && planning.memory.try_resize(bytes)
    });
    if fits && !planning.commands.as_slice().is_empty() {
        session.planning = Some(Box::new(planning));
        return answer(Reply::Nil);
    }
    let Planning { steps, watched, before, memory, .. } = planning;
    let after = replace(&mut session.selected, before);
    let has_run = Arc::default();
    if after != before {
        session.selecting = Some((after, Arc::clone(&has_run)));
        session.describe();
    }
    if !fits {
        return Err(Reply::Error(
            "EXECABORT Transaction discarded because its answers are too long.".to_owned(),
        ));
    }
    session.running.push(memory);
    Ok(Plan::Transaction {
        transaction: Arc::new(RedisTransaction { steps, watched, is_merged: false }),
        has_run,
    })
}

fn discard(session: &mut Session, arguments: Arguments) -> Planned {
    session.queue.take().ok_or_else(|| Reply::error("DISCARD without MULTI"))?;
    unwatch(session, arguments)
}

fn watch(session: &mut Session, arguments: Arguments) -> Planned {
    if session.queue.is_some() {
        return Err(Reply::error("WATCH inside MULTI is not allowed"));
    }
    // Watching a key again changes nothing.
    let new = arguments.keys().filter(|key| !session.watched.contains_key(key));
    let new: Watched = new.map(|key| (key, Arc::default())).collect();
    if session.watched.len() + new.len() > MAX_TRANSACTION_KEYS {
        return Err(Reply::error(format!("a client can watch {MAX_TRANSACTION_KEYS} keys")));
    }
    let bytes: usize = new.keys().map(|key| key.name.len() + WATCHED_BYTES).sum();
    let has_memory = session.watched_memory.try_resize(session.watched_memory.bytes() + bytes);
    if !has_memory {
        // Watch a dummy key whose version is never read, so that `EXEC` aborts.
        session.watched.insert(Key::default(), Arc::default());
        return Err(no_memory());
    }
    session.watched.extend(new.clone());
    Ok(Plan::Watch(new))
}

fn unwatch(session: &mut Session, _: Arguments) -> Planned {
    session.unwatch();
    answer(Reply::OK)
}
