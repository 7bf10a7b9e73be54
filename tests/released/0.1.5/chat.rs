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
use futures::FutureExt as _;
use roundtable::{Attempt, Client, Error, LockGuard, Node, NodeId, Outcome, Reach, TransactionError};
use tokio::{signal::unix, sync::mpsc, sync::watch, task::JoinSet, time::sleep, time::timeout};

type Result<T = (), E = Box<dyn std::error::Error + Send + Sync>> = std::result::Result<T, E>;
/// The user's locks by name, each with the task that reports its loss.
type Locks = HashMap<String, (JoinSet<()>, LockGuard)>;

const HELP: &str =
    "type a message, or /put KEY VALUE, /get KEY, /del KEY, /where KEY, /lock NAME, /unlock NAME, /who";
const PATIENCE: Duration = Duration::from_secs(15);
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
    // A request outlasts a failover, so `NoQuorum` means that too many users are gone.
    let client = node.client().erased().with_deadline(2 * PATIENCE).with_quorum_wait(PATIENCE / 3);
    let mut hangup = unix::signal(unix::SignalKind::hangup())?;
    let ended = tokio::select! {
        ended = chat(&node, &client, &nick) => ended,
        _ = roundtable::shutdown_signal() => Ok(()),
        _ = hangup.recv() => Ok(()),
    };
    show("* leaving: the other users take over; Ctrl-C ends at once");
    let no_quorum = async {
        while client.get(COUNTER).await != Err(Error::NoQuorum) {
            sleep(Duration::from_secs(1)).await;
        }
    };
    // The chat has dropped its guards, and `leave` releases them. Without it, the end is a crash for the others.
    tokio::select! {
        () = node.leave() => ended,
        () = no_quorum => Err("ended without a quorum, so no other user could take over".into()),
        _ = tokio::signal::ctrl_c() => Err("ended before the other nodes had taken over".into()),
    }
}

/// Runs the chat until the input ends.
async fn chat(node: &Node, client: &Client, nick: &str) -> Result {
    show("looking for the other users");
    let swarm = timeout(PATIENCE, node.ready()).await.ok().flatten().ok_or(
        "no user of this chat answers: ask for a new ticket, add an address, or open TCP port 7400 there",
    )?;
    let mut present = client.rw_lock(PRESENT).note(nick).wait(PATIENCE).read().await?;
    let heard = watch::Sender::new(client.json().get(COUNTER).await?.unwrap_or(0));
    show(match node.reach() {
        Reach::Lan => format!("in the swarm {swarm}; others join with this ticket: {}", node.ticket()),
        _ => format!("in the swarm {swarm}, on this machine only; --lan lets other machines join"),
    });
    show(answer(client, "/who", &mut Locks::new()).await?);
    show(format!("you are {nick} on node ..{}; {HELP}", node.id().short()));
    let stay = async {
        loop {
            present.lost().await;
            present = client.rw_lock(PRESENT).note(nick).read().await?;
        }
    };
    tokio::select! {
        ended = talk(client, nick, heard.subscribe()) => ended,
        failed = listen(client, &heard) => failed,
        failed = announce(client, format!("chat/users/{}", node.id()), nick) => failed,
        failed = stay => failed,
    }
}

/// Sends the typed messages and runs the commands. In the end it waits until the user's last message is shown.
async fn talk(client: &Client, nick: &str, mut heard: watch::Receiver<u64>) -> Result {
    let (mut lines, mut locks, mut last_said) = (typed_lines(), Locks::new(), 0);
    while let Some(line) = lines.recv().await {
        if line.starts_with('/') {
            show(answer(client, &line, &mut locks).await.unwrap_or_else(|error| format!("error: {error}")));
        } else if !line.is_empty() {
            match client.transact(|t| say(t, format!("{nick}: {line}"))).await {
                Ok(number) => last_said = number,
                Err(error) if error.outcome() == Outcome::NotApplied => show(format!("not sent: {error}")),
                Err(_) => show("no answer came in time: your message may still appear"),
            }
        }
    }
    let shown = timeout(PATIENCE, heard.wait_for(|&number| number >= last_said)).await;
    shown.map(drop).map_err(|_| "your last message was sent, but has not come back".into())
}

