use std::fs::{self, File};
use std::path::Path;

use super::directory::NAME_FILE;
use super::file::HEADER_BYTES;
use super::temporary::{LOCK_FILE, PREFIX};
use super::*;

const SWARM: SwarmId = SwarmId(7);

fn block(dataset: u128, number: u32) -> BlockId {
    BlockId { dataset: DatasetId(dataset), number }
}

fn kept(directory: &Path) -> BlockStore {
    let store = BlockStore::new(BlockLocation::Kept(directory.join("blocks")), 1000);
    store.set_swarm(Some(SWARM));
    store.refresh().unwrap();
    store
}

fn holds(store: &BlockStore, id: BlockId) -> bool {
    store.with_index(|index| index.holds(id))
}

/// The names of the datasets, and the numbers of their blocks.
fn contents(store: &BlockStore) -> Vec<(Option<Vec<u8>>, Vec<u32>)> {
    let of = |dataset: &StoredDataset| (dataset.name.clone(), dataset.blocks.keys().copied().collect());
    store.with_index(|index| index.datasets().values().map(of).collect())
}

fn put(store: &BlockStore, id: BlockId, bytes: &[u8]) -> Result<(), BlockError> {
    store.put(id, b"name", crc32c::crc32c(bytes), bytes)
}

fn file(directory: &Path, id: BlockId) -> PathBuf {
    let swarm = directory.join("blocks").join(SWARM.to_string());
    swarm.join(id.dataset.to_string()).join(id.number.to_string())
}

#[test]
fn blocks_survive_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let store = kept(directory.path());
    put(&store, block(1, 0), b"first").unwrap();
    put(&store, block(1, 9), b"second").unwrap();
    put(&store, block(1, 0), b"first").unwrap();
    assert!(matches!(put(&store, block(1, 0), b"other"), Err(BlockError::Mismatch)));
    assert!(matches!(store.put(block(1, 1), b"name", 5, b"x"), Err(BlockError::Mismatch)));
    drop(store);
    // The node was killed while writing.
    fs::write(file(directory.path(), block(1, 3)).with_extension("4.tmp"), b"half").unwrap();
    fs::create_dir(file(directory.path(), block(2, 0)).parent().unwrap()).unwrap();
    let store = kept(directory.path());
    assert_eq!((store.status(), store.used()), ((BlockAccess::Open, 2), 11));
    assert_eq!(store.get(block(1, 9)).unwrap().1, &b"second"[..]);
    assert_eq!(contents(&store), [(Some(b"name".to_vec()), vec![0, 9])]);
    assert_eq!([block(1, 0), block(1, 1), block(2, 0)].map(|id| holds(&store, id)), [true, false, false]);
    let after = |block| store.with_index(|index| index.next_after(block));
    assert_eq!((after(None), after(Some(block(0, 5)))), (Some(block(1, 0)), Some(block(1, 0))));
    assert_eq!((after(Some(block(1, 0))), after(Some(block(1, 9)))), (Some(block(1, 9)), None));
    store.remove(block(1, 0), BlockIndex::remove);
    store.note_sealed(DatasetId(1), b"name");
    store.remove_dataset(DatasetId(1), |index| index.remove_dataset(DatasetId(1)));
    assert_eq!((store.status().1, store.used(), contents(&store).len()), (0, 0, 0));
    for id in [block(1, 9), block(2, 0)] {
        assert!(!file(directory.path(), id).parent().unwrap().exists());
    }
}

#[test]
fn only_the_own_files_of_a_swarm_that_was_given_up_are_deleted() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path().join("blocks");
    let store = kept(directory.path());
    put(&store, block(1, 0), b"first").unwrap();
    put(&store, block(2, 0), b"second").unwrap();
    let dataset = file(directory.path(), block(2, 0)).with_file_name("");
    let foreign =
        ["photos/1", "lost+found/1", "runs/1", "roundtable-blocks-old/lock"].map(|name| root.join(name));
    let foreign = [&foreign[..], &["notes.tmp", "007", "1.2.3.tmp"].map(|name| dataset.join(name))].concat();
    for path in &foreign {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, b"mine").unwrap();
    }
    // Neither a start in another swarm nor a job deletes anything.
    drop(store);
    let store = BlockStore::new(BlockLocation::Kept(root.clone()), 1000);
    store.set_swarm(Some(SwarmId(8)));
    store.refresh().unwrap();
    store.scratch().unwrap();
    assert!(matches!(store.get(block(1, 0)), Err(BlockError::NotHeld)));
    assert_eq!(swarms_with_blocks(&root, |_| true).len(), 1);
    store.set_swarm(Some(SWARM));
    store.refresh().unwrap();
    assert_eq!(store.status().1, 2);

    store.set_swarm(None).unwrap().delete();
    assert!(!file(directory.path(), block(1, 0)).parent().unwrap().exists());
    assert!(!file(directory.path(), block(2, 0)).exists());
    for path in &foreign {
        assert!(path.exists(), "{} is gone", path.display());
    }
}

