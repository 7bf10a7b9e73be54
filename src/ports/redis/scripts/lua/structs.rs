//! The library `struct`: numbers and texts as the bytes of a structure in C.

use mlua::{Lua, LuaString, MultiValue, Table, Value};

use super::{define, fits, text_of};

/// Longest integer, in bytes.
const MAX_INTEGER_BYTES: usize = 32;
/// Most values that a function returns: a little below Lua's limit.
const MAX_RESULTS: usize = 7900;

pub(super) fn library(lua: &Lua) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    define(lua, &table, "pack", |lua, (format, values): (LuaString, MultiValue)| {
        let bytes = pack(lua, &format.as_bytes(), values)?;
        lua.create_string(bytes).map_err(|error| text_of(&error))
    })?;
    define(lua, &table, "unpack", |lua, (format, bytes, from): (LuaString, LuaString, Option<i64>)| {
        let from = usize::try_from(from.unwrap_or(1)).ok().and_then(|from| from.checked_sub(1));
        let from = from.ok_or("bad argument #3 to 'unpack' (offset must be 1 or greater)")?;
        unpack(lua, &format.as_bytes(), &bytes.as_bytes(), from)
    })?;
    define(lua, &table, "size", |_, format: LuaString| size(&format.as_bytes()))?;
    Ok(table)
}

/// What a letter of a format stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Field {
    Integer {
        is_signed: bool,
    },
    Float,
    Padding,
    /// With a length of 0: as long as the text is, or as the number before it says.
    Text,
    /// A text that ends with a zero.
    Terminated,
}

/// The rest of a format, and what it has set so far.
struct Format<'a> {
    rest: &'a [u8],
    is_big_endian: bool,
    alignment: usize,
}

impl<'a> Format<'a> {
    fn new(text: &'a [u8]) -> Self {
        let rest = text.split(|byte| *byte == 0).next().unwrap_or_default();
        Self { rest, is_big_endian: false, alignment: 1 }
    }

    fn number(&mut self, default: usize) -> Result<usize, String> {
        let (digits, rest) =
            self.rest.split_at(self.rest.iter().take_while(|it| it.is_ascii_digit()).count());
        self.rest = rest;
        if digits.is_empty() {
            return Ok(default);
        }
        let number = std::str::from_utf8(digits).ok().and_then(|digits| digits.parse::<i32>().ok());
        number.and_then(|number| usize::try_from(number).ok()).ok_or("integral size overflow".to_owned())
    }

    /// The next field, its length, and where it begins if the one before it ends `at` this position.
    fn next(&mut self, at: usize) -> Result<Option<(Field, usize, usize)>, String> {
        while let Some((letter, rest)) = self.rest.split_first() {
            self.rest = rest;
            let integer = Field::Integer { is_signed: letter.is_ascii_lowercase() };
            let (field, length) = match letter {
                b'b' | b'B' => (integer, 1),
                b'h' | b'H' => (integer, 2),
                b'l' | b'L' | b'T' => (integer, 8),
                b'i' | b'I' => match self.number(4)? {
                    length @ ..=MAX_INTEGER_BYTES => (integer, length),
                    length => {
                        return Err(format!(
                            "integral size {length} is larger than limit of {MAX_INTEGER_BYTES}"
                        ));
                    }
                },
                b'f' => (Field::Float, 4),
                b'd' => (Field::Float, 8),
                b'x' => (Field::Padding, 1),
                b'c' => return Ok(Some((Field::Text, self.number(1)?, at))),
                b's' => (Field::Terminated, 0),
                other => {
                    self.set(*other)?;
                    continue;
                }
            };
            let mask = length.clamp(1, self.alignment) - 1;
            return Ok(Some((field, length, at + ((mask + 1 - (at & mask)) & mask))));
        }
        Ok(None)
    }

    fn set(&mut self, letter: u8) -> Result<(), String> {
        match letter {
            b' ' => {}
            b'>' | b'<' => self.is_big_endian = letter == b'>',
            b'!' => match self.number(8)? {
                alignment if alignment.is_power_of_two() => self.alignment = alignment,
                alignment => return Err(format!("alignment {alignment} is not a power of 2")),
            },
            other => return Err(format!("bad argument #1 (invalid format option '{}')", char::from(other))),
        }
        Ok(())
    }

