//! Scripts, and the commands that they call.

use std::sync::{Arc, OnceLock};

use super::server::unknown_part;
use super::{
    Arguments, Command, CommandKind, Queued, alone, check_database, find, run, server, shown, wrong_number,
};
use crate::redis::plan::Plan;
use crate::redis::reply::Reply;
use crate::redis::scripts::{self, Invocation, ScriptCommand, ScriptHash};
use crate::redis::session::Session;

pub(super) const COMMANDS: &[Command] = &[
    server("eval", -3, eval),
    server("eval_ro", -3, eval),
    server("evalsha", -3, eval),
    server("evalsha_ro", -3, eval),
    alone(server("script", -2, script)),
];

/// Commands about a connection or the server, which a script cannot call.
const NOT_FOR_SCRIPTS: [&str; 13] = [
    "auth",
    "client",
    "cluster",
    "config",
    "eval",
    "eval_ro",
    "evalsha",
    "evalsha_ro",
    "hello",
    "readonly",
    "readwrite",
    "role",
    "unwatch",
];

/// Refuses scripts if this program cannot run them.
fn check_feature() -> Result<(), Reply> {
    if scripts::IS_BUILT_IN {
        return Ok(());
    }
    Err(Reply::error(
        "this node was built without scripts: build it with `--features lua`, or use RT.LOCK for locks",
    ))
}

/// `EVAL script numkeys [key ...] [arg ...]`, and the same with the hash of a script.
fn eval(session: &mut Session, mut arguments: Arguments) -> Result<Plan, Reply> {
    check_feature()?;
    let (text, count) = (arguments.word(), arguments.number()?);
    let Ok(count) = usize::try_from(count) else {
        return Err(Reply::error("Number of keys can't be negative"));
    };
    if count > arguments.words.len() {
        return Err(Reply::error("Number of keys can't be greater than number of args"));
    }
    let (hash, script) = if arguments.command.starts_with("evalsha") {
        (ScriptHash::read(&text).ok_or_else(scripts::no_script)?, OnceLock::new())
    } else {
        let script = session.shared.scripts.remember(text)?;
        (script.hash(), OnceLock::from(script))
    };
    Ok(Plan::Script(Invocation {
        database: arguments.database,
        hash,
        script,
        keys: arguments.words.by_ref().take(count).collect(),
        is_read_only: arguments.command.ends_with("_ro"),
        seed: rand::random(),
        shared: Arc::clone(&session.shared),
        arguments: arguments.words.collect(),
    }))
}

fn script(session: &mut Session, mut arguments: Arguments) -> Result<Plan, Reply> {
    check_feature()?;
    let word = arguments.word();
    let plan = match (word.to_ascii_lowercase().as_slice(), arguments.words.len()) {
        (b"load", 1) => ScriptCommand::Load(session.shared.scripts.remember(arguments.word())?),
        (b"exists", 1..) => {
            ScriptCommand::Exist(arguments.words.map(|hash| ScriptHash::read(&hash)).collect())
        }
        (b"flush", 0) => ScriptCommand::Flush,
        (b"flush", _) => match arguments.option().as_deref() {
            Some(b"sync" | b"async") if arguments.words.len() == 0 => ScriptCommand::Flush,
            _ => return Err(Reply::error("SCRIPT FLUSH only support SYNC|ASYNC option")),
        },
        // A script that takes too long ends by itself.
        (b"kill", 0) => return Err(Reply::Error("NOTBUSY No scripts in execution right now.".to_owned())),
        (b"load" | b"exists" | b"kill", _) => {
            return Err(wrong_number(&format!("script|{}", String::from_utf8_lossy(&word).to_lowercase())));
        }
        _ => return Err(unknown_part("SCRIPT", &word)),
    };
    Ok(Plan::Scripts(plan))
}

/// The refusal of a command that only clients can send.
pub(in crate::redis) fn not_for_scripts() -> Reply {
    Reply::error("This Redis command is not allowed from script")
}

/// The plan for a command that a script calls.
pub(in crate::redis) fn called(
    session: &mut Session,
    words: Vec<Vec<u8>>,
    now_ms: u64,
    is_read_only: bool,
) -> Result<Plan, Reply> {
    let Some(command) = words.first().and_then(|name| find(name)) else {
        let name = words.first().map(|name| shown(name)).unwrap_or_default();
        return Err(Reply::error(format!("Unknown Redis command called from script: '{name}'")));
    };
    if !command.takes(words.len()) {
        return Err(Reply::error("Wrong number of args calling Redis command from script"));
    }
    let is_allowed = command.queued == Queued::Yes || ["keys", "scan"].contains(&command.name);
    if !is_allowed || NOT_FOR_SCRIPTS.contains(&command.name) {
        return Err(not_for_scripts());
    }
    check_database(session, command)?;
    if is_read_only && (command.kind == CommandKind::Write || command.name.ends_with("publish")) {
        return Err(Reply::error("Write commands are not allowed from read-only scripts."));
    }
    run(command, session, words, now_ms)
}
