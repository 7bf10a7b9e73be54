//! Damage on the disk: what is reported, what is cut off, and what it affects.

use super::*;

#[tokio::test]
async fn an_unfinished_record_is_cut_off() {
    let (disk, dir) = in_memory();
    let (store, _) = open(&dir);
    for (batch, writes) in [(1, append(0, 1, 1)), (2, append(1, 1, 3))] {
        store.submit(batch, vec![writes]).unwrap();
        persisted(&store, batch).await;
    }
    drop(store);
    damage(&disk, &last_segment(&disk), "entry 3");

    let (store, recovered) = open(&dir);
    assert!(matches!(recovered.findings[..], [Finding::Torn { segment: 1, .. }]), "{:?}", recovered.findings);
    assert_eq!(recovered.stored, expect(&[append(0, 1, 1)]));
    store.submit(1, vec![append(1, 1, 2)]).unwrap();
    store.close().await.unwrap();
    drop(store);

    let (_store, recovered) = open(&dir);
    assert_eq!(recovered.findings, []);
    assert_eq!(recovered.stored, expect(&[append(0, 1, 1), append(1, 1, 2)]));
}

#[tokio::test]
async fn damage_in_the_middle_is_reported_and_affects_only_its_replicas() {
    let (disk, dir) = in_memory();
    let (store, _) = open(&dir);
    let writes = [append(0, 1, 1), append(1, 1, 3), append(2, 1, 1), append(0, 2, 1)];
    for (batch, write) in (1..).zip(&writes) {
        store.submit(batch, vec![write.clone()]).unwrap();
        persisted(&store, batch).await;
    }
    // After a clean shutdown, the store knows that even the last record was written.
    store.close().await.unwrap();
    drop(store);
    damage(&disk, &last_segment(&disk), "entry 3");

    let (_store, recovered) = open(&dir);
    let [Finding::Corrupt { segment: 1, offset, lost: 1 }, Finding::Damaged { partition: PartitionId(1) }] =
        recovered.findings[..]
    else {
        panic!("{:?}", recovered.findings);
    };
    assert!(offset > 0);
    assert!(recovered.findings[0].to_string().contains(&format!("damaged at {offset}")));
    let whole = expect(&writes);
    for (partition, replica) in &recovered.stored.replicas {
        assert_eq!(replica.damaged, *partition == PartitionId(1));
        assert!(replica.damaged || *replica == whole.replicas[partition]);
    }
}

#[tokio::test]
async fn damaged_padding_is_reported_and_loses_nothing() {
    let (disk, dir) = in_memory();
    let (store, _) = open(&dir);
    let writes = [append(0, 1, 1), append(1, 1, 3)];
    for (batch, write) in (1..).zip(&writes) {
        store.submit(batch, vec![write.clone()]).unwrap();
        persisted(&store, batch).await;
    }
    store.close().await.unwrap();
    drop(store);
    let mut changed = 0;
    disk.tamper(&last_segment(&disk), |bytes| {
        let ends = ends(bytes);
        for end in &ends[..ends.len() - 1] {
            if !end.is_multiple_of(format::ALIGN_BYTES) {
                bytes[*end] ^= 1;
                changed += 1;
            }
        }
    });
    assert!(changed > 0, "all records end where the next begins");

    let (_store, recovered) = open(&dir);
    let told = |finding: &Finding| matches!(finding, Finding::Debris { segment: 1, .. });
    assert!(recovered.findings.iter().all(told), "{:?}", recovered.findings);
    assert_eq!(recovered.findings.len(), changed);
    assert_eq!(recovered.stored, expect(&writes));
}

