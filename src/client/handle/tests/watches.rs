//! Watches, mirrors and typed values.

use std::pin::pin;

use futures::StreamExt as _;

use super::*;
use roundtable_core::mutation::Mutation;
use roundtable_net::testing::finds_in_time;
use roundtable_state_machine::StateMachine;

#[test]
fn a_watch_and_an_observer_fail_only_in_an_outage_longer_than_the_deadline() {
    finds_in_time(Mutation::OutageCountedFromWait, async || {
        let net = Net::new();
        let (client, other) = (net.client(), net.client_drawing(2));
        let election = client.election("e");
        let (mut changes, mut leaders) = (client.watch("k"), pin!(election.observe()));
        assert_eq!(
            (changes.next().await, leaders.next().await),
            (Some(Ok(KeyChange::Listed)), Some(Ok(None)))
        );
        net.behaviour(1, NodeBehaviour::Silent);
        net.world().leader = node(2);
        let writes = async {
            sleep(8000 * MS).await;
            other.put("k", "v").await.unwrap();
            other.election("e").campaign("me").await.unwrap()
        };
        let (change, leader, _leads) = tokio::join!(changes.next(), leaders.next(), writes);
        assert!(matches!((change, leader), (Some(Ok(KeyChange::Put { .. })), Some(Ok(Some(_))))));
        net.cut(true);
        assert!(changes.next().await.unwrap().is_err() && leaders.next().await.unwrap().is_err());
    });
}

#[tokio::test(start_paused = true)]
async fn each_outage_gives_one_retryable_error_and_then_the_latest_state() {
    let net = Net::new();
    let numbers = net.client().json::<u32>().printable_keys();
    numbers.put("kept", &1).await.unwrap();
    let election = net.client_drawing(2).election("e");
    let (mut updates, mut leaders) = (numbers.watch(""), pin!(election.observe()));
    let mut until_listed = async |fails| {
        let mut told = BTreeSet::new();
        if fails {
            net.cut(true);
            assert!(updates.next().await.unwrap().unwrap_err().is_retryable());
            assert!(leaders.next().await.unwrap().unwrap_err().is_retryable());
            let next = futures::future::select(updates.next(), leaders.next());
            assert!(tokio::time::timeout(60_000 * MS, next).await.is_err(), "there is only one error");
            net.cut(false);
            net.client_drawing(3).delete("gone").await.unwrap();
        }
        assert_eq!(leaders.next().await, Some(Ok(None)));
        loop {
            match updates.next().await.unwrap().unwrap() {
                Update::Put { key, value, .. } => told.insert(format!("{key}={value}")),
                Update::Deleted { key, .. } => told.insert(format!("-{key}")),
                Update::Listed => break Vec::from_iter(told).join(" "),
            };
        }
    };
    numbers.put("gone", &2).await.unwrap();
    assert_eq!(until_listed(false).await, "gone=2 kept=1");
    assert_eq!(until_listed(true).await, "-gone kept=1");
    assert_eq!(until_listed(true).await, "kept=1");
}

#[tokio::test(start_paused = true)]
async fn printable_keys_keep_their_bytes_and_a_mirror_that_cannot_start_names_its_wait() {
    let net = Net::new();
    let numbers = net.client().json::<u32>().printable_keys();
    numbers.put(b"caf\xc3\xa9\x1b\xff", &1).await.unwrap();
    let (key, _) = numbers.scan("").next().await.unwrap().unwrap();
    assert_eq!((key.to_string().as_str(), numbers.get(&key).await), (r"café\u{1b}\xff", Ok(Some(1))));
    assert_eq!(numbers.mirror("").await.unwrap().changes().await.unwrap()[0].key, key);
    net.cut(true);
    assert!(numbers.mirror("").await.unwrap_err().to_string().contains("`.wait("));
    assert!(!numbers.mirror("").wait(MS).await.unwrap_err().to_string().contains("`.wait("));
}

