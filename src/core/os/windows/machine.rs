//! The clock, the id and the memory of a machine with Windows.

use std::path::PathBuf;
use std::sync::LazyLock;

use winsafe::{HKEY, RegistryValue, co};

use crate::os::MemoryLimit;

/// The files in which systems keep the certificates that they trust. Windows keeps them in none.
pub const CERTIFICATE_FILES: &[&str] = &[];

/// Microseconds since the boot. Microsoft documents that the performance counter includes standby and hibernation;
/// `Instant` doesn't promise that.
pub fn micros_since_boot() -> u64 {
    const NEVER_FAILS: &str = "the performance counter never fails since Windows XP";
    static TICKS_PER_SECOND: LazyLock<u64> =
        LazyLock::new(|| winsafe::QueryPerformanceFrequency().expect(NEVER_FAILS).unsigned_abs());
    micros(winsafe::QueryPerformanceCounter().expect(NEVER_FAILS).unsigned_abs(), *TICKS_PER_SECOND)
}

fn micros(ticks: u64, ticks_per_second: u64) -> u64 {
    ticks / ticks_per_second * 1_000_000 + ticks % ticks_per_second * 1_000_000 / ticks_per_second
}

/// The id that the system gave this machine, if any. A copy of its image has the same.
pub fn machine_id() -> Option<String> {
    let key = Some(r"SOFTWARE\Microsoft\Cryptography");
    let name = Some("MachineGuid");
    // A program of 32 bits would see another key.
    match HKEY::LOCAL_MACHINE.RegGetValue(key, name, co::RRF::RT_REG_SZ | co::RRF::SUBKEY_WOW6464KEY) {
        Ok(RegistryValue::Sz(id)) => Some(id),
        _ => None,
    }
}

/// What the kernel drew when it booted. Windows draws nothing, and [`machine_id`] is no substitute: machines of one image
/// would count as one.
pub fn boot_id() -> Option<String> {
    None
}

/// The memory of this machine.
#[derive(Debug)]
pub struct Machine {
    total: Option<u64>,
}

impl Machine {
    /// The machine that this process runs on.
    pub fn this() -> Self {
        Self { total: winsafe::GlobalMemoryStatusEx().ok().map(|status| status.ullTotalPhys) }
    }

    /// Its memory in bytes, if the system tells.
    pub fn total(&self) -> Option<u64> {
        self.total
    }

    /// The known limits on this process. That of a job object is not among them.
    pub fn limits(&self) -> Vec<MemoryLimit> {
        Vec::new()
    }

    /// Where large temporary files belong, and whether that is in memory.
    pub fn temporary_directory(&self) -> (PathBuf, bool) {
        (std::env::temp_dir(), false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clock_does_not_overflow_in_a_century() {
        let seconds = 100 * 365 * 24 * 3600;
        for ticks_per_second in [10_000_000, 3_000_000_000] {
            let ticks = seconds * ticks_per_second + ticks_per_second / 4;
            assert_eq!(micros(ticks, ticks_per_second), seconds * 1_000_000 + 250_000);
        }
    }

    #[test]
    fn the_machine_has_an_id_but_its_boot_has_none() {
        assert_eq!(machine_id().unwrap().split('-').map(str::len).collect::<Vec<_>>(), [8, 4, 4, 4, 12]);
        assert_eq!(boot_id(), None);
    }
}
