//! What the released versions wrote, with every operation that they had, means the same today: see `tests/data`.

use std::collections::BTreeMap;
use std::fs;
use std::io::Cursor;
use std::path::{Path, PathBuf};

use futures::TryStreamExt as _;
use roundtable::{Error, FencingToken, Format, Level, Node, NodeId, PartitionId, ReplicaCount, SwarmId};
use roundtable_client::backup::{RestoreMode, TimeOff};
use roundtable_core::codec::decode;
use roundtable_state_machine::{Query, QueryResult, StateMachine};
use roundtable_storage::{DataDir, Store, StoreConfig};
use roundtable_wire::{Ancestry, GetLineage, GetPolicy};

use crate::fixtures::redis::{Redis, serve};
use crate::fixtures::releases::{Release, copy, fixture};
use crate::fixtures::swarm::{client_of, eventually, machine, on, start};

/// How the entry of a collection begins.
const ENVELOPE: [u8; 5] = [u8::MAX; 5];

/// Where a node got its keys.
#[derive(Clone, Copy, PartialEq)]
enum Source {
    Directory,
    Backup,
}

/// The folders with a data directory, each with its level and its number of partitions.
fn directories() -> impl Iterator<Item = (String, u8, usize)> {
    Release::all().flat_map(|Release { version, level }| {
        // Growth came with level 2.
        let grown = (level >= 2).then(|| (format!("{version}/grown"), level, 4));
        std::iter::once((version.to_owned(), level, 2)).chain(grown)
    })
}

fn level_of(folder: &str) -> u8 {
    directories().find(|(name, ..)| name == folder).unwrap().1
}

/// The snapshot that a release took of each partition at the end of its log, and the index there.
fn snapshots(folder: &str) -> BTreeMap<PartitionId, (u64, Vec<u8>)> {
    let paths = fs::read_dir(fixture(folder)).unwrap().map(|file| file.unwrap().path());
    let snapshot = |path: PathBuf| {
        let (partition, index) = path.file_name()?.to_str()?.strip_suffix(".state")?.split_once('-')?;
        Some((PartitionId(partition.parse().ok()?), (index.parse().ok()?, fs::read(&path).ok()?)))
    };
    paths.filter_map(snapshot).collect()
}

/// The state of a partition in a directory, after the entry at `last`.
fn replayed(dir: &Path, partition: PartitionId, last: u64) -> StateMachine {
    let dir = DataDir::open(dir).unwrap();
    let (_, recovered) = Store::open(&dir, dir.swarms().unwrap()[0], StoreConfig::default(), |_| {}).unwrap();
    let replica = &recovered.stored.replicas[&partition];
    let mut state = StateMachine::restore(&replica.state.as_ref().unwrap().data).unwrap();
    for (index, entry) in (replica.first..=last).zip(&replica.entries) {
        if !entry.config && !entry.data.is_empty() {
            state.apply(index, decode(&entry.data).unwrap());
        }
    }
    state
}

/// Checks that a node has the keys of a release, with their kinds, times to live and fences.
async fn assert_has_the_keys(node: &Node, folder: &str, source: Source) {
    let mut expected = BTreeMap::new();
    for (_, snapshot) in snapshots(folder).into_values() {
        let all = Query::Scan { prefix: Vec::new(), after: Vec::new(), limit: 1000 };
        let QueryResult::Page { entries, .. } = StateMachine::restore(&snapshot).unwrap().query(&all) else {
            panic!()
        };
        expected.extend(entries.into_iter().map(|(key, entry)| (key.to_vec(), entry)));
    }
    let client = client_of(node);
    let mut found = BTreeMap::new();
    if level_of(folder) >= 2 {
        // Only Redis clients read collections, so a scan fails. Their answers also count the keys.
        assert_has_the_collections_and_databases(node, folder, source).await;
        expected.retain(|_, entry| !entry.value.starts_with(&ENVELOPE));
        for key in expected.keys() {
            found.extend(client.get(key.clone()).await.unwrap().map(|entry| (key.clone(), entry)));
        }
    } else {
        found = client.scan("").try_collect().await.unwrap();
    }
    if source == Source::Backup {
        // A restore leaves registered keys out.
        expected.retain(|key, _| !key.starts_with(b"registered/"));
    }
    assert!(found.keys().eq(expected.keys()), "{folder}: {found:?}");
    for ((key, found), expected) in found.iter().zip(expected.values()) {
        let shown = |entry: &roundtable::Entry| (entry.value.clone(), entry.kind, entry.ttl_ms.is_some());
        assert_eq!(shown(found), shown(expected), "{folder}: {}", key.escape_ascii());
    }
    let named = |prefix: &str| found.iter().find(|(key, _)| key.starts_with(prefix.as_bytes()));
    let counter: &[u8] = if folder == "preview" { b"9" } else { b"007" };
    assert_eq!(named("counter 007/").unwrap().1.value, counter);
    let late = client.put_fenced(named("fenced/").unwrap().0.clone(), "", FencingToken(19)).await;
    assert_eq!(late, Err(Error::Fenced { current: FencingToken(20) }));
}

