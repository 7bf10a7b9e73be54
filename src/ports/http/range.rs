//! The header `Range`, as in RFC 9110, section 14.

use std::ops::Range;

/// The part of a body that a client asks for.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Wanted {
    All,
    /// At least one byte.
    Part(Range<u64>),
    /// It begins after the end.
    Beyond,
}

impl Wanted {
    /// A server may ignore the header, and so sends everything for a malformed one or for several ranges.
    pub(super) fn of(header: &str, length: u64) -> Self {
        match range(header, length) {
            None => Self::All,
            Some(range) if range.is_empty() => Self::Beyond,
            Some(range) => Self::Part(range),
        }
    }
}

fn range(header: &str, length: u64) -> Option<Range<u64>> {
    let (_, range) = header.split_once('=').filter(|(unit, _)| unit.eq_ignore_ascii_case("bytes"))?;
    Some(match range.trim().split_once('-')? {
        ("", count) => length.saturating_sub(count.parse().ok()?)..length,
        (first, "") => first.parse().ok()?..length,
        (first, last) => {
            let (first, last): (u64, u64) = (first.parse().ok()?, last.parse().ok()?);
            (first <= last).then_some(first..last.saturating_add(1).min(length))?
        }
    })
}

#[cfg(test)]
#[test]
fn a_range_is_cut_to_the_body() {
    for (header, wanted) in [
        ("bytes=0-0", Wanted::Part(0..1)),
        ("Bytes=10-", Wanted::Part(10..100)),
        ("bytes=90-18446744073709551615", Wanted::Part(90..100)),
        ("bytes=-10", Wanted::Part(90..100)),
        ("bytes=-1000", Wanted::Part(0..100)),
        ("bytes=100-", Wanted::Beyond),
        ("bytes=200-300", Wanted::Beyond),
        ("bytes=-0", Wanted::Beyond),
        ("bytes=5-4", Wanted::All),
        ("bytes=0-1,5-6", Wanted::All),
        ("bytes=-", Wanted::All),
        ("lines=0-1", Wanted::All),
    ] {
        assert_eq!(Wanted::of(header, 100), wanted, "{header}");
    }
}
