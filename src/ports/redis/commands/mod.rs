//! The commands: what each one means, in one function. To add a command, add its function and a line in the list of its
//! file.

#![expect(
    clippy::unnecessary_wraps,
    clippy::needless_pass_by_value,
    reason = "the functions of all commands have the same type"
)]

mod channels;
mod collections;
mod connection;
mod expiry;
mod info;
mod keys;
mod locks;
mod numbers;
mod scripts;
mod server;
mod strings;
#[cfg(test)]
mod tests;
mod transactions;

use std::fmt::Write as _;

use super::failure::{refusal, too_much};
use super::plan::Plan;
use super::reply::Reply;
use super::session::Session;
use roundtable_client::channels::glob::MAX_PATTERN_BYTES;
use roundtable_core::access::Need;
use roundtable_state_machine::{Database, Key, LimitError, MAX_STAGED_KEYS, MAX_VALUE_BYTES, integer};
pub(super) use transactions::plan_more;

/// All commands, by purpose.
const GROUPS: &[&[Command]] = &[
    strings::COMMANDS,
    numbers::COMMANDS,
    collections::hashes::COMMANDS,
    collections::lists::COMMANDS,
    collections::sets::COMMANDS,
    collections::sorted::COMMANDS,
    collections::ranges::COMMANDS,
    collections::combine::COMMANDS,
    collections::streams::COMMANDS,
    keys::COMMANDS,
    expiry::COMMANDS,
    connection::COMMANDS,
    server::COMMANDS,
    transactions::COMMANDS,
    locks::COMMANDS,
    channels::COMMANDS,
    scripts::COMMANDS,
];

/// Most bytes of a client's argument that an error message quotes.
const SHOWN_BYTES: usize = 128;

/// A command.
#[derive(Debug)]
pub(super) struct Command {
    /// In lower case; clients may write it in any case.
    name: &'static str,
    /// The arity, as in Redis: the number of words, including the name. `-n` means at least `n`.
    words: i8,
    kind: CommandKind,
    /// Position of the first key, of the last one (negative: from the end), and the distance between two; for clients
    /// that ask.
    keys: (i8, i8, i8),
    /// What happens to it after `MULTI`.
    queued: Queued,
    plan: Function,
}

