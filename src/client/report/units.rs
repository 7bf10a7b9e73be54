//! Parses and formats durations, byte counts and other numbers.

use std::time::Duration;

use roundtable_core::id::PartitionId;
use roundtable_core::text::narrow;

/// The names of each unit of time, and its seconds. A month and a year have their average lengths, as in systemd.
const TIME_UNITS: [(&[&str], f64); 10] = [
    (&["ns", "nsec", "nanos"], 0.000_000_001),
    (&["us", "µs", "μs", "usec"], 0.000_001),
    (&["ms", "msec", "millis", "millisecond", "milliseconds"], 0.001),
    (&["s", "sec", "secs", "second", "seconds"], 1.0),
    (&["m", "min", "mins", "minute", "minutes"], 60.0),
    (&["h", "hr", "hrs", "hour", "hours"], 3_600.0),
    (&["d", "day", "days"], 86_400.0),
    (&["w", "wk", "wks", "week", "weeks"], 604_800.0),
    (&["month", "months"], 2_630_016.0),
    (&["y", "yr", "yrs", "year", "years"], 31_557_600.0),
];

/// Why a text is not accepted as a duration or a size.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AmountError {
    #[error("`{}` is not a duration: use for example 250ms, 5s, 2m, 1h30m or 7d", .0.escape_debug())]
    NotDuration(String),
    #[error("must be longer than zero")]
    ZeroDuration,
    #[error("`{}` is not a size: use for example 512MiB, 20GiB or 1TB", .0.escape_debug())]
    NotSize(String),
}

/// Parses `250ms`, `5s`, `30min`, `1.5h`, `7 days` and sums such as `1h30m`; a number alone is seconds. A number may be
/// written as any program prints a float, and the result is rounded to nanoseconds.
///
/// # Errors
/// If the text is not a duration.
pub fn parse_duration(text: &str) -> Result<Duration, AmountError> {
    sum_of_amounts(&plain(text)).ok_or_else(|| AmountError::NotDuration(text.to_owned()))
}

fn sum_of_amounts(text: &str) -> Option<Duration> {
    let mut sum = Duration::ZERO;
    let mut rest = text;
    loop {
        let is_first = rest.len() == text.len();
        let (number, unit);
        (number, rest) = split_while(rest, |it| it.is_ascii_digit() || ".eE+-".contains(it));
        (unit, rest) = split_while(rest, char::is_alphabetic);
        let unit = match unit {
            "" if is_first && rest.is_empty() => "s".to_owned(),
            // It means months in systemd, and minutes in `1H30M`.
            "M" if is_first && rest.is_empty() => return None,
            unit => unit.to_lowercase(),
        };
        let (_, seconds) = TIME_UNITS.iter().find(|(names, _)| names.contains(&unit.as_str()))?;
        let amount = Duration::try_from_secs_f64(number.parse::<f64>().ok()? * seconds).ok()?;
        sum = sum.checked_add(amount)?;
        if rest.is_empty() {
            return Some(sum);
        }
    }
}

/// The first characters that fit, and the text after them without its leading space.
fn split_while(text: &str, fits: fn(char) -> bool) -> (&str, &str) {
    let (first, rest) = text.split_at(text.find(|it| !fits(it)).unwrap_or(text.len()));
    (first, rest.trim_start())
}

/// An amount without wide characters, separators of digits, and surrounding space.
fn plain(text: &str) -> String {
    text.trim().chars().map(narrow).filter(|it| *it != '_').collect()
}

/// Parses a duration that must not be zero.
///
/// # Errors
/// If the text is not a duration, or is zero.
pub fn parse_positive_duration(text: &str) -> Result<Duration, AmountError> {
    match parse_duration(text)? {
        Duration::ZERO => Err(AmountError::ZeroDuration),
        duration => Ok(duration),
    }
}

/// Parses `512MiB`, `1.5 GiB`, `2Gi` and `2g` (powers of 1024) and `2GB` (powers of 1000), in capital or small letters;
/// a number alone is bytes.
///
/// # Errors
/// If the text is not a size.
pub fn parse_bytes(text: &str) -> Result<u64, AmountError> {
    let size = || {
        let text = plain(text).to_ascii_lowercase();
        let unit = text.trim_start_matches(|it: char| it.is_ascii_digit() || it == '.');
        let (number, unit) = (text.strip_suffix(unit)?, unit.trim_start());
        let scaled = (1..).zip(['k', 'm', 'g', 't', 'p']).find_map(|(power, letter)| {
            match unit.strip_prefix(letter)? {
                "" | "i" | "ib" => Some(1024_u128.pow(power)),
                "b" => Some(1000_u128.pow(power)),
                _ => None,
            }
        });
        let is_bytes = matches!(unit, "" | "b" | "byte" | "bytes") && !number.contains('.');
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        let digits: u128 = format!("{whole}{fraction}").parse().ok()?;
        let divisor = 10_u128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
        u64::try_from(digits.checked_mul(scaled.or(is_bytes.then_some(1))?)? / divisor).ok()
    };
    size().ok_or_else(|| AmountError::NotSize(text.to_owned()))
}

