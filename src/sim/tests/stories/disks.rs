//! Nodes with disks that are damaged, that stall, or that hold the last copy.

use std::time::Duration;

use super::{PARTITIONS, Scenario, for_seeds, keys, partition_of, read};
use crate::world::CallId;
use crate::world::disk::Remains;
use roundtable_core::id::{NodeId, PartitionId, SessionId};
use roundtable_core::seeds::seeds;
use roundtable_protocol::disk_stalls::STALL_TIMEOUT;
use roundtable_protocol::{NodeEvent, Protocol, StoredBlocks, StrandedBlocks};
use roundtable_state_machine::{Operation, Origin, QueryResult};
use roundtable_wire::{Consistency, Leave, NodeResponse, Recover, Refusal, Request, Response};

impl Scenario {
    /// Restarts the node's process. Meanwhile, its disk loses a part of every replica.
    fn damage(&mut self, node: NodeId) {
        self.world.crash(node, false);
        for partition in (0..PARTITIONS).map(PartitionId) {
            self.world.damage(node, partition, Remains::Log(4));
        }
        self.world.restart_in(node, Duration::from_secs(1));
        self.run(Duration::from_secs(2));
    }
}

#[test]
fn a_durable_node_leaves_only_when_it_has_counted_no_blocks() {
    let mut scenario = Scenario::new(1);
    let nodes = [(); 3].map(|()| scenario.start_durable());
    scenario.settle();
    let leaving = nodes[0];
    let events_with = |scenario: &mut Scenario, blocks| {
        scenario.world.with(leaving, |protocol, _| protocol.serving().unwrap().note_blocks(blocks));
        scenario.call(leaving, Leave);
        scenario.run(Duration::from_secs(10));
        scenario.world.events[&leaving].clone()
    };
    let not_left = NodeEvent::NotLeft { reason: Leave::UNREADABLE_BLOCKS.to_owned() };

    let events = events_with(&mut scenario, StoredBlocks::Unread);
    assert!(!events.contains(&NodeEvent::Left) && !events.contains(&not_left), "{events:?}");
    let events = events_with(&mut scenario, StoredBlocks::Unreadable);
    assert!(!events.contains(&NodeEvent::Left) && events.contains(&not_left), "{events:?}");
    assert!(
        !events_with(&mut scenario, StoredBlocks::Counted { count: 1, stranded: StrandedBlocks::default() })
            .contains(&NodeEvent::Left)
    );
    assert!(events_with(&mut scenario, StoredBlocks::NONE).contains(&NodeEvent::Left));
}

#[test]
fn a_refusal_for_unreadable_blocks_also_names_the_keys_that_would_be_lost() {
    let mut scenario = Scenario::new(1);
    let last = scenario.start_durable();
    scenario.settle();
    scenario.put(&[last], "key", "value");
    scenario
        .world
        .with(last, |protocol, _| protocol.serving().unwrap().note_blocks(StoredBlocks::Unreadable));
    let why = "this node has the only copy of 1 key and its unreadable blocks of datasets";
    assert_eq!(scenario.call(last, Leave), Some(Response::Refused(Refusal::BadRequest(why.to_owned()))));
}

#[test]
fn blocks_that_no_member_takes_end_a_leave_unless_they_may_be_discarded() {
    for unreadable in [0, 2] {
        let mut scenario = Scenario::new(1);
        let leaving = [(); 3].map(|()| scenario.start_durable())[0];
        scenario.settle();
        let note = |scenario: &mut Scenario, stranded| {
            let blocks = StoredBlocks::Counted { count: 2, stranded };
            scenario.world.with(leaving, |protocol, _| protocol.serving().unwrap().note_blocks(blocks));
        };
        note(&mut scenario, StrandedBlocks::default());
        scenario.call(leaving, Leave);
        scenario.run(Duration::from_secs(10));
        note(&mut scenario, StrandedBlocks { all: 2, unreadable, unlisted: 0 });
        let has = |it: &Scenario, is: fn(&NodeEvent) -> bool| it.world.events[&leaving].iter().any(is);
        let limit = Duration::from_secs(60);
        scenario
            .run_until(limit, "it stays", |it| has(it, |event| matches!(event, NodeEvent::NotLeft { .. })));
        assert!(matches!(scenario.call(leaving, Leave), Some(Response::Refused(Refusal::BadRequest(_)))));
        scenario.call(leaving, roundtable_wire::Discard);
        scenario.run_until(limit, "it leaves", |it| has(it, |event| *event == NodeEvent::Left));
        assert!(has(&scenario, |event| matches!(event, NodeEvent::Lost { .. })));
    }
}

