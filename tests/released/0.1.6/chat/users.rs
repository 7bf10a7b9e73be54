//! Shows who comes and goes.

use std::time::Duration;

use roundtable::{Client, NodeId};

use super::Result;
use super::compatibility::USERS;
use super::terminal::show;

pub(crate) async fn announce(client: &Client, node: NodeId, nick: &str) -> Result {
    let nicks = client.json::<String>();
    let own_key = format!("{USERS}{node}");

    // A registered key lasts as long as this guard, or this process. If the swarm refuses it, the chat works without.
    let _registration = nicks.register(&own_key, &nick.to_owned()).wait(Duration::MAX).await;

    // A mirror is a copy of all keys with a prefix, which stays current through outages.
    let mut users = nicks.mirror(USERS).await?;
    loop {
        for change in users.changes().await? {
            if change.key == own_key.as_bytes() {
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
