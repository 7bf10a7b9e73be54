//! Commands on the connection itself.

use std::collections::BTreeSet;

use super::{Arguments, Command, Planned, answer, at_once, open, server, shown};
use crate::redis::budget::no_memory;
use crate::redis::reply::{Protocol, Reply};
use crate::redis::server::ClientInfo;
use crate::redis::session::Session;
use roundtable_client::internal::Bearer;
use roundtable_core::sync::lock;
use roundtable_state_machine::integer;

pub(super) const COMMANDS: &[Command] = &[
    server("ping", -1, ping),
    server("echo", 2, |_, mut arguments| answer(Reply::Bulk(arguments.word()))),
    server("select", 2, select),
    server("client", -2, client),
    open("hello", -1, hello),
    open("auth", -2, auth),
    at_once(open("reset", 1, reset)),
    at_once(open("quit", -1, quit)),
];

/// The version of Redis whose commands these are. Some clients use others with a later one.
pub(super) const REDIS_VERSION: &str = "7.2.4";

/// Longest name of a client, or of its library.
const MAX_NAME_BYTES: usize = 1024;

fn ping(session: &mut Session, mut arguments: Arguments) -> Planned {
    let message = arguments.words.next();
    arguments.end()?;
    if session.only_listens() {
        return answer(Reply::Array(vec![Reply::bulk("pong"), Reply::Bulk(message.unwrap_or_default())]));
    }
    answer(message.map_or(Reply::Status("PONG"), Reply::Bulk))
}

fn select(session: &mut Session, mut arguments: Arguments) -> Planned {
    session.select(super::database(&arguments.word()))?;
    answer(Reply::OK)
}

fn quit(session: &mut Session, _: Arguments) -> Planned {
    session.ends = true;
    answer(Reply::OK)
}

fn reset(session: &mut Session, _: Arguments) -> Planned {
    session.reset();
    answer(Reply::Status("RESET"))
}

/// There is one user, called `default`.
fn log_in(session: &mut Session, user: &[u8], password: &[u8]) -> Result<(), Reply> {
    if user == b"default" && session.log_in(password) {
        return Ok(());
    }
    let why = if user == b"default" && Bearer::may_be(password) {
        " The ticket is revoked, or not a client's, or the swarm was restored without --tickets."
    } else if session.is_stranger {
        return Err(session.no_auth("Authentication required."));
    } else {
        ""
    };
    Err(Reply::Error(format!("WRONGPASS invalid username-password pair or user is disabled.{why}")))
}

fn auth(session: &mut Session, mut arguments: Arguments) -> Planned {
    let first = arguments.word();
    let second = arguments.words.next();
    if arguments.words.next().is_some() {
        return Err(Reply::syntax_error());
    }
    match second {
        Some(password) => log_in(session, &first, &password)?,
        None if session.shared.password.is_none() && !session.is_stranger && !Bearer::may_be(&first) => {
            return Err(Reply::error(
                "AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?",
            ));
        }
        None => log_in(session, b"default", &first)?,
    }
    answer(Reply::OK)
}

fn hello(session: &mut Session, mut arguments: Arguments) -> Planned {
    let protocol = match arguments.words.next().map(|version| integer(&version)) {
        None => session.protocol,
        Some(Some(2)) => Protocol::Resp2,
        Some(Some(3)) => Protocol::Resp3,
        Some(Some(_)) => return Err(Reply::Error("NOPROTO unsupported protocol version".to_owned())),
        Some(None) => return Err(Reply::error("Protocol version is not an integer or out of range")),
    };
    let mut name = None;
    while let Some(word) = arguments.words.next() {
        match word.to_ascii_lowercase().as_slice() {
            b"auth" if arguments.words.len() >= 2 => log_in(session, &arguments.word(), &arguments.word())?,
            b"setname" if arguments.words.len() >= 1 => {
                name = Some(checked_name(arguments.word(), "Client names")?);
            }
            _ => return Err(Reply::error(format!("Syntax error in HELLO option '{}'", shown(&word)))),
        }
    }
    if !session.is_trusted() {
        return Err(session.no_auth(
            "HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time",
        ));
    }
    session.protocol = protocol;
    session.name = name.unwrap_or_else(|| std::mem::take(&mut session.name));
    answer(Reply::fields([
        ("server", Reply::bulk("redis")),
        ("version", Reply::bulk(REDIS_VERSION)),
        ("proto", Reply::Integer(protocol as i64)),
        ("id", Reply::count(session.id)),
        ("mode", Reply::bulk("standalone")),
        ("role", Reply::bulk("master")),
        ("modules", Reply::Array(Vec::new())),
    ]))
}

