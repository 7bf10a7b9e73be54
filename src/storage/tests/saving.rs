//! Large snapshots, which are written beside the log.

use std::time::Duration;

use super::*;
use roundtable_replication::LargeSnapshot;
use roundtable_state_machine::{Command, Operation, PartitionTime, StateMachine};

/// A snapshot with so many bytes of values.
fn large(id: u64, partition: u32, bytes: usize) -> LargeSnapshot {
    let mut state = StateMachine::default();
    for (index, value) in (1..).zip(vec![7; bytes].chunks(1000)) {
        let operation = Operation::Put { key: index.to_string().into(), value: value.to_vec(), ttl_ms: None };
        state.apply(index, Command { time: PartitionTime(index), origin: None, operation });
    }
    let (partition, replica) = (PartitionId(partition), ReplicaId(1));
    LargeSnapshot { id, partition, replica, index: 9, term: 1, header: vec![7; 20], state: state.freeze() }
}

fn refer(partition: u32, id: u64) -> Write {
    let (partition, replica) = (PartitionId(partition), ReplicaId(1));
    Write::Saved { partition, replica, replaces_log: false, id }
}

fn snapshots(disk: &MemoryDisk) -> usize {
    let files = disk.files(&Path::new("/data").join(SWARM.to_string()));
    files.iter().filter(|path| path.extension().is_some_and(|kind| kind == "state")).count()
}

async fn saved(store: &Store) -> u64 {
    loop {
        match store.next_event().await {
            Event::Saved(id) => return id,
            Event::Failed(error) => panic!("{error}"),
            _ => {}
        }
    }
}

#[tokio::test]
async fn a_large_snapshot_counts_as_soon_as_a_record_names_it() {
    for crash in [false, true] {
        let (disk, dir) = in_memory();
        let (store, _) = open(&dir);
        store.submit(1, vec![append(3, 1, 12)]).unwrap();
        persisted(&store, 1).await;
        for id in [5, 6] {
            store.save(large(id, 3, 2_000_000));
            assert_eq!(saved(&store).await, id);
        }
        store.submit(2, vec![refer(3, 6)]).unwrap();
        persisted(&store, 2).await;
        // Nobody refers to the other one.
        assert_eq!(snapshots(&disk), 2);
        drop(store);
        if crash {
            disk.restore_power(&mut StdRng::seed_from_u64(1));
        }
        let (_store, recovered) = open(&dir);
        assert_eq!(recovered.findings, []);
        let state = large(6, 3, 2_000_000).stored();
        let (partition, replica) = (PartitionId(3), ReplicaId(1));
        let state = Write::State { partition, replica, replaces_log: false, state };
        assert!(recovered.stored == expect(&[append(3, 1, 12), state]));
        assert_eq!(snapshots(&disk), 1);
    }
}

#[tokio::test]
async fn a_power_cut_at_any_step_before_that_loses_only_the_snapshot() {
    let mut saves = 0;
    for steps in 0..20 {
        let (disk, dir) = in_memory();
        let (store, _) = open(&dir);
        store.submit(1, vec![append(3, 1, 12)]).unwrap();
        persisted(&store, 1).await;
        disk.cut_power_in(steps);
        store.save(large(1, 3, 1_000_000));
        loop {
            match store.next_event().await {
                Event::Saved(_) => saves += 1,
                Event::Failed(_) => {}
                _ => continue,
            }
            break;
        }
        drop(store);
        disk.restore_power(&mut StdRng::seed_from_u64(steps));
        let (_store, recovered) = open(&dir);
        assert_eq!(recovered.stored, expect(&[append(3, 1, 12)]), "after {steps} steps");
        assert_eq!(snapshots(&disk), 0);
    }
    assert!((1..20).contains(&saves), "{saves} were saved");
}

#[tokio::test]
async fn a_discarded_snapshot_is_deleted() {
    let (disk, dir) = in_memory();
    let (store, _) = open(&dir);
    store.save(large(1, 3, 1000));
    assert_eq!(saved(&store).await, 1);
    store.discard(1);
    for id in 2..20 {
        store.save(large(id, 3, 500_000));
        store.discard(id);
    }
    store.save(large(20, 3, 1000));
    while saved(&store).await < 20 {}
    store.discard(20);
    store.save(large(21, 4, 1000));
    while saved(&store).await < 21 {}
    assert_eq!(snapshots(&disk), 1);
}

#[tokio::test]
async fn the_log_goes_on_while_a_snapshot_waits_for_free_space() {
    let (disk, dir) = in_memory();
    let config = StoreConfig { retry_after: Duration::from_millis(1), ..small() };
    let (store, _) = Store::open(&dir, SWARM, config, |_| {}).unwrap();
    store.submit(1, vec![append(3, 1, 12)]).unwrap();
    persisted(&store, 1).await;
    disk.set_capacity(Some(disk.used() + 500_000));
    store.save(large(1, 3, 1_000_000));
    while !matches!(store.next_event().await, Event::Full) {}
    for batch in 2..20 {
        store.submit(batch, vec![append(4, batch - 1, 1)]).unwrap();
        persisted(&store, batch).await;
    }
    assert_eq!(snapshots(&disk), 0);
    disk.set_capacity(None);
    let (mut is_saved, mut is_free) = (false, false);
    while !(is_saved && is_free) {
        match store.next_event().await {
            Event::Saved(1) => is_saved = true,
            Event::NotFull => is_free = true,
            event => panic!("{event:?}"),
        }
    }
}
