//! The store under Windows' rules for files, on any system.

use super::windows_disk::{ACCESS_DENIED, LOCK_VIOLATION, SHARING_VIOLATION, WindowsDisk};
use super::*;
use crate::disk::Disk as _;

const DATA: &str = "/data";

fn on_windows(scan_length: u32) -> (WindowsDisk, DataDir) {
    let disk = WindowsDisk::new(MemoryDisk::with_dir(Path::new(DATA)));
    disk.scan_for(scan_length);
    let dir = reopen(&disk).unwrap();
    (disk, dir)
}

fn reopen(disk: &WindowsDisk) -> Result<DataDir, OpenError> {
    DataDir::open_on(Arc::new(disk.clone()), Path::new(DATA))
}

/// Entries and a snapshot: the log rolls, and old segments and snapshots go.
fn batch(number: u64) -> Vec<Write> {
    vec![append(0, 100 * number - 99, 100), state(0, 100 * number)]
}

/// The index of the snapshot, and that after the last entry.
fn extent(stored: &Stored) -> (u64, u64) {
    let replica = &stored.replicas[&PartitionId(0)];
    (replica.state.as_ref().unwrap().index, replica.first + replica.entries.len() as u64)
}

fn code(error: FileError) -> Option<i32> {
    let FileError::Io { source, .. } = error else { panic!("{error}") };
    source.raw_os_error()
}

#[tokio::test]
async fn a_scanner_that_holds_each_file_for_a_moment_stops_nothing() {
    let (disk, mut dir) = on_windows(3);
    for round in 0..5 {
        let (store, _) = open(&dir);
        let last = 40 * (round + 1);
        for number in last - 39..=last {
            store.submit(number, batch(number)).unwrap();
            persisted(&store, number).await;
            dir.save("swarm", &number.to_be_bytes()).unwrap();
        }
        drop((store, dir));
        disk.memory.restore_power(&mut StdRng::seed_from_u64(round));
        dir = reopen(&disk).unwrap();
        assert_eq!(extent(&open(&dir).1.stored), (100 * last, 100 * last + 1));
        assert_eq!(dir.load("swarm").unwrap().unwrap(), last.to_be_bytes());
    }
    assert!(!last_segment(&disk.memory).ends_with("0000000001.log"), "the log has not rolled");
    dir.put_away("swarm", SWARM).unwrap();
    dir.remove_swarm(SWARM).unwrap();
    assert_eq!(dir.swarms().unwrap(), []);
    assert!(disk.refusals() > 1000, "{}", disk.refusals());
}

#[tokio::test]
async fn a_file_that_is_held_for_ever_fails_its_write_and_loses_no_earlier_one() {
    let (disk, dir) = on_windows(0);
    let (store, _) = open(&dir);
    store.submit(1, batch(1)).unwrap();
    persisted(&store, 1).await;
    disk.scan_for(u32::MAX);
    store.submit(2, batch(2)).unwrap();
    let failed = loop {
        match store.next_event().await {
            Event::Failed(error) => break error,
            Event::Persisted(batch) => assert!(batch < 2, "its snapshot has no name"),
            _ => {}
        }
    };
    assert_eq!(failed.raw_os_error(), Some(SHARING_VIOLATION));
    drop(store);
    disk.scan_for(0);
    assert_eq!(open(&dir).1.stored, expect(&batch(1)));
}

#[tokio::test]
async fn the_directory_of_a_swarm_moves_only_when_its_store_is_closed() {
    let (_disk, dir) = on_windows(3);
    let (store, _) = open(&dir);
    store.submit(1, batch(1)).unwrap();
    persisted(&store, 1).await;
    assert_eq!(code(dir.set_aside(SWARM).unwrap_err()), Some(ACCESS_DENIED));
    assert_eq!(code(dir.remove_swarm(SWARM).unwrap_err()), Some(ACCESS_DENIED));
    assert!(dir.has_log(SWARM).unwrap());
    drop(store);
    dir.set_aside(SWARM).unwrap();
    assert_eq!(dir.swarms().unwrap(), []);
}

#[test]
fn only_the_lock_of_a_directory_in_use_cannot_be_read() {
    let (disk, dir) = on_windows(3);
    dir.save("swarm", b"ours").unwrap();
    assert!(matches!(reopen(&disk), Err(OpenError::Locked { .. })));
    disk.scan_for(0);
    let read = |name| disk.open(&Path::new(DATA).join(name)).unwrap().read_at(&mut [0], 0);
    assert_eq!(read("lock").unwrap_err().raw_os_error(), Some(LOCK_VIOLATION));
    // Another process reads these, to learn whose directory it is.
    assert_eq!([read("format").unwrap(), read("swarm").unwrap()], [1, 1]);
    drop(dir);
    assert_eq!(read("lock").unwrap(), 0);
}
