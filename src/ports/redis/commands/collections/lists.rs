//! Commands on lists.

use super::super::{Arguments, Command, NO_KEY, ONE_KEY, Planned, not_an_integer, read, write, wrong_number};
use super::{
    at_least, blocking, bulks, count_of_pop, counting, first_bulk, is_second, length, one, pop_blocking,
    pop_many, seconds, several, signed,
};
use crate::redis::plan::{Plan, Update};
use crate::redis::reply::Reply;
use roundtable_state_machine::collection::{Action, Span};
use roundtable_state_machine::logged::Kind::List;
use roundtable_state_machine::{Edits, integer, joined, strings};

pub(in crate::redis::commands) const COMMANDS: &[Command] = &[
    write("lpush", -3, ONE_KEY, push),
    write("rpush", -3, ONE_KEY, push),
    write("lpushx", -3, ONE_KEY, push),
    write("rpushx", -3, ONE_KEY, push),
    write("lpop", -2, ONE_KEY, pop),
    write("rpop", -2, ONE_KEY, pop),
    write("blpop", -3, (1, -2, 1), |it| pop_blocking(it, List, false, key_and_element)),
    write("brpop", -3, (1, -2, 1), |it| pop_blocking(it, List, true, key_and_element)),
    write("lmpop", -4, NO_KEY, |it| pop_many(it, List, ENDS, key_and_elements)),
    write("blmpop", -5, NO_KEY, |it| pop_many(it, List, ENDS, key_and_elements)),
    write("lmove", 5, (1, 2, 1), move_one),
    write("blmove", 6, (1, 2, 1), move_one),
    write("rpoplpush", 3, (1, 2, 1), move_one),
    write("brpoplpush", 4, (1, 2, 1), move_one),
    read("llen", 2, ONE_KEY, |it| length(it, List)),
    read("lrange", 4, ONE_KEY, |mut it| {
        let key = it.key();
        let span = Span::Ranks(it.number()?, it.number()?);
        one(key, List, Action::range(span), |all| Reply::Array(bulks(&all.strings)))
    }),
    read("lindex", 3, ONE_KEY, |mut it| {
        let key = it.key();
        let rank = it.number()?;
        one(key, List, Action::range(Span::Ranks(rank, rank)), first_bulk)
    }),
    read("lpos", -3, ONE_KEY, positions),
    write("lset", 4, ONE_KEY, |mut it| {
        one(it.key(), List, Action::Replace { rank: it.number()?, element: &it.word() }, |_| Reply::OK)
    }),
    write("linsert", 5, ONE_KEY, |mut it| {
        let key = it.key();
        let after = is_second(&it.word(), [b"before", b"after"])?;
        counting(key, List, Action::Insert { after, pivot: &it.word(), element: &it.word() })
    }),
    write("lrem", 4, ONE_KEY, |mut it| {
        let key = it.key();
        let count = signed(&it.word())?;
        let element = &it.word();
        let limit = or_all(count.unsigned_abs());
        counting(key, List, Action::RemoveEqual { element, reverse: count < 0, limit })
    }),
    write("ltrim", 4, ONE_KEY, |mut it| {
        let key = it.key();
        let span = Span::Ranks(it.number()?, it.number()?);
        Ok(Plan::Update(
            Update::edit(key, List, Edits::of(List, Action::Keep(span)), |_| Reply::OK).by_number(),
        ))
    }),
];

const ENDS: [&[u8]; 2] = [b"left", b"right"];

/// A limit of 0 is none.
pub(super) fn or_all(limit: u64) -> u64 {
    if limit == 0 { u64::MAX } else { limit }
}

fn push(mut arguments: Arguments) -> Planned {
    let key = arguments.key();
    let front = arguments.command.starts_with('l');
    let elements = &if front { joined(arguments.words.rev()) } else { joined(arguments.words) };
    counting(key, List, Action::Push { elements, front, creates: !arguments.command.ends_with('x') })
}

fn pop(mut arguments: Arguments) -> Planned {
    if arguments.words.len() > 2 {
        return Err(wrong_number(arguments.command));
    }
    let key = arguments.key();
    let count = count_of_pop(&mut arguments)?;
    let action = Action::Take { reverse: arguments.command == "rpop", count: count.unwrap_or(1) };
    one(key, List, action, move |taken| match (count, taken.number) {
        (None, _) => first_bulk(taken),
        (_, Some(0)) => Reply::NilArray,
        _ => Reply::Array(bulks(&taken.strings)),
    })
}

fn key_and_element(key: Reply, taken: &[u8]) -> Reply {
    Reply::Array([key].into_iter().chain(bulks(taken)).collect())
}

fn key_and_elements(key: Reply, taken: &[u8]) -> Reply {
    Reply::Array(vec![key, Reply::Array(bulks(taken))])
}

fn move_one(mut arguments: Arguments) -> Planned {
    let keys = vec![arguments.key(), arguments.key()];
    let (reverse, front) = if arguments.command.ends_with("move") {
        (is_second(&arguments.word(), ENDS)?, !is_second(&arguments.word(), ENDS)?)
    } else {
        (true, true)
    };
    let update = several(keys, move |slots, at| {
        if !slots[at[0]].holds(List)? {
            return Ok(Reply::Nil);
        }
        slots[at[1]].holds(List)?;
        // If source and destination are the same list, it keeps its time to live, though it may be empty for a moment.
        let ttl_ms = slots[at[1]].ttl_ms();
        let taken = slots[at[0]].run(List, Action::Take { reverse, count: 1 })?;
        slots[at[1]].run(List, Action::Push { elements: &taken.strings, front, creates: true })?;
        if slots[at[1]].ttl_ms() != ttl_ms {
            slots[at[1]].expire(ttl_ms);
        }
        Ok(first_bulk(taken))
    });
    match arguments.words.next() {
        Some(timeout) => Ok(blocking(update, List, 1, seconds(&timeout)?)),
        None => Ok(Plan::Update(update)),
    }
}

/// `LPOS key element [RANK rank] [COUNT count] [MAXLEN length]`
fn positions(mut arguments: Arguments) -> Planned {
    let key = arguments.key();
    let element = &arguments.word();
    let mut rank = 1;
    let mut count = None;
    let mut within = 0;
    while let Some(option) = arguments.option() {
        let value = arguments.value()?;
        match option.as_slice() {
            b"rank" if integer(&value).ok_or_else(not_an_integer)? == 0 => {
                return Err(Reply::error(
                    "RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative \
                     to start from the end of the list",
                ));
            }
            b"rank" => rank = signed(&value)?,
            b"count" => count = Some(at_least(&value, 0, "COUNT can't be negative")?),
            b"maxlen" => within = at_least(&value, 0, "MAXLEN can't be negative")?,
            _ => return Err(Reply::syntax_error()),
        }
    }
    let skip = rank.unsigned_abs() - 1;
    let limit = count.map_or(1, or_all);
    let within = or_all(within);
    one(key, List, Action::Positions { element, reverse: rank < 0, skip, limit, within }, move |found| {
        let ranks = strings(&found.strings).filter_map(|rank| rank.try_into().ok());
        let mut ranks = ranks.map(|rank| Reply::count(u64::from_be_bytes(rank)));
        if count.is_some() { Reply::Array(ranks.collect()) } else { ranks.next().unwrap_or(Reply::Nil) }
    })
}
