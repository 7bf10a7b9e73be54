//! Peers that come and go: members without data, and a swarm of two.

use super::*;
use crate::world::program::{Program, Upgrade};
use roundtable_core::level::Level;
use roundtable_core::mutation::{Mutation, finds};
use roundtable_protocol::{REQUESTED_STOP_LIMIT, TakesData};
use roundtable_wire::{Member as _, MemberView, Stop};

const SOON: Duration = Duration::from_secs(10);
const SECOND: Duration = Duration::from_secs(1);

impl Scenario {
    pub(super) fn on_disks(&mut self, count: usize) -> Vec<NodeId> {
        let nodes = (0..count).map(|_| self.start_durable()).collect();
        self.settle();
        nodes
    }

    /// Starts a node in memory that follows this rule, and waits until it has chosen its weight.
    fn start_by(&mut self, takes_data: TakesData) -> NodeId {
        let (node, mut machine) = self.world.new_machine(None, false);
        (machine.size.takes_data, machine.program) = (takes_data, Program::CURRENT);
        self.world.add(node, machine, true);
        self.run_until(SOON, "it has joined", |it| it.protocol(node).joined_swarm().is_some());
        node
    }

    fn visit(&mut self) -> NodeId {
        let node = self.world.start_visitor();
        self.run_until(SOON, "it has joined", |it| it.protocol(node).joined_swarm().is_some());
        node
    }

    fn has_said(&self, node: NodeId, event: &NodeEvent) -> bool {
        self.world.events[&node].contains(event)
    }

    fn members_known_to(&self, node: NodeId) -> Vec<MemberView> {
        self.protocol(node).view(self.world.machines[&node].clock.show(self.now())).unwrap().members
    }

    /// Stops a node as Ctrl-C does.
    pub(super) fn stop(&mut self, node: NodeId) {
        self.world.with(node, Protocol::hand_over);
        self.run_until(2 * SECOND, "it has handed over", |it| it.protocol(node).has_handed_over());
        self.close(node);
    }

    /// Sends the request of `roundtable stop`, and returns the time until the node tells its program to shut down.
    fn request_stop(&mut self, node: NodeId) -> Duration {
        let began = self.now();
        assert!(matches!(self.call(node, Stop), Some(Response::Node(_))));
        let is_told = |it: &mut Self| it.has_said(node, &NodeEvent::Stopping);
        self.run_until(REQUESTED_STOP_LIMIT + SECOND, "it is stopping", is_told);
        self.now().since(began)
    }

    fn set_disk_latency(&mut self, node: NodeId, latency_us: (u64, u64)) {
        self.world.machines.get_mut(&node).and_then(|it| it.disk.as_mut()).unwrap().latency_us = latency_us;
    }

    /// Ends a process after its disk has written everything.
    fn close(&mut self, node: NodeId) {
        self.run(Duration::from_millis(20));
        self.world.stop(node);
    }

    pub(super) fn resume(&mut self, node: NodeId) {
        self.world.restart_in(node, Duration::ZERO);
        self.run(Duration::from_millis(1));
    }

    pub(super) fn write_keys(&mut self, via: &[NodeId], value: &str) {
        for key in keys(24) {
            self.put(via, &key, value);
        }
    }

    pub(super) fn read_keys(&mut self, via: &[NodeId], value: &str) {
        for key in keys(24) {
            assert_eq!(self.get(via, &key).as_deref(), Some(value), "seed {}", self.seed);
        }
    }
}

#[test]
#[ignore = "slow"]
fn applications_beside_nodes_on_disks_hold_nothing_and_take_nothing_with_them() {
    finds(Mutation::ProgramTakesData, || {
        for (level, nodes, applications) in [(Level::LATEST, 1, 1), (Level::SIX, 3, 4)] {
            let mut scenario = Scenario::new(0);
            if level < Level::FLOOR {
                scenario.world.begin_before(Upgrade::to_floor(level));
            }
            let nodes = scenario.on_disks(nodes);
            let applications: Vec<NodeId> =
                (0..applications).map(|_| scenario.world.start_visitor()).collect();
            scenario.run(3 * SECOND);
            scenario.write_keys(&applications, "value");
            let known = scenario.members_known_to(nodes[0]).len() - nodes.len();
            assert_eq!(known, applications.len(), "level {level}");
            for application in applications {
                assert!(scenario.has_said(application, &NodeEvent::WithoutData), "level {level}");
                scenario.kill(application);
            }
            scenario.read_keys(&nodes, "value");
        }
    });
}

