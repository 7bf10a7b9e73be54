//! Commands on the server, as far as clients use them.

use std::sync::atomic::Ordering::Relaxed;

use super::{Arguments, Command, CommandKind, GROUPS, Planned, alone, answer, checked_pattern, find, server};
use crate::redis::plan::{About, Plan, Sentinel, ServerCommand};
use crate::redis::reply::Reply;
use crate::redis::server::Selection;
use crate::redis::session::Session;
use roundtable_client::channels::glob;
use roundtable_state_machine::{Database, MAX_VALUE_BYTES};

pub(super) const COMMANDS: &[Command] = &[
    server("info", -1, super::info::info),
    server("config", -2, config),
    server("command", -1, command),
    server("time", 1, time),
    server("role", 1, role),
    alone(server("sentinel", -2, sentinel)),
    server("wait", 3, wait),
    server("cluster", -2, no_cluster),
    server("readonly", 1, no_cluster),
    server("readwrite", 1, no_cluster),
];

/// Most names that `COMMAND INFO` takes: a description is far longer than its name.
const MAX_DESCRIBED: usize = 1024;

fn no_cluster(_: &mut Session, _: Arguments) -> Planned {
    Err(Reply::error("This instance has cluster support disabled"))
}

fn role(session: &mut Session, _: Arguments) -> Planned {
    if !session.shared.failover.is_demoted.load(Relaxed) {
        return answer(Reply::Array(vec![
            Reply::bulk("master"),
            Reply::Integer(0),
            Reply::Array(Vec::new()),
        ]));
    }
    // A replica that has not found its master.
    let [role, host, state] = ["slave", "?", "connect"].map(Reply::bulk);
    answer(Reply::Array(vec![role, host, Reply::Integer(0), state, Reply::Integer(-1)]))
}

/// The setting that clients can change.
const NOTIFY: &str = "notify-keyspace-events";

/// Settings that clients ask for.
fn settings(session: &Session) -> [(&'static str, String); 9] {
    let notify = session.shared.channels.selected().unwrap_or_default();
    [
        (NOTIFY, notify.to_string()),
        ("appendonly", "yes".to_owned()),
        ("databases", Database::COUNT.to_string()),
        ("maxclients", session.shared.max_clients.to_string()),
        ("maxmemory-policy", "noeviction".to_owned()),
        ("proto-max-bulk-len", MAX_VALUE_BYTES.to_string()),
        ("replica-read-only", "no".to_owned()),
        ("save", String::new()),
        ("timeout", "0".to_owned()),
    ]
}

fn config(session: &mut Session, mut arguments: Arguments) -> Planned {
    let word = arguments.word();
    match word.to_ascii_lowercase().as_slice() {
        b"get" if arguments.words.len() > 0 => {
            let patterns = arguments.words.map(|pattern| checked_pattern(pattern.to_ascii_lowercase()));
            let patterns: Vec<_> = patterns.collect::<Result<_, _>>()?;
            let fits = |name: &str| patterns.iter().any(|pattern| glob::matches(pattern, name.as_bytes()));
            let found = settings(session).into_iter().filter(|(name, _)| fits(name));
            let found = found.map(|(name, value)| (Reply::bulk(name), Reply::bulk(value))).collect();
            if fits("maxmemory") {
                Ok(Plan::Server(ServerCommand::Settings(found)))
            } else {
                answer(Reply::Map(found))
            }
        }
        b"set" if arguments.words.len() >= 2 => set_config(session, arguments),
        b"resetstat" => answer(Reply::OK),
        _ => Err(arguments.wrong_subcommand(&word, &["get", "set"])),
    }
}

/// `CONFIG SET notify-keyspace-events flags` concerns the clients of this server.
fn set_config(session: &mut Session, mut arguments: Arguments) -> Planned {
    let name = arguments.word();
    let value = arguments.word();
    if !name.eq_ignore_ascii_case(NOTIFY.as_bytes()) || arguments.words.len() > 0 {
        let name = String::from_utf8_lossy(&name).into_owned();
        return Err(Reply::error(format!("Unknown option or number of arguments for CONFIG SET - '{name}'")));
    }
    let Some(selection) = Selection::read(&value) else {
        return Err(Reply::error(format!(
            "CONFIG SET failed (possibly related to argument '{NOTIFY}') - Invalid event class character. Use 'Ag$lshzxeKEtd'."
        )));
    };
    let channels = &session.shared.channels;
    channels.select(selection);
    // Existing subscribers must get events from the reply on, so wait until events arrive here.
    let events = *channels.wants_events.borrow();
    if events { Ok(Plan::Subscribed { events, reply: Reply::OK }) } else { answer(Reply::OK) }
}

/// A command, as `COMMAND` describes it.
fn description(command: &Command) -> Reply {
    let flag = match command.kind {
        CommandKind::Read => "readonly",
        CommandKind::Write => "write",
        CommandKind::Server { open: true } => "no_auth",
        CommandKind::Server { open: false } => "loading",
    };
    let flags = Reply::Array(vec![Reply::Status(flag)]);
    let mut fields = vec![Reply::bulk(command.name), Reply::count(command.words), flags];
    fields.extend(<[i8; 3]>::from(command.keys).map(Reply::count));
    fields.extend(vec![Reply::Array(Vec::new()); 4]);
    Reply::Array(fields)
}

fn command(_: &mut Session, mut arguments: Arguments) -> Planned {
    let all = || GROUPS.iter().copied().flatten();
    let Some(word) = arguments.words.next() else {
        return answer(Reply::Array(all().map(description).collect()));
    };
    match word.to_ascii_lowercase().as_slice() {
        b"count" => answer(Reply::count(all().count())),
        b"list" => answer(Reply::Array(all().map(|command| Reply::bulk(command.name)).collect())),
        b"info" if arguments.words.len() > MAX_DESCRIBED => {
            Err(Reply::error(format!("ask for at most {MAX_DESCRIBED} commands at a time")))
        }
        b"info" => {
            let names = arguments.words;
            answer(Reply::Array(names.map(|name| find(&name).map_or(Reply::Nil, description)).collect()))
        }
        _ => Err(arguments.wrong_subcommand(&word, &[])),
    }
}

fn time(_: &mut Session, arguments: Arguments) -> Planned {
    let seconds = arguments.now_us / 1_000_000;
    let micros = arguments.now_us % 1_000_000;
    answer(Reply::Array(vec![Reply::bulk(seconds.to_string()), Reply::bulk(micros.to_string())]))
}

fn wait(_: &mut Session, mut arguments: Arguments) -> Planned {
    let _replicas = arguments.number()?;
    let timeout = arguments.number()?;
    if timeout < 0 {
        return Err(Reply::error("timeout is negative"));
    }
    Ok(Plan::Server(ServerCommand::Replicas))
}

fn sentinel(session: &mut Session, mut arguments: Arguments) -> Planned {
    let word = arguments.word().to_ascii_lowercase();
    let about = match word.as_slice() {
        b"get-master-addr-by-name" => About::Address,
        b"master" | b"masters" => About::Master,
        b"sentinels" => About::Sentinels,
        b"replicas" | b"slaves" => About::Replicas,
        _ => return Err(arguments.wrong_subcommand(&word, &[])),
    };
    if arguments.words.len() != usize::from(word != b"masters") {
        return Err(super::wrong_number(&format!("sentinel|{}", super::shown(&word))));
    }
    let asks_no_other = session.library[0].starts_with(b"Lettuce");
    let question = Sentinel { about, name: arguments.words.next(), local: session.local, asks_no_other };
    Ok(Plan::Server(ServerCommand::Sentinel(question)))
}