#[test]
fn a_second_running_node_stores_no_blocks_in_the_same_directory() {
    let directory = tempfile::tempdir().unwrap();
    let (first, second) = (kept(directory.path()), kept(directory.path()));
    put(&first, block(1, 0), b"first").unwrap();
    assert!(matches!(put(&second, block(1, 1), b"second"), Err(BlockError::Shared(_))));
    assert!(matches!(second.status(), (BlockAccess::Shared(_), 0)));
    assert!(second.set_swarm(None).is_none(), "it could delete the other's blocks");
    // Another swarm has its own files.
    second.set_swarm(Some(SwarmId(8)));
    put(&second, block(1, 1), b"second").unwrap();
    assert_ne!(first.scratch().unwrap(), second.scratch().unwrap());
    drop(first);
    second.set_swarm(Some(SWARM));
    second.refresh().unwrap();
    assert!(holds(&second, block(1, 0)));
}

#[test]
fn a_block_that_cannot_be_opened_stays_and_counts_again_after_a_read() {
    let directory = tempfile::tempdir().unwrap();
    let store = kept(directory.path());
    put(&store, block(1, 0), b"first").unwrap();
    let stamp = store.with_index(|index| index.stamp());
    let (path, away) = (file(directory.path(), block(1, 0)), directory.path().join("away"));
    fs::rename(&path, &away).unwrap();
    assert!(matches!(store.get(block(1, 0)), Err(BlockError::Io(_))));
    assert!(!holds(&store, block(1, 0)) && store.with_index(|index| index.stamp().losses) != stamp.losses);
    fs::rename(&away, &path).unwrap();
    assert_eq!(store.get(block(1, 0)).unwrap().1, &b"first"[..]);
    assert!(holds(&store, block(1, 0)));
}

#[test]
fn a_start_keeps_damaged_blocks_and_those_without_a_name() {
    let directory = tempfile::tempdir().unwrap();
    let store = kept(directory.path());
    put(&store, block(1, 0), b"first").unwrap();
    put(&store, block(2, 0), b"second").unwrap();
    drop(store);
    fs::write(file(directory.path(), block(1, 0)), b"short").unwrap();
    fs::remove_file(file(directory.path(), block(2, 0)).with_file_name(NAME_FILE)).unwrap();
    let store = kept(directory.path());
    assert_eq!(contents(&store), [(Some(b"name".to_vec()), vec![0]), (None, vec![0])]);
    assert!(!holds(&store, block(1, 0)) && file(directory.path(), block(1, 0)).exists());
    assert_eq!(store.get(block(2, 0)).unwrap().1, &b"second"[..]);
}

// Windows needs a privilege to create a link.
#[cfg(unix)]
#[test]
fn a_link_to_a_disk_that_is_not_mounted_is_no_empty_directory() {
    let directory = tempfile::tempdir().unwrap();
    let [root, disk, away] = ["blocks", "disk", "away"].map(|name| directory.path().join(name));
    fs::create_dir(&disk).unwrap();
    std::os::unix::fs::symlink(&disk, root).unwrap();
    let store = kept(directory.path());
    put(&store, block(1, 0), b"first").unwrap();
    fs::rename(&disk, &away).unwrap();
    assert!(store.refresh().is_err() && matches!(store.status(), (BlockAccess::Failed(_), 0)));
    fs::rename(&away, &disk).unwrap();
    store.refresh().unwrap();
    assert!(holds(&store, block(1, 0)));
}

#[test]
fn damaged_blocks_are_never_returned() {
    type Harm = fn(&Path);
    let harms: [Harm; 3] = [
        |path| {
            let mut bytes = fs::read(path).unwrap();
            bytes[HEADER_BYTES + 2] ^= 1;
            fs::write(path, bytes).unwrap();
        },
        |path| File::options().write(true).open(path).unwrap().set_len(14).unwrap(),
        |path| fs::write(path, [fs::read(path).unwrap(), vec![0]].concat()).unwrap(),
    ];
    for harm in harms {
        let directory = tempfile::tempdir().unwrap();
        let store = kept(directory.path());
        put(&store, block(1, 0), b"first").unwrap();
        harm(&file(directory.path(), block(1, 0)));
        assert!(matches!(store.get(block(1, 0)), Err(BlockError::Damaged(_))));
        assert!(!holds(&store, block(1, 0)) && file(directory.path(), block(1, 0)).exists());
        drop(store);
        let store = kept(directory.path());
        assert!(!holds(&store, block(1, 0)), "a restart forgets the damage");
        put(&store, block(1, 0), b"first").unwrap();
        drop(store);
        let store = kept(directory.path());
        assert!(holds(&store, block(1, 0)));
        assert_eq!(store.get(block(1, 0)).unwrap().1, &b"first"[..]);
    }
}

