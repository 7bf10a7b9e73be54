//! The options of `bench`.

use std::time::Duration;

use clap::{Args, ValueEnum};
use serde::Serialize;

use super::messages::STAMP_BYTES;
use roundtable_state_machine::MAX_VALUE_BYTES;

/// Limit of concurrent operations: each is a task and a histogram in this process.
const MAX_IN_FLIGHT: usize = 4096;

/// The operation to measure.
// No doc comments inside: clap would give each a line of the help.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Mix {
    #[default]
    Put,
    // The keys are written before the clock starts.
    Get,
    Mixed,
    // Each client has its share of the locks and takes them in turn: clients contend only if there are fewer locks.
    Lock,
    // One key, by a transaction.
    Txn1,
    // Two keys, most often in two partitions.
    Txn2,
    // Each client holds a lock, and puts keys with its tag.
    Held1,
    // The same with keys in any partition.
    Held2,
    Day,
    // Each client waits until a subscriber has its message.
    Publish,
    Request,
}

// No doc comment: clap would show it as the command's description.
#[derive(Debug, Clone, Args)]
pub(super) struct Plan {
    /// The operation to measure; mixed: half put, half get; lock: take and release a lock; txn1, txn2: set one or two
    /// keys in a transaction; held1, held2: put under a lock, with or without its tag; day: 90 % gets, popular keys,
    /// values of 16 B to 64 KiB; publish: a message, until a subscriber has it; request: to the owner of a shard, until
    /// it responds
    #[arg(long = "op", value_name = "OPERATION", value_enum, default_value_t)]
    pub(super) mix: Mix,
    /// Number of concurrent clients
    #[arg(long, value_name = "N", default_value = "64", value_parser = parse_count)]
    pub(super) clients: usize,
    /// Concurrent operations of each client
    #[arg(long, value_name = "N", default_value = "1", value_parser = parse_count)]
    pub(super) pipeline: usize,
    /// Number of keys or channels, of which each operation picks one at random; with --op lock, the number of locks,
    /// which are divided among the clients
    #[arg(long, value_name = "N", default_value = "10000", value_parser = parse_count)]
    pub(super) keys: usize,
    /// Size of a value
    #[arg(long = "value-size", value_name = "BYTES", default_value_t = 100)]
    pub(super) value_bytes: usize,
    /// Duration of the measurement, in seconds
    #[arg(long = "seconds", value_name = "S", default_value = "10", value_parser = parse_seconds)]
    pub(super) duration: Duration,
    /// Connections to the swarm, shared by the clients
    #[arg(long, value_name = "N", default_value = "1", value_parser = parse_count)]
    pub(super) connections: usize,
    /// Let any replica serve a get; the value may be old
    #[arg(long)]
    pub(super) stale: bool,
    /// Give each connection a cache of 64 MiB; its gets are never stale
    #[arg(long, conflicts_with = "stale")]
    pub(super) cached: bool,
    /// Write and remove keys with this prefix, even if they already exist; by default a new prefix under bench/
    #[arg(long, value_name = "TEXT", default_value_t = new_prefix(), hide_default_value = true)]
    pub(super) prefix: String,
    /// Leave the keys in the store
    #[arg(long)]
    pub(super) keep: bool,
    /// Send the requests to this pool, whose members are the nodes of `up --echo`. For `benches/peers`
    #[arg(long, hide = true)]
    pub(super) pool: Option<String>,
}

/// A prefix that no key has.
fn new_prefix() -> String {
    format!("bench/{:010x}/", rand::random::<u64>() >> 24)
}

impl Plan {
    /// The number of concurrent operations.
    pub(super) fn lanes(&self) -> usize {
        self.clients.saturating_mul(self.pipeline)
    }

    /// The key with this number.
    pub(super) fn key(&self, number: usize) -> Vec<u8> {
        match self.mix {
            Mix::Held1 => format!("{}{{{}}}/{number:08}", self.prefix, number % self.lanes()).into_bytes(),
            _ => super::numbered(&self.prefix, number),
        }
    }

    /// The size of the value of the key with this number.
    pub(super) fn bytes_of(&self, key: usize) -> usize {
        if self.mix == Mix::Day { super::day::value_bytes(key) } else { self.value_bytes }
    }

    /// Checks the options that limit each other.
    ///
    /// # Errors
    /// A sentence that names the limit.
    pub(super) fn check(&self) -> Result<(), String> {
        if self.value_bytes > MAX_VALUE_BYTES {
            return Err(format!("--value-size may be at most {MAX_VALUE_BYTES} bytes"));
        }
        if self.mix == Mix::Publish && self.value_bytes < STAMP_BYTES {
            return Err(format!("--op publish needs a --value-size of at least {STAMP_BYTES} bytes"));
        }
        let in_flight = self.lanes();
        if in_flight > MAX_IN_FLIGHT {
            return Err(format!(
                "--clients times --pipeline is {in_flight}, at most {MAX_IN_FLIGHT} are allowed"
            ));
        }
        if self.connections > self.clients {
            return Err("--connections may not be more than --clients".to_owned());
        }
        Ok(())
    }
}

fn parse_count(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(0) | Err(_) => Err("it must be a number above 0".to_owned()),
        Ok(count) => Ok(count),
    }
}

fn parse_seconds(text: &str) -> Result<Duration, String> {
    match text.parse::<u32>() {
        Ok(0) | Err(_) => Err("it must be a whole number above 0".to_owned()),
        Ok(seconds) => Ok(Duration::from_secs(seconds.into())),
    }
}
