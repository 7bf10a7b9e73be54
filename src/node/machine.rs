//! How much memory this machine has, and how much of it a node uses by default.
//!
//! **Three nodes on one machine are safe**: each uses a quarter of the memory, most of it for data, the rest for
//! jobs. A process may be allowed less than the machine has: its control group, or any above it, may have a limit,
//! and a process that exceeds it is killed. So the smallest of these limits counts as the machine's memory.
//!
//! **A container is usually for one node.** Of a limit that it shares with no other process, a node uses up to twice as much.

use std::fs;
use std::path::{Path, PathBuf};

use roundtable_client::jobs::{DEFAULT_JOB_MEMORY, MIN_JOB_MEMORY};
use roundtable_core::ring::MAX_WEIGHT;

/// The lowest memory limit that a node can have.
pub const MIN_MEMORY_LIMIT: u64 = 16 * 1024 * 1024;

/// The assumed memory of a machine that does not report it.
const UNKNOWN_MACHINE: u64 = 4 * 1024 * 1024 * 1024;
/// Least memory for what clients have not read yet.
const MIN_CLIENT_QUEUES: usize = 32 << 20;
/// Longest id of a machine; most have 32 digits.
const MAX_ID_BYTES: usize = 64;
/// A node's data uses at most this fraction (1/5) of the memory.
const KEPT: u64 = 5;
/// What a busy process needs beside its data: the binary, and the queues of its clients and of its disk.
const BESIDE_DATA: u64 = 100_000_000;
/// Executables that only start the process of a container and wait for it.
const INITS: [&str; 5] = ["tini", "tini-static", "docker-init", "dumb-init", "catatonit"];
/// Jobs use this fraction (1/20). So do dataset blocks, if temporary files are in memory.
const JOBS: u64 = 20;

/// A node's default share of the memory, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Shares {
    /// For keys and values with their overhead.
    pub(super) kept: u64,
    /// For keys and values, if the process does nothing but run this node.
    pub(super) kept_alone: u64,
    /// The most that its control groups leave for keys and values, whatever limit is configured.
    pub(super) container: u64,
    /// For jobs.
    pub(super) jobs: u64,
    /// For dataset blocks in files that are in memory.
    pub(super) blocks: u64,
}

/// The limit of a control group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Limit {
    bytes: u64,
    /// Whether it is for other processes as well.
    is_shared: bool,
}

/// Computes the shares from the machine's memory and what its control groups allow.
fn shares(machine: Option<u64>, limits: &[Limit]) -> Shares {
    let machine = machine.unwrap_or(UNKNOWN_MACHINE);
    let total = limits.iter().map(|limit| limit.bytes).fold(machine, u64::min);
    // Under load, data takes a quarter more than is counted.
    let fitting = |bytes: u64| (bytes.saturating_sub(BESIDE_DATA) / 5 * 4).max(bytes / KEPT);
    let alone = limits.iter().map(|Limit { bytes, is_shared }| {
        fitting(*bytes).min(if *is_shared { bytes / KEPT } else { bytes / KEPT * 2 })
    });
    Shares {
        kept: (total / KEPT).max(MIN_MEMORY_LIMIT),
        kept_alone: alone.fold(machine / KEPT, u64::min).max(MIN_MEMORY_LIMIT),
        container: limits
            .iter()
            .map(|limit| fitting(limit.bytes))
            .fold(u64::MAX, u64::min)
            .max(MIN_MEMORY_LIMIT),
        jobs: (total / JOBS).clamp(MIN_JOB_MEMORY, DEFAULT_JOB_MEMORY),
        blocks: total / JOBS,
    }
}

/// A node's weight on the ring by its memory limit: 1 for 16 MiB, and twice that for twice the memory. Rounded to
/// powers of two, with boundaries far from common memory sizes, so that machines of one size have one weight.
pub(super) fn weight(memory_limit: u64) -> u32 {
    // From 4/3 of a power of two on, round up.
    let units = memory_limit.saturating_add(memory_limit / 2) / MIN_MEMORY_LIMIT;
    1 << units.clamp(1, u64::from(MAX_WEIGHT)).ilog2()
}

