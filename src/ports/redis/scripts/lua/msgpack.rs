//! The library `cmsgpack`: values in the format of <https://msgpack.org>.

use mlua::{Lua, LuaString, MultiValue, Table, Value};

use super::{check_stop, define, fits, text_of};

/// Tables within tables that are written; deeper ones become nil, also where a table contains itself.
const MAX_WRITTEN_DEPTH: usize = 16;
/// Tables within tables that are read.
const MAX_READ_DEPTH: usize = 1000;
/// Most values that a function returns: a little below Lua's limit.
const MAX_RESULTS: usize = 7900;

pub(super) fn library(lua: &Lua) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    let pack = |lua: &Lua, values: MultiValue| {
        if values.is_empty() {
            return Err("bad argument #0 to 'pack' (MessagePack pack needs input.)".to_owned());
        }
        let mut text = Vec::new();
        values.iter().try_for_each(|value| write(lua, &mut text, value, 0))?;
        lua.create_string(text).map_err(|error| text_of(&error))
    };
    define(lua, &table, "pack", pack)?;
    let unpack = |lua: &Lua, text: LuaString| Ok(read_some(lua, &text.as_bytes(), 0, usize::MAX)?.0);
    define(lua, &table, "unpack", unpack)?;
    define(lua, &table, "unpack_one", |lua, (text, from): (LuaString, Option<usize>)| {
        unpack_some(lua, &text, 1, from)
    })?;
    define(lua, &table, "unpack_limit", |lua, (text, most, from): (LuaString, usize, Option<usize>)| {
        unpack_some(lua, &text, most, from)
    })?;
    Ok(table)
}

/// Reads some values. The first result is where the next one begins, or -1 at the end.
fn unpack_some(lua: &Lua, text: &LuaString, most: usize, from: Option<usize>) -> Result<MultiValue, String> {
    let (mut values, next) = read_some(lua, &text.as_bytes(), from.unwrap_or(0), most)?;
    let next = if next < text.as_bytes().len() { i64::try_from(next).unwrap_or(-1) } else { -1 };
    values.push_front(Value::Integer(next));
    Ok(values)
}

/// A mark with the length or number that follows it in the fewest bytes; `marks` are those for 1, 2, 4 and 8 bytes.
fn write_number(text: &mut Vec<u8>, marks: [Option<u8>; 4], number: u64) {
    let bytes = number.to_be_bytes();
    let zeros = number.leading_zeros() as usize / 8;
    for (mark, length) in marks.into_iter().zip([1, 2, 4, 8]) {
        if let Some(mark) = mark
            && 8 - zeros <= length
        {
            text.push(mark);
            return text.extend_from_slice(&bytes[8 - length..]);
        }
    }
}

fn write_integer(text: &mut Vec<u8>, number: i64) {
    if let Ok(number) = u64::try_from(number) {
        return match u8::try_from(number) {
            Ok(short @ ..=127) => text.push(short),
            _ => write_number(text, [Some(0xcc), Some(0xcd), Some(0xce), Some(0xcf)], number),
        };
    }
    if let Ok(short) = i8::try_from(number) {
        if short < -32 {
            text.push(0xd0);
        }
        text.push(short.cast_unsigned());
    } else if let Ok(number) = i16::try_from(number) {
        text.push(0xd1);
        text.extend(number.to_be_bytes());
    } else if let Ok(number) = i32::try_from(number) {
        text.push(0xd2);
        text.extend(number.to_be_bytes());
    } else {
        text.push(0xd3);
        text.extend(number.to_be_bytes());
    }
}

/// The length of a text, array or map: within its mark, if it is short.
fn write_length(text: &mut Vec<u8>, short: u8, most: usize, marks: [Option<u8>; 4], length: usize) {
    match u8::try_from(length) {
        Ok(few) if length <= most => text.push(short | few),
        _ => write_number(text, marks, length as u64),
    }
}

fn write(lua: &Lua, text: &mut Vec<u8>, value: &Value, depth: usize) -> Result<(), String> {
    fits(lua, text.len())?;
    match value {
        Value::Boolean(value) => text.push(if *value { 0xc3 } else { 0xc2 }),
        Value::Integer(number) => write_integer(text, *number),
        #[expect(clippy::cast_possible_truncation, reason = "used only if it is the same number")]
        Value::Number(number) => {
            let short = *number as f32;
            if f64::from(short).to_bits() == number.to_bits() {
                text.push(0xca);
                text.extend(short.to_be_bytes());
            } else {
                text.push(0xcb);
                text.extend(number.to_be_bytes());
            }
        }
        Value::String(string) => {
            let string = string.as_bytes();
            write_length(text, 0xa0, 31, [Some(0xd9), Some(0xda), Some(0xdb), None], string.len());
            fits(lua, text.len() + string.len())?;
            text.extend_from_slice(&string);
        }
        Value::Table(table) if depth < MAX_WRITTEN_DEPTH => write_table(lua, text, table, depth + 1)?,
        _ => text.push(0xc0),
    }
    Ok(())
}

