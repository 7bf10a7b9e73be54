//! Commands on streams. There are no consumer groups.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use super::super::{Arguments, Command, NO_KEY, ONE_KEY, Planned, read, write, wrong_number};
use super::lists::or_all;
use super::{Taken, at_least, bulks, counting, length, one, several};
use crate::redis::plan::{Awaited, BlockedOn, Plan, Slot, Update};
use crate::redis::reply::Reply;
use roundtable_state_machine::collection::{Action, Head, NewId, Span, id_text, parse_id, split_id};
use roundtable_state_machine::logged::Kind::Stream;
use roundtable_state_machine::{Edits, integer, joined, strings};

pub(in crate::redis::commands) const COMMANDS: &[Command] = &[
    write("xadd", -5, ONE_KEY, add),
    write("xtrim", -4, ONE_KEY, trim),
    write("xdel", -3, ONE_KEY, |mut it| {
        let key = it.key();
        let ids: Vec<_> =
            it.words.map(|word| id(&word, 0).map(u128::to_be_bytes)).collect::<Result<_, _>>()?;
        counting(key, Stream, Action::Delete(&joined(ids)))
    }),
    write("xsetid", -3, ONE_KEY, set_id),
    read("xlen", 2, ONE_KEY, |it| length(it, Stream)),
    read("xrange", -4, ONE_KEY, range),
    read("xrevrange", -4, ONE_KEY, range),
    read("xread", -4, NO_KEY, read_after),
    read("xinfo", -2, (2, 2, 1), info),
];

fn id(word: &[u8], counter: u64) -> Result<u128, Reply> {
    parse_id(word, counter)
        .ok_or_else(|| Reply::error("Invalid stream ID specified as stream command argument"))
}

fn entry(element: &[u8]) -> Reply {
    let (id, fields) = split_id(element);
    Reply::Array(vec![Reply::bulk(id_text(id)), Reply::Array(bulks(fields))])
}

fn entries(elements: &[u8]) -> Reply {
    Reply::Array(strings(elements).map(entry).collect())
}

/// Reads the entries from one id to another, which is included.
fn between(first: u128, last: u128, reverse: bool, limit: u64) -> Edits {
    let from = first.to_be_bytes();
    let until = last.checked_add(1).map(u128::to_be_bytes);
    let span = Span::Between { from: &from, until: until.as_ref().map(|until| &until[..]), by_name: false };
    Edits::of(Stream, Action::Range { span, reverse, skip: 0, limit })
}

/// Reads `[NOMKSTREAM] [MAXLEN | MINID [= | ~] threshold] [LIMIT count]`. Returns what trims the stream, and whether it may
/// be created. With `~` it trims exactly, too.
fn trimming(arguments: &mut Arguments) -> Result<(Option<Edits>, bool), Reply> {
    let mut threshold = None;
    let mut is_rough = false;
    let mut limit = None;
    let mut creates = true;
    while let [option, _, ..] = arguments.words.as_slice() {
        let option = option.to_ascii_lowercase();
        match option.as_slice() {
            b"nomkstream" if arguments.command == "xadd" => creates = false,
            b"maxlen" | b"minid" if threshold.is_some() => {
                return Err(Reply::error(
                    "syntax error, MAXLEN and MINID options at the same time are not compatible",
                ));
            }
            b"maxlen" | b"minid" => {
                arguments.word();
                if let [sign, _, ..] = arguments.words.as_slice()
                    && [b"~", b"="].iter().any(|it| sign == it)
                {
                    is_rough = arguments.word() == b"~";
                }
                let word = &arguments.words.as_slice()[0];
                threshold = Some(if option == b"minid" {
                    Err(id(word, 0)?)
                } else {
                    Ok(not_negative(word, "MAXLEN")?)
                });
            }
            b"limit" => {
                arguments.word();
                limit = Some(not_negative(&arguments.words.as_slice()[0], "LIMIT")?);
            }
            _ => break,
        }
        arguments.word();
    }
    if limit.is_some() && !is_rough {
        let lacks =
            if threshold.is_some() { "the special ~ option" } else { "specifying a trimming strategy" };
        return Err(Reply::error(format!("syntax error, LIMIT cannot be used without {lacks}")));
    }
    let remove =
        |span| Edits::of(Stream, Action::Remove { span, limit: or_all(limit.map_or(0, i64::unsigned_abs)) });
    let edits = match threshold {
        None => None,
        Some(Ok(length)) => Some(remove(Span::Ranks(0, -length - 1))),
        Some(Err(id)) => {
            Some(remove(Span::Between { from: &[], until: Some(&id.to_be_bytes()), by_name: false }))
        }
    };
    Ok((edits, creates))
}

