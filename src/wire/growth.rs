//! A message takes at most a few times its length in memory, even if a hostile peer has built it.

use std::fmt::Debug;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::*;
use crate::raft::{
    Body, GroupMessage, LogEntry, MAX_FRAME_MESSAGES, MAX_MESSAGE_ENTRIES, RaftKind, RaftMessage,
};
use roundtable_core::dataset::{BlockInfo, Format, Manifest};
use roundtable_core::id::{DatasetId, NodeId, PartitionId, ReplicaId, SessionId, SwarmId, Version};
use roundtable_core::member::{MAX_ADDRESSES, MemberState};
use roundtable_ring::MAX_PARTITIONS;
use roundtable_state_machine::{
    ChangesPage, Claim, ClaimView, Command, Entry, Imported, Key, KeyBytes, Kind, LockMode, LockView,
    MAX_HOLDERS, MAX_IMPORTED, MAX_LISTED, MAX_RECORDED_KEYS, MAX_RENEWED, MAX_SCAN_ENTRIES, Operation,
    Origin, PartitionTime, Position, QueryResult, Reply,
};

/// The most memory for the elements of one message, in bytes, without their text and data.
const MAX_GROWN: usize = 16 * 1024 * 1024;
const SWARM: SwarmId = SwarmId(1);

/// Checks that a message with `max` elements is accepted, that they take at most [`MAX_GROWN`] in memory, and that one
/// more is refused.
fn check<M, T>(max: usize, element: T, message: impl Fn(Vec<T>) -> M)
where
    M: Serialize + DeserializeOwned + Debug,
    T: Clone,
{
    let name = std::any::type_name::<T>();
    assert!(max * size_of::<T>() <= MAX_GROWN, "{max} of {name}, each of {} bytes", size_of::<T>());
    decode::<M>(&encode(&message(vec![element.clone(); max]))).expect(name);
    let refused = decode::<M>(&encode(&message(vec![element; max + 1]))).expect_err(name).to_string();
    assert!(refused.contains(&format!("at most {max} are allowed")), "{name}: {refused}");
}

fn write(operation: Operation) -> Request {
    let origin = Origin { session: SessionId(1), sequence: 1, settled_below: 1 };
    Request::Write { swarm: SWARM, partition: PartitionId(0), origin, turn: 0, operation, forwarded: false }
}

fn lock(holders: usize) -> LockView {
    let view = ClaimView {
        claim: Claim { session: SessionId(0), number: 0 },
        mode: LockMode::Shared,
        arrival: Version(0),
        token: None,
        lease_ms: 0,
        note: Vec::new(),
    };
    LockView { version: Version(0), holders: vec![view; holders], waiters: Vec::new() }
}

#[test]
fn the_operations_of_clients_stay_small() {
    let key = Imported::Key { key: Vec::new(), value: Vec::new(), ttl_ms: None };
    check(MAX_IMPORTED, key.clone(), |items| write(Operation::Import { backup: 0, number: 0, items }));
    let renew = |numbers| Operation::Renew { name: Vec::new(), session: SessionId(0), numbers };
    check(MAX_RENEWED, 0_u64, |numbers| write(renew(numbers)));
    let block = BlockInfo { number: 0, length: 0, records: 0, checksum: 0 };
    check(roundtable_core::dataset::MAX_BLOCKS, block, |blocks| {
        let manifest = Manifest { id: DatasetId(0), format: Format::Lines, blocks };
        write(Operation::SealDataset { name: Vec::new(), manifest })
    });
    // The same in the log, where a member could put them.
    let command = |operation| Command { time: PartitionTime(0), origin: None, operation };
    check(MAX_IMPORTED, key, |items| command(Operation::Import { backup: 0, number: 0, items }));
    check(MAX_RENEWED, 0_u64, |numbers| command(renew(numbers)));
}

