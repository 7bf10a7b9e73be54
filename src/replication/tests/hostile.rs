//! A member that sends anything at all: no message makes the driver panic.

use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::*;

use super::sim::{ms, node_id};
use super::{P, cluster};
use crate::InvalidMessage;
use crate::config::{Roster, VoterConfig};
use crate::snapshot::SnapshotHeader;
use roundtable_core::codec;
use roundtable_core::id::{PartitionId, ReplicaId};
use roundtable_state_machine::StateMachine;
use roundtable_wire::raft::ConfigStep;
use roundtable_wire::raft::{
    Body, GroupMessage, LogEntry, RaftKind, RaftMessage, SnapshotAck, SnapshotChunk, SnapshotState,
};

fn number() -> impl Strategy<Value = u64> {
    prop_oneof![
        8 => 0..12u64,
        1 => Just(u64::MAX),
        1 => Just(1 << 60),
        1 => any::<u64>(),
    ]
}

fn kind() -> impl Strategy<Value = RaftKind> {
    prop::sample::select(vec![
        RaftKind::Append,
        RaftKind::AppendResponse,
        RaftKind::Vote,
        RaftKind::VoteResponse,
        RaftKind::PreVote,
        RaftKind::PreVoteResponse,
        RaftKind::Heartbeat,
        RaftKind::HeartbeatResponse,
        RaftKind::TimeoutNow,
    ])
}

fn step() -> impl Strategy<Value = ConfigStep> {
    prop_oneof![
        (number(), 0..5u8).prop_map(|(id, node)| ConfigStep::AddLearner(ReplicaId(id), node_id(node))),
        number().prop_map(|id| ConfigStep::Promote(ReplicaId(id))),
        number().prop_map(|id| ConfigStep::Demote(ReplicaId(id))),
        number().prop_map(|id| ConfigStep::Remove(ReplicaId(id))),
    ]
}

fn entry() -> impl Strategy<Value = LogEntry> {
    let context =
        prop_oneof![vec(any::<u8>(), 0..8), vec(step(), 0..4).prop_map(|steps| codec::encode(&steps)),];
    (number(), any::<bool>(), vec(any::<u8>(), 0..8), context).prop_map(|(term, config, data, context)| {
        LogEntry { term, config, data: data.into(), context: context.into() }
    })
}

fn raft() -> impl Strategy<Value = Body> {
    let context = prop_oneof![
        4 => Just(Vec::new()),
        1 => Just(raft::CAMPAIGN_TRANSFER.to_vec()),
        2 => (0..40u64).prop_map(|round| round.to_be_bytes().to_vec()),
        1 => vec(any::<u8>(), 0..100),
    ];
    (
        (kind(), number(), number(), number()),
        (number(), number(), any::<bool>(), number()),
        context,
        vec(entry(), 0..4),
    )
        .prop_map(
            |(
                (kind, term, log_term, index),
                (commit, commit_term, reject, reject_hint),
                context,
                entries,
            )| {
                Body::Raft(RaftMessage {
                    kind,
                    term,
                    log_term,
                    index,
                    commit,
                    commit_term,
                    reject,
                    reject_hint,
                    context,
                    entries,
                })
            },
        )
}

fn ids() -> impl Strategy<Value = Vec<u64>> {
    vec(1..5u64, 0..4)
}

fn header() -> impl Strategy<Value = Vec<u8>> {
    let roster = (prop::collection::btree_map(1..6u64, 0..5u8, 0..5), number(), number());
    ((number(), number(), number()), (ids(), ids(), ids(), ids(), any::<bool>()), roster, number()).prop_map(
        |((leader_term, index, term), (voters, learners, outgoing, next, auto_leave), roster, bytes)| {
            codec::encode(&SnapshotHeader {
                leader_term,
                index,
                term,
                voting: VoterConfig { voters, learners, outgoing, learners_next: next, auto_leave },
                roster: Roster {
                    replicas: roster
                        .0
                        .into_iter()
                        .map(|(id, node)| (ReplicaId(id), node_id(node)))
                        .collect::<BTreeMap<_, _>>(),
                    last_replica: roster.1,
                    config: roster.2,
                },
                bytes,
            })
        },
    )
}

