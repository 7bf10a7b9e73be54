//! Backups of one swarm, restored into another; both exist only in memory.

use std::collections::BTreeMap;
use std::io::Cursor;
use std::time::Duration;

use sha2::{Digest as _, Sha256};
use tokio::io::AsyncReadExt as _;
use tokio::time::sleep;

use super::*;
use crate::handle::testing::{MS, Net, NodeBehaviour};
use crate::handle::{Client, Error};
use roundtable_core::id::{FencingToken, SwarmId, Version};
use roundtable_core::mutation::Mutation;
use roundtable_net::testing::finds_in_time;
use roundtable_state_machine::Entry;
use roundtable_state_machine::{
    Database, Imported, Key, MAX_IMPORTED_BYTES, Operation, Part, StateMachine, logged,
};
use roundtable_wire::Refusal;

const OLD: SwarmId = SwarmId(7);
const NEW: SwarmId = SwarmId(8);

async fn backup_of(client: &Client) -> Result<(Vec<u8>, BackupSummary), BackupError> {
    let mut file = Vec::new();
    let summary = client.backup(&mut file, |_| {}).await?;
    assert_eq!(summary.bytes, file.len() as u64);
    Ok((file, summary))
}

async fn put_back(client: &Client, file: &[u8]) -> Result<RestoreSummary, RestoreError> {
    client.restore(&mut Cursor::new(file.to_vec()), |_| {}).await
}

/// The keys of a backup. Checks that they are the same, whether it is read by partitions or a few keys at a time.
async fn read_both_ways(file: &[u8]) -> BTreeMap<Key, Imported> {
    let named = |item: Imported| Some((item.whole_key().filter(|_| item.has_value())?, item));
    let (mut file, mut whole, mut streamed) = (Cursor::new(file), BTreeMap::new(), Vec::new());
    let mut reader = BackupReader::begin(&mut file).await.unwrap();
    reader.verify(|_| {}).await.unwrap();
    while let Some(state) = reader.next().await.unwrap() {
        whole.extend(state.imports().filter_map(named));
    }
    reader.rewind();
    while let Some(state) = reader.next_keys(b"").await.unwrap() {
        assert!(state.len() < 200, "{} keys at a time", state.len());
        streamed.extend(state.imports().filter_map(named));
    }
    streamed.sort_by(|(one, _), (other, _)| one.cmp(other));
    assert_eq!(streamed, Vec::from_iter(whole.clone()));
    whole
}

async fn value(client: &Client, key: &str) -> Option<Vec<u8>> {
    client.get(key).await.unwrap().map(|entry| entry.value)
}

/// A client of a swarm with `keys` keys.
async fn swarm_with(keys: usize) -> Client {
    let client = Net::of(OLD, 8).client();
    for key in 0..keys {
        client.put(format!("key{key}"), format!("value{key}")).await.unwrap();
    }
    client
}

async fn assert_all_there(client: &Client, keys: usize) {
    for key in 0..keys {
        assert_eq!(value(client, &format!("key{key}")).await.unwrap(), format!("value{key}").into_bytes());
    }
}