impl Command {
    /// Whether it can have this many words.
    fn takes(&self, words: usize) -> bool {
        let given = i64::try_from(words).unwrap_or(i64::MAX);
        let expected = i64::from(self.words);
        given == expected || (expected < 0 && given >= -expected)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Queued {
    /// It waits for `EXEC`.
    Yes,
    /// It runs at once.
    No,
    /// It is refused, as it cannot be part of a transaction.
    Never,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CommandKind {
    Read,
    Write,
    /// About the connection or the server. Some are allowed without the password.
    Server {
        open: bool,
    },
}

/// The plan for a command, or the error to reply with.
type Planned = Result<Plan, Reply>;

/// What a command means.
#[derive(Debug, Clone, Copy)]
enum Function {
    Data(fn(Arguments) -> Planned),
    Session(fn(&mut Session, Arguments) -> Planned),
}

const ONE_KEY: (i8, i8, i8) = (1, 1, 1);
const ALL_KEYS: (i8, i8, i8) = (1, -1, 1);
const NO_KEY: (i8, i8, i8) = (0, 0, 0);

/// A command that only reads.
const fn read(name: &'static str, words: i8, keys: (i8, i8, i8), plan: fn(Arguments) -> Planned) -> Command {
    Command { name, words, kind: CommandKind::Read, keys, queued: Queued::Yes, plan: Function::Data(plan) }
}

/// A command that may change something.
const fn write(name: &'static str, words: i8, keys: (i8, i8, i8), plan: fn(Arguments) -> Planned) -> Command {
    Command { name, words, kind: CommandKind::Write, keys, queued: Queued::Yes, plan: Function::Data(plan) }
}

/// A command about the connection or the server.
const fn server(name: &'static str, words: i8, plan: fn(&mut Session, Arguments) -> Planned) -> Command {
    let kind = CommandKind::Server { open: false };
    Command { name, words, kind, keys: NO_KEY, queued: Queued::Yes, plan: Function::Session(plan) }
}

/// A command about the connection that is allowed before the client has given the password.
const fn open(name: &'static str, words: i8, plan: fn(&mut Session, Arguments) -> Planned) -> Command {
    Command { kind: CommandKind::Server { open: true }, ..server(name, words, plan) }
}

/// Lets a command run at once after `MULTI`.
const fn at_once(command: Command) -> Command {
    Command { queued: Queued::No, ..command }
}

/// Refuses a command within a transaction.
const fn alone(command: Command) -> Command {
    Command { queued: Queued::Never, ..command }
}

/// The plan for a command that a client sent at `now_us` by the wall clock.
pub(super) fn plan(session: &mut Session, words: Vec<Vec<u8>>, now_us: u64) -> Planned {
    let admitted = admit(session, &words);
    if let Ok(command) = admitted {
        session.note_command(command.name);
    }
    if admitted.is_err() && selects_other(&words, session.selected.database) {
        session.selected.has_failed = true;
    }
    let command = match admitted {
        Err(Reply::Error(why)) if is_named(&words, &["exec"]) => {
            session.queue = None;
            session.unwatch();
            let why = why.strip_prefix("ERR ").unwrap_or(&why);
            return Err(Reply::Error(format!("EXECABORT Transaction discarded because of: {why}")));
        }
        admitted => admitted.map_err(|refusal| refused(session, refusal))?,
    };
    if let Some(queue) = session.queue.as_mut().filter(|_| command.queued != Queued::No) {
        queue.push(words).map_err(|refusal| refused(session, refusal))?;
        return Ok(Plan::Answer(Reply::Status("QUEUED")));
    }
    let plan = run(command, session, words, now_us);
    if ["client", "hello", "reset", "select"].contains(&command.name) || command.name.ends_with("subscribe") {
        session.describe();
    }
    plan
}

/// The answer to a command that is refused before it has a plan. Its transaction will not run.
pub(super) fn refused(session: &mut Session, refusal: Reply) -> Reply {
    if let Some(queue) = &mut session.queue {
        queue.refused = true;
    }
    refusal
}

/// Whether planning a command already changes or reads state. All earlier commands must then have run first.
pub(super) fn acts_at_once(words: &[Vec<u8>]) -> bool {
    let channels = ["subscribe", "ssubscribe", "psubscribe", "unsubscribe", "sunsubscribe", "punsubscribe"];
    is_named(words, &channels) || is_named(words, &["config", "script", "time"])
}

/// Whether a command is a `SELECT`, but not of this database.
fn selects_other(words: &[Vec<u8>], than: Database) -> bool {
    is_named(words, &["select"]) && words.get(1).is_none_or(|word| database(word) != Ok(than))
}

fn database(word: &[u8]) -> Result<Database, Reply> {
    let number = u8::try_from(integer(word).ok_or_else(not_an_integer)?).ok();
    number.and_then(|number| number.try_into().ok()).ok_or_else(|| Reply::error("DB index is out of range"))
}

/// Refuses an oversized command before the rest of it is buffered. `missing` is the number of words still to come,
/// `length` that of the next word in bytes.
pub(super) fn check_size(words: &[Vec<u8>], missing: usize, length: usize) -> Result<(), Reply> {
    let takes_long_words = || is_named(words, &["eval", "eval_ro", "evalsha", "evalsha_ro", "echo", "ping"]);
    if length > MAX_VALUE_BYTES && !takes_long_words() {
        let error = LimitError::TooLarge { what: "value", size: length, limit: MAX_VALUE_BYTES };
        return Err(Reply::error(error.to_string()));
    }
    let has_too_many_keys = missing > 2 * MAX_STAGED_KEYS && is_named(words, &["mset", "msetnx"]);
    if has_too_many_keys { Err(refusal(&too_much())) } else { Ok(()) }
}

pub(super) fn is_named(words: &[Vec<u8>], names: &[&str]) -> bool {
    words.first().is_some_and(|first| names.iter().any(|name| first.eq_ignore_ascii_case(name.as_bytes())))
}

/// Refuses commands on data while the client may believe that it uses another database.
fn check_database(session: &Session, command: &Command) -> Result<(), Reply> {
    let is_on_data = || {
        !matches!(command.kind, CommandKind::Server { .. })
            || ["eval", "watch", "rt."].iter().any(|name| command.name.starts_with(name))
    };
    if session.selected.has_failed && is_on_data() {
        return Err(Reply::error(
            "SELECT has failed, so this command did not run: select a database that exists",
        ));
    }
    Ok(())
}

/// Finds a command that the client may send now.
fn admit(session: &Session, words: &[Vec<u8>]) -> Result<&'static Command, Reply> {
    let Some(command) = words.first().and_then(|name| find(name)) else { return Err(unknown(words)) };
    if !command.takes(words.len()) {
        return Err(wrong_number(command.name));
    }
    if !session.is_trusted() && command.kind != (CommandKind::Server { open: true }) {
        return Err(session.no_auth("Authentication required."));
    }
    if let Some(bearer) = &session.bearer {
        bearer.check(need(command, words)).map_err(|error| refusal(&error))?;
    }
    let name = command.name;
    if session.only_listens() && !name.ends_with("subscribe") && !["ping", "quit", "reset"].contains(&name) {
        return Err(Reply::error(format!(
            "Can't execute '{name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context"
        )));
    }
    check_database(session, command)?;
    if session.queue.is_some() && command.queued == Queued::Never {
        return Err(Reply::error("Command not allowed inside a transaction"));
    }
    Ok(command)
}

/// The rights that a command needs for what the server does locally. `Client` checks the rights for requests to the
/// swarm.
fn need(command: &Command, words: &[Vec<u8>]) -> Need<'static> {
    let is = |part: &str| words.get(1).is_some_and(|word| word.eq_ignore_ascii_case(part.as_bytes()));
    match command.name {
        "subscribe" | "ssubscribe" | "psubscribe" | "pubsub" => Need::READ_ALL,
        "flushdb" | "flushall" => Need::WRITE_ALL,
        "client" if is("list") => Need::READ_ALL,
        "config" if !is("get") => Need::WRITE_ALL,
        "script" if !is("load") && !is("exists") => Need::WRITE_ALL,
        _ => Need::Nothing,
    }
}

fn run(command: &Command, session: &mut Session, words: Vec<Vec<u8>>, now_us: u64) -> Planned {
    let mut words = words.into_iter();
    words.next();
    let arguments = Arguments { command: command.name, words, database: session.selected.database, now_us };
    match command.plan {
        Function::Data(plan) => plan(arguments),
        Function::Session(plan) => plan(session, arguments),
    }
}

fn find(name: &[u8]) -> Option<&'static Command> {
    GROUPS.iter().copied().flatten().find(|command| command.name.as_bytes().eq_ignore_ascii_case(name))
}

