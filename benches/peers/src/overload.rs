//! One greedy writer on slow links: what it gets, and what it costs the holders of locks and a modest client.

use std::fmt::Write as _;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use tokio::task::JoinSet;

use crate::links::APART;
use crate::peer::{Peer, Running};
use crate::setup::Setup;
use crate::table::middle;

const PEERS: [Peer; 2] = [Peer::RoundtableDisk, Peer::Etcd];
/// What each server may send.
const RATE: &str = "40mbit";
const LOCKS: usize = 6;
pub(crate) const LEASE: Duration = Duration::from_secs(10);
/// A write that takes longer has failed: the default of Roundtable's client.
pub(crate) const DEADLINE: Duration = Duration::from_secs(5);
pub(crate) const KEYS: usize = 200;
const CALM: Writes = Writes { clients: 16, value_bytes: 100_000, seconds: 8 };
const GREEDY: Writes = Writes { clients: 512, seconds: 25, ..CALM };
const MODEST: Writes = Writes { clients: 1, value_bytes: 100, ..GREEDY };
/// A peer is back to normal from the first second in which the modest client's p99 is below this.
const NORMAL_MS: f64 = 50.0;
const MAX_RECOVERY: Duration = Duration::from_secs(120);

/// Closed loops of puts, which go on after a failure.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Writes {
    pub(crate) clients: usize,
    pub(crate) value_bytes: usize,
    pub(crate) seconds: u64,
}

/// What such loops have achieved.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Written {
    /// Successful puts, over the time until the last answer.
    pub(crate) per_second: f64,
    /// Of the successful puts.
    pub(crate) p99_ms: f64,
    pub(crate) failed: u32,
}

/// The columns of the table, each with its decimals.
const COLUMNS: [(&str, usize); 7] = [
    ("locks lost of 6", 0),
    ("puts/s of 16", 0),
    ("puts/s of 512", 0),
    ("ratio", 2),
    ("small puts meanwhile: p99 ms", 0),
    ("of these failed", 0),
    ("back to normal, s", 1),
];

/// Measures all peers, and returns the table.
pub(crate) async fn measure(setup: &Setup, rounds: u32) -> Result<String> {
    ensure!(*APART, "start this with benches/peers/run");
    for machine in 0..setup.nodes {
        let limit =
            format!("-n machine{machine} qdisc add dev eth0 root tbf rate {RATE} burst 64kb latency 50ms");
        ensure!(Command::new("tc").args(limit.split(' ')).status()?.success(), "tc {limit}");
    }
    let mut all: Vec<_> =
        PEERS.into_iter().filter(|peer| setup.wants(*peer)).map(|it| (it, Vec::new())).collect();
    for number in 1..=rounds {
        for (peer, figures) in &mut all {
            eprintln!("round {number} of {rounds}: {}", peer.label());
            figures.push(round(&peer.start(setup, None).await?).await?);
            eprintln!("  {:.2?}", figures[figures.len() - 1]);
        }
    }
    let names = COLUMNS.map(|(name, _)| name).join(" | ");
    let mut table = format!("\n\n| | {names} |\n|---|{}", "---|".repeat(COLUMNS.len()));
    for (peer, figures) in all {
        let _ = write!(table, "\n| {} |", peer.label());
        for (at, (_, decimals)) in COLUMNS.into_iter().enumerate() {
            let _ =
                write!(table, " {:.decimals$} |", middle(&Vec::from_iter(figures.iter().map(|it| it[at]))));
        }
    }
    Ok(table)
}

async fn round(running: &Running) -> Result<[f64; COLUMNS.len()]> {
    // Each task ends when its lock is lost.
    let mut holders = JoinSet::new();
    for name in (0..LOCKS).map(|number| format!("job{number}")) {
        match running {
            Running::Etcd(etcd) => holders.spawn(etcd.hold(name).await?),
            Running::Roundtable(roundtable) => holders.spawn(roundtable.hold(&name).await?),
            _ => bail!("only Roundtable and etcd are measured"),
        };
    }
    let calm = write(running, CALM).await?;
    ensure!(calm.failed == 0 && holders.try_join_next().is_none(), "16 writers are too many already");
    let (greedy, modest) = tokio::try_join!(write(running, GREEDY), write(running, MODEST))?;
    let ended = Instant::now();
    let recovery = loop {
        let passed = ended.elapsed();
        let second = write(running, Writes { seconds: 1, ..MODEST }).await;
        if second.is_ok_and(|it| it.failed == 0 && it.p99_ms < NORMAL_MS) || passed > MAX_RECOVERY {
            break passed;
        }
    };
    let lost = std::iter::from_fn(|| holders.try_join_next()).count();
    Ok([
        f64::from(u32::try_from(lost)?),
        calm.per_second,
        greedy.per_second,
        greedy.per_second / calm.per_second,
        modest.p99_ms,
        f64::from(modest.failed),
        recovery.as_secs_f64(),
    ])
}

async fn write(running: &Running, writes: Writes) -> Result<Written> {
    match running {
        Running::Etcd(etcd) => etcd.write(writes).await,
        Running::Roundtable(roundtable) => roundtable.write(writes).await,
        _ => bail!("only Roundtable and etcd are measured"),
    }
}
