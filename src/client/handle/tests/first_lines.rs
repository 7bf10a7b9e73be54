//! What a new user types first compiles, and works.

use crate::handle::testing::Net;

#[tokio::test(start_paused = true)]
async fn keys_and_values_may_be_borrowed_or_owned() {
    let client = Net::new().client();
    let key = String::from("key");
    let value = vec![1, 2];
    client.put(&key, &value).await.unwrap();
    assert_eq!(client.get(&key).await.unwrap().unwrap().value, value);
    client.put(key, vec![]).await.unwrap();
    assert_eq!(client.get(b"key").await.unwrap().unwrap().value, b"");
}

#[tokio::test(start_paused = true)]
async fn a_future_outlives_its_builder_and_does_nothing_until_it_is_polled() {
    let client = Net::new().client();
    let lock = client.lock("a").reentrant();
    let [first, second] = [lock.acquire(), lock.acquire()];
    drop(lock);
    assert_eq!(client.lock_state("a").await, Ok(None));
    let guard = tokio::task::JoinSet::from_iter([first]).join_next().await.unwrap().unwrap().unwrap();
    assert_eq!(second.await.unwrap().token(), guard.token());
    tokio::select! {
        _ = client.lock("a").acquire() => panic!("it is held"),
        _ = client.rw_lock("a").read() => panic!("it is held"),
        _ = client.election("a").campaign("me") => panic!("it is held"),
        permit = client.semaphore("b", 1).acquire() => drop(permit.unwrap()),
    }
}
