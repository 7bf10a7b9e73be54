//! The library `cjson`.

use std::rc::Rc;

use mlua::{Lua, LuaString, Table, Value};

use super::json_decoder::decode;
use super::{Control, check_stop, define, fits, text_of};

/// An array whose highest index is above this must have at least half of its entries, or it is refused as too sparse.
const MAX_GAPS: i64 = 10;

/// Tables within tables.
const MAX_DEPTH: usize = 1000;

/// What a script has set. The next one begins with the defaults.
#[derive(Debug, Clone, Copy)]
pub(super) struct Settings {
    encode_depth: usize,
    decode_depth: usize,
    /// Whether infinities and NaN can be encoded.
    any_number: bool,
}

impl Default for Settings {
    fn default() -> Self {
        Self { encode_depth: MAX_DEPTH, decode_depth: MAX_DEPTH, any_number: false }
    }
}

pub(super) fn library(lua: &Lua, control: &Rc<Control>) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    table.raw_set("null", Value::NULL)?;
    let known = Rc::clone(control);
    let encode = move |lua: &Lua, value: Value| {
        let mut text = Vec::new();
        Encoder { lua, settings: known.json.get(), text: &mut text }.value(&value, 0)?;
        lua.create_string(text).map_err(|error| error.to_string())
    };
    define(lua, &table, "encode", encode)?;
    let known = Rc::clone(control);
    let decoding =
        move |lua: &Lua, text: LuaString| decode(lua, &text.as_bytes(), known.json.get().decode_depth);
    define(lua, &table, "decode", decoding)?;

    let set = |name, change: fn(&mut Settings, &Value)| {
        let control = Rc::clone(control);
        let set = move |_: &Lua, value: Value| {
            let mut settings = control.json.get();
            change(&mut settings, &value);
            control.json.set(settings);
            Ok(value)
        };
        define(lua, &table, name, set)
    };
    set("encode_max_depth", |settings, value| settings.encode_depth = depth(value))?;
    set("decode_max_depth", |settings, value| settings.decode_depth = depth(value))?;
    set("encode_invalid_numbers", |settings, value| settings.any_number = *value == Value::Boolean(true))?;
    set("encode_keep_buffer", |_, _| {})?;
    Ok(table)
}

fn depth(value: &Value) -> usize {
    value.as_usize().map_or(MAX_DEPTH, |depth| depth.min(MAX_DEPTH))
}

struct Encoder<'a> {
    lua: &'a Lua,
    settings: Settings,
    text: &'a mut Vec<u8>,
}

impl Encoder<'_> {
    fn value(&mut self, value: &Value, depth: usize) -> Result<(), String> {
        fits(self.lua, self.text.len())?;
        match value {
            Value::Nil => self.text.extend(b"null"),
            value if value.is_null() => self.text.extend(b"null"),
            Value::Boolean(value) => self.text.extend(value.to_string().bytes()),
            Value::String(text) => self.string(&text.as_bytes())?,
            Value::Integer(_) | Value::Number(_) => self.number(value)?,
            Value::Table(_) if depth >= self.settings.encode_depth => {
                return Err(format!("Cannot serialise, excessive depth ({})", depth + 1));
            }
            Value::Table(table) => {
                check_stop(self.lua).map_err(|error| text_of(&error))?;
                match length(table)? {
                    Some(length) => self.array(table, length, depth + 1)?,
                    None => self.object(table, depth + 1)?,
                }
            }
            other => return Err(format!("Cannot serialise {}: type not supported", other.type_name())),
        }
        Ok(())
    }

    fn number(&mut self, value: &Value) -> Result<(), String> {
        let is_finite = value.as_f64().is_none_or(f64::is_finite);
        if !is_finite && !self.settings.any_number {
            return Err("Cannot serialise number: must not be NaN or Inf".to_owned());
        }
        let text = self.lua.coerce_string(value.clone()).ok().flatten();
        self.text.extend_from_slice(&text.ok_or("Cannot serialise number")?.as_bytes());
        Ok(())
    }

    fn string(&mut self, text: &[u8]) -> Result<(), String> {
        self.text.push(b'"');
        for (number, byte) in text.iter().enumerate() {
            // Escaping can turn one byte into six, so check the size regularly.
            if number % 4096 == 4095 {
                fits(self.lua, self.text.len())?;
            }
            match byte {
                b'"' | b'\\' | b'/' => self.text.extend([b'\\', *byte]),
                8 => self.text.extend(b"\\b"),
                b'\t' => self.text.extend(b"\\t"),
                b'\n' => self.text.extend(b"\\n"),
                12 => self.text.extend(b"\\f"),
                b'\r' => self.text.extend(b"\\r"),
                0..32 | 127 => self.text.extend(format!("\\u{byte:04x}").bytes()),
                byte => self.text.push(*byte),
            }
        }
        self.text.push(b'"');
        Ok(())
    }

    fn array(&mut self, table: &Table, length: i64, depth: usize) -> Result<(), String> {
        for number in 1..=length {
            self.text.push(if number == 1 { b'[' } else { b',' });
            let item: Value = table.raw_get(number).map_err(|error| text_of(&error))?;
            self.value(&item, depth)?;
        }
        self.text.push(b']');
        Ok(())
    }

    fn object(&mut self, table: &Table, depth: usize) -> Result<(), String> {
        self.text.push(b'{');
        for (number, entry) in table.pairs::<Value, Value>().enumerate() {
            let (key, value) = entry.map_err(|error| error.to_string())?;
            if number > 0 {
                self.text.push(b',');
            }
            match &key {
                Value::String(key) => self.string(&key.as_bytes())?,
                Value::Integer(_) | Value::Number(_) => {
                    self.text.push(b'"');
                    self.number(&key)?;
                    self.text.push(b'"');
                }
                _ => return Err("Cannot serialise table: table key must be a number or string".to_owned()),
            }
            self.text.push(b':');
            self.value(&value, depth)?;
        }
        self.text.push(b'}');
        Ok(())
    }
}

/// The length of a sequence. `None`: the table is none.
fn length(table: &Table) -> Result<Option<i64>, String> {
    let mut longest = 0;
    let mut items = 0;
    for entry in table.pairs::<Value, Value>() {
        match entry.map_err(|error| text_of(&error))? {
            (Value::Integer(number @ 1..), _) => {
                longest = longest.max(number);
                items += 1;
            }
            _ => return Ok(None),
        }
    }
    if longest > MAX_GAPS && longest > 2 * items {
        return Err("Cannot serialise table: excessively sparse array".to_owned());
    }
    Ok((longest > 0).then_some(longest))
}
