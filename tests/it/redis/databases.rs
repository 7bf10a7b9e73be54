//! The databases of Redis clients on real nodes: rights, backups, restarts, events, and `KEYS` while keys are renamed.

use std::collections::BTreeSet;
use std::io::Cursor;

use futures::TryStreamExt as _;
use roundtable::{Connection, KeyChange, Rights};

use crate::fixtures::redis::{Redis, check, converse, serve, strings};
use crate::fixtures::swarm::{client_of, durable, machine, on, start, within};

const FILL: &[(&str, &str)] = &[
    ("set k zero", "+OK"),
    ("select 1", "+OK"),
    ("mset k one other one", "+OK"),
    ("rt.set fenced v token 2", "+OK"),
    ("del fenced", ":1"),
    ("select 15", "+OK"),
    ("hset k f fifteen", ":1"),
    ("expire k 100000", ":1"),
    ("select 2", "+OK"),
    ("set k flushed", "+OK"),
    ("flushdb", "+OK"),
];
const FILLED: &[(&str, &str)] = &[
    ("get k", "zero"),
    ("dbsize", ":1"),
    ("select 1", "+OK"),
    ("get k", "one"),
    ("dbsize", ":2"),
    ("rt.set fenced v token 1", "-FENCED"),
    ("select 15", "+OK"),
    ("hget k f", "fifteen"),
    ("persist k", ":1"),
    ("select 2", "+OK"),
    ("dbsize", ":0"),
];

