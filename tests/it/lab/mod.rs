//! The lab: real processes on real networks, tested as users and attackers would.
//!
//! Nodes are processes of the `roundtable` binary; their machines are network namespaces on one bridge, which the
//! [`Lab`] creates, cuts, heals and removes. Clients under load are processes too ([`load`]), and record what
//! they see; [`judge`] decides whether it was correct. Without network namespaces, the tests that need them are
//! skipped, with a line that says so.
//!
//! Correctness is always asserted. Times are asserted with a generous margin, and against their limits themselves with
//! `ROUNDTABLE_LAB_STRICT=1`, which `.ci/long` sets through `benches/lab.sh`.
//! `ROUNDTABLE_LAB_ROUNDS` sets how often tests repeat their rounds.

mod access;
mod addresses;
mod backup;
mod bank;
mod bounds;
mod browser;
mod cache;
mod chaos;
mod chat;
mod command;
mod crash;
mod cut;
mod discovery;
mod doctor;
mod documents;
mod durable;
mod endings;
mod faults;
mod guide;
mod holders;
mod hostile;
mod invite;
mod judge;
mod keys;
mod legacy;
mod load;
mod locks;
mod machines;
mod members;
mod memory;
mod monitoring;
mod movement;
mod names;
mod network;
mod offers;
mod on_call;
mod output;
mod overload;
mod page;
mod process;
mod programs;
mod readme;
mod recovery;
mod registry;
mod rivals;
mod script;
mod sentinel;
mod service;
mod settings;
mod shards;
mod start;
mod swarms;
#[cfg(feature = "tls")]
mod tls;
mod turn;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::File;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;
use rustix::time::{ClockId, clock_gettime};
use serde_json::Value;
use tempfile::TempDir;

use super::program::{PROGRAM, THREADS, isolated, threads_of};
use super::skip::skip;
use memory::MemoryGroup;
use network::{Network, address};
use process::Process;
use turn::{Turn, turn};

/// Time limit of every step, for a slow machine with other work; not a wait.
const LIMIT: Duration = Duration::from_secs(300);
/// The shortest pause between checks of a condition.
const LOOK_EVERY: Duration = Duration::from_millis(10);
/// The longest pause between checks of a condition.
const LONGEST_PAUSE: Duration = Duration::from_secs(1);
/// The round trip between two hosts, as on an ordinary network.
const ROUND_TRIP: Duration = Duration::from_millis(1);
/// The port on which a node listens by default, if it is free.
const PORT: u16 = 7400;

/// The monotonic clock of this machine: the same in all processes.
fn now() -> Duration {
    let time = clock_gettime(ClockId::Monotonic);
    Duration::new(
        u64::try_from(time.tv_sec).expect("after the start"),
        u32::try_from(time.tv_nsec).expect("below 1e9"),
    )
}

/// Time since `moment`.
fn since(moment: Duration) -> Duration {
    now().saturating_sub(moment)
}

/// Polls until the condition is met.
fn within<T>(limit: Duration, what: &str, mut condition: impl FnMut() -> Option<T>) -> T {
    let began = now();
    loop {
        let looked = now();
        if let Some(found) = condition() {
            return found;
        }
        assert!(since(began) < limit, "not within {limit:?}: {what}");
        pause_after_check(since(looked), since(began));
    }
}

/// A check that runs commands takes processor time from the nodes, so a long wait repeats it less often.
fn pause_after_check(took: Duration, waited: Duration) {
    let pause = if is_strict() { LOOK_EVERY } else { (took * 5).min(waited / 4) };
    std::thread::sleep(pause.clamp(LOOK_EVERY, LONGEST_PAUSE));
}

/// Whether measured times must be within their limits.
fn is_strict() -> bool {
    setting("ROUNDTABLE_LAB_STRICT").is_some()
}

/// Prints a result. The harness shows it if the test fails, or with `--nocapture`.
fn say(text: &str) {
    eprintln!("lab: {text}");
}

