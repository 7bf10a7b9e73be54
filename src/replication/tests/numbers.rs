//! Versions and fencing tokens of several partitions: which numbers a client may use, and that nobody uses them up.

use super::sim::{Sim, ms};
use super::{P, cluster, is_written};
use crate::{Outcome, Refusal};
use roundtable_core::id::{FencingToken, NodeId, PartitionId, SessionId, Version};
use roundtable_core::level::Level;
use roundtable_state_machine::Imported;
use roundtable_state_machine::{Claim, LockMode, MAX_VERSION_FLOOR, Operation, Reply};

const OTHER: PartitionId = PartitionId(1);
/// 2030-01-01, in milliseconds of Unix time.
const IN_2030: u64 = 1_893_456_000_000;

fn ask(sim: &mut Sim, partition: PartitionId, operation: Operation) -> Outcome {
    let leader = sim.leader(partition).unwrap();
    let request = sim.propose(leader, partition, operation);
    sim.run(ms(50));
    sim.outcomes[&request].clone()
}

fn put(sim: &mut Sim, token: u64) -> Outcome {
    let token = FencingToken(token);
    ask(sim, P, Operation::PutFenced { key: b"k".to_vec(), value: b"v".to_vec(), ttl_ms: None, token })
}

/// The token of a new grant of a lock in the other partition.
fn grant(sim: &mut Sim, number: u64) -> u64 {
    let claim = Claim { session: SessionId(7), number };
    let (name, mode, note) = (b"lock".to_vec(), LockMode::Shared, Vec::new());
    let acquire = Operation::Acquire { name, claim, mode, lease_ms: 60_000, wait: false, note };
    match ask(sim, OTHER, acquire) {
        Outcome::Reply(Reply::Granted { token }) => token.0,
        other => panic!("{other:?}"),
    }
}

/// Tells all nodes what each of them knows, as they do by themselves every few seconds.
fn exchange(sim: &mut Sim, nodes: &[NodeId]) {
    let issued = nodes.iter().map(|node| sim.driver(*node).issued()).max().unwrap();
    for node in nodes {
        sim.driver(*node).note_issued(issued);
    }
}

#[test]
fn a_token_that_no_lock_can_have_issued_is_refused() {
    let (mut sim, nodes) = cluster(1, 2, 3);
    let unknown = Outcome::Refused(Refusal::UnknownToken);
    assert_eq!(put(&mut sim, u64::MAX), unknown);
    assert_eq!(put(&mut sim, 1 << 40), unknown);
    let token = FencingToken(u64::MAX);
    assert_eq!(ask(&mut sim, P, Operation::DeleteFenced { key: b"k".to_vec(), token }), unknown);
    // The other partition has leapt ahead, for example in a recovery.
    assert!(matches!(
        ask(&mut sim, OTHER, Operation::RaiseVersions { above: Version(1 << 40) }),
        Outcome::Reply(_)
    ));
    let token = grant(&mut sim, 1);
    assert!(token > 1 << 40);
    exchange(&mut sim, &nodes);
    assert!(is_written(Some(&put(&mut sim, token))));
}

#[test]
fn an_invented_token_shuts_out_the_holders_of_a_lock_only_until_the_next_grant() {
    let (mut sim, nodes) = cluster(1, 2, 3);
    let earlier = grant(&mut sim, 1);
    assert!(is_written(Some(&put(&mut sim, earlier))));
    assert!(is_written(Some(&put(&mut sim, 1_000_000))));
    let current = FencingToken(1_000_000);
    assert_eq!(put(&mut sim, earlier), Outcome::Reply(Reply::Fenced { current }));
    exchange(&mut sim, &nodes);
    let next = grant(&mut sim, 2);
    assert!(next > 1_000_000);
    assert!(is_written(Some(&put(&mut sim, next))));
}

#[test]
fn clients_cannot_use_up_the_versions() {
    let (mut sim, _) = cluster(1, 2, 3);
    let raise = |sim: &mut Sim, above| ask(sim, P, Operation::RaiseVersions { above: Version(above) });
    let refused = Outcome::Refused(Refusal::TooFarAhead);
    assert_eq!(raise(&mut sim, MAX_VERSION_FLOOR), refused);
    // Whatever it raises, the limit stays where it is.
    assert!(matches!(raise(&mut sim, 1 << 48), Outcome::Reply(_)));
    assert_eq!(raise(&mut sim, (1 << 48) + 1000), refused);
    assert!(matches!(raise(&mut sim, 0), Outcome::Reply(_)));
    // A swarm that recovered a partition has numbers near the date, and its backup needs 2^40 more.
    let leader = sim.leader(P).unwrap();
    sim.driver(leader).set_wall_clock(IN_2030);
    let date = (IN_2030 - 1_735_689_600_000) << 14;
    assert!(matches!(raise(&mut sim, date + (1 << 40)), Outcome::Reply(_)));
    assert_eq!(raise(&mut sim, MAX_VERSION_FLOOR), refused);
}

#[test]
fn a_backup_is_restored_although_a_clock_of_its_swarm_was_ahead() {
    let (mut sim, _) = cluster(1, 2, 3);
    let (leader, now) = (sim.leader(P).unwrap(), sim.now);
    sim.driver(leader).raise_level(P, Level::SIX, now);
    sim.run(ms(100));
    let import = |above| {
        let items = vec![Imported::Generation { above: Version(above), longest_lease_ms: 0 }];
        Operation::Import { backup: 1, number: 0, items }
    };
    assert_eq!(ask(&mut sim, P, import(MAX_VERSION_FLOOR / 2)), Outcome::Refused(Refusal::TooFarAhead));
    assert!(matches!(ask(&mut sim, P, import(1 << 53)), Outcome::Reply(Reply::Imported { .. })));
}
