//! Commands that run at one moment. What a client sends after `MULTI` waits here; `EXEC` makes one plan of all.

use std::mem::replace;
use std::sync::Arc;

use super::{ALL_KEYS, Arguments, Command, Planned, answer, at_once, plan, server};
use crate::redis::budget::no_memory;
use crate::redis::plan::{Plan, Transaction, Watched};
use crate::redis::reply::Reply;
use crate::redis::session::{Queue, Session};
use crate::state_machine::{Key, MAX_STAGED_BYTES, MAX_TRANSACTION_KEYS};

pub(super) const COMMANDS: &[Command] = &[
    at_once(server("multi", 1, multi)),
    at_once(server("exec", 1, exec)),
    at_once(server("discard", 1, discard)),
    at_once(Command { keys: ALL_KEYS, ..server("watch", -2, watch) }),
    server("unwatch", 1, unwatch),
];

/// Memory of a watched key beside its name.
const WATCHED_BYTES: usize = 96;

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
    let before = session.selected;
    let most = queue.memory.bytes() + MAX_STAGED_BYTES;
    let step = |words| {
        // Times to live count from now. A command that cannot run answers its error, and the others run.
        let step = plan(session, words, arguments.now_ms).unwrap_or_else(Plan::Answer);
        let bytes = queue.memory.bytes() + step.answer_bytes();
        (bytes <= most && queue.memory.try_resize(bytes)).then(|| Arc::new(step))
    };
    let steps: Option<_> = queue.commands.into_iter().map(step).collect();
    let (after, has_run) = (replace(&mut session.selected, before), Arc::default());
    if after != before {
        session.selecting = Some((after, Arc::clone(&has_run)));
        session.describe();
    }
    let Some(steps) = steps else {
        return Err(Reply::Error(
            "EXECABORT Transaction discarded because its answers are too long.".to_owned(),
        ));
    };
    session.running.push(queue.memory);
    Ok(Plan::Transaction { transaction: Arc::new(Transaction { steps, watched, is_merged: false }), has_run })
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
        // It is never seen, so the transaction does not happen.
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