fn wrong_number(name: &str) -> Reply {
    Reply::error(format!("wrong number of arguments for '{name}' command"))
}

/// The beginning of a client's word, for an error.
fn shown(word: &[u8]) -> String {
    String::from_utf8_lossy(&word[..word.len().min(SHOWN_BYTES)]).into_owned()
}

/// The error for an unknown command, worded as in Redis because clients match the text.
fn unknown(words: &[Vec<u8>]) -> Reply {
    let Some((name, rest)) = words.split_first() else { return Reply::syntax_error() };
    let mut arguments = String::new();
    for argument in rest {
        if arguments.len() >= SHOWN_BYTES {
            break;
        }
        // Writing to a `String` cannot fail.
        let _ = write!(arguments, "'{}' ", shown(argument));
    }
    Reply::error(format!("unknown command '{}', with args beginning with: {arguments}", shown(name)))
}

/// The words after a command's name. There are as many as the list of commands says; a word beyond them is empty.
#[derive(Debug)]
struct Arguments {
    command: &'static str,
    words: std::vec::IntoIter<Vec<u8>>,
    /// The one that the client has selected.
    database: Database,
    /// When the command arrived, in microseconds since 1970.
    now_us: u64,
}

impl Arguments {
    fn now_ms(&self) -> u64 {
        self.now_us / 1000
    }

