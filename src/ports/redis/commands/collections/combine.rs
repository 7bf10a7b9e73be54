//! Unions, intersections and differences of sets and sorted sets.

use std::collections::HashMap;

use super::super::{ALL_KEYS, Arguments, Command, NO_KEY, ONE_KEY, Planned, read, write};
use super::lists::or_all;
use super::{Taken, at_least, bulks, found, listed, number, several};
use crate::redis::plan::{Plan, Slot};
use crate::redis::reply::Reply;
use roundtable_state_machine::collection::{Action, Score};
use roundtable_state_machine::logged::Kind;
use roundtable_state_machine::{Key, joined, strings};

pub(in crate::redis::commands) const COMMANDS: &[Command] = &[
    read("sunion", -2, ALL_KEYS, combine),
    read("sinter", -2, ALL_KEYS, combine),
    read("sdiff", -2, ALL_KEYS, combine),
    read("sintercard", -3, NO_KEY, combine),
    write("sunionstore", -3, ALL_KEYS, combine),
    write("sinterstore", -3, ALL_KEYS, combine),
    write("sdiffstore", -3, ALL_KEYS, combine),
    read("zunion", -3, NO_KEY, combine),
    read("zinter", -3, NO_KEY, combine),
    read("zdiff", -3, NO_KEY, combine),
    read("zintercard", -3, NO_KEY, combine),
    write("zunionstore", -4, ONE_KEY, combine),
    write("zinterstore", -4, ONE_KEY, combine),
    write("zdiffstore", -4, ONE_KEY, combine),
];

/// Names with up to this many bytes are looked up where their set is. For more, it is read whole.
const MAX_LOOKED_UP_BYTES: usize = 64 * 1024;

/// Members, each with its score. That of a set's member is 1.
type Members = Vec<(Vec<u8>, f64)>;

/// The options of a union, intersection or difference.
struct Options {
    weights: Vec<f64>,
    aggregate: fn(f64, f64) -> f64,
    with_scores: bool,
    limit: u64,
}

/// The name of each of these commands says all: `[sz](union|inter|diff)(store|card)?`.
fn combine(mut arguments: Arguments) -> Planned {
    let name = arguments.command;
    let kind = if name.starts_with('z') { Kind::SortedSet } else { Kind::Set };
    let destination = name.ends_with("store").then(|| arguments.key());
    let mut keys = keys(&mut arguments)?;
    let sources = keys.len();
    let stores = destination.is_some();
    let options = options(arguments, sources)?;
    keys.extend(destination);
    let update = several(keys, move |slots, at| {
        let members = combined(name, slots, &at[..sources], kind, &options)?;
        if name.ends_with("card") {
            return Ok(Reply::count(options.limit.min(members.len() as u64)));
        }
        let mut members: Vec<_> = members.into_iter().map(|(name, score)| (Score::of(score), name)).collect();
        members.sort_unstable();
        let elements = joined(
            members.into_iter().map(|(score, name)| if kind == Kind::Set { name } else { score.with(&name) }),
        );
        match kind {
            _ if stores => store(&mut slots[at[sources]], kind, &elements),
            Kind::Set => Ok(Reply::Set(bulks(&elements))),
            _ => Ok(listed(kind, &elements, options.with_scores)),
        }
    });
    Ok(Plan::Update(if stores { update } else { update.only_reading() }))
}

/// Replaces what a key holds. Answers the number of elements.
pub(super) fn store(slot: &mut Slot, kind: Kind, elements: &[u8]) -> Result<Reply, Reply> {
    slot.delete();
    slot.run(kind, Action::put(elements)).map(number)
}

fn keys(arguments: &mut Arguments) -> Result<Vec<Key>, Reply> {
    let name = arguments.command;
    let count = match name {
        "sintercard" => at_least(&arguments.word(), 1, "numkeys should be greater than 0")?,
        _ if name.starts_with('s') => arguments.words.len() as u64,
        _ => u64::try_from(arguments.number()?)
            .ok()
            .filter(|count| *count > 0)
            .ok_or_else(|| Reply::error(format!("at least 1 input key is needed for '{name}' command")))?,
    };
    arguments.some_keys(count).ok_or_else(|| match name {
        "sintercard" => Reply::error("Number of keys can't be greater than number of args"),
        _ => Reply::syntax_error(),
    })
}

