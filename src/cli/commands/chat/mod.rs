//! `chat`: talks to others in a room, and uses the store meanwhile.
//!
//! A client like every other command: messages are keys in the store ([`room`]). There is no chat server, and nodes
//! know nothing of the chat. The screen shows answers to commands, messages of others, people who come and go, and
//! changes of the membership.

mod clock;
mod editor;
mod held;
mod keys;
mod line;
mod members;
mod people;
mod room;
mod screen;
mod watches;
mod words;

use std::io::{self, IsTerminal as _};
use std::time::Duration;

use clap::Args;
use futures::future::OptionFuture;
use futures::{StreamExt as _, TryStreamExt as _};
use rand::RngExt as _;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::commands::inspect::ring::ring_text;
use crate::commands::inspect::r#where::{self, locate};
use crate::commands::{Guide, locks};
use crate::connect::code::{has_code, redeemed};
use crate::connect::search::Guest;
use crate::connect::{Client, Session, Target, connect};
use crate::options::given::given;
use crate::os::TerminalGuard;
use crate::output::advice::aimed;
use crate::output::entry::{not_found, pattern_hint, readable};
use crate::output::exit::{Code, Failure};
use crate::output::render::{Output, harmless, note, visible, write_line};
use editor::Input;
use held::Held;
use line::{COMMANDS, ChatInput, WriteCondition, check_name};
use people::People;
use room::{Heard, Listener, PRESENCE_EVERY, Room};
use roundtable_client::internal::ListOptions;
use roundtable_client::invite;
use roundtable_client::layout::Layout;
use roundtable_client::report::names::named_view;
use roundtable_client::report::plural::counted;
use roundtable_client::report::units;
use roundtable_client::report::view::alive;
use roundtable_client::{Error, Outcome};
use roundtable_core::hidden::Hidden;
use roundtable_core::id::Version;
use roundtable_net::future::boxed;
use screen::Screen;
use watches::Watches;

const NICK_VARIABLE: &str = "ROUNDTABLE_NICK";
/// Delay before a listener retries after an error.
const RETRY_AFTER: Duration = Duration::from_millis(500);
/// How long a room waits for a quorum: longer than a failover after a power loss.
const QUORUM_WAIT: Duration = Duration::from_secs(4);
/// The end of a chat waits for the swarm for `--timeout` divided by this: by default longer than a failover.
const END_SHARE: u32 = 2;
/// The exit code that a shell has for SIGTERM.
const TERMINATED: u8 = 143;
/// Maximum number of keys or locks in one answer.
const MAX_SHOWN: usize = 100;

/// Chat with other users of the swarm
#[derive(Debug, Args)]
#[command(after_help = "\
Plain text is a message to the room; /help lists the commands. From a pipe, each line is a message or a command:
  printf 'hello\\n/put greeting hello\\n' | roundtable chat bot

On a machine without a node or a login, give a code from `roundtable invite`. It is good for this one chat:
  roundtable chat ann 4-violin-harbor@192.168.1.7:7400

From a pipe, /lock waits up to --timeout. If a line fails, the chat continues, and later exits with the code of the \
first line that failed.")]
pub(crate) struct Chat {
    /// Your name; by default your login name
    #[arg(env = NICK_VARIABLE, hide_env_values = true, value_parser = nick_or_code)]
    nick: Option<String>,
    /// A code from `roundtable invite`
    code: Option<Hidden<String>>,
    /// The room
    #[arg(long, default_value = "lobby", value_parser = check_name)]
    room: String,
}

