//! How a node finds its swarm: where it listens for it, whether it waits for one that it has left, and what a program's
//! node says while it waits.

use std::path::{Path, PathBuf};

use super::steps::Start;
use crate::data::{FormerSwarm, NodeDirectory};
use crate::machine::reach::{Reach, reach_of};
use crate::start::obstacles::Search;
use roundtable_client::connection::DEFAULT_SWARM;
use roundtable_client::report::view::plain_address;
use roundtable_core::access::{AccessList, Secret};
use roundtable_net::canonical;
use roundtable_protocol::Creation;

/// The way out for a node with `join`. Its own directory may not tell: the last member to leave keeps no note.
const IF_ALL_HAVE_LEFT: &str = "If all members have left that swarm, none creates it again. To begin a new swarm, end \
    a program that has no `join`, delete the file `left` in its `data_dir`, and start it. If the new swarm has another \
    secret, give `join` its ticket.";

/// A directory's note that its node has left a swarm. The node then waits for that swarm, and creates no other.
#[derive(Debug)]
pub(super) struct Departure {
    /// `None`: the note can't be read.
    pub(super) swarm: Option<FormerSwarm>,
    /// The path of the note.
    pub(super) note: PathBuf,
}

impl Start {
    /// Reads the note of a leave. It counts unless the options mean another swarm.
    pub(super) fn departure(&self, data: &NodeDirectory) -> Option<Departure> {
        if self.options.begins_anew || self.options.backup.is_some() {
            return None;
        }
        let swarm = match data.former_swarm() {
            Ok(former) => Some(former.filter(|former| self.means(former))?),
            Err(error) => {
                tracing::warn!(%error, "unknown which swarm this node has left");
                None
            }
        };
        Some(Departure { swarm, note: data.former_path() })
    }

    /// The swarm that the node has left, and now waits for.
    pub(super) fn former_swarm(&self) -> Option<&FormerSwarm> {
        self.history.departure.as_ref()?.swarm.as_ref()
    }

    /// The note of a leave, if nothing else keeps the node from creating a swarm.
    pub(super) fn held_back_by(&self) -> Option<&Path> {
        let would_create = self.options.weight != Some(0) && self.creation_if_new(false) != Creation::Never;
        self.history.departure.as_ref().filter(|_| would_create).map(|departure| departure.note.as_path())
    }

    /// Whether the options have the name and the secret of this swarm, or leave them to the directory.
    fn means(&self, former: &FormerSwarm) -> bool {
        let options = &self.options;
        let name = self.tickets.first().map_or(&options.swarm, |ticket| &ticket.name);
        let given = self.given_secret();
        let has_name = *name == former.name || (name == DEFAULT_SWARM && options.join.is_empty());
        let has_secret = given.map(Secret::common_half) == former.secret.as_ref().map(Secret::common_half);
        has_name && (has_secret || (given.is_none() && !options.open && options.join.is_empty()))
    }

    /// The secret of the options, or of their first ticket.
    fn given_secret(&self) -> Option<&Secret> {
        let of_ticket = || self.tickets.first()?.secret.as_ref();
        self.options.secret.as_ref().or_else(of_ticket).filter(|_| !self.options.open)
    }

    /// The option `secret`. For a node that has left its swarm, this is the latest secret of that swarm.
    pub(super) fn configured_secret(&self) -> Option<Secret> {
        match (self.former_swarm(), self.given_secret()) {
            (Some(former), Some(given)) => Some(latest(given, former.access.as_ref())),
            (Some(former), None) => former.secret.clone(),
            (None, _) => self.options.secret.clone(),
        }
    }

    /// Whether the node's swarm has no secret: by the option `open`, or because the swarm that it has left had none.
    pub(super) fn is_open(&self) -> bool {
        let was_open = self.former_swarm().is_some_and(|former| former.secret.is_none());
        self.options.open || (was_open && self.options.join.is_empty())
    }

