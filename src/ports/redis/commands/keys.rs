//! Commands on whole keys.

use std::collections::BTreeSet;

use super::{
    ALL_KEYS, Arguments, Command, CommandKind, NO_KEY, ONE_KEY, Planned, alone, checked_pattern, database,
    read, server, sum, write,
};
use crate::redis::plan::{Plan, ServerCommand, Slot, Update};
use crate::redis::reply::Reply;
use crate::redis::session::Session;
use roundtable_core::access::AUDIT;
use roundtable_state_machine::logged::{Change, Kind};

pub(super) const COMMANDS: &[Command] = &[
    write("del", -2, ALL_KEYS, delete),
    write("unlink", -2, ALL_KEYS, delete),
    read("exists", -2, ALL_KEYS, count),
    read("touch", -2, ALL_KEYS, count),
    read("type", 2, ONE_KEY, kind),
    write("rename", 3, (1, 2, 1), rename),
    write("renamenx", 3, (1, 2, 1), rename),
    write("copy", -3, (1, 2, 1), copy),
    write("move", 3, ONE_KEY, copy),
    alone(read("scan", -2, NO_KEY, scan)),
    alone(read("keys", 2, NO_KEY, |mut it| {
        Ok(Plan::Server(ServerCommand::Keys { database: it.database, pattern: checked_pattern(it.word())? }))
    })),
    alone(read("randomkey", 1, NO_KEY, |it| Ok(Plan::Server(ServerCommand::RandomKey(it.database))))),
    alone(read("dbsize", 1, NO_KEY, |it| Ok(Plan::Server(ServerCommand::Size(it.database))))),
    alone(Command { kind: CommandKind::Write, ..server("flushdb", -1, flush) }),
    alone(Command { kind: CommandKind::Write, ..server("flushall", -1, flush) }),
];

fn delete(arguments: Arguments) -> Planned {
    let part = |key| {
        let update = Update::one(key, |slot| {
            let existed = slot.exists();
            slot.delete();
            Ok(Reply::count(existed))
        });
        update.or(Change::Delete { token: None })
    };
    let keys: BTreeSet<_> = arguments.keys().collect();
    Ok(Plan::Split { parts: keys.into_iter().map(part).collect(), join: sum })
}

fn count(arguments: Arguments) -> Planned {
    Ok(Plan::Split { parts: arguments.keys().map(Update::exists).collect(), join: sum })
}

fn kind(mut arguments: Arguments) -> Planned {
    Ok(Plan::Update(Update::head(arguments.key(), |head| {
        Reply::Status(head.map_or("none", |it| it.kind.name()))
    })))
}

/// `RENAME` and `RENAMENX`.
fn rename(mut arguments: Arguments) -> Planned {
    let mut keys = vec![arguments.key(), arguments.key()];
    let replaces = arguments.command == "rename";
    keys.dedup();
    Ok(Plan::Update(Update::several(keys, move |slots| {
        if !slots[0].exists() {
            return Err(Reply::error("no such key"));
        }
        transfer(slots, replaces, true).map(|moved| if replaces { Reply::OK } else { moved })
    })))
}

/// `COPY key key [DB database] [REPLACE]` and `MOVE key database`.
fn copy(mut arguments: Arguments) -> Planned {
    let from = arguments.key();
    let moves = arguments.command == "move";
    let mut replaces = false;
    let mut to = if moves { database(&arguments.word())?.key(from.name.clone()) } else { arguments.key() };
    while let Some(option) = arguments.option() {
        match option.as_slice() {
            b"replace" => replaces = true,
            b"db" => to.database = database(&arguments.value()?)?,
            _ => return Err(Reply::syntax_error()),
        }
    }
    if from == to {
        return Err(Reply::error("source and destination objects are the same"));
    }
    Ok(Plan::Update(Update::several(vec![from, to], move |slots| transfer(slots, replaces, moves))))
}

/// Copies or moves the first key to the second, with its time to live. Answers whether it did.
fn transfer(slots: &mut [Slot], replaces: bool, moves: bool) -> Result<Reply, Reply> {
    let [from, to] = slots else { return Ok(Reply::Integer(0)) };
    let copies = (replaces || !to.exists()) && to.copy(from)?;
    if copies && moves {
        from.delete();
    }
    Ok(Reply::count(copies))
}

fn scan(mut arguments: Arguments) -> Planned {
    let cursor = std::str::from_utf8(&arguments.word()).ok().and_then(|cursor| cursor.parse().ok());
    let cursor: u64 = cursor.ok_or_else(|| Reply::error("invalid cursor"))?;
    let database = arguments.database;
    let (count, pattern, kind) = arguments.scan_options()?;
    let pattern = pattern.unwrap_or_else(|| b"*".to_vec());
    let kind = kind.map(|kind| Kind::named(&kind));
    if kind == Some(None) {
        // There are no values of this type.
        return Ok(Plan::Answer(Reply::Array(vec![Reply::bulk("0"), Reply::Array(Vec::new())])));
    }
    Ok(Plan::Server(ServerCommand::Scan { database, cursor, count, pattern, kind: kind.flatten() }))
}

fn flush(session: &mut Session, mut arguments: Arguments) -> Planned {
    let option = arguments.option();
    let is_known = option.is_none_or(|option| [&b"sync"[..], b"async"].contains(&option.as_slice()));
    if !is_known || arguments.option().is_some() {
        return Err(Reply::syntax_error());
    }
    let database = (arguments.command == "flushdb").then_some(arguments.database);
    let what = database.map_or("all databases".to_owned(), |database| format!("database {database}"));
    let bearer = session.bearer.as_ref().map_or_default(|it| format!(" with {}", it.describe()));
    tracing::warn!(target: AUDIT, "the Redis client {}{bearer} asked to flush {what}", session.peer);
    Ok(Plan::Server(ServerCommand::Flush(database)))
}