#[test]
#[ignore = "long"]
fn thousands_of_applications_move_no_replica_and_leave_nothing_behind() {
    const AT_ONCE: usize = 8;
    let mut scenario = Scenario::new(0);
    let nodes = scenario.on_disks(3);
    scenario.write_keys(&nodes, "value");
    let configs = |it: &Scenario| -> Vec<_> {
        it.protocol(nodes[0]).replicas().into_iter().map(|it| (it.term, it.voters, it.learners)).collect()
    };
    let before = configs(&scenario);
    for round in 0..2000 / AT_ONCE {
        let applications: Vec<NodeId> = (0..AT_ONCE).map(|_| scenario.visit()).collect();
        scenario.put(&applications, "round", &round.to_string());
        for application in applications {
            scenario.world.end_visit(application);
        }
        scenario.run(5 * SECOND);
        let known = scenario.members_known_to(nodes[0]).len();
        assert!(known <= 16 * AT_ONCE, "{known} members in round {round}");
    }
    scenario.run(90 * SECOND);
    assert_eq!(scenario.members_known_to(nodes[0]).len(), nodes.len());
    assert_eq!(configs(&scenario), before);
    scenario.read_keys(&nodes, "value");
}

#[test]
fn an_application_becomes_a_member_when_its_swarm_is_raised() {
    let mut scenario = Scenario::new(1);
    scenario.world.begin_before(Upgrade::to_floor(Level::TWO));
    let node = scenario.on_disks(1)[0];
    let application = scenario.visit();
    scenario.run(3 * SECOND);
    assert_eq!(scenario.members_known_to(node).len(), 1);
    scenario.world.replace(node, Program::CURRENT);
    scenario.run_until(SOON, "it is known", |it| {
        it.world.protocol(node).is_some() && it.members_known_to(node).len() == 2
    });
    scenario.write_keys(&[application], "value");
}

#[test]
#[ignore = "slow"]
fn a_joiner_takes_data_by_the_disks_that_it_finds() {
    for (level, on_disks, in_memory, takes_data) in [
        (Level::LATEST, 0, 2, true),
        (Level::ONE, 0, 2, true),
        (Level::THREE, 1, 2, true),
        (Level::LATEST, 1, 1, false),
        (Level::LATEST, 2, 0, false),
        (Level::THREE, 3, 0, false),
    ] {
        let mut scenario = Scenario::new(2);
        if level < Level::LATEST {
            scenario.world.begin_before(Upgrade::to_floor(level));
        }
        for number in 0..on_disks + in_memory {
            scenario.world.start(number < on_disks, false);
        }
        scenario.settle();
        let joiner = scenario.start_by(TakesData::UnlessOnDisks);
        scenario.run(3 * SECOND);
        let case = format!("level {level}, {on_disks} on disks, {in_memory} in memory");
        assert_eq!(!scenario.replicas(joiner).is_empty(), takes_data, "{case}");
        assert_eq!(scenario.has_said(joiner, &NodeEvent::WithoutData), !takes_data, "{case}");
    }
}

#[test]
#[ignore = "slow"]
fn many_short_lived_members_leave_no_trace() {
    let mut scenario = Scenario::new(3);
    let nodes = scenario.on_disks(3);
    scenario.write_keys(&nodes, "value");
    let elections =
        |it: &Scenario| nodes.iter().map(|node| it.protocol(*node).metrics(it.now()).elections).sum::<u64>();
    let before = elections(&scenario);
    for batch in [1, 2, 15, 1, 3] {
        let applications: Vec<NodeId> = (0..batch).map(|_| scenario.visit()).collect();
        scenario.read_keys(&applications, "value");
        for application in applications {
            scenario.world.end_visit(application);
        }
    }
    scenario.run(60 * SECOND);
    for node in &nodes {
        assert_eq!(scenario.members_known_to(*node).len(), 3);
        assert_eq!(scenario.world.machines[node].links.len(), 2);
    }
    assert_eq!(elections(&scenario), before);
}

#[test]
fn a_member_without_data_waits_for_the_others_and_never_creates_a_swarm() {
    let mut scenario = Scenario::new(4);
    let node = scenario.on_disks(1)[0];
    let (application, mut machine) = scenario.world.new_machine(None, false);
    (machine.size.takes_data, machine.is_visitor) = (TakesData::UnlessOnDisks, true);
    scenario.world.add(application, machine, false);
    scenario.write_keys(&[application], "value");
    scenario.stop(node);
    scenario.run(2 * 3600 * SECOND);
    scenario.resume(node);
    scenario.read_keys(&[application], "value");

    scenario.call(node, Discard);
    scenario.run(60 * SECOND);
    assert_eq!(scenario.protocol(application).swarm_id(), None);
}