/// Checks that a Redis client gets the answers that the release gave.
async fn assert_has_the_collections_and_databases(node: &Node, folder: &str, source: Source) {
    let server = serve(node).await;
    let mut redis = Redis::connect(&server.address().to_string()).await;
    redis.send(&(fs::read_to_string(fixture("reads.txt")).unwrap() + "QUIT\n")).await;
    let mut answers = String::new();
    while let Some(line) = redis.line().await {
        answers += &(line + "\n");
    }
    let file = if source == Source::Backup && level_of(folder) >= 3 { "restored.txt" } else { "answers.txt" };
    let expected = fs::read_to_string(fixture(folder.trim_end_matches("/grown")).join(file)).unwrap();
    assert_eq!(answers, expected, "{folder}");
}

/// From level 3 on, the swarm keeps five replicas, and has removed a node.
async fn assert_has_the_policy(node: &Node, level: u8) {
    let policy = client_of(node).internal().ask(node.id(), GetPolicy).await.unwrap();
    let found = (policy.replicas(), policy.has_removed(NodeId::from_public_key([3; 32])));
    assert_eq!(found, if level >= 3 { (ReplicaCount::Five, true) } else { (ReplicaCount::Three, false) });
}

/// From level 7 on, the swarm has a dataset with a block in each format, and one that has replaced another.
async fn assert_has_the_files(node: &Node, folder: &str) {
    if level_of(folder) < 7 {
        return;
    }
    let all_bytes: Vec<u8> = (0..=u8::MAX).collect();
    let files: [(&str, Format, u64, &[u8]); 6] = [
        ("files/bytes", Format::Bytes, 0, &all_bytes),
        ("files/csv", Format::Csv, 2, b"name,note\nash,\"two\nlines\"\n"),
        ("files/lines", Format::Lines, 3, b"one\ntwo\nthree"),
        ("files/records", Format::Records, 2, b"\x03\0\0\0one\0\0\0\0"),
        ("files/replaced", Format::Bytes, 0, b"the second edition\n"),
        ("swapped/", Format::Bytes, 0, b""),
    ];
    let client = client_of(node);
    let listed: Vec<_> = client.datasets().map_ok(|(name, _)| name).try_collect().await.unwrap();
    for (prefix, format, records, bytes) in files {
        let name = listed.iter().find(|name| name.starts_with(prefix.as_bytes())).expect(prefix);
        let reader = client.dataset(name.clone()).read().await.unwrap();
        let summary = reader.summary();
        let blocks: Vec<_> = reader.blocks().try_collect().await.unwrap();
        let found = (summary.format, summary.records, &*blocks.concat());
        assert_eq!(found, (format, records, bytes), "{folder}: {prefix}");
    }
}

/// From level 7 on, the swarm continues two others, and knows that it continues no third. Before that, it can't tell.
async fn assert_has_the_ancestors(node: &Node, folder: &str) {
    let lineage = client_of(node).internal().ask(node.id(), GetLineage).await.unwrap().unwrap();
    let descent = |number: u128| lineage.descent(node.swarm().unwrap(), &[SwarmId(number << 64)].into());
    let expected = if level_of(folder) >= 7 {
        [Ancestry::Continues, Ancestry::Continues, Ancestry::Stranger]
    } else {
        [Ancestry::Unknown; 3]
    };
    assert_eq!([2, 3, 4].map(descent), expected, "{folder}");
}

