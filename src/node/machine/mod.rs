//! How much memory this machine has, and how much of it a node uses by default.
//!
//! **Three nodes on one machine are safe**: each uses a quarter of the memory, most of it for data, the rest for
//! jobs. A process may be allowed less than the machine has: its control group, or any above it, may have a limit,
//! and a process that exceeds it is killed. So the smallest of these limits counts as the machine's memory.
//!
//! **A container is usually for one node.** Of a limit that it shares with no other process, a node uses up to twice as much.

pub(crate) mod ending;
pub(crate) mod reach;

use roundtable_client::{DEFAULT_JOB_MEMORY, MIN_JOB_MEMORY};
use roundtable_core::os::{self, Machine, MemoryLimit};
use roundtable_ring::MAX_WEIGHT;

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

impl Shares {
    pub(super) fn of(machine: &Machine) -> Self {
        shares(machine.total(), &machine.limits())
    }
}

/// Computes the shares from the machine's memory and what its control groups allow.
fn shares(machine: Option<u64>, limits: &[MemoryLimit]) -> Shares {
    let machine = machine.unwrap_or(UNKNOWN_MACHINE);
    let total = limits.iter().map(|limit| limit.bytes).fold(machine, u64::min);
    // Under load, data takes a quarter more than is counted.
    let fitting = |bytes: u64| (bytes.saturating_sub(BESIDE_DATA) / 5 * 4).max(bytes / KEPT);
    let alone = limits.iter().map(|MemoryLimit { bytes, is_shared }| {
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
pub fn id() -> Option<String> {
    os::machine_id().filter(|id| !id.is_empty() && id.len() <= MAX_ID_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;
    const GIB: u64 = 1 << 30;

    fn shared(bytes: u64) -> MemoryLimit {
        MemoryLimit { bytes, is_shared: true }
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

    #[test]
    fn a_node_uses_more_of_a_control_group_that_it_has_to_itself() {
        let alone =
            |bytes, is_shared| shares(Some(1_024_000_000), &[MemoryLimit { bytes, is_shared }]).kept_alone;
        assert_eq!(alone(200_000_000, false), 80_000_000);
        assert_eq!(alone(100_000_000, false), 20_000_000);
        assert_eq!(alone(200_000_000, true), 40_000_000);
        assert_eq!(alone(1_000_000_000, false), 204_800_000, "other containers share the machine");
    }
}
