//! Commands on hashes: values that have fields, each with a value of its own.
//!
//! A hash is one value of its key: its fields in the order in which they were created. So a command reads all of them,
//! but writes only what it changes ([`Slot::edit`]).

use std::collections::{HashMap, HashSet};

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::numbers::{Number, infinite, not_a_float, overflow};
use super::{Arguments, Command, ONE_KEY, not_an_integer, read, write};
use crate::redis::glob;
use crate::redis::plan::Plan;
use crate::redis::reply::Reply;
use crate::redis::update::{Slot, Update};
use crate::state_machine::{Kind, MAX_VALUE_BYTES, integer, push_string, strings};

pub(super) const COMMANDS: &[Command] = &[
    write("hset", -4, ONE_KEY, set),
    write("hmset", -4, ONE_KEY, set),
    write("hsetnx", 4, ONE_KEY, set_new),
    read("hget", 3, ONE_KEY, get),
    read("hmget", -3, ONE_KEY, get_many),
    read("hgetall", 2, ONE_KEY, |arguments| all(arguments, Reply::Map)),
    read("hkeys", 2, ONE_KEY, |arguments| {
        all(arguments, |fields| Reply::Array(fields.into_iter().map(|(field, _)| field).collect()))
    }),
    read("hvals", 2, ONE_KEY, |arguments| {
        all(arguments, |fields| Reply::Array(fields.into_iter().map(|(_, value)| value).collect()))
    }),
    read("hlen", 2, ONE_KEY, |mut arguments| {
        Ok(Plan::read(arguments.key(), |slot| Ok(Reply::count(fields(hash(slot)?).count()))))
    }),
    read("hexists", 3, ONE_KEY, exists),
    read("hstrlen", 3, ONE_KEY, length),
    write("hdel", -3, ONE_KEY, delete),
    write("hincrby", 4, ONE_KEY, add),
    write("hincrbyfloat", 4, ONE_KEY, add_decimal),
    read("hrandfield", -2, ONE_KEY, random),
    read("hscan", -3, ONE_KEY, scan),
];

/// The most memory of an answer that may repeat fields, in bytes. Each field once always fits.
const MAX_REPEATED_BYTES: usize = 16 * MAX_VALUE_BYTES;

/// Most steps to compare the names of a hash with a pattern: more would keep a processor busy for too long.
const MAX_SCAN_STEPS: usize = 64 * 1024 * 1024;

/// Counts what an answer that may repeat fields has, before more is copied.
#[derive(Default)]
struct Repeated(usize);

impl Repeated {
    fn add(&mut self, string: &[u8]) -> Result<(), Reply> {
        self.0 += size_of::<Reply>() + string.len();
        if self.0 > MAX_REPEATED_BYTES {
            return Err(Reply::error("the answer would be too long: ask for fewer fields"));
        }
        Ok(())
    }
}

/// What the key holds, which must be a hash; empty if it is absent.
fn hash(slot: &Slot) -> Result<&[u8], Reply> {
    Ok(slot.value(Kind::Hash)?.unwrap_or_default())
}

/// A field and its value.
type Field<'a> = (&'a [u8], &'a [u8]);

fn fields(hash: &[u8]) -> impl Iterator<Item = Field<'_>> {
    let mut strings = strings(hash);
    std::iter::from_fn(move || Some((strings.next()?, strings.next()?)))
}

fn find<'a>(hash: &'a [u8], field: &[u8]) -> Option<&'a [u8]> {
    fields(hash).find(|(name, _)| *name == field).map(|(_, value)| value)
}

/// Sets fields; of several values of a field, the last one. Returns how many are new.
fn set_fields(slot: &mut Slot, changes: &[(Vec<u8>, Vec<u8>)]) -> Result<usize, Reply> {
    let old = hash(slot)?;
    let mut new = Vec::with_capacity(old.len());
    if let [(field, value)] = changes
        && find(old, field).is_none()
    {
        // Many programs fill a hash field by field.
        new.extend(old);
        push_string(&mut new, field);
        push_string(&mut new, value);
        return store(slot, new).map(|()| 1);
    }
    let mut values: HashMap<&[u8], &[u8]> =
        changes.iter().map(|(field, value)| (field.as_slice(), value.as_slice())).collect();
    let mut add = |field, value| {
        push_string(&mut new, field);
        push_string(&mut new, value);
    };
    for (field, value) in fields(old) {
        add(field, values.remove(field).unwrap_or(value));
    }
    let mut created = 0;
    for (field, _) in changes {
        if let Some(value) = values.remove(field.as_slice()) {
            add(field, value);
            created += 1;
        }
    }
    store(slot, new).map(|()| created)
}

fn store(slot: &mut Slot, hash: Vec<u8>) -> Result<(), Reply> {
    if hash.len() > MAX_VALUE_BYTES {
        return Err(Reply::error("a hash has at most 1 MiB of fields and values: nothing was changed"));
    }
    slot.edit(Kind::Hash, hash);
    Ok(())
}

