//! Comparisons of replicas.

use super::*;
use crate::faults::operator;
use roundtable_client::health::differences::Differences;
use roundtable_client::health::{HealthReport, HealthScope};
use roundtable_state_machine::{Command, StateMachine};
use roundtable_wire::Member as _;

const SECOND: Duration = Duration::from_secs(1);

/// How many partitions differ, and how many were not compared.
async fn verify(client: Client) -> (usize, usize) {
    let (differences, open) = Differences::find(&client, &client.view().await.unwrap()).await.unwrap();
    (differences.count(), open.len())
}

#[test]
#[ignore = "slow"]
fn equal_replicas_are_compared_without_a_write_and_beside_writers() {
    let mut scenario = Scenario::new(0);
    let nodes = scenario.on_disks(3);
    scenario.write_keys(&nodes, "value");
    scenario.run(2 * SECOND);
    let ends = |it: &Scenario| it.protocol(nodes[0]).replicas().iter().map(|it| it.last).collect::<Vec<_>>();
    let before = ends(&scenario);
    assert_eq!(scenario.run_client(SECOND, verify), (0, 0));
    assert_eq!(ends(&scenario), before);

    let beside_writers = |client: Client| async move {
        let write = |key: String| {
            let client = client.clone();
            async move { while client.put(key.clone(), "new").await.is_ok() {} }
        };
        tokio::select! {
            biased;
            _ = futures::future::join_all(keys(24).map(write)) => panic!("a write has failed"),
            found = verify(client.clone()) => found,
        }
    };
    assert_eq!(scenario.run_client(SECOND, beside_writers), (0, 0));

    scenario.kill(nodes[2]);
    scenario.run(8 * SECOND);
    assert_eq!(scenario.run_client(SECOND, verify), (0, PARTITIONS as usize));
}

#[test]
#[ignore = "slow"]
fn a_replica_that_differs_is_found_unasked_and_a_recovery_mends_it() {
    let mut scenario = Scenario::new(0);
    let nodes = scenario.on_disks(3);
    scenario.put(&nodes, "key", "right");
    scenario.run(SECOND);
    scenario.stop(nodes[2]);
    // Into its snapshot, because the simulator compares the entries that replicas apply.
    let replica = scenario.world.stored(nodes[2]).replicas.get_mut(&partition_of("key")).unwrap();
    let snapshot = replica.state.as_mut().unwrap();
    let mut state = StateMachine::restore(&snapshot.data).unwrap();
    let operation = Operation::Put { key: "stray".into(), value: Vec::new(), ttl_ms: None };
    state.apply(snapshot.index, Command { time: state.time(), origin: None, operation });
    snapshot.data = state.snapshot();
    scenario.resume(nodes[2]);

    let all_know = |it: &Scenario, count| {
        nodes.iter().all(|node| it.protocol(*node).verification().differing.len() == count)
    };
    scenario.run_until(310 * SECOND, "all know of it", |it| all_know(it, 1));
    assert_eq!(scenario.run_client(SECOND, verify), (1, 0));
    let health = scenario.run_client(SECOND, |client| async move {
        let view = client.view().await.unwrap();
        let replicated = HealthReport::look(&client, view.clone(), HealthScope::Replication).await.health();
        assert_eq!(replicated.node.at_once(), 1, "a program waits for no operator");
        HealthReport::look(&client, view, HealthScope::Members).await.health()
    });
    assert_eq!(health.text(), "do not stop a node now: the replicas of 1 partition differ");

    for node in &nodes[1..] {
        scenario.stop(*node);
    }
    scenario.run_client(60 * SECOND, operator::recover).unwrap();
    for node in &nodes[1..] {
        scenario.resume(*node);
    }
    scenario.run(5 * SECOND);
    scenario.settle();
    assert_eq!(scenario.world.counts["copies set aside"], 2);
    assert_eq!(scenario.run_client(SECOND, verify), (0, 0));
    assert!(all_know(&scenario, 0));
}

#[test]
#[ignore = "slow"]
fn a_voter_with_entries_that_the_others_have_lost_is_found() {
    // The new log is shorter than the old one, or longer.
    for later_writes in [0, 20] {
        let mut scenario = Scenario::new(0);
        let nodes = scenario.on_disks(3);
        scenario.put(&nodes, "key", "early");
        scenario.run(SECOND);
        let old_copies = [1, 2].map(|at| (nodes[at], scenario.world.stored(nodes[at]).clone()));
        for _ in 0..10 {
            scenario.put(&nodes, "key", "lost");
        }
        scenario.run(SECOND);
        scenario.expects_violations = true;
        scenario.cut(&nodes[..1], &nodes[1..]);
        for node in &nodes[1..] {
            scenario.world.crash(*node, false);
        }
        for (node, copy) in old_copies {
            *scenario.world.stored(node) = copy;
            scenario.resume(node);
        }
        scenario.run(5 * SECOND);
        for _ in 0..later_writes {
            scenario.put(&nodes[1..], "key", "later");
        }
        scenario.world.heal();
        scenario.run(5 * SECOND);
        assert_eq!(scenario.run_client(SECOND, verify), (1, 0));
    }
}
