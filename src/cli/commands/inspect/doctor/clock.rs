//! Whether the wall clock is right. Nodes need it only for `recover`, people need it to compare logs.

use std::process::Stdio;
use std::time::Duration;

use tokio::process::Command;

use super::Finding;
use crate::os::words::SYNCHRONISE_CLOCK;
use roundtable_client::report::units;
use roundtable_core::time::{Clock, Timestamp};

/// The beginning of 2025 in Unix time: no clock that was ever set is before it.
const EARLIEST_MS: u64 = 1_735_689_600_000;
/// A clock that is being synchronised is slowed down or sped up, by less than this within the seconds of a check.
const MAX_SLEW: Duration = Duration::from_millis(50);
/// Limit for the answer of the system.
const ANSWER_LIMIT: Duration = Duration::from_secs(1);

/// What two clocks show at the same time.
#[derive(Debug, Clone, Copy)]
pub(super) struct ClockReading {
    wall_ms: u64,
    /// The clock that never jumps.
    steady: Timestamp,
}

pub(super) fn now() -> ClockReading {
    ClockReading { wall_ms: Clock::unix_ms(), steady: Clock.now() }
}

/// Whether the system keeps the wall clock synchronised; `None`: it does not say.
pub(super) async fn synchronised() -> Option<bool> {
    let mut command = Command::new("timedatectl");
    command.args(["show", "--property=NTPSynchronized", "--value"]).stdin(Stdio::null()).kill_on_drop(true);
    let answer = tokio::time::timeout(ANSWER_LIMIT, command.output()).await.ok()?.ok()?;
    match answer.stdout.trim_ascii() {
        b"yes" => Some(true),
        b"no" => Some(false),
        _ => None,
    }
}

/// Judges the clock by how it went on between two readings.
pub(super) fn judge(start: ClockReading, end: ClockReading, synchronised: Option<bool>) -> Finding {
    let passed = end.steady.since(start.steady);
    let shown = Duration::from_millis(end.wall_ms.saturating_sub(start.wall_ms));
    // Each reading may have lost up to a millisecond.
    let jump = shown.abs_diff(passed);
    if end.wall_ms < EARLIEST_MS {
        return Finding::problem(
            "clock",
            "it shows a time before 2025",
            format!("set it, for example with `{SYNCHRONISE_CLOCK}`: `roundtable recover` needs the date"),
        );
    }
    if jump > MAX_SLEW || end.wall_ms < start.wall_ms {
        return Finding::note(
            "clock",
            format!("it jumped by about {} during this check", units::duration(jump)),
            "nodes don't need it, but times in logs are wrong: see that only one program sets the clock",
        );
    }
    match synchronised {
        Some(true) => Finding::ok("clock", "synchronised"),
        Some(false) => Finding::note(
            "clock",
            "not synchronised",
            format!("nodes don't need it; to compare logs of several machines, run `{SYNCHRONISE_CLOCK}`"),
        ),
        None => Finding::ok("clock", "steady; the system doesn't say whether it is synchronised"),
    }
}

#[cfg(test)]
mod tests {
    use super::super::Severity;
    use super::*;

    const TODAY_MS: u64 = 1_790_000_000_000;

    fn reading(wall_ms: u64, steady_ms: u64) -> ClockReading {
        ClockReading { wall_ms, steady: Timestamp::from_micros(steady_ms * 1000) }
    }

    #[test]
    fn a_clock_that_goes_on_as_time_does_is_good() {
        let (start, end) = (reading(TODAY_MS, 10), reading(TODAY_MS + 1_501, 1_510));
        assert_eq!(judge(start, end, Some(true)).level, Severity::Ok);
        assert_eq!(judge(start, end, None).level, Severity::Ok);
        assert_eq!(judge(start, end, Some(false)).level, Severity::Note);
    }

    #[test]
    fn a_jump_is_seen_in_both_directions() {
        for wall_ms in [TODAY_MS + 4_500, TODAY_MS - 1_500] {
            let finding = judge(reading(TODAY_MS, 10), reading(wall_ms, 1_510), Some(true));
            assert!(finding.text.contains("jumped"), "{finding:?}");
        }
    }

    #[test]
    fn a_clock_that_was_never_set_is_a_problem() {
        assert_eq!(judge(reading(5_000, 5_000), reading(6_000, 6_000), None).level, Severity::Problem);
    }
}
