//! A node's events, as text and as JSON.

use std::cell::Cell;
use std::io;
use std::path::{Path, PathBuf};

use serde_json::Value;

use super::notify;
use crate::connect::name_taken;
use crate::output::event::EventJson;
use crate::output::exit::unlisted;
use crate::output::journal::Priority;
use crate::output::render::Output;
use roundtable_client::health::inbound::CURE;
use roundtable_client::report::json::ids;
use roundtable_client::report::namesakes::stranger;
use roundtable_client::report::plural::counted;
use roundtable_client::report::view::{link_moved_text, name, plain_address};
use roundtable_client::report::{units, unreached};
use roundtable_core::id::NodeId;
use roundtable_net::UnknownHost;
use roundtable_node::{MemberChange, NodeEvent, Reach};

const JOINS_ITSELF: &str = "is this node's own address, and it has no other to join, so it waits until a member finds \
    it. Give --join the address of a member. To create a swarm here, start with --lan instead of --join.";
const WAITS_FOR_SECOND: &str = "this node was given its secret, so its swarm may exist on another machine. It waits \
    for a member, or for a second new node that will hold data. To create a swarm of one, give --expect 1";
const NO_MULTICAST: &str = "\n--listen turns multicast off, so nodes on different machines can't discover each other: \
    every node except the first needs --join";
const ON_ONE_DISK: &str =
    "has stopped: this node continues alone, and writes are on one disk until it is back";
const DISK_HANGS: &str =
    "the disk hangs: other nodes accept writes if they are a majority, and reads continue";
const WITHOUT_DATA: &str = "this node holds no data, and may stop at any time. To give it a share of the data, use --weight 1 or more.";
const DISK_FULL: &str = "disk full: other nodes accept writes if they are a majority, and reads continue. \
    Free space on this disk, or delete datasets.";
const DIRECTORY_GONE: &str = "the data directory is gone: other nodes accept writes if they are a majority, and reads \
    continue. Move it back.";
const MEMORY_FULL: &str = "memory full: refuses writes that need more, but reads, deletes and locks continue. \
    Delete keys, add a node, or raise --memory-limit.";

/// Prints events; knows what they do not say.
#[derive(Debug)]
pub(crate) struct EventPrinter {
    pub(crate) swarm: String,
    /// Whether other machines can join.
    pub(crate) is_on_network: bool,
    /// Whether the node listens only at the addresses of `--listen`, which turns multicast off.
    has_exact_addresses: bool,
    /// Whether the user has said how many new nodes must meet.
    has_expect: bool,
    data_dir: Option<PathBuf>,
    /// The member of which the previous event said that it has stopped.
    stopped: Cell<Option<NodeId>>,
}

impl EventPrinter {
    pub(crate) fn new(swarm: &str, is_on_network: bool, reach: &Reach) -> Self {
        let has_exact_addresses = matches!(reach, Reach::Exact(_));
        Self {
            swarm: swarm.to_owned(),
            is_on_network,
            has_exact_addresses,
            has_expect: true,
            data_dir: None,
            stopped: Cell::new(None),
        }
    }

    /// The same for a node with or without `--expect`.
    pub(crate) fn expecting(self, has_expect: bool) -> Self {
        Self { has_expect, ..self }
    }

    /// The same for a node with this data directory.
    pub(crate) fn storing_in(self, data_dir: Option<&Path>) -> Self {
        Self { data_dir: data_dir.map(Path::to_owned), ..self }
    }

    /// Prints an event, and tells systemd if it changes the node's state.
    pub(crate) fn print(&self, event: &NodeEvent, output: Output) -> io::Result<()> {
        if let NodeEvent::MemberStopped { node } = event {
            self.stopped.set(Some(*node));
            return Ok(());
        }
        match event {
            NodeEvent::Looking
            | NodeEvent::Expecting { .. }
            | NodeEvent::OtherSwarm { .. }
            | NodeEvent::Created(_)
            | NodeEvent::Joined(_)
            | NodeEvent::Resumed(_) => notify::status(&self.text(event)),
            NodeEvent::Draining { .. } => notify::still_leaving(),
            _ => {}
        }
        let printed =
            output.with_priority(self.priority(event)).answer(|| self.text(event), || self.json(event));
        self.stopped.set(None);
        printed
    }

