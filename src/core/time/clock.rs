//! The only code that reads a clock.

use super::Timestamp;

/// What the clock shows at the boot: a year, in microseconds. Gossip tells of events before that, such as a member's death.
const AT_BOOT: u64 = 365 * 24 * 3600 * 1_000_000;

/// This machine's clock: never goes back, and counts the time that the machine was suspended.
#[derive(Debug, Clone, Copy, Default)]
pub struct Clock;

impl Clock {
    /// The wall clock, in milliseconds since 1970. It may jump: use it only where no other clock will do.
    pub fn unix_ms() -> u64 {
        Self::unix_us() / 1000
    }

    /// [`Clock::unix_ms`] in microseconds.
    #[expect(
        clippy::disallowed_methods,
        reason = "versions after a recovery must exceed those of an unknown earlier one"
    )]
    pub fn unix_us() -> u64 {
        let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
        u64::try_from(since.as_micros()).unwrap_or(u64::MAX)
    }

    /// The present time.
    pub fn now(self) -> Timestamp {
        Timestamp::from_micros(AT_BOOT + crate::os::micros_since_boot())
    }
}

#[cfg(test)]
#[test]
fn a_time_before_the_boot_keeps_its_age() {
    let (now, age) = (Clock.now(), std::time::Duration::from_hours(300 * 24));
    assert_eq!(now.since(now - age), age);
}
