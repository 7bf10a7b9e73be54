//! Writes under a lock, on real state machines with a paused clock.

use tokio::time::sleep;

use crate::handle::Error;
use crate::handle::testing::{MS, Net};
use crate::transactions::TransactionError;
use roundtable_core::id::SwarmId;
use roundtable_core::mutation::Mutation;
use roundtable_net::testing::finds_in_time;
use roundtable_state_machine::Condition;

/// Keys with the lock's tag, and in other partitions.
const PAIRS: [[&str; 2]; 3] = [["{l}a", "{l}b"], ["{l}c", "d"], ["e", "f"]];

fn with_tags() -> Net {
    Net::of(SwarmId::new(7), 8)
}

#[test]
fn a_write_commits_only_while_its_grant_holds_the_lock() {
    finds_in_time(Mutation::LostHolderWrites, async || {
        for [a, b] in PAIRS {
            let net = with_tags();
            let client = net.client();
            let first = client.lock("{l}").acquire().await.unwrap();
            let held = first.held();
            held.transaction().put(a, "1").put(b, "1").commit().await.unwrap();
            assert_eq!((held.increment(a, 1).await, held.delete(b).await), (Ok(2), Ok(true)));
            let unmet = held.transaction().require(b, Condition::Exists).put(a, "").commit().await;
            assert_eq!(unmet, Err(TransactionError::Condition { number: 0, found: None }));
            first.release().await.unwrap();
            assert_eq!(held.put(a, "free").await, Err(Error::NotHeld));

            // The next holder has written nothing.
            let _next = client.lock("{l}").acquire().await.unwrap();
            let refused = Err(TransactionError::Store(Error::NotHeld));
            assert_eq!(held.transaction().put(a, "late").put(b, "late").commit().await.map(drop), refused);
            assert_eq!(held.transaction().get(a).commit().await.map(drop), refused);
            assert_eq!(held.transaction().get(a).get(b).commit().await.map(drop), refused);
            let late = held.transact(async |t| {
                t.put(b, t.get(a).await?.unwrap());
                Ok(())
            });
            assert_eq!(late.await, refused);
            assert_eq!(held.get(a).await.unwrap().unwrap().value, b"2");
            assert!(held.get(b).await.unwrap().is_none() && net.is_free());
        }
    });
}

#[tokio::test(start_paused = true)]
async fn a_write_under_a_lock_fences_earlier_tokens() {
    for [a, b] in PAIRS {
        let net = with_tags();
        let client = net.client();
        let first = client.lock("{l}").acquire().await.unwrap();
        let earlier = first.token();
        first.release().await.unwrap();
        let guard = client.lock("{l}").acquire().await.unwrap();
        let held = guard.held();
        held.transaction().put(a, "new").put(b, "new").commit().await.unwrap();
        held.increment("count", 1).await.unwrap();
        client.put("gone", "").await.unwrap();
        held.delete("gone").await.unwrap();
        for key in [a, b, "count", "gone"] {
            let late = client.put_fenced(key, "late", earlier).await;
            assert!(matches!(late, Err(Error::Fenced { .. })), "{key}: {late:?}");
            client.put_fenced(key, "own", guard.token()).await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_next_holder_reads_every_write_that_commits() {
    let net = with_tags();
    let (one, other) = (net.client_drawing(1), net.client_drawing(2));
    // Any step of a write may now come late.
    net.hesitate(3);
    let mut commits = 0;
    for round in 0..200 {
        let guard = one.lock("l").acquire().await.unwrap();
        let (held, key) = (guard.held(), format!("key {round}"));
        let (written, read) = tokio::join!(held.put(&*key, ""), async {
            sleep(round % 10 * MS).await;
            guard.release().await.unwrap();
            other.get(&*key).await.unwrap()
        });
        assert_eq!(written, read.map(drop).ok_or(Error::NotHeld), "round {round}");
        commits += u32::from(written.is_ok());
    }
    assert!((1..200).contains(&commits), "{commits}");
}

#[tokio::test(start_paused = true)]
async fn a_write_with_the_tag_of_its_lock_is_one_log_entry() {
    let net = with_tags();
    let guard = net.client().lock("{l}").acquire().await.unwrap();
    let index = net.world().index;
    let asked = net.asked();
    guard.held().put("{l}a", "").await.unwrap();
    assert_eq!(net.world().index, index + 1);
    assert_eq!(net.asked(), asked + 1);
}