fn set(mut arguments: Arguments) -> Result<Plan, Reply> {
    let key = arguments.key();
    if !arguments.words.len().is_multiple_of(2) {
        return Err(arguments.wrong_number());
    }
    let mut changes = Vec::with_capacity(arguments.words.len() / 2);
    while let Some(field) = arguments.words.next() {
        changes.push((field, arguments.word()));
    }
    let counts = arguments.command == "hset";
    Ok(Plan::typed(key, move |slot| {
        let created = set_fields(slot, &changes)?;
        Ok(if counts { Reply::count(created) } else { Reply::OK })
    }))
}

fn set_new(mut arguments: Arguments) -> Result<Plan, Reply> {
    let (key, change) = (arguments.key(), (arguments.word(), arguments.word()));
    Ok(Plan::typed(key, move |slot| {
        if find(hash(slot)?, &change.0).is_some() {
            return Ok(Reply::Integer(0));
        }
        set_fields(slot, std::slice::from_ref(&change)).map(Reply::count)
    }))
}

fn get(mut arguments: Arguments) -> Result<Plan, Reply> {
    let (key, field) = (arguments.key(), arguments.word());
    Ok(Plan::read(key, move |slot| Ok(find(hash(slot)?, &field).map_or(Reply::Nil, Reply::bulk))))
}

fn get_many(mut arguments: Arguments) -> Result<Plan, Reply> {
    let key = arguments.key();
    let names: Vec<_> = arguments.words.collect();
    Ok(Plan::read(key, move |slot| {
        let mut found: HashMap<&[u8], _> = names.iter().map(|name| (name.as_slice(), None)).collect();
        for (field, value) in fields(hash(slot)?) {
            if let Some(found) = found.get_mut(field) {
                *found = Some(value);
            }
        }
        let mut repeated = Repeated::default();
        let answer = |name: &Vec<u8>| {
            let Some(value) = found.get(name.as_slice()).copied().flatten() else { return Ok(Reply::Nil) };
            repeated.add(value)?;
            Ok(Reply::bulk(value))
        };
        names.iter().map(answer).collect::<Result<_, _>>().map(Reply::Array)
    }))
}

/// A command that returns something of every field.
fn all(mut arguments: Arguments, answer: fn(Vec<(Reply, Reply)>) -> Reply) -> Result<Plan, Reply> {
    Ok(Plan::read(arguments.key(), move |slot| Ok(answer(replies(fields(hash(slot)?))))))
}

fn replies<'a>(fields: impl IntoIterator<Item = Field<'a>>) -> Vec<(Reply, Reply)> {
    fields.into_iter().map(|(field, value)| (Reply::bulk(field), Reply::bulk(value))).collect()
}

fn exists(mut arguments: Arguments) -> Result<Plan, Reply> {
    let (key, field) = (arguments.key(), arguments.word());
    Ok(Plan::read(key, move |slot| Ok(Reply::Integer(i64::from(find(hash(slot)?, &field).is_some())))))
}

fn length(mut arguments: Arguments) -> Result<Plan, Reply> {
    let (key, field) = (arguments.key(), arguments.word());
    Ok(Plan::read(key, move |slot| Ok(Reply::count(find(hash(slot)?, &field).map_or(0, <[u8]>::len)))))
}

fn delete(mut arguments: Arguments) -> Result<Plan, Reply> {
    let key = arguments.key();
    let names: HashSet<_> = arguments.words.collect();
    Ok(Plan::typed(key, move |slot| {
        let old = hash(slot)?;
        let (mut new, mut deleted) = (Vec::with_capacity(old.len()), 0);
        for (field, value) in fields(old) {
            if names.contains(field) {
                deleted += 1;
            } else {
                push_string(&mut new, field);
                push_string(&mut new, value);
            }
        }
        match deleted {
            0 => {}
            // There are no empty hashes.
            _ if new.is_empty() => slot.delete(),
            _ => slot.edit(Kind::Hash, new),
        }
        Ok(Reply::Integer(deleted))
    }))
}

fn add(mut arguments: Arguments) -> Result<Plan, Reply> {
    let (key, field, by) = (arguments.key(), arguments.word(), arguments.number()?);
    Ok(Plan::typed(key, move |slot| {
        let value = find(hash(slot)?, &field).map_or(Some(0), integer);
        let value = value.ok_or_else(|| Reply::error("hash value is not an integer"))?;
        let sum = value.checked_add(by).ok_or_else(overflow)?;
        set_fields(slot, &[(field.clone(), sum.to_string().into_bytes())])?;
        Ok(Reply::Integer(sum))
    }))
}