fn setting(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// How often a test repeats its rounds.
fn rounds(default: usize) -> usize {
    setting("ROUNDTABLE_LAB_ROUNDS").map_or(default, |rounds| rounds.parse().expect("a number of rounds"))
}

/// Prints a measured time, and asserts its limit. Unless the lab is strict, the program may be unoptimised and the
/// machine busy, so it gets twenty times as long, and at least 20 s.
fn measured(what: &str, took: Duration, limit: Duration) {
    say(&format!("{what}: {:.3} s (limit {:.1} s)", took.as_secs_f64(), limit.as_secs_f64()));
    let limit = if is_strict() { limit } else { limit.max(Duration::from_secs(1)) * 20 };
    assert!(took <= limit, "{what} took {took:?}, the limit is {limit:?}");
}

/// The result of a command.
#[derive(Debug)]
struct Said {
    code: Option<i32>,
    out: String,
    err: String,
    took: Duration,
}

/// One machine of the lab, or this machine.
#[derive(Debug)]
struct Host {
    namespace: Option<String>,
    runtime_dir: PathBuf,
    /// Where nodes keep their data if nothing is said.
    state_dir: PathBuf,
    /// The `--threads` of its processes. Nodes that share a host have their own.
    threads: &'static str,
}

/// Nodes on their machines.
#[derive(Debug)]
struct Lab {
    // In drop order: processes before their network, the lock on the machine last.
    nodes: BTreeMap<usize, Process>,
    ended: Vec<Process>,
    /// The flags of the last start of each node.
    flags: BTreeMap<usize, Vec<String>>,
    /// Additional environment variables of a node.
    environment: BTreeMap<usize, Vec<(&'static str, OsString)>>,
    /// The binary of a node, where it is not the one under test.
    programs: BTreeMap<usize, PathBuf>,
    /// How many seconds the clocks of a node are ahead of this machine's.
    clocks: BTreeMap<usize, u64>,
    /// Memory limits of nodes, where they are lower than the machine's memory.
    memory: BTreeMap<usize, MemoryGroup>,
    /// The boot ids of nodes that seem to run on another machine than this one.
    boots: BTreeMap<usize, PathBuf>,
    hosts: Vec<Host>,
    network: Option<Network>,
    directory: TempDir,
    _turn: Option<Turn>,
}

impl Lab {
    /// `nodes` machines on one bridge, each with its own user: node `i` runs on host `i`. Two more hosts,
    /// [`Lab::client_hosts`], are for clients. `None` if that is not possible here.
    fn bridge(nodes: usize) -> Option<Self> {
        Self::apart(nodes, ROUND_TRIP)
    }

    /// As [`Lab::bridge`], with this round trip between any two hosts.
    fn apart(nodes: usize, round_trip: Duration) -> Option<Self> {
        let turn = turn();
        if let Some(missing) = Network::missing() {
            skip(&missing);
            return None;
        }
        Some(Self::on(Some(Network::bridge(nodes + 2, round_trip)), nodes + 2, turn))
    }

    /// One machine without any network: all nodes run on host 0. `None` if that is not possible here.
    fn machine_without_network() -> Option<Self> {
        let turn = turn();
        if let Some(missing) = Network::missing() {
            skip(&missing);
            return None;
        }
        Some(Self::on(Some(Network::loopback()), 1, turn))
    }

    /// This machine, with a separate runtime directory: all nodes run on host 0.
    fn this_machine() -> Self {
        Self::on(None, 1, turn())
    }

    fn on(network: Option<Network>, hosts: usize, turn: Option<Turn>) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let host = |host: usize| Host {
            namespace: network.as_ref().map(|network| network.host(host)),
            runtime_dir: directory.path().join(format!("run{host}")),
            state_dir: directory.path().join(format!("state{host}")),
            threads: threads_of(host),
        };
        let hosts = (0..hosts).map(host).collect();
        Self {
            nodes: BTreeMap::new(),
            ended: Vec::new(),
            flags: BTreeMap::new(),
            environment: BTreeMap::new(),
            programs: BTreeMap::new(),
            clocks: BTreeMap::new(),
            memory: BTreeMap::new(),
            boots: BTreeMap::new(),
            hosts,
            network,
            directory,
            _turn: turn,
        }
    }

    /// The two hosts without a node.
    fn client_hosts(&self) -> [usize; 2] {
        [self.hosts.len() - 2, self.hosts.len() - 1]
    }

    fn host_of(&self, node: usize) -> usize {
        if self.hosts.len() == 1 { 0 } else { node }
    }

    /// A command that runs on a host as its user.
    fn command(&self, host: usize, program: &Path) -> Command {
        let host = &self.hosts[host];
        let mut command = match &host.namespace {
            Some(namespace) => {
                let mut command = isolated("ip", &host.state_dir);
                command.args(["netns", "exec", namespace]).arg(program);
                command
            }
            None => isolated(program, &host.state_dir),
        };
        command
            .env("ROUNDTABLE_RUNTIME_DIR", &host.runtime_dir)
            .env(THREADS, host.threads)
            .env("NO_COLOR", "1");
        if let Some(log) = setting("ROUNDTABLE_LOG") {
            command.env("ROUNDTABLE_LOG", log);
        }
        command
    }

    fn roundtable(&self, host: usize) -> Command {
        self.command(host, Path::new(&binary()))
    }

    /// The program of a node: in a time namespace, if its clocks are not this machine's; in a control group, if its
    /// memory is limited.
    fn node_command(&self, node: usize) -> Command {
        let host = self.host_of(node);
        if let Some(program) = self.programs.get(&node) {
            return self.command(host, program);
        }
        if let Some(group) = self.memory.get(&node) {
            let mut command = self.command(host, Path::new("sh"));
            command.args(["-c", "echo $$ > \"$0\" && exec \"$@\""]).arg(group.processes()).arg(binary());
            return command;
        }
        if let Some(boot) = self.boots.get(&node) {
            let mut command = self.command(host, Path::new("unshare"));
            let script = "mount --bind \"$0\" /proc/sys/kernel/random/boot_id && exec \"$@\"";
            command.args(["--mount", "sh", "-c", script]).arg(boot).arg(binary());
            return command;
        }
        let Some(ahead) = self.clocks.get(&node) else { return self.roundtable(host) };
        let mut command = self.command(host, Path::new("unshare"));
        let ahead = ahead.to_string();
        command.args(["-T", "--monotonic", &ahead, "--boottime", &ahead, "--"]).arg(binary());
        command
    }

    /// The path of a file in the lab's directory.
    fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Starts node `i` with these flags, in memory unless they name a directory. Does not wait for anything.
    fn up(&mut self, node: usize, flags: &[&str]) {
        let memory: &[&str] = if flags.contains(&"--data-dir") { &[] } else { &["--in-memory"] };
        self.up_with(node, &[flags, memory].concat());
    }

    fn up_all(&mut self, nodes: Range<usize>, flags: &[&str]) {
        nodes.for_each(|node| self.up(node, flags));
    }

    /// Starts node `i`, and waits until it is in a swarm.
    fn up_ready(&mut self, node: usize, flags: &[&str]) {
        self.up(node, flags);
        self.ready(node);
    }

    /// Starts node `i` with exactly these flags, without waiting for anything.
    fn up_with(&mut self, node: usize, flags: &[&str]) {
        assert!(!self.nodes.contains_key(&node), "node {node} runs");
        let mut command = self.node_command(node);
        command.arg("up").args(flags).env(THREADS, threads_of(node));
        self.flags.insert(node, flags.iter().map(ToString::to_string).collect());
        command.envs(self.environment.get(&node).into_iter().flatten().map(|(name, value)| (name, value)));
        let output = self.file(&format!("node{node}-{}.log", self.ended.len()));
        self.nodes.insert(node, Process::spawn(command, &output));
    }

    /// Waits until node `i` is in a swarm; returns the time since its start.
    fn ready(&mut self, node: usize) -> Duration {
        let node = self.node(node);
        within(LIMIT, "the node has a swarm", || {
            let output = node.output();
            ["created the swarm", "joined the swarm", "back in the swarm"]
                .iter()
                .any(|text| output.contains(text))
                .then_some(())
        });
        since(node.started)
    }

    fn node(&mut self, node: usize) -> &mut Process {
        self.nodes.get_mut(&node).unwrap_or_else(|| panic!("node {node} does not run"))
    }

    /// Waits until node `i` has written this; returns the line.
    fn says(&mut self, node: usize, text: &str) -> String {
        self.node(node).says(text, LIMIT)
    }

    /// The id of node `i`.
    fn id(&mut self, node: usize) -> String {
        let line = self.says(node, " listens on ");
        line.split(' ').nth(1).expect("node ID listens on").to_owned()
    }

    /// `kill -9`.
    fn kill(&mut self, node: usize) {
        let mut process = self.nodes.remove(&node).expect("it runs");
        process.signal(Signal::KILL);
        process.ended(LIMIT);
        self.ended.push(process);
    }

    /// `kill -9` of all nodes at the same time.
    fn kill_all(&mut self) {
        for process in self.nodes.values() {
            process.signal(Signal::KILL);
        }
        for (_, mut process) in std::mem::take(&mut self.nodes) {
            process.ended(LIMIT);
            self.ended.push(process);
        }
    }

    /// Tells node `i` to leave, as Ctrl-C and a service manager do, and waits until it has.
    fn terminate(&mut self, node: usize) {
        // A node that has only just started does not handle signals yet.
        self.ready(node);
        let mut process = self.nodes.remove(&node).expect("it runs");
        process.signal(Signal::TERM);
        let status = process.ended(LIMIT);
        self.ended.push(process);
        assert!(status.success(), "node {node} left with {status}");
    }

    /// Waits until node `i`, which was told to leave, has ended successfully.
    fn gone(&mut self, node: usize) {
        let mut process = self.nodes.remove(&node).expect("it runs");
        let status = process.ended(LIMIT);
        self.ended.push(process);
        assert!(status.success(), "node {node} left with {status}");
    }

    /// Pauses the process of node `i`, like a suspended laptop.
    fn pause(&mut self, node: usize) {
        self.node(node).signal(Signal::STOP);
    }

    /// Resumes the process.
    fn resume(&mut self, node: usize) {
        self.node(node).signal(Signal::CONT);
    }

    fn network(&self) -> &Network {
        self.network.as_ref().expect("a lab with a network")
    }

    /// Cuts all traffic between these hosts and those.
    fn cut(&self, these: &[usize], those: &[usize]) {
        self.network().cut_one_way(these, those);
        self.network().cut_one_way(those, these);
    }

    /// Cuts all traffic from these hosts to those.
    fn cut_one_way(&self, from: &[usize], to: &[usize]) {
        self.network().cut_one_way(from, to);
    }

    /// Drops `percent` percent of the packets from and to these hosts.
    fn lose(&self, hosts: &[usize], percent: u32) {
        self.network().lose(hosts, percent);
    }

    /// Removes all cuts and losses.
    fn heal(&self) {
        self.network().heal();
    }

    /// Runs a command on a host.
    fn cli(&self, host: usize, words: &[&str]) -> Said {
        let mut command = self.roundtable(host);
        command.args(words);
        Self::said(command)
    }

    /// Runs `put` on a host, with the content of a file.
    fn put_file(&self, host: usize, key: &str, file: &Path) -> Said {
        let mut command = self.roundtable(host);
        command.args(["put", key, "-"]).stdin(File::open(file).expect("a file"));
        Self::said(command)
    }

    /// Runs a command to its end.
    fn said(mut command: Command) -> Said {
        let started = now();
        let output = command.output().expect("the binary runs");
        Said {
            code: output.status.code(),
            out: String::from_utf8_lossy(&output.stdout).into_owned(),
            err: String::from_utf8_lossy(&output.stderr).into_owned(),
            took: since(started),
        }
    }

    /// `put` on the host of node `i`; must succeed.
    fn put(&self, node: usize, key: &str, value: &str) -> Said {
        let said = self.cli(self.host_of(node), &["put", key, value]);
        assert_eq!(said.code, Some(0), "{said:?}");
        said
    }

    /// `get` on the host of node `i`; must succeed.
    fn get(&self, node: usize, key: &str) -> String {
        let said = self.cli(self.host_of(node), &["get", key]);
        assert_eq!(said.code, Some(0), "{said:?}");
        said.out
    }

    /// A command's answer as JSON; `None` if it failed.
    fn json(&self, host: usize, words: &[&str]) -> Option<Value> {
        let said = self.cli(host, &[words, &["--format", "json", "--timeout", "20s"]].concat());
        // `status` answers even if its exit code reports a partition without quorum.
        serde_json::from_str(&said.out).ok()
    }

    /// The members of the swarm, as node `i` sees them; `None` if it does not answer.
    fn members(&self, node: usize) -> Option<Members> {
        let view = self.json(self.host_of(node), &["members"])?;
        let members = view["members"].as_array()?.iter().filter_map(|member| {
            let text = |name: &str| member[name].as_str().map(str::to_owned);
            let member = Member {
                state: text("state")?,
                weight: u32::try_from(member["weight"].as_u64()?).ok()?,
                on_ring: member["on_ring"].as_bool()?,
            };
            Some((text("node")?, member))
        });
        Some(Members { swarm: view["swarm"].as_str()?.to_owned(), members: members.collect() })
    }

    /// Waits until all nodes agree that exactly the running nodes are members.
    fn agreed(&mut self, limit: Duration) {
        let nodes: Vec<usize> = self.nodes.keys().copied().collect();
        let mut ids: Vec<String> = nodes.iter().map(|&node| self.id(node)).collect();
        ids.sort();
        let began = now();
        loop {
            let looked = now();
            // Ask all at once, so that one late answer does not make the others look late.
            let views: Vec<Option<Members>> = std::thread::scope(|scope| {
                let asked: Vec<_> = nodes
                    .iter()
                    .map(|&node| {
                        scope.spawn({
                            let lab = &*self;
                            move || lab.members(node)
                        })
                    })
                    .collect();
                asked.into_iter().map(|asked| asked.join().expect("asked")).collect()
            });
            let swarm = views.first().and_then(|view| Some(view.as_ref()?.swarm.clone()));
            let agree = views.iter().flatten().filter(|view| {
                let alive = view.members.iter().filter(|(_, member)| member.state == "alive");
                let mut alive: Vec<&String> = alive.map(|(id, _)| id).collect();
                alive.sort();
                let placed = view.members.iter().filter(|(_, member)| member.on_ring).count();
                Some(&view.swarm) == swarm.as_ref() && alive.iter().copied().eq(&ids) && placed == ids.len()
            });
            if agree.count() == nodes.len() {
                return;
            }
            assert!(since(began) < limit, "no one view within {limit:?}: {views:#?}");
            pause_after_check(since(looked), since(began));
        }
    }

    /// Waits until all nodes agree on the members, and every partition has its replicas and a leader.
    fn settled(&mut self) {
        self.agreed(LIMIT);
        let nodes: Vec<usize> = self.nodes.keys().copied().collect();
        let replicas = nodes.len().min(roundtable::node::REPLICAS);
        let ids: Vec<(usize, String)> = nodes.iter().map(|&node| (node, self.id(node))).collect();
        let dead_votes = |replica: &Value| {
            let voters = replica["voters"].as_array().map_or(&[][..], Vec::as_slice);
            voters.len() == 3 && ids.iter().all(|(_, id)| voters.iter().any(|voter| voter == id))
        };
        within(LIMIT, "every partition has all its replicas and a leader", || {
            ids.iter()
                .all(|(node, id)| {
                    let Some(status) = self.json(self.host_of(*node), &["status", id]) else { return false };
                    let Some(held) = status["replicas"].as_array() else { return false };
                    let whole = |replica: &Value| {
                        let count = |name: &str| replica[name].as_array().map(Vec::len);
                        // Two nodes wait for a dead third one.
                        (count("voters") == Some(replicas) || replicas == 2 && dead_votes(replica))
                            && count("learners") == Some(0)
                            && replica["leader"].is_string()
                    };
                    if held.is_empty() { self.share(*node, id) == Some(0) } else { held.iter().all(whole) }
                })
                .then_some(())
        });
    }

    /// How many replicas the ring gives node `i`. With few partitions, it may give it none.
    fn share(&self, node: usize, id: &str) -> Option<u64> {
        let ring = self.json(self.host_of(node), &["ring"])?;
        ring["members"].as_array()?.iter().find(|member| member["node"] == id)?["holds"].as_u64()
    }

    /// Starts the nodes `0..n` of an open swarm at once, and waits until every partition has its replicas.
    fn open_swarm(nodes: usize, hosts: usize) -> Option<Self> {
        let mut lab = Self::bridge(hosts)?;
        lab.up_all(0..nodes, &["--lan", "--open"]);
        lab.settled();
        Some(lab)
    }

    /// The addresses of the running nodes.
    fn addresses(&self) -> Vec<String> {
        self.nodes.keys().map(|&node| format!("{}:{PORT}", address(node))).collect()
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        if std::thread::panicking() {
            say(&format!(
                "{THREADS} was {} for even hosts and nodes, and {} for odd ones",
                threads_of(0),
                threads_of(1)
            ));
            for (number, process) in self.ended.iter().enumerate() {
                say(&format!("-- output of ended process {number} --\n{}", process.output()));
            }
            for (number, process) in &self.nodes {
                say(&format!("-- output of node {number} --\n{}", process.output()));
            }
        }
    }
}

/// The program under test.
fn binary() -> String {
    setting("ROUNDTABLE_LAB_BIN").unwrap_or_else(|| PROGRAM.to_owned())
}

/// Whether processes can have their own clocks here.
fn has_time_namespaces() -> bool {
    let probe = Command::new("unshare").args(["-T", "--boottime", "1", "--", "true"]).output();
    probe.is_ok_and(|output| output.status.success())
}

/// A member as another sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Member {
    state: String,
    weight: u32,
    on_ring: bool,
}

/// A node's view of its swarm.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Members {
    swarm: String,
    members: BTreeMap<String, Member>,
}