#[tokio::test(start_paused = true)]
async fn released_calls_pass_over_collections_and_new_ones_show_them() {
    let client = Net::of(SwarmId(7), 1).client();
    // More than a page.
    for list in ["a", "b", "c"] {
        client.list(list).push_back(vec![0; 600_000]).await.unwrap();
    }
    let version = client.put("z", "v").await.unwrap();
    assert_eq!(client.scan("").map_ok(|(key, _)| key).try_collect::<Vec<_>>().await.unwrap(), [b"z"]);
    let mut changes = client.watch("");
    assert!(matches!(changes.next().await, Some(Ok(KeyChange::Put { key, .. })) if key == b"z"));
    assert_eq!(changes.next().await, Some(Ok(KeyChange::Listed)));
    client.delete("z").await.unwrap();
    client.set("z").insert("m").await.unwrap();
    assert_eq!(changes.next().await, Some(Ok(KeyChange::Deleted { key: b"z".to_vec(), version })));
    client.list("a").push_back(vec![0; 600_000]).await.unwrap();
    let all: Vec<_> = client.values().scan("").map_ok(|(_, value)| value).try_collect().await.unwrap();
    assert_eq!(all[0], Contents::Large { kind: "list", length: 2 });
    assert_eq!(all[3], Contents::Set([b"m".to_vec()].into()));
    assert!(client.mirror("").await.unwrap().values().iter().map(|it| &**it).eq(&all));
}

#[tokio::test(start_paused = true)]
async fn a_value_that_does_not_parse_is_an_error_for_its_key_alone() {
    let client = Net::of(SwarmId(7), 1).client();
    let numbers = client.json::<u32>();
    client.put("n/a", "x").await.unwrap();
    client.list("n/b").push_back("1").await.unwrap();
    numbers.put("n/c", &3).await.unwrap();
    client.put("n/d", "\u{feff}4\r\n").await.unwrap();
    client.put("n/e", b"\xff\xfe5\0").await.unwrap();
    let error = numbers.get("n/a").await.unwrap_err();
    assert!(error.to_string().starts_with("`n/a`: the value is not the JSON"), "{error}");
    let expected =
        [Err(error.clone()), Err(KeyError::new(b"n/b", KeyErrorKind::WrongKind)), Ok(3), Ok(4), Ok(5)];
    assert_eq!(numbers.scan("n/").map_ok(|(_, value)| value).collect::<Vec<_>>().await, expected);
    let value = |update| if let Update::Put { value, .. } = update { value } else { 0 };
    assert_eq!(numbers.watch("n/").map_ok(value).take(5).collect::<Vec<_>>().await, expected);
    assert_eq!(numbers.watch_key("n/").next().await, Some(Ok(Update::Listed)));
    let mirror = numbers.mirror("n/").await.unwrap();
    assert_eq!((mirror.get("n/a"), mirror.get("n/z")), (Err(error), Ok(None)));
    assert_eq!(mirror.values(), [3, 4, 5].map(Arc::new));
    assert!(mirror.get("c").is_err());
}

#[tokio::test(start_paused = true)]
async fn a_mirror_keeps_its_keys_in_an_outage_and_follows_even_a_new_swarm() {
    let net = Net::new();
    let numbers = net.client().json::<u32>();
    numbers.put("a", &1).await.unwrap();
    numbers.put("b", &2).await.unwrap();
    let mut mirror = numbers.mirror("").await.unwrap();
    net.cut(true);
    sleep(MAX_DEADLINE).await;
    assert_eq!((mirror.changed().await, mirror.is_current(), mirror.len()), (Ok(()), false, 2));
    assert!(numbers.mirror("").await.is_err());
    {
        let mut world = net.world();
        (world.swarm, world.index) = (SwarmId(8), 0);
        world.partitions.fill(StateMachine::default());
    }
    net.cut(false);
    // The same version as before.
    assert_eq!(net.client_drawing(2).put("a", "3").await, Ok(Version(1)));
    while !mirror.is_current() {
        mirror.changed().await.unwrap();
    }
    assert_eq!(mirror.values(), [Arc::new(3)]);
}

/// A swarm with two keys, whose nodes now all behave like this.
async fn two_keys_and_then(behaviour: &NodeBehaviour) -> (Net, Client) {
    let net = Net::new();
    let client = net.client();
    client.put("a", "1").await.unwrap();
    client.put("b", "2").await.unwrap();
    (1..=3).for_each(|number| net.behaviour(number, behaviour.clone()));
    (net, client)
}

