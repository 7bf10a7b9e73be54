//! A chat without a server, with shared keys and locks: a client to copy.
//!
//! ```sh
//! cargo run --example chat -- ada            # in each terminal, with another name
//! cargo run --example chat -- ada --lan      # for other machines: the first user gets a ticket,
//! cargo run --example chat -- cleo rt1...    # and the others give it,
//! cargo run --example chat -- dan rt1... 192.168.1.7:7400    # with an address if the ticket has none that works
//! ```
//!
//! Each process runs a node in memory. One transaction numbers and writes a message, so all show the same ones in order.
//! Ctrl-C or Ctrl-D moves the node's data to the others, who go on. To survive a crash, the chat needs three users.

#![expect(clippy::print_stdout, clippy::print_stderr, reason = "an example prints its results")]

use std::{collections::HashMap, io::BufRead as _, process::ExitCode, time::Duration};

use clap::Parser;
use roundtable::{Attempt, Client, LockGuard, Node, NodeId, Reach};
use tokio::signal::unix::{SignalKind, signal};
use tokio::{sync::mpsc, sync::watch, task::JoinSet};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

const HELP: &str =
    "type a message, or /put KEY VALUE, /get KEY, /del KEY, /where KEY, /lock NAME, /unlock NAME, /who";
const COUNTER: &str = "chat/head";
/// A lock that all users share, with their nicks as notes. `/who` lists it, in earlier versions of this chat too.
const PRESENT: &str = "chat/present";

/// A chat without a server, with shared keys and locks
#[derive(Parser)]
struct Options {
    /// Your name in the chat
    #[arg(default_value = "guest")]
    nick: String,
    /// The ticket of a chat (rt1...), and further addresses of its users (192.168.1.7:7400)
    #[arg(value_name = "TICKET | ADDRESS")]
    join: Vec<String>,
    /// Let other machines join, and show the ticket that they need
    #[arg(long)]
    lan: bool,
}

#[tokio::main]
async fn main() -> ExitCode {
    run().await.map_err(|error| eprintln!("error: {error}")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

async fn run() -> Result {
    let Options { mut nick, mut join, lan } = Options::parse();
    let has_port = nick.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    // The user has left the nick out.
    if nick.starts_with("rt1") || has_port || nick.parse::<std::net::IpAddr>().is_ok() {
        join.push(std::mem::replace(&mut nick, "guest".to_owned()));
    }
    if !join.is_empty() && !join.iter().any(|word| word.starts_with("rt1")) {
        return Err("to join a chat, give its ticket (rt1...): an address alone lacks the secret".into());
    }
    let reach = if lan || !join.is_empty() { Reach::Lan } else { Reach::ThisMachine };
    let node = Node::builder().swarm("chat-example").reach(reach).join(join).start().await?;
    let mut hangup = signal(SignalKind::hangup())?;
    let ended = tokio::select! {
        ended = chat(&node, &nick) => ended,
        _ = roundtable::shutdown_signal() => Ok(()),
        _ = hangup.recv() => Ok(()),
    };
    // The chat has dropped its guards, and `leave` releases them. Without it, the end is a crash for the others.
    tokio::select! {
        () = node.leave() => ended,
        _ = tokio::signal::ctrl_c() => Err("ended before the other nodes had taken over".into()),
    }
}

/// Runs the chat until the input ends.
async fn chat(node: &Node, nick: &str) -> Result {
    show("looking for the other users");
    let swarm = tokio::time::timeout(Duration::from_secs(15), node.ready()).await.ok().flatten().ok_or(
        "no user of this chat answers: ask for a new ticket, add an address, or open TCP port 7400 there",
    )?;
    let client = node.client().erased().with_deadline(Duration::from_secs(30));
    let mut user = User { nick, ..User::default() };
    let mut present = client.rw_lock(PRESENT).note(nick).wait(Duration::from_secs(15)).read().await?;
    let heard = watch::Sender::new(client.json().get(COUNTER).await?.unwrap_or(0));
    show(match node.reach() {
        Reach::Lan => format!("in the swarm {swarm}; others join with this ticket: {}", node.ticket()),
        _ => format!("in the swarm {swarm}, on this machine only; --lan lets other machines join"),
    });
    user.run(&client, "/who").await?;
    show(format!("you are {nick} on node ..{}; {HELP}", node.id().short()));
    let stay = async {
        loop {
            present.lost().await;
            present = client.rw_lock(PRESENT).note(nick).read().await?;
        }
    };
    tokio::select! {
        ended = user.talk(&client, heard.subscribe()) => ended,
        failed = listen(node.client().into(), &heard) => failed,
        failed = announce(&client, node.id(), nick) => failed,
        failed = stay => failed,
    }
}

#[derive(Default)]
struct User<'a> {
    nick: &'a str,
    locks: HashMap<String, LockGuard>,
    losses: JoinSet<()>,
    last_said: u64,
}

impl User<'_> {
    /// Runs the typed lines, and reports lost locks. In the end it waits until the user's last message is shown.
    async fn talk(&mut self, client: &Client, mut heard: watch::Receiver<u64>) -> Result {
        let mut lines = typed_lines();
        loop {
            tokio::select! {
                line = lines.recv() => match line {
                    Some(line) => self.run(client, line.trim()).await.unwrap_or_else(|it| show(format!("error: {it}"))),
                    None => return Ok(heard.wait_for(|&number| number >= self.last_said).await.map(drop)?),
                },
                Some(_) = self.losses.join_next() => for (name, _) in self.locks.extract_if(|_, it| !it.is_held()) {
                    show(format!("* you have lost the lock {name}"));
                },
            }
        }
    }

    async fn run(&mut self, client: &Client, line: &str) -> Result {
        let shared = |name| format!("shared/{name}");
        match line.splitn(3, ' ').collect::<Vec<_>>()[..] {
            ["/put", key, value] => show(format!("version {}", client.put(shared(key), value).await?)),
            ["/get", key] => show(client.get(shared(key)).await?.ok_or("there is no such key")?.value),
            ["/del", key] => show(if client.delete(shared(key)).await? { "deleted" } else { "no such key" }),
            ["/where", key] => {
                let place = client.locate(shared(key)).await?;
                let role = |node: &NodeId| if place.leader == Some(*node) { " (leader)" } else { "" };
                let nodes = place.replicas.iter().map(|it| format!("..{}{}", it.short(), role(it)));
                show(format!("partition {} is on {}", place.partition, nodes.collect::<Vec<_>>().join(", ")));
            }
            ["/lock", name] => {
                let guard = client.lock(shared(name)).try_acquire().await?;
                show(format!("you hold {name} (token {})", guard.token()));
                self.losses.spawn(guard.lost());
                self.locks.insert(name.to_owned(), guard);
            }
            ["/unlock", name] => {
                self.locks.remove(name).ok_or("you don't hold this lock")?.release().await?;
                show(format!("{name} is free"));
            }
            ["/who"] => {
                let users = client.lock_state(PRESENT).await?.into_iter().flat_map(|lock| lock.holders);
                let nicks = users.map(|user| user.note).collect::<Vec<_>>().join(&b", "[..]);
                show(format!("here: {}", String::from_utf8_lossy(&nicks)));
            }
            [""] => {}
            _ if line.starts_with('/') => show(HELP),
            _ => self.last_said = client.transact(|t| say(t, format!("{}: {line}", self.nick))).await?,
        }
        Ok(())
    }
}

