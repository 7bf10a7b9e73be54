//! Writes that wait for each other, and futures that aren't polled.

use futures::FutureExt as _;
use futures::future::join_all;

use super::*;
use roundtable_core::mutation::Mutation;
use roundtable_net::testing::finds_in_time;
use roundtable_state_machine::MAX_REMEMBERED;

/// A client that knows its swarm of one partition.
async fn connected() -> (Net, Client) {
    let net = Net::of(SwarmId(7), 1);
    let client = net.client();
    client.put("first", "").await.unwrap();
    (net, client)
}

async fn burst(client: &Client, count: usize) -> Vec<Result<Version, Error>> {
    join_all((0..count).map(|number| client.put(number.to_string(), vec![0; 20_000]))).await
}

#[tokio::test(start_paused = true)]
async fn each_call_of_a_large_burst_is_polled_only_a_few_times() {
    async fn polls_per_call<F: Future<Output = bool>>(call: impl Fn() -> F) -> usize {
        const CALLS: usize = 3000;
        let polls = &std::cell::Cell::new(0);
        let counted = |_| {
            let mut call = Box::pin(call());
            std::future::poll_fn(move |context| {
                polls.set(polls.get() + 1);
                call.poll_unpin(context)
            })
        };
        let mut all = join_all((0..CALLS).map(counted));
        assert!((&mut all).now_or_never().is_none());
        // The task is busy while the answers arrive.
        sleep(100 * MS).await;
        assert_eq!(all.await, [true; CALLS]);
        polls.get() / CALLS
    }
    let (_net, client) = connected().await;
    let gets = polls_per_call(|| client.get("key").map(|it| it.is_ok())).await;
    let puts = polls_per_call(|| client.put("key", "").map(|it| it.is_ok())).await;
    assert!(gets <= 3 && puts <= 3, "{gets} polls for a get, {puts} for a put");
}

#[tokio::test(start_paused = true)]
async fn writes_that_are_not_polled_cost_no_other_write_and_no_lock() {
    let (_net, client) = connected().await;
    let guard = client.lock("lock").lease(2000 * MS).acquire().await.unwrap();
    let mut parked: Vec<_> = (0..400).map(|size| Box::pin(client.put("parked", vec![0; size]))).collect();
    for put in &mut parked {
        assert!(put.now_or_never().is_none());
    }
    for _ in 0..2 * MAX_REMEMBERED {
        client.increment("count", 1).await.unwrap();
    }
    assert!(join_all(parked.drain(1..)).await.iter().all(Result::is_ok));
    // The first still has its sequence number.
    for _ in 0..MAX_REMEMBERED {
        client.increment("count", 1).await.unwrap();
    }
    sleep(5000 * MS).await;
    assert!(guard.is_held());
    parked.remove(0).await.unwrap();
    assert_eq!(client.increment("count", 0).await, Ok((3 * MAX_REMEMBERED).try_into().unwrap()));
}

#[test]
fn a_request_for_a_view_that_is_not_polled_holds_up_no_other() {
    finds_in_time(Mutation::CallerDrivesQueuedWrite, async || {
        let client = Net::new().client();
        let mut parked = Box::pin(client.get("parked"));
        assert!((&mut parked).now_or_never().is_none());
        client.put("key", "value").await.unwrap();
    });
}

#[tokio::test(start_paused = true)]
async fn a_write_that_is_cancelled_while_it_waits_is_not_sent() {
    let (_net, client) = connected().await;
    let cancel = async { assert!(client.put("cancelled", vec![0; 20_000]).now_or_never().is_none()) };
    futures::join!(burst(&client, 20), cancel);
    sleep(100 * MS).await;
    assert_eq!(client.get("cancelled").await, Ok(None));
}

#[tokio::test(start_paused = true)]
async fn a_pop_that_is_dropped_after_its_answer_returns_its_element() {
    let (_net, client) = connected().await;
    let list = client.list("jobs");
    list.push_back("job").await.unwrap();
    let mut pop = Box::pin(list.pop_front().into_future());
    assert!((&mut pop).now_or_never().is_none());
    sleep(100 * MS).await;
    assert_eq!(list.len().await.unwrap(), 0);
    drop(pop);
    sleep(100 * MS).await;
    assert_eq!(list.pop_front().await.unwrap(), Some(b"job".to_vec()));
}

#[test]
fn waiting_writes_follow_a_new_leader() {
    finds_in_time(Mutation::QueuedWriteKeepsLeader, async || {
        let (net, client) = connected().await;
        net.behaviour(1, NodeBehaviour::Silent);
        net.lead(0, 2);
        let began = Instant::now();
        assert!(burst(&client, 100).await.iter().all(Result::is_ok));
        assert!(began.elapsed() < 3000 * MS, "{:?}", began.elapsed());
    });
}

#[tokio::test(start_paused = true)]
async fn writes_that_wait_for_a_silent_node_are_not_told_of_an_overload() {
    let (net, client) = connected().await;
    net.stuck(0);
    let results = burst(&client, 100).await;
    assert!(results.iter().all(|it| matches!(it, Err(Error::Unreachable | Error::Unknown))), "{results:?}");
    assert!(results.iter().filter(|it| **it == Err(Error::Unreachable)).count() > 50, "{results:?}");
}

#[tokio::test(start_paused = true)]
async fn a_steady_stream_to_a_silent_node_is_mostly_not_sent() {
    let (net, client) = connected().await;
    burst(&client, 50).await;
    net.stuck(0);
    let put = async |number: u32| {
        sleep(number * 20 * MS).await;
        client.put("key", vec![0; 20_000]).await
    };
    let unknown =
        join_all((0..500).map(put)).await.into_iter().filter(|it| *it == Err(Error::Unknown)).count();
    assert!(unknown < 150, "{unknown} of 500");
}

#[tokio::test(start_paused = true)]
async fn a_late_copy_of_a_cancelled_write_does_not_overwrite_the_next_of_any_size() {
    for (cancelled, next) in [(100_000, 1), (1, 100_000)] {
        let (net, client) = connected().await;
        net.world().faults.extend([Fault::Delay, Fault::Silence]);
        let is_delayed = async {
            while net.world().delayed.is_empty() {
                sleep(MS).await;
            }
        };
        tokio::select! {
            biased;
            () = is_delayed => {}
            result = client.put("key", vec![0; cancelled]) => panic!("{result:?}"),
        }
        let late = net.world().delayed.remove(0);
        client.put("key", vec![0; next]).await.unwrap();
        net.call(node(1), late, 100 * MS).await.unwrap();
        assert_eq!(client.get("key").await.unwrap().unwrap().value.len(), next);
    }
}
