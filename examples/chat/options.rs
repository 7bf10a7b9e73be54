//! The command line.

use std::net::IpAddr;

use clap::Parser;
use roundtable::Reach;

use crate::Result;

const DEFAULT_NICK: &str = "guest";

/// A chat without a server, with shared keys and locks
#[derive(Parser)]
pub(crate) struct Options {
    /// Your name in the chat
    #[arg(default_value = DEFAULT_NICK)]
    pub(crate) nick: String,
    /// A code from /invite or a ticket (rt1...), of a chat or any swarm, and further addresses of its nodes (192.168.1.7:7400)
    #[arg(value_name = "CODE | TICKET | ADDRESS")]
    pub(crate) join: Vec<String>,
    /// Let other machines join, with a code from /invite
    #[arg(long)]
    lan: bool,
}

impl Options {
    pub(crate) fn read() -> Result<Self> {
        let mut options = Self::parse();
        // The user has left the nick out. A code or a ticket is a password, and must not become a name.
        if is_password(&options.nick) || is_address(&options.nick) {
            let word = std::mem::replace(&mut options.nick, DEFAULT_NICK.to_owned());
            options.join.push(word);
        }
        let has_password = options.join.iter().any(|word| is_password(word));
        if !options.join.is_empty() && !has_password {
            return Err(
                "to join a chat, give a code or its ticket (rt1...): an address alone lacks the secret"
                    .into(),
            );
        }
        Ok(options)
    }

    /// The node listens on the network only if the user wants other machines.
    pub(crate) fn reach(&self) -> Reach {
        if self.lan || !self.join.is_empty() { Reach::Lan } else { Reach::ThisMachine }
    }
}

/// Whether a word is a ticket, or a code such as `4-violin-harbor`.
fn is_password(word: &str) -> bool {
    let is_code =
        matches!(word.splitn(3, '-').collect::<Vec<_>>()[..], [number, _, _] if number.parse::<u8>().is_ok());
    is_code || word.starts_with("rt1")
}

fn is_address(word: &str) -> bool {
    let has_port = word.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    has_port || word.parse::<IpAddr>().is_ok()
}
