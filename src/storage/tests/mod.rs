//! Tests of the store: on a real disk, and on a disk in memory that loses power, flips bits and fills up.

mod damage;
mod faults;
mod full;
mod fuzz;
mod memory;
mod saving;
mod windows;
mod windows_disk;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use memory::MemoryDisk;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use tempfile::TempDir;

use super::*;
use roundtable_core::data_dir::{FileError, OpenError, StoreError};
use roundtable_core::id::{PartitionId, ReplicaId, SwarmId};
use roundtable_core::mutation::{Mutation, finds};
use roundtable_replication::{HardState, Stored, StoredSnapshot, Write};
use roundtable_wire::raft::LogEntry;

const SWARM: SwarmId = SwarmId(0x5ca1_ab1e);

/// A small store, which rolls and cuts its log soon.
fn small() -> StoreConfig {
    StoreConfig {
        segment_bytes: 16 * 1024,
        log_bytes: 32 * 1024,
        reserve_bytes: 8 * 1024,
        ..StoreConfig::default()
    }
}

fn entry(index: u64) -> LogEntry {
    LogEntry { term: 1, config: false, data: format!("entry {index}").into(), context: Bytes::new() }
}

fn append(partition: u32, first: u64, count: u64) -> Write {
    Write::Append {
        partition: PartitionId(partition),
        replica: ReplicaId(1),
        first,
        entries: (first..first + count).map(entry).collect(),
    }
}

fn vote(partition: u32, term: u64) -> Write {
    let state = HardState { term, vote: 1, commit: 0 };
    Write::HardState { partition: PartitionId(partition), replica: ReplicaId(1), state }
}

fn state(partition: u32, index: u64) -> Write {
    let data = format!("state at {index}").repeat(50).into_bytes();
    Write::State {
        partition: PartitionId(partition),
        replica: ReplicaId(1),
        replaces_log: false,
        state: StoredSnapshot { index, term: 1, header: vec![7; 20], data },
    }
}

fn expect(writes: &[Write]) -> Stored {
    let mut stored = Stored::default();
    for write in writes {
        stored.apply(write.clone()).unwrap();
    }
    stored
}

async fn persisted(store: &Store, batch: u64) {
    loop {
        match store.next_event().await {
            Event::Persisted(so_far) if so_far >= batch => return,
            Event::Failed(error) => panic!("{error}"),
            _ => {}
        }
    }
}

fn open(dir: &DataDir) -> (Store, Recovered) {
    Store::open(dir, SWARM, small(), |_| {}).unwrap()
}

/// A data directory on a disk in memory.
fn in_memory() -> (MemoryDisk, DataDir) {
    let disk = MemoryDisk::with_dir(Path::new("/data"));
    let dir = DataDir::open_on(Arc::new(disk.clone()), Path::new("/data")).unwrap();
    (disk, dir)
}

/// The newest segment of the log.
fn last_segment(disk: &MemoryDisk) -> PathBuf {
    let files = disk.files(&Path::new("/data").join(SWARM.to_string()));
    files.into_iter().rfind(|path| path.extension().is_some_and(|kind| kind == "log")).unwrap()
}

/// Where the bodies of a segment's records end.
fn ends(segment: &[u8]) -> Vec<usize> {
    let mark = u64::from_le_bytes(*segment.first_chunk().unwrap());
    let mut ends = Vec::new();
    while let Some((_, record)) = format::next_record(segment, ends.last().copied().unwrap_or(0), mark) {
        ends.push(record.end);
    }
    ends
}

/// Changes a byte of this text in a file.
fn damage(disk: &MemoryDisk, path: &Path, text: &str) {
    disk.tamper(path, |bytes| {
        let at = bytes.windows(text.len()).position(|window| window == text.as_bytes()).unwrap();
        bytes[at] ^= 1;
    });
}

