//! A swarm that doubles its partitions.

use std::time::Duration;

use super::{PARTITIONS, Scenario, for_seeds, keys, partition_of, read};
use crate::checks::invariants::one_holder;
use roundtable_core::id::{NodeId, PartitionId, SessionId};
use roundtable_core::mutation::{Mutation, finds_in_seeds};
use roundtable_ring::{Growth, RingPosition};
use roundtable_state_machine::{Operation, Origin, Query, QueryResult, Reply};
use roundtable_wire::{Consistency, Grow, Member as _, NodeResponse, Recover, Refusal, Request, Response};

/// Much shorter than a lease.
const STEP: Duration = Duration::from_millis(20);

impl Scenario {
    /// Three durable nodes with some keys.
    fn filled(&mut self) -> Vec<NodeId> {
        let nodes: Vec<NodeId> = (0..3).map(|_| self.start_durable()).collect();
        self.settle();
        for key in keys(100) {
            self.put(&nodes, &key, "value");
        }
        self.run(Duration::from_secs(1));
        nodes
    }

    fn grow(&mut self, node: NodeId) {
        let grow = Grow { swarm: self.swarm_of(node), depth: 1 };
        assert_eq!(self.call(node, grow), Some(Response::Node(NodeResponse::Grow(()))));
        self.run_until(Duration::from_secs(20), "it has grown", |all| all.world.growth() == Growth::at(1));
    }

    /// Checks that the partitions have doubled, and hold each key once.
    fn check_grown(&mut self, node: NodeId) {
        self.run_until(Duration::from_secs(30), "all are split", |all| {
            one_holder::check(&mut all.world).is_ok()
        });
        self.run(Duration::from_secs(2));
        for key in keys(100) {
            let partition = self.world.division_at(1).holding(RingPosition::of_key(key.as_bytes())).id();
            let (swarm, query) = (self.swarm_of(node).at_depth(1), Query::Get { key: key.into() });
            let consistency = Consistency::Linearizable;
            let found =
                self.call(node, Request::Read { swarm, partition, consistency, query, forwarded: false });
            let is_there =
                matches!(found, Some(Response::Answer { answer: QueryResult::Entry(Some(_)), .. }));
            assert!(is_there, "seed {}: {found:?}", self.seed);
        }
        assert_eq!(self.protocol(node).replicas().iter().map(|replica| replica.keys).sum::<u64>(), 100);
    }
}

#[test]
#[ignore = "slow"]
fn a_node_that_was_off_during_the_growth_catches_up() {
    for_seeds(|scenario| {
        let nodes = scenario.filled();
        scenario.world.crash(nodes[2], true);
        scenario.grow(nodes[0]);
        scenario.world.restart_in(nodes[2], Duration::from_secs(1));
        scenario.run(Duration::from_secs(5));
        scenario.check_grown(nodes[2]);
    });
}

#[test]
#[ignore = "slow"]
fn a_survivor_that_missed_the_split_has_the_keys_of_both_halves() {
    finds_in_seeds(Mutation::RecoveryMissesSplit, 1..2, |seed| {
        let mut scenario = Scenario::new(seed);
        let nodes = scenario.filled();
        let survivor = nodes[2];
        scenario.world.crash(survivor, false);
        scenario.grow(nodes[0]);
        scenario.kill(nodes[0]);
        scenario.kill(nodes[1]);
        scenario.world.restart_in(survivor, Duration::from_secs(1));
        scenario.run(Duration::from_secs(2));
        // As a member without replicas would tell it.
        scenario
            .world
            .with(survivor, |protocol, now| protocol.serving().unwrap().hear_growth(Growth::at(1), now));
        // A member that is said to lead the children, but has nothing of them.
        let empty = scenario.start_durable();
        scenario.run(Duration::from_secs(20));
        let hearsay = (PARTITIONS..2 * PARTITIONS).map(|child| (PartitionId(child), 9, empty)).collect();
        scenario.world.with(survivor, |protocol, _| protocol.serving().unwrap().hear_leaders(hearsay));

        let swarm = scenario.swarm_of(survivor).at_depth(1);
        let mut recover =
            |number| scenario.call(survivor, Recover { swarm, partition: PartitionId(number), empty: false });
        assert!(
            matches!(recover(0), Some(Response::Refused(Refusal::BadRequest(why))) if why.contains("first"))
        );
        for number in (0..2 * PARTITIONS).rev() {
            assert_eq!(recover(number), Some(Response::Node(NodeResponse::Recover(()))));
        }
        scenario.check_grown(survivor);
    });
}