#[tokio::test(start_paused = true)]
async fn a_stale_mirror_begins_without_a_quorum_and_then_tells_only_what_has_changed() {
    let (net, client) = two_keys_and_then(&NodeBehaviour::OnlyStale(Refusal::NoQuorum)).await;
    let full = client.stale().mirror("").max_bytes(400).await.unwrap_err();
    assert_eq!(full.kind, KeyErrorKind::MirrorFull(400));
    let start = Instant::now();
    let mut mirror = client.stale().mirror("").wait(Duration::MAX).await.unwrap();
    assert!((DEFAULT_TIMEOUT..DEFAULT_DEADLINE).contains(&start.elapsed()));
    sleep(MAX_DEADLINE).await;
    assert_eq!((mirror.changes().await.unwrap().len(), mirror.is_current()), (2, false));
    net.cut(false);
    client.delete("a").await.unwrap();
    sleep(DEFAULT_DEADLINE).await;
    let changes = mirror.changes().await.unwrap();
    assert!(matches!(&changes[..], [gone] if gone.key == b"a" && gone.after == Ok(None)), "{changes:?}");
}

#[tokio::test(start_paused = true)]
async fn a_mirror_takes_stale_data_only_if_it_is_stale_and_a_quorum_is_missing() {
    let (net, client) = two_keys_and_then(&NodeBehaviour::OnlyStale(Refusal::NoQuorum)).await;
    assert_eq!(client.mirror("").await.unwrap_err().kind, Error::NoQuorum.into());
    // A failover is no outage.
    let (mirror, ()) = tokio::join!(client.stale().mirror("").into_future(), async {
        sleep(DEFAULT_TIMEOUT / 2).await;
        net.cut(false);
        client.delete("a").await.unwrap();
    });
    assert_eq!(mirror.unwrap().len(), 1);

    let (_, client) = two_keys_and_then(&NodeBehaviour::OnlyStale(Refusal::Overloaded)).await;
    assert_eq!(client.stale().mirror("").await.unwrap_err().kind, Error::Overloaded.into());
    // The scan fails too.
    let (_, client) = two_keys_and_then(&NodeBehaviour::Refusing(Refusal::NoQuorum)).await;
    assert_eq!(client.stale().mirror("").await.unwrap_err().kind, Error::NoQuorum.into());
}

#[tokio::test(start_paused = true)]
async fn a_mirror_waits_for_a_quorum_as_long_as_it_is_told() {
    let (net, client) = two_keys_and_then(&NodeBehaviour::OnlyStale(Refusal::NoQuorum)).await;
    let (start, wait) = (Instant::now(), 3 * DEFAULT_DEADLINE);
    assert_eq!(client.mirror("").wait(wait).await.unwrap_err().kind, Error::NoQuorum.into());
    assert!((wait..wait + 1500 * MS).contains(&start.elapsed()), "{:?}", start.elapsed());
    let mut waiting = client.mirror("").wait(Duration::MAX).into_future();
    assert!(tokio::time::timeout(MAX_DEADLINE, &mut waiting).await.is_err());
    net.cut(false);
    assert_eq!(waiting.await.unwrap().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_mirror_stops_before_it_exceeds_its_memory() {
    let client = Net::new().client();
    let mut mirror = client.mirror("k").max_bytes(10_000).await.unwrap();
    for round in 0..9 {
        match round % 3 {
            0 => drop(client.delete("k1").await.unwrap()),
            _ => drop(client.put("k1", vec![0; 6000]).await.unwrap()),
        }
        sleep(500 * MS).await;
    }
    mirror.changed().await.unwrap();
    client.put("k2", vec![0; 6000]).await.unwrap();
    sleep(500 * MS).await;
    let full = KeyError::new(b"k", KeyErrorKind::MirrorFull(10_000));
    assert_eq!((mirror.changed().await, mirror.is_current(), mirror.len()), (Err(full.clone()), false, 1));
    assert_eq!(client.mirror("k").max_bytes(10_000).await.unwrap_err(), full);
}
