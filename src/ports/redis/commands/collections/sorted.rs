//! Commands on the members of a sorted set. Those on its ranges are in [`ranges`](super::ranges).

use super::super::numbers::not_a_float;
use super::super::{Arguments, Command, NO_KEY, ONE_KEY, Planned, read, write};
use super::{
    count_of_pop, counting, delete, find, length, number, one, pairs, parts, pop_blocking, pop_many, random,
    scan,
};
use crate::redis::reply::Reply;
use roundtable_state_machine::collection::{Action, Returned, Score, When};
use roundtable_state_machine::logged::Kind::SortedSet;
use roundtable_state_machine::{Key, push_string, strings};

pub(in crate::redis::commands) const COMMANDS: &[Command] = &[
    write("zadd", -4, ONE_KEY, add),
    write("zincrby", 4, ONE_KEY, |mut it| add_score(it.key(), &it.word(), &it.word(), When::default())),
    write("zrem", -3, ONE_KEY, |it| delete(it, SortedSet)),
    read("zcard", 2, ONE_KEY, |it| length(it, SortedSet)),
    read("zscore", 3, ONE_KEY, |it| find(it, SortedSet, false, score)),
    read("zmscore", -3, ONE_KEY, |it| find(it, SortedSet, true, score)),
    read("zrank", -3, ONE_KEY, rank),
    read("zrevrank", -3, ONE_KEY, rank),
    read("zrandmember", -2, ONE_KEY, |it| random(it, SortedSet, b"withscores")),
    read("zscan", -3, ONE_KEY, |it| scan(it, SortedSet)),
    write("zpopmin", -2, ONE_KEY, pop),
    write("zpopmax", -2, ONE_KEY, pop),
    write("bzpopmin", -3, (1, -2, 1), |it| pop_blocking(it, SortedSet, false, key_and_member)),
    write("bzpopmax", -3, (1, -2, 1), |it| pop_blocking(it, SortedSet, true, key_and_member)),
    write("zmpop", -4, NO_KEY, |it| pop_many(it, SortedSet, ENDS, key_and_members)),
    write("bzmpop", -5, NO_KEY, |it| pop_many(it, SortedSet, ENDS, key_and_members)),
];

const ENDS: [&[u8]; 2] = [b"min", b"max"];

/// The score that an element begins with.
fn score(element: Option<&[u8]>) -> Reply {
    element.map_or(Reply::Nil, |element| parts(SortedSet, element).1)
}

fn first_score(returned: &Returned) -> Reply {
    score(strings(&returned.strings).next())
}

/// `ZADD key [NX | XX] [GT | LT] [CH] [INCR] score member [score member ...]`
fn add(mut arguments: Arguments) -> Planned {
    const OPTIONS: [&[u8]; 6] = [b"nx", b"xx", b"gt", b"lt", b"ch", b"incr"];
    let key = arguments.key();
    let mut given = [false; 6];
    let mut words = arguments.words.as_slice();
    while let [word, rest @ ..] = words
        && let Some(option) = OPTIONS.iter().position(|option| option.eq_ignore_ascii_case(word))
    {
        given[option] = true;
        words = rest;
    }
    let [new, old, higher, lower, counts_changes, increments] = given;
    if words.is_empty() || !words.len().is_multiple_of(2) {
        return Err(Reply::syntax_error());
    }
    if new && old {
        return Err(Reply::error("XX and NX options at the same time are not compatible"));
    }
    if (new && (higher || lower)) || (higher && lower) {
        return Err(Reply::error("GT, LT, and/or NX options at the same time are not compatible"));
    }
    let when = When { exists: (new || old).then_some(old), higher: (higher || lower).then_some(higher) };
    if increments {
        let [by, name] = words else {
            return Err(Reply::error("INCR option supports a single increment-element pair"));
        };
        return add_score(key, by, name, when);
    }
    let mut elements = Vec::new();
    for pair in words.chunks(2) {
        push_string(&mut elements, &Score::parse(&pair[0]).ok_or_else(not_a_float)?.with(&pair[1]));
    }
    counting(key, SortedSet, Action::Put { elements: &elements, when, counts_changes })
}

fn add_score(key: Key, by: &[u8], name: &[u8], when: When) -> Planned {
    let by = Score::parse(by).ok_or_else(not_a_float)?.number();
    one(key, SortedSet, Action::AddScore { name, by, when }, |sum| first_score(&sum))
}

/// `ZRANK key member [WITHSCORE]`
fn rank(mut arguments: Arguments) -> Planned {
    let key = arguments.key();
    let name = &arguments.word();
    let option = arguments.option();
    arguments.end()?;
    if option.as_ref().is_some_and(|option| option != b"withscore") {
        return Err(Reply::syntax_error());
    }
    one(key, SortedSet, Action::Rank { name, reverse: arguments.command == "zrevrank" }, move |found| {
        match found.number {
            _ if option.is_none() => number(found),
            Some(rank) => Reply::Array(vec![Reply::Integer(rank), first_score(&found)]),
            None => Reply::NilArray,
        }
    })
}

fn pop(mut arguments: Arguments) -> Planned {
    if arguments.words.len() > 2 {
        return Err(Reply::syntax_error());
    }
    let key = arguments.key();
    let count = count_of_pop(&mut arguments)?;
    let action = Action::Take { reverse: arguments.command == "zpopmax", count: count.unwrap_or(1) };
    one(key, SortedSet, action, move |taken| {
        if count.is_some() {
            Reply::Pairs(pairs(SortedSet, &taken.strings))
        } else {
            Reply::Array(in_a_row(&taken.strings))
        }
    })
}

fn in_a_row(elements: &[u8]) -> Vec<Reply> {
    pairs(SortedSet, elements).into_iter().flat_map(<[Reply; 2]>::from).collect()
}

fn key_and_member(key: Reply, taken: &[u8]) -> Reply {
    Reply::Array([key].into_iter().chain(in_a_row(taken)).collect())
}

fn key_and_members(key: Reply, taken: &[u8]) -> Reply {
    let members =
        pairs(SortedSet, taken).into_iter().map(|(member, score)| Reply::Array(vec![member, score]));
    Reply::Array(vec![key, Reply::Array(members.collect())])
}
