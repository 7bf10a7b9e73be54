//! The store alone, on the disk that holds `ROUNDTABLE_BENCH_DIR` (`/var/tmp` by default): `cargo bench --bench
//! storage`.
//!
//! It writes batches of 150-byte entries to 64 partitions: first each batch waits until the one before is on disk,
//! then without waiting. At the end it reads a million entries back.

#![expect(clippy::print_stdout, reason = "a benchmark prints its results")]
#![expect(clippy::cast_precision_loss, reason = "rates need no more precision")]

use std::path::Path;
use std::time::Duration;

use roundtable::{PartitionId, SwarmId};
use roundtable_core::id::ReplicaId;
use roundtable_core::os::{micros_since_boot, process_time};
use roundtable_replication::{StoredSnapshot, Write};
use roundtable_storage::{DataDir, Event, Store, StoreConfig};
use roundtable_wire::raft::LogEntry;

const PARTITIONS: usize = 64;
const VALUE_BYTES: usize = 150;
const SWARM: SwarmId = SwarmId(1);
/// Duration of a round.
const ROUND: Duration = Duration::from_secs(3);
/// Batches in flight in the rounds that do not wait for each batch.
const AHEAD: u64 = 64;
/// Number of entries to read back.
const MANY: u64 = 1_000_000;

fn now() -> Duration {
    Duration::from_micros(micros_since_boot())
}

fn since(clock: fn() -> Duration, begin: Duration) -> Duration {
    clock().saturating_sub(begin)
}

/// The last index of each partition's log.
struct Logs {
    last: Vec<u64>,
    batch: u64,
    next: usize,
}

impl Logs {
    fn new() -> Self {
        Self { last: vec![0; PARTITIONS], batch: 0, next: 0 }
    }

    /// A batch that appends `entries` entries, each to another partition.
    fn turn(&mut self, entries: u64) -> (u64, Vec<Write>) {
        self.batch += 1;
        let writes = (0..entries).map(|_| {
            self.next = (self.next + 1) % self.last.len();
            self.last[self.next] += 1;
            let entry = LogEntry {
                term: 1,
                config: false,
                data: vec![7; VALUE_BYTES].into(),
                context: Vec::new().into(),
            };
            let (partition, replica) = named(self.next);
            Write::Append { partition, replica, first: self.last[self.next], entries: vec![entry] }
        });
        (self.batch, writes.collect())
    }

    /// Small snapshots, which the store asks for.
    fn states(&mut self, partitions: &[PartitionId]) -> (u64, Vec<Write>) {
        self.batch += 1;
        let writes = partitions.iter().map(|partition| {
            let (partition, replica) = named(partition.0 as usize);
            let index = self.last[partition.0 as usize];
            let state = StoredSnapshot { index, term: 1, header: Vec::new(), data: vec![7; 10_000] };
            Write::State { partition, replica, replaces_log: false, state }
        });
        (self.batch, writes.collect())
    }
}

fn named(partition: usize) -> (PartitionId, ReplicaId) {
    (PartitionId(u32::try_from(partition).unwrap_or(0)), ReplicaId(1))
}

/// Handles events until `batch` is on disk.
async fn persisted(store: &Store, logs: &mut Logs, batch: u64) -> u64 {
    loop {
        match store.next_event().await {
            Event::Persisted(so_far) if so_far >= batch => return so_far,
            Event::SnapshotNeeded(partitions) => {
                let (batch, writes) = logs.states(&partitions);
                store.submit(batch, writes).expect("the queue has capacity");
            }
            Event::Failed(error) => panic!("{error}"),
            _ => {}
        }
    }
}

async fn commits(dir: &Path, entries: u64, ahead: u64) {
    let dir = DataDir::open(dir).expect("a data directory");
    dir.remove_swarm(SWARM).expect("nothing is there");
    let (store, _) = Store::open(&dir, SWARM, StoreConfig::default(), |_| {}).expect("a store");
    let mut logs = Logs::new();
    let (begin, cpu) = (now(), process_time());
    let mut waits = Vec::new();
    let mut turns = 0_u64;
    let mut done = 0;
    while since(now, begin) < ROUND {
        let (batch, writes) = logs.turn(entries);
        store.submit(batch, writes).expect("the queue has capacity");
        turns += 1;
        let asked = now();
        if batch >= done + ahead {
            done = persisted(&store, &mut logs, batch + 1 - ahead).await;
            waits.push((since(now, asked)).as_micros());
        }
    }
    store.close().await.expect("all is on the disk");
    let (took, cpu) = (since(now, begin), since(process_time, cpu));
    waits.sort_unstable();
    let stats = store.stats();
    let total = turns * entries;
    println!(
        "{entries:3} entries a turn, {ahead:2} turns ahead: {:7.0} turns/s {:8.0} entries/s  wait p50 {} us p99 {} us  \
         CPU {:.1} us/turn  {:.2} syncs/turn  {:.0} bytes/entry",
        turns as f64 / took.as_secs_f64(),
        total as f64 / took.as_secs_f64(),
        waits[waits.len() / 2],
        waits[waits.len() * 99 / 100],
        cpu.as_secs_f64() * 1e6 / turns as f64,
        stats.fsyncs as f64 / turns as f64,
        stats.bytes_written as f64 / total as f64,
    );
}

async fn replay(dir: &Path) {
    let dir = DataDir::open(dir).expect("a data directory");
    dir.remove_swarm(SWARM).expect("nothing is there");
    let config = StoreConfig { log_bytes: u64::MAX, ..StoreConfig::default() };
    let (store, _) = Store::open(&dir, SWARM, config.clone(), |_| {}).expect("a store");
    let mut logs = Logs::new();
    for _ in 0..MANY / 16 {
        let (batch, writes) = logs.turn(16);
        store.submit(batch, writes).expect("the queue has capacity");
        if batch % AHEAD == 0 {
            persisted(&store, &mut logs, batch).await;
        }
    }
    store.close().await.expect("all is on the disk");
    let bytes = store.stats().log_bytes;
    drop(store);
    for _ in 0..3 {
        let (begin, cpu) = (now(), process_time());
        let (store, recovered) = Store::open(&dir, SWARM, config.clone(), |_| {}).expect("a store");
        let (took, cpu) = (since(now, begin), since(process_time, cpu));
        let entries: usize = recovered.stored.replicas.values().map(|replica| replica.entries.len()).sum();
        println!(
            "{entries} entries read back in {:.2} s, CPU {:.2} s: {:.0} MB/s",
            took.as_secs_f64(),
            cpu.as_secs_f64(),
            bytes as f64 / took.as_secs_f64() / 1e6,
        );
        drop(store);
    }
}

#[tokio::main]
async fn main() {
    let home = std::env::var_os("ROUNDTABLE_BENCH_DIR").unwrap_or_else(|| "/var/tmp".into());
    let home = tempfile::TempDir::new_in(home).expect("a directory");
    for entries in [1, 8, 64] {
        for ahead in [1, AHEAD] {
            commits(home.path(), entries, ahead).await;
        }
    }
    replay(home.path()).await;
}
