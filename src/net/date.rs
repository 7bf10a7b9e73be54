//! The date by which nodes do things at the same time, or in turns, without a message.

use std::sync::LazyLock;
use std::time::{Duration, Instant};

use roundtable_core::time::Clock;

/// Unix time that never jumps: the date at the first call, plus the time since then.
pub(crate) fn steady_date() -> Duration {
    static START: LazyLock<(Instant, Duration)> =
        LazyLock::new(|| (Instant::now(), Duration::from_millis(Clock::unix_ms())));
    let (start, date) = *START;
    date + start.elapsed()
}

/// Time until the next multiple of `period`.
pub(crate) fn until_next(date: Duration, period: Duration) -> Duration {
    let ahead = period.as_nanos() - date.as_nanos() % period.as_nanos();
    u64::try_from(ahead).map_or(period, Duration::from_nanos)
}