#[tokio::test(flavor = "multi_thread")]
async fn a_key_that_exists_calls_absent_is_gone_for_all() {
    let machine = machine();
    let node = start(on(&machine)).await;
    let (server, client) = (serve(&node).await, client_of(&node));
    let mut redis = Redis::connect(&server.address().to_string()).await;
    for exists in [&["exists", "k"][..], &["exists", "k", "other"]].repeat(5) {
        check(&mut redis, &[("set k v px 5", "+OK")]).await;
        while redis.ask(exists).await.unwrap() == ":1" {}
        // This read finds a key whose time is over, until its partition deletes it.
        assert_eq!(client.get("k").await, Ok(None), "{exists:?}");
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn all_databases_survive_a_crash() {
    let machine = machine();
    let node = start(durable(&machine, "data")).await;
    converse(&node, FILL).await;
    drop(node);
    converse(&start(durable(&machine, "data")).await, FILLED).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_has_all_databases() {
    let (old_machine, new_machine) = (machine(), machine());
    let old = start(on(&old_machine).partitions(1)).await;
    converse(&old, FILL).await;
    let connection = Connection::builder().runtime_directory(old_machine.path().join("run"));
    let connection = within("the connection is linked", connection.connect()).await.unwrap();
    let mut file = Vec::new();
    assert_eq!(client_of(&connection).backup(&mut file, |_| {}).await.unwrap().keys, 4);
    let new = start(on(&new_machine).partitions(5)).await;
    assert_eq!(client_of(&new).restore(&mut Cursor::new(&file), |_| {}).await.unwrap().keys, 4);
    converse(&new, FILLED).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_prefix_of_a_ticket_applies_in_every_database() {
    let machine = machine();
    let node = start(on(&machine).partitions(4)).await;
    converse(&node, FILL).await;
    let auth =
        async |rights| format!("auth {}", client_of(&node).issue_ticket(rights, "").await.unwrap().ticket);
    let (writer, reader) =
        (auth(Rights::Write("mine/".into())).await, auth(Rights::Read("mine/".into())).await);
    let mut lines = vec![
        (&writer[..], "+OK"),
        ("select 1", "+OK"),
        ("incr mine/1", ":1"),
        ("copy mine/1 mine/2 db 2", ":1"),
    ];
    let forbidden = [
        "get k",
        "set k v",
        "del k",
        "move k 3",
        "copy mine/1 k db 3",
        "keys *",
        "scan 0",
        "flushdb",
        "flushall",
    ];
    lines.extend(forbidden.map(|command| (command, "-NOPERM")));
    lines.extend([
        (&reader[..], "+OK"),
        ("get mine/1", "1"),
        ("move mine/1 3", "-NOPERM"),
        ("keys mine/*", "*1"),
    ]);
    converse(&node, &lines).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn events_name_their_database_and_other_clients_see_only_the_first() {
    let machine = machine();
    let node = start(on(&machine).partitions(1)).await;
    let (client, server) = (client_of(&node), serve(&node).await);
    let mut changes = client.watch("");
    assert_eq!(changes.try_next().await.unwrap(), Some(KeyChange::Listed));
    let mut listener = Redis::connect(&server.address().to_string()).await;
    listener.send("psubscribe __keyevent@*\r\n").await;
    strings(&mut listener, 2).await;
    converse(&node, &[("select 9", "+OK"), ("set hidden v", "+OK"), ("set brief v px 1", "+OK")]).await;
    for (event, key) in [("set", "hidden"), ("set", "brief"), ("expired", "brief")] {
        assert_eq!(strings(&mut listener, 4).await[2..], [&format!("__keyevent@9__:{event}"), key]);
    }
    assert_eq!(client.get("hidden").await.unwrap(), None);
    assert_eq!(client.scan("").try_next().await.unwrap(), None);
    client.put("plain", "v").await.unwrap();
    assert_eq!(strings(&mut listener, 4).await[2..], ["__keyevent@0__:set", "plain"]);
    let change = within("a change", changes.try_next()).await.unwrap();
    assert!(matches!(&change, Some(KeyChange::Put { key, .. }) if key == b"plain"), "{change:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn each_of_many_keys_has_its_events_and_its_changes() {
    const KEYS: usize = 1500;
    let machine = machine();
    let node = start(on(&machine).partitions(1)).await;
    let (client, server) = (client_of(&node), serve(&node).await);
    converse(&node, &[("select 9", "+OK"), ("set many/0 stays", "+OK")]).await;
    let mut changes = client.watch("many/");
    assert_eq!(changes.try_next().await.unwrap(), Some(KeyChange::Listed));
    let mut listener = Redis::connect(&server.address().to_string()).await;
    listener.send("psubscribe __keyevent@*\r\n").await;
    strings(&mut listener, 2).await;
    let keys: BTreeSet<_> = (0..KEYS).map(|number| format!("many/{number}")).collect();
    for event in ["set", "del"] {
        let count = match event {
            "set" => client.put_many(keys.iter().map(|key| (key, "v"))).await,
            _ => client.delete_prefix("many/").await,
        };
        assert_eq!(count, Ok(KEYS as u64));
        let (mut heard, mut watched) = (BTreeSet::new(), BTreeSet::new());
        for _ in 0..KEYS {
            let mut message = strings(&mut listener, 4).await;
            assert_eq!(message[2], format!("__keyevent@0__:{event}"));
            heard.extend(message.pop());
            match (event, within("a change", changes.try_next()).await.unwrap().unwrap()) {
                ("set", KeyChange::Put { key, .. }) | ("del", KeyChange::Deleted { key, .. }) => {
                    watched.insert(String::from_utf8(key).unwrap());
                }
                other => panic!("{other:?}"),
            }
        }
        assert!(heard == keys && watched == keys, "{event}");
    }
    converse(&node, &[("select 9", "+OK"), ("get many/0", "stays")]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn keys_has_a_key_once_that_is_renamed_between_its_first_page_and_its_last() {
    // Three pages.
    const OTHERS: usize = 600;
    let machine = machine();
    let node = start(on(&machine).partitions(1)).await;
    let server = serve(&node).await;
    let address = server.address().to_string();
    let (mut renamer, mut reader) = (Redis::connect(&address).await, Redis::connect(&address).await);
    let others = (0..OTHERS).map(|number| format!("m{number:04000}"));
    let all = others.fold(client_of(&node).transaction().put("a", ""), |all, key| all.put(key, ""));
    all.commit().await.unwrap();
    let rename = async {
        loop {
            check(&mut renamer, &[("rename a z", "+OK"), ("rename z a", "+OK")]).await;
        }
    };
    let read = async {
        let mut seen = [0; 2];
        while seen.iter().any(|times| *times < 10) {
            assert_eq!(reader.ask(&["keys", "[az]"]).await.unwrap(), "*1");
            seen[usize::from(strings(&mut reader, 1).await == ["z"])] += 1;
        }
        check(&mut reader, &[("keys *", &format!("*{}", OTHERS + 1))]).await;
    };
    tokio::select! {
        _ = rename => {}
        () = within("both names are seen", read) => {}
    }
}
