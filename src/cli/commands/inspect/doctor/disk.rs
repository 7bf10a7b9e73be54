//! Whether the disk is fast enough, and has space, where this machine's nodes keep their data, or would.

use std::collections::BTreeSet;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::time::timeout;

use super::{Finding, datasets};
use crate::connect::{Target, connection};
use crate::local::state;
use crate::os;
use roundtable_client::health::may_stop::statuses;
use roundtable_client::report::units;
use roundtable_core::os::disk_space;
use roundtable_core::os::{FileAt, check_durable};
use roundtable_core::time::Clock;
use roundtable_net::future::{ALL_AT_ONCE, join_all, spawn_blocking};

/// Bytes of each write, as in a node's log.
const WRITE_BYTES: usize = 4096;
/// Number of measured writes.
const WRITES: usize = 15;
/// After this time no further write begins.
const MEASURE_FOR: Duration = Duration::from_secs(1);
/// Limit of the whole check.
const LIMIT: Duration = Duration::from_secs(3);
/// A synced write that takes longer delays each of a client's writes visibly.
const SLOW: Duration = Duration::from_millis(50);
/// With less space, the node may soon refuse writes.
const LITTLE_SPACE: u64 = 1 << 30;
/// With less space, a new node does not start.
const NO_SPACE: u64 = 64 << 20;
/// It advises no other directory: a node that has its data here would begin there with nothing.
const FREE_SPACE: &str = "free space on this disk";

/// What was read of a disk.
#[derive(Debug, Clone, Copy)]
struct DiskReading {
    /// The median of a few synced writes.
    write: Duration,
    free_bytes: u64,
    /// The files are gone after a restart of the machine.
    in_memory: bool,
}

/// Checks the given directory, else those of the nodes that run here, else that of the user's own data.
pub(super) async fn check(given: Option<PathBuf>, target: &Target) -> Vec<Finding> {
    let (all, mut directories) = match given {
        Some(directory) => (vec![directory.clone()], vec![directory]),
        None => timeout(target.timeout / 2, of_nodes(target)).await.ok().flatten().unwrap_or_default(),
    };
    if directories.is_empty() {
        directories.extend(state::directory());
    }
    if directories.is_empty() {
        return vec![Finding::note("disk", "not checked: there is no home directory", "give --data-dir DIR")];
    }
    let disks = join_all(ALL_AT_ONCE, directories.into_iter().map(check_one));
    <[_; 2]>::from(tokio::join!(disks, datasets::of_other_swarms(all))).concat()
}

/// The data directories of the swarm's nodes on this machine: all of them, and one for each disk.
async fn of_nodes(target: &Target) -> Option<(Vec<PathBuf>, Vec<PathBuf>)> {
    let connection = connection(target).ok()?.connect().await.ok()?;
    let client = connection.client();
    let view = client.view().await.ok()?;
    let paths = statuses(&client, &view).await.into_iter().filter_map(|status| Some(status.storage?.path));
    let paths: BTreeSet<PathBuf> = paths.map(PathBuf::from).filter(|path| path.is_absolute()).collect();
    let here = move || {
        // Only a node of this swarm has a directory with its id.
        let disk = |path: &PathBuf| os::disk_of(&path.join(view.swarm.to_string()));
        let mut disks = BTreeSet::new();
        let all: Vec<_> = paths.into_iter().filter(|path| disk(path).is_some()).collect();
        let one_each = all.iter().filter(|path| disks.insert(disk(path))).cloned().collect();
        (all, one_each)
    };
    spawn_blocking(here).await.ok()
}

async fn check_one(directory: PathBuf) -> Finding {
    let path = existing(&directory).to_owned();
    let reading = spawn_blocking(move || read(&path));
    let reading = match timeout(LIMIT, reading).await {
        Ok(reading) => reading.unwrap_or_else(|error| Err(io::Error::other(error))),
        Err(_) => Err(io::Error::new(io::ErrorKind::TimedOut, format!("no answer within {LIMIT:?}"))),
    };
    judge(&directory, reading)
}

/// The directory, or the nearest one above it that is there.
fn existing(directory: &Path) -> &Path {
    let above = directory.ancestors().find(|above| above.is_dir());
    above.unwrap_or(Path::new("."))
}

