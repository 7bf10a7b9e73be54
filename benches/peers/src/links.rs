//! Over links of 1 ms: each server on a machine of its own, and what operations cost in round trips.
//!
//! The script `links` makes the machines. The n-th server of a peer runs on the n-th of them, and its ports end in n.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::Ipv4Addr;
use std::process::Command;
use std::sync::LazyLock;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};

use crate::load::{Op, Sample, Task};
use crate::peer::{Peer, Running};
use crate::redis_cluster::{all_answer, server};
use crate::resp::Connection;
use crate::servers::{Servers, ports_of};
use crate::setup::Setup;
use crate::table::middle;

/// Whether servers run on machines of their own.
pub(crate) static APART: LazyLock<bool> = LazyLock::new(|| std::env::var_os("PEERS_APART").is_some());

const PEERS: [Peer; 5] =
    [Peer::Roundtable, Peer::RoundtableCached, Peer::Redis, Peer::RoundtableDisk, Peer::Etcd];
const NODES: [usize; 2] = [3, 9];
const CLIENTS: [usize; 2] = [1, 64];
/// Each with its name, and the number of requests in one step.
const OPS: [(Op, &str, f64); 7] = [
    (Op::Get, "get", 1.0),
    (Op::Put, "put", 1.0),
    (Op::Day, "mixed day", 1.0),
    (Op::OneKey, "transaction", 1.0),
    (Op::LockDistinct, "lock or release", 2.0),
    (Op::RequestInNode, "request to a node", 1.0),
    (Op::Request, "request to a client", 1.0),
];
/// Few, because a single client writes them before it reads.
pub(crate) const KEYS: usize = 256;
/// How often a new process reads a key, and how often the round trip is taken.
const COMMANDS: usize = 21;
const PINGS: usize = 301;

/// The address of the server that has this port.
pub(crate) fn address(port: u16) -> Ipv4Addr {
    if *APART { Ipv4Addr::new(192, 168, 78, (port % 100) as u8 + 1) } else { Ipv4Addr::LOCALHOST }
}

/// The figures of all rounds.
#[derive(Debug, Default)]
struct Rounds {
    /// Median latencies, in ms.
    ms: Vec<f64>,
    round_trips: Vec<f64>,
    per_second: Vec<f64>,
}

/// By nodes, peer, clients and operation. No clients: a new process for each operation.
type Results = BTreeMap<(usize, Peer, usize, &'static str), Rounds>;

/// Measures all peers, and returns the table.
pub(crate) async fn measure(setup: &Setup, rounds: u32) -> Result<String> {
    ensure!(*APART, "start this with benches/peers/run");
    let (mut results, mut trips) = (Results::new(), Vec::new());
    for round in 1..=rounds {
        for (nodes, peer) in NODES.into_iter().flat_map(|nodes| PEERS.map(|peer| (nodes, peer))) {
            if !setup.wants(peer) {
                continue;
            }
            eprintln!("round {round} of {rounds}: {}, {nodes} nodes", peer.label());
            let trip = round_trip(setup).await?;
            trips.push(trip);
            let mut setup = setup.clone();
            (setup.nodes, setup.echoes) = (nodes, peer == Peer::Roundtable);
            let mut running = peer.start(&setup, None).await?;
            for (clients, (op, name, requests)) in CLIENTS.into_iter().flat_map(|n| OPS.map(|op| (n, op))) {
                let is_request = matches!(op, Op::Request | Op::RequestInNode);
                if (peer, op) == (Peer::Redis, Op::LockDistinct) || (is_request && !setup.echoes) {
                    continue;
                }
                let Sample { p50, operations, seconds, failed, .. } =
                    running.measure(Task { op, clients, keys: KEYS, duration: setup.duration() }).await?;
                ensure!(failed == 0, "{failed} operations failed");
                let all = results.entry((nodes, peer, clients, name)).or_default();
                all.add(f64::from(u32::try_from(p50)?) / 1000.0 / requests, trip);
                all.per_second.push(f64::from(u32::try_from(operations)?) * requests / seconds);
            }
            if let Some(ms) = fresh_get(&setup, &running)? {
                results.entry((nodes, peer, 0, "get, by a new process")).or_default().add(ms, trip);
            }
        }
    }
    Ok(table(&results, middle(&trips)))
}

impl Rounds {
    fn add(&mut self, ms: f64, round_trip: f64) {
        self.ms.push(ms);
        self.round_trips.push(ms / round_trip);
    }
}

/// The time for `PING` to a Redis server on another machine, in ms.
async fn round_trip(setup: &Setup) -> Result<f64> {
    let mut servers = Servers::new(setup.scratch.join("ping"), None)?;
    let ports = ports_of(1, 1)?;
    servers.start("redis", &server(setup, &servers, "redis", ports[0])?)?;
    servers.wait_until("redis answers", async || all_answer(&ports).await).await?;
    let (mut connection, mut times) = (Connection::open(ports[0]).await?, Vec::new());
    for _ in 0..PINGS {
        let start = Instant::now();
        connection.call(&["PING"]).await?;
        times.push(start.elapsed().as_secs_f64() * 1000.0);
    }
    Ok(middle(&times))
}

/// The time from the start of a peer's command line client to its end, in ms.
fn fresh_get(setup: &Setup, running: &Running) -> Result<Option<f64>> {
    let command = || match running {
        Running::Etcd(etcd) => Some(etcd.command(setup)),
        Running::Roundtable(roundtable) => Some(roundtable.command()),
        _ => None,
    };
    let mut times = Vec::new();
    for number in 0..COMMANDS {
        let (Some(mut put), Some(mut get)) = (command(), command()) else { return Ok(None) };
        let key = format!("fresh{number}");
        timed(put.args(["put", &key, "value"]))?;
        times.push(timed(get.args(["get", &key]))?);
    }
    Ok(Some(middle(&times)))
}

fn timed(command: &mut Command) -> Result<f64> {
    let start = Instant::now();
    let output = command.output().with_context(|| format!("cannot start {command:?}"))?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(start.elapsed().as_secs_f64() * 1000.0)
}

fn table(results: &Results, round_trip: f64) -> String {
    let mut text = format!(
        "A round trip took {round_trip:.2} ms. *Spread* is the slowest round's median over the fastest one's.\n\n\
         | nodes | peer | clients | operation | p50 ms | round trips | spread | per second |\n\
         |---|---|---|---|---|---|---|---|\n"
    );
    for ((nodes, peer, clients, name), all) in results {
        let extreme = |choose: fn(f64, f64) -> f64| all.ms.iter().copied().fold(f64::NAN, choose);
        let rate = all.per_second.first().map(|_| format!("{:.0}", middle(&all.per_second)));
        let _ = writeln!(
            text,
            "| {nodes} | {} | {} | {name} | {:.2} | {:.2} | {:.2} | {} |",
            peer.label(),
            clients.max(&1),
            middle(&all.ms),
            middle(&all.round_trips),
            extreme(f64::max) / extreme(f64::min),
            rate.unwrap_or_default(),
        );
    }
    text
}