/// A name that can be shown in a list.
fn checked_name(name: Vec<u8>, what: &str) -> Result<Vec<u8>, Reply> {
    if name.len() > MAX_NAME_BYTES {
        return Err(Reply::error(format!("{what} cannot have more than {MAX_NAME_BYTES} bytes.")));
    }
    if name.iter().all(|byte| (b'!'..=b'~').contains(byte)) {
        return Ok(name);
    }
    Err(Reply::error(format!("{what} cannot contain spaces, newlines or special characters.")))
}

fn client(session: &mut Session, mut arguments: Arguments) -> Planned {
    let word = arguments.word();
    let reply = match (word.to_ascii_lowercase().as_slice(), arguments.words.len()) {
        (b"id", 0) => Reply::count(session.id),
        (b"getname", 0) if session.name.is_empty() => Reply::Nil,
        (b"getname", 0) => Reply::bulk(session.name.clone()),
        (b"info", 0) => Reply::Text(described(session, |id, _| id == session.id)),
        (b"list", _) => match list(session, arguments)? {
            list if session.shared.budget.has_room_for(list.len()) => Reply::Text(list),
            _ => no_memory(),
        },
        (b"setname", 1) => {
            session.name = checked_name(arguments.word(), "Client names")?;
            Reply::OK
        }
        (b"setinfo", 2) => {
            let what = arguments.word();
            let value = arguments.word();
            match what.to_ascii_lowercase().as_slice() {
                b"lib-name" => session.library[0] = checked_name(value, "lib-name")?,
                b"lib-ver" => session.library[1] = checked_name(value, "lib-ver")?,
                _ => return Err(Reply::error(format!("Unrecognized option '{}'", shown(&what)))),
            }
            Reply::OK
        }
        // Nothing is evicted, and no time of the last use is kept.
        (b"no-evict" | b"no-touch", 1) => match arguments.option().as_deref() {
            Some(b"on" | b"off") => Reply::OK,
            _ => return Err(Reply::syntax_error()),
        },
        _ => {
            let known = ["id", "getname", "info", "setname", "setinfo", "no-evict", "no-touch"];
            return Err(arguments.wrong_subcommand(&word, &known));
        }
    };
    answer(reply)
}

/// `CLIENT LIST [TYPE type | ID id ...]`: the clients of this server.
fn list(session: &Session, mut arguments: Arguments) -> Result<String, Reply> {
    match (arguments.option().as_deref(), arguments.words.len()) {
        (None, _) => Ok(described(session, |_, _| true)),
        (Some(b"type"), 1) => match arguments.option().unwrap_or_default().as_slice() {
            b"normal" => Ok(described(session, |_, listens| !listens)),
            b"pubsub" => Ok(described(session, |_, listens| listens)),
            b"master" | b"replica" | b"slave" => Ok(String::new()),
            other => Err(Reply::error(format!("Unknown client type '{}'", shown(other)))),
        },
        (Some(b"id"), 1..) => {
            let ids = arguments.words.map(|id| u64::try_from(integer(&id)?).ok());
            let ids: BTreeSet<_> =
                ids.collect::<Option<_>>().ok_or_else(|| Reply::error("Invalid client ID"))?;
            Ok(described(session, |id, _| ids.contains(&id)))
        }
        _ => Err(Reply::syntax_error()),
    }
}

/// One line for each connection that is wanted, by its id and by whether it listens to channels.
fn described(session: &Session, is_wanted: impl Fn(u64, bool) -> bool) -> String {
    let line = |(id, ClientInfo { began, is_subscriber, fields: [first, rest] }): (&u64, &ClientInfo)| {
        let age = session.now.since(*began).as_secs();
        is_wanted(*id, *is_subscriber).then(|| format!("{first} age={age} {rest}\n"))
    };
    lock(&session.shared.descriptions).iter().filter_map(line).collect()
}