#[test]
#[ignore = "slow"]
fn a_leader_that_applies_its_split_last_hides_no_write_to_the_child() {
    finds_in_seeds(Mutation::LeaseBehindSplit, 1..2, |seed| {
        let mut scenario = Scenario::new(seed);
        let nodes = scenario.filled();
        let halves = scenario.world.division_at(1);
        let half_of = |key: &String| halves.holding(RingPosition::of_key(key.as_bytes())).id();
        let key = keys(100).find(|key| half_of(key) != partition_of(key)).unwrap();
        let leader = scenario.world.ring().owner(partition_of(&key)).unwrap();
        let other = *nodes.iter().find(|node| **node != leader).unwrap();
        let swarm = scenario.swarm_of(leader);
        let is_read_as_it_was = |scenario: &mut Scenario| {
            let answer = scenario.call_within(STEP, leader, read(swarm, &key, Consistency::Linearizable));
            matches!(answer, Some(Response::Answer { answer: QueryResult::Entry(Some(entry)), .. }) if entry.value == b"value")
        };
        assert!(is_read_as_it_was(&mut scenario));

        // It applies only what its own disk has.
        scenario.world.stall(leader, scenario.now() + Duration::from_secs(10));
        scenario.call_within(STEP, other, Grow { swarm, depth: 1 });
        let write = Request::Write {
            swarm: swarm.at_depth(1),
            partition: half_of(&key),
            origin: Origin { session: SessionId(8), sequence: 0, settled_below: 0 },
            turn: 0,
            operation: Operation::Put { key: key.clone().into(), value: "new".into(), ttl_ms: None },
            forwarded: false,
        };
        let limit = scenario.now() + Duration::from_secs(10);
        while !matches!(scenario.call_within(STEP, other, write.clone()), Some(Response::Reply(_))) {
            assert!(scenario.now() < limit, "the child takes no write");
            // Reads renew a lease.
            is_read_as_it_was(&mut scenario);
            scenario.run(STEP);
        }
        assert!(!is_read_as_it_was(&mut scenario));
    });
}

#[test]
#[ignore = "slow"]
fn a_restore_delays_the_split_under_a_new_leader_too() {
    finds_in_seeds(Mutation::NewLeaderEndsRestore, 1..2, |seed| {
        let mut scenario = Scenario::new(seed);
        let nodes = scenario.swarm(3);
        let (swarm, partition) = (scenario.swarm_of(nodes[0]), PartitionId(0));
        let leader = scenario.world.ring().owner(partition).unwrap();
        let other = *nodes.iter().find(|node| **node != leader).unwrap();
        let imports = |scenario: &mut Scenario, number| {
            let origin = Origin { session: SessionId(8), sequence: number, settled_below: number };
            let operation = Operation::Import { backup: 1, number, items: Vec::new() };
            let part = Request::Write { swarm, partition, origin, turn: 0, operation, forwarded: false };
            matches!(scenario.call(other, part), Some(Response::Reply(Reply::Imported { .. })))
        };
        assert!(imports(&mut scenario, 0));
        scenario.call(other, Grow { swarm, depth: 1 });
        scenario.run(Duration::from_secs(1));
        scenario.kill(leader);
        scenario.run(Duration::from_secs(5));
        assert!(imports(&mut scenario, 1));
        scenario
            .run_until(Duration::from_secs(20), "it has grown", |all| all.world.growth() == Growth::at(1));
    });
}

#[test]
#[ignore = "slow"]
fn halves_for_a_node_that_is_away_do_not_fill_the_others() {
    finds_in_seeds(Mutation::HalvesUnbounded, 1..2, |seed| {
        let mut scenario = Scenario::new(seed);
        let nodes = scenario.filled();
        scenario.put_all(&nodes, keys(100), &"large".repeat(4000));
        scenario.world.crash(nodes[2], false);
        scenario.run(Duration::from_secs(5));
        let memory = |scenario: &Scenario, node| scenario.protocol(node).status(scenario.now()).memory;
        for node in &nodes[..2] {
            let limit = memory(&scenario, *node).used / 8 * 9;
            scenario.world.with(*node, |protocol, _| protocol.set_memory_limit(limit));
        }
        scenario.call(nodes[0], Grow { swarm: scenario.swarm_of(nodes[0]), depth: 1 });
        scenario.run(Duration::from_secs(10));
        assert!(nodes[..2].iter().all(|node| !memory(&scenario, *node).full));
        scenario.world.restart_in(nodes[2], Duration::from_secs(1));
        scenario.check_grown(nodes[0]);
    });
}