#[test]
fn a_node_on_disk_says_that_it_depends_on_an_application_that_was_first() {
    let mut scenario = Scenario::new(5);
    let application = scenario.swarm(1)[0];
    let node = scenario.start_durable();
    scenario.settle();
    assert!(scenario.has_said(node, &NodeEvent::DependsOnMemory { nodes: vec![application] }));
    // Writes must not go to memory alone.
    scenario.stop(node);
    scenario.run(3 * SECOND);
    assert!(
        scenario.protocol(application).replicas().iter().all(|it| it.voters.len() == 2 && !it.has_quorum)
    );
}

#[test]
#[ignore = "slow"]
fn of_two_nodes_either_may_stop_for_any_time() {
    for_seeds(|scenario| {
        let nodes = scenario.on_disks(2);
        for (stopping, staying, away) in [(nodes[0], nodes[1], SECOND), (nodes[1], nodes[0], 4000 * SECOND)] {
            scenario.stop(stopping);
            scenario.write_keys(&[staying], &format!("{away:?}"));
            scenario.run(away);
            assert!(scenario.has_said(staying, &NodeEvent::OnOneDisk { until: stopping }));
            assert!(scenario.protocol(staying).replicas().iter().all(|it| it.learners == [stopping]));
            scenario.resume(stopping);
            scenario.settle();
            scenario.read_keys(&[stopping], &format!("{away:?}"));
        }
    });
}

#[test]
#[ignore = "slow"]
fn two_nodes_that_stop_together_start_again_together() {
    for (seed, gap_ms) in (0..).zip([0, 10, 60, 120, 500]) {
        let mut scenario = Scenario::new(seed);
        let nodes = scenario.on_disks(2);
        scenario.write_keys(&nodes, "value");
        scenario.world.with(nodes[0], Protocol::hand_over);
        scenario.run(Duration::from_millis(gap_ms));
        scenario.stop(nodes[1]);
        scenario.stop(nodes[0]);
        scenario.resume(nodes[0]);
        scenario.resume(nodes[1]);
        scenario.read_keys(&nodes, "value");
        scenario.settle();
    }
}

#[test]
#[ignore = "slow"]
fn a_node_that_stops_just_after_its_return_takes_no_quorum_with_it() {
    for (seed, back_ms) in (0..).zip((0..400).step_by(40)) {
        let mut scenario = Scenario::new(seed);
        let nodes = scenario.on_disks(2);
        scenario.stop(nodes[0]);
        scenario.run(SECOND);
        scenario.resume(nodes[0]);
        scenario.run(Duration::from_millis(back_ms));
        scenario.stop(nodes[0]);
        scenario.write_keys(&nodes[1..], "value");
    }
}

#[test]
fn the_node_that_stopped_first_does_not_serve_alone_and_can_be_recovered() {
    let mut scenario = Scenario::new(6);
    let nodes = scenario.on_disks(2);
    scenario.write_keys(&nodes, "before");
    scenario.stop(nodes[0]);
    scenario.write_keys(&nodes[1..], "after");
    scenario.kill(nodes[1]);
    scenario.resume(nodes[0]);
    scenario.run(SOON);
    assert!(
        scenario.protocol(nodes[0]).replicas().iter().all(|it| !it.has_quorum && it.voters == nodes[1..])
    );
    let swarm = scenario.swarm_of(nodes[0]);
    for partition in (0..PARTITIONS).map(PartitionId) {
        scenario
            .world
            .with(nodes[0], |protocol, now| protocol.recover(swarm, partition, false, now).unwrap());
    }
    scenario.read_keys(&nodes[..1], "before");
}

#[test]
fn a_stopped_node_holds_up_neither_a_growth_nor_a_successor() {
    let mut scenario = Scenario::new(7);
    let nodes = scenario.on_disks(2);
    scenario.stop(nodes[0]);
    let swarm = scenario.swarm_of(nodes[1]);
    scenario.world.with(nodes[1], |protocol, now| protocol.grow(swarm, 1, now).unwrap());
    scenario.run_until(SOON, "it has grown", |it| it.world.growth().depth() == 1);
    scenario.resume(nodes[0]);
    scenario.settle();

    scenario.stop(nodes[0]);
    scenario.start_durable();
    scenario.run(40 * SECOND);
    scenario.settle();
    assert!(scenario.protocol(nodes[1]).replicas().iter().all(|it| it.learners.is_empty()));
}

