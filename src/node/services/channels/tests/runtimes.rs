//! One client with a subscription and other background tasks, and several runtimes.

use futures::{FutureExt as _, StreamExt as _};
use tokio::runtime::{Builder, Runtime};

use super::*;
use crate::services::testing::net_with_mailboxes;
use roundtable_client::internal::testing::MS;
use roundtable_client::{Error, KeyChange};
use roundtable_state_machine::MAX_DEADLINE;

const LEASE: Duration = Duration::from_secs(3);

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_time().start_paused(true).build().unwrap()
}

#[test]
fn what_began_on_a_runtime_that_has_ended_goes_on() {
    let main = runtime();
    let client = main.block_on(async { net_with_mailboxes().client() });
    let begin = async {
        let guard = client.lock("first").lease(MAX_DEADLINE).acquire().await.unwrap();
        let mut watch = client.watch_key("k");
        assert_eq!(watch.next().await, Some(Ok(KeyChange::Listed)));
        (guard, watch, client.mirror("k").await.unwrap(), client.subscribe("news").await.unwrap())
    };
    let (mut begin, helper) = (Box::pin(begin), runtime());
    // Both runtimes take turns on this thread, so that their clocks keep step.
    let (first, mut watch, mut mirror, mut news) = loop {
        if let Ok(begun) = helper.block_on(async { tokio::time::timeout(MS, &mut begin).await }) {
            break begun;
        }
        main.block_on(async { sleep(MS).await });
    };
    drop(helper);
    main.block_on(async {
        let later = client.lock("later").lease(LEASE).acquire().await.unwrap();
        let key = client.register("k", "v").lease(LEASE).await.unwrap();
        client.publish("news", "hello").await.unwrap();
        sleep(2 * MAX_DEADLINE).await;
        assert!(first.is_held() && later.is_held() && key.is_held());
        assert!(matches!(watch.next().await, Some(Ok(KeyChange::Put { .. }))));
        assert_eq!(mirror.changes().await.unwrap().len(), 1);
        assert_eq!(news.next().await.unwrap().unwrap().payload, b"hello");
    });
}

#[test]
fn when_the_runtime_of_the_client_ends_no_guard_claims_anything() {
    let first = runtime();
    let (client, guard, key, mut news) = first.block_on(async {
        let client = net_with_mailboxes().client();
        let (guard, key) =
            (client.lock("a").acquire().await.unwrap(), client.register("k", "v").await.unwrap());
        (client.clone(), guard, key, client.subscribe("news").await.unwrap())
    });
    drop(first);
    runtime().block_on(async {
        assert!(!guard.is_held() && !key.is_held() && guard.lost().now_or_never().is_some());
        assert_eq!(news.next().await.unwrap().unwrap_err().kind, Error::Unreachable.into());
        // This network needs no runtime of its own.
        let later = client.lock("b").lease(LEASE).acquire().await.unwrap();
        sleep(3 * LEASE).await;
        assert!(later.is_held());
        client.subscribe("news").await.map(drop).unwrap();
    });
}
