//! Full disks: nothing is lost, and what waits is written later.

use super::*;
use roundtable_core::vec_map::VecMap;

#[tokio::test]
async fn a_full_disk_is_reported_and_the_queue_is_written_later() {
    let (disk, dir) = in_memory();
    let config = StoreConfig { retry_after: Duration::from_millis(1), ..small() };
    let (store, _) = Store::open(&dir, SWARM, config, |_| {}).unwrap();
    disk.set_capacity(Some(disk.used() + 20 * 1024));
    let mut submitted = Vec::new();
    let mut full = false;
    let (mut last, mut index) = (0, 0);
    // The store reports it when the reserve is used up, or when a snapshot does not fit.
    while !full {
        last += 1;
        let write = if last % 10 == 0 { state(0, index) } else { append(0, index + 1, 1) };
        index += u64::from(last % 10 != 0);
        submitted.push(write.clone());
        store.submit(last, vec![write]).unwrap();
        full = loop {
            match store.next_event().await {
                Event::Persisted(so_far) if so_far == last => break false,
                Event::Full => break true,
                _ => {}
            }
        };
    }
    // New writes wait, or use the reserve.
    last += 1;
    let partition_two = append(2, 1, 1);
    submitted.push(partition_two.clone());
    store.submit(last, vec![partition_two]).unwrap();
    disk.set_capacity(None);
    let (mut room, mut kept) = (false, false);
    while !room || !kept {
        match store.next_event().await {
            Event::Persisted(so_far) if so_far == last => kept = true,
            Event::NotFull => room = true,
            Event::Failed(error) => panic!("{error}"),
            _ => {}
        }
    }
    drop(store);
    let (_store, recovered) = open(&dir);
    assert_eq!(recovered.findings, []);
    assert_eq!(recovered.stored, expect(&submitted));
}

#[tokio::test]
async fn a_store_can_close_on_a_full_disk() {
    let (disk, dir) = in_memory();
    let (store, _) = open(&dir);
    disk.set_capacity(Some(disk.used()));
    // Opening the store works too.
    store.submit(1, vec![state(0, 1)]).unwrap();
    assert!(matches!(store.next_event().await, Event::Full));
    store.close().await.unwrap_err();
    drop(store);
    let (_store, recovered) = open(&dir);
    assert_eq!(recovered.stored, Stored::default());
}

#[tokio::test]
async fn a_store_can_open_on_a_full_disk_and_reports_it() {
    let (disk, dir) = in_memory();
    // Without a reserve, nothing at all can be written.
    let config = StoreConfig { retry_after: Duration::from_millis(1), reserve_bytes: 0, ..small() };
    let open = || Store::open(&dir, SWARM, config.clone(), |_| {});
    let (store, _) = open().unwrap();
    let writes = [vote(3, 2), append(3, 1, 5), append(4, 1, 2), state(3, 2), append(3, 6, 3)];
    store.submit(1, writes.to_vec()).unwrap();
    persisted(&store, 1).await;
    // A crash.
    drop(store);
    disk.set_capacity(Some(disk.used()));
    for _ in 0..3 {
        let (store, recovered) = open().unwrap();
        assert_eq!(recovered.findings, []);
        assert_eq!(recovered.stored, expect(&writes));
        assert!(matches!(store.next_event().await, Event::Full));
        store.close().await.unwrap();
    }
    let (store, _) = open().unwrap();
    // Before the write, which may fit into the last block, and whose event would then come first.
    assert!(matches!(store.next_event().await, Event::Full));
    store.submit(1, vec![append(4, 3, 1)]).unwrap();
    disk.set_capacity(None);
    let (mut room, mut kept) = (false, false);
    while !room || !kept {
        match store.next_event().await {
            Event::Persisted(1) => kept = true,
            Event::NotFull => room = true,
            // From before there was room.
            Event::Full => room = false,
            event => panic!("{event:?}"),
        }
    }
    drop(store);
    let after = [&writes[..], &[append(4, 3, 1)]].concat();
    assert_eq!(open().unwrap().1.stored, expect(&after));
}