fn assert_has_format(dir: &Path, level: u8) {
    let format = fs::read_to_string(dir.join("format")).unwrap();
    assert_eq!(format, format!("roundtable data directory, format {level}\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_of_each_release_gives_the_whole_state_that_it_gave_then() {
    for (ref folder, level, partitions) in directories() {
        assert_eq!(snapshots(folder).len(), partitions);
        let machine = machine();
        let dir = machine.path().join("data");
        copy(&fixture(folder).join("data"), &dir);
        // The second start finds what the first has left.
        for _ in 0..2 {
            let node = start(on(&machine).data_dir(&dir)).await;
            let is_raised = async || client_of(&node).upgrade_status().await.unwrap().level >= Level::FLOOR;
            eventually("the swarm is at the floor", is_raised).await;
            node.stop().await;
            for (partition, (last, snapshot)) in snapshots(folder) {
                let state = replayed(&dir, partition, last);
                assert_eq!(state, StateMachine::restore(&snapshot).unwrap(), "{folder}, {partition:?}");
                assert!(folder == "preview" || state.snapshot() == snapshot, "{folder} can't read it");
            }
        }
        assert_has_format(&dir, level.max(Level::FLOOR.get()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_backup_of_each_release_is_restored_whole() {
    for Release { version: folder, .. } in Release::all() {
        let machine = machine();
        let node = start(on(&machine).partitions(3)).await;
        let mut backup = Cursor::new(fs::read(fixture(folder).join("backup")).unwrap());
        // The keys with a time to live have expired long ago.
        client_of(&node)
            .internal()
            .restore_as(&mut backup, RestoreMode::Checked, TimeOff::Ignored, |_| {})
            .await
            .unwrap();
        assert_has_the_keys(&node, folder, Source::Backup).await;
        assert_has_the_files(&node, folder).await;
        assert_has_the_ancestors(&node, folder).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_tickets_in_the_backup_of_each_release_are_restored() {
    for release in Release::all().filter(|release| release.level >= 6) {
        let machine = machine();
        let node = start(on(&machine).partitions(1)).await;
        let client = client_of(&node);
        let mut backup = Cursor::new(fs::read(fixture(release.version).join("backup-with-ticket")).unwrap());
        let restored = client.restore(&mut backup, |_| {}).await.unwrap();
        let tickets = client.restore_tickets(&restored).await.unwrap().tickets;
        assert_eq!(tickets.values().map(|grant| &grant.note).collect::<Vec<_>>(), ["a note"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_directory_of_each_release_is_upgraded_and_keeps_its_keys() {
    for (ref folder, level, partitions) in directories() {
        let machine = machine();
        let dir = machine.path().join("data");
        copy(&fixture(folder).join("data"), &dir);
        let node = start(on(&machine).data_dir(&dir)).await;
        assert_has_the_keys(&node, folder, Source::Directory).await;
        assert_has_the_files(&node, folder).await;
        let client = client_of(&node);
        for (key, entry) in client.scan("outside/").try_collect::<Vec<_>>().await.unwrap() {
            let next_day = FencingToken(1_700_086_400_000);
            client.put_fenced(key, entry.value, next_day).await.unwrap();
        }
        // New entries have today's rule, also in an old swarm.
        client.put("new", "007").await.unwrap();
        assert_eq!(client.increment("new", 1).await, Err(Error::NotAnInteger));
        let is_raised =
            async || client.upgrade_status().await.unwrap().level == Level(level).max(Level::FLOOR);
        eventually("the swarm has its own level or the floor", is_raised).await;
        assert!(client.finish_upgrade().await.unwrap().is_finished());
        node.stop().await;
        assert_has_format(&dir, Level::LATEST.get());

        let node = start(on(&machine).data_dir(&dir)).await;
        let client = client_of(&node);
        assert_eq!(client.get("new").await.unwrap().unwrap().value, b"007");
        client.delete("new").await.unwrap();
        assert_has_the_keys(&node, folder, Source::Directory).await;
        assert_has_the_policy(&node, level).await;
        assert_has_the_files(&node, folder).await;
        assert_has_the_ancestors(&node, folder).await;
        assert!(client.upgrade_status().await.unwrap().is_finished());
        assert_eq!(client.view().await.unwrap().leaders.len(), partitions);
        node.stop().await;
    }
}
