//! The faults of nodes and links, which any workload can meet.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::{LIMIT, Lab, now, say, setting, since, within};

/// A packet that waits longer at a slow link is dropped.
const SLOW_WAIT_MS: u32 = 400;
/// The client of [`Fault::Overload`].
const GREEDY: &str = "bench --clients 256 --value-size 100000 --keys 32 --seconds 600";

/// A node that a fault ends starts again with the same flags: as a new node, if its data was in memory.
#[derive(Debug)]
pub(super) enum Fault {
    Kill(usize),
    KillAll,
    /// The node stops in order. In memory, it leaves.
    Stop(usize),
    Pause(usize),
    /// Nothing passes between these hosts and those.
    Cut(Vec<usize>, Vec<usize>),
    /// Nothing passes from these hosts to those.
    CutOneWay(Vec<usize>, Vec<usize>),
    /// These hosts lose so many percent of their packets.
    Lose(Vec<usize>, u32),
    /// Only so many kbit/s pass to this host.
    Slow(usize, u32),
    /// Only so many kbit/s pass to each node, and a client writes far more.
    Overload(u32),
}

impl Fault {
    /// Any fault that the data survives. Those of the network may hit the clients, too.
    pub(super) fn random(lab: &Lab, rng: &mut StdRng) -> Self {
        let node = rng.random_range(0..lab.nodes.len());
        let mut some: Vec<usize> = (0..lab.hosts.len()).collect();
        some.shuffle(rng);
        let others = some.split_off(rng.random_range(1..some.len()));
        match rng.random_range(0..if lab.is_in_memory() { 8 } else { 9 }) {
            0 => Self::Kill(node),
            1 => Self::Stop(node),
            2 => Self::Pause(node),
            3 => Self::Cut(some, others),
            4 => Self::CutOneWay(some, others),
            5 => Self::Lose(some, rng.random_range(1..=20)),
            6 => Self::Slow(node, rng.random_range(200..2_000)),
            7 => Self::Overload(rng.random_range(8_000..40_000)),
            _ => Self::KillAll,
        }
    }
}

impl Lab {
    /// Lets a fault last for this time. Returns how many packets it has dropped or delayed.
    pub(super) fn suffer(&mut self, fault: &Fault, lasts: Duration) -> u64 {
        self.suffer_while(fault, |_| pass(lasts))
    }

    /// As [`Lab::suffer`], until `meanwhile` returns.
    pub(super) fn suffer_while(&mut self, fault: &Fault, meanwhile: impl FnOnce(&Self)) -> u64 {
        if matches!(fault, Fault::Kill(_)) && self.is_in_memory() {
            // Two of three replicas that are killed lose their data, as documented.
            self.settled();
        }
        say(&format!("{:.1?}: {fault:?}", now()));
        let running: Vec<usize> = self.nodes.keys().copied().collect();
        match fault {
            Fault::Kill(node) => self.kill(*node),
            Fault::KillAll => self.kill_all(),
            Fault::Stop(node) => self.terminate(*node),
            Fault::Pause(node) => self.pause(*node),
            Fault::Cut(these, those) => self.cut(these, those),
            Fault::CutOneWay(from, to) => self.cut_one_way(from, to),
            Fault::Lose(hosts, percent) => self.lose(hosts, *percent),
            Fault::Slow(host, kbit) => self.network().slow(*host, *kbit, SLOW_WAIT_MS),
            Fault::Overload(kbit) => running.iter().for_each(|node| self.network().slow(*node, *kbit, 50)),
        }
        let greedy = matches!(fault, Fault::Overload(_)).then(|| {
            let line = format!("exec \"$0\" {GREEDY} --server {}", self.addresses().join(","));
            let mut greedy = self.start_script(self.client_hosts()[1], "greedy", &line);
            within(LIMIT, "the links are full", || {
                let delayed: u64 = running.iter().map(|node| self.network().delayed(*node)).sum();
                (delayed > 100 || greedy.try_ended().is_some()).then_some(())
            });
            greedy
        });
        meanwhile(self);
        if let Some(mut greedy) = greedy {
            assert_eq!(greedy.try_ended(), None, "{}", greedy.output());
        }
        let mut packets = 0;
        match *fault {
            Fault::Kill(node) | Fault::Stop(node) => self.up_again(node),
            Fault::KillAll => running.into_iter().for_each(|node| self.up_again(node)),
            Fault::Pause(node) => {
                within(LIMIT, "the node stands still", || self.node(node).is_stopped().then_some(()));
                self.resume(node);
            }
            Fault::Cut(..) | Fault::CutOneWay(..) | Fault::Lose(..) => {
                packets = self.network().kept_back();
                self.heal();
            }
            Fault::Slow(host, _) => packets = self.network().fast(host),
            Fault::Overload(_) => packets = running.iter().map(|node| self.network().fast(*node)).sum(),
        }
        say(&format!("{:.1?}: the fault is over; {packets} packets were dropped or delayed", now()));
        packets
    }

    /// All other hosts, those of the clients included.
    pub(super) fn hosts_but(&self, host: usize) -> Vec<usize> {
        (0..self.hosts.len()).filter(|other| *other != host).collect()
    }

    fn is_in_memory(&self) -> bool {
        self.flags.values().flatten().any(|flag| flag == "--in-memory")
    }

    fn up_again(&mut self, node: usize) {
        let flags = self.flags[&node].clone();
        self.up_with(node, &flags.iter().map(String::as_str).collect::<Vec<_>>());
    }
}

/// Random numbers. Their seed is printed, so that `ROUNDTABLE_LAB_SEED` can repeat the run.
pub(super) fn seeded() -> StdRng {
    let seed = setting("ROUNDTABLE_LAB_SEED").map_or_else(rand::random, |seed| seed.parse().expect("a seed"));
    say(&format!("ROUNDTABLE_LAB_SEED={seed}"));
    StdRng::seed_from_u64(seed)
}

/// Lets a fault last.
pub(super) fn pass(time: Duration) {
    let begin = now();
    within(LIMIT, "some time passes", || (since(begin) >= time).then_some(()));
}
