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