    /// Which processes can reach the node: as configured, else as at the last start, or more if it joins other machines.
    pub(super) fn choose_reach(&self, has_secret: bool) -> Reach {
        if let Some(reach) = &self.options.reach {
            return reach.clone();
        }
        let saved = self.history.last_start.as_ref().map_or_default(|start| start.reach.clone());
        // No member needs to reach a node without data.
        if saved != Reach::ThisMachine
            || reach_of(&self.join_addresses) == saved
            || self.options.weight == Some(0)
        {
            return saved;
        }
        if has_secret || self.is_open() {
            return Reach::Lan;
        }
        tracing::warn!(
            "this node joins another machine without a secret, so it listens on this machine only, and other \
             machines can't reach it. Give `NodeBuilder::secret` the swarm's secret, or `join` its ticket. If the \
             swarm has no secret, add `open(true)`."
        );
        saved
    }

    /// What a program's log says about the search for the swarm at these `seeds`. `up` prints events instead.
    pub(super) fn search(&self, swarm: &str, seeds: &[String]) -> Option<Search> {
        let seeds: Vec<String> = seeds.iter().filter_map(|seed| canonical(seed).ok()).collect();
        let wait = self.wait(swarm, &seeds);
        (!self.options.owns_process).then(|| Search { swarm: swarm.to_owned(), seeds, wait })
    }

    /// What a node that may not create the swarm waits for, and the next step.
    fn wait(&self, swarm: &str, seeds: &[String]) -> Option<String> {
        let addresses: Vec<String> = seeds.iter().map(|seed| plain_address(seed)).collect();
        let at = if seeds.is_empty() { String::new() } else { format!(" at {}", addresses.join(", ")) };
        let waits = format!("waits for a member of the swarm `{swarm}`{at}");
        if let Some(note) = self.held_back_by() {
            return Some(format!(
                "this node has left its swarm, and creates no second one: it {waits}. Start one. To keep a node's \
                 place, end it with `Node::shutdown`. If all members have left, or to begin a new swarm, end this \
                 program and delete {}",
                note.display()
            ));
        }
        let wait = match self.creation(false) {
            Creation::Never if !self.options.join.is_empty() && reach_of(seeds) == Reach::ThisMachine => {
                format!(
                    "this node {waits}, and `join` has only loopback addresses. If the swarm is on another machine, \
                 start a member there with `reach(Reach::Lan)` or --lan, and join with its new ticket. Otherwise \
                 start a member here."
                )
            }
            _ if self.options.weight == Some(0) => format!(
                "this node has the weight 0, so it creates no swarm: it {waits}. Start one that holds data."
            ),
            Creation::Expecting(_) if self.options.expect.is_none() => format!(
                "this node was given its secret, so its swarm may exist on another machine: it {waits}, or for a second \
                 new node. To create a swarm of one, give `NodeBuilder::expect` the number 1. A node with a \
                 `data_dir` needs that only at its first start, and a node in memory at every start."
            ),
            Creation::Expecting(nodes) => format!(
                "this node {waits}, or until {nodes} new nodes have met. Start the others, with the same secret."
            ),
            Creation::Never => format!("this node {waits}. Start one, or check the network."),
            Creation::WhenAllowed | Creation::Free | Creation::AtOnce => return None,
        };
        let may_have_left = self.history.departure.is_some()
            || self.options.data_dir.is_some() && !self.options.join.is_empty();
        Some(if may_have_left { format!("{wait} {IF_ALL_HAVE_LEFT}") } else { wait })
    }
}

