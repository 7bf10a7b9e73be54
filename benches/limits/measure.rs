//! What one run of a workload costs.

use std::fs::read_to_string;
use std::sync::mpsc::{Receiver, TryRecvError, channel};
use std::time::Duration;

use roundtable::{Client, MAX_DEADLINE};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};

use super::Result;
use super::swarm::Swarm;
use super::workloads::Workload;

/// A workload that takes longer has failed.
const TIME_LIMIT: Duration = Duration::from_secs(300);
/// The pause between two requests of the bystander.
const PAUSE: Duration = Duration::from_millis(50);
/// Linux counts CPU time in hundredths of a second.
const TICKS_PER_SECOND: f64 = 100.0;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Cost {
    cpu_s: f64,
    sent_mb: f64,
    /// How much the peak has grown.
    memory_mb: f64,
    wait_ms: u128,
}

impl Cost {
    fn so_far() -> Result<Self> {
        // The numbers after a label, up to the end of its line.
        let numbers = |file: &str, label: &str| -> Result<Vec<f64>> {
            let text = read_to_string(file)?;
            let line = text.split_once(label).and_then(|(_, rest)| rest.lines().next()).ok_or(label)?;
            Ok(line.split_whitespace().filter_map(|word| word.parse().ok()).collect())
        };
        Ok(Self {
            cpu_s: numbers("/proc/self/stat", ") ")?[10..12].iter().sum::<f64>() / TICKS_PER_SECOND,
            sent_mb: numbers("/proc/self/net/dev", "lo:")?[0] / 1e6,
            memory_mb: numbers("/proc/self/status", "VmHWM:")?[0] * 1024.0 / 1e6,
            wait_ms: 0,
        })
    }

    /// The cells of a row: each figure in full, and as a multiple of that at a tenth.
    pub(super) fn beside(&self, tenth: &Self) -> String {
        let cell = |of: fn(&Self) -> f64, unit, least| {
            format!("{:.1} {unit}, {:.1}×", of(self), of(self) / of(tenth).max(least))
        };
        let (cpu, sent, memory) = (
            cell(|it| it.cpu_s, "s", 0.01),
            cell(|it| it.sent_mb, "MB", 0.001),
            cell(|it| it.memory_mb, "MB", 1.0),
        );
        format!("{cpu} | {sent} | {memory} | {} ms", self.wait_ms)
    }
}

pub(super) async fn run(workload: &Workload, count: usize) -> Result<Cost> {
    let swarm = Swarm::start((workload.partitions)(count), count).await?;
    let (working, end) = channel();
    let (ticket, before) = (swarm.ticket.clone(), Cost::so_far()?);
    // With a runtime of its own, it waits for the swarm, and not for the workload's tasks.
    let bystander = std::thread::spawn(move || {
        tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?
            .block_on(longest_wait(ticket, end))
    });
    timeout(TIME_LIMIT, (workload.run)(&swarm, count)).await??;
    let after = Cost::so_far()?;
    drop(working);
    let wait = bystander.join().map_err(|_| "the bystander has panicked")?;
    std::mem::forget(swarm);
    Ok(Cost {
        cpu_s: after.cpu_s - before.cpu_s,
        sent_mb: after.sent_mb - before.sent_mb,
        memory_mb: after.memory_mb - before.memory_mb,
        wait_ms: wait.map_err(|error| format!("the bystander: {error}"))?.as_millis(),
    })
}

/// Puts and gets a key until the channel closes.
async fn longest_wait(ticket: String, end: Receiver<()>) -> Result<Duration> {
    let client = Client::connect(ticket).await?.with_deadline(MAX_DEADLINE).with_quorum_wait(MAX_DEADLINE);
    let mut longest = Duration::ZERO;
    while longest.is_zero() || end.try_recv() == Err(TryRecvError::Empty) {
        let began = Instant::now();
        client.put("bystander", "value").await?;
        client.get("bystander").await?;
        longest = longest.max(began.elapsed());
        sleep(PAUSE).await;
    }
    Ok(longest)
}
