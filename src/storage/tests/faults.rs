//! Thousands of seeded tests with power cuts at any time and changed bytes anywhere.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rand::rngs::{StdRng, Xoshiro256PlusPlus};
use rand::{RngExt, SeedableRng};

use super::memory::MemoryDisk;
use super::small;
use crate::disk::Disk;
use crate::segment::WriteError;
use crate::writer::{Batch, LogWriter, OpenedLog};
use crate::{Finding, StoreConfig};
use roundtable_core::data_dir::StoreError;
use roundtable_core::id::{PartitionId, ReplicaId};
use roundtable_core::seeds::seeds;
use roundtable_core::vec_map::VecMap;
use roundtable_replication::{HardState, Stored, StoredSnapshot, Write};
use roundtable_wire::raft::LogEntry;

/// The default.
const SEEDS: u64 = 25;
/// From this number of seeds on, the tests also check averages.
const MANY: usize = 100;
const PARTITIONS: u32 = 6;
const LOG: u64 = 0x1234_5678_9abc_def0;

fn home() -> PathBuf {
    PathBuf::from("/data/swarm")
}

/// Runs a test for each seed, and prints the failing ones.
fn for_each_seed(test: impl Fn(u64) + std::panic::RefUnwindSafe) {
    let failed: Vec<u64> =
        seeds(SEEDS).filter(|seed| std::panic::catch_unwind(|| test(*seed)).is_err()).collect();
    assert!(failed.is_empty(), "failing seeds (ROUNDTABLE_SEED=n): {failed:?}");
}

/// Generates the writes of a node's groups.
struct Workload {
    rng: StdRng,
    /// The writes that are certainly on disk.
    kept: Stored,
    ids: BTreeMap<u32, u64>,
    batch: u64,
    /// Write only to the log, and neither add nor remove replicas.
    plain: bool,
}

impl Workload {
    fn new(seed: u64) -> Self {
        let rng = StdRng::seed_from_u64(seed);
        Self { rng, kept: Stored::default(), ids: BTreeMap::new(), batch: 0, plain: false }
    }

    /// The writes of one to four batches, and their result.
    fn batches(&mut self) -> (Vec<Batch>, Stored) {
        let mut after = self.kept.clone();
        let batches = (0..self.rng.random_range(1..=4)).map(|_| {
            let writes: Vec<Write> =
                (0..self.rng.random_range(1..=5)).map(|_| self.write(&mut after)).collect();
            self.batch += 1;
            Batch { number: self.batch, writes, bytes: 0, saved: VecMap::new() }
        });
        (batches.collect(), after)
    }

    fn write(&mut self, after: &mut Stored) -> Write {
        let rng = &mut self.rng;
        let number = rng.random_range(0..PARTITIONS);
        let partition = PartitionId(number);
        let Some(kept) = after.replicas.get(&partition) else {
            let id = self.ids.entry(number).or_default();
            *id += rng.random_range(1..3);
            let replica = ReplicaId(*id);
            let state = state(rng, 3 * replica.0);
            let write = Write::State { partition, replica, replaces_log: true, state };
            after.apply(write.clone()).unwrap();
            return write;
        };
        let (replica, last, first) = (kept.replica, kept.last(), kept.first);
        let write = match rng.random_range(0..if self.plain { 85 } else { 100 }) {
            0..60 => {
                let first = if rng.random_bool(0.1) { rng.random_range(first..=last + 1) } else { last + 1 };
                let entries = (0..rng.random_range(1..6)).map(|_| entry(rng)).collect();
                Write::Append { partition, replica, first, entries }
            }
            60..85 => {
                let state =
                    HardState { term: rng.random_range(1..99), vote: rng.random_range(0..4), commit: last };
                Write::HardState { partition, replica, state }
            }
            85..97 => {
                let (replaces_log, index) = if rng.random_bool(0.2) {
                    (true, last + rng.random_range(0..5))
                } else {
                    (false, rng.random_range(first - 1..=last))
                };
                Write::State { partition, replica, replaces_log, state: state(rng, index) }
            }
            _ => Write::Destroy { partition, replica },
        };
        after.apply(write.clone()).unwrap();
        write
    }