/// The memory for what clients have requested and not read yet, in bytes: an eighth of the memory limit, but enough for
/// the largest values of a few clients.
pub(super) fn client_queues(memory_limit: u64) -> usize {
    usize::try_from(memory_limit / 8).unwrap_or(usize::MAX).max(MIN_CLIENT_QUEUES)
}

/// The id that the system gave this machine, if any.
#[doc(hidden)]
pub fn id() -> Option<String> {
    let text = fs::read_to_string("/etc/machine-id").ok()?;
    Some(text.trim().to_owned()).filter(|id| !id.is_empty() && id.len() <= MAX_ID_BYTES)
}

/// What the kernel drew when it booted. Containers and namespaces share it with their host; unlike [`id`], no image has
/// a copy of it.
pub(super) fn boot_id() -> Option<String> {
    let text = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    Some(text.trim().to_owned()).filter(|id| !id.is_empty())
}

/// This machine, as described by its `/proc` files.
#[derive(Debug)]
pub(super) struct Machine {
    /// The directory that contains `proc`; `/` except in tests.
    root: PathBuf,
    mounts: Vec<Mount>,
}

#[derive(Debug)]
struct Mount {
    /// The mounted part of the file system.
    from: PathBuf,
    at: PathBuf,
    kind: String,
    /// Options of the file system.
    options: String,
}

impl Mount {
    /// Parses a line of `mountinfo`; see `proc(5)`.
    fn parse(line: &str) -> Option<Self> {
        let (mount, system) = line.split_once(" - ")?;
        let mut mount = mount.split(' ').skip(3);
        let mut system = system.split(' ');
        Some(Self {
            from: mount.next()?.into(),
            at: mount.next()?.into(),
            kind: system.next()?.to_owned(),
            options: system.nth(1)?.to_owned(),
        })
    }
}

impl Machine {
    pub(super) fn this() -> Self {
        Self::at(Path::new("/"))
    }

    fn at(root: &Path) -> Self {
        let mounts = fs::read_to_string(root.join("proc/self/mountinfo")).unwrap_or_default();
        Self { root: root.to_owned(), mounts: mounts.lines().filter_map(Mount::parse).collect() }
    }

    /// A node's default shares on this machine.
    pub(super) fn shares(&self) -> Shares {
        shares(self.total(), &self.limits())
    }

    fn total(&self) -> Option<u64> {
        if cfg!(target_os = "macos") {
            return sysctl("hw.memsize")?.parse().ok();
        }
        let text = fs::read_to_string(self.root.join("proc/meminfo")).ok()?;
        let total = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
        total.trim().strip_suffix(" kB")?.parse::<u64>().ok()?.checked_mul(1024)
    }

    /// The limits of this process's control groups, of both versions, and of all above them.
    fn limits(&self) -> Vec<Limit> {
        let text = fs::read_to_string(self.root.join("proc/self/cgroup")).unwrap_or_default();
        let limits = text.lines().filter_map(|line| {
            let mut parts = line.splitn(3, ':').skip(1);
            self.limits_of(parts.next()?, Path::new(parts.next()?))
        });
        limits.flatten().collect()
    }

    fn limits_of(&self, controllers: &str, group: &Path) -> Option<Vec<Limit>> {
        let is_memory = |list: &str| list.split(',').any(|controller| controller == "memory");
        let mount = self.mounts.iter().find(|mount| match mount.kind.as_str() {
            "cgroup2" => controllers.is_empty(),
            "cgroup" => is_memory(controllers) && is_memory(&mount.options),
            _ => false,
        })?;
        let top = self.root.join(mount.at.strip_prefix("/").ok()?);
        // A container may have only its own part mounted.
        let below = group.strip_prefix(&mount.from).unwrap_or(Path::new(""));
        let directory = top.join(below);
        let up = directory.ancestors().take_while(|directory| directory.starts_with(&top));
        let limit = |directory: &Path| {
            let files =
                ["memory.max", "memory.high", "memory.limit_in_bytes"].map(|file| directory.join(file));
            // Without a limit, the file contains a word, or a number beyond all memory.
            let bytes =
                files.iter().filter_map(|file| fs::read_to_string(file).ok()?.trim().parse().ok()).min()?;
            Some(Limit { bytes, is_shared: self.has_others(directory) })
        };
        Some(up.filter_map(limit).collect())
    }

