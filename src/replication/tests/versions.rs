//! Entries that this binary cannot read, because a newer version wrote them.

use super::recovery::{fill, read_all, recover, same_state, three};
use super::sim::{Sim, ms};
use super::{P, cluster};
use crate::{Outcome, RecoverError, Refusal, Role, StoredReplica};
use roundtable_core::id::{NodeId, SessionId};
use roundtable_state_machine::{Operation, Query};
use roundtable_wire::raft::LogEntry;

/// Replaces the last entry with a command by one of a newer version; returns the original.
fn write_newer(replica: &mut StoredReplica) -> Vec<u8> {
    let entry = replica.entries.iter_mut().rfind(|entry| !entry.data.is_empty()).unwrap();
    std::mem::replace(&mut entry.data, b"\xff a later version".to_vec().into()).to_vec()
}

fn stored(sim: &mut Sim, node: NodeId) -> &mut StoredReplica {
    sim.disks.get_mut(&node).unwrap().stored.replicas.get_mut(&P).unwrap()
}

/// Upgrades the node to a binary that can read the entry.
fn upgrade(sim: &mut Sim, node: NodeId, data: Vec<u8>) {
    sim.crash(node);
    let is_newer = |entry: &&mut LogEntry| entry.data.ends_with(b"a later version");
    stored(sim, node).entries.iter_mut().find(is_newer).unwrap().data = data.into();
    sim.restart(node);
}

#[test]
fn a_replica_stops_before_an_entry_that_it_cannot_read() {
    for seed in 0..6 {
        let (mut sim, [a, b, c]) = three(seed);
        // The replicas do not agree at that index, so skip the simulator's checks.
        sim.checks = false;
        fill(&mut sim, 0..10);
        sim.crash(c);
        let data = write_newer(stored(&mut sim, c));
        sim.restart(c);
        fill(&mut sim, 10..20);
        assert!(sim.driver(c).state(P).is_none(), "a state that lacks a write is not served");
        assert_eq!(sim.counts["unreadable"], 1, "reported once");
        let applied = sim.status(c, P).unwrap().applied;
        let now = sim.now;
        sim.driver(c).read_stale(P, 77, &Query::Get { key: vec![1] });
        sim.settle(c);
        assert_eq!(sim.outcomes[&77], Outcome::Refused(Refusal::NoReplica));
        assert!(!sim.driver(a).transfer(P, c, now), "it cannot lead");

        // The two remaining nodes have no quorum without the third, and the third does not lead them.
        sim.crash(a);
        sim.crash(b);
        sim.run(ms(6_000));
        assert_ne!(sim.status(c, P).unwrap().role, Role::Leader);
        assert_eq!(sim.status(c, P).unwrap().applied, applied);
        assert_eq!(
            recover(&mut sim, c),
            Err(RecoverError::Unreadable),
            "an acknowledged write would be lost"
        );
        sim.restart(a);
        sim.restart(b);

        upgrade(&mut sim, c, data);
        sim.run_while(ms(5_000), |sim| sim.leader(P).is_none());
        sim.run(ms(1_000));
        same_state(&mut sim, &[a, b, c]);
        read_all(&mut sim, 0..20);
    }
}

/// No replica can read the entry, and a leader would have to apply it.
#[test]
fn no_replica_leads_with_a_log_that_it_cannot_read() {
    let (mut sim, nodes) = three(1);
    sim.checks = false;
    fill(&mut sim, 0..5);
    for node in nodes {
        sim.crash(node);
    }
    let data = nodes.map(|node| write_newer(stored(&mut sim, node)));
    for node in nodes {
        sim.restart(node);
    }
    sim.run(ms(10_000));
    assert_eq!(sim.leader(P), None);
    assert_eq!(sim.counts["unreadable"], 3, "each reports it once");
    for (node, data) in nodes.into_iter().zip(data) {
        upgrade(&mut sim, node, data);
    }
    read_all(&mut sim, 0..5);
    fill(&mut sim, 5..6);
    same_state(&mut sim, &nodes);
}

/// The command is short enough to be written, but exceeds a limit when it is decoded.
#[test]
fn a_command_that_cannot_be_decoded_is_not_proposed() {
    let (mut sim, nodes) = cluster(1, 1, 3);
    let renew = Operation::Renew { name: b"lock".to_vec(), session: SessionId(1), numbers: vec![0; 600_000] };
    let now = sim.now;
    sim.driver(nodes[0]).propose(P, 77, None, renew, now);
    sim.settle(nodes[0]);
    sim.run(ms(100));
    assert_eq!(sim.outcomes[&77], Outcome::Refused(Refusal::TooLarge));
    sim.put(nodes[0], P, b"key", b"value");
    sim.run(ms(100));
    assert_eq!(sim.counts["writes"], 1);
}
