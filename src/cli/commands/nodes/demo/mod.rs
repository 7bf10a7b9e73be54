//! `demo`: shows a swarm at work on this machine, and what it does when a node crashes.
//!
//! Each line says what has just happened: the nodes are processes of this program ([`member`]), and the crash is a
//! `kill -9`. The swarm is in memory and has a name of its own, so no other swarm of the user is touched.

mod commands;
mod member;

use std::time::Duration;

use clap::{ArgMatches, Args};
use futures::{StreamExt as _, stream};
use tokio::time::{Instant, sleep, timeout};

use crate::commands::Command;
use crate::connect::{Client, Session, Target, connect};
use crate::local::signals::{self, Signals};
use crate::output::exit::Failure;
use crate::output::render::{Output, note, write_line};
use member::Member;
use roundtable_client::health::{HealthReport, HealthScope};
use roundtable_client::layout::Layout;
use roundtable_client::report::units::duration;
use roundtable_client::report::view::leads;
use roundtable_client::{Lock, LockError};
use roundtable_core::id::NodeId;
use roundtable_net::future::{ALL_AT_ONCE, join_all};
use roundtable_net::rendezvous::running_here;
use roundtable_state_machine::MAX_DEADLINE;
use roundtable_wire::SwarmView;

/// The swarm's name, also in the commands that are printed.
const SWARM: &str = "demo";
/// The key that is written and read first.
const GREETING: &str = "greeting";
/// The lock that is held during the crash.
const LOCK: &str = "printer";
/// Its lease: longer than other nodes need to take over, even on a slow machine.
const LEASE: Duration = Duration::from_secs(60);
/// Keys that are written while a node crashes.
const ORDERS: usize = 1000;
/// Writes and reads in flight.
const IN_FLIGHT: usize = 16;
/// How long the nodes may take to copy every key to three of them.
const COPY_LIMIT: Duration = Duration::from_secs(120);
/// Pause between two checks of that.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Pause in which a person reads the lines so far.
const READING: Duration = Duration::from_millis(1200);

/// Show a swarm surviving a crash, on this machine
#[derive(Debug, Args)]
#[command(after_help = "\
The demo saves no data, and its nodes stop when it exits. Its swarm is called `demo`, and it doesn't touch your own \
swarms.")]
pub(crate) struct Demo {
    /// Number of nodes, 3 to 16
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u8).range(3..=16))]
    nodes: u8,
    /// Stop the nodes and exit after the crash, instead of waiting for Ctrl-C
    #[arg(long)]
    once: bool,
    /// Be one of the nodes, until standard input ends
    #[arg(long, hide = true)]
    member: bool,
}

impl Command for Demo {
    fn check(&self, matches: &ArgMatches) -> Result<(), String> {
        Target::refuse_options(matches, &["server", "swarm", "secret_file"], "the demo")
    }

    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        if self.member {
            return member::run(target).await;
        }
        let mut signals = Signals::new()?;
        let target = target.here(SWARM);
        let mut members = Vec::new();
        let shown = tokio::select! {
            shown = self.show(&target, output, &mut members) => shown,
            // A script must not take an unfinished demo for a success.
            _ = signals.next() => if self.once { signals::check() } else { Ok(()) },
        };
        join_all(ALL_AT_ONCE, members.into_iter().map(Member::end)).await;
        shown?;
        note("\nThe demo and its nodes have ended.");
        if self.once {
            write_line("Next, start a swarm of your own: see \"Quick start\" in README.md.")?;
        }
        Ok(())
    }
}