#[tokio::test]
async fn a_damaged_store_is_refused_on_a_full_disk_and_left_unchanged() {
    let (disk, dir) = in_memory();
    let config = StoreConfig { reserve_bytes: 0, ..small() };
    let open = || Store::open(&dir, SWARM, config.clone(), |_| {});
    let (store, _) = open().unwrap();
    for batch in 1..=3 {
        store.submit(batch, vec![append(u32::try_from(batch).unwrap(), 1, 1)]).unwrap();
        persisted(&store, batch).await;
    }
    store.close().await.unwrap();
    drop(store);
    let segment = last_segment(&disk);
    damage(&disk, &segment, "entry 1");
    disk.set_capacity(Some(disk.used()));
    let (before, files) = (disk.used(), disk.files(segment.parent().unwrap()));
    for _ in 0..2 {
        assert!(open().unwrap_err().is_full());
        assert_eq!((disk.used(), disk.files(segment.parent().unwrap())), (before, files.clone()));
    }
    disk.set_capacity(None);
    let (_store, recovered) = open().unwrap();
    assert_eq!(recovered.stored.replicas.values().filter(|replica| replica.damaged).count(), 1);
}

#[tokio::test]
async fn a_full_store_reports_its_reserve_also_after_a_start_with_shorter_segments() {
    const MIB: u64 = 1024 * 1024;
    let (disk, dir) = in_memory();
    let config = StoreConfig { reserve_bytes: MIB, ..StoreConfig::default() };
    let (store, _) = Store::open(&dir, SWARM, config.clone(), |_| {}).unwrap();
    store.submit(1, vec![append(3, 1, 5000)]).unwrap();
    store.close().await.unwrap();
    drop(store);

    disk.set_capacity(Some(disk.used()));
    let config = StoreConfig { segment_bytes: 16 * 1024, reserve_bytes: 2 * MIB, ..config };
    let (store, _) = Store::open(&dir, SWARM, config, |_| {}).unwrap();
    while !matches!(store.next_event().await, Event::Full) {}
    let before = store.stats().reserve_bytes;
    assert!(before > MIB / 2, "{before}");
    store.submit(1, vec![append(3, 5001, 5000)]).unwrap();
    assert!(store.stats().reserve_bytes < before - 50_000);
    persisted(&store, 1).await;
}

/// A segment that began as a short reserve has to grow, while the reserve is in a recycled segment.
#[test]
fn the_whole_reserve_can_be_written_wherever_the_log_is_when_the_disk_fills() {
    const MIB: u64 = 1024 * 1024;
    const ENTRY_BYTES: u64 = 200_000;
    let config = StoreConfig { segment_bytes: 3 * MIB, log_bytes: 3 * MIB, reserve_bytes: MIB, ..small() };
    for entries_before in (1..50).step_by(3) {
        let (disk, dir) = in_memory();
        let open = || {
            writer::LogWriter::open(dir.disk(), &dir.swarm_path(SWARM), config.clone(), 1, false, &mut |_| {})
        };
        let mut log = open().unwrap().writer;
        let mut stored = Stored::default();
        let mut commit = |log: &mut writer::LogWriter, write: Write| {
            stored.apply(write.clone()).unwrap();
            let batch = writer::Batch { number: 1, writes: vec![write], bytes: 0, saved: VecMap::new() };
            log.commit(&[batch]).unwrap_or_else(|error| panic!("after {entries_before} entries: {error:?}"));
        };
        let large = |first| {
            let entries =
                vec![LogEntry { data: vec![7; ENTRY_BYTES.try_into().unwrap()].into(), ..entry(first) }];
            Write::Append { partition: PartitionId(0), replica: ReplicaId(1), first, entries }
        };
        for index in 1..=entries_before {
            commit(&mut log, large(index));
            if !log.request_snapshots().is_empty() {
                commit(&mut log, state(0, index));
            }
            while log.maintain().unwrap() {}
        }
        disk.set_capacity(Some(disk.used()));
        // One entry's worth may stay unused at the end of a segment.
        for index in 1..log.stats().reserve_bytes / ENTRY_BYTES - 1 {
            commit(&mut log, large(entries_before + index));
        }
        drop(log);
        disk.set_capacity(None);
        let opened = open().unwrap();
        assert_eq!(opened.findings, []);
        assert!(opened.stored == stored);
    }
}