    fn priority(&self, event: &NodeEvent) -> Priority {
        match event {
            NodeEvent::StorageFailed { .. }
            | NodeEvent::Damaged { .. }
            | NodeEvent::Lost { .. }
            | NodeEvent::NotCreated { .. }
            | NodeEvent::OtherSwarm { .. }
            | NodeEvent::LockedOut
            | NodeEvent::Expelled => Priority::Error,
            NodeEvent::Member { node, change: MemberChange::Died, .. }
                if self.stopped.get() != Some(*node) =>
            {
                Priority::Warning
            }
            NodeEvent::StorageFinding { .. }
            | NodeEvent::StorageFull
            | NodeEvent::StorageHangs
            | NodeEvent::MemoryFull
            | NodeEvent::TooLarge { .. }
            | NodeEvent::Apart { .. }
            | NodeEvent::Rival { .. }
            | NodeEvent::NotLeft { .. }
            | NodeEvent::Unannounced { .. }
            | NodeEvent::Unreached { .. }
            | NodeEvent::JoinsItself { .. }
            | NodeEvent::DependsOnMemory { .. }
            | NodeEvent::OnOneDisk { .. }
            | NodeEvent::Removed => Priority::Warning,
            _ => Priority::Info,
        }
    }

    #[deny(clippy::wildcard_enum_match_arm)]
    fn text(&self, event: &NodeEvent) -> String {
        match event {
            NodeEvent::Listening(address) => format!("listening on {}", plain_address(address)),
            NodeEvent::Looking => format!("looking for nodes of the swarm `{}`", self.swarm),
            NodeEvent::Expecting { met: 1, .. } if !self.has_expect => {
                let when = if self.data_dir.is_some() { "at the first start only" } else { "at every start" };
                format!("{WAITS_FOR_SECOND} {when}.")
            }
            NodeEvent::NotCreated { directory } => name_taken(&self.swarm, directory).message,
            NodeEvent::OtherSwarm { wanted, found } => {
                format!("not joined: {}. This node keeps waiting.", stranger(*wanted, *found))
            }
            NodeEvent::Expecting { met, expected } => {
                format!("{met} of {expected} new nodes have met: with {expected} they create the swarm")
            }
            NodeEvent::Unannounced { node, host } => format!(
                "{} is linked from {host}, but its addresses lead elsewhere. If it is behind a forwarded port, \
                 start it with --announce and the address at which others reach it.",
                name(*node)
            ),
            NodeEvent::JoinsItself { address } => format!("{} {JOINS_ITSELF}", plain_address(address)),
            NodeEvent::Created(swarm) => {
                let alone = if self.is_on_network && self.has_exact_addresses { NO_MULTICAST } else { "" };
                format!("created the swarm `{}` {swarm}{alone}{}", self.swarm, self.invitation())
            }
            NodeEvent::Joined(swarm) => {
                format!("joined the swarm `{}` {swarm}{}", self.swarm, self.invitation())
            }
            NodeEvent::Member { node, change, address, alive } => {
                self.member_text(*node, *change, address.as_deref(), *alive)
            }
            NodeEvent::DialFailed { address, reason } => dial_failure(address, reason),
            NodeEvent::Unreached { address, reason } => unreached::warning(address, reason),
            NodeEvent::LinkMoved { node, host, before } => link_moved_text(*node, *host, *before),
            NodeEvent::Busy { address, reason } => format!(
                "found the swarm `{}` at {}, but it does not let this node in yet: {reason}. This node is still \
                 trying.",
                self.swarm,
                plain_address(address)
            ),
            NodeEvent::Refused { address, reason } => format!("refused {}: {reason}", plain_address(address)),
            NodeEvent::Apart { ours, theirs } => format!(
                "another swarm is also called `{}`. This one is {ours}, the other {theirs}. They stay separate, \
                 because both hold keys.",
                self.swarm
            ),
            NodeEvent::Rival { warning, .. } => format!("WARNING: {warning}"),
            NodeEvent::Dissolved { from, into } => {
                format!("this swarm ({from}) was empty and dissolved into {into}")
            }
            NodeEvent::Resumed(swarm) => {
                format!("back in the swarm `{}` {swarm}{}", self.swarm, self.invitation())
            }
            NodeEvent::Damaged { partitions } => format!(
                "the disk lost data of partitions {}. They are rebuilt from the other replicas if those are a \
                 majority. If not, `get --stale` reads what is left, and `recover` shows what is lost.",
                units::ranges(partitions)
            ),
            NodeEvent::StorageFinding { finding } => format!("disk: {finding}"),
            NodeEvent::StorageFull if self.is_directory_gone() => DIRECTORY_GONE.to_owned(),
            NodeEvent::StorageFull => DISK_FULL.to_owned(),
            NodeEvent::StorageNotFull => "disk no longer full: writes continue".to_owned(),
            NodeEvent::StorageHangs => DISK_HANGS.to_owned(),
            NodeEvent::StorageAnswers => "the disk responds again".to_owned(),
            NodeEvent::MemoryFull => MEMORY_FULL.to_owned(),
            NodeEvent::MemoryNotFull => "memory no longer full: writes continue".to_owned(),
            NodeEvent::TooLarge { partition, node, bytes } => format!(
                "no room on {} for a replica of partition {partition} ({}). Check with `roundtable members` \
                 whether another node has taken it. If not, raise --memory-limit.",
                name(*node),
                units::bytes(*bytes)
            ),
            NodeEvent::WithoutData => WITHOUT_DATA.to_owned(),
            NodeEvent::DependsOnMemory { nodes } => format!(
                "WARNING: the data here has a quorum only with {}, in memory. If a node in memory exits without \
                 leaving, the swarm stops serving. Start more nodes with disks, or let the nodes in memory leave and \
                 join again.",
                units::first_few(nodes.iter().map(|node| name(*node))).join(", ")
            ),
            NodeEvent::OnOneDisk { until } => format!("{} {ON_ONE_DISK}", name(*until)),
            NodeEvent::StorageFailed { reason } => format!("the disk failed: {reason}"),
            NodeEvent::SecretChanged => "the swarm has a new secret".to_owned(),
            NodeEvent::LockedOut => "the members refuse this node's secret".to_owned(),
            NodeEvent::Expelled => "the other members have shut this node out".to_owned(),
            NodeEvent::Removed => "this node was removed while it was away, and holds nothing now".to_owned(),
            NodeEvent::Stopping => "stopping at a client's request".to_owned(),
            NodeEvent::Draining { remaining } => {
                format!("leaving: {} to move", counted(*remaining, "replica"))
            }
            NodeEvent::NotLeft { reason } => format!("not left: {reason}"),
            NodeEvent::Lost { what } => format!("lost: no other node could take over {what}"),
            NodeEvent::Left => "left".to_owned(),
            NodeEvent::OnlyDialsOut => {
                format!("WARNING: other machines cannot dial this node. To let them, {CURE}.")
            }
            NodeEvent::MemberStopped { .. } => unreachable!("it is a part of the next line"),
            _ => unlisted(),
        }
    }

