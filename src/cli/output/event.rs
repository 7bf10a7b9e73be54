//! The events that commands print with `--format json`, one on each line. Released names and keys never change.

use std::net::IpAddr;
use std::path::Path;

use serde::Serialize;
use serde_json::{Value, json};

use roundtable_core::id::{NodeId, PartitionId};

/// An event; the key `event` holds the variant's name.
#[derive(Serialize)]
#[serde(tag = "event", rename_all = "snake_case")]
pub(crate) enum EventJson<'a> {
    // Printed by `up`.
    Started { node: String, addresses: &'a [String], data_dir: Option<&'a Path> },
    Listening { address: &'a str },
    Looking { name: &'a str },
    Expecting { met: usize, expected: usize },
    Nearby { name: &'a str, swarm: String, host: &'a str },
    Unannounced { node: String, host: &'a str },
    JoinsItself { address: &'a str },
    OnlyDialsOut,
    NotCreated { directory: &'a Path },
    OtherSwarm { wanted: String, found: String },
    Created { swarm: String },
    Joined { swarm: String },
    Resumed { swarm: String },
    Member { node: String, change: &'a str, address: Option<&'a str>, alive: usize, stopped: bool },
    AnyOneNode { nodes_to_start: usize },
    DialFailed { address: &'a str, reason: &'a str },
    Unreached { address: &'a str, reason: &'a str },
    LinkMoved { node: String, host: IpAddr, before: IpAddr },
    Busy { address: &'a str, reason: &'a str },
    Refused { address: &'a str, reason: &'a str },
    Apart { ours: String, theirs: String },
    Rival { warning: &'a str, prevails: bool },
    Dissolved { from: String, into: String },
    Damaged { partitions: &'a [PartitionId] },
    StorageFinding { finding: &'a str },
    StorageFull,
    StorageRoom,
    StorageHangs,
    StorageAnswers,
    StorageFailed { reason: &'a str },
    MemoryFull,
    MemoryRoom,
    TooLarge { partition: u32, node: String, bytes: u64 },
    WithoutData,
    DependsOnMemory { nodes: Vec<String> },
    OneDisk { until: String },
    SecretChanged,
    Expelled,
    LockedOut,
    Removed,
    NotLeft { reason: &'a str },
    Lost { what: &'a str },
    // Printed by `up` of its own node, and by `stop` and `leave` through `json_about`.
    Stopping,
    Stopped,
    Restarted,
    Draining { remaining: usize },
    Left,
    // Printed by commands that run a server.
    Redis { address: String, tls: bool },
    Http { address: String, link: &'a str, link_file: Option<&'a Path> },
    OutputDropped { lines: usize },
    // Printed by `invite` and `login`.
    Code { code: &'a str, left_ms: u64, wrong_from: Option<&'a str>, addresses: &'a [String] },
    Used { host: &'a str, words: &'a str },
    LoggedIn { name: &'a str, swarm: String },
    Reinstated { had_given_way: bool },
    LoggedOut,
    // Printed by `up --background` and `service`.
    Background { pid: u32, log: &'a Path },
    Installed { unit: &'a Path, text: &'a str, log: &'a str, ready: bool, problems: Value },
    Uninstalled { unit: &'a Path, stays_member: bool, needed_in_partitions: Option<usize> },
}

impl EventJson<'_> {
    pub(crate) fn json(&self) -> Value {
        json!(self)
    }

    /// The event with the key `node`, for a command that reports on a node in another process.
    pub(crate) fn json_about(&self, node: NodeId) -> Value {
        let mut json = self.json();
        json["node"] = node.to_string().into();
        json
    }
}
