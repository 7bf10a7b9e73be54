//! The lines that begin with `/`: keys and locks that all users share.
//!
//! A new command needs a variant of [`Command`], an arm in `parse` and in `run`, and a word in [`HELP`]. The client has
//! more to offer, such as `increment(key, 1)`, `scan(prefix)` and `list(name)`: see `cargo doc --open`. `increment`
//! returns the new number, stores it as decimal text, and begins at 0.

use std::collections::HashMap;

use roundtable::{Client, LockGuard, Mirror, Node, Reach};
use tokio::task::JoinSet;

use crate::terminal::show;
use crate::{Result, invitations, users};

pub(crate) const HELP: &str = "type a message, or /put KEY VALUE, /get KEY, /del KEY, /where KEY, /lock NAME, /unlock NAME, /who, /invite, /quit";

pub(crate) enum Command<'a> {
    Put { key: &'a str, value: &'a str },
    Get { key: &'a str },
    Delete { key: &'a str },
    Where { key: &'a str },
    Lock { name: &'a str },
    Unlock { name: &'a str },
    Who,
    Invite,
    Help,
}

impl<'a> Command<'a> {
    /// `None`: the line is a message.
    pub(crate) fn parse(line: &'a str) -> Option<Self> {
        // The third word is the rest of the line, so a value may have spaces.
        let words: Vec<&str> = line.strip_prefix('/')?.splitn(3, ' ').collect();
        Some(match words[..] {
            ["put", key, value] => Self::Put { key, value },
            ["get", key] => Self::Get { key },
            ["del", key] => Self::Delete { key },
            ["where", key] => Self::Where { key },
            ["lock", name] => Self::Lock { name },
            ["unlock", name] => Self::Unlock { name },
            ["who"] => Self::Who,
            ["invite"] => Self::Invite,
            _ => Self::Help,
        })
    }
}

/// Runs the commands of one user.
pub(crate) struct Commands<'a> {
    node: &'a Node,
    client: &'a Client,
    users: &'a Mirror<String>,
    locks: HashMap<String, HeldLock>,
    invitations: JoinSet<()>,
}

struct HeldLock {
    /// The task that tells the user of a loss. It ends when this is dropped.
    alarm: JoinSet<()>,
    /// The client renews the lock for as long as this exists.
    guard: LockGuard,
}

impl<'a> Commands<'a> {
    pub(crate) fn new(node: &'a Node, client: &'a Client, users: &'a Mirror<String>) -> Self {
        Self { node, client, users, locks: HashMap::new(), invitations: JoinSet::new() }
    }

    /// Returns the answer for the user.
    pub(crate) async fn run(&mut self, command: Command<'_>) -> Result<String> {
        match command {
            Command::Put { key, value } => {
                let version = self.client.put(shared_key(key), value).await?;
                Ok(format!("version {version}"))
            }
            Command::Get { key } => match self.client.get(shared_key(key)).await? {
                Some(entry) => Ok(String::from_utf8_lossy(&entry.value).into_owned()),
                None => Err("there is no such key".into()),
            },
            Command::Delete { key } => {
                let existed = self.client.delete(shared_key(key)).await?;
                let answer = if existed { "deleted" } else { "no such key" };
                Ok(answer.to_owned())
            }
            Command::Where { key } => self.locate(key).await,
            Command::Lock { name } => self.lock(name).await,
            Command::Unlock { name } => self.unlock(name).await,
            Command::Who => Ok(users::who(self.users)),
            Command::Invite => self.invite(),
            Command::Help => Ok(HELP.to_owned()),
        }
    }

    fn invite(&mut self) -> Result<String> {
        if *self.node.reach() == Reach::ThisMachine {
            return Err("other machines can't reach this chat: start it again with --lan".into());
        }
        // This node keeps the code, and gives its ticket to the one user who knows it.
        let invitation = self.client.invite(self.node.id(), self.node.ticket());
        self.invitations.spawn(invitations::follow(invitation));
        Ok("asking for a code".to_owned())
    }

    /// Says which nodes have a key. No request needs this: the client routes by itself.
    async fn locate(&self, key: &str) -> Result<String> {
        let place = self.client.locate(shared_key(key)).await?;
        let mut nodes = Vec::new();
        for node in &place.replicas {
            let role = if place.leader == Some(*node) { " (leader)" } else { "" };
            nodes.push(format!("..{}{role}", node.short()));
        }
        Ok(format!("partition {} is on {}", place.partition, nodes.join(", ")))
    }

    async fn lock(&mut self, name: &str) -> Result<String> {
        // `acquire` would wait for its turn, and the user could type nothing meanwhile.
        let guard = self.client.lock(shared_key(name)).try_acquire().await?;
        let answer = format!("you hold {name} (token {})", guard.token());

        // A lock that isn't renewed, as while a laptop sleeps, goes to the next user.
        let lost = guard.lost();
        let warning = format!("* you have lost the lock {name}");
        let mut alarm = JoinSet::new();
        alarm.spawn(async {
            lost.await;
            show(warning);
        });
        self.locks.insert(name.to_owned(), HeldLock { alarm, guard });
        Ok(answer)
    }

    async fn unlock(&mut self, name: &str) -> Result<String> {
        let HeldLock { alarm, guard } = self.locks.remove(name).ok_or("you don't hold this lock")?;
        drop(alarm);
        // Dropping the guard would release the lock too, but without an answer.
        guard.release().await?;
        Ok(format!("{name} is free"))
    }
}

/// A key or lock that a user has named. The prefix keeps it apart from those of the chat.
fn shared_key(name: &str) -> String {
    format!("shared/{name}")
}