/// Runs a function that must return within a minute. Only a pipe of Unix could block it.
#[cfg(unix)]
fn in_time<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let (done, end) = std::sync::mpsc::sync_channel(1);
    std::thread::spawn(move || done.send(work()));
    end.recv_timeout(std::time::Duration::from_secs(60)).expect("it waits for ever")
}

// Windows has no pipes among its files.
#[cfg(unix)]
fn make_pipe(path: &Path) {
    assert!(std::process::Command::new("mkfifo").arg(path).status().unwrap().success());
}

// Windows has no pipes among its files.
#[cfg(unix)]
#[test]
fn foreign_files_are_ignored_and_kept() {
    let directory = tempfile::tempdir().unwrap();
    let store = kept(directory.path());
    put(&store, block(1, 0), b"first").unwrap();
    put(&store, block(2, 0), b"second").unwrap();
    drop(store);
    let swarm = directory.path().join("blocks").join(SWARM.to_string());
    let dataset = swarm.join(DatasetId(1).to_string());
    let pipes = [
        dataset.join("1"),
        dataset.join("pipe"),
        swarm.join("pipe"),
        swarm.join(DatasetId(3).to_string()),
        directory.path().join("blocks").join(SwarmId(8).to_string()),
    ];
    for pipe in &pipes {
        make_pipe(pipe);
    }
    let directories = [dataset.join("2"), dataset.join("3.1.tmp"), swarm.join("notes")];
    for directory in &directories {
        fs::create_dir(directory).unwrap();
    }
    let file = swarm.join("notes.txt");
    fs::write(&file, b"mine").unwrap();
    let name = swarm.join(DatasetId(2).to_string()).join(NAME_FILE);
    fs::remove_file(&name).unwrap();
    make_pipe(&name);

    let root = directory.path().to_owned();
    let store = in_time(move || kept(&root));
    assert_eq!(contents(&store), [(Some(b"name".to_vec()), vec![0]), (None, vec![0])]);
    assert_eq!(store.used(), 11);
    assert_eq!(store.get(block(1, 0)).unwrap().1, &b"first"[..]);
    for foreign in pipes.iter().chain(&directories).chain([&file, &name]) {
        assert!(foreign.exists(), "{} is gone", foreign.display());
    }
    assert!(name.with_file_name("0").exists());
}

// Windows has no pipes among its files.
#[cfg(unix)]
#[test]
fn a_block_replaced_by_a_pipe_is_damaged() {
    let directory = tempfile::tempdir().unwrap();
    let store = kept(directory.path());
    put(&store, block(1, 0), b"first").unwrap();
    let path = file(directory.path(), block(1, 0));
    fs::remove_file(&path).unwrap();
    make_pipe(&path);
    assert!(matches!(in_time(move || store.get(block(1, 0))), Err(BlockError::Damaged(_))));
}

#[test]
fn the_budget_is_kept() {
    let directory = tempfile::tempdir().unwrap();
    let store = kept(directory.path());
    put(&store, block(1, 0), &[1; 600]).unwrap();
    assert!(matches!(put(&store, block(1, 1), &[1; 401]), Err(BlockError::Full)));
    put(&store, block(1, 1), &[1; 400]).unwrap();
    assert!(matches!(store.probe(600), Err(BlockError::Full)));
    store.remove(block(1, 0), BlockIndex::remove);
    store.probe(600).unwrap();
    put(&store, block(1, 2), &[1; 600]).unwrap();
    assert_eq!((store.used(), store.status().1), (1000, 2));
}

/// A store on a disk of 800 bytes, whose margin is 200. Only blocks and a file `other` take space there.
fn on_small_disk(directory: &Path) -> BlockStore {
    fn used(path: &Path) -> u64 {
        let Ok(entries) = fs::read_dir(path) else {
            let name = path.file_name().unwrap().to_str().unwrap();
            let length = fs::metadata(path).unwrap().len();
            return match name {
                "other" => length,
                _ if name.parse::<u32>().is_ok() => length - HEADER_BYTES as u64,
                _ => 0,
            };
        };
        entries.map(|entry| used(&entry.unwrap().path())).sum()
    }
    let space_at =
        |blocks: &Path| Some(DiskSpace { free_bytes: 800 - used(blocks.parent()?), total_bytes: 800 });
    BlockStore { space_at, ..kept(directory) }
}