#[tokio::test]
async fn a_record_without_its_padding_is_unfinished() {
    let (disk, dir) = in_memory();
    let (store, _) = open(&dir);
    let before = append(0, 1, 1);
    store.submit(1, vec![before.clone()]).unwrap();
    persisted(&store, 1).await;
    // One of the records needs padding.
    for count in 1..=8 {
        store.submit(1 + count, vec![append(1, 1, count)]).unwrap();
        persisted(&store, 1 + count).await;
        let disk = disk.copy();
        let mut cut = false;
        disk.tamper(&last_segment(&disk), |bytes| {
            let end = *ends(bytes).last().unwrap();
            cut = !end.is_multiple_of(format::ALIGN_BYTES);
            bytes.truncate(end);
        });
        if cut {
            let dir = DataDir::open_on(Arc::new(disk), Path::new("/data")).unwrap();
            let (_store, recovered) = open(&dir);
            assert!(matches!(recovered.findings[..], [Finding::Torn { .. }]), "{:?}", recovered.findings);
            assert_eq!(
                recovered.stored.replicas[&PartitionId(0)],
                expect(&[before]).replicas[&PartitionId(0)]
            );
            return;
        }
    }
    panic!("all records end where the next would begin");
}

#[tokio::test]
async fn damage_to_the_last_record_is_detected_after_idle_time_or_a_clean_shutdown() {
    // The length of the log without anything behind the last record.
    let (_disk, dir) = in_memory();
    let busy = StoreConfig { seal_after: Duration::from_secs(3600), ..small() };
    let (store, _) = Store::open(&dir, SWARM, busy, |_| {}).unwrap();
    store.submit(1, vec![append(0, 1, 3)]).unwrap();
    persisted(&store, 1).await;
    let unsealed = store.stats().log_bytes;
    drop(store);

    for orderly in [false, true] {
        let (disk, dir) = in_memory();
        let idle = StoreConfig { seal_after: Duration::from_millis(1), ..small() };
        let (store, _) = Store::open(&dir, SWARM, idle, |_| {}).unwrap();
        store.submit(1, vec![append(0, 1, 3)]).unwrap();
        persisted(&store, 1).await;
        if orderly {
            store.close().await.unwrap();
        } else {
            while store.stats().log_bytes <= unsealed {
                tokio::task::yield_now().await;
            }
        }
        drop(store);
        damage(&disk, &last_segment(&disk), "entry 3");
        let (_store, recovered) = open(&dir);
        assert!(
            matches!(recovered.findings[0], Finding::Corrupt { lost: 1, .. }),
            "{:?}",
            recovered.findings
        );
    }
}

#[tokio::test]
async fn an_unreadable_sector_damages_only_its_replicas() {
    let (disk, dir) = in_memory();
    let (store, _) = open(&dir);
    store.submit(1, vec![append(0, 1, 1), state(1, 4)]).unwrap();
    store.close().await.unwrap();
    drop(store);
    let files = disk.files(&Path::new("/data").join(SWARM.to_string()));
    let file = files.iter().find(|path| path.extension().is_some_and(|kind| kind == "state")).unwrap();
    disk.make_unreadable(file, 0);

    let (_store, recovered) = open(&dir);
    assert!(recovered.stored.replicas[&PartitionId(1)].damaged);
    assert_eq!(
        recovered.stored.replicas[&PartitionId(0)],
        expect(&[append(0, 1, 1)]).replicas[&PartitionId(0)]
    );
    assert!(
        recovered.findings.iter().any(|finding| matches!(finding, Finding::Unreadable { offset: 0, .. }))
    );
}

#[tokio::test]
async fn a_segment_that_cannot_be_read_is_not_deleted() {
    let (disk, dir) = in_memory();
    let (store, _) = open(&dir);
    let first = last_segment(&disk);
    for batch in 1.. {
        store.submit(batch, vec![append(0, batch, 1)]).unwrap();
        persisted(&store, batch).await;
        if last_segment(&disk) != first {
            break;
        }
    }
    store.close().await.unwrap();
    drop(store);
    let mut length = 0;
    disk.tamper(&first, |bytes| length = bytes.len());
    (0..length).for_each(|at| disk.make_unreadable(&first, at));

    for _ in 0..2 {
        assert!(open(&dir).1.stored.replicas[&PartitionId(0)].damaged);
        assert!(disk.files(first.parent().unwrap()).contains(&first.with_extension("log.kept")));
    }
}