#[tokio::test]
async fn persisted_writes_are_read_back() {
    let home = TempDir::new().unwrap();
    let dir = DataDir::open(home.path()).unwrap();
    let (store, recovered) = Store::open(&dir, SWARM, StoreConfig::default(), |_| {}).unwrap();
    assert_eq!(recovered.stored, Stored::default());
    assert_eq!(recovered.findings, []);

    let writes = [vote(3, 2), append(3, 1, 5), append(4, 1, 2), state(3, 2), append(3, 5, 3)];
    store.submit(1, writes[..2].to_vec()).unwrap();
    store.submit(2, writes[2..].to_vec()).unwrap();
    persisted(&store, 2).await;
    store.close().await.unwrap();
    assert!(matches!(store.submit(3, Vec::new()), Err(SubmitError::Closed)));
    drop(store);

    let mut told = Vec::new();
    let (_store, recovered) = Store::open(&dir, SWARM, small(), |progress| told.push(progress)).unwrap();
    assert_eq!(recovered.stored, expect(&writes));
    assert_eq!(recovered.findings, []);
    assert!(told.last().is_some_and(|last| last.read > 0 && last.read <= last.total));
}

#[tokio::test]
async fn a_file_system_without_direct_writes_uses_the_page_cache() {
    // It wants another alignment, or supports no direct writes.
    for error in [io::ErrorKind::InvalidInput, io::ErrorKind::Unsupported] {
        let (disk, dir) = in_memory();
        let (store, _) = open(&dir);
        let writes = [append(3, 1, 5), append(4, 1, 2), append(3, 6, 3)];
        store.submit(1, writes[..1].to_vec()).unwrap();
        persisted(&store, 1).await;
        disk.refuse_blocks(error);
        store.submit(2, writes[1..].to_vec()).unwrap();
        persisted(&store, 2).await;
        drop(store);
        disk.restore_power(&mut StdRng::seed_from_u64(1));
        let (_store, recovered) = open(&dir);
        assert_eq!(recovered.stored, expect(&writes));
    }
}

#[test]
fn the_check_of_invariants_finds_a_record_beyond_the_allocated_blocks() {
    finds(Mutation::AllocationNotAdvanced, || {
        let (_disk, dir) = in_memory();
        // Not a whole store: a fault is planted on one thread. Opening writes a summary.
        writer::LogWriter::open(dir.disk(), &dir.swarm_path(SWARM), small(), 1, false, &mut |_| {}).unwrap();
    });
}

#[tokio::test]
async fn entries_are_read_into_one_arena() {
    let (_disk, dir) = in_memory();
    let (store, _) = open(&dir);
    for batch in 0..10 {
        store.submit(batch + 1, vec![append(3, 5 * batch + 1, 5)]).unwrap();
    }
    persisted(&store, 10).await;
    drop(store);
    let (_store, recovered) = open(&dir);
    let entries = &recovered.stored.replicas[&PartitionId(3)].entries;
    let ranges = entries.iter().map(|entry| entry.data.as_ptr_range());
    let ranges: Vec<_> = ranges.collect();
    assert_eq!(ranges.len(), 50);
    assert!(ranges.windows(2).all(|pair| pair[0].end == pair[1].start));
}

/// Submits a write, waits for it and answers the store's requests, as a driver would.
async fn serve(store: &Store, stored: &mut Stored, batch: &mut u64, write: Write) {
    let mut writes = vec![write];
    while !writes.is_empty() {
        for write in &writes {
            stored.apply(write.clone()).unwrap();
        }
        *batch += 1;
        store.submit(*batch, std::mem::take(&mut writes)).unwrap();
        loop {
            match store.next_event().await {
                Event::Persisted(so_far) if so_far >= *batch => break,
                Event::SnapshotNeeded(partitions) => {
                    // The last entry may not be committed yet, so append it again.
                    for partition in partitions {
                        let last = stored.replicas[&partition].last();
                        writes.extend([state(partition.0, last - 1), append(partition.0, last, 1)]);
                    }
                }
                event => panic!("{event:?}"),
            }
        }
    }
}