/// Goes through the entries twice: only some thousand values of Lua can be held at once.
fn write_table(lua: &Lua, text: &mut Vec<u8>, table: &Table, depth: usize) -> Result<(), String> {
    let fail = |error: mlua::Error| text_of(&error);
    check_stop(lua).map_err(fail)?;
    let mut length = 0_usize;
    let mut longest = 0;
    let mut has_other_keys = false;
    for entry in table.pairs::<Value, Value>() {
        match entry.map_err(fail)? {
            (Value::Integer(number @ 1..), _) => longest = longest.max(number),
            _ => has_other_keys = true,
        }
        length += 1;
    }
    // As many whole numbers as there are entries, and none is larger: it is a sequence.
    if !has_other_keys && usize::try_from(longest).is_ok_and(|longest| longest <= length) {
        write_length(text, 0x90, 15, [None, Some(0xdc), Some(0xdd), None], length);
        for number in 1..=longest {
            write(lua, text, &table.raw_get(number).map_err(fail)?, depth)?;
        }
        return Ok(());
    }
    write_length(text, 0x80, 15, [None, Some(0xde), Some(0xdf), None], length);
    for entry in table.pairs::<Value, Value>() {
        let (key, value) = entry.map_err(fail)?;
        write(lua, text, &key, depth)?;
        write(lua, text, &value, depth)?;
    }
    Ok(())
}

/// Up to `most` values from a position on, and where the next one begins.
fn read_some(lua: &Lua, text: &[u8], from: usize, most: usize) -> Result<(MultiValue, usize), String> {
    let Some(rest) = text.get(from..) else {
        return Err(format!("Start offset {from} greater than input length {}.", text.len()));
    };
    let mut reader = Reader { lua, rest };
    let mut values = MultiValue::new();
    while !reader.rest.is_empty() && values.len() < most {
        if values.len() == MAX_RESULTS {
            return Err("too many results to unpack".to_owned());
        }
        values.push_back(reader.value(0)?);
    }
    Ok((values, text.len() - reader.rest.len()))
}

struct Reader<'a> {
    lua: &'a Lua,
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    fn take(&mut self, length: usize) -> Result<&'a [u8], String> {
        let (taken, rest) = self.rest.split_at_checked(length).ok_or("Missing bytes in input.")?;
        self.rest = rest;
        Ok(taken)
    }

    /// A number without a sign, of up to 8 bytes.
    fn number(&mut self, bytes: usize) -> Result<u64, String> {
        Ok(self.take(bytes)?.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    fn length(&mut self, bytes: usize) -> Result<usize, String> {
        usize::try_from(self.number(bytes)?).map_err(|_| "Missing bytes in input.".to_owned())
    }

    fn value(&mut self, depth: usize) -> Result<Value, String> {
        let mark = self.take(1)?[0];
        let low = usize::from(mark & 15);
        Ok(match mark {
            0..=0x7f => Value::Integer(mark.into()),
            0x80..=0x8f => self.map(low, depth)?,
            0x90..=0x9f => self.array(low, depth)?,
            0xa0..=0xbf => self.string(usize::from(mark & 31))?,
            0xc0 => Value::Nil,
            0xc2 | 0xc3 => Value::Boolean(mark == 0xc3),
            0xc4..=0xc6 | 0xd9..=0xdb => {
                let bytes = if mark < 0xd0 { mark - 0xc4 } else { mark - 0xd9 };
                let length = self.length(1 << bytes)?;
                self.string(length)?
            }
            0xca => Value::Number(f32::from_bits(u32::try_from(self.number(4)?).unwrap_or_default()).into()),
            0xcb => Value::Number(f64::from_bits(self.number(8)?)),
            #[expect(clippy::cast_precision_loss, reason = "all numbers of Lua are floating-point numbers")]
            0xcc..=0xcf => Value::Number(self.number(1 << (mark - 0xcc))? as f64),
            0xd0..=0xd3 => {
                let unused = 64 - (8 << (mark - 0xd0));
                let number = self.number(1 << (mark - 0xd0))?;
                Value::Integer((number << unused).cast_signed() >> unused)
            }
            0xdc | 0xdd => {
                let length = self.length(2 << (mark - 0xdc))?;
                self.array(length, depth)?
            }
            0xde | 0xdf => {
                let length = self.length(2 << (mark - 0xde))?;
                self.map(length, depth)?
            }
            0xe0.. => Value::Integer(mark.cast_signed().into()),
            0xc1 | 0xc7..=0xc9 | 0xd4..=0xd8 => return Err("Bad data format in input.".to_owned()),
        })
    }

    fn string(&mut self, length: usize) -> Result<Value, String> {
        let text = self.take(length)?;
        self.lua.create_string(text).map(Value::String).map_err(|error| text_of(&error))
    }

    /// A new table for this many entries, as far as they can be there.
    fn table(&self, entries: usize, depth: usize) -> Result<Table, String> {
        if entries > self.rest.len() {
            return Err("Missing bytes in input.".to_owned());
        }
        if depth == MAX_READ_DEPTH {
            return Err("Bad data format in input.".to_owned());
        }
        self.lua.create_table().map_err(|error| text_of(&error))
    }

    fn array(&mut self, length: usize, depth: usize) -> Result<Value, String> {
        let table = self.table(length, depth)?;
        for number in 1..=length {
            table.raw_set(number, self.value(depth + 1)?).map_err(|error| text_of(&error))?;
        }
        Ok(Value::Table(table))
    }

    fn map(&mut self, length: usize, depth: usize) -> Result<Value, String> {
        let table = self.table(length, depth)?;
        for _ in 0..length {
            let key = self.value(depth + 1)?;
            let value = self.value(depth + 1)?;
            table.raw_set(key, value).map_err(|_| "Bad data format in input.")?;
        }
        Ok(Value::Table(table))
    }
}