/// Formats a duration with at most three significant digits: `830us`, `12.4ms`, `5s`, `2m 5s`, `3h 20m`.
#[expect(
    clippy::cast_precision_loss,
    reason = "three digits are shown, and f64 is exact to 2^53 microseconds"
)]
pub fn duration(duration: Duration) -> String {
    let micros = duration.as_micros();
    let seconds = duration.as_secs();
    match micros {
        0..1_000 => format!("{micros}us"),
        1_000..1_000_000 => short(micros as f64 / 1_000.0, "ms"),
        1_000_000..60_000_000 => short(micros as f64 / 1_000_000.0, "s"),
        _ if seconds < 3_600 => two(seconds / 60, "m", seconds % 60, "s"),
        _ if seconds < 86_400 => two(seconds / 3_600, "h", seconds % 3_600 / 60, "m"),
        _ => two(seconds / 86_400, "d", seconds % 86_400 / 3_600, "h"),
    }
}

/// Formats a number of bytes: `812 B`, `4.0 KiB`, `1.5 MiB`.
#[expect(clippy::cast_precision_loss, reason = "two digits are shown")]
pub fn bytes(bytes: u64) -> String {
    const UNITS: [&str; 4] = ["KiB", "MiB", "GiB", "TiB"];
    if bytes < 1024 {
        return format!("{bytes} B");
    }
    let mut amount = bytes as f64 / 1024.0;
    let mut unit = 0;
    while amount >= 1024.0 && unit + 1 < UNITS.len() {
        amount /= 1024.0;
        unit += 1;
    }
    format!("{amount:.1} {}", UNITS[unit])
}

