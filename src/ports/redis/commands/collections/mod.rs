//! Commands on values that have elements. Most are one [`Action`] and a function that makes the answer of its result.
//!
//! This file has what several kinds share.

pub(super) mod combine;
pub(super) mod hashes;
pub(super) mod lists;
pub(super) mod ranges;
pub(super) mod sets;
pub(super) mod sorted;
pub(super) mod streams;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Arguments, Planned, not_an_integer};
use crate::redis::failure::answer_to;
use crate::redis::plan::{Awaited, BlockedOn, MAX_RANGE_BYTES, Plan, Slot, Update, memory_of};
use crate::redis::reply::Reply;
use roundtable_client::channels::glob;
use roundtable_state_machine::collection::{Action, Fault, Returned, Score};
use roundtable_state_machine::logged::Kind;
use roundtable_state_machine::{Edits, Key, integer, joined, strings};

/// Most steps to compare the names of a page with a pattern: more would keep a processor busy for too long.
const MAX_SCAN_STEPS: usize = 64 * 1024 * 1024;

/// Visiting a collection's elements takes about this many times as long as copying their bytes.
const ELEMENT_PASSES: usize = 64;

/// Makes an answer of the name of a key, and the elements that were taken from it.
type OfTaken = fn(Reply, &[u8]) -> Reply;

/// The plan of one action.
fn one(
    key: Key,
    kind: Kind,
    action: Action<'_>,
    answer: impl Fn(Returned) -> Reply + Send + Sync + 'static,
) -> Planned {
    Ok(Plan::Update(Update::edit(key, kind, Edits::of(kind, action), answer)))
}

/// The plan for a command that runs one action, and replies with the number that the action returns.
fn counting(key: Key, kind: Kind, action: Action<'_>) -> Planned {
    Ok(Plan::Update(Update::edit(key, kind, Edits::of(kind, action), number).by_number()))
}

/// An update of several keys, which may repeat. `run` gets one slot for each distinct key, and the index of each key's
/// slot.
fn several(
    keys: Vec<Key>,
    run: impl Fn(&mut [Slot], &[usize]) -> Result<Reply, Reply> + Send + Sync + 'static,
) -> Update {
    let mut distinct = Vec::new();
    let mut known = BTreeMap::new();
    let position = |key: Key| {
        *known.entry(key).or_insert_with_key(|key| {
            distinct.push(key.clone());
            distinct.len() - 1
        })
    };
    let positions: Vec<_> = keys.into_iter().map(position).collect();
    // The command may scan a key once for each time that it names it.
    let passes = ELEMENT_PASSES * (positions.len() - distinct.len() + 1);
    Update::several(distinct, move |slots| run(slots, &positions)).with_passes(passes)
}

/// The memory that a command has taken for the elements of several keys.
#[derive(Default)]
struct Taken(usize);

impl Taken {
    fn add(&mut self, elements: &[u8]) -> Result<(), Reply> {
        self.0 += memory_of(elements);
        if self.0 > MAX_RANGE_BYTES { Err(answer_to(Fault::TooLong, Kind::Set)) } else { Ok(()) }
    }
}

fn number(returned: Returned) -> Reply {
    returned.number.map_or(Reply::Nil, Reply::Integer)
}

fn bulks(flat: &[u8]) -> Vec<Reply> {
    strings(flat).map(Reply::bulk).collect()
}

fn first_bulk(returned: Returned) -> Reply {
    strings(&returned.strings).next().map_or(Reply::Nil, Reply::bulk)
}

/// The name of an element, and its value or score if it has one.
fn parts(kind: Kind, element: &[u8]) -> (&[u8], Reply) {
    match kind {
        Kind::Hash => {
            let mut both = strings(element);
            (both.next().unwrap_or_default(), Reply::bulk(both.next().unwrap_or_default()))
        }
        Kind::SortedSet => {
            let (score, member) = Score::split(element);
            (member, Reply::Double(score.to_string()))
        }
        _ => (element, Reply::Nil),
    }
}

fn pairs(kind: Kind, elements: &[u8]) -> Vec<(Reply, Reply)> {
    strings(elements)
        .map(|element| parts(kind, element))
        .map(|(name, rest)| (Reply::bulk(name), rest))
        .collect()
}

/// The names of elements, or pairs of name and value.
fn listed(kind: Kind, elements: &[u8], with_values: bool) -> Reply {
    let pairs = pairs(kind, elements);
    if with_values {
        Reply::Pairs(pairs)
    } else {
        Reply::Array(pairs.into_iter().map(|(name, _)| name).collect())
    }
}

