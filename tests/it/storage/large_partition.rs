//! A partition of a gigabyte: no request waits long while it is copied to other nodes, written to their disks and backed
//! up.
//!
//! ```sh
//! ROUNDTABLE_LARGE_MIB=1024 cargo test --profile dist --test it large_partition:: -- --ignored --nocapture
//! ```

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use roundtable::Client;
use tokio::task::{JoinHandle, JoinSet};

use crate::fixtures::swarm::{client_of, machine, on, settled, start, within};

const VALUE_BYTES: usize = 20_000;
const WRITERS: usize = 16;
/// For a debug build on a busy machine. A node that encodes the whole partition at once needs far more.
const LONGEST: Duration = Duration::from_millis(1_500);

/// Reads and writes until it is stopped; returns the longest time that one of them took.
struct Watcher {
    stop: Arc<AtomicBool>,
    task: JoinHandle<[Duration; 2]>,
}

impl Watcher {
    #[expect(clippy::disallowed_methods, reason = "the test measures real time")]
    fn start(client: Client) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = Arc::clone(&stop);
        let task = tokio::spawn(async move {
            let mut longest = [Duration::ZERO; 2];
            while !stopped.load(Ordering::Relaxed) {
                let began = Instant::now();
                client.put("watched", "value").await.unwrap();
                let written = Instant::now();
                client.get("watched").await.unwrap();
                longest = [longest[0].max(written - began), longest[1].max(written.elapsed())];
            }
            longest
        });
        Self { stop, task }
    }

    #[expect(clippy::print_stdout, reason = "the numbers are the result")]
    async fn end(self, what: &str) {
        self.stop.store(true, Ordering::Relaxed);
        let [put, get] = self.task.await.unwrap();
        println!("{what}: longest put {put:?}, longest get {get:?}");
        assert!(put.max(get) < LONGEST, "{what}: a put took {put:?}, a get {get:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "by hand: needs several GB of memory and disk, and a minute"]
async fn no_request_waits_for_a_large_partition() {
    let mib: usize = std::env::var("ROUNDTABLE_LARGE_MIB").map_or(1024, |text| text.parse().unwrap());
    let machine = machine();
    let builder = |name: &str| on(&machine).data_dir(machine.path().join(name)).memory_limit(16 << 30);
    let first = start(builder("a").partitions(1)).await;
    let client = client_of(&first);
    let keys = mib * 1024 * 1024 / VALUE_BYTES;
    let mut writers = JoinSet::new();
    for writer in 0..WRITERS {
        let client = client.clone();
        writers.spawn(async move {
            for key in (writer..keys).step_by(WRITERS) {
                client.put(format!("key{key}"), vec![7; VALUE_BYTES]).await.unwrap();
            }
        });
    }
    within("all keys are written", writers.join_all()).await;

    let watcher = Watcher::start(client.clone());
    let others = [start(builder("b")).await, start(builder("c")).await];
    settled(&[&first, &others[0], &others[1]], 3).await;
    watcher.end(&format!("{mib} MiB copied to two nodes")).await;

    let watcher = Watcher::start(client.clone());
    let summary = within("backup", client.backup(&mut tokio::io::sink(), |_| {})).await.unwrap();
    assert!(summary.keys >= keys as u64);
    watcher.end(&format!("{mib} MiB backed up")).await;
}
