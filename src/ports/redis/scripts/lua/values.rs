//! Between replies of commands and values of Lua, by the rules of Redis.

use std::borrow::Cow;

use mlua::{IntoLua, Lua, LuaString, MultiValue, Table, Value};

use super::{CommandError, Control, check_stop, text_of};
use crate::redis::budget::MAX_COMMAND_BYTES;
use crate::redis::reply::{Protocol, Reply, ScriptReply};
use crate::redis::scripts::ScriptHash;

/// The name of `prelude.lua` in a call stack.
pub(super) const PRELUDE_NAME: &str = "=roundtable";
/// Tables within tables that an answer can have.
const MAX_DEPTH: usize = 1000;
/// Most memory of an answer, in bytes. A table that contains a text twice has it twice.
const MAX_ANSWER_BYTES: usize = 64 * 1024 * 1024;
/// An error or a status is cut after this many bytes.
const MAX_LINE_BYTES: usize = 1024 * 1024;
/// Bytes charged for each table in a reply, because even an empty one takes time to convert.
const TABLE_BYTES: usize = 256;

/// Larger whole numbers may have an exponent: 2^52.
const MAX_PLAIN: f64 = 4_503_599_627_370_496.0;

/// 2^63: numbers of this magnitude or more don't fit an integer reply.
const MAX_INTEGER: f64 = 9_223_372_036_854_775_808.0;

/// A sequence of strings.
pub(super) fn strings(lua: &Lua, words: &[Vec<u8>]) -> mlua::Result<Table> {
    let table = lua.create_table_with_capacity(words.len(), 0)?;
    for (number, word) in (1_i64..).zip(words) {
        table.raw_set(number, lua.create_string(word)?)?;
    }
    Ok(table)
}

/// The words of a command that a script calls.
pub(super) fn words(values: &MultiValue) -> Result<Vec<Vec<u8>>, &'static str> {
    if values.is_empty() {
        return Err("Please specify at least one argument for this redis lib call");
    }
    let mut bytes = 0;
    let word = |value: &Value| match value {
        Value::String(text) => {
            let text = text.as_bytes();
            bytes += text.len();
            if bytes > MAX_COMMAND_BYTES {
                Err("the arguments are too long together")
            } else {
                Ok(text.to_vec())
            }
        }
        Value::Integer(number) => Ok(number.to_string().into_bytes()),
        Value::Number(number) => Ok(number_text(*number).into_bytes()),
        _ => Err("Lua redis lib command arguments must be strings or integers"),
    };
    values.iter().map(word).collect()
}

/// A number in the fewest digits that say which one it is; with an exponent if it is very large or small, as Redis
/// writes it.
pub(super) fn number_text(number: f64) -> String {
    if number.fract() == 0.0 && number.abs() <= MAX_PLAIN {
        #[expect(clippy::cast_possible_truncation, reason = "it is a whole number")]
        return (number as i64).to_string();
    }
    if !number.is_finite() {
        return if number.is_nan() { "nan".to_owned() } else { format!("{number}") };
    }
    let scientific = format!("{number:e}");
    let Some((digits, exponent)) = scientific.split_once('e') else { return scientific };
    let exponent: i32 = exponent.parse().unwrap_or_default();
    let places = digits.bytes().filter(u8::is_ascii_digit).count().saturating_sub(1);
    // The exponent of the last digit.
    let last = exponent - i32::try_from(places).unwrap_or(i32::MAX);
    let is_plain = if last >= 0 { last < 8 } else { last > -7 || exponent.abs() < 4 };
    if is_plain {
        return format!("{number}");
    }
    format!("{digits}e{}{}", if exponent < 0 { '-' } else { '+' }, exponent.abs())
}