/// For each name of an [`Action::Find`], what its element has beside it.
fn found(returned: &Returned) -> impl Iterator<Item = Option<&[u8]>> {
    strings(&returned.strings).map(|found| found.get(1..))
}

/// A command that looks up names. `many`: its answer is an array.
fn find(mut arguments: Arguments, kind: Kind, many: bool, answer: fn(Option<&[u8]>) -> Reply) -> Planned {
    one(arguments.key(), kind, Action::Find(&joined(arguments.words)), move |returned| {
        let mut answers = found(&returned).map(answer);
        if many { Reply::Array(answers.collect()) } else { answers.next().unwrap_or(Reply::Nil) }
    })
}

fn exists(found: Option<&[u8]>) -> Reply {
    Reply::Integer(found.is_some().into())
}

fn length(mut arguments: Arguments, kind: Kind) -> Planned {
    counting(arguments.key(), kind, Action::COUNT)
}

fn delete(mut arguments: Arguments, kind: Kind) -> Planned {
    counting(arguments.key(), kind, Action::Delete(&joined(arguments.words)))
}

/// A number that is at least `least`.
fn at_least(word: &[u8], least: u64, why: &str) -> Result<u64, Reply> {
    let number = integer(word).and_then(|number| u64::try_from(number).ok());
    number.filter(|number| *number >= least).ok_or_else(|| Reply::error(why))
}

/// The optional count of a command that pops.
fn count_of_pop(arguments: &mut Arguments) -> Result<Option<u64>, Reply> {
    let count = arguments.words.next();
    count.map(|count| at_least(&count, 0, "value is out of range, must be positive")).transpose()
}

/// Parses a count whose sign is a flag. Refuses `i64::MIN`, which has no absolute value.
fn signed(word: &[u8]) -> Result<i64, Reply> {
    let number = integer(word).ok_or_else(not_an_integer)?;
    let most = i64::MAX;
    if number == i64::MIN {
        return Err(Reply::error(format!("value is out of range, value must between -{most} and {most}")));
    }
    Ok(number)
}

/// `... key [count [option]]`: some elements by chance. A negative count allows the same one again.
fn random(mut arguments: Arguments, kind: Kind, option: &[u8]) -> Planned {
    let key = arguments.key();
    let seed = rand::random();
    let Some(count) = arguments.words.next() else {
        let action = Action::Random { seed, count: 1, repeats: false, with_values: false };
        return one(key, kind, action, move |it| {
            pairs(kind, &it.strings).pop().map_or(Reply::Nil, |it| it.0)
        });
    };
    let count = signed(&count)?;
    let with_values = match arguments.option() {
        None => false,
        Some(word) if kind != Kind::Set && word == option && arguments.words.len() == 0 => true,
        Some(_) => return Err(Reply::syntax_error()),
    };
    if with_values && count.abs() > i64::MAX / 2 {
        return Err(Reply::error("value is out of range"));
    }
    let action = Action::Random { seed, count: count.unsigned_abs(), repeats: count < 0, with_values };
    one(key, kind, action, move |returned| listed(kind, &returned.strings, with_values))
}

/// `... key cursor [MATCH pattern] [COUNT count]`
fn scan(mut arguments: Arguments, kind: Kind) -> Planned {
    let key = arguments.key();
    let cursor = arguments.word();
    let digits = str::from_utf8(cursor.strip_prefix(b"-").unwrap_or(&cursor)).ok();
    let cursor =
        digits.and_then(|digits| digits.parse().ok()).ok_or_else(|| Reply::error("invalid cursor"))?;
    // Redis looks at the key first.
    let options = arguments.scan_options();
    let (count, passes) =
        options.as_ref().map_or((1, 0), |it| (it.0 as u64, it.1.as_ref().map_or(0, Vec::len)));
    let answer = move |Returned { number, strings: elements }| {
        let pattern = match &options {
            Ok((_, pattern, _)) => pattern.as_ref(),
            Err(_) if elements.is_empty() => None,
            Err(refusal) => return refusal.clone(),
        };
        if passes * elements.len() > MAX_SCAN_STEPS {
            return Reply::error(format!("the pattern is too long for a {} of this size", kind.name()));
        }
        let all = strings(&elements).map(|element| parts(kind, element));
        let found = all.filter(|(name, _)| pattern.is_none_or(|pattern| glob::matches(pattern, name)));
        let found = found.flat_map(|(name, rest)| {
            [Reply::bulk(name), if let Reply::Double(score) = rest { Reply::bulk(score) } else { rest }]
        });
        let found = found.filter(|reply| *reply != Reply::Nil).collect();
        Reply::Array(vec![Reply::bulk(number.unwrap_or(0).to_string()), Reply::Array(found)])
    };
    let update = Update::edit(key, kind, Edits::of(kind, Action::Scan { cursor, count }), answer);
    Ok(Plan::Update(update.with_passes(passes)))
}