impl Guide for Chat {
    async fn run(self, definition: clap::Command, target: &Target, output: Output) -> Result<(), Failure> {
        // A code must not become a name, which the whole room would see.
        let (nick, code) = match self.nick {
            Some(word) if invite::Code::is_certain(&word) => {
                let nick = self.code.map(|Hidden(nick)| nick).or_else(|| std::env::var(NICK_VARIABLE).ok());
                let nick = nick.as_deref().map(check_name).transpose();
                (nick.map_err(|error| Failure::new(Code::Usage, error))?, Some(Hidden(word)))
            }
            Some(word) if invite::Code::is_likely(&word) => {
                let message = "the chat was not started: that name looks like a mistyped code. If it is a code, read it \
                               again where `roundtable invite` shows it. If it is your name, start with another, and \
                               change it with /nick.";
                return Err(Failure::new(Code::Usage, message));
            }
            nick => (nick, self.code),
        };
        if code.as_ref().is_some_and(|code| !invite::Code::looks_like(&code.0)) {
            let message =
                "after your name, give only a code from `roundtable invite`, such as 4-violin-harbor";
            return Err(Failure::new(Code::Usage, message));
        }
        let nick = nick.unwrap_or_else(user_name);
        let target = &admitted(target, code).await?;
        let from = rand::rng().random();
        let session = connect(target).await?;
        let is_terminal = io::stdin().is_terminal() && output.terminal;
        let terminated = OptionFuture::from(is_terminal.then(TerminalGuard::terminated).transpose()?);
        let (mut input, screen) = if is_terminal {
            editor::from_terminal().map_err(|error| Failure::other(format!("the terminal: {error}")))?
        } else {
            (editor::from_pipe()?, Screen::plain())
        };
        let setting = Setting { target: target.clone(), output, screen, room: self.room, nick, from };
        let mut talk = Talk::enter(setting, session).await?;
        let commands: Vec<&str> = definition.get_subcommands().map(clap::Command::get_name).collect();
        let ended = tokio::select! {
            ended = talk.follow(&mut input, &commands) => ended,
            Some(()) = terminated => Err(Failure::new(Code::Command(TERMINATED), "interrupted")),
        };
        drop(input);
        talk.end().await;
        ended
    }
}

fn nick_or_code(word: &str) -> Result<String, String> {
    if invite::Code::is_certain(word) { Ok(word.to_owned()) } else { check_name(word) }
}

/// The target with a ticket in place of a code, which may be among its servers too.
async fn admitted(target: &Target, code: Option<Hidden<String>>) -> Result<Target, Failure> {
    let typed = [code.as_slice(), &target.server].concat();
    // Without a code, files are left to the connection: a pipe can be read only once.
    if !has_code(&typed) {
        return Ok(target.clone());
    }
    Ok(target.at(redeemed(given(&typed)?, Guest::Login).await?.swap_remove(0).0))
}

/// Settings that stay the same when the user connects to another node.
#[derive(Debug, Clone)]
struct Setting {
    target: Target,
    output: Output,
    screen: Screen,
    room: String,
    nick: String,
    /// Random; distinguishes this chat from others with the same name.
    from: u64,
}

/// A user in a room of one swarm.
struct Talk {
    setting: Setting,
    session: Session,
    visit: Visit,
    held: Held,
    watches: Watches,
}

/// A user's stay in one room.
struct Visit {
    room: Room,
    /// The highest number of the user's own messages that have come back.
    shown: watch::Sender<u64>,
    /// Number of the last message sent.
    said: u64,
    nick: watch::Sender<String>,
    /// Aborted on drop.
    tasks: JoinSet<()>,
}

impl Visit {
    /// Enters the room: shows the last messages, then new ones and changes of the members.
    async fn begin(setting: &Setting, session: &Session) -> Result<Self, Failure> {
        let room = Room::new(session.client.with_quorum_wait(QUORUM_WAIT), &setting.room);
        let view = named_view(&session.client).await?;
        let mut listener = room.listen().await?;
        room.be_present(&setting.nick, setting.from).await?;
        let people = People::new(room.presence_key(setting.from), room.people().await?);
        write_line(&format!(
            "you are {} in the room {} of the swarm `{}`, {} alive; /help lists the commands",
            setting.nick,
            setting.room,
            visible(view.name.as_bytes()),
            alive(&view)
        ))?;
        for (_, line) in listener.take_waiting() {
            write_line(&timed(&line, &setting.screen))?;
        }

        let shown = watch::Sender::new(0);
        let (nick, nick_receiver) = watch::channel(setting.nick.clone());
        let mut tasks = JoinSet::new();
        tasks.spawn(boxed(hear(listener, setting.screen.clone(), setting.from, shown.clone())));
        tasks.spawn(boxed(greet(room.clone(), people, setting.screen.clone())));
        tasks.spawn(boxed(members::follow(session.client.clone(), view, setting.screen.clone())));
        tasks.spawn(boxed(stay(room.clone(), nick_receiver, setting.from)));
        let outdated = session.outdated_secret();
        let screen = setting.screen.clone();
        // A closed screen ends the chat elsewhere.
        tasks.spawn(boxed(async move { drop(screen.show(&outdated.await.text()).await) }));
        Ok(Self { room, shown, said: 0, nick, tasks })
    }

