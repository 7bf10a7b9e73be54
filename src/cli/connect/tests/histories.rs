//! Generated histories of one machine, run against the pure rules for swarms and ports.
//!
//! **Property.** No start of a node leads a command into another swarm than the current one, unless `--new` has set that
//! swarm's data aside. And a trial that has ended changes no port that later nodes of its name get.
//!
//! **Property.** A node returns to the port that it has announced, if that is free. The exception is a lower port that a
//! node of its own swarm had, and no longer keeps.

use std::fmt::Write as _;
use std::path::Path;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::{Arrival, Asked, Known, Saved, Succession, arrival, choose, id, machine};
use crate::commands::nodes::up::Up;
use crate::commands::nodes::up::plan::{MeantSwarm, Purpose};
use crate::commands::parsed;
use crate::connect::ports::{KeptPorts, OtherNode};
use roundtable_core::id::SwarmId;
use roundtable_core::seeds::seeds;

const USUAL_PORT: u16 = 7400;
/// The options of trials, which are all called `default`.
const TRIALS: [&str; 4] = ["", "--new", "--in-memory", "--data-dir fresh"];

#[derive(Debug, Clone, Copy)]
enum Step<'a> {
    Up(&'a Up),
    Stop,
    Leave,
    Reboot,
    Login(&'static str),
    Install(&'static str),
}

#[derive(Debug)]
struct Node {
    number: u8,
    saved: OtherNode,
    runs: bool,
    in_memory: bool,
}

#[derive(Debug, Default)]
struct Machine {
    nodes: Vec<Node>,
    /// As words of [`machine`].
    logins: String,
    saved: Option<Saved>,
}

impl Machine {
    fn known(&self) -> Known {
        let mut words = self.logins.clone();
        for node in &self.nodes {
            for (kind, is_so) in
                [("node", node.runs), ("data", !node.in_memory), ("service", node.saved.is_service)]
            {
                if is_so {
                    write!(words, " {kind}={}:{}", node.saved.swarm_name, node.number).unwrap();
                }
            }
        }
        let mut known = machine(&words);
        self.saved.iter().for_each(|saved| known.assume(saved.clone()));
        known
    }

    /// The swarm that a command reaches; `None`: it fails.
    fn swarm_of_commands(&self) -> Option<SwarmId> {
        choose(&mut self.known(), Asked::default()).ok()?.id
    }

    /// Gives a node its port, and returns that.
    fn start(&mut self, mut node: Node) -> u16 {
        let others = self.nodes.iter().filter(|it| !it.in_memory).map(|it| it.saved.clone());
        let (others, settings) =
            (KeptPorts::of(others, &node.saved.swarm_name, node.saved.swarm), &mut node.saved.settings);
        let choice = others.choice(USUAL_PORT, settings.port, settings);
        let is_free =
            |port: &u16| self.nodes.iter().all(|it| !it.runs || it.saved.settings.port != Some(*port));
        let port = choice.order.iter().copied().find(is_free).unwrap();
        let in_own_swarm = self.nodes.iter().filter(|it| it.runs && it.number == node.number);
        let in_own_swarm = in_own_swarm.filter_map(|it| it.saved.settings.port).collect();
        settings.port = Some(port);
        settings.made_way = choice.made_way(port, &in_own_swarm).into_iter().collect();
        self.nodes.push(Node { runs: true, ..node });
        port
    }

    fn arrive(&mut self, number: u8, arrival: Arrival) {
        let known = self.known();
        self.saved = known.choice_after(known.with_id(id(number)).unwrap(), arrival).or(self.saved.take());
    }

    fn add(&mut self, node: Node, arrival: Arrival) {
        let number = node.number;
        self.start(node);
        self.arrive(number, arrival);
    }

    fn up(&mut self, up: &Up, number: u8) {
        let known = self.known();
        let meant = MeantSwarm::of(&known, None, Purpose::Node { up, state: Some(Path::new("")) }).unwrap();
        let replaces = self.nodes.extract_if(.., |it| up.new && !it.runs).map(|it| id(it.number));
        let replaces =
            replaces.filter(|it| known.current().is_some_and(|current| current.id == Some(*it))).last();
        let continued = self.nodes.iter().rposition(|it| !it.runs && !up.in_memory && up.data_dir.is_none());
        let running = self.nodes.iter().find(|it| it.runs && it.saved.swarm_name == meant.swarm.name);
        let node = match (running, continued) {
            (None, Some(at)) => self.nodes.remove(at),
            _ => Node {
                in_memory: up.in_memory,
                ..node(&meant.swarm.name, running.map_or(number, |it| it.number))
            },
        };
        self.add(node, arrival(replaces, Succession::IfLocal));
    }

    fn stop_trials(&mut self) {
        self.nodes.retain(|it| !it.in_memory);
        self.nodes.iter_mut().for_each(|it| it.runs = it.saved.is_service);
    }

    /// A new swarm gets this `number`.
    fn take(&mut self, step: Step<'_>, number: u8) {
        if !matches!(step, Step::Up(_) | Step::Leave) {
            self.stop_trials();
        }
        match (step, self.nodes.iter().position(|it| it.saved.is_service)) {
            (Step::Up(up), _) => self.up(up, number),
            (Step::Leave, _) => {
                for left in
                    self.nodes.extract_if(.., |it| it.runs && !it.saved.is_service).collect::<Vec<_>>()
                {
                    if self.known().has_lapsed(&left.saved.swarm_name, left.saved.swarm) {
                        self.saved = None;
                    }
                }
            }
            (Step::Reboot, Some(at)) => {
                let service = self.nodes.remove(at);
                self.add(service, arrival(None, Succession::Never));
            }
            (Step::Login(name), _) => {
                write!(self.logins, " login={name}:{number}").unwrap();
                self.arrive(number, Arrival::Request);
            }
            (Step::Install(name), None) => {
                let mut service = node(name, number);
                service.saved.is_service = true;
                self.add(service, Arrival::Request);
            }
            (Step::Stop | Step::Reboot | Step::Install(_), _) => {}
        }
    }
}

fn node(name: &str, number: u8) -> Node {
    let saved = OtherNode { swarm_name: name.to_owned(), swarm: Some(id(number)), ..OtherNode::default() };
    Node { number, saved, runs: false, in_memory: false }
}

#[test]
fn a_trial_gets_no_command_of_the_current_swarm_and_leaves_no_trace() {
    let trials = TRIALS.map(|line| parsed::<Up>(line).unwrap());
    for seed in seeds(100) {
        let rng = &mut StdRng::seed_from_u64(seed);
        let mut tried = Machine::default();
        for number in 1..=12 {
            let (name, up) = (*["default", "shop"].choose(rng).unwrap(), trials.choose(rng).unwrap());
            let others = [Step::Stop, Step::Leave, Step::Reboot, Step::Login(name), Step::Install(name)];
            let step = if rng.random_bool(0.4) { Step::Up(up) } else { *others.choose(rng).unwrap() };
            let before = tried.saved.as_ref().and_then(|saved| saved.swarm);
            tried.take(step, number);
            if before.is_some() && matches!(step, Step::Stop | Step::Reboot | Step::Up(Up { new: false, .. }))
            {
                assert!(
                    tried.swarm_of_commands().is_none_or(|it| Some(it) == before),
                    "seed {seed}: {tried:#?}"
                );
            }
        }
        tried.stop_trials();
        let service = tried.nodes.iter().find(|it| it.runs).map(|it| it.saved.clone());
        if let Some(service) = service.as_ref().filter(|it| it.swarm_name == "default") {
            assert_eq!(service.settings.port, Some(USUAL_PORT), "seed {seed}");
        }
        let is_reserved = service.is_some_and(|it| it.settings.port == Some(USUAL_PORT));
        assert_eq!(tried.start(node("default", 15)), USUAL_PORT + u16::from(is_reserved), "seed {seed}");
    }
}

#[test]
fn a_port_is_given_back_only_after_a_passing_node_of_the_same_swarm() {
    for (first, kept) in [
        (node("default", 1), 1),
        (node("default", 2), 1),
        (Node { in_memory: true, ..node("default", 1) }, 0),
    ] {
        let mut machine = Machine::default();
        assert_eq!([first, node("default", 1)].map(|it| machine.start(it)), [USUAL_PORT, USUAL_PORT + 1]);
        machine.stop_trials();
        let second = machine.nodes.pop().unwrap();
        assert_eq!(machine.start(second), USUAL_PORT + kept);
    }
}

#[test]
fn a_node_returns_to_its_announced_port() {
    for seed in seeds(200) {
        let rng = &mut StdRng::seed_from_u64(seed);
        let mut machine = Machine::default();
        // Each port that a swarm has had. A node in memory of another swarm also stands for any other program.
        let mut had = Vec::new();
        for _ in 0..30 {
            let at = rng.random_range(0..=machine.nodes.len());
            if at == machine.nodes.len() {
                let (name, number) = *[("default", 1), ("default", 2), ("shop", 3)].choose(rng).unwrap();
                let mut new = Node { in_memory: rng.random(), ..node(name, number) };
                new.saved.is_service = !new.in_memory && rng.random_bool(0.2);
                had.push((number, machine.start(new)));
                continue;
            }
            let node = machine.nodes.remove(at);
            if node.runs {
                machine.nodes.extend((!node.in_memory).then_some(Node { runs: false, ..node }));
                continue;
            }
            let number = node.number;
            let announced = node.saved.settings.port;
            let is_free = machine.nodes.iter().all(|it| !it.runs || it.saved.settings.port != announced);
            let in_own_swarm = machine.nodes.iter().filter(|it| it.number == number);
            let kept: Vec<u16> = in_own_swarm.filter_map(|it| it.saved.settings.port).collect();
            let port = machine.start(node);
            let is_exception =
                Some(port) < announced && had.contains(&(number, port)) && !kept.contains(&port);
            assert!(!is_free || Some(port) == announced || is_exception, "seed {seed}: {machine:#?}");
            had.push((number, port));
        }
    }
}
