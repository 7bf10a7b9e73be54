//! A swarm beside its restored copy, which has the same name: what its nodes report, and which swarm a new node joins.
//! The simulator's scenario `copies` tests their clients, and the lab their tickets and secrets.

use super::*;
use roundtable_core::member::MemberState;
use roundtable_wire::{ConflictKind, Member as _, SwarmConflict};

const SECOND: Duration = Duration::from_secs(1);

impl Scenario {
    /// Three nodes with keys, and a member without data. All have a directory.
    pub(super) fn original(&mut self) -> Vec<NodeId> {
        let mut nodes = self.on_disks(3);
        self.write_keys(&nodes, "old");
        let (node, mut machine) = self.world.new_machine(None, true);
        machine.size.weight = 0;
        nodes.push(self.world.add(node, machine, true));
        self.run(2 * SECOND);
        nodes
    }

    /// A second swarm with keys, which is cut off from these nodes.
    pub(super) fn apart_from(&mut self, others: &[NodeId], size: usize) -> Vec<NodeId> {
        let nodes: Vec<NodeId> = (0..size).map(|_| self.start_durable()).collect();
        self.cut(&nodes, others);
        self.run(8 * SECOND);
        assert_ne!(self.swarm_of(nodes[0]), self.swarm_of(others[0]));
        self.write_keys(&nodes, "copied");
        nodes
    }

    fn copy_of(&mut self, original: &[NodeId], size: usize) -> Vec<NodeId> {
        let copy = self.apart_from(original, size);
        self.world.originals.insert(self.swarm_of(copy[0]), self.swarm_of(original[0]));
        self.world.heal();
        copy
    }

    pub(super) fn rivals(&self, node: NodeId) -> Vec<SwarmConflict> {
        self.protocol(node).diagnose(self.world.machines[&node].clock.show(self.now())).rivals
    }

    /// Crashes, restarts or cuts off any of these nodes, or heals the network.
    pub(super) fn disturb(&mut self, nodes: &[NodeId]) {
        let (chosen, others): (Vec<NodeId>, Vec<NodeId>) =
            nodes.iter().partition(|_| self.world.rng.random());
        match self.index(4) {
            0 => chosen.iter().for_each(|node| self.world.crash(*node, true)),
            1 => chosen.iter().for_each(|node| self.resume(*node)),
            2 => self.cut(&chosen, &others),
            _ => self.world.heal(),
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_swarm_is_whole_after_any_outages_beside_its_copy() {
    for seed in seeds(6) {
        let mut scenario = Scenario::new(seed);
        let original = scenario.original();
        let swarm = scenario.swarm_of(original[0]);
        let size = 1 + scenario.index(4);
        let copy = scenario.copy_of(&original, size);
        for _ in 0..8 {
            scenario.disturb(&[&original[..], &copy].concat());
            let lasts = scenario.world.ms(100, 40_000);
            scenario.run(lasts);
            for node in scenario.world.up().into_iter().filter(|node| original.contains(node)) {
                assert_eq!(scenario.protocol(node).swarm_id(), Some(swarm), "seed {seed}");
                let rivals = scenario.rivals(node);
                assert!(rivals.iter().all(|it| it.kind == ConflictKind::COPY), "seed {seed}: {rivals:?}");
            }
        }

        for node in copy {
            scenario.kill(node);
        }
        scenario.world.heal();
        for node in &original {
            scenario.resume(*node);
        }
        scenario.run(30 * SECOND);
        for node in &original {
            let (view, _) = scenario.world.reports(*node).unwrap();
            assert_eq!(
                view.members.iter().filter(|it| it.state == MemberState::Alive).count(),
                4,
                "seed {seed}"
            );
            assert_eq!(scenario.rivals(*node), [], "seed {seed}");
            scenario.read_keys(&[*node], "old");
        }
    }
}

#[test]
#[ignore = "slow"]
fn an_original_without_a_quorum_leaves_the_copy_ready_and_draws_no_new_node() {
    for seed in seeds(3) {
        let mut scenario = Scenario::new(seed);
        let original = scenario.original();
        let copy = scenario.copy_of(&original, 1)[0];
        scenario.kill(original[0]);
        scenario.kill(original[1]);
        scenario.run(30 * SECOND);
        assert!(scenario.rivals(copy).iter().all(|it| !it.prevails), "seed {seed}");
        // The new node hears the original first.
        scenario.world.pause(copy, SECOND / 2);
        let new = scenario.start_durable();
        scenario.run_until(5 * SECOND, "it has joined", |it| it.protocol(new).swarm_id().is_some());
        assert_eq!(scenario.protocol(new).swarm_id(), scenario.protocol(copy).swarm_id(), "seed {seed}");
    }
}

#[test]
#[ignore = "slow"]
fn the_newer_secret_of_a_stranger_prevails_only_during_an_outage() {
    let mut scenario = Scenario::new(1);
    let nodes = scenario.on_disks(3);
    let rival = SwarmConflict { kind: ConflictKind::NewerSecret, host: None, prevails: true };
    let prevails = |scenario: &mut Scenario| scenario.rivals(nodes[0])[0].prevails;
    let stranger = NodeId::from_public_key([1; 32]);
    scenario.world.with(nodes[0], |protocol, now| protocol.note_rival(rival, Some(stranger), now));
    assert!(!prevails(&mut scenario));
    scenario.cut(&nodes[..1], &nodes[1..]);
    scenario.run_until(20 * SECOND, "it prevails", prevails);
    scenario.world.heal();
    scenario.run_until(20 * SECOND, "the quorum is back", |it| !prevails(it));
    scenario.world.with(nodes[0], |protocol, now| protocol.note_rival(rival, Some(nodes[1]), now));
    assert!(prevails(&mut scenario), "a member refuses");
}
