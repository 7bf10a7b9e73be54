//! Keys that live as long as their guards.

use std::io::Cursor;

use super::*;

const LEASE: Duration = Duration::from_secs(3);

async fn value(client: &Client) -> Option<String> {
    client.get("k").await.unwrap().map(|entry| String::from_utf8(entry.value).unwrap())
}

#[tokio::test(start_paused = true)]
async fn a_key_keeps_its_version_until_its_guard_changes_or_drops_it() {
    let client = Net::new().client();
    let mut guard = client.register("k", "a").lease(LEASE).await.unwrap();
    sleep(10 * LEASE).await;
    assert_eq!(client.get("k").await.unwrap().unwrap().version, guard.version());
    guard.set_json(&[1, 2]).await.unwrap();
    assert_eq!(value(&client).await.unwrap(), "[1,2]");
    drop(guard);
    sleep(10 * MS).await;
    assert_eq!(value(&client).await, None);
    let short = client.register("k", "a").lease(MS).await.unwrap_err();
    assert_eq!(short, KeyError::new(b"k", Error::Limit(LimitError::Lease)));
}

#[tokio::test(start_paused = true)]
async fn a_guard_leaves_what_another_client_wrote_and_returns_when_that_is_gone() {
    let net = Net::new();
    let (client, other) = (net.client(), net.client_drawing(2));
    let mut first = client.register("k", "first").lease(LEASE).await.unwrap();
    let second = other.register("k", "second").await.unwrap();
    tokio::time::timeout(LEASE / 2, first.lost()).await.unwrap();
    assert_eq!(first.set("late").await, Err(KeyError::new(b"k", KeyErrorKind::Lost)));
    let ends = async {
        sleep(LEASE).await;
        assert_eq!(value(&other).await.unwrap(), "second");
        second.release().await
    };
    tokio::try_join!(first.restore(), ends).unwrap();
    sleep(2 * LEASE).await;
    assert_eq!((value(&client).await.unwrap().as_str(), first.is_held()), ("first", true));
    other.put("k", "plain").await.unwrap();
    drop(first);
    sleep(2 * LEASE).await;
    assert_eq!(value(&client).await.unwrap(), "plain");
}