    async fn say(&mut self, message: &room::ChatMessage) -> Result<(), Error> {
        let number = self.room.say(message).await?;
        // The counter has fallen, so the earlier numbers say nothing of this message.
        self.shown.send_modify(|shown| *shown = if *shown > number { 0 } else { *shown });
        self.said = number;
        Ok(())
    }

    /// Without a terminal, waits until the last message is shown.
    async fn catch_up(&mut self, setting: &Setting) {
        let said = self.said;
        if !setting.screen.is_typed_at() {
            let mut shown = self.shown.subscribe();
            let all_shown = shown.wait_for(|shown| *shown >= said);
            if tokio::time::timeout(setting.target.timeout, all_shown).await.is_err() {
                note("roundtable: the last message was sent, but did not come back in time");
            }
        }
    }

    async fn end(mut self, setting: &Setting) -> Result<(), Error> {
        self.tasks.shutdown().await;
        self.room.be_gone(setting.from).await
    }
}

impl Talk {
    async fn enter(setting: Setting, session: Session) -> Result<Self, Failure> {
        let mut visit = Visit::begin(&setting, &session).await?;
        if setting.screen.is_typed_at() {
            visit.tasks.spawn(boxed(members::show_problems(session.client.clone(), setting.screen.clone())));
        }
        let held = Held::new(setting.screen.clone());
        Ok(Self { setting, session, visit, held, watches: Watches::default() })
    }

    /// Executes lines until the user leaves. A script fails at its end if one of its lines has.
    async fn follow(&mut self, input: &mut Input, commands: &[&str]) -> Result<(), Failure> {
        let mut first_failure = None;
        let mut failures = 0_u64;
        let mut changes = false;
        let is_typed = self.setting.screen.is_typed_at();
        let parse = |text: &str| if is_typed { line::parse_typed(text, commands) } else { line::parse(text) };
        for number in 1_u64.. {
            let text = tokio::select! {
                text = input.next() => text,
                never = self.held.receive() => match never {},
            };
            let (line, is_last) = match text {
                None => break,
                Some(Ok(text)) => (parse(&text).map_err(|why| Failure::new(Code::Usage, why)), false),
                Some(Err(error)) if self.setting.screen.is_typed_at() => return Err(error.into()),
                Some(Err(error)) => (Err(Failure::other(format!("not read from here on: {error}"))), true),
            };
            let is_change = matches!(
                line,
                Ok(ChatInput::Say(_)
                    | ChatInput::Put { .. }
                    | ChatInput::Incr { .. }
                    | ChatInput::Del { .. })
            );
            let answer = match line {
                Ok(ChatInput::Quit) => break,
                Ok(line) => self.answer(line).await,
                Err(failure) => Err(failure),
            };
            match answer {
                Ok(answer) => {
                    changes |= is_change;
                    answer.as_deref().map_or(Ok(()), write_line)?;
                }
                Err(failure) => {
                    write_line(&failure.text())?;
                    failures += 1;
                    first_failure.get_or_insert((number, failure));
                }
            }
            if is_last {
                break;
            }
        }
        let Some((number, first)) = first_failure.filter(|_| !self.setting.screen.is_typed_at()) else {
            return Ok(());
        };
        let message = format!("{} failed, first line {number}: {}", counted(failures, "line"), first.message);
        let failure = Failure::new(first.code, message);
        Err(if changes { failure.partly() } else { failure })
    }