fn add_decimal(mut arguments: Arguments) -> Result<Plan, Reply> {
    let (key, field) = (arguments.key(), arguments.word());
    let by = Number::read(&arguments.word()).ok_or_else(not_a_float)?;
    if !by.is_finite() {
        return Err(Reply::error("value is NaN or Infinity"));
    }
    Ok(Plan::typed(key, move |slot| {
        let value = find(hash(slot)?, &field).map_or(Some(Number::ZERO), Number::read);
        let value = value.ok_or_else(|| Reply::error("hash value is not a float"))?;
        let sum = value.plus(by).ok_or_else(infinite)?;
        set_fields(slot, &[(field.clone(), sum.clone().into_bytes())])?;
        Ok(Reply::bulk(sum))
    }))
}

/// `HRANDFIELD key [count [WITHVALUES]]`
fn random(mut arguments: Arguments) -> Result<Plan, Reply> {
    let key = arguments.key();
    // The function may run several times, and must then choose the same.
    let seed = rand::rng().random();
    let Some(count) = arguments.words.next() else {
        return Ok(Plan::read(key, move |slot| {
            let fields: Vec<_> = fields(hash(slot)?).collect();
            let chosen = StdRng::seed_from_u64(seed).random_range(0..fields.len().max(1));
            Ok(fields.get(chosen).map_or(Reply::Nil, |(field, _)| Reply::bulk(*field)))
        }));
    };
    let count = integer(&count).ok_or_else(not_an_integer)?;
    if count == i64::MIN {
        let most = i64::MAX;
        return Err(Reply::error(format!("value is out of range, value must between -{most} and {most}")));
    }
    let with_values = match arguments.option().as_deref() {
        None => false,
        Some(b"withvalues") if arguments.words.len() == 0 => true,
        Some(_) => return Err(Reply::syntax_error()),
    };
    if with_values && count.abs() > i64::MAX / 2 {
        return Err(Reply::error("value is out of range"));
    }
    Ok(Plan::read(key, move |slot| {
        let fields = fields(hash(slot)?).collect();
        let chosen = choose(fields, count, with_values, &mut StdRng::seed_from_u64(seed))?;
        Ok(if with_values {
            Reply::Pairs(replies(chosen))
        } else {
            Reply::Array(chosen.into_iter().map(|(field, _)| Reply::bulk(field)).collect())
        })
    }))
}

/// Chooses so many fields, each at most once. A negative number: exactly as many, of which some may be the same.
fn choose<'a>(
    mut fields: Vec<Field<'a>>,
    count: i64,
    with_values: bool,
    rng: &mut StdRng,
) -> Result<Vec<Field<'a>>, Reply> {
    let number = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX);
    if count >= 0 {
        while fields.len() > number {
            fields.swap_remove(rng.random_range(0..fields.len()));
        }
        return Ok(fields);
    }
    let (mut chosen, mut repeated) = (Vec::new(), Repeated::default());
    while chosen.len() < number && !fields.is_empty() {
        let (field, value) = fields[rng.random_range(0..fields.len())];
        repeated.add(field)?;
        if with_values {
            repeated.add(value)?;
        }
        chosen.push((field, value));
    }
    Ok(chosen)
}

/// `HSCAN key cursor [MATCH pattern] [COUNT count]` returns all fields at once, as Redis does for short hashes.
fn scan(mut arguments: Arguments) -> Result<Plan, Reply> {
    let (key, cursor) = (arguments.key(), arguments.word());
    let number = cursor.strip_prefix(b"-").unwrap_or(&cursor);
    if std::str::from_utf8(number).ok().and_then(|number| number.parse::<u64>().ok()).is_none() {
        return Err(Reply::error("invalid cursor"));
    }
    // Redis looks at the key first.
    let pattern = pattern_of_scan(arguments);
    let pattern_bytes = pattern.iter().flatten().map(Vec::len).sum();
    let update = Update::read(key, move |slot| {
        let hash = hash(slot)?;
        let pattern = if hash.is_empty() { None } else { pattern.clone()? };
        if pattern_bytes * hash.len() > MAX_SCAN_STEPS {
            return Err(Reply::error("the pattern is too long for a hash of this size"));
        }
        let fits = |name: &[u8]| pattern.as_ref().is_none_or(|pattern| glob::matches(pattern, name));
        let found = fields(hash).filter(|(name, _)| fits(name));
        let found = found.flat_map(|(field, value)| [Reply::bulk(field), Reply::bulk(value)]).collect();
        Ok(Reply::Array(vec![Reply::bulk("0"), Reply::Array(found)]))
    });
    Ok(Plan::Update(update.with_passes(pattern_bytes)))
}

/// The pattern among the options of `HSCAN`.
fn pattern_of_scan(mut arguments: Arguments) -> Result<Option<Vec<u8>>, Reply> {
    let mut pattern = None;
    while let Some(option) = arguments.option() {
        match option.as_slice() {
            b"match" => pattern = Some(glob::checked(arguments.value()?)?),
            b"count" => {
                if integer(&arguments.value()?).ok_or_else(not_an_integer)? < 1 {
                    return Err(Reply::syntax_error());
                }
            }
            _ => return Err(Reply::syntax_error()),
        }
    }
    Ok(pattern)
}
