//! What stands around the digits of a cell: a sign, brackets, a currency, a percent sign and an exponent.

use super::number::{digits, exponent, signed};

/// Most digits of an exponent in a cell.
const MAX_EXPONENT_DIGITS: usize = 3;

/// Each currency as it is written, and the character that stands for it in a [`Keying`](super::Keying). Japanese and
/// Korean code pages have their currency in the place of the backslash.
#[rustfmt::skip]
const CURRENCIES: [(&str, char); 27] = [
    ("R$", 'R'), ("US$", '$'), ("$", '$'), ("USD", '$'), ("€", '€'), ("EUR", '€'), ("£", '£'), ("GBP", '£'),
    ("¥", '¥'), ("￥", '￥'), ("\\", '\\'), ("元", '元'), ("円", '円'), ("₹", '₹'), ("₽", '₽'), ("₩", '₩'),
    ("₺", '₺'), ("₪", '₪'), ("₴", '₴'), ("฿", '฿'), ("₫", '₫'), ("kr", 'k'), ("kr.", 'k'), ("zł", 'z'),
    ("Kč", 'K'), ("Ft", 'F'), ("CHF", 'C'),
];

/// A cell without what stands around its digits.
#[derive(Default)]
pub(super) struct Amount<'a> {
    pub(super) is_negative: bool,
    mantissa: &'a [u8],
    pub(super) exponent: Option<i64>,
    pub(super) is_percent: bool,
    pub(super) currency: Option<char>,
}

/// A currency as it is written.
pub(super) fn currency_name(currency: char) -> String {
    let word = CURRENCIES.iter().find(|(_, sign)| *sign == currency && sign.is_ascii_alphabetic());
    word.map_or_else(|| currency.to_string(), |(name, _)| (*name).to_owned())
}

impl<'a> Amount<'a> {
    pub(super) fn of(cell: &'a [u8]) -> Option<Self> {
        let mut amount = Self::default();
        let mut text = cell.trim_ascii();
        let mut has_sign = false;
        // Signs stand inside or outside of the currency: `-$5`, `$(5)`, `5- €`.
        while !(text.first()?.is_ascii_digit() && text.last()?.is_ascii_digit()) {
            let sign = match text {
                // Accounting formats write 0 as a dash with a currency, or with spaces on both sides.
                b"-" if amount.currency.is_some() || matches!(cell, [b' ', .., b' ']) => {
                    return Some(Self { mantissa: b"0", ..amount });
                }
                // A dash after the decimal mark means no cents.
                [.., b'0'..=b'9', b'.' | b',', b'-'] => {
                    text = &text[..text.len() - 1];
                    continue;
                }
                [b'(', rest @ .., b')'] | [b'-', rest @ ..] | [rest @ .., b'-'] => Some((true, rest)),
                [b'+', rest @ ..] => Some((false, rest)),
                _ => None,
            };
            let rest;
            if amount.currency.is_none()
                && let Some((currency, without)) = without_currency(text)
            {
                amount.currency = Some(currency);
                rest = without;
            } else if let Some(sign) = sign.filter(|_| !has_sign) {
                (amount.is_negative, rest) = sign;
                has_sign = true;
            } else if let Some(without) = text.strip_suffix(b"%").filter(|_| !amount.is_percent) {
                amount.is_percent = true;
                rest = without;
            } else {
                break;
            }
            text = rest.trim_ascii();
        }
        let Some(at) = text.iter().position(|byte| matches!(byte, b'e' | b'E')) else {
            return Some(Self { mantissa: text, ..amount });
        };
        let (power, rest) = digits(signed(&text[at + 1..]).1);
        let is_exponent = (1..=MAX_EXPONENT_DIGITS).contains(&power.len()) && rest.is_empty();
        is_exponent.then(|| Self {
            mantissa: &text[..at],
            exponent: Some(exponent(&text[at + 1..])),
            ..amount
        })
    }

    /// What stands before and after this decimal mark, if the cell is a number with it.
    pub(super) fn with(&self, mark: u8) -> Option<(&'a [u8], &'a [u8])> {
        let at = self.mantissa.iter().position(|byte| *byte == mark).unwrap_or(self.mantissa.len());
        let whole = &self.mantissa[..at];
        let fraction = self.mantissa.get(at + 1..).unwrap_or_default();
        let is_whole = match digits(whole) {
            (first, []) => !first.is_empty() || !fraction.is_empty(),
            (first @ [b'1'..=b'9', ..], [between @ (b'.' | b',' | b' ' | b'\'' | b'_'), rest @ ..]) => {
                // In India, all groups but the last have two digits.
                let mut groups = rest.rsplit(|byte| byte == between).enumerate();
                let is_group = |(at, group): (usize, &[u8])| {
                    (group.len() == 3 || at > 0 && group.len() == 2) && digits(group).1.is_empty()
                };
                first.len() <= 3 && self.exponent.is_none() && groups.all(is_group)
            }
            _ => false,
        };
        (is_whole && digits(fraction).1.is_empty()).then_some((whole, fraction))
    }
}

/// The longest currency at either end of a text, and the rest.
fn without_currency(text: &[u8]) -> Option<(char, &[u8])> {
    let found = CURRENCIES.iter().filter_map(|(name, sign)| {
        Some((*sign, text.strip_prefix(name.as_bytes()).or_else(|| text.strip_suffix(name.as_bytes()))?))
    });
    found.min_by_key(|(_, rest)| rest.len())
}
