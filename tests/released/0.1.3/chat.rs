//! A chat without a server, with shared keys and locks: a client to copy.
//!
//! ```sh
//! cargo run --example chat -- ada            # in one terminal
//! cargo run --example chat -- bob            # in another one
//! cargo run --example chat -- ada --lan      # for other machines: the first user gets a ticket,
//! cargo run --example chat -- cleo rt1...    # and the others give it
//! ```
//!
//! Each process runs a node in memory. A message takes the next number from a counter and is written under that number.
//! Every process waits for the counter to change, so all show the same messages in the same order.
//!
//! Ctrl-C or Ctrl-D moves the node's data to the others, who go on. To survive a crash, the chat needs three users.

#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::collections::HashMap;
use std::io::BufRead as _;
use std::time::Duration;

use roundtable::{Client, Entry, LockGuard, Node, Reach};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const HELP: &str = "type a message, or /put KEY VALUE, /get KEY, /lock NAME, /unlock NAME, /who";
/// The counter of messages.
const HEAD: &str = "chat/head";
/// A lock that all users share, each with their nick as its note. A crashed user's lease ends by itself.
const PRESENT: &str = "chat/present";
/// Messages expire after a day.
const KEPT: Duration = Duration::from_secs(24 * 60 * 60);
/// How long to wait for a message whose number is taken, and before asking again after an error.
const GAP: Duration = Duration::from_secs(2);

#[tokio::main]
async fn main() -> Result<()> {
    let mut arguments = std::env::args().skip(1);
    let nick = arguments.next().unwrap_or_else(|| "guest".to_owned());
    let builder = Node::builder().swarm("chat-example");
    let builder = match arguments.next().as_deref() {
        None => builder,
        Some("--lan") => builder.reach(Reach::Lan),
        Some(ticket) if ticket.starts_with("rt1") => builder.reach(Reach::Lan).join([ticket]),
        Some(_) => return Err("usage: chat [NICK [--lan | TICKET]]".into()),
    };
    // A program that has no locks to release first needs only `Node::leave_on_signal`, as in the example `peer`.
    let (mut ctrl_c, mut hangup) = (signal(SignalKind::interrupt())?, signal(SignalKind::hangup())?);
    let mut terminate = signal(SignalKind::terminate())?;
    let node = builder.start().await?;
    let mut user = User { client: node.client().erased(), nick, locks: HashMap::new(), said: 0 };
    let ended = tokio::select! {
        ended = user.chat(&node) => ended,
        _ = ctrl_c.recv() => Ok(()),
        _ = hangup.recv() => Ok(()),
        _ = terminate.recv() => Ok(()),
    };
    // Without this, the end is a crash for the others.
    let leaving = async {
        for guard in user.locks.into_values() {
            drop(guard.release().await);
        }
        node.leave().await;
    };
    tokio::select! {
        () = leaving => ended,
        _ = ctrl_c.recv() => Err("ended before the other nodes had taken over".into()),
    }
}

struct User {
    client: Client,
    nick: String,
    locks: HashMap<String, LockGuard>,
    /// The number of the user's last message.
    said: i64,
}

impl User {
    /// Runs the chat until the input ends.
    async fn chat(&mut self, node: &Node) -> Result<()> {
        node.ready().await.ok_or("the node has ended")?;
        let present = self.client.rw_lock(PRESENT).note(self.nick.as_str()).read().await?;
        self.locks.insert(PRESENT.to_owned(), present);
        let (heard_sender, mut heard) = watch::channel(0);
        let mut tasks = JoinSet::new();
        tasks.spawn(listen(self.client.clone(), self.client.get(HEAD).await?, heard_sender));
        if *node.reach() == Reach::Lan {
            show(format!("on another machine, give this ticket after the nick: {}", node.ticket()));
        }
        show(format!("you are {} on node ..{}; {HELP}", self.nick, node.id().short()));
        let mut lines = typed_lines();
        while let Some(line) = lines.recv().await {
            // The error says whether the operation may have happened.
            self.run(line.trim()).await.unwrap_or_else(|error| show(format!("error: {error}")));
        }
        // Show the user's last message before the end.
        heard.wait_for(|&number| number >= self.said).await?;
        Ok(())
    }

    async fn run(&mut self, line: &str) -> Result<()> {
        let client = &self.client;
        // The prefix keeps the users' keys and locks apart from those of the chat.
        let shared = |name| format!("shared/{name}");
        match line.splitn(3, ' ').collect::<Vec<_>>()[..] {
            ["/put", key, value] => show(format!("version {}", client.put(shared(key), value).await?)),
            ["/get", key] => show(client.get(shared(key)).await?.ok_or("there is no such key")?.value),
            ["/lock", name] => {
                let guard = client.lock(shared(name)).try_acquire().await?;
                show(format!("you hold {name} (token {})", guard.token()));
                self.locks.insert(shared(name), guard);
            }
            ["/unlock", name] => {
                self.locks.remove(&shared(name)).ok_or("you don't hold this lock")?.release().await?;
                show(format!("{name} is free"));
            }
            ["/who"] => {
                let users = client.lock_state(PRESENT).await?.into_iter().flat_map(|lock| lock.holders);
                let nicks: Vec<_> =
                    users.map(|user| String::from_utf8_lossy(&user.note).into_owned()).collect();
                show(format!("here: {}", nicks.join(", ")));
            }
            [""] => {}
            _ if line.starts_with('/') => show(HELP),
            _ => {
                self.said = client.increment(HEAD, 1).await?;
                client.put_with_ttl(message(self.said), format!("{}: {line}", self.nick), KEPT).await?;
            }
        }
        Ok(())
    }
}

/// Shows, in order, every message that follows the counter `head`.
async fn listen(client: Client, mut head: Option<Entry>, heard: watch::Sender<i64>) {
    let count = |head: &Entry| String::from_utf8_lossy(&head.value).parse().unwrap_or(0);
    loop {
        let (seen, last) = head.as_ref().map_or((None, 0), |head| (Some(head.version), count(head)));
        // Returns as soon as the counter is at another version than the one seen; no polling.
        let changed = client.wait_for_change(HEAD, seen).await;
        if changed.is_err() {
            tokio::time::sleep(GAP).await;
        }
        let Ok(Some(now)) = changed else { continue };
        for number in last + 1..=count(&now) {
            // The sender takes the number before it writes the message, so the message may not exist yet.
            if let Ok(Some(text)) = client.with_deadline(GAP).wait_for_change(message(number), None).await {
                show(text.value);
            }
            heard.send_replace(number);
        }
        head = Some(now);
    }
}

fn message(number: i64) -> String {
    format!("chat/{number:020}")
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
