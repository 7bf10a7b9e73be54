//! Commands on the time that keys have left.

use super::{Arguments, Command, ONE_KEY, Planned, not_an_integer, read, shown, write};
use crate::redis::plan::{Plan, Slot, Update};
use crate::redis::reply::Reply;
use roundtable_state_machine::integer;
use roundtable_state_machine::logged::Change;

pub(super) const COMMANDS: &[Command] = &[
    write("expire", -3, ONE_KEY, expire),
    write("pexpire", -3, ONE_KEY, expire),
    write("expireat", -3, ONE_KEY, expire),
    write("pexpireat", -3, ONE_KEY, expire),
    write("persist", 2, ONE_KEY, persist),
    read("ttl", 2, ONE_KEY, ttl),
    read("pttl", 2, ONE_KEY, ttl),
    read("expiretime", 2, ONE_KEY, ttl),
    read("pexpiretime", 2, ONE_KEY, ttl),
];

/// How long a key lives after it is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Life {
    Forever,
    /// As long as before.
    Kept,
    /// This many milliseconds; zero: it is over.
    Ms(u64),
}

impl Life {
    /// Sets a key's value, and how long it lives.
    pub(super) fn put(self, slot: &mut Slot, value: Vec<u8>) {
        match self {
            Self::Forever => slot.put(value, None),
            Self::Kept => slot.replace(value),
            Self::Ms(0) => slot.delete(),
            Self::Ms(ms) => slot.put(value, Some(ms)),
        }
    }

    /// Sets how long a key lives that exists.
    pub(super) fn set(self, slot: &mut Slot) {
        match self {
            Self::Kept => {}
            Self::Forever if slot.ttl_ms().is_none() => {}
            Self::Forever => slot.expire(None),
            Self::Ms(0) => slot.delete(),
            Self::Ms(ms) => slot.expire(Some(ms)),
        }
    }
}

/// Milliseconds from the command's arrival to the time that `number` means in this unit (`ex`, `px`, `exat`, `pxat`).
/// `None`: too large a number.
fn left_ms(unit: &[u8], number: i64, now_ms: u64) -> Option<i64> {
    let ms = if unit.starts_with(b"e") { number.checked_mul(1000)? } else { number };
    let now = i64::try_from(now_ms).ok()?;
    if unit.ends_with(b"at") {
        return Some(ms.saturating_sub(now));
    }
    // As a time of day, it must fit too.
    ms.checked_add(now).map(|_| ms)
}

/// The time to live that an option of `SET` and `GETEX` gives; `None`: it is another option.
pub(super) fn life(option: &[u8], arguments: &mut Arguments) -> Result<Option<Life>, Reply> {
    if ![&b"ex"[..], b"px", b"exat", b"pxat"].contains(&option) {
        return Ok(None);
    }
    let number = integer(&arguments.value()?).ok_or_else(not_an_integer)?;
    let left = left_ms(option, number, arguments.now_ms()).filter(|_| number > 0);
    let left = left.ok_or_else(|| invalid_time(arguments))?;
    Ok(Some(Life::Ms(u64::try_from(left).unwrap_or(0))))
}

fn invalid_time(arguments: &Arguments) -> Reply {
    Reply::error(format!("invalid expire time in '{}' command", arguments.command))
}

/// `EXPIRE key time [NX | XX] [GT | LT]`, and the same in other units.
fn expire(mut arguments: Arguments) -> Planned {
    let key = arguments.key();
    let number = arguments.word();
    let mut given = [false; 4];
    for word in arguments.words.by_ref() {
        let option = [b"nx", b"xx", b"gt", b"lt"].iter().position(|it| word.eq_ignore_ascii_case(*it));
        given[option.ok_or_else(|| Reply::error(format!("Unsupported option {}", shown(&word))))?] = true;
    }
    let [has_none, has_one, longer, shorter] = given;
    if has_none && (has_one || longer || shorter) {
        return Err(Reply::error("NX and XX, GT or LT options at the same time are not compatible"));
    }
    if longer && shorter {
        return Err(Reply::error("GT and LT options at the same time are not compatible"));
    }
    let number = integer(&number).ok_or_else(not_an_integer)?;
    let unit: &[u8] = match arguments.command {
        "expire" => b"ex",
        "pexpire" => b"px",
        "expireat" => b"exat",
        _ => b"pxat",
    };
    let left = left_ms(unit, number, arguments.now_ms()).ok_or_else(|| invalid_time(&arguments))?;
    let ttl_ms = u64::try_from(left).unwrap_or(0);
    let shortcut = match ttl_ms {
        0 => Change::Delete { token: None },
        _ => Change::Expire { ttl_ms: Some(ttl_ms) },
    };
    let update = Update::one(key, move |slot| {
        let holds = match slot.ttl_ms().map(|current| i128::from(left).cmp(&current.into())) {
            // A key without a time to live lives longest.
            None => !has_one && !longer,
            Some(order) => !has_none && (!longer || order.is_gt()) && (!shorter || order.is_lt()),
        };
        let changes = slot.exists() && holds;
        if changes {
            Life::Ms(ttl_ms).set(slot);
        }
        Ok(Reply::count(changes))
    });
    Ok(Plan::Update(if given == [false; 4] { update.or(shortcut) } else { update }))
}

fn persist(mut arguments: Arguments) -> Planned {
    Ok(Plan::one(arguments.key(), |slot| {
        let changes = slot.ttl_ms().is_some();
        Life::Forever.set(slot);
        Ok(Reply::count(changes))
    }))
}

/// `TTL`, `PTTL`, `EXPIRETIME` and `PEXPIRETIME`.
fn ttl(mut arguments: Arguments) -> Planned {
    let key = arguments.key();
    let since = if arguments.command.ends_with("time") { arguments.now_ms() } else { 0 };
    let in_ms = arguments.command.starts_with('p');
    Ok(Plan::Update(Update::head(key, move |head| {
        let Some(head) = head else { return Reply::Integer(-2) };
        let Some(left) = head.ttl_ms else { return Reply::Integer(-1) };
        let ms = left.saturating_add(since);
        Reply::count(if in_ms { ms } else { ms.saturating_add(500) / 1000 })
    })))
}