    /// Writes for a while, perhaps until the power fails. Returns the result of the interrupted write, which may also
    /// be on disk.
    fn work(&mut self, writer: &mut LogWriter, commits: usize) -> Option<Stored> {
        for _ in 0..commits {
            let (batches, after) = self.batches();
            if writer.commit(&batches).is_err() {
                return Some(after);
            }
            self.kept = after;
            writer.request_snapshots();
            let rested = match self.rng.random_range(0..10) {
                0 if !self.plain => writer.write_proof(),
                1..8 => writer.maintain().map(|_| ()),
                _ => Ok(()),
            };
            if rested.is_err() {
                return None;
            }
        }
        None
    }
}

/// Fewer than `limit` random bytes, from a generator that is fast without optimisation, too.
fn bytes(rng: &mut StdRng, limit: usize) -> Vec<u8> {
    let mut bytes = vec![0; rng.random_range(0..limit)];
    Xoshiro256PlusPlus::seed_from_u64(rng.random()).fill(&mut bytes[..]);
    bytes
}

fn entry(rng: &mut StdRng) -> LogEntry {
    let data = bytes(rng, 200);
    LogEntry {
        term: rng.random_range(1..99),
        config: rng.random_bool(0.1),
        data: data.into(),
        context: vec![1; 3].into(),
    }
}

fn state(rng: &mut StdRng, index: u64) -> StoredSnapshot {
    let data = bytes(rng, 3000);
    StoredSnapshot { index, term: rng.random_range(1..99), header: vec![2; 10], data }
}

fn open(disk: &MemoryDisk) -> Result<OpenedLog, StoreError> {
    open_with(disk, small())
}

fn open_with(disk: &MemoryDisk, config: StoreConfig) -> Result<OpenedLog, StoreError> {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    LogWriter::open(&disk, &home(), config, LOG, false, &mut |_| {})
}

/// After any number of power cuts, the store has everything that was reported, perhaps the interrupted write, and
/// nothing else.
#[test]
#[ignore = "slow"]
fn a_power_cut_loses_nothing_persisted() {
    for_each_seed(|seed| {
        let mut workload = Workload::new(seed);
        let disk = MemoryDisk::with_dir(&home());
        if seed % 2 == 0 {
            disk.write_short(seed);
        }
        if seed % 4 < 2 {
            disk.write_cached();
        }
        let mut perhaps = None;
        for _ in 0..8 {
            // Some cuts happen while the store is being opened.
            let longest = if workload.rng.random_bool(0.3) { 25 } else { 600 };
            disk.cut_power_in(workload.rng.random_range(1..longest));
            // With only a log, no other sync hides a forgotten one.
            workload.plain = seed % 3 == 0 && !workload.kept.replicas.is_empty();
            if let Ok(OpenedLog { mut writer, stored, findings, .. }) = open(&disk) {
                assert!(findings.iter().all(Finding::is_harmless), "{findings:?}");
                assert!(stored == workload.kept || Some(&stored) == perhaps.as_ref(), "seed {seed}");
                workload.kept = stored;
                perhaps = workload.work(&mut writer, 100);
            }
            disk.restore_power(&mut workload.rng);
        }
    });
}

/// A failed sync loses data, and the page cache hides that until the power fails.
#[test]
fn unsynced_pages_are_written_again_when_the_store_opens() {
    for_each_seed(|seed| {
        let mut workload = Workload::new(seed);
        let disk = MemoryDisk::with_dir(&home());
        if seed % 2 == 0 {
            disk.write_cached();
        }
        let mut writer = open(&disk).unwrap().writer;
        let rounds = workload.rng.random_range(1..60);
        workload.work(&mut writer, rounds);
        disk.fail_next_sync();
        let (batches, after) = workload.batches();
        assert!(matches!(writer.commit(&batches), Err(WriteError::Failed(_))));
        drop(writer);

        let seen = open(&disk).unwrap().stored;
        assert!(seen == workload.kept || seen == after);
        disk.restore_power(&mut workload.rng);
        assert_eq!(open(&disk).unwrap().stored, seen);
    });
}

#[test]
fn a_disk_that_cannot_overwrite_opens_with_what_it_really_has() {
    for_each_seed(|seed| {
        let mut workload = Workload::new(seed);
        let disk = MemoryDisk::with_dir(&home());
        disk.write_cached();
        let mut writer = open(&disk).unwrap().writer;
        workload.work(&mut writer, 20);
        let (batches, after) = workload.batches();
        let fails = seed % 2 == 0;
        if fails {
            disk.fail_next_sync();
        }
        assert_eq!(writer.commit(&batches).is_err(), fails);
        drop(writer);

        disk.refuse_overwrites(true);
        match open(&disk) {
            Ok(opened) => {
                assert!(opened.full && (fails || opened.stored == after));
                disk.restore_power(&mut workload.rng);
                disk.refuse_overwrites(false);
                assert_eq!(open(&disk).unwrap().stored, opened.stored);
            }
            Err(error) => assert!(fails && error.is_full(), "{error}"),
        }
    });
}

