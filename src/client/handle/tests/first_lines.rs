//! What a new user types first compiles, and works.

use crate::handle::testing::Net;
use crate::handle::{Error, KeyErrorKind};
use crate::transactions::TransactionError;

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

#[tokio::test(start_paused = true)]
async fn typed_values_are_written_only_while_the_lock_is_held() {
    let client = Net::new().client();
    let guard = client.lock("a").acquire().await.unwrap();
    let prices = guard.held().json::<f64>();
    prices.put("soup", &2.5).await.unwrap();
    assert!(prices.put("soup", &f64::NAN).await.is_err());
    guard.release().await.unwrap();
    assert!(matches!(prices.put("soup", &3.0).await.unwrap_err().kind, KeyErrorKind::Store(Error::NotHeld)));
    assert_eq!(prices.get("soup").await.unwrap(), Some(2.5));
}

#[tokio::test(start_paused = true)]
async fn a_value_of_another_type_fails_the_whole_transaction() {
    let client = Net::new().client();
    client.put("text", "soup").await.unwrap();
    let put_and_get = |number: u8, key: &'static str| {
        client.transact(move |attempt| async move {
            let numbers = attempt.json::<u8>();
            numbers.put("number", &number)?;
            numbers.get(key).await
        })
    };
    assert_eq!(put_and_get(1, "number").await, Ok(Some(1)));
    assert!(matches!(put_and_get(2, "text").await, Err(TransactionError::Key(_))));
    assert_eq!(client.json::<u8>().get("number").await.unwrap(), Some(1));
}
