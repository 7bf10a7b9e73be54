//! How many seeds a test goes through.

use std::ops::Range;

/// The seeds for a randomised test: only n with `ROUNDTABLE_SEED=n`, the first n with `ROUNDTABLE_SEEDS=n`, and
/// otherwise the first `few`.
pub fn seeds(few: u64) -> Range<u64> {
    let number = |name: &str| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    match number("ROUNDTABLE_SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..number("ROUNDTABLE_SEEDS").unwrap_or(few),
    }
}