fn not_negative(word: &[u8], option: &str) -> Result<i64, Reply> {
    let number = integer(word).ok_or_else(super::not_an_integer)?;
    if number < 0 { Err(Reply::error(format!("The {option} argument must be >= 0."))) } else { Ok(number) }
}

fn add(mut arguments: Arguments) -> Planned {
    let key = arguments.key();
    let (trims, creates) = trimming(&mut arguments)?;
    let word = arguments.word();
    let new = match word.strip_suffix(b"-*").and_then(|ms| str::from_utf8(ms).ok()?.parse().ok()) {
        Some(ms) => NewId::Within(ms),
        None if word == b"*" => NewId::From(arguments.now_ms()),
        None => NewId::Exactly(id(&word, 0)?),
    };
    if arguments.words.len() == 0 || !arguments.words.len().is_multiple_of(2) {
        return Err(wrong_number(arguments.command));
    }
    if matches!(new, NewId::Exactly(0)) {
        return Err(Reply::error("The ID specified in XADD must be greater than 0-0"));
    }
    let mut edits = Edits::of(Stream, Action::Append { id: new, fields: &joined(arguments.words), creates });
    edits.append(&trims.unwrap_or_default());
    Ok(Plan::Update(Update::edit(key, Stream, edits, |added| {
        strings(&added.strings).next().map_or(Reply::Nil, |id| Reply::bulk(id_text(split_id(id).0)))
    })))
}

fn trim(mut arguments: Arguments) -> Planned {
    let key = arguments.key();
    let (edits, _) = trimming(&mut arguments)?;
    let edits = edits.filter(|_| arguments.words.len() == 0).ok_or_else(Reply::syntax_error)?;
    Ok(Plan::Update(Update::edit(key, Stream, edits, super::number).by_number()))
}

/// `XSETID key id [ENTRIESADDED count] [MAXDELETEDID id]`
fn set_id(mut arguments: Arguments) -> Planned {
    let key = arguments.key();
    let last = id(&arguments.word(), 0)?;
    let mut added = None;
    let mut deleted = None;
    while let Some(option) = arguments.option() {
        match option.as_slice() {
            b"entriesadded" => {
                added = Some(at_least(&arguments.value()?, 0, "entries_added must be positive")?);
            }
            b"maxdeletedid" => deleted = Some(id(&arguments.value()?, 0)?),
            _ => return Err(Reply::syntax_error()),
        }
    }
    if deleted > Some(last) {
        return Err(Reply::error(
            "The ID specified in XSETID is smaller than the provided max_deleted_entry_id",
        ));
    }
    one(key, Stream, Action::SetHead { last, added, deleted, creates: false }, |_| Reply::OK)
}

/// An end of a range, which is included.
fn end(word: &[u8], is_last: bool) -> Result<u128, Reply> {
    let counter = if is_last { u64::MAX } else { 0 };
    match word {
        b"-" => Ok(0),
        b"+" => Ok(u128::MAX),
        [b'(', rest @ ..] if is_last => {
            id(rest, counter)?.checked_sub(1).ok_or_else(|| Reply::error("invalid end ID for the interval"))
        }
        [b'(', rest @ ..] => {
            id(rest, counter)?.checked_add(1).ok_or_else(|| Reply::error("invalid start ID for the interval"))
        }
        _ => id(word, counter),
    }
}

/// `XRANGE key first last [COUNT count]`
fn range(mut arguments: Arguments) -> Planned {
    let key = arguments.key();
    let one = arguments.word();
    let other = arguments.word();
    let reverse = arguments.command == "xrevrange";
    let (first, last) = if reverse { (other, one) } else { (one, other) };
    let first = end(&first, false)?;
    let last = end(&last, true)?;
    let mut limit = u64::MAX;
    while let Some(option) = arguments.option() {
        if option != b"count" || arguments.words.len() == 0 {
            return Err(Reply::syntax_error());
        }
        limit = arguments.number()?.try_into().unwrap_or(0);
    }
    Ok(Plan::Update(Update::edit(key, Stream, between(first, last, reverse, limit), move |found| {
        if limit == 0 { Reply::NilArray } else { entries(&found.strings) }
    })))
}

