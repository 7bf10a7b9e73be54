//! A node's queues and a member's inbox, without a swarm. The simulator and `tests/it` run whole pools.

use bytes::Bytes;
use futures::FutureExt as _;
use tokio::time::Instant;

use super::failures::Failures;
use super::inbox::{Inbox, MAX_WAITING_REQUESTS};
use super::plan::{Plan, Seat};
use super::pool::{Note, member_of, shard_of};
use super::queues::{MAX_OPEN_CALLS, MAX_SHARD_QUEUES};
use super::*;
use roundtable_core::future::Boxed;
use roundtable_core::id::{FencingToken, NodeId};
use roundtable_core::ring::PartitionCount;
use roundtable_core::time::Timestamp;
use roundtable_core::wire::{CallResult, Refusal, Response, ShardCall, ShardMessage, ShardResponse};

const POOL: Bytes = Bytes::from_static(b"carts/.shards/");
const SECRET: u128 = 7;

fn call(id: u64) -> ShardCall {
    ShardCall { id, token: 1, timeout_ms: 3000, key: "key".into(), body: "body".into() }
}

impl ShardQueues {
    fn calling(&self, id: u64) -> Boxed<'static, Response> {
        self.ask(&POOL, ShardMessage::Call { member: member_of(SECRET), call: call(id) }, || false)
    }

    fn fetching(&self, secret: u128, timeout_ms: u32) -> Boxed<'static, Response> {
        self.ask(&POOL, ShardMessage::Fetch { secret, timeout_ms }, || false)
    }

    async fn opened() -> Self {
        let queues = Self::default();
        queues.fetching(SECRET, 0).await;
        queues
    }
}

fn ids(response: Response) -> Vec<u64> {
    let Response::Shards(ShardResponse::Calls(calls)) = response else { panic!("{response:?}") };
    calls.iter().map(|call| call.id).collect()
}

fn result(response: Response) -> CallResult {
    let Response::Shards(ShardResponse::Ended(result)) = response else { panic!("{response:?}") };
    result
}

#[test]
fn the_shard_of_a_key_is_as_documented() {
    let shard = |key: &str, count| shard_of(key.as_bytes(), PartitionCount::new(count).unwrap());
    // The SHA-1 of `abc` begins with a999.
    assert_eq!([shard("abc", 4096), shard("abc", 12), shard("cart{abc}/items", 4096)], [0xa99, 7, 0xa99]);
}

#[tokio::test(start_paused = true)]
async fn only_the_bearer_of_the_secret_fetches_and_answers() {
    let queues = ShardQueues::opened().await;
    let caller = queues.calling(1);
    // A reader of the note knows the member's number.
    assert_eq!(ids(queues.fetching(member_of(SECRET), 0).await), [0; 0]);
    assert_eq!(ids(queues.fetching(SECRET, 0).await), [1]);
    for (secret, answer) in [(member_of(SECRET), "forged"), (SECRET, "real")] {
        let results = vec![(1, CallResult::Answered(answer.into()))];
        queues.ask(&POOL, ShardMessage::Answer { secret, results }, || false).await;
    }
    assert_eq!(result(caller.await), CallResult::Answered("real".into()));

    let through_other_rights = ShardMessage::Call { member: member_of(SECRET), call: call(2) };
    let refused = queues.ask(&"other/.shards/".into(), through_other_rights, || false).now_or_never();
    assert_eq!(refused.map(result), Some(CallResult::NotOwner));
}

#[tokio::test(start_paused = true)]
async fn a_call_is_refused_only_if_it_was_not_fetched() {
    let queues = ShardQueues::opened().await;
    let began = Instant::now();
    assert_eq!(result(queues.calling(1).await), CallResult::NotOwner);
    assert!(began.elapsed() < Duration::from_secs(1));
    drop(queues.calling(2));

    let fetched = queues.calling(3);
    let of_a_dead_member = queues.ask(&POOL, ShardMessage::Fetch { secret: SECRET, timeout_ms: 9 }, || true);
    assert_eq!(ids(of_a_dead_member.await), [0; 0]);
    assert_eq!(ids(queues.fetching(SECRET, 0).await), [3]);
    let unfetched = queues.calling(4);
    queues.ask(&POOL, ShardMessage::Close { secret: SECRET }, || false).await;
    for refused in [unfetched, queues.calling(5)] {
        assert_eq!(refused.now_or_never().map(result), Some(CallResult::NotOwner));
    }
    assert!(matches!(result(fetched.await), CallResult::Unanswered(_)));
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_full_queue_refuses_and_loses_nothing() {
    let queues = ShardQueues::opened().await;
    let _waiting: Vec<_> = (0..MAX_OPEN_CALLS as u64).map(|id| queues.calling(id)).collect();
    assert_eq!(result(queues.calling(u64::MAX).await), CallResult::Busy);
    assert_eq!(ids(queues.fetching(SECRET, 0).await)[..2], [0, 1]);

    for secret in 1..MAX_SHARD_QUEUES as u128 {
        drop(queues.fetching(SECRET + secret, 0));
    }
    let refused = queues.fetching(0, 0).await;
    assert!(matches!(refused, Response::Refused(Refusal::BadRequest(why)) if why.contains("4096")));
    tokio::time::sleep(Duration::from_secs(11)).await;
    assert_eq!(ids(queues.fetching(0, 0).await), [0; 0]);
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
fn older_members_read_new_seats_and_never_stand_in() {
    let note = |member| Note {
        member,
        count: PartitionCount::new(4096).unwrap(),
        node: None,
        name: "é".repeat(450),
    };
    let failing = Seat { note: note(1), declined: Some((1000..4096).collect()), is_out: false };
    let out = Seat { is_out: true, ..failing.clone() };
    assert!(out.to_string().len() <= 1024);
    assert!(Note::parse(&failing.to_string()).is_some() && Note::parse(&out.to_string()).is_none());

    let of_older = |other: &dyn ToString| {
        let plan = Plan::new(
            &[other.to_string(), note(2).to_string()].map(|it| Seat::parse(&it).unwrap()),
            &note(1),
        );
        (0..4096).filter(|shard| plan.gives(*shard, &note(2))).count()
    };
    assert_eq!((of_older(&failing), of_older(&out)), (of_older(&note(1)), 4096));
}