/// A command's reply, as a script gets it.
pub(super) fn value(lua: &Lua, reply: &Reply, protocol: Protocol) -> mlua::Result<Value> {
    let is_new = protocol == Protocol::Resp3;
    let field = |name: &str, value: Value| {
        let table = lua.create_table()?;
        table.raw_set(name, value)?;
        Ok(Value::Table(table))
    };
    // Lua hashes at most 32 bytes of a string, so many similar ones take quadratic time.
    let string = |text: &[u8]| check_stop(lua).and_then(|()| lua.create_string(text)).map(Value::String);
    match reply {
        Reply::Status(text) => field("ok", string(text.as_bytes())?),
        Reply::Error(text) => field("err", string(text.as_bytes())?),
        Reply::Integer(number) => Ok(Value::Integer(*number)),
        Reply::Bulk(text) => string(text),
        Reply::Nil | Reply::NilArray => Ok(if is_new { Value::Nil } else { Value::Boolean(false) }),
        Reply::Double(text) if is_new => field("double", Value::Number(text.parse().unwrap_or(f64::NAN))),
        Reply::Set(members) if is_new => {
            let table = lua.create_table()?;
            for member in members {
                table.raw_set(value(lua, member, protocol)?, true)?;
            }
            field("set", Value::Table(table))
        }
        Reply::Array(items) | Reply::Set(items) | Reply::Push(items) | Reply::Several(items) => {
            let table = lua.create_table_with_capacity(items.len(), 0)?;
            for (number, item) in (1_i64..).zip(items) {
                table.raw_set(number, value(lua, item, protocol)?)?;
            }
            Ok(Value::Table(table))
        }
        Reply::Pairs(entries) | Reply::Keyed(entries) if is_new == matches!(reply, Reply::Pairs(_)) => {
            let pair = |(key, value): &(Reply, Reply)| Reply::Array(vec![key.clone(), value.clone()]);
            value(lua, &Reply::Array(entries.iter().map(pair).collect()), protocol)
        }
        Reply::Map(entries) | Reply::Pairs(entries) | Reply::Keyed(entries) => {
            let table = lua.create_table()?;
            for (number, (key, entry)) in (0_i64..).zip(entries) {
                let key = value(lua, key, protocol)?;
                let entry = value(lua, entry, protocol)?;
                if is_new {
                    table.raw_set(key, entry)?;
                } else {
                    table.raw_set(2 * number + 1, key)?;
                    table.raw_set(2 * number + 2, entry)?;
                }
            }
            if is_new { field("map", Value::Table(table)) } else { Ok(Value::Table(table)) }
        }
        Reply::Text(text) if is_new => {
            let table = lua.create_table()?;
            table.raw_set("string", string(text.as_bytes())?)?;
            table.raw_set("format", "txt")?;
            field("verbatim_string", Value::Table(table))
        }
        Reply::Text(text) | Reply::Double(text) => string(text.as_bytes()),
        // No command answers so.
        Reply::Script(_) => Ok(Value::Nil),
    }
}

/// The names of fields by which a table stands for a reply. Made once, as every table is asked for all of them.
pub(super) struct Fields {
    err: LuaString,
    ok: LuaString,
    double: LuaString,
    big_number: LuaString,
    verbatim_string: LuaString,
    map: LuaString,
    set: LuaString,
}

impl Fields {
    pub(super) fn new(lua: &Lua) -> mlua::Result<Self> {
        Ok(Self {
            err: lua.create_string("err")?,
            ok: lua.create_string("ok")?,
            double: lua.create_string("double")?,
            big_number: lua.create_string("big_number")?,
            verbatim_string: lua.create_string("verbatim_string")?,
            map: lua.create_string("map")?,
            set: lua.create_string("set")?,
        })
    }

    /// What a script returned, as its client gets it. `protocol`: that of the script.
    pub(super) fn reply(&self, value: &Value, protocol: Protocol, control: &Control) -> Reply {
        let mut answer = Answer { fields: self, protocol, control, bytes: 0 };
        answer.reply(value, 0).unwrap_or_else(Reply::error)
    }
}

/// An answer that is being made. Its first error ends all of it: a table can contain itself a million times.
struct Answer<'a> {
    fields: &'a Fields,
    protocol: Protocol,
    control: &'a Control,
    /// Approximate memory so far.
    bytes: usize,
}