fn body() -> impl Strategy<Value = Body> {
    let data = prop_oneof![Just(StateMachine::default().snapshot()), vec(any::<u8>(), 0..8)];
    let header = prop_oneof![4 => header(), 1 => vec(any::<u8>(), 0..60)];
    let offset = prop_oneof![3 => Just(0), 1 => number()];
    let chunk = (0..60u64, header, offset, any::<bool>(), data).prop_map(
        |(transfer, header, offset, is_last, data)| {
            let data = data.into();
            Body::SnapshotChunk(SnapshotChunk { transfer, header, offset, is_last, data })
        },
    );
    let state = prop_oneof![
        number().prop_map(SnapshotState::Received),
        Just(SnapshotState::Installed),
        Just(SnapshotState::Refused),
        Just(SnapshotState::TooLarge),
    ];
    let ack =
        (0..60u64, state).prop_map(|(transfer, state)| Body::SnapshotAck(SnapshotAck { transfer, state }));
    prop_oneof![
        12 => raft(),
        4 => chunk,
        2 => ack,
        1 => Just(Body::Inquiry),
        1 => Just(Body::Retired),
    ]
}

fn message() -> impl Strategy<Value = GroupMessage> {
    let replica = || prop_oneof![10 => 1..5u64, 1 => number()];
    (0..4u32, replica(), replica(), body()).prop_map(|(partition, from, to, body)| GroupMessage {
        partition: PartitionId(partition),
        from: ReplicaId(from),
        to: ReplicaId(to),
        body,
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(50))]

    #[test]
    #[ignore = "slow"]
    fn no_message_makes_a_driver_panic(
        steps in vec((0..3usize, 0..4u8, vec(message(), 1..6), 0..400u64), 1..60),
    ) {
        // Nodes 1 and 2 hold two groups, node 3 only joins.
        let (mut sim, mut nodes) = cluster(1, 3, 2);
        nodes.push(sim.start(3));
        sim.checks = false;
        for (at, from, messages, pause) in steps {
            let now = sim.now;
            sim.driver(nodes[at]).receive(node_id(from), messages, now);
            sim.settle(nodes[at]);
            let number = u8::try_from(pause % 7).unwrap_or_default();
            let now = sim.now;
            sim.driver(nodes[at]).propose(
                PartitionId(u32::from(number % 3)),
                pause,
                None,
                roundtable_state_machine::Operation::Delete { key: vec![number] },
                now,
            );
            sim.run(ms(pause / 8));
        }
        sim.run(ms(3000));
    }
}

#[test]
fn a_dropped_message_is_reported_with_its_reason() {
    use InvalidMessage::{BeyondLog, Forgotten, Malformed, SecondLeader, WrongRecipient, WrongSender};
    use RaftKind::{Append, AppendResponse, Heartbeat};

    let (mut sim, nodes) = cluster(1, 1, 2);
    sim.run(ms(1000));
    let statuses = [0, 1].map(|at| sim.status(nodes[at], P).unwrap());
    let (leader, follower, (last, term)) = (0, 1, statuses[0].last);
    let mut report = |to: usize, kind, change: fn(&mut GroupMessage, &mut RaftMessage)| {
        let mut raft = RaftMessage {
            kind,
            term,
            log_term: term,
            index: last,
            commit: last,
            commit_term: 0,
            reject: false,
            reject_hint: 0,
            context: Vec::new(),
            entries: Vec::new(),
        };
        let mut message = GroupMessage::new(P, statuses[1 - to].replica, statuses[to].replica, Body::Inquiry);
        change(&mut message, &mut raft);
        message.body = Body::Raft(raft);
        let now = sim.now;
        sim.driver(nodes[to]).receive(nodes[1 - to], vec![message], now);
        sim.driver(nodes[to]).take_invalid()
    };
    assert_eq!(report(follower, Append, |_, raft| raft.log_term += 1), Some(Malformed(Append)));
    assert_eq!(report(follower, Append, |message, _| message.from = message.to), Some(WrongSender));
    assert_eq!(report(follower, Append, |message, _| message.partition.0 += 1), Some(WrongRecipient));
    assert_eq!(report(follower, Heartbeat, |_, raft| raft.commit += 1), Some(Forgotten));
    assert_eq!(report(leader, AppendResponse, |_, raft| raft.index += 1), Some(BeyondLog));
    assert_eq!(report(leader, Heartbeat, |_, _| {}), Some(SecondLeader));
    for (to, kind) in [(follower, Append), (follower, Heartbeat), (leader, AppendResponse)] {
        assert_eq!(report(to, kind, |_, _| {}), None, "{kind:?}");
    }
}