    fn member_text(&self, node: NodeId, change: MemberChange, address: Option<&str>, alive: usize) -> String {
        let (sign, what) = words(change, self.stopped.get() == Some(node));
        let at = match (change, address) {
            (MemberChange::Joined | MemberChange::Recovered, Some(address)) => {
                format!(" at {}", plain_address(address))
            }
            _ => String::new(),
        };
        format!("members: {alive} alive ({sign} {}{what}{at})", name(node))
    }

    fn is_directory_gone(&self) -> bool {
        self.data_dir.as_ref().is_some_and(|path| matches!(path.try_exists(), Ok(false)))
    }

    /// How another machine joins.
    fn invitation(&self) -> &'static str {
        if self.is_on_network { "\nto let another machine in, run `roundtable invite` here" } else { "" }
    }

    #[deny(clippy::wildcard_enum_match_arm)]
    fn json(&self, event: &NodeEvent) -> Value {
        let event = match event {
            NodeEvent::Listening(address) => EventJson::Listening { address },
            NodeEvent::Looking => EventJson::Looking { name: &self.swarm },
            NodeEvent::Expecting { met, expected } => EventJson::Expecting { met: *met, expected: *expected },
            NodeEvent::Unannounced { node, host } => EventJson::Unannounced { node: node.to_string(), host },
            NodeEvent::JoinsItself { address } => EventJson::JoinsItself { address },
            NodeEvent::Created(swarm) => EventJson::Created { swarm: swarm.to_string() },
            NodeEvent::Joined(swarm) => EventJson::Joined { swarm: swarm.to_string() },
            NodeEvent::Member { node, change, address, alive } => EventJson::Member {
                node: node.to_string(),
                change: change_name(*change),
                address: address.as_deref(),
                alive: *alive,
                stopped: self.stopped.get() == Some(*node),
            },
            NodeEvent::DialFailed { address, reason } => EventJson::DialFailed { address, reason },
            NodeEvent::Unreached { address, reason } => EventJson::Unreached { address, reason },
            NodeEvent::LinkMoved { node, host, before } => {
                EventJson::LinkMoved { node: node.to_string(), host: *host, before: *before }
            }
            NodeEvent::Busy { address, reason } => EventJson::Busy { address, reason },
            NodeEvent::Refused { address, reason } => EventJson::Refused { address, reason },
            NodeEvent::Apart { ours, theirs } => {
                EventJson::Apart { ours: ours.to_string(), theirs: theirs.to_string() }
            }
            NodeEvent::Rival { warning, prevails } => EventJson::Rival { warning, prevails: *prevails },
            NodeEvent::Dissolved { from, into } => {
                EventJson::Dissolved { from: from.to_string(), into: into.to_string() }
            }
            NodeEvent::Resumed(swarm) => EventJson::Resumed { swarm: swarm.to_string() },
            NodeEvent::Damaged { partitions } => EventJson::Damaged { partitions },
            NodeEvent::StorageFinding { finding } => EventJson::StorageFinding { finding },
            NodeEvent::StorageFull => EventJson::StorageFull,
            NodeEvent::StorageNotFull => EventJson::StorageRoom,
            NodeEvent::StorageHangs => EventJson::StorageHangs,
            NodeEvent::StorageAnswers => EventJson::StorageAnswers,
            NodeEvent::MemoryFull => EventJson::MemoryFull,
            NodeEvent::MemoryNotFull => EventJson::MemoryRoom,
            NodeEvent::TooLarge { partition, node, bytes } => {
                EventJson::TooLarge { partition: partition.0, node: node.to_string(), bytes: *bytes }
            }
            NodeEvent::WithoutData => EventJson::WithoutData,
            NodeEvent::DependsOnMemory { nodes } => EventJson::DependsOnMemory { nodes: ids(nodes) },
            NodeEvent::OnOneDisk { until } => EventJson::OneDisk { until: until.to_string() },
            NodeEvent::StorageFailed { reason } => EventJson::StorageFailed { reason },
            NodeEvent::SecretChanged => EventJson::SecretChanged,
            NodeEvent::Expelled => EventJson::Expelled,
            NodeEvent::LockedOut => EventJson::LockedOut,
            NodeEvent::Removed => EventJson::Removed,
            NodeEvent::Stopping => EventJson::Stopping,
            NodeEvent::Draining { remaining } => EventJson::Draining { remaining: *remaining },
            NodeEvent::NotLeft { reason } => EventJson::NotLeft { reason },
            NodeEvent::Lost { what } => EventJson::Lost { what },
            NodeEvent::Left => EventJson::Left,
            NodeEvent::OnlyDialsOut => EventJson::OnlyDialsOut,
            NodeEvent::NotCreated { directory } => EventJson::NotCreated { directory },
            NodeEvent::OtherSwarm { wanted, found } => {
                EventJson::OtherSwarm { wanted: wanted.to_string(), found: found.to_string() }
            }
            NodeEvent::MemberStopped { .. } => unreachable!("it is a part of the next line"),
            _ => unlisted(),
        };
        event.json()
    }
}