impl Answer<'_> {
    fn reply(&mut self, value: &Value, depth: usize) -> Result<Reply, String> {
        self.count(size_of::<Reply>())?;
        Ok(match value {
            Value::String(text) => Reply::bulk(self.copy(text)?),
            Value::Integer(number) => Reply::Integer(*number),
            #[expect(clippy::cast_possible_truncation, reason = "decimal places are cut off")]
            Value::Number(number) if number.abs() < MAX_INTEGER => Reply::Integer(*number as i64),
            // Out of range or NaN: what a conversion gives on x86.
            Value::Number(_) => Reply::Integer(i64::MIN),
            Value::Boolean(value) if self.protocol == Protocol::Resp3 => ScriptReply::Boolean(*value).into(),
            Value::Boolean(true) => Reply::Integer(1),
            Value::Table(table) => self.table(table, depth + 1)?,
            _ => Reply::Nil,
        })
    }

    /// Notes that the answer becomes longer by this many bytes.
    fn count(&mut self, bytes: usize) -> Result<(), String> {
        self.bytes = self.bytes.saturating_add(bytes);
        if self.bytes > MAX_ANSWER_BYTES {
            return Err(format!("the answer of the script has more than {MAX_ANSWER_BYTES} bytes"));
        }
        Ok(())
    }

    fn copy(&mut self, text: &LuaString) -> Result<Vec<u8>, String> {
        let text = text.as_bytes();
        self.count(text.len())?;
        Ok(text.to_vec())
    }

    fn table(&mut self, table: &Table, depth: usize) -> Result<Reply, String> {
        self.count(TABLE_BYTES)?;
        if depth > MAX_DEPTH {
            return Err("reached lua stack limit".to_owned());
        }
        if self.control.must_stop() {
            return Err("stopped".to_owned());
        }
        if let Some(reply) = self.special(table, depth)? {
            return Ok(reply);
        }
        let mut items = Vec::new();
        for number in 1_i64.. {
            let item = get(table, number)?;
            if item.is_nil() {
                break;
            }
            items.push(self.reply(&item, depth)?);
        }
        Ok(Reply::Array(items))
    }

    /// The reply that a table stands for by the name of a field.
    fn special(&mut self, table: &Table, depth: usize) -> Result<Option<Reply>, String> {
        let fields = self.fields;
        if let Some(error) = self.text(table, &fields.err)? {
            return Ok(Some(Reply::Error(lossy(&error))));
        }
        if let Some(status) = self.text(table, &fields.ok)? {
            return Ok(Some(ScriptReply::Status(lossy(&status)).into()));
        }
        match get(table, &fields.double)? {
            #[expect(clippy::cast_precision_loss, reason = "it was a floating-point number before")]
            Value::Integer(number) => return Ok(Some(double(number as f64))),
            Value::Number(number) => return Ok(Some(double(number))),
            _ => {}
        }
        if let Some(number) = self.text(table, &fields.big_number)? {
            let number = lossy(&number).replace(['\r', '\n'], " ");
            return Ok(Some(ScriptReply::BigNumber(number).into()));
        }
        if let Value::Table(verbatim) = get(table, &fields.verbatim_string)?
            && let Some(format) = self.text(&verbatim, "format")?
            && let Some(text) = self.text(&verbatim, "string")?
        {
            let format = lossy(&format).chars().chain("   ".chars()).take(3).collect();
            return Ok(Some(ScriptReply::Verbatim(format, text).into()));
        }
        if let Value::Table(map) = get(table, &fields.map)? {
            let mut entries = Vec::new();
            for entry in map.pairs::<Value, Value>() {
                let (key, value) = entry.map_err(|error| text_of(&error))?;
                entries.push((self.reply(&key, depth)?, self.reply(&value, depth)?));
            }
            return Ok(Some(Reply::Map(entries)));
        }
        if let Value::Table(set) = get(table, &fields.set)? {
            let mut items = Vec::new();
            for entry in set.pairs::<Value, Value>() {
                items.push(self.reply(&entry.map_err(|error| text_of(&error))?.0, depth)?);
            }
            return Ok(Some(Reply::Set(items)));
        }
        Ok(None)
    }

    /// A field of a table, if it is a text.
    fn text(&mut self, table: &Table, name: impl IntoLua) -> Result<Option<Vec<u8>>, String> {
        match get(table, name)? {
            Value::String(text) => self.copy(&text).map(Some),
            _ => Ok(None),
        }
    }
}