    /// The next word.
    fn word(&mut self) -> Vec<u8> {
        self.words.next().unwrap_or_default()
    }

    /// The key that the next word names.
    fn key(&mut self) -> Key {
        self.database.key(self.word())
    }

    /// The keys that all further words name.
    fn keys(self) -> impl Iterator<Item = Key> {
        self.words.map(move |name| self.database.key(name))
    }

    fn number(&mut self) -> Result<i64, Reply> {
        integer(&self.word()).ok_or_else(not_an_integer)
    }

    /// The next word in lower case, if there is one: an option.
    fn option(&mut self) -> Option<Vec<u8>> {
        self.words.next().map(|word| word.to_ascii_lowercase())
    }

    /// The word that an option needs.
    fn value(&mut self) -> Result<Vec<u8>, Reply> {
        self.words.next().ok_or_else(Reply::syntax_error)
    }

    /// Refuses further words.
    fn end(&mut self) -> Result<(), Reply> {
        if self.words.next().is_some() { Err(wrong_number(self.command)) } else { Ok(()) }
    }

    /// The error for a subcommand that is not `known`, or has another number of arguments.
    fn wrong_subcommand(&self, word: &[u8], known: &[&str]) -> Reply {
        let command = self.command;
        let word = shown(word);
        match known.iter().find(|known| known.eq_ignore_ascii_case(&word)) {
            Some(known) => wrong_number(&format!("{command}|{known}")),
            None => {
                Reply::error(format!("unknown subcommand '{word}'. Try {} HELP.", command.to_uppercase()))
            }
        }
    }

    /// Refuses an odd number of further words.
    fn check_pairs(&self) -> Result<(), Reply> {
        if self.words.len().is_multiple_of(2) { Ok(()) } else { Err(wrong_number(self.command)) }
    }

    /// Reads `[MATCH pattern] [COUNT count]`, and for `SCAN` also `[TYPE type]`.
    fn scan_options(mut self) -> Result<ScanOptions, Reply> {
        let mut count = 10;
        let mut pattern = None;
        let mut kind = None;
        while let Some(option) = self.option() {
            match option.as_slice() {
                b"count" => match integer(&self.value()?).ok_or_else(not_an_integer)? {
                    given @ 1.. => count = given.try_into().unwrap_or(usize::MAX),
                    _ => return Err(Reply::syntax_error()),
                },
                b"match" => pattern = Some(checked_pattern(self.value()?)?),
                b"type" if self.command == "scan" => kind = Some(self.value()?),
                _ => return Err(Reply::syntax_error()),
            }
        }
        Ok((count, pattern, kind))
    }
}

/// The count, the pattern and the type.
type ScanOptions = (usize, Option<Vec<u8>>, Option<Vec<u8>>);

/// Refuses a pattern that is too long.
fn checked_pattern(pattern: Vec<u8>) -> Result<Vec<u8>, Reply> {
    if pattern.len() > MAX_PATTERN_BYTES {
        return Err(Reply::error(format!("the pattern is longer than {MAX_PATTERN_BYTES} bytes")));
    }
    Ok(pattern)
}

fn answer(reply: Reply) -> Planned {
    Ok(Plan::Answer(reply))
}

fn not_an_integer() -> Reply {
    Reply::error("value is not an integer or out of range")
}

/// The sum of counts.
fn sum(replies: Vec<Reply>) -> Reply {
    let count = |reply| if let Reply::Integer(count) = reply { count } else { 0 };
    Reply::Integer(replies.into_iter().map(count).sum())
}
