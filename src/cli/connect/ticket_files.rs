//! Notices that the file behind `--server @FILE` has got the ticket of another swarm.

use std::path::Path;

use super::Target;
use super::choice::Choice;
use crate::options::given::given;
use crate::options::variables::bare;
use roundtable_client::connection::split;
use roundtable_core::hidden::Hidden;
use roundtable_core::id::SwarmId;
use roundtable_net::Ticket;

/// The files from which a command has read its addresses and tickets.
#[derive(Debug, Clone)]
pub(super) struct TicketFiles {
    /// Each with its `@`.
    files: Vec<Hidden<String>>,
    /// The tickets with which the command has connected.
    first: Vec<Ticket>,
}

impl TicketFiles {
    pub(super) fn of(target: &Target, choice: &Choice) -> Self {
        // `--swarm` may have overridden the servers.
        let files = if choice.servers.0.is_empty() { Vec::new() } else { target.server.clone() };
        Self { files, first: split(&choice.servers.0).unwrap_or_default().0 }
    }

    /// The file that now names only other swarms than the command's `own`, and than its first tickets did. A file that is
    /// missing or half written names none.
    pub(super) fn replaced(&self, own: Option<SwarmId>) -> Option<&str> {
        let known = || self.first.iter().filter_map(|ticket| ticket.swarm).chain(own);
        let is_other = |ticket: &Ticket| {
            ticket.swarm.is_some_and(|id| known().all(|known| known.depth_in(id).is_none()))
                && known().next().is_some()
        };
        self.files.iter().find_map(|file| {
            // A pipe can be read only once.
            let path = bare(&file.0).strip_prefix('@').filter(|path| Path::new(path).is_file())?;
            let (tickets, _) = split(&given(std::slice::from_ref(file)).ok()?).ok()?;
            (!tickets.is_empty() && tickets.iter().all(is_other)).then_some(path)
        })
    }
}

#[cfg(test)]
#[test]
fn only_a_whole_ticket_of_another_swarm_replaces_a_file() {
    use roundtable_core::access::{Rights, Secret};

    let ticket = |swarm: Option<u128>| Ticket {
        name: "default".to_owned(),
        swarm: swarm.map(SwarmId),
        secret: Some(Secret::random()),
        addresses: vec!["/ip4/127.0.0.1/tcp/7400".to_owned()],
        rights: Rights::Member,
    };
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("ticket");
    let files =
        TicketFiles { files: vec![Hidden(format!("@{}", path.display()))], first: vec![ticket(Some(1))] };
    // The command has followed its swarm into a second one.
    let own = Some(SwarmId(2));
    assert_eq!(files.replaced(own), None, "the file is missing");
    let other = ticket(Some(3)).to_string();
    for (text, is_replaced) in [
        (ticket(Some(1)).to_string(), false),
        (ticket(Some(2)).to_string(), false),
        (ticket(None).to_string(), false),
        (String::new(), false),
        ("127.0.0.1:7400".to_owned(), false),
        (other[..other.len() / 2].to_owned(), false),
        (other, true),
    ] {
        std::fs::write(&path, &text).expect("written");
        assert_eq!(files.replaced(own).is_some(), is_replaced, "{text}");
    }
}
