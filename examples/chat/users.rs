//! Who is here. Each user registers a key with the nick, which lasts as long as that user's process.

use std::time::Duration;

use roundtable::{Client, Mirror, NodeId, Registration};

use crate::Result;
use crate::terminal::show;

const PREFIX: &str = "chat/users/";

fn key_of(node: NodeId) -> String {
    format!("{PREFIX}{node}")
}

/// Lists this user until the result is dropped. After an outage, the key comes back by itself. `None`: the swarm has
/// refused the key, and the chat works without.
pub(crate) async fn enter(client: &Client, node: NodeId, nick: &String) -> Option<Registration> {
    client.json().register(key_of(node), nick).wait(Duration::MAX).await.ok()
}

/// A mirror is a local copy of all keys with a prefix, which stays current through outages.
pub(crate) async fn mirror(client: &Client) -> Result<Mirror<String>> {
    Ok(client.json().mirror(PREFIX).wait(Duration::MAX).await?)
}

pub(crate) fn who(users: &Mirror<String>) -> String {
    let mut nicks: Vec<String> = users.values().iter().map(ToString::to_string).collect();
    nicks.sort();
    format!("here: {}", nicks.join(", "))
}

/// Shows which other users come and go.
pub(crate) async fn announce(mut users: Mirror<String>, own: NodeId) -> Result {
    loop {
        for change in users.changes().await? {
            if change.key == key_of(own).as_bytes() {
                continue;
            }
            match (change.before?, change.after?) {
                (None, Some(nick)) => show(format!("* {nick} is here")),
                (Some(nick), None) => show(format!("* {nick} has left")),
                _ => {}
            }
        }
    }
}