    /// Turns the bytes of a number from the lowest first into the order of the format, or back.
    fn order(&self, bytes: &mut [u8]) {
        if self.is_big_endian {
            bytes.reverse();
        }
    }
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "numbers are cut as in C")]
fn pack(lua: &Lua, format: &[u8], values: MultiValue) -> Result<Vec<u8>, String> {
    let mut format = Format::new(format);
    let mut values = (2..).zip(values);
    let mut bytes = Vec::new();
    while let Some((field, length, start)) = format.next(bytes.len())? {
        fits(lua, start + length)?;
        bytes.resize(start, 0);
        if field == Field::Padding {
            bytes.push(0);
            continue;
        }
        let (position, value) = values.next().ok_or("bad argument to 'pack' (value expected)")?;
        let wrong = |why: &str| format!("bad argument #{position} to 'pack' ({why})");
        if matches!(field, Field::Text | Field::Terminated) {
            let text = lua.coerce_string(value).ok().flatten().ok_or_else(|| wrong("string expected"))?;
            let text = text.as_bytes();
            let text = if length == 0 {
                &text
            } else {
                text.get(..length).ok_or_else(|| wrong("string too short"))?
            };
            fits(lua, start + text.len())?;
            bytes.extend_from_slice(text);
            bytes.extend((field == Field::Terminated).then_some(0));
            continue;
        }
        let number = lua.coerce_number(value).ok().flatten().ok_or_else(|| wrong("number expected"))?;
        let bits = match field {
            Field::Float if length == 4 => u64::from((number as f32).to_bits()),
            Field::Float => number.to_bits(),
            _ if number < 0.0 => (number as i64).cast_unsigned(),
            _ => number as u64,
        };
        bytes.extend(bits.to_le_bytes().into_iter().chain(std::iter::repeat(0)).take(length));
        format.order(&mut bytes[start..]);
    }
    Ok(bytes)
}

/// The values from a position on. The last result says where the next field would begin.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "numbers are cut as in C")]
#[expect(clippy::cast_precision_loss, reason = "all numbers of Lua are floating-point numbers")]
fn unpack(lua: &Lua, format: &[u8], bytes: &[u8], mut at: usize) -> Result<MultiValue, String> {
    let mut format = Format::new(format);
    let mut values = MultiValue::new();
    let string = |text: &[u8]| lua.create_string(text).map(Value::String).map_err(|error| text_of(&error));
    while let Some((field, mut length, start)) = format.next(at)? {
        let too_short = "bad argument #2 to 'unpack' (data string too short)";
        let rest = bytes.get(start..).ok_or(too_short)?;
        if field == Field::Terminated {
            length = memchr::memchr(0, rest).ok_or("unfinished string in data")? + 1;
        } else if (field, length) == (Field::Text, 0) {
            let before = values.pop_back().and_then(|value| lua.coerce_number(value).ok().flatten());
            length = before.ok_or("format 'c0' needs a previous size")? as usize;
        }
        let own = rest.get(..length).ok_or(too_short)?;
        at = start + length;
        let bits = || {
            let mut own = own.to_vec();
            format.order(&mut own);
            own.iter().rev().fold(0_u64, |bits, byte| bits << 8 | u64::from(*byte))
        };
        if values.len() == MAX_RESULTS {
            return Err("too many results to unpack".to_owned());
        }
        values.push_back(match field {
            Field::Padding => continue,
            Field::Text => string(own)?,
            Field::Terminated => string(&own[..length - 1])?,
            Field::Float if length == 4 => Value::Number(f32::from_bits(bits() as u32).into()),
            Field::Float => Value::Number(f64::from_bits(bits())),
            Field::Integer { is_signed: false } => Value::Number(bits() as f64),
            Field::Integer { is_signed: true } => {
                let unused = 64 - 8 * length.clamp(1, 8);
                Value::Number(((bits() << unused).cast_signed() >> unused) as f64)
            }
        });
    }
    values.push_back(Value::Number(at as f64 + 1.0));
    Ok(values)
}

fn size(format: &[u8]) -> Result<usize, String> {
    let mut format = Format::new(format);
    let mut at = 0;
    while let Some((field, length, start)) = format.next(at)? {
        if field == Field::Terminated || (field, length) == (Field::Text, 0) {
            return Err("bad argument #1 to 'size' (options 'c0' - 's' have undefined sizes)".to_owned());
        }
        at = start + length;
    }
    Ok(at)
}