/// Takes elements from the first of these keys that has any.
fn take_first(keys: Vec<Key>, kind: Kind, action: Action<'_>, answer: OfTaken) -> Update {
    let edits = Edits::of(kind, action);
    let names: Vec<_> = keys.iter().map(|key| Reply::bulk(&key.name[..])).collect();
    if let [key] = &keys[..] {
        return Update::edit(key.clone(), kind, edits, move |taken| {
            if taken.strings.is_empty() { Reply::NilArray } else { answer(names[0].clone(), &taken.strings) }
        });
    }
    several(keys, move |slots, positions| {
        for (at, name) in positions.iter().zip(&names) {
            if slots[*at].holds(kind)? {
                return Ok(answer(name.clone(), &slots[*at].edit(kind, &edits)?.strings));
            }
        }
        Ok(Reply::NilArray)
    })
}

/// `... key [key ...] timeout`
fn pop_blocking(mut arguments: Arguments, kind: Kind, reverse: bool, answer: OfTaken) -> Planned {
    let timeout = seconds(&arguments.words.next_back().unwrap_or_default())?;
    let update = take_first(arguments.keys().collect(), kind, Action::Take { reverse, count: 1 }, answer);
    Ok(blocking(update, kind, usize::MAX, timeout))
}

/// `... [timeout] numkeys key [key ...] end [COUNT count]`, where `ends` are the words for the first and the last.
fn pop_many(mut arguments: Arguments, kind: Kind, ends: [&[u8]; 2], answer: OfTaken) -> Planned {
    let timeout = arguments.command.starts_with('b').then(|| arguments.word());
    let keys = at_least(&arguments.word(), 1, "numkeys should be greater than 0")?;
    let keys = arguments.some_keys(keys).ok_or_else(Reply::syntax_error)?;
    let reverse = is_second(&arguments.value()?, ends)?;
    let count = match arguments.option().as_deref() {
        None => 1,
        Some(b"count") => at_least(&arguments.value()?, 1, "count should be greater than 0")?,
        Some(_) => return Err(Reply::syntax_error()),
    };
    if arguments.words.len() > 0 {
        return Err(Reply::syntax_error());
    }
    let update = take_first(keys, kind, Action::Take { reverse, count }, answer);
    match timeout {
        Some(timeout) => Ok(blocking(update, kind, usize::MAX, seconds(&timeout)?)),
        None => Ok(Plan::Update(update)),
    }
}

/// Whether `word` is the second of two keywords, ignoring case. A syntax error if it is neither.
fn is_second(word: &[u8], both: [&[u8]; 2]) -> Result<bool, Reply> {
    both.iter().position(|it| it.eq_ignore_ascii_case(word)).map(|at| at == 1).ok_or_else(Reply::syntax_error)
}

/// Makes a command block until there is an element. It waits at the update's first keys; `keys` is their number.
fn blocking(update: Update, kind: Kind, keys: usize, timeout: Option<Duration>) -> Plan {
    let awaited = update.keys.iter().take(keys).map(|key| (key.clone(), Awaited::Element(kind))).collect();
    Plan::Blocking(update, BlockedOn { awaited, timeout })
}

/// The timeout of a command that waits. `None`: for ever.
fn seconds(word: &[u8]) -> Result<Option<Duration>, Reply> {
    let seconds =
        Score::parse(word).ok_or_else(|| Reply::error("timeout is not a float or out of range"))?.number();
    if seconds < 0.0 {
        return Err(Reply::error("timeout is negative"));
    }
    let timeout = Duration::try_from_secs_f64(seconds)
        .ok()
        .filter(|timeout| i64::try_from(timeout.as_millis()).is_ok());
    let timeout = timeout.ok_or_else(|| Reply::error("timeout is out of range"))?;
    Ok((seconds > 0.0).then_some(timeout))
}

impl Arguments {
    /// The next so many keys. `None`: there are fewer words.
    fn some_keys(&mut self, count: u64) -> Option<Vec<Key>> {
        (count <= self.words.len() as u64).then(|| (0..count).map(|_| self.key()).collect())
    }
}
