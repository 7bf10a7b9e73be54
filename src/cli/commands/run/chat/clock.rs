//! The time of a message, as the user's clock shows it.

use std::sync::LazyLock;

use chrono::{DateTime, Datelike as _, FixedOffset, Timelike as _};

use roundtable_core::time::Clock;

/// The user's time zone when the chat began.
static ZONE: LazyLock<Option<FixedOffset>> = LazyLock::new(crate::os::time_zone);

/// The time that was this many milliseconds ago.
pub(super) fn ago(ms: u64) -> Option<String> {
    let now = Clock::unix_ms();
    shown(now.checked_sub(ms)?, now, *ZONE)
}

/// A Unix time, with its date unless that is today. Without a zone, in UTC.
fn shown(at_ms: u64, now_ms: u64, zone: Option<FixedOffset>) -> Option<String> {
    let offset = zone.or(FixedOffset::east_opt(0))?;
    let local = |ms: u64| Some(DateTime::from_timestamp_millis(ms.try_into().ok()?)?.with_timezone(&offset));
    let at = local(at_ms)?;
    let now = local(now_ms)?;
    let is_today = at.date_naive() == now.date_naive();
    let day = if is_today { String::new() } else { format!("{} {} ", at.weekday(), at.day()) };
    Some(format!("{day}{:02}:{:02}{}", at.hour(), at.minute(), if zone.is_some() { "" } else { " UTC" }))
}

#[cfg(test)]
#[test]
fn a_message_of_another_day_shows_that_day() {
    const HOUR: u64 = 3_600_000;
    let zone = "+0530".parse().ok();
    assert_eq!(shown(HOUR, 18 * HOUR, zone).as_deref(), Some("06:30"));
    assert_eq!(shown(HOUR, 19 * HOUR, zone).as_deref(), Some("Thu 1 06:30"));
    assert_eq!(shown(HOUR, 19 * HOUR, None).as_deref(), Some("01:00 UTC"));
}