#[tokio::test(start_paused = true)]
async fn everything_comes_back_in_a_swarm_of_another_number_of_partitions() {
    for partitions in [1, 3, 8, 21] {
        let old = swarm_with(300).await;
        old.put_with_ttl("short", "v", Duration::from_secs(60)).await.unwrap();
        old.put("long", "v".repeat(MAX_IMPORTED_BYTES * 2)).await.unwrap();
        let guard = old.lock("lock").acquire().await.unwrap();
        old.put_fenced("fenced", "v", guard.token()).await.unwrap();
        old.put_fenced("gone", "v", guard.token()).await.unwrap();
        old.delete("gone").await.unwrap();
        sleep(Duration::from_secs(20)).await;
        let mut seen = Vec::new();
        let mut file = Vec::new();
        let summary = old.backup(&mut file, |progress| seen.push(progress)).await.unwrap();
        assert_eq!((summary.swarm, summary.partitions, summary.keys), (OLD, 8, 303));
        assert!(seen.is_sorted_by_key(|progress| progress.keys));
        let last = seen.last().unwrap();
        assert_eq!((last.partitions, last.of, last.keys), (8, 8, 303));

        let new = Net::of(NEW, partitions).client_drawing(2);
        let mut seen = Vec::new();
        let restored = new.restore(&mut Cursor::new(file), |progress| seen.push(progress)).await.unwrap();
        assert_eq!((restored.swarm, restored.keys, restored.before, restored.kept), (OLD, 303, 0, 0));
        assert!(seen.is_sorted_by_key(|progress| (progress.verified, progress.keys)));
        assert_eq!((seen.last().unwrap().keys, seen.last().unwrap().of), (303, 303));
        assert_all_there(&new, 300).await;
        assert_eq!(value(&new, "long").await.unwrap().len(), MAX_IMPORTED_BYTES * 2);
        let Entry { version, ttl_ms, .. } = new.get("short").await.unwrap().unwrap();
        assert!((30_000..=40_000).contains(&ttl_ms.unwrap()), "{ttl_ms:?}");

        // Versions continue above all that were issued, and the locks are free.
        assert!(version > summary.highest && restored.above > summary.highest);
        assert!(new.put("key0", "w").await.unwrap() > restored.above);
        let old_token = guard.token();
        let guard = new.lock("lock").acquire().await.unwrap();
        assert!(guard.token().0 > restored.above.0);
        new.put_fenced("gone", "w", guard.token()).await.unwrap();
        for key in ["fenced", "gone"] {
            let lower = FencingToken(old_token.0 - 1);
            let refused = new.put_fenced(key, "late", lower).await;
            assert!(matches!(refused, Err(Error::Fenced { .. })), "{key}: {refused:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn answers_that_are_lost_and_exports_that_go_away_are_asked_for_again() {
    let net = Net::of(OLD, 8);
    let old = net.client();
    for key in 0..200 {
        old.put(format!("key{key}"), format!("value{key}")).await.unwrap();
    }
    net.lose_exports(3);
    net.trouble(5);
    let (file, _) = backup_of(&old).await.unwrap();
    let net = Net::of(NEW, 5);
    let new = net.client_drawing(2);
    net.trouble(5);
    let restored = put_back(&new, &file).await.unwrap();
    assert_eq!((restored.keys, restored.kept), (200, 0));
    assert_all_there(&new, 200).await;
}

#[tokio::test(start_paused = true)]
async fn a_partition_is_written_as_it_arrives_and_begins_again_if_its_export_goes() {
    let net = Net::of(OLD, 1);
    let old = net.client();
    for key in 0..300 {
        old.put(format!("key{key}"), format!("value{key}")).await.unwrap();
    }
    let (undisturbed, _) = backup_of(&old).await.unwrap();
    let (mut file, mut lost_at) = (Vec::new(), None);
    let lose_once = |progress: BackupProgress| {
        if lost_at.is_none() && progress.bytes > undisturbed.len() as u64 / 2 {
            lost_at = Some(progress.partitions);
            net.lose_exports(1);
        }
    };
    assert_eq!(old.backup(&mut file, lose_once).await.unwrap().keys, 300);
    assert_eq!(lost_at, Some(0));
    assert!(file.len() > undisturbed.len() * 3 / 2);
    assert_eq!(read_both_ways(&file).await.len(), 300);
    let new = Net::of(NEW, 3).client_drawing(2);
    assert_eq!(put_back(&new, &file).await.unwrap().keys, 300);
    assert_all_there(&new, 300).await;
}

#[test]
fn a_backup_follows_splits_and_needs_no_end_of_the_growth() {
    finds_in_time(Mutation::BackupIgnoresSplit, async || {
        let net = Net::of(OLD, 3);
        let old = net.client();
        for key in 0..100 {
            old.put(format!("key{key}"), format!("value{key}")).await.unwrap();
        }
        let (mut during, mut is_split) = (Vec::new(), false);
        let split_once = |progress: BackupProgress| {
            if progress.partitions == 2 && !std::mem::replace(&mut is_split, true) {
                net.grow();
            }
        };
        assert_eq!(old.backup(&mut during, split_once).await.unwrap().partitions, 6);
        assert_eq!(read_both_ways(&during).await.len(), 100);

        net.split();
        let (file, summary) = backup_of(&old).await.unwrap();
        assert_eq!((summary.partitions, summary.keys, summary.one_moment), (12, 100, true));
        let grown = Net::of(NEW, 2);
        grown.grow();
        for new in [Net::of(NEW, 5), grown].map(|net| net.client_drawing(2)) {
            put_back(&new, &file).await.unwrap();
            assert_all_there(&new, 100).await;
        }
    });
}

#[tokio::test(start_paused = true)]
async fn a_backup_of_the_first_format_is_restored() {
    let net = Net::of(OLD, 2);
    net.client().put("key0", "value0").await.unwrap();
    let header = roundtable_core::codec::encode(&(OLD, "name", 2_u32));
    let mut file = b"roundtable backup\n\x01\0".to_vec();
    file.extend(u32::try_from(header.len()).unwrap().to_le_bytes());
    file.extend(header);
    for snapshot in net.states().iter().map(StateMachine::snapshot) {
        file.extend((snapshot.len() as u64).to_le_bytes());
        file.extend(snapshot);
    }
    file.extend(Sha256::digest(&file));
    assert_eq!(read_both_ways(&file).await.len(), 1);
    let new = Net::of(NEW, 3).client_drawing(2);
    put_back(&new, &file).await.unwrap();
    assert_all_there(&new, 1).await;
}

#[tokio::test(start_paused = true)]
async fn an_export_that_is_always_gone_ends_the_backup() {
    let net = Net::of(OLD, 2);
    let client = net.client();
    client.put("k", "v").await.unwrap();
    net.lose_exports(usize::MAX);
    let error = backup_of(&client).await.unwrap_err();
    assert!(matches!(error, BackupError::Partition { error: Error::TimedOut, .. }), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_partition_without_quorum_ends_the_backup() {
    let net = Net::of(OLD, 2);
    for number in 1..=3 {
        net.behaviour(number, NodeBehaviour::Refusing(Refusal::NoQuorum));
    }
    let error = backup_of(&net.client()).await.unwrap_err();
    assert!(matches!(error, BackupError::Partition { error: Error::NoQuorum, .. }), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_file_that_is_not_what_was_written_is_refused_before_anything_is_changed() {
    let (file, _) = backup_of(&swarm_with(20).await).await.unwrap();
    let net = Net::of(NEW, 3);
    let new = net.client_drawing(2);
    let untouched = net.states();
    let mut wrong: Vec<Vec<u8>> = (0..file.len()).step_by(7).map(|at| file[..at].to_vec()).collect();
    for at in (0..file.len()).step_by(11) {
        let mut flipped = file.clone();
        flipped[at] ^= 1 << (at % 8);
        wrong.push(flipped);
    }
    wrong.push([&file[..], b"x"].concat());
    for file in wrong {
        let error = put_back(&new, &file).await.unwrap_err();
        assert!(matches!(error, RestoreError::File(_)), "{error}");
    }
    assert_eq!(net.states(), untouched);
    // The format follows the magic.
    let mut later = file.clone();
    later[18] = 7;
    let error = put_back(&new, &later).await.unwrap_err();
    assert!(matches!(error, RestoreError::File(FileError::Format(7))), "{error}");
    let error = put_back(&new, b"something else entirely").await.unwrap_err();
    assert!(matches!(error, RestoreError::File(FileError::NotABackup)), "{error}");
    assert_eq!(net.states(), untouched);
    put_back(&new, &file).await.unwrap();
    assert_all_there(&new, 20).await;
}

#[tokio::test(start_paused = true)]
async fn a_swarm_that_holds_something_is_refused_and_not_changed() {
    let (file, _) = backup_of(&swarm_with(20).await).await.unwrap();
    let net = Net::of(NEW, 3);
    let new = net.client_drawing(2);
    new.put("mine", "v").await.unwrap();
    let highest = |net: &Net| net.states().iter().map(StateMachine::highest).max();
    let before = highest(&net);
    let error = put_back(&new, &file).await.unwrap_err();
    assert!(matches!(error, RestoreError::NotEmpty), "{error}");
    assert!(highest(&net) < before.map(|version| Version(version.0 + 10)));
    assert_eq!(value(&new, "key0").await, None);
    assert_eq!(value(&new, "mine").await.unwrap(), b"v");
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_restore_that_was_interrupted_goes_on_and_loses_nothing_newer() {
    const KEYS: usize = 30_000;
    let (file, _) = backup_of(&swarm_with(KEYS).await).await.unwrap();
    let net = Net::of(NEW, 3);
    let new = net.client_drawing(2);
    let interrupt = async {
        while net.states().iter().map(StateMachine::len).sum::<usize>() < KEYS / 3 {
            sleep(MS).await;
        }
        net.cut(true);
    };
    let (first, ()) = tokio::join!(put_back(&new, &file), interrupt);
    let Err(RestoreError::Interrupted { keys, of, error }) = first else { panic!("{first:?}") };
    assert_eq!(of, KEYS as u64);
    assert!(keys < of, "{keys}");
    assert!(matches!(*error, RestoreError::Store(Error::TimedOut)), "{error}");

    net.cut(false);
    // Change one restored key, delete another, and write one that is still missing.
    let there: Vec<_> = net.states().iter().flat_map(|state| state.imports().collect::<Vec<_>>()).collect();
    let there: Vec<String> =
        there.iter().map(|item| String::from_utf8(item.key().unwrap().to_vec()).unwrap()).collect();
    new.put(there[0].as_str(), "newer").await.unwrap();
    new.delete(there[1].as_str()).await.unwrap();
    let missing = (0..KEYS).map(|key| format!("key{key}")).find(|key| !there.contains(key)).unwrap();
    new.put(missing.as_str(), "newer").await.unwrap();

    // Resume with another client, which has no state.
    let again = put_back(&net.client_drawing(3), &file).await.unwrap();
    assert_eq!((again.keys, again.kept), (KEYS as u64, 1));
    assert!(again.before >= keys, "{} of {keys}", again.before);
    assert_eq!(value(&new, &there[0]).await.unwrap(), b"newer");
    assert_eq!(value(&new, &there[1]).await, None);
    assert_eq!(value(&new, &missing).await.unwrap(), b"newer");
    let held: usize = net.states().iter().map(StateMachine::len).sum();
    assert_eq!(held, KEYS - 1);
    // Restoring once more changes nothing.
    let states: Vec<usize> = net.states().iter().map(StateMachine::len).collect();
    let once_more = put_back(&new, &file).await.unwrap();
    assert_eq!(once_more.before, KEYS as u64);
    assert_eq!(net.states().iter().map(StateMachine::len).collect::<Vec<_>>(), states);
    // Another backup is refused.
    let (other, _) = backup_of(&swarm_with(3).await).await.unwrap();
    assert!(matches!(put_back(&new, &other).await, Err(RestoreError::NotEmpty)));
}

#[test]
fn backup_and_restore_are_send() {
    fn sendable<T: Send>(_: &T) {}
    let check = |client: &Client| {
        let (mut file, mut source) = (Vec::new(), Cursor::new(Vec::new()));
        sendable(&client.backup(&mut file, |_| {}));
        sendable(&client.restore(&mut source, |_| {}));
    };
    let _ = check;
}

#[tokio::test(start_paused = true)]
async fn a_token_that_no_lock_has_issued_is_not_restored() {
    let old = Net::of(OLD, 8).client();
    let foreign = FencingToken(u64::MAX - 1);
    old.put_fenced("k", "v", foreign).await.unwrap();
    let (file, _) = backup_of(&old).await.unwrap();
    let new = Net::of(NEW, 3).client_drawing(2);
    put_back(&new, &file).await.unwrap();
    let guard = new.lock("lock").acquire().await.unwrap();
    assert!(new.put_fenced("k", "w", guard.token()).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_bank_has_its_total_although_transfers_go_on_and_logs_are_lost() {
    const ACCOUNTS: i64 = 40;
    let net = Net::of(OLD, 8);
    let old = net.client();
    for account in 0..ACCOUNTS {
        old.put(format!("{account}"), "100").await.unwrap();
        old.put(format!("filler{account}"), [0; 500]).await.unwrap();
    }
    // Lost requests and answers make the backup take time.
    net.trouble(5);
    let writer = net.client_drawing(3);
    let transfers = async {
        for number in 0..i64::MAX {
            let (from, to) = (number % ACCOUNTS, (number * 7 + 1) % ACCOUNTS);
            let transfer =
                writer.transaction().increment(format!("{from}"), -number).increment(format!("{to}"), number);
            drop(transfer.commit().await);
            sleep(MS).await;
        }
    };
    let (mut file, mut is_lost) = (Vec::new(), false);
    let lose_once = |progress: BackupProgress| {
        if progress.partitions == 5 && !std::mem::replace(&mut is_lost, true) {
            net.lose_logs();
        }
    };
    tokio::select! {
        summary = old.backup(&mut file, lose_once) => assert!(summary.unwrap().whole_transactions),
        () = transfers => unreachable!("they never end"),
    }
    let new = Net::of(NEW, 3).client_drawing(2);
    put_back(&new, &file).await.unwrap();
    read_both_ways(&file).await;
    let mut balances = Vec::new();
    for account in 0..ACCOUNTS {
        let balance = String::from_utf8(value(&new, &format!("{account}")).await.unwrap()).unwrap();
        balances.push(balance.parse::<i64>().unwrap());
    }
    assert!(balances.iter().any(|balance| *balance != 100), "nothing was transferred");
    assert_eq!(balances.iter().sum::<i64>(), ACCOUNTS * 100);
}

#[tokio::test(start_paused = true)]
async fn keys_that_change_expire_or_are_flushed_during_a_backup_are_read_as_at_its_end() {
    let client = Net::of(OLD, 1).client();
    for key in 0..500 {
        client.put(format!("key{key}"), "1").await.unwrap();
    }
    for (key, seconds) in [("brief", 1), ("kept", 1), ("long", 100)] {
        client.put_with_ttl(key, "v", Duration::from_secs(seconds)).await.unwrap();
    }
    let other = Database::try_from(1).unwrap();
    let put_elsewhere = async |name: &str| {
        let changes = vec![(other.key(name), logged::Change::Replace { value: Vec::new() })];
        client
            .internal()
            .write(Operation::Transact { part: Part { conditions: Vec::new(), changes } })
            .await
            .unwrap();
    };
    put_elsewhere("flushed").await;
    let _registered = client.register("worker", "").await.unwrap();
    // The backup waits for its output, in the middle of the snapshot.
    let ((mut output, mut input), mut file) = (tokio::io::duplex(2000), vec![0; 1000]);
    let backup = async {
        client.backup(&mut output, |_| {}).await.unwrap();
        drop(output);
    };
    tokio::join!(backup, async {
        input.read_exact(&mut file).await.unwrap();
        client.increment("key1", 5).await.unwrap();
        client.delete("key2").await.unwrap();
        let _registered = client.register("later", "").await.unwrap();
        client.expire("kept", None).await.unwrap();
        client
            .internal()
            .write(Operation::Flush { key: b"any".to_vec(), database: Some(other) })
            .await
            .unwrap();
        sleep(Duration::from_secs(2)).await;
        put_elsewhere("new").await;
        input.read_to_end(&mut file).await.unwrap();
    });
    let mut keys = read_both_ways(&file).await;
    assert_eq!(
        keys[&"key1".into()],
        Imported::Key { key: b"key1".to_vec(), value: b"6".to_vec(), ttl_ms: None }
    );
    assert_eq!(keys.extract_if(.., |key, _| key.name.starts_with(b"key")).count(), 499);
    assert_eq!(keys.into_keys().collect::<Vec<_>>(), ["kept".into(), "long".into(), other.key("new")]);
}

#[tokio::test(start_paused = true)]
async fn no_backup_has_a_write_without_those_before_it_and_no_writer_waits_for_long() {
    let net = Net::of(OLD, 8);
    let (client, writer) = (net.client(), net.client_drawing(3));
    let writes = async {
        for number in 0.. {
            let began = writer.internal().now();
            writer.increment(format!("{:02}", number % 16), 1).await.unwrap();
            assert!(writer.internal().now().since(began) <= 100 * MS);
        }
    };
    let backups = async {
        sleep(200 * MS).await;
        let began = client.internal().now();
        let (file, summary) = backup_of(&client).await.unwrap();
        let took = client.internal().now().since(began);
        let count = |item| match item {
            Imported::Key { value, .. } => roundtable_state_machine::integer(&value).unwrap(),
            other => panic!("{other:?}"),
        };
        let counts: Vec<_> = read_both_ways(&file).await.into_values().map(count).rev().collect();
        assert!(summary.one_moment && counts.is_sorted() && counts[15] <= counts[0] + 1, "{counts:?}");
        // Backups that stand still at one of their last steps, and tell no leader.
        for early in 1..16 {
            let mut backup = Box::pin(backup_of(&client));
            drop(tokio::time::timeout(took.saturating_sub(early * MS), &mut backup).await);
            sleep(200 * MS).await;
        }
    };
    tokio::select! {
        () = backups => {}
        () = writes => unreachable!("they never end"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_that_expired_since_the_backup_comes_back_only_if_the_time_off_is_ignored() {
    const TTL: Duration = Duration::from_millis(500);
    let old = swarm_with(1).await;
    old.put_with_ttl("short", "v", TTL).await.unwrap();
    let (file, _) = backup_of(&old).await.unwrap();
    // The age of a backup goes by the wall clock, which the test can't pause.
    std::thread::sleep(TTL);

    let new = || Net::of(NEW, 8).client_drawing(2);
    assert_eq!(put_back(&new(), &file).await.unwrap().expired, Some(1));
    assert_eq!(put_back(&new().ignoring_time_off(), &file).await.unwrap().expired, Some(0));
}
