//! Benchmarks Roundtable against comparable stores; see `benches/peers/run`.

mod applications;
mod bulk;
#[path = "../../../src/cli/commands/inspect/bench/day.rs"]
mod day;
mod etcd;
mod failover;
mod links;
mod load;
mod messages;
mod nats;
mod overload;
mod peer;
mod picture;
mod redis_cluster;
mod redlock;
mod resp;
mod roundtable;
mod scaling;
mod servers;
mod setup;
mod table;
mod zookeeper;

use std::process::ExitCode;

use anyhow::{Context as _, Result, bail};
use clap::Parser as _;
use tokio::signal::unix::{SignalKind, signal};

use load::{Op, Task};
use peer::Peer;
use setup::{Mode, Setup};
use table::Results;

/// Idle CPU time is small and its clock coarse: it is measured for this many times as long as a load.
const IDLE_FACTOR: u32 = 4;

// Servers are killed when the thread that started them ends. The main thread starts them, because it lives longest.
#[tokio::main]
async fn main() -> ExitCode {
    let setup = Setup::parse();
    let outcome = async {
        let mut terminate = signal(SignalKind::terminate())?;
        tokio::select! {
            outcome = run(&setup) => outcome,
            // This drops the running peer, and so kills its servers.
            _ = terminate.recv() => bail!("terminated"),
        }
    };
    match outcome.await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn run(setup: &Setup) -> Result<()> {
    if let Some(directory) = &setup.scaling {
        let curves = scaling::measure(setup).await?;
        scaling::draw(&curves, directory)?;
        print!("{}", scaling::table(&curves));
        return Ok(());
    }
    let mut results = Results::default();
    let mut report = setup.describe()?;
    if setup.links {
        println!("{report} {}", links::measure(setup, setup.rounds(Mode::Kv)).await?.trim_end());
        return Ok(());
    }
    if setup.overload {
        println!("{report}{}", overload::measure(setup, setup.rounds(Mode::Kv)).await?);
        return Ok(());
    }
    report.push_str(" CPU in seconds per 100,000 operations.\n");
    for mode in setup.modes() {
        let peers = setup.peers(mode)?;
        for round in 1..=setup.rounds(mode) {
            for peer in &peers {
                eprintln!("{mode:?}, round {round} of {}: {}", setup.rounds(mode), peer.label());
                // A peer that fails leaves dashes; the other results are still useful.
                if let Err(error) = measure(setup, mode, *peer, &mut results).await {
                    eprintln!("  failed: {error:#}");
                }
            }
        }
        if mode == Mode::Kv && !setup.no_fsyncs {
            for peer in peers.iter().filter(|peer| peer.durable()) {
                eprintln!("counting fsyncs: {}", peer.label());
                if let Err(error) = count_fsyncs(setup, *peer, &mut results).await {
                    eprintln!("  failed: {error:#}");
                }
            }
        }
        if let (Mode::Day, Some(file)) = (mode, &setup.picture) {
            let picture = picture::day(&results, &peers, &setup.clients);
            std::fs::write(file, picture).with_context(|| format!("cannot write {}", file.display()))?;
        }
        report.push('\n');
        report.push_str(&match mode {
            Mode::Kv => results.kv(&peers, &setup.clients),
            Mode::Transactions => results.transactions(&peers, setup.transaction_clients),
            Mode::RedisClients => results.redis_clients(&peers),
            Mode::Applications => results.applications(&peers),
            Mode::Queues => results.queues(&peers),
            Mode::Day => results.day(&peers, &setup.clients),
            Mode::Locks => results.locks(&peers, setup.lock_clients),
            Mode::Channels => results.channels(&peers),
            Mode::Requests => results.requests(&peers),
            Mode::Failover => results.failover(&peers),
            Mode::Idle => results.idle(&peers),
            Mode::Bulk => bulk::table(&results.bulk, &peers),
        });
        report.push('\n');
        report.push_str(&table::promises(&peers, mode));
    }
    if let Some(file) = &setup.raw {
        let json = serde_json::to_vec_pretty(&results.raw())?;
        std::fs::write(file, json).with_context(|| format!("cannot write {}", file.display()))?;
    }
    print!("{report}");
    Ok(())
}

/// One round of one peer, from its start to its end.
async fn measure(setup: &Setup, mode: Mode, peer: Peer, results: &mut Results) -> Result<()> {
    let mut setup = setup.clone();
    setup.echoes = mode == Mode::Requests;
    let mut running = peer.start(&setup, None).await?;
    let plan: Vec<(Op, usize)> = match mode {
        Mode::Kv => {
            setup.clients.iter().flat_map(|clients| [(Op::Put, *clients), (Op::Get, *clients)]).collect()
        }
        Mode::Transactions => {
            [Op::Put, Op::OneKey, Op::TwoKeys].map(|op| (op, setup.transaction_clients)).to_vec()
        }
        Mode::RedisClients => load::REDIS_LOADS.to_vec(),
        Mode::Applications => {
            applications::loads().map(|(it, clients)| (Op::Application(it), clients)).collect()
        }
        Mode::Queues => vec![(Op::Put, load::QUEUE_CLIENTS), (Op::Queue, load::QUEUE_CLIENTS)],
        Mode::Day => setup.clients.iter().map(|clients| (Op::Day, *clients)).collect(),
        Mode::Locks => vec![(Op::LockDistinct, setup.lock_clients), (Op::LockContended, setup.lock_clients)],
        Mode::Channels => messages::LOADS.to_vec(),
        Mode::Requests => {
            let in_node = (peer == Peer::Roundtable).then_some(Op::RequestInNode);
            [Op::Get, Op::Request].into_iter().chain(in_node).map(|op| (op, messages::CALLERS)).collect()
        }
        Mode::Failover => {
            let outage = running.fail().await?;
            eprintln!("  {outage:?}");
            results.add_outage(peer, outage);
            return Ok(());
        }
        Mode::Bulk => {
            let times = bulk::measure(&running, setup.many_keys()).await?;
            eprintln!("  {times:?}");
            results.bulk.push((peer, times));
            return Ok(());
        }
        Mode::Idle => {
            let idle = running.idle(IDLE_FACTOR * setup.duration(), setup.many_keys()).await?;
            eprintln!("  {idle:?}");
            results.add_idle(peer, idle);
            return Ok(());
        }
    };
    for (op, clients) in plan {
        let keys = op.keys();
        let sample = running.measure(Task { op, clients, keys, duration: setup.duration() }).await?;
        eprintln!("  {op:?}, {clients} clients: {} in {:.1} s", sample.operations, sample.seconds);
        results.add(peer, op, clients, sample);
    }
    Ok(())
}

/// Counts fsyncs in a separate pass; its rates are not shown, because counting slows it down.
async fn count_fsyncs(setup: &Setup, peer: Peer, results: &mut Results) -> Result<()> {
    let mut running = peer.start(setup, Some(&setup.strace)).await?;
    for clients in &setup.clients {
        let task = Task { op: Op::Put, clients: *clients, keys: load::KEYS, duration: setup.duration() };
        let sample = running.measure(task).await?;
        eprintln!("  {clients} clients: {:?} fsyncs, {} puts", sample.fsyncs, sample.operations);
        results.add_traced(peer, *clients, sample);
    }
    Ok(())
}