#[test]
fn a_durable_node_that_stops_keeps_data_that_no_node_takes_over() {
    let mut scenario = Scenario::new(1);
    let last = scenario.start_durable();
    scenario.settle();
    scenario.put(&[last], "key", "value");
    scenario.world.with(last, Protocol::leave);
    scenario
        .run_until(Duration::from_secs(1), "it has ended", |scenario| scenario.world.machines[&last].is_gone);
    scenario.world.machines.get_mut(&last).unwrap().is_gone = false;
    scenario.world.restart_in(last, Duration::from_secs(1));
    scenario.run(Duration::from_secs(5));
    assert_eq!(scenario.get(&[last], "key").as_deref(), Some("value"));
}

#[test]
fn a_damaged_node_on_its_own_keeps_its_swarm_and_serves_stale_reads() {
    for_seeds(|scenario| {
        let node = scenario.start_durable();
        scenario.settle();
        scenario.put_all(&[node], keys(200), "value");
        scenario.run(Duration::from_secs(1));
        let swarm = scenario.swarm_of(node);
        scenario.damage(node);
        scenario.run(Duration::from_secs(60));
        assert_eq!(scenario.swarm_of(node), swarm, "seed {}: its swarm is forgotten", scenario.seed);
        let mut left = 0;
        for key in keys(200) {
            let refused = scenario.call(node, read(swarm, &key, Consistency::Linearizable));
            assert_eq!(refused, Some(Response::Refused(Refusal::NoQuorum)), "seed {}", scenario.seed);
            let stale = scenario.call(node, read(swarm, &key, Consistency::Stale));
            let Some(Response::Answer { answer: QueryResult::Entry(entry), stale: true }) = stale else {
                panic!("seed {}: {stale:?}", scenario.seed);
            };
            if let Some(entry) = entry {
                assert_eq!(entry.value, b"value");
                left += 1;
            }
        }
        assert!((50..150).contains(&left), "seed {}: {left} of 200 keys", scenario.seed);
        // Until the user recovers the partitions.
        for partition in (0..PARTITIONS).map(PartitionId) {
            let recover = Recover { swarm, partition, empty: false };
            assert_eq!(scenario.call(node, recover), Some(Response::Node(NodeResponse::Recover(()))));
        }
        let there = keys(200).filter(|key| scenario.get(&[node], key).is_some()).count();
        assert_eq!(there, left, "seed {}", scenario.seed);
    });
}

#[test]
fn a_damaged_node_leaves_only_when_others_have_all_data() {
    for_seeds(|scenario| {
        let nodes: Vec<NodeId> = (0..2).map(|_| scenario.start_durable()).collect();
        scenario.settle();
        scenario.put_all(&nodes, keys(40), "value");
        for node in &nodes {
            scenario.damage(*node);
        }
        scenario.world.leave(nodes[0]);
        scenario.run(Duration::from_secs(20));
        assert!(
            !scenario.world.machines[&nodes[0]].is_gone,
            "seed {}: it took a copy with it",
            scenario.seed
        );
        for partition in (0..PARTITIONS).map(PartitionId) {
            let recover = Recover { swarm: scenario.swarm_of(nodes[0]), partition, empty: false };
            assert_eq!(scenario.call(nodes[0], recover), Some(Response::Node(NodeResponse::Recover(()))));
        }
        scenario.leave(nodes[0]);
    });
}

#[test]
#[ignore = "slow"]
fn a_damaged_node_leaves_when_its_groups_have_replaced_it() {
    for_seeds(|scenario| {
        let nodes: Vec<NodeId> = (0..4).map(|_| scenario.start_durable()).collect();
        scenario.settle();
        scenario.put_all(&nodes, keys(40), "value");
        scenario.damage(nodes[0]);
        scenario.leave(nodes[0]);
        scenario.settle();
        scenario.assert_all(&nodes[1..], keys(40), "value");
    });
}

/// Sends more writes than the disks' queues hold, without waiting for responses.
fn write_at_once(scenario: &mut Scenario, nodes: &[NodeId]) {
    for number in 0..200 {
        let key = format!("other{}", number % 20);
        let origin = Origin { session: SessionId(8), sequence: number, settled_below: 0 };
        let operation = Operation::Put { key: key.clone().into(), value: b"later".to_vec(), ttl_ms: None };
        let (node, partition) = (nodes[scenario.index(nodes.len())], partition_of(&key));
        let swarm = scenario.swarm_of(node);
        let write = Request::Write { swarm, partition, origin, turn: 0, operation, forwarded: false };
        scenario.world.ask(node, CallId(u64::MAX - number), write);
        scenario.run(Duration::from_millis(2));
    }
}