/// The secret that has replaced a given one. A program starts with the same options after the secret has changed.
pub(super) fn latest(given: &Secret, access: Option<&AccessList>) -> Secret {
    access.filter(|list| list.has_had(given)).map_or(given, AccessList::secret).clone()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Node, NodeBuilder};
    use roundtable_net::Ticket;

    const FAR: &str = "192.168.1.7:7400";
    const NEAR: &str = "127.0.0.1:7400";

    #[test]
    fn join_widens_the_reach_only_of_a_guarded_node_with_data_and_narrows_none() {
        let (here, lan, exact) = (Reach::ThisMachine, Reach::Lan, Reach::Exact(vec![FAR.to_owned()]));
        let plain = Node::builder;
        for (builder, saved, joined, has_secret, expected) in [
            (plain(), None, FAR, true, &lan),
            (plain(), Some(&here), FAR, true, &lan),
            (plain().open(true), None, FAR, false, &lan),
            (plain(), None, NEAR, true, &here),
            (plain(), None, FAR, false, &here),
            (plain().weight(0), None, FAR, true, &here),
            (plain().reach(here.clone()), Some(&lan), FAR, true, &here),
            (plain(), Some(&exact), FAR, true, &exact),
            (plain(), Some(&lan), NEAR, true, &lan),
            (plain().weight(0), Some(&lan), FAR, false, &lan),
        ] {
            let mut start = Start::new(builder.join([joined])).unwrap();
            start.history.last_start = saved.map(|reach| start.this_start(reach, &[]));
            assert_eq!(start.choose_reach(has_secret), *expected, "{start:?}, secret: {has_secret}");
        }
    }

    #[test]
    fn options_for_another_swarm_overrule_the_one_that_was_left() {
        let secret = Secret::random();
        let former = FormerSwarm {
            name: "shop".to_owned(),
            secret: Some(secret.clone()),
            access: None,
            addresses: vec![],
        };
        let shop = || Node::builder().swarm("shop");
        for (builder, is_meant) in [
            (Node::builder(), true),
            (shop(), true),
            (shop().secret(secret.clone()), true),
            (shop().secret(secret.clone()).join([FAR]), true),
            (shop().join([FAR]), false),
            (shop().secret(Secret::random()), false),
            (shop().open(true), false),
            (shop().swarm("office").secret(secret.clone()), false),
        ] {
            let start = Start::new(builder).unwrap();
            assert_eq!(start.means(&former), is_meant, "{start:?}");
        }
        for (secret, is_meant) in [(Some(secret), true), (Some(Secret::random()), false), (None, false)] {
            let ticket = Ticket::of_node("shop", None, secret.as_ref(), &[canonical(FAR).unwrap()]);
            let start = Start::new(Node::builder().join([ticket.to_string()])).unwrap();
            assert_eq!(start.means(&former), is_meant);
        }
    }

    #[test]
    fn only_a_program_that_may_not_create_the_swarm_says_what_it_waits_for() {
        let wait = |builder: NodeBuilder, seeds: &[&str]| {
            let seeds: Vec<String> = seeds.iter().map(|seed| (*seed).to_owned()).collect();
            Start::new(builder.join(&seeds)).unwrap().search("shop", &seeds)?.wait
        };
        let three = std::num::NonZeroUsize::new(3).unwrap();
        for (builder, seeds, words) in [
            (Node::builder(), &[NEAR][..], "only loopback addresses"),
            (Node::builder(), &[NEAR, FAR], "`shop` at 127.0.0.1:7400, 192.168.1.7:7400. Start one"),
            (Node::builder().only_joining(), &[], "`shop`. Start one"),
            (Node::builder().weight(0), &[], "the weight 0"),
            (Node::builder().data_dir("data"), &[FAR], "delete the file `left`"),
            (Node::builder().expect(three), &[FAR], "3 new nodes"),
        ] {
            let said = wait(builder, seeds).unwrap();
            assert!(said.contains(words), "{said}");
        }
        assert!(!wait(Node::builder(), &[FAR]).unwrap().contains("left"));
        assert_eq!(wait(Node::builder(), &[]), None);
        assert_eq!(wait(Node::builder().owning_the_process(), &[FAR]), None);
    }
}
