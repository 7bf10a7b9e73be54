//! The date by which nodes do things at the same time, or in turns, without a message.

use std::sync::LazyLock;
use std::time::Duration;

use roundtable_core::time::{Clock, Timestamp};

/// Unix time that never jumps: the date at the first call, plus the time since then.
pub(crate) fn steady_date() -> Duration {
    static START: LazyLock<(Timestamp, Duration)> =
        LazyLock::new(|| (Clock.now(), Duration::from_millis(Clock::unix_ms())));
    let (start, date) = *START;
    date + Clock.now().since(start)
}

/// Time until the next multiple of `period`.
pub(crate) fn until_next(date: Duration, period: Duration) -> Duration {
    let ahead = period.as_nanos() - date.as_nanos() % period.as_nanos();
    u64::try_from(ahead).map_or(period, Duration::from_nanos)
}