#[test]
fn renewals_of_many_partitions_stay_small() {
    let origin = Origin { session: SessionId(0), sequence: 0, settled_below: 0 };
    let renewal = |numbers| Renewal { partition: PartitionId(0), origin, name: Vec::new(), numbers };
    assert!(MAX_RENEWALS * MAX_RENEWED * size_of::<u64>() <= MAX_GROWN);
    check(MAX_RENEWED, 0_u64, |numbers| Request::Renew { swarm: SWARM, renewals: vec![renewal(numbers)] });
    check(MAX_RENEWALS, renewal(Vec::new()), |renewals| Request::Renew { swarm: SWARM, renewals });
    check(MAX_RENEWALS, Renewed::Unknown, Response::Renewals);
    check(MAX_BATCH_READS, Key::default(), |keys| Request::ReadBatch {
        swarm: SWARM,
        keys,
        with_values: true,
    });
    check(MAX_BATCH_READS, None, Response::BatchResults);
    check(MAX_RENEWED, (0_u64, None), |alive| Response::Reply(Reply::Renewed { alive }));
}

#[test]
fn batches_of_calls_to_shards_stay_small() {
    let call = ShardCall { id: 0, token: 0, timeout_ms: 0, key: "".into(), body: "".into() };
    check(MAX_SHARD_CALLS, call, ShardResponse::Calls);
    check(MAX_SHARD_CALLS, (0, CallResult::Busy), |results| ShardMessage::Answer { secret: 0, results });
}

#[test]
fn answers_stay_small() {
    let answer = |answer| Response::Answer { answer, stale: false };
    let entry =
        (KeyBytes::new(), Entry { value: Vec::new(), kind: Kind::String, version: Version(0), ttl_ms: None });
    check(MAX_SCAN_ENTRIES as usize, entry.clone(), |entries| {
        answer(QueryResult::Page { entries, more: false })
    });
    check(MAX_SCAN_ENTRIES as usize, entry, |entries| answer(QueryResult::Listed { entries, next: None }));
    check(MAX_RECORDED_KEYS, (Key::default(), None), |changes| {
        answer(QueryResult::Changed(
            ChangesPage { changes, ..ChangesPage::unknown(Position { term: 0, index: 0 }) }.into(),
        ))
    });
    check(MAX_LISTED as usize, (KeyBytes::new(), lock(1)), |locks| {
        answer(QueryResult::Locks { locks, more: false })
    });
    let holder = lock(1).holders.remove(0);
    check(MAX_HOLDERS as usize, holder, |holders| {
        answer(QueryResult::Lock(Some(LockView { holders, ..lock(0) })))
    });
}

#[test]
fn views_stay_small() {
    let view = SwarmView {
        swarm: SWARM,
        name: String::new(),
        partitions: 1,
        node: NodeId::from_public_key([0; 32]),
        members: Vec::new(),
        leaders: Vec::new(),
    };
    let member = MemberView {
        node: view.node,
        addresses: Vec::new(),
        weight: 0,
        state: MemberState::Alive,
        since_ms: None,
        draining: false,
        on_ring: false,
    };
    check(MAX_SHOWN_MEMBERS, member.clone(), |members| SwarmView { members, ..view.clone() });
    check(MAX_PARTITIONS as usize, None, |leaders| SwarmView { leaders, ..view.clone() });
    check(MAX_ADDRESSES, String::new(), |addresses| MemberView { addresses, ..member.clone() });
}

#[test]
fn frames_of_replicas_stay_small() {
    let entry = || LogEntry { term: 0, config: false, data: Vec::new().into(), context: Vec::new().into() };
    let append = |entries| {
        let raft = RaftMessage {
            kind: RaftKind::Append,
            term: 0,
            log_term: 0,
            index: 0,
            commit: 0,
            commit_term: 0,
            reject: false,
            reject_hint: 0,
            context: Vec::new(),
            entries,
        };
        GroupMessage {
            partition: PartitionId(0),
            from: ReplicaId(0),
            to: ReplicaId(0),
            body: Body::Raft(raft),
        }
    };
    let frame = |messages| Message::Groups { swarm: SWARM, messages };
    check(MAX_MESSAGE_ENTRIES, entry(), |entries| frame(vec![append(entries)]));
    check(MAX_FRAME_MESSAGES, append(Vec::new()), frame);
}