    async fn answer(&mut self, line: ChatInput) -> Result<Option<String>, Failure> {
        let client = &self.session.client;
        let output = self.setting.output;
        Ok(Some(match line {
            ChatInput::Empty | ChatInput::Quit => return Ok(None),
            ChatInput::Say(text) => {
                let nick = self.setting.nick.clone();
                let from = self.setting.from;
                let message = room::ChatMessage { nick, text, from, age_ms: None };
                self.visit.say(&message).await.map_err(not_sent)?;
                return Ok(None);
            }
            ChatInput::Help => help(),
            ChatInput::Put { key, value, condition, ttl } => {
                let expected = condition.map(|condition| match condition {
                    WriteCondition::Absent => None,
                    WriteCondition::Version(version) => Some(Version(version)),
                });
                let version = match (expected, ttl) {
                    (None, None) => client.put(key, value).await,
                    (None, Some(ttl)) => client.put_with_ttl(key, value, ttl).await,
                    (Some(expected), None) => client.compare_and_swap(key, expected, value).await,
                    (Some(expected), Some(ttl)) => {
                        client.compare_and_swap_with_ttl(key, expected, value, ttl).await
                    }
                };
                format!("version {}", version?)
            }
            ChatInput::Incr { key, by } => client.increment(key, by).await?.to_string(),
            ChatInput::Get { key } => {
                let entry = client
                    .internal()
                    .get_any(key.as_bytes())
                    .await?
                    .ok_or_else(|| not_found(key.as_bytes()))?;
                let left =
                    entry.ttl_ms.map(|ms| format!(", {} left", units::duration(Duration::from_millis(ms))));
                format!(
                    "{}   (version {}{})",
                    visible(&readable(&entry)),
                    entry.version,
                    left.unwrap_or_default()
                )
            }
            ChatInput::Del { key, if_version } => {
                let existed = match if_version {
                    None => client.delete(key.as_str()).await?,
                    Some(version) => {
                        client.compare_and_delete(key.as_str(), Version(version)).await?;
                        true
                    }
                };
                existed.then(|| "deleted".to_owned()).ok_or_else(|| not_found(key.as_bytes()))?
            }
            ChatInput::Scan { prefix } => match scan(client, &prefix).await? {
                Some(keys) => keys,
                None => self.with_remarks("no keys".to_owned(), pattern_hint(prefix.as_bytes(), "/scan")),
            },
            ChatInput::Watch { prefix } => {
                self.watches.begin(&self.session, prefix, self.setting.screen.clone()).await?
            }
            ChatInput::Unwatch { prefix } => self.watches.end(prefix.as_deref())?,
            ChatInput::Room { name } => return self.go_to(name).await,
            ChatInput::Where { key } => {
                let view = client.view().await?;
                r#where::text(&locate(client, key.as_bytes(), &view).await?, &view)
            }
            ChatInput::Lock { name } => {
                self.held.lock(client, name, &self.setting.nick, self.setting.target.timeout).await?
            }
            ChatInput::Unlock { name } => self.held.unlock(&name).await?,
            ChatInput::Locks => list_locks(client).await?,
            ChatInput::Members => {
                let (table, problems) = members::list(client, output).await?;
                self.with_remarks(table, problems)
            }
            ChatInput::History { count } => history(&self.visit.room, count, &self.setting.screen).await?,
            ChatInput::Ring => {
                let view = client.view().await?;
                ring_text(&view, &Layout::look(client, &view).await, output)
            }
            ChatInput::Who => visible(self.visit.room.who().await?.join(", ").as_bytes()),
            ChatInput::Nick { nick } => {
                self.setting.nick.clone_from(&nick);
                self.visit.nick.send_replace(nick.clone());
                self.visit.room.be_present(&nick, self.setting.from).await?;
                format!("you are {nick}")
            }
            ChatInput::Server { address } => {
                self.connect_to(address).await?;
                return Ok(None);
            }
        }))
    }