async fn answer(client: &Client, command: &str, locks: &mut Locks) -> Result<String> {
    let (shared, text) = (|name| format!("shared/{name}"), |it: &[u8]| String::from_utf8_lossy(it).into());
    Ok(match command.splitn(3, ' ').collect::<Vec<_>>()[..] {
        ["/put", key, value] => format!("version {}", client.put(shared(key), value).await?),
        ["/get", key] => text(&client.get(shared(key)).await?.ok_or("there is no such key")?.value),
        ["/del", key] => if client.delete(shared(key)).await? { "deleted" } else { "no such key" }.to_owned(),
        ["/where", key] => {
            let place = client.locate(shared(key)).await?;
            let role = |node: &NodeId| if place.leader == Some(*node) { " (leader)" } else { "" };
            let nodes = place.replicas.iter().map(|it| format!("..{}{}", it.short(), role(it)));
            format!("partition {} is on {}", place.partition, nodes.collect::<Vec<_>>().join(", "))
        }
        ["/lock", name] => {
            let guard = client.lock(shared(name)).try_acquire().await?;
            let (token, loss) = (guard.token(), format!("* you have lost the lock {name}"));
            locks.insert(name.to_owned(), (JoinSet::from_iter([guard.lost().map(|()| show(loss))]), guard));
            format!("you hold {name} (token {token})")
        }
        ["/unlock", name] => {
            let (_, guard) = locks.remove(name).ok_or("you don't hold this lock")?;
            guard.release().await.map(|()| format!("{name} is free"))?
        }
        ["/who"] => {
            let users = client.lock_state(PRESENT).await?.into_iter().flat_map(|lock| lock.holders);
            format!("here: {}", users.map(|user| text(&user.note)).collect::<Vec<String>>().join(", "))
        }
        _ => HELP.to_owned(),
    })
}

/// Writes a message under the next number, and keeps it for a day.
async fn say(t: Attempt, text: String) -> Result<u64, TransactionError> {
    let last = t.get(COUNTER).await?.unwrap_or("0".into());
    let number = String::from_utf8_lossy(&last).parse::<u64>().map_err(|_| Error::NotAnInteger)? + 1;
    t.put(COUNTER, number.to_string());
    t.put_with_ttl(format!("chat/{number:020}"), text, Duration::from_hours(24));
    Ok(number)
}

/// Shows every message after the one that was last `heard`, in order and through any outage.
async fn listen(client: &Client, heard: &watch::Sender<u64>) -> Result {
    let (counter, mut is_waiting) = (client.json::<u64>(), false);
    let hasty = client.with_deadline(PATIENCE / 3).with_quorum_wait(Duration::ZERO);
    loop {
        let key = format!("chat/{:020}", *heard.borrow() + 1);
        // A failover can end a wait near its deadline, so only reads tell of an outage.
        let (sent, read) = tokio::join!(counter.get(COUNTER), client.get(&*key));
        if std::mem::replace(&mut is_waiting, sent.is_err() || read.is_err()) != is_waiting {
            show(if is_waiting { "* waiting for a quorum of the users" } else { "* the chat goes on" });
        }
        match hasty.wait_for_change(key, None).await {
            Ok(Some(text)) => show(text.value),
            Ok(None) if sent.is_ok_and(|sent| sent > Some(*heard.borrow())) => show("* a message is missing"),
            Err(error) if !error.is_retryable() => return Err(error.into()),
            _ => continue,
        }
        heard.send_modify(|number| *number += 1);
    }
}

/// Shows who comes and goes. A registered key ends with its user, and comes back after a pause.
async fn announce(client: &Client, key: String, nick: &str) -> Result {
    // A chat that an early version has started refuses the key, and works without it.
    let _me = client.json().register(&key, &nick.to_owned()).wait(Duration::MAX).await;
    let mut users = client.json::<String>().mirror("chat/users/").await?;
    loop {
        for change in users.changes().await?.into_iter().filter(|change| change.key != key.as_bytes()) {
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
        typed.try_for_each(|line| sender.blocking_send(String::from_utf8_lossy(&line).trim().to_owned()))
    });
    lines
}