/// Formats a count in groups of three digits: `52,110`.
pub fn count(count: u64) -> String {
    let digits = count.to_string();
    let mut text = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Formats a number of partitions: `1 partition`, `64 partitions`.
pub fn partitions(count: usize) -> String {
    if count == 1 { "1 partition".to_owned() } else { format!("{count} partitions") }
}

/// Formats ascending partitions as ranges: `0-20, 40`.
pub fn ranges(partitions: &[PartitionId]) -> String {
    let mut spans: Vec<(u32, u32)> = Vec::new();
    for partition in partitions {
        match spans.last_mut() {
            Some((_, last)) if *last + 1 == partition.0 => *last = partition.0,
            _ => spans.push((partition.0, partition.0)),
        }
    }
    let spans = spans.iter().map(|(first, last)| match last - first {
        0 => first.to_string(),
        1 => format!("{first}, {last}"),
        _ => format!("{first}-{last}"),
    });
    spans.collect::<Vec<_>>().join(", ")
}

/// The first three items, and the number of the others: `a`, `b`, `c`, `2 more`.
pub fn first_few(mut items: impl ExactSizeIterator<Item = String>) -> Vec<String> {
    let mut few: Vec<String> = items.by_ref().take(3).collect();
    if items.len() > 0 {
        few.push(format!("{} more", items.len()));
    }
    few
}

fn short(amount: f64, unit: &str) -> String {
    let decimals = match amount {
        ..10.0 => 2,
        10.0..100.0 => 1,
        _ => 0,
    };
    let text = format!("{amount:.decimals$}");
    let text = if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { &text };
    format!("{text}{unit}")
}

fn two(large: u64, large_unit: &str, small: u64, small_unit: &str) -> String {
    if small == 0 {
        format!("{large}{large_unit}")
    } else {
        format!("{large}{large_unit} {small}{small_unit}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_in_every_unit() {
        for (text, millis) in [
            ("250ms", 250),
            ("5s", 5_000),
            ("5", 5_000),
            ("1.5s", 1_500),
            ("2m", 120_000),
            ("1h", 3_600_000),
            ("7d", 604_800_000),
            ("0s", 0),
            ("1h30m", 5_400_000),
            ("2m 5s", 125_000),
            ("30min", 1_800_000),
            ("1H", 3_600_000),
            ("1H30M", 5_400_000),
            (".5", 500),
            ("0.25s", 250),
            ("1_000ms", 1_000),
            ("1.5h", 5_400_000),
            ("7 days", 604_800_000),
            ("10 s\r", 10_000),
            ("2 weeks", 1_209_600_000),
            ("1y", 31_557_600_000),
            ("30m 1h", 5_400_000),
            ("3000µs", 3),
            ("５ｓ", 5_000),
        ] {
            assert_eq!(parse_duration(text), Ok(Duration::from_millis(millis)), "{text}");
        }
    }

    #[test]
    fn a_computed_duration_is_rounded_to_nanoseconds() {
        for (text, nanos) in [
            ("29.999823093414307", 29_999_823_093),
            ("3.33333333333333333333s", 3_333_333_333),
            ("30000.000000000004ms", 30_000_000_000),
            ("0.333333h", 1_199_998_800_000),
            ("0.001d", 86_400_000_000),
            ("5e-05", 50_000),
            ("1.2E+3ms", 1_200_000_000),
        ] {
            assert_eq!(parse_duration(text), Ok(Duration::from_nanos(nanos)), "{text}");
        }
    }

    proptest::proptest! {
        #[test]
        fn any_printed_float_is_a_number_of_seconds(seconds in 0.0..1e9_f64) {
            for text in [format!("{seconds}"), format!("{seconds:e}"), format!("{seconds:.30}s")] {
                proptest::prop_assert_eq!(parse_duration(&text), Ok(Duration::from_secs_f64(seconds)));
            }
        }
    }

    #[test]
    fn an_invalid_duration_is_refused_with_an_example() {
        for text in ["", "s", "1M", "1h30", "1 5s", "1,5h", "-1s", "1.2.3s", "99999999999999999999999d"] {
            let error = parse_duration(text).expect_err(text).to_string();
            assert!(error.contains("250ms"), "{error}");
        }
        for text in ["inf", "NaN", "1e999", "1e", "1h-30m", "5-10s", "5s,"] {
            assert!(parse_duration(text).is_err(), "{text}");
        }
        assert!(parse_positive_duration("0").is_err());
    }

    #[test]
    fn sizes_are_read_in_every_unit() {
        for (text, bytes) in [
            ("0", 0),
            ("12B", 12),
            ("3KB", 3000),
            ("2MiB", 2 << 20),
            ("20GiB", 20 << 30),
            ("2g", 2 << 30),
            ("2Gi", 2 << 30),
            ("512mb", 512_000_000),
            ("1.5 GiB", 3 << 29),
            ("1_000 B\r", 1000),
        ] {
            assert_eq!(parse_bytes(text), Ok(bytes), "{text}");
        }
        for text in ["", "GiB", "1.5", "1,5GiB", "1.2.3g", "1g 2m", "-1", "3 pounds", "99999999TiB"] {
            assert!(parse_bytes(text).expect_err(text).to_string().contains("20GiB"));
        }
    }

    #[test]
    fn durations_are_written_short() {
        for (micros, text) in [
            (0, "0us"),
            (830, "830us"),
            (12_400, "12.4ms"),
            (1_000, "1ms"),
            (999_000, "999ms"),
            (100_000, "100ms"),
            (5_000_000, "5s"),
            (125_000_000, "2m 5s"),
            (12_000_000_000, "3h 20m"),
            (172_800_000_000, "2d"),
        ] {
            assert_eq!(duration(Duration::from_micros(micros)), text);
            assert_eq!(parse_duration(text), Ok(Duration::from_micros(micros)));
        }
    }

    #[test]
    fn bytes_and_counts_are_written_for_people() {
        assert_eq!(bytes(812), "812 B");
        assert_eq!(bytes(4096), "4.0 KiB");
        assert_eq!(bytes(1_572_864), "1.5 MiB");
        assert_eq!(count(0), "0");
        assert_eq!(count(999), "999");
        assert_eq!(count(52_110), "52,110");
        assert_eq!(count(1_000_000), "1,000,000");
    }

    #[test]
    fn a_long_list_is_cut_short() {
        let few = |count| first_few((0..count).map(|number: u32| number.to_string())).join(", ");
        assert_eq!([few(0), few(3), few(5)], ["", "0, 1, 2", "0, 1, 2, 2 more"]);
    }

    #[test]
    fn partitions_are_written_as_ranges() {
        let ranges = |numbers: &[u32]| ranges(&numbers.iter().copied().map(PartitionId).collect::<Vec<_>>());
        assert_eq!(ranges(&[]), "");
        assert_eq!(ranges(&[7]), "7");
        assert_eq!(ranges(&[0, 1, 2, 4, 5, 9, 10, 11]), "0-2, 4, 5, 9-11");
        assert_eq!((partitions(1), partitions(64)), ("1 partition".to_owned(), "64 partitions".to_owned()));
    }
}
