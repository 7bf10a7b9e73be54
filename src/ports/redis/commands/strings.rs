//! Commands on values as strings of bytes.

use std::collections::BTreeMap;

use super::expiry::{Life, life};
use super::{ALL_KEYS, Arguments, Command, ONE_KEY, Planned, read, write};
use crate::redis::plan::{Plan, Slot, Update};
use crate::redis::reply::Reply;
use roundtable_state_machine::logged::Kind;
use roundtable_state_machine::{Key, MAX_VALUE_BYTES};

pub(super) const COMMANDS: &[Command] = &[
    read("get", 2, ONE_KEY, get),
    write("set", -3, ONE_KEY, set),
    write("setnx", 3, ONE_KEY, set_many),
    write("setex", 4, ONE_KEY, set_for),
    write("psetex", 4, ONE_KEY, set_for),
    write("getset", 3, ONE_KEY, set),
    write("getdel", 2, ONE_KEY, get_and_delete),
    write("getex", -2, ONE_KEY, get_and_expire),
    write("delex", -2, ONE_KEY, delete_if),
    read("mget", -2, ALL_KEYS, get_many),
    write("mset", -3, (1, -1, 2), set_many),
    write("msetnx", -3, (1, -1, 2), set_many),
    write("append", 3, ONE_KEY, append),
    read("strlen", 2, ONE_KEY, |mut it| Ok(length(it.key()))),
    read("getrange", 4, ONE_KEY, range),
    read("substr", 4, ONE_KEY, range),
    write("setrange", 4, ONE_KEY, set_range),
];

/// A key's value as the answer.
fn value_of(slot: &Slot) -> Result<Reply, Reply> {
    Ok(slot.string()?.map_or(Reply::Nil, Reply::bulk))
}

fn get(mut arguments: Arguments) -> Planned {
    let mut update = Update::one(arguments.key(), |slot| value_of(slot)).only_reading();
    update.is_get = true;
    Ok(Plan::Update(update))
}

/// On which condition a key is changed.
#[derive(Debug, PartialEq, Eq)]
enum SetCondition {
    Always,
    Absent,
    Present,
    Equal(Vec<u8>),
    /// The key is absent, or has another value.
    Unequal(Vec<u8>),
}

impl SetCondition {
    fn holds(&self, slot: &Slot) -> Result<bool, Reply> {
        Ok(match self {
            Self::Always => true,
            Self::Absent => !slot.exists(),
            Self::Present => slot.exists(),
            Self::Equal(value) => slot.string()? == Some(value.as_slice()),
            Self::Unequal(value) => slot.string()? != Some(value.as_slice()),
        })
    }

    /// The condition that an option names.
    fn read(option: &[u8], arguments: &mut Arguments) -> Result<Option<Self>, Reply> {
        Ok(Some(match option {
            b"nx" => Self::Absent,
            b"xx" => Self::Present,
            b"ifeq" => Self::Equal(arguments.value()?),
            b"ifne" => Self::Unequal(arguments.value()?),
            _ => return Ok(None),
        }))
    }
}

/// `SET` and `GETSET`.
fn set(mut arguments: Arguments) -> Planned {
    let key = arguments.key();
    let value = arguments.word();
    let mut condition = SetCondition::Always;
    let mut lives = None;
    let mut returns_old = arguments.command == "getset";
    while let Some(option) = arguments.option() {
        if option == b"get" {
            returns_old = true;
        } else if let Some(given) = SetCondition::read(&option, &mut arguments)? {
            if condition != SetCondition::Always && condition != given {
                return Err(Reply::syntax_error());
            }
            condition = given;
        } else {
            let given = if option == b"keepttl" { Some(Life::Kept) } else { life(&option, &mut arguments)? };
            // Two different expiry options are an error; repeating the same option is not.
            if given.is_none()
                || lives.replace((option.clone(), given)).is_some_and(|(other, _)| other != option)
            {
                return Err(Reply::syntax_error());
            }
        }
    }
    let lives = lives.and_then(|(_, life)| life).unwrap_or(Life::Forever);
    Ok(Plan::one(key, move |slot| {
        let old = if returns_old { Some(value_of(slot)?) } else { None };
        let holds = condition.holds(slot)?;
        if holds {
            lives.put(slot, value.clone());
        }
        Ok(old.unwrap_or(if holds { Reply::OK } else { Reply::Nil }))
    }))
}

/// `SETEX` and `PSETEX`.
fn set_for(mut arguments: Arguments) -> Planned {
    let key = arguments.key();
    let unit: &[u8] = if arguments.command == "setex" { b"ex" } else { b"px" };
    let lives = life(unit, &mut arguments)?.unwrap_or(Life::Forever);
    let value = arguments.word();
    Ok(Plan::one(key, move |slot| {
        lives.put(slot, value.clone());
        Ok(Reply::OK)
    }))
}

fn get_and_delete(mut arguments: Arguments) -> Planned {
    Ok(Plan::one(arguments.key(), |slot| value_of(slot).inspect(|_| slot.delete())))
}

