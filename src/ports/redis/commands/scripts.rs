//! Scripts, and the commands that they call.

use std::sync::{Arc, OnceLock};

use super::{
    Arguments, Command, CommandKind, Planned, Queued, alone, check_database, find, run, server, shown,
};
use crate::redis::plan::{Plan, PlanCall, Planner};
use crate::redis::reply::Reply;
use crate::redis::scripts::{IS_BUILT_IN, Invocation, ScriptCommand, ScriptHash, no_script};
use crate::redis::server::ServerState;
use crate::redis::session::Session;
use roundtable_state_machine::Database;

pub(super) const COMMANDS: &[Command] = &[
    server("eval", -3, eval),
    server("eval_ro", -3, eval),
    server("evalsha", -3, eval),
    server("evalsha_ro", -3, eval),
    alone(server("script", -2, script)),
];

/// The commands about a connection or the server that a script can call.
const FOR_SCRIPTS: [&str; 10] =
    ["command", "echo", "info", "ping", "publish", "pubsub", "select", "spublish", "time", "wait"];

/// Refuses scripts if this binary cannot run them.
fn check_feature() -> Result<(), Reply> {
    if IS_BUILT_IN {
        return Ok(());
    }
    Err(Reply::error(
        "this node was built without scripts: build it with `--features lua`, or use RT.LOCK for locks",
    ))
}

/// `EVAL script numkeys [key ...] [arg ...]`, and the same with the hash of a script.
fn eval(session: &mut Session, mut arguments: Arguments) -> Planned {
    check_feature()?;
    let text = arguments.word();
    let count = arguments.number()?;
    let count = usize::try_from(count).map_err(|_| Reply::error("Number of keys can't be negative"))?;
    if count > arguments.words.len() {
        return Err(Reply::error("Number of keys can't be greater than number of args"));
    }
    let (hash, script) = if arguments.command.starts_with("evalsha") {
        (ScriptHash::read(&text).ok_or_else(no_script)?, OnceLock::new())
    } else {
        let script = session.shared.scripts.remember(text)?;
        (script.hash, OnceLock::from(script))
    };
    let Arguments { command, mut words, database, .. } = arguments;
    let keys = words.by_ref().take(count).collect();
    let arguments = words.collect();
    let is_read_only = command.ends_with("_ro");
    let seed = rand::random();
    let invocation = Invocation { database, hash, script, keys, arguments, is_read_only, seed };
    Ok(Plan::Script(invocation, session.shared.clone()))
}

fn script(session: &mut Session, mut arguments: Arguments) -> Planned {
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
        _ => return Err(arguments.wrong_subcommand(&word, &["load", "exists", "kill"])),
    };
    Ok(Plan::Scripts(plan))
}

impl Planner for ServerState {
    fn begin(self: Arc<Self>, database: Database, is_read_only: bool) -> PlanCall {
        let mut session = Session::of_script(self);
        session.selected.database = database;
        Box::new(move |words, now_us| called(&mut session, words, now_us, is_read_only))
    }
}

/// The plan for a command that a script calls.
fn called(session: &mut Session, words: Vec<Vec<u8>>, now_us: u64, is_read_only: bool) -> Planned {
    let Some(command) = words.first().and_then(|name| find(name)) else {
        let name = words.first().map_or_default(|name| shown(name));
        return Err(Reply::error(format!("Unknown Redis command called from script: '{name}'")));
    };
    if !command.takes(words.len()) {
        return Err(Reply::error("Wrong number of args calling Redis command from script"));
    }
    let is_allowed = match command.kind {
        CommandKind::Server { .. } => FOR_SCRIPTS.contains(&command.name),
        _ => command.queued == Queued::Yes || ["keys", "scan"].contains(&command.name),
    };
    if !is_allowed {
        return Err(Reply::error("This Redis command is not allowed from script"));
    }
    check_database(session, command)?;
    if is_read_only && (command.kind == CommandKind::Write || command.name.ends_with("publish")) {
        return Err(Reply::error("Write commands are not allowed from read-only scripts."));
    }
    run(command, session, words, now_us)
}