fn dial_failure(address: &str, reason: &str) -> String {
    let text = format!("cannot reach {}: {reason}. This node is still trying.", plain_address(address));
    if reason == UnknownHost.to_string() {
        // That reason has its advice.
        return text;
    }
    format!("{text} If a node runs there with --lan, {}.", unreached::open_port(address))
}

/// A sign, and the words after the node's name.
#[deny(clippy::wildcard_enum_match_arm)]
fn words(change: MemberChange, has_stopped: bool) -> (char, &'static str) {
    match change {
        MemberChange::Suspected if has_stopped => ('~', " is stopping"),
        MemberChange::Died if has_stopped => ('-', " stopped"),
        MemberChange::Joined => ('+', ""),
        MemberChange::Recovered => ('+', " is back"),
        MemberChange::Suspected => ('?', " does not answer"),
        MemberChange::Draining => ('~', " is leaving"),
        MemberChange::Died => ('-', " is dead"),
        MemberChange::Left => ('-', " left"),
        _ => unlisted(),
    }
}

#[deny(clippy::wildcard_enum_match_arm)]
fn change_name(change: MemberChange) -> &'static str {
    match change {
        MemberChange::Joined => "joined",
        MemberChange::Recovered => "recovered",
        MemberChange::Suspected => "suspected",
        MemberChange::Draining => "draining",
        MemberChange::Died => "died",
        MemberChange::Left => "left",
        _ => unlisted(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_core::id::SwarmId;

    fn printer(is_on_network: bool) -> EventPrinter {
        EventPrinter::new(
            "default",
            is_on_network,
            if is_on_network { &Reach::Lan } else { &Reach::ThisMachine },
        )
    }

    fn member(change: MemberChange, alive: usize) -> NodeEvent {
        NodeEvent::Member {
            node: NodeId::from_public_key([7; 32]),
            change,
            address: Some("/ip4/192.168.1.7/tcp/7400".to_owned()),
            alive,
        }
    }

    #[test]
    fn each_membership_change_is_one_line() {
        let node = name(NodeId::from_public_key([7; 32]));
        for (change, alive, line) in [
            (MemberChange::Joined, 3, format!("members: 3 alive (+ {node} at 192.168.1.7:7400)")),
            (MemberChange::Suspected, 3, format!("members: 3 alive (? {node} does not answer)")),
            (MemberChange::Recovered, 3, format!("members: 3 alive (+ {node} is back at 192.168.1.7:7400)")),
            (MemberChange::Draining, 3, format!("members: 3 alive (~ {node} is leaving)")),
            (MemberChange::Died, 2, format!("members: 2 alive (- {node} is dead)")),
            (MemberChange::Left, 2, format!("members: 2 alive (- {node} left)")),
        ] {
            assert_eq!(printer(false).text(&member(change, alive)), line);
        }
    }

    #[test]
    fn a_node_that_others_reach_says_how_to_join() {
        let created = NodeEvent::Created(SwarmId(7));
        assert!(!printer(false).text(&created).contains("invite"));
        assert!(printer(true).text(&created).ends_with("run `roundtable invite` here"));
    }

    #[test]
    fn a_node_that_creates_a_swarm_without_multicast_says_so() {
        let exact = Reach::Exact(Vec::new());
        let says = |printer: EventPrinter, event| printer.text(&event).contains("multicast");
        assert!(says(EventPrinter::new("default", true, &exact), NodeEvent::Created(SwarmId(7))));
        assert!(!says(EventPrinter::new("default", true, &exact), NodeEvent::Joined(SwarmId(7))));
        assert!(!says(EventPrinter::new("default", false, &exact), NodeEvent::Created(SwarmId(7))));
        assert!(!says(printer(true), NodeEvent::Created(SwarmId(7))));
    }

    #[test]
    fn a_node_in_memory_needs_expect_at_every_start() {
        let advice = |directory: Option<&str>| {
            let printer = printer(true).expecting(false).storing_in(directory.map(Path::new));
            printer.text(&NodeEvent::Expecting { met: 1, expected: 2 })
        };
        assert!(advice(None).ends_with("give --expect 1 at every start."));
        assert!(advice(Some("data")).ends_with("give --expect 1 at the first start only."));
    }

    #[test]
    fn events_are_json_lines_too() {
        let json = printer(false).json(&member(MemberChange::Died, 2));
        assert_eq!(json["event"], "member");
        assert_eq!(json["change"], "died");
        assert_eq!(json["alive"], 2);
    }
}