/// `XREAD [COUNT count] [BLOCK milliseconds] STREAMS key [key ...] id [id ...]`
fn read_after(mut arguments: Arguments) -> Planned {
    let mut limit = u64::MAX;
    let mut timeout = None;
    loop {
        match arguments.option().filter(|_| arguments.words.len() > 0).as_deref() {
            Some(b"count") => limit = or_all(arguments.number()?.try_into().unwrap_or(0)),
            Some(b"block") => {
                let ms = integer(&arguments.word())
                    .ok_or_else(|| Reply::error("timeout is not an integer or out of range"))?;
                timeout = Some(Duration::from_millis(
                    ms.try_into().map_err(|_| Reply::error("timeout is negative"))?,
                ));
            }
            Some(b"streams") => break,
            _ => return Err(Reply::syntax_error()),
        }
    }
    if !arguments.words.len().is_multiple_of(2) {
        return Err(Reply::error(
            "Unbalanced 'xread' list of streams: for each stream key an ID or '$' must be specified.",
        ));
    }
    let keys = arguments.some_keys(arguments.words.len() as u64 / 2).unwrap_or_default();
    let after =
        |word: Vec<u8>| if word == b"$" { Ok(OnceLock::new()) } else { id(&word, 0).map(OnceLock::from) };
    let after: Vec<_> = arguments.words.map(|word| after(word).map(Arc::new)).collect::<Result<_, _>>()?;
    let awaited: Vec<_> = keys.iter().cloned().zip(after.iter().cloned().map(Awaited::After)).collect();
    let names: Vec<_> = keys.iter().map(|key| Reply::bulk(&key.name[..])).collect();
    let update = several(keys, move |slots, at| {
        let mut taken = Taken::default();
        let later = |(at, after): (&usize, &Arc<OnceLock<u128>>)| {
            let first = after.get().and_then(|after| after.checked_add(1));
            taken.add(&[])?;
            let edits = between(first.unwrap_or(0), u128::MAX, false, first.map_or(0, |_| limit));
            let found = slots[*at].edit(Stream, &edits)?;
            taken.add(&found.strings).map(|()| found)
        };
        let later: Vec<_> = at.iter().zip(&after).map(later).collect();
        let mut found = Vec::new();
        for (name, later) in names.iter().zip(later) {
            found.extend(
                Some(later?.strings).filter(|it| !it.is_empty()).map(|it| (name.clone(), entries(&it))),
            );
        }
        Ok(if found.is_empty() { Reply::NilArray } else { Reply::Keyed(found) })
    });
    let Some(timeout) = timeout else { return Ok(Plan::Update(update.only_reading())) };
    let timeout = Some(timeout).filter(|it| !it.is_zero());
    Ok(Plan::Blocking(update.only_reading(), BlockedOn { awaited, timeout }))
}

/// `XINFO STREAM key`
fn info(mut arguments: Arguments) -> Planned {
    let word = arguments.word();
    if !word.eq_ignore_ascii_case(b"stream") {
        return Err(arguments.wrong_subcommand(&word, &[]));
    }
    if arguments.words.len() != 1 {
        return Err(Reply::error("XINFO STREAM takes a key, and no options"));
    }
    Ok(Plan::read(arguments.key(), describe))
}

fn describe(slot: &mut Slot) -> Result<Reply, Reply> {
    if !slot.holds(Stream)? {
        return Err(Reply::error("no such key"));
    }
    let head = slot.run(Stream, Action::Head);
    let [first, last] = [false, true].map(|reverse| slot.edit(Stream, &between(0, u128::MAX, reverse, 1)));
    let returned = head?;
    let first = first?.strings;
    let last = last?.strings;
    let head = strings(&returned.strings).next().and_then(Head::decode).unwrap_or_default();
    let first = strings(&first).next();
    let last = strings(&last).next();
    Ok(Reply::fields([
        ("length", super::number(returned)),
        ("last-generated-id", Reply::bulk(id_text(head.last))),
        ("max-deleted-entry-id", Reply::bulk(id_text(head.deleted))),
        ("entries-added", Reply::count(head.added)),
        ("recorded-first-entry-id", Reply::bulk(id_text(first.map_or(0, |first| split_id(first).0)))),
        ("groups", Reply::Integer(0)),
        ("first-entry", first.map_or(Reply::Nil, entry)),
        ("last-entry", last.map_or(Reply::Nil, entry)),
    ]))
}
