//! A node's queues, without a swarm. The simulator and `tests/it` run whole pools.

use futures::FutureExt as _;

use super::*;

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
    sleep(Duration::from_secs(11)).await;
    assert_eq!(ids(queues.fetching(0, 0).await), [0; 0]);
}