/// Writes may fill a node after `Client::grow` has checked its room.
#[test]
#[ignore = "slow"]
fn nodes_close_to_their_limit_grow_without_reaching_it() {
    finds_in_seeds(Mutation::HalfCountedTwice, 1..2, |seed| {
        let mut scenario = Scenario::new(seed);
        let nodes = scenario.filled();
        scenario.put_all(&nodes, keys(100), &"large".repeat(4000));
        scenario.run(Duration::from_secs(5));
        let memory = |scenario: &Scenario, node| scenario.protocol(node).status(scenario.now()).memory;
        for node in &nodes {
            // Less than two values: the children need it for their sessions and logs.
            let limit = memory(&scenario, *node).used + 35_000;
            scenario.world.with(*node, |protocol, _| protocol.set_memory_limit(limit));
        }
        scenario.call(nodes[0], Grow { swarm: scenario.swarm_of(nodes[0]), depth: 1 });
        scenario.run_until(Duration::from_secs(60), "it has grown", |all| {
            for node in &nodes {
                assert!(!memory(all, *node).full, "{:?}", memory(all, *node));
            }
            all.world.growth() == Growth::at(1)
        });
        scenario.check_grown(nodes[0]);
    });
}

/// Otherwise a released client would take the claims of the upper half for lost.
#[test]
fn a_renewal_of_the_lower_half_is_no_answer_for_the_whole() {
    let mut scenario = Scenario::new(1);
    let node = scenario.swarm(1)[0];
    scenario.grow(node);
    let name = scenario.world.key_in(PartitionId(0), "lock");
    let mut renew = |depth| {
        let (swarm, session) = (scenario.swarm_of(node).at_depth(depth), SessionId(7));
        let origin = Origin { session, sequence: 0, settled_below: 0 };
        let operation = Operation::Renew { name: name.clone(), session, numbers: vec![1] };
        let partition = PartitionId(0);
        scenario.call(node, Request::Write { swarm, partition, origin, turn: 0, operation, forwarded: false })
    };
    assert_eq!(renew(1), Some(Response::Reply(Reply::Renewed { alive: Vec::new() })));
    assert_eq!(renew(0), Some(Response::Refused(Refusal::Split)));
}

#[test]
#[ignore = "slow"]
fn a_swarm_that_has_grown_is_whole_after_a_power_cut() {
    finds_in_seeds(Mutation::RestartDropsChildren, 1..2, |seed| {
        let mut scenario = Scenario::new(seed);
        let nodes = scenario.filled();
        scenario.grow(nodes[0]);
        scenario.check_grown(nodes[0]);
        for node in &nodes {
            scenario.world.crash(*node, true);
            scenario.world.restart_in(*node, Duration::from_secs(1));
        }
        scenario.run(Duration::from_secs(5));
        scenario.check_grown(nodes[0]);
    });
}

#[test]
fn a_partition_that_was_split_says_whether_it_has_applied_a_write() {
    finds_in_seeds(Mutation::RetryNotRecalled, 1..2, |seed| {
        let mut scenario = Scenario::new(seed);
        let node = scenario.swarm(1)[0];
        let (swarm, partition) = (scenario.swarm_of(node), PartitionId(0));
        let operation = Operation::Increment { key: scenario.world.key_in(partition, "key"), by: 1 };
        let write = |sequence| {
            let origin = Origin { session: SessionId(7), sequence, settled_below: 0 };
            Request::Write {
                swarm,
                partition,
                origin,
                turn: 0,
                operation: operation.clone(),
                forwarded: false,
            }
        };
        let first = scenario.call(node, write(0));
        assert!(matches!(first, Some(Response::Reply(Reply::Incremented { value: 1, .. }))));
        scenario.grow(node);
        assert_eq!(scenario.call(node, write(0)), first);
        assert_eq!(scenario.call(node, write(1)), Some(Response::Refused(Refusal::Split)));
    });
}