fn get_and_expire(mut arguments: Arguments) -> Planned {
    let key = arguments.key();
    let mut lives = None;
    while let Some(option) = arguments.option() {
        let given = if option == b"persist" { Some(Life::Forever) } else { life(&option, &mut arguments)? };
        if given.is_none() || lives.is_some() {
            return Err(Reply::syntax_error());
        }
        lives = given;
    }
    Ok(Plan::one(key, move |slot| {
        let value = value_of(slot)?;
        if let Some(lives) = lives.filter(|_| slot.exists()) {
            lives.set(slot);
        }
        Ok(value)
    }))
}

fn delete_if(mut arguments: Arguments) -> Planned {
    let key = arguments.key();
    let condition = match arguments.option() {
        Some(option) => match SetCondition::read(&option, &mut arguments)? {
            Some(condition @ (SetCondition::Equal(_) | SetCondition::Unequal(_))) => condition,
            _ => return Err(Reply::syntax_error()),
        },
        None => SetCondition::Always,
    };
    arguments.end()?;
    Ok(Plan::one(key, move |slot| {
        let deletes = slot.exists() && condition.holds(slot)?;
        if deletes {
            slot.delete();
        }
        Ok(Reply::Integer(i64::from(deletes)))
    }))
}

fn get_many(arguments: Arguments) -> Planned {
    let value = |slot: &mut Slot| Ok(value_of(slot).unwrap_or(Reply::Nil));
    let parts = arguments.keys().map(|key| Update::one(key, value).only_reading()).collect();
    Ok(Plan::Split { parts, join: Reply::Array })
}

/// `MSET`, `MSETNX` and `SETNX`. Of several values of a key, the last one counts.
fn set_many(mut arguments: Arguments) -> Planned {
    arguments.check_pairs()?;
    let only_new = arguments.command.ends_with("nx");
    let pairs = (0..arguments.words.len() / 2).map(|_| (arguments.key(), arguments.word()));
    let (keys, values): (Vec<_>, Vec<_>) = pairs.collect::<BTreeMap<_, _>>().into_iter().unzip();
    Ok(Plan::Update(Update::several(keys, move |slots| {
        if only_new && slots.iter().any(Slot::exists) {
            return Ok(Reply::Integer(0));
        }
        slots.iter_mut().zip(&values).for_each(|(slot, value)| slot.put(value.clone(), None));
        Ok(if only_new { Reply::Integer(1) } else { Reply::OK })
    })))
}

fn append(mut arguments: Arguments) -> Planned {
    let key = arguments.key();
    let end = arguments.word();
    Ok(Plan::one(key, move |slot| write_at(slot, None, &end)))
}

/// Writes a part of a value, at an offset or at its end. Answers the new length.
fn write_at(slot: &mut Slot, offset: Option<usize>, part: &[u8]) -> Result<Reply, Reply> {
    let old = slot.string()?.unwrap_or_default();
    let offset = offset.unwrap_or(old.len());
    let length = offset.saturating_add(part.len()).max(old.len());
    if length > MAX_VALUE_BYTES {
        return Err(Reply::error("string exceeds maximum allowed size (proto-max-bulk-len)"));
    }
    let mut value = vec![0; length];
    value[..old.len()].copy_from_slice(old);
    value[offset..offset + part.len()].copy_from_slice(part);
    slot.replace(value);
    Ok(Reply::count(length))
}

fn length(key: Key) -> Plan {
    Plan::Update(Update::head(key, |head| match head {
        Some(head) if head.kind != Kind::String => Reply::wrong_type(),
        head => Reply::count(head.map_or(0, |head| head.length)),
    }))
}

fn range(mut arguments: Arguments) -> Planned {
    let key = arguments.key();
    let first = arguments.number()?;
    let last = arguments.number()?;
    Ok(Plan::read(key, move |slot| Ok(Reply::bulk(slice(slot.string()?.unwrap_or_default(), first, last)))))
}

/// The bytes from `first` to `last`, which is included. Negative positions count from the end.
fn slice(value: &[u8], first: i64, last: i64) -> &[u8] {
    let length = i64::try_from(value.len()).unwrap_or(i64::MAX);
    if first < 0 && last < 0 && first > last {
        return &[];
    }
    let position = |at: i64| if at < 0 { at.saturating_add(length).max(0) } else { at.min(length) };
    let first = position(first);
    let end = position(last).saturating_add(1).min(length);
    let at = |position| usize::try_from(position).unwrap_or_default();
    value.get(at(first)..at(end)).unwrap_or_default()
}

fn set_range(mut arguments: Arguments) -> Planned {
    let key = arguments.key();
    let offset = arguments.number()?;
    let part = arguments.word();
    let Ok(offset) = usize::try_from(offset) else { return Err(Reply::error("offset is out of range")) };
    Ok(if part.is_empty() {
        length(key)
    } else {
        Plan::one(key, move |slot| write_at(slot, Some(offset), &part))
    })
}
