//! The functions of the library `string` that look for patterns, and one that could be made to fill the memory.

use std::rc::Rc;

use mlua::{IntoLua, Lua, LuaString, MultiValue, Table, Value};

use super::patterns::{Capture, Fault, Found, search};
use super::{Control, define, fits};

/// Characters with which a text is a pattern.
const SPECIAL: &[u8] = b"^$*+?.([%-";

/// What scripts find in `string`, instead of Lua's own.
pub(super) fn library(lua: &Lua, control: &Rc<Control>) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    let known = Rc::clone(control);
    let find = move |lua: &Lua, (text, pattern, from, plain): (LuaString, LuaString, Option<f64>, Value)| {
        let text = text.as_bytes();
        let pattern = pattern.as_bytes();
        let from = position(from, text.len());
        let is_plain = !matches!(plain, Value::Nil | Value::Boolean(false));
        let found = if is_plain || !pattern.iter().any(|byte| SPECIAL.contains(byte)) {
            let start = memchr::memmem::find(&text[from..], &pattern).map(|at| from + at);
            start.map(|start| Found { range: start..start + pattern.len(), captures: Vec::new() })
        } else {
            known.first(&text, &pattern, from)?
        };
        let Some(Found { range, captures }) = found else { return Ok(nothing()) };
        let mut values = captured(lua, &text, &captures)?;
        values.push_front(Value::Integer(integer(range.end)));
        values.push_front(Value::Integer(integer(range.start) + 1));
        Ok(values)
    };
    define(lua, &table, "find", find)?;
    let known = Rc::clone(control);
    let matching = move |lua: &Lua, (text, pattern, from): (LuaString, LuaString, Option<f64>)| {
        let text = text.as_bytes();
        match known.first(&text, &pattern.as_bytes(), position(from, text.len()))? {
            Some(found) => captured(lua, &text, &captures(found)),
            None => Ok(nothing()),
        }
    };
    define(lua, &table, "match", matching)?;
    define(lua, &table, "rep", repeat)?;
    Ok(table)
}

/// What `prelude.lua` needs for `gmatch` and `gsub`.
pub(super) fn extend(native: &Table, lua: &Lua, control: &Rc<Control>) -> mlua::Result<()> {
    let known = Rc::clone(control);
    // Positions begin with 0. The first two results are where the match begins and ends.
    let search = move |lua: &Lua, (text, pattern, from, anchored): (LuaString, LuaString, usize, bool)| {
        let text = text.as_bytes();
        let Some(found) = known.search(&text, &pattern.as_bytes(), from, anchored)? else {
            return Ok(nothing());
        };
        let range = found.range.clone();
        let mut values = captured(lua, &text, &captures(found))?;
        values.push_front(Value::Integer(integer(range.end)));
        values.push_front(Value::Integer(integer(range.start)));
        Ok(values)
    };
    define(lua, native, "search", search)?;
    let known = Rc::clone(control);
    let replace =
        move |lua: &Lua, (text, pattern, new, most): (LuaString, LuaString, LuaString, Option<f64>)| {
            let most = most.unwrap_or(f64::INFINITY);
            let (text, count) =
                known.replace(lua, &text.as_bytes(), &pattern.as_bytes(), &new.as_bytes(), most)?;
            Ok(MultiValue::from_iter([string(lua, &text)?, Value::Integer(integer(count))]))
        };
    define(lua, native, "replace", replace)
}

impl Control {
    fn search(
        &self,
        text: &[u8],
        pattern: &[u8],
        from: usize,
        anchored: bool,
    ) -> Result<Option<Found>, String> {
        search(text, pattern, from, anchored, &|| self.must_stop()).map_err(|fault| match fault {
            Fault::Pattern(why) => why.to_owned(),
            Fault::Stopped => "stopped".to_owned(),
        })
    }

    /// The first match; a pattern that begins with `^` fits only at the beginning.
    fn first(&self, text: &[u8], pattern: &[u8], from: usize) -> Result<Option<Found>, String> {
        match pattern.strip_prefix(b"^") {
            Some(pattern) => self.search(text, pattern, from, true),
            None => self.search(text, pattern, from, false),
        }
    }

