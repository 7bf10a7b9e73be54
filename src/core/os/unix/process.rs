//! What this process uses, and which signals it ignores.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

/// Whether the command line has `service` and `--program` on this system.
pub const HAS_SERVICE_AND_OFFERS: bool = true;

/// Whether this process ignores the signal with this number. Asking the kernel directly would need unsafe code.
pub fn is_ignored(number: i32) -> bool {
    let Ok(status) = std::fs::read_to_string("/proc/self/status") else {
        // A child inherits what is ignored, and a shell can't trap that.
        let script = format!("trap 'exit 1' {number}; kill -{number} $$; exit 0");
        let survives = std::process::Command::new("sh").args(["-c", &script]).output();
        return survives.is_ok_and(|output| output.status.success());
    };
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u128::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| mask & (1 << (number - 1)) != 0)
}

/// Whether a socket can't have a port because it is not free.
pub fn is_port_taken(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::AddrInUse
}

/// Fails if another program has this TCP port on a wider or a narrower address. Here the bind itself fails then.
pub fn check_overlap(_address: SocketAddr) -> io::Result<()> {
    Ok(())
}

/// The memory that this process occupies. Only Linux tells.
pub fn resident_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let kib: u64 = status.split_once("VmRSS:")?.1.split_whitespace().next()?.parse().ok()?;
    Some(kib * 1024)
}

/// The time that this process has run in user and in system mode. Only Linux tells, in ticks of 10 ms.
pub fn user_and_system_time() -> Option<[Duration; 2]> {
    let stat = std::fs::read_to_string("/proc/self/stat").ok()?;
    let mut ticks =
        stat.rsplit_once(')')?.1.split_whitespace().skip(11).map_while(|field| field.parse().ok());
    Some([ticks.next()?, ticks.next()?].map(|ticks: u64| Duration::from_millis(ticks * 10)))
}

/// The time that this process has run, for measurements.
pub fn process_time() -> Duration {
    clock_gettime(ClockId::ProcessCPUTime).try_into().unwrap_or_default()
}

/// The time that this thread has run, for measurements.
pub fn thread_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}
