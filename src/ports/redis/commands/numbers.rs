//! Commands on values that are numbers.

use super::{Arguments, Command, ONE_KEY, Planned, not_an_integer, write};
use crate::redis::failure::answer_to;
use crate::redis::plan::{Plan, Update};
use crate::redis::reply::Reply;
use roundtable_state_machine::collection::Fault;
use roundtable_state_machine::logged::{Change, Kind};
use roundtable_state_machine::{Key, integer};

pub(super) const COMMANDS: &[Command] = &[
    write("incr", 2, ONE_KEY, |mut arguments| Ok(add(arguments.key(), 1))),
    write("decr", 2, ONE_KEY, |mut arguments| Ok(add(arguments.key(), -1))),
    write("incrby", 3, ONE_KEY, |mut arguments| Ok(add(arguments.key(), arguments.number()?))),
    write("decrby", 3, ONE_KEY, subtract),
    write("incrbyfloat", 3, ONE_KEY, add_decimal),
];

fn add(key: Key, by: i64) -> Plan {
    let update = Update::one(key, move |slot| {
        let value = slot.string()?.map_or(Some(0), integer).ok_or_else(not_an_integer)?;
        let sum = value.checked_add(by).ok_or_else(|| answer_to(Fault::Overflow, Kind::String))?;
        slot.replace(sum.to_string().into_bytes());
        Ok(Reply::Integer(sum))
    });
    Plan::Update(update.or(Change::Increment { by }))
}

fn subtract(mut arguments: Arguments) -> Planned {
    let key = arguments.key();
    let by = arguments.number()?;
    let by = by.checked_neg().ok_or_else(|| Reply::error("decrement would overflow"))?;
    Ok(add(key, by))
}

fn add_decimal(mut arguments: Arguments) -> Planned {
    let key = arguments.key();
    let by = arguments.word();
    Ok(Plan::one(key, move |slot| {
        let value = slot.string()?.map_or(Some(Number::ZERO), Number::read);
        let (value, by) = value.zip(Number::read(&by)).ok_or_else(not_a_float)?;
        let sum = value.plus(by).ok_or_else(infinite)?;
        slot.replace(sum.clone().into_bytes());
        Ok(Reply::bulk(sum))
    }))
}

pub(super) fn not_a_float() -> Reply {
    Reply::error("value is not a valid float")
}

pub(super) fn infinite() -> Reply {
    Reply::error("increment would produce NaN or Infinity")
}

/// Decimal places that a sum keeps, as in Redis.
const PLACES: u32 = 17;

/// A number with decimal places. Redis calculates with 80 bits; most sums of decimal numbers are exact then, but not
/// with the 64 bits that Rust has. So what fits is calculated as an integer.
#[derive(Debug, Clone, Copy)]
pub(super) struct Number {
    float: f64,
    /// Times 10^[`PLACES`], if it fits.
    exact: Option<i128>,
}

impl Number {
    pub(super) const ZERO: Self = Self { float: 0.0, exact: Some(0) };

    pub(super) fn read(text: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(text).ok()?;
        let float: f64 = text.parse().ok()?;
        (!float.is_nan()).then(|| Self { float, exact: exact(text) })
    }

    pub(super) fn is_finite(self) -> bool {
        self.float.is_finite()
    }

    /// The sum, as text without an exponent. `None`: it is infinite.
    pub(super) fn plus(self, other: Self) -> Option<String> {
        let exact = self.exact.zip(other.exact).and_then(|(one, other)| one.checked_add(other));
        if let Some(sum) = exact {
            let sign = if sum < 0 { "-" } else { "" };
            let sum = sum.unsigned_abs();
            let unit = 10_u128.pow(PLACES);
            let text = format!("{sign}{}.{:017}", sum / unit, sum % unit);
            return Some(text.trim_end_matches('0').trim_end_matches('.').to_owned());
        }
        let sum = self.float + other.float;
        sum.is_finite().then(|| sum.to_string())
    }
}

/// A decimal number without an exponent, times 10^[`PLACES`].
fn exact(text: &str) -> Option<i128> {
    let (sign, digits) = match text.strip_prefix('-') {
        Some(digits) => (-1, digits),
        None => (1, text.strip_prefix('+').unwrap_or(text)),
    };
    let (whole, places) = digits.split_once('.').unwrap_or((digits, ""));
    let all: String = [whole, places].concat();
    let missing = PLACES.checked_sub(u32::try_from(places.len()).ok()?)?;
    let is_decimal = all.bytes().all(|byte| byte.is_ascii_digit());
    let number: i128 = if is_decimal { all.parse().ok()? } else { return None };
    number.checked_mul(10_i128.pow(missing))?.checked_mul(sign)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decimal_sums_are_as_people_write_them() {
        for (one, other, sum) in [
            ("3.0", "0.1", "3.1"),
            ("0.1", "0.2", "0.3"),
            ("10.50", "0.1", "10.6"),
            ("5.0e3", "2.0e2", "5200"),
            ("1", "-1.1", "-0.1"),
            ("0.024390243902439025", "-0.024390243902439025", "0"),
            ("17179869184", "1.5", "17179869185.5"),
            ("1e30", "1", "1000000000000000000000000000000"),
            ("-0", "0", "0"),
            ("100", "0", "100"),
        ] {
            let read = |text: &str| Number::read(text.as_bytes()).unwrap();
            assert_eq!(read(one).plus(read(other)).unwrap(), sum, "{one} + {other}");
        }
        for text in ["", " 11", "11 ", "1\0", "x", "nan"] {
            assert!(Number::read(text.as_bytes()).is_none(), "{text:?}");
        }
        let infinite = Number::read(b"+inf").unwrap();
        assert_eq!(infinite.plus(Number::ZERO), None);
    }
}