    /// Puts a text in place of the first matches. Returns their number, too.
    fn replace(
        &self,
        lua: &Lua,
        text: &[u8],
        pattern: &[u8],
        new: &[u8],
        most: f64,
    ) -> Result<(Vec<u8>, usize), String> {
        let anchored = pattern.strip_prefix(b"^");
        let pattern = anchored.unwrap_or(pattern);
        let mut result = Vec::new();
        let mut from = 0;
        let mut count = 0;
        #[expect(clippy::cast_precision_loss, reason = "no text has as many matches")]
        while (count as f64) < most
            && from <= text.len()
            && let Some(found) = self.search(text, pattern, from, anchored.is_some())?
        {
            count += 1;
            result.extend_from_slice(&text[from..found.range.start]);
            fill(lua, &mut result, text, new, &found)?;
            from = found.range.end;
            if found.range.is_empty() {
                // Step past an empty match, or it would be found again.
                result.extend(text.get(from));
                from += 1;
            }
            fits(lua, result.len())?;
            if self.must_stop() {
                return Err("stopped".to_owned());
            }
            if anchored.is_some() {
                break;
            }
        }
        result.extend_from_slice(text.get(from..).unwrap_or_default());
        Ok((result, count))
    }
}

/// Appends the text that replaces a match: `%1` is its first capture, `%0` all of it.
fn fill(lua: &Lua, result: &mut Vec<u8>, text: &[u8], mut new: &[u8], found: &Found) -> Result<(), String> {
    while let Some(at) = memchr::memchr(b'%', new) {
        result.extend_from_slice(&new[..at]);
        let letter = new.get(at + 1).copied().unwrap_or(0);
        match (letter, found.captures.get(usize::from(letter).wrapping_sub(usize::from(b'1')))) {
            (b'0', _) => result.extend_from_slice(&text[found.range.clone()]),
            (b'1'..=b'9', Some(Capture::Text(range))) => result.extend_from_slice(&text[range.clone()]),
            (b'1'..=b'9', Some(Capture::Position(at))) => result.extend((at + 1).to_string().bytes()),
            (b'1', None) if found.captures.is_empty() => result.extend_from_slice(&text[found.range.clone()]),
            (b'1'..=b'9', None) => return Err("invalid capture index".to_owned()),
            _ => result.push(letter),
        }
        fits(lua, result.len())?;
        new = new.get(at + 2..).unwrap_or_default();
    }
    result.extend_from_slice(new);
    Ok(())
}

/// The captures of a match; all of it if the pattern has none.
fn captures(found: Found) -> Vec<Capture> {
    if found.captures.is_empty() { vec![Capture::Text(found.range)] } else { found.captures }
}

fn captured(lua: &Lua, text: &[u8], captures: &[Capture]) -> Result<MultiValue, String> {
    let value = |capture: &Capture| match capture {
        Capture::Text(range) => string(lua, &text[range.clone()]),
        Capture::Position(at) => Ok(Value::Integer(integer(*at) + 1)),
    };
    captures.iter().map(value).collect()
}

fn nothing() -> MultiValue {
    MultiValue::from_iter([Value::Nil])
}

fn string(lua: &Lua, text: &[u8]) -> Result<Value, String> {
    lua.create_string(text).and_then(|text| text.into_lua(lua)).map_err(|error| super::text_of(&error))
}

fn integer(position: usize) -> i64 {
    i64::try_from(position).unwrap_or(i64::MAX)
}

/// Where a search begins. Negative positions count from the end; the first one is 1.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it is within the text")]
#[expect(clippy::cast_precision_loss, reason = "no text is as long")]
fn position(from: Option<f64>, length: usize) -> usize {
    let from = from.unwrap_or(1.0);
    let from = if from < 0.0 { from + length as f64 } else { from - 1.0 };
    from.clamp(0.0, length as f64) as usize
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it is limited afterwards")]
fn repeat(lua: &Lua, (text, count): (LuaString, f64)) -> Result<Value, String> {
    let text = text.as_bytes();
    let count = count.max(0.0);
    let count = if text.is_empty() { 0 } else { count as usize };
    fits(lua, text.len().saturating_mul(count))?;
    string(lua, &text.repeat(count))
}
