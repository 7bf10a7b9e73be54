//! Nodes with a low memory limit.

use roundtable::{Error, NodeEvent};
use roundtable_node::MIN_MEMORY_LIMIT;

use crate::fixtures::swarm::{client_of, eventually, machine, on, settled, start, within};

const VALUE_BYTES: usize = 200_000;

fn value() -> Vec<u8> {
    vec![7; VALUE_BYTES]
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_node_that_is_full_refuses_what_needs_more_until_something_is_deleted() {
    let machine = machine();
    // Only the second node has a low limit, but it stops the first one, too.
    let first = start(on(&machine)).await;
    let second = start(on(&machine).memory_limit(MIN_MEMORY_LIMIT)).await;
    settled(&[&first, &second], 2).await;
    let mut events = second.events();
    let client = client_of(&first);
    let mut kept = 0;
    let refused = loop {
        match within("put", client.put(format!("key{kept}"), value())).await {
            Ok(_) => kept += 1,
            Err(error) => break error,
        }
    };
    assert_eq!(refused, Error::MemoryFull);
    let limit = usize::try_from(MIN_MEMORY_LIMIT).unwrap();
    assert!((limit / 2..limit).contains(&(kept * VALUE_BYTES)), "{kept}");
    within("it says so", async { while events.recv().await.unwrap() != NodeEvent::MemoryFull {} }).await;
    let memory = client.status(second.id()).await.unwrap().memory;
    assert!(memory.full && memory.limit == MIN_MEMORY_LIMIT && memory.used > memory.limit / 2, "{memory:?}");
    assert!(!client.status(first.id()).await.unwrap().memory.full);
    for number in 0..kept {
        assert_eq!(client.get(format!("key{number}")).await.unwrap().unwrap().value, value());
    }
    let lock = client.lock("lock").acquire().await.unwrap();
    assert_eq!(client.put("key0", "shorter").await.map(drop), Ok(()));
    lock.release().await.unwrap();
    // Both keys are in one partition, and only the second needs more.
    let stopped = client.put_many([("key0", "short"), ("new{key0}", "")]).await.unwrap_err();
    assert_eq!(
        (stopped.done, stopped.key, stopped.cause),
        (1, Some(b"new{key0}".to_vec()), Error::MemoryFull)
    );
    assert_eq!(client.delete("key0").await, Ok(true));
    assert_eq!(client.delete_prefix("key").await, Ok(kept as u64 - 1));
    eventually("writes go on", async || client.put("key", value()).await.is_ok()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_twice_the_memory_limit_has_twice_the_weight() {
    let machine = machine();
    let one = start(on(&machine).memory_limit(64 << 20)).await;
    let other = start(on(&machine).memory_limit(128 << 20)).await;
    let fixed = start(on(&machine).memory_limit(128 << 20).weight(3)).await;
    settled(&[&one, &other, &fixed], 3).await;
    let view = client_of(&one).view().await.unwrap();
    let weight = |node| view.members.iter().find(|member| member.node == node).unwrap().weight;
    assert_eq!([weight(one.id()), weight(other.id()), weight(fixed.id())], [4, 8, 3]);
}
