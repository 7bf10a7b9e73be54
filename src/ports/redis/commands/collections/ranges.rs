//! Commands on a range of a sorted set: by rank, by score, or by name.

use super::super::{Arguments, Command, ONE_KEY, Planned, not_an_integer, read, write};
use super::{counting, listed, one, several};
use crate::redis::plan::Plan;
use crate::redis::reply::Reply;
use roundtable_state_machine::collection::{Action, Score, Span};
use roundtable_state_machine::logged::Kind::SortedSet;
use roundtable_state_machine::{Edits, integer};

pub(in crate::redis::commands) const COMMANDS: &[Command] = &[
    read("zrange", -4, ONE_KEY, |it| range(it, None, false)),
    read("zrevrange", -4, ONE_KEY, |it| range(it, Some(By::Rank), true)),
    read("zrangebyscore", -4, ONE_KEY, |it| range(it, Some(By::Score), false)),
    read("zrevrangebyscore", -4, ONE_KEY, |it| range(it, Some(By::Score), true)),
    read("zrangebylex", -4, ONE_KEY, |it| range(it, Some(By::Name), false)),
    read("zrevrangebylex", -4, ONE_KEY, |it| range(it, Some(By::Name), true)),
    write("zrangestore", -5, (1, 2, 1), |it| range(it, None, false)),
    read("zcount", 4, ONE_KEY, |it| count(it, By::Score)),
    read("zlexcount", 4, ONE_KEY, |it| count(it, By::Name)),
    write("zremrangebyrank", 4, ONE_KEY, |it| remove(it, By::Rank)),
    write("zremrangebyscore", 4, ONE_KEY, |it| remove(it, By::Score)),
    write("zremrangebylex", 4, ONE_KEY, |it| remove(it, By::Name)),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum By {
    Rank,
    Score,
    Name,
}

/// Reads the two ends of a range, and calls a function with it.
fn with_span<T>(
    by: By,
    min: &[u8],
    max: &[u8],
    then: impl FnOnce(Span<'_>) -> Result<T, Reply>,
) -> Result<T, Reply> {
    if by == By::Rank {
        let (min, max) = integer(min).zip(integer(max)).ok_or_else(not_an_integer)?;
        return then(Span::Ranks(min, max));
    }
    let from = bound(by, min, false)?;
    let until = bound(by, max, true)?;
    then(from.as_deref().map_or(Span::NONE, |from| Span::Between {
        from,
        until: until.as_deref(),
        by_name: by == By::Name,
    }))
}

/// Parses one end of a range into a bound in bytes: inclusive for the start, exclusive for the end. `None`: above all
/// elements.
fn bound(by: By, word: &[u8], is_end: bool) -> Result<Option<Vec<u8>>, Reply> {
    let (is_open, rest) = word.strip_prefix(b"(").map_or((false, word), |rest| (true, rest));
    let is_after = is_open != is_end;
    if by == By::Score {
        let Score(score) = Score::parse(rest).ok_or_else(|| Reply::error("min or max is not a float"))?;
        return Ok(Some(Score(score + u64::from(is_after)).with(&[])));
    }
    match word {
        b"-" => Ok(Some(Vec::new())),
        b"+" => Ok(None),
        [b'(' | b'[', name @ ..] => Ok(Some([name, if is_after { &[0] } else { &[] }].concat())),
        _ => Err(Reply::error("min or max not valid string range item")),
    }
}

fn count(mut arguments: Arguments, by: By) -> Planned {
    let key = arguments.key();
    with_span(by, &arguments.word(), &arguments.word(), |span| counting(key, SortedSet, Action::Count(span)))
}

fn remove(mut arguments: Arguments, by: By) -> Planned {
    let key = arguments.key();
    with_span(by, &arguments.word(), &arguments.word(), |span| {
        counting(key, SortedSet, Action::Remove { span, limit: u64::MAX })
    })
}

/// `... [destination] key min max [BYSCORE | BYLEX] [REV] [LIMIT offset count] [WITHSCORES]`. The older commands have
/// their order in their names.
fn range(mut arguments: Arguments, named: Option<By>, mut reverse: bool) -> Planned {
    let destination = (arguments.command == "zrangestore").then(|| arguments.key());
    let key = arguments.key();
    let mut min = arguments.word();
    let mut max = arguments.word();
    let mut by = named;
    let mut with_scores = false;
    let mut offset = 0;
    let mut count = -1;
    while let Some(option) = arguments.option() {
        match option.as_slice() {
            b"withscores" if destination.is_none() => with_scores = true,
            b"limit" if arguments.words.len() >= 2 => {
                offset = arguments.number()?;
                count = arguments.number()?;
            }
            b"rev" if named.is_none() && !reverse => reverse = true,
            b"byscore" if by.is_none() => by = Some(By::Score),
            b"bylex" if by.is_none() => by = Some(By::Name),
            _ => return Err(Reply::syntax_error()),
        }
    }
    let by = by.unwrap_or(By::Rank);
    match by {
        By::Rank if count != -1 => {
            return Err(Reply::error(
                "syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
            ));
        }
        By::Rank => offset = 0,
        By::Name if with_scores => {
            return Err(Reply::error("syntax error, WITHSCORES not supported in combination with BYLEX"));
        }
        By::Score | By::Name if reverse => std::mem::swap(&mut min, &mut max),
        By::Score | By::Name => {}
    }
    let [skip, limit] = [offset, count].map(|number| u64::try_from(number).unwrap_or(u64::MAX));
    with_span(by, &min, &max, |span| {
        let action = Action::Range { span, reverse, skip, limit };
        let Some(destination) = destination else {
            return one(key, SortedSet, action, move |found| listed(SortedSet, &found.strings, with_scores));
        };
        let edits = Edits::of(SortedSet, action);
        Ok(Plan::Update(several(vec![key, destination], move |slots, at| {
            let found = slots[at[0]].edit(SortedSet, &edits)?;
            super::combine::store(&mut slots[at[1]], SortedSet, &found.strings)
        })))
    })
}
