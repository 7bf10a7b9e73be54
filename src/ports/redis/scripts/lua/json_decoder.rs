//! Reads JSON as `cjson` does: a text between quotes can have any bytes, and need not be UTF-8.

use mlua::{Lua, Table, Value};

use super::{check_stop, text_of};

/// The value of a text. Tables can contain each other up to this depth.
pub(super) fn decode(lua: &Lua, text: &[u8], max_depth: usize) -> Result<Value, String> {
    let mut decoder = Decoder { lua, text, at: 0, max_depth };
    let value = decoder.value(0)?;
    if decoder.peek().is_some() {
        return Err(decoder.unexpected("the end"));
    }
    Ok(value)
}

struct Decoder<'a> {
    lua: &'a Lua,
    text: &'a [u8],
    // Invariant: at <= text.len().
    at: usize,
    max_depth: usize,
}

impl Decoder<'_> {
    fn rest(&self) -> &[u8] {
        &self.text[self.at..]
    }

    /// The next byte that is no space. It stays the next one.
    fn peek(&mut self) -> Option<u8> {
        let spaces = self.rest().iter().take_while(|byte| matches!(byte, b' ' | b'\t' | b'\n' | b'\r'));
        self.at += spaces.count();
        self.rest().first().copied()
    }

    /// Goes past this byte if it is the next one.
    fn take(&mut self, byte: u8) -> bool {
        let is_next = self.peek() == Some(byte);
        self.at += usize::from(is_next);
        is_next
    }

    fn unexpected(&mut self, expected: &str) -> String {
        let found = match self.peek() {
            None => "T_END",
            Some(b'{') => "T_OBJ_BEGIN",
            Some(b'}') => "T_OBJ_END",
            Some(b'[') => "T_ARR_BEGIN",
            Some(b']') => "T_ARR_END",
            Some(b'"') => "T_STRING",
            Some(b':') => "T_COLON",
            Some(b',') => "T_COMMA",
            Some(b'-' | b'0'..=b'9') => "T_NUMBER",
            Some(_) if self.word().is_some() => "a word",
            Some(_) => "invalid token",
        };
        self.wrong(expected, found)
    }

    fn wrong(&self, expected: &str, found: &str) -> String {
        format!("Expected {expected} but found {found} at character {}", self.at + 1)
    }

    /// The value that a word stands for, and its length.
    fn word(&self) -> Option<(Value, usize)> {
        let words: [(&[u8], Value); 3] =
            [(b"true", Value::Boolean(true)), (b"false", Value::Boolean(false)), (b"null", Value::NULL)];
        words.into_iter().find(|(word, _)| self.rest().starts_with(word)).map(|(word, it)| (it, word.len()))
    }

    fn value(&mut self, depth: usize) -> Result<Value, String> {
        match self.peek() {
            Some(b'{') => self.object(depth + 1),
            Some(b'[') => self.array(depth + 1),
            Some(b'"') => self.string(),
            Some(b'-' | b'0'..=b'9') => self.number(),
            _ => {
                let Some((value, length)) = self.word() else { return Err(self.unexpected("value")) };
                self.at += length;
                Ok(value)
            }
        }
    }

    /// A new table, after its first bracket.
    fn table(&mut self, depth: usize) -> Result<Table, String> {
        if depth > self.max_depth {
            return Err("Found too many nested data structures".to_owned());
        }
        self.at += 1;
        check_stop(self.lua).and_then(|()| self.lua.create_table()).map_err(|error| text_of(&error))
    }

    fn array(&mut self, depth: usize) -> Result<Value, String> {
        let table = self.table(depth)?;
        if self.take(b']') {
            return Ok(Value::Table(table));
        }
        for number in 1_i64.. {
            table.raw_set(number, self.value(depth)?).map_err(|error| text_of(&error))?;
            if self.take(b']') {
                break;
            }
            if !self.take(b',') {
                return Err(self.unexpected("comma or array end"));
            }
        }
        Ok(Value::Table(table))
    }

    fn object(&mut self, depth: usize) -> Result<Value, String> {
        let table = self.table(depth)?;
        if self.take(b'}') {
            return Ok(Value::Table(table));
        }
        loop {
            if self.peek() != Some(b'"') {
                return Err(self.unexpected("object key string"));
            }
            let key = self.string()?;
            if !self.take(b':') {
                return Err(self.unexpected("colon"));
            }
            table.raw_set(key, self.value(depth)?).map_err(|error| text_of(&error))?;
            if self.take(b'}') {
                return Ok(Value::Table(table));
            }
            if !self.take(b',') {
                return Err(self.unexpected("comma or object end"));
            }
        }
    }

    /// The longest number that begins here.
    fn number(&mut self) -> Result<Value, String> {
        let rest = self.rest();
        let digits = |from: usize| rest[from..].iter().take_while(|byte| byte.is_ascii_digit()).count();
        let mut end = usize::from(rest[0] == b'-');
        end += digits(end);
        if rest.get(end) == Some(&b'.') {
            end += 1 + digits(end + 1);
        }
        if let Some(b'e' | b'E') = rest.get(end) {
            let sign = usize::from(matches!(rest.get(end + 1), Some(b'+' | b'-')));
            let exponent = digits(end + 1 + sign);
            end += if exponent > 0 { 1 + sign + exponent } else { 0 };
        }
        let number = std::str::from_utf8(&rest[..end]).ok().and_then(|number| number.parse().ok());
        let number = number.ok_or_else(|| self.wrong("value", "invalid number"))?;
        self.at += end;
        Ok(Value::Number(number))
    }

    fn string(&mut self) -> Result<Value, String> {
        let mut string = Vec::new();
        self.at += 1;
        loop {
            let Some(length) = memchr::memchr2(b'"', b'\\', self.rest()) else {
                self.at = self.text.len();
                return Err(self.wrong("value", "unexpected end of string"));
            };
            string.extend_from_slice(&self.rest()[..length]);
            self.at += length + 1;
            if self.text[self.at - 1] == b'"' {
                return self.lua.create_string(string).map(Value::String).map_err(|error| text_of(&error));
            }
            let letter = self.escaped().ok_or_else(|| self.wrong("value", "invalid escape code"))?;
            string.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes());
        }
    }

    /// The character that stands after a backslash.
    fn escaped(&mut self) -> Option<char> {
        let letter = *self.rest().first()?;
        self.at += 1;
        Some(match letter {
            b'"' | b'\\' | b'/' => letter.into(),
            b'b' => '\u{8}',
            b'f' => '\u{c}',
            b'n' => '\n',
            b'r' => '\r',
            b't' => '\t',
            b'u' => {
                let first = self.unit()?;
                let mut units = vec![first];
                // The first half of a pair.
                if (0xd800..0xdc00).contains(&first) && self.rest().starts_with(b"\\u") {
                    self.at += 2;
                    units.push(self.unit()?);
                }
                char::decode_utf16(units).next()?.ok()?
            }
            _ => return None,
        })
    }

    /// Four hexadecimal digits.
    fn unit(&mut self) -> Option<u16> {
        let digits = self.rest().get(..4).filter(|digits| digits.iter().all(u8::is_ascii_hexdigit))?;
        let unit = u16::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()?;
        self.at += 4;
        Some(unit)
    }
}
