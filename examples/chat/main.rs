//! A chat without a server, with shared keys and locks: a client to copy.
//!
//! ```sh
//! cargo run --example chat -- ada            # in each terminal, with another name
//! cargo run --example chat -- ada --lan      # for other machines: /invite shows a code,
//! cargo run --example chat -- cleo 4-violin-harbor                  # which the next user gives,
//! cargo run --example chat -- dan 4-violin-harbor@192.168.1.7:7400  # with its address if there is no multicast
//! ```
//!
//! A ticket (rt1...) works too, and either may be that of any swarm. These messages don't reach `roundtable chat`, which keeps its own in other keys.
//!
//! Each process runs a node in memory. To survive a crash, the chat needs three users. The idea:
//!
//! ```text
//! let node = Node::builder().swarm("chat-example").start().await?;   // below
//! node.ready().await;                                                // it has found the others
//! let client = node.client();
//! client.put("menu", "soup").await?;                                 // commands.rs: add your own there
//! let menu = client.get("menu").await?;
//! let guard = client.lock("printer").try_acquire().await?;
//! node.shutdown().await;                                             // the others take over its data
//! ```

mod commands;
mod invitations;
mod messages;
mod options;
mod quorum;
mod terminal;
mod users;

use std::process::ExitCode;
use std::time::Duration;

use roundtable::{Client, Mirror, Node, Outcome, Reach};
use tokio::sync::watch;
use tokio::time::timeout;

use commands::{Command, Commands, HELP};
use options::Options;
use terminal::show;

type Result<T = (), E = Box<dyn std::error::Error + Send + Sync>> = std::result::Result<T, E>;

/// How long the user waits for a request before the chat reports an error.
const PATIENCE: Duration = Duration::from_secs(15);

#[tokio::main]
async fn main() -> ExitCode {
    match run().await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            terminal::show_failure(&error);
            ExitCode::FAILURE
        }
    }
}

async fn run() -> Result {
    let options = Options::read()?;
    terminal::show_warnings();
    let builder = Node::builder().reach(options.reach());
    // A code or a ticket names its swarm.
    let builder =
        if options.join.is_empty() { builder.swarm("chat-example") } else { builder.join(options.join) };
    let node = builder.start().await?;
    let client = node.client().with_deadline(PATIENCE).with_quorum_wait(quorum::FAILOVER);

    // However the chat ends, it drops its lock guards here, and the node leaves.
    let ended = tokio::select! {
        ended = chat(&node, &client, &options.nick) => ended,
        () = node.shutdown_requested() => Ok(()),
        _ = roundtable::shutdown_signal() => Ok(()),
        _ = roundtable::hangup_signal() => Ok(()),
    };
    leave(&node, &quorum::patient(&client)).await?;
    ended
}

/// Runs the chat until `/quit`, or the end of the input.
async fn chat(node: &Node, client: &Client, nick: &String) -> Result {
    find_the_others(node, client).await?;
    // Both wait through an outage, as the users do who are in the chat already.
    let enter = async { (users::enter(client, node.id(), nick).await, users::mirror(client).await) };
    let (_listed, users) = tokio::select! {
        entered = enter => entered,
        never = quorum::report(client) => match never {},
    };
    let users = users?;
    // The number of the last message on the screen. A newcomer sees no earlier ones.
    let shown = watch::Sender::new(messages::last_number(&quorum::patient(client)).await?);
    show(users::who(&users));
    show(format!("you are {nick} on node ..{}; {HELP}", node.id().short()));

    tokio::select! {
        ended = talk(node, client, nick, &users, shown.subscribe()) => ended,
        failed = messages::follow(client, &shown) => failed,
        failed = users::announce(users.clone(), node.id()) => failed,
        never = quorum::report(client) => match never {},
    }
}

/// Waits until the node is in a swarm. Without a ticket, a node that finds nobody creates one.
async fn find_the_others(node: &Node, client: &Client) -> Result {
    show("looking for the other users");
    let Ok(Some(swarm)) = timeout(PATIENCE, node.ready()).await else {
        let advice = "ask for a new ticket, add an address, or open TCP port 7400 there";
        return Err(format!("no user of this chat answers: {advice}").into());
    };
    let members = client.view().await?.members;
    // A node joins the others on its machine, and those may be on the network.
    let mut addresses = members.iter().flat_map(|member| &member.addresses);
    let is_local = addresses.all(|address| address.starts_with("/ip4/127."));
    match node.reach() {
        Reach::Lan => show(format!(
            "in the swarm {swarm}; others join with a code from /invite, or this ticket: {}",
            node.ticket()
        )),
        _ if is_local => {
            show(format!("in the swarm {swarm}, on this machine only; --lan lets other machines join"));
        }
        _ => {
            show(format!(
                "in the swarm {swarm}, which is open to other machines; --lan lets those reach you"
            ));
        }
    }
    if members.len() == 1 {
        show(
            "this is a new chat. To be in one that has begun elsewhere, start again with a code from one of its users.",
        );
    }
    Ok(())
}

/// Sends the typed messages, and runs the typed commands.
async fn talk(
    node: &Node,
    client: &Client,
    nick: &str,
    users: &Mirror<String>,
    mut shown: watch::Receiver<u64>,
) -> Result {
    let mut lines = terminal::typed_lines();
    let mut commands = Commands::new(node, client, users);
    let mut last_sent = 0;
    while let Some(line) = lines.recv().await
        && line != "/quit"
    {
        if let Some(command) = Command::parse(&line) {
            match commands.run(command).await {
                Ok(answer) => show(answer),
                Err(error) => show(format!("error: {error}")),
            }
        } else if !line.is_empty() {
            match messages::send(client, &format!("{nick}: {line}")).await {
                Ok(number) => last_sent = number,
                // Each error says whether the write has happened, so the user knows whether to repeat it.
                Err(error) if error.outcome() == Outcome::NotApplied => show(format!("not sent: {error}")),
                Err(_) => show("no answer came in time: your message may still appear"),
            }
        }
    }
    // Input from a pipe ends at once, and its last message should still be on the screen.
    match timeout(PATIENCE, shown.wait_for(|&number| number >= last_sent)).await {
        Ok(_) => Ok(()),
        Err(_) => Err("your last message was sent, but has not come back".into()),
    }
}

/// Hands the node's data to the other users. To end without this is a crash for them.
async fn leave(node: &Node, client: &Client) -> Result {
    show("* leaving: the other users take over; Ctrl-C ends at once");
    tokio::select! {
        () = node.shutdown() => Ok(()),
        // `shutdown` would wait for crashed nodes to return. That suits a server, but our users don't return.
        () = quorum::lost(client) => Err("ended without a quorum, so no other user could take over".into()),
        _ = tokio::signal::ctrl_c() => Err("ended before the other nodes had taken over".into()),
    }
}