#[test]
fn nodes_leave_beside_one_without_room_until_the_last_copy_would_be_lost() {
    let mut scenario = Scenario::new(8);
    let nodes = scenario.on_disks(3);
    scenario.write_keys(&nodes, "value");
    let (small, mut machine) = scenario.world.new_machine(None, true);
    machine.size.memory_limit = 0;
    scenario.world.add(small, machine, true);
    scenario.run(3 * SECOND);
    scenario.leave(nodes[0]);
    scenario.leave(nodes[1]);
    scenario.run(3 * SECOND);
    let Some(Response::Refused(Refusal::BadRequest(why))) = scenario.call(nodes[2], Leave) else {
        panic!("{}", scenario.world.groups());
    };
    assert_eq!(why, "this node has the only copy of 24 keys");
    scenario.read_keys(&[small], "value");
}

#[test]
fn a_slow_disk_delays_the_stop_of_one_of_two_nodes_but_not_the_other() {
    let mut scenario = Scenario::new(9);
    let nodes = scenario.on_disks(2);
    scenario.world.stall(nodes[1], scenario.now() + 3 * SECOND);
    scenario.world.with(nodes[0], Protocol::hand_over);
    scenario.run(2 * SECOND + SECOND / 2);
    assert!(!scenario.protocol(nodes[0]).has_handed_over());
    scenario.stop(nodes[0]);
    scenario.write_keys(&nodes[1..], "value");
}

#[test]
#[ignore = "slow"]
fn one_of_two_nodes_stops_only_when_no_joint_configuration_needs_it() {
    finds(Mutation::OutgoingVoterStops, || {
        for latency_ms in [5, 10, 20, 30, 45, 60] {
            let mut scenario = Scenario::new(latency_ms);
            let nodes = scenario.on_disks(2);
            scenario.world.network.conditions.latency_us = (latency_ms * 500, latency_ms * 1000);
            scenario.world.with(nodes[0], Protocol::hand_over);
            scenario.run_until(SOON, "it has handed over", |it| it.protocol(nodes[0]).has_handed_over());
            assert!(
                scenario.protocol(nodes[1]).replicas().iter().all(|replica| replica.voters == nodes[1..])
            );
        }
    });
}

async fn keep_writing(client: Client, key: String) {
    loop {
        drop(client.put(key.clone(), "earlier").await);
        tokio::time::sleep(SECOND / 10).await;
    }
}

#[test]
#[ignore = "slow"]
fn a_requested_stop_waits_until_the_other_of_two_nodes_with_slow_disks_serves_alone() {
    for sync_ms in [700, 1000, 1400] {
        let mut scenario = Scenario::new(sync_ms);
        let nodes = scenario.on_disks(2);
        for node in &nodes {
            // A write may have to wait for the sync that is in progress.
            scenario.set_disk_latency(*node, (sync_ms * 1000, sync_ms * 2000));
        }
        let client = scenario.library.client(&mut scenario.world);
        let writers = keys(24).map(move |key| keep_writing(client.clone(), key));
        let writers = scenario.library.spawn(&mut scenario.world, boxed(futures::future::join_all(writers)));
        scenario.run(SOON);
        let took = scenario.request_stop(nodes[0]);
        assert!(took < REQUESTED_STOP_LIMIT, "syncs of {sync_ms} ms: {}", scenario.world.groups());
        scenario.close(nodes[0]);
        writers.abort();
        scenario.set_disk_latency(nodes[1], (100, 1000));
        scenario.run(SOON);
        scenario.write_keys(&nodes[1..], "value");
    }
}

#[test]
fn a_requested_stop_is_quick_with_good_disks() {
    for count in 1..=3 {
        let mut scenario = Scenario::new(10);
        let nodes = scenario.on_disks(count);
        assert!(scenario.request_stop(nodes[0]) < SECOND, "{count} nodes");
    }
}

#[test]
fn a_requested_stop_takes_place_in_the_end_although_a_disk_hangs() {
    let mut scenario = Scenario::new(11);
    let nodes = scenario.on_disks(2);
    scenario.world.stall(nodes[1], scenario.now() + 2 * REQUESTED_STOP_LIMIT);
    assert!(scenario.request_stop(nodes[0]) >= REQUESTED_STOP_LIMIT);
}

#[test]
fn a_requested_stop_does_not_wait_for_its_own_full_disk() {
    let mut scenario = Scenario::new(12);
    let nodes = scenario.on_disks(2);
    scenario.world.stall(nodes[0], scenario.now() + 2 * REQUESTED_STOP_LIMIT);
    scenario.world.with(nodes[0], |protocol, _| protocol.set_full(true));
    assert!(scenario.request_stop(nodes[0]) < SECOND);
}