#[tokio::test]
async fn a_log_without_its_end_is_refused() {
    let (disk, dir) = in_memory();
    let (store, _) = open(&dir);
    for batch in 1..400 {
        store.submit(batch, vec![append(0, batch, 1), append(1, batch, 1)]).unwrap();
        persisted(&store, batch).await;
    }
    store.close().await.unwrap();
    drop(store);
    assert!(!last_segment(&disk).ends_with("0000000001.log"));
    disk.tamper(&last_segment(&disk), Vec::clear);
    let error = Store::open(&dir, SWARM, small(), |_| {}).unwrap_err();
    assert!(matches!(error, StoreError::Forgotten { .. }), "{error}");
}

#[tokio::test]
async fn a_store_that_lost_its_list_of_replicas_is_refused() {
    let born = append(1, 1, 1);
    let gone = Write::Destroy { partition: PartitionId(0), replica: ReplicaId(1) };
    for (lost, after) in [(born.clone(), append(0, 2, 1)), (gone, append(1, 1, 1))] {
        let (disk, dir) = in_memory();
        let (store, _) = open(&dir);
        let mark = append(2, 1, 2);
        for (batch, writes) in [(1, vec![append(0, 1, 1)]), (2, vec![lost, mark]), (3, vec![after])] {
            store.submit(batch, writes).unwrap();
            persisted(&store, batch).await;
        }
        drop(store);
        damage(&disk, &last_segment(&disk), "entry 2");
        let error = Store::open(&dir, SWARM, small(), |_| {}).unwrap_err();
        assert!(matches!(error, StoreError::Forgotten { .. }), "{error}");
    }
}

#[tokio::test]
async fn a_lost_log_id_is_restored() {
    for spoil in [|bytes: &mut Vec<u8>| bytes.clear(), |bytes: &mut Vec<u8>| bytes[14] ^= 1] {
        let (disk, dir) = in_memory();
        let (store, _) = open(&dir);
        store.submit(1, vec![append(0, 1, 1)]).unwrap();
        store.close().await.unwrap();
        drop(store);
        disk.tamper(&Path::new("/data").join(SWARM.to_string()).join("log"), spoil);
        let (_store, recovered) = open(&dir);
        assert_eq!(recovered.stored, expect(&[append(0, 1, 1)]));
    }
}

/// Opens the store, writes a record for each write, and closes it in order.
async fn write_and_close(dir: &DataDir, writes: &[Write]) {
    let (store, _) = open(dir);
    for (batch, write) in (1..).zip(writes) {
        store.submit(batch, vec![write.clone()]).unwrap();
        persisted(&store, batch).await;
    }
    store.close().await.unwrap();
}

fn damaged(recovered: &Recovered) -> Vec<u32> {
    recovered.stored.replicas.iter().filter(|(_, it)| it.damaged).map(|(partition, _)| partition.0).collect()
}

#[tokio::test]
async fn a_log_that_was_closed_in_order_cannot_shrink_unnoticed() {
    // The log ends after or within a record. The rest is cut off, or zeros.
    for (within, is_zeroed) in [(8, false), (40, false), (8, true), (40, true)] {
        let (disk, dir) = in_memory();
        write_and_close(&dir, &[append(0, 1, 1), append(1, 1, 1), append(1, 2, 1), append(2, 1, 1)]).await;
        disk.tamper(&last_segment(&disk), |bytes| {
            let at = ends(bytes)[2] + within - 1;
            if is_zeroed { bytes[at..].fill(0) } else { bytes.truncate(at) }
        });
        let (_, recovered) = open(&dir);
        assert_eq!(recovered.findings[0], Finding::Short { lost: 2 });
        assert_eq!(damaged(&recovered), [1, 2]);
        assert_eq!(recovered.stored.replicas[&PartitionId(1)].entries, [entry(1)]);
        assert_eq!(open(&dir).1.stored, recovered.stored, "the next start knows it too");
    }
}

#[tokio::test]
async fn only_a_log_that_an_older_binary_may_have_written_needs_no_recorded_end() {
    use roundtable_core::level::Level;
    for (level, expected) in [(Level::FOUR, &[][..]), (Level::FIVE, &[0])] {
        let (disk, dir) = in_memory();
        dir.set_level(level).unwrap();
        write_and_close(&dir, &[append(0, 1, 1)]).await;
        dir.disk().remove(&last_segment(&disk).with_file_name("end")).unwrap();
        assert_eq!(damaged(&open(&dir).1), expected);
    }
}
