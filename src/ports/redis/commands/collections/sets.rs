//! Commands on one set, or from one to another.

use super::super::{Arguments, Command, ONE_KEY, Planned, read, write};
use super::{
    bulks, count_of_pop, counting, delete, exists, find, first_bulk, found, length, one, random, scan,
    several,
};
use crate::redis::plan::Plan;
use crate::redis::reply::Reply;
use roundtable_state_machine::collection::Action;
use roundtable_state_machine::joined;
use roundtable_state_machine::logged::Kind::Set;

pub(in crate::redis::commands) const COMMANDS: &[Command] = &[
    write("sadd", -3, ONE_KEY, |mut it| counting(it.key(), Set, Action::put(&joined(it.words)))),
    write("srem", -3, ONE_KEY, |it| delete(it, Set)),
    read("scard", 2, ONE_KEY, |it| length(it, Set)),
    read("sismember", 3, ONE_KEY, |it| find(it, Set, false, exists)),
    read("smismember", -3, ONE_KEY, |it| find(it, Set, true, exists)),
    read("smembers", 2, ONE_KEY, |mut it| {
        one(it.key(), Set, Action::ALL, |all| Reply::Set(bulks(&all.strings)))
    }),
    read("srandmember", -2, ONE_KEY, |it| random(it, Set, b"")),
    read("sscan", -3, ONE_KEY, |it| scan(it, Set)),
    write("spop", -2, ONE_KEY, pop),
    write("smove", 4, (1, 2, 1), move_one),
];

fn pop(mut arguments: Arguments) -> Planned {
    if arguments.words.len() > 2 {
        return Err(Reply::syntax_error());
    }
    let key = arguments.key();
    let count = count_of_pop(&mut arguments)?;
    one(key, Set, Action::TakeRandom { seed: rand::random(), count: count.unwrap_or(1) }, move |taken| {
        if count.is_some() { Reply::Set(bulks(&taken.strings)) } else { first_bulk(taken) }
    })
}

fn move_one(mut arguments: Arguments) -> Planned {
    let keys = vec![arguments.key(), arguments.key()];
    let member = joined(arguments.words);
    Ok(Plan::Update(several(keys, move |slots, at| {
        if !slots[at[0]].holds(Set)? {
            return Ok(Reply::Integer(0));
        }
        slots[at[1]].holds(Set)?;
        if at[0] == at[1] {
            return Ok(exists(found(&slots[at[0]].run(Set, Action::Find(&member))?).next().flatten()));
        }
        let moves = slots[at[0]].run(Set, Action::Delete(&member))?.number == Some(1);
        if moves {
            slots[at[1]].run(Set, Action::put(&member))?;
        }
        Ok(Reply::Integer(moves.into()))
    })))
}