impl Demo {
    /// Runs the demo, then waits for Ctrl-C unless it runs `--once`.
    async fn show(&self, target: &Target, output: Output, members: &mut Vec<Member>) -> Result<(), Failure> {
        let heading = async |text: &str| {
            if output.terminal {
                sleep(READING).await;
            }
            write_line(&format!("\n{}", output.bold(text)))
        };
        if !running_here(target.runtime_dir.as_deref(), SWARM).is_empty() {
            return Err(Failure::other(format!(
                "a swarm called `{SWARM}` runs on this machine already: end it first, with Ctrl-C in its terminal"
            )));
        }
        write_line(&format!(
            "This demo starts {} nodes on this machine, and crashes one of them.",
            self.nodes
        ))?;

        write_line(&format!("\n{}", output.bold("Start")))?;
        start(self.nodes, target, members).await?;
        let sessions = (connect(target).await?, connect(target).await?);
        let first = with_max_deadline(&sessions.0);
        let second = with_max_deadline(&sessions.1);
        copied(&first).await?;
        write_line("  every key is on 3 nodes now, so any one node may crash")?;

        heading("Write and read").await?;
        greet(&first, &second).await?;

        heading("Lock").await?;
        let guard = first.lock(LOCK).lease(LEASE).acquire().await?;
        let contender = second.lock(LOCK);
        refused(&contender).await?;
        write_line(&format!("  one client holds the lock `{LOCK}`; another asked for it and was refused"))?;

        heading("Crash").await?;
        // Leadership may have moved meanwhile.
        let (victim, share) = leader_of(LOCK, &copied(&first).await?)?;
        let Some(victim) = members.iter_mut().find(|member| member.node == victim) else {
            return Err(Failure::other("a node that is not of this demo has joined its swarm"));
        };
        let longest = write_orders(&first, victim).await?;
        write_line(&format!(
            "  killed {}, which managed the lock and {share}% of the keys, during {ORDERS} writes",
            victim.name
        ))?;
        write_line(&format!(
            "  other nodes took over: no write failed, the longest waited {}",
            duration(longest)
        ))?;
        read_orders(&with_max_deadline(&connect(target).await?)).await?;
        write_line(&format!("  a new client read all {ORDERS} keys: nothing is lost"))?;
        refused(&contender).await?;
        if !guard.is_held() {
            return Err(LockError::Lost.into());
        }
        write_line("  the lock is still held by the first client; the other was refused again")?;
        guard.release().await?;
        if self.once {
            return Ok(());
        }

        heading("Now you, in another terminal").await?;
        for command in commands::next(target)? {
            write_line(&format!("  {command}"))?;
        }
        write_line("The last command adds a node in place of the one that crashed.")?;
        write_line("\nCtrl-C ends the demo and its nodes. Nothing is kept.")?;
        std::future::pending().await
    }
}

/// A client that waits as long as a slow machine needs.
fn with_max_deadline(session: &Session) -> Client {
    session.client.with_deadline(MAX_DEADLINE).with_quorum_wait(MAX_DEADLINE)
}

/// Starts the nodes one after the other, so that each finds those before it.
async fn start(nodes: u8, target: &Target, members: &mut Vec<Member>) -> Result<(), Failure> {
    for number in 1..=nodes {
        let started = Instant::now();
        let member = Member::start(format!("node {number}"), target).await?;
        let what = if number == 1 { "created a swarm" } else { "found the swarm and joined it" };
        write_line(&format!(
            "  {} (process {}) {what} after {}",
            member.name,
            member.process,
            duration(started.elapsed())
        ))?;
        members.push(member);
    }
    Ok(())
}

/// Waits until all keys are on enough nodes that any one may crash; returns the view of the swarm at that time.
async fn copied(client: &Client) -> Result<SwarmView, Failure> {
    let copied = async {
        loop {
            let view = client.view().await?;
            let all_led = view.leaders.iter().all(Option::is_some);
            if all_led
                && HealthReport::look(client, view.clone(), HealthScope::Replication)
                    .await
                    .health()
                    .node
                    .at_once()
                    > 0
            {
                return Ok(view);
            }
            sleep(POLL_INTERVAL).await;
        }
    };
    timeout(COPY_LIMIT, copied).await.unwrap_or_else(|_| {
        let limit = duration(COPY_LIMIT);
        Err(Failure::other(format!("the nodes did not copy the keys to each other within {limit}")))
    })
}

