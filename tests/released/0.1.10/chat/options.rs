//! The command line.

use std::net::IpAddr;

use clap::Parser;
use roundtable::Reach;

use super::Result;

const DEFAULT_NICK: &str = "guest";

/// A chat without a server, with shared keys and locks
#[derive(Parser)]
pub(crate) struct Options {
    /// Your name in the chat
    #[arg(default_value = DEFAULT_NICK)]
    pub(crate) nick: String,
    /// The ticket of a chat or any swarm (rt1...), and further addresses of its nodes (192.168.1.7:7400)
    #[arg(value_name = "TICKET | ADDRESS")]
    pub(crate) join: Vec<String>,
    /// Let other machines join, and show the ticket that they need
    #[arg(long)]
    lan: bool,
}

impl Options {
    pub(crate) fn read() -> Result<Self> {
        let mut options = Self::parse();
        // The user has left the nick out. A ticket is a password, and must not become a name.
        if is_ticket(&options.nick) || is_address(&options.nick) {
            let word = std::mem::replace(&mut options.nick, DEFAULT_NICK.to_owned());
            options.join.push(word);
        }
        let has_ticket = options.join.iter().any(|word| is_ticket(word));
        if !options.join.is_empty() && !has_ticket {
            return Err("to join a chat, give its ticket (rt1...): an address alone lacks the secret".into());
        }
        Ok(options)
    }

    /// The node listens on the network only if the user wants other machines.
    pub(crate) fn reach(&self) -> Reach {
        if self.lan || !self.join.is_empty() { Reach::Lan } else { Reach::ThisMachine }
    }
}

fn is_ticket(word: &str) -> bool {
    word.starts_with("rt1")
}

fn is_address(word: &str) -> bool {
    let has_port = word.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    has_port || word.parse::<IpAddr>().is_ok()
}