    /// Whether a control group, or one below it, may have other processes than this one and the init of its container.
    fn has_others(&self, group: &Path) -> bool {
        let (Ok(processes), Ok(below)) =
            (fs::read_to_string(group.join("cgroup.procs")), fs::read_dir(group))
        else {
            return true;
        };
        let is_init = |process: &str| {
            let name = fs::read_to_string(self.root.join("proc").join(process).join("comm"));
            name.is_ok_and(|name| INITS.contains(&name.trim()))
        };
        let mut below = below.flatten().filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
        processes.lines().any(|process| process.parse() != Ok(std::process::id()) && !is_init(process))
            || below.any(|entry| self.has_others(&entry.path()))
    }

    /// Where a node without a data directory stores dataset blocks, and whether that is in memory. If the usual
    /// directory is in memory, `/var/tmp` is better for large files.
    pub(super) fn block_directory(&self) -> (PathBuf, bool) {
        let (usual, large) = (std::env::temp_dir(), PathBuf::from("/var/tmp"));
        let is_chosen = std::env::var_os("TMPDIR").is_some();
        if self.is_in_memory(&usual) && !is_chosen && large.is_dir() && !self.is_in_memory(&large) {
            return (large, false);
        }
        let in_memory = self.is_in_memory(&usual);
        (usual, in_memory)
    }

    fn is_in_memory(&self, path: &Path) -> bool {
        let path = path.canonicalize().unwrap_or_else(|_| path.to_owned());
        let above = self.mounts.iter().filter(|mount| path.starts_with(&mount.at));
        // Of several mounts at one path, the last one is visible.
        let mount = above.max_by_key(|mount| mount.at.components().count());
        mount.is_some_and(|mount| matches!(mount.kind.as_str(), "tmpfs" | "ramfs"))
    }
}

