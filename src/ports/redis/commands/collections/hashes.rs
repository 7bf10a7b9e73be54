//! Commands on hashes: fields in the order in which they were created, each with a value.

use super::super::numbers::{Number, infinite, not_a_float};
use super::super::{Arguments, Command, ONE_KEY, Planned, read, write};
use super::{counting, delete, exists, find, found, length, listed, number, one, pairs, random, scan};
use crate::redis::plan::{Plan, Update};
use crate::redis::reply::Reply;
use roundtable_state_machine::collection::{Action, When};
use roundtable_state_machine::logged::Kind::Hash;
use roundtable_state_machine::{Edits, joined};

pub(in crate::redis::commands) const COMMANDS: &[Command] = &[
    write("hset", -4, ONE_KEY, set),
    write("hmset", -4, ONE_KEY, set),
    write("hsetnx", 4, ONE_KEY, set),
    read("hget", 3, ONE_KEY, |it| find(it, Hash, false, value)),
    read("hmget", -3, ONE_KEY, |it| find(it, Hash, true, value)),
    read("hexists", 3, ONE_KEY, |it| find(it, Hash, false, exists)),
    read("hstrlen", 3, ONE_KEY, |it| {
        find(it, Hash, false, |value| Reply::count(value.map_or(0, <[u8]>::len)))
    }),
    read("hgetall", 2, ONE_KEY, |mut it| {
        one(it.key(), Hash, Action::ALL, |all| Reply::Map(pairs(Hash, &all.strings)))
    }),
    read("hkeys", 2, ONE_KEY, |mut it| {
        one(it.key(), Hash, Action::ALL, |all| listed(Hash, &all.strings, false))
    }),
    read("hvals", 2, ONE_KEY, values),
    read("hlen", 2, ONE_KEY, |it| length(it, Hash)),
    write("hdel", -3, ONE_KEY, |it| delete(it, Hash)),
    write("hincrby", 4, ONE_KEY, |mut it| {
        counting(it.key(), Hash, Action::Increment { name: &it.word(), by: it.number()? })
    }),
    write("hincrbyfloat", 4, ONE_KEY, add_decimal),
    read("hrandfield", -2, ONE_KEY, |it| random(it, Hash, b"withvalues")),
    read("hscan", -3, ONE_KEY, |it| scan(it, Hash)),
];

fn value(found: Option<&[u8]>) -> Reply {
    found.map_or(Reply::Nil, Reply::bulk)
}

fn set(mut arguments: Arguments) -> Planned {
    let key = arguments.key();
    arguments.check_pairs()?;
    let elements = &joined(arguments.words.as_slice().chunks(2).map(joined));
    let when = When { exists: (arguments.command == "hsetnx").then_some(false), higher: None };
    let edits = Edits::of(Hash, Action::Put { elements, when, counts_changes: false });
    let answer = if arguments.command == "hmset" { |_| Reply::OK } else { number };
    Ok(Plan::Update(Update::edit(key, Hash, edits, answer).by_number()))
}

fn values(mut arguments: Arguments) -> Planned {
    one(arguments.key(), Hash, Action::ALL, |all| {
        Reply::Array(pairs(Hash, &all.strings).into_iter().map(|(_, value)| value).collect())
    })
}

fn add_decimal(mut arguments: Arguments) -> Planned {
    let key = arguments.key();
    let field = arguments.word();
    let by = Number::read(&arguments.word()).ok_or_else(not_a_float)?;
    if !by.is_finite() {
        return Err(Reply::error("value is NaN or Infinity"));
    }
    Ok(Plan::one(key, move |slot| {
        let old = slot.run(Hash, Action::Find(&joined([&field])))?;
        let value = found(&old).next().flatten().map_or(Some(Number::ZERO), Number::read);
        let value = value.ok_or_else(|| Reply::error("hash value is not a float"))?;
        let sum = value.plus(by).ok_or_else(infinite)?;
        slot.run(Hash, Action::put(&joined([joined([&field[..], sum.as_bytes()])])))?;
        Ok(Reply::bulk(sum))
    }))
}