#[test]
#[ignore = "slow"]
fn reads_continue_while_every_disk_is_stalled() {
    const STALL: Duration = Duration::from_secs(10);
    for_seeds(|scenario| {
        let nodes: Vec<NodeId> = (0..3).map(|_| scenario.start_durable()).collect();
        scenario.settle();
        scenario.put_all(&nodes, keys(20), "value");
        let until = scenario.now() + STALL;
        for node in &nodes {
            scenario.world.stall(*node, until);
        }
        write_at_once(scenario, &nodes);
        scenario.run(STALL_TIMEOUT);
        assert!(scenario.world.counts.contains_key("disks found stalled"), "seed {}", scenario.seed);
        let mut reads = 0;
        while scenario.now() + Duration::from_secs(1) < until {
            for key in keys(20) {
                let asked = scenario.now();
                assert_eq!(scenario.get(&nodes, &key).as_deref(), Some("value"), "seed {}", scenario.seed);
                let took = scenario.now().since(asked);
                assert!(took < STALL_TIMEOUT, "seed {}: a read waited for {took:?}", scenario.seed);
                reads += 1;
            }
            scenario.run(Duration::from_millis(200));
        }
        assert!(reads >= 100, "seed {}: only {reads} reads", scenario.seed);
        scenario.run(Duration::from_secs(5));
        for key in keys(20) {
            scenario.put(&nodes, &key, "new");
            assert_eq!(scenario.get(&nodes, &key).as_deref(), Some("new"), "seed {}", scenario.seed);
        }
    });
}

#[test]
#[ignore = "slow"]
fn members_join_and_leave_while_one_is_awaited_after_a_night() {
    for seed in seeds(4) {
        let mut scenario = Scenario::new(seed);
        scenario.world.setting.replace_after = Duration::from_secs(12 * 3600);
        let count = 3 + scenario.index(4);
        let nodes = scenario.on_disks(count);
        scenario.write_keys(&nodes, "value");
        scenario.run(Duration::from_secs(10));
        for node in &nodes {
            scenario.world.sync_members(*node);
            scenario.world.crash(*node, false);
        }
        nodes[1..].iter().for_each(|node| scenario.resume(*node));
        scenario.run(Duration::from_secs(10));

        if count > 3 {
            scenario.leave(nodes[2]);
        }
        let new = scenario.start_durable();
        scenario.run(Duration::from_secs(20));
        let ring = scenario.world.ring();
        let share = ring.partitions().iter().filter(|it| ring.replicas(*it).contains(&new));
        let votes = scenario.protocol(new).replicas().into_iter().filter(|it| it.voters.contains(&new));
        assert!(share.eq(votes.map(|it| it.partition)), "seed {seed}: {}", scenario.world.groups());
        scenario.leave(nodes[1]);
        scenario.read_keys(&[new], "value");
    }
}

#[test]
#[ignore = "slow"]
fn a_member_without_data_is_ready_while_it_can_serve_any_key() {
    use roundtable_client::Client;
    use roundtable_client::health::ready::{Unready, readiness};

    const LONG: Duration = Duration::from_secs(20);
    for seed in seeds(4) {
        let mut scenario = Scenario::new(seed);
        let count = 3 + scenario.index(3);
        let nodes = scenario.on_disks(count);
        let member = scenario.world.start_visitor();
        let ready_after = |scenario: &mut Scenario, pause| {
            scenario.run(pause);
            let look =
                move |client: Client| async move { readiness(&client, &client.status(member).await?).await };
            scenario.run_client(LONG, look)
        };
        assert_eq!(ready_after(&mut scenario, LONG), Ok(()), "seed {seed}");
        scenario.cut(&[member], &nodes);
        assert_eq!(ready_after(&mut scenario, LONG), Err(Unready::NoLeader), "seed {seed}");
        scenario.world.heal();
        assert_eq!(ready_after(&mut scenario, LONG), Ok(()), "seed {seed}");

        // Two voters of one partition remain.
        let voters = scenario.protocol(nodes[0]).replicas().remove(0).voters;
        for node in nodes.iter().filter(|node| !voters[..2].contains(node)) {
            scenario.world.crash(*node, seed % 2 == 0);
        }
        for _ in 0..40 {
            assert_eq!(ready_after(&mut scenario, LONG / 40), Ok(()), "seed {seed}");
        }
        scenario.kill(voters[0]);
        assert_eq!(ready_after(&mut scenario, LONG), Err(Unready::NoLeader), "seed {seed}");
    }
}