/// Writes a message under the next number, and keeps it for a day.
async fn say(t: Attempt, text: String) -> Result<u64> {
    let number = str::from_utf8(&t.get(COUNTER).await?.unwrap_or("0".into()))?.parse::<u64>()? + 1;
    t.put(COUNTER, number.to_string());
    t.put_with_ttl(format!("chat/{number:020}"), text, Duration::from_hours(24));
    Ok(number)
}

/// Shows every message after the one that was last `heard`, in order and through any outage.
async fn listen(client: Client, heard: &watch::Sender<u64>) -> Result {
    let mut is_waiting = false;
    loop {
        let number = *heard.borrow() + 1;
        let is_sent = client.json().get(COUNTER).await.is_ok_and(|sent| sent >= Some(number));
        let next = client.wait_for_change(format!("chat/{number:020}"), None).await;
        if std::mem::replace(&mut is_waiting, next.is_err()) != is_waiting {
            show(if is_waiting { "* waiting for a quorum of the users" } else { "* the chat goes on" });
        }
        match next {
            Ok(Some(text)) => show(text.value),
            Ok(None) if is_sent => show("* a message has expired, or its sender has crashed"),
            Err(error) if !error.is_retryable() => return Err(error.into()),
            _ => continue,
        }
        heard.send_replace(number);
    }
}

/// Shows who comes and goes. A registered key ends with its user, and comes back after a pause.
async fn announce(client: &Client, me: NodeId, nick: &str) -> Result {
    // A chat that an early version has started refuses the key, and works without it.
    let _me = client.json().register(format!("chat/users/{me}"), &nick.to_owned()).wait(Duration::MAX).await;
    let mut users = client.json::<String>().mirror("chat/users/").await?;
    loop {
        for change in users.changes().await? {
            match (change.before?, change.after?) {
                (None, Some(nick)) => show(format!("* {nick} is here")),
                (Some(nick), None) => show(format!("* {nick} has left")),
                _ => {}
            }
        }
    }
}

/// Prints one line. It escapes control characters, with which other users could clear the screen or forge lines.
fn show(text: impl AsRef<[u8]>) {
    let escaped = |c: char| if c.is_control() { c.escape_default().to_string() } else { c.to_string() };
    println!("{}", String::from_utf8_lossy(text.as_ref()).chars().map(escaped).collect::<String>());
}

/// The lines of standard input. A thread reads them: the runtime would not end while `tokio::io::stdin` waits.
fn typed_lines() -> mpsc::Receiver<String> {
    let (sender, lines) = mpsc::channel(1);
    std::thread::spawn(move || {
        let mut typed = std::io::stdin().lock().split(b'\n').map_while(std::io::Result::ok);
        typed.try_for_each(|line| sender.blocking_send(String::from_utf8_lossy(&line).into_owned()))
    });
    lines
}