#[tokio::test]
async fn the_log_is_cut_when_snapshots_cover_it_and_its_files_are_reused() {
    let home = TempDir::new().unwrap();
    let dir = DataDir::open(home.path()).unwrap();
    let (store, _) = open(&dir);
    let mut stored = Stored::default();
    let mut batch = 0;
    let mut longest = 0;
    // One partition is written rarely: its entries must survive when the segments around them are deleted.
    for round in 1..800 {
        serve(&store, &mut stored, &mut batch, append(1, 5 * round - 4, 5)).await;
        if round % 100 == 0 {
            serve(&store, &mut stored, &mut batch, append(0, round / 100, 1)).await;
        }
        longest = longest.max(store.stats().log_bytes);
    }
    assert!(longest < 4 * 16 * 1024, "{longest}");
    assert!(store.stats().bytes_written > 3 * longest, "{:?} {longest}", store.stats());
    let files = std::fs::read_dir(home.path().join(SWARM.to_string())).unwrap().count();
    assert!(files <= 4 + 2 + 3, "{files} files");
    drop(store);
    let (_store, recovered) = open(&dir);
    assert_eq!(recovered.findings, []);
    assert_eq!(recovered.stored, stored);
}

#[tokio::test]
async fn an_idle_store_goes_on_asking_for_snapshots_until_its_log_is_short() {
    let (_disk, dir) = in_memory();
    let config = StoreConfig { seal_after: Duration::from_millis(10), ..small() };
    let (store, _) = Store::open(&dir, SWARM, config, |_| {}).unwrap();
    let sized = |partition, index, bytes| {
        let state = StoredSnapshot { index, term: 1, header: Vec::new(), data: vec![7; bytes] };
        Write::State { partition: PartitionId(partition), replica: ReplicaId(1), replaces_log: false, state }
    };
    // Beside a large snapshot, each of these partitions fills a segment of its own. Then that snapshot shrinks.
    let appends = (1..=6).map(|partition| append(partition, 1, 1000));
    let mut batch = 0;
    for write in [sized(0, 1, 200_000)].into_iter().chain(appends).chain([sized(0, 2, 10)]) {
        batch += 1;
        store.submit(batch, vec![write]).unwrap();
        persisted(&store, batch).await;
    }
    let mut asked = Vec::new();
    while asked.len() < 4 {
        let event = tokio::time::timeout(Duration::from_secs(30), store.next_event()).await;
        if let Event::SnapshotNeeded(partitions) = event.expect("the log stays long") {
            batch += 1;
            store
                .submit(batch, partitions.iter().map(|partition| sized(partition.0, 1000, 10)).collect())
                .unwrap();
            asked.extend(partitions.iter().map(|partition| partition.0));
        }
    }
    assert_eq!(asked, [1, 2, 3, 4]);
}

#[tokio::test]
async fn a_failed_sync_ends_the_store() {
    let (disk, dir) = in_memory();
    let (store, _) = open(&dir);
    store.submit(1, vec![append(0, 1, 1)]).unwrap();
    persisted(&store, 1).await;
    disk.fail_next_sync();
    store.submit(2, vec![append(0, 2, 1)]).unwrap();
    let failed = loop {
        match store.next_event().await {
            Event::Failed(error) => break error,
            Event::Persisted(batch) => assert!(batch < 2, "it was not"),
            _ => {}
        }
    };
    assert!(failed.raw_os_error().is_some(), "{failed}");
    assert!(matches!(store.submit(3, vec![append(0, 3, 1)]), Err(SubmitError::Closed)));
    store.close().await.unwrap_err();
}

#[tokio::test]
async fn batches_submitted_during_a_sync_become_one_record() {
    let (disk, dir) = in_memory();
    let config = StoreConfig { queue_batches: 10, ..small() };
    let (store, _) = Store::open(&dir, SWARM, config, |_| {}).unwrap();
    disk.hold_syncs(true);
    for batch in 1..=10 {
        assert!(store.can_accept());
        store.submit(batch, vec![append(0, batch, 1)]).unwrap();
    }
    assert!(!store.can_accept());
    let refused = store.submit(11, vec![append(0, 11, 1)]);
    assert!(matches!(refused, Err(SubmitError::Busy(writes)) if writes == [append(0, 11, 1)]));
    let before = disk.syncs();
    disk.hold_syncs(false);
    persisted(&store, 10).await;
    assert!(store.can_accept());
    // The first batch alone or with some others, then all the rest; and perhaps a reserve.
    assert!(disk.syncs() - before <= 4, "{} syncs", disk.syncs() - before);
}

