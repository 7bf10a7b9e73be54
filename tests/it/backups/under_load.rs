//! Backs up real nodes under load, and restores into a new swarm.

use std::io::Cursor;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use futures::TryStreamExt as _;
use roundtable::{BackupError, Connection, Error, FencingToken, Format, RestoreError};
use tokio::task::JoinSet;

use crate::fixtures::swarm::{self, client_of, machine, on, settled, start, within};

/// Large enough that the export of a partition takes several pieces.
const VALUE_BYTES: usize = 4000;
const KEYS: usize = 2000;
const WRITERS: usize = 4;

fn value(key: usize) -> Vec<u8> {
    key.to_be_bytes().into_iter().cycle().take(VALUE_BYTES).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_backup_contains_every_write_acknowledged_before_it() {
    let old_machine = machine();
    let old = [
        start(on(&old_machine).partitions(4)).await,
        start(on(&old_machine)).await,
        start(on(&old_machine)).await,
    ];
    settled(&old.iter().collect::<Vec<_>>(), 3).await;
    let client = client_of(&old[0]);
    let mut writes = JoinSet::new();
    for writer in 0..WRITERS {
        let client = client.clone();
        writes.spawn(async move {
            for key in (writer..KEYS).step_by(WRITERS) {
                client.put(format!("key{key}"), value(key)).await.unwrap();
            }
        });
    }
    within("all keys are written", writes.join_all()).await;
    let guard = client.lock("lock").acquire().await.unwrap();
    client.put_fenced("fenced", "v", guard.token()).await.unwrap();

    // Counters keep growing during the backup; their values at its start are known.
    let acknowledged: Arc<[AtomicI64; WRITERS]> = Arc::default();
    let stop = Arc::new(AtomicBool::new(false));
    let mut writers = JoinSet::new();
    for writer in 0..WRITERS {
        let client = client_of(&old[1]);
        let (acknowledged, stop) = (Arc::clone(&acknowledged), Arc::clone(&stop));
        writers.spawn(async move {
            while !stop.load(Ordering::Relaxed) {
                let value = client.increment(format!("count{writer}"), 1).await.unwrap();
                acknowledged[writer].store(value, Ordering::SeqCst);
            }
        });
    }
    while acknowledged.iter().any(|count| count.load(Ordering::SeqCst) < 10) {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let before: Vec<i64> = acknowledged.iter().map(|count| count.load(Ordering::SeqCst)).collect();
    // A client that is not a member makes the backup.
    let connection = Connection::builder().runtime_directory(old_machine.path().join("run"));
    let connection = within("the connection is linked", connection.connect()).await.unwrap();
    let mut file = Vec::new();
    let summary = within("backup", client_of(&connection).backup(&mut file, |_| {})).await.unwrap();
    let after: Vec<i64> = acknowledged.iter().map(|count| count.load(Ordering::SeqCst)).collect();
    stop.store(true, Ordering::Relaxed);
    writers.join_all().await;
    assert_eq!((summary.partitions, summary.keys), (4, (KEYS + WRITERS + 1) as u64));
    let mut highest = 0;
    for entry in ["fenced", "key0", "key1", "key2"] {
        highest = highest.max(client.get(entry).await.unwrap().unwrap().version.0);
    }

    let new_machine = machine();
    let new = [start(on(&new_machine).partitions(7)).await, start(on(&new_machine)).await];
    settled(&new.iter().collect::<Vec<_>>(), 2).await;
    let connection = Connection::builder().runtime_directory(new_machine.path().join("run"));
    let connection = within("the connection is linked", connection.connect()).await.unwrap();
    let mut seen = 0;
    let restore = async {
        client_of(&connection).restore(&mut Cursor::new(&file), |progress| seen = progress.keys).await
    };
    let restored = within("restore", restore).await.unwrap();
    assert_eq!((restored.keys, restored.kept, seen), (summary.keys, 0, summary.keys));
    let client = client_of(&new[1]);
    for key in 0..KEYS {
        let entry = client.get(format!("key{key}")).await.unwrap().unwrap();
        assert_eq!(entry.value, value(key), "key{key}");
    }
    for writer in 0..WRITERS {
        let entry = client.get(format!("count{writer}")).await.unwrap().unwrap();
        let count: i64 = String::from_utf8(entry.value).unwrap().parse().unwrap();
        // Increments that were in flight when the backup ended may not have been acknowledged yet.
        let range = before[writer]..=after[writer] + 1;
        assert!(range.contains(&count), "count{writer}: {count} is not in {range:?}");
        assert!(entry.version.0 > highest);
        assert!(client.increment(format!("count{writer}"), 1).await.unwrap() == count + 1);
    }
    assert!(client.put("key0", "w").await.unwrap().0 > highest);

    // Without the delay, the lock is free, its next token is higher, and the old holder's late write is refused.
    client.skip_lock_delay().await.unwrap();
    let old_token = guard.token();
    let new_guard = client.lock("lock").wait(Duration::ZERO).acquire().await.unwrap();
    assert!(new_guard.token() > old_token);
    client.put_fenced("fenced", "w", new_guard.token()).await.unwrap();
    let late = client.put_fenced("fenced", "late", old_token).await;
    assert!(matches!(late, Err(Error::Fenced { current }) if current == new_guard.token()), "{late:?}");
    let lower = FencingToken(old_token.0 - 1);
    assert!(matches!(client.put_fenced("fenced", "later", lower).await, Err(Error::Fenced { .. })));

    // Restoring the same file again changes nothing; another backup and a damaged one are refused.
    let again = client.restore(&mut Cursor::new(&file), |_| {}).await.unwrap();
    assert_eq!(again.before, summary.keys);
    assert_eq!(client.get("key0").await.unwrap().unwrap().value, b"w");
    let mut other = Vec::new();
    client_of(&old[2]).backup(&mut other, |_| {}).await.unwrap();
    let refused = client.restore(&mut Cursor::new(&other), |_| {}).await;
    assert!(matches!(refused, Err(RestoreError::NotEmpty)), "{refused:?}");
    let middle = file.len() / 2;
    file[middle] ^= 1;
    let refused = client.restore(&mut Cursor::new(&file), |_| {}).await;
    assert!(matches!(refused, Err(RestoreError::File(_))), "{refused:?}");
    connection.close().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_backup_survives_a_leaving_node_and_only_a_stale_one_the_loss_of_the_quorum() {
    let machine = machine();
    let nodes = [start(on(&machine)).await, start(on(&machine)).await, start(on(&machine)).await];
    settled(&nodes.iter().collect::<Vec<_>>(), 3).await;
    let client = client_of(&nodes[0]);
    for key in 0..200 {
        client.put(format!("key{key}"), value(key)).await.unwrap();
    }
    let mut file = Vec::new();
    let (summary, ()) = tokio::join!(client.backup(&mut file, |_| {}), nodes[1].leave());
    assert_eq!(summary.unwrap().keys, 200);
    settled(&[&nodes[0], &nodes[2]], 2).await;

    let [first, _gone, third] = nodes;
    let mut writer = client.dataset("words").create(Format::Lines).await.unwrap();
    writer.write(b"a line\n").await.unwrap();
    writer.finish().await.unwrap();
    // Of two voters, both have each of these in their logs. But a follower learns later that it is committed.
    futures::future::try_join_all((200..240).map(|key| client.put(format!("key{key}"), value(key))))
        .await
        .unwrap();
    drop(third);
    let failed = within("backup fails", client_of(&first).backup(&mut Vec::new(), |_| {})).await;
    let Err(BackupError::Partition { error, .. }) = failed else { panic!("{failed:?}") };
    assert_eq!(error, Error::NoQuorum);

    file.clear();
    let summary = first.client().backup_stale(&mut file, true, |_| {}).await.unwrap();
    assert_eq!((summary.keys, summary.datasets, summary.whole_transactions), (240, 1, false));
    let elsewhere = swarm::machine();
    let new = start(on(&elsewhere).partitions(2)).await;
    let restored = client_of(&new).restore(&mut Cursor::new(file), |_| {}).await.unwrap();
    assert_eq!((restored.keys, restored.stale, restored.missing), (240, true, Vec::new()));
    assert_eq!(client_of(&new).get("key239").await.unwrap().unwrap().value, value(239));
}

#[tokio::test(flavor = "multi_thread")]
async fn datasets_and_scripts_come_back_into_a_swarm_that_has_a_script() {
    let lines = "a line\n".repeat(200_000);
    let machines = [machine(), machine(), machine()];
    let old = start(on(&machines[0]).partitions(2)).await;
    let write = async |node, name: &str, text: &str| {
        let mut writer = client_of(node).dataset(name).create(Format::Lines).await.unwrap();
        writer.write(text.as_bytes()).await.unwrap();
        writer.finish().await.unwrap();
    };
    write(&old, "words", &lines).await;
    write(&old, ".script/1", "return 1\n").await;
    let (mut all, mut small) = (Vec::new(), Vec::new());
    let summary = client_of(&old).backup(&mut all, |_| {}).await.unwrap();
    assert_eq!((summary.datasets, summary.scripts, summary.left_out), (1, 1, 0));
    let summary = client_of(&old).backup_without_datasets(&mut small, |_| {}).await.unwrap();
    assert_eq!((summary.datasets, summary.scripts, summary.left_out), (0, 1, 1));

    let new = start(on(&machines[1]).partitions(3)).await;
    write(&new, ".script/2", "return 2\n").await;
    let client = client_of(&new);
    for (datasets, kept) in [(1, 0), (0, 1)] {
        let restored = client.restore(&mut Cursor::new(&all), |_| {}).await.unwrap();
        assert_eq!((restored.datasets, restored.scripts, restored.datasets_kept), (datasets, 1, kept));
    }
    for (name, text) in [("words", &*lines), (".script/1", "return 1\n"), (".script/2", "return 2\n")] {
        let blocks: Vec<_> = client.dataset(name).read().await.unwrap().blocks().try_collect().await.unwrap();
        assert!(blocks.concat() == text.as_bytes(), "{name}");
    }
    // Another dataset is data.
    let other = start(on(&machines[2]).partitions(1)).await;
    write(&other, "mine", "").await;
    let refused = client_of(&other).restore(&mut Cursor::new(&small), |_| {}).await;
    assert!(matches!(refused, Err(RestoreError::NotEmpty)), "{refused:?}");
}
