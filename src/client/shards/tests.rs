//! The parts of a pool's member, without a swarm. The simulator and `tests/it` run whole pools.

use bytes::Bytes;

use super::failures::Failures;
use super::inbox::{Inbox, MAX_WAITING_REQUESTS};
use super::plan::{Membership, Plan};
use super::pool::{Note, shard_of};
use super::rules::MAX_OPEN_CALLS;
use super::*;
use roundtable_core::id::{FencingToken, NodeId};
use roundtable_core::time::Timestamp;
use roundtable_ring::PartitionCount;
use roundtable_wire::{CallResult, ShardCall};

fn call(id: u64) -> ShardCall {
    ShardCall { id, token: 1, timeout_ms: 3000, key: "key".into(), body: "body".into() }
}

#[test]
fn the_shard_of_a_key_is_as_documented() {
    let shard = |key: &str, count| shard_of(key.as_bytes(), PartitionCount::new(count).unwrap());
    // The SHA-1 of `abc` begins with a999.
    assert_eq!([shard("abc", 4096), shard("abc", 12), shard("cart{abc}/items", 4096)], [0xa99, 7, 0xa99]);
}

#[test]
fn an_inbox_refuses_what_it_does_not_deliver() {
    let (inbox, mut unsent) = Inbox::new(PartitionCount::new(1).unwrap());
    let mut results =
        || std::iter::from_fn(|| unsent.try_recv().ok().map(|it| it.result.clone())).collect::<Vec<_>>();
    let at = |seconds| Timestamp::ZERO + Duration::from_secs(seconds);
    let accept = |token, deadline| {
        inbox.accept(NodeId::from_public_key([1; 32]), ShardCall { token, ..call(0) }, at(deadline));
    };
    inbox.open(0, FencingToken(5), Arc::default());
    accept(4, 9);
    assert_eq!(results(), [CallResult::NotOwner]);

    accept(5, 1);
    accept(5, 2);
    (2..=MAX_WAITING_REQUESTS).for_each(|_| accept(5, 9));
    assert_eq!(results(), [CallResult::Busy], "one too many");
    assert!(inbox.expire(at(1)));
    let delivered = inbox.take(0, FencingToken(5), at(2)).ok().flatten();
    assert_eq!((delivered.is_some(), results()), (true, vec![CallResult::Busy; 2]), "nobody waits for two");
    inbox.close(0);
    assert_eq!(results(), vec![CallResult::NotOwner; MAX_WAITING_REQUESTS - 3]);
    assert!(inbox.take(0, FencingToken(5), at(2)).is_err());
}

#[test]
fn slow_shards_leave_memory_and_open_calls_for_the_others() {
    let count = PartitionCount::new(8).unwrap();
    for body in [Bytes::new(), vec![0; 500_000].into()] {
        let (inbox, _unsent) = Inbox::new(count);
        for shard in 0..count.get() {
            inbox.open(shard, FencingToken(1), Arc::default());
            let key =
                (0..999).map(|key| key.to_string()).find(|key| shard_of(key.as_bytes(), count) == shard);
            let (call, before) =
                (ShardCall { key: key.unwrap().into(), body: body.clone(), ..call(0) }, inbox.waiting());
            for _ in 0..MAX_WAITING_REQUESTS {
                inbox.accept(NodeId::from_public_key([1; 32]), call.clone(), Timestamp::NEVER);
            }
            assert!((before + 1..MAX_OPEN_CALLS).contains(&inbox.waiting()), "at shard {shard}");
        }
    }
}

#[test]
fn a_shard_is_declined_after_three_failures_and_for_longer_each_time() {
    let (mut failures, mut now) = (Failures::default(), Timestamp::ZERO);
    let rests = [(); 9].map(|()| {
        let began = now;
        failures.strike(7, now);
        while failures.declined(now).contains(&7) {
            failures.strike(7, now);
            now = now + Duration::from_secs(1);
        }
        now.since(began).as_secs()
    });
    assert_eq!(rests, [0, 0, 5, 10, 20, 40, 80, 120, 120]);
    failures.forget(now, |shard| shard == 7);
    assert_eq!(failures.failing().count(), 0);
}

#[test]
fn older_members_read_new_memberships_and_never_stand_in() {
    let note = |member| Note {
        member,
        count: PartitionCount::new(4096).unwrap(),
        node: None,
        name: "é".repeat(450),
    };
    let failing = Membership { note: note(1), declined: Some((1000..4096).collect()), is_out: false };
    let out = Membership { is_out: true, ..failing.clone() };
    assert!(out.to_string().len() <= 1024);
    assert!(Note::parse(&failing.to_string()).is_some() && Note::parse(&out.to_string()).is_none());

    let of_older = |other: &dyn ToString| {
        let plan = Plan::new(
            &[other.to_string(), note(2).to_string()].map(|it| Membership::parse(&it).unwrap()),
            &note(1),
        );
        (0..4096).filter(|shard| plan.gives(*shard, &note(2))).count()
    };
    assert_eq!((of_older(&failing), of_older(&out)), (of_older(&note(1)), 4096));
}