#[test]
fn blocks_and_runs_leave_the_margin_free() {
    let directory = tempfile::tempdir().unwrap();
    let store = on_small_disk(directory.path());
    put(&store, block(1, 0), &[1; 400]).unwrap();
    assert!(matches!(put(&store, block(1, 1), &[1; 201]), Err(BlockError::Full)));
    assert!(matches!(store.probe(201), Err(BlockError::Full)));
    assert!(!store.reserve(201));
    assert_eq!(store.used(), 400);

    // A run counts before it is written, but not twice afterwards.
    assert!(store.reserve(150));
    assert!(store.probe(51).is_err());
    fs::write(directory.path().join("other"), [1; 150]).unwrap();
    store.note_written(150);
    store.probe(50).unwrap();

    store.set_log_growth(1);
    assert!(store.probe(50).is_err());
    store.set_log_growth(0);
    put(&store, block(1, 1), &[1; 50]).unwrap();
}

#[test]
fn the_free_space_is_bound_by_the_disk_and_includes_spare_datasets() {
    let directory = tempfile::tempdir().unwrap();
    let store = on_small_disk(directory.path());
    put(&store, block(1, 0), &[1; 100]).unwrap();
    fs::write(directory.path().join("other"), [1; 150]).unwrap();
    store.measure_disk();
    assert_eq!(store.free(), 350);
    put(&store, block(2, 0), &[1; 50]).unwrap();
    assert_eq!(store.free(), 300);
    store.set_spare(&[DatasetId(1)]);
    assert_eq!(store.free(), 400);
}

#[test]
fn a_short_margin_costs_only_spare_datasets_and_the_oldest_first() {
    let directory = tempfile::tempdir().unwrap();
    let store = on_small_disk(directory.path());
    for dataset in 1..=3 {
        put(&store, block(dataset, 0), &[1; 100]).unwrap();
    }
    store.set_spare(&[DatasetId(2), DatasetId(1)]);
    for (other_bytes, held) in [(300, [true; 3]), (301, [true, false, true]), (600, [false, false, true])] {
        fs::write(directory.path().join("other"), vec![1; other_bytes]).unwrap();
        store.restore_margin();
        assert_eq!([1, 2, 3].map(|dataset| holds(&store, block(dataset, 0))), held, "{other_bytes}");
    }
}

#[test]
fn a_damaged_block_is_replaced_although_the_margin_is_short() {
    let directory = tempfile::tempdir().unwrap();
    let store = on_small_disk(directory.path());
    put(&store, block(1, 0), &[1; 100]).unwrap();
    fs::write(directory.path().join("other"), [1; 550]).unwrap();
    put(&store, block(1, 0), &[1; 100]).unwrap();
    fs::write(file(directory.path(), block(1, 0)), [2; HEADER_BYTES + 100]).unwrap();
    assert!(store.get(block(1, 0)).is_err());
    put(&store, block(1, 0), &[1; 100]).unwrap();
    assert_eq!(store.get(block(1, 0)).unwrap().1, [1; 100][..]);
}

#[test]
fn a_disk_of_unknown_size_has_no_margin() {
    let directory = tempfile::tempdir().unwrap();
    let store = BlockStore { space_at: |_| None, ..kept(directory.path()) };
    put(&store, block(1, 0), &[1; 1000]).unwrap();
}

#[test]
fn a_temporary_store_cleans_up_after_itself_and_killed_ones() {
    let directory = tempfile::tempdir().unwrap();
    let dead = directory.path().join(format!("{PREFIX}000000000000dead"));
    fs::create_dir(&dead).unwrap();
    fs::write(dead.join(LOCK_FILE), b"").unwrap();
    let new = || {
        let store = BlockStore::new(BlockLocation::Temporary(directory.path().to_owned()), 1000);
        store.set_swarm(Some(SWARM));
        store
    };
    let (one, other) = (new(), new());
    assert_eq!(one.status(), (BlockAccess::Open, 0), "a leave has nothing to wait for");
    assert!(dead.exists(), "nothing is touched before the first block");
    put(&one, block(1, 0), b"first").unwrap();
    put(&other, block(1, 0), b"first").unwrap();
    assert!(!dead.exists());
    assert_eq!(one.get(block(1, 0)).unwrap().1, &b"first"[..]);
    drop((one, other));
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
}