#[tokio::test(start_paused = true)]
async fn a_failover_longer_than_the_lease_loses_no_key_but_a_network_partition_does() {
    let net = Net::new();
    let client = net.client();
    let mut guard = client.register("k", "a").lease(LEASE).await.unwrap();
    for is_out in [true, false, false] {
        net.cut(is_out);
        net.stop_time(is_out);
        sleep(LEASE + 500 * MS).await;
    }
    assert!(guard.is_held() && value(&client).await.is_some());
    net.cut(true);
    tokio::time::timeout(3 * LEASE, guard.lost()).await.unwrap();
    net.cut(false);
    assert_eq!(value(&client).await, None);
    guard.restore().await.unwrap();
    assert_eq!(value(&client).await.unwrap(), "a");
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn ten_thousand_keys_cost_a_few_messages_a_lease() {
    let net = Net::new();
    let client = net.client();
    let all = (0..10_000).map(|number| client.register(format!("k{number}"), "").lease(LEASE).into_future());
    let guards = roundtable_net::future::try_join_all(500, all).await.unwrap();
    sleep(LEASE + 500 * MS).await;
    assert!(net.renewal_messages() <= 4, "{} messages", net.renewal_messages());
    assert_eq!(client.scan("k").try_collect::<Vec<_>>().await.unwrap().len(), guards.len());
}

#[tokio::test(start_paused = true)]
async fn keys_stay_through_a_growth_and_no_backup_brings_them_back() {
    let net = Net::new();
    let client = net.client();
    let all = (0..40).map(|number| client.register(format!("k{number}"), "").lease(LEASE).into_future());
    let guards = roundtable_net::future::try_join_all(40, all).await.unwrap();
    client.put("k0", "lasting").await.unwrap();
    net.grow();
    sleep(4 * LEASE).await;
    assert_eq!(guards.iter().filter(|guard| guard.is_held()).count(), 39);
    let (mut file, new) = (Vec::new(), Net::of(SwarmId(8), 4).client());
    assert_eq!(client.backup(&mut file, |_| {}).await.unwrap().keys, 1);
    assert_eq!(new.restore(&mut Cursor::new(file), |_| {}).await.unwrap().keys, 1);
    assert_eq!(new.scan("").map_ok(|(key, _)| key).try_collect::<Vec<_>>().await.unwrap(), [b"k0"]);
}

#[tokio::test(start_paused = true)]
async fn a_lapsed_key_comes_back_unless_the_application_manages_that() {
    // The first outage ends before the client gives up its renewals.
    for outage in [LEASE + Duration::from_secs(1), 10 * LEASE] {
        let net = Net::new();
        let client = net.client();
        let register = |key| client.register(key, "a").lease(LEASE);
        let (mut healed, off) = (register("k").await.unwrap(), register("off").healing(false).await.unwrap());
        let (watched, mut restored) =
            (register("watched").await.unwrap(), register("restored").await.unwrap());
        drop(watched.lost());
        restored.restore().await.unwrap();
        for text in ["b", "c"] {
            healed.set(text).await.unwrap();
            let before = healed.version();
            net.cut(true);
            sleep(outage).await;
            net.cut(false);
            sleep(4 * LEASE).await;
            let keys = client.scan("").try_collect::<Vec<_>>().await.unwrap();
            let [(_, entry)] = &keys[..] else { panic!("{keys:?}") };
            assert_eq!((&entry.value[..], entry.version), (text.as_bytes(), healed.version()));
            assert!(healed.version() > before);
            assert_eq!(
                [&healed, &off, &watched, &restored].map(Registration::is_held),
                [true, false, false, false]
            );
        }
        healed.release().await.unwrap();
        sleep(2 * LEASE).await;
        assert_eq!(value(&client).await, None);
    }
}

#[tokio::test(start_paused = true)]
async fn after_a_pause_a_key_comes_back_with_the_value_that_was_set_last() {
    let (net, ahead) = (Net::new(), Arc::<std::sync::atomic::AtomicU64>::default());
    let client = net.client_with(1, Arc::clone(&ahead));
    let mut guard = client.register("k", "a").lease(LEASE).await.unwrap();
    // The process stands still for 12 s.
    net.world().start -= Duration::from_secs(12);
    ahead.store(12_000, std::sync::atomic::Ordering::Relaxed);
    guard.set("b").await.unwrap();
    sleep(4 * LEASE).await;
    assert_eq!((value(&client).await.unwrap().as_str(), guard.is_held()), ("b", true));
}

#[tokio::test(start_paused = true)]
async fn a_key_that_another_write_has_ended_stays_lost() {
    let net = Net::new();
    let (client, other) = (net.client(), net.client_drawing(2));
    let register = |key| client.register(key, "a").lease(LEASE);
    let (mut deleted, replaced) = (register("deleted").await.unwrap(), register("replaced").await.unwrap());
    let taken = register("taken").await.unwrap();
    other.delete("deleted").await.unwrap();
    other.put_with_ttl("replaced", "b", LEASE).await.unwrap();
    sleep(LEASE).await;
    // A successor takes the third key during an outage, and is gone later.
    net.cut(true);
    sleep(4 * LEASE).await;
    net.cut(false);
    other.put_with_ttl("taken", "b", 4 * LEASE).await.unwrap();
    sleep(10 * LEASE).await;
    assert_eq!(deleted.set("b").await.unwrap_err().kind, KeyErrorKind::Lost);
    assert_eq!([&deleted, &replaced, &taken].map(Registration::is_held), [false; 3]);
    assert_eq!(client.scan("").try_collect::<Vec<_>>().await.unwrap(), []);
}
