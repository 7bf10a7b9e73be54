//! Splits a command into words, and keeps what was typed.
//!
//! Quotes count only around a whole word, so `{"name":"ann"}` and `it's` stay as they are.

use crate::options::words::split;

/// A word of a command.
#[derive(Debug, Clone, Copy)]
pub(super) struct Word<'a> {
    /// The word as it was typed, with its quotes.
    pub(super) typed: &'a str,
    /// The line from this word on.
    rest: &'a str,
}

impl<'a> Word<'a> {
    /// The word without its quotes: `'...'` is literal, `"..."` supports `\"`, `\\`, `\n`, `\t`.
    pub(super) fn text(self) -> Result<String, String> {
        if quoted_length(self.typed) != Some(self.typed.len()) {
            return Ok(self.typed.to_owned());
        }
        Ok(split(self.typed)?.concat())
    }

    /// What was typed from this word to the end of a later one.
    pub(super) fn through(self, last: Self) -> &'a str {
        &self.rest[..self.rest.len() - last.rest.len() + last.typed.len()]
    }
}

pub(super) fn words(line: &str) -> Vec<Word<'_>> {
    let mut words = Vec::new();
    let mut rest = line.trim_start();
    while !rest.is_empty() {
        let length = quoted_length(rest).or_else(|| rest.find(char::is_whitespace)).unwrap_or(rest.len());
        words.push(Word { typed: &rest[..length], rest });
        rest = rest[length..].trim_start();
    }
    words
}

/// The length of the word in quotes with which `text` begins, if it does.
fn quoted_length(text: &str) -> Option<usize> {
    let mut chars = text.char_indices();
    let (_, quote) = chars.next().filter(|(_, first)| matches!(first, '\'' | '"'))?;
    loop {
        match chars.next()? {
            (_, '\\') if quote == '"' => drop(chars.next()),
            (at, c) if c == quote => {
                return chars.next().is_none_or(|(_, next)| next.is_whitespace()).then_some(at + 1);
            }
            _ => {}
        }
    }
}