#[tokio::test]
async fn a_dropped_store_closes_its_files() {
    let (disk, dir) = in_memory();
    let (store, _) = open(&dir);
    disk.hold_syncs(true);
    store.submit(1, vec![append(0, 1, 1)]).unwrap();
    disk.hold_syncs(false);
    drop(store);
    let (_store, recovered) = open(&dir);
    let kept = expect(&[append(0, 1, 1)]);
    assert!([kept, Stored::default()].contains(&recovered.stored));
}

#[test]
fn a_directory_serves_one_process() {
    let home = TempDir::new().unwrap();
    let path = home.path().join("node");
    let dir = DataDir::open(&path).unwrap();
    let error = DataDir::open(&path).unwrap_err().to_string();
    assert!(error.contains("in use") && error.contains(path.to_str().unwrap()), "{error}");
    drop(dir);
    DataDir::open(&path).unwrap();
}

#[test]
fn the_root_of_a_new_disk_is_a_directory_like_any_other() {
    let home = TempDir::new().unwrap();
    std::fs::create_dir(home.path().join("lost+found")).unwrap();
    DataDir::check(home.path()).unwrap();
    DataDir::open(home.path()).unwrap();
    assert!(home.path().join("lost+found").is_dir());
}

#[test]
fn foreign_directories_and_newer_formats_are_refused() {
    let home = TempDir::new().unwrap();
    std::fs::write(home.path().join("thesis.tex"), "hello").unwrap();
    assert!(matches!(DataDir::open(home.path()), Err(OpenError::Foreign { .. })));
    assert_eq!(std::fs::read_dir(home.path()).unwrap().count(), 1, "it left something there");
    for path in ["thesis.tex", "thesis.tex/node"] {
        let error = DataDir::open(&home.path().join(path)).unwrap_err().to_string();
        assert!(error.contains("it or a parent of it is a file"), "{error}");
    }

    let path = home.path().join("node");
    drop(DataDir::open(&path).unwrap());
    let newer = format!("format {}", FORMAT + 1);
    std::fs::write(path.join("format"), format!("roundtable data directory, {newer}\n")).unwrap();
    let error = DataDir::open(&path).unwrap_err().to_string();
    assert!(error.contains(&newer) && error.contains("newer version"), "{error}");
    std::fs::write(path.join("format"), "roundtable data directory, format ?\n").unwrap();
    assert!(matches!(DataDir::open(&path), Err(OpenError::Unreadable { .. })));
}

#[test]
fn small_files_are_atomic_and_private() {
    let home = TempDir::new().unwrap();
    let path = home.path().join("node");
    let dir = DataDir::open(&path).unwrap();
    assert_eq!(dir.load("identity").unwrap(), None);
    dir.save("identity", b"one").unwrap();
    dir.save("identity", b"two").unwrap();
    assert_eq!(dir.load("identity").unwrap().unwrap(), b"two");
    // Windows has no modes.
    #[cfg(unix)]
    {
        use std::os::unix::fs::PermissionsExt as _;
        let mode = |path: &Path| std::fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(&path), mode(&path.join("identity"))), (0o700, 0o600));
    }

    let mut bytes = std::fs::read(path.join("identity")).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    std::fs::write(path.join("identity"), bytes).unwrap();
    assert!(matches!(dir.load("identity"), Err(FileError::Damaged { .. })));
    for name in ["", "../x", "lock", "format", &SWARM.to_string()] {
        assert!(matches!(dir.save(name, b""), Err(FileError::Name(_))), "{name}");
        assert!(matches!(dir.forget(name), Err(FileError::Name(_))), "{name}");
    }
    dir.forget("identity").unwrap();
    dir.forget("identity").unwrap();
    assert_eq!(dir.load("identity").unwrap(), None);
}

#[tokio::test]
async fn a_swarm_is_removed_with_its_files() {
    let home = TempDir::new().unwrap();
    let dir = DataDir::open(home.path()).unwrap();
    let (store, _) = open(&dir);
    store.submit(1, vec![append(0, 1, 1), state(1, 2)]).unwrap();
    store.close().await.unwrap();
    drop(store);
    dir.save("identity", b"me").unwrap();
    assert_eq!(dir.swarms().unwrap(), [SWARM]);
    dir.remove_swarm(SWARM).unwrap();
    dir.remove_swarm(SWARM).unwrap();
    assert_eq!(dir.swarms().unwrap(), []);
    assert_eq!(open(&dir).1.stored, Stored::default());
    assert_eq!(dir.load("identity").unwrap().unwrap(), b"me");
}