    /// Adds remarks to an answer for a person. A script gets them on standard error.
    fn with_remarks(&self, mut answer: String, remarks: impl IntoIterator<Item = String>) -> String {
        for remark in remarks {
            if self.setting.screen.is_typed_at() {
                answer.extend(["\n", &harmless(&aimed(&remark))]);
            } else {
                note(&remark);
            }
        }
        answer
    }

    /// Enters another room. The user keeps all locks and watches.
    async fn go_to(&mut self, room: Option<String>) -> Result<Option<String>, Failure> {
        let Some(room) = room.filter(|room| *room != self.setting.room) else {
            return Ok(Some(format!("you are in the room {}", self.setting.room)));
        };
        let setting = Setting { room, ..self.setting.clone() };
        self.visit.catch_up(&self.setting).await;
        let visit = Visit::begin(&setting, &self.session).await?;
        // If no node answers, the presence expires by itself.
        drop(std::mem::replace(&mut self.visit, visit).end(&self.setting).await);
        self.setting = setting;
        Ok(None)
    }

    /// Connects to another node; keeps the current connection if that node does not answer.
    async fn connect_to(&mut self, address: String) -> Result<(), Failure> {
        let mut setting = self.setting.clone();
        setting.target = admitted(&setting.target.at(address), None).await?;
        let session = connect(&setting.target).await?;
        let there = Self::enter(setting, session).await?;
        let mut before = std::mem::replace(self, there);
        for name in before.held.unlock_all().await {
            write_line(&format!("you have given up the lock `{name}`"))?;
        }
        if !before.watches.is_empty() {
            write_line("your watches have ended; /watch begins one here")?;
        }
        Ok(())
    }

    async fn end(mut self) {
        self.visit.catch_up(&self.setting).await;
        let ending = futures::future::join(self.held.unlock_all(), self.visit.end(&self.setting));
        let ended = tokio::time::timeout(self.setting.target.timeout / END_SHARE, ending).await;
        if !matches!(ended, Ok((_, Ok(())))) {
            note("roundtable: the swarm does not answer: your name and your locks go when their leases end");
        }
    }
}

/// Says whether a message that has failed may still appear.
fn not_sent(error: Error) -> Failure {
    match error.outcome() {
        Outcome::NotApplied => {
            let failure = Failure::from(error);
            Failure::new(failure.code, format!("not sent: {}", failure.message))
        }
        Outcome::MayBeApplied => {
            Failure::new(Code::Unknown, "no answer came in time: the message may still appear")
        }
    }
}

/// Shows messages, except the user's own if the terminal shows them already.
async fn hear(mut listener: Listener, screen: Screen, from: u64, shown: watch::Sender<u64>) {
    let mut is_waiting = false;
    loop {
        match listener.next().await {
            Ok(Heard::Reset) => {
                if screen.show("* the room's messages were deleted, or restored from a backup").await.is_err()
                {
                    return;
                }
            }
            Ok(Heard::Message(number, line)) => {
                is_waiting = false;
                let typed_here = screen.is_typed_at() && line.from == from;
                if !typed_here && screen.show(&timed(&line, &screen)).await.is_err() {
                    return;
                }
                if line.from == from {
                    shown.send_modify(|shown| *shown = number.max(*shown));
                }
            }
            Err(error) => {
                // `members::follow` reports a swarm that doesn't answer at all.
                let is_news = error == Error::NoQuorum && !std::mem::replace(&mut is_waiting, true);
                if is_news
                    && screen
                        .show("the room waits for a quorum; /members shows who is missing")
                        .await
                        .is_err()
                {
                    return;
                }
                tokio::time::sleep(RETRY_AFTER).await;
            }
        }
    }
}

/// Shows people who come and go.
async fn greet(room: Room, mut people: People, screen: Screen) {
    loop {
        people.begin_watch();
        let mut changes = room.watch_people();
        while let Some(Ok(change)) = changes.next().await {
            for line in people.learn(change) {
                if screen.show(&line).await.is_err() {
                    return;
                }
            }
        }
        tokio::time::sleep(RETRY_AFTER).await;
    }
}