async fn greet(writer: &Client, reader: &Client) -> Result<(), Failure> {
    let sent = Instant::now();
    writer.put(GREETING, "hello").await?;
    write_line(&format!(
        "  put {GREETING} hello: a majority of its nodes had it after {}",
        duration(sent.elapsed())
    ))?;
    let Some(entry) = reader.get(GREETING).await? else { return Err(lost(GREETING)) };
    write_line(&format!("  get {GREETING}, by another client: {}", String::from_utf8_lossy(&entry.value)))?;
    Ok(())
}

/// Asks for a lock that another client holds.
async fn refused(lock: &Lock) -> Result<(), Failure> {
    match lock.try_acquire().await {
        Err(LockError::NotAcquired { .. }) => Ok(()),
        Err(error) => Err(error.into()),
        Ok(_) => Err(Failure::other("two clients hold the same lock: this is a bug, please report it")),
    }
}

/// The node that leads a lock's partition, and its share of all partitions in percent.
fn leader_of(lock: &str, view: &SwarmView) -> Result<(NodeId, usize), Failure> {
    let partition = Layout::default()
        .ring(view)
        .and_then(|ring| usize::try_from(ring.partition_of(view.swarm.placed_by(lock.as_bytes())).0).ok());
    let leader = partition.and_then(|partition| view.leaders.get(partition).copied().flatten());
    let leader = leader.ok_or_else(|| Failure::other("the node's view of the swarm is damaged"))?;
    let led = leads(view).get(&leader).copied().unwrap_or(0);
    Ok((leader, 100 * led / view.leaders.len()))
}

fn order(number: usize) -> String {
    format!("order/{number}")
}

/// Writes all orders, and kills the node when half of them are acknowledged. Returns how long the slowest of the others
/// took.
async fn write_orders(client: &Client, victim: &mut Member) -> Result<Duration, Failure> {
    let write = async |number: usize| {
        let sent = Instant::now();
        client.put(order(number), number.to_string()).await.map(|_| sent.elapsed())
    };
    let mut writes = std::pin::pin!(stream::iter(1..=ORDERS).map(write).buffer_unordered(IN_FLIGHT));
    let mut longest = Duration::ZERO;
    for acknowledged in 1..=ORDERS {
        let Some(took) = writes.next().await else { break };
        longest = longest.max(took?);
        if acknowledged == ORDERS / 2 {
            victim.kill().await?;
            longest = Duration::ZERO;
        }
    }
    Ok(longest)
}

/// Reads all orders; each must be as it was written.
async fn read_orders(client: &Client) -> Result<(), Failure> {
    let read = async |number: usize| {
        let entry = client.get(order(number)).await?;
        let intact = entry.is_some_and(|entry| entry.value == number.to_string().into_bytes());
        if intact { Ok(()) } else { Err(lost(&order(number))) }
    };
    let mut reads = std::pin::pin!(stream::iter(1..=ORDERS).map(read).buffer_unordered(IN_FLIGHT));
    while let Some(read) = reads.next().await {
        read?;
    }
    Ok(())
}

fn lost(key: &str) -> Failure {
    Failure::other(format!("the acknowledged write of `{key}` is lost: this is a bug, please report it"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::parsed;
    use roundtable_client::report::testing::view;

    #[test]
    fn the_demo_touches_no_other_swarm() {
        for line in ["--swarm default", "--server 10.0.0.5:7400", "--secret-file f"] {
            assert!(parsed::<Demo>(line).expect_err(line).contains("of its own"), "{line}");
        }
        assert_eq!(parsed::<Demo>("").expect("valid").nodes, 3);
    }

    #[test]
    fn with_fewer_than_three_nodes_a_crash_would_lose_something() {
        assert!(parsed::<Demo>("--nodes 2").expect_err("too few").contains("3..=16"));
    }

    #[test]
    fn the_node_that_is_killed_manages_the_lock() {
        let view = view(3);
        let (leader, share) = leader_of(LOCK, &view).expect("led");
        assert!(view.members.iter().any(|member| member.node == leader));
        assert!((20..=45).contains(&share), "{share}");
    }
}