/// After a change of any byte, the store returns correct data or reports damage.
#[test]
#[ignore = "slow"]
fn a_changed_byte_is_detected() {
    let outcomes = std::sync::Mutex::new(BTreeMap::<&str, u64>::new());
    for_each_seed(|seed| {
        let count = |what| *outcomes.lock().unwrap().entry(what).or_default() += 1;
        let mut workload = Workload::new(seed);
        let disk = MemoryDisk::with_dir(&home());
        // Some logs are one long segment with few summaries.
        let segment_bytes = if seed % 2 == 0 { small().segment_bytes } else { 256 * 1024 };
        let mut writer = open_with(&disk, StoreConfig { segment_bytes, ..small() }).unwrap().writer;
        let commits = workload.rng.random_range(1..150);
        workload.work(&mut writer, commits);
        workload.plain = true;
        let sealed = workload.rng.random_bool(0.4);
        workload.work(&mut writer, 20);
        workload.plain = sealed || workload.rng.random_bool(0.5);
        let mut before = Vec::new();
        for _ in 0..3 {
            before.insert(0, workload.kept.clone());
            workload.work(&mut writer, 1);
        }
        if sealed {
            writer.write_proof().unwrap();
        }
        drop(writer);

        for _ in 0..4 {
            let disk = disk.copy();
            let files = disk.files(&home());
            let path = &files[workload.rng.random_range(0..files.len())];
            let flips = workload.rng.random_range(1..3);
            for _ in 0..flips {
                flip(&disk, path, &mut workload.rng);
            }
            match open(&disk) {
                Err(StoreError::Forgotten { .. }) => count("forgotten"),
                Err(error) => panic!("{error}"),
                Ok(opened) => {
                    let harmed = match check(&opened.stored, &workload.kept, &opened.findings) {
                        Ok(harmed) => harmed,
                        Err(wrong) => {
                            // The store cannot know that the last record was ever complete. Each change may hit the
                            // last record that the others left intact, or its proof.
                            let records = if sealed { flips - 1 } else { flips };
                            let explains =
                                |kept: &Stored| check(&opened.stored, kept, &opened.findings).is_ok();
                            assert!(before.iter().take(records).any(explains), "{wrong}");
                            count("the last record");
                            continue;
                        }
                    };
                    count(if harmed == 0 { "harmless" } else { "damaged" });
                    *outcomes.lock().unwrap().entry("replicas harmed").or_default() += harmed;
                    *outcomes.lock().unwrap().entry("replicas").or_default() +=
                        opened.stored.replicas.len() as u64;
                    rebuild_damaged(&disk, opened);
                }
            }
        }
    });
    let outcomes = outcomes.into_inner().unwrap();
    if std::env::var_os("ROUNDTABLE_SEED").is_none() {
        for what in ["harmless", "damaged"] {
            assert!(outcomes.get(what).is_some_and(|count| *count > 0), "{outcomes:?}");
        }
    }
    if seeds(SEEDS).count() >= MANY {
        // Damage doesn't spread.
        assert!(outcomes["replicas harmed"] * 4 < outcomes["replicas"], "{outcomes:?}");
        assert!(outcomes.get("forgotten").copied().unwrap_or(0) < outcomes["harmless"], "{outcomes:?}");
    }
}

