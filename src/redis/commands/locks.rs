//! Roundtable's own commands: fair locks with fencing tokens, writes that they protect, and where a key is.

use std::time::Duration;

use super::expiry::{Life, life};
use super::{Arguments, Command, ONE_KEY, alone, not_an_integer, read, server, write};
use crate::client::{ClaimTerms, DEFAULT_LEASE, claim_of};
use crate::id::FencingToken;
use crate::redis::lock::{LockCommand, MAX_WAIT};
use crate::redis::plan::{Plan, ServerCommand};
use crate::redis::reply::Reply;
use crate::redis::session::Session;
use crate::state_machine::integer;

pub(super) const COMMANDS: &[Command] = &[
    alone(server("rt.lock", -3, take)),
    alone(server("rt.unlock", 3, release)),
    write("rt.set", -5, ONE_KEY, set),
    alone(read("rt.where", 2, ONE_KEY, |mut arguments| {
        Ok(Plan::Server(ServerCommand::Where { key: arguments.word() }))
    })),
];

/// `RT.LOCK name owner [EX seconds | PX milliseconds] [WAIT milliseconds]`
fn take(session: &mut Session, mut arguments: Arguments) -> Result<Plan, Reply> {
    let (name, owner) = (arguments.word(), arguments.word());
    let (mut lease, mut wait) = (DEFAULT_LEASE, Duration::ZERO);
    while let Some(option) = arguments.option() {
        if option == b"wait" {
            let ms = integer(&arguments.value()?).and_then(|ms| u64::try_from(ms).ok());
            wait = Duration::from_millis(ms.ok_or_else(not_an_integer)?);
        } else if let ([b'e' | b'p', b'x'], Some(Life::Ms(ms))) =
            (&option[..], life(&option, &mut arguments)?)
        {
            lease = Duration::from_millis(ms);
        } else {
            return Err(Reply::syntax_error());
        }
    }
    if wait > MAX_WAIT {
        return Err(Reply::error(format!("a client can wait {} ms for a lock", MAX_WAIT.as_millis())));
    }
    if !wait.is_zero() && session.subscriber.is_some() {
        return Err(Reply::error(
            "a connection that listens to channels cannot wait for a lock: use another one",
        ));
    }
    // Others see who holds the lock.
    let note = session.name.clone();
    let claim = claim_of(&name, &owner);
    Ok(Plan::Lock(LockCommand::Take(ClaimTerms { name, claim, lease, wait, note, is_own: false })))
}

fn release(_: &mut Session, mut arguments: Arguments) -> Result<Plan, Reply> {
    let (name, owner) = (arguments.word(), arguments.word());
    let claim = claim_of(&name, &owner);
    Ok(Plan::Lock(LockCommand::Release { name, claim }))
}

/// `RT.SET key value TOKEN token [EX seconds | PX milliseconds | EXAT seconds | PXAT milliseconds]`
fn set(mut arguments: Arguments) -> Result<Plan, Reply> {
    let (key, value) = (arguments.key(), arguments.word());
    let (mut token, mut lives) = (None, None);
    while let Some(option) = arguments.option() {
        let is_new = if option == b"token" {
            let given = integer(&arguments.value()?).and_then(|token| u64::try_from(token).ok());
            token.replace(FencingToken(given.ok_or_else(not_an_integer)?)).is_none()
        } else {
            let given = life(&option, &mut arguments)?.ok_or_else(Reply::syntax_error)?;
            lives.replace(given).is_none()
        };
        if !is_new {
            return Err(Reply::syntax_error());
        }
    }
    let (Some(token), lives) = (token, lives.unwrap_or(Life::Forever)) else {
        return Err(Reply::syntax_error());
    };
    Ok(Plan::one(key, move |slot| {
        lives.put(slot, value.clone());
        slot.fence(token);
        Reply::OK
    }))
}