/// The contents of the stored directory in format 1.
fn first_format() -> Vec<Write> {
    let replica = ReplicaId(7);
    let partition = PartitionId(5);
    let configured =
        LogEntry { term: 3, config: true, data: vec![0, 255].into(), context: b"who".to_vec().into() };
    let from_leader = StoredSnapshot { index: 900, term: 3, header: vec![9; 3], data: vec![0; 1000] };
    vec![
        append(0, 1, 4),
        vote(0, 2),
        state(0, 2),
        Write::State { partition, replica, replaces_log: true, state: from_leader },
        Write::Append { partition, replica, first: 901, entries: vec![configured] },
        append(9, 1, 1),
        Write::Destroy { partition: PartitionId(9), replica: ReplicaId(1) },
        append(0, 5, 200),
        append(0, 100, 500),
        append(0, 600, 400),
        append(11, 1, 1),
    ]
}

fn first_format_path() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/data/format-1")
}

#[test]
fn the_first_format_is_read() {
    let home = TempDir::new().unwrap();
    let swarm = SWARM.to_string();
    std::fs::create_dir(home.path().join(&swarm)).unwrap();
    for dir in ["", &swarm] {
        for entry in std::fs::read_dir(first_format_path().join(dir)).unwrap() {
            let entry = entry.unwrap();
            if entry.file_type().unwrap().is_file() {
                std::fs::copy(entry.path(), home.path().join(dir).join(entry.file_name())).unwrap();
            }
        }
    }
    let dir = DataDir::open(home.path()).unwrap();
    assert_eq!(dir.load("identity").unwrap().unwrap(), [7; 32]);
    let (_store, recovered) = open(&dir);
    assert_eq!(recovered.findings, []);
    assert_eq!(recovered.stored, expect(&first_format()));
}

#[tokio::test]
#[ignore = "by hand: writes tests/data/format-1, which must never change: for the next format, copy this"]
async fn write_the_first_format() {
    // `--include-ignored` runs this, too.
    if first_format_path().exists() {
        return;
    }
    let dir = DataDir::open(&first_format_path()).unwrap();
    dir.save("identity", &[7; 32]).unwrap();
    let (store, _) = Store::open(&dir, SWARM, StoreConfig { reserve_bytes: 0, ..small() }, |_| {}).unwrap();
    for (batch, write) in (1..).zip(first_format()) {
        store.submit(batch, vec![write]).unwrap();
        persisted(&store, batch).await;
    }
    store.close().await.unwrap();
}

/// In one batch, all groups of a node together may write more than fits in one record.
#[tokio::test]
#[ignore = "slow"]
async fn a_batch_may_exceed_the_length_of_a_record() {
    const PARTITIONS: u32 = 9;
    let directory = tempfile::tempdir().unwrap();
    let dir = DataDir::open(directory.path()).unwrap();
    let open = || Store::open(&dir, SWARM, StoreConfig::default(), |_| {}).unwrap();
    let (store, _) = open();
    let data = Bytes::from(vec![7; 1024 * 1024]);
    let long = LogEntry { term: 1, config: false, data, context: Bytes::new() };
    let writes = (0..PARTITIONS).flat_map(|partition| {
        let (partition, replica, entries) = (PartitionId(partition), ReplicaId(1), vec![long.clone(); 30]);
        [Write::Append { partition, replica, first: 1, entries }, vote(partition.0, 3)]
    });
    let writes: Vec<_> = writes.collect();
    store.submit(1, vec![vote(0, 2)]).unwrap();
    store.submit(2, writes).unwrap();
    persisted(&store, 2).await;
    store.submit(3, vec![vote(1, 4)]).unwrap();
    store.close().await.unwrap();
    drop(store);
    let (_store, recovered) = open();
    for (partition, replica) in &recovered.stored.replicas {
        assert_eq!(replica.entries.len(), 30);
        assert_eq!(replica.hard_state.term, if partition.0 == 1 { 4 } else { 3 });
    }
    assert_eq!(recovered.stored.replicas.len(), PARTITIONS as usize);
}