fn options(mut arguments: Arguments, keys: usize) -> Result<Options, Reply> {
    let name = arguments.command;
    let counts = name.ends_with("card");
    let has_weights = !name.ends_with("card") && !name.contains("diff");
    let mut options =
        Options { weights: vec![1.0; keys], aggregate: |a, b| a + b, with_scores: false, limit: u64::MAX };
    while let Some(option) = arguments.option() {
        match option.as_slice() {
            b"weights" if has_weights && arguments.words.len() >= keys => {
                for weight in &mut options.weights {
                    let score = Score::parse(&arguments.word());
                    *weight = score.ok_or_else(|| Reply::error("weight value is not a float"))?.number();
                }
            }
            b"aggregate" if has_weights => {
                options.aggregate = match arguments.option().as_deref() {
                    Some(b"sum") => |a, b| a + b,
                    Some(b"min") => f64::min,
                    Some(b"max") => f64::max,
                    _ => return Err(Reply::syntax_error()),
                }
            }
            b"withscores" if !counts && !name.ends_with("store") => options.with_scores = true,
            b"limit" if counts => {
                options.limit = or_all(at_least(&arguments.value()?, 0, "LIMIT can't be negative")?);
            }
            _ => return Err(Reply::syntax_error()),
        }
    }
    Ok(options)
}

/// A source of a command.
#[derive(Clone, Copy)]
struct Source {
    at: usize,
    kind: Kind,
    weight: f64,
    length: i64,
}

fn combined(
    name: &str,
    slots: &mut [Slot],
    at: &[usize],
    kind: Kind,
    options: &Options,
) -> Result<Members, Reply> {
    let source = |(at, weight): (&usize, &f64)| {
        let kind = if slots[*at].kind() == Some(Kind::Set) { Kind::Set } else { kind };
        let length = slots[*at].run(kind, Action::COUNT)?.number.unwrap_or(0);
        Ok(Source { at: *at, kind, weight: *weight, length })
    };
    let mut sources = of_all(at.iter().zip(&options.weights).map(source))?;
    let is_union = name.contains("union");
    let is_difference = name.contains("diff");
    if !is_difference {
        sources.sort_by_key(|source| source.length);
    }
    let taken = &mut Taken::default();
    // Infinite scores can give NaN, which counts as 0.
    let or_zero = |score: f64| if score.is_nan() { 0.0 } else { score };
    let aggregate = |sum, score| or_zero((options.aggregate)(sum, score));
    if is_union {
        let mut all = HashMap::new();
        for (name, score) in
            of_all(sources.iter().map(|source| members(slots, source, taken)))?.into_iter().flatten()
        {
            all.entry(name)
                .and_modify(|sum| *sum = aggregate(*sum, or_zero(score)))
                .or_insert(or_zero(score));
        }
        return Ok(all.into_iter().collect());
    }
    let first = members(slots, &sources[0], taken)?;
    let names = joined(first.iter().map(|(name, _)| name));
    let others = of_all(sources[1..].iter().map(|source| scores(slots, source, (&first, &names), taken)))?;
    let kept = first.into_iter().enumerate().filter_map(|(number, (name, score))| {
        let mut others = others.iter().map(|scores| scores.get(number).copied().flatten());
        if is_difference {
            others.all(|score| score.is_none()).then_some((name, score))
        } else {
            Some((name, others.try_fold(or_zero(score), |sum, score| Some(aggregate(sum, score?)))?))
        }
    });
    Ok(kept.collect())
}

/// Evaluates all results before it returns the first error, so that all missing data is fetched in one round.
fn of_all<T>(results: impl Iterator<Item = Result<T, Reply>>) -> Result<Vec<T>, Reply> {
    let results: Vec<_> = results.collect();
    results.into_iter().collect()
}

fn weighted(source: &Source, element: &[u8]) -> f64 {
    source.weight * if source.kind == Kind::Set { 1.0 } else { Score::split(element).0.number() }
}

fn members(slots: &mut [Slot], source: &Source, taken: &mut Taken) -> Result<Members, Reply> {
    let skipped = if source.kind == Kind::Set { 0 } else { Score::BYTES };
    let member =
        |element: &[u8]| (element.get(skipped..).unwrap_or_default().to_vec(), weighted(source, element));
    taken.add(&[])?;
    let all = slots[source.at].run(source.kind, Action::ALL)?.strings;
    taken.add(&all)?;
    Ok(strings(&all).map(member).collect())
}

/// The score that a source has for each of these members.
fn scores(
    slots: &mut [Slot],
    source: &Source,
    (wanted, names): (&Members, &[u8]),
    taken: &mut Taken,
) -> Result<Vec<Option<f64>>, Reply> {
    if names.len() > MAX_LOOKED_UP_BYTES {
        let all: HashMap<_, _> = members(slots, source, taken)?.into_iter().collect();
        return Ok(wanted.iter().map(|(name, _)| all.get(name).copied()).collect());
    }
    taken.add(names)?;
    let returned = slots[source.at].run(source.kind, Action::Find(names))?;
    Ok(found(&returned).map(|score| Some(weighted(source, score?))).collect())
}