/// Renews the user's presence in the room.
async fn stay(room: Room, nick: watch::Receiver<String>, from: u64) {
    let mut ticks = tokio::time::interval(PRESENCE_EVERY);
    loop {
        ticks.tick().await;
        let nick = nick.borrow().clone();
        // The next tick tries again.
        let _ = room.be_present(&nick, from).await;
    }
}

/// Lists keys; those of the chat only if they are asked for. `None`: there are none.
async fn scan(client: &Client, prefix: &str) -> Result<Option<String>, Error> {
    let own = room::PREFIX.as_bytes();
    let mut skips_own = !prefix.starts_with(room::PREFIX);
    let list = |after| {
        client.internal().list_keys(
            prefix.as_bytes(),
            ListOptions { after, limit: Some(MAX_SHOWN + 1), ..ListOptions::default() },
        )
    };
    let mut entries = list(Vec::new());
    let mut lines = Vec::new();
    while lines.len() <= MAX_SHOWN
        && let Some((key, entry)) = entries.try_next().await?
    {
        if skips_own && key.starts_with(own) {
            // Rooms have names in UTF-8, which never has this byte.
            entries = list([own, b"\xff"].concat());
            skips_own = false;
        } else {
            lines.push(format!("{}\t{}\t{}", visible(&key), entry.version, visible(&readable(&entry))));
        }
    }
    if lines.len() > MAX_SHOWN {
        lines.truncate(MAX_SHOWN);
        lines.push("... and more; `roundtable scan` lists all".to_owned());
    }
    Ok((!lines.is_empty()).then(|| lines.join("\n")))
}

async fn history(room: &Room, count: u64, screen: &Screen) -> Result<String, Error> {
    let lines: Vec<String> = room.history(count).await?.iter().map(|(_, line)| timed(line, screen)).collect();
    Ok(if lines.is_empty() { "no messages".to_owned() } else { lines.join("\n") })
}

async fn list_locks(client: &Client) -> Result<String, Error> {
    let mut locks = std::pin::pin!(client.locks().take(MAX_SHOWN));
    let mut lines = Vec::new();
    while let Some(lock) = locks.next().await {
        let (name, lock) = lock?;
        lines.push(locks::list::text(&name, &lock));
    }
    if lines.is_empty() {
        lines.push("no locks".to_owned());
    }
    Ok(lines.join("\n"))
}

/// A message, after its time if a person reads it.
fn timed(line: &room::ChatMessage, screen: &Screen) -> String {
    let time = line.age_ms.filter(|_| screen.is_typed_at()).and_then(clock::ago);
    time.map_or_else(|| message(line), |time| format!("{time} {}", message(line)))
}

/// A message as one printable line.
fn message(line: &room::ChatMessage) -> String {
    format!("{}: {}", visible(line.nick.as_bytes()), visible(line.text.as_bytes()))
}

fn help() -> String {
    let commands = COMMANDS.iter().map(|(usage, what)| format!("{usage:<27} {what}"));
    let mut lines: Vec<String> = commands.collect();
    lines.push(
        "Anything else is a message to the room. Quote a key with spaces: /put 'a key' a value".to_owned(),
    );
    lines.join("\n")
}

/// The user's login name if the chat allows it, otherwise `guest`.
fn user_name() -> String {
    let name = std::env::var("USER").or_else(|_| std::env::var("USERNAME")).unwrap_or_default();
    check_name(&name).unwrap_or_else(|_| "guest".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_cannot_move_the_cursor() {
        let line = room::ChatMessage {
            nick: "eve\x1b[2J".to_owned(),
            text: "a\nb".to_owned(),
            from: 0,
            age_ms: None,
        };
        assert_eq!(message(&line), "eve\\u{1b}[2J: a\\nb");
    }

    #[test]
    fn help_names_every_command() {
        for (usage, _) in COMMANDS {
            assert!(help().contains(usage));
        }
    }
}