/// Measures in a file without a name, so that nothing is left however this ends.
fn read(directory: &Path) -> io::Result<DiskReading> {
    check_durable(directory)?;
    let mut file = tempfile::tempfile_in(directory)?;
    // The log is allocated before it is written, too.
    file.write_all(&vec![1; WRITE_BYTES * WRITES])?;
    file.sync_all()?;
    let start = Clock.now();
    let mut times = Vec::new();
    for number in 0..WRITES as u64 {
        let before = Clock.now();
        FileAt(&file, number * WRITE_BYTES as u64).write_all(&[2; WRITE_BYTES])?;
        file.sync_data()?;
        times.push(Clock.now().since(before));
        if Clock.now().since(start) > MEASURE_FOR {
            break;
        }
    }
    times.sort_unstable();
    Ok(DiskReading {
        write: times[times.len() / 2],
        free_bytes: disk_space(directory)?.free_bytes,
        in_memory: os::is_in_memory(&file),
    })
}

fn judge(directory: &Path, reading: io::Result<DiskReading>) -> Finding {
    let directory = directory.display();
    let DiskReading { write, free_bytes, in_memory } = match reading {
        Ok(reading) => reading,
        Err(error) => {
            let fix = match error.kind() {
                io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => FREE_SPACE,
                io::ErrorKind::TimedOut => "the disk hangs: check it, and the kernel's log",
                _ => "choose a directory of yours with --data-dir DIR",
            };
            return Finding::problem("disk", format!("cannot write to {directory}: {error}"), fix);
        }
    };
    let free = units::bytes(free_bytes);
    let write = (write, units::duration(write));
    if free_bytes < NO_SPACE {
        let text = format!("only {free} free in {directory}: a node cannot keep data there");
        return Finding::problem("disk", text, FREE_SPACE);
    }
    if write.0 > SLOW {
        let text = format!("a synced write takes {} in {directory}: so does each write of a client", write.1);
        let fix = "choose a faster disk with --data-dir DIR, or see which program keeps this one busy";
        return Finding::problem("disk", text, fix);
    }
    if in_memory {
        let text = format!("{directory} is in memory: a restart of the machine deletes it");
        return Finding::note("disk", text, "to keep data, choose a directory on a disk with --data-dir DIR");
    }
    if free_bytes < LITTLE_SPACE {
        let text = format!("only {free} free in {directory}");
        return Finding::note("disk", text, "a node refuses writes when the disk is full: free some space");
    }
    Finding::ok("disk", format!("a synced write takes {}, {free} free ({directory})", write.1))
}

#[cfg(test)]
mod tests {
    use super::super::Severity;
    use super::*;

    const GOOD: DiskReading =
        DiskReading { write: Duration::from_micros(400), free_bytes: 50 << 30, in_memory: false };

    fn judged(reading: io::Result<DiskReading>) -> (Severity, String) {
        let finding = judge(Path::new("/data"), reading);
        (finding.level, finding.text)
    }

    #[test]
    fn the_gravest_trouble_of_a_disk_counts() {
        assert_eq!(
            judged(Ok(GOOD)),
            (Severity::Ok, "a synced write takes 400us, 50.0 GiB free (/data)".to_owned())
        );
        assert_eq!(judged(Ok(DiskReading { in_memory: true, ..GOOD })).0, Severity::Note);
        assert_eq!(judged(Ok(DiskReading { free_bytes: 500 << 20, ..GOOD })).0, Severity::Note);
        let slow = DiskReading { write: Duration::from_millis(80), ..GOOD };
        let (level, text) = judged(Ok(slow));
        assert!(level == Severity::Problem && text.contains("80ms"), "{text}");
        let (level, text) = judged(Ok(DiskReading { free_bytes: 1 << 20, ..slow }));
        assert!(level == Severity::Problem && text.contains("1.0 MiB free"), "{text}");
        let (level, text) = judged(Err(io::ErrorKind::PermissionDenied.into()));
        assert!(level == Severity::Problem && text.contains("permission denied"), "{text}");
    }

    #[test]
    fn a_disk_that_is_full_or_hangs_is_no_reason_to_leave_the_data_behind() {
        use io::ErrorKind::{QuotaExceeded, StorageFull, TimedOut};
        let errors = [StorageFull, QuotaExceeded, TimedOut].map(|kind| Err(kind.into()));
        for reading in errors.into_iter().chain([Ok(DiskReading { free_bytes: 0, ..GOOD })]) {
            let finding = judge(Path::new("/data"), reading);
            assert!(finding.level == Severity::Problem && !finding.fix.unwrap().contains("--data-dir"));
        }
    }

    #[test]
    fn a_directory_that_is_not_there_yet_is_measured_above_and_nothing_is_left() {
        let home = tempfile::tempdir().expect("a directory");
        let path = home.path().join("state/roundtable");
        assert_eq!(existing(&path), home.path());
        let reading = read(existing(&path)).expect("a disk");
        assert!(reading.free_bytes > 0 && reading.write > Duration::ZERO);
        assert_eq!(std::fs::read_dir(home.path()).expect("readable").count(), 0);
        assert!(read(&path).is_err());
    }
}