/// The end of a segment on a full disk does not free the reserved blocks.
#[test]
fn the_log_continues_in_the_reserve_when_a_segment_ends_on_a_full_disk() {
    const MIB: u64 = 1024 * 1024;
    let disk = MemoryDisk::with_dir(&home());
    let config = StoreConfig { segment_bytes: 3 * MIB, log_bytes: 64 * MIB, reserve_bytes: MIB, ..small() };
    let mut writer = open_with(&disk, config.clone()).unwrap().writer;
    let mut kept = Stored::default();
    let mut index = 0;
    let mut commit = |writer: &mut LogWriter| {
        index += 1;
        let data = vec![7; 50_000].into();
        let entry = LogEntry { term: 1, config: false, data, context: Vec::new().into() };
        let (partition, replica) = (PartitionId(0), ReplicaId(1));
        let write = Write::Append { partition, replica, first: index, entries: vec![entry] };
        writer.commit(&[Batch {
            number: index,
            writes: vec![write.clone()],
            bytes: 0,
            saved: VecMap::new(),
        }])?;
        kept.apply(write).unwrap();
        Ok::<_, WriteError>(kept.clone())
    };
    // Fill the last segment, so that the reserve is in the recycled one.
    let spare = home().join("spare");
    while !disk.files(&home()).contains(&spare) {
        commit(&mut writer).unwrap();
        while writer.maintain().unwrap() {}
    }
    disk.set_capacity(Some(disk.used()));
    let segments = || disk.files(&home()).iter().filter(|path| path.extension().is_some()).count();
    let before = segments();
    let mut written = 0;
    let kept = loop {
        let kept = commit(&mut writer).unwrap();
        written += 50_000;
        if segments() > before && written > MIB + MIB / 2 {
            break kept;
        }
    };
    assert!(matches!(writer.maintain(), Err(WriteError::Full(_))));
    drop(writer);
    disk.set_capacity(None);
    let opened = open_with(&disk, config).unwrap();
    assert_eq!(opened.findings, []);
    assert_eq!(opened.stored, kept);
}

fn flip(disk: &MemoryDisk, path: &Path, rng: &mut StdRng) {
    disk.tamper(path, |bytes| {
        // Only written bytes can be damaged.
        let written = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        if written > 0 {
            let at = rng.random_range(0..written);
            bytes[at] ^= 1 << rng.random_range(0..8);
        }
    });
}

/// Checks that each replica is unchanged or marked as damaged. Returns the number of damaged ones.
fn check(found: &Stored, truth: &Stored, findings: &[Finding]) -> Result<u64, String> {
    let mut harmed = 0;
    for (partition, replica) in &found.replicas {
        if replica.damaged {
            harmed += 1;
            assert!(findings.contains(&Finding::Damaged { partition: *partition }), "{findings:?}");
        } else if Some(replica) != truth.replicas.get(partition) {
            return Err(format!("{partition} is not what it was: {findings:?}"));
        }
    }
    for partition in truth.replicas.keys() {
        if !found.replicas.contains_key(partition) {
            return Err(format!("{partition} is forgotten: {findings:?}"));
        }
    }
    for (partition, destroyed) in &truth.destroyed {
        // A destroyed replica is either known to be destroyed, or is still there and damaged, to be destroyed again.
        let known = found.destroyed.get(partition).is_some_and(|known| known >= destroyed);
        if !known && !found.replicas.get(partition).is_some_and(|replica| replica.damaged) {
            return Err(format!("{partition} may rise again: {findings:?}"));
        }
    }
    Ok(harmed)
}

/// Destroys and rebuilds the damaged replicas; then the store continues as before.
fn rebuild_damaged(disk: &MemoryDisk, opened: OpenedLog) {
    drop(opened.writer);
    let OpenedLog { mut writer, stored, .. } = open(disk).unwrap();
    assert!(stored == opened.stored, "not the same when it is read again");
    let mut workload = Workload::new(7);
    workload.ids = (0..PARTITIONS).map(|partition| (partition, 1_000)).collect();
    workload.kept = stored.clone();
    // Neither other replicas' writes nor another copy of its snapshot repair a damaged replica.
    let mut number = 0;
    let mut commit = |writer: &mut LogWriter, kept: &mut Stored, write: Write| {
        number += 1;
        kept.apply(write.clone()).unwrap();
        writer.commit(&[Batch { number, writes: vec![write], bytes: 0, saved: VecMap::new() }]).unwrap();
    };
    for (&partition, replica) in &stored.replicas {
        if let Some(state) = replica.state.clone() {
            let replica = replica.replica;
            let write = Write::State { partition, replica, replaces_log: false, state };
            commit(&mut writer, &mut workload.kept, write);
        }
    }
    drop(writer);
    let OpenedLog { mut writer, stored, .. } = open(disk).unwrap();
    assert!(stored == workload.kept, "healed by itself");
    for (&partition, damaged) in stored.replicas.iter().filter(|(_, replica)| replica.damaged) {
        commit(&mut writer, &mut workload.kept, Write::Destroy { partition, replica: damaged.replica });
    }
    workload.work(&mut writer, 15);
    drop(writer);
    assert!(open(disk).unwrap().stored == workload.kept, "not what was written after the damage");
}
