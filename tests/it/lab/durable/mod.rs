//! Nodes that keep everything on their disks: killed, stopped, restarted, and on disks that fail.

mod channels;
mod copies;
mod crash;
mod disk;
mod fault;
mod full;
mod growth;
mod home;
mod loss;
mod many;
mod one_of_three;
mod operator;
mod peers;
mod procedures;
mod recipes;
mod recover;
mod restart;
mod slow;
mod upgrade;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use rustix::process::Signal;

use super::faults::{pass, seeded};
use super::{LIMIT, Lab, now, say, setting, since, within};

/// Nodes find their swarm by multicast DNS; their data directories remember its members.
const FLAGS: [&str; 2] = ["--lan", "--open"];

/// The voters of each partition, as each node with a replica sees them.
type Places = BTreeMap<(usize, u64), Vec<String>>;

impl Lab {
    /// Starts the nodes `0..n` of an open swarm at once, each with its own data directory, and waits until every
    /// partition has its replicas.
    fn durable_swarm(nodes: usize) -> Option<Self> {
        let mut lab = Self::bridge(nodes)?;
        lab.up_all_durable(0..nodes);
        lab.settled();
        Some(lab)
    }

    /// The directory of node `i`.
    fn data_dir(&self, node: usize) -> PathBuf {
        self.file(&format!("data{node}"))
    }

    /// Writes a file of lines, of which each megabyte is about a block; returns its name and text.
    fn lines(&self, megabytes: usize) -> (String, String) {
        let (file, text) = (self.file("lines"), ("x".repeat(99) + "\n").repeat(megabytes * 10_000));
        std::fs::write(&file, &text).expect("a file");
        (file.to_str().expect("a name").to_owned(), text)
    }

    /// Waits until each of these groups of nodes has each of so many blocks once.
    fn each_has_all_blocks(&self, groups: &[&[usize]], count: usize) {
        within(LIMIT, "each block is in each group once", || {
            let has_all = |group: &&[usize]| {
                let blocks: Vec<_> = group.iter().flat_map(|node| self.blocks(*node)).collect();
                blocks.len() == count && blocks.iter().collect::<BTreeSet<_>>().len() == count
            };
            groups.iter().all(has_all).then_some(())
        });
    }

    /// The blocks that node `i` stores, as `dataset/number`.
    fn blocks(&self, node: usize) -> Vec<PathBuf> {
        let below =
            |path: PathBuf| std::fs::read_dir(path).into_iter().flatten().flatten().map(|it| it.path());
        let files = below(self.data_dir(node).join("blocks")).flat_map(below).flat_map(below);
        let is_block =
            |file: &PathBuf| file.file_name().is_some_and(|it| it.to_string_lossy().parse::<u32>().is_ok());
        files.filter(is_block).map(|file| file.iter().skip(file.iter().count() - 2).collect()).collect()
    }

    /// Starts node `i` with its directory. Does not wait for anything.
    fn up_durable(&mut self, node: usize) {
        self.up_durable_with(node, &FLAGS);
    }

    fn up_all_durable(&mut self, nodes: Range<usize>) {
        self.up_all_durable_with(nodes, &FLAGS);
    }

    pub(super) fn up_all_durable_with(&mut self, nodes: Range<usize>, flags: &[&str]) {
        nodes.for_each(|node| self.up_durable_with(node, flags));
    }

    fn up_durable_with(&mut self, node: usize, flags: &[&str]) {
        let dir = self.data_dir(node);
        let dir = dir.to_str().expect("a name");
        self.up(node, &[flags, &["--data-dir", dir]].concat());
    }

    /// Stops node `i` as a service manager does; returns how long it took.
    fn stop(&mut self, node: usize) -> Duration {
        // A node that has only just started does not handle signals yet.
        self.ready(node);
        let asked = now();
        self.node(node).signal(Signal::TERM);
        self.gone(node);
        since(asked)
    }

    /// The voters of all replicas, as every node reports them.
    fn places(&mut self) -> Places {
        let nodes: Vec<usize> = self.nodes.keys().copied().collect();
        let mut places = Places::new();
        for node in nodes {
            let id = self.id(node);
            let status =
                within(LIMIT, "a node tells how it is", || self.json(self.host_of(node), &["status", &id]));
            for replica in status["replicas"].as_array().expect("replicas") {
                let voters = replica["voters"].as_array().expect("voters").iter();
                let mut voters: Vec<String> =
                    voters.map(|voter| voter.as_str().expect("an id").to_owned()).collect();
                voters.sort();
                places.insert((node, replica["partition"].as_u64().expect("a number")), voters);
            }
        }
        places
    }

    /// The ids of all running nodes.
    fn ids(&mut self) -> BTreeMap<usize, String> {
        let nodes: Vec<usize> = self.nodes.keys().copied().collect();
        nodes.into_iter().map(|node| (node, self.id(node))).collect()
    }

    /// The swarm, as node `i` sees it.
    fn swarm(&self, node: usize) -> String {
        within(LIMIT, "a node tells its swarm", || self.members(node)).swarm
    }

    /// How often the nodes, running or ended, have written this text.
    pub(super) fn heard(&self, text: &str) -> usize {
        let said = |output: String| output.matches(text).count();
        self.ended.iter().chain(self.nodes.values()).map(|process| said(process.output())).sum()
    }
}

/// Everything about a swarm that a restart must not change.
#[derive(Debug, PartialEq, Eq)]
struct Standing {
    swarm: String,
    ids: BTreeMap<usize, String>,
    places: Places,
}

impl Standing {
    /// The present state, once every partition has its replicas.
    fn of(lab: &mut Lab) -> Self {
        lab.settled();
        let node = *lab.nodes.keys().next().expect("a node");
        Self { swarm: lab.swarm(node), ids: lab.ids(), places: lab.places() }
    }

    /// Checks that everything is as it was, and that nothing had to be rebuilt.
    fn assert_unchanged(&self, lab: &mut Lab) {
        let now = Self::of(lab);
        assert_eq!(self.swarm, now.swarm, "another swarm");
        assert_eq!(self.ids, now.ids, "other nodes");
        assert_eq!(self.places, now.places, "replicas have moved");
        assert_eq!(lab.heard("are rebuilt"), 0, "a disk that never failed has lost something");
    }
}