/// A value of the kernel of macOS, which has no `/proc`.
fn sysctl(name: &str) -> Option<String> {
    let output = std::process::Command::new("/usr/sbin/sysctl").args(["-n", name]).output().ok()?;
    let text = String::from_utf8(output.stdout).ok().filter(|_| output.status.success())?;
    Some(text.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    const MIB: u64 = 1 << 20;
    const GIB: u64 = 1 << 30;

    fn shared(bytes: u64) -> Limit {
        Limit { bytes, is_shared: true }
    }

    #[test]
    fn three_nodes_leave_a_quarter_of_the_machine_free() {
        for machine in [4 * GIB, 8 * GIB, 16 * GIB, 24_105 * MIB, 512 * GIB] {
            let Shares { kept, jobs, .. } = shares(Some(machine), &[]);
            assert!(3 * (kept + jobs) <= machine / 4 * 3, "{machine}");
            assert!(kept >= machine / 6, "{machine}");
        }
    }

    #[test]
    fn the_smaller_of_the_machine_and_its_control_group_counts() {
        let small = shares(Some(150 * MIB), &[]);
        assert_eq!(small.kept, 30 * MIB);
        let contained = Shares { container: (150 * MIB - BESIDE_DATA) / 5 * 4, ..small };
        assert_eq!(shares(Some(16 * GIB), &[shared(150 * MIB)]), contained);
        assert_eq!(shares(None, &[shared(150 * MIB)]), contained);
        assert_eq!(Shares { container: u64::MAX, ..shares(Some(150 * MIB), &[shared(u64::MAX)]) }, small);
        assert_eq!(shares(Some(1), &[]).kept, MIN_MEMORY_LIMIT);
        assert_eq!(shares(None, &[]), shares(Some(UNKNOWN_MACHINE), &[]));
    }

    #[test]
    fn the_weight_doubles_with_the_limit_and_equal_machines_have_equal_weights() {
        for limit in [20 * MIB, 100 * MIB, 256 * MIB, GIB, 3 * GIB, 50 * GIB] {
            assert_eq!(weight(2 * limit), 2 * weight(limit), "{limit}");
        }
        assert_eq!((weight(0), weight(MIN_MEMORY_LIMIT), weight(u64::MAX)), (1, 1, MAX_WEIGHT));
        // What remains of 1 to 96 GiB after firmware and kernel have taken up to 8 %.
        for size in [1, 2, 4, 6, 8, 12, 16, 24, 32, 48, 64, 96] {
            let of_machine = |total: u64| weight(shares(Some(total), &[]).kept);
            assert_eq!(of_machine(size * GIB), of_machine(size * GIB / 100 * 92), "{size} GiB");
        }
    }

    /// A machine with these files, which exist as long as the directory.
    fn machine(files: &[(&str, &str)]) -> (Machine, TempDir) {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        (Machine::at(root.path()), root)
    }

    #[test]
    fn the_smallest_limit_on_the_way_up_is_found() {
        let mounts = "30 24 0:26 / /sys/fs/cgroup rw,nosuid shared:9 - cgroup2 cgroup2 rw,nsdelegate\n";
        let (found, _files) = machine(&[
            ("proc/meminfo", "MemTotal:       16384000 kB\nMemFree:  1 kB\n"),
            ("proc/self/mountinfo", mounts),
            ("proc/self/cgroup", "0::/user.slice/session.scope\n"),
            ("sys/fs/cgroup/user.slice/memory.max", "300000000\n"),
            ("sys/fs/cgroup/user.slice/memory.high", "max\n"),
            ("sys/fs/cgroup/user.slice/session.scope/memory.max", "max\n"),
        ]);
        assert_eq!((found.total(), found.limits()), (Some(16_384_000 * 1024), vec![shared(300_000_000)]));
    }

    #[test]
    fn the_limit_of_a_container_is_found_with_cgroups_v1() {
        let mounts = "31 30 0:27 /docker/1f /sys/fs/cgroup/cpu ro master:1 - cgroup cgroup rw,cpu\n\
                      36 30 0:33 /docker/1f /sys/fs/cgroup/memory ro master:2 - cgroup cgroup rw,memory\n\
                      42 30 0:39 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n";
        let (found, _files) = machine(&[
            ("proc/self/mountinfo", mounts),
            ("proc/self/cgroup", "5:cpu:/docker/1f\n4:memory:/docker/1f/node\n0::/\n"),
            ("sys/fs/cgroup/memory/memory.limit_in_bytes", "157286400\n"),
            ("sys/fs/cgroup/memory/node/memory.limit_in_bytes", "9223372036854771712\n"),
        ]);
        assert_eq!((found.total(), found.shares().kept), (None, 157_286_400 / KEPT));
    }

    #[test]
    fn a_node_uses_more_of_a_control_group_that_it_has_to_itself() {
        let alone = |limit: &str, others: &str, below: &str| {
            let (found, _files) = machine(&[
                ("proc/meminfo", "MemTotal: 1000000 kB\n"),
                ("proc/self/mountinfo", "30 24 0:26 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw\n"),
                ("proc/self/cgroup", "0::/\n"),
                ("proc/0/comm", "docker-init\n"),
                ("sys/fs/cgroup/memory.max", limit),
                ("sys/fs/cgroup/cgroup.procs", &format!("{}\n{others}", std::process::id())),
                ("sys/fs/cgroup/below/cgroup.procs", below),
            ]);
            found.shares().kept_alone
        };
        assert_eq!(alone("200000000", "", ""), 80_000_000);
        assert_eq!(alone("100000000", "", ""), 20_000_000);
        assert_eq!(alone("200000000", "0\n", ""), 80_000_000);
        assert_eq!(alone("200000000", "9999999\n", ""), 40_000_000);
        assert_eq!(alone("200000000", "", "9999999\n"), 40_000_000);
        assert_eq!(alone("1000000000", "", ""), 204_800_000, "other containers share the machine");
    }

    #[test]
    fn files_in_memory_are_distinguished_from_files_on_disk() {
        let mounts = "1 0 8:1 / / rw - ext4 /dev/sda1 rw\n2 1 0:5 / /tmp rw - tmpfs tmpfs rw\n";
        let (found, _files) = machine(&[("proc/self/mountinfo", mounts)]);
        assert!(found.is_in_memory(Path::new("/tmp/roundtable-x")));
        assert!(!found.is_in_memory(Path::new("/var/tmp-x")));
    }
}
