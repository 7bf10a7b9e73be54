//! Scores and ids as Redis writes and reads them.

use std::fmt;

use super::Score;

impl Score {
    /// `None`: it is no number, or beyond the range of one.
    pub fn parse(text: &[u8]) -> Option<Self> {
        let text = str::from_utf8(text).ok()?;
        let number: f64 = text.parse().ok()?;
        let has_digits = text.split(['e', 'E']).next()?.contains(|digit| ('1'..='9').contains(&digit));
        let is_lost = has_digits && (number.is_infinite() || number == 0.0);
        (!number.is_nan() && !is_lost).then(|| Self::of(number))
    }
}

impl fmt::Display for Score {
    /// The fewest digits that mean this number; with an exponent if they would need many zeros.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const MAX_INTEGER: f64 = 4_611_686_018_427_387_904.0;
        let number = self.number();
        if !number.is_finite() || (number.fract() == 0.0 && number.abs() <= MAX_INTEGER) {
            return write!(f, "{number:.0}");
        }
        let scientific = format!("{number:e}");
        let (digits, exponent) = scientific.split_once('e').unwrap_or((&scientific, "0"));
        let exponent: i32 = exponent.parse().unwrap_or(0);
        let count = digits.bytes().filter(u8::is_ascii_digit).map(|_| 1).sum::<i32>();
        let last_exponent = exponent + 1 - count;
        let is_plain =
            if last_exponent >= 0 { exponent < count + 7 } else { last_exponent > -7 || exponent.abs() < 4 };
        if is_plain { write!(f, "{number}") } else { write!(f, "{digits}e{exponent:+}") }
    }
}

/// The id of a stream's element.
pub fn id_text(id: u128) -> String {
    format!("{}-{}", id >> 64, id & u128::from(u64::MAX))
}

/// Reads [`id_text`]. One that has only milliseconds gets this `counter`.
pub fn parse_id(text: &[u8], counter: u64) -> Option<u128> {
    let text = str::from_utf8(text).ok()?;
    let (ms, counter) = match text.split_once('-') {
        Some((ms, counter)) => (ms, counter.parse().ok()?),
        None => (text, counter),
    };
    Some(u128::from(ms.parse::<u64>().ok()?) << 64 | u128::from(counter))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scores_are_written_as_by_redis_and_their_bytes_have_their_order() {
        let texts = "-inf -1e+30 -2.5 0 1e-7 0.001 0.30000000000000004 1 1735689600.123456 4000000000000000000 1e+20 inf";
        let scores: Vec<_> = texts.split(' ').map(|text| Score::parse(text.as_bytes()).unwrap()).collect();
        assert_eq!(scores.iter().map(Score::to_string).collect::<Vec<_>>().join(" "), texts);
        assert!(scores.is_sorted());
        for text in ["", "nan", " 1", "1e999", "1e-999", "x"] {
            assert_eq!(Score::parse(text.as_bytes()), None, "{text}");
        }
    }
}
