//! False and oversized gossip.

use super::*;

pub(super) fn forged(gossip: &Gossip) -> Vec<u8> {
    let mut bytes = vec![1];
    bytes.extend(codec::encode(gossip));
    bytes
}

#[test]
fn a_false_report_of_death_is_refuted() {
    for (ahead, left) in [(0, false), (1, false), (5, false), (1000, true)] {
        let mut swarm = settled(5, 11);
        let (liar, victim) = (swarm.ids[0], swarm.ids[1]);
        let incarnation = swarm.node(0).member(victim).expect("known").incarnation;
        let entry = Entry {
            identity: Identity { left, ..Identity::named(victim, incarnation + ahead) },
            refutation: 0,
            swim_state: SwimState::Down,
            remember_ms: 3_600_000,
        };
        let rumour = forged(&Gossip::Exchange { entries: vec![entry], reply: false });
        let now = swarm.now;
        for at in 2..5 {
            swarm.node(at).handle_message(liar, &rumour, now).expect("accepted");
            assert_eq!(swarm.state(at, 1), Some(if left { MemberState::Left } else { MemberState::Alive }));
        }
        swarm.time_until(secs(5), "refuted", Swarm::agree);
        swarm.run(secs(60));
        assert!(swarm.agree(), "not for long");
        let victim = swarm.node(2).member(victim).expect("known");
        assert!(victim.incarnation > incarnation + ahead);
        assert!(!victim.addresses.is_empty(), "its addresses are lost");
    }
}

#[test]
fn a_node_cannot_impersonate_another() {
    let mut swarm = settled(3, 1);
    let now = swarm.now;
    let (a, b, c) = (swarm.ids[0], swarm.ids[1], swarm.ids[2]);
    // Messages of node 1, delivered as if from node 0.
    swarm.node(1).link_up(c);
    swarm.node(1).handle_deadline(now + secs(1));
    let mut packets = Vec::new();
    while let Some(output) = swarm.node(1).poll_output() {
        if let Output::Send { bytes, .. } = output {
            packets.push(bytes);
        }
    }
    for (kind, what) in [(0, "a probe"), (2, "a comparison")] {
        let packet = packets.iter().find(|bytes| bytes[1] == kind).expect(what);
        let result = swarm.node(2).handle_message(a, packet, now);
        assert!(
            matches!(result, Err(MembershipError::NotTheSender { claimed, from }) if (claimed, from) == (b, a))
        );
        swarm.node(2).handle_message(b, packet, now).expect("from the sender itself");
    }
}

#[test]
#[ignore = "slow"]
fn gossip_beyond_a_limit_is_refused() {
    let mut swarm = settled(2, 1);
    let (now, from) = (swarm.now, swarm.ids[0]);
    let node = swarm.node(1);
    assert!(matches!(node.handle_message(from, &[], now), Err(MembershipError::Version)));
    assert!(matches!(node.handle_message(from, &[9, 0], now), Err(MembershipError::Version)));
    let long = vec![1; MAX_GOSSIP_BYTES + 1];
    assert!(matches!(node.handle_message(from, &long, now), Err(MembershipError::TooLong)));
    let of =
        |identity: Identity| Entry { identity, refutation: 0, swim_state: SwimState::Alive, remember_ms: 0 };
    let mut identity = Identity::named(from, 9);
    identity.addresses = vec!["a".repeat(MAX_ADDRESS_BYTES + 1)];
    let gossip = forged(&Gossip::Exchange { entries: vec![of(identity)], reply: false });
    assert!(matches!(node.handle_message(from, &gossip, now), Err(MembershipError::TooLong)));
    let mut rng = StdRng::seed_from_u64(3);
    let mut refused = None;
    for _ in 0..=MAX_MEMBERS / 256 {
        let entries =
            (0..256).map(|_| of(Identity::named(NodeId::from_public_key(rng.random()), 1))).collect();
        let gossip = forged(&Gossip::Exchange { entries, reply: false });
        refused = node.handle_message(from, &gossip, now).err();
    }
    assert_eq!(refused.unwrap().to_string(), "more than 8192 members");
    assert!(node.members().count() <= MAX_MEMBERS);
}

#[test]
fn in_a_large_swarm_a_suspicion_ends_even_if_its_refutation_is_lost() {
    // While the swarm is small, the victim refutes it within its incarnation.
    for is_large_before in [true, false] {
        let mut swarm = settled(17, 11);
        let (now, accuser, victim) = (swarm.now, swarm.ids[0], swarm.ids[1]);
        let sparse_from_the_start = if is_large_before { 0..17 } else { 2..3 };
        sparse_from_the_start
            .for_each(|index| swarm.node(index).set_level(roundtable_core::level::Level::LATEST, now));
        let known = swarm.node(0).member(victim).expect("known").incarnation;
        let identity = Identity::named(victim, known);
        let entry = Entry { identity, refutation: 0, swim_state: SwimState::Suspect, remember_ms: 0 };
        let rumour = forged(&Gossip::Exchange { entries: vec![entry], reply: false });
        swarm.group[2] = 1;
        for at in [1, 2] {
            swarm.node(at).handle_message(accuser, &rumour, now).expect("accepted");
            swarm.drain(at);
        }
        swarm.run(secs(1));
        let now = swarm.now;
        (0..17).for_each(|index| swarm.node(index).set_level(roundtable_core::level::Level::LATEST, now));
        swarm.group[2] = 0;
        assert_eq!(swarm.state(2, 1), Some(MemberState::Suspect));
        swarm.time_until(secs(12), "refuted", |swarm| swarm.all_see(1, MemberState::Alive));
    }
}
