//! The clock, the ids and the memory of a machine with Unix.

use std::fs;
use std::path::{Path, PathBuf};

use rustix::time::{ClockId, clock_gettime};

use crate::os::MemoryLimit;

/// Where systems keep the certificates that they trust: Debian and Alpine, Fedora, SUSE, macOS.
pub const CERTIFICATE_FILES: &[&str] = &[
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];
/// Executables that only start the process of a container and wait for it.
const INITS: [&str; 5] = ["tini", "tini-static", "docker-init", "dumb-init", "catatonit"];

/// Microseconds since the boot, with the time that the machine was suspended.
#[inline]
pub fn micros_since_boot() -> u64 {
    // Linux's monotonic clock stands still in suspend; macOS's and the BSDs' does not.
    #[cfg(any(target_os = "linux", target_os = "android"))]
    const COUNTS_SUSPEND: ClockId = ClockId::Boottime;
    #[cfg(not(any(target_os = "linux", target_os = "android")))]
    const COUNTS_SUSPEND: ClockId = ClockId::Monotonic;
    let time = clock_gettime(COUNTS_SUSPEND);
    time.tv_sec.unsigned_abs() * 1_000_000 + time.tv_nsec.unsigned_abs() / 1000
}

/// The id that the system gave this machine, if any. A copy of its image has the same.
pub fn machine_id() -> Option<String> {
    Some(fs::read_to_string("/etc/machine-id").ok()?.trim().to_owned())
}

/// What the kernel drew when it booted. Containers and namespaces share it with their host; unlike [`machine_id`], no
/// image has a copy of it.
pub fn boot_id() -> Option<String> {
    let text = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    Some(text.trim().to_owned()).filter(|id| !id.is_empty())
}

/// This machine, as described by its `/proc` files.
#[derive(Debug)]
pub struct Machine {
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
    /// The machine that this process runs on.
    pub fn this() -> Self {
        Self::at(Path::new("/"))
    }

    fn at(root: &Path) -> Self {
        let mounts = fs::read_to_string(root.join("proc/self/mountinfo")).unwrap_or_default();
        Self { root: root.to_owned(), mounts: mounts.lines().filter_map(Mount::parse).collect() }
    }

    /// Its memory in bytes, if the system tells.
    pub fn total(&self) -> Option<u64> {
        if cfg!(target_os = "macos") {
            return sysctl("hw.memsize")?.parse().ok();
        }
        let text = fs::read_to_string(self.root.join("proc/meminfo")).ok()?;
        let total = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
        total.trim().strip_suffix(" kB")?.parse::<u64>().ok()?.checked_mul(1024)
    }

    /// The limits of this process's control groups, of both versions, and of all above them.
    pub fn limits(&self) -> Vec<MemoryLimit> {
        let text = fs::read_to_string(self.root.join("proc/self/cgroup")).unwrap_or_default();
        let limits = text.lines().filter_map(|line| {
            let mut parts = line.splitn(3, ':').skip(1);
            self.limits_of(parts.next()?, Path::new(parts.next()?))
        });
        limits.flatten().collect()
    }

    fn limits_of(&self, controllers: &str, group: &Path) -> Option<Vec<MemoryLimit>> {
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
            Some(MemoryLimit { bytes, is_shared: self.has_others(directory) })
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

    /// Where large temporary files belong, and whether that is in memory. If the usual directory is in memory,
    /// `/var/tmp` is better.
    pub fn temporary_directory(&self) -> (PathBuf, bool) {
        let usual = std::env::temp_dir();
        let large = PathBuf::from("/var/tmp");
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

// macOS asks its kernel for the memory, and not these files.
#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use tempfile::TempDir;

    use super::*;

    fn shared(bytes: u64) -> MemoryLimit {
        MemoryLimit { bytes, is_shared: true }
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
        assert_eq!(found.total(), None);
        assert_eq!(found.limits(), [shared(9_223_372_036_854_771_712), shared(157_286_400)]);
    }

    #[test]
    fn a_control_group_is_shared_if_it_has_more_than_this_process_and_an_init() {
        let limits = |others: &str, below: &str| {
            let (found, _files) = machine(&[
                ("proc/self/mountinfo", "30 24 0:26 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw\n"),
                ("proc/self/cgroup", "0::/\n"),
                ("proc/0/comm", "docker-init\n"),
                ("sys/fs/cgroup/memory.max", "200000000"),
                ("sys/fs/cgroup/cgroup.procs", &format!("{}\n{others}", std::process::id())),
                ("sys/fs/cgroup/below/cgroup.procs", below),
            ]);
            found.limits()
        };
        let alone = MemoryLimit { bytes: 200_000_000, is_shared: false };
        assert_eq!(limits("", ""), [alone]);
        assert_eq!(limits("0\n", ""), [alone]);
        assert_eq!(limits("9999999\n", ""), [shared(alone.bytes)]);
        assert_eq!(limits("", "9999999\n"), [shared(alone.bytes)]);
    }

    #[test]
    fn files_in_memory_are_distinguished_from_files_on_disk() {
        let mounts = "1 0 8:1 / / rw - ext4 /dev/sda1 rw\n2 1 0:5 / /tmp rw - tmpfs tmpfs rw\n";
        let (found, _files) = machine(&[("proc/self/mountinfo", mounts)]);
        assert!(found.is_in_memory(Path::new("/tmp/roundtable-x")));
        assert!(!found.is_in_memory(Path::new("/var/tmp-x")));
    }
}
