//! The time of a message, as the user's clock shows it.

use chrono::{DateTime, Datelike as _, Local, TimeZone, Timelike as _};

use roundtable_core::time::Clock;

/// The time that was this many milliseconds ago.
pub(super) fn ago(ms: u64) -> Option<String> {
    let now = Clock::unix_ms();
    shown(now.checked_sub(ms)?, now, &Local)
}

/// A Unix time, with its date unless that is today.
fn shown(at_ms: u64, now_ms: u64, zone: &impl TimeZone) -> Option<String> {
    let local = |ms: u64| Some(DateTime::from_timestamp_millis(ms.try_into().ok()?)?.with_timezone(zone));
    let at = local(at_ms)?;
    let now = local(now_ms)?;
    let is_today = at.date_naive() == now.date_naive();
    let day = if is_today { String::new() } else { format!("{} {} ", at.weekday(), at.day()) };
    Some(format!("{day}{:02}:{:02}", at.hour(), at.minute()))
}

#[cfg(test)]
#[test]
fn a_message_of_another_day_shows_that_day() {
    const HOUR: u64 = 3_600_000;
    let zone: &chrono::FixedOffset = &"+0530".parse().unwrap();
    assert_eq!(shown(HOUR, 18 * HOUR, zone).as_deref(), Some("06:30"));
    assert_eq!(shown(HOUR, 19 * HOUR, zone).as_deref(), Some("Thu 1 06:30"));
}