fn get(table: &Table, key: impl IntoLua) -> Result<Value, String> {
    table.raw_get(key).map_err(|error| text_of(&error))
}

fn double(number: f64) -> Reply {
    Reply::Double(number_text(number))
}

/// A line of an answer. Bytes that are not UTF-8 take three.
fn lossy(text: &[u8]) -> String {
    String::from_utf8_lossy(&text[..text.len().min(MAX_LINE_BYTES)]).into_owned()
}

/// A value as a sentence shows it.
pub(super) fn text(value: &Value) -> String {
    match value {
        Value::String(text) => lossy(&text.as_bytes()),
        Value::Integer(number) => number.to_string(),
        Value::Number(number) => number_text(*number),
        Value::Error(error) => text_of(error),
        other => other.type_name().to_owned(),
    }
}

/// An error that was raised in Rust, as scripts see it: a table if a command has answered it, otherwise a text.
pub(super) fn error(lua: &Lua, error: Value) -> mlua::Result<Value> {
    let Value::Error(raised) = &error else { return Ok(error) };
    match raised.downcast_ref::<CommandError>() {
        Some(CommandError(text)) => value(lua, &Reply::Error(text.clone()), Protocol::Resp2),
        None => lua.create_string(text_of(raised)).map(Value::String),
    }
}

/// Makes a table of the error that ends a script, with the location where it arose.
pub(super) fn locate(lua: &Lua, raised: Value) -> mlua::Result<Table> {
    let table = match error(lua, raised)? {
        Value::Table(table) => table,
        other => {
            let table = lua.create_table()?;
            table.raw_set("err", format!("ERR {}", text(&other)))?;
            table
        }
    };
    let frame = |level| {
        lua.inspect_stack(level, |frame| {
            let source = frame.source();
            let name = source.source.map_or_default(Cow::into_owned);
            let is_script = ["main", "Lua"].contains(&source.what) && name != PRELUDE_NAME;
            is_script.then(|| (name, frame.current_line()))
        })
    };
    if let Some((source, line)) = (1..).map_while(frame).flatten().next() {
        table.raw_set("source", source)?;
        table.raw_set("line", line)?;
    }
    Ok(table)
}

/// The answer of a script that ended with an error.
pub(super) fn failure(error: &Value, hash: ScriptHash) -> Reply {
    let Value::Table(table) = error else { return Reply::error(text(error)) };
    let field = |name| table.raw_get::<Value>(name).unwrap_or(Value::Nil);
    let message = match field("err") {
        Value::String(message) => lossy(&message.as_bytes()),
        _ => "ERR unknown error".to_owned(),
    };
    match (field("source"), field("line")) {
        (Value::String(source), Value::Integer(line)) => {
            Reply::Error(format!("{message} script: {hash}, on {}:{line}.", lossy(&source.as_bytes())))
        }
        _ => Reply::Error(message),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_written_as_redis_writes_them() {
        for (number, text) in [
            (3.0, "3"),
            (-0.0, "0"),
            (-7.0, "-7"),
            (9_007_199_254_740_991.0, "9007199254740991"),
            (0.1, "0.1"),
            (2.125, "2.125"),
            (-1.5, "-1.5"),
            (0.000_015, "0.000015"),
            (0.000_001_5, "1.5e-6"),
            (1.5e-10, "1.5e-10"),
            (1e16, "1e+16"),
            (1e20, "1e+20"),
            (1.234e30, "1.234e+30"),
            (f64::INFINITY, "inf"),
        ] {
            assert_eq!(number_text(number), text);
        }
    }
}
