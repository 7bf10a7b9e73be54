//! Roundtable's own commands: fair locks with fencing tokens, writes that they protect, and where a key is.
//!
//! **Problem.** What most clients use for a lock, `SET ... NX PX`, is neither fair nor safe: whoever asks at the right
//! moment gets it, and a holder that was paused writes after its time. The swarm's own locks have a queue, and fencing
//! tokens.
//!
//! **Method.** As in Redis, the client names the lock's *owner*, a word that only it knows, and how long it needs the
//! lock. The same owner can ask again through any member: it gets the same token, and its time begins again. So a client
//! that sends a command again, as most do after their connection broke, takes the lock once.

use std::time::Duration;

use super::expiry::{Life, life};
use super::{Arguments, Command, NO_KEY, ONE_KEY, Planned, alone, not_an_integer, read, server, write};
use crate::redis::plan::{Plan, ServerCommand, Update};
use crate::redis::reply::Reply;
use crate::redis::session::Session;
use roundtable_client::DEFAULT_LEASE;
use roundtable_client::internal::{ClaimTerms, LockGrant, claim_of};
use roundtable_core::id::FencingToken;
use roundtable_state_machine::{Claim, LockMode, integer};

pub(super) const COMMANDS: &[Command] = &[
    alone(server("rt.lock", -3, take)),
    alone(server("rt.renew", 3, renew)),
    alone(server("rt.unlock", 3, release)),
    read("rt.holding", 3, NO_KEY, holding),
    write("rt.set", -5, ONE_KEY, set),
    alone(read("rt.where", 2, ONE_KEY, |mut it| Ok(Plan::Server(ServerCommand::Where { key: it.word() })))),
];

/// The longest that a client can wait for a lock.
const MAX_WAIT: Duration = Duration::from_secs(60 * 60);

/// `RT.LOCK name owner [EX seconds | PX milliseconds] [WAIT milliseconds]`
fn take(session: &mut Session, mut arguments: Arguments) -> Planned {
    let (name, claim) = named_claim(&mut arguments)?;
    let mut lease = DEFAULT_LEASE;
    let mut wait = Duration::ZERO;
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
    Ok(Plan::Lock(ClaimTerms { name, claim, mode: LockMode::Exclusive, lease, wait, note, is_own: false }))
}

fn renew(_: &mut Session, mut arguments: Arguments) -> Planned {
    let (name, claim) = named_claim(&mut arguments)?;
    Ok(Plan::Renew { name, claim })
}

fn release(_: &mut Session, mut arguments: Arguments) -> Planned {
    let (name, claim) = named_claim(&mut arguments)?;
    Ok(Plan::Unlock { name, claim })
}

/// Reads a lock's name and its owner.
fn named_claim(arguments: &mut Arguments) -> Result<(Vec<u8>, Claim), Reply> {
    let name = arguments.word();
    let owner = arguments.word();
    // This is probably an unset variable in a script, and all its runs would share the lock.
    if owner.is_empty() {
        return Err(Reply::error("the owner is empty"));
    }
    let claim = claim_of(&name, &owner);
    Ok((name, claim))
}

fn fencing_token(word: &[u8]) -> Option<FencingToken> {
    u64::try_from(integer(word)?).ok().map(FencingToken)
}

/// `RT.HOLDING name token`
#[expect(clippy::unnecessary_wraps, reason = "the list of commands needs this type")]
fn holding(mut arguments: Arguments) -> Planned {
    // After an error, the rest of the transaction would run unprotected. So a word that is no token counts as 0, which no
    // lock issues.
    let name = arguments.word();
    let token = fencing_token(&arguments.word()).unwrap_or_default();
    Ok(Plan::Holding(LockGrant { name, token }.into(), None))
}

/// `RT.SET key value TOKEN token [HOLDING name] [EX seconds | PX milliseconds | EXAT seconds | PXAT milliseconds]`
fn set(mut arguments: Arguments) -> Planned {
    let key = arguments.key();
    let value = arguments.word();
    let mut token = None;
    let mut lock = None;
    let mut lives = None;
    while let Some(option) = arguments.option() {
        let is_new = if option == b"token" {
            token.replace(fencing_token(&arguments.value()?).ok_or_else(not_an_integer)?).is_none()
        } else if option == b"holding" {
            lock.replace(arguments.value()?).is_none()
        } else {
            let given = life(&option, &mut arguments)?.ok_or_else(Reply::syntax_error)?;
            lives.replace(given).is_none()
        };
        if !is_new {
            return Err(Reply::syntax_error());
        }
    }
    let token = token.ok_or_else(Reply::syntax_error)?;
    let lives = lives.unwrap_or(Life::Forever);
    let fence = lock.is_none().then_some(token);
    let update = Update::one(key, move |slot| {
        lives.put(slot, value.clone());
        slot.token = slot.token.max(fence);
        Ok(Reply::OK)
    });
    Ok(match lock {
        Some(name) => Plan::Holding(LockGrant { name, token }.into(), Some(update)),
        None => Plan::Update(update),
    })
}
